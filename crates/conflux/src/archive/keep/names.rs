//! The names of the objects. They sort in the order of the history, so a list replaces a manifest, which would need a lock.
//!
//! ```text
//! order/DIGIT                                       shows whether the bucket sorts its lists
//! series/SERIES                                     records that a cluster has written here, and is never deleted
//! parts/SERIES-POSITION-NUMBER                      a piece of a base
//! bases/SERIES-POSITION-TIME-INDEX-PURGED-PARTS     marks that base as complete
//! batches/SERIES-POSITION-FROM-TIME                 the batches after the position FROM, the first of which has TIME
//!
//! SERIES   = NUMBER-CLUSTER-GENERATION
//! POSITION = ELAPSED-TERM-COUNTER                   of the last batch that the object includes
//! ```
//!
//! All fields are hexadecimal. Those that determine the order have a fixed width.

use std::fmt;

use conflux_core::Index;

use crate::disk::history::segment::{BatchKey, HistoryPoint, Lineage};

pub(crate) const ORDER: &str = "order";
pub(crate) const SERIES_FOLDER: &str = "series";
pub(crate) const BASES: &str = "bases";
pub(crate) const PARTS: &str = "parts";
pub(crate) const BATCHES: &str = "batches";

/// Returns the name of the empty object which records that a restored cluster has found its original still writing.
pub(crate) fn refusal(Lineage { cluster, generation }: Lineage) -> String {
    format!("refused/{cluster:x}-{generation:x}")
}

/// The objects of one generation of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    /// Counts the generations that have used the bucket. Their times cannot order them, because clocks may be wrong.
    pub(crate) number: u64,
    pub(crate) cluster: u64,
    pub(crate) generation: u64,
}

impl Series {
    pub(crate) fn lineage(self) -> Lineage {
        Lineage { cluster: self.cluster, generation: self.generation }
    }

    pub(crate) fn name(self) -> String {
        format!("{SERIES_FOLDER}/{self}")
    }

    pub(crate) fn parse(name: &str) -> Option<Series> {
        let (series, _, []) = fields(&format!("{name}-0-0-0"))?;
        (series.name() == name).then_some(series)
    }

    /// Returns a name in `folder` that follows all objects of this series up to `position`, and precedes the later ones.
    pub(crate) fn after(self, folder: &str, position: BatchKey) -> String {
        format!("{}~", Stem(folder, self, position))
    }

    /// Returns a name in `folder` that follows all objects of this series.
    pub(crate) fn end(self, folder: &str) -> String {
        self.after(folder, BatchKey { elapsed_ns: u64::MAX, term: u64::MAX, counter: u64::MAX })
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:016x}-{:014x}", self.number, self.cluster, self.generation)
    }
}

/// The start of the names that have a position.
struct Stem<'a>(&'a str, Series, BatchKey);

impl fmt::Display for Stem<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Stem(folder, series, BatchKey { elapsed_ns, term, counter }) = self;
        write!(f, "{folder}/{series}-{elapsed_ns:016x}-{term:016x}-{counter:016x}")
    }
}

/// Parses a name that has `N` fields after its position.
fn fields<const N: usize>(name: &str) -> Option<(Series, BatchKey, [u64; N])> {
    let numbers = name.split_once('/')?.1.split('-').map(|field| u64::from_str_radix(field, 16).ok());
    let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
    let (&[number, cluster, generation, elapsed_ns, term, counter], rest) = numbers.split_first_chunk()?;
    let position = BatchKey { elapsed_ns, term, counter };
    (number < u32::MAX.into()).then_some((Series { number, cluster, generation }, position, rest.try_into().ok()?))
}

/// Returns the series and position of a part, of batches, or of the temporary file of either. Other names are not ours to delete.
pub(crate) fn position_of(name: &str) -> Option<(Series, BatchKey)> {
    let name = name.split('.').next()?;
    let of_part = || fields::<1>(name).map(|(series, position, _)| (series, position));
    Batches::parse(name).map(|batches| (batches.series, batches.to)).or_else(of_part)
}

/// A complete base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    pub(crate) series: Series,
    pub(crate) place: HistoryPoint,
    /// The time of the last purge that its state has seen.
    pub(crate) purged_before: u64,
    pub(crate) parts: u64,
}

impl Base {
    pub(crate) fn name(&self) -> String {
        let Base { series, place: HistoryPoint { key, index: Index(index), time_ms }, purged_before, parts } = *self;
        format!("{}-{time_ms:x}-{index:x}-{purged_before:x}-{parts:x}", Stem(BASES, series, key))
    }

    pub(crate) fn parse(name: &str) -> Option<Base> {
        let (series, key, [time_ms, index, purged_before, parts]) = fields(name)?;
        let base = Base { series, place: HistoryPoint { key, index: Index(index), time_ms }, purged_before, parts };
        (base.name() == name).then_some(base)
    }

    /// Returns a name that precedes this base, and follows all earlier ones.
    pub(crate) fn before_name(&self) -> String {
        Stem(BASES, self.series, self.place.key).to_string()
    }

    pub(crate) fn before_parts(&self) -> String {
        Stem(PARTS, self.series, self.place.key).to_string()
    }

    pub(crate) fn part(&self, number: u64) -> String {
        format!("{}-{number:08x}", Stem(PARTS, self.series, self.place.key))
    }
}

/// An object with consecutive batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Batches {
    pub(crate) series: Series,
    /// The position before the first batch.
    pub(crate) from: BatchKey,
    pub(crate) to: BatchKey,
    pub(crate) first_time_ms: u64,
}

impl Batches {
    pub(crate) fn name(&self) -> String {
        let Batches { series, from: BatchKey { elapsed_ns, term, counter }, to, first_time_ms } = *self;
        format!("{}-{elapsed_ns:x}-{term:x}-{counter:x}-{first_time_ms:x}", Stem(BATCHES, series, to))
    }

    pub(crate) fn parse(name: &str) -> Option<Batches> {
        let (series, to, [elapsed_ns, term, counter, first_time_ms]) = fields(name)?;
        let batches = Batches { series, from: BatchKey { elapsed_ns, term, counter }, to, first_time_ms };
        (batches.name() == name).then_some(batches)
    }

    /// Returns whether the object has the batch that follows `position`.
    pub(crate) fn continues(&self, position: BatchKey) -> bool {
        (self.from..self.to).contains(&position)
    }
}

/// Returns those of the sorted `objects` that lead on from `position` without a gap.
pub(crate) fn chain(mut position: BatchKey, objects: &[Batches]) -> Vec<Batches> {
    let mut is_next = |object: &Batches| object.continues(position).then(|| position = object.to).is_some();
    objects.iter().copied().filter(|object| is_next(object)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIES: Series = Series { number: 1, cluster: u64::MAX, generation: 0 };

    fn key((elapsed_ns, term, counter): (u64, u64, u64)) -> BatchKey {
        BatchKey { elapsed_ns, term, counter }
    }

    fn batches(from: u64, to: u64) -> Batches {
        Batches { series: SERIES, from: key((from, 1, 1)), to: key((to, 1, 1)), first_time_ms: from }
    }

    #[test]
    fn a_chain_passes_overlaps_and_ends_at_a_gap() {
        let objects = [(0, 2), (1, 3), (4, 5), (2, 6), (7, 8)].map(|(from, to)| batches(from, to));
        assert_eq!(chain(key((2, 1, 1)), &objects), [batches(1, 3), batches(2, 6)]);
    }

    #[test]
    fn foreign_names_have_no_position() {
        let name = batches(0, 1).name();
        assert_eq!(position_of(&format!("{name}.17-3.tmp")), position_of(&name));
        assert!(position_of(&name).is_some());
        assert_eq!(["parts/1.jpg", "batches/2026-12-28.csv", "parts/"].map(position_of), [None; 3]);
    }

    proptest::proptest! {
        #[test]
        fn names_sort_as_their_positions_do(one: (u64, u64, u64), other: (u64, u64, u64), number: u64) {
            let object = |to| Batches { series: SERIES, from: key(other), to: key(to), first_time_ms: number };
            assert_eq!(object(one).name().cmp(&object(other).name()), one.cmp(&other));
            assert_eq!(object(one).name() < SERIES.after(BATCHES, key(other)), one <= other);
            assert_eq!(Batches::parse(&object(one).name()), Some(object(one)));
            let place = HistoryPoint { key: key(one), index: Index(number), time_ms: other.0 };
            let base = Base { series: SERIES, place, purged_before: other.1, parts: other.2 };
            assert_eq!(Base::parse(&base.name()), Some(base));
            assert_eq!(position_of(&base.part(number)), Some((SERIES, key(one))));
        }
    }
}
