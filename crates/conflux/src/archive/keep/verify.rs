//! Tests a continuous backup by restoring it.

use std::sync::Arc;

use conflux_core::{Container, Index};

use crate::archive::keep::error::{KeepError, format_time};
use crate::archive::keep::names::{self, Base};
use crate::archive::keep::replay::{AdvanceLimit, PastState, Scratch};
use crate::archive::keep::stream::ContinuousBackup;
use crate::archive::keep::walk::{BackupPoint, ObjectCounter, Progress};
use crate::disk::Disk;

/// The result of [`ContinuousBackup::verify`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Verified<C: Container> {
    /// The latest state.
    pub latest: PastState<C>,
    /// The time of the first base, in milliseconds since 1970.
    pub earliest_ms: u64,
    /// The number of objects that were read.
    pub objects: u64,
    /// The number of earlier bases that were not read, together with their batches. It is 0 with `all`.
    pub skipped_bases: usize,
    /// The indexes at which the replayed batches gave the same digest as the next base.
    pub compared: Vec<Index>,
    /// Descriptions of earlier times that cannot be restored for a known reason, such as an outage of the bucket.
    pub notes: Vec<String>,
    /// Descriptions of earlier times that cannot be restored, or that give a wrong state, although they should not.
    pub problems: Vec<String>,
}

impl ContinuousBackup {
    /// Replays the batches from the last but one base to the last, compares the digests, and then restores the latest state.
    /// With `all`, it starts at the first base. For the other arguments, see [`read`](Self::read). Blocks.
    ///
    /// # Errors
    /// Fails if the latest state cannot be restored from the last base.
    pub fn verify<C: Container>(
        &self,
        container: &Arc<C>,
        all: bool,
        scratch: &dyn Disk,
        progress: Progress<'_>,
    ) -> Result<Verified<C>, KeepError> {
        self.replay_and_compare(container, all, scratch, progress).map_err(KeepError::without_source)
    }

    fn replay_and_compare<C: Container>(
        &self,
        container: &Arc<C>,
        all: bool,
        scratch: &dyn Disk,
        progress: Progress<'_>,
    ) -> Result<Verified<C>, KeepError> {
        let bases = self.bases_without_copies()?;
        let scratch = Scratch::open(scratch)?;
        let mut counter = ObjectCounter::new(progress);
        let mut compared = Vec::new();
        let mut notes = Vec::new();
        let mut problems = Vec::new();
        let mut replayed = None;
        let skipped_bases = if all { 0 } else { bases.len().saturating_sub(2) };
        let mut remaining = bases[skipped_bases..].iter().peekable();
        let latest = loop {
            let base = remaining.next().expect("the last base ends the loop");
            let next = remaining.peek().copied();
            let until = next.filter(|next| next.series == base.series);
            let expected = replayed.take();
            let result = PastState::of_base(self, base, container, &scratch, &mut counter).and_then(|mut past| {
                match expected {
                    Some(digest) if digest == past.digest()? => compared.push(past.index()),
                    Some(_) => problems.push(format!(
                        "the batches before {} give another state than the cluster had then: the container is not \
                         deterministic, or was changed without a new version",
                        format_time(past.time_ms())
                    )),
                    None => {}
                }
                self.replay_to(&mut past, base, until, &mut counter).map(|()| past)
            });
            let Some(next) = next else { break result? };
            let from = format_time(base.place.time_ms);
            let to = format_time(next.place.time_ms);
            match result {
                Ok(past) if until.is_some() => replayed = Some(past.digest()?),
                Ok(past) if next.series.lineage() == base.series.lineage() => notes.push(format!(
                    "nothing was kept between {} and {to}, because a copy held the backup",
                    format_time(past.time_ms())
                )),
                Ok(_) => notes.push(format!("since {to}, the backup is that of a restored cluster")),
                Err(error @ (KeepError::Bucket(_) | KeepError::Scratch(_))) => return Err(error),
                Err(KeepError::Gap { last_ms, .. }) if self.get(&next.name()).is_ok_and(|content| content == [1]) => {
                    notes.push(format!("nothing was kept between {} and {to}", format_time(last_ms)));
                }
                Err(error @ KeepError::Rebuild(_)) => notes.push(format!("between {from} and {to}: {error}")),
                Err(error) => problems.push(format!("between {from} and {to}: {error}")),
            }
        };
        let last = bases.last().expect("a backup has a base");
        self.check_later_series(last.series, &latest, u64::MAX)?;
        Ok(Verified {
            latest,
            earliest_ms: bases[0].place.time_ms,
            objects: counter.read,
            skipped_bases,
            compared,
            notes,
            problems,
        })
    }

    /// Applies the batches after `base`, up to the base `until` or to the end of the series.
    fn replay_to<C: Container>(
        &self,
        past: &mut PastState<C>,
        base: &Base,
        until: Option<&Base>,
        counter: &mut ObjectCounter<'_>,
    ) -> Result<(), KeepError> {
        let until = until.map(|next| next.place.key);
        let mut objects = self.batches_after(base.series, past.position(), until)?;
        objects.retain(|object| until.is_none_or(|until| object.from < until));
        let chain = names::chain(past.position(), &objects);
        past.advance(self, &chain, AdvanceLimit { point: BackupPoint::Latest, position: until }, counter, &mut drop)?;
        let end = until.or(objects.last().map(|object| object.to));
        if end > Some(past.position()) { Err(past.missing_batches()) } else { Ok(()) }
    }
}
