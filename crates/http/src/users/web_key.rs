//! The secret with which a web server states the addresses of its visitors.

use std::path::Path;
use std::{fmt, io};

use conflux::secret;
use ring::digest::{Digest, SHA256, digest};

/// The minimum length of a key.
const KEY_BYTES_MIN: usize = 32;

const FILE_BYTES_MAX: u64 = 4096;

/// The secrets that a web server may send in the header `Conflux-Web-Key`.
///
/// With such a secret, a request to `/conflux/query` or `/conflux/perform` counts against the limits of the address
/// in its body, and not against those of the web server. The secret grants no other right.
#[derive(Clone)]
pub struct WebKey(Vec<Digest>);

/// The reason that a [`WebKey`] cannot be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WebKeyError {
    /// The file cannot be read.
    #[error("{path}: {source}")]
    Unreadable {
        /// The file's name, unless that looks like a secret.
        path: String,
        /// The cause.
        source: io::Error,
    },
    /// There is no key, or one is too short or does not fit into a header.
    #[error(
        "a key must have at least {KEY_BYTES_MIN} letters, digits or signs: create one with `openssl rand -hex 32`"
    )]
    Weak,
}

impl WebKey {
    /// Takes a key from each line of `text`. Several keys allow a rotation.
    ///
    /// # Errors
    /// Fails unless there is a key, and each key has at least 32 visible ASCII characters.
    pub fn new(text: &str) -> Result<WebKey, WebKeyError> {
        let keys = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
        let is_valid = |key: &&str| key.len() >= KEY_BYTES_MIN && key.bytes().all(|byte| byte.is_ascii_graphic());
        if keys.is_empty() || !keys.iter().all(is_valid) {
            return Err(WebKeyError::Weak);
        }
        Ok(WebKey(keys.iter().map(|key| digest(&SHA256, key.as_bytes())).collect()))
    }

    /// Like [`new`](Self::new), for the text of a file.
    ///
    /// # Errors
    /// Also fails if the file cannot be read.
    pub fn from_file(path: impl AsRef<Path>) -> Result<WebKey, WebKeyError> {
        let unreadable = |source| WebKeyError::Unreadable { path: secret::shown(path.as_ref()), source };
        WebKey::new(&secret::read_text(&path, FILE_BYTES_MAX).map_err(unreadable)?)
    }

    pub(super) fn accepts(&self, given: &[u8]) -> bool {
        // The time that a comparison of hashes takes says nothing about a key.
        let given = digest(&SHA256, given);
        self.0.iter().any(|known| known.as_ref() == given.as_ref())
    }
}

impl fmt::Debug for WebKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebKey").finish_non_exhaustive()
    }
}
