//! Bearer tokens and their roles.

use std::fmt;
use std::path::{Path, PathBuf};

use conflux::secret;
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq};

/// The minimum token length. Shorter tokens can be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// The maximum token length.
pub(crate) const TOKEN_BYTES_MAX: usize = 512;
/// The maximum number of tokens in a file. Every request is compared with all of them.
const TOKENS_MAX: usize = 1_024;
/// The maximum size of a token file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The permissions of a token. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Role {
    /// Read and follow the state, and query the node's status.
    Read = 1,
    /// Call methods, which may change the state.
    Perform = 2,
    /// Administer the cluster: members, leadership, upgrades, backups, snapshots and incident files.
    Admin = 3,
}

impl Role {
    const ALL: [Role; 3] = [Role::Read, Role::Perform, Role::Admin];

    /// Returns the role that has this name.
    pub(crate) fn named(name: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Perform => "perform",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The tokens that a server accepts.
///
/// A token file has one token per line: the role, a space and the token. Lines that start with `#` are comments.
///
/// ```
/// use conflux_http::{Role, Tokens};
/// let tokens = Tokens::parse("# the dashboard\nread 0b2f6a4c9d8e7f61\n").expect("the line is good");
/// assert_eq!(tokens.role_of("0b2f6a4c9d8e7f61"), Some(Role::Read));
/// assert_eq!(tokens.role_of("something else"), None);
/// ```
#[derive(Clone)]
pub struct Tokens {
    tokens: Vec<(Role, Box<str>)>,
}

impl fmt::Debug for Tokens {
    /// Shows the number of tokens, never their values.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens({})", self.tokens.len())
    }
}

/// An error in a token file. Messages never contain the tokens.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read.
    #[error("{}: {cause}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The I/O error.
        cause: std::io::Error,
    },
    /// A line is not a valid role and token.
    #[error("line {line} of the tokens: {problem}; a line is `ROLE TOKEN`, where ROLE is read, perform or admin")]
    Line {
        /// The line number, starting at 1.
        line: usize,
        /// Why the line is invalid.
        problem: String,
    },
    /// There is no token.
    #[error("there is no token: write lines of the form `ROLE TOKEN`, where ROLE is read, perform or admin")]
    None,
}

/// The reason why a line of a token file is invalid. It never contains the token.
#[derive(Debug, thiserror::Error)]
enum TokenLineError {
    #[error("the first word is not a role")]
    UnknownRole,
    #[error("the token is missing")]
    Missing,
    #[error("there is extra text after the token")]
    ExtraText,
    #[error("the token has {bytes} bytes, {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX} are allowed")]
    Length { bytes: usize },
    #[error("the token has characters other than visible ASCII")]
    NotVisibleAscii,
    #[error("the token is a duplicate")]
    Duplicate,
    #[error("there are more than {TOKENS_MAX} tokens")]
    TooMany,
}

impl Tokens {
    /// Reads a token file. Logs a warning if users other than its owner can read it.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn load(path: &Path) -> Result<Tokens, TokenError> {
        let of_file = |cause| TokenError::File { path: path.to_owned(), cause };
        Tokens::parse(&secret::read_text(path, FILE_BYTES_MAX).map_err(of_file)?)
    }

    /// Like [`load`](Self::load), and also accepts a file that holds only a token, as a mounted secret does.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn load_for_client(path: &Path) -> Result<Tokens, TokenError> {
        let of_file = |cause| TokenError::File { path: path.to_owned(), cause };
        let text = secret::read_text(path, FILE_BYTES_MAX).map_err(of_file)?;
        Tokens::parse(&text).or_else(|error| match text.split_whitespace().collect::<Vec<_>>()[..] {
            [token] => Tokens::parse(&format!("read {token}")).map_err(|_| error),
            _ => Err(error),
        })
    }

    /// Parses lines of the form `ROLE TOKEN`.
    ///
    /// # Errors
    /// Fails if a line is invalid or there are no tokens.
    pub fn parse(text: &str) -> Result<Tokens, TokenError> {
        let mut tokens = Tokens { tokens: Vec::new() };
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            tokens.add(text).map_err(|error| TokenError::Line { line, problem: error.to_string() })?;
        }
        if tokens.tokens.is_empty() { Err(TokenError::None) } else { Ok(tokens) }
    }

    fn add(&mut self, line: &str) -> Result<(), TokenLineError> {
        let mut words = line.split_whitespace();
        // An invalid role may be a token, so do not show it.
        let role = words.next().and_then(Role::named);
        let role = role.ok_or(TokenLineError::UnknownRole)?;
        let token = words.next().ok_or(TokenLineError::Missing)?;
        if words.next().is_some() {
            return Err(TokenLineError::ExtraText);
        }
        if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
            return Err(TokenLineError::Length { bytes: token.len() });
        }
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(TokenLineError::NotVisibleAscii);
        }
        if self.tokens.iter().any(|(_, known)| **known == *token) {
            return Err(TokenLineError::Duplicate);
        }
        if self.tokens.len() == TOKENS_MAX {
            return Err(TokenLineError::TooMany);
        }
        self.tokens.push((role, token.into()));
        Ok(())
    }

    /// Returns the first token with the highest role, for a client that reads the file.
    ///
    /// # Panics
    /// Panics if there are no tokens, which parsing rules out.
    #[must_use]
    pub fn strongest(&self) -> &str {
        let strongest = self.tokens.iter().rev().max_by_key(|(role, _)| *role);
        &strongest.expect("a file has at least one token").1
    }

    /// Returns the role of a token, or `None` if it is unknown. Takes the same time for wrong and right tokens.
    #[must_use]
    pub fn role_of(&self, token: &str) -> Option<Role> {
        let mut found = 0_u8;
        for (role, known) in &self.tokens {
            let same: Choice = known.as_bytes().ct_eq(token.as_bytes());
            found.conditional_assign(&(*role as u8), same);
        }
        Role::ALL.into_iter().find(|role| *role as u8 == found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "aaaaaaaaaaaaaaaa";
    const B: &str = "bbbbbbbbbbbbbbbb";

    #[test]
    fn each_token_has_its_role() {
        let tokens = Tokens::parse(&format!("\n# ours\nread {A}\n  admin\t{B} \r\n")).expect("the lines are good");
        assert_eq!(tokens.role_of(A), Some(Role::Read));
        assert_eq!(tokens.role_of(B), Some(Role::Admin));
        for wrong in ["", "a", "aaaaaaaaaaaaaaab", "aaaaaaaaaaaaaaaaa"] {
            assert_eq!(tokens.role_of(wrong), None, "{wrong:?}");
        }
        assert_eq!(tokens.strongest(), B);
        assert!(Role::Read < Role::Perform && Role::Perform < Role::Admin);
        assert_eq!(format!("{tokens:?}"), "Tokens(2)");
    }

    #[test]
    fn a_bad_line_is_named_and_its_token_is_not_shown() {
        let error = |text: &str| Tokens::parse(text).expect_err("the line is bad").to_string();
        assert!(
            error(&format!("read {A}\n{B}")).starts_with("line 2 of the tokens: the first word is not a role; a line")
        );
        assert!(error("read").starts_with("line 1 of the tokens: the token is missing"));
        assert!(error("read short").contains("the token has 5 bytes, 16 to 512 are allowed"));
        assert!(error(&format!("read {A} {B}")).contains("there is extra text after the token"));
        assert!(error(&format!("read {A}\nadmin {A}")).contains("line 2 of the tokens: the token is a duplicate"));
        assert!(error("read ääääääääääääääää").contains("visible ASCII"));
        assert!(error("# nothing\n").starts_with("there is no token"));
        for text in [format!("root {A}"), format!("read {A} {B}"), format!("read {A}\nread {A}")] {
            assert!(!error(&text).contains(A));
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_world_readable_file_is_still_loaded() {
        use std::os::unix::fs::PermissionsExt;
        let path = std::env::temp_dir().join(format!("conflux-tokens-{}", std::process::id()));
        std::fs::write(&path, format!("\u{feff}read {A}\r\n")).expect("the directory is writable");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("it is ours");
        assert_eq!(Tokens::load(&path).expect("the log says so, and no more").strongest(), A);
        std::fs::remove_file(&path).expect("it is ours");
    }

    #[test]
    fn an_error_names_the_missing_file() {
        let error = Tokens::load(Path::new("no/such/file")).expect_err("there is none").to_string();
        assert!(error.starts_with("no/such/file: "), "{error}");
    }
}
