//! Backups, and new clusters from a backup or from one node's data.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use conflux::keep::{BackupPoint, PastState, parse_time};
use conflux::{BackupFile, FileDisk, Index, Recovered, Recovery, RoomName, RoomScope};
use serde::Deserialize;
use serde_json::json;

use crate::container::JsContainer;
use crate::job_queue::JobQueue;
use crate::options::{KeepOptions, file_disk};
use crate::program::{JsProgram, ProgramOptions};

/// The options of `conflux.restore` and `conflux.recover`, after validation by `recovery.js`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
struct Request {
    program: ProgramOptions,
    id: String,
    disk: String,
    machine: Option<String>,
    /// The backup file to restore. Without it, the new cluster starts from the data in `disk`.
    backup: Option<String>,
    moved: bool,
    changed: bool,
    force: bool,
    ignore_actions: bool,
    dry_run: bool,
    /// The continuous backup to read, in place of `backup`.
    kept: Option<Kept>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Kept {
    keep: KeepOptions,
    task: Task,
    time: Option<String>,
    index: Option<Index>,
    room: Option<String>,
    scope: Option<RoomScope>,
    /// A new file for the export of the rooms of `scope`.
    output: Option<String>,
    all: bool,
    /// An empty directory, which JavaScript removes.
    scratch: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Task {
    Restore,
    ReadBackup,
    VerifyBackup,
}

impl Kept {
    fn read(&self, container: JsContainer) -> Result<PastState<JsContainer>, String> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let parse = |text: &String| parse_time(text, now_ms).map_err(|why| format!("time is {text:?}: {why}"));
        let time_ms = self.time.as_ref().map(parse).transpose()?;
        let backup = self.keep.open()?;
        let point =
            time_ms.map(BackupPoint::Time).or(self.index.map(BackupPoint::Index)).unwrap_or(BackupPoint::Latest);
        let past = backup.read_at(Arc::new(container), point, &FileDisk::new(&self.scratch), &mut |_, _| {});
        past.map_err(|error| format!("{}: {error}", backup.location()))
    }

    fn verify(&self, container: JsContainer) -> Result<String, String> {
        let backup = self.keep.open()?;
        let verified = backup.verify(&Arc::new(container), self.all, &FileDisk::new(&self.scratch), &mut |_, _| {});
        let found = verified.map_err(|error| format!("{}: {error}", backup.location()))?;
        let answer = json!({
            "index": found.latest.index(), "time": found.latest.time_ms(), "earliest": found.earliest_ms,
            "skippedBases": found.skipped_bases, "compared": found.compared, "notes": found.notes, "problems": found.problems,
        });
        Ok(answer.to_string())
    }

    fn run(&self, container: JsContainer, id: &str, disk: &FileDisk) -> Result<String, String> {
        match self.task {
            Task::VerifyBackup => self.verify(container),
            Task::ReadBackup => {
                let room = self.room.as_deref().map(RoomName::new).transpose().map_err(|error| error.to_string())?;
                let past = self.read(container)?;
                // Like every state inside Node, this one has the shape of the newest code.
                let state = match (&self.scope, &self.output) {
                    (Some(scope), Some(file)) => {
                        write_backup(past.export(scope).map_err(|error| error.to_string())?, file)?;
                        serde_json::Value::Null
                    }
                    (Some(scope), None) => rooms_in(&past, scope)?,
                    (None, _) => past.to_json(room.as_ref())?.0,
                };
                Ok(json!({"index": past.index(), "time": past.time_ms(), "state": state}).to_string())
            }
            Task::Restore => {
                let recovery = Recovery::new(container.clone(), id);
                if disk.path().exists() {
                    recovery.check_empty(disk).map_err(|error| error.to_string())?;
                }
                let past = self.read(container)?;
                let mut answer = report(&recovery.restore_past(disk, &past).map_err(|error| error.to_string())?, &[]);
                answer["time"] = past.time_ms().into();
                Ok(answer.to_string())
            }
        }
    }
}

/// Returns an object with the states of the rooms of `scope`.
fn rooms_in(past: &PastState<JsContainer>, scope: &RoomScope) -> Result<serde_json::Value, String> {
    let names = past.store().all_rooms().names_in(scope).map_err(|error| error.to_string())?;
    names.iter().map(|room| Ok((room.to_string(), past.to_json(Some(room))?.0))).collect()
}

/// Creates a new cluster's data from a backup or from one node's disk, and returns a report as JSON. Blocks, and needs
/// the JavaScript thread to keep running jobs.
pub(crate) fn run(queue: &Arc<JobQueue>, node: u32, request: &str) -> Result<String, String> {
    let Request { program, id, disk, machine, backup, moved, changed, force, ignore_actions, dry_run, kept } =
        serde_json::from_str(request).map_err(|error| error.to_string())?;
    let container = JsContainer::new(JsProgram::new(queue, node, program, Arc::default())?);
    if let Some(kept) = kept {
        return kept.run(container, &id, &file_disk(&disk, false, machine));
    }
    let recovery = Recovery::new(container, &id).changed(changed).force(force);
    if let Some(file) = backup {
        let backup = BackupFile::open(file.as_ref()).map_err(|error| format!("cannot read {file}: {error}"))?;
        let backup = backup.map_err(|error| format!("{file}: {error}"))?;
        let restored =
            recovery.restore_file(&file_disk(&disk, false, machine), &backup).map_err(|error| error.to_string())?;
        return Ok(report(&restored, &[]).to_string());
    }
    // Opening a directory would create it.
    if !Path::new(&disk).is_dir() {
        return Err(format!("{disk} is not a directory: pass the data directory of node {id:?}"));
    }
    let disk = file_disk(&disk, moved, machine);
    let preview = recovery.preview(&disk).map_err(|error| error.to_string())?;
    if dry_run {
        return Ok(report(preview.recovered(), preview.ignored()).to_string());
    }
    if let Some((kind, count)) = preview.ignored().first().filter(|_| !ignore_actions) {
        return Err(format!(
            "nothing was changed: this reducer ignores {count} stored actions of type {kind:?}. Handle them, or pass \
             ignoreActions: true to continue without their effect"
        ));
    }
    Ok(report(&recovery.recover(&disk).map_err(|error| error.to_string())?, preview.ignored()).to_string())
}

fn report(recovered: &Recovered, ignored: &[(String, u64)]) -> serde_json::Value {
    let Recovered { index, term, generation, voters, .. } = recovered;
    let voters: Vec<&str> = voters.iter().map(|name| &**name).collect();
    let ignored: Vec<_> = ignored.iter().map(|(kind, count)| json!({"type": kind, "count": count})).collect();
    let findings = Vec::from_iter(recovered.findings.iter().map(ToString::to_string));
    json!({"index": index, "term": term, "generation": generation, "voters": voters, "ignored": ignored, "findings": findings})
}

/// Writes a backup or an export to a new file that only its owner can read. Leaves no file after an error.
pub(crate) fn write_backup(mut backup: impl std::io::Read, file: &str) -> Result<(), String> {
    let written = conflux::platform::create_private_file(file.as_ref()).and_then(|mut output| {
        let written = std::io::copy(&mut std::io::BufReader::with_capacity(1 << 20, &mut backup), &mut output)
            .and_then(|_| output.sync_all());
        written.inspect_err(|_| drop(fs::remove_file(file)))
    });
    written.map_err(|error| format!("cannot write the backup to {file}: {error}"))
}
