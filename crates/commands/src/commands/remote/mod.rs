//! Commands that query running nodes over HTTP.

mod args;
mod download;
mod each;
mod edit;
mod exit_status;
mod export;
mod failures;
mod freshness;
mod history;
mod holds;
pub(crate) mod import;
mod jobs;
mod log;
mod member;
mod pending;
mod perform;
mod progress;
mod sql;
mod status;
mod target;
mod trial;
pub(crate) mod upgrade;

use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::path::Path;

use conflux::repair::{HoldChange, HoldStep};
use conflux::{BackupFile, BaseRequest, Incident, JsonEvent, MemberPurge, TimeReset};
use conflux_core::{Index, RoomName};
use conflux_http::SnapshotReport;
use conflux_http::client::{Client, ClientError, State};
use serde_json::{Value, json};

use crate::args::scope::ScopeOptions;
use crate::process::git;
use crate::process::terminal::end_with_the_reader;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::json::{change_value, state_text};
use crate::ui::output::tell;
use crate::ui::progress::waiting;

use self::args::LeaderCommand;
use self::download::keep;
use self::exit_status::print_outcome;
use self::freshness::Freshness;

pub(crate) use self::args::RemoteCommand;
pub(crate) use self::exit_status::{RemoteError, finish, print_answer, print_line};
pub(crate) use self::export::print_export;
pub(crate) use self::target::At;
pub(crate) use crate::ui::columns::aligned;

/// The number of names that `rooms` requests at once.
const ROOMS_PER_REQUEST: usize = 1000;

/// Runs a command. `name` is the program's name.
pub(crate) fn run(name: &str, command: RemoteCommand) -> Result<Exit, Refusal> {
    use RemoteCommand::{Diff, Failures, Log, Methods, Provisional, Rooms, State, Status, Watch};
    let is_endless = matches!(command, Watch { .. } | Status { watch: true, .. })
        || matches!(&command, Log(options) if options.follow);
    // For read-only commands, a reader that stops early is a success. For others the whole output matters, as in `dev`.
    let only_reads = is_endless
        || matches!(&command, RemoteCommand::Sql(options) if options.output.is_none())
        || matches!(
            command,
            State { .. } | Provisional { .. } | Methods { .. } | Rooms { .. } | Log(_) | Diff(_) | Failures(_)
        );
    if is_endless {
        end_with_the_reader();
    }
    let shows_data =
        matches!(command, State { .. } | Provisional { .. } | Watch { .. } | Log(_) | Diff(_) | Failures(_))
            || matches!(&command, RemoteCommand::Sql(options) if options.statement.is_some());
    if shows_data {
        git::ignore_output();
    }
    let done = finish(name, ask(name, command));
    if only_reads { done } else { done.map_err(Refusal::unread) }
}

fn ask(name: &str, command: RemoteCommand) -> Result<Exit, RemoteError> {
    match command {
        RemoteCommand::Perform(call) => call.perform(name),
        RemoteCommand::Import(options) => options.run(name),
        RemoteCommand::Each(options) => options.run(name),
        RemoteCommand::Edit(options) => options.run(name),
        RemoteCommand::Sql(options) => options.run(),
        RemoteCommand::Outcome { request_id, at } => print_outcome(at.client()?.outcome(&request_id)),
        RemoteCommand::State { read, .. } if read.keep_key_file.is_some() => {
            Err(Refusal::new("--keep-key-file requires the backup's location: pass --from s3://BUCKET/PREFIX").into())
        }
        RemoteCommand::State { index, scope, freshness, at, .. } if let Some(scope) = scope.read()? => {
            if freshness.local {
                return Err(Refusal::new("a node exports only the current state: remove --local").into());
            }
            if index.is_some() {
                return Err(
                    Refusal::new("a node exports only its present state: pass --from, or remove --index").into()
                );
            }
            Ok(print_export(at.client()?.export_rooms(&scope)?)?)
        }
        RemoteCommand::State { index: Some(index), room, at, .. } => {
            history::show_state_at(&at.client_in(room.as_ref())?, Index(index))
        }
        RemoteCommand::State { index: None, freshness, room, at, .. } => {
            current_state(name, &at, room.as_ref(), freshness)
        }
        RemoteCommand::Log(options) => options.run(),
        RemoteCommand::Failures(options) => options.run(),
        RemoteCommand::Diff(options) => options.run(),
        RemoteCommand::Provisional { at } => show_state(&at.client()?.provisional()?),
        RemoteCommand::Watch { from, room, at } => watch(&at.client_in(room.as_ref())?, from.map(Index)),
        RemoteCommand::Rooms { holds: true, at, .. } => holds::list(&at.client()?),
        RemoteCommand::Rooms { prefixes, rooms, release: Some(Some(id)), at, .. } => {
            if !prefixes.is_empty() || rooms.is_some() {
                return Err(Refusal::new("name the hold either by its id, or by --prefix and --rooms").into());
            }
            holds::release(&at.client()?, &id)
        }
        RemoteCommand::Rooms { prefixes, rooms, hold, release, at, .. } if hold || release.is_some() => {
            let scope = ScopeOptions::new(prefixes, rooms).read()?;
            let scope = scope.ok_or_else(|| Refusal::new("name the rooms with --prefix or --rooms"))?;
            let step = if hold { HoldStep::Begin } else { HoldStep::Release };
            holds::change(&at.client()?, &HoldChange { scope, import: None, step })
        }
        RemoteCommand::Rooms { prefixes, .. } if prefixes.len() > 1 => {
            Err(Refusal::new("a list has one --prefix: run the command once for each").into())
        }
        RemoteCommand::Rooms { kind, prefixes, freshness, at, .. } => {
            let prefix = kind.as_ref().or(prefixes.first()).map_or("", String::as_str);
            freshness.read(at.client()?, |client| rooms(client, prefix, kind.is_some()))
        }
        RemoteCommand::Pending(options) => options.run(),
        RemoteCommand::Status { json, watch, at } => status::run(&at.client()?, json, watch),
        RemoteCommand::Member { command } => member::run(command),
        RemoteCommand::Leader { command: LeaderCommand::Transfer { to, at } } => {
            print_answer(&at.client()?.transfer(to.as_deref())?)
        }
        RemoteCommand::Leader { command: LeaderCommand::ResetTime { at } } => reset_time(&at.client()?),
        RemoteCommand::Backup { file, skip_damaged, at } => backup(&at.client()?, &file, skip_damaged),
        RemoteCommand::Incident { output, at } => incident(&at.client()?, &output),
        RemoteCommand::Snapshot { at } => snapshot(&at.client()?),
        RemoteCommand::Purge { at } => purge(&at.client()?),
        RemoteCommand::Base { take_over, at } => base(&at.client()?, take_over),
        RemoteCommand::Token { at } => print_answer(&at.effective_token()?),
        RemoteCommand::Methods { freshness, at } => {
            let methods = freshness.read(at.client()?, |client| Ok(client.methods()?))?;
            methods.iter().try_for_each(print_line)?;
            Ok(Exit::Good)
        }
    }
}

/// Returns the hint at `--index` if an address is a bare number, and whether to print it before connecting. A bare
/// number is a valid port, but nodes rarely serve on one below 1024.
fn index_hint(addresses: &[String]) -> Option<(String, bool)> {
    let number = addresses.iter().find_map(|address| address.parse::<u64>().ok())?;
    Some((format!("--at names a node; for the state at index {number}, pass --index {number}"), number < 1024))
}

/// Shows the committed state.
fn current_state(name: &str, at: &At, room: Option<&RoomName>, freshness: Freshness) -> Result<Exit, RemoteError> {
    let show = |client| freshness.read(client, |client| show_or_page(client, !freshness.local));
    let Some((hint, is_early)) = index_hint(&at.addresses) else { return show(at.client_in(room)?) };
    let client = at.client_in(room).map_err(|refusal| Refusal::new(format!("{refusal}. {hint}")))?;
    if is_early {
        tell!("{name}: {hint}");
    }
    match show(client) {
        failed @ Err(RemoteError::Client(ClientError::Unreachable { .. } | ClientError::BadAnswer { .. }))
            if !is_early =>
        {
            let exit = finish(name, failed)?;
            tell!("{name}: {hint}");
            Ok(exit)
        }
        shown => shown,
    }
}

fn show_state(State { index, state }: &State) -> Result<Exit, RemoteError> {
    print_answer(&state_text(*index, state))
}

/// Prints a state. While rooms sleep, it reads and prints them one by one, in the same format.
fn show_or_page(client: &Client, linearizable: bool) -> Result<Exit, RemoteError> {
    let state = client.state(linearizable);
    if state.as_ref().err().and_then(ClientError::code) != Some("rooms_sleep") {
        return show_state(&state?);
    }
    let mut list = client.rooms("", None, ROOMS_PER_REQUEST)?;
    tell!(
        "rooms sleep, so the {} rooms are read one by one, and may be newer than the index. For a consistent copy, use `conflux backup`",
        list.count
    );
    print_line(&format!(r#"{{"index":{},"state":{{"#, list.index))?;
    let mut comma = "";
    loop {
        for name in &list.rooms {
            let State { state, .. } =
                client.in_room(&RoomName::new(name).map_err(Refusal::new)?).state(linearizable)?;
            print_line(&format!("{}{}:{state}", std::mem::replace(&mut comma, ","), Value::from(name.as_str())))?;
        }
        match list.rooms.pop().filter(|_| list.more) {
            Some(last) => list = client.rooms("", Some(&last), ROOMS_PER_REQUEST)?,
            None => return print_answer(&"}}"),
        }
    }
}

fn rooms(client: &Client, prefix: &str, is_kind: bool) -> Result<Exit, RemoteError> {
    let mut after: Option<String> = None;
    loop {
        let mut list = client.rooms(prefix, after.as_deref(), ROOMS_PER_REQUEST)?;
        list.rooms
            .iter()
            .filter(|room| !is_kind || conflux_core::room_kind::kind_name(room) == prefix)
            .try_for_each(print_line)?;
        after = list.rooms.pop();
        if !list.more || after.is_none() {
            return Ok(Exit::Good);
        }
    }
}

fn watch(client: &Client, from: Option<Index>) -> Result<Exit, RemoteError> {
    let events = client.subscribe(from)?;
    // A node that is still opening accepts subscribers but has no index yet.
    if let Some(from) = from
        && let Ok(status) = client.status()
        && from > status.index
    {
        tell!(
            "the node is at index {}, and has not reached {from} yet: waiting for that index. If no node has reached \
             it, the current state is printed instead of the actions",
            status.index
        );
    }
    for event in events {
        let shown: Value = match event? {
            JsonEvent::Change(change) => change_value(&change),
            JsonEvent::Reset { index, state } => json!({"index": index, "reset": state}),
        };
        print_line(&shown)?;
    }
    Ok(Exit::Good)
}

/// Downloads a backup of the committed state, validates it and saves it at `path`.
fn backup(client: &Client, path: &Path, skips_damaged: bool) -> Result<Exit, RemoteError> {
    let is_partial = Cell::new(false);
    // The refusal of a whole backup names the rooms that are left out.
    let download = |client: &Client, file: &File| match client.backup_into(file) {
        Err(error) if skips_damaged && !matches!(error, ClientError::Unreachable { .. }) => {
            tell!("{error}\nsaving the other rooms ...");
            is_partial.set(true);
            client.backup_of_undamaged_into(file)
        }
        result => result,
    };
    let describe = |file: BackupFile| {
        let backup = file.description();
        let content = if is_partial.get() { "only the undamaged rooms" } else { "everything" };
        let code = if backup.carries_code() { "" } else { ", without the code that `restore` will need" };
        format!("{content} up to {}{code}", backup.index)
    };
    keep(client, path, download, |part| Ok(BackupFile::open(part)?.map(describe)))
}

/// Downloads a node's incident file (its snapshot, log and status), validates it and saves it at `path`.
fn incident(client: &Client, path: &Path) -> Result<Exit, RemoteError> {
    let download = |client: &Client, mut file: &File| {
        waiting("receiving the incident", || client.incident()).map(|bytes| file.write_all(&bytes))
    };
    keep(client, path, download, |part| {
        let describe = |incident: Incident| {
            let snapshot = if incident.snapshot.is_some() { "a snapshot" } else { "no snapshot" };
            format!("{} at index {}, {snapshot}, {} log entries", incident.node, incident.index, incident.entries.len())
        };
        Ok(Incident::decode(&std::fs::read(part)?.into()).map(describe))
    })
}

fn snapshot(client: &Client) -> Result<Exit, RemoteError> {
    let SnapshotReport { index, bytes, log_entries, took_ms } = waiting("taking the snapshot", || client.snapshot())?;
    print_answer(&json!({"index": index, "bytes": bytes, "log_entries": log_entries, "took_ms": took_ms}))
}

fn base(client: &Client, takes_over: bool) -> Result<Exit, RemoteError> {
    let request = if takes_over { BaseRequest::TakeOver } else { BaseRequest::Always };
    waiting("uploading the state, and reading it back", || client.take_base(request))?;
    print_answer(&"the leader has uploaded a new base, and has read it back")
}

fn reset_time(client: &Client) -> Result<Exit, RemoteError> {
    let TimeReset { ahead_ms, first_index, last_index, .. } = client.reset_time()?;
    if ahead_ms == 0 {
        return print_answer(&"the cluster's time is not ahead of the voters' clocks, so nothing was changed");
    }
    print_line(&format!("the cluster's time was set back by {} s", ahead_ms / 1000))?;
    let indexes = match first_index {
        Some(first_index) if first_index > last_index => return print_answer(&"no action has the wrong time"),
        Some(first_index) => format!("the actions {first_index} to {last_index} have"),
        None => format!("the actions up to {last_index} may have"),
    };
    print_answer(&format!(
        "{indexes} the wrong time. List the timers that they have set with `conflux pending --wrong-time`"
    ))
}

fn purge(client: &Client) -> Result<Exit, RemoteError> {
    if let Some(backup) = client.report()?.backup {
        tell!("after this purge, no earlier time can be restored from {}", conflux::text::one_line(&backup.location));
    }
    tell!("purging; each member writes a snapshot first");
    let members = waiting("purging", || client.purge())?.members;
    for MemberPurge { name, pending, left, .. } in &members {
        match pending {
            None => print_line(&format!("{name}: purged"))?,
            Some(why) => print_line(&format!("{name}: not purged yet: {why}. It purges by itself as soon as it can"))?,
        }
        left.iter()
            .try_for_each(|path| print_line(&format!("{name}: left {path}; delete it if it holds erased data")))?;
    }
    Ok(if members.iter().all(|member| member.pending.is_none()) { Exit::Good } else { Exit::BadLines })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::remote::exit_status::exit_of;
    use conflux_http::client::Refusal;

    fn refused(status: u16, code: &str) -> ClientError {
        let refusal = Refusal { status, code: code.into(), message: "no".into(), details: serde_json::Map::new() };
        ClientError::Refused { address: "http://x".into(), refusal: Box::new(refusal) }
    }

    #[test]
    fn only_low_ports_get_the_hint_before_connecting() {
        let is_early = |address: &str| index_hint(&[address.to_owned()]).map(|(_, is_early)| is_early);
        assert_eq!(["1023", "1024", "host:155"].map(is_early), [Some(true), Some(false), None]);
    }

    #[test]
    fn every_error_has_its_exit_status() {
        for (code, status, exit) in [
            ("rejected", 409, 3),
            ("conflict", 409, 2),
            ("unknown_method", 422, 2),
            ("bad_arguments", 422, 2),
            ("unauthorized", 401, 2),
            ("forbidden", 403, 2),
            ("no_such_path", 404, 2),
            ("bad_query", 400, 2),
            ("not_held", 404, 1),
            ("failed", 500, 1),
            ("never_proposed", 503, 1),
            ("busy", 503, 1),
            ("not_readable", 503, 1),
            ("undecided", 404, 4),
            ("forgotten", 410, 4),
            ("refused", 409, 1),
            ("not_taken", 504, 4),
        ] {
            assert_eq!(exit_of(&refused(status, code)) as u8, exit, "{code}");
        }
        let request_id = "x".to_owned();
        assert_eq!(exit_of(&ClientError::Unknown { request_id: request_id.clone(), why: String::new() }) as u8, 4);
        assert_eq!(exit_of(&ClientError::NotVisible { request_id, index: Index(1) }) as u8, 4);
        assert_eq!(exit_of(&ClientError::Unreachable { tried: vec![] }) as u8, 5);
        assert_eq!(exit_of(&ClientError::BadAnswer { address: String::new(), problem: String::new() }) as u8, 5);
        assert_eq!(exit_of(&ClientError::Address { address: String::new(), problem: String::new() }) as u8, 2);
    }
}
