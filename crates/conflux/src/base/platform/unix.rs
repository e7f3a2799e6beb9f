//! Files and clocks on Linux and macOS.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Creates a file for writing that only its owner can access. Fails if it exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Creates a directory that only its owner can access, unless it exists.
pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(path)
}

/// Returns the directories for this user's secrets, the preferred one first. They may not exist.
pub(crate) fn private_directories() -> Vec<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    // `sudo` and `su` may keep the HOME of another user, who could not use a directory that this user creates there.
    let is_own = |home: &PathBuf| home.is_absolute() && home.metadata().is_ok_and(|home| home.uid() == user);
    let in_home = std::env::home_dir().filter(is_own).map(|home| home.join(".local/state/conflux"));
    in_home.into_iter().chain([PathBuf::from(format!("/tmp/conflux-{user}"))]).collect()
}

/// Fails unless a file or directory belongs to this user, and no other user has access.
pub(crate) fn check_private(metadata: &Metadata) -> io::Result<()> {
    let mode = metadata.mode() & 0o777;
    let problem = if metadata.is_symlink() {
        "it is a symbolic link: remove the link".to_owned()
    } else if metadata.uid() != rustix::process::geteuid().as_raw() {
        format!("it belongs to the user {}: remove it, or set HOME to a directory of your own", metadata.uid())
    } else if mode & 0o077 != 0 {
        format!("other users have access (mode {mode:o}): run `chmod -R go=` on the directory")
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::PermissionDenied, problem))
}

/// Makes the names in a directory durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Runs a rename or a removal. Other programs' open files do not hinder it here.
pub(crate) fn retry_while_shared(operation: impl Fn() -> io::Result<()>) -> io::Result<()> {
    operation()
}

pub(crate) fn read_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, into, offset)
}

pub(crate) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<usize> {
    std::os::unix::fs::FileExt::write_at(file, bytes, offset)
}

pub(crate) fn inode(path: &Path) -> io::Result<Option<u64>> {
    Ok(Some(fs::metadata(path)?.ino()))
}

/// Returns the creation time in nanoseconds since the Unix epoch, if the file system has one.
pub(crate) fn birth(path: &Path) -> io::Result<Option<u64>> {
    let since = fs::metadata(path)?.created().ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    // With musl, the standard library does not ask the kernel for this time.
    #[cfg(target_os = "linux")]
    let since = since.or_else(|| {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
        let status = statx(CWD, path, AtFlags::empty(), StatxFlags::BTIME).ok()?;
        let time = (status.stx_mask & StatxFlags::BTIME.bits() != 0).then_some(status.stx_btime)?;
        Some(std::time::Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec))
    });
    // Some file systems report 0 for "unknown".
    Ok(since.and_then(|since| u64::try_from(since.as_nanos()).ok()).filter(|nanos| *nanos > 0))
}

/// Returns how many more bytes this user may write to the directory's file system.
pub(crate) fn free_space(path: &Path) -> io::Result<u64> {
    let system = rustix::fs::statvfs(path)?;
    Ok(system.f_bavail.saturating_mul(system.f_frsize))
}

/// Returns the processor time that all threads of this process have used.
#[expect(unsafe_code, reason = "the standard library has no CPU clock, and that of rustix crashes under Valgrind")]
pub(crate) fn processor_time() -> Option<Duration> {
    // SAFETY: C's `clock` takes no arguments and has no preconditions. Its `clock_t` is as wide as a `long` on Linux and macOS.
    unsafe extern "C" {
        safe fn clock() -> std::ffi::c_long;
    }
    // POSIX fixes the unit at one microsecond. A failure returns -1.
    clock().try_into().ok().map(Duration::from_micros)
}
