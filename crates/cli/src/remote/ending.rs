//! How a command for a node elsewhere ends.

use conflux::text::one_line;
use conflux_http::client::{ClientError, Performed};
use serde_json::{Value, json};

use super::at::VARIABLE;
use crate::exit::{Exit, Refusal};
use crate::output::{say, tell};

/// Says what a command came to.
pub(crate) fn finish(name: &str, done: Result<Exit, End>) -> Result<Exit, Refusal> {
    match done {
        Ok(exit) => Ok(exit),
        Err(End::Refused(refusal)) => Err(refusal),
        Err(End::Client(error)) => {
            tell!("{name}: {}", one_line(&said(&error)));
            Ok(exit_of(&error))
        }
    }
}

/// Why a command ended before its end.
pub(crate) enum End {
    Client(ClientError),
    Refused(Refusal),
}

impl From<ClientError> for End {
    fn from(error: ClientError) -> End {
        End::Client(error)
    }
}

impl From<Refusal> for End {
    fn from(refusal: Refusal) -> End {
        End::Refused(refusal)
    }
}

/// Prints what became of a perform.
pub(super) fn print_outcome(performed: Result<Performed, ClientError>) -> Result<Exit, End> {
    let error = match performed {
        Ok(Performed { index, action }) => return print_answer(&json!({"index": index, "action": action})),
        Err(error) => error,
    };
    // Rejections are answers: what reads the output wants to know why.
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

/// Prints a line at once: somebody waits for it.
pub(crate) fn print_line(text: &impl std::fmt::Display) -> Result<(), Refusal> {
    say!("{text}")
}

/// Prints what a command was run for.
pub(crate) fn print_answer(text: &impl std::fmt::Display) -> Result<Exit, End> {
    print_line(text)?;
    Ok(Exit::Good)
}

/// An error for people, on one line.
pub(super) fn said(error: &ClientError) -> String {
    match error {
        ClientError::Refused { refusal, address } => match refusal.code.as_str() {
            "rejected" => format!("rejected: {}", refusal.message),
            "failed" => {
                let at = refusal.details.get("at").and_then(Value::as_str);
                let at = at.map(|at| format!(" at {at}")).unwrap_or_default();
                format!("failed: {}{at}", refusal.message)
            }
            "never_proposed" => format!("never proposed: {}", refusal.message),
            "unauthorized" => format!("{}; --token-file names a file with a token", refusal.message),
            // A path is good where an application serves conflux under it.
            "no_such_path" => format!(
                "{address}: a node answers there, but has nothing at this path: is --at right? It is HOST:PORT, and has a \
                 path only where an application serves conflux under one"
            ),
            // The message says everything, and the number of the status nothing to people.
            _ => refusal.message.clone(),
        },
        ClientError::Unknown { request_id, why } => {
            format!("unknown: {why}; it may have taken effect, or may still: ask `outcome {request_id}`")
        }
        ClientError::NotVisible { request_id, index } => {
            format!("committed, judged at {index}, but the node has not come so far yet: ask `outcome {request_id}`")
        }
        ClientError::Lost { address, why } => format!(
            "unknown: {address}: {why}; the change may or may not be applied. Check `status`, `member list` or `upgrade --list`"
        ),
        ClientError::Unreachable { .. } => {
            format!("{error}; --at or {VARIABLE} says where nodes serve HTTP (conflux node ... --http HOST:PORT)")
        }
        error => error.to_string(),
    }
}

/// The exit status that an error has.
pub(super) fn exit_of(error: &ClientError) -> Exit {
    match error {
        ClientError::Address { .. } => Exit::Usage,
        ClientError::Unreachable { .. } | ClientError::BadAnswer { .. } => Exit::Unreachable,
        ClientError::Unknown { .. } | ClientError::Lost { .. } | ClientError::NotVisible { .. } => Exit::Unknown,
        ClientError::Refused { refusal, .. } => match (refusal.code.as_str(), refusal.status) {
            ("rejected", _) => Exit::Rejected,
            // A change of members that nobody took in time may still come.
            ("undecided" | "forgotten" | "not_taken", _) => Exit::Unknown,
            // What the command line said was wrong: the method, its arguments, an id, the token.
            (
                "conflict" | "unauthorized" | "forbidden" | "peer_refused" | "host_refused" | "too_large"
                | "no_such_path",
                _,
            )
            | (_, 422) => Exit::Usage,
            _ => Exit::BadLines,
        },
    }
}
