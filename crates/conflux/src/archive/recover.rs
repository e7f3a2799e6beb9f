//! Offline recovery of a cluster that cannot continue. While all nodes are stopped, a new cluster is created from a
//! backup, or from one node's disk after the majority was lost.
//!
//! The result is a new single-node cluster with a new id. It rejects returning nodes of the old cluster. Other nodes
//! join with empty disks as usual, and former voters regain their vote once they have caught up.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::sleep::{RowsHead, Stream};
use conflux_core::store::GENERATION_MAX;
use conflux_core::{
    Code, Container, Digest, Halt, Incarnation, Index, NodeName, Random, RestoreError, RosterChange, Store,
};

use crate::archive::backup::{Backup, BackupError, BackupFile};
use crate::archive::changed_code;
use crate::archive::keep::PastState;
use crate::base::clock::WallClock;
use crate::disk::{Disk, Journal};
use crate::fit::{Finding, Report, Route, Verdict};
use crate::identity::Identity;
use crate::member::Member;
use crate::message::{Propose, Source};
use crate::raft::ignored_actions::Ignored;
use crate::raft::{DiskImage, Unfit, begin};
use crate::stop::Stop;

/// The result of a recovery or a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The id of the old cluster, or 0 if there was none.
    pub was: u64,
    /// The id of the new cluster.
    pub cluster: u64,
    /// A random id that distinguishes the history from here on from the old cluster's, which may have other actions at
    /// the same indexes.
    pub generation: u64,
    /// The index up to which the history was recovered.
    pub index: Index,
    /// The last index that the node knew to be committed. Later actions up to `index` may never have been acknowledged,
    /// but count as committed from now on.
    pub committed: Index,
    /// The term of the last log entry, or 0 for a backup. Among several nodes, the most complete one has the highest
    /// term and, among equal terms, the highest index.
    pub term: u64,
    /// The voters of the old cluster.
    pub voters: BTreeSet<NodeName>,
    /// Whether the node's own log shows that it was permanently removed from the cluster. If so, it lacks everything
    /// committed after its removal.
    pub removed: bool,
    /// Describes the code that wrote the data, if it differs from the code that recovers them. See
    /// [`Recovery::changed`].
    pub changed: Option<Changed>,
    /// The ways in which changed code does not fit the data. See [`Recovery::force`].
    pub findings: Vec<Finding>,
    /// Descriptions of what the search for such findings has left out.
    pub unchecked: Vec<String>,
}

impl Recovered {
    /// Returns the findings that stop the recovery unless it is [forced](Recovery::force).
    pub fn warnings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| Route::Changed.verdict(finding.topic()) >= Verdict::Confirm)
    }
}

/// The result that a recovery would have. See [`Recovery::preview`].
pub struct Preview<C: Container> {
    recovered: Recovered,
    state: Arc<C::State>,
    rooms_asleep: u64,
    is_salvaged: bool,
    lost_rooms: Option<String>,
    ignored: Ignored,
}

impl<C: Container> Preview<C> {
    /// Returns the summary of the planned recovery.
    #[must_use]
    pub fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// Returns the state that the new cluster would start with.
    #[must_use]
    pub fn state(&self) -> &Arc<C::State> {
        &self.state
    }

    /// Returns the number of rooms that [`state`](Self::state) lacks because they sleep. The recovery keeps them.
    #[must_use]
    pub fn rooms_asleep(&self) -> u64 {
        self.rooms_asleep
    }

    /// Returns whether the file of the sleeping rooms is damaged. The recovery then writes it again.
    #[must_use]
    pub fn are_rooms_damaged(&self) -> bool {
        self.is_salvaged
    }

    /// Describes the sleeping rooms that the recovery loses. See [`Recovery::skip_damaged`].
    #[must_use]
    pub fn lost_rooms(&self) -> Option<&str> {
        self.lost_rooms.as_deref()
    }

    /// Returns the kinds of logged actions that earlier code produced and that never have an effect under the current
    /// code, with the number of actions of each. Recovery would lose their effects. A kind is a type, such as `ITEM`,
    /// or a type with a string field, such as `ITEM with op "remove"`.
    #[must_use]
    pub fn ignored(&self) -> &[(String, u64)] {
        &self.ignored.kinds
    }

    /// Returns the action types of which only some actions have no effect under the current code, with the number of
    /// such actions and the total number. This may be harmless, because those actions may have had no effect before
    /// either. If the state is large, only a sample of the actions is checked.
    #[must_use]
    pub fn partly_ignored(&self) -> &[(String, u64, u64)] {
        &self.ignored.some
    }
}

impl<C: Container> std::fmt::Debug for Preview<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Preview { recovered, ignored, .. } = self;
        f.debug_struct("Preview").field("recovered", recovered).field("ignored", ignored).finish_non_exhaustive()
    }
}

/// Describes the container code that wrote a node's data, when different code recovers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The container version that produced the data.
    pub version: u32,
    /// The digest of the code that produced the data.
    pub code: Digest,
    /// The index of the last state that the old code saved.
    pub saved: Index,
    /// The number of actions after `saved`, which the recovery replays with the current reducer.
    pub reduced: u64,
}

/// An error from a recovery or a restore. If the disk failed partway, the node does not serve until the operation is
/// repeated. Otherwise nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// There is nothing to recover from.
    #[error("the disk is empty: there is nothing to recover; use `restore` to restore a backup onto it")]
    Empty,
    /// The target disk holds data of the given cluster, which would be lost.
    #[error(
        "the disk holds the data of cluster {0:x} already: restore onto an empty disk, or move these data away first"
    )]
    NotEmpty(u64),
    /// Another version or other code of the container produced the data.
    #[error("{0}; or continue with the current code: see `Recovery::changed`")]
    Changed(Halt),
    /// Another version or other code produced the data, and the current code cannot read or reduce it.
    #[error(
        "the current code cannot use the data that a different version of the code wrote: after index {index}, \
         {what}. Nothing was changed; that version can still use the data"
    )]
    Unfit {
        /// The index after which the failure occurred.
        index: Index,
        /// A description of the failure.
        what: String,
    },
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The disk cannot be used.
    #[error("the disk cannot be used: {0}")]
    Stop(#[from] Stop),
}

/// Creates a single-node cluster from everything on a node's disk, after the majority is permanently lost. With
/// `dry_run`, only reports the result. Shorthand for [`Recovery::plan`] and [`Recovery::recover`].
///
/// Anything that other nodes committed but this node had not received is lost. Choose the disk with the highest term
/// and, among equal terms, the highest index.
///
/// # Errors
/// Fails if the disk is in use, damaged, empty or owned by another node, or if another version or other code of the
/// container produced its data.
pub fn recover<C: Container>(
    container: C,
    id: &str,
    disk: &dyn Disk,
    dry_run: bool,
) -> Result<Recovered, RecoverError> {
    let recovery = Recovery::new(container, id);
    if dry_run { recovery.plan(disk) } else { recovery.recover(disk) }
}

/// Creates a single-node cluster from a backup, on an empty disk. Shorthand for [`Recovery::restore`].
///
/// # Errors
/// Fails if the backup belongs to another container, or if the disk is not empty or cannot be used.
pub fn restore<C: Container>(
    container: C,
    id: &str,
    disk: &dyn Disk,
    backup: &Backup,
) -> Result<Recovered, RecoverError> {
    Recovery::new(container, id).restore(disk, backup)
}

/// Checks whether a different version or code of the container wrote a disk's data. If so, returns the error that would
/// keep a node with `container` from opening it. Inspects only the headers, not the state or the actions.
///
/// # Errors
/// Fails if the disk is in use, damaged or owned by another node.
pub fn other_code<C: Container>(container: &C, id: &str, disk: &dyn Disk) -> Result<Option<Halt>, Stop> {
    let (contents, journal) = disk.open(id)?;
    let _closing = Closing(journal);
    DiskImage::other_code(container, contents)
}

/// Closes a journal on drop, which a `Journal` implementation need not do itself.
struct Closing(Arc<dyn Journal>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Configures a recovery: the container and the node to recover with. No node of the cluster may run during recovery.
///
/// ```no_run
/// # use conflux::{Container, FileDisk, RecoverError, Recovery};
/// # fn f<C: Container>(container: C) -> Result<(), RecoverError> {
/// // The container was changed, and goes on with the data that it made before.
/// let recovery = Recovery::new(container, "a").changed(true);
/// let planned = recovery.plan(&FileDisk::new("./data/a"))?;
/// println!("{:?}", planned.changed);
/// recovery.recover(&FileDisk::new("./data/a"))?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Recovery<C: Container> {
    container: Arc<C>,
    id: NodeName,
    code: Code,
    skips_damaged: bool,
    is_forced: bool,
}

impl<C: Container> Recovery<C> {
    /// Creates a recovery for the node named `id`. By default, `container` must be the code that produced the data.
    #[must_use]
    pub fn new(container: C, id: &str) -> Self {
        Recovery {
            container: Arc::new(container),
            id: id.into(),
            code: Code::Same,
            skips_damaged: false,
            is_forced: false,
        }
    }

    /// If `true`, the recovery continues without the sleeping rooms that cannot be read because their file is damaged.
    /// Otherwise it fails, and names them.
    #[must_use]
    pub fn skip_damaged(mut self, skip: bool) -> Self {
        self.skips_damaged = skip;
        self
    }

    /// If `true`, accepts data produced by another version or other code of the container.
    ///
    /// If the data carries its code, or the program contains it, that code applies the log, and the state is then converted as by
    /// an upgrade. Otherwise the last saved state is loaded and [migrated](Container::migrate), and the current code reduces all
    /// later actions. If it cannot read a value or reduce an action, the recovery fails and nothing is changed.
    /// [`preview`](Self::preview) shows the new state. The cluster gets a new generation, so nodes with the old code cannot connect
    /// to it.
    #[must_use]
    pub fn changed(mut self, changed: bool) -> Self {
        self.code = if changed { Code::Changed } else { Code::Same };
        self
    }

    /// If `true`, continues with changed code despite the [warnings](Recovered::warnings), which may mean that data is lost.
    #[must_use]
    pub fn force(mut self, force: bool) -> Self {
        self.is_forced = force;
        self
    }

    /// Reports what [`recover`](Self::recover) would do, and runs every step that can fail because of the data.
    ///
    /// # Errors
    /// As [`recover`](Self::recover).
    pub fn plan(&self, disk: &dyn Disk) -> Result<Recovered, RecoverError> {
        self.preview(disk).map(|preview| preview.recovered)
    }

    /// Like `plan`, but also returns the resulting state and the actions that would be lost because the code no longer
    /// knows them.
    ///
    /// # Errors
    /// As [`recover`](Self::recover).
    pub fn preview(&self, disk: &dyn Disk) -> Result<Preview<C>, RecoverError> {
        let (Planned { held, recovered, is_salvaged, lost_rooms, .. }, _) = self.planned_from(disk)?;
        Ok(Preview {
            recovered,
            state: held.store.state().clone(),
            rooms_asleep: held.store.sleeping().count(),
            is_salvaged,
            lost_rooms,
            ignored: held.ignored,
        })
    }

    /// Creates a single-node cluster from everything on the node's disk. See [`recover`].
    ///
    /// # Errors
    /// Fails if the disk is in use, damaged, empty or owned by another node. Also fails if other code produced the
    /// data, unless that is [allowed](Self::changed) and the current code can read and reduce it.
    pub fn recover(&self, disk: &dyn Disk) -> Result<Recovered, RecoverError> {
        let (planned, journal) = self.planned_from(disk)?;
        self.check_warnings(&planned.recovered)?;
        let rows = planned.is_salvaged.then(|| planned.held.store.sleeping().export(Index(0))).transpose();
        planned.begin(&journal.0, rows.map_err(unreadable)?.map(|(_, rows)| rows))
    }

    /// Like `recover`, but writes the new cluster to the empty disk `fresh`. The data on `disk` is unchanged, so you
    /// can go back to it. Never run nodes on both disks at once.
    ///
    /// # Errors
    /// As for [`recover`](Self::recover). Also fails if `fresh` is not empty or cannot be used.
    pub fn recover_onto(&self, disk: &dyn Disk, fresh: &dyn Disk) -> Result<Recovered, RecoverError> {
        let (planned, _open) = self.planned_from(disk)?;
        let (_, rows) = planned.held.store.sleeping().export(Index(0)).map_err(unreadable)?;
        self.begin_on(fresh, planned, Some(rows))
    }

    /// Creates a single-node cluster from a backup, on an empty disk.
    ///
    /// # Errors
    /// Fails if the disk is not empty or cannot be used. Also fails if other code produced the backup, unless that is
    /// [allowed](Self::changed) and the current code can read it.
    pub fn restore(&self, disk: &dyn Disk, backup: &Backup) -> Result<Recovered, RecoverError> {
        self.restore_with(disk, backup, || Ok(None))
    }

    /// Like [`restore`](Self::restore), for a backup of any size.
    ///
    /// # Errors
    /// As [`restore`](Self::restore).
    pub fn restore_file(&self, disk: &dyn Disk, file: &BackupFile) -> Result<Recovered, RecoverError> {
        self.restore_with(disk, &file.backup, || file.rows().map_err(unreadable))
    }

    /// Creates a single-node cluster on an empty disk, from a state of the [continuous backup](crate::keep). The cluster runs
    /// the code of that state.
    ///
    /// # Errors
    /// Fails if the disk is not empty or cannot be used.
    pub fn restore_past(&self, disk: &dyn Disk, past: &PastState<C>) -> Result<Recovered, RecoverError> {
        let (_, rows) = past.store.sleeping().export(Index(0)).map_err(unreadable)?;
        let held = DiskImage::of(past.store.clone(), None);
        self.begin_on(disk, self.planned(held, Report::default(), past.cluster, false)?, Some(rows))
    }

    /// `rows` opens the sleeping rooms, if `backup` lacks them.
    fn restore_with(
        &self,
        disk: &dyn Disk,
        backup: &Backup,
        rows: impl Fn() -> Result<Option<Stream>, Stop>,
    ) -> Result<Recovered, RecoverError> {
        let restored = DiskImage::restored(self.container.clone(), &backup.store, self.code);
        let mut held = restored.map_err(|unfit| match RecoverError::from(unfit) {
            RecoverError::Stop(Stop::Restore(error)) => RecoverError::Backup(error.into()),
            other => other,
        })?;
        let report = self.convert(&mut held, rows()?)?;
        // A backup belongs to no node, so `removed` is false.
        self.begin_on(disk, self.planned(held, report, backup.cluster, false)?, rows()?)
    }

    /// Converts the data for the container, if that may differ from the code that wrote it.
    fn convert(&self, held: &mut DiskImage<C>, rows: Option<Stream>) -> Result<Report, RecoverError> {
        if self.code == Code::Same {
            return Ok(Report::default());
        }
        let index = held.store.index();
        changed_code::convert(held, &self.container, rows)
            .map_err(|finding| RecoverError::Unfit { index, what: finding.to_string() })
    }

    fn check_warnings(&self, recovered: &Recovered) -> Result<(), RecoverError> {
        let warnings = Vec::from_iter(recovered.warnings().map(Finding::to_string));
        if warnings.is_empty() || self.is_forced {
            return Ok(());
        }
        let what = format!("{}. If this is intended, set the option `force`", warnings.join(", and "));
        Err(RecoverError::Unfit { index: recovered.index, what })
    }

    /// Plans a recovery from the node's own disk, and returns its journal still open.
    fn planned_from(&self, disk: &dyn Disk) -> Result<(Planned<C>, Closing), RecoverError> {
        let (mut contents, journal) = disk.open(&self.id).map_err(Stop::from)?;
        let journal = Closing(journal);
        let identity = contents.identity.take().ok_or(RecoverError::Empty)?;
        let identity = identity_of(&identity)?;
        if contents.entries.is_empty() && contents.snapshot.is_none() {
            return Err(RecoverError::Empty);
        }
        let mut held = DiskImage::read(self.container.clone(), (contents, &*journal.0), self.code)?;
        // No other node could repair the cold store afterwards.
        let (rest, lost_rooms) = held.store.sleeping().salvaged().map_err(unreadable)?.unzip();
        let is_salvaged = rest.is_some();
        let lost_rooms = lost_rooms.flatten();
        if let Some(lost) = lost_rooms.as_ref().filter(|_| !self.skips_damaged) {
            let advice = "Recover another node, or continue without them with `--skip-damaged`";
            return Err(unreadable(format!("{lost}. {advice}")).into());
        }
        if let Some(rest) = rest {
            held.store.set_sleeping(rest);
        }
        let report = self.convert(&mut held, None)?;
        let roster = held.store.roster();
        // A moved node has a different incarnation from the one that was removed.
        let moved = || roster.has_removed(&self.id) && !held.voters.contains(&self.id);
        let removed = roster.is_removed(&self.id, identity.incarnation) || moved();
        Ok((Planned { is_salvaged, lost_rooms, ..self.planned(held, report, identity.cluster, removed)? }, journal))
    }

    /// Checks that a restore can write to `disk`, so that a long download is not in vain.
    ///
    /// # Errors
    /// Fails if the disk is not empty or cannot be used.
    pub fn check_empty(&self, disk: &dyn Disk) -> Result<(), RecoverError> {
        self.open_empty(disk).map(drop)
    }

    fn open_empty(&self, disk: &dyn Disk) -> Result<Closing, RecoverError> {
        let (contents, journal) = disk.open(&self.id).map_err(Stop::from)?;
        let journal = Closing(journal);
        // An interrupted attempt leaves only an identity, so such a disk counts as empty.
        let is_empty = contents.entries.is_empty() && contents.snapshot.is_none() && contents.purged.is_none();
        match contents.identity.filter(|_| !is_empty) {
            None => Ok(journal),
            Some(identity) => Err(RecoverError::NotEmpty(identity_of(&identity)?.cluster)),
        }
    }

    fn begin_on(&self, disk: &dyn Disk, planned: Planned<C>, rows: Option<Stream>) -> Result<Recovered, RecoverError> {
        self.check_warnings(&planned.recovered)?;
        planned.begin(&self.open_empty(disk)?.0, rows)
    }

    /// Prepares the new cluster's state and identity from the saved data in `held`, without writing to a disk. `was` is
    /// the old cluster's id, and `removed` is whether the node was removed from it.
    fn planned(
        &self,
        mut held: DiskImage<C>,
        report: Report,
        was: u64,
        removed: bool,
    ) -> Result<Planned<C>, RecoverError> {
        #[expect(clippy::disallowed_methods, reason = "a cluster that begins anew is like no other")]
        let mut random = Random::new(rand::random());
        // Use the store's container, because the data may have carried its own code.
        let container = held.store.container();
        let source = Source { version: container.version(), code: container.code() };
        let me = Member { name: self.id.clone(), incarnation: Incarnation(random.next_u64()) };
        let founders = BTreeSet::from([me.clone()]);
        let propose = Propose { founders, nonce: random.next_u64(), source };
        // Give former voters their seats again. A voter beyond the allowed number gets none.
        let named = BTreeSet::from([me.name.clone()]);
        let mut roster = held.store.roster().clone();
        for name in held.voters.iter().chain(&named) {
            roster = roster.after(&RosterChange::Seat(name.clone()), &named).unwrap_or(roster);
        }
        // The generation is random, so that restoring a backup twice gives two different generations.
        let generation = (random.next_u64() & GENERATION_MAX).max(1);
        let index = held.store.index();
        let changed = held.written_by.map(|Source { version, code }| Changed {
            version,
            code,
            saved: held.saved,
            reduced: index.0 - held.saved.0,
        });
        let recovered = Recovered {
            was,
            cluster: propose.id(),
            generation,
            index,
            committed: held.committed,
            term: held.last_term(),
            voters: held.voters.clone(),
            removed,
            changed,
            findings: report.findings,
            unchecked: report.skipped,
        };
        held.store =
            Store::reborn(held.store, generation, roster).for_new_cluster().time_at_most(WallClock::system().now_ms());
        let saved = held.save(self.code)?;
        Ok(Planned { held, saved, me, recovered, is_salvaged: false, lost_rooms: None })
    }
}

fn unreadable(why: impl ToString) -> Stop {
    Stop::Contents("the sleeping rooms".into(), why.to_string())
}

fn identity_of(bytes: &[u8]) -> Result<Identity, RecoverError> {
    let identity = Identity::decode(bytes);
    Ok(identity.map_err(|error| Stop::Contents("the identity".into(), error.to_string()))?)
}

impl From<Unfit> for RecoverError {
    fn from(unfit: Unfit) -> Self {
        match unfit {
            Unfit::Code { index, what } => RecoverError::Unfit { index, what },
            Unfit::Stop(Stop::Halt(halt) | Stop::Restore(RestoreError::Halt(halt))) if halt.is_other_code() => {
                RecoverError::Changed(halt)
            }
            Unfit::Stop(stop) => RecoverError::Stop(stop),
        }
    }
}

struct Planned<C: Container> {
    held: DiskImage<C>,
    saved: Vec<u8>,
    me: Member,
    recovered: Recovered,
    /// Whether the cold store is damaged and must be written again, and which rooms it has lost.
    is_salvaged: bool,
    lost_rooms: Option<String>,
}

impl<C: Container> Planned<C> {
    /// `rows` are all sleeping rooms, if the disk's cold store lacks them.
    fn begin(mut self, journal: &Arc<dyn Journal>, rows: Option<Stream>) -> Result<Recovered, RecoverError> {
        let saved = match RowsHead::decode(&self.saved, self.saved.len() as u64).map_err(unreadable)?.zip(rows) {
            Some((head, rows)) => {
                head.with_rows((Index(0), rows), Stream::of(self.saved.split_off(head.end() as usize)))
            }
            None => Stream::of(self.saved),
        };
        begin(journal, &self.held, saved, &self.me, self.recovered.cluster)?;
        Ok(self.recovered)
    }
}
