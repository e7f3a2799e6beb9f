//! Describes a new cluster, and the steps that start it.

use conflux::Recovered;
use conflux::level::FORMAT_LEVEL;

use crate::commands::recover::extract_script::CarriedScript;
use crate::commands::recover::options::NodeDirectory;
use crate::local_cluster::changed_code::migration_note;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;
use crate::ui::quote::quoted_path;

/// Describes a restored cluster, and writes the script of its backup into the data directory.
pub(super) fn report_restored(
    NodeDirectory { id, data, .. }: &NodeDirectory,
    restored: &Recovered,
    script: Option<CarriedScript>,
) -> Result<Exit, Refusal> {
    say!(
        "{id:?} holds the state of cluster {:x} at index {}, as cluster {:x}, generation {}",
        restored.was,
        restored.index,
        restored.cluster,
        restored.generation
    )?;
    if let Some(changed) = &restored.changed {
        say!("  {}", migration_note(changed, restored.index))?;
    }
    if let Some(script) = script {
        let app = quoted_path(&script.write(&data.join("script"))?);
        say!("  the script of the backup is in {app}: start the nodes with that, if you have no copy")?;
    }
    next(id, restored)?;
    Ok(Exit::Good)
}

pub(super) fn next(id: &str, recovered: &Recovered) -> Result<(), Refusal> {
    say!("  start {id:?} again as before, or with `--cluster-size 1`; it serves alone")?;
    say!(
        "  the cluster has format level {FORMAT_LEVEL} or higher: all its nodes need a release that supports that level"
    )?;
    say!(
        "  effects wait, so that a copy sends nothing, and so does --keep. If this cluster replaces the original, start all its nodes \
         with --release-effects {}",
        recovered.generation
    )?;
    let others: Vec<&str> = recovered.voters.iter().map(|name| &**name).filter(|name| name != &id).collect();
    match others.as_slice() {
        [] => say!(
            "  other nodes join with empty data directories; one that then is only a learner votes after `conflux member add NAME`"
        ),
        others => say!("  then start {} with empty data directories: they join, and vote again", others.join(", ")),
    }
}
