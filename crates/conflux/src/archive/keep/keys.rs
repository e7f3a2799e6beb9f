//! The keys of a continuous backup.

use std::fmt;
use std::path::Path;

use sha2::{Digest, Sha256};

use crate::base::secret;

const FILE_BYTES_MAX: u64 = 64 << 10;
const KEY_CHARS_MIN: usize = 32;

/// One key, with the public id by which an object names it.
#[derive(Clone)]
pub(crate) struct SealingKey {
    pub(crate) id: [u8; 4],
    pub(crate) secret: [u8; 32],
}

/// The keys of a continuous backup. The first one seals new objects, and the others only open old ones.
#[derive(Clone)]
pub struct Keys(pub(crate) Vec<SealingKey>);

impl Keys {
    /// Parses one key from each line, except from empty lines and those that start with `#`. A key is random text of at
    /// least 32 characters, such as the output of `openssl rand -hex 32`.
    ///
    /// # Errors
    /// Fails if there is no key, or a line is not one. The message never shows a key.
    pub fn parse(text: &str) -> Result<Keys, String> {
        let advice = "`openssl rand -hex 32` makes one";
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(conflux_core::text::trimmed)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if line.len() < KEY_CHARS_MIN
                || !line.bytes().all(|it| it.is_ascii_alphanumeric() || b"+/=-_".contains(&it))
            {
                return Err(format!(
                    "line {number} is not a key, which has at least {KEY_CHARS_MIN} letters and digits, without spaces \
                     or quotes: {advice}"
                ));
            }
            let derive = |purpose: &str| Sha256::new().chain_update(purpose).chain_update(line).finalize();
            let id = derive("conflux keep id\n")[..4].try_into().expect("the slice has four bytes");
            keys.push(SealingKey { id, secret: derive("conflux keep key\n").into() });
        }
        if keys.is_empty() { Err(format!("there is no key: {advice}")) } else { Ok(Keys(keys)) }
    }

    /// Reads the keys from a file. See [`parse`](Self::parse).
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn load(path: impl AsRef<Path>) -> Result<Keys, String> {
        let text = secret::read_text(&path, FILE_BYTES_MAX).map_err(|error| error.to_string());
        text.and_then(|text| Keys::parse(&text)).map_err(|why| format!("{}: {why}", secret::shown(path.as_ref())))
    }
}

/// Formats the id of a key.
pub(crate) fn shown_id(id: [u8; 4]) -> String {
    format!("{:08x}", u32::from_be_bytes(id))
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|key| shown_id(key.id))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_does_not_depend_on_how_its_file_was_saved() {
        let key = "0123456789abcdef".repeat(4);
        let id = |text: &str| Keys::parse(text).map(|keys| keys.0[0].id);
        assert_eq!(id(&format!("# since May\r\n\r\n {key} \r\n{}", "x".repeat(32))), id(&key));
        for text in [String::new(), key[..31].into(), format!("\"{key}\""), format!("{key} # old")] {
            assert!(id(&text).is_err_and(|why| !why.contains("0123")), "{text}");
        }
    }
}
