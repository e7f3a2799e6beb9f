//! `conflux edit`: applies a JSON patch to a room's state, or undoes an earlier edit.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use clap::Args;
use conflux::digits::too_long;
use conflux::repair::{EditReason, RoomEdit};
use conflux::text::one_line;
use conflux::text_file;
use conflux::timeline::{CallOutcome, LogQuery, LoggedCall};
use conflux_core::difference::LISTED_MAX;
use conflux_core::mutation::EDIT;
use conflux_core::{Index, RoomName};
use conflux_http::client::{Client, Performed, random_request_id};
use serde_json::Value;

use crate::args::values::{index, path};
use crate::commands::remote::exit_status::{RemoteError, finish, print_outcome};
use crate::commands::remote::history::print_differences;
use crate::commands::remote::target::At;
use crate::input::reader::text_of;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::quote::quoted;
use crate::ui::text::shortened;

/// The size limit of a patch's file. In UTF-16, it is twice as long as the largest request.
const FILE_BYTES_MAX: u64 = 2 << 20;

/// The arguments of `edit`.
#[derive(Debug, Args)]
pub(crate) struct EditOptions {
    /// A file with a JSON patch [default: standard input, which - also names]
    #[arg(value_name = "FILE", value_parser = path())]
    file: Option<PathBuf>,
    /// The room to edit; required if the container has rooms
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// Why the state is edited; the log keeps this text
    #[arg(long, value_name = "TEXT")]
    reason: EditReason,
    /// Undo the edit with this index, unless its values have changed since
    #[arg(long, value_name = "INDEX", allow_negative_numbers = true, value_parser = index, conflicts_with_all = ["file", "room"])]
    undo: Option<u64>,
    /// Only show how the state would change
    #[arg(long, conflicts_with = "request_id")]
    dry_run: bool,
    /// A command that is repeated with the same id within five minutes takes effect only once
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    #[command(flatten)]
    at: At,
}

impl EditOptions {
    /// `name` is the program's name.
    pub(super) fn run(self, name: &str) -> Result<Exit, RemoteError> {
        let client = self.at.client()?;
        let (room, patch) = match self.undo {
            Some(index) => undo_of(&client, Index(index))?,
            None => (self.room.clone(), read_patch(self.file.as_deref())?),
        };
        let request_id = self.request_id.clone().unwrap_or_else(random_request_id);
        let repeat_option = quoted(&format!("--request-id={request_id}"));
        let reason = self.reason.clone();
        let edit = RoomEdit { room, patch, reason, dry_run: self.dry_run, request_id: Some(request_id) };
        if self.dry_run {
            let exit = finish(name, print_dry_run(&client, edit))?;
            tell!("dry run: nothing was committed");
            return Ok(exit);
        }

        let done = client.edit(edit);
        let note = match &done {
            Ok(Performed { action: None, .. }) => Some("the patch changes nothing, so there is nothing to undo".into()),
            Ok(Performed { index, .. }) => Some(format!("to undo the edit: {}", self.undo_command(name, *index))),
            Err(_) => None,
        };
        let exit = finish(name, print_outcome(done))?;
        if let Some(note) = note {
            tell!("{}", one_line(&note));
        }
        if exit == Exit::Unknown {
            tell!("{name}: to edit only once, repeat the command within five minutes, with {repeat_option}");
        }
        Ok(exit)
    }

    fn undo_command(&self, name: &str, index: Index) -> String {
        let mut words = [name, "edit", "--undo", &index.to_string(), "--reason", "TEXT"].map(str::to_owned).to_vec();
        words.extend(self.at.words());
        Vec::from_iter(words.iter().map(|word| quoted(word))).join(" ")
    }
}

fn print_dry_run(client: &Client, edit: RoomEdit) -> Result<Exit, RemoteError> {
    let differences = client.try_edit(edit)?;
    print_differences(&differences)?;
    if differences.is_empty() {
        tell!("the patch changes no value");
    } else if differences.len() >= LISTED_MAX {
        tell!("only the first {LISTED_MAX} differences are shown");
    }
    Ok(Exit::Good)
}

/// Reads the operations of a patch from a file, or from standard input.
fn read_patch(file: Option<&Path>) -> Result<Vec<Value>, Refusal> {
    let stdin = Path::new("standard input");
    let (source, text) = match file {
        None if io::stdin().is_terminal() => return Err(Refusal::new("name the file with the patch, or pass --undo")),
        Some(file) if file != Path::new("-") => (file, text_of(file, FILE_BYTES_MAX)?),
        _ => {
            let text = text_file::read_from(io::stdin().lock(), FILE_BYTES_MAX);
            (stdin, text.map_err(|error| Refusal::of_file(stdin, &error))?)
        }
    };
    if let Some(number) = too_long(&text) {
        let problem = format!("JSON readers lose the last digits of {}: quote it", shortened(number, 60));
        return Err(Refusal::naming(source, &problem));
    }
    let example = r#"a patch is a list of operations, as in [{"op": "replace", "path": "/name", "value": "Anna"}]"#;
    match conflux::plain_json::from_str::<Value>(&text) {
        Ok(Value::Array(operations)) => Ok(operations),
        Ok(_) => Err(Refusal::naming(source, &format!("it is not a list; {example}"))),
        Err(error) => Err(Refusal::naming(source, &format!("it is not JSON: {error}; {example}"))),
    }
}

/// Returns the room of the edit at `index`, and the patch that undoes it.
fn undo_of(client: &Client, index: Index) -> Result<(Option<RoomName>, Vec<Value>), RemoteError> {
    let LoggedCall { room, method, result, .. } = action_at(client, index)?;
    let undo = result.action.as_ref().and_then(|action| action["result"]["undo"].as_array());
    // A method can return an action that looks like that of an edit, so the action's own `type` proves nothing.
    let (Some(EDIT), Some(undo)) = (method.as_deref(), undo) else {
        let message = format!("the action at {index} is not an edit: `conflux log --method '{EDIT}'` lists the edits");
        return Err(Refusal::new(message).into());
    };
    let room = room.as_deref().map(RoomName::new).transpose().map_err(Refusal::of_data)?;
    Ok((room, undo.clone()))
}

/// Finds the call or the upgrade that has made the state at `index`.
fn action_at(client: &Client, index: Index) -> Result<LoggedCall, RemoteError> {
    let has_changed = |call: &LoggedCall| matches!(call.result.outcome, CallOutcome::Action | CallOutcome::Upgrade);
    let mut query = LogQuery::default();
    query.index = Some(index);
    // Calls without an action have the index of the action before them, and there may be many.
    loop {
        let page = client.log(&query)?;
        let last = page.history.last;
        if index == Index(0) || index > last {
            return Err(Refusal::new(format!("there is no action at {index}: the last one is at {last}")).into());
        }
        let has_passed = page.calls.iter().any(|call| call.index < index);
        if let Some(call) = page.calls.into_iter().find(|call| call.index == index && has_changed(call)) {
            return Ok(call);
        }
        if has_passed || !page.more || page.next.is_none() {
            return Err(Refusal::of_data(format!(
                "the action at {index} is no longer in this node's log. Another node may have it: name that with --at. \
                 Otherwise pass `result.undo` from the edit's output, or from `conflux log --from BACKUP --json`, as the patch"
            ))
            .into());
        }
        query.before = page.next;
    }
}
