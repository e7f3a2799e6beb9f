//! Reads files that hold secrets, such as keys and tokens. Errors never show their contents.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

use crate::base::text_file::{bytes_of, text_of};

/// The message shown instead of a file path when the user passed the secret itself as the path.
pub const NOT_A_NAME: &str = "this is a key, not the name of a file that holds one: write it into a file that only its user can \
                              read, and give the name of that file";

/// Returns whether a path appears to be the secret itself, as when `"$(cat key)"` or `$KEY` is passed instead of a file
/// name. Such a path must never be displayed.
///
/// This is the case if no such file exists, and the path has line breaks or a PEM marker, or looks like hexadecimal
/// digits, base64 or a token.
pub fn is_in_place_of_name(path: impl AsRef<Path>) -> bool {
    /// The minimum length of any secret that this crate accepts.
    const BYTES_MIN: usize = 16;
    /// The maximum length of a file extension, such as `.pem`.
    const ENDING_BYTES_MAX: usize = 10;
    let path = path.as_ref();
    if path.symlink_metadata().is_ok() {
        return false;
    }
    let text = path.to_string_lossy();
    if text.contains(['\n', '\r']) || text.contains("-----BEGIN") {
        return true;
    }
    // Skip the root (the ancestor without a parent), because it is above every absolute path.
    let is_in_directory =
        path.ancestors().skip(1).any(|above| above.parent().is_some() && above != Path::new(".") && above.is_dir());
    let has_ending = text.rsplit_once('.').is_some_and(|(_, ending)| {
        (1..=ENDING_BYTES_MAX).contains(&ending.len()) && ending.bytes().all(|byte| byte.is_ascii_alphanumeric())
    });
    let has = |kind: fn(&char) -> bool| text.chars().any(|c| kind(&c));
    let is_mixed = has(char::is_ascii_digit) || has(char::is_ascii_uppercase) && has(char::is_ascii_lowercase);
    text.len() >= BYTES_MIN && is_mixed && !is_in_directory && !has_ending
}

/// Formats a path for error messages, hiding it if it appears to be the secret itself.
pub fn shown(path: &Path) -> String {
    if is_in_place_of_name(path) { NOT_A_NAME.to_owned() } else { path.display().to_string() }
}

/// Reads a secret file of at most `bytes_max` bytes. Logs a warning if users other than the owner can read it.
///
/// # Errors
/// Fails if the file cannot be read, or with [`FileTooLarge`](io::ErrorKind::FileTooLarge) if it is too long.
pub fn read(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let path = path.as_ref();
    let file = File::open(path)?;
    if let Some(mode) = mode_for_others(&file.metadata()?) {
        tracing::warn!(
            "{}: users other than its owner can read the secret in it (mode {mode:o}); `chmod 600` it",
            path.display()
        );
    }
    bytes_of(&file, bytes_max)
}

/// Reads a secret file as text: UTF-8, or UTF-16 with a byte-order mark. The mark is removed.
///
/// # Errors
/// Fails like [`read`], or with [`InvalidData`](io::ErrorKind::InvalidData) if the file is not text.
pub fn read_text(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    let path = path.as_ref();
    let text = text_of(&read(path, bytes_max)?)?;
    warn_of_marks(path, &text, Comments::AreNone);
    Ok(text)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comments {
    /// The file's parser skips or rejects `#` comments, so they are never part of the secret.
    AreNone,
    /// The whole file is the secret, including anything that looks like a `#` comment.
    #[cfg_attr(
        not(any(test, feature = "tcp", feature = "websocket", feature = "redis")),
        expect(dead_code, reason = "a cluster's key")
    )]
    AreSecret,
}

/// Warns about quotes and comments that count as part of a secret, which is usually unintended. They are not removed,
/// because other nodes and programs use the same file.
pub(crate) fn warn_of_marks(path: &Path, text: &str, comments: Comments) {
    for (line, what) in marks(text, comments) {
        tracing::warn!(
            "{}: line {line}: {what} part of the secret: if that is not intended, write only the secret, and make the \
             same change at the same time on every node and client that shares it",
            path.display()
        );
    }
}

/// Finds the lines with quotes or comments that would become part of the secret. Returns each line's number and a
/// phrase for the warning.
fn marks(text: &str, comments: Comments) -> Vec<(usize, &'static str)> {
    let is_quoted = |word: &str| {
        let mut chars = word.chars();
        let ends = chars.next().zip(chars.next_back());
        ends.is_some_and(|(first, last)| {
            first == last && matches!(first, '"' | '\'' | '`') || (first, last) == ('“', '”')
        })
    };
    let mark = |line: &str| {
        let is_comment = line.trim_start().starts_with('#');
        let has_comment = is_comment || line.contains(" #") || line.contains("\t#");
        match comments {
            Comments::AreSecret if has_comment => Some("the comment is"),
            Comments::AreNone if is_comment => None,
            _ => line.split_whitespace().any(is_quoted).then_some("the quotes are"),
        }
    };
    (1..).zip(text.lines()).filter_map(|(number, line)| Some((number, mark(line)?))).collect()
}

/// Reads a file that holds one token, ignoring surrounding whitespace.
///
/// # Errors
/// Fails like [`read_text`], or with [`InvalidData`](io::ErrorKind::InvalidData) unless the file holds exactly one word
/// of visible ASCII characters.
pub fn read_token(path: impl AsRef<Path>) -> io::Result<String> {
    /// The maximum size of a token file. A longer token would not fit in an HTTP header.
    const BYTES_MAX: u64 = 4096;
    let bad = |what: &str| Err(io::Error::new(io::ErrorKind::InvalidData, what));
    let text = read_text(path, BYTES_MAX)?;
    let mut words = text.split_whitespace();
    match (words.next(), words.next()) {
        (None, _) => bad("there is no token in it"),
        (Some(_), Some(_)) => bad(
            "it contains more than one token: remove the rest, such as the room in a line ROOM TOKEN from the relay's \
             file",
        ),
        (Some(token), None) if !token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            bad("the token has characters other than visible ASCII")
        }
        (Some(token), None) => Ok(token.to_owned()),
    }
}

#[cfg(unix)]
fn mode_for_others(metadata: &Metadata) -> Option<u32> {
    use std::os::unix::fs::MetadataExt;
    let mode = metadata.mode() & 0o777;
    // Kubernetes mounts secrets as owned by root and readable by a group that it assigns to the process.
    let is_granted = metadata.uid() == 0 && metadata.gid() != 0 && mode & 0o037 == 0;
    (mode & 0o077 != 0 && !is_granted).then_some(mode)
}

#[cfg(not(unix))]
fn mode_for_others(_: &Metadata) -> Option<u32> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_stops_at_the_secret_size_limit() {
        let directory = tempfile::tempdir().expect("there is a place");
        let path = directory.path().join("key");
        std::fs::write(&path, "0123456789").expect("it is ours");
        assert_eq!(read(&path, 10).expect("it fits"), b"0123456789");
        assert_eq!(read(&path, 9).expect_err("it does not").kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read(directory.path().join("none"), 9).expect_err("there is none").kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn quotes_and_comments_in_a_secret_are_noticed() {
        let of_key = |text| marks(text, Comments::AreSecret);
        assert_eq!(of_key("\"hunter2\"\n"), [(1, "the quotes are")]);
        assert_eq!(of_key("# ours\nhunter2 # new\n"), [(1, "the comment is"), (2, "the comment is")]);
        assert!(of_key("hunter2#\"3\n").is_empty());
        assert_eq!(marks("# \"all\"\nread a\nadmin 'hunter2'\n", Comments::AreNone), [(3, "the quotes are")]);
    }

    #[test]
    fn a_secret_in_place_of_its_file_is_not_shown() {
        let directory = tempfile::tempdir().expect("there is a place");
        let inside = directory.path().join("0123456789abcdef0123456789abcdef");
        for secret in [
            "-----BEGIN PRIVATE KEY-----",
            "a\nb",
            "0123456789abcdef0123456789abcdef",
            "k7dWq2/9sT+xZ0aLrB4uYhQeNvJmPfGc8i1o5R3CjkE=",
            "/7dWq2/9sT+xZ0aLrB4uYhQeNvJmPfGc8i1o5R3CjkE=",
            "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.dBjftJeZ4CVPmB92K27uhbUJU1p1r",
        ] {
            let beginning = secret.get(..4).unwrap_or(secret);
            assert!(is_in_place_of_name(secret) && !shown(Path::new(secret)).contains(beginning), "{secret}");
        }
        let named = ["nope", "cluster-key-file", "missing/tls/Node-1-key.pem", inside.to_str().expect("it is text")];
        for path in named {
            assert!(!is_in_place_of_name(path), "{path}");
        }
    }

    #[test]
    fn a_token_is_one_word_and_no_error_shows_it() {
        let directory = tempfile::tempdir().expect("there is a place");
        let path = directory.path().join("token");
        let token = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("it is ours");
            read_token(&path).map_err(|error| error.to_string())
        };
        for file in [&b"hunter2"[..], b"\xef\xbb\xbfhunter2\r\n", b"\xff\xfeh\0u\0n\0t\0e\0r\x002\0\n\0"] {
            assert_eq!(token(file), Ok("hunter2".into()));
        }
        let wrong: [(&[u8], &str); 5] = [
            (b"\n", "there is no token"),
            (b"words hunter2\n", "more than one token"),
            (b"hunter2\nhunter3\n", "more than one token"),
            ("hunter2é".as_bytes(), "visible ASCII"),
            (b"hunter2\xff", "not UTF-8 text at line 1, column 8"),
        ];
        for (file, expected) in wrong {
            let error = token(file).expect_err(expected);
            assert!(error.contains(expected) && !error.contains("hunter"), "{error}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_file_that_others_can_read_is_noticed() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().expect("there is a place");
        let path = directory.path().join("key");
        std::fs::write(&path, "secret").expect("it is ours");
        let mode = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("it is ours");
            mode_for_others(&path.metadata().expect("it is there"))
        };
        assert_eq!((mode(0o600), mode(0o400), mode(0o640), mode(0o604)), (None, None, Some(0o640), Some(0o604)));
        assert_eq!(read(&path, 10).expect("it is read all the same"), b"secret");
    }
}
