//! `conflux import` for an export: puts rooms back, or into another cluster.
//!
//! The command holds the scope, checks the digest of the dry run, saves the present rooms, writes, and releases. Each step may be
//! repeated, so after a crash the same command resumes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use clap::Args;
use conflux::keep::{BackupPoint, format_time};
use conflux::repair::{HoldChange, HoldStep, ImportOptions, ImportPlan, RoomChange, is_same_input, read_source};
use conflux::text::one_line;
use conflux::timeline::{LogQuery, LoggedCall};
use conflux::{ExportSource, RoomScope};
use conflux_core::{Container, Digest};
use conflux_http::client::{Client, ClientError};
use conflux_http::parse_digest;
use serde_json::json;

use crate::args::keep;
use crate::args::values::path;
use crate::commands::remote::exit_status::{RemoteError, print_line};
use crate::process::git;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::waiting;

/// The number of bytes at the start of a file by which an export is recognized.
const START_BYTES: u64 = 1024;

/// The options of `import` that apply only to an export of rooms.
#[derive(Debug, Args)]
pub(crate) struct PutOptions {
    /// For an export of rooms: show what would change, and print the digest for --tested-on
    #[arg(long, conflicts_with_all = ["tested_on", "method", "room", "progress", "timeout"])]
    dry_run: bool,
    /// For an export of rooms: put them, if the file, the code and the rooms are still those of the dry run
    #[arg(long, value_name = "DIGEST", value_parser = parse_digest, conflicts_with_all = ["method", "room", "progress", "timeout"])]
    tested_on: Option<Digest>,
    /// Keep all timers and effects of the export, although they may have run. Use this to move rooms to another cluster
    #[arg(long)]
    release_effects: bool,
    /// With --tested-on: import although the running code does not fit rooms that other code has exported
    #[arg(long, requires = "tested_on")]
    force: bool,
    /// With --dry-run: list the later calls that would be lost, from the continuous backup at this location
    #[arg(long, value_name = "LOCATION", requires = "dry_run", conflicts_with = "tested_on")]
    from: Option<String>,
    /// The file with the keys of the continuous backup
    #[arg(long, value_name = "FILE", value_parser = path(), requires = "from")]
    keep_key_file: Option<PathBuf>,
}

/// Returns whether a file begins as an export does. A pipe is not looked at, because it could not be read again.
fn begins_as_export(file: &Path) -> bool {
    let mut start = Vec::new();
    let is_read =
        file.is_file() && File::open(file).and_then(|it| it.take(START_BYTES).read_to_end(&mut start)).is_ok();
    let start = String::from_utf8_lossy(&start);
    let start = start.trim_start_matches('\u{feff}');
    let after_room = start.strip_prefix(r#"{"room":""#).and_then(|rest| rest.split_once(r#"","version":"#));
    let has_state = after_room
        .is_some_and(|(_, rest)| rest.trim_start_matches(|it: char| it.is_ascii_digit()).starts_with(r#","state":"#));
    is_read && (has_state || start.starts_with(r#"{"export":"#))
}

impl PutOptions {
    /// Returns whether `file` is to be treated as an export. `has_template` is whether its lines are the arguments of calls.
    pub(super) fn applies_to(&self, file: &Path, has_template: bool) -> bool {
        self.dry_run || self.tested_on.is_some() || self.release_effects || (!has_template && begins_as_export(file))
    }

    /// Runs the import. The actions in the backup are those of `C`.
    pub(super) fn run<C: Container>(&self, client: &Client, file: &Path) -> Result<Exit, RemoteError> {
        if file.exists() && !file.is_file() || file == Path::new("-") {
            return Err(Refusal::new("an export is read several times: save it to a file, and pass that").into());
        }
        let lines = BufReader::new(File::open(file).map_err(|error| Refusal::of_file(file, &error))?);
        let source = waiting("reading the file", || read_source(lines));
        let source = source.map_err(|error| wrong_line(file, &error))?;
        let import =
            RoomImport { client, file, options: ImportOptions { source, release_effects: self.release_effects } };
        match self.tested_on {
            Some(tested_on) => import.put(tested_on, self.force),
            None if self.dry_run => self.dry_run::<C>(&import),
            None => {
                let message = format!(
                    "{} is an export, and would replace rooms: run the command with --dry-run first",
                    file.display()
                );
                Err(Refusal::new(message).into())
            }
        }
    }

    fn dry_run<C: Container>(&self, import: &RoomImport<'_>) -> Result<Exit, RemoteError> {
        let mut plan = import.plan()?;
        let ExportSource { scope, index, time_ms, .. } = &import.options.source;
        let origin = if plan.is_own { "" } else { " of another cluster" };
        let time = format_time(*time_ms);
        print_line(&one_line(&format!(
            "nothing has changed yet. The rooms {scope} would be as at index {index}{origin} ({time})"
        )))?;
        print_line(&format!("  {}, and {} stay as they are", summary(&plan), plan.unchanged))?;
        for (room, change) in &plan.rooms {
            print_detail(name_of(*change), room)?;
        }
        plan.changes.iter().try_for_each(|change| print_detail("change", change))?;
        plan.dropped.iter().try_for_each(|dropped| print_detail("dropped", dropped))?;
        plan.repeated.iter().try_for_each(|repeated| print_detail("repeated", repeated))?;
        match &self.from {
            Some(_) if !plan.is_own => {
                plan.not_checked.push("the later calls, because another cluster has made the export".into())
            }
            Some(location) => self.list_lost_calls::<C>(location, &import.options.source, &mut plan)?,
            None if plan.is_own => plan.not_checked.push("the later calls that would be lost: pass --from".into()),
            None => {}
        }
        plan.findings.iter().chain(&plan.warnings).try_for_each(|warning| print_detail("warning", warning))?;
        plan.not_checked.iter().try_for_each(|skipped| print_detail("not checked", skipped))?;
        if let Some(unfinished) = &plan.held_by {
            print_detail(
                "warning",
                &format!("the import with --tested-on {unfinished} is unfinished. This one would take its place"),
            )?;
        }
        let (force, exit) = if plan.findings.is_empty() { ("", Exit::Good) } else { (" --force", Exit::BadLines) };
        print_line(&format!("to import it, replace --dry-run by --tested-on {}{force}", plan.tested_on))?;
        Ok(exit)
    }

    /// Prints the calls after the export that have changed a room which the import would change again.
    fn list_lost_calls<C: Container>(
        &self,
        location: &str,
        source: &ExportSource,
        plan: &mut ImportPlan,
    ) -> Result<(), Refusal> {
        let backup = keep::open(location, self.keep_key_file.as_deref())?;
        if backup.cluster_ids().is_ok_and(|ids| !ids.contains(&source.cluster)) {
            let location = backup.location();
            return Err(Refusal::new(format!("{location} is not the backup of this cluster: correct --from")));
        }
        let changed = BTreeSet::from_iter(plan.rooms.iter().map(|(room, _)| &**room));
        let mut printed = Ok(());
        let visit = &mut |call: LoggedCall| {
            if call.room.as_deref().is_some_and(|room| changed.contains(room)) {
                printed = print_detail("lost", &describe(&call));
                if let Some(outside) = room_outside(&call, &source.scope) {
                    let index = call.index;
                    plan.warnings.push(format!(
                        "the call {index} has also changed {outside}, which is outside the scope and keeps its part"
                    ));
                }
            }
            if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let since = Some(BackupPoint::Index(source.index));
        let listed = backup.log::<C>(since, BackupPoint::Latest, &LogQuery::default(), &mut |_, _| {}, visit);
        printed?;
        plan.not_checked.push(match listed {
            Ok(_) => "the calls of the last second, which may not be in the backup yet".into(),
            Err(error) => format!("all later calls, because {}: {error}", backup.location()),
        });
        Ok(())
    }
}

fn wrong_line(file: &Path, error: &dyn std::fmt::Display) -> Refusal {
    Refusal::new(one_line(&format!("{}, {error}. Nothing was changed", file.display())))
}

fn print_detail(label: &str, text: &str) -> Result<(), Refusal> {
    print_line(&format!("  {label}: {}", one_line(text)))
}

fn name_of(change: RoomChange) -> &'static str {
    match change {
        RoomChange::Created => "created",
        RoomChange::Replaced => "replaced",
        RoomChange::Removed => "removed",
    }
}

fn summary(plan: &ImportPlan) -> String {
    let count = |wanted| plan.rooms.iter().filter(|(_, change)| *change == wanted).count();
    let [replaced, created, removed] = [RoomChange::Replaced, RoomChange::Created, RoomChange::Removed].map(count);
    let rooms = if replaced == 1 { "room is" } else { "rooms are" };
    format!("{replaced} {rooms} replaced, {created} created, {removed} removed")
}

fn describe(call: &LoggedCall) -> String {
    let of_action = call.result.action.as_ref().and_then(|action| action["type"].as_str());
    let of_import = call.result.action.as_ref().and_then(|action| action.get("replaced")).map(|_| "an import");
    let name = of_action.or(of_import).or(call.method.as_deref()).unwrap_or("an action");
    let caller = call.caller.as_ref().map(|caller| format!(" by {caller}")).unwrap_or_default();
    format!(
        "{}  {}  {}  {name}{caller}",
        call.index,
        format_time(call.time_ms),
        call.room.as_deref().unwrap_or_default()
    )
}

/// Returns a room outside `scope` that a call has changed with `also`.
fn room_outside<'a>(call: &'a LoggedCall, scope: &RoomScope) -> Option<&'a str> {
    let parts = call.parts.as_ref()?.as_array()?;
    parts.iter().filter_map(|part| part["room"].as_str()).find(|room| !scope.contains(room))
}

struct RoomImport<'a> {
    client: &'a Client,
    file: &'a Path,
    options: ImportOptions,
}

impl RoomImport<'_> {
    fn plan(&self) -> Result<ImportPlan, RemoteError> {
        waiting("checking the rooms", || self.client.plan_import(&self.options, self.file)).map_err(|error| match error
        {
            ClientError::Refused { refusal, .. } if refusal.code == "bad_body" => {
                wrong_line(self.file, &refusal.message).into()
            }
            error => error.into(),
        })
    }

    fn change_hold(&self, import: Digest, step: HoldStep) -> Result<(), RemoteError> {
        let scope = self.options.source.scope.clone();
        self.client.change_hold(&HoldChange { scope, import: Some(import), step })?;
        Ok(())
    }

    fn put(&self, tested_on: Digest, is_forced: bool) -> Result<Exit, RemoteError> {
        let mut undo = self.file.as_os_str().to_owned();
        undo.push(".undo");
        let undo = PathBuf::from(undo);
        let first = self.plan()?;
        if !first.findings.is_empty() && !is_forced {
            first.findings.iter().for_each(|finding| tell!("warning: {}", one_line(finding)));
            tell!(
                "not imported, because of the warnings above. Correct the code or the file. If they are intended, add --force"
            );
            return Ok(Exit::BadLines);
        }
        let is_held = first.held_by == Some(tested_on.to_string());
        let digest = parse_digest(&first.tested_on).map_err(Refusal::new)?;

        if is_held && undo.exists() && is_same_input(digest, tested_on) {
            tell!("resuming the import; {} stays the way back", undo.display());
        } else if first.rooms.is_empty() && first.held_by.is_none() {
            print_line(&"the rooms are already as in the file, so nothing was changed")?;
            return Ok(Exit::Good);
        } else if undo.exists() && first.held_by.is_none() {
            let message = format!(
                "{} exists, so this file has been imported already, and nothing was changed now. That way back is never overwritten: \
                 to import the file a second time, and undo the calls since then, move it away first",
                undo.display()
            );
            return Err(Refusal::new(message).into());
        } else if digest != tested_on {
            return Ok(outdated(&first));
        } else if undo.exists() {
            self.change_hold(tested_on, HoldStep::Begin)?;
            tell!("taking the place of the unfinished import; {} stays the way back", undo.display());
        } else {
            self.change_hold(tested_on, HoldStep::Begin)?;
            let prepared = self.prepare(tested_on, &undo);
            if !matches!(prepared, Ok(true)) {
                self.change_hold(tested_on, HoldStep::GiveUp)?;
            }
            if !prepared? {
                return Ok(outdated(&first));
            }
        }

        let written = waiting("putting the rooms", || self.client.put_rooms(&self.options, tested_on, self.file));
        let released = written
            .map_err(RemoteError::from)
            .and_then(|count| self.change_hold(tested_on, HoldStep::Release).map(|()| count));
        let count = released.inspect_err(|_| {
            tell!("the rooms may be half written. If `conflux status` shows the hold of this import, run this command again, or import {}", undo.display());
        })?;
        let changed = if count == 1 { "1 room was".to_owned() } else { format!("{count} rooms were") };
        print_line(&format!("{changed} changed. To go back, import {}", undo.display()))?;
        Ok(Exit::Good)
    }

    /// Checks the digest under the hold, and saves the way back. Returns whether the digest is still right.
    fn prepare(&self, tested_on: Digest, undo: &Path) -> Result<bool, RemoteError> {
        let plan = self.plan()?;
        if plan.tested_on != tested_on.to_string() {
            return Ok(false);
        }
        let export = self.client.export_rooms(&self.options.source.scope)?;
        waiting("saving the present rooms", || save(export, &plan, undo))
            .map_err(|error| Refusal::of_file(undo, &error))?;
        Ok(true)
    }
}

fn outdated(plan: &ImportPlan) -> Exit {
    if let Some(unfinished) = &plan.held_by {
        tell!(
            "warning: the import with --tested-on {unfinished} is unfinished, so the rooms stay held, and may be half written"
        );
    }
    tell!(
        "the file, the code, the rooms or --release-effects differ from the dry run, so nothing was changed. Run it again with --dry-run. \
         Hold a busy tenant first, with `conflux rooms --prefix TEXT --hold`"
    );
    Exit::Rejected
}

/// Writes a whole export durably to a new file that only its owner can read. Its last line says which work `plan` lets go on.
fn save(export: impl Read, plan: &ImportPlan, file: &Path) -> std::io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut temporary = tempfile::NamedTempFile::new_in(directory)?;
    let mut output = BufWriter::new(&mut temporary);
    let mut lines = BufReader::new(export).lines().peekable();
    while let Some(line) = lines.next().transpose()? {
        if lines.peek().is_some() {
            writeln!(output, "{line}")?;
            continue;
        }
        let mut source = read_source(line.as_bytes()).map_err(std::io::Error::other)?;
        source.continued.clone_from(&plan.continued);
        writeln!(output, "{}", json!({"export": source}))?;
    }
    output.into_inner()?;
    temporary.as_file().sync_all()?;
    read_source(BufReader::new(temporary.reopen()?)).map_err(std::io::Error::other)?;
    git::ignore(file);
    temporary.persist_noclobber(file)?;
    conflux::platform::sync_directory(directory)
}
