//! Migrates the nodes' disks in `dev` when the container differs from the one that wrote them.
//!
//! The most up-to-date node is recovered as a one-node cluster in a new directory next to the others. Only then are the
//! old directories renamed and the new one moved into place. If this is interrupted, the next start completes it. The
//! old data is never modified or deleted, so renaming it back undoes the migration.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use conflux::disk::{Files, RealFiles};
use conflux::fit::{Route, Verdict};
use conflux::{Disk, FileDisk, MemoryDisk, Preview, RecoverError, Recovery};
use conflux_core::{Container, Index, NodeName};

use crate::args::values::NODES_MAX;
use crate::container::factory::Factory;
use crate::local_cluster::changed_code::{idle, lost, migration_note, refuse_loss, refuse_older};
use crate::local_cluster::names::name_of;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// How far the user allows the code to differ from the code that wrote the data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Allowed {
    SameCode,
    OtherCode,
    /// The code may differ, even if it ignores actions that are already in the log.
    LostActions,
}

/// The result of migrating data that other code wrote.
pub(crate) struct MigratedData {
    /// The node whose data was migrated and that continues with it.
    pub(crate) node: NodeName,
    pub(crate) index: Index,
    /// The generation of the migrated data.
    pub(crate) generation: u64,
    /// A message on which part of the state was kept as saved and which the new code recomputed, if the code changed.
    how: Option<String>,
    /// Further notes for the user.
    pub(crate) notes: Vec<String>,
    /// The findings about the new code. They stop nothing, because the old data is kept.
    pub(crate) findings: Vec<String>,
}

impl MigratedData {
    fn of<C: Container>(name: &NodeName, preview: &Preview<C>) -> MigratedData {
        let planned = preview.recovered();
        let how = planned.changed.as_ref().map(|changed| migration_note(changed, planned.index));
        let lost = lost(preview.ignored()).map(|lost| {
            format!(
                "{lost}: their effects are missing from the state. If that is not intended, go back to the old \
                data listed below"
            )
        });
        let notes = lost.into_iter().chain(idle(preview.partly_ignored())).collect();
        let printed = planned.findings.iter().filter(|finding| Route::Edit.verdict(finding.topic()) == Verdict::Print);
        let findings = printed.map(ToString::to_string).collect();
        MigratedData { node: name.clone(), index: planned.index, generation: planned.generation, how, notes, findings }
    }

    /// Prints which node's data the application `app` continues with, and any notes.
    pub(crate) fn print(&self, app: &str) {
        if let Some(how) = &self.how {
            tell!("{app} continues with the data of node {} up to index {}; {how}", self.node, self.index);
        }
        for note in self.findings.iter().chain(&self.notes) {
            tell!("{note}");
        }
    }
}

/// Checks that a data directory matches this container, and migrates it if it does not and `allowed` permits that.
pub(crate) fn settle<F: Factory>(
    factory: &F,
    data: &Path,
    size: usize,
    allowed: Allowed,
) -> Result<Option<MigratedData>, Refusal> {
    let directory = Directory { path: data };
    directory.finish()?;
    let names = directory.names();
    let mut other = None;
    for name in &names {
        let found = conflux::other_code(&factory.make()?, name, &directory.disk(name));
        match found {
            Ok(found) => other = other.or(found),
            Err(error) if allowed != Allowed::SameCode => return Err(directory.refusal(name, &error)),
            // The node reports this error when it opens.
            Err(_) => {}
        }
    }
    let Some(other) = other else { return Ok(None) };
    if allowed == Allowed::SameCode {
        let app = factory.name();
        let data = data.display();
        return Err(Refusal::new(format!(
            "{app} is not the code that wrote the data in {data}: {other}. If it was changed on purpose, add \
             --changed to continue with the data; the old directories are renamed and kept"
        )));
    }
    let disks = names.iter().map(|name| (name.clone(), directory.disk(name)));
    let (name, preview) = fullest(factory, disks, |name, error| directory.refusal(name, error))?
        .ok_or_else(|| Refusal::new(format!("no node has data in {}", data.display())))?;
    let planned = preview.recovered();
    if (0..size).all(|nth| name_of(nth) != name) {
        let nodes = (0..NODES_MAX).position(|nth| name_of(nth) == name).map_or(size, |nth| nth + 1);
        return Err(Refusal::new(format!(
            "node {name:?} has the most recent data, but would not be started: pass --nodes {nodes}"
        )));
    }
    if allowed != Allowed::LostActions {
        refuse_loss(preview.ignored())?;
    }
    let mut taken = MigratedData::of(&name, &preview);
    let here = planned.voters.iter().filter(|voter| names.contains(voter)).count();
    if 2 * here <= planned.voters.len() {
        let voters = planned.voters.len();
        taken.notes.push(format!(
            "only {here} of {voters} voters have data here: actions that the others committed may be lost"
        ));
    }
    let (number, generation) = directory.begin(factory, &name)?;
    taken.generation = generation;
    directory.finish()?;
    let asides: Vec<String> = names.iter().map(|name| aside(name, number)).collect();
    taken.notes.push(format!("the old data are in {}: {}", data.display(), asides.join(", ")));
    Ok(Some(taken))
}

/// Like `settle`, for in-memory disks. Returns the most up-to-date node's name, its migrated disk and a report, or
/// `None` if all disks are empty.
pub(crate) fn begin_in_memory<F: Factory>(
    factory: &F,
    disks: &[(NodeName, MemoryDisk)],
) -> Result<Option<(NodeName, MemoryDisk, MigratedData)>, Refusal> {
    let refusal = |name: &str, error: &dyn Display| Refusal::in_flags(format!("node {name}: {error}"));
    let Some((name, preview)) = fullest(factory, disks.iter().cloned(), refusal)? else { return Ok(None) };
    let (_, disk) = disks.iter().find(|(its, _)| *its == name).expect("the node is in the list");
    let fresh = MemoryDisk::new();
    let recovery = Recovery::new(factory.make()?, &name).changed(true).force(true);
    let recovered = recovery.recover_onto(disk, &fresh).map_err(|error| refusal(&name, &error))?;
    let taken = MigratedData { generation: recovered.generation, ..MigratedData::of(&name, &preview) };
    Ok(Some((name, fresh, taken)))
}

/// Fails if the `size` nodes to be started are not a majority of those with data in `data`. They would wait forever for
/// a quorum, or form a new cluster next to the old data.
pub(crate) fn enough(data: &Path, size: usize) -> Result<(), Refusal> {
    let names = Directory { path: data }.names();
    let run: Vec<NodeName> = (0..size).map(name_of).collect();
    let here = names.iter().filter(|name| run.contains(name)).count();
    if here == names.len() || 2 * here > names.len() {
        return Ok(());
    }
    let nodes = (0..NODES_MAX).filter(|nth| names.contains(&name_of(*nth))).max().map_or(size, |nth| nth + 1);
    let nodes_held = if names.len() == 1 { "1 node" } else { &format!("{} nodes", names.len()) };
    Err(Refusal::new(format!(
        "{} holds the data of {nodes_held}, {}, but --nodes {size} does not start a majority of them: pass --nodes \
         {nodes}, or use another directory",
        data.display(),
        names.join(", ")
    )))
}

fn aside(name: &str, number: u64) -> String {
    format!("{name}.aside-{number}")
}

/// A node and the preview of a recovery from its disk.
type NodePreview<F> = (NodeName, Preview<<F as Factory>::Container>);

/// Returns the most up-to-date node, by term and then index as in Raft elections. Returns `None` if all disks are
/// empty.
fn fullest<F: Factory, D: Disk>(
    factory: &F,
    disks: impl Iterator<Item = (NodeName, D)>,
    refusal: impl Fn(&str, &dyn Display) -> Refusal,
) -> Result<Option<NodePreview<F>>, Refusal> {
    let mut fullest: Option<NodePreview<F>> = None;
    for (name, disk) in disks {
        let recovery = Recovery::new(factory.make()?, &name).changed(true);
        let planned = match recovery.preview(&disk) {
            Ok(planned) => planned,
            Err(RecoverError::Empty) => continue,
            Err(error) => return Err(refusal(&name, &error)),
        };
        let rank = |preview: &Preview<_>| (preview.recovered().term, preview.recovered().index);
        if fullest.as_ref().is_none_or(|(_, fullest)| rank(fullest) < rank(&planned)) {
            fullest = Some((name, planned));
        }
    }
    if let Some((_, preview)) = &fullest {
        refuse_older(factory, preview.recovered())?;
    }
    Ok(fullest)
}

struct Directory<'a> {
    path: &'a Path,
}

impl Directory<'_> {
    /// Returns the nodes that have data here, whatever the cluster's size was.
    fn names(&self) -> Vec<NodeName> {
        (0..NODES_MAX).map(name_of).filter(|name| self.path.join(&**name).join("disk").exists()).collect()
    }

    fn disk(&self, name: &str) -> FileDisk {
        FileDisk::new(self.path.join(name))
    }

    fn refusal(&self, name: &str, error: &dyn Display) -> Refusal {
        let message = Refusal::in_flags(error).to_string();
        let place = self.path.join(name).display().to_string();
        if message.contains(&place) { Refusal::new(message) } else { Refusal::new(format!("{place}: {message}")) }
    }

    /// Recovers a node's data as a one-node cluster in `<name>.next-<N>`, and returns `N` and the new generation.
    /// `finish` later renames each existing node directory to `<node>.aside-<N>`.
    fn begin<F: Factory>(&self, factory: &F, name: &str) -> Result<(u64, u64), Refusal> {
        let number = (1..)
            .find(|number| (0..NODES_MAX).all(|nth| !self.path.join(aside(&name_of(nth), *number)).exists()))
            .expect("an unused number exists");
        let part = self.path.join(format!("{name}.part"));
        if part.exists() {
            // Left by an interrupted attempt. It is safe to delete, because the source is unchanged.
            fs::remove_dir_all(&part).map_err(|error| Refusal::of_file(&part, &error))?;
        }
        let recovery = Recovery::new(factory.make()?, name).changed(true).force(true);
        let done = recovery.recover_onto(&self.disk(name), &FileDisk::new(&part));
        let generation = done.map_err(|error| self.refusal(name, &error))?.generation;
        self.rename(&part, &self.path.join(format!("{name}.next-{number}")))?;
        Ok((number, generation))
    }

    /// If a recovered directory is pending, renames the old directories and moves it into place.
    fn finish(&self) -> Result<(), Refusal> {
        let Some((name, number, next)) = self.next()? else { return Ok(()) };
        for other in self.names() {
            self.rename(&self.path.join(&*other), &self.path.join(aside(&other, number)))?;
        }
        self.rename(&next, &self.path.join(name))
    }

    /// Finds a recovered directory that has not been moved into place yet.
    fn next(&self) -> Result<Option<(String, u64, PathBuf)>, Refusal> {
        let of_path = |error| Refusal::of_file(self.path, &error);
        for entry in fs::read_dir(self.path).map_err(of_path)? {
            let entry = entry.map_err(of_path)?;
            let file = entry.file_name();
            let parts = file.to_str().and_then(|file| file.split_once(".next-"));
            if let Some((name, Ok(number))) = parts.map(|(name, number)| (name, number.parse())) {
                return Ok(Some((name.to_owned(), number, entry.path())));
            }
        }
        Ok(None)
    }

    /// Renames durably, so that a later rename cannot survive a crash without an earlier one.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), Refusal> {
        RealFiles.rename(from, to).map_err(|error| Refusal::of_file(from, &error))?;
        RealFiles.sync_directory(self.path).map_err(|error| Refusal::of_file(self.path, &error))
    }
}
