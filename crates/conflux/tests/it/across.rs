//! Tests calls and views that reach other rooms. The simulation tests them under faults.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::pages::Pages;
use conflux::{
    Caller, Container, Context, Encoded, FileDisk, InRoom, Index, JsonNode, KindSet, Kinds, MemoryChannel, Node,
    NodeBuilder, Reject, Rooms, Users, Viewer, Wake,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::common::pages::open_page;
use crate::common::table::room;
use crate::common::{close, open_each, serving};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    /// Adds a word here, and in each of the rooms. In a name, `?` is a UUID and `#` the index.
    Share(String, Vec<String>),
    Receive(String),
    Remove(String),
    /// Sets a timer that shares the word with the rooms.
    Later(Duration, String, Vec<String>),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    words: Vec<String>,
    timer: Option<(Duration, String, Vec<String>)>,
}

/// The view `members` waits here twice on one state.
static GATE: Barrier = Barrier::new(2);

struct List;

impl Container for List {
    type State = State;
    type Method = Method;
    type Action = Method;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Method>, Reject> {
        match &method {
            Method::Share(word, rooms) => {
                for name in rooms {
                    let name = name.replace('?', &context.uuid()).replace('#', &context.index().to_string());
                    context.also(&name, &Method::Receive(word.clone()));
                }
            }
            Method::Receive(word) if state.words.contains(word) => return Err("it has that word".into()),
            _ => {}
        }
        Ok(Some(method))
    }

    fn reduce(&self, state: &mut State, action: &Method, _: &Context<'_>) {
        match action.clone() {
            Method::Share(word, _) | Method::Receive(word) => {
                state.timer.take_if(|(_, planned, _)| *planned == word);
                state.words.push(word);
            }
            Method::Remove(word) => state.words.retain(|other| *other != word),
            Method::Later(at, word, rooms) => state.timer = Some((at, word, rooms)),
        }
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        state.timer.clone().map(|(at, word, rooms)| Wake { at, method: Method::Share(word, rooms) })
    }

    fn users(&self) -> Users<State, Method> {
        let is_member =
            |viewer: &Viewer<'_>| viewer.read::<State>("list/members").words.contains(&viewer.caller().id().into());
        Users::new(|method| !matches!(method, Method::Receive(_)))
            .view(
                "words",
                move |state: &State, viewer, (): ()| {
                    if is_member(viewer) { Ok(state.words.clone()) } else { Err(Reject::new("not a member")) }
                },
            )
            .view("members", |state: &State, viewer, (): ()| {
                let words = [&state.words[..], &viewer.read::<State>("list/members").words].concat();
                if words == ["old", "slow", "old"] {
                    #[expect(clippy::disallowed_methods, reason = "this test has a runtime with several threads")]
                    tokio::task::block_in_place(|| [GATE.wait(), GATE.wait()]);
                }
                Ok(words)
            })
    }
}

type App = Rooms<KindSet<Reject>>;

async fn three(more: impl Fn(NodeBuilder<App>) -> NodeBuilder<App>) -> Vec<Node<App>> {
    let channel = MemoryChannel::new();
    let nodes = open_each(&["a", "b", "c"], |name| {
        let disk = FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::from_millis(1));
        let builder = Node::builder(Kinds::new().kind("list", List).build().unwrap(), name);
        more(builder.cluster_size(3).channel(channel.clone()).disk(disk).default_deadline(Duration::from_secs(60)))
    })
    .await;
    serving(&nodes).await;
    nodes
}

fn share(word: &str, rooms: &[&str]) -> Method {
    Method::Share(word.into(), rooms.iter().map(|name| format!("list/{name}")).collect())
}

async fn perform(node: &Node<App>, user: Option<&str>, name: &str, method: Method) -> Result<Index, String> {
    let call = node.perform(InRoom::new(&room(&format!("list/{name}")), Encoded::new(&method).unwrap()));
    let call = user.into_iter().fold(call, |call, user| call.caller(Caller::new(user).unwrap()));
    call.await.map(|done| done.index).map_err(|error| error.to_string())
}

fn words(node: &Node<App>, name: &str) -> Vec<String> {
    let name = room(&format!("list/{name}"));
    node.state_with(&name).unwrap().get(&name).map(|it| it.get::<State>().unwrap().words.clone()).unwrap_or_default()
}

/// Lets all rooms but two others sleep on the disks.
async fn put_all_to_sleep(nodes: &[Node<App>]) {
    for other in ["x", "y"] {
        perform(&nodes[0], None, other, share("noise", &[])).await.unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    assert_eq!(nodes[0].state().len(), 2);
    for node in nodes {
        node.compact().await.unwrap();
    }
}

fn query<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_update_ends_all_views_of_a_removed_member() {
    let nodes = three(|builder| builder.rooms_awake(2)).await;
    perform(&nodes[0], None, "members", share("anna", &["0", "1", "2", "3", "4", "5"])).await.unwrap();
    put_all_to_sleep(&nodes).await;
    let index = nodes[1].state().index();
    let mut page = open_page(&Pages::new(Arc::new(nodes[1].clone())), Some("anna"), 1, 1).await;
    for nth in 0..6 {
        assert!(page.open_view(nth, Some(room(&format!("list/{nth}"))), "words".into(), Vec::new()));
    }
    let mut values = 0;
    while values < 6 {
        values += page.next().await.unwrap().matches(r#"["anna"]"#).count();
    }
    assert_eq!(nodes[1].state().index(), index, "a view loads no room");
    perform(&nodes[0], None, "3", share("awake", &[])).await.unwrap();
    assert!(page.next().await.unwrap().contains("awake"));
    perform(&nodes[0], None, "members", Method::Remove("anna".into())).await.unwrap();
    assert_eq!(page.next().await.unwrap().matches("not a member").count(), 6);
    put_all_to_sleep(&nodes).await;
    assert!(timeout(Duration::from_secs(1), page.next()).await.is_err(), "sleep changes no view");
    perform(&nodes[0], None, "x", share("anna", &["members"])).await.unwrap();
    assert_eq!(page.next().await.unwrap().matches(r#"["anna""#).count(), 6);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn the_history_has_one_action_for_all_rooms() {
    let nodes = three(|builder| builder.rooms_awake(2)).await;
    let index = perform(&nodes[0], None, "a", share("tea", &["b", "members"])).await.unwrap();
    put_all_to_sleep(&nodes).await;
    let mut timeline = nodes[0].timeline();
    let own = json!({"share": ["tea", ["list/b", "list/members"]]});
    let received = json!({"receive": "tea"});
    let logged = timeline.log(&query(json!({"room": "list/b"}))).unwrap().calls.remove(0);
    assert_eq!(
        (logged.index, logged.from.as_deref(), logged.result.action),
        (index, Some("list/a"), Some(received.clone()))
    );
    let change = nodes[0].in_room(&room("list/b")).unwrap().log(9).remove(0);
    assert_eq!(change.action, json!({"room": "list/b", "action": received, "from": "list/a"}));

    let mut words_at = |at: Value| {
        Some(serde_json::from_str::<Value>(&timeline.state(&query(at)).ok()?.json).unwrap()["words"].take())
    };
    assert_eq!(words_at(json!({"index": index, "room": "list/b"})), Some(json!(["tea"])));
    let what_if = |action| json!({"index": index, "room": "list/b", "what_if": [{"index": index, "action": action}]});
    assert_eq!(words_at(what_if(json!({"receive": "milk"}))), None, "one part cannot be edited");
    let parts = [("a", own), ("b", json!({"receive": "milk"})), ("members", received)];
    let parts = parts.map(|(name, action)| json!({"room": format!("list/{name}"), "action": action}));
    assert_eq!(words_at(what_if(json!({"parts": parts}))), Some(json!(["milk"])));

    let view = json!({"at": {"room": "list/b"}, "view": "words", "caller": "tea"});
    assert_eq!(timeline.view(&query(view)).unwrap().value, json!(["tea"]));
    let mut dry_run = |word| {
        timeline
            .dry_run(&query(json!({"at": {"room": "list/x"}, "method": "share", "args": [word, ["list/b"]]})))
            .unwrap()
    };
    assert_eq!(dry_run("tea").result.reason.as_deref(), Some("it has that word"));
    let run = dry_run("milk");
    assert_eq!((run.changed_rooms, run.differences.len()), (vec!["list/x".into(), "list/b".into()], 2));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn sleeping_rooms_are_loaded_only_for_an_action() {
    let nodes = three(|builder| builder.rooms_awake(2)).await;
    perform(&nodes[0], None, "a", share("tea", &["b"])).await.unwrap();
    put_all_to_sleep(&nodes).await;
    let node = &nodes[1];
    let anna = Some("anna");
    let index = nodes[1].state().index();
    for own in ["a", "x", "new"] {
        assert!(perform(node, anna, own, share("tea", &["none", "b"])).await.unwrap_err().contains("it has that word"));
    }
    assert!(perform(node, anna, "x", share("milk", &["b", "b"])).await.unwrap_err().contains("at most one function"));
    assert_eq!(node.state().index(), index);

    perform(node, anna, "x", share("milk", &["a", "b", "?"])).await.unwrap();
    assert_eq!([words(node, "a"), words(node, "b")], [["tea", "milk"]; 2]);
    assert_eq!(node.list_rooms("", "", 0).unwrap().unwrap().count, 5);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_timer_reaches_a_sleeping_room() {
    let nodes = three(|builder| builder.rooms_awake(2)).await;
    let due = nodes[0].elapsed() + Duration::from_secs(90);
    for (own, others) in [("a", "b"), ("b", "a"), ("c", "d e f")] {
        let others = others.split(' ').map(|other| format!("list/{other}")).collect();
        perform(&nodes[0], None, own, Method::Later(due, own.into(), others)).await.unwrap();
    }
    perform(&nodes[0], None, "d", share("old", &["e", "f"])).await.unwrap();
    put_all_to_sleep(&nodes).await;
    sleep(due - Duration::from_millis(20) - nodes[0].elapsed()).await;
    // One of the timer's rooms is awake, and is the next to sleep.
    perform(&nodes[0], None, "e", Method::Remove("none".into())).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(["d", "e", "f"].map(|name| words(&nodes[0], name)), [["old", "c"]; 3]);
    assert_eq!((words(&nodes[0], "a").len(), words(&nodes[0], "a")), (2, words(&nodes[0], "b")));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn the_limits_of_rooms_hold_for_targets() {
    let nodes = three(|builder| builder.rooms_max(4).room_bytes_max(1000)).await;
    let node = &nodes[1];
    let anna = Some("anna");
    perform(node, None, "members", share("anna", &["a"])).await.unwrap();
    perform(node, None, "members", share(&"x".repeat(1000), &[])).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let full = perform(node, anna, "a", share("tea", &["members"])).await.unwrap_err();
    assert!(full.contains("list/members") && full.contains("1000"), "{full}");
    assert!(perform(node, anna, "a", share("tea", &["b", "c", "d"])).await.unwrap_err().contains("4 rooms"));
    let view = node.view_in(Some(&room("list/a")), "words", &Caller::new("anna").unwrap(), &[]);
    assert_eq!(view.unwrap(), json!(["anna"]), "a full room can be read");
    perform(node, anna, "a", share("tea", &["b", "c"])).await.unwrap();
    for (own, target) in [("b", "list/members"), ("c", "list/d")] {
        perform(node, anna, own, Method::Later(Duration::ZERO, "late".into(), vec![target.into()])).await.unwrap();
    }
    sleep(Duration::from_secs(5)).await;
    assert_eq!([words(node, "b"), words(node, "c")], [["tea"]; 2], "a timer has the limits of a user");
    perform(node, None, "a", share("milk", &["members", "d"])).await.unwrap();

    let names = Vec::from_iter((0..16).map(|nth| nth.to_string()));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    assert!(perform(node, None, "a", share("many", &names)).await.unwrap_err().contains("may reach 16 rooms"));
    perform(node, None, "a", share("many", &names[1..])).await.unwrap();
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_name_from_the_index_does_not_hold_up_other_calls() {
    let nodes = three(|builder| builder.rooms_awake(2)).await;
    perform(&nodes[0], None, "a", share("tea", &[])).await.unwrap();
    put_all_to_sleep(&nodes).await;
    let begun = nodes[0].elapsed();
    let unstable = perform(&nodes[1], Some("eve"), "x", share("tea", &["#"]));
    let others = async {
        for nth in 0..100 {
            perform(&nodes[2], Some("anna"), "y", share(&nth.to_string(), &[])).await.unwrap();
        }
    };
    let (outcome, ()) = tokio::join!(unstable, others);
    assert!(
        outcome.as_ref().map_or_else(|why| why.contains("not from the time or the index"), |_| true),
        "{outcome:?}"
    );
    assert!(nodes[0].elapsed() - begun < Duration::from_secs(5));
    close(&nodes).await;
}

#[cfg(feature = "bugs")]
mod planted {
    use std::pin::pin;

    use conflux::bugs::{Bug, plant};
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::task::unconstrained;

    use super::*;

    /// Returns whether a call finds that the timer of the room that it reaches has run, while thousands are due.
    async fn timers_run_first() -> bool {
        let builder = Node::builder(Kinds::new().kind("list", List).build().unwrap(), "a");
        let node = builder.cluster_size(1).channel(MemoryChannel::new()).open().await.unwrap();
        let due = Duration::from_secs(90);
        let names = Vec::from_iter((1000..4000).map(|nth| nth.to_string()));
        let plan = |name| perform(&node, None, name, Method::Later(due, "timer".into(), Vec::new()));
        join_all(names.iter().map(String::as_str).map(plan)).await;
        sleep(due - node.elapsed()).await;
        let targets = ["1000", "2000", "3000", "3999"];
        perform(&node, Some("anna"), "x", share("call", &targets)).await.unwrap();
        let are_first = targets.iter().all(|name| words(&node, name) == ["timer", "call"]);
        close(&[node]).await;
        are_first
    }

    #[tokio::test(start_paused = true)]
    async fn a_due_timer_precedes_a_call_that_reaches_its_room() {
        assert!(timers_run_first().await);
        plant(Some(Bug::ReachSkipsTimers));
        assert!(!timers_run_first().await);
    }

    /// Returns the next update that the last of many pages gets, if the room that their view reads changes while they wait.
    async fn update_after_backlog() -> String {
        let builder = Node::builder(Kinds::new().kind("list", List).build().unwrap(), "a");
        let node = builder.cluster_size(1).channel(MemoryChannel::new()).open().await.unwrap();
        perform(&node, None, "a", share("old", &["members"])).await.unwrap();
        let pages = Pages::new(Arc::new(node.clone()));
        let mut open = Vec::new();
        for key in 0..300 {
            let mut page = open_page(&pages, Some("anna"), key, 1).await;
            assert!(page.open_view(0, Some(room("list/a")), "members".into(), Vec::new()));
            while !page.next().await.unwrap().contains("old") {}
            open.push(page);
        }
        let mut updates = pin!(join_all(open.iter_mut().map(|page| page.next())));
        assert!(unconstrained(updates.as_mut()).now_or_never().is_none());
        // The view runs on the state with "slow", and returns once "new" has been committed.
        perform(&node, None, "a", share("slow", &[])).await.unwrap();
        GATE.wait();
        perform(&node, None, "members", share("new", &[])).await.unwrap();
        GATE.wait();
        let update = updates.await.pop().unwrap().unwrap();
        close(&[node]).await;
        update
    }

    #[test]
    fn a_shared_result_ends_when_a_room_that_it_has_read_changes() {
        for bug in [None, Some(Bug::CacheIgnoresReads)] {
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(2).enable_all().on_thread_start(move || plant(bug)).build().unwrap();
            let update = runtime.block_on(update_after_backlog());
            assert_eq!(update.contains("new"), bug.is_none(), "{update}");
        }
    }
}
