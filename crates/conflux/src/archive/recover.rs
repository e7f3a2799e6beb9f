//! A cluster that cannot go on by itself is begun anew, while no node of it runs: from what one node of a lost majority
//! holds, or from a backup.
//!
//! Either way it is another cluster, of one node, and the next generation of the history. Nodes of the old cluster that
//! come back are refused. Others join with empty disks, as ever; who had a vote gets it again once it has caught up.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::store::GENERATION_MAX;
use conflux_core::{
    Code, Container, Digest, Halt, Incarnation, Index, NodeName, Random, RestoreError, RosterChange, Store,
};

use crate::archive::backup::{Backup, BackupError};
use crate::base::clock::WallClock;
use crate::disk::{Disk, Journal};
use crate::identity::Identity;
use crate::member::Member;
use crate::message::{Propose, Source};
use crate::raft::effects::Ignored;
use crate::raft::{DiskImage, Unfit, begin};
use crate::stop::Stop;

/// What a cluster was begun anew from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The cluster that it was, and 0 for none.
    pub was: u64,
    /// The cluster that it is.
    pub cluster: u64,
    /// The generation that begins, by the name that was drawn for it.
    pub generation: u64,
    /// The place up to which everything is there.
    pub index: Index,
    /// The place up to which the node knew the history to be committed. What is between may never have been answered; it
    /// counts as committed from here on.
    pub committed: Index,
    /// The term of the last entry of its log. Of several nodes, the one with the highest term holds the most, and of those
    /// the one with the highest index; 0 for a backup.
    pub term: u64,
    /// Who voted.
    pub voters: BTreeSet<NodeName>,
    /// The node was removed from the cluster for good, as far as its own log says: what was committed since is not in it.
    pub removed: bool,
    /// What other code made, if any: see [`Recovery::changed`].
    pub changed: Option<Changed>,
}

/// What a cluster would be begun anew with: see [`Recovery::preview`].
pub struct Preview<C: Container> {
    recovered: Recovered,
    state: Arc<C::State>,
    ignored: Ignored,
}

impl<C: Container> Preview<C> {
    /// What would be.
    #[must_use]
    pub fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// The state that would be.
    #[must_use]
    pub fn state(&self) -> &Arc<C::State> {
        &self.state
    }

    /// The kinds of actions that other code made and of which none has an effect by the code at hand, and how many actions there
    /// are of each. Their effect would be lost. A kind is a type, such as `ITEM`, or what a text beside the type makes of it, such as
    /// `ITEM with op "remove"`.
    #[must_use]
    pub fn ignored(&self) -> &[(String, u64)] {
        &self.ignored.kinds
    }

    /// The other types of which some actions have no effect: how many, and how many actions there are. That may be right, as an
    /// action may have had none before. Where the state is large, not every action is looked at.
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

/// What was made by another version or other code than the one that goes on with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// That version.
    pub version: u32,
    /// The digest of that code.
    pub code: Digest,
    /// The place up to which the state is as that code saved it.
    pub saved: Index,
    /// How many actions behind that place are reduced by the code at hand.
    pub reduced: u64,
}

/// Why a cluster could not be begun anew. Where the disk failed in the middle, the node serves nobody until it is done
/// again; otherwise nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// There is nothing to recover from.
    #[error("the disk is empty: there is nothing to recover; a backup is restored onto it by `restore`")]
    Empty,
    /// There is something that would be lost.
    #[error(
        "the disk holds the data of cluster {0:x} already: restore onto an empty one, and move this one away first"
    )]
    NotEmpty(u64),
    /// Another version or other code of the container made the data.
    #[error("{0}; or go on with the one at hand: see `Recovery::changed`")]
    Changed(Halt),
    /// Another version or other code made the data, and the one at hand cannot go on with them.
    #[error(
        "this code cannot go on with what other code made: behind index {index}, {what}. Nothing was changed; the code that \
         made it goes on as before"
    )]
    Unfit {
        /// The place behind which it cannot.
        index: Index,
        /// What is wrong.
        what: String,
    },
    /// The backup is no good.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The disk cannot be used.
    #[error("the disk cannot be used: {0}")]
    Stop(#[from] Stop),
}

/// Begins a cluster of one node with everything that its disk holds, because the majority is lost for good. With
/// `dry_run`, only says what would be. The short form of [`Recovery::plan`] and [`Recovery::recover`].
///
/// What other nodes committed and this one had not received yet is lost. Choose the disk whose term is the highest, and of
/// those the one whose index is.
///
/// # Errors
/// When the disk is in use, damaged, another node's, or empty, and when another version or other code of the container made
/// what it holds.
pub fn recover<C: Container>(
    container: C,
    id: &str,
    disk: &dyn Disk,
    dry_run: bool,
) -> Result<Recovered, RecoverError> {
    let recovery = Recovery::new(container, id);
    if dry_run { recovery.plan(disk) } else { recovery.recover(disk) }
}

/// Begins a cluster of one node with a backup, on an empty disk. The short form of [`Recovery::restore`].
///
/// # Errors
/// When the backup is of another container, or the disk is not empty or cannot be used.
pub fn restore<C: Container>(
    container: C,
    id: &str,
    disk: &dyn Disk,
    backup: &Backup,
) -> Result<Recovered, RecoverError> {
    Recovery::new(container, id).restore(disk, backup)
}

/// Which other version or code made what a disk holds, if one did: a node with the container would be refused by it. Reads
/// what is said of the data, and not the data.
///
/// # Errors
/// When the disk is in use, damaged or another node's.
pub fn other_code<C: Container>(container: &C, id: &str, disk: &dyn Disk) -> Result<Option<Halt>, Stop> {
    let (contents, journal) = disk.open(id)?;
    let _closing = Closing(journal);
    DiskImage::other_code(container, contents)
}

/// Closes a disk however its use ends. A journal need not do that when it is dropped.
struct Closing(Arc<dyn Journal>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A cluster is begun anew: with whose code, and for which node. Nothing of it may run meanwhile.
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
}

impl<C: Container> Recovery<C> {
    /// For a node that is called `id`, with the code that made the data.
    #[must_use]
    pub fn new(container: C, id: &str) -> Self {
        Recovery { container: Arc::new(container), id: id.into(), code: Code::Same }
    }

    /// With `true`, another version or other code of the container may have made the data.
    ///
    /// The state is then taken as it was saved last, and [migrated](Container::migrate). The actions behind it, which may be
    /// thousands, are reduced by the code at hand. A value that it cannot read (of the state, an action, a rejection that is
    /// remembered) or reduce refuses the whole, and nothing is changed. That the new state means the same is nobody's to
    /// check but yours: [`preview`](Self::preview) shows it. The generation is another one: nodes with the old code cannot
    /// meet it.
    #[must_use]
    pub fn changed(mut self, changed: bool) -> Self {
        self.code = if changed { Code::Changed } else { Code::Same };
        self
    }

    /// Says what [`recover`](Self::recover) would do, and tries all of it that can fail for the data's sake.
    ///
    /// # Errors
    /// As [`recover`](Self::recover).
    pub fn plan(&self, disk: &dyn Disk) -> Result<Recovered, RecoverError> {
        self.preview(disk).map(|preview| preview.recovered)
    }

    /// The same, with the state that would be, and the actions that would be lost with code that no longer knows them.
    ///
    /// # Errors
    /// As [`recover`](Self::recover).
    pub fn preview(&self, disk: &dyn Disk) -> Result<Preview<C>, RecoverError> {
        let (Planned { held, recovered, .. }, _) = self.planned_from(disk)?;
        Ok(Preview { recovered, state: held.store.state().clone(), ignored: held.ignored })
    }

    /// Begins a cluster of one with everything that the node's disk holds: see [`recover`].
    ///
    /// # Errors
    /// When the disk is in use, damaged, another node's, or empty; when other code made what it holds, unless that is
    /// [meant](Self::changed), and then when this code cannot go on with it.
    pub fn recover(&self, disk: &dyn Disk) -> Result<Recovered, RecoverError> {
        let (planned, journal) = self.planned_from(disk)?;
        planned.begin(&journal.0)
    }

    /// The same, and the beginning is put onto another disk, which is empty. What was on the node's own stays as it was,
    /// for whoever wants to go back; it must not run beside the other.
    ///
    /// # Errors
    /// As [`recover`](Self::recover), and when the other disk is not empty or cannot be used.
    pub fn recover_onto(&self, disk: &dyn Disk, fresh: &dyn Disk) -> Result<Recovered, RecoverError> {
        let (planned, _) = self.planned_from(disk)?;
        self.begin_on(fresh, planned)
    }

    /// Begins a cluster of one with a backup, on an empty disk.
    ///
    /// # Errors
    /// When the disk is not empty or cannot be used; when the backup is of other code, unless that is
    /// [meant](Self::changed), and then when this code cannot go on with it.
    pub fn restore(&self, disk: &dyn Disk, backup: &Backup) -> Result<Recovered, RecoverError> {
        let restored = DiskImage::restored(self.container.clone(), &backup.store, self.code);
        let held = restored.map_err(|unfit| match RecoverError::from(unfit) {
            RecoverError::Stop(Stop::Restore(error)) => RecoverError::Backup(error.into()),
            other => other,
        })?;
        // Of no disk: nobody was removed.
        self.begin_on(disk, self.planned(held, backup.cluster, false)?)
    }

    /// Plans with what the node's own disk holds, which stays open meanwhile.
    fn planned_from(&self, disk: &dyn Disk) -> Result<(Planned<C>, Closing), RecoverError> {
        let (mut contents, journal) = disk.open(&self.id).map_err(Stop::from)?;
        let journal = Closing(journal);
        let identity = contents.identity.take().ok_or(RecoverError::Empty)?;
        let identity = identity_of(&identity)?;
        if contents.entries.is_empty() && contents.snapshot.is_none() {
            return Err(RecoverError::Empty);
        }
        let held = DiskImage::read(self.container.clone(), contents, self.code)?;
        let roster = held.store.roster();
        // One that was moved is another incarnation than the one that was removed.
        let moved = || roster.has_removed(&self.id) && !held.voters.contains(&self.id);
        let removed = roster.is_removed(&self.id, identity.incarnation) || moved();
        Ok((self.planned(held, identity.cluster, removed)?, journal))
    }

    fn begin_on(&self, disk: &dyn Disk, planned: Planned<C>) -> Result<Recovered, RecoverError> {
        let (contents, journal) = disk.open(&self.id).map_err(Stop::from)?;
        let journal = Closing(journal);
        // An identity alone is what an attempt leaves that was cut off.
        let is_empty = contents.entries.is_empty() && contents.snapshot.is_none() && contents.purged.is_none();
        match contents.identity.filter(|_| !is_empty) {
            None => planned.begin(&journal.0),
            Some(identity) => Err(RecoverError::NotEmpty(identity_of(&identity)?.cluster)),
        }
    }

    /// `was` is the cluster that it was; `removed`, whether the node was removed from it.
    fn planned(&self, mut held: DiskImage<C>, was: u64, removed: bool) -> Result<Planned<C>, RecoverError> {
        #[expect(clippy::disallowed_methods, reason = "a cluster that begins anew is like no other")]
        let mut random = Random::new(rand::random());
        // The data may have brought it along.
        let container = held.store.container();
        let source = Source { version: container.version(), code: container.code() };
        let me = Member { name: self.id.clone(), incarnation: Incarnation(random.next_u64()) };
        let founders = BTreeSet::from([me.clone()]);
        let propose = Propose { founders, nonce: random.next_u64(), source };
        // Who voted is meant to vote again. One that voted beyond what is allowed cannot have.
        let named = BTreeSet::from([me.name.clone()]);
        let mut roster = held.store.roster().clone();
        for name in held.voters.iter().chain(&named) {
            roster = roster.after(&RosterChange::Seat(name.clone()), &named).unwrap_or(roster);
        }
        // Drawn, so that a backup that is restored twice gives two generations.
        let generation = (random.next_u64() & GENERATION_MAX).max(1);
        let index = held.store.index();
        let changed = held.made_by.map(|Source { version, code }| Changed {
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
        };
        held.store =
            Store::reborn(held.store, generation, roster).for_new_cluster().time_at_most(WallClock::system().now_ms());
        let saved = held.save(self.code)?;
        Ok(Planned { held, saved, me, recovered })
    }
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
}

impl<C: Container> Planned<C> {
    fn begin(self, journal: &Arc<dyn Journal>) -> Result<Recovered, RecoverError> {
        begin(journal, &self.held, &self.saved, &self.me, self.recovered.cluster)?;
        Ok(self.recovered)
    }
}
