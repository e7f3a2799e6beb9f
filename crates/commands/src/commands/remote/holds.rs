//! `conflux rooms` for holds: begins, lists and ends them.

use conflux::keep::format_time;
use conflux::repair::{HoldChange, HoldStep};
use conflux::text::one_line;
use conflux_http::client::Client;
use conflux_http::{ListedHold, parse_digest};

use crate::commands::remote::exit_status::{RemoteError, print_answer, print_line};
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;

const LIST_HINT: &str = "`conflux rooms --holds` lists the holds, and `conflux rooms --release ID` ends one";

pub(super) fn list(client: &Client) -> Result<Exit, RemoteError> {
    let holds = client.holds()?;
    for ListedHold { id, scope, import, since_ms } in &holds {
        let holder = import.as_ref().map_or("an operator".into(), |it| format!("the import with --tested-on {it}"));
        print_line(&format!("{id}  since {}, by {holder}", format_time(*since_ms)))?;
        scope.prefixes().try_for_each(|prefix| print_line(&format!("  prefix {}", one_line(prefix))))?;
        scope.rooms().try_for_each(|room| print_line(&format!("  room {}", one_line(room))))?;
    }
    if holds.is_empty() {
        tell!("no room is held");
    }
    Ok(Exit::Good)
}

pub(super) fn release(client: &Client, id: &str) -> Result<Exit, RemoteError> {
    let Some(ListedHold { scope, import, .. }) = client.holds()?.into_iter().find(|hold| hold.id == id) else {
        tell!("no hold has the id {id:?}: {LIST_HINT}");
        return Ok(Exit::BadLines);
    };
    let import = import.as_deref().map(parse_digest).transpose().map_err(Refusal::new)?;
    change(client, &HoldChange { scope, import, step: HoldStep::Release })
}

pub(super) fn change(client: &Client, change: &HoldChange) -> Result<Exit, RemoteError> {
    let before = client.change_hold(change)?;
    let scope = one_line(&change.scope.to_string()).into_owned();
    if change.step == HoldStep::Begin {
        for prefix in change.scope.prefixes() {
            if client.rooms(prefix, None, 1)?.rooms.is_empty() {
                tell!("warning: no room begins with {prefix:?}. With kinds of room, a name begins with its kind");
            }
        }
        return print_answer(&format!("the rooms {scope} are held"));
    }
    if !before.was_held {
        tell!("no hold has exactly the rooms {scope}: {LIST_HINT}");
        return Ok(Exit::BadLines);
    }
    if let Some(import) = before.import {
        tell!("warning: the import with --tested-on {import} was unfinished, so the rooms may be half written");
    }
    match change.import {
        Some(_) => print_answer(&format!("the import no longer holds the rooms {scope}")),
        None => print_answer(&format!("the rooms {scope} are released")),
    }
}
