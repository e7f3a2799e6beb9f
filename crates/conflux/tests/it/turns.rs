//! Tests that rooms take turns. The busy room's work really sleeps, and the tests compare orders, not times.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux::pages::{Account, Call, Hello, Page, Pages, Principal, Query};
use conflux::runtime::Reader;
use conflux::{
    Caller, Container, Context, InRoom, JsonNode, JsonOutcome, JsonPerform, MemoryChannel, Never, Node, Rooms, Users,
};
use conflux_testkit::until;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::common::pages::open_page;
use crate::common::table::room;
use crate::common::{Program, close, open_each, serving};

const SLOW: Duration = Duration::from_millis(20);

/// Lists its calls. The method `slow`, and the view of a room with calls, take `SLOW`.
#[derive(Clone, Default)]
struct Sleeper {
    /// The number of slow methods and views that have run.
    slow_runs: Arc<AtomicUsize>,
    /// The value of `slow_runs` when the method `quick` last ran.
    quick_after: Arc<Mutex<Option<usize>>>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Slow(u64, u64),
    Quick(u64, u64),
}

impl Sleeper {
    #[expect(clippy::disallowed_methods, reason = "the node measures real time")]
    fn work(&self) {
        std::thread::sleep(SLOW);
        self.slow_runs.fetch_add(1, Ordering::Relaxed);
    }

    fn runs(&self) -> usize {
        self.slow_runs.load(Ordering::Relaxed)
    }

    async fn until_runs(&self, least: usize) -> usize {
        while self.runs() < least {
            sleep(Duration::from_millis(1)).await;
        }
        self.runs()
    }

    async fn nodes(&self, names: &[&str]) -> Vec<Node<Rooms<Sleeper>>> {
        let channel = MemoryChannel::new();
        let builder = |name: &str| {
            let builder = Node::builder(Rooms::new(self.clone()), name).default_deadline(Duration::from_secs(120));
            builder.cluster_size(names.len()).channel(channel.clone())
        };
        let nodes = open_each(names, builder).await;
        serving(&nodes).await;
        for node in &nodes {
            node.perform(InRoom::new(&room("first"), Method::Quick(0, 0))).await.unwrap();
        }
        nodes
    }
}

impl Container for Sleeper {
    type State = Vec<(u64, u64)>;
    type Method = Method;
    type Action = (u64, u64);
    type Rejection = Never;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn decide(&self, _: &Self::State, method: Method, _: &Context<'_>) -> Result<Option<(u64, u64)>, Never> {
        match method {
            Method::Slow(..) => self.work(),
            Method::Quick(..) => *self.quick_after.lock().unwrap() = Some(self.runs()),
        }
        let (Method::Slow(sender, number) | Method::Quick(sender, number)) = method;
        Ok(Some((sender, number)))
    }

    fn reduce(&self, calls: &mut Self::State, call: &(u64, u64), _: &Context<'_>) {
        calls.push(*call);
    }

    fn users(&self) -> Users<Self::State, Method> {
        let sleeper = self.clone();
        let late = self.clone();
        Users::new(|_| true)
            .view("count", move |calls: &Self::State, viewer, ()| {
                if !calls.is_empty() {
                    sleeper.work();
                }
                Ok((viewer.caller().id().to_owned(), calls.len()))
            })
            .view("late_twice", move |_: &Self::State, _, ()| {
                if late.runs() < 20 {
                    for _ in 0..10 {
                        late.work();
                    }
                    panic!("the view is out of time");
                }
                Ok("in time")
            })
    }

    fn may_take_long(&self) -> bool {
        true
    }
}

async fn open(pages: &Pages, key: u64) -> Page {
    open_page(pages, Some(&format!("user {key}")), key.into(), 100 + key).await
}

fn call(page: &mut Page, node: &Node<Rooms<Sleeper>>, (name, method): (&str, &str), sender: u64, number: u64) {
    let room = Some(room(name));
    let method = method.into();
    let args = vec![sender.into(), number.into()];
    assert!(page.call(Call { number, oldest: 1, since: node.time(), again: false, room, method, args }));
}

async fn await_answers(page: &mut Page, mut count: usize) {
    while count > 0 {
        let update: Value = serde_json::from_str(&page.next().await.unwrap()).unwrap();
        for answer in update["answers"].as_array().into_iter().flatten() {
            assert_eq!(answer["outcome"], "done");
            count -= 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_passes_another_rooms_slow_calls_which_keep_their_order() {
    let sleeper = Sleeper::default();
    let nodes = sleeper.nodes(&["a", "b", "c"]).await;
    let ports = Vec::from_iter(nodes.iter().map(|node| Pages::new(Arc::new(node.clone()))));
    let mut pages = join_all((0..12).map(|key| open(&ports[key as usize % 3], key))).await;
    let (busy, quiet) = pages.split_at_mut(9);
    for (page, key) in busy.iter_mut().zip(0..) {
        for number in 1..=16 {
            call(page, &nodes[key as usize % 3], ("busy", "slow"), key, number);
        }
    }
    let unordered = nodes.iter().map(|node| JsonNode::in_room(node, &room("busy")).unwrap().unordered(None).unwrap());
    let perform =
        |node: &dyn JsonNode, number| node.perform("slow", vec![json!(99), json!(number)], Default::default());
    let requests = unordered.flat_map(|node| Vec::from_iter((0..16).map(|number| perform(&*node, number).unwrap())));
    let requests = join_all(Vec::from_iter(requests));

    for (page, node) in quiet.iter_mut().zip(&nodes) {
        let before = sleeper.until_runs(1).await;
        call(page, node, ("quiet", "quick"), 0, 1);
        await_answers(page, 1).await;
        let passed_by = sleeper.quick_after.lock().unwrap().unwrap() - before;
        assert!(passed_by < 32, "{passed_by} of 192 slow calls ran first");
    }

    join_all(busy.iter_mut().map(|page| await_answers(page, 16))).await;
    assert!(requests.await.iter().all(|outcome| matches!(outcome, JsonOutcome::Committed { .. })));
    let state = nodes[0].linearizable_state().await.unwrap();
    let of = |sender| state.get("busy").unwrap().iter().filter(move |call| call.0 == sender).map(|call| call.1);
    assert!((0..9).all(|key| of(key).eq(1..=16)) && of(99).count() == 48, "{:?}", *state);
    let busiest = nodes
        .iter()
        .map(|node| node.metrics().busiest)
        .find(|it| it.methods.first().is_some_and(|it| it.name == "slow"));
    assert_eq!(busiest.unwrap().rooms[0].name, "busy");
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_and_a_view_pass_another_rooms_slow_views() {
    let sleeper = Sleeper::default();
    let nodes = sleeper.nodes(&["a"]).await;
    let port = Pages::new(Arc::new(nodes[0].clone()));
    let mut pages = join_all((0..=150).map(|key| open(&port, key))).await;
    for (page, key) in pages.iter_mut().zip(0..) {
        assert!(page.open_view(1, Some(room(if key < 2 { "quiet" } else { "busy" })), "count".into(), Vec::new()));
        page.next().await.unwrap();
    }
    let [caller, viewer, busy @ .., both] = &mut pages[..] else { unreachable!() };
    // This page is the last in the busy room's queue.
    assert!(both.open_view(2, Some(room("quiet")), "count".into(), Vec::new()));
    both.next().await.unwrap();
    let busy = join_all(busy.iter_mut().map(|page| page.next()));
    let quiet = async {
        nodes[0].perform(InRoom::new(&room("busy"), Method::Quick(0, 0))).await.unwrap();
        let before = sleeper.until_runs(1).await;
        call(caller, &nodes[0], ("quiet", "quick"), 0, 1);
        let ((), update, of_both) = tokio::join!(await_answers(caller, 1), viewer.next(), both.next());
        assert!(update.unwrap().contains(r#"["user 1",1]"#));
        assert!(of_both.unwrap().contains(r#"{"id":2,"value":["user 150",1]}"#));
        sleeper.runs() - before
    };
    let (updates, passed_by) = tokio::join!(busy, quiet);
    assert!(passed_by < 50, "{passed_by} of 149 slow views ran first");
    assert!(updates.iter().all(|update| update.as_ref().unwrap().contains(",1]")));
    let busiest = nodes[0].metrics().busiest;
    assert_eq!((&*busiest.views[0].name, &*busiest.rooms[0].name), ("count", "busy"));
    close(&nodes).await;
}

/// An address whose views must wait while the flag is set.
struct Office(AtomicBool);

impl Account for Office {
    fn charge_views(&self, _: Duration) -> Option<Instant> {
        self.0.load(Ordering::Relaxed).then(|| Instant::now() + SLOW)
    }

    fn charge_reserve(&self, _: Duration) -> Option<Instant> {
        None
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_in_debt_gets_answers_while_its_queries_wait() {
    let sleeper = Sleeper::default();
    let nodes = sleeper.nodes(&["a"]).await;
    let port = Pages::new(Arc::new(nodes[0].clone()));
    let caller = Caller::new("anna").unwrap();
    let account = Arc::new(Office(true.into()));
    let hello =
        Hello { key: 1, principal: Principal::User(caller.clone()), sent: 0, source: 1, account: account.clone() };
    let mut page = port.open(hello).await.unwrap();
    let query =
        Query { room: Some(room("first")), reader: Reader::View, name: "count".into(), caller, args: Vec::new() };
    let calls = async {
        for number in 1..=3 {
            call(&mut page, &nodes[0], ("quiet", "quick"), 0, number);
            await_answers(&mut page, 1).await;
        }
        assert_eq!(sleeper.runs(), 0);
        account.0.store(false, Ordering::Relaxed);
    };
    let (value, ()) = tokio::join!(port.query(query, account.clone()), calls);
    assert!(value.unwrap().value.is_ok() && sleeper.runs() == 1);
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_that_ran_out_of_time_runs_again_without_a_change() {
    let nodes = Sleeper::default().nodes(&["a"]).await;
    let port = Pages::new(Arc::new(nodes[0].clone()));
    let mut pages = join_all((0..2).map(|key| open(&port, key))).await;
    for page in &mut pages {
        assert!(page.open_view(1, Some(room("quiet")), "late_twice".into(), Vec::new()));
    }
    for expected in [r#""code":"failed""#, "in time"] {
        for update in join_all(pages.iter_mut().map(|page| page.next())).await {
            assert!(update.as_ref().unwrap().contains(expected), "{update:?}");
        }
    }
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_call_that_expires_has_a_truthful_outcome() {
    let nodes = Sleeper::default().nodes(&["a"]).await;
    let busy = JsonNode::in_room(&nodes[0], &room("busy")).unwrap().unordered(None).unwrap();
    let perform = |number: u64, timeout: Option<Duration>| {
        let options = JsonPerform { timeout, request_id: (number % 2 == 1).then(|| format!("id {number}")) };
        busy.perform("slow", vec![json!(0), json!(number)], options).unwrap()
    };
    perform(1000, None).await;
    // These calls need 100 times `SLOW`, so the later half expires while it is held.
    let outcomes = join_all(Vec::from_iter((0..100).map(|number| perform(number, Some(50 * SLOW))))).await;
    perform(1002, None).await;
    let state = nodes[0].linearizable_state().await.unwrap();
    for (outcome, number) in outcomes.iter().zip(0..) {
        let took_effect = state.get("busy").unwrap().contains(&(0, number));
        match outcome {
            JsonOutcome::Committed { .. } | JsonOutcome::NotVisible { .. } => assert!(took_effect, "{number}"),
            // A held call with a chosen id may repeat one that has taken effect. One that expires between its turn and the next
            // batch ends like every call that has not left its node.
            JsonOutcome::NeverProposed(why) => {
                assert!(
                    !took_effect && (number % 2 == 0 || !why.to_string().contains("of its room")),
                    "{number}: {why}"
                );
            }
            JsonOutcome::Unknown { request_id } => assert!(number % 2 == 0 || *request_id == format!("id {number}")),
            other => panic!("{other:?}"),
        }
    }
    let was_held = |outcome: &_| match outcome {
        JsonOutcome::NeverProposed(conflux::SkipReason::Overloaded) => true,
        JsonOutcome::NeverProposed(why) => why.to_string().contains("of its room"),
        _ => false,
    };
    assert!(outcomes.iter().any(was_held), "{outcomes:?}");
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_commit_while_a_room_is_being_measured() {
    static IS_WRITING: AtomicBool = AtomicBool::new(false);
    static MAY_END: AtomicBool = AtomicBool::new(false);

    /// Blocks the thread that writes it, if it is huge.
    #[derive(Clone, Deserialize)]
    struct State(bool);

    impl Serialize for State {
        #[expect(clippy::disallowed_methods, reason = "writing a huge room blocks its thread")]
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            while self.0 && !MAY_END.load(Ordering::Relaxed) {
                IS_WRITING.store(true, Ordering::Relaxed);
                std::thread::sleep(SLOW);
            }
            serializer.serialize_bool(self.0)
        }
    }

    let container = Rooms::new(Program::new(State(false), |state, is_huge: &bool| state.0 = *is_huge));
    let node = Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new()).open().await.unwrap();
    node.perform(InRoom::new(&room("huge"), true)).await.unwrap();
    until(|| IS_WRITING.load(Ordering::Relaxed), |is_writing| *is_writing).await;
    let outcome = node.perform(InRoom::new(&room("quiet"), false)).await;
    MAY_END.store(true, Ordering::Relaxed);
    outcome.unwrap();
    node.close().await;
}
