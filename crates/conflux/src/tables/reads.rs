//! The *reads* of a select's run, and the *hits* by which a changed row finds them.
//!
//! A read names the rows of one table that have certain values in certain columns, and the columns that the run has used in
//! those rows. A change of a row hits the read if the old or the new row has those values, and a used column differs.
//! If the read has a [bound](super::bounds), that row must also be within it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};

use conflux_core::bugs::{self, Bug};

use crate::tables::bounds::{ScanOrder, ScanPosition};
use crate::tables::cell::Cell;

/// The number of bits in a [`ReadKey`] for the position of its table.
pub(super) const TABLE_BITS: u32 = 6;

/// A run keeps at most this many reads in one table. More are widened to their rooms, or else to the table.
const READS_MAX: usize = 256;

/// A pass keeps at most this many hits. Each further row hits all reads in its table.
const HITS_MAX: usize = 8192;

/// The ordered scans of a run are short if they take at most this many steps. A witness for each run then costs little.
const SHORT_SCAN_MAX: usize = 1024;

/// A set of a table's columns. The lowest bit is `room`, and the keys and the fields follow.
pub(crate) type ColumnSet = u128;

/// The position of the column `room`. Each read uses it, so that a new or removed row hits even a `count(*)`.
pub(super) const ROOM_COLUMN: usize = 0;

/// The condition that the column at a position has a value.
pub(super) type Equality<'a> = (usize, Cell<'a>);

/// Identifies a table, equalities on its columns, and the order of a bound. A collision only makes a select run without need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadKey(u64);

impl ReadKey {
    /// The highest bits are the position of the table. The others are a hash, which is 0 only without equalities and order,
    /// and odd only with equalities.
    const HASH_BITS: u32 = u64::BITS - TABLE_BITS;
    const HASH_MAX: u64 = (1 << Self::HASH_BITS) - 1;

    /// The equalities must be sorted by their columns.
    fn new<'a>(table: usize, equalities: impl IntoIterator<Item = Equality<'a>>) -> ReadKey {
        let mut hasher = DefaultHasher::new();
        let mut is_whole_table = true;
        for (column, cell) in equalities {
            is_whole_table = false;
            match cell {
                Cell::Null => (column, 0_u8).hash(&mut hasher),
                // Adding zero turns -0 into 0.
                Cell::Number(number) => (column, 1_u8, (number + 0.0).to_bits()).hash(&mut hasher),
                Cell::Bytes(bytes) => (column, 2_u8, bytes).hash(&mut hasher),
            }
        }
        let hash = if is_whole_table { 0 } else { hasher.finish() & Self::HASH_MAX | 1 };
        ReadKey((table as u64) << Self::HASH_BITS | hash)
    }

    /// Returns the key of the reads that have the same equalities, and a bound in `order`.
    fn in_order(self, order: ScanOrder) -> ReadKey {
        let mut hasher = DefaultHasher::new();
        (self.0, order).hash(&mut hasher);
        let even_hash = hasher.finish() & (Self::HASH_MAX - 1) | 2;
        ReadKey(self.0 & !Self::HASH_MAX | even_hash | u64::from(self.has_equalities()))
    }

    fn all_of(table: usize) -> RangeInclusive<ReadKey> {
        let first = ReadKey::new(table, []);
        first..=ReadKey(first.0 | Self::HASH_MAX)
    }

    pub(super) fn has_equalities(self) -> bool {
        self.0 & 1 == 1
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) key: ReadKey,
    pub(crate) columns: ColumnSet,
    /// The position of the last visited row in the order that `key` includes, or else [`ScanPosition::END`].
    pub(crate) bound: ScanPosition,
}

/// A change that concerns the reads which have one of `keys`, use one of `columns`, and have got as far as `nearest`.
#[derive(Clone, Debug)]
pub(crate) struct Hit {
    pub(crate) keys: RangeInclusive<ReadKey>,
    pub(crate) columns: ColumnSet,
    /// The lowest position of the old and the new rows in the order that the keys include, or else [`ScanPosition::START`].
    pub(crate) nearest: ScanPosition,
}

impl Hit {
    /// Returns whether the changed row has values that the readers have looked up, so that their results probably
    /// change. A bound alone is not enough, because a scan may have rejected most of the rows within it.
    pub(crate) fn is_exact(&self) -> bool {
        self.keys.start().has_equalities()
    }

    pub(super) fn concerns(&self, read: &Read) -> bool {
        self.keys.contains(&read.key) && self.columns & read.columns != 0 && self.nearest <= read.bound
    }
}

/// The parts of a read that the writer needs to compute the read's key for a changed row.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadShape {
    /// The columns of the equalities.
    equal: ColumnSet,
    /// The order of the bound.
    order: Option<ScanOrder>,
}

/// For each table, the shapes that any read has had. The statements of the selects limit their number.
#[derive(Default)]
pub(super) struct ReadShapes(Mutex<BTreeSet<(usize, ReadShape)>>);

impl ReadShapes {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<(usize, ReadShape)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn of_table(&self, table: usize) -> Vec<ReadShape> {
        let first = ReadShape::default();
        self.lock().range((table, first)..(table + 1, first)).map(|(_, shape)| *shape).collect()
    }
}

/// The lookups of one run that have the same equalities.
struct EqualLookups {
    shape: ReadShape,
    columns: ColumnSet,
    /// The furthest position that any of them has reached. It is the end unless all have the order of `shape`.
    reached: ScanPosition,
}

impl EqualLookups {
    /// Stands for lookups that have no bound, and equalities on the columns `equal`.
    fn unbounded(equal: ColumnSet, columns: ColumnSet) -> EqualLookups {
        EqualLookups { shape: ReadShape { equal, order: None }, columns, reached: ScanPosition::END }
    }

    fn has_bound(&self) -> bool {
        self.reached != ScanPosition::END
    }

    /// `key` identifies the equalities.
    fn into_read(self, key: ReadKey) -> (ReadShape, Read) {
        let EqualLookups { shape, columns, reached } = self;
        match shape.order {
            Some(order) if reached != ScanPosition::END => {
                let bound = if bugs::is(Bug::BoundMissesTies) { reached.previous() } else { reached };
                (shape, Read { key: key.in_order(order), columns, bound })
            }
            _ => (ReadShape { order: None, ..shape }, Read { key, columns, bound: ScanPosition::END }),
        }
    }
}

/// Identifies a lookup among the [`Lookups`] of its run.
#[derive(Clone, Copy)]
pub(super) struct LookupId {
    table: usize,
    key: ReadKey,
}

/// The lookups of one run in one table.
#[derive(Default)]
struct TableLookups {
    /// The lookups by the key of their equalities. No key is added once there are more than [`READS_MAX`].
    by_key: BTreeMap<ReadKey, EqualLookups>,
    /// The columns that any lookup has used.
    columns: ColumnSet,
    /// A key for each room that the lookups have named, unless `spans_rooms` is set.
    rooms: BTreeSet<ReadKey>,
    /// Whether a lookup has named no room, or the rooms are too many.
    spans_rooms: bool,
}

/// Collects the lookups of one run, in bounded memory.
#[derive(Default)]
pub(super) struct Lookups {
    by_table: BTreeMap<usize, TableLookups>,
    /// The number of steps that all ordered scans have taken.
    ordered_steps: usize,
}

impl Lookups {
    /// Adds a lookup. The equalities must be sorted by their columns, which must differ. With an `order`, the caller must
    /// report each step of the scan to [`reach`](Self::reach).
    pub(super) fn add(
        &mut self,
        table: usize,
        equalities: &[Equality<'_>],
        columns: ColumnSet,
        order: Option<ScanOrder>,
    ) -> LookupId {
        debug_assert!(
            equalities.is_sorted_by(|one, next| one.0 < next.0),
            "the writer hashes the columns in this order"
        );
        let columns = columns | 1 << ROOM_COLUMN;
        let key = ReadKey::new(table, equalities.iter().copied());
        let lookups = self.by_table.entry(table).or_default();
        lookups.columns |= columns;
        if lookups.by_key.len() <= READS_MAX {
            let equal = equalities.iter().fold(0, |equal, (column, _)| equal | 1 << column);
            let first = EqualLookups { shape: ReadShape { equal, order }, columns, reached: ScanPosition::START };
            let known = lookups.by_key.entry(key).or_insert(first);
            known.columns |= columns;
            if order.is_none() || order != known.shape.order {
                known.reached = ScanPosition::END;
            }
        }
        match equalities.first() {
            _ if lookups.spans_rooms => {}
            Some(room @ (ROOM_COLUMN, _)) => {
                lookups.rooms.insert(ReadKey::new(table, [*room]));
                lookups.spans_rooms = lookups.rooms.len() > READS_MAX;
            }
            _ => lookups.spans_rooms = true,
        }
        LookupId { table, key }
    }

    /// Records that the ordered scan of a lookup has stepped to a position.
    pub(super) fn reach(&mut self, LookupId { table, key }: LookupId, position: ScanPosition) {
        self.ordered_steps += 1;
        if let Some(known) = self.by_table.get_mut(&table).and_then(|lookups| lookups.by_key.get_mut(&key)) {
            known.reached = known.reached.max(position);
        }
    }

    pub(super) fn has_bound(&self) -> bool {
        self.by_table.values().flat_map(|lookups| lookups.by_key.values()).any(EqualLookups::has_bound)
    }

    /// Returns whether the run has ordered scans, and they are short.
    pub(super) fn has_short_scan(&self) -> bool {
        (1..=SHORT_SCAN_MAX).contains(&self.ordered_steps)
    }

    /// Adds a lookup of all rows in a room, or in the whole table.
    pub(super) fn add_rows_of(&mut self, table: usize, room: Option<&str>, columns: ColumnSet) {
        let equality = room.map(|room| (ROOM_COLUMN, Cell::Bytes(room.as_bytes())));
        self.add(table, equality.as_slice(), columns, None);
    }

    /// Returns whether each lookup of `other` is also one of these.
    pub(super) fn include(&self, other: &Lookups) -> bool {
        other.by_table.iter().all(|(table, theirs)| {
            self.by_table.get(table).is_some_and(|ours| theirs.by_key.keys().all(|key| ours.by_key.contains_key(key)))
        })
    }

    /// Returns the reads, and makes the writer look for them from its next pass on.
    pub(super) fn into_reads(self, shapes: &ReadShapes) -> Box<[Read]> {
        let mut shapes = shapes.lock();
        let mut reads = Vec::new();
        for (table, TableLookups { by_key, columns, rooms, spans_rooms }) in self.by_table {
            let mut keep = |key: ReadKey, lookups: EqualLookups| {
                let (shape, read) = lookups.into_read(key);
                shapes.insert((table, shape));
                reads.push(read);
            };
            if by_key.len() <= READS_MAX || bugs::is(Bug::LongReadListIsCut) {
                by_key.into_iter().for_each(|(key, lookups)| keep(key, lookups));
            } else if spans_rooms {
                keep(ReadKey::new(table, []), EqualLookups::unbounded(0, columns));
            } else {
                rooms.into_iter().for_each(|key| keep(key, EqualLookups::unbounded(1 << ROOM_COLUMN, columns)));
            }
        }
        reads.into()
    }
}

/// The changes of rows in one pass.
#[derive(Default)]
pub(super) struct WrittenRows {
    pub(super) has_any: bool,
    /// The changed columns of the rows with each key, and the lowest position of those rows.
    by_key: BTreeMap<ReadKey, (ColumnSet, ScanPosition)>,
    /// The tables with rows that `by_key` has no space for.
    flooded: BTreeSet<usize>,
}

impl WrittenRows {
    /// Records that the `changed` columns of a row have had, or now have, the values in `row`. `shapes` are those of its table.
    pub(super) fn note(&mut self, table: usize, shapes: &[ReadShape], row: &[Cell<'_>], changed: ColumnSet) {
        if self.by_key.len() >= HITS_MAX {
            self.flooded.insert(table);
            return;
        }
        for shape in shapes {
            let equalities = row.iter().copied().enumerate().filter(|(column, _)| shape.equal >> column & 1 == 1);
            let key = ReadKey::new(table, equalities);
            let (key, position) = match shape.order {
                Some(order) => (key.in_order(order), order.hit_at(row[order.column])),
                None => (key, ScanPosition::START),
            };
            let (columns, nearest) = self.by_key.entry(key).or_insert((changed, position));
            *columns |= changed;
            *nearest = position.min(*nearest);
        }
    }

    pub(super) fn into_hits(self) -> Vec<Hit> {
        let of_rows =
            self.by_key.into_iter().map(|(key, (columns, nearest))| Hit { keys: key..=key, columns, nearest });
        let of_tables = self.flooded.into_iter().map(|nth| Hit {
            keys: ReadKey::all_of(nth),
            columns: ColumnSet::MAX,
            nearest: ScanPosition::START,
        });
        of_rows.chain(of_tables).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a new row of the table 1, with a room and a number, hits one of `reads`.
    fn is_hit(reads: &[Read], shapes: &ReadShapes, room: &str, number: u32) -> bool {
        let mut written = WrittenRows::default();
        let row = [Cell::Bytes(room.as_bytes()), Cell::Number(number.into())];
        written.note(1, &shapes.of_table(1), &row, ColumnSet::MAX);
        written.into_hits().iter().any(|hit| reads.iter().any(|read| hit.concerns(read)))
    }

    fn look_up(count: u32, room_of: impl Fn(u32) -> String, shapes: &ReadShapes) -> Box<[Read]> {
        let mut lookups = Lookups::default();
        for number in 0..count {
            let room = room_of(number);
            lookups.add(1, &[(ROOM_COLUMN, Cell::Bytes(room.as_bytes())), (1, Cell::Number(number.into()))], 0, None);
        }
        lookups.into_reads(shapes)
    }

    #[test]
    fn many_reads_widen_to_their_rooms_and_then_to_the_table() {
        let shapes = ReadShapes::default();
        let exact = look_up(256, |_| "a".into(), &shapes);
        assert!(is_hit(&exact, &shapes, "a", 255) && !is_hit(&exact, &shapes, "a", 256));

        let of_rooms = look_up(1000, |number| format!("r{}", number % 2), &shapes);
        assert_eq!(of_rooms.len(), 2);
        assert!(is_hit(&of_rooms, &shapes, "r1", 5000) && !is_hit(&of_rooms, &shapes, "r2", 0));

        let of_table = look_up(1000, |number| format!("r{number}"), &shapes);
        assert_eq!(of_table.len(), 1);
        assert!(is_hit(&of_table, &shapes, "other", 5000));
    }

    const BY_NUMBER: ScanOrder = ScanOrder { column: 1, is_descending: false };

    /// Adds a scan of a room in the table 1, which stops at a number.
    fn scan(lookups: &mut Lookups, room: &str, order: ScanOrder, last: u32) {
        let id = lookups.add(1, &[(ROOM_COLUMN, Cell::Bytes(room.as_bytes()))], 0, Some(order));
        lookups.reach(id, order.reached_at(Cell::Number(last.into())));
    }

    #[test]
    fn widened_reads_have_no_bound() {
        for (rooms, is_widened) in [(256, false), (257, true)] {
            let shapes = ReadShapes::default();
            let mut lookups = Lookups::default();
            (0..rooms).for_each(|room| scan(&mut lookups, &format!("r{room}"), BY_NUMBER, 5));
            let reads = lookups.into_reads(&shapes);
            assert!(is_hit(&reads, &shapes, "r0", 5));
            assert_eq!(is_hit(&reads, &shapes, "r0", 6), is_widened);
        }
    }

    #[test]
    fn the_nearest_row_of_a_pass_decides_its_hit() {
        for numbers in [[9, 5, 7], [5, 7, 9], [9, 7, 5], [9, 6, 7]] {
            let shapes = ReadShapes::default();
            let mut lookups = Lookups::default();
            scan(&mut lookups, "a", BY_NUMBER, 5);
            let reads = lookups.into_reads(&shapes);
            let mut written = WrittenRows::default();
            for number in numbers {
                let row = [Cell::Bytes(b"a"), Cell::Number(f64::from(number))];
                written.note(1, &shapes.of_table(1), &row, ColumnSet::MAX);
            }
            assert_eq!(written.into_hits().iter().any(|hit| hit.concerns(&reads[0])), numbers.contains(&5));
        }
    }

    #[test]
    fn a_hit_within_a_bound_is_exact_only_with_equalities() {
        let room = (ROOM_COLUMN, Cell::Bytes(b"a"));
        for equality in [None, Some(room)] {
            let shapes = ReadShapes::default();
            let mut lookups = Lookups::default();
            let id = lookups.add(1, equality.as_slice(), 0, Some(BY_NUMBER));
            lookups.reach(id, BY_NUMBER.reached_at(Cell::Number(5.0)));
            let reads = lookups.into_reads(&shapes);
            assert!(is_hit(&reads, &shapes, "a", 5) && !is_hit(&reads, &shapes, "a", 6));

            let mut written = WrittenRows::default();
            written.note(1, &shapes.of_table(1), &[room.1, Cell::Number(5.0)], ColumnSet::MAX);
            assert_eq!(written.into_hits()[0].is_exact(), equality.is_some());
        }
    }

    #[test]
    fn a_pass_with_many_rows_hits_all_reads_of_their_table() {
        let shapes = ReadShapes::default();
        let reads = look_up(1, |_| "last".into(), &shapes);
        let mut written = WrittenRows::default();
        for number in 1..=2 * HITS_MAX as u32 {
            written.note(1, &shapes.of_table(1), &[Cell::Null, Cell::Number(number.into())], ColumnSet::MAX);
        }
        let hits = written.into_hits();
        assert_eq!(hits.len(), HITS_MAX + 1);
        assert!(hits.iter().any(|hit| hit.concerns(&reads[0]) && !hit.is_exact()));
    }
}
