//! The commands that read a continuous backup: `restore`, `state --from` and `log --from`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use conflux::keep::{BackupPoint, ContinuousBackup, KeepError, PastState, format_time};
use conflux::{FileDisk, Recovery};
use conflux_core::{Container, RoomName};
use serde_json::json;
use tempfile::TempDir;

use crate::args::disk::disk;
use crate::args::keep::{self, ReadOptions};
use crate::args::scope::ScopeOptions;
use crate::commands::recover::extract_script::CarriedScript;
use crate::commands::recover::options::{NodeDirectory, RestoreOptions};
use crate::commands::recover::outcome::report_restored;
use crate::commands::remote::{RemoteCommand, finish, print_answer, print_export};
use crate::container::factory::Factory;
use crate::process::git;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;
use crate::ui::progress::{ProgressDisplay, waiting};

/// A backup, with a scratch directory that is removed on drop.
pub(super) struct BackupSource {
    pub(super) backup: ContinuousBackup,
    scratch: TempDir,
}

impl BackupSource {
    /// Unless the options name another place, the scratch directory is in `preferred` if that can be written.
    pub(super) fn open(
        location: &str,
        options: &ReadOptions,
        preferred: Option<&Path>,
    ) -> Result<BackupSource, Refusal> {
        let backup = keep::open(location, options.keep_key_file.as_deref())?;
        let create = |parent: &Path| TempDir::with_prefix_in("conflux-scratch-", parent).map_err(Refusal::new);
        let scratch = match &options.scratch {
            Some(parent) => create(parent),
            None => preferred.and_then(|parent| create(parent).ok()).map_or_else(|| create(&std::env::temp_dir()), Ok),
        };
        Ok(BackupSource { backup, scratch: scratch? })
    }

    /// Runs `work` with the scratch disk and a progress bar.
    pub(super) fn run<T>(
        &self,
        work: impl FnOnce(&FileDisk, conflux::keep::Progress<'_>) -> Result<T, KeepError>,
    ) -> Result<T, KeepError> {
        let mut bar = ProgressDisplay::new(Some(0), "objects", false);
        let result = work(&FileDisk::new(self.scratch.path().join("disk")), &mut |_, needed| {
            bar.set_total(needed);
            bar.advance(1, 1);
        });
        bar.finish();
        result
    }

    fn read<F: Factory>(&self, factory: &F, point: BackupPoint) -> Result<PastState<F::Container>, Refusal> {
        let container = Arc::new(factory.make()?);
        self.run(|scratch, progress| self.backup.read_at(container, point, scratch, progress)).map_err(|error| {
            let advice = match &error {
                KeepError::Gap { last_ms, .. } => format!(": pass --time {}", format_time(*last_ms)),
                KeepError::Clock { first, last } => {
                    format!(". List those calls with `conflux log --from LOCATION --since {first} --until {last}`, and pass --index")
                }
                KeepError::Scratch(_) => ". Pass another one with --scratch".into(),
                _ => String::new(),
            };
            let message = format!("{}: {error}{advice}", self.backup.location());
            if matches!(error, KeepError::Clock { .. }) { Refusal::of_data(message) } else { Refusal::new(message) }
        })
    }
}

pub(super) fn restore<F: Factory>(factory: &F, options: &RestoreOptions) -> Result<Exit, Refusal> {
    let RestoreOptions { file, place: NodeDirectory { id, data, machine }, changed, time, index, read, .. } = options;
    if *changed {
        let message = "--changed does not apply to a continuous backup: restore with the code that ran then, and upgrade afterwards";
        return Err(Refusal::new(message));
    }
    let parent = std::path::absolute(data).ok().and_then(|data| data.parent().map(PathBuf::from));
    let source = BackupSource::open(&file.to_string_lossy(), read, parent.as_deref())?;
    let recovery = Recovery::new(factory.make()?, id);
    let disk = disk(data, false, machine.as_deref());
    if data.exists() {
        recovery.check_empty(&disk).map_err(Refusal::in_flags)?;
    }
    let past = source.read(factory, keep::point_of(*time, *index))?;
    let carried = past.store().carried();
    if carried.is_some() && !factory.is_of_the_data() && past.store().container().code() != factory.make()?.code() {
        return Err(Refusal::new(format!(
            "the cluster ran another script than {0} at that time: omit {0} to restore with that script, and upgrade afterwards",
            factory.name()
        )));
    }
    let script =
        carried.filter(|_| factory.is_of_the_data()).map(|edition| CarriedScript::of_edition(&edition)).transpose()?;
    let restored =
        waiting("writing the data directory", || recovery.restore_past(&disk, &past)).map_err(Refusal::in_flags)?;
    say!("the restored state was still current at {}", format_time(past.time_ms()))?;
    report_restored(&options.place, &restored, script)
}

/// Runs a remote `command` that may read a continuous backup, and so needs the types of the container. Returns `None` for any other.
pub(crate) fn read_backup<F: Factory>(
    name: &str,
    factory: impl FnOnce() -> Result<F, Refusal>,
    command: &RemoteCommand,
) -> Option<Result<Exit, Refusal>> {
    match command {
        RemoteCommand::State { from: Some(location), time, index, room, scope, read, .. } => {
            let point = keep::point_of(*time, *index);
            Some(factory().and_then(|factory| state(&factory, location, read, point, room.as_ref(), scope)))
        }
        RemoteCommand::Log(options) if options.from.is_some() => Some(options.read_backup::<F::Container>()),
        RemoteCommand::Import(options) => options.put_rooms::<F::Container>().map(|done| finish(name, done)),
        _ => None,
    }
}

/// Implements `state --from`.
fn state<F: Factory>(
    factory: &F,
    location: &str,
    options: &ReadOptions,
    point: BackupPoint,
    room: Option<&RoomName>,
    scope: &ScopeOptions,
) -> Result<Exit, Refusal> {
    let scope = scope.read()?;
    let source = BackupSource::open(location, options, None)?;
    let past = source.read(factory, point)?;
    git::ignore_output();
    if let Some(scope) = scope {
        return print_export(past.export(&scope).map_err(Refusal::new)?);
    }
    let (state, version) = past.to_json(room).map_err(Refusal::new)?;
    let answer =
        json!({"index": past.index(), "time": format_time(past.time_ms()), "version": version, "state": state});
    finish(&factory.name(), print_answer(&answer))
}
