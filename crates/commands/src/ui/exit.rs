//! Exit statuses and fatal errors.

use std::fmt;
use std::io::{self, ErrorKind};
use std::process::ExitCode;

use crate::ui::text::shortened;

/// The exit status of the program. `conflux_cli::Exit` publishes and documents the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    Good = 0,
    BadLines = 1,
    Usage = 2,
    Rejected = 3,
    Unknown = 4,
    Unreachable = 5,
    Diverged = 6,
    HungUp = 129,
    Interrupted = 130,
    Unread = 141,
    Terminated = 143,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// The maximum number of characters shown of a path or another part of a message.
const SHOWN_CHARS: usize = 200;

/// A fatal error: a one-line message and an exit status.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The message to print; `None` to exit silently because the reader closed standard output.
    message: Option<String>,
    exit: Exit,
}

impl Refusal {
    /// Creates an error with the exit status of a usage error.
    pub(crate) fn new(message: impl fmt::Display) -> Refusal {
        Refusal { message: Some(message.to_string()), exit: Exit::Usage }
    }

    /// Creates an error that the data has caused, and not the command's options.
    pub(crate) fn of_data(message: impl fmt::Display) -> Refusal {
        Refusal { message: Some(message.to_string()), exit: Exit::BadLines }
    }

    /// Wraps a library error, replacing the names of options with their command-line flags.
    pub(crate) fn in_flags(message: impl fmt::Display) -> Refusal {
        let named = [
            ("open it with `moved`", "pass --moved"),
            ("set the machine's name with `machine`", "set the machine's name with --machine NAME"),
            (
                "continue with the current code: see `Recovery::changed`",
                "pass --changed to continue with the current code",
            ),
            ("set the option `force`", "add --force"),
            ("heartbeat_interval is", "--heartbeat-interval is"),
            ("election_timeout_min is", "--election-timeout-min is"),
            ("election_timeout is", "--election-timeout-min and -max are"),
            ("default_deadline is", "--deadline is"),
            ("keep_every is", "--keep-every is"),
            ("cluster_size is", "--cluster-size is"),
        ];
        let text = named.iter().fold(message.to_string(), |text, (name, flag)| text.replacen(name, flag, 1));
        Refusal::new(text)
    }

    /// An error in a file's contents. Adds the file's name unless the message already starts with it.
    pub(crate) fn naming(path: &std::path::Path, error: &impl fmt::Display) -> Refusal {
        let text = error.to_string();
        let name = path.display().to_string();
        if text.starts_with(&name) { Refusal::new(text) } else { Refusal::new(format!("{name}: {text}")) }
    }

    /// An error from decoding a backup or an incident. Detects compression, which is common for archived files.
    pub(crate) fn of_bytes(path: &std::path::Path, bytes: &[u8], error: &impl fmt::Display) -> Refusal {
        match conflux::text::compression(bytes) {
            Some(program) => {
                Refusal::new(format!("{}: it is compressed with {program}: unpack it first", path.display()))
            }
            None => Refusal::naming(path, error),
        }
    }

    /// Prefixes the message with the option that it concerns.
    pub(crate) fn of_option(self, option: &str) -> Refusal {
        Refusal { message: self.message.map(|message| format!("{option} {message}")), ..self }
    }

    /// An I/O error, with the file's name.
    pub(crate) fn of_file(path: &std::path::Path, error: &std::io::Error) -> Refusal {
        Refusal::new(format!("{}: {error}", shortened(&path.display().to_string(), SHOWN_CHARS)))
    }

    /// An error from writing standard output. A closed pipe ends the program silently and successfully.
    pub(crate) fn of_output(error: &std::io::Error) -> Refusal {
        let message = output_error_message(error);
        let exit = if message.is_some() { Exit::BadLines } else { Exit::Good };
        Refusal { message, exit }
    }

    /// Turns a closed pipe into `Exit::Unread`, for commands whose whole output matters.
    pub(crate) fn unread(self) -> Refusal {
        let exit = if self.is_quiet() { Exit::Unread } else { self.exit };
        Refusal { exit, ..self }
    }

    pub(crate) fn exit(&self) -> Exit {
        self.exit
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.message.is_none()
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message.as_deref().unwrap_or_default())
    }
}

/// Returns the message for an output error, or `None` for a closed pipe, which is normal with `head`.
pub(crate) fn output_error_message(error: &io::Error) -> Option<String> {
    (error.kind() != ErrorKind::BrokenPipe).then(|| format!("standard output cannot be written: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_spell_options_as_flags() {
        for option in ["heartbeat_interval", "election_timeout_min", "cluster_size"] {
            let message = Refusal::in_flags(format!("{option} is 600ms: it must be 1s")).to_string();
            assert_eq!(message, format!("--{} is 600ms: it must be 1s", option.replace('_', "-")));
        }
    }

    #[test]
    fn an_error_names_its_file_once() {
        let naming = |error: &str| Refusal::naming("tokens".as_ref(), &error).to_string();
        assert_eq!(naming("line 1 of the tokens: no role"), "tokens: line 1 of the tokens: no role");
        assert_eq!(naming("tokens: no such file"), "tokens: no such file");
    }
}
