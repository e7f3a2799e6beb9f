//! Formats command-line usage errors.

use std::error::Error;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue};
use conflux::address::shown;
use conflux::secret::NOT_A_NAME;
use conflux_core::CallError;

/// Formats a usage error on one line, and points to the help of the given subcommand, if any.
pub(crate) fn format_error<P: CommandFactory>(error: &clap::Error, name: &str, arguments: &[String]) -> String {
    let top = P::command();
    let mut message = in_place_of_name(error, arguments).unwrap_or_else(|| one_line(error));
    if let Some(ContextValue::String(wrong)) = error.get(ContextKind::InvalidSubcommand)
        && error.get(ContextKind::SuggestedSubcommand).is_none()
    {
        // clap suggests names with a similar start, but swapped letters are the more common typo.
        let names = top
            .get_subcommands()
            .filter(|known| !known.is_hide_set())
            .map(|known| known.get_name().to_owned())
            .collect();
        if let CallError::UnknownMethod { near, .. } = CallError::unknown_method(wrong, names)
            && let Some(near) = near.first()
        {
            message += &format!(" tip: a similar subcommand exists: '{near}'");
        }
    }
    let mut command = &top;
    let mut path = name.to_owned();
    for argument in arguments {
        let Some(named) = command.find_subcommand(argument) else { break };
        path += &format!(" {argument}");
        command = named;
    }
    format!("{message} (see `{path} --help`)")
}

/// Returns the message for a secret passed in place of a file name. clap's message would show the secret.
fn in_place_of_name(error: &clap::Error, arguments: &[String]) -> Option<String> {
    let is_refused = error.source().is_some_and(|source| source.to_string() == NOT_A_NAME);
    if is_refused && let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) {
        let option = option.split(' ').next().unwrap_or_default();
        return Some(format!("{option}: {NOT_A_NAME}"));
    }
    // A PEM block starts with hyphens, so clap takes it for an option.
    let at = arguments.iter().position(|argument| argument.starts_with("-----BEGIN"))?;
    let option = at.checked_sub(1).and_then(|before| arguments.get(before)).filter(|before| before.starts_with("--"));
    Some(option.map_or_else(|| NOT_A_NAME.to_owned(), |option| format!("{option}: {NOT_A_NAME}")))
}

/// Joins clap's multi-line error into one line.
fn one_line(error: &clap::Error) -> String {
    let text = match error.get(ContextKind::InvalidValue) {
        // A mistyped address may contain a password.
        Some(ContextValue::String(value)) if value.contains('@') => error.to_string().replace(value, &shown(value)),
        _ => error.to_string(),
    };
    let message =
        text.find("\n\nUsage:").or_else(|| text.find("\n\nFor more")).map_or(text.as_str(), |end| &text[..end]);
    let words: Vec<&str> = message.split_whitespace().collect();
    words.join(" ").trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::app::ProgramArguments;

    #[test]
    fn usage_errors_name_the_argument_and_help_in_one_line() {
        let nodes = "for '--nodes <N>': the number of nodes must be a number from 1 to 64 (see `conflux dev --help`)";
        for (line, parts) in [
            ("dev a.js --nodes 0", ["invalid value '0' ", nodes]),
            ("dev a.js --nodes 65", ["invalid value '65' ", nodes]),
            ("dev a.js --nodes x", ["invalid value 'x' ", nodes]),
            ("dev a.js --nodes -1", ["invalid value '-1' ", nodes]),
            (
                "dev a.js --seed -1",
                ["'-1' for '--seed <N>': a seed must be a whole number from 0 to ", "18446744073709551615"],
            ),
            ("dev a.js --data x --seed 1", ["cannot be used with", ""]),
            ("dev a.js --deadline 5", ["'5' for '--deadline <TIME>'", ": times are written with their unit"]),
            ("dev a.js --heartbeat-interval 5y", ["'5y'", "which is ms, s, m, h or d, as in 300ms, 1.5s or 1d12h"]),
            ("dev a.js --node 3", ["'--node' found tip:", "a similar argument exists: '--nodes'"]),
            ("dev", ["the following required arguments were not provided: <APP.js>", " (see `conflux dev --help`)"]),
            (
                "deb",
                ["unrecognized subcommand 'deb'", " tip: a similar subcommand exists: 'dev' (see `conflux --help`)"],
            ),
            ("dve a.js", ["subcommand 'dve'", " tip: a similar subcommand exists: 'dev' (see `conflux --help`)"]),
            ("xyzzy", ["subcommand 'xyzzy'", " (see `conflux --help`)"]),
            ("tls init --name a", [" (see `conflux tls init --help`)", ""]),
            ("bench --callers 1,0", ["'0'", " for '--callers <N,...>'"]),
            (
                "bench --channel redis:/:hunter2@h/?channel=x",
                ["invalid value '...' for '--channel <CHANNEL>'", ": expected memory, tcp or redis://"],
            ),
        ] {
            let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let error = ProgramArguments::try_parse_from(["conflux"].into_iter().chain(line.split(' ')));
            let message =
                format_error::<ProgramArguments>(&error.expect_err("the arguments are wrong"), "conflux", &arguments);
            assert!(parts.iter().all(|part| message.contains(part)), "{message}");
            assert_eq!(message.lines().count(), 1);
        }
    }
}
