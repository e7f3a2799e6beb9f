//! The secret that the nodes of a cluster share.

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use conflux_core::text;

use crate::base::private_files::{LastingSecret, NoPrivateDirectory};
use crate::base::secret::{self, Comments};

/// The minimum length of a cluster key, so that it cannot be guessed.
const KEY_BYTES_MIN: usize = 16;

/// The maximum size of a key file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The name of the user's own key among the private files.
const USER_KEY_FILE: &str = "peers.key";

/// The secret by which the nodes of a cluster recognize each other. They prove it when they connect by TCP, and sign
/// their messages with it on a relay or Redis. Anyone who has the key can impersonate any node.
///
/// Nodes on one machine need none: they use a key that conflux creates, and that only their user can read.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey(Vec<u8>);

impl ClusterKey {
    /// Creates a key from at least 16 bytes. They should be random, such as the output of `openssl rand -hex 32`.
    ///
    /// # Errors
    /// Fails if there are fewer than 16 bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Result<ClusterKey, KeyError> {
        let bytes = bytes.into();
        if bytes.len() < KEY_BYTES_MIN {
            return Err(KeyError::TooShort { len: bytes.len() });
        }
        Ok(ClusterKey(bytes))
    }

    /// Reads a key from a file: its whole contents, without surrounding whitespace. Text with a byte-order mark gives
    /// the same key as without one. Logs a warning if users other than the owner can read the file.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is too short or too long for a key.
    pub fn from_file(path: impl AsRef<Path>) -> Result<ClusterKey, KeyError> {
        let path = path.as_ref();
        let in_file = |error| KeyError::File { file: path.into(), error: Box::new(error) };
        let bytes = secret::read(path, FILE_BYTES_MAX).map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => in_file(KeyError::TooLong),
            _ => in_file(KeyError::Read(error)),
        })?;
        let key = without_mark(&bytes);
        if let Ok(text) = std::str::from_utf8(&key) {
            secret::warn_of_marks(path, text, Comments::AreSecret);
        }
        ClusterKey::new(key.trim_ascii()).map_err(in_file)
    }

    /// Returns the key that all nodes of this user on this machine share. The first call creates it.
    pub(super) fn of_user() -> Result<ClusterKey, KeyError> {
        ClusterKey::new(LastingSecret::open(USER_KEY_FILE).map_err(KeyError::OfUser)?.text)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Decodes text and removes its byte-order mark, so that the key does not depend on the editor that saved it. Binary
/// keys may start like a mark by chance, so contents that are not mostly ASCII are left unchanged.
fn without_mark(bytes: &[u8]) -> Cow<'_, [u8]> {
    let is_text = |text: &str| text.chars().filter(char::is_ascii).count() * 2 > text.chars().count();
    match text::decode(bytes) {
        Ok(text) if is_text(&text) => Cow::Owned(text.into_owned().into_bytes()),
        _ => Cow::Borrowed(bytes),
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

/// An error from creating or reading a cluster key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is short enough to be guessed.
    #[error(
        "a cluster key must have at least {KEY_BYTES_MIN} bytes, but got {len}: make one with `openssl rand -hex 32`, \
         and use it on all nodes"
    )]
    TooShort {
        /// The key's length in bytes.
        len: usize,
    },
    /// The file is too long to be a key.
    #[error("it is longer than {FILE_BYTES_MAX} bytes: is it the right file?")]
    TooLong,
    /// The file cannot be read.
    #[error(transparent)]
    Read(io::Error),
    /// The key that conflux keeps for the user cannot be read or created.
    #[error(
        "this user's key for nodes on one machine is not available: {0}. You can also give all nodes a key \
         (--cluster-key-file; clusterKey inside Node)"
    )]
    OfUser(NoPrivateDirectory),
    /// A key file cannot be used.
    #[error("{}: {error}", secret::shown(.file))]
    File {
        /// The file's path.
        file: PathBuf,
        /// The cause.
        error: Box<KeyError>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_is_trimmed_of_whitespace() {
        let directory = tempfile::tempdir().expect("it can be made");
        let path = directory.path().join("key");
        std::fs::write(&path, "0123456789abcdef0123\n").expect("it is writable");
        let key = ClusterKey::from_file(&path).expect("it is long enough");
        assert_eq!(key, ClusterKey::new(*b"0123456789abcdef0123").expect("it is long enough"));
        assert_eq!(format!("{key:?}"), "ClusterKey(..)");

        let marked = "\u{feff}0123456789abcdef0123\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for saved in [marked.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            std::fs::write(&path, saved).expect("it is writable");
            assert_eq!(ClusterKey::from_file(&path).expect("it is long enough"), key);
        }
        let random = [b"\xff\xfe", &[0x81; 30][..]].concat();
        std::fs::write(&path, &random).expect("it is writable");
        assert_eq!(ClusterKey::from_file(&path).expect("it is long enough").bytes(), random);

        std::fs::write(&path, "secret\n").expect("it is writable");
        let error = ClusterKey::from_file(&path).expect_err("it is short").to_string();
        assert!(error.contains("key: a cluster key must have at least 16 bytes, but got 6"), "{error}");
        std::fs::write(&path, vec![b'x'; FILE_BYTES_MAX as usize + 1]).expect("it is writable");
        assert!(ClusterKey::from_file(&path).is_err());
        let error = ClusterKey::from_file(directory.path().join("none")).expect_err("it is missing").to_string();
        assert!(error.contains("none: No such file"), "{error}");
    }
}
