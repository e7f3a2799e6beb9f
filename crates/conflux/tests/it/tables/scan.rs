//! Tests the background scan that compares the tables with the rooms.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

/// Waits for a number of rounds of the scan, and for the pass that acts on their findings.
async fn until_scanned<C: Container>(node: &Node<C>, rounds: u64) {
    while node.metrics().table_scans < rounds {
        sleep(Duration::from_millis(20)).await;
    }
    rows(node, "select 1").await;
}

/// Moves the stopped clock to the next round, and waits for its end.
#[cfg(feature = "bugs")]
async fn next_round<C: Container>(node: &Node<C>) {
    let rounds = node.metrics().table_scans;
    tokio::time::advance(Duration::from_secs(6 * 3600)).await;
    until_scanned(node, rounds + 1).await;
}

fn has_trouble<C: Container>(node: &Node<C>) -> bool {
    node.metrics().troubles.iter().any(|trouble| trouble.kind == "tables")
}

/// Lets a planted bug keep the row of a removed item, in a room that then sleeps or is gone.
#[cfg(feature = "bugs")]
async fn a_stale_row_is_repaired(has_room_ended: bool) -> Checked {
    use conflux::bugs::{Bug, plant};

    let node = builder(Rooms::new(Board(3)), MemoryDisk::new()).open().await.unwrap();
    let mut model = Model::new();
    until_scanned(&node, 1).await;
    change(&node, &mut model, "a", Method::Put(1, "w1".into())).await;
    if !has_room_ended {
        change(&node, &mut model, "a", Method::Put(2, "w1".into())).await;
    }
    compare(&node, &model).await?;
    plant(Some(Bug::TableKeepsRows));
    change(&node, &mut model, "a", Method::Remove(1)).await;
    assert!(compare(&node, &model).await.is_err());
    plant(None);
    for name in ["b", "c", "d"] {
        change(&node, &mut model, name, Method::Put(1, "w1".into())).await;
    }
    until_asleep(&node, if has_room_ended { 1 } else { 2 }).await;

    next_round(&node).await;
    compare_rows(&node, &model).await?;
    // An ended room has left a row in both tables.
    let mismatches = if has_room_ended { 2 } else { 1 };
    expect((node.metrics().table_mismatches, has_trouble(&node)), (mismatches, true))?;
    expect(node.all_rooms().is_awake(&room("a")), false)?;

    next_round(&node).await;
    expect((node.metrics().table_mismatches, has_trouble(&node)), (mismatches, false))
}

#[cfg(feature = "bugs")]
#[test]
fn a_wrong_table_is_built_again_and_is_a_trouble_until_the_next_round() {
    for has_room_ended in [false, true] {
        simulated(a_stale_row_is_repaired(has_room_ended)).unwrap();
    }
}

/// Scans a file again and again, while rooms change, sleep, wake and end, and purges rewrite the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_and_purges_during_a_scan_raise_no_alarm() {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut random = Random::new(2);
    for _ in 0..3 {
        let node = builder(Rooms::new(Board(3)), FileDisk::new(directory.path())).open().await.unwrap();
        let is_scanned = AtomicBool::new(false);
        let edits = async {
            while !is_scanned.load(Ordering::Relaxed) {
                change_at_random(&node, &mut model, &mut random).await;
            }
        };
        let scan = async {
            node.purge().await.unwrap();
            until_scanned(&node, 1).await;
            is_scanned.store(true, Ordering::Relaxed);
        };
        tokio::join!(biased; edits, scan);
        compare(&node, &model).await.unwrap();
        assert_eq!((node.metrics().table_repairs, has_trouble(&node)), (0, false));
        node.close().await;
    }
}
