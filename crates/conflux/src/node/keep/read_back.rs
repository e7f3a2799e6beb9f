//! Reads what a restore of the latest state would need, to find out whether the bucket still has it.
//!
//! The leader reads each object once soon after its upload. It then keeps reading them again, but slowly, because providers
//! charge for downloads. All functions block.

use std::time::Duration;

use crate::archive::keep::names::{self, BASES, BATCHES, Base, Batches};
use crate::archive::keep::{ContinuousBackup, KeepError, objects};
use crate::disk::history::segment::BatchKey;

/// The time between the starts of two rounds.
pub(super) const ROUND_PERIOD: Duration = Duration::from_secs(30);

/// One step reads at most this many objects.
const STEP_OBJECTS: usize = 16;

/// Each round may spend this much on objects that were read before.
const REREAD_BYTES: usize = 64 << 10;

/// One round in this many lists all objects, which finds a deleted one sooner than reading would.
const ROUNDS_PER_LIST: u64 = 20;

fn missing_batches(after: BatchKey, base: &Base) -> KeepError {
    let name = base.series.after(BATCHES, after).replace('~', "");
    KeepError::Object { name, problem: "is not followed by the next calls, which are missing".into() }
}

/// A place among the objects, in the order in which a restore reads them.
#[derive(Clone, Copy)]
struct ReadBackCursor {
    base: Base,
    /// The number of objects of the base that were read: first its marker, and then its parts.
    read_of_base: u64,
    position: BatchKey,
}

impl ReadBackCursor {
    fn new(base: Base) -> ReadBackCursor {
        ReadBackCursor { base, read_of_base: 0, position: base.place.key }
    }

    fn has_reached(&self, goal: BatchKey) -> bool {
        self.read_of_base > self.base.parts && self.position >= goal
    }

    /// Reads a few objects on the way to `goal`, and stops once they exceed `bytes_max`. Returns their size.
    fn step(&mut self, backup: &ContinuousBackup, goal: BatchKey, bytes_max: usize) -> Result<usize, KeepError> {
        let mut bytes = 0;
        let mut objects_left = STEP_OBJECTS;
        while self.read_of_base <= self.base.parts {
            if bytes >= bytes_max || objects_left == 0 {
                return Ok(bytes);
            }
            let name = self.read_of_base.checked_sub(1).map_or_else(|| self.base.name(), |part| self.base.part(part));
            bytes += read(backup, &name)?;
            self.read_of_base += 1;
            objects_left -= 1;
        }
        if self.position >= goal || bytes >= bytes_max || objects_left == 0 {
            return Ok(bytes);
        }
        for object in self.next_batches(backup, goal, objects_left)? {
            bytes += read(backup, &object.name())?;
            self.position = object.to;
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(bytes)
    }

    /// Lists the objects that continue this place without a gap. There is at least one.
    fn next_batches(&self, backup: &ContinuousBackup, goal: BatchKey, most: usize) -> Result<Vec<Batches>, KeepError> {
        let series = self.base.series;
        let mut position = self.position;
        let mut chain = Vec::new();
        backup.scan(BATCHES, series.after(BATCHES, position), |name| {
            let Some(object) = Batches::parse(name) else { return true };
            if object.series == series && object.continues(position) {
                position = object.to;
                chain.push(object);
            }
            object.series == series && position < goal && chain.len() < most
        })?;
        if chain.is_empty() { Err(missing_batches(position, &self.base)) } else { Ok(chain) }
    }
}

/// Downloads and decrypts an object. Returns its size in the bucket.
fn read(backup: &ContinuousBackup, name: &str) -> Result<usize, KeepError> {
    let object = backup.bucket.get(name)?;
    let bytes = object.as_ref().map_or(0, Vec::len);
    objects::open(&backup.keys, name, object)?;
    Ok(bytes)
}

/// The result of a step that has found no damage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadBackResult {
    /// The round needs further steps.
    More,
    /// Everything up to the goal has been read at least once.
    All,
    /// The bucket has a later base, which another leader or another cluster has written.
    LaterBase,
}

/// The progress in reading one base and the batches after it.
#[derive(Clone, Copy)]
pub(super) struct ReadBack {
    first: ReadBackCursor,
    again: ReadBackCursor,
    /// The size by which `again` has exceeded its allowance.
    reread_debt: usize,
    rounds: u64,
    is_in_round: bool,
}

impl ReadBack {
    pub(super) fn new(base: Base) -> ReadBack {
        ReadBack {
            first: ReadBackCursor::new(base),
            again: ReadBackCursor::new(base),
            reread_debt: 0,
            rounds: 0,
            is_in_round: false,
        }
    }

    pub(super) fn base(&self) -> &Base {
        &self.first.base
    }

    /// Takes the next step of a round. The leader has uploaded the batches up to `goal`.
    pub(super) fn step(
        &mut self,
        backup: &ContinuousBackup,
        goal: BatchKey,
        is_new_round: bool,
    ) -> Result<ReadBackResult, KeepError> {
        if is_new_round || !self.is_in_round {
            if self.has_later_base(backup)? {
                return Ok(ReadBackResult::LaterBase);
            }
            if self.rounds > 0 && !self.is_in_round {
                self.read_again(backup, goal)?;
            }
            self.rounds += 1;
        }
        self.first.step(backup, goal, backup.part_bytes)?;
        self.is_in_round = !self.first.has_reached(goal);
        Ok(if self.is_in_round { ReadBackResult::More } else { ReadBackResult::All })
    }

    /// Fails if the base is gone, and no other has taken its place.
    pub(super) fn has_later_base(&self, backup: &ContinuousBackup) -> Result<bool, KeepError> {
        let base = self.base();
        let names = backup.bucket.list(BASES, &base.before_name())?;
        match names.iter().rev().find_map(|name| Base::parse(name)) {
            Some(last) => Ok(last != *base),
            None => Err(KeepError::Object { name: base.name(), problem: "is missing".into() }),
        }
    }

    fn read_again(&mut self, backup: &ContinuousBackup, goal: BatchKey) -> Result<(), KeepError> {
        if self.rounds.is_multiple_of(ROUNDS_PER_LIST) {
            self.list_all(backup, goal)?;
        }
        if self.reread_debt < REREAD_BYTES {
            // The objects after `first` are about to be read anyway.
            let goal = self.first.position;
            self.reread_debt += self.again.step(backup, goal, REREAD_BYTES)?;
            if self.again.has_reached(goal) {
                self.again = ReadBackCursor::new(*self.base());
            }
        }
        self.reread_debt = self.reread_debt.saturating_sub(REREAD_BYTES);
        Ok(())
    }

    fn list_all(&self, backup: &ContinuousBackup, goal: BatchKey) -> Result<(), KeepError> {
        let base = self.base();
        if !backup.has_parts(base)? {
            return Err(KeepError::Object { name: base.name(), problem: "lacks one of its parts".into() });
        }
        let objects = backup.batches_after(base.series, base.place.key, None)?;
        let end = names::chain(base.place.key, &objects).last().map_or(base.place.key, |last| last.to);
        if end < goal { Err(missing_batches(end, base)) } else { Ok(()) }
    }
}
