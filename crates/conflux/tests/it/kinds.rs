//! Tests kinds of room, and upgrades that change them.

use std::sync::Arc;
use std::time::Duration;

use conflux::pages::Pages;
use conflux::{
    Caller, Container, Context, Encoded, InRoom, JsonNode, KindSet, KindState, Kinds, MemoryChannel, MemoryDisk, Node,
    Payload, PerformError, Reject, RoomName, RoomStates, Rooms, Users,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::common::pages::open_page;
use crate::common::table::{Method, State, Table, room, say};
use crate::common::{close, leading, open_each, runs, serving, wait_for_notice};

/// A counter of the given version. `migrate` multiplies it by ten.
struct Counter(u32);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Count {
    Add(u64),
}

impl Container for Counter {
    type State = u64;
    type Method = Count;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, Count::Add(n): Count, _: &Context<'_>) -> Result<Option<u64>, Reject> {
        Ok(Some(n))
    }

    fn reduce(&self, sum: &mut u64, n: &u64, _: &Context<'_>) {
        *sum += n;
    }

    fn users(&self) -> Users<u64, Count> {
        Users::new(|_| true).view("sum", |sum: &u64, _, ()| Ok(*sum))
    }

    fn version(&self) -> u32 {
        self.0
    }

    fn migrate(&self, _: u32, sum: &mut u64) {
        *sum *= 10;
    }
}

type App = Rooms<KindSet<Reject>>;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn kinds() -> Kinds {
    Kinds::new().kind("table", Table).kind("counter", Counter(1))
}

async fn start<C: Container>(app: C, channel: &MemoryChannel, name: &str, disk: &MemoryDisk) -> Node<C> {
    let builder = Node::builder(app, name).founders(NAMES).channel(channel.clone()).disk(disk.clone());
    builder.default_deadline(Duration::from_secs(30)).open().await.unwrap()
}

async fn perform(node: &Node<App>, name: &str, method: impl Payload) -> Result<(), PerformError<Reject>> {
    node.perform(InRoom::new(&room(name), Encoded::new(&method).unwrap())).await.map(drop)
}

async fn until(node: &Node<App>, holds: impl Fn(&RoomStates<KindState>) -> bool) {
    let mut states = node.watch_state();
    let wait = async { while !holds(&states.next().await.unwrap()) {} };
    assert!(tokio::time::timeout(Duration::from_secs(120), wait).await.is_ok(), "{:?}", node.state().to_json());
}

fn table<'a>(rooms: &'a RoomStates<KindState>, name: &str) -> &'a State {
    rooms.get(name).and_then(KindState::get).unwrap()
}

#[tokio::test(start_paused = true)]
async fn each_kind_has_its_own_methods_views_timer_effects_and_presence() {
    let channel = MemoryChannel::new();
    let builder = |name: &str| Node::builder(kinds().build().unwrap(), name).cluster_size(3).channel(channel.clone());
    let nodes = open_each(&NAMES, builder).await;
    serving(&nodes).await;
    let node = &nodes[0];
    let anna = Caller::new("anna").unwrap();
    perform(node, "table/1", say("hello")).await.unwrap();
    perform(node, "counter", Count::Add(2)).await.unwrap();
    let view = |name, view| node.view_in(Some(&room(name)), view, &anna, &[]).map_err(|error| error.to_string());
    assert_eq!([view("table/1", "words"), view("counter", "sum")], [Ok(json!(["hello"])), Ok(json!(2))]);
    assert_eq!(view("counter/new", "sum"), Ok(json!(0)));
    assert!(view("counter", "words").is_err() && view("chair/1", "words").unwrap_err().contains("table, counter"));
    assert!(perform(node, "counter", say("hello")).await.is_err());
    assert!(
        perform(node, "tables/1", say("hello")).await.unwrap_err().to_string().contains("no kind of room \"tables\"")
    );
    let internal = InRoom::new(&room("table/1"), Encoded::new(&Method::Close).unwrap());
    assert!(node.perform(internal).caller(anna.clone()).await.is_err());
    assert_eq!(JsonNode::rooms(node).unwrap().1, [room("counter"), room("table/1")]);

    let mut page = open_page(&Pages::new(Arc::new(nodes[1].clone())), Some("ben"), 1, 1).await;
    assert!(page.open_view(1, Some(room("table/1")), "words".into(), Vec::new()));
    page.next().await.unwrap();
    perform(node, "table/1", Method::Alarm(node.elapsed() + Duration::from_secs(5), "ring".into())).await.unwrap();
    nodes[leading(&nodes)].transfer_leadership(None).await.unwrap();
    let call = json!({"room": "counter", "method": "add", "args": [5]});
    perform(node, "table/1", Method::Send("room".into(), call, None)).await.unwrap();
    until(node, |rooms| {
        let table = table(rooms, "table/1");
        table.words == ["hello", "ring"] && table.here.contains("ben") && table.outcomes.len() == 1
    })
    .await;
    assert_eq!(view("counter", "sum"), Ok(json!(7)));
    perform(node, "table/1", Method::Close).await.unwrap();
    until(node, |rooms| rooms.len() == 1).await;
    close(&nodes).await;
}

fn sorted() -> App {
    let sort = |name: &RoomName, state: &State| match &**name {
        "obsolete" => None,
        "visits" => Some((room("counter/visits"), KindState::new(state.words.len() as u64))),
        _ => Some((room(&format!("table/{name}")), KindState::new(state.clone()))),
    };
    kinds().version(2).after_rooms(Table, sort).build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_sorts_rooms_into_kinds() {
    let channel = MemoryChannel::new();
    let disks = NAMES.map(|_| MemoryDisk::new());
    let mut old = Vec::new();
    let mut new = Vec::new();
    for (name, disk) in NAMES.iter().zip(&disks) {
        old.push(start(Rooms::new(Table), &channel, name, disk).await);
    }
    let alarm = Method::Alarm(Duration::from_secs(100), "ring".into());
    for (name, method) in [("1", say("old")), ("1", alarm), ("visits", say("one")), ("obsolete", say("one"))] {
        old[0].perform(InRoom::new(&room(name), method)).await.unwrap();
    }
    old[2].linearizable_state().await.unwrap();
    old[2].compact().await.unwrap();
    while let Some(node) = old.pop() {
        node.close().await;
        new.push(start(sorted(), &channel, NAMES[old.len()], &disks[old.len()]).await);
        if let Some(node) = old.first() {
            perform(&new[0], "1", say("new")).await.unwrap();
            node.perform(InRoom::new(&room("visits"), say("more"))).await.unwrap();
        }
    }
    runs(&new[0], 2).await;
    perform(&new[0], "counter/visits", Count::Add(10)).await.unwrap();
    assert!(perform(&new[0], "1", say("late")).await.is_err());
    until(&new[0], |rooms| table(rooms, "table/1").words == ["old", "new", "new", "ring"]).await;
    let expected = new[0].state().to_json().unwrap();
    assert_eq!((expected.as_object().unwrap().len(), &expected["counter/visits"]), (2, &json!(13)));

    // One node opens from a snapshot with kinds, one from a snapshot without, and one from the log alone.
    new[1].linearizable_state().await.unwrap();
    new[1].compact().await.unwrap();
    close(new.drain(..)).await;
    for (name, disk) in NAMES.iter().zip(&disks) {
        new.push(start(sorted(), &channel, name, disk).await);
    }
    for node in &new {
        assert_eq!(node.linearizable_state().await.unwrap().to_json().unwrap(), expected);
    }
    close(&new).await;
}

#[tokio::test(start_paused = true)]
async fn a_kind_is_removed_only_once_it_has_no_rooms() {
    let channel = MemoryChannel::new();
    let disk = MemoryDisk::new();
    let open = async |app: Kinds| {
        let builder = Node::builder(app.build().unwrap(), "a").cluster_size(1).channel(channel.clone());
        builder.disk(disk.clone()).open().await.unwrap()
    };
    let node = open(kinds()).await;
    perform(&node, "table/1", say("hello")).await.unwrap();
    perform(&node, "counter/1", Count::Add(2)).await.unwrap();
    node.close().await;

    let next = || Kinds::new().kind("counter", Counter(2)).kind("chair", Table).version(2).after(kinds());
    let node = open(next()).await;
    wait_for_notice(&node, "no kind for the room \"table/1\"").await;
    perform(&node, "table/1", Method::Close).await.unwrap();
    until(&node, |rooms| rooms.get("table/1").is_none()).await;
    node.close().await;

    let node = open(next()).await;
    runs(&node, 2).await;
    perform(&node, "chair/1", say("hello")).await.unwrap();
    assert_eq!(node.state().get("counter/1").and_then(KindState::get), Some(&20_u64));
    node.close().await;
}

#[test]
fn only_kinds_with_a_new_version_migrate() {
    let both = |version| Kinds::new().kind("same", Counter(1)).kind("changed", Counter(version)).version(version);
    let new = both(2).after(both(1)).build().unwrap();
    let old = new.other_version().unwrap();
    let mut state = old.initial();
    let mut bytes = Vec::new();
    for name in ["same/1", "changed/1"] {
        old.reduce(&mut state, &InRoom::new(&room(name), Encoded::new(&3_u64).unwrap()), &Context::for_tests());
    }
    assert_eq!(old.save(&state, &mut bytes).unwrap(), state.digest().unwrap());
    let mut restored = old.restore(&mut &*bytes).unwrap();
    new.take_over(&old, &mut restored, true).unwrap();
    assert_eq!(restored.to_json().unwrap(), json!({"changed/1": 30, "same/1": 3}));
    assert!(old.restore(&mut &bytes[..bytes.len() - 1]).is_err());
}

#[test]
fn invalid_kinds_are_refused() {
    for (kinds, problem) in [
        (Kinds::new(), "there is no kind"),
        (kinds().kind("table", Table), "added twice"),
        (kinds().kind("a/b", Table), "invalid name"),
        (kinds().kind("nested", Rooms::new(Table)), "rooms of its own"),
        (kinds().after(kinds()), "has version 1"),
    ] {
        assert!(kinds.build().err().unwrap().to_string().contains(problem), "{problem}");
    }
}
