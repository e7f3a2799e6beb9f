//! Tests wakes: calls that a state schedules for a later time.

use std::time::Duration;

use conflux::{Container, Context, MemoryChannel, Never, Node, Wake};
use serde::{Deserialize, Serialize};

use crate::common::{close, leading, open_each, serving, wait_for_notice};

/// Reminders: each is due at a time, and given once.
struct Reminders;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct State {
    waiting: Vec<(Duration, String)>,
    given: Vec<(Duration, String)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Method {
    /// In so many milliseconds.
    Remind(u64, String),
    Give(String),
    /// Takes one back that is not due.
    Cancel(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Action {
    Set(Duration, String),
    Given(String),
    Cancelled(String),
}

impl Container for Reminders {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Never;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Never> {
        Ok(match method {
            Method::Remind(after, what) => Some(Action::Set(context.elapsed() + Duration::from_millis(after), what)),
            Method::Give(what) if what == "panic" => panic!("planned"),
            Method::Give(what) => Some(Action::Given(what)),
            Method::Cancel(what) => {
                state.waiting.iter().any(|(_, other)| *other == what).then_some(Action::Cancelled(what))
            }
        })
    }

    fn reduce(&self, state: &mut State, action: &Action, context: &Context<'_>) {
        match action {
            Action::Set(at, what) => state.waiting.push((*at, what.clone())),
            Action::Given(what) if what == "poison" => panic!("planned"),
            Action::Given(what) if what == "again" => state.waiting[0].0 += Duration::from_nanos(1),
            Action::Given(what) => {
                state.waiting.retain(|(_, other)| other != what);
                state.given.push((context.elapsed(), what.clone()));
            }
            Action::Cancelled(what) => state.waiting.retain(|(_, other)| other != what),
        }
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        let (at, what) = state.waiting.iter().min()?;
        Some(Wake { at: *at, method: Method::Give(what.clone()) })
    }
}

fn remind(after: u64, what: &str) -> Method {
    Method::Remind(after, what.into())
}

async fn three() -> Vec<Node<Reminders>> {
    three_on(&MemoryChannel::new()).await
}

async fn three_on(channel: &MemoryChannel) -> Vec<Node<Reminders>> {
    let nodes =
        open_each(&["a", "b", "c"], |name| Node::builder(Reminders, name).cluster_size(3).channel(channel.clone()));
    let nodes = nodes.await;
    serving(&nodes).await;
    nodes
}

/// Waits until a node has given so many.
async fn given(node: &Node<Reminders>, count: usize) -> Vec<String> {
    let mut states = node.watch_state();
    while node.state().given.len() < count {
        states.next().await.expect("it is open");
    }
    node.state().given.iter().map(|(_, what)| what.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_wake_fires_once_on_time_before_later_calls() {
    let nodes = three().await;
    for (after, what) in [(500, "second"), (200, "first"), (5_000, "last")] {
        nodes[0].perform(remind(after, what)).await.expect("it serves");
    }
    assert_eq!(given(&nodes[1], 2).await, ["first", "second"]);
    for (at, what) in &nodes[1].state().given {
        let due = if what == "first" { 200 } else { 500 };
        let late = at.as_millis() as u64 % 100_000;
        assert!(late < due + 1_500, "{what} at {at:?}");
    }
    // Nobody calls for seconds; then a call comes a moment too late.
    let due = nodes[1].state().waiting[0].0;
    let wait = due.saturating_sub(nodes[1].elapsed());
    tokio::time::sleep(wait).await;
    let cancelled = nodes[0].perform(Method::Cancel("last".into())).await.expect("it serves");
    assert_eq!((cancelled.action.is_none(), given(&nodes[0], 3).await.len()), (true, 3));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn time_advances_across_leader_changes_without_calls() {
    let nodes = three().await;
    nodes[0].perform(remind(60_000, "late")).await.expect("it serves");
    for _ in 0..4 {
        tokio::time::sleep(Duration::from_secs(25)).await;
        nodes[leading(&nodes)].transfer_leadership(None).await.expect("the others are there");
    }
    assert_eq!(given(&nodes[2], 1).await, ["late"]);
    assert!(nodes[2].elapsed() < Duration::from_secs(110), "{:?}", nodes[2].elapsed());
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_wake_blocks_no_other_call() {
    let nodes = three().await;
    // The method breaks, and then the reducer, which leaves nothing of what the leader had decided.
    for breaks in ["panic", "poison"] {
        nodes[0].perform(remind(10, breaks)).await.expect("it serves");
        for _ in 0..50 {
            nodes[1].perform(remind(3_600_000, "later")).await.expect("it serves");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        nodes[0].perform(Method::Cancel(breaks.into())).await.expect("it serves");
    }
    // Nor where many sessions are opened while it is due.
    nodes[0].perform(remind(10, "poison")).await.expect("it serves");
    let leader = leading(&nodes);
    nodes[leader].transfer_leadership(None).await.expect("the others are there");
    for round in 0..20 {
        let calls = nodes.iter().map(|node| node.perform(remind(3_600_000, &format!("{round}"))));
        for done in futures_util::future::join_all(calls).await {
            done.expect("it serves");
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    nodes[0].perform(Method::Cancel("poison".into())).await.expect("it serves");
    assert!(nodes.iter().all(|node| node.status().stopped.is_none()));
    nodes[0].perform(remind(10, "good")).await.expect("it serves");
    assert_eq!(given(&nodes[0], 1).await, ["good"]);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn wakes_due_together_precede_later_calls() {
    let nodes = three().await;
    let set = futures_util::future::join_all((100..250).map(|nth| nodes[0].perform(remind(20, &format!("{nth}")))));
    assert!(set.await.iter().all(Result::is_ok));
    let leader = &nodes[leading(&nodes)];
    // The call is there before the leader sees that the time has come.
    let cancelled = leader.perform(Method::Cancel("249".into())).start();
    tokio::time::advance(Duration::from_millis(30)).await;
    assert!(cancelled.await.expect("it serves").action.is_none());
    assert_eq!(leader.state().given.len(), 150);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_repeat_its_wake() {
    let channel = MemoryChannel::new();
    let nodes = three_on(&channel).await;
    nodes[0].perform(remind(100, "rent")).await.expect("it serves");
    let [old, one, other] = [0, 1, 2].map(|nth| &nodes[(leading(&nodes) + nth) % 3]);
    channel.partition(&[&[old.id()], &[one.id(), other.id()]]);
    given(one, 1).await;
    assert_eq!((old.provisional_state().given.len(), old.state().given.len()), (1, 0), "it performed the call, too");
    channel.heal();
    old.perform(remind(5_000, "last")).await.expect("it follows");
    assert_eq!(given(old, 2).await, ["rent", "last"]);
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_wakes_is_throttled_and_reported() {
    let nodes = three().await;
    nodes[0].perform(remind(0, "again")).await.expect("it serves");
    wait_for_notice(&nodes[leading(&nodes)], "100 a second").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let index = nodes[1].perform(Method::Cancel("again".into())).await.expect("calls go first").index.0;
    assert!((1_250..1_350).contains(&index), "{index}");
}

#[tokio::test(start_paused = true)]
async fn a_quiet_cluster_keeps_its_time_across_leaders() {
    let channel = MemoryChannel::new();
    let nodes = three_on(&channel).await;
    nodes[0].perform(remind(8_000, "due")).await.expect("it serves");
    let start = tokio::time::Instant::now();
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_millis(3_500)).await;
        let before: Vec<_> = nodes.iter().map(Node::elapsed).collect();
        nodes[0].transfer_leadership(None).await.expect("all are there");
        assert!(nodes.iter().zip(before).all(|(node, before)| node.elapsed() >= before));
    }
    given(&nodes[0], 1).await;
    assert!((7_900..8_200).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
    close(&nodes).await;
}
