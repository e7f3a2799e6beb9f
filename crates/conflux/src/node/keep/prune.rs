//! Decides which objects of the continuous backup are no longer kept, and deletes them.

use conflux_core::bugs::{self, Bug};

use crate::archive::keep::names::{self, BASES, BATCHES, Base, Batches, PARTS};
use crate::archive::keep::{BucketError, ContinuousBackup};

/// One step deletes at most this many objects, so that a base that becomes due need not wait for the rest.
const STEP_OBJECTS: usize = 1000;

/// The times that determine what is kept, in milliseconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct Horizon {
    /// Every state from this time on must stay restorable.
    pub(super) kept_from: u64,
    /// The time of the last purge, or 0.
    pub(super) purged_before: u64,
}

impl Horizon {
    /// Returns the position of the first base that is kept. It is the length of `bases` if a purge needs a new one. The last
    /// of the `bases` belongs to this cluster.
    pub(super) fn first_kept(self, bases: &[Base]) -> usize {
        let own = bases.iter().find(|base| Some(base.series) == bases.last().map(|last| last.series));
        let times = corrected_times(bases);
        let is_clean = |(base, time_ms): (&Base, &u64)| {
            let is_own = own.is_some_and(|own| base.series == own.series);
            // The clock of an earlier generation may have been ahead.
            let is_comparable = is_own || own.is_some_and(|own| *time_ms <= own.place.time_ms);
            // A base of this cluster has a later purge if the time was set back since.
            let has_seen_purge =
                base.purged_before == self.purged_before || (!is_own && base.purged_before > self.purged_before);
            self.purged_before == 0 || has_seen_purge || (is_comparable && *time_ms > self.purged_before)
        };
        let by_purge = bases.iter().zip(&times).rposition(|it| !is_clean(it) && !bugs::is(Bug::PurgeKeepsBucket));
        let by_age = times.iter().rposition(|time_ms| *time_ms <= self.kept_from);
        by_purge.map_or(0, |last| last + 1).max(by_age.unwrap_or(0))
    }
}

/// Returns the times of the `bases`. A time that was set back afterwards is replaced by the latest one that can be true.
fn corrected_times(bases: &[Base]) -> Vec<u64> {
    let mut times = Vec::from_iter(bases.iter().map(|base| base.place.time_ms));
    for next in (1..bases.len()).rev() {
        let base = next - 1;
        if bases[base].series == bases[next].series && times[base] > times[next] {
            let served = bases[next].place.stamps().elapsed.saturating_sub(bases[base].place.stamps().elapsed);
            times[base] = times[next].saturating_sub(served.as_millis() as u64);
        }
    }
    times
}

/// The result of a step.
pub(super) enum Pruned {
    /// Nothing is left to delete.
    Done,
    /// This many of the first bases are gone, and more objects may follow.
    More(usize),
    /// No base is free of purged data.
    NeedsBase,
}

/// Deletes some of the objects that precede the first base that is kept. If it `is_purging`, it finally erases the versions that
/// the bucket keeps of them. Blocks.
pub(super) fn step(
    backup: &ContinuousBackup,
    bases: &[Base],
    horizon: Horizon,
    is_purging: bool,
) -> Result<Pruned, BucketError> {
    let mut first = horizon.first_kept(bases);
    while first < bases.len() && needs_purged_batches(backup, &bases[first], horizon.purged_before)? {
        first += 1;
    }
    let (Some(kept), Some(last)) = (bases.get(first), bases.last()) else { return Ok(Pruned::NeedsBase) };
    if first > 0 {
        // The bases go first, so that none is left without its parts.
        backup.bucket.delete(&Vec::from_iter(bases[..first].iter().map(Base::name)))?;
        return Ok(Pruned::More(first));
    }
    let mut names = Vec::new();
    for folder in [PARTS, BATCHES] {
        // A cluster that never completed a base may have left objects under the same number.
        let is_orphan = |series: names::Series| series > last.series && series.number == last.series.number;
        for after in [String::new(), last.series.end(folder)] {
            backup.scan(folder, after, |name| {
                let Some((series, _)) = names::position_of(name) else { return true };
                let is_deleted = names.len() < STEP_OBJECTS && (precedes(name, kept) || is_orphan(series));
                names.extend(is_deleted.then(|| name.to_owned()));
                is_deleted
            })?;
        }
    }
    names.sort_unstable();
    names.dedup();
    if !names.is_empty() {
        return backup.bucket.delete(&names).map(|()| Pruned::More(0));
    }
    let hidden = if is_purging { hidden_by_purge(backup, bases, horizon.purged_before)? } else { Vec::new() };
    if hidden.is_empty() { Ok(Pruned::Done) } else { backup.bucket.erase_hidden(&hidden).map(|()| Pruned::More(0)) }
}

/// Returns whether `name` is that of an object which only the times before `base` need.
fn precedes(name: &str, base: &Base) -> bool {
    let start = (base.series, base.place.key);
    let of_base = || Base::parse(name).map(|it| (it.series, it.place.key));
    // The batches that end at a base come before it, and the parts at that position are its own.
    let is_earlier = |position| if name.starts_with(BATCHES) { position <= start } else { position < start };
    of_base().or_else(|| names::position_of(name)).is_some_and(is_earlier)
}

/// Returns some of the deleted objects from before a purge that a bucket with versioning still has.
///
/// The versions of objects that have merely expired stay, because the owner of the bucket may keep them on purpose.
fn hidden_by_purge(backup: &ContinuousBackup, bases: &[Base], purged_before: u64) -> Result<Vec<String>, BucketError> {
    let (first, last) = bases.first().zip(bases.last()).expect("a base is kept");
    let mut all = bases.to_vec();
    backup.scan_hidden(BASES, String::new(), None, |name| {
        all.extend(Base::parse(name));
        true
    })?;
    all.sort_by_key(Base::name);
    let first_clean = Horizon { kept_from: 0, purged_before }.first_kept(&all);
    let kept = all.get(first_clean).unwrap_or(first);
    let is_purged =
        |name: &str| precedes(name, kept) || Batches::parse(name).is_some_and(|it| it.first_time_ms <= purged_before);

    // The bases go last, because they say which other objects are from before the purge.
    let mut names = Vec::new();
    for folder in [PARTS, BATCHES, BASES] {
        // Nothing was deleted between these two ranges, where a bucket has most of its objects.
        let until = first.series.after(folder, first.place.key);
        for (after, until) in [(String::new(), Some(&*until)), (last.series.end(folder), None)] {
            backup.scan_hidden(folder, after, until, |name| {
                if is_purged(name) {
                    names.push(name.to_owned());
                }
                names.len() < STEP_OBJECTS
            })?;
        }
        if !names.is_empty() {
            break;
        }
    }
    Ok(names)
}

/// Returns whether an object has batches from before a purge together with some after `base`. A leader ends an object at its
/// own bases, but may not know one that its predecessor completes late.
fn needs_purged_batches(backup: &ContinuousBackup, base: &Base, purged_before: u64) -> Result<bool, BucketError> {
    if purged_before == 0 {
        return Ok(false);
    }
    let objects = backup.batches_after(base.series, base.place.key, Some(base.place.key))?;
    Ok(objects.iter().any(|object| object.from < base.place.key && object.first_time_ms <= purged_before))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::keep::names::Series;
    use crate::disk::history::segment::HistoryPoint;

    /// Each base is its series, its time, and the time of its last purge.
    fn first_kept(bases: &[(u64, u64, u64)], kept_from: u64, purged_before: u64) -> usize {
        let base = |&(number, time_ms, purged_before)| Base {
            series: Series { number, cluster: number, generation: 0 },
            place: HistoryPoint { time_ms, ..HistoryPoint::default() },
            purged_before,
            parts: 1,
        };
        Horizon { kept_from, purged_before }.first_kept(&Vec::from_iter(bases.iter().map(base)))
    }

    #[test]
    fn a_base_stays_until_a_later_one_is_old_enough() {
        let bases = [(1, 10, 0), (1, 20, 0), (1, 30, 0)];
        assert_eq!([0, 19, 20, 1000].map(|kept_from| first_kept(&bases, kept_from, 0)), [0, 0, 1, 2]);
    }

    #[test]
    fn a_base_from_before_a_reset_counts_as_old() {
        assert_eq!(first_kept(&[(1, 10, 0), (1, 900, 0), (1, 20, 20)], 0, 20), 2);
        assert_eq!(first_kept(&[(1, 900, 900), (1, 20, 20)], 0, 20), 1);
        assert_eq!(first_kept(&[(1, 10, 0), (1, 900, 0), (1, 20, 0)], 15, 0), 0);
    }

    #[test]
    fn a_purge_keeps_only_the_bases_after_it() {
        // The time of the cluster may stand still.
        assert_eq!(first_kept(&[(1, 10, 0), (1, 20, 0), (1, 20, 20)], 0, 20), 2);
        assert_eq!(first_kept(&[(1, 10, 0), (1, 20, 0)], 0, 20), 2);
        assert_eq!(first_kept(&[(1, 10, 0), (1, 20, 0), (2, 30, 0)], 0, 15), 1);
        assert_eq!(first_kept(&[(1, 900, 0), (2, 30, 0), (2, 41, 40)], 0, 40), 2);
        // A restored cluster inherits the time of the last purge.
        assert_eq!(first_kept(&[(1, 10, 10), (1, 20, 10), (2, 30, 10)], 0, 10), 0);
    }
}
