//! The path parser shared by all command-line arguments and the configuration file.

use std::path::{Component, Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};
use clap::{Command, Parser};
use conflux::secret;

/// Options whose value is the path of a secret, or of a file that is kept with one, such as a certificate.
const OF_SECRETS: [&str; 11] = [
    "cluster-key-file",
    "effect-secret-file",
    "issuer-key",
    "room-token-file",
    "token-file",
    "tls-cert",
    "tls-key",
    "tls-ca",
    "users-cert",
    "users-key",
    "web-key-file",
];

/// Shell and Windows spellings of the home directory. They are not expanded in single quotes, in a file or in
/// `--data=~/a`.
const HOME: [&str; 6] = ["~", "$HOME", "${HOME}", "%USERPROFILE%", "$env:USERPROFILE", "%HOMEPATH%"];

/// The reason why an option's value is not a usable path. `prefix` is its first component.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PathOptionError {
    #[error("{}", secret::NOT_A_NAME)]
    Secret,
    #[error("{prefix} is the home directory, and HOME is not set: write the full path")]
    NoHome { prefix: String },
    #[error("{prefix} is not expanded here: write the full path")]
    NotExpanded { prefix: String },
}

/// Resolves an option's path relative to `base`, expanding the home directory. `option` is the option's hyphenated
/// name. Fails on an unexpanded variable, or on a secret passed in place of a file name.
pub(crate) fn path_from(base: &Path, path: &Path, option: &str) -> Result<PathBuf, PathOptionError> {
    let plain = base.join(path);
    if OF_SECRETS.contains(&option) && !plain.exists() && secret::is_in_place_of_name(path) {
        return Err(PathOptionError::Secret);
    }
    let mut parts = path.components();
    let Some(Component::Normal(first)) = parts.next() else { return Ok(plain) };
    let first = first.to_string_lossy();
    // Versions without this expansion created a directory with the literal name, which may contain data.
    if base.join(&*first).exists() {
        return Ok(plain);
    }
    if HOME.contains(&&*first) {
        return match std::env::home_dir() {
            Some(home) => Ok(home.join(parts.as_path())),
            None => Err(PathOptionError::NoHome { prefix: first.into_owned() }),
        };
    }
    let is_user = first.starts_with('~') && parts.next().is_some();
    if is_user || is_variable(&first) {
        return Err(PathOptionError::NotExpanded { prefix: first.into_owned() });
    }
    Ok(plain)
}

/// Whether a path component is an unexpanded shell variable.
fn is_variable(part: &str) -> bool {
    let braces = part.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    let percent = part.strip_prefix('%').and_then(|rest| rest.strip_suffix('%'));
    let name = braces.or(percent).or_else(|| part.strip_prefix("$env:")).or_else(|| part.strip_prefix('$'));
    name.is_some_and(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    path_of("")
}

fn path_of(option: &str) -> impl TypedValueParser<Value = PathBuf> + use<> {
    let option = option.to_owned();
    PathBufValueParser::new().try_map(move |path| path_from(Path::new(""), &path, &option))
}

/// Makes every path argument of every subcommand go through `path_from`.
pub(crate) fn with_paths(command: Command) -> Command {
    let of_path = ValueParser::from(PathBufValueParser::new()).type_id();
    let command = command.mut_args(|argument| {
        if argument.get_value_parser().type_id() != of_path {
            return argument;
        }
        let reader = path_of(argument.get_long().unwrap_or_default());
        argument.value_parser(reader)
    });
    command.mut_subcommands(with_paths)
}

/// Parses a command line whose first item is the program's name.
pub(crate) fn parsed_from<P: Parser>(
    line: impl IntoIterator<Item = impl Into<std::ffi::OsString> + Clone>,
) -> Result<P, clap::Error> {
    let mut command = with_paths(P::command());
    let mut matches = command.try_get_matches_from_mut(line)?;
    P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::{ProgramArguments, ProgramCommand, TlsCommand};

    #[test]
    fn home_directory_prefixes_are_expanded() {
        let home = std::env::home_dir().expect("whoever tests has one");
        let read = |path: &str| path_from(Path::new("etc"), Path::new(path), "data");
        for path in ["~/a/b", "$HOME/a/b", "${HOME}/a/b", "%USERPROFILE%/a/b"] {
            assert_eq!(read(path), Ok(home.join("a/b")), "{path}");
        }
        assert_eq!(read("a/~"), Ok("etc/a/~".into()));
        assert_eq!(read("/a"), Ok("/a".into()));
        assert_eq!(read("~monday.backup"), Ok("etc/~monday.backup".into()));
        for path in ["$DATA/a", "%DATA%", "~bob/a", "${X}/a"] {
            assert!(
                read(path).expect_err("it is no path").to_string().ends_with("here: write the full path"),
                "{path}"
            );
        }
    }

    #[test]
    fn all_commands_read_paths_alike() {
        let home = std::env::home_dir().expect("whoever tests has one");
        let read = |line: &[&str]| parsed_from::<ProgramArguments>(line).expect("it is a command").command;
        let ProgramCommand::Init(options) = read(&["conflux", "init", "$HOME/x"]) else { panic!("it is init") };
        assert_eq!(options.directory, home.join("x"));
        #[cfg(feature = "tls-init")]
        {
            let ProgramCommand::Tls { command: TlsCommand::Init { directory, .. } } =
                read(&["conflux", "tls", "init", "~/x", "--names", "a"])
            else {
                panic!("it is tls init")
            };
            assert_eq!(directory, home.join("x"));
        }
        let ProgramCommand::Dev { app, .. } = read(&["conflux", "dev", "~/x"]) else { panic!("it is dev") };
        assert_eq!(app, home.join("x"));
        assert!(parsed_from::<ProgramArguments>(["conflux", "backup", "$NOWHERE/x"]).is_err());
    }
}
