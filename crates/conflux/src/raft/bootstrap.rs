//! Loads a node's stored data without running Raft, and rewrites the data as the start of a single-node cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conflux_core::mutation::PATCH_NEEDS_SCRIPT;
use conflux_core::sleep::Stream;
use conflux_core::{Applied, Batch, BatchError, Code, Container, Halt, Index, NodeName, Origins, RestoreError, Store};
use openraft::{EmptyNode, LogIdOptionExt};

use super::log::{entry_id, from_disk, head_of, log_id, meta_of};
use super::rpc::Message;
use super::snapshot_rows::{self, SnapshotRows};
use super::types::{
    CommittedLeaderId, EngineVote, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership,
};
use crate::disk::{Change, Contents, Journal, streams};
use crate::identity::Identity;
use crate::member::Member;
use crate::message::Source;
use crate::raft::ignored_actions::{Ignored, IgnoredActions};
use crate::stop::Stop;

/// A node's state and Raft metadata, rebuilt by applying its whole stored log as if every entry were committed.
pub(crate) struct DiskImage<C: Container> {
    pub(crate) store: Store<C>,
    /// The index of the last action that the node knew to be committed.
    pub(crate) committed: Index,
    /// The names of the voters in the newest membership.
    pub(crate) voters: BTreeSet<NodeName>,
    /// The version and digest of the application code that wrote the data, or `None` if the same code is loading it.
    pub(crate) written_by: Option<Source>,
    /// The index of the last action in the snapshot or backup, before any log entry was applied on top.
    pub(crate) saved: Index,
    /// A report on the logged actions that other application code wrote and that the current reducer ignores.
    pub(crate) ignored: Ignored,
    last: Option<LogId>,
    /// The node's last term.
    term: u64,
}

/// Returns the application code with which to start replaying the log: `container`, or another version compiled into
/// this program if that one wrote the first batch. Returns `container` if there is a snapshot or the log was purged.
pub(crate) fn beginning<C: Container>(container: Arc<C>, contents: &Contents) -> Arc<C> {
    if contents.snapshot.is_some() || contents.purged.is_some() {
        return container;
    }
    let header = contents.entries.iter().find_map(|entry| match from_disk(entry.clone()).ok()?.payload {
        Payload::Normal(proposal) => Batch::<C>::peek(&proposal.bytes).ok(),
        _ => None,
    });
    match header.map(|header| Halt::maker(&*container, header.version, header.code)) {
        Some(Ok(Some(other))) => Arc::new(other),
        _ => container,
    }
}

/// Returns the batches after the snapshot, as far as they can be decoded.
fn logged_batches<C: Container>(contents: &Contents) -> impl Iterator<Item = Batch<C>> {
    let snapshot = contents.snapshot.as_ref().and_then(|kept| meta_of(&kept.head).ok()?.last_log_id);
    contents.entries.iter().filter_map(move |entry| {
        let entry = from_disk(entry.clone()).ok().filter(|entry| Some(entry.log_id) > snapshot)?;
        let Payload::Normal(proposal) = entry.payload else { return None };
        Batch::<C>::decode(&proposal.bytes).ok()
    })
}

/// Returns whether changed code may apply a log with patches by itself. That is the only way to correct a reducer that fails on
/// its own log, so it is allowed if the log has actions for a reducer, and the state is not migrated.
fn may_correct_reducer<C: Container>(container: &C, contents: &Contents) -> bool {
    logged_batches(contents).any(|batch| batch.needs_reducer(container))
        && logged_batches(contents).all(|batch| batch.check_patches(container).is_ok())
}

/// The reason why data cannot be loaded.
#[derive(Debug)]
pub(crate) enum Unfit {
    /// The data is unusable, and the cause is not a change of the application code.
    Stop(Stop),
    /// The data is intact, but the current application code cannot decode it, or its reducer fails on it.
    Code {
        /// The index of the last action before the failure.
        index: Index,
        what: String,
    },
}

impl<E: Into<Stop>> From<E> for Unfit {
    fn from(error: E) -> Self {
        Unfit::Stop(error.into())
    }
}

impl Unfit {
    /// Wraps an error that occurred after action `index`: as `Unfit::Code` if the application code may have changed
    /// since the data was written, and otherwise as `Unfit::Stop`.
    fn at<E: std::fmt::Display + Into<Stop>>(code: Code, index: Index, error: E) -> Unfit {
        match code {
            Code::Same => Unfit::Stop(error.into()),
            Code::Changed => Unfit::Code { index, what: error.to_string() },
        }
    }
}

impl<C: Container> DiskImage<C> {
    pub(crate) fn of(store: Store<C>, written_by: Option<Source>) -> DiskImage<C> {
        let index = store.index();
        let ignored = Ignored::default();
        DiskImage {
            store,
            committed: index,
            voters: BTreeSet::new(),
            written_by,
            saved: index,
            ignored,
            last: None,
            term: 0,
        }
    }

    /// Loads the serialized state in `bytes`, taken from a snapshot or a backup, without any log entries. With `Code::Changed`, as
    /// [`read`](Self::read).
    pub(crate) fn restored(container: Arc<C>, bytes: &[u8], code: Code) -> Result<DiskImage<C>, Unfit> {
        match DiskImage::decode(container.clone(), bytes, Code::Same) {
            Err(_) if code == Code::Changed => DiskImage::decode(container, bytes, code),
            by_its_code => by_its_code,
        }
    }

    /// Does the work of [`restored`](Self::restored) with one code.
    fn decode(container: Arc<C>, bytes: &[u8], code: Code) -> Result<DiskImage<C>, Unfit> {
        let Origins { version, code: written_with, index } = Origins::of_snapshot(bytes)?;
        // Data that carries its own code is run by that code.
        let is_other = code == Code::Changed && Halt::maker(&*container, version, written_with).is_err();
        let store = Store::restore_by(container, bytes, code).map_err(|error| match error {
            // A running node's message for this error would suggest corruption here.
            RestoreError::Payload(BatchError::Payload { what, error }) if is_other => {
                Unfit::Code { index, what: format!("it cannot read or migrate {what}: {error}") }
            }
            error => Unfit::at(code, index, error),
        })?;
        Ok(DiskImage::of(store, is_other.then_some(Source { version, code: written_with })))
    }

    /// Loads a disk's snapshot and applies every later log entry.
    ///
    /// The code that wrote the data does that, if the data carries it or the program contains it, and the caller then converts the
    /// state. Only if that fails does `Code::Changed` let `container` take the snapshot and apply the log by itself.
    pub(crate) fn read(
        container: Arc<C>,
        (contents, journal): (Contents, &dyn Journal),
        code: Code,
    ) -> Result<DiskImage<C>, Unfit> {
        let failure = match DiskImage::replay(container.clone(), (&contents, journal), Code::Same) {
            Err(failure) if code == Code::Changed => failure,
            by_its_code => return by_its_code,
        };
        // A patch fits only the states of the code that made it, including its initial state.
        let first_patch = logged_batches(&contents).find(|batch| batch.has_foreign_patch(&*container));
        match (first_patch, failure) {
            (None, _) => DiskImage::replay(container, (&contents, journal), code),
            _ if may_correct_reducer(&*container, &contents) => {
                DiskImage::replay(container, (&contents, journal), code)
            }
            (Some(patched), Unfit::Stop(Stop::Halt(halt) | Stop::Restore(RestoreError::Halt(halt))))
                if halt.is_other_code() =>
            {
                Err(Unfit::Code { index: patched.header.base, what: PATCH_NEEDS_SCRIPT.into() })
            }
            (Some(_), failure) => Err(failure),
        }
    }

    /// Does the work of [`read`](Self::read) with one code.
    fn replay(
        container: Arc<C>,
        (contents, journal): (&Contents, &dyn Journal),
        code: Code,
    ) -> Result<DiskImage<C>, Unfit> {
        let mut membership = StoredMembership::default();
        let mut image = match &contents.snapshot {
            Some(kept) => {
                let meta = meta_of(&kept.head)?;
                membership = meta.last_membership;
                let rows = SnapshotRows::of(journal, &kept.bytes)?;
                let mut bytes = Vec::new();
                let mut content =
                    rows.as_ref().map_or_else(|| streams::stream(&kept.bytes, 0), SnapshotRows::without_rows);
                content.reader.read_to_end(&mut bytes).map_err(|error| snapshot_rows::read_error(&error))?;
                let mut image = DiskImage::decode(container, &bytes, code)?;
                if let Some(rows) = &rows {
                    image.store.set_sleeping(rows.sleeping()?);
                }
                // With the earlier code, loading the snapshot has compared the initial states of all kinds.
                if image.written_by.is_some() && rows.is_none_or(|rows| !rows.carries_code()) {
                    let checked = image.store.all_rooms().check_sleeping_kinds();
                    let index = image.store.index();
                    checked.map_err(|error| Unfit::Code { index, what: error.to_string() })?;
                }
                DiskImage { last: meta.last_log_id, ..image }
            }
            None => {
                let store = Store::new(beginning(container, contents));
                DiskImage { last: contents.purged.map(log_id), ..DiskImage::of(store, None) }
            }
        };
        let snapshot = image.last;
        let known = contents.committed.map(log_id).max(image.last);
        let mut detector = IgnoredActions::default();
        for entry in &contents.entries {
            let entry = from_disk(entry.clone())?;
            if Some(entry.log_id) <= snapshot {
                continue;
            }
            match entry.payload {
                Payload::Blank => {}
                Payload::Normal(proposal) => {
                    let header = Batch::<C>::peek(&proposal.bytes)?;
                    let checked = Halt::check_code(&**image.store.container(), header.version, header.code);
                    let is_other = checked.is_err();
                    if code == Code::Same {
                        // Check before decoding, which may fail only because the code differs.
                        checked?;
                    }
                    let behind = image.store.index();
                    let batch = Batch::decode(&proposal.bytes).map_err(|error| Unfit::at(code, behind, error))?;
                    if is_other {
                        detector.check_batch(&image.store, &batch);
                    }
                    let applied = image.store.apply_by(&batch, code, |_, _, _| {}).map_err(|halt| match halt {
                        // A running node's message for this error would be wrong here.
                        Halt::Reducer { index, failure } if code == Code::Changed => {
                            Unfit::Code { index, what: format!("the reducer fails: {failure}") }
                        }
                        halt => halt.into(),
                    })?;
                    if is_other && !matches!(applied, Applied::Skipped) {
                        image.written_by = Some(Source { version: header.version, code: header.code });
                    }
                }
                Payload::Membership(changed) => membership = StoredMembership::new(Some(entry.log_id), changed),
            }
            image.last = Some(entry.log_id);
            if image.last <= known {
                image.committed = image.store.index();
            }
        }
        let vote = contents.vote.as_ref().map(EngineVote::decode).transpose();
        let vote = vote.map_err(|error| Stop::Contents("the vote".into(), error.to_string()))?;
        image.term = vote.map_or(0, |vote| vote.leader_id.term).max(image.last_term());
        image.voters = membership.membership().voter_ids().map(|member| member.name).collect();
        image.ignored = detector.ignored();
        Ok(image)
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.last.map_or(0, |last| last.leader_id.term)
    }

    /// Checks whether any of the disk's data was written by a version of the application code that this program lacks,
    /// and returns that mismatch. Decodes only the headers of the snapshot and the batches.
    pub(crate) fn other_code(container: &C, contents: Contents) -> Result<Option<Halt>, Stop> {
        let mut snapshot = contents.purged.map(log_id);
        if let Some(kept) = &contents.snapshot {
            let origins = Origins::of_snapshot(&kept.bytes.read(0, 1024)?)?;
            if let Err(halt) = Halt::maker(container, origins.version, origins.code) {
                return Ok(Some(halt));
            }
            snapshot = meta_of(&kept.head)?.last_log_id;
        }
        for entry in contents.entries {
            let entry = from_disk(entry)?;
            if let Payload::Normal(proposal) = entry.payload
                && Some(entry.log_id) > snapshot
            {
                let header = Batch::<C>::peek(&proposal.bytes)?;
                if let Err(halt) = Halt::maker(container, header.version, header.code) {
                    return Ok(Some(halt));
                }
            }
        }
        Ok(None)
    }

    /// Serializes the loaded state for a snapshot. If the application code may have changed, also checks that this code
    /// can load the result, because the result replaces the old data.
    pub(crate) fn save(&self, code: Code) -> Result<Vec<u8>, Unfit> {
        let index = self.store.index();
        let bytes = self.store.save().map_err(|error| Unfit::at(code, index, error))?;
        if code == Code::Changed {
            let again = Store::restore(self.store.container().clone(), &bytes);
            again.map_err(|error| Unfit::at(code, index, error))?;
        }
        Ok(bytes)
    }
}

/// Initializes a disk as a single-node cluster with `me` as the only voter. Only the data in `held` survives.
///
/// The identity is written first. If the process is interrupted after that, the node belongs to a cluster that it knows
/// nothing about, as a member that no other cluster's log names. It then acknowledges nothing, casts no vote and founds
/// no cluster until this function runs again.
///
/// `saved` is the result of [`DiskImage::save`] for `held`. Saving can fail, so it must happen before this call.
pub(crate) fn begin<C: Container>(
    journal: &Arc<dyn Journal>,
    held: &DiskImage<C>,
    saved: Stream,
    me: &Member,
    cluster: u64,
) -> Result<(), Stop> {
    journal.write_now(Change::Identity(Identity::founder(me.incarnation, cluster).encode()))?;
    // A synthetic entry after all existing ones represents the change to this membership.
    let leader_id = CommittedLeaderId { term: held.term.max(1) };
    let last = LogId { leader_id, index: held.last.next_index() };
    let nodes = BTreeMap::from([(me.clone(), EmptyNode {})]);
    let membership =
        Membership::new(vec![BTreeSet::from([me.clone()])], nodes).map_err(|error| Stop::Engine(error.to_string()))?;
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), membership) };
    // The snapshot completes the disk, so the vote precedes it. Without the vote, the node would lead the snapshot's term again.
    let vote =
        EngineVote { leader_id: LeaderId { term: last.leader_id.term, voted_for: me.clone() }, committed: false };
    journal.write_now(Change::Vote(vote.encode()))?;
    snapshot_rows::write(&**journal, head_of(&meta), saved)?.keep()?;
    journal.write_now(Change::Purge(entry_id(last)))?;
    Ok(())
}
