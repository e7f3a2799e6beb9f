//! Tests the leader's lookups on tables in a file and in memory.

use conflux::repair::{HoldChange, HoldStep, JsonRepairs};
use conflux::timeline::{DryRunQuery, Moment, TimelineError};
use conflux::{Digest, Index, Lookup, NewEdition, PerformError, RoomScope, Wake};
use futures_util::future::{join, join_all};

use super::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    handle: Option<String>,
    /// Whether a timer is due that counts the handles.
    is_counting: bool,
    counted: Option<usize>,
}

/// The last three are always rejected, with their answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    Claim(String),
    Release,
    StartCount,
    Count,
    Counted(usize),
    Owners,
    CountCapitals,
    ShowCount,
}

struct Accounts(u32);

#[derive(Deserialize)]
struct Owner {
    room: String,
    handle: String,
}

impl Container for Accounts {
    type State = Account;
    type Method = Request;
    type Action = Request;
    type Rejection = Reject;

    fn initial(&self) -> Account {
        Account::default()
    }

    fn decide(&self, account: &Account, request: Request, context: &Context<'_>) -> Result<Option<Request>, Reject> {
        let handles = Lookup::new("handles").range("handle", ""..);
        match request {
            Request::Count => Ok(Some(Request::Counted(context.count(&handles)))),
            Request::Owners => {
                let owners = context.find::<Owner>(&handles).into_iter().map(|it| (it.handle, it.room));
                Err(Reject::new(json!(Vec::from_iter(owners)).to_string()))
            }
            Request::CountCapitals => {
                Err(Reject::new(context.count(&Lookup::new("handles").range("handle", "A".."a")).to_string()))
            }
            Request::ShowCount => Err(Reject::new(json!(account.counted).to_string())),
            action => Ok(Some(action)),
        }
    }

    fn reduce(&self, account: &mut Account, action: &Request, _: &Context<'_>) {
        match action {
            Request::Claim(handle) => account.handle = Some(handle.clone()),
            Request::Release => account.handle = None,
            Request::StartCount => account.is_counting = true,
            Request::Counted(count) => {
                account.is_counting = false;
                account.counted = Some(*count);
            }
            _ => unreachable!("it is not an action"),
        }
    }

    fn wake(&self, account: &Account) -> Option<Wake<Request>> {
        account.is_counting.then_some(Wake { at: Duration::ZERO, method: Request::Count })
    }

    fn version(&self) -> u32 {
        self.0
    }

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("handles", "").column("handle", ColumnType::Text).unique(["handle"], "taken")]
    }
}

trait App: Container<Method = InRoom<Request>> {}

impl<C: Container<Method = InRoom<Request>>> App for C {}

const NEVER_PROPOSED: &str = "never proposed";

/// Returns the rejection of a call, `done`, or [`NEVER_PROPOSED`].
async fn try_once<C: App>(node: &Node<C>, name: &str, request: Request) -> String {
    match node.perform(InRoom::new(&room(name), request)).await {
        Ok(_) => "done".to_owned(),
        Err(PerformError::Rejected { rejection, .. }) => rejection.to_string(),
        Err(PerformError::NeverProposed { .. }) => NEVER_PROPOSED.to_owned(),
        Err(error) => panic!("{error}"),
    }
}

/// Like [`try_once`], but repeats a call that a stalled machine has kept from its table.
async fn ask<C: App>(node: &Node<C>, name: &str, request: Request) -> String {
    for _ in 0..30 {
        let answer = try_once(node, name, request.clone()).await;
        if answer != NEVER_PROPOSED {
            return answer;
        }
    }
    panic!("the table stays unready: {:?}", node.status().notice);
}

fn claim(handle: &str) -> Request {
    Request::Claim(handle.to_owned())
}

/// The rooms by their handles.
type Owners = BTreeMap<String, String>;

async fn compare_owners<C: App>(node: &Node<C>, owners: &Owners) -> Checked {
    expect(ask(node, "reader", Request::Owners).await, json!(Vec::from_iter(owners)).to_string())
}

/// Claims and releases handles in more rooms than may be awake.
async fn trade<C: App>(node: &Node<C>, owners: &mut Owners, random: &mut Random, calls: usize) -> Checked {
    for _ in 0..calls {
        let name = format!("r{}", random.below(8));
        let handle = format!("h{}", random.below(8));
        let releases = random.below(4) == 0;
        let is_taken = !releases && owners.get(&handle).is_some_and(|owner| *owner != name);
        let answer = ask(node, &name, if releases { Request::Release } else { claim(&handle) }).await;
        expect(answer, if is_taken { "taken" } else { "done" })?;
        if !is_taken {
            owners.retain(|_, owner| *owner != name);
            owners.extend((!releases).then_some((handle, name)));
        }
        if random.below(3) == 0 {
            compare_owners(node, owners).await?;
        }
    }
    Ok(())
}

fn simulated_disk() -> FileDisk {
    FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::ZERO)
}

async fn open(disk: &FileDisk) -> Node<Rooms<Accounts>> {
    builder(Rooms::new(Accounts(1)), disk.clone()).open().await.unwrap()
}

async fn lookups_follow_sleeping_rooms(disk: FileDisk) -> Checked {
    let node = open(&disk).await;
    let mut owners = Owners::new();
    let mut random = Random::new(1);
    for _ in 0..3 {
        trade(&node, &mut owners, &mut random, 25).await?;
        // The writer makes a pass.
        rows(&node, "select 1").await;
    }
    let names = Vec::from_iter((0..20).map(|nth| format!("rival{nth}")));
    let answers = join_all(names.iter().map(|name| ask(&node, name, claim("last")))).await;
    node.close().await;
    expect(answers.iter().filter(|answer| *answer == "done").count(), 1)
}

#[test]
fn lookups_in_memory_see_sleeping_rooms_and_their_own_batch() {
    simulated(lookups_follow_sleeping_rooms(simulated_disk())).unwrap();
}

#[test]
fn lookups_in_a_file_see_sleeping_rooms_and_their_own_batch() {
    let directory = tempfile::tempdir().unwrap();
    on_threads(lookups_follow_sleeping_rooms(FileDisk::new(directory.path())), || ()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_new_leader_finds_the_rows_of_the_last() {
    let directory = tempfile::tempdir().unwrap();
    let channel = MemoryChannel::new();
    let names = ["a", "b", "c"];
    let mut nodes = Vec::new();
    for name in names {
        let builder = Node::builder(Rooms::new(Accounts(1)), name).founders(names).channel(channel.clone());
        let builder = builder.disk(FileDisk::new(directory.path().join(name))).rooms_awake(2);
        nodes.push(builder.default_deadline(Duration::from_secs(60)).open().await.unwrap());
    }
    serving(&nodes).await;
    let mut owners = Owners::new();
    let mut random = Random::new(2);
    for node in &nodes {
        trade(node, &mut owners, &mut random, 12).await.unwrap();
        node.transfer_leadership(None).await.unwrap();
        compare_owners(node, &owners).await.unwrap();
    }
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_takes_the_pinned_copy_and_lookups_continue() {
    let directory = tempfile::tempdir().unwrap();
    let node = open(&FileDisk::new(directory.path())).await;
    assert_eq!(ask(&node, "a", claim("xylophone")).await, "done");
    rows(&node, "select 1").await;
    assert_eq!(ask(&node, "a", claim("anna")).await, "done");

    let member = node.purge().await.unwrap().members.remove(0);
    assert_eq!((member.pending, member.left), (None, Vec::new()));
    assert_eq!(files_with(directory.path(), "xylophone"), Vec::<String>::new());
    assert_eq!(ask(&node, "b", claim("anna")).await, "taken");
    node.close().await;
    assert!(!directory.path().join("tables-wal").exists(), "the writer has closed the file last");
}

/// Windows cannot remove an open file.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_that_finds_the_file_lost_has_it_built_again() {
    let directory = tempfile::tempdir().unwrap();
    let disk = FileDisk::new(directory.path());
    let node = open(&disk).await;
    assert_eq!(ask(&node, "a", claim("anna")).await, "done");
    node.close().await;

    let node = open(&disk).await;
    node.linearizable_state().await.unwrap();
    rows(&node, "select 1").await;
    std::fs::remove_file(directory.path().join("tables")).unwrap();
    assert_eq!(ask(&node, "b", claim("anna")).await, "taken");
    assert!(node.metrics().table_repairs > 0);
    node.close().await;
}

/// Restarts a node with two handles, so that the next lookup is the first of its fork.
async fn restarted() -> Node<Rooms<Accounts>> {
    let disk = simulated_disk();
    let node = open(&disk).await;
    for name in ["a", "b"] {
        assert_eq!(try_once(&node, name, claim(name)).await, "done");
    }
    node.close().await;
    open(&disk).await
}

async fn the_first_lookup_waits_for_the_writer() -> Checked {
    let node = restarted().await;
    try_once(&node, "a", Request::Release).await;
    rows(&node, "select 1").await;
    // After that pass, the writer is in no hurry.
    try_once(&node, "b", Request::Release).await;
    let begun = tokio::time::Instant::now();
    expect(try_once(&node, "b", Request::Owners).await, "[]")?;
    expect(begun.elapsed() < Duration::from_millis(50), true)
}

#[test]
fn the_first_lookup_of_a_leader_is_exact_and_quick() {
    simulated(the_first_lookup_waits_for_the_writer()).unwrap();
}

#[test]
fn a_call_waits_behind_a_timer_that_waits_for_its_table() {
    let check = async {
        let node = restarted().await;
        try_once(&node, "a", Request::Release).await;
        rows(&node, "select 1").await;
        try_once(&node, "b", Request::StartCount).await;
        expect(try_once(&node, "b", Request::ShowCount).await, "1")?;
        expect(node.status().notice.filter(|notice| notice.contains("fail")), Value::Null)
    };
    simulated(check).unwrap();
}

async fn only_an_import_stops_lookups() -> Checked {
    let node = open(&simulated_disk()).await;
    let scope = RoomScope::new(["acme/".to_owned()], []);
    expect(try_once(&node, "a", claim("anna")).await, "done")?;
    node.hold_rooms(scope.clone()).await.unwrap();
    expect(try_once(&node, "b", claim("ben")).await, "done")?;

    let change = HoldChange { scope: scope.clone(), import: Some(Digest(1)), step: HoldStep::Begin };
    JsonRepairs::change_hold(&node, change).await.unwrap();
    let (claimed, released) = join(try_once(&node, "c", claim("cleo")), try_once(&node, "b", Request::Release)).await;
    expect([claimed, released], [NEVER_PROPOSED, "done"])?;
    expect(try_once(&node, "a", Request::StartCount).await, "done")?;
    expect(try_once(&node, "a", Request::ShowCount).await, "null")?;

    node.release_rooms(scope).await.unwrap();
    let counted = async {
        while try_once(&node, "a", Request::ShowCount).await != "1" {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(5), counted).await.map_err(|_| "the timer has not run".to_owned())
}

#[test]
fn an_import_stops_lookups_and_lets_other_calls_pass() {
    simulated(only_an_import_stops_lookups()).unwrap();
}

fn in_capitals(account: Account) -> Account {
    Account { handle: account.handle.map(|handle| handle.to_uppercase()), ..account }
}

/// Counts the handles in capitals all through an upgrade that converts those of `rooms` rooms.
async fn lookups_continue_through_an_upgrade(disk: FileDisk, rooms: usize, is_prepared: bool) -> Checked {
    let node = open(&disk).await;
    let names = Vec::from_iter((0..rooms).map(|nth| format!("r{nth}")));
    join_all(names.iter().map(|name| ask(&node, name, claim(name)))).await;
    until_asleep(&node, rooms as u64 - 2).await;
    node.compact().await.unwrap();
    node.close().await;

    let versions = After::new(Accounts(1), Accounts(2), in_capitals).unwrap();
    let node = builder(Rooms::new(versions), disk).upgrades_itself().open().await.unwrap();
    let edition = NewEdition::started_with();
    let edition = if is_prepared { edition } else { edition.without(["a".into()]) };
    let count = async {
        loop {
            let was_upgraded = node.container().version() == 2;
            let answer = ask(&node, "reader", Request::CountCapitals).await;
            if was_upgraded || answer != "0" {
                return expect(answer, rooms.to_string());
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    let (upgraded, counted) = join(node.upgrade(edition), count).await;
    node.close().await;
    upgraded.map_err(|error| error.to_string()).and(counted)
}

#[test]
fn lookups_stay_exact_through_an_unprepared_deploy() {
    simulated(lookups_continue_through_an_upgrade(simulated_disk(), 1100, false)).unwrap();
}

#[test]
fn lookups_continue_on_the_prepared_file_of_a_deploy() {
    let directory = tempfile::tempdir().unwrap();
    on_threads(lookups_continue_through_an_upgrade(FileDisk::new(directory.path()), 20, true), || ()).unwrap();
}

#[cfg(feature = "bugs")]
#[test]
fn bugs_of_the_leaders_lookups_are_found() {
    use conflux::bugs::{Bug, plant};

    plant(Some(Bug::PinOfEarlierCode));
    assert!(simulated(the_first_lookup_waits_for_the_writer()).is_err());
    plant(Some(Bug::LookupPassesImport));
    assert!(simulated(only_an_import_stops_lookups()).is_err());
}

/// Returns the rejection of a dry run of a claim.
async fn dry_claim(
    node: &Node<Rooms<Accounts>>,
    index: Option<Index>,
    handle: &str,
) -> Result<Option<String>, TimelineError> {
    let mut query = DryRunQuery::default();
    query.at = Moment::new(index, Some("new"));
    query.method = "claim".into();
    query.args = vec![json!(handle)];
    let mut timeline = node.timeline();
    #[expect(clippy::disallowed_methods, reason = "the methods of a timeline block")]
    let done = tokio::task::spawn_blocking(move || timeline.dry_run(&query));
    Ok(done.await.unwrap()?.result.reason)
}

async fn dry_runs_search_tables(disk: impl Disk) {
    let node = builder(Rooms::new(Accounts(1)), disk).open().await.unwrap();
    for handle in ["anna", "alma"] {
        assert_eq!(ask(&node, "a", claim(handle)).await, "done");
    }
    let taken = Some("taken".to_owned());
    assert_eq!(dry_claim(&node, Some(Index(1)), "anna").await.unwrap(), taken);
    assert_eq!(dry_claim(&node, None, "anna").await.unwrap(), None);

    for name in ["b", "c", "d"] {
        assert_eq!(ask(&node, name, claim(name)).await, "done");
    }
    until_asleep(&node, 2).await;
    assert_eq!(dry_claim(&node, None, "alma").await.unwrap(), taken);
    let refusal = dry_claim(&node, Some(Index(2)), "alma").await.unwrap_err().to_string();
    assert!(refusal.ends_with("run it on the present state"), "{refusal}");
    // The dry runs have left no rows behind.
    assert_eq!(ask(&node, "e", claim("anna")).await, "done");
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_searches_the_present_and_a_past_without_sleepers() {
    let directory = tempfile::tempdir().unwrap();
    dry_runs_search_tables(FileDisk::new(directory.path())).await;
    dry_runs_search_tables(simulated_disk()).await;
}
