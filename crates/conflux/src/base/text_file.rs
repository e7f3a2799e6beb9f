//! Reads text files written by users: configuration, calls, tests and certificates.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use conflux_core::text;

/// The maximum size of a certificate file. A chain takes a few kilobytes, and all web PKI roots half a megabyte.
#[cfg(all(feature = "tls", any(feature = "tcp", feature = "websocket", feature = "redis")))]
pub(crate) const CERTIFICATES_BYTES_MAX: u64 = 1024 * 1024;

/// Reads a text file of at most `bytes_max` bytes: UTF-8, or UTF-16 with a byte-order mark. The mark is removed.
///
/// Like the operating system's errors, the error does not include the path. The caller should add it.
///
/// # Errors
/// Fails if the file cannot be read, with [`FileTooLarge`](io::ErrorKind::FileTooLarge) if it is too long, or with
/// [`InvalidData`](io::ErrorKind::InvalidData) if it is not text. The last error gives the position.
pub fn read(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    text_of(&read_bytes(path, bytes_max)?)
}

/// Reads a file of at most `bytes_max` bytes, with any contents.
#[doc(hidden)]
pub fn read_bytes(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    bytes_of(&File::open(path)?, bytes_max)
}

/// Like [`read`], for an input such as a pipe.
#[doc(hidden)]
pub fn read_from(input: impl Read, bytes_max: u64) -> io::Result<String> {
    text_of(&bytes_within(input, bytes_max)?)
}

/// Reads all bytes of a file, which may be a pipe. Checks the length before allocating.
pub(crate) fn bytes_of(file: &File, bytes_max: u64) -> io::Result<Vec<u8>> {
    if file.metadata()?.len() > bytes_max {
        return Err(too_long(bytes_max));
    }
    bytes_within(file, bytes_max)
}

fn bytes_within(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max { Err(too_long(bytes_max)) } else { Ok(bytes) }
}

fn too_long(bytes_max: u64) -> io::Error {
    let message = format!("it is longer than {bytes_max} bytes: is it the right file?");
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

pub(crate) fn text_of(bytes: &[u8]) -> io::Result<String> {
    let text = text::decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_in_any_editor_encoding() {
        let directory = tempfile::tempdir().expect("there is a place");
        let path = directory.path().join("calls");
        let message = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("it is ours");
            read(&path, 12).map_err(|error| (error.kind(), error.to_string()))
        };
        assert_eq!(message(b"\xef\xbb\xbfappend 1\n"), Ok("append 1\n".into()));
        assert_eq!(message(b"\xff\xfea\0\n\0"), Ok("a\n".into()));
        let (kind, error) = message(b"a\ncaf\xe9").expect_err("it is no UTF-8");
        assert!(kind == io::ErrorKind::InvalidData && error.contains("line 2, column 4"), "{error}");
        assert_eq!(message(b"0123456789abc").expect_err("it is longer").0, io::ErrorKind::FileTooLarge);
    }
}
