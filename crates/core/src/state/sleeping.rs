//! The rooms that sleep at one index: the cold store as of its last flush, and the changes since then.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::base::bugs::{self, Bug};
use crate::base::ids::Index;
use crate::base::room::RoomName;
use crate::base::transition::{Clock, Due, Transition};
use crate::state::damage::{self, Gap, Patch, Patched};
use crate::state::rows::{ColdRows, RoomError, RowChange, RowRuns, Stream, Totals, after, entries, entry_bytes};

/// An export reads this many rooms at a time, or this many bytes.
const EXPORT_CHUNK: (usize, usize) = (256, 1 << 20);

/// The sleeping rooms. Cloning takes constant time, and a clone never changes.
#[derive(Clone, Default)]
pub struct Sleeping {
    /// The rows at the index `since`. `None` if that is 0, or if they are not available.
    flushed: Option<Arc<dyn ColdRows>>,
    since: Index,
    changes: OrdMap<RoomName, RowChange>,
    /// Whether `changes` may lack rooms that have woken. Until the first snapshot, it has every transition of the log.
    may_lack_woken: bool,
    /// The timers of the rows in `changes`.
    timers: OrdSet<(Due, RoomName)>,
    /// The length of the entries for `changes`.
    changed_bytes: u64,
    totals: Totals,
    pub(crate) changed_at: Index,
}

// A panic cannot leave the cold store half changed, because this type only reads it.
impl std::panic::UnwindSafe for Sleeping {}
impl std::panic::RefUnwindSafe for Sleeping {}

impl Sleeping {
    /// Reads the changes after `since` from `length` bytes of `input`. `totals` are those of the result.
    ///
    /// # Errors
    /// Fails if the bytes cannot be read, or are not entries.
    pub fn read(since: Index, totals: Totals, input: &mut dyn Read, length: u64) -> io::Result<Sleeping> {
        let mut sleeping = Sleeping { since, totals, may_lack_woken: true, ..Sleeping::default() };
        for entry in entries(input, length) {
            let (room, change) = entry?;
            sleeping.put(room, change);
        }
        Ok(sleeping)
    }

    /// Returns the number of sleeping rooms.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.totals.count
    }

    /// Returns the sums over all rows.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// Returns the index of the last flush, or 0 if all rows are in memory.
    #[must_use]
    pub fn since(&self) -> Index {
        self.since
    }

    /// Returns the cold store as of the last flush.
    #[must_use]
    pub fn cold_rows(&self) -> Option<Arc<dyn ColdRows>> {
        self.flushed.clone()
    }

    /// Returns the size of the changes that are in memory.
    #[must_use]
    pub fn changed_bytes(&self) -> u64 {
        self.changed_bytes
    }

    /// Returns whether any room may have slept at an index that is not later than this one.
    #[must_use]
    pub fn may_have_slept(&self, at: Index) -> bool {
        self.count() > 0 || at < self.changed_at
    }

    fn put(&mut self, room: RoomName, change: RowChange) {
        let timer = |change: &RowChange| Some((change.row.as_ref()?.alarms.timer?, room.clone()));
        let new_timer = timer(&change);
        self.changed_bytes += entry_bytes(&room, change.row.as_ref());
        if let Some(old) = self.changes.insert(room.clone(), change) {
            self.changed_bytes -= entry_bytes(&room, old.row.as_ref());
            if let Some(timer) = timer(&old) {
                self.timers.remove(&timer);
            }
        }
        self.timers.extend(new_timer);
    }

    /// Applies the action at `index`.
    pub fn apply(&mut self, room: &RoomName, transition: &Transition, index: Index) {
        match transition {
            Transition::Sleep(row) => self.totals.add(room, row),
            Transition::Load { row, .. } | Transition::Put { replaced: Some(row), .. } => {
                self.totals.subtract(room, row)
            }
            Transition::Put { replaced: None, .. } => return,
        }
        let row = if let Transition::Sleep(row) = transition { Some(row.clone()) } else { None };
        self.put(room.clone(), RowChange { index, row });
        self.changed_at = index;
    }

    /// Drops the changes that `flushed` has, which must not be ahead of these rooms. It is ignored if it is older than
    /// the last flush. `None` stands for a node without a cold store, which needs no deletions.
    pub fn rebase(&mut self, flushed: Option<Arc<dyn ColdRows>>) {
        let since = flushed.as_ref().map_or(Index(0), |rows| rows.index());
        if since < self.since {
            return;
        }
        let is_needed = |change: &RowChange| change.index > since && (flushed.is_some() || change.row.is_some());
        let mut next = Sleeping { since, totals: self.totals, changed_at: self.changed_at, ..Sleeping::default() };
        for (room, change) in self.changes.iter().filter(|(_, change)| is_needed(change)) {
            next.put(room.clone(), change.clone());
        }
        *self = Sleeping { flushed, may_lack_woken: true, ..next };
    }

    /// Returns these rooms as of the last flush, for a planted bug.
    pub(crate) fn without_changes(&self) -> Sleeping {
        Sleeping { changes: OrdMap::new(), ..self.clone() }
    }

    fn flushed(&self) -> Result<Option<&dyn ColdRows>, RoomError> {
        match &self.flushed {
            _ if self.count() == 0 => Ok(None),
            None if self.since > Index(0) => Err(RoomError(format!(
                "the rooms that slept at index {} are not available: the file `rooms` is missing or damaged",
                self.since
            ))),
            flushed => Ok(flushed.as_deref()),
        }
    }

    /// Returns whether [`get`](Self::get) would read the cold store.
    #[must_use]
    pub fn is_on_disk(&self, room: &str) -> bool {
        self.count() > 0 && self.flushed.is_some() && !self.changes.contains_key(room)
    }

    /// Returns a room's row, if it sleeps. May block.
    ///
    /// # Errors
    /// Fails if the cold store cannot be read.
    pub fn get(&self, room: &str) -> Result<Option<RowChange>, RoomError> {
        match self.changes.get(room) {
            Some(change) => Ok(change.row.is_some().then(|| change.clone())),
            None => self.flushed()?.map_or(Ok(None), |rows| rows.get(room)),
        }
    }

    /// Returns the first rows from the name `from` on: at most `rooms_max`, and none after `bytes_max` is exceeded. May block.
    ///
    /// # Errors
    /// Fails if the cold store cannot be read.
    pub fn rows_from(
        &self,
        from: &str,
        (rooms_max, bytes_max): (usize, usize),
    ) -> Result<Vec<(RoomName, RowChange)>, RoomError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut add = |room: RoomName, change: RowChange| {
            if let Some(row) = change.row.as_ref().filter(|_| rows.len() < rooms_max && bytes <= bytes_max) {
                bytes += row.bytes.len();
                rows.push((room, change));
            }
            rows.len() < rooms_max && bytes <= bytes_max
        };
        let mut changes = self.changes.range::<_, str>((Included(from), Unbounded)).peekable();
        if let Some(flushed) = self.flushed()? {
            flushed.rows_from(from, &mut |room, stored| {
                while let Some((name, change)) = changes.next_if(|(name, _)| **name <= room) {
                    let has_space = add(name.clone(), change.clone());
                    if !has_space || *name == room {
                        return has_space;
                    }
                }
                add(room, stored)
            })?;
        }
        changes.all(|(name, change)| add(name.clone(), change.clone()));
        Ok(rows)
    }

    /// Returns all rows in order, a few at a time. Each step may block. It ends after an error.
    pub fn chunks(&self, size: (usize, usize)) -> impl Iterator<Item = Result<Vec<(RoomName, RowChange)>, RoomError>> {
        let mut from = Some(String::new());
        std::iter::from_fn(move || {
            let rows = self.rows_from(&from.take()?, size);
            from = rows.as_ref().ok().and_then(|rows| rows.last()).map(|(room, _)| after(room));
            Some(rows).filter(|rows| !rows.as_ref().is_ok_and(Vec::is_empty))
        })
    }

    /// Reads the whole cold store, and returns the parts that cannot be read. Blocks.
    #[must_use]
    pub fn gaps(&self) -> Patch {
        let gaps =
            self.flushed().map_or_else(|_| vec![Gap::default()], |rows| rows.map(damage::gaps).unwrap_or_default());
        Patch { gaps, ..Patch::default() }
    }

    /// Returns these rooms with a patch in place of the gaps, for [`export`](Self::export). The totals are those of the rows
    /// that the result has, so they show whether any is missing. Blocks.
    ///
    /// # Errors
    /// Fails if a row outside the gaps cannot be read.
    pub fn patched(&self, patch: Patch) -> Result<Sleeping, RoomError> {
        let flushed: Arc<dyn ColdRows> = Arc::new(Patched { rows: self.flushed.clone(), index: self.since, patch });
        let patched = Sleeping { flushed: Some(flushed), ..self.clone() };
        let mut totals = Totals::default();
        for chunk in patched.chunks(EXPORT_CHUNK) {
            for (room, stored) in chunk?.iter() {
                if let Some(row) = &stored.row {
                    totals.add(room, row);
                }
            }
        }
        Ok(Sleeping { totals, ..patched })
    }

    /// Reads all rows and timers. If the cold store is damaged, returns the rooms that can be read, with a description of the others if
    /// there are any. Blocks.
    ///
    /// # Errors
    /// Fails if the damage changes meanwhile.
    pub fn salvaged(&self) -> Result<Option<(Sleeping, Option<String>)>, RoomError> {
        let patch = self.gaps();
        // The index of timers follows from the rows, so a copy of the rows repairs it.
        if patch.gaps.is_empty() && self.has_readable_timers() {
            return Ok(None);
        }
        let rest = self.patched(patch.clone())?;
        let lost = (rest.totals != self.totals).then(|| patch.describe(self.count().saturating_sub(rest.count())));
        Ok(Some((rest, lost)))
    }

    /// Reads the cold store's whole index of timers. Blocks.
    fn has_readable_timers(&self) -> bool {
        let Ok(Some(flushed)) = self.flushed() else { return true };
        [Clock::Elapsed, Clock::Wall]
            .into_iter()
            .all(|clock| flushed.timers_from((Due { clock, at_ms: 0 }, ""), &mut |due, _| due.clock == clock).is_ok())
    }

    /// Returns the first `most` timers on the clock of `from`, from that time on. May block.
    ///
    /// # Errors
    /// Fails if the cold store cannot be read.
    pub fn timers_from(&self, from: (Due, &str), most: usize) -> Result<Vec<(Due, RoomName)>, RoomError> {
        let mut timers = Vec::new();
        if let Some(flushed) = self.flushed()? {
            flushed.timers_from(from, &mut |due, room| {
                let has_clock = due.clock == from.0.clock;
                timers.extend((has_clock && !self.changes.contains_key(&room)).then_some((due, room)));
                has_clock && timers.len() < most
            })?;
        }
        let changed = self.timers.range((from.0, RoomName::first())..).filter(|(due, room)| (*due, &**room) >= from);
        timers.extend(changed.take_while(|(due, _)| due.clock == from.0.clock).take(most).cloned());
        timers.sort_unstable();
        timers.truncate(most);
        Ok(timers)
    }

    /// Returns at least the rooms that have slept or woken after `since`, or `None` if they are no longer known. May block.
    ///
    /// # Errors
    /// Fails if the cold store cannot be read.
    pub fn changed_since(&self, since: Index) -> Result<Option<Vec<RoomName>>, RoomError> {
        if self.changed_at <= since {
            return Ok(Some(Vec::new()));
        }
        let earlier = match &self.flushed {
            None if self.may_lack_woken => None,
            None => Some(Vec::new()),
            Some(_) if since >= self.since => Some(Vec::new()),
            Some(flushed) => flushed.changed_since(since)?,
        };
        let recent = self.changes.iter().filter(|(_, change)| change.index > since).map(|(room, _)| room.clone());
        Ok(earlier.map(|earlier| earlier.into_iter().chain(recent).collect()))
    }

    /// Returns the entries that turn the rows of any index from `since` on into these, and the index that they start from. That
    /// is 0 if they are all rows, because the changes are no longer known. All rows come in the order of the file, so pass
    /// them through [`InNameOrder`](super::row_runs::InNameOrder) to fill a new file. May block.
    ///
    /// # Errors
    /// Fails if the cold store cannot be read.
    pub fn export(&self, since: Index) -> Result<(Index, Stream), RoomError> {
        let earlier = match &self.flushed {
            _ if since == Index(0) => None,
            _ if since >= self.since => Some(Vec::new()),
            Some(flushed) => flushed.changed_since(since)?,
            None => None,
        };
        let export = |left| Box::new(Export { sleeping: self.clone(), left, buffer: io::Cursor::default() });
        let Some(earlier) = earlier else {
            self.flushed()?;
            return Ok((Index(0), Stream { length: self.totals.bytes, reader: export(Unexported::All) }));
        };
        let mut names = BTreeSet::from_iter(self.changes.keys().cloned());
        let mut length = self.changed_bytes;
        for room in earlier {
            let row = if names.contains(&room) { continue } else { self.get(&room)?.and_then(|change| change.row) };
            if row.is_some() || !bugs::is(Bug::TransferWithoutDeletions) {
                length += entry_bytes(&room, row.as_ref());
                names.insert(room);
            }
        }
        Ok((since.min(self.since), Stream { length, reader: export(Unexported::Named(names)) }))
    }
}

/// The entries that an export has yet to write.
enum Unexported {
    /// The changes of these rooms.
    Named(BTreeSet<RoomName>),
    /// All rows. Nothing has been read, because the caller of [`Sleeping::export`] may not want to wait for that.
    All,
    /// The rest of the cold store, and then the rows that are in memory.
    Runs(RowRuns),
    /// The rows from this name on.
    From(String),
    Nothing,
}

struct Export {
    sleeping: Sleeping,
    left: Unexported,
    buffer: io::Cursor<Vec<u8>>,
}

impl Export {
    /// Puts the next entries into the buffer. A step may have none, although more follow.
    fn fill(&mut self) -> Result<(), RoomError> {
        let Export { sleeping, left, buffer } = self;
        buffer.set_position(0);
        let bytes = buffer.get_mut();
        bytes.clear();
        // After an error, the export ends short of its length.
        *left = match std::mem::replace(left, Unexported::Nothing) {
            Unexported::Named(mut names) => {
                while bytes.len() < EXPORT_CHUNK.1
                    && let Some(room) = names.pop_first()
                {
                    let change = match sleeping.changes.get(&room) {
                        Some(change) => change.clone(),
                        None => sleeping.get(&room)?.unwrap_or(RowChange { index: sleeping.since, row: None }),
                    };
                    change.write_entry(&room, bytes);
                }
                if names.is_empty() { Unexported::Nothing } else { Unexported::Named(names) }
            }
            Unexported::All => {
                let runs = sleeping.flushed()?.map_or(Ok(None), ColdRows::runs)?;
                runs.map_or(Unexported::From(String::new()), Unexported::Runs)
            }
            Unexported::Runs(mut runs) => match runs.next().transpose()? {
                Some(run) => {
                    for (room, stored) in run.iter().filter(|(room, _)| !sleeping.changes.contains_key(room)) {
                        stored.write_entry(room, bytes);
                    }
                    Unexported::Runs(runs)
                }
                None => {
                    sleeping.flushed = None;
                    sleeping.since = Index(0);
                    Unexported::From(String::new())
                }
            },
            Unexported::From(from) => {
                let rows = sleeping.rows_from(&from, EXPORT_CHUNK)?;
                for (room, change) in &rows {
                    change.write_entry(room, bytes);
                }
                rows.last().map_or(Unexported::Nothing, |(room, _)| Unexported::From(after(room)))
            }
            Unexported::Nothing => Unexported::Nothing,
        };
        Ok(())
    }
}

impl Read for Export {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.buffer.position() == self.buffer.get_ref().len() as u64 && !matches!(self.left, Unexported::Nothing)
        {
            self.fill().map_err(io::Error::other)?;
        }
        self.buffer.read(into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::transition::{Alarms, Row};

    #[test]
    fn the_changed_rooms_are_known_until_the_first_snapshot() {
        let room = |name: &str| RoomName::new(name).unwrap();
        let row = Row { bytes: Arc::from(b"{}".as_slice()), alarms: Alarms::default() };
        let mut sleeping = Sleeping::default();
        for (index, name) in [(1, "asleep"), (2, "woken"), (3, "late")] {
            sleeping.apply(&room(name), &Transition::Sleep(row.clone()), Index(index));
        }
        sleeping.apply(&room("woken"), &Transition::Load { row, converted: None }, Index(4));
        assert_eq!(sleeping.changed_since(Index(2)).unwrap(), Some(vec![room("late"), room("woken")]));

        // Neither a snapshot nor a node without a cold store keeps the room that has woken.
        let (since, mut rows) = sleeping.export(Index(0)).unwrap();
        let mut restored = Sleeping::read(since, sleeping.totals(), &mut rows.reader, rows.length).unwrap();
        restored.changed_at = sleeping.changed_at;
        assert_eq!(restored.changed_since(Index(2)).unwrap(), None);
        sleeping.rebase(None);
        assert_eq!(sleeping.changed_since(Index(2)).unwrap(), None);
    }
}
