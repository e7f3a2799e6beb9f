//! Tests that upgrades and imports keep the values of a `unique` distinct.

use std::io::{Cursor, Read};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};

use conflux::repair::{HoldChange, HoldStep, ImportError, ImportOptions, JsonRepairs, read_source};
use conflux::{Digest, NewEdition, RoomScope};
use futures_util::future::join;

use super::*;

/// Handles in rooms. Version 1 has no table, and later versions keep the handles unique.
struct Handles(u32);

impl Container for Handles {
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

    fn reduce(&self, items: &mut Items, action: &Method, context: &Context<'_>) {
        Board(1).reduce(items, action, context);
    }

    fn ended(&self, items: &Items) -> bool {
        items.is_empty()
    }

    fn version(&self) -> u32 {
        self.0
    }

    fn tables(&self) -> Vec<Table> {
        let handles = Table::new("handles", "$id").column("value", ColumnType::Text).unique(["value"], "It is taken.");
        if self.0 == 1 { Vec::new() } else { vec![handles] }
    }
}

/// Pairs of a room and its new handle. The empty handle ends the room.
type Changes<'a> = &'a [(&'a str, &'a str)];

async fn set<C: Container<Method = InRoom<Method>>>(node: &Node<C>, changes: Changes<'_>) {
    for (name, handle) in changes {
        let method = if handle.is_empty() { Method::Remove(1) } else { Method::Put(1, (*handle).to_owned()) };
        change(node, &mut Model::new(), name, method).await;
    }
}

/// Calls two further rooms, and waits until only they are awake.
async fn put_to_sleep<C: Container<Method = InRoom<Method>>>(node: &Node<C>) {
    set(node, &[("y", "yara"), ("z", "zeno")]).await;
    let awake_count = || {
        let all = node.all_rooms();
        all.container.rooms().unwrap().count(&all.state)
    };
    while awake_count() > 2 {
        sleep(Duration::from_millis(20)).await;
    }
}

/// Leaves sleeping rooms of version 1 on a disk.
async fn fill(disk: &FileDisk, changes: Changes<'_>) {
    let node = builder(Rooms::new(Handles(1)), disk.clone()).open().await.unwrap();
    set(&node, changes).await;
    put_to_sleep(&node).await;
    node.close().await;
}

fn simulated_disk() -> FileDisk {
    FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::ZERO)
}

fn in_lower_case(items: Items) -> Items {
    items.into_iter().map(|(id, handle)| (id, handle.to_lowercase())).collect()
}

/// Checks that a result is the refusal of a duplicate.
fn expect_duplicate<T>(result: Result<T, impl ToString>, handle: &str, [first, second]: [&str; 2]) -> Checked {
    let message = result.err().ok_or("the duplicate was accepted")?.to_string();
    let wanted = format!("the rooms {first:?} and {second:?} share a value of value in the table handles: {handle:?}");
    if message.contains(&wanted) { Ok(()) } else { Err(message) }
}

async fn a_migration_waits_until_its_duplicates_are_gone() -> Checked {
    let disk = simulated_disk();
    fill(&disk, &[("a", "Bob"), ("b", "bob")]).await;
    let versions = After::new(Handles(1), Handles(2), in_lower_case).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    expect_duplicate(node.upgrade(NewEdition::started_with()).await, "bob", ["a", "b"])?;
    expect_duplicate(node.try_upgrade(NewEdition::started_with()).await, "bob", ["a", "b"])?;

    set(&node, &[("b", "bOB")]).await;
    let refused = node.upgrade(NewEdition::started_with()).await;
    expect_duplicate(refused, "bob", ["a", "b"])?;

    set(&node, &[("b", "Ben")]).await;
    node.upgrade(NewEdition::started_with()).await.map_err(|error| error.to_string())?;
    let handles = rows(&node, "select value from handles order by room").await;
    node.close().await;
    expect(handles, [["bob"], ["ben"], ["yara"], ["zeno"]])
}

#[derive(Default)]
struct Gate {
    is_reached: OnceLock<()>,
    is_open: OnceLock<()>,
}

/// The gates by the handles that mark their rooms. A conversion is a plain function, so it can capture none.
static GATES: Mutex<BTreeMap<String, Arc<Gate>>> = Mutex::new(BTreeMap::new());
static NEXT_MARK: AtomicUsize = AtomicUsize::new(0);

fn convert_at_gate(items: Items) -> Items {
    let gate = items.values().find_map(|handle| GATES.lock().unwrap().get(handle).cloned());
    if let Some(gate) = gate {
        gate.is_reached.get_or_init(|| ());
        gate.is_open.wait();
    }
    in_lower_case(items)
}

/// Makes `changes` while the trial converts its first copy of the sleeping rooms, and returns the result of the upgrade.
async fn upgrade_during(changes: Changes<'_>, do_rooms_sleep_again: bool) -> Checked {
    let directory = tempfile::tempdir().unwrap();
    let disk = FileDisk::new(directory.path());
    let gate = Arc::new(Gate::default());
    let mark = format!("mark{}", NEXT_MARK.fetch_add(1, Ordering::Relaxed));
    GATES.lock().unwrap().insert(mark.clone(), gate.clone());
    fill(&disk, &[("a", "anna"), ("b", "ben"), ("marked", mark.as_str())]).await;
    let versions = After::new(Handles(1), Handles(2), convert_at_gate).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();

    let interfere = async {
        conflux_testkit::until(|| gate.is_reached.get().is_some(), |is_reached| *is_reached).await;
        set(&node, changes).await;
        if do_rooms_sleep_again {
            put_to_sleep(&node).await;
        }
        gate.is_open.get_or_init(|| ());
    };
    let upgraded = join(node.upgrade(NewEdition::started_with()), interfere).await.0;
    node.close().await;
    upgraded.map(drop).map_err(|error| error.to_string())
}

const TRANSFER: Changes<'static> = &[("a", "alma"), ("b", "anna")];

#[test]
fn a_duplicate_of_sleeping_rooms_refuses_an_upgrade() {
    simulated(a_migration_waits_until_its_duplicates_are_gone()).unwrap();
}

#[test]
fn a_call_during_the_trial_cannot_add_a_duplicate() {
    for do_rooms_sleep_again in [false, true] {
        let upgraded = on_threads(upgrade_during(&[("b", "Anna")], do_rooms_sleep_again), || ());
        expect_duplicate(upgraded, "anna", ["a", "b"]).unwrap();
    }
}

#[test]
fn a_value_may_change_its_room_during_the_trial() {
    on_threads(upgrade_during(TRANSFER, true), || ()).unwrap();
    on_threads(upgrade_during(&[("a", ""), ("b", "anna")], false), || ()).unwrap();
}

type App = Node<Rooms<Handles>>;

fn scope(prefix: &str) -> RoomScope {
    RoomScope::new([prefix.to_owned()], [])
}

async fn open(disk: &FileDisk) -> App {
    let node = builder(Rooms::new(Handles(2)), disk.clone()).open().await.unwrap();
    rows(&node, "select * from handles").await;
    node
}

/// Exports the rooms `acme/` in the order of their names.
async fn export(node: &App) -> String {
    let mut text = String::new();
    node.export_rooms(scope("acme/")).await.unwrap().read_to_string(&mut text).unwrap();
    let mut lines = Vec::from_iter(text.lines());
    let room_count = lines.len() - 1;
    lines[..room_count].sort_unstable();
    lines.join("\n") + "\n"
}

fn swapped(file: &str) -> String {
    file.replace("anna", "other").replace("ben", "anna").replace("other", "ben")
}

fn options(file: &str) -> ImportOptions {
    ImportOptions { source: read_source(file.as_bytes()).unwrap(), release_effects: false }
}

async fn plan(node: &App, file: &str) -> Result<Digest, ImportError> {
    let plan = node.plan_import(options(file), Box::new(Cursor::new(file.to_owned()))).await?;
    Ok(Digest(u128::from_str_radix(&plan.tested_on, 16).unwrap()))
}

async fn hold(node: &App, prefix: &str, import: Digest) {
    let change = HoldChange { scope: scope(prefix), import: Some(import), step: HoldStep::Begin };
    JsonRepairs::change_hold(node, change).await.unwrap();
}

async fn put(node: &App, file: &str, import: Digest) -> Result<u64, ImportError> {
    node.put_rooms(options(file), import, Box::new(Cursor::new(file.to_owned()))).await
}

async fn an_import_adds_no_duplicate() -> Checked {
    let node = open(&simulated_disk()).await;
    set(&node, &[("acme/1", "anna"), ("acme/2", "ben"), ("bolt/1", "cleo")]).await;
    put_to_sleep(&node).await;
    let file = export(&node).await;
    expect_duplicate(plan(&node, &file.replace("ben", "anna")).await, "anna", ["acme/1", "acme/2"])?;
    expect_duplicate(plan(&node, &file.replace("ben", "cleo")).await, "cleo", ["acme/2", "bolt/1"])?;

    // A sign-up takes the handle between the dry run and the hold.
    let late = file.replace("ben", "dora");
    let import = plan(&node, &late).await.unwrap();
    set(&node, &[("bolt/2", "dora")]).await;
    hold(&node, "acme/", import).await;
    expect_duplicate(put(&node, &late, import).await, "dora", ["acme/2", "bolt/2"])?;
    let handles = "select value from handles where room like 'acme/%' order by room";
    expect(rows(&node, handles).await, [["anna"], ["ben"]])?;

    let swap = swapped(&file);
    let import = plan(&node, &swap).await.unwrap();
    hold(&node, "acme/", import).await;
    expect(put(&node, &swap, import).await.unwrap(), 2)?;
    expect(rows(&node, handles).await, [["ben"], ["anna"]])?;
    node.close().await;
    Ok(())
}

#[test]
fn an_import_may_swap_values_but_adds_no_duplicate() {
    simulated(an_import_adds_no_duplicate()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_import_of_new_values_waits_for_an_earlier_import() {
    let node = open(&simulated_disk()).await;
    set(&node, &[("acme/1", "anna")]).await;
    let file = export(&node).await.replace("anna", "alma");
    hold(&node, "bolt/", Digest(1)).await;
    let refusal = plan(&node, &file).await.unwrap_err().to_string();
    assert!(refusal.contains("finish that import first"), "{refusal}");

    node.release_rooms(scope("bolt/")).await.unwrap();
    let import = plan(&node, &file).await.unwrap();
    hold(&node, "acme/", import).await;
    hold(&node, "bolt/", Digest(1)).await;
    assert_eq!(put(&node, &file, import).await, Ok(1));
    node.close().await;
}

/// Waits until the node reports a duplicate, or until it reports none.
async fn until_duplicate<C: Container>(node: &Node<C>, is_wanted: bool) -> Option<String> {
    let reported = || node.metrics().troubles.into_iter().find(|trouble| trouble.kind == "duplicate");
    let wait = async {
        while reported().is_some() != is_wanted {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(15), wait).await.expect("the trouble follows within seconds");
    reported().map(|trouble| trouble.problem)
}

/// Abandons an import that swaps the handles of `acme/00` and `acme/99` after its first batch, which lacks the latter.
async fn abandon_a_swap(node: &App) {
    set(node, &[("acme/00", "anna"), ("acme/99", "ben")]).await;
    for nth in 1..64 {
        let name = format!("acme/{nth:02}");
        let handle = format!("earlier{nth}");
        set(node, &[(name.as_str(), handle.as_str())]).await;
    }
    let file = swapped(&export(node).await).replace("earlier", "later");
    let import = plan(node, &file).await.unwrap();
    hold(node, "acme/", import).await;

    let first = room("acme/00");
    let is_put = || node.all_rooms().state_with(Some(&first)).unwrap().get(&first).unwrap()[&1] == "ben";
    let mut states = node.watch_state();
    let first_batch = async {
        while !is_put() {
            states.next().await.unwrap();
        }
    };
    tokio::select! {
        biased;
        () = first_batch => {}
        result = put(node, &file, import) => panic!("the import has ended: {result:?}"),
    }
    node.release_rooms(scope("acme/")).await.unwrap();
}

async fn a_duplicate_is_reported_until_it_is_gone() -> Checked {
    let disk = simulated_disk();
    let node = open(&disk).await;
    abandon_a_swap(&node).await;
    let problem = until_duplicate(&node, true).await.unwrap();
    assert!(problem.contains(r#"the rooms "acme/00" and "acme/99""#), "{problem}");
    node.close().await;

    let versions = After::new(Handles(2), Handles(3), in_lower_case).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    expect(until_duplicate(&node, true).await, problem)?;
    // The duplicate is not the new code's fault, so it stops no deploy.
    node.upgrade(NewEdition::started_with()).await.map_err(|error| error.to_string())?;
    rows(&node, "select * from handles").await;
    set(&node, &[("acme/99", "anna")]).await;
    until_duplicate(&node, false).await;
    node.close().await;
    Ok(())
}

#[test]
fn an_abandoned_import_leaves_a_trouble_but_stops_no_deploy() {
    simulated(a_duplicate_is_reported_until_it_is_gone()).unwrap();
}

#[cfg(feature = "bugs")]
#[test]
fn bugs_of_unique_values_are_found() {
    use conflux::bugs::{Bug, plant};

    let upgraded = on_threads(upgrade_during(TRANSFER, true), || plant(Some(Bug::UniqueTrialKeepsOldValues)));
    expect_duplicate(upgraded, "anna", ["a", "b"]).unwrap();
    plant(Some(Bug::UniqueTrialSkipsSleepers));
    assert!(simulated(a_migration_waits_until_its_duplicates_are_gone()).is_err());
    plant(Some(Bug::ImportSkipsUnique));
    assert!(simulated(an_import_adds_no_duplicate()).is_err());
    plant(None);
}
