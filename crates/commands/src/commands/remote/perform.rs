//! `conflux perform`: calls a method on a running cluster and prints the outcome.

use std::time::Duration;

use clap::Args;
use conflux::ClusterTime;
use conflux::digits::too_long;
use conflux::text::one_line;
use conflux::timeline::{CallOutcome, DryRunQuery};
use conflux_core::difference::LISTED_MAX;
use conflux_core::{Caller, RoomName};
use conflux_http::client::{Client, ClientError, PerformOptions, random_request_id};
use serde_json::{Map, Value, json};

use crate::args::values::duration;
use crate::commands::remote::exit_status::{RemoteError, finish, print_line, print_outcome};
use crate::commands::remote::history::print_reach;
use crate::commands::remote::target::At;
use crate::input::parser;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::quote::quoted;
use crate::ui::text::shortened;

/// The arguments of `perform`.
#[derive(Debug, Args)]
pub(crate) struct PerformArguments {
    /// The name to call: `conflux methods` lists them
    #[arg(value_name = "METHOD")]
    method: String,
    /// The call's arguments, each one JSON value; a string needs double quotes inside the shell's quotes
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    arguments: Vec<String>,
    /// The room of the call; required if the container has rooms
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// Make the call as this user [default: as an operator]
    #[arg(long = "as", value_name = "USER", value_parser = caller)]
    caller: Option<Caller>,
    /// That user's claims, as a JSON object
    #[arg(long, value_name = "JSON", requires = "caller", value_parser = claims)]
    claims: Option<Map<String, Value>>,
    /// Only show what the call would answer now, and how the state would change
    #[arg(long, conflicts_with_all = ["timeout", "request_id", "first_try"])]
    dry_run: bool,
    /// How long to keep retrying the call [default: 10s]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = timeout)]
    timeout: Option<Duration>,
    /// A call repeated with the same id within five minutes takes effect only once; for later retries, add --first-try
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// The cluster's time at the call's first attempt, as printed in that attempt's error; pass it with every retry so
    /// that the call cannot take effect twice
    #[arg(long, value_name = "TIME", requires = "request_id", value_parser = first_try)]
    first_try: Option<String>,
    #[command(flatten)]
    at: At,
}

fn caller(text: &str) -> Result<Caller, String> {
    Caller::new(text).map_err(|error| error.to_string())
}

fn claims(text: &str) -> Result<Map<String, Value>, String> {
    if let Some(number) = too_long(text) {
        return Err(format!("JSON readers lose the last digits of {}: quote it", shortened(number, 60)));
    }
    conflux::plain_json::from_str(text)
        .map_err(|_| r#"claims must be a JSON object, as in '{"role": "admin"}'"#.to_owned())
}

fn timeout(text: &str) -> Result<Duration, String> {
    match duration(text).map_err(|error| error.to_string())? {
        Duration::ZERO => Err("the timeout must be at least 1ms".to_owned()),
        time => Ok(time),
    }
}

fn first_try(text: &str) -> Result<String, String> {
    text.parse().map(|time: ClusterTime| time.to_string()).map_err(|error| error.to_string())
}

impl PerformArguments {
    /// Sends the call and prints its outcome. If that is unknown, also prints the command that retries the call.
    pub(super) fn perform(self, name: &str) -> Result<Exit, RemoteError> {
        let values = parser::arguments(&self.arguments).map_err(Refusal::new)?;
        let client = self.at.client_in(self.room.as_ref())?;
        let caller = match (self.caller.clone(), &self.claims) {
            (Some(caller), Some(claims)) => {
                Some(caller.with_claims(claims).map_err(|error| Refusal::new(format!("--claims: {error}")))?)
            }
            (caller, _) => caller,
        };
        if self.dry_run {
            return self.run_dry(name, &client, values);
        }
        let client = match &caller {
            Some(caller) => client.as_caller(caller),
            None => client,
        };
        let request_id = self.request_id.clone().unwrap_or_else(random_request_id);
        let options = PerformOptions { timeout: self.timeout, request_id: Some(request_id) };
        let mut first_try = self.first_try.clone();
        let mut done = client.perform_again(&self.method, values.clone(), &options, &mut first_try);
        if first_try.is_none() && matches!(done, Err(ClientError::BadAnswer { .. })) {
            // Nothing took effect. A gateway may hide `GET /time` but let calls through.
            done = client.perform(&self.method, values, &options);
        }
        let again = match &done {
            Err(ClientError::Unknown { request_id, .. }) => {
                Some(self.command_again(name, request_id, first_try.as_deref()))
            }
            _ => None,
        };
        let exit = finish(name, print_outcome(done))?;
        if let Some(again) = again {
            let until = match (&first_try, &self.first_try, &self.request_id) {
                (None, ..) => "within five minutes of its first try",
                // A request id chosen by the user may have been sent before.
                (Some(_), None, Some(_)) => "at any time if this was its first try, else within five minutes of that",
                _ => "at any time",
            };
            tell!("{name}: to retry the call without applying it twice, run the following command {until}: {again}");
        }
        Ok(exit)
    }

    /// Prints what the method would answer, and returns the exit status of a real call with that outcome.
    fn run_dry(self, name: &str, client: &Client, args: Vec<Value>) -> Result<Exit, RemoteError> {
        let mut query = DryRunQuery::default();
        query.method = self.method;
        query.args = args;
        query.caller = self.caller.map(|caller| caller.id().to_owned());
        query.claims = self.claims.unwrap_or_default();
        let run = client.dry_run(&query)?;
        let index = run.index;
        let result = &run.result;
        let reason = result.reason.as_deref().unwrap_or_default();
        let exit = match result.outcome {
            CallOutcome::Rejected => {
                let rejection = &result.rejection;
                print_line(&json!({"rejected": reason, "rejection": rejection, "index": index, "dry_run": true}))?;
                tell!("{name}: would be rejected: {}", one_line(reason));
                Exit::Rejected
            }
            CallOutcome::Failed => {
                tell!("{name}: would fail: {}", one_line(reason));
                Exit::BadLines
            }
            _ => {
                // A real call returns the action together with its room.
                let action = result.action.as_ref().map(|action| match &self.room {
                    Some(room) if !run.changed_rooms.is_empty() => {
                        json!({"room": room.to_string(), "parts": action["parts"]})
                    }
                    Some(room) => json!({"room": room.to_string(), "action": action}),
                    None => action.clone(),
                });
                let differences = &run.differences;
                print_line(&json!({"index": index, "action": action, "differences": differences, "dry_run": true}))?;
                if differences.len() >= LISTED_MAX {
                    tell!("only the first {LISTED_MAX} differences are shown");
                }
                Exit::Good
            }
        };
        tell!("dry run on the state at index {index}: nothing was committed");
        print_reach(&run.history);
        Ok(exit)
    }

    /// Returns the command line that retries this call.
    fn command_again(&self, name: &str, request_id: &str, first_try: Option<&str>) -> String {
        let mut words = vec![name.to_owned(), "perform".to_owned(), self.method.clone()];
        words.extend_from_slice(&self.arguments);
        words.extend(self.room.iter().map(|room| format!("--room={room}")));
        words.extend(self.caller.iter().map(|caller| format!("--as={}", caller.id())));
        words.extend(self.claims.iter().map(|claims| format!("--claims={}", json!(claims))));
        words.extend(["--request-id", request_id].map(str::to_owned));
        if let Some(first_try) = first_try {
            words.extend(["--first-try", first_try].map(str::to_owned));
        }
        if let Some(timeout) = self.timeout {
            words.extend(["--timeout".to_owned(), format!("{}ms", timeout.as_millis().max(1))]);
        }
        words.extend(self.at.words());
        words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}
