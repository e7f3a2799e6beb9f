//! Finds the parts of a cold store that cannot be read, and reads around them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::base::ids::Index;
use crate::base::room::RoomName;
use crate::base::transition::Due;
use crate::state::rows::{ColdRows, RoomError, RowChange, after};

/// A failed read is tried this often, because another thread's failure can fail it, too.
const TRIES: usize = 3;

/// The number of gaps that a message names.
const NAMED_MAX: usize = 5;

/// A callback for each row of a scan.
type RowVisitor<'a> = &'a mut dyn FnMut(RoomName, RowChange) -> bool;

/// A range of names whose rows cannot be read. The names themselves are lost with the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gap {
    /// The last readable room before the gap, if there is one.
    pub after: Option<RoomName>,
    /// The first readable room after it.
    pub before: Option<RoomName>,
}

impl Gap {
    /// Returns the lowest text in the gap.
    #[must_use]
    pub fn start(&self) -> String {
        self.after.as_ref().map(|room| after(room)).unwrap_or_default()
    }

    /// Returns whether the gap ends before `room`.
    #[must_use]
    pub fn precedes(&self, room: &str) -> bool {
        self.before.as_ref().is_some_and(|before| **before <= *room)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.after, &self.before) {
            (Some(after), Some(before)) => write!(f, "between {after:?} and {before:?}"),
            (Some(after), None) => write!(f, "after {after:?}"),
            (None, Some(before)) => write!(f, "before {before:?}"),
            (None, None) => f.write_str("anywhere"),
        }
    }
}

/// The gaps of a cold store, and the rows that other nodes have supplied for them.
#[derive(Clone, Debug, Default)]
pub struct Patch {
    /// The gaps, in order.
    pub gaps: Vec<Gap>,
    /// The rows. Each lies in a gap.
    pub rows: BTreeMap<RoomName, RowChange>,
}

impl Patch {
    /// Describes the `count` rooms that are missing without further rows.
    #[must_use]
    pub fn describe(&self, count: u64) -> String {
        let named = Vec::from_iter(self.gaps.iter().take(NAMED_MAX).map(Gap::to_string)).join(", or ");
        let more = self.gaps.len().saturating_sub(NAMED_MAX);
        let more = if more > 0 { format!(", or in {more} further ranges") } else { String::new() };
        format!(
            "{count} sleeping rooms cannot be read, because the file `rooms` is damaged. Their names sort {named}{more}"
        )
    }
}

/// Visits the rows from `from` on, and continues after a failure for as long as that makes progress. `from` follows the
/// rows that were visited.
fn visit_from(rows: &dyn ColdRows, from: &mut String, visit: RowVisitor<'_>) -> Result<(), RoomError> {
    let mut failures = 0;
    loop {
        let start = from.clone();
        let read = rows.rows_from(&start, &mut |room, row| {
            *from = after(&room);
            visit(room, row)
        });
        failures = if *from == start { failures + 1 } else { 1 };
        if read.is_ok() || failures >= TRIES {
            return read;
        }
    }
}

/// Reads all rows, and returns the gaps between those that can be read.
pub(crate) fn gaps(rows: &dyn ColdRows) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut from = String::new();
    let mut last = None;
    while visit_from(rows, &mut from, &mut |room, _| {
        last = Some(room);
        true
    })
    .is_err()
    {
        let before = end_of_gap(rows, &from);
        gaps.push(Gap { after: last.clone(), before: before.clone() });
        let Some(before) = before else { break };
        from = after(&before);
        last = Some(before);
    }
    gaps
}

/// Returns texts that differ from `name` at one character, at growing distances. `step` returns the other characters.
fn probes<I: Iterator<Item = u32>>(name: &str, step: impl Fn(u32) -> I + Copy) -> impl Iterator<Item = String> {
    name.char_indices().rev().flat_map(move |(at, character)| {
        step(character.into()).filter_map(char::from_u32).map(move |other| format!("{}{other}", &name[..at]))
    })
}

/// Returns the first readable room after the unreadable place `from`. It probes ever more distant names, and reads
/// backwards from the first that succeeds.
fn end_of_gap(rows: &dyn ColdRows, from: &str) -> Option<RoomName> {
    let first_from = |probe: String| {
        let mut first = None;
        let read = rows.rows_from(&probe, &mut |room, _| first.replace(room).is_some());
        read.ok().map(|()| first)
    };
    let later = |code| (0..8).map(move |step| code + (1 << step)).chain([u32::from(char::MAX)]);
    let earlier = |code: u32| (0..8).filter_map(move |step| code.checked_sub(1 << step));
    let mut first = probes(if from.is_empty() { "\0" } else { from }, later).find_map(first_from)?;
    loop {
        let mut failures = 0;
        while failures < TRIES {
            let end = first.clone();
            // This read ends with an error at the gap.
            let _ = rows.rows_before(end.as_deref(), &mut |room, _| {
                let is_after_gap = *room >= *from;
                first = if is_after_gap { Some(room) } else { first.take() };
                is_after_gap
            });
            failures = if first == end { failures + 1 } else { 1 };
        }
        // The probe may have passed readable rows and a second gap.
        let end = first.take()?;
        let inside = probes(&end, earlier).filter(|probe| **probe > *from);
        first = inside.filter_map(first_from).flatten().find(|room| *room < end);
        if first.is_none() {
            return Some(end);
        }
    }
}

/// A cold store whose gaps are replaced by a patch. It can only be read in order.
pub(crate) struct Patched {
    pub(crate) rows: Option<Arc<dyn ColdRows>>,
    pub(crate) index: Index,
    pub(crate) patch: Patch,
}

fn only_in_order<T>() -> Result<T, RoomError> {
    Err(RoomError("a damaged file can only be copied".into()))
}

impl ColdRows for Patched {
    fn index(&self) -> Index {
        self.index
    }

    fn get(&self, _: &str) -> Result<Option<RowChange>, RoomError> {
        only_in_order()
    }

    fn rows_from(&self, from: &str, visit: RowVisitor<'_>) -> Result<(), RoomError> {
        let mut from = from.to_owned();
        let mut is_wanted = true;
        for gap in &self.patch.gaps {
            if gap.precedes(&from) {
                continue;
            }
            if let Some((rows, last)) =
                self.rows.as_deref().zip(gap.after.as_ref()).filter(|(_, last)| *from <= ***last)
            {
                // Stop at the last row, because looking for the next one would read the damaged page.
                visit_from(rows, &mut from, &mut |room, row| {
                    let order = room.cmp(last);
                    is_wanted = order.is_gt() || visit(room, row);
                    is_wanted && order.is_lt()
                })?;
            }
            let start = from.max(gap.start());
            let end = gap.before.as_deref().map_or(Unbounded, Excluded);
            let start = gap.before.as_deref().map_or(&*start, |before| before.min(&start));
            let mut supplied = self.patch.rows.range::<str, _>((Included(start), end));
            is_wanted = is_wanted && supplied.all(|(room, row)| visit(room.clone(), row.clone()));
            let Some(before) = gap.before.as_ref().filter(|_| is_wanted) else { return Ok(()) };
            from = before.to_string();
        }
        self.rows.as_deref().map_or(Ok(()), |rows| visit_from(rows, &mut from, visit))
    }

    fn rows_before(&self, _: Option<&str>, _: RowVisitor<'_>) -> Result<(), RoomError> {
        only_in_order()
    }

    fn timers_from(&self, _: (Due, &str), _: &mut dyn FnMut(Due, RoomName) -> bool) -> Result<(), RoomError> {
        only_in_order()
    }

    fn changed_since(&self, _: Index) -> Result<Option<Vec<RoomName>>, RoomError> {
        Ok(None)
    }
}
