//! Tests tables and selects against a plain model, and that the tests find the planted bugs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::pages::{Call, Page, Pages, Watch};
use conflux::process::Process;
use conflux::tables::SqlLane;
use conflux::{
    After, Caller, ColumnType, Container, Context, Disk, FileDisk, InRoom, MemoryChannel, MemoryDisk, Node,
    NodeBuilder, Random, Reject, Rooms, Select, SqlError, Table, Users,
};
use conflux_testkit::{files_with, within_async};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};

use crate::common::pages::open_page;
use crate::common::table::room;
use crate::common::{close, runs, serving};

mod deploys;
mod lookups;
mod scan;
mod slow_statements;
mod unique;

type Items = BTreeMap<u64, String>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Put(u64, String),
    Remove(u64),
}

/// Looks for a text that almost occurs at every place in another.
const SLOW: &str = "select instr(printf('%.*c', :length, 'a'), printf('%.*c', :length / 2, 'a') || 'b') as n";

/// The items in the rooms in which the caller has one.
const NEIGHBOURS: &str = "items where room in (select room from items where value = :caller)";

/// The id that ends a page of `:rows` items.
const PAGE_END: &str = "select max(id) as n from (select id from items order by id limit :rows)";

/// A room ends with its last item. Version 3 has a further table.
struct Board(u32);

impl Container for Board {
    type State = Items;
    type Method = Method;
    type Action = Method;
    type Rejection = Reject;

    fn initial(&self) -> Items {
        Items::new()
    }

    fn decide(&self, _: &Items, method: Method, _: &Context<'_>) -> Result<Option<Method>, Reject> {
        Ok(Some(method))
    }

    fn reduce(&self, items: &mut Items, action: &Method, _: &Context<'_>) {
        match action {
            Method::Put(id, text) => items.insert(*id, text.clone()),
            Method::Remove(id) => items.remove(id),
        };
    }

    fn ended(&self, items: &Items) -> bool {
        items.is_empty()
    }

    fn version(&self) -> u32 {
        self.0
    }

    fn tables(&self) -> Vec<Table> {
        let items = Table::new("items", "$id").column("id", ColumnType::Integer).column("value", ColumnType::Text);
        let boards = (self.0 == 3).then(|| Table::new("boards", ""));
        [items.index(["value"]).search(["value"])].into_iter().chain(boards).collect()
    }

    fn users(&self) -> Users<Items, Method> {
        let count = |from: &str| Select::new(&format!("select count(*) as n from {from}"));
        let users = Users::new(|_| true)
            .view("length", |items: &Items, _, (): ()| Ok([json!({"n": items.len()})]))
            .select("own", count("items"), |_, _, (): ()| Ok(()))
            .select("slow", Select::new(SLOW), |_, _, (length,): (u32,)| Ok(json!({"length": length})))
            .select("costly", count("items where value <> :user"), |_, viewer, (): ()| {
                conflux::long::pretend(Duration::from_millis(20));
                Ok(json!({"user": viewer.caller().id()}))
            })
            .select("valued", count("items where value = :text").of_all_rooms(), |_, _, (text,): (String,)| {
                Ok(json!({"text": text}))
            })
            .select("page_end", Select::new(PAGE_END), |_, _, (rows,): (u32,)| Ok(json!({"rows": rows})))
            .select("neighbours", count(NEIGHBOURS).of_all_rooms(), |_, _, (): ()| Ok(()))
            .select("all", count("items").of_all_rooms(), |_, _, (): ()| Ok(()))
            .select("mine", count("items where value = :caller").without_room(), |_, _, (): ()| Ok(()));
        if self.0 == 3 { users.select("boards", count("boards").of_all_rooms(), |_, _, (): ()| Ok(())) } else { users }
    }
}

/// The items of all rooms.
type Model = BTreeMap<(String, u64), String>;

/// Each check returns why it has failed, so that a planted bug can be expected.
type Checked = Result<(), String>;

fn expect(found: impl Serialize, wanted: impl Serialize) -> Checked {
    let found = json!(found);
    let wanted = json!(wanted);
    if found == wanted { Ok(()) } else { Err(format!("found {found}\ninstead of {wanted}")) }
}

fn builder<C: Container>(container: C, disk: impl Disk) -> NodeBuilder<C> {
    let builder = Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new());
    builder.disk(disk).default_deadline(Duration::from_secs(60)).rooms_awake(2)
}

async fn change<C: Container<Method = InRoom<Method>>>(node: &Node<C>, model: &mut Model, name: &str, method: Method) {
    match method.clone() {
        Method::Put(id, text) => model.insert((name.into(), id), text),
        Method::Remove(id) => model.remove(&(name.into(), id)),
    };
    node.perform(InRoom::new(&room(name), method)).await.map_err(|error| error.to_string()).unwrap();
}

async fn change_at_random(node: &Node<Rooms<Board>>, model: &mut Model, random: &mut Random) {
    // The second start gives the highest names that a room can have.
    let start = if random.below(6) == 0 { char::MAX.to_string().repeat(31) } else { "r".into() };
    let name = format!("{start}{}", random.below(12));
    let id = [1, 9, 10][random.below(3) as usize];
    let text = format!("w{} common", random.below(4));
    change(node, model, &name, if random.below(2) == 0 { Method::Remove(id) } else { Method::Put(id, text) }).await;
}

/// Runs a statement once no table is being built.
async fn rows<C: Container>(node: &Node<C>, sql: &str) -> Vec<Vec<Value>> {
    for _ in 0..3000 {
        match node.sql(sql, Map::new()).await {
            Err(SqlError::Unavailable(_)) => sleep(Duration::from_millis(20)).await,
            result => return result.unwrap().rows,
        }
    }
    panic!("the tables stay unavailable: {:?}", node.status().notice);
}

/// Compares the table, and its index of words, with the model. The node's scan must have had nothing to repair.
async fn compare<C: Container>(node: &Node<C>, model: &Model) -> Checked {
    compare_rows(node, model).await?;
    expect(node.metrics().table_mismatches, 0)
}

async fn compare_rows<C: Container>(node: &Node<C>, model: &Model) -> Checked {
    let wanted = |word: &str| {
        let items = model.iter().filter(|(_, text)| text.contains(word));
        Vec::from_iter(items.map(|((name, id), text)| json!([name, id, text])))
    };
    expect(rows(node, "select * from items order by room, id").await, wanted(""))?;
    let rooms = "(select json_group_array(distinct room) from items)";
    let search = format!("select room, id, value from items_text(words_in('w1', {rooms})) order by room, id");
    expect(rows(node, &search).await, wanted("w1"))
}

async fn until_asleep<C: Container>(node: &Node<C>, rooms: u64) {
    while node.all_rooms().sleeping.count() < rooms {
        sleep(Duration::from_millis(20)).await;
    }
}

/// Changes each occurrence of a text in a file.
fn replace_in(file: &Path, old: &[u8], new: &[u8]) {
    let mut bytes = std::fs::read(file).unwrap();
    let places = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(old)));
    assert!(!places.is_empty());
    for at in places {
        bytes[at..at + new.len()].copy_from_slice(new);
    }
    std::fs::write(file, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_equal_the_model_through_restarts_snapshots_and_lost_files() {
    let directory = tempfile::tempdir().unwrap();
    let channel = MemoryChannel::new();
    let names = ["a", "b", "c"];
    let open = async |nth: usize| {
        let disk = FileDisk::new(directory.path().join(names[nth]));
        let builder = Node::builder(Rooms::new(Board(1)), names[nth]).founders(names).channel(channel.clone());
        builder.disk(disk).default_deadline(Duration::from_secs(60)).rooms_awake(3).history(8).open().await.unwrap()
    };
    let mut nodes = [open(0).await, open(1).await, open(2).await];
    serving(&nodes).await;
    let mut model = Model::new();
    let mut random = Random::new(1);
    for round in 0..9 {
        let down = round % 3;
        let up = (round + 1) % 3;
        nodes[down].close().await;
        for _ in 0..15 {
            change_at_random(&nodes[up], &mut model, &mut random).await;
        }
        for node in [&nodes[up], &nodes[(round + 2) % 3]].into_iter().filter(|_| round % 2 == 0) {
            node.compact().await.unwrap();
        }
        let file = |nth: usize| directory.path().join(names[nth]).join("tables");
        match round {
            4 => std::fs::write(file(down), "not a database, though long enough to have a header".repeat(9)).unwrap(),
            5 => std::fs::remove_file(file(down)).unwrap(),
            // Windows cannot remove an open file.
            6 => drop(std::fs::remove_file(file(up))),
            _ => {}
        }
        nodes[down] = open(down).await;
        for node in &nodes {
            compare(node, &model).await.unwrap_or_else(|why| panic!("round {round}, node {}: {why}", node.id()));
        }
    }
    for (name, id) in Vec::from_iter(model.keys().cloned()) {
        change(&nodes[0], &mut model, &name, Method::Remove(id)).await;
    }
    compare(&nodes[1], &model).await.unwrap();
    close(&nodes).await;
}

/// Restarts a node with a file from before one room has ended, and another has changed and slept.
async fn an_old_file_catches_up() -> Checked {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let open = async || builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    let node = open().await;
    for name in ["a", "b", "c", "changes"] {
        change(&node, &mut model, name, Method::Put(1, "w0".into())).await;
    }
    until_asleep(&node, 2).await;
    change(&node, &mut model, "ends", Method::Put(1, "w1".into())).await;
    until_asleep(&node, 3).await;
    node.compact().await.unwrap();
    compare(&node, &model).await?;
    node.close().await;
    let old = std::fs::read(directory.path().join("tables")).unwrap();

    let node = open().await;
    change(&node, &mut model, "ends", Method::Remove(1)).await;
    for name in ["a", "d", "e", "f"] {
        change(&node, &mut model, name, Method::Put(2, "w1".into())).await;
    }
    while node.all_rooms().is_awake(&room("a")) || node.all_rooms().is_awake(&room("ends")) {
        sleep(Duration::from_millis(20)).await;
    }
    node.compact().await.unwrap();
    node.close().await;
    std::fs::write(directory.path().join("tables"), old).unwrap();
    let node = open().await;
    let checked = compare(&node, &model).await;
    node.close().await;
    checked
}

async fn a_purge_erases_the_words() -> Checked {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    change(&node, &mut model, "a", Method::Put(1, "w1".into())).await;
    change(&node, &mut model, "a", Method::Put(2, "xylophone".into())).await;
    compare(&node, &model).await?;
    assert!(files_with(directory.path(), "xylophone").iter().any(|file| file.contains("tables")));
    change(&node, &mut model, "a", Method::Remove(2)).await;
    let member = node.purge().await.unwrap().members.remove(0);
    assert_eq!((member.pending, member.left), (None, Vec::new()));
    let checked = expect(files_with(directory.path(), "xylophone"), json!([])).and(compare(&node, &model).await);
    node.close().await;
    checked
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_index_in_the_file_causes_a_rebuild() {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let open = async || builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    let node = open().await;
    change(&node, &mut model, "a", Method::Put(1, "w1".into())).await;
    compare(&node, &model).await.unwrap();
    node.close().await;
    replace_in(&directory.path().join("tables"), br#""index":1,"#, br#""index":9,"#);
    let node = open().await;
    compare(&node, &model).await.unwrap();
    assert_eq!(node.metrics().table_repairs, 1);
    node.close().await;
}

/// Windows cannot remove an open file.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_file_is_replaced_and_one_that_cannot_be_is_a_trouble() {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    change(&node, &mut model, "a", Method::Put(0, "w1".into())).await;
    for (repairs, file) in (1..).zip(["tables-wal", "tables-shm", "tables"]) {
        compare(&node, &model).await.unwrap();
        std::fs::remove_file(directory.path().join(file)).unwrap();
        change(&node, &mut model, "a", Method::Put(repairs, "w1".into())).await;
        compare(&node, &model).await.unwrap();
        assert_eq!((node.metrics().table_repairs, node.metrics().troubles), (repairs, vec![]), "{file}");
    }
    node.close().await;

    let file = directory.path().join("tables");
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    while !node.metrics().troubles.iter().any(|trouble| trouble.kind == "tables") {
        sleep(Duration::from_millis(20)).await;
    }
    std::fs::remove_dir(&file).unwrap();
    compare(&node, &model).await.unwrap();
    assert_eq!(node.metrics().troubles, []);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_value_in_the_file_causes_a_rebuild() {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let open = async || builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    let node = open().await;
    for name in ["a", "b", "c", "d"] {
        change(&node, &mut model, name, Method::Put(1, format!("owner-{name}"))).await;
    }
    until_asleep(&node, 2).await;
    node.compact().await.unwrap();
    compare(&node, &model).await.unwrap();
    node.close().await;
    // The index changes, too, so SQLite's own check passes.
    replace_in(&directory.path().join("tables"), b"owner-a", b"owner-A");
    let node = open().await;
    within_async(async || compare(&node, &model).await).await;
    node.close().await;
}

/// The restored node finds the file of the abandoned history, and then passes that file's index.
async fn a_restore_replaces_the_file() -> Checked {
    let first = tempfile::tempdir().unwrap();
    let second = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(first.path())).open().await.unwrap();
    for name in ["a", "b", "c", "d"] {
        change(&node, &mut model, name, Method::Put(1, "w1".into())).await;
    }
    until_asleep(&node, 2).await;
    let backup = node.backup().await.unwrap();
    let mut abandoned = model.clone();
    for name in ["a", "e", "f", "g"] {
        change(&node, &mut abandoned, name, Method::Put(2, "w1".into())).await;
    }
    until_asleep(&node, 5).await;
    compare(&node, &abandoned).await?;
    let index = node.state().index();
    node.close().await;
    conflux::restore(Rooms::new(Board(1)), "a", &FileDisk::new(second.path()), &backup).unwrap();
    std::fs::copy(first.path().join("tables"), second.path().join("tables")).unwrap();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(second.path())).open().await.unwrap();
    while node.state().index() <= index {
        change(&node, &mut model, "d", Method::Put(1, "w0".into())).await;
    }
    let checked = compare(&node, &model).await;
    node.close().await;
    checked
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_index_of_words_keeps_rooms_apart() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    let mut model = Model::new();
    change(&node, &mut model, "own", Method::Put(1, "🤔 Cafe\u{301}—log-in, किताब".into())).await;
    change(&node, &mut model, "own", Method::Put(2, "logic".into())).await;
    change(&node, &mut model, "own", Method::Put(3, "other".into())).await;
    let found = async |text: &str| {
        let sql = format!(
            "select id, highlight(items_text, 0, '[', ']'), bm25(items_text) from items_text(words('{text}', 'own')) order by id"
        );
        rows(&node, &sql).await
    };
    assert_eq!(found("CAFÉ in").await[0][1], "🤔 [Cafe\u{301}]—log-[in], किताब");
    assert_eq!((found("किताब").await.len(), found("log").await.len(), found("log ").await.len()), (1, 2, 1));
    let before = found("logic").await;
    for id in 0..20 {
        change(&node, &mut model, "other", Method::Put(id, "logic".into())).await;
    }
    assert_eq!(found("logic").await, before);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_select_that_allows_it_runs_without_a_room() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    for name in ["a", "b", "c", "d"] {
        change(&node, &mut Model::new(), name, Method::Put(1, "anna".into())).await;
    }
    until_asleep(&node, 2).await;
    let anna = Caller::new("anna").unwrap();
    assert_eq!(node.query(None, "mine", &anna, &[]).await.unwrap(), json!([{"n": 4}]));
    for name in ["all", "own", "length"] {
        let error = node.query(None, name, &anna, &[]).await.unwrap_err();
        assert_eq!(error.to_string(), conflux::room_access::NEEDS_ROOM);
    }
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tables_continue_after_a_select_that_cannot_be_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    let ask = async |user: &str, name: &str, arguments: &[Value]| {
        let result = node.query(Some(&room("a")), name, &Caller::new(user).unwrap(), arguments).await;
        result.map_err(|error| error.to_string())
    };
    change(&node, &mut model, "a", Method::Put(1, "w1".into())).await;

    // This is a single step of 10^11 comparisons, which takes seconds.
    let overrun = ask("eve", "slow", &[json!(800_000)]).await.unwrap_err();
    assert!(overrun.contains(r#"the select "slow" ran longer than 100ms"#), "{overrun}");
    let described = conflux::JsonNode::users(&node).unwrap().tables().describe().await.unwrap();
    let slow = described["selects"].as_array().unwrap().iter().find(|select| select["name"] == "slow").unwrap();
    assert_eq!(slow["statements"][0]["has_overrun"], true);
    let paused = ask("eve", "slow", &[json!(2)]).await.unwrap_err();
    assert!(paused.contains("did not run"), "{paused}");

    change(&node, &mut model, "a", Method::Put(2, "w1".into())).await;
    assert_eq!(ask("eve", "own", &[]).await, Ok(json!([{"n": 2}])));
    within_async(async || expect(ask("anna", "slow", &[json!(2)]).await, json!({"Ok": [{"n": 0}]}))).await;
    compare(&node, &model).await.unwrap();
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_accounts_do_not_wait_for_reports() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    compare(&node, &Model::new()).await.unwrap();
    let tables = conflux::JsonNode::users(&node).unwrap().tables().clone();
    let endless = "with recursive up(n) as (select 1 union all select n from up) select count(*) from up";
    let reports = futures_util::future::select_all((0..5).map(|_| Box::pin(tables.sql(endless.into(), Map::new()))));
    let reads = async {
        for _ in 0..3 {
            tables.sql_in(SqlLane::Accounts, "select 1".into(), Map::new()).await.unwrap();
        }
    };
    tokio::select! {
        biased;
        (report, ..) = reports => panic!("the reads have waited for a report: {report:?}"),
        () = reads => {}
    }
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_accounts_read_the_latest_rows_beside_other_writes() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(Rooms::new(Board(1)), FileDisk::new(directory.path())).open().await.unwrap();
    let tables = conflux::JsonNode::users(&node).unwrap().tables().clone();
    let write_and_read = async |name: &str| {
        let sql = format!("select count(*) from items where room = '{name}'");
        for count in 1..=40 {
            node.perform(InRoom::new(&room(name), Method::Put(count, "w0".into()))).await.unwrap();
            // The second read finds the file current, unless the other room has changed.
            for _ in 0..2 {
                let read = tables.sql_in(SqlLane::Accounts, sql.clone(), Map::new()).await.unwrap();
                assert_eq!(read.rows, [[json!(count)]]);
            }
        }
    };
    tokio::join!(write_and_read("a"), write_and_read("b"));
    write_and_read("c").await;
    node.close().await;
}

const ROOMS: u64 = 1500;

/// Returns the disk of a closed node, whose 1,500 rooms each have the text `w0`, and nearly all sleep.
async fn disk_with_sleeping_rooms() -> (FileDisk, Model) {
    let disk = FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::ZERO);
    (disk.clone(), fill_with_sleeping_rooms(disk).await)
}

async fn fill_with_sleeping_rooms(disk: FileDisk) -> Model {
    let node = builder(Rooms::new(Board(1)), disk).open().await.unwrap();
    let calls = (0..ROOMS).map(|nth| node.perform(InRoom::new(&room(&format!("r{nth}")), Method::Put(1, "w0".into()))));
    assert!(futures_util::future::join_all(calls.map(IntoFuture::into_future)).await.iter().all(Result::is_ok));
    until_asleep(&node, ROOMS - 2).await;
    node.compact().await.unwrap();
    node.close().await;
    Model::from_iter((0..ROOMS).map(|nth| ((format!("r{nth}"), 1), "w0".to_owned())))
}

/// Upgrades a cluster whose only node prepares no tables.
async fn upgrade_unprepared<C: Container>(node: &Node<C>) {
    node.upgrade(conflux::NewEdition::started_with().without(["a".into()])).await.unwrap();
}

/// Upgrades to a version that leaves each room as it is, and queries all the while.
async fn an_upgrade_without_changed_rows_fails_no_select() -> Checked {
    let (disk, model) = disk_with_sleeping_rooms().await;
    let versions = After::new(Board(1), Board(2), |items: Items| items).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    compare(&node, &model).await?;
    expect(node.editions().len(), 1)?;
    let anna = Caller::new("anna").unwrap();
    let queries = async {
        let mut queries_after = 0;
        while queries_after < 100 {
            let all = node.query(Some(&room("r0")), "all", &anna, &[]).await.map_err(|error| error.to_string())?;
            expect(all, json!([{"n": ROOMS}]))?;
            queries_after += node.editions().len() - 1;
            sleep(Duration::from_millis(1)).await;
        }
        Checked::Ok(())
    };
    futures_util::future::join(upgrade_unprepared(&node), queries).await.1?;
    compare(&node, &model).await
}

/// Upgrades to a version that converts the sleeping rooms, and adds a table.
async fn an_upgrade_reaches_sleeping_rooms() -> Checked {
    let (disk, mut model) = disk_with_sleeping_rooms().await;
    model.values_mut().for_each(|text| *text = "w1".into());
    let convert = |items: Items| Items::from_iter(items.into_keys().map(|id| (id, "w1".into())));
    let versions = After::new(Board(1), Board(3), convert).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    rows(&node, "select count(*) from items").await;
    let mut refusals = 0;
    let anna = Caller::new("anna").unwrap();
    let queries = async {
        runs(&node, 3).await;
        loop {
            match node.query(Some(&room("r0")), "boards", &anna, &[]).await {
                Ok(boards) => break boards,
                Err(error) => assert!(error.to_string().contains("is being built"), "{error}"),
            }
            refusals += 1;
            assert!(node.status().notice.is_some_and(|notice| notice.contains("tables are being built")));
            sleep(Duration::from_millis(1)).await;
        }
    };
    let boards = futures_util::future::join(upgrade_unprepared(&node), queries).await.1;
    expect(boards, json!([{"n": ROOMS}]))?;
    assert!(refusals > 0);
    compare(&node, &model).await
}

/// A page, with the count that each of its views has last shown.
struct Counts(Page, BTreeMap<u64, Value>);

impl Counts {
    async fn open(pages: &Pages, key: u128, user: &str, views: &[(&str, &str)]) -> Counts {
        let mut counts = Counts(open_page(pages, Some(user), key, 1).await, BTreeMap::new());
        for (number, (name, view)) in (0..).zip(views) {
            assert!(counts.0.open_view(number, Some(room(name)), (*view).into(), Vec::new()));
        }
        while counts.1.len() < views.len() {
            counts.next().await;
        }
        counts
    }

    async fn next(&mut self) -> Value {
        let update: Value = serde_json::from_str(&self.0.next().await.unwrap()).unwrap();
        for view in update["views"].as_array().into_iter().flatten() {
            self.1.insert(view["id"].as_u64().unwrap(), view.get("error").unwrap_or(&view["value"][0]["n"]).clone());
        }
        update
    }

    fn values(&self) -> Vec<&Value> {
        self.1.values().collect()
    }
}

/// One page makes calls, while 300 others with a select over all rooms wait for their turns.
async fn each_update_shows_one_state() -> Checked {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).rooms_awake(100).open().await.unwrap();
    serving(std::slice::from_ref(&node)).await;
    let pages = Pages::new(Arc::new(node.clone()));
    let mut others = Vec::new();
    for key in 2..302 {
        others.push(Counts::open(&pages, key, "other", &[("elsewhere", "all")]).await);
    }
    let mut ben = Counts::open(&pages, 302, "ben", &[("elsewhere", "mine")]).await;
    let mut anna = Counts::open(&pages, 1, "anna", &[("a", "length"), ("a", "own"), ("b", "all")]).await;
    // Only his view makes this page due, while his select waits for its turn.
    let mut carl = Counts::open(&pages, 303, "carl", &[("a", "length"), ("b", "all")]).await;
    for number in 1..=20 {
        let since = node.time();
        let args = vec![json!(number), json!("ben")];
        let room = Some(room("a"));
        let method = "put".into();
        anna.0.call(Call { number, oldest: number, since, again: false, room, method, args });
        let mut last = Value::Null;
        loop {
            let update = anna.next().await;
            expect(anna.values(), [anna.values()[0]; 3])?;
            last = update.get("last").cloned().unwrap_or(last);
            if update.get("answers").is_some() {
                break;
            }
        }
        expect((anna.values()[0], last), (number, number))?;
        // His select has looked up the value of the changed row, so it needs no turn.
        timeout(Duration::from_millis(1), ben.next()).await.map_err(|_| "a related select has waited")?;
        expect(ben.values(), [number])?;
        carl.next().await;
        expect(carl.values(), [number; 2])?;
    }
    for other in &mut others {
        while other.values() != [&json!(20)] {
            timeout(Duration::from_secs(5), other.next()).await.map_err(|_| "a select never got its turn")?;
        }
    }

    // Without selects, the page returns to the first task and keeps its view.
    for view in [1, 2] {
        anna.0.close_view(view);
    }
    sleep(Duration::from_secs(1)).await;
    change(&node, &mut Model::new(), "a", Method::Remove(1)).await;
    anna.next().await;
    expect(anna.values()[0], 19)
}

/// Returns how often SQLite has run a select.
async fn sql_runs(node: &Node<Rooms<Board>>, name: &str) -> u64 {
    let described = conflux::JsonNode::users(node).unwrap().tables().describe().await.unwrap();
    let selects = described["selects"].as_array().unwrap();
    selects.iter().find(|select| select["name"] == name).unwrap()["runs"].as_u64().unwrap()
}

/// Fifty pages watch one text each, and one page watches the rooms in which its user has an item.
async fn an_edit_runs_only_its_readers() -> Checked {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).rooms_awake(100).open().await.unwrap();
    serving(std::slice::from_ref(&node)).await;
    let pages = Pages::new(Arc::new(node.clone()));
    let mut teams = Vec::new();
    for team in 0..50 {
        let mut counts = Counts::open(&pages, 100 + team, "other", &[]).await;
        // All edits are in this room, so each makes the function of every select run.
        assert!(counts.0.open_view(0, Some(room("a")), "valued".into(), vec![json!(format!("team{team}"))]));
        counts.next().await;
        teams.push(counts);
    }
    let put = async |name: &str, id: u64, text: &str| {
        change(&node, &mut Model::new(), name, Method::Put(id, text.into())).await;
    };
    let shows = async |counts: &mut Counts, wanted: u64| {
        timeout(Duration::from_millis(100), counts.next()).await.map_err(|_| "an update is missing")?;
        expect(counts.values(), [wanted])
    };
    put("a", 1, "team7").await;
    shows(&mut teams[7], 1).await?;
    put("a", 1, "team8").await;
    shows(&mut teams[7], 0).await?;
    shows(&mut teams[8], 1).await?;
    sleep(Duration::from_secs(1)).await;
    expect(sql_runs(&node, "valued").await, 50 + 3)?;

    let mut anna = Counts::open(&pages, 1, "anna", &[("elsewhere", "neighbours")]).await;
    put("b", 1, "anna").await;
    shows(&mut anna, 1).await?;
    put("c", 1, "ben").await;
    put("b", 2, "ben").await;
    shows(&mut anna, 2).await?;
    sleep(Duration::from_secs(1)).await;
    expect(sql_runs(&node, "neighbours").await, 3)
}

async fn an_edit_runs_only_the_pages_that_reach_it() -> Checked {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    serving(std::slice::from_ref(&node)).await;
    let mut model = Model::new();
    for id in [10, 20, 30, 40, 50] {
        change(&node, &mut model, "a", Method::Put(id, "w0".into())).await;
    }
    rows(&node, "select count(*) from items").await;
    let pages = Pages::new(Arc::new(node.clone()));
    let mut open = Vec::new();
    for length in 1..=4 {
        let mut counts = Counts::open(&pages, 100 + length, "other", &[]).await;
        assert!(counts.0.open_view(0, Some(room("a")), "page_end".into(), vec![json!(length)]));
        counts.next().await;
        open.push(counts);
    }

    // Each edit has the new ends of the pages that it changes, which are the longest ones.
    let edits: [(Method, &[u64]); 5] = [
        (Method::Put(45, "w0".into()), &[]),
        (Method::Put(25, "w0".into()), &[25, 30]),
        (Method::Remove(40), &[]),
        (Method::Remove(20), &[25, 30, 45]),
        (Method::Put(44, "w0".into()), &[44]),
    ];
    let mut wanted_runs = 4;
    for (method, ends) in edits {
        change(&node, &mut model, "a", method).await;
        for (counts, end) in open[4 - ends.len()..].iter_mut().zip(ends) {
            timeout(Duration::from_millis(100), counts.next()).await.map_err(|_| "an update is missing")?;
            expect(counts.values(), [end])?;
        }
        sleep(Duration::from_secs(1)).await;
        wanted_runs += ends.len();
        expect(sql_runs(&node, "page_end").await, wanted_runs)?;
    }
    Ok(())
}

#[tokio::test]
async fn each_slow_first_result_takes_a_turn_of_its_own() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    let pages = Pages::new(Arc::new(node.clone()));
    let mut anna = Counts::open(&pages, 1, "anna", &[]).await;
    for (view, watch) in (0..).zip([Watch::Present, Watch::Once, Watch::Once, Watch::Present]) {
        assert!(anna.0.watch_view(view, Some(room("a")), "costly".into(), Vec::new(), watch));
    }
    for view in 0..4 {
        assert_eq!(anna.next().await["views"], json!([{"id": view, "value": [{"n": 0}]}]));
    }

    // The views that stay open still change together.
    change(&node, &mut Model::new(), "a", Method::Put(1, "w0".into())).await;
    anna.next().await;
    assert_eq!(anna.values(), [1, 0, 0, 1]);

    // They do not take the turn of a new query.
    change(&node, &mut Model::new(), "a", Method::Put(2, "w0".into())).await;
    rows(&node, "select 1").await;
    assert!(anna.0.watch_view(4, Some(room("a")), "costly".into(), Vec::new(), Watch::Once));
    sleep(Duration::from_millis(200)).await;
    anna.next().await;
    assert_eq!(anna.values(), [2, 0, 0, 2, 2]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_continue_while_the_tables_are_behind() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    let pages = Pages::new(Arc::new(node.clone()));
    let mut anna = Counts::open(&pages, 1, "anna", &[("a", "length"), ("a", "own")]).await;
    // The writer waits for as long as the tables are being read.
    let held = conflux::JsonNode::users(&node).unwrap().views_for(Some(&room("a")), "own").await;
    change(&node, &mut Model::new(), "a", Method::Put(1, "w0".into())).await;
    while anna.values() != [&json!(1), &json!({"code": "failed", "reason": "behind"})] {
        anna.next().await;
    }
    drop(held);
    while anna.values() != [&json!(1), &json!(1)] {
        anna.next().await;
    }
    node.close().await;
    assert!(anna.0.next().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn closing_does_not_wait_for_a_statement_that_awaits_the_writer() {
    let node = builder(Rooms::new(Board(1)), MemoryDisk::new()).open().await.unwrap();
    compare(&node, &Model::new()).await.unwrap();
    let tables = conflux::JsonNode::users(&node).unwrap().tables().clone();
    let begun = tokio::time::Instant::now();
    let _ = tokio::join!(tables.sql("select 1".into(), Map::new()), node.close());
    assert!(begun.elapsed() < Duration::from_secs(5));
}

#[tokio::test]
async fn a_node_refuses_a_wrong_select_with_its_line() {
    struct Wrong;
    impl Container for Wrong {
        type State = ();
        type Method = ();
        type Action = ();
        type Rejection = Reject;
        fn initial(&self) {}
        fn decide(&self, (): &(), (): (), _: &Context<'_>) -> Result<Option<()>, Reject> {
            Ok(None)
        }
        fn reduce(&self, (): &mut (), (): &(), _: &Context<'_>) {}
        fn users(&self) -> Users<(), ()> {
            Users::new(|()| true).select("list", Select::new("select 1,\n titel"), |(), _, (): ()| Ok(()))
        }
    }
    let error = builder(Wrong, MemoryDisk::new()).open().await.err().unwrap().to_string();
    assert!(error.ends_with(r#"the select "list": no such column: titel, in line 2 of the SQL: titel"#), "{error}");
}

/// Runs a check on real files and threads. Each thread calls `prepare`.
fn on_threads(check: impl Future<Output = Checked>, prepare: impl Fn() + Send + Sync + 'static) -> Checked {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(2).enable_all().on_thread_start(prepare).build().unwrap().block_on(check)
}

/// Runs a check on this thread alone, with a simulated clock.
fn simulated(check: impl Future<Output = Checked> + Send + 'static) -> Checked {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime.block_on(async { Process::new(|| ()).spawn(check).await.unwrap() })
}

#[test]
fn a_restart_finds_the_rooms_that_have_ended_or_slept() {
    on_threads(an_old_file_catches_up(), || ()).unwrap();
}

#[test]
fn a_restore_shows_no_rows_from_after_its_backup() {
    on_threads(a_restore_replaces_the_file(), || ()).unwrap();
}

#[test]
fn no_file_has_erased_words_after_a_purge() {
    on_threads(a_purge_erases_the_words(), || ()).unwrap();
}

#[test]
fn a_table_answers_only_once_it_has_all_converted_rooms() {
    simulated(an_upgrade_reaches_sleeping_rooms()).unwrap();
}

#[test]
fn selects_continue_through_an_upgrade_that_changes_no_row() {
    simulated(an_upgrade_without_changed_rows_fails_no_select()).unwrap();
}

#[test]
fn only_the_selects_that_have_read_a_row_run_again() {
    simulated(an_edit_runs_only_its_readers()).unwrap();
}

#[test]
fn an_edit_beyond_a_page_runs_no_select() {
    simulated(an_edit_runs_only_the_pages_that_reach_it()).unwrap();
}

#[test]
fn views_selects_and_answers_of_an_update_have_one_index() {
    simulated(each_update_shows_one_state()).unwrap();
}

#[cfg(feature = "bugs")]
mod planted {
    use conflux::bugs::{Bug, plant};

    use super::*;

    #[test]
    fn bugs_of_the_file_are_found() {
        for bug in [Bug::TableKeepsRows, Bug::TableForgetsEndedRooms, Bug::TableMissesSleepers] {
            assert!(on_threads(an_old_file_catches_up(), move || plant(Some(bug))).is_err(), "{bug:?}");
        }
        assert!(on_threads(a_restore_replaces_the_file(), || plant(Some(Bug::TableSurvivesRestore))).is_err());
        assert!(on_threads(a_purge_erases_the_words(), || plant(Some(Bug::PurgeKeepsWords))).is_err());
    }

    #[test]
    fn bugs_of_builds_are_found() {
        for bug in [Bug::TableMissesMigration, Bug::TrialOverlooksRows, Bug::HalfBuiltTableAnswers] {
            plant(Some(bug));
            assert!(simulated(an_upgrade_reaches_sleeping_rooms()).is_err(), "{bug:?}");
        }
    }

    #[test]
    fn open_selects_outside_a_node_find_a_missing_read() {
        let stale_after_a_first_item = || {
            let container = Rooms::new(Board(1));
            let before = container.initial();
            let mut selects = conflux::tables::OpenSelects::new(&container, &before).unwrap();
            let caller = Caller::new("anna").unwrap();
            let mine = conflux::tables::OpenSelect { room: None, name: "mine".into(), caller, arguments: Vec::new() };
            selects.open(&container, &before, mine).unwrap();
            let mut after = before.clone();
            container.reduce(
                &mut after,
                &InRoom::new(&room("a"), Method::Put(1, "anna".into())),
                &Context::for_tests(),
            );
            selects.advance(&container, &before, &after, vec![Some(room("a"))]).unwrap().len()
        };
        assert_eq!(stale_after_a_first_item(), 0);
        plant(Some(Bug::EmptyLookupIsNoRead));
        // A stall of the machine may cost a run its witness.
        assert!((0..5).any(|_| stale_after_a_first_item() == 1));
    }

    #[test]
    fn bugs_of_updates_are_found() {
        for bug in [Bug::SelectKeepsResult, Bug::SelectLagsUpdate] {
            plant(Some(bug));
            assert!(simulated(each_update_shows_one_state()).is_err(), "{bug:?}");
        }
        plant(Some(Bug::FirstReadsStay));
        assert!(simulated(an_edit_runs_only_its_readers()).is_err());
        plant(Some(Bug::FirstBoundStays));
        assert!(simulated(an_edit_runs_only_the_pages_that_reach_it()).is_err());
    }
}
