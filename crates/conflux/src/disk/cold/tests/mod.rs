//! Tests the cold store, together with the changes in memory, against a plain map.

mod copies;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;
use std::sync::{Arc, Mutex};

use conflux_core::codec::Writer;
use conflux_core::sleep::{Alarms, Clock, Due, Row, RowChange, RowsHead, Sleeping, Transition, after};
use conflux_core::{Index, Random, RoomError, RoomName};
use redb::StorageBackend;

use super::pages::Pages;
use super::tables::{ColdTables, RowFile};
use super::{ColdStore, Tuning};
use crate::disk::{Disk, FileHandle, Files, InMemory, Keep, MemoryDisk, Open, SimulatedFiles};

const FILE: &str = "/data/rooms";

type Model = BTreeMap<RoomName, Row>;

/// The rows of a snapshot.
type Rows = (RowsHead, Vec<u8>);

fn open(files: &SimulatedFiles) -> Arc<ColdStore> {
    open_with(files, Tuning::SIMULATED)
}

fn open_with(files: &SimulatedFiles, tuning: Tuning) -> Arc<ColdStore> {
    ColdStore::new(files.for_process(), FILE.into(), "/data/rooms.tmp".into(), 7, tuning)
}

fn new_files(seed: u64) -> SimulatedFiles {
    let files = SimulatedFiles::new(seed);
    files.create_directory(Path::new("/data")).unwrap();
    files.sync_directory(Path::new("/")).unwrap();
    files
}

fn flush(cold: &ColdStore, (head, bytes): &Rows) -> Result<(), super::ColdError> {
    let snapshot = Arc::new(InMemory(bytes.clone().into()));
    cold.flush(head, &mut cold.in_name_order(snapshot, 0..head.length), true)
}

fn erase(cold: &ColdStore, before_ms: u64) -> Result<(), super::ColdError> {
    let (_, journal) = MemoryDisk::new().open("drafts").unwrap();
    cold.erase(before_ms, &|| journal.draft(Default::default()))
}

struct Subject {
    random: Random,
    model: Model,
    sleeping: Sleeping,
    index: Index,
}

impl Subject {
    fn new(seed: u64) -> Subject {
        Subject { random: Random::new(seed), model: Model::new(), sleeping: Sleeping::default(), index: Index(0) }
    }

    /// Puts random rooms to sleep, and loads those that sleep already.
    fn change(&mut self, count: u64) {
        self.change_among(60, count);
    }

    fn change_among(&mut self, rooms: u64, count: u64) {
        for _ in 0..count {
            let room = RoomName::new(&format!("r{}", self.random.below(rooms))).unwrap();
            let random = &mut self.random;
            let transition = match self.model.remove(&room) {
                Some(row) => Transition::Load { row, converted: None },
                None => {
                    let clock = [None, Some(Clock::Elapsed), Some(Clock::Wall)][random.below(3) as usize];
                    let timer = clock.map(|clock| Due { clock, at_ms: random.below(9) });
                    let length = [0, 30, 2_000, 9_000][random.below(4) as usize];
                    let bytes = vec![random.below(256) as u8; length].into();
                    let row = Row { bytes, alarms: Alarms { timer, tracks_presence: random.below(2) == 0 } };
                    self.model.insert(room.clone(), row.clone());
                    Transition::Sleep(row)
                }
            };
            self.index = self.index.next();
            self.sleeping.apply(&room, &transition, self.index);
        }
    }

    /// Returns the rows of a snapshot for a cold store at `since`.
    fn rows(&self, since: Index) -> Rows {
        let (since, mut stream) = self.sleeping.export(since).unwrap();
        let mut bytes = Vec::new();
        stream.reader.read_to_end(&mut bytes).unwrap();
        assert_eq!(stream.length, bytes.len() as u64);
        let mut head = vec![8; 29];
        for number in [self.index.0, 0, since.0] {
            head.put_u64(number);
        }
        self.sleeping.totals().encode(&mut head);
        head.put_u64(stream.length);
        (RowsHead::decode(&head, u64::MAX).unwrap().unwrap(), bytes)
    }

    fn flush(&mut self, cold: &Arc<ColdStore>) {
        flush(cold, &self.rows(self.sleeping.since())).unwrap();
        self.sleeping.rebase(cold.view());
    }

    /// Returns the rooms of a cold store that is at this subject's index.
    fn stored_in(&self, cold: &Arc<ColdStore>) -> Sleeping {
        let mut sleeping = Sleeping::read(self.index, self.sleeping.totals(), &mut &[][..], 0).unwrap();
        sleeping.rebase(cold.view());
        sleeping
    }
}

/// Panics if a read gives anything but the model's answer or an error.
fn compare(sleeping: &Sleeping, model: &Model) -> Result<(), RoomError> {
    assert_eq!(sleeping.count(), model.len() as u64);
    for room in (0..60).map(|nth| format!("r{nth}")) {
        assert_eq!(sleeping.get(&room)?.and_then(|stored| stored.row).as_ref(), model.get(&*room), "{room}");
    }
    let mut listed = Vec::new();
    let mut from = String::new();
    while let rows @ [.., (last, _)] = &sleeping.rows_from(&from, (7, 10_000))?[..] {
        from = after(last);
        listed.extend(rows.iter().map(|(room, stored)| (room.clone(), stored.row.clone().unwrap())));
    }
    assert_eq!(listed, Vec::from_iter(model.clone()));
    let mut timers = Vec::from_iter(model.iter().filter_map(|(room, row)| Some((row.alarms.timer?, room.clone()))));
    timers.sort();
    for clock in [Clock::Elapsed, Clock::Wall] {
        let from = (Due { clock, at_ms: 3 }, "r3");
        let expected = timers.iter().filter(|(due, room)| due.clock == clock && (*due, &**room) >= from).take(5);
        assert_eq!(sleeping.timers_from(from, 5)?, Vec::from_iter(expected.cloned()));
    }
    Ok(())
}

#[test]
fn reads_transfers_and_earlier_views_agree_with_a_map() {
    for seed in 0..6 {
        let mut subject = Subject::new(seed);
        let cold = open(&new_files(seed));
        let follower = open(&new_files(seed));
        let mut earlier = (Sleeping::default(), Model::new());
        for step in 1..40 {
            let count = 1 + subject.random.below(30);
            subject.change(count);
            match subject.random.below(8) {
                0..3 => subject.flush(&cold),
                3 => {
                    flush(&follower, &subject.rows(follower.index())).unwrap();
                    compare(&subject.stored_in(&follower), &subject.model).unwrap();
                }
                4 => earlier = (subject.sleeping.clone(), subject.model.clone()),
                5 => erase(&cold, step).unwrap(),
                _ => {}
            }
            compare(&subject.sleeping, &subject.model).unwrap();
            compare(&earlier.0, &earlier.1).unwrap();
        }
    }
}

#[test]
fn a_flush_that_is_interrupted_at_any_operation_can_be_repeated() {
    for earlier_flushes in [0, 2] {
        let mut subject = Subject::new(1);
        let files = new_files(1);
        let cold = open(&files);
        for _ in 0..earlier_flushes {
            subject.change(20);
            subject.flush(&cold);
        }
        subject.change(10);
        let rows = subject.rows(subject.sleeping.since());
        for keep in [Some(Keep::Everything), Some(Keep::Nothing), Some(Keep::Some), None] {
            for nth in 1.. {
                let image = files.image();
                let mut cold = open(&image);
                match keep {
                    Some(keep) => image.crash_at(nth, keep),
                    None => image.fail(nth, std::io::ErrorKind::Other),
                }
                let is_done = flush(&cold, &rows).is_ok();
                image.heal();
                if keep.is_some() {
                    cold = open(&image);
                }
                flush(&cold, &rows).unwrap_or_else(|why| panic!("{keep:?} at operation {nth}: {why}"));
                compare(&subject.stored_in(&cold), &subject.model).unwrap();
                if is_done {
                    assert!(nth > 5);
                    break;
                }
            }
        }
    }
}

#[test]
fn a_flush_that_exceeds_the_cache_is_atomic_and_reports_damage() {
    let mut subject = Subject::new(4);
    let files = new_files(4);
    let cold = open_with(&files, Tuning::REAL);
    subject.change_among(10_000, 4_000);
    subject.flush(&cold);
    let before = subject.sleeping.clone();
    let model = subject.model.clone();
    subject.change_among(10_000, 6_000);
    let (head, bytes) = subject.rows(subject.sleeping.since());

    let image = files.image();
    let mut cut_short = &bytes[..bytes.len() - 1];
    assert!(open_with(&image, Tuning::REAL).flush(&head, &mut cut_short, true).is_err());
    assert!(image.content(Path::new(FILE)) != files.content(Path::new(FILE)), "no part has reached the file");
    let cold = open_with(&image, Tuning::REAL);
    let mut stored = before;
    cold.open();
    stored.rebase(cold.view());
    compare(&stored, &model).unwrap();
    let rows = (head, bytes);
    flush(&cold, &rows).unwrap();
    compare(&subject.stored_in(&cold), &subject.model).unwrap();

    let mut content = files.content(Path::new(FILE)).unwrap();
    content[5 << 20..6 << 20].fill(1);
    files.set_content(Path::new(FILE), content);
    let cold = open_with(&files, Tuning::REAL);
    assert!(flush(&cold, &rows).is_err() && cold.damage.get().is_some());
}

#[test]
fn a_damaged_page_is_reported_and_a_copy_repairs_it() {
    let mut subject = Subject::new(2);
    let files = new_files(2);
    let cold = open(&files);
    subject.change(30);
    subject.flush(&cold);
    subject.change(10);
    subject.flush(&cold);
    let whole = subject.rows(Index(0));
    let none = subject.rows(subject.index);
    let content = files.content(Path::new(FILE)).unwrap();
    let mut reported = 0;
    for page in (0..content.len()).step_by(4096).filter(|at| content[*at..*at + 4096] != [0; 4096]) {
        let image = files.image();
        let mut content = content.clone();
        content[page + subject.random.below(200) as usize] ^= 1 << subject.random.below(8);
        image.set_content(Path::new(FILE), content);
        let cold = open(&image);
        if flush(&cold, &none).is_err() || compare(&subject.stored_in(&cold), &subject.model).is_err() {
            reported += 1;
            assert!(cold.damage.get().is_some() && cold.index() == Index(0), "the page at {page}");
            flush(&cold, &whole).unwrap();
            compare(&subject.stored_in(&cold), &subject.model).unwrap();
            assert_eq!(cold.damage.get(), None);
        }
    }
    assert!(reported > 10, "{reported}");
}

#[test]
fn a_read_that_fails_beside_a_damaged_one_names_the_damage() {
    let mut subject = Subject::new(2);
    let files = new_files(2);
    let cold = open(&files);
    subject.change(30);
    subject.flush(&cold);
    let whole = subject.rows(Index(0));
    let cold = open(&files);
    cold.open();
    let view = cold.view().unwrap();
    let tables = super::lock(&cold.latest).clone().unwrap();
    let length = files.content(Path::new(FILE)).unwrap().len();
    files.reopen(Path::new(FILE)).unwrap().write_at(0, &vec![1; length]).unwrap();

    // Another thread has met the damage, and has not reported it yet.
    assert!(subject.model.keys().any(|room| tables.get(room).is_err()));
    let error = view.rows_from("", &mut |_, _| true).unwrap_err().to_string();
    assert!(error.starts_with("/data/rooms is damaged: the checksum"), "{error}");

    flush(&cold, &whole).unwrap();
    let fault = subject.model.keys().find_map(|room| tables.get(room).err()).unwrap();
    let error = cold.report_read(&tables, fault).to_string();
    assert!(error.starts_with("/data/rooms was replaced during the read"), "{error}");
}

#[test]
fn damaged_pages_lose_only_their_own_rooms_and_a_patch_restores_them() {
    let mut subject = Subject::new(6);
    let files = new_files(6);
    subject.change_among(400, 300);
    subject.flush(&open(&files));
    let content = files.content(Path::new(FILE)).unwrap();
    let mut losses = Vec::new();
    let pages = Vec::from_iter((0..content.len()).step_by(4096).filter(|at| content[*at..*at + 4096] != [0; 4096]));
    let mut needless = Vec::new();
    for round in 0..40 {
        let image = files.image();
        let mut content = content.clone();
        for _ in 0..=round % 3 {
            content[pages[2 + subject.random.below(pages.len() as u64 - 2) as usize] + 100] ^= 1;
        }
        image.set_content(Path::new(FILE), content);
        let cold = open(&image);
        cold.open();
        let stored = subject.stored_in(&cold);
        let mut patch = stored.gaps();
        let rows = |sleeping: &Sleeping| Vec::from_iter(sleeping.chunks((7, 1 << 20)).flat_map(Result::unwrap));
        let rest = BTreeMap::from_iter(rows(&stored.patched(patch.clone()).unwrap()));
        for (room, row) in &subject.model {
            let is_in_gap = patch.gaps.iter().any(|gap| *gap.start() <= **room && !gap.precedes(room));
            assert_eq!(rest.get(room).and_then(|it| it.row.as_ref()), (!is_in_gap).then_some(row), "round {round}");
            if is_in_gap {
                patch.rows.insert(room.clone(), RowChange { index: Index(1), row: Some(row.clone()) });
            }
        }
        losses.push(patch.rows.len());
        needless.push(patch.rows.keys().filter(|room| stored.get(room).is_ok()).count());
        assert_eq!(stored.patched(patch).unwrap().totals(), subject.sleeping.totals(), "round {round}");
    }
    // A damaged branch loses many rooms, and a leaf a few.
    let small = losses.iter().filter(|lost| (1..subject.model.len() / 8).contains(lost)).count();
    assert!(small >= 25, "{losses:?} of {}", subject.model.len());
    // The probes can miss a few readable rooms between two damaged pages.
    assert!(needless.iter().all(|count| *count < subject.model.len() / 16), "{needless:?}");
}

#[test]
fn every_flipped_bit_in_the_header_is_harmless_or_damage() {
    let mut subject = Subject::new(7);
    let files = new_files(7);
    let cold = open(&files);
    for _ in 0..2 {
        subject.change(10);
        subject.flush(&cold);
    }
    let content = files.content(Path::new(FILE)).unwrap();
    let none = subject.rows(subject.index);
    for at in 4096..4096 + 320 {
        let image = files.image();
        let mut content = content.clone();
        content[at] ^= 1;
        image.set_content(Path::new(FILE), content);
        let cold = open(&image);
        assert_eq!(flush(&cold, &none).is_err(), cold.damage.get().is_some(), "byte {at}: {:?}", cold.failure.get());
    }
}

#[test]
fn a_full_disk_keeps_the_file_readable() {
    let mut subject = Subject::new(3);
    let files = new_files(3);
    let cold = open(&files);
    subject.change(30);
    subject.flush(&cold);
    subject.change(200);
    files.set_room(20_000);
    assert!(flush(&cold, &subject.rows(subject.sleeping.since())).is_err());
    assert!(cold.failure.get().is_some_and(|notice| notice.contains("free bytes")) && cold.damage.get().is_none());
    compare(&subject.sleeping, &subject.model).unwrap();
    files.heal();
    subject.flush(&cold);
    compare(&subject.sleeping, &subject.model).unwrap();
    assert_eq!(cold.failure.get(), None);
}

#[test]
fn no_sync_succeeds_after_one_has_failed() {
    let files = new_files(5);
    let pages = Pages::new(files.open(Path::new(FILE), Open::Create).unwrap()).unwrap();
    pages.sync_data().unwrap();
    files.fail(1, std::io::ErrorKind::Other);
    assert!(pages.sync_data().is_err());
    files.heal();
    assert!(pages.sync_data().is_err());
}

#[test]
fn pages_that_are_held_back_agree_with_a_vector() {
    const PAGE: usize = 4096;
    // The pages lie on both sides of the second group's checksums.
    const FIRST: usize = 1000;
    for seed in 0..20 {
        let random = &mut Random::new(seed);
        let file = new_files(seed).open(Path::new(FILE), Open::Create).unwrap();
        let mut pages = Pages::new(file.clone()).unwrap();
        let mut model = vec![0; 48 * PAGE];
        pages.set_len((FIRST * PAGE + model.len()) as u64).unwrap();
        pages.write((FIRST * PAGE) as u64, &model).unwrap();
        for _ in 0..100 {
            let start = random.below(48) as usize;
            let end = start + 1 + random.below(20.min(48 - start as u64)) as usize;
            let offset = ((FIRST + start) * PAGE) as u64;
            let expected = &mut model[start * PAGE..end * PAGE];
            match random.below(9) {
                0..4 => {
                    for page in expected.chunks_mut(PAGE) {
                        page.fill(random.below(256) as u8);
                    }
                    pages.write(offset, expected).unwrap();
                }
                4..8 => {
                    let mut read = vec![0; expected.len()];
                    pages.read(offset, &mut read).unwrap();
                    assert!(read == expected, "seed {seed}: pages {start} to {end}");
                }
                _ => {
                    pages.sync_data().unwrap();
                    pages = Pages::new(file.clone()).unwrap();
                    pages.hold_back(random.below(80) as usize * PAGE);
                }
            }
        }
    }
}

/// Counts the operations on a file.
struct CountedFile {
    file: Arc<dyn FileHandle>,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    /// The offsets of the pages that were announced.
    announced: BTreeSet<u64>,
    announced_reads: usize,
    other_reads: usize,
    /// The offsets of both kinds of reads.
    read_offsets: Vec<u64>,
    writes: usize,
    /// Whether every read of more than one page fails.
    has_bad_gaps: bool,
}

impl FileHandle for CountedFile {
    fn length(&self) -> std::io::Result<u64> {
        self.file.length()
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> std::io::Result<usize> {
        let mut counts = self.counts.lock().unwrap();
        if counts.has_bad_gaps && into.len() > 4096 {
            return Err(std::io::Error::from_raw_os_error(5));
        }
        // Shorter reads are of checksums.
        if into.len() >= 4096 {
            counts.read_offsets.push(offset);
            match counts.announced.contains(&offset) {
                true => counts.announced_reads += 1,
                false => counts.other_reads += 1,
            }
        }
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> std::io::Result<()> {
        self.counts.lock().unwrap().writes += 1;
        self.file.write_at(offset, bytes)
    }

    fn sync(&self) -> std::io::Result<()> {
        self.file.sync()
    }

    fn prefetch(&self, offset: u64, length: u64) {
        self.counts.lock().unwrap().announced.extend((offset..offset + length).step_by(4096));
    }
}

#[test]
fn a_copy_writes_runs_and_a_pass_announces_its_reads() {
    const ROOMS: usize = 3000;
    let file = new_files(8).open(Path::new(FILE), Open::Create).unwrap();
    let file = Arc::new(CountedFile { file, counts: Mutex::default() });
    let take_counts = || std::mem::take(&mut *file.counts.lock().unwrap());
    let row = |nth: usize| {
        let row = Row { bytes: vec![1; 2100].into(), alarms: Alarms::default() };
        Ok((RoomName::new(&format!("r{nth:04}")).unwrap(), RowChange { index: Index(1), row: Some(row) }))
    };
    let written = RowFile::open(file.clone(), Tuning::REAL).unwrap();
    written.commit(&mut Default::default(), &mut (0..ROOMS).map(row), |_| Ok(())).unwrap();
    drop(written);
    let writes = take_counts().writes;
    assert!(writes < ROOMS / 4, "{writes} writes");

    let tables = ColdTables::latest(RowFile::open(file.clone(), Tuning::REAL).unwrap()).unwrap();
    tables.get("r0001").unwrap();
    tables.rows_from("r0002").unwrap().next();
    assert!(take_counts().announced.is_empty(), "only a pass reads ahead");
    assert_eq!(tables.rows_from("").unwrap().map(Result::unwrap).count(), ROOMS);
    let Counts { announced, announced_reads, other_reads, .. } = take_counts();
    assert!(other_reads < announced_reads / 10, "{other_reads} and {announced_reads}");
    assert_eq!(announced.len(), announced_reads, "no page is read in vain");
}
