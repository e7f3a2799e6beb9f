//! `conflux recover` and `conflux restore`: start a new cluster from old data while all nodes are stopped.

pub(crate) mod extract_script;
pub(crate) mod kept;
mod options;
mod outcome;
pub(crate) mod verify;

use std::io::{IsTerminal, Read, Write};
use std::sync::Arc;

use conflux::{BackupFile, Halt, Recovered, Recovery};
use conflux_core::Payload;

use self::options::NodeDirectory;
pub(crate) use self::options::{RecoverArguments, RestoreOptions};
use self::outcome::{next, report_restored};
use crate::args::disk::disk;
use crate::commands::recover::extract_script::CarriedScript;
use crate::container::factory::Factory;
use crate::local_cluster::changed_code::{findings, idle, lost, migration_note, refuse_loss, refuse_older};
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;
use crate::ui::progress::waiting;

/// Starts a one-node cluster from the contents of a data directory.
pub(crate) fn recover<F: Factory>(factory: &F, arguments: &RecoverArguments) -> Result<Exit, Refusal> {
    let RecoverArguments {
        place: NodeDirectory { id, data, machine },
        moved,
        changed,
        force,
        skip_damaged,
        dry_run,
        yes,
        ignore_actions,
    } = arguments;
    // Opening a missing directory would create it.
    if !data.is_dir() {
        return Err(Refusal::new(format!("{} is not a directory: pass the data directory of {id:?}", data.display())));
    }
    let disk = disk(data, *moved, machine.as_deref());
    let recovery = Recovery::new(factory.make()?, id).changed(*changed).force(*force).skip_damaged(*skip_damaged);
    let preview = waiting("reading the data", || recovery.preview(&disk)).map_err(Refusal::in_flags)?;
    refuse_older(factory, preview.recovered())?;
    if *yes && !ignore_actions {
        refuse_loss(preview.ignored())?;
    }
    describe(id, preview.recovered())?;
    if preview.recovered().changed.is_some() {
        say!("  its state would be {}", shown(&**preview.state()))?;
    }
    if let count @ 1.. = preview.rooms_asleep() {
        say!("  it also keeps {count} rooms that sleep")?;
    }
    if let Some(lost) = preview.lost_rooms() {
        say!("  {lost}. They would be lost")?;
    } else if preview.are_rooms_damaged() {
        say!(
            "  the file `rooms` is damaged, but every room can be read. The recovered node would write that file again"
        )?;
    }
    if let Some(lost) = lost(preview.ignored()) {
        say!("  {lost}")?;
    }
    if let Some(idle) = idle(preview.partly_ignored()) {
        say!("  {idle}")?;
    }
    let loses_actions = !ignore_actions && refuse_loss(preview.ignored()).is_err();
    findings(preview.recovered()).iter().try_for_each(|line| say!("  {line}"))?;
    let has_warnings = !force && preview.recovered().warnings().next().is_some();
    drop(preview);
    if *dry_run {
        return Ok(if loses_actions || has_warnings { Exit::BadLines } else { Exit::Good });
    }
    if has_warnings {
        return Err(Refusal::new(
            "nothing was changed, because of the warnings above. If they are intended, add --force",
        ));
    }
    let is_meant = *yes || std::io::stdin().is_terminal() && ask(id)?;
    if !is_meant {
        return Err(Refusal::new("nothing was changed; pass --yes to proceed"));
    }
    let done = waiting("writing the new cluster", || recovery.recover(&disk)).map_err(Refusal::in_flags)?;
    say!("done: {id:?} is cluster {:x}, generation {}", done.cluster, done.generation)?;
    next(id, &done)?;
    Ok(Exit::Good)
}

const SHOWN_CHARS: usize = 2000;

fn shown(state: &impl Payload) -> String {
    match state.to_json().map(|json| json.to_string()) {
        Err(error) => format!("not representable as JSON: {error}"),
        Ok(json) => match json.char_indices().nth(SHOWN_CHARS) {
            None => json,
            Some((end, _)) => format!("{}… ({} bytes in all)", &json[..end], json.len()),
        },
    }
}

fn describe(id: &str, planned: &Recovered) -> Result<(), Refusal> {
    let Recovered { was, index, committed, term, voters, removed, changed, .. } = planned;
    let others: Vec<&str> = voters.iter().map(|name| &**name).filter(|name| name != &id).collect();
    say!(
        "{id:?} holds cluster {was:x} up to index {index} of term {term}; it would continue alone, as a new \
         generation"
    )?;
    if *removed {
        say!("  it was removed from that cluster permanently: later commits are missing here")?;
    } else if !voters.contains(id) {
        say!("  as far as it knows, it was not a voter there: the voters may have more data")?;
    }
    if let Some(changed) = changed {
        say!("  {}", migration_note(changed, *index))?;
        say!("  the old data will be overwritten: copy the directory first if you may want to go back")?;
    }
    if committed < index {
        say!("  indexes {} to {index} are not known to be committed: they will count as committed", committed.next())?;
    }
    say!(
        "  actions that {} committed and this node had not received will be lost: do a dry run on each node, and use \
         the one with the highest term, then the highest index",
        if others.is_empty() { "other nodes".to_owned() } else { others.join(" and ") }
    )?;
    say!("  nodes with data of the old cluster will be refused; they can join with empty directories")
}

fn ask(id: &str) -> Result<bool, Refusal> {
    let mut answer = String::new();
    let mut output = std::io::stdout();
    let asked = write!(output, "Type the node's id to continue: ")
        .and_then(|()| output.flush())
        .and_then(|()| std::io::stdin().read_line(&mut answer));
    asked.map_err(|error| Refusal::new(format!("cannot read the answer: {error}")))?;
    Ok(answer.trim() == id)
}

pub(crate) fn restore<F: Factory>(factory: &F, options: &RestoreOptions) -> Result<Exit, Refusal> {
    let RestoreOptions { file, place: NodeDirectory { id, data, machine }, changed, force, read, .. } = options;
    if read.keep_key_file.is_some() || file.to_string_lossy().starts_with("s3:") || file.join("bases").is_dir() {
        return kept::restore(factory, options);
    }
    let of_file = |error| Refusal::of_file(file, &error);
    let opened = waiting("checking the file", || BackupFile::open(file)).map_err(of_file)?.map_err(|error| {
        let mut start = Vec::new();
        let _ = std::fs::File::open(file).and_then(|file| file.take(64).read_to_end(&mut start));
        Refusal::of_bytes(file, &start, &error)
    })?;
    let backup = opened.description();
    factory.check_code(file, backup.carries_code())?;
    let container = factory.make()?;
    // Otherwise the backup's own script would run instead of the given one.
    if backup.carries_code()
        && !(*changed || factory.is_of_the_data())
        && let Ok(origins) = backup.origins()
        && Halt::maker(&container, origins.version, origins.code).is_err()
    {
        let name = factory.name();
        let file = file.display();
        let code = origins.code;
        return Err(Refusal::new(format!(
            "the backup {file} was made with a different script (code id {code}) than {name}. To restore it with the \
             script stored in the backup, omit {name}. To use {name} instead, add --changed"
        )));
    }
    if *changed && let Ok(origins) = backup.origins() {
        factory.check_version(origins.version)?;
    }
    let script = match factory.is_of_the_data() {
        true => backup.store(Arc::new(factory.make()?)).map_err(Refusal::new)?.carried(),
        false => None,
    };
    let script = script.map(|edition| CarriedScript::of_edition(&edition)).transpose()?;
    let recovery = Recovery::new(container, id).changed(*changed).force(*force);
    let disk = disk(data, false, machine.as_deref());
    let restored =
        waiting("writing the data directory", || recovery.restore_file(&disk, &opened)).map_err(Refusal::in_flags)?;
    findings(&restored).iter().try_for_each(|line| say!("{line}"))?;
    report_restored(&options.place, &restored, script)
}
