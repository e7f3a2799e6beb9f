//! Secrets that conflux creates for the user of the process, and that the same user's other processes find by name.
//!
//! They are in `.local/state/conflux` of the user's home. A user without a writable home has `/tmp/conflux-UID`. No
//! variable except `HOME` changes these places, so a service, a shell and a cron job agree on them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rand::TryRng;

use crate::base::platform::{check_private, create_private_directory, create_private_file, private_directories};
use crate::base::text_file;

/// The maximum size of a file that is read.
const BYTES_MAX: u64 = 64 << 10;

/// The user's directory for secrets cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum NoPrivateDirectory {
    /// The directory exists, but it or the secret in it is unfit.
    #[error("the directory for secrets, {}, cannot be used: {cause}", path.display())]
    Refused {
        /// The directory.
        path: PathBuf,
        /// The problem, and its remedy.
        cause: io::Error,
    },
    /// No directory can be written. Each has its error.
    #[error(
        "no directory that only this user can read is available ({}): set HOME to a directory that this user owns and \
         can write to",
        .0.iter().map(|(path, error)| format!("{}: {error}", path.display())).collect::<Vec<_>>().join("; ")
    )]
    Unwritable(Vec<(PathBuf, io::Error)>),
}

/// Returns why the secrets in an existing directory of this user are ignored, if they are.
#[must_use]
pub fn refused_directory() -> Option<NoPrivateDirectory> {
    private_directories().into_iter().find_map(|path| {
        let cause = check_private(&path.symlink_metadata().ok()?).err()?;
        Some(NoPrivateDirectory::Refused { path, cause })
    })
}

/// Returns 256 random bits as hexadecimal digits.
///
/// # Panics
/// Panics if the operating system has no source of randomness.
#[must_use]
pub fn random_secret() -> String {
    let mut bytes = [0_u8; 32];
    rand::rngs::SysRng.try_fill_bytes(&mut bytes).expect("the operating system provides random bytes");
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Identifies the network that 127.0.0.1 belongs to, if the system says which it is. Machines with a shared home, and
/// containers with a shared volume, have the same files and the same addresses, but different networks.
#[must_use]
pub fn loopback_id() -> Option<&'static str> {
    static ID: LazyLock<Option<String>> = LazyLock::new(|| {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&fs::read("/proc/sys/kernel/random/boot_id").ok()?);
        hasher.update(fs::read_link("/proc/self/ns/net").ok()?.as_os_str().as_encoded_bytes());
        Some(format!("{:08x}", hasher.finalize()))
    });
    ID.as_deref()
}

/// Whether a process with this [`loopback_id`] may be in the same network as this process.
#[must_use]
pub fn shares_loopback(id: Option<&str>) -> bool {
    id.zip(loopback_id()).is_none_or(|(other, own)| other == own)
}

/// A random secret that stays on the disk, and is the same for all processes of this user.
pub struct LastingSecret {
    /// The file that holds the secret.
    pub path: PathBuf,
    /// The secret, as 64 hexadecimal digits.
    pub text: String,
}

impl LastingSecret {
    /// Reads the secret in the file `name`, and creates it if it is missing. Concurrent processes get the same secret.
    ///
    /// # Errors
    /// Fails if no private directory can hold the file.
    pub fn open(name: &str) -> Result<LastingSecret, NoPrivateDirectory> {
        in_first_directory(&private_directories(), |directory| LastingSecret::open_at(directory.join(name)))
    }

    fn open_at(path: PathBuf) -> io::Result<LastingSecret> {
        if !path.exists() {
            let (draft, file) = Draft::write(&path, &random_secret())?;
            file.sync_all()?;
            // Unlike a rename, a link does not replace the secret of a faster process.
            if let Err(error) = fs::hard_link(&draft.0, &path)
                && error.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(error);
            }
        }
        let text = read(&open_private(&path)?)?;
        Ok(LastingSecret { path, text })
    }
}

/// A file with a secret that is valid only while this value lives.
///
/// The process holds a lock on the file, so a file that a killed process has left behind is never taken for valid.
#[derive(Debug)]
pub struct HeldSecret {
    path: PathBuf,
    _lock: File,
}

impl HeldSecret {
    /// Writes `text` into the file `name`, in place of any earlier one.
    ///
    /// # Errors
    /// Fails if no private directory can hold the file.
    pub fn create(name: &str, text: &str) -> Result<HeldSecret, NoPrivateDirectory> {
        in_first_directory(&private_directories(), |directory| HeldSecret::create_at(directory.join(name), text))
    }

    fn create_at(path: PathBuf, text: &str) -> io::Result<HeldSecret> {
        let (draft, _) = Draft::write(&path, text)?;
        let lock = File::open(&draft.0)?;
        // On Windows, an exclusive lock would keep readers out.
        lock.lock_shared()?;
        fs::rename(&draft.0, &path)?;
        Ok(HeldSecret { path, _lock: lock })
    }

    /// Returns the secret in the file `name`, if a running process of this user holds it.
    #[must_use]
    pub fn find(name: &str) -> Option<String> {
        private_directories().iter().find_map(|directory| HeldSecret::find_in(directory, name))
    }

    fn find_in(directory: &Path, name: &str) -> Option<String> {
        check_private(&directory.symlink_metadata().ok()?).ok()?;
        let file = open_private(&directory.join(name)).ok()?;
        if is_held(&file) { read(&file).ok() } else { None }
    }

    /// Returns the texts of all held files with this extension, and removes the files that are no longer held. The names
    /// of such files must never be used again.
    #[must_use]
    pub fn find_all(extension: &str) -> Vec<String> {
        let is_private = |directory: &PathBuf| directory.symlink_metadata().is_ok_and(|it| check_private(&it).is_ok());
        let directories = private_directories().into_iter().filter(is_private);
        let paths = directories.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
        let mut texts = Vec::new();
        for path in paths.filter(|path| path.extension().is_some_and(|found| found == extension)) {
            let Ok(file) = open_private(&path) else { continue };
            if is_held(&file) {
                texts.extend(read(&file));
            } else {
                // Another process may have been faster.
                let _ = fs::remove_file(&path);
            }
        }
        texts
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for HeldSecret {
    fn drop(&mut self) {
        // A file that stays has no lock, and is ignored.
        let _ = fs::remove_file(&self.path);
    }
}

/// A complete file under a temporary name, so that no reader sees a part of a secret. Dropping it removes that name.
struct Draft(PathBuf);

impl Draft {
    fn write(beside: &Path, text: &str) -> io::Result<(Draft, File)> {
        let draft = Draft(beside.with_added_extension(&random_secret()[..16]));
        let mut file = create_private_file(&draft.0)?;
        writeln!(file, "{text}")?;
        Ok((draft, file))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // The name is gone after a rename.
        let _ = fs::remove_file(&self.0);
    }
}

/// Runs `operation` in the first of the directories in which the system allows it.
fn in_first_directory<T>(
    directories: &[PathBuf],
    operation: impl Fn(&Path) -> io::Result<T>,
) -> Result<T, NoPrivateDirectory> {
    let attempt = |directory: &Path| {
        create_private_directory(directory)?;
        check_private(&directory.symlink_metadata()?)?;
        operation(directory)
    };
    let mut failures = Vec::new();
    for directory in directories {
        match attempt(directory) {
            Ok(result) => return Ok(result),
            // conflux itself has refused what it found. In the next directory, this process would get other secrets than
            // those that already run.
            Err(cause) if cause.raw_os_error().is_none() => {
                return Err(NoPrivateDirectory::Refused { path: directory.clone(), cause });
            }
            Err(error) => failures.push((directory.clone(), error)),
        }
    }
    Err(NoPrivateDirectory::Unwritable(failures))
}

fn is_held(file: &File) -> bool {
    // Any error counts, because NFS cannot test the lock of a file that is open only for reading.
    file.try_lock().is_err()
}

fn open_private(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    check_private(&file.metadata()?)?;
    Ok(file)
}

fn read(file: &File) -> io::Result<String> {
    let text = text_file::text_of(&text_file::bytes_of(file, BYTES_MAX)?)?;
    match text.trim() {
        "" => Err(io::Error::new(io::ErrorKind::InvalidData, "a file in it is empty: remove that file")),
        secret => Ok(secret.to_owned()),
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_lasting_secret_is_created_once() {
        let home = tempfile::tempdir().expect("there is a place");
        let directories = [home.path().join("secrets")];
        let open = || in_first_directory(&directories, |directory| LastingSecret::open_at(directory.join("key")));
        let first = open().expect("the directory is ours");
        assert_eq!(first.text.len(), 64);
        assert_eq!(open().expect("the file is there").text, first.text);
        assert_eq!(first.path.metadata().expect("it is there").permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directories[0]).expect("it is there").count(), 1);
    }

    #[test]
    fn a_held_secret_is_found_only_while_it_is_held() {
        let home = tempfile::tempdir().expect("there is a place");
        let directory = home.path().join("secrets");
        create_private_directory(&directory).expect("the home is ours");
        let held = HeldSecret::create_at(directory.join("token"), "first").expect("the directory is ours");
        assert_eq!(HeldSecret::find_in(&directory, "token").as_deref(), Some("first"));
        // A killed process leaves such a file.
        fs::copy(held.path(), directory.join("stale")).expect("the directory is ours");
        assert_eq!(HeldSecret::find_in(&directory, "stale"), None);
        drop(held);
        assert!(!directory.join("token").exists());
    }

    #[test]
    fn open_directories_and_links_are_reported() {
        let home = tempfile::tempdir().expect("there is a place");
        let [open, link, private] = ["open", "link", "private"].map(|name| home.path().join(name));
        fs::create_dir(&open).expect("the home is ours");
        fs::set_permissions(&open, fs::Permissions::from_mode(0o755)).expect("it is ours");
        create_private_directory(&private).expect("the home is ours");
        symlink(&private, &link).expect("the home is ours");
        let choose = |directories: &[PathBuf]| in_first_directory(directories, |directory| Ok(directory.to_owned()));
        for (refused, remedy) in [(open, "(mode 755): run `chmod -R go=`"), (link, "symbolic link")] {
            let error = choose(&[refused.clone(), private.clone()]).expect_err("it is not private").to_string();
            assert!(error.contains(&refused.display().to_string()) && error.contains(remedy), "{error}");
        }
        let unwritable = PathBuf::from("/dev/null/secrets");
        assert_eq!(choose(&[unwritable, private.clone()]).expect("the last is private"), private);
    }
}
