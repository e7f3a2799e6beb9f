//! Tests the preparation of tables before an upgrade.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use conflux::NewEdition;
use futures_util::future::join;

use super::*;
use crate::common::{leading, wait_for_notice};

async fn upgrade<C: Container>(node: &Node<C>) {
    node.upgrade(NewEdition::started_with()).await.unwrap();
}

/// Upgrades to a version with a further table, and edits and queries every `pause_ms`. With `converts`, each room also gets an item.
async fn selects_continue_through_an_upgrade(disk: FileDisk, converts: bool, pause_ms: u64) -> Checked {
    let mut model = fill_with_sleeping_rooms(disk.clone()).await;
    let add_item: fn(Items) -> Items = |items| items.into_iter().chain([(7, "w1".into())]).collect();
    let convert = if converts { add_item } else { std::convert::identity };
    let versions = After::new(Board(1), Board(3), convert).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    compare(&node, &model).await?;

    let anna = Caller::new("anna").unwrap();
    let work = async {
        let mut rounds_after = 0;
        let mut round = 0;
        while rounds_after < 5 {
            let is_upgraded = node.container().version() == 3;
            let select = if is_upgraded { "boards" } else { "all" };
            let found = node.query(Some(&room("r0")), select, &anna, &[]).await.map_err(|error| error.to_string())?;
            if is_upgraded {
                expect(found, json!([{"n": ROOMS}]))?;
                rounds_after += 1;
            }
            round += 1;
            let name = format!("r{}", round * 7 % ROOMS);
            change(&node, &mut model, &name, Method::Put(1, format!("x{round}"))).await;
            sleep(Duration::from_millis(pause_ms)).await;
        }
        Checked::Ok(())
    };
    join(upgrade(&node), work).await.1?;

    if converts {
        model.extend((0..ROOMS).map(|nth| ((format!("r{nth}"), 7), "w1".to_owned())));
    }
    let compared = compare(&node, &model).await;
    // The scan that follows an upgrade repairs wrong tables.
    let repairs = node.metrics().table_mismatches + node.metrics().table_repairs;
    node.close().await;
    compared.and(expect(repairs, 0))
}

fn simulated_disk() -> FileDisk {
    FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::ZERO)
}

#[test]
fn tables_in_memory_are_ready_when_an_upgrade_commits() {
    for converts in [false, true] {
        simulated(selects_continue_through_an_upgrade(simulated_disk(), converts, 5)).unwrap();
    }
}

#[test]
fn a_file_of_tables_is_ready_when_an_upgrade_commits() {
    let directory = tempfile::tempdir().unwrap();
    on_threads(selects_continue_through_an_upgrade(FileDisk::new(directory.path()), true, 5), || ()).unwrap();
    assert!(!directory.path().join("tables.next").exists());
}

#[cfg(feature = "bugs")]
#[test]
fn bugs_of_preparations_are_found() {
    use conflux::bugs::{Bug, plant};

    for bug in [Bug::PreparationMissesChanges, Bug::TableMissesLastChanges] {
        plant(Some(bug));
        // Each bug needs an edit between two particular steps of the node. Those run on other threads, so one run may miss them.
        let is_found =
            |pause_ms| simulated(selects_continue_through_an_upgrade(simulated_disk(), false, pause_ms)).is_err();
        assert!([5, 3, 2, 1].repeat(4).into_iter().any(is_found), "{bug:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_cannot_prepare_builds_after_the_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let versions = After::new(Board(1), Board(3), |items: Items| items).unwrap();
    let node = builder(Rooms::new(versions), FileDisk::new(directory.path()));
    let mut model = Model::new();
    let earlier = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    change(&earlier, &mut model, "a", Method::Put(1, "w1".into())).await;
    earlier.close().await;

    // A process that is killed during a preparation leaves its file.
    let next = directory.path().join("tables.next");
    std::fs::write(&next, "erased rows").unwrap();
    let node = node.upgrades_itself().open().await.unwrap();
    compare(&node, &model).await.unwrap();
    assert!(!next.exists());

    std::fs::create_dir(&next).unwrap();
    upgrade(&node).await;
    assert_eq!(rows(&node, "select room from boards").await, [[json!("a")]]);
    compare(&node, &model).await.unwrap();
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_deletes_the_prepared_tables() {
    static CONVERSIONS: AtomicUsize = AtomicUsize::new(0);
    static GATE: OnceLock<()> = OnceLock::new();
    // The preparation converts the marked room first, and twice, as any trial does. The leader's trial does so next, and waits.
    let convert = |items: Items| {
        if items.contains_key(&5) && CONVERSIONS.fetch_add(1, Ordering::SeqCst) > 1 {
            GATE.wait();
        }
        items
    };
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let earlier = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    for (name, id, text) in [("marked", 5, "w0"), ("b", 1, "w0"), ("c", 1, "xylophone"), ("c", 2, "w1"), ("d", 1, "w0")]
    {
        change(&earlier, &mut model, name, Method::Put(id, text.into())).await;
    }
    until_asleep(&earlier, 2).await;
    earlier.close().await;
    let versions = After::new(Board(1), Board(3), convert).unwrap();
    let node = builder(Rooms::new(versions), FileDisk::new(directory.path())).upgrades_itself().open().await.unwrap();
    compare(&node, &model).await.unwrap();

    let tables_with_word = || {
        let files = files_with(directory.path(), "xylophone");
        Vec::from_iter(files.into_iter().filter(|file| file.contains("tables")))
    };
    let erase = async {
        conflux_testkit::until(|| CONVERSIONS.load(Ordering::SeqCst), |count| *count > 2).await;
        let before = tables_with_word();
        change(&node, &mut model, "c", Method::Remove(1)).await;
        let purged = node.purge().await;
        let after = tables_with_word();
        GATE.get_or_init(|| ());
        (before, purged, after)
    };
    let (before, purged, after) = join(upgrade(&node), erase).await.1;
    purged.unwrap();
    assert!(before.iter().any(|file| file.contains("tables.next")), "{before:?}");
    assert_eq!(after, [""; 0]);
    compare(&node, &model).await.unwrap();
    assert_eq!(tables_with_word(), [""; 0]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_may_be_silent_during_a_preparation() {
    static GATE: OnceLock<()> = OnceLock::new();
    let convert = |items: Items| {
        GATE.wait();
        items
    };
    let names = ["a", "b", "c"];
    let channel = MemoryChannel::new();
    let disks = names.map(|_| MemoryDisk::new());
    let mut model = Model::new();
    let mut earlier = Vec::new();
    for (name, disk) in names.into_iter().zip(disks.clone()) {
        let builder = Node::builder(Rooms::new(Board(1)), name).founders(names).channel(channel.clone());
        earlier.push(builder.disk(disk).default_deadline(Duration::from_secs(60)).open().await.unwrap());
    }
    change(&earlier[0], &mut model, "a", Method::Put(1, "w1".into())).await;
    for node in &earlier {
        compare(node, &model).await.unwrap();
    }
    close(&earlier).await;
    let mut nodes = Vec::new();
    for (name, disk) in names.into_iter().zip(disks) {
        let versions = After::new(Board(1), Board(3), convert).unwrap();
        let builder = Node::builder(Rooms::new(versions), name).founders(names).channel(channel.clone());
        nodes.push(builder.disk(disk).upgrades_itself().open().await.unwrap());
    }
    serving(&nodes).await;
    let at = leading(&nodes);
    let leader = &nodes[at];

    let interrupt = async {
        wait_for_notice(leader, "are being prepared").await;
        channel.partition(&[&[names[at], names[(at + 1) % 3]], &[names[(at + 2) % 3]]]);
        wait_for_notice(leader, "did not answer, and the new tables").await;
        channel.heal();
        wait_for_notice(leader, "in progress: the new tables").await;
        GATE.get_or_init(|| ());
    };
    let deploy = async {
        let upgraded = leader.upgrade(NewEdition::started_with()).await;
        GATE.get_or_init(|| ());
        upgraded.unwrap();
    };
    join(deploy, interrupt).await;
    compare(leader, &model).await.unwrap();
    close(&nodes).await;
}
