//! Files and clocks on Windows.

#![expect(unsafe_code, reason = "the standard library has no access lists, file ids, free space or processor time")]

use std::ffi::{CStr, CString, c_void};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::{Path, PathBuf};
use std::ptr::null_mut;
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION,
    FILETIME, GENERIC_WRITE, INVALID_HANDLE_VALUE, LocalFree,
};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidA, ConvertStringSecurityDescriptorToSecurityDescriptorA, SDDL_REVISION_1,
};
use windows_sys::Win32::Security::{GetTokenInformation, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_FLAG_BACKUP_SEMANTICS,
    FILE_FLAG_OPEN_REPARSE_POINT, FILE_SHARE_DELETE, FILE_SHARE_READ, GetDiskFreeSpaceExW, GetFileInformationByHandle,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, GetProcessTimes, OpenProcessToken};

/// Creates a file for writing that only this user and the system can access. Fails if it exists.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    let name = wide(path)?;
    let descriptor = private_descriptor("")?;
    let share = FILE_SHARE_READ | FILE_SHARE_DELETE;
    let flags = FILE_FLAG_OPEN_REPARSE_POINT;
    // SAFETY: the name ends with a zero, and the descriptor outlives the call.
    let handle = unsafe {
        CreateFileW(name.as_ptr(), GENERIC_WRITE, share, &attributes(&descriptor), CREATE_NEW, flags, null_mut())
    };
    check((handle != INVALID_HANDLE_VALUE).into())?;
    // SAFETY: the handle is open, and has no other owner.
    Ok(unsafe { File::from_raw_handle(handle) })
}

/// Creates a directory whose contents only this user and the system can access, unless it exists.
pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let name = wide(path)?;
    let descriptor = private_descriptor("OICI")?;
    // SAFETY: the name ends with a zero, and the descriptor outlives the call.
    let created = check(unsafe { CreateDirectoryW(name.as_ptr(), &attributes(&descriptor)) });
    if path.is_dir() { Ok(()) } else { created }
}

/// Returns the directories for this user's secrets. They may not exist.
pub(crate) fn private_directories() -> Vec<PathBuf> {
    std::env::home_dir().map(|home| home.join(r"AppData\Local\conflux")).into_iter().collect()
}

/// Fails for a link. Other users cannot write to a profile, and each secret gets an access list when it is created.
pub(crate) fn check_private(metadata: &Metadata) -> io::Result<()> {
    if metadata.is_symlink() {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it is a symbolic link"));
    }
    Ok(())
}

/// Makes the names in a directory durable, if its file system can do that and this user may write to it.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    let unable = [ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED];
    retry_while_shared(|| match open(path, GENERIC_WRITE).and_then(|directory| directory.sync_all()) {
        Err(error) if has_code(&error, &unable) => Ok(()),
        result => result,
    })
}

/// Retries an operation for 4 s while another program, such as a virus scanner, has the file open.
#[allow(clippy::disallowed_methods, reason = "only real files get here, and those are never simulated")]
pub(crate) fn retry_while_shared(operation: impl Fn() -> io::Result<()>) -> io::Result<()> {
    for attempt in 0..12 {
        match operation() {
            Err(error) if has_code(&error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION]) => {
                std::thread::sleep(Duration::from_millis(1 << attempt));
            }
            result => return result,
        }
    }
    operation()
}

pub(crate) fn read_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_read(file, into, offset)
}

pub(crate) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_write(file, bytes, offset)
}

pub(crate) fn inode(path: &Path) -> io::Result<Option<u64>> {
    let file = open(path, 0)?;
    let mut found = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the handle is open, and the structure is valid for writes.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &mut found) })?;
    Ok(Some(u64::from(found.nFileIndexHigh) << 32 | u64::from(found.nFileIndexLow)).filter(|id| *id > 0))
}

/// Returns the file's id in place of its creation time, which a new file inherits from a recent one with the same name.
/// An id of NTFS includes a counter, so a new file gets another one.
pub(crate) fn birth(path: &Path) -> io::Result<Option<u64>> {
    inode(path)
}

/// Returns how many more bytes this user may write to the directory's volume.
pub(crate) fn free_space(path: &Path) -> io::Result<u64> {
    // A network share needs the final separator.
    let name = terminated(&path.canonicalize()?.join(""))?;
    let mut bytes = 0;
    // SAFETY: the name ends with a zero, `bytes` is valid for writes, and the other results are optional.
    check(unsafe { GetDiskFreeSpaceExW(name.as_ptr(), &mut bytes, null_mut(), null_mut()) })?;
    Ok(bytes)
}

/// Opens a file or a directory.
fn open(path: &Path, access: u32) -> io::Result<File> {
    File::options().access_mode(access).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Encodes the path of a new file. A canonical path may exceed 260 characters.
fn wide(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    let canonical = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    terminated(canonical().as_ref().unwrap_or(&path))
}

fn terminated(path: &Path) -> io::Result<Vec<u16>> {
    let units = path.as_os_str().encode_wide();
    if units.clone().any(|unit| unit == 0) {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    Ok(units.chain([0]).collect())
}

fn check(status: i32) -> io::Result<()> {
    if status == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn has_code(error: &io::Error, codes: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Owns memory that the system has allocated with `LocalAlloc`.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: the memory is from `LocalAlloc`, and only this value frees it.
        unsafe { LocalFree(self.0) };
    }
}

fn attributes(descriptor: &Local) -> SECURITY_ATTRIBUTES {
    let length = size_of::<SECURITY_ATTRIBUTES>() as u32;
    SECURITY_ATTRIBUTES { nLength: length, lpSecurityDescriptor: descriptor.0, bInheritHandle: 0 }
}

/// Returns a security descriptor that inherits nothing, and gives full access to this user and the system. `flags` say
/// whether a directory's contents inherit it.
fn private_descriptor(flags: &str) -> io::Result<Local> {
    let text = CString::new(format!("D:P(A;{flags};FA;;;{})(A;{flags};FA;;;SY)", user_id()?))?;
    let mut descriptor = null_mut();
    // SAFETY: the text ends with a zero, `descriptor` is valid for writes, and the size is optional.
    check(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorA(
            text.as_ptr().cast(),
            SDDL_REVISION_1,
            &mut descriptor,
            null_mut(),
        )
    })?;
    Ok(Local(descriptor))
}

/// Returns the security id of the process's user, such as `S-1-5-21-…`.
fn user_id() -> io::Result<String> {
    // A `TOKEN_USER` and the longest id take 84 bytes. The type of the items gives the alignment.
    let mut buffer = [0_u64; 16];
    let mut token = null_mut();
    let mut text = null_mut();
    let mut length = size_of_val(&buffer) as u32;
    let user = buffer.as_mut_ptr().cast::<TOKEN_USER>();
    // SAFETY: each result is valid for writes, and is read only after its call has succeeded. The token has no other
    // owner. The id points into `buffer`, which outlives this block. The text ends with a zero, and is copied before
    // it is freed.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token))?;
        let token = OwnedHandle::from_raw_handle(token);
        check(GetTokenInformation(token.as_raw_handle(), TokenUser, user.cast(), length, &mut length))?;
        check(ConvertSidToStringSidA((*user).User.Sid, &mut text))?;
        let text = Local(text.cast());
        Ok(CStr::from_ptr(text.0.cast()).to_string_lossy().into_owned())
    }
}

/// Returns the processor time that all threads of this process have used, in ticks of about 16 ms.
pub(crate) fn processor_time() -> Option<Duration> {
    let [mut start, mut end, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: the handle of the current process is always valid, and the four times are valid for writes.
    let status = unsafe { GetProcessTimes(GetCurrentProcess(), &mut start, &mut end, &mut kernel, &mut user) };
    let nanos = |time: FILETIME| (u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime)) * 100;
    (status != 0).then(|| Duration::from_nanos(nanos(kernel) + nanos(user)))
}
