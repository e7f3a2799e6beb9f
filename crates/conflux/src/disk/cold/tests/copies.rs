//! Tests the copies of all rooms: how they read the file, and what they do with damage and with later flushes.

use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Mutex};

use conflux_core::sleep::{Alarms, Row, RowChange, Sleeping, entries};
use conflux_core::{Index, Random, RoomName};

use super::super::Tuning;
use super::super::leaves::Leaves;
use super::super::tables::{ColdSummary, ColdTables, RowFile};
use super::{CountedFile, FILE, Model, Subject, compare, erase, flush, new_files, open};
use crate::disk::{Files, InMemory, Open};

/// Returns the rooms of a copy, and checks that it has each of them once.
fn rooms_of(copy: &mut dyn Read, sleeping: &Sleeping) -> io::Result<Model> {
    let mut rooms = Model::new();
    for entry in entries(copy, sleeping.totals().bytes) {
        let (room, stored) = entry?;
        assert!(rooms.insert(room, stored.row.unwrap()).is_none());
    }
    assert_eq!(copy.read(&mut [0])?, 0, "the copy is longer than announced");
    Ok(rooms)
}

fn copy(sleeping: &Sleeping) -> io::Result<Model> {
    let (_, mut stream) = sleeping.export(Index(0)).map_err(io::Error::other)?;
    rooms_of(&mut stream.reader, sleeping)
}

#[test]
fn a_copy_has_the_rooms_of_its_index_whatever_happens_meanwhile() {
    for seed in 0..12 {
        let mut subject = Subject::new(seed);
        let cold = open(&new_files(seed));
        for purge in 1..6 {
            let count = subject.random.below(300);
            subject.change_among(200, count);
            subject.flush(&cold);
            subject.change_among(200, seed);
            let sleeping = subject.sleeping.clone();
            let model = subject.model.clone();
            let (_, mut stream) = sleeping.export(Index(0)).unwrap();
            let mut start = vec![0; subject.random.below(stream.length + 1) as usize];
            stream.reader.read_exact(&mut start).unwrap();

            for _ in 0..3 {
                subject.change_among(200, 80);
                subject.flush(&cold);
            }
            if seed % 2 == 0 {
                erase(&cold, purge).unwrap();
            }
            assert!(rooms_of(&mut start.chain(stream.reader), &sleeping).unwrap() == model, "seed {seed}");
            assert!(copy(&subject.stored_in(&cold)).unwrap() == subject.model, "seed {seed}");
        }
    }
}

#[test]
fn a_copy_continues_after_failed_flushes() {
    let mut subject = Subject::new(12);
    let files = new_files(12);
    let cold = open(&files);
    subject.change_among(200, 150);
    subject.flush(&cold);
    let sleeping = subject.sleeping.clone();
    let model = subject.model.clone();
    let (_, mut stream) = sleeping.export(Index(0)).unwrap();
    subject.change_among(200, 100);
    files.set_room(20_000);

    let mut copied = Vec::new();
    while stream.reader.by_ref().take(30_000).read_to_end(&mut copied).unwrap() > 0 {
        assert!(flush(&cold, &subject.rows(subject.sleeping.since())).is_err());
        // This read opens the file again.
        cold.view().unwrap().get("r0").unwrap();
    }
    assert!(copied.len() > 90_000 && rooms_of(&mut &*copied, &sleeping).unwrap() == model);
}

#[test]
fn closing_ends_the_search_for_runs() {
    let mut subject = Subject::new(13);
    subject.change(10);
    let (head, bytes) = subject.rows(Index(0));
    let cold = open(&new_files(13));
    let mut rows = cold.in_name_order(Arc::new(InMemory(bytes.into())), 0..head.length);
    cold.close();
    assert_eq!(rows.read(&mut [0]).unwrap_err().to_string(), "the disk is closed");
}

#[test]
fn a_copy_reports_damage_to_the_pages_of_its_rooms_and_ignores_all_others() {
    let mut subject = Subject::new(9);
    let files = new_files(9);
    let cold = open(&files);
    for _ in 0..4 {
        subject.change(40);
        subject.flush(&cold);
    }
    let content = files.content(Path::new(FILE)).unwrap();
    let mut reported = 0;
    let mut ignored = 0;
    // The first two pages have the checksums and the header.
    for page in (0..content.len()).step_by(4096).skip(2).filter(|at| content[*at..*at + 4096] != [0; 4096]) {
        let image = files.image();
        let mut content = content.clone();
        // The end of a page is mostly unused, so only its checksum reveals the change.
        content[page + 4095] ^= 1;
        image.set_content(Path::new(FILE), content);
        let cold = open(&image);
        cold.open();
        if cold.view().is_none() {
            continue;
        }
        let stored = subject.stored_in(&cold);
        match copy(&stored) {
            Ok(rooms) => {
                assert!(
                    rooms == subject.model && stored.rows_from("", (usize::MAX, usize::MAX)).is_ok(),
                    "byte {page}"
                );
                ignored += 1;
            }
            Err(_) => {
                assert!(cold.damage.get().is_some() && compare(&stored, &subject.model).is_err(), "byte {page}");
                reported += 1;
            }
        }
    }
    assert!(reported > 20 && ignored > 5, "{reported} and {ignored}");
}

#[test]
fn a_purge_that_fails_at_any_operation_keeps_the_rooms() {
    let mut subject = Subject::new(10);
    let files = new_files(10);
    let cold = open(&files);
    for _ in 0..6 {
        subject.change(20);
        subject.flush(&cold);
    }
    for nth in 1.. {
        let image = files.image();
        let cold = open(&image);
        image.fail(nth, io::ErrorKind::Other);
        let is_done = erase(&cold, 1).is_ok();
        image.heal();
        erase(&cold, 1).unwrap_or_else(|why| panic!("operation {nth}: {why}"));
        compare(&subject.stored_in(&cold), &subject.model).unwrap();
        if is_done {
            assert!(nth > 5);
            break;
        }
    }
}

#[test]
fn a_copy_reads_a_scattered_file_forwards_and_in_large_pieces() {
    const ROOMS: usize = 6000;
    let file = new_files(11).open(Path::new(FILE), Open::Create).unwrap();
    let file = Arc::new(CountedFile { file, counts: Mutex::default() });
    let mut tuning = Tuning::REAL;
    tuning.run_bytes = 1 << 20;
    let rows = RowFile::open(file.clone(), tuning).unwrap();
    let mut summary = ColdSummary::default();
    let mut write = |rooms: &[usize]| {
        let row = |nth: &usize| {
            let row = Row { bytes: vec![1; 2100].into(), alarms: Alarms::default() };
            Ok((RoomName::new(&format!("r{nth:04}")).unwrap(), RowChange { index: Index(1), row: Some(row) }))
        };
        rows.commit(&mut summary, &mut rooms.iter().map(row), |_| Ok(())).unwrap();
        Leaves::list(ColdTables::latest(rows.clone()).unwrap()).unwrap()
    };

    let mut rooms = Vec::from_iter(0..ROOMS);
    assert!(!write(&rooms).are_scattered());
    let in_order = Vec::from_iter(write(&[]).rows().map(|row| row.unwrap().0));
    assert!(in_order.len() == ROOMS && in_order.is_sorted());

    let mut random = Random::new(11);
    rooms.sort_by_cached_key(|_| random.next_u64());
    for changed in rooms.chunks(ROOMS / 20) {
        write(changed);
    }
    let leaves = write(&[]);
    assert!(leaves.are_scattered());
    *file.counts.lock().unwrap() = Default::default();
    let mut leaves = leaves.in_file_order();
    let runs = Vec::from_iter(std::iter::from_fn(|| leaves.next_run().unwrap()));
    assert!(runs.iter().all(|run| run.is_sorted_by_key(|(room, _)| room)));
    assert_eq!(runs.iter().map(Vec::len).sum::<usize>(), ROOMS);

    let counts = std::mem::take(&mut *file.counts.lock().unwrap());
    let offsets = &counts.read_offsets;
    assert!(offsets.is_sorted() && offsets.len() < ROOMS / 50, "{offsets:?}");
    assert_eq!(counts.other_reads, 0, "each read is announced");

    let leaves = write(&[]);
    file.counts.lock().unwrap().has_bad_gaps = true;
    assert_eq!(leaves.in_file_order().rows().map(Result::unwrap).count(), ROOMS);
}
