//! Seeded crashes, I/O faults and full disks. Acknowledged data must survive, and unwritten data must never appear.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::Random;

use crate::disk::contract::{Plain, random_change};
use crate::disk::tests::{simulated, step_size};
use crate::disk::{Change, Disk, DiskError, EntryId, FileDisk, Journal, Keep, SimulatedFiles, SnapshotHead};

/// What a disk may hold: what it held, and each state since then.
struct Story {
    /// The states after each step, the oldest first.
    states: Vec<Plain>,
    /// The step that was reported last as durable.
    durable: Arc<Mutex<usize>>,
    /// The first error that was reported.
    failed: Arc<Mutex<Option<DiskError>>>,
}

impl Story {
    fn new(found: Plain) -> Story {
        Story { states: vec![found], durable: Arc::default(), failed: Arc::default() }
    }

    fn now(&self) -> &Plain {
        self.states.last().expect("there is a first one")
    }

    fn write(&mut self, journal: &dyn Journal, change: Change) {
        let mut state = self.now().clone();
        state.take(&change);
        self.states.push(state);
        let step = self.states.len() - 1;
        let durable = self.durable.clone();
        let failed = self.failed.clone();
        let lasts = !matches!(change, Change::Committed(_));
        let done = move |result| {
            let mut failed = failed.lock().unwrap();
            match result {
                Ok(()) => {
                    assert_eq!(*failed, None, "step {step} was reported as durable after an error");
                    if lasts {
                        *durable.lock().unwrap() = step;
                    }
                }
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        };
        journal.write(change, Box::new(done));
    }

    /// Keeps a snapshot of everything up to some entry, and purges that.
    fn compact(&mut self, journal: &dyn Journal, last: EntryId, size: usize) -> Result<(), DiskError> {
        let head = SnapshotHead { last: Some(last), meta: Bytes::from_static(b"meta") };
        let content = Bytes::from(vec![last.index as u8; size]);
        let mut draft = journal.draft(head.clone())?;
        draft.write(&content)?;
        let finished = draft.finish()?;
        if self.now().snapshot.as_ref().is_some_and(|(present, _)| present.last > Some(last)) {
            assert!(!finished.keep()?, "an older snapshot took the place of a newer");
            return Ok(());
        }
        // From here on it may be the disk's.
        let mut state = self.now().clone();
        state.snapshot = Some((head, content));
        self.states.push(state);
        let step = self.states.len() - 1;
        match finished.keep() {
            Ok(kept) => assert!(kept, "a newer snapshot was not kept"),
            Err(error) => {
                // What failed without any effect ends nothing.
                if journal.failure().is_none() {
                    self.states.pop();
                }
                return Err(error);
            }
        }
        *self.durable.lock().unwrap() = step;
        self.write(journal, Change::Purge(last));
        Ok(())
    }

    /// Goes on from what was found.
    fn resume_from(&mut self, found: Plain, context: &str) {
        let durable = *self.durable.lock().unwrap();
        assert!(
            self.states[durable..].contains(&found),
            "{context}: found {}, which is none of the states since {}, up to {}",
            brief(&found),
            brief(&self.states[durable]),
            brief(self.now()),
        );
        *self = Story::new(found);
    }
}

fn brief(plain: &Plain) -> String {
    let snapshot = plain.snapshot.as_ref().map(|(head, bytes)| (head.last, bytes.len()));
    let Plain { identity, vote, committed, purged, entries, .. } = plain;
    format!("{identity:?}, {vote:?}, committed {committed:?}, purged {purged:?}, snapshot {snapshot:?}, {entries:?}")
}

fn open(disk: &FileDisk) -> Result<(Plain, Arc<dyn Journal>), DiskError> {
    let (contents, journal) = disk.open("a")?;
    Ok((Plain::of(contents)?, journal))
}

/// One step of what a node does to its disk.
fn step(story: &mut Story, journal: &dyn Journal, random: &mut Random) {
    match random.below(16) {
        0 => {
            let purged = story.now().purged.map_or(0, |purged| purged.index);
            let index = purged.max(random.below(story.now().next() + 3));
            let size = 1 + random.below(150_000) as usize;
            let _ = story.compact(journal, EntryId { term: 9, index }, size);
        }
        1 => drop(journal.erase()),
        2..4 => {
            let _ = journal.write_now(Change::Append(Vec::new()));
        }
        _ => {
            let change = random_change(random, story.now());
            story.write(journal, change);
        }
    }
}

fn any(random: &mut Random) -> Keep {
    [Keep::Everything, Keep::Nothing, Keep::Some][random.below(3) as usize]
}

/// Openings, work, and crashes at any operation, openings included.
#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_any_crash() {
    for seed in 0..400 {
        let mut random = Random::new(seed);
        let files = SimulatedFiles::new(seed);
        let disk = simulated(&files).segment_bytes(300 + random.below(3000));
        let mut story = Story::new(Plain::default());
        for round in 0..12 {
            let context = format!("seed {seed}, round {round}");
            if random.below(3) == 0 {
                // An opening that is cut off must leave what there was.
                files.crash_at(1 + random.below(12), any(&mut random));
            }
            let (found, journal) = match open(&disk) {
                Ok(opened) => opened,
                Err(DiskError::Io { .. }) => continue,
                Err(error) => panic!("{context}: {error}"),
            };
            story.resume_from(found, &context);
            if random.below(2) == 0 {
                files.crash_at(1 + random.below(30), any(&mut random));
            }
            for _ in 0..random.below(30) {
                step(&mut story, &*journal, &mut random);
            }
            if random.below(3) == 0 {
                journal.close();
            }
            files.crash(any(&mut random));
            drop(journal);
        }
        files.heal();
        let (found, _) = open(&disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        story.resume_from(found, &format!("seed {seed}, at the end"));
    }
}

/// Each operation of a story fails once, and power is lost or not. A disk that goes on after an error, as it may when it is full,
/// must be whole at once: `paced` ends the story with the group in which the operation failed.
async fn any_operation_may_fail(kind: ErrorKind, paced: bool) {
    let report = async |files: &SimulatedFiles, fault: Option<u64>| {
        let mut random = Random::new(11);
        let disk = simulated(files).segment_bytes(700);
        let mut story = Story::new(Plain::default());
        if let Some(nth) = fault {
            files.fail(nth, kind);
        }
        for _ in 0..3 {
            let Ok((found, journal)) = open(&disk) else { return story };
            story.resume_from(found, "while nothing has failed");
            for _ in 0..25 {
                step(&mut story, &*journal, &mut random);
                if paced {
                    // Longer than a group takes.
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    if files.failures() > 0 {
                        return story;
                    }
                }
            }
            if story.failed.lock().unwrap().is_some() {
                let refused = journal.write_now(Change::Append(Vec::new()));
                assert_eq!(refused.err(), journal.failure(), "an error is never tried again");
                return story;
            }
        }
        story
    };
    let files = SimulatedFiles::new(0);
    report(&files, None).await;
    let operations = files.operations();
    assert!(operations > 100, "the story has {operations} operations only");
    for nth in (1..=operations).step_by(step_size()) {
        for keep in [Keep::Everything, Keep::Nothing, Keep::Some] {
            let files = SimulatedFiles::new(0);
            let mut story = report(&files, Some(nth)).await;
            files.crash(keep);
            let context = format!("operation {nth} failed, then {keep:?}");
            for again in 0..2 {
                let (found, journal) = open(&simulated(&files)).unwrap_or_else(|error| panic!("{context}: {error}"));
                story.resume_from(found, &format!("{context}, opening {again}"));
                drop(journal);
                // What an opening has found is durable: the node relies on it.
                files.crash(Keep::Nothing);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_any_failed_operation() {
    any_operation_may_fail(ErrorKind::Other, false).await;
}

#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_a_full_disk_at_any_operation() {
    any_operation_may_fail(ErrorKind::StorageFull, true).await;
}

/// What a failed sync has lost, a second one would not find: the first is the end, also where it only prepares the next file.
#[tokio::test(start_paused = true)]
async fn a_sync_on_a_full_disk_is_not_retried() {
    let files = SimulatedFiles::new(0);
    // Each write begins a file, and syncs the one before it.
    let disk = simulated(&files).segment_bytes(1);
    let (_, journal) = disk.open("a").expect("it is new");
    // This one is not synced by itself.
    journal.write_now(Change::Committed(EntryId { term: 1, index: 1 })).expect("nothing fails");
    files.fail(1, ErrorKind::StorageFull);
    let error = journal.write_now(Change::Vote(Bytes::from_static(b"a vote"))).expect_err("the sync failed");
    assert_eq!(journal.failure(), Some(error));
}

/// A disk that is full loses nothing that was acknowledged, says what it is, and goes on once there is space.
#[tokio::test(start_paused = true)]
async fn a_full_disk_is_reported_and_loses_nothing() {
    let mut reported = 0;
    for space in (0..40_000).step_by(113) {
        let mut random = Random::new(space);
        let files = SimulatedFiles::new(space);
        let disk = simulated(&files).segment_bytes(2000);
        let mut story = Story::new(Plain::default());
        files.set_room(space);
        if let Ok((found, journal)) = open(&disk) {
            story.resume_from(found, "at first");
            for _ in 0..200 {
                let change = random_change(&mut random, story.now());
                story.write(&*journal, change);
                let _ = journal.write_now(Change::Append(Vec::new()));
            }
            let failed = story.failed.lock().unwrap().clone();
            if let Some(failed) = failed {
                let text = failed.to_string();
                assert!(text.contains("make room, and open the node again"), "{text}");
                reported += 1;
            }
        }
        files.crash(Keep::Everything);
        let (found, journal) = open(&disk).unwrap_or_else(|error| panic!("room for {space}: {error}"));
        story.resume_from(found, &format!("room for {space}"));
        story.write(&*journal, random_change(&mut random, story.now()));
        journal.close();
        assert_eq!(*story.failed.lock().unwrap(), None);
    }
    assert!(reported > 50, "only {reported} disks were full");
}
