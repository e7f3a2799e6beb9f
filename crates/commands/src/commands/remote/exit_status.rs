//! Output, error messages and exit statuses of the remote commands.

use std::path::Path;

use conflux::private_files::refused_directory;
use conflux::text::one_line;
use conflux_core::room_access::NEEDS_ROOM;
use conflux_http::client::{ClientError, Performed};
use serde_json::{Value, json};

use crate::commands::node::ConfiguredPort;
use crate::commands::remote::target::VARIABLE;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};

/// Prints a client error, if any, and returns the command's exit status.
pub(crate) fn finish(name: &str, done: Result<Exit, RemoteError>) -> Result<Exit, Refusal> {
    match done {
        Ok(exit) => Ok(exit),
        Err(RemoteError::Refused(refusal)) => Err(refusal),
        Err(RemoteError::Client(error)) => {
            tell!("{name}: {}", one_line(&error_message(&error)));
            Ok(exit_of(&error))
        }
    }
}

/// An error that ends a remote command.
pub(crate) enum RemoteError {
    Client(ClientError),
    Refused(Refusal),
}

impl From<ClientError> for RemoteError {
    fn from(error: ClientError) -> RemoteError {
        RemoteError::Client(error)
    }
}

impl From<Refusal> for RemoteError {
    fn from(refusal: Refusal) -> RemoteError {
        RemoteError::Refused(refusal)
    }
}

/// Prints the outcome of a call.
pub(super) fn print_outcome(performed: Result<Performed, ClientError>) -> Result<Exit, RemoteError> {
    let error = match performed {
        Ok(Performed { index, action }) => return print_answer(&json!({"index": index, "action": action})),
        Err(error) => error,
    };
    // Rejections go to standard output, because its reader needs the reason.
    if let ClientError::Refused { refusal, .. } = &error
        && refusal.code == "rejected"
    {
        let detail = |name| refusal.details.get(name).cloned().unwrap_or_default();
        let answer = json!({
            "rejected": refusal.message, "rejection": detail("rejection"), "index": detail("index"),
        });
        print_line(&answer)?;
    }
    Err(error.into())
}

/// Prints a line and flushes it.
pub(crate) fn print_line(text: &impl std::fmt::Display) -> Result<(), Refusal> {
    say!("{text}")
}

/// Prints a command's result and returns success.
pub(crate) fn print_answer(text: &impl std::fmt::Display) -> Result<Exit, RemoteError> {
    print_line(text)?;
    Ok(Exit::Good)
}

/// Formats an error as a one-line message.
pub(super) fn error_message(error: &ClientError) -> String {
    match error {
        ClientError::Refused { refusal, address } => match refusal.code.as_str() {
            _ if refusal.code != "rejected" && refusal.message.contains(NEEDS_ROOM) => {
                format!("{NEEDS_ROOM}: pass --room NAME")
            }
            "rejected" => format!("rejected: {}", refusal.message),
            "failed" => {
                let at = refusal.details.get("at").and_then(Value::as_str);
                let at = at.map(|at| format!(" at {at}")).unwrap_or_default();
                let id = refusal.details.get("id").and_then(Value::as_str);
                let id = id.map(|id| format!(" (failure {id})")).unwrap_or_default();
                format!("failed: {}{at}{id}", refusal.message)
            }
            "never_proposed" => format!("never proposed: {}", refusal.message),
            "not_held" => format!("{address}: {}", refusal.message),
            "unauthorized" if let Some(why) = refused_directory() => format!("{address} needs a token, and {why}"),
            "unauthorized" => format!("{address}: {}; pass a token with --token-file", refusal.message),
            // A path in the address is valid only if an application mounts conflux there.
            "no_such_path" => format!(
                "{address}: a node answers there, but has nothing at this path: is --at right? It is HOST:PORT, and has a \
                 path only where an application serves conflux under one"
            ),
            // The message is enough. The status code would not help the user.
            _ => refusal.message.clone(),
        },
        ClientError::Unknown { request_id, why } => {
            format!("unknown: {why}; it may have taken effect, or may still: check with `outcome {request_id}`")
        }
        ClientError::NotVisible { request_id, index } => {
            format!(
                "committed at index {index}, but the node has not reached that index yet: check with `outcome \
                {request_id}`"
            )
        }
        ClientError::Lost { address, why } => format!(
            "unknown: {address}: {why}; the change may or may not be applied. Check `status`, `member list` or `upgrade --list`"
        ),
        ClientError::Unreachable { tried } => {
            let configured = ConfiguredPort::read(Path::new("")).ok().and_then(|port| port.http);
            let source = match configured.filter(|address| tried.iter().all(|(other, _)| other != address)) {
                Some(address) => format!("conflux.toml has {address}"),
                None => "conflux node ... --http HOST:PORT".into(),
            };
            format!("{error}; start the node, or set --at or {VARIABLE} to a node's HTTP address ({source})")
        }
        error => error.to_string(),
    }
}

/// Returns the exit status for an error.
pub(super) fn exit_of(error: &ClientError) -> Exit {
    match error {
        ClientError::Address { .. } => Exit::Usage,
        ClientError::Unreachable { .. } | ClientError::BadAnswer { .. } => Exit::Unreachable,
        ClientError::Unknown { .. } | ClientError::Lost { .. } | ClientError::NotVisible { .. } => Exit::Unknown,
        ClientError::Refused { refusal, .. } => match (refusal.code.as_str(), refusal.status) {
            ("rejected", _) => Exit::Rejected,
            // A membership change that timed out may still take effect.
            ("undecided" | "forgotten" | "not_taken", _) => Exit::Unknown,
            // The command line was wrong: the method, its arguments, an id or the token.
            (
                "conflict" | "unauthorized" | "forbidden" | "peer_refused" | "host_refused" | "too_large"
                | "no_such_path" | "bad_query",
                _,
            )
            | (_, 422) => Exit::Usage,
            _ => Exit::BadLines,
        },
    }
}
