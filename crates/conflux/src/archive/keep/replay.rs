//! Rebuilds a past state from a base and the batches after it. All functions block.

use std::fmt::Display;
use std::io::{self, Cursor, Read};
use std::ops::ControlFlow;
use std::sync::Arc;

use conflux_core::addressing::check_room;
use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{RowsHead, Sleeping, Stream};
use conflux_core::{
    Applied, Batch, Code, Container, Digest, Header, Index, Payload, RoomError, RoomName, RoomScope, Store,
};
use serde_json::Value;

use crate::archive::backup;
use crate::archive::keep::cipher;
use crate::archive::keep::doubt::StampCheck;
use crate::archive::keep::error::{KeepError, RebuildError};
use crate::archive::keep::names::{self, BATCHES, Base, Batches, Series};
use crate::archive::keep::stream::ContinuousBackup;
use crate::archive::keep::walk::{BackupPoint, ObjectCounter, Progress, decode, lineage_around, point_of};
use crate::archive::room_export::{RoomExport, version_of};
use crate::disk::history::segment::{BatchKey, HistoryPoint, Lineage};
use crate::disk::{ColdStore, Disk, DiskError, Journal, SnapshotHead, streams};
use crate::replica::recorder::place_of;

/// An open scratch disk. Only its cold store and its drafts are used.
pub(super) struct Scratch(Arc<dyn Journal>);

/// Describes a failed `step` on the scratch disk. The released variant has room for a text only.
fn scratch_failed(step: &str, error: impl Display) -> KeepError {
    KeepError::Scratch(format!("{step}: {error}"))
}

impl Scratch {
    pub(super) fn open(disk: &dyn Disk) -> Result<Arc<Scratch>, KeepError> {
        let (contents, journal) = disk.open("scratch").map_err(|error| scratch_failed("opening it", error))?;
        // The journal is wrapped first, so that a refusal closes it, too.
        let scratch = Arc::new(Scratch(journal));
        if contents.identity.is_some() {
            return Err(KeepError::Scratch("it has the data of a node".into()));
        }
        Ok(scratch)
    }

    /// Writes rows into the cold store, and returns all rooms that sleep afterwards.
    fn flush(cold: &Arc<ColdStore>, head: &RowsHead, rows: &mut dyn Read) -> Result<Sleeping, KeepError> {
        cold.flush(head, rows, true).map_err(|error| scratch_failed("writing the sleeping rooms", error))?;
        let mut sleeping =
            Sleeping::read(head.index, head.totals, &mut io::empty(), 0).expect("there is nothing to read");
        sleeping.rebase(cold.view());
        Ok(sleeping)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Reads the parts of a base as one stream, and retains the error that ends it.
struct BaseReader<'a, 'b> {
    backup: &'a ContinuousBackup,
    base: &'a Base,
    next: u64,
    part: Cursor<Vec<u8>>,
    counter: &'a mut ObjectCounter<'b>,
    failed: Option<KeepError>,
}

impl Read for BaseReader<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.part.position() == self.part.get_ref().len() as u64 && self.next < self.base.parts {
            self.part = Cursor::default();
            let part = self.backup.get(&self.base.part(self.next));
            self.part = Cursor::new(part.map_err(|error| io::Error::other(self.failed.insert(error).clone()))?);
            self.next += 1;
            self.counter.count();
        }
        self.part.read(into)
    }
}

/// The last batches that [`PastState::advance`] may apply.
#[derive(Clone, Copy)]
pub(super) struct AdvanceLimit {
    pub(super) point: BackupPoint,
    pub(super) position: Option<BatchKey>,
}

/// A state that was read from a continuous backup. It holds the scratch disk open, because its sleeping rooms are there.
pub struct PastState<C: Container> {
    pub(crate) store: Store<C>,
    pub(crate) cluster: u64,
    scratch: Arc<Scratch>,
}

impl<C: Container> std::fmt::Debug for PastState<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PastState").field("index", &self.index()).field("time_ms", &self.time_ms()).finish()
    }
}

impl<C: Container> PastState<C> {
    /// Returns the state and its replicated metadata.
    #[must_use]
    pub fn store(&self) -> &Store<C> {
        &self.store
    }

    /// Returns the id of the cluster that had the state.
    #[must_use]
    pub fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> Index {
        self.store.index()
    }

    /// Returns the leader's time at the last batch that the state includes, in milliseconds since 1970.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.store.stamps().time_ms
    }

    /// Returns the state of `room` as JSON, with the version of the code that gave it this shape. Without a room, it returns
    /// the whole state.
    ///
    /// # Errors
    /// Fails if the room did not exist, if a room is needed because rooms sleep, or if the state has no JSON form.
    pub fn to_json(&self, room: Option<&RoomName>) -> Result<(Value, u32), String> {
        let container = &**self.store.container();
        let all = self.store.all_rooms();
        let Some(room) = room else {
            if let count @ 1.. = all.sleeping.count() {
                return Err(format!("{count} rooms slept at that time, so name one room"));
            }
            return Ok((all.state.to_json().map_err(|error| error.to_string())?, container.version()));
        };
        check_room(container, Some(room)).map_err(|error| error.to_string())?;
        let state = all.state_with(Some(room)).map_err(|error| error.to_string())?;
        let mut text = Vec::new();
        let rooms = container.rooms().filter(|rooms| rooms.contains(&state, room));
        let rooms = rooms.ok_or_else(|| format!("the room {room:?} did not exist at that time"))?;
        rooms.write_room(&state, room, &mut text).map_err(|error| error.to_string())?;
        let version = version_of(container, room);
        Ok((conflux_core::plain_json::from_slice(&text).map_err(|error| error.to_string())?, version))
    }

    /// Returns the rooms of `scope` in the form that `conflux import` reads.
    ///
    /// # Errors
    /// Fails if the container has no rooms, or the names of the sleeping rooms cannot be read.
    pub fn export(&self, scope: &RoomScope) -> Result<RoomExport, RoomError> {
        RoomExport::new(&self.store, self.cluster, scope)
    }

    /// Returns a digest of all rooms, whether they sleep or not.
    pub(super) fn digest(&self) -> Result<Digest, KeepError> {
        let awake = self.store.digest().map_err(|source| RebuildError::Digest { index: self.index(), source })?;
        Ok(Digest(awake.0 ^ self.store.sleeping().totals().sum))
    }

    pub(super) fn position(&self) -> BatchKey {
        place_of(&self.store).key
    }

    pub(super) fn of_base(
        backup: &ContinuousBackup,
        base: &Base,
        container: &Arc<C>,
        scratch: &Arc<Scratch>,
        counter: &mut ObjectCounter<'_>,
    ) -> Result<PastState<C>, KeepError> {
        counter.needed += base.parts;
        let mut parts = BaseReader { backup, base, next: 0, part: Cursor::default(), counter, failed: None };
        let loaded = Self::load(&mut parts, base.place.index, container.clone(), &*scratch.0);
        // If a part could not be fetched, an error of `load` is only the consequence.
        if let Some(error) = parts.failed {
            return Err(error);
        }
        Ok(PastState { store: loaded?, cluster: base.series.cluster, scratch: scratch.clone() })
    }

    /// Loads the base at `index` from `input`. If the `scratch` disk has a cold store, the sleeping rooms go there instead
    /// of into memory.
    fn load(
        input: &mut dyn Read,
        index: Index,
        container: Arc<C>,
        scratch: &dyn Journal,
    ) -> Result<Store<C>, KeepError> {
        let read_failed =
            |error: io::Error| RebuildError::ReadBase { index, kind: error.kind(), message: error.to_string() };
        let load_failed = |source| KeepError::Rebuild(RebuildError::LoadBase { index, source });

        let length = backup::skip_header(input).map_err(read_failed)?;
        let mut start = Vec::new();
        input.take(length.min(RowsHead::BYTES)).read_to_end(&mut start).map_err(read_failed)?;
        let head = RowsHead::decode(&start, length).map_err(|source| RebuildError::DecodeRooms { index, source })?;
        let Some((head, cold)) = head.zip(scratch.cold()) else {
            return Store::restore_from(container, &mut start.chain(input), length, Code::Same).map_err(load_failed);
        };
        let sort_failed = |error: &DiskError| scratch_failed("sorting the sleeping rooms", error);
        let draft = scratch.draft(SnapshotHead::default()).map_err(|error| sort_failed(&error))?;
        let runs = streams::write(draft, input, head.length).map_err(|error| match DiskError::within(&error) {
            Some(error) => sort_failed(error),
            None => read_failed(error).into(),
        })?;
        let sleeping = Scratch::flush(&cold, &head, &mut cold.in_name_order(runs.bytes(), 0..head.length))?;
        let mut rest = head.without_rows(Stream::of(Vec::new())).reader.chain(input);
        let mut store =
            Store::restore_from(container, &mut rest, length - head.length, Code::Same).map_err(load_failed)?;
        store.set_sleeping(sleeping);
        Ok(store)
    }

    /// Applies the batches of `chain` up to the `limit`, and passes the point after each to `applied`. Returns the next batch
    /// of the chain, if the limit has excluded one.
    pub(super) fn advance(
        &mut self,
        backup: &ContinuousBackup,
        chain: &[Batches],
        limit: AdvanceLimit,
        counter: &mut ObjectCounter<'_>,
        applied: &mut dyn FnMut(HistoryPoint),
    ) -> Result<Option<HistoryPoint>, KeepError> {
        let time_ms = limit.point.time_ms();
        // The first object after the time has the stamp that is checked against it.
        let needed = chain.iter().position(|object| object.first_time_ms > time_ms).map_or(chain.len(), |it| it + 1);
        counter.needed += needed as u64;
        let mut reached = place_of(&self.store);
        let mut next = None;
        let visit = &mut |header: &Header, bytes: &[u8]| {
            let point = point_of(header);
            let actions_left = limit.point.index().0.saturating_sub(self.index().0);
            if point.time_ms > time_ms || actions_left == 0 || limit.position.is_some_and(|last| point.key > last) {
                next = Some(point);
                return Ok(ControlFlow::Break(()));
            }
            self.apply(&decode::<C>(header, bytes)?.first_actions(actions_left))?;
            applied(place_of(&self.store));
            self.flush_above(backup.part_bytes as u64)?;
            Ok(ControlFlow::Continue(()))
        };
        let (before, beyond) = chain[..needed].split_at(needed - usize::from(ends_after(&chain[..needed], time_ms)));
        if backup.visit_chain::<C>(before, &mut reached, counter, visit)?.is_break() {
            return Ok(next);
        }
        match (backup.visit_chain::<C>(beyond, &mut reached, counter, visit), beyond) {
            // Damage after the time must not prevent its restore. The object's name gives the earliest place of its batch.
            (Err(KeepError::Gap { .. }), [object]) => {
                Ok(Some(HistoryPoint { time_ms: object.first_time_ms, ..place_of(&self.store) }))
            }
            (visited, _) => visited.map(|_| next),
        }
    }

    fn apply(&mut self, batch: &Batch<C>) -> Result<(), KeepError> {
        let index = self.index();
        match self.store.apply(batch, |_, _, _| {}).map_err(|source| RebuildError::ApplyBatch { index, source })? {
            Applied::Changes(_) => Ok(()),
            Applied::Skipped => {
                Err(self.gap(format!("the batch after index {} belongs to another history", self.index())))
            }
        }
    }

    /// Moves the rooms that have fallen asleep from memory to the scratch disk, if they exceed `bytes_max`.
    fn flush_above(&mut self, bytes_max: u64) -> Result<(), KeepError> {
        let sleeping = self.store.sleeping();
        let Some(cold) = self.scratch.0.cold().filter(|_| sleeping.changed_bytes() > bytes_max) else { return Ok(()) };
        let (since, mut rows) =
            sleeping.export(sleeping.since()).map_err(|error| scratch_failed("reading the sleeping rooms", error))?;
        let head = RowsHead::of_changes((since, self.index()), sleeping.totals(), rows.length);
        self.store.set_sleeping(Scratch::flush(&cold, &head, &mut rows.reader)?);
        Ok(())
    }

    pub(super) fn gap(&self, problem: impl ToString) -> KeepError {
        KeepError::Gap { problem: problem.to_string(), last_ms: self.time_ms() }
    }

    pub(super) fn missing_batches(&self) -> KeepError {
        self.gap(format!("the batches after index {} are missing", self.index()))
    }
}

/// Returns whether the last object of `chain` begins after `time_ms`.
fn ends_after(chain: &[Batches], time_ms: u64) -> bool {
    chain.last().is_some_and(|object| object.first_time_ms > time_ms)
}

impl ContinuousBackup {
    /// Rebuilds the state that the cluster had at `time_ms`, in milliseconds since 1970, or without a time the latest state. It
    /// starts no node and changes nothing in the bucket. Blocks.
    ///
    /// `scratch` is an empty disk for the sleeping rooms. With a [`MemoryDisk`](crate::MemoryDisk), they must fit into memory.
    ///
    /// # Errors
    /// Fails if the backup does not have that time, a clock was wrong around it, or `container` is not the code that ran then.
    /// It never returns an earlier state in place of one whose objects are missing or damaged, except that it cannot miss the very last objects.
    pub fn read<C: Container>(
        &self,
        container: Arc<C>,
        time_ms: Option<u64>,
        scratch: &dyn Disk,
        progress: Progress<'_>,
    ) -> Result<PastState<C>, KeepError> {
        self.rebuild(container, time_ms, scratch, progress).map_err(KeepError::without_source)
    }

    /// Like [`read`](Self::read), but reports a failure of the container as [`KeepError::Rebuild`], which has the failed step
    /// and its source.
    ///
    /// # Errors
    /// Fails in the same cases as `read`.
    pub fn rebuild<C: Container>(
        &self,
        container: Arc<C>,
        time_ms: Option<u64>,
        scratch: &dyn Disk,
        progress: Progress<'_>,
    ) -> Result<PastState<C>, KeepError> {
        self.read_at(container, time_ms.map_or(BackupPoint::Latest, BackupPoint::Time), scratch, progress)
    }

    /// Like [`rebuild`](Self::rebuild), for a time or an index.
    ///
    /// # Errors
    /// Fails in the same cases as [`read`](Self::read), or if the backup does not have the index.
    pub fn read_at<C: Container>(
        &self,
        container: Arc<C>,
        point: BackupPoint,
        scratch: &dyn Disk,
        progress: Progress<'_>,
    ) -> Result<PastState<C>, KeepError> {
        let bases = self.bases_without_copies()?;
        let time_ms = point.time_ms();
        let chosen = point.base_in(&bases)?;
        let base = &bases[chosen];
        // The next base bounds the batches, unless another cluster wrote it: positions compare only within a lineage.
        let next_base = bases.get(chosen + 1).filter(|next| next.series.lineage() == base.series.lineage());
        let next_position = next_base.map(|next| next.place.key);

        let scratch = Scratch::open(scratch)?;
        let mut counter = ObjectCounter::new(progress);
        let mut past = self.load_last_intact_base(&bases[..=chosen], &container, &scratch, &mut counter)?;
        let objects = self.batches_after(base.series, past.position(), next_position)?;
        let chain = names::chain(past.position(), &objects);
        let (earlier_bases, later_bases) = lineage_around(&bases, chosen);
        let mut check = StampCheck::new(time_ms);
        for base in earlier_bases.iter().filter(|base| base.place.key < past.position()) {
            check.observe(base.place);
        }
        check.observe(place_of(&past.store));
        let limit = AdvanceLimit { point, position: None };
        let next = past.advance(self, &chain, limit, &mut counter, &mut |applied| check.observe(applied))?;

        // The chain ends at the first gap. If it ended before the requested time, although the bucket shows that the
        // history went further, the state may lack calls from before that time.
        let has_reached_time = next.is_some() || past.time_ms() >= time_ms || past.index() == point.index();
        let uploaded_end = objects.last().map(|object| object.to);
        let known_end = Some(base.place.key).max(next_position).max(uploaded_end);
        if !has_reached_time && known_end > Some(past.position()) && !bugs::is(Bug::RestoreIgnoresGap) {
            // A cluster begins a new series when it takes the location back from a copy. It uploaded nothing meanwhile.
            let has_new_series = next_base.is_some_and(|next| next.series != base.series);
            let has_applied_all = uploaded_end.is_none_or(|end| end <= past.position());
            if has_new_series && has_applied_all {
                return Err(past.gap("a copy held the backup at that time"));
            }
            return Err(past.missing_batches());
        }
        if chosen + 1 == bases.len() && past.index() != point.index() {
            self.check_later_series(base.series, &past, time_ms)?;
        }
        match point {
            BackupPoint::Time(_) => self.check_stamps::<C>(&check, next, later_bases, past.index())?,
            BackupPoint::Index(index) if past.index() < index => {
                return Err(KeepError::IndexTooLate { last: past.index() });
            }
            BackupPoint::Index(_) | BackupPoint::Latest => {}
        }
        Ok(past)
    }

    /// Loads the last of the `bases`. If one of its objects is missing or damaged, it falls back to the earlier bases of the
    /// same series, because the batches also lead from those to the last one.
    fn load_last_intact_base<C: Container>(
        &self,
        bases: &[Base],
        container: &Arc<C>,
        scratch: &Arc<Scratch>,
        counter: &mut ObjectCounter<'_>,
    ) -> Result<PastState<C>, KeepError> {
        let mut position = bases.len() - 1;
        loop {
            let base = &bases[position];
            let has_fallback = position > 0 && bases[position - 1].series == base.series;
            match PastState::of_base(self, base, container, scratch, counter) {
                Err(error @ KeepError::Object { .. }) if has_fallback => {
                    tracing::warn!("{error}, so the previous base is used");
                    position -= 1;
                }
                loaded => return loaded,
            }
        }
    }

    /// Fails if a successor of the `last` series had calls by `time_ms`, which no base makes restorable. `past` is the latest
    /// state of that series.
    pub(super) fn check_later_series<C: Container>(
        &self,
        last: Series,
        past: &PastState<C>,
        time_ms: u64,
    ) -> Result<(), KeepError> {
        let mut first_ms = None;
        self.scan(BATCHES, last.end(BATCHES), |name| {
            first_ms = Batches::parse(name).filter(|it| it.series.number > last.number).map(|it| it.first_time_ms);
            first_ms.is_none()
        })?;
        match first_ms {
            Some(first_ms) if past.time_ms() < first_ms && first_ms <= time_ms => {
                Err(past
                    .gap("a later generation has calls in the backup, but its base is missing or was never completed"))
            }
            _ => Ok(()),
        }
    }

    /// Lists the bases, except those of a copy from which another cluster has taken the location back.
    pub(crate) fn bases_without_copies(&self) -> Result<Vec<Base>, KeepError> {
        let bases = self.complete_bases()?;
        let all_series = self.series()?;
        let latest_lineage = bases.last().map(|base| base.series.lineage());
        let mut kept = Vec::new();
        for base in &bases {
            // The cluster that wrote last holds the location now, so all its bases count.
            let is_of_holder = Some(base.series.lineage()) == latest_lineage;
            if is_of_holder || !was_taken_back(base.series, &bases, &all_series) {
                kept.push(*base);
            }
        }
        Ok(kept)
    }

    /// Lists the bases, of which there is at least one.
    fn complete_bases(&self) -> Result<Vec<Base>, KeepError> {
        if let Some(why) = cipher::MISSING {
            return Err(KeepError::Code(why.into()));
        }
        self.check_order()?;
        let bases = self.bases()?;
        if bases.is_empty() {
            return Err(KeepError::Empty);
        }
        Ok(bases)
    }
}

/// Returns whether another cluster wrote to the location before `series`, and completed a base after it. Then `series`
/// belongs to a copy, and its calls are not part of that cluster's history.
///
/// The earlier writers come from `all_series`, because their bases may have been pruned.
fn was_taken_back(series: Series, bases: &[Base], all_series: &[Series]) -> bool {
    let has_later_base = |lineage: Lineage| {
        bases.iter().any(|base| base.series.lineage() == lineage && base.series.number > series.number)
    };
    all_series
        .iter()
        .filter(|earlier| earlier.number < series.number && earlier.lineage() != series.lineage())
        .any(|earlier| has_later_base(earlier.lineage()))
}
