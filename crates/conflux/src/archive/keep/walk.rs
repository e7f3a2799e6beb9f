//! Reads the batches of a backup without applying them. All functions block.

use std::ops::ControlFlow;

use conflux_core::{Batch, BatchError, Container, Header, Index};

use crate::archive::keep::doubt::{Doubt, LaterStamp, StampCheck};
use crate::archive::keep::error::{KeepError, RebuildError};
use crate::archive::keep::names::{self, Base, Batches};
use crate::archive::keep::objects;
use crate::archive::keep::stream::ContinuousBackup;
use crate::disk::history::segment::{BatchKey, HistoryPoint};

/// The number of objects with batches that are requested at once.
const WINDOW: usize = 16;

/// Receives the number of objects that have been read, and the number that are known to be needed.
pub type Progress<'a> = &'a mut dyn FnMut(u64, u64);

/// A place in the history that a continuous backup holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackupPoint {
    /// The end of the backup.
    Latest,
    /// A time, in milliseconds since 1970.
    Time(u64),
    /// The state after the action with this index. If a restore has made the cluster repeat indexes, it is the last such state.
    Index(Index),
}

impl BackupPoint {
    pub(crate) fn time_ms(self) -> u64 {
        if let BackupPoint::Time(time_ms) = self { time_ms } else { u64::MAX }
    }

    pub(crate) fn index(self) -> Index {
        if let BackupPoint::Index(index) = self { index } else { Index(u64::MAX) }
    }

    /// Returns the position of the last of the `bases` that is not after this point.
    pub(crate) fn base_in(self, bases: &[Base]) -> Result<usize, KeepError> {
        let is_before = |base: &Base| base.place.time_ms <= self.time_ms() && base.place.index <= self.index();
        bases.iter().rposition(is_before).ok_or_else(|| match self {
            BackupPoint::Index(_) => {
                KeepError::IndexTooEarly { first: bases.iter().map(|base| base.place.index).min().unwrap_or_default() }
            }
            _ => KeepError::TooEarly { earliest_ms: bases.iter().map(|it| it.place.time_ms).min().unwrap_or_default() },
        })
    }
}

/// Counts objects for a [`Progress`].
pub(crate) struct ObjectCounter<'a> {
    pub(super) read: u64,
    pub(super) needed: u64,
    progress: Progress<'a>,
}

impl<'a> ObjectCounter<'a> {
    pub(crate) fn new(progress: Progress<'a>) -> Self {
        ObjectCounter { read: 0, needed: 0, progress }
    }

    pub(super) fn count(&mut self) {
        self.read += 1;
        (self.progress)(self.read, self.needed);
    }
}

/// Gets an encoded batch with its header, and says whether to continue.
pub(crate) type BatchVisitor<'a> = &'a mut dyn FnMut(&Header, &[u8]) -> Result<ControlFlow<()>, KeepError>;

/// Returns the point of a batch, with the index before it.
pub(crate) fn point_of(header: &Header) -> HistoryPoint {
    HistoryPoint::new(header.id, header.stamps, header.base)
}

pub(crate) fn decode<C: Container>(header: &Header, bytes: &[u8]) -> Result<Batch<C>, KeepError> {
    Batch::decode(bytes).map_err(|source| undecodable(header.base, source))
}

fn undecodable(index: Index, source: BatchError) -> KeepError {
    RebuildError::DecodeBatch { index, source }.into()
}

fn gap(problem: impl ToString, reached: &HistoryPoint) -> KeepError {
    KeepError::Gap { problem: problem.to_string(), last_ms: reached.time_ms }
}

impl ContinuousBackup {
    /// Passes the batches of `chain` that follow `reached` to `visit`, and moves `reached` to each that it accepts.
    pub(super) fn visit_chain<C: Container>(
        &self,
        chain: &[Batches],
        reached: &mut HistoryPoint,
        counter: &mut ObjectCounter<'_>,
        visit: BatchVisitor<'_>,
    ) -> Result<ControlFlow<()>, KeepError> {
        for window in chain.chunks(WINDOW) {
            let names = Vec::from_iter(window.iter().map(Batches::name));
            for (name, object) in names.iter().zip(self.bucket.get_all(&names)) {
                let content = objects::open(&self.keys, name, object?).map_err(|error| gap(error, reached))?;
                counter.count();
                for bytes in objects::split_batches(&content).map_err(|error| gap(error, reached))? {
                    let header = Batch::<C>::peek(bytes).map_err(|source| undecodable(reached.index, source))?;
                    // Two leaders may have uploaded the same batch.
                    if point_of(&header).key <= reached.key {
                        continue;
                    }
                    if visit(&header, bytes)?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                    *reached = point_of(&header);
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Passes the batches after `from` to `visit`. `bases` begins with the last base before `from`, and has one lineage. Only
    /// the names between two bases are in memory at a time.
    pub(crate) fn walk<C: Container>(
        &self,
        bases: &[Base],
        from: HistoryPoint,
        counter: &mut ObjectCounter<'_>,
        visit: BatchVisitor<'_>,
    ) -> Result<ControlFlow<()>, KeepError> {
        let mut reached = from;
        for (position, base) in bases.iter().enumerate() {
            let until = bases.get(position + 1).map(|next| next.place.key);
            let objects = self.batches_after(base.series, reached.key, until)?;
            let chain = names::chain(reached.key, &objects);
            counter.needed += chain.len() as u64;
            if self.visit_chain::<C>(&chain, &mut reached, counter, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            if until.or(objects.last().map(|object| object.to)) > Some(reached.key) {
                return Err(gap(format!("the batches after index {} are missing", reached.index), &reached));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Fails if the stamps that `check` has seen may have put batches on the wrong side of its time. `next` is the first batch
    /// that is stamped after that time, and `bases` begins with the last base before `next`.
    pub(crate) fn check_stamps<C: Container>(
        &self,
        check: &StampCheck,
        next: Option<HistoryPoint>,
        bases: &[Base],
        index: Index,
    ) -> Result<(), KeepError> {
        let later = match next {
            Some(next) => self.later_stamps::<C>(next, bases)?,
            None => Vec::new(),
        };
        let (first, last) = match check.doubt(next, &later, self.reader_clock.now_ms()) {
            None => return Ok(()),
            Some(Doubt::Behind(certain)) => (certain.index, index),
            Some(Doubt::Ahead { until_elapsed_ns }) => {
                let from = check.last().expect("a doubt concerns an observed point");
                (index, self.index_at::<C>(bases, from, until_elapsed_ns)?.max(index))
            }
        };
        if first == last { Ok(()) } else { Err(KeepError::Clock { first, last }) }
    }

    /// Returns the index that the cluster had reached when it had served for `elapsed_ns`.
    fn index_at<C: Container>(&self, bases: &[Base], from: HistoryPoint, elapsed_ns: u64) -> Result<Index, KeepError> {
        let mut index = from.index;
        let visit = &mut |header: &Header, bytes: &[u8]| {
            if point_of(header).key.elapsed_ns > elapsed_ns {
                return Ok(ControlFlow::Break(()));
            }
            let batch = decode::<C>(header, bytes)?;
            index = header.base.plus(batch.actions() + u64::from(batch.upgrade().is_some()));
            Ok(ControlFlow::Continue(()))
        };
        match self.walk::<C>(bases, from, &mut ObjectCounter::new(&mut |_, _| {}), visit) {
            // Nothing after a gap could be restored from this base.
            Ok(_) | Err(KeepError::Gap { .. }) => Ok(index),
            Err(error) => Err(error),
        }
    }

    /// Returns stamps from `next` on: those of the bases, and of the objects up to the next base and after the last one.
    fn later_stamps<C: Container>(&self, next: HistoryPoint, bases: &[Base]) -> Result<Vec<LaterStamp>, KeepError> {
        let (own, later_bases) = bases.split_first().expect("a base precedes the batch");
        let mut objects = self.batches_after(own.series, next.key, later_bases.first().map(|base| base.place.key))?;
        if let Some(last) = later_bases.last() {
            objects.extend(self.batches_after(last.series, last.place.key, None)?);
        }
        let of_name = |object: &Batches| LaterStamp {
            time_ms: object.first_time_ms,
            elapsed_ns_min: object.from.elapsed_ns,
            elapsed_ns_max: object.to.elapsed_ns,
        };
        let mut stamps = vec![next.into()];
        stamps.extend(objects.iter().filter(|object| object.from >= next.key).map(of_name));
        stamps.extend(later_bases.iter().map(|base| LaterStamp::from(base.place)));

        let mut end = HistoryPoint { key: BatchKey::default(), ..next };
        let last_object = &objects[objects.len().saturating_sub(1)..];
        let accept = &mut |_: &Header, _: &[u8]| Ok(ControlFlow::Continue(()));
        match self.visit_chain::<C>(last_object, &mut end, &mut ObjectCounter::new(&mut |_, _| {}), accept) {
            // A damaged object must not prevent the restore of an earlier time.
            Ok(_) | Err(KeepError::Gap { .. }) => {}
            Err(error) => return Err(error),
        }
        let known = later_bases.last().map_or(next, |base| base.place);
        stamps.push(if end.key > known.key { end } else { known }.into());
        Ok(stamps)
    }
}

/// Returns the bases before and from `chosen` that have its lineage. Only their positions and indexes can be compared.
pub(crate) fn lineage_around(bases: &[Base], chosen: usize) -> (&[Base], &[Base]) {
    let is_related = |base: &&Base| base.series.lineage() == bases[chosen].series.lineage();
    let (earlier, later) = bases.split_at(chosen);
    let first = chosen - earlier.iter().rev().take_while(is_related).count();
    (&earlier[first..], &later[..later.iter().take_while(is_related).count()])
}
