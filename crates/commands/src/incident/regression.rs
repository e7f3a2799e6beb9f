//! Regression tests, which `replay --test` generates from incidents and `check` runs.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use conflux::Incident;
use conflux::regression::{Regression, RegressionError, Scope, Wrong};
use conflux_core::Index;

use crate::container::factory::Factory;
use crate::incident::args::ReplayOptions;
use crate::incident::replay::{self, IncidentFile};
use crate::process::new_file;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};
use crate::ui::progress::waiting;
use crate::ui::quote::quoted_path;

/// Writes the incident and its expected results into `directory`, creating it if needed. `check` is the command that
/// runs a test, without the file name.
pub(crate) fn write<F: Factory>(
    factory: &F,
    IncidentFile { path, incident }: &IncidentFile,
    options: &ReplayOptions,
    directory: &Path,
    check: &str,
) -> Result<Exit, Refusal> {
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
    let name = name.strip_suffix(".incident").unwrap_or(&name);
    let replayed = format!("{name}.incident");
    let kept = directory.join(&replayed);
    let test = directory.join(format!("{name}.replay.jsonl"));
    if test.symlink_metadata().is_ok() {
        return Err(Refusal::new(format!(
            "{}: already exists and is never overwritten; delete it to regenerate it, or choose another directory",
            test.display()
        )));
    }
    let is_kept = holds(&kept, incident)?;
    replay::describe(path, incident);
    let container = Arc::new(factory.make()?);
    let code = replay::code_of(&factory.name(), &*container, incident);
    let scope = Scope { to: options.to.map(Index), uncommitted: options.uncommitted, code };
    let regression = match waiting("replaying", || Regression::of(incident, &replayed, container, scope)) {
        Ok(regression) => regression,
        Err(error @ RegressionError::Diverged { .. }) => {
            tell!("no test was written: {error}");
            return Ok(Exit::Diverged);
        }
        Err(RegressionError::Outside { to, begin, end }) => {
            let hint = match options.uncommitted || to < begin {
                true => "",
                false => "; --uncommitted includes entries that were not known to be committed",
            };
            return Err(Refusal::new(format!(
                "--to {to} is not in the incident: it covers indexes {begin} to {end}{hint}"
            )));
        }
        Err(error) => return Err(Refusal::naming(path, &error)),
    };
    fs::create_dir_all(directory).map_err(|error| Refusal::of_file(directory, &error))?;
    // Both files contain user data, so only their owner may read them, and git ignores them, as with incidents.
    if !is_kept {
        new_file::write(&kept, &incident.pieces(), true)?;
    }
    new_file::write(&test, &[regression.text()], true)?;
    if !is_kept {
        say!("wrote {}", kept.display())?;
    }
    say!("wrote {}: {} after index {}", test.display(), actions(&regression), regression.begin())?;
    let uncommitted = incident.uncommitted_count();
    if uncommitted > 0 && !options.uncommitted && options.to.is_none() {
        tell!(
            "batches left out because they were not known to be committed: {uncommitted}; --uncommitted includes them"
        );
    }
    say!("now: {check} {}", quoted_path(&test))?;
    let Some(broken) = regression.broken() else { return Ok(Exit::Good) };
    let name = factory.name();
    tell!(
        "{broken}. The test records no expected states from that action on, and fails until {name} is fixed. After \
         the fix, generate the test again. (Only a fix to the reducer helps. Methods are not run again, so an action \
         that a method should have rejected stays in the file)"
    );
    Ok(Exit::BadLines)
}

/// Whether the file already contains this incident. Fails if it has other contents, which are never overwritten.
fn holds(path: &Path, incident: &Incident) -> Result<bool, Refusal> {
    match fs::read(path) {
        Ok(bytes) => match Incident::decode(&bytes.into()).as_ref() == Ok(incident) {
            true => Ok(true),
            false => Err(Refusal::new(format!(
                "{}: already exists with other contents and is never overwritten; choose another directory, or rename \
                 the incident: the test is named after it",
                path.display()
            ))),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Refusal::of_file(path, &error)),
    }
}

pub(crate) fn run<F: Factory>(factory: &F, path: &Path, test: &Regression) -> Result<bool, Refusal> {
    let container = Arc::new(factory.make()?);
    let Err(unmet) = waiting("replaying", || test.run(&container)) else {
        say!("{}: {}, all as expected", path.display(), actions(test))?;
        return Ok(true);
    };
    say!("{}:{unmet}", path.display())?;
    if let Wrong::State { .. } = unmet.what {
        let incident = path.with_file_name(test.replay());
        let directory = path.parent().unwrap_or(path);
        let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        say!(
            "if that is intended: delete {}, and regenerate it with `replay {} ... --test {}`",
            path.display(),
            quoted_path(&incident),
            quoted_path(directory)
        )?;
    }
    Ok(false)
}

fn actions(test: &Regression) -> String {
    match test.len() {
        1 => "1 action".to_owned(),
        count => format!("{count} actions"),
    }
}
