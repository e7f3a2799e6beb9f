//! Holds and imports of rooms, in a bank whose tenants are `acme/` and `other/`. The tests of the command use scripts.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::repair::{HoldChange, HoldStep, ImportError, ImportOptions, ImportPlan, JsonRepairs, read_source};
use conflux::{
    After, Caller, Container, Context, Digest, EffectCall, EffectError, Effects, FileDisk, InRoom, JsonNews, JsonNode,
    MemoryChannel, Node, NodeBuilder, PerformError, Random, Reject, RoomScope, Rooms, Table, Users, Wake,
};
use conflux_core::sleep::PIECE_BYTES;
use futures_util::{FutureExt, StreamExt};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::common::table::room;
use crate::common::{close, leading, runs, serving, wait_for_notice};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Add(i64),
    /// Pays to another room.
    Pay(i64, String),
    /// Adds 1 at a time of `elapsed`.
    Later(Duration),
    Ring,
    /// Replaces the notes by one of this many bytes.
    Note(usize),
    /// Opens or closes a mail.
    Mail(bool),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    balance: i64,
    timer: Option<Duration>,
    notes: Vec<String>,
    has_mail: bool,
}

/// The number is the version. Version 2 counts in cents.
struct Bank(u32);

impl Container for Bank {
    type State = Account;
    type Method = Method;
    type Action = Method;
    type Rejection = Reject;

    fn version(&self) -> u32 {
        self.0
    }

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("notes", "notes.$position")]
    }

    fn users(&self) -> Users<Account, Method> {
        Users::new(|method| matches!(method, Method::Note(_)))
            .view("balance", |account: &Account, _, ()| Ok::<_, Reject>(account.balance))
    }

    fn initial(&self) -> Account {
        Account::default()
    }

    fn decide(&self, _: &Account, method: Method, context: &Context<'_>) -> Result<Option<Method>, Reject> {
        if matches!(method, Method::Ring) && context.room().is_some_and(|room| &**room == "other/payer") {
            context.also("acme/0", &Method::Add(10));
        }
        let Method::Pay(amount, to) = &method else { return Ok(Some(method)) };
        context.also(to, &Method::Add(*amount));
        Ok(Some(Method::Add(-amount)))
    }

    fn reduce(&self, account: &mut Account, action: &Method, _: &Context<'_>) {
        match action {
            Method::Add(amount) => account.balance += amount,
            Method::Later(at) => account.timer = Some(*at),
            Method::Ring => (account.balance, account.timer) = (account.balance + 1, None),
            Method::Note(bytes) => account.notes = vec!["x".repeat(*bytes)],
            Method::Mail(is_open) => account.has_mail = *is_open,
            Method::Pay(..) => unreachable!("it is not an action"),
        }
    }

    fn wake(&self, account: &Account) -> Option<Wake<Method>> {
        account.timer.map(|at| Wake { at, method: Method::Ring })
    }

    fn effects(&self, account: &Account, effects: &mut Effects<Method>) {
        if account.has_mail {
            effects.add("0f8fad5b-d9cb-469f-a165-70867728950e", "mail", &(), |_, _| Method::Mail(false));
        }
    }

    fn invariant(&self, account: &Account) -> Result<(), String> {
        if account.balance < 1_000_000 { Ok(()) } else { Err("nobody is that rich".into()) }
    }
}

type App = Node<Rooms<Bank>>;

/// Three nodes, of whose rooms only four are awake.
struct Site {
    channel: MemoryChannel,
    files: [SimulatedFiles; 3],
    nodes: Vec<App>,
}

impl Site {
    async fn new() -> Site {
        let mut site =
            Site { channel: MemoryChannel::new(), files: [1, 2, 3].map(SimulatedFiles::new), nodes: Vec::new() };
        site.restart().await;
        site
    }

    fn builder<C: Container>(&self, container: C, at: usize) -> NodeBuilder<C> {
        let disk = FileDisk::simulated(self.files[at].clone(), "/data", Duration::from_millis(1));
        let builder = Node::builder(container, ["a", "b", "c"][at]).cluster_size(3).channel(self.channel.clone());
        builder.disk(disk).rooms_awake(4).highest_format_level()
    }

    async fn open(&self, at: usize) -> App {
        self.builder(Rooms::new(Bank(1)), at).open().await.unwrap()
    }

    /// Closes all nodes, and opens them from their snapshots.
    async fn restart(&mut self) {
        for node in &self.nodes {
            node.linearizable_index().await.unwrap();
            node.compact().await.unwrap();
        }
        self.restart_from_logs().await;
    }

    async fn restart_from_logs(&mut self) {
        close(&std::mem::take(&mut self.nodes)).await;
        self.nodes = vec![self.open(0).await, self.open(1).await, self.open(2).await];
        serving(&self.nodes).await;
    }

    /// Returns whether the call was accepted.
    async fn call(&self, name: &str, method: Method) -> bool {
        match self.nodes[1].perform(InRoom::new(&room(name), method)).await {
            Ok(_) => true,
            Err(PerformError::NeverProposed { .. }) => false,
            Err(error) => panic!("{error}"),
        }
    }

    async fn export(&self, prefix: &str) -> String {
        let mut text = String::new();
        self.nodes[2].export_rooms(scope(prefix)).await.unwrap().read_to_string(&mut text).unwrap();
        text
    }

    async fn balances(&self) -> BTreeMap<String, i64> {
        balances_in(&self.export("").await)
    }

    async fn plan(&self, file: &str) -> Result<ImportPlan, ImportError> {
        self.nodes[2].plan_import(options(file)?, Box::new(Cursor::new(file.to_owned()))).await
    }

    async fn hold(&self, file: &str) -> Digest {
        let import = Digest(u128::from_str_radix(&self.plan(file).await.unwrap().tested_on, 16).unwrap());
        self.change_hold(import, HoldStep::Begin).await;
        import
    }

    async fn change_hold(&self, import: Digest, step: HoldStep) {
        let change = HoldChange { scope: scope("acme/"), import: Some(import), step };
        JsonRepairs::change_hold(&self.nodes[2], change).await.unwrap();
    }

    async fn put(&self, file: &str, import: Digest) -> Result<u64, ImportError> {
        self.nodes[2].put_rooms(options(file)?, import, Box::new(Cursor::new(file.to_owned()))).await
    }
}

fn scope(prefix: &str) -> RoomScope {
    RoomScope::new([prefix.to_owned()], [])
}

fn options(file: &str) -> Result<ImportOptions, ImportError> {
    Ok(ImportOptions { source: read_source(file.as_bytes())?, release_effects: false })
}

fn balances_in(export: &str) -> BTreeMap<String, i64> {
    let lines = export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.filter_map(|line| Some((line["room"].as_str()?.to_owned(), line["state"]["balance"].as_i64()?))).collect()
}

/// Returns whether any call got into a held room, directly, from another room, or after a restart.
async fn a_call_passes_a_hold() -> bool {
    let mut site = Site::new().await;
    assert!(site.call("acme/1", Method::Add(5)).await);
    site.nodes[0].hold_rooms(scope("acme/")).await.unwrap();
    let mut passes = false;
    for _ in 0..2 {
        passes |= site.call("acme/1", Method::Add(1)).await || site.call("acme/new", Method::Add(1)).await;
        passes |= site.call("other/1", Method::Pay(1, "acme/1".into())).await;
        assert!(site.call("other/1", Method::Pay(1, "other/2".into())).await);
        site.restart().await;
    }
    site.nodes[0].release_rooms(scope("acme/")).await.unwrap();
    assert!(site.call("other/1", Method::Pay(1, "acme/1".into())).await);
    close(&site.nodes).await;
    passes
}

#[tokio::test(start_paused = true)]
async fn no_call_passes_a_hold() {
    assert!(!a_call_passes_a_hold().await);
    #[cfg(feature = "bugs")]
    for bug in [conflux_core::bugs::Bug::ReachPassesHold, conflux_core::bugs::Bug::HoldsLostInSnapshot] {
        conflux_core::bugs::plant(Some(bug));
        assert!(a_call_passes_a_hold().await, "{bug:?}");
        conflux_core::bugs::plant(None);
    }
}

#[tokio::test(start_paused = true)]
async fn held_timers_wait_without_stopping_those_of_other_tenants() {
    let site = Site::new().await;
    let due = site.nodes[0].elapsed() + Duration::from_secs(120);
    let names = Vec::from_iter((0..20).flat_map(|nth| [format!("acme/{nth}"), format!("other/{nth}")]));
    for name in names.iter().map(String::as_str).chain(["other/payer"]) {
        assert!(site.call(name, Method::Later(due)).await);
    }
    site.nodes[0].hold_rooms(scope("acme/")).await.unwrap();
    assert!(site.nodes[0].status().notice.unwrap().contains("an operator has held the rooms \"acme/*\""));
    // These calls send the held rooms to sleep.
    for nth in 0..10 {
        site.call(&format!("busy/{nth}"), Method::Add(0)).await;
    }
    sleep(Duration::from_secs(180)).await;
    let balances = site.balances().await;
    assert!(names.iter().all(|name| balances[name] == i64::from(name.starts_with("other/"))), "{balances:?}");

    assert_eq!(balances["other/payer"], 0);
    let leader = &site.nodes[leading(&site.nodes)];
    assert!(leader.status().notice.unwrap().contains("has reached \"acme/0\", which an operator holds"));
    assert!(leader.state().len() <= 5, "the held rooms have woken up");

    assert!(site.nodes[0].release_rooms(scope("acme/")).await.unwrap());
    sleep(Duration::from_secs(10)).await;
    let balances = site.balances().await;
    assert!(names[1..].iter().all(|name| balances[name] == 1), "{balances:?}");
    assert_eq!([balances["other/payer"], balances["acme/0"]], [1, 11]);
    close(&site.nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_hold_lets_running_mails_end_and_sends_each_mail_once() {
    let sent = Arc::new(Mutex::new(Vec::new()));
    let mailbox = sent.clone();
    let send = move |call: EffectCall| {
        mailbox.lock().unwrap().push(call.room().unwrap().to_string());
        sleep(Duration::from_secs(3)).map(|()| Ok::<_, EffectError>(Value::Null))
    };
    let builder = Node::builder(Rooms::new(Bank(1)), "a").cluster_size(1).channel(MemoryChannel::new());
    let node = builder.effect("mail", send).effects_running_max(8).rooms_awake(4).open().await.unwrap();
    let names = Vec::from_iter((10..40).map(|nth| format!("acme/{nth}")));
    let calls = names.iter().map(|name| node.perform(InRoom::new(&room(name), Method::Mail(true))).start());
    futures_util::future::try_join_all(calls).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    node.hold_rooms(scope("acme/")).await.unwrap();
    let sent_before = sent.lock().unwrap().len();
    assert!((1..names.len()).contains(&sent_before), "{sent_before}");

    // This call sends the held rooms to sleep with their open mails.
    node.perform(InRoom::new(&room("other/1"), Method::Add(1))).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(sent.lock().unwrap().len(), sent_before);
    assert!(node.state().len() <= 4);

    node.release_rooms(scope("acme/")).await.unwrap();
    sleep(Duration::from_secs(120)).await;
    sent.lock().unwrap().sort();
    assert_eq!(*sent.lock().unwrap(), names);
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_file_is_refused_with_its_line() {
    let site = Site::new().await;
    for name in ["acme/1", "acme/2"] {
        site.call(name, Method::Add(5)).await;
    }
    let file = site.export("acme/").await;
    let second = file.lines().nth(1).unwrap();
    let edit = |from: &str, to: &str| file.replace(second, &second.replace(from, to));
    let overdue = r#""timer":{"secs":0,"nanos":0}"#;
    for (edited, line, problem) in [
        (file[..file.find("{\"export").unwrap()].to_owned(), 2, "cut short"),
        (file[..file.len() - 9].to_owned(), 3, "cut short"),
        (format!("{file}{second}"), 4, "must be the last"),
        (file.replace("\"format\":1", "\"format\":2"), 3, "newer release"),
        (edit("acme/2", "acme/1"), 2, "has had a line"),
        (edit("acme/2", "other/2"), 2, "outside the scope"),
        (edit("\"version\":1", "\"version\":2"), 2, "deploy the newer code"),
        (edit("\"version\":1", "\"version\":0"), 2, "can convert no such state"),
        (edit("\"state\"", "\"sate\""), 2, "exactly"),
        (edit(":5", ":\"five\""), 2, "does not fit"),
        (edit(":5", ":5000000"), 2, "nobody is that rich"),
        (edit("\"timer\":null", overdue), 2, "is overdue"),
    ] {
        let error = site.plan(&edited).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("line {line}: ")) && error.contains(problem), "{error}");
    }
    let saved_on_windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    assert_eq!(site.plan(&saved_on_windows).await.unwrap().tested_on, site.plan(&file).await.unwrap().tested_on);
    assert!(site.put(&file, Digest(1)).await.is_err());
    close(&site.nodes).await;
}

#[tokio::test(start_paused = true)]
async fn subscribers_of_a_replaced_room_get_a_reset() {
    let site = Site::new().await;
    site.call("acme/1", Method::Add(5)).await;
    let file = site.export("acme/").await;
    site.call("acme/1", Method::Add(5)).await;
    let last = Some(site.nodes[0].linearizable_index().await.unwrap());
    let [mut own, mut other] =
        ["acme/1", "other/1"].map(|it| site.nodes[0].in_room(&room(it)).unwrap().subscribe(last));
    assert_eq!(site.put(&file, site.hold(&file).await).await, Ok(1));
    assert!(read_source(site.export("acme/1").await.as_bytes()).unwrap().is_half_written);
    site.call("other/1", Method::Add(1)).await;
    assert!(matches!(own.next().await, Some(JsonNews::Reset(_))));
    assert!(matches!(other.next().await, Some(JsonNews::Change(_))));
    close(&site.nodes).await;
}

/// Returns whether a follower has the large room whose pieces were arriving while it took a snapshot and restarted.
async fn a_restart_keeps_the_pieces() -> bool {
    let site = Site::new().await;
    site.nodes[leading(&site.nodes)].transfer_leadership(Some("c")).await.unwrap();
    site.call("acme/1", Method::Note(40 * PIECE_BYTES)).await;
    let file = site.export("acme/").await;
    site.call("acme/1", Method::Note(1)).await;
    let import = site.hold(&file).await;
    let restart = async {
        sleep(Duration::from_millis(20)).await;
        site.nodes[0].compact().await.unwrap();
        site.nodes[0].close().await;
        site.open(0).await
    };
    let (put, follower) = tokio::join!(site.put(&file, import), restart);
    assert_eq!(put, Ok(1));
    sleep(Duration::from_secs(5)).await;
    let has_room = follower.state().get("acme/1").is_some_and(|it| it.notes[0].len() == 40 * PIECE_BYTES);
    follower.close().await;
    close(&site.nodes).await;
    has_room
}

/// Returns whether the tables lose the rows that a room had before it was put.
async fn the_tables_follow_a_put() -> bool {
    let site = Site::new().await;
    site.call("acme/1", Method::Add(5)).await;
    let file = site.export("acme/").await;
    site.call("acme/1", Method::Note(5)).await;
    let count_rows = async || {
        sleep(Duration::from_secs(1)).await;
        site.nodes[0].sql("select * from notes", serde_json::Map::new()).await.unwrap().rows.len()
    };
    assert_eq!(count_rows().await, 1);
    assert_eq!(site.put(&file, site.hold(&file).await).await, Ok(1));
    let rows = count_rows().await;
    close(&site.nodes).await;
    rows == 0
}

/// Returns whether an export from before an upgrade is converted.
async fn an_earlier_version_is_converted() -> bool {
    let site = Site::new().await;
    site.call("acme/1", Method::Add(5)).await;
    let file = site.export("acme/").await;
    site.call("acme/1", Method::Add(5)).await;
    close(&site.nodes).await;

    let in_cents = |account: Account| Account { balance: 100 * account.balance, ..account };
    let open = async |at| {
        let both = Rooms::new(After::new(Bank(1), Bank(2), in_cents).unwrap());
        site.builder(both, at).open().await.unwrap()
    };
    let nodes = [open(0).await, open(1).await, open(2).await];
    runs(&nodes[0], 2).await;
    let lines = || Box::new(Cursor::new(file.clone()));
    let plan = nodes[0].plan_import(options(&file).unwrap(), lines()).await.unwrap();
    let import = Digest(u128::from_str_radix(&plan.tested_on, 16).unwrap());
    let hold = HoldChange { scope: scope("acme/"), import: Some(import), step: HoldStep::Begin };
    JsonRepairs::change_hold(&nodes[0], hold).await.unwrap();
    let put = nodes[0].put_rooms(options(&file).unwrap(), import, lines()).await;
    let mut export = String::new();
    nodes[0].export_rooms(scope("acme/")).await.unwrap().read_to_string(&mut export).unwrap();
    close(&nodes).await;
    put == Ok(1) && balances_in(&export)["acme/1"] == 500
}

#[tokio::test(start_paused = true)]
async fn a_put_is_whole_and_converted_and_the_tables_follow() {
    assert!(a_restart_keeps_the_pieces().await);
    assert!(the_tables_follow_a_put().await);
    assert!(an_earlier_version_is_converted().await);
}

#[cfg(feature = "bugs")]
#[tokio::test(start_paused = true)]
async fn the_planted_bugs_of_a_put_are_found() {
    use conflux_core::bugs::{Bug, plant};
    // A simulated process does all its work on this thread, which has the bug.
    let process = conflux::process::Process::new(|| {});
    plant(Some(Bug::PiecesLostInSnapshot));
    assert!(!a_restart_keeps_the_pieces().await);
    plant(Some(Bug::PutKeepsRows));
    assert!(!process.spawn(the_tables_follow_a_put()).await.unwrap());
    plant(Some(Bug::PutSkipsMigrate));
    assert!(!process.spawn(an_earlier_version_is_converted()).await.unwrap());
    plant(None);
}

#[tokio::test(start_paused = true)]
async fn a_full_room_accepts_only_the_calls_that_shrink_it() {
    let builder = Node::builder(Rooms::new(Bank(1)), "a").cluster_size(1).channel(MemoryChannel::new());
    let node = builder.room_bytes_max(1000).open().await.unwrap();
    let as_user = async |bytes| {
        let call = node.perform(InRoom::new(&room("acme/1"), Method::Note(bytes)));
        call.caller(Caller::new("anna").unwrap()).await.is_ok()
    };
    assert!(as_user(3000).await);
    wait_for_notice(&node, "has more than 1000 bytes").await;
    assert!(!as_user(3001).await && !as_user(3000).await);
    assert!(as_user(2000).await && !as_user(2500).await);
    assert!(as_user(100).await && as_user(200).await);
    node.close().await;
}

/// Imports and undoes earlier exports of one tenant between random calls, while imports break off and nodes restart.
async fn repair_at_random(seed: u64) {
    let mut random = Random::new(seed);
    let mut site = Site::new().await;
    let mut model = BTreeMap::<String, i64>::new();
    let mut files = Vec::new();
    for _ in 0..6 {
        for _ in 0..random.below(120) {
            let tenant = ["acme", "acme", "other"][random.below(3) as usize];
            let [from, to] = [0, 100].map(|first| format!("{tenant}/{}", first + random.below(100)));
            assert!(site.call(&from, Method::Pay(7, to.clone())).await);
            *model.entry(from).or_default() -= 7;
            *model.entry(to).or_default() += 7;
        }
        // This room travels in pieces.
        assert!(site.call("acme/large", Method::Note(PIECE_BYTES + random.below(1 << 19) as usize)).await);
        model.entry("acme/large".into()).or_default();
        // The present rooms are the way back, so a later round may undo this one.
        files.push(site.export("acme/").await);
        let file = &files[random.below(files.len() as u64) as usize];
        let import = site.hold(file).await;
        while timeout(Duration::from_millis(random.below(80)), site.put(file, import)).await.is_err() {
            match random.below(5) {
                0 => site.restart().await,
                2 => site.restart_from_logs().await,
                1 => drop(site.nodes[0].transfer_leadership(None).await),
                _ => assert!(!site.call("acme/1", Method::Add(1)).await),
            }
        }
        assert_eq!(site.put(file, import).await, Ok(0), "seed {seed}");
        site.change_hold(import, HoldStep::Release).await;

        model.retain(|name, _| !name.starts_with("acme/"));
        model.extend(balances_in(file));
        assert_eq!(site.balances().await, model, "seed {seed}");
        assert_eq!(model.values().sum::<i64>(), 0);
        assert_eq!(site.nodes[2].metrics().rooms, Some(model.len()));
    }
    site.restart().await;
    assert_eq!(site.balances().await, model, "seed {seed}");
    assert!(site.nodes.iter().all(|node| node.status().parted == 0 && node.status().notice.is_none()));
    close(&site.nodes).await;
}

#[tokio::test(start_paused = true)]
async fn interrupted_imports_end_with_the_rooms_of_their_files() {
    for seed in 0..4 {
        repair_at_random(seed).await;
    }
}

mod full {
    #[tokio::test(start_paused = true)]
    async fn interrupted_imports_end_right_with_many_seeds() {
        for seed in 4..24 {
            super::repair_at_random(seed).await;
        }
    }
}
