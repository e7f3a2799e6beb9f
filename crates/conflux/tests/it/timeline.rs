//! Tests of a node's timeline. Each compares its answers with what the callers saw.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Barrier, Mutex};

use conflux::timeline::{
    AgendaQuery, CallOutcome, CallSource, DiffQuery, DryRunQuery, Edit, HistoryLimit, LogQuery, LoggedCall, Moment,
    SearchQuery, Timeline, TimelineError, TreeQuery, ViewQuery, WatchQuery,
};
use conflux::{
    After, Caller, Container, Context, FileDisk, InRoom, Index, MemoryChannel, Node, NodeBuilder, Reject, RoomName,
    Rooms, Users, Wake,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Add(u64),
    Pair(u64, u64),
    Notes(Vec<String>),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Tally {
    sum: u64,
    /// Depends on the order of the actions, and on the reducer's random numbers.
    hash: u32,
    large: Vec<u64>,
}

/// Rejects multiples of 7. Its reducer panics if the sum becomes 666.
struct Adder;

impl Container for Adder {
    type State = Tally;
    type Method = Method;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> Tally {
        Tally::default()
    }

    fn decide(&self, _: &Tally, method: Method, _: &Context<'_>) -> Result<Option<u64>, Reject> {
        match method {
            Method::Add(n) if n % 7 == 0 => Err(format!("{n} is unlucky").into()),
            Method::Add(n) => Ok(Some(n)),
            Method::Pair(..) | Method::Notes(_) => Ok(None),
        }
    }

    fn reduce(&self, tally: &mut Tally, n: &u64, context: &Context<'_>) {
        tally.sum += n;
        assert_ne!(tally.sum, 666, "a bad sum");
        tally.hash = tally.hash.rotate_left(5) ^ context.random().next_u64() as u32;
        tally.large.extend((*n > 100_000).then_some(n));
    }

    fn wake(&self, tally: &Tally) -> Option<Wake<Method>> {
        (tally.sum == 5).then(|| Wake::at_time(u64::MAX >> 20, Method::Pair(1, 2)))
    }

    fn users(&self) -> Users<Tally, Method> {
        Users::new(|method| matches!(method, Method::Add(_)))
            .view("mine", |tally: &Tally, viewer, ()| Ok(format!("{} sees {}", viewer.caller().id(), tally.sum)))
    }
}

fn builder<C: Container>(container: C) -> NodeBuilder<C> {
    Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new()).audit(true)
}

/// Opens a node that holds few actions in memory, and starts a segment after 10 KB of batches if `limit` is 80 KB.
async fn on_disk(data: &Path, limit: u64) -> Node<Adder> {
    let builder = builder(Adder).disk(FileDisk::new(data)).history(16);
    let node = builder.keep_history(data.join("history"), HistoryLimit::bytes(limit)).open().await.unwrap();
    node.linearizable_index().await.unwrap();
    node
}

/// The calls that a test has made, and the state at the end of each group of them.
#[derive(Default)]
struct Seen {
    calls: Vec<(u64, Index)>,
    states: Vec<(Index, Value)>,
}

impl Seen {
    async fn perform(&mut self, node: &Node<Adder>, groups: usize) {
        for _ in 0..groups {
            let first = 1000 + self.calls.len() as u64;
            let started: Vec<_> = (first..first + 10).map(|n| (n, node.perform(Method::Add(n)).start())).collect();
            for (n, call) in started {
                let index = call.await.map_or_else(|_| self.calls.last().unwrap().1, |done| done.index);
                self.calls.push((n, index));
            }
            self.states.push((node.state().index(), json!(*node.state())));
            // Lets the writer keep up, so that segments have their usual size.
            let _ = node.timeline().reach();
        }
    }

    /// Checks every retained state and call, and that the others are reported as missing.
    fn check(&self, timeline: &mut Timeline) {
        let reach = timeline.reach();
        let is_held =
            |index: Index| index >= reach.first && !reach.gaps.iter().any(|(a, b)| (*a..=*b).contains(&index));
        for (index, state) in self.states.iter().rev().chain(&self.states) {
            match timeline.state(&Moment::new(Some(*index), None)) {
                Ok(past) => assert!(is_held(*index) && past.json.parse::<Value>().unwrap() == *state, "{index}"),
                Err(error) => assert!(!is_held(*index) && matches!(error, TimelineError::NotHeld { .. }), "{error}"),
            }
        }
        let forward = whole_log(timeline, true);
        let backward = whole_log(timeline, false);
        assert_eq!(forward, backward);
        let listed: Vec<_> =
            forward.iter().map(|it| (it.args.as_ref().unwrap()[0].as_u64().unwrap(), it.index)).collect();
        assert!(listed.is_sorted() && listed.iter().all(|call| self.calls.contains(call)));
        let is_inside =
            |(_, index): &&(u64, Index)| is_held(Index(index.0 - 1)) && is_held(*index) && is_held(index.next());
        // After a restart, memory may hold earlier states than the disk has calls.
        let retained = self.calls.iter().filter(|(_, index)| *index > reach.calls_first);
        assert!(retained.filter(is_inside).all(|call| listed.contains(call)), "{reach:?}");
        assert_eq!(listed.last(), self.calls.last());
    }
}

fn query<T: for<'a> Deserialize<'a>>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

/// Reads the whole log in pages that end inside batches.
fn whole_log(timeline: &mut Timeline, oldest: bool) -> Vec<LoggedCall> {
    let mut calls = Vec::new();
    let mut wanted = query::<LogQuery>(json!({"oldest": oldest, "limit": 37}));
    loop {
        let page = timeline.log(&wanted).unwrap();
        let at = if oldest { calls.len() } else { 0 };
        calls.splice(at..at, page.calls);
        if !page.more {
            return calls;
        }
        *if oldest { &mut wanted.after } else { &mut wanted.before } = page.next;
    }
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(data.join("history")).unwrap().map(|it| it.unwrap().path()).collect();
    files.retain(|file| !file.ends_with("lock"));
    files.sort();
    files
}

#[tokio::test]
async fn the_history_outlives_restarts_a_torn_tail_and_a_gap() {
    let data = tempfile::tempdir().unwrap();
    let mut seen = Seen::default();
    let node = on_disk(data.path(), 80_000).await;
    seen.perform(&node, 40).await;
    let end = node.timeline().log(&LogQuery::default()).unwrap().end;
    node.compact().await.unwrap();
    seen.perform(&node, 1).await;
    node.close().await;
    let newest = OpenOptions::new().write(true).open(segments(data.path()).pop().unwrap()).unwrap();
    newest.set_len(newest.metadata().unwrap().len() - 3).unwrap();

    let node = on_disk(data.path(), 80_000).await;
    seen.perform(&node, 5).await;
    let reach = node.timeline().reach();
    assert_eq!((reach.first, reach.calls_first, reach.gaps, reach.notice), (Index(0), Index(0), vec![], None));
    assert!(segments(data.path()).len() > 1);
    seen.check(&mut node.timeline());
    let since = query::<LogQuery>(json!({"after": end, "oldest": true}));
    let page = node.timeline().log(&since).unwrap();
    assert_eq!((page.calls.len(), page.missed), (60, false));
    node.close().await;

    let node = builder(Adder).disk(FileDisk::new(data.path())).open().await.unwrap();
    seen.perform(&node, 3).await;
    node.compact().await.unwrap();
    node.close().await;
    let node = on_disk(data.path(), 80_000).await;
    seen.perform(&node, 5).await;
    assert_eq!(node.timeline().reach().gaps.len(), 1);
    let missed = |json| node.timeline().log(&query(json)).unwrap().missed;
    assert!(missed(json!({"after": end, "limit": 1000})) && !missed(json!({"index": 5})));
    let before_gap = Index(node.timeline().reach().gaps[0].0.0 - 1);
    let watched = node.timeline().watch(&query(json!({"path": ["sum"], "from": before_gap.0 - 1}))).unwrap();
    assert_eq!((watched.changes.len(), watched.until), (1, before_gap));
    seen.check(&mut node.timeline());
    node.close().await;
}

#[tokio::test]
async fn a_limited_history_drops_its_oldest_part_and_reports_damage() {
    let data = tempfile::tempdir().unwrap();
    let mut seen = Seen::default();
    let node = on_disk(data.path(), 12_000).await;
    seen.perform(&node, 60).await;
    // Otherwise the next start replays the log, and memory may then hold the states of the damaged segment.
    node.compact().await.unwrap();
    node.close().await;
    let node = on_disk(data.path(), 12_000).await;
    let files = segments(data.path());
    assert!((8000..=12_000).contains(&files.iter().map(|file| file.metadata().unwrap().len()).sum::<u64>()));
    let first = node.timeline().reach().first;
    assert!(first > Index(0));
    seen.check(&mut node.timeline());

    let mut bytes = fs::read(&files[0]).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&files[0], bytes).unwrap();
    let error = node.timeline().state(&Moment::new(Some(first.next()), None)).unwrap_err();
    assert!(error.to_string().contains("is damaged"), "{error}");
    node.close().await;
}

/// Like `Adder`. If it has a barrier, its next `restore` waits there twice.
struct Pausing(Arc<Mutex<Option<Arc<Barrier>>>>);

impl Container for Pausing {
    type State = Tally;
    type Method = Method;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> Tally {
        Tally::default()
    }

    fn decide(&self, tally: &Tally, method: Method, context: &Context<'_>) -> Result<Option<u64>, Reject> {
        Adder.decide(tally, method, context)
    }

    fn reduce(&self, tally: &mut Tally, n: &u64, context: &Context<'_>) {
        Adder.reduce(tally, n, context);
    }

    fn restore(&self, input: &mut dyn std::io::Read) -> Result<Tally, conflux::PayloadError> {
        let barrier = self.0.lock().unwrap().take();
        if let Some(barrier) = barrier {
            barrier.wait();
            barrier.wait();
        }
        Adder.restore(input)
    }
}

#[tokio::test]
async fn a_state_that_is_purged_while_it_is_read_is_not_retained() {
    let data = tempfile::tempdir().unwrap();
    let pause = Arc::<Mutex<_>>::default();
    let barrier = Arc::new(Barrier::new(2));
    let builder = builder(Pausing(pause.clone())).disk(FileDisk::new(data.path())).history(16);
    let node = builder.keep_history(data.path().join("history"), HistoryLimit::bytes(1 << 20)).open().await.unwrap();
    for _ in 0..200 {
        node.perform(Method::Add(1)).await.unwrap();
    }
    *pause.lock().unwrap() = Some(barrier.clone());
    let mut timeline = node.timeline();
    #[expect(clippy::disallowed_methods, reason = "a timeline blocks, and the barrier orders the threads")]
    let reader = std::thread::spawn(move || timeline.state(&Moment::new(Some(Index(2)), None)));
    barrier.wait();
    node.purge().await.unwrap();
    barrier.wait();
    let error = reader.join().unwrap().unwrap_err();
    assert!(matches!(error, TimelineError::NotHeld { .. }), "{error}");
    node.close().await;
}

/// The next version of `Adder`, whose reducer adds twice as much.
struct Doubler;

impl Container for Doubler {
    type State = Tally;
    type Method = Method;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> Tally {
        Adder.initial()
    }

    fn decide(&self, tally: &Tally, method: Method, context: &Context<'_>) -> Result<Option<u64>, Reject> {
        Adder.decide(tally, method, context)
    }

    fn reduce(&self, tally: &mut Tally, n: &u64, _: &Context<'_>) {
        tally.sum += 2 * n;
    }

    fn version(&self) -> u32 {
        2
    }
}

#[tokio::test]
async fn states_before_an_upgrade_need_the_earlier_version() {
    async fn open<C: Container>(container: C, data: &Path) -> Node<C> {
        let builder = builder(container).disk(FileDisk::new(data));
        builder.keep_history(data.join("history"), HistoryLimit::bytes(1 << 20)).open().await.unwrap()
    }
    let data = tempfile::tempdir().unwrap();
    let sum = |mut timeline: Timeline, index: u64| {
        timeline.tree(&query(json!({"at": {"index": index}, "path": ["sum"]}))).map(|it| it.value.unwrap().text)
    };
    let node = open(Adder, data.path()).await;
    node.perform(Method::Add(1)).await.unwrap();
    node.close().await;

    let node = open(After::new(Adder, Doubler, |tally| tally).unwrap(), data.path()).await;
    node.watch_status().find(|status| (status.index == Index(2)).then_some(())).await.unwrap();
    node.perform(Method::Add(10)).await.unwrap();
    assert_eq!([1, 2, 3].map(|index| sum(node.timeline(), index).unwrap()), ["1", "1", "21"]);
    node.compact().await.unwrap();
    node.close().await;

    let node = open(Doubler, data.path()).await;
    assert_eq!(sum(node.timeline(), 2).unwrap(), "1");
    assert!(sum(node.timeline(), 1).unwrap_err().to_string().contains("need version 1"));
    let outcomes: Vec<_> = whole_log(&mut node.timeline(), true).iter().map(|call| call.result.outcome).collect();
    assert_eq!(outcomes, [CallOutcome::Action, CallOutcome::Upgrade, CallOutcome::Action]);
    node.close().await;
}

#[tokio::test]
async fn the_history_of_another_cluster_is_never_shown() {
    let directory = tempfile::tempdir().unwrap();
    for n in [1, 2] {
        let node = builder(Adder).history(0).keep_history(directory.path(), HistoryLimit::bytes(1 << 20));
        let node = node.open().await.unwrap();
        for _ in 0..3 - n {
            node.perform(Method::Add(n)).await.unwrap();
        }
        let actions = whole_log(&mut node.timeline(), true).into_iter().map(|call| call.result.action.unwrap());
        assert_eq!(actions.collect::<Vec<_>>(), vec![json!(n); 3 - n as usize]);
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_successful_calls_only_with_audit() {
    let room = RoomName::new("r").unwrap();
    for audit in [true, false] {
        let node = builder(Rooms::new(Adder)).audit(audit).rooms_max(1).open().await.unwrap();
        let user = Caller::new("ann").unwrap().with_claims(json!({"role": "boss"}).as_object().unwrap()).unwrap();
        let notes = |count| Method::Notes(vec!["x".into(); count]);
        for method in [Method::Add(1), Method::Add(7)] {
            let _ = node.perform(InRoom::new(&room, method)).caller(user.clone()).await;
        }
        for method in [Method::Pair(1, 2), notes(2), notes(5000)] {
            node.perform(InRoom::new(&room, method)).await.unwrap();
        }
        let mut timeline = node.timeline();
        let too_many = query(json!({"at": {"room": "other"}, "method": "add", "args": [1], "caller": "ann"}));
        assert_eq!(timeline.dry_run(&too_many).unwrap().result.outcome, CallOutcome::Failed);
        let mut log = |json| timeline.log(&query(json)).unwrap();
        let [action, rejected, pair, short, long] = &log(json!({})).calls[..] else { panic!("there are five calls") };
        assert_eq!((&action.result.action, action.room.as_deref()), (&Some(json!(1)), Some("r")));
        assert_eq!((rejected.index, rejected.result.reason.as_deref()), (Index(1), Some("7 is unlucky")));
        assert_eq!(log(json!({"rejected": true})).calls, std::slice::from_ref(rejected));
        assert_eq!(log(json!({"search": "UNLUCKY"})).calls, std::slice::from_ref(rejected));
        let by_ann = log(json!({"caller": "ann"}));
        let in_room = log(json!({"room": "r"}));
        let counts = (by_ann.calls.len(), by_ann.unrecorded, in_room.calls.len(), in_room.unrecorded);
        assert_eq!(counts, if audit { (2, 0, 5, 0) } else { (1, 4, 2, 3) });
        assert_eq!((rejected.method.as_deref(), rejected.caller.as_deref()), (Some("add"), Some("ann")));
        assert_eq!((rejected.args.is_some(), rejected.claims.is_some()), (audit, audit));
        if audit {
            assert_eq!((rejected.source, &rejected.claims), (Some(CallSource::User), &Some(json!({"role": "boss"}))));
            assert_eq!(json!([pair.args, short.args, long.args]), json!([[1, 2], [["x", "x"]], null]));
            assert_eq!((long.method.as_deref(), long.source), (Some("notes"), Some(CallSource::Operator)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn copies_can_be_edited_viewed_and_tried_without_any_effect() {
    let node = builder(Adder).open().await.unwrap();
    for n in [5, 600, 200_000, 60, 300_000] {
        node.perform(Method::Add(n)).await.unwrap();
    }
    let mut timeline = node.timeline();
    let mut what_if = |edits: &[(u64, Option<Value>)]| {
        let mut wanted = DiffQuery::default();
        wanted.to.what_if = edits.iter().cloned().map(|(index, action)| Edit { index: Index(index), action }).collect();
        timeline.diff(&wanted).map(|diff| (diff.differences[0].after.clone().unwrap(), diff.failed.len()))
    };
    assert_eq!(what_if(&[(2, None)]), Ok(("500065".into(), 0)));
    // The reducer then fails on the fourth action.
    assert_eq!(what_if(&[(3, Some(json!(1)))]), Ok(("300606".into(), 1)));
    assert!(matches!(what_if(&[(3, Some(json!("text")))]), Err(TimelineError::Invalid(_))));

    let watched = timeline.watch(&query::<WatchQuery>(json!({"path": ["large", "1"]}))).unwrap();
    assert_eq!(json!(watched.changes), json!([{"index": 5, "before": null, "after": "300000"}]));
    let tree = timeline.tree(&query::<TreeQuery>(json!({"path": ["large"], "offset": 1}))).unwrap();
    assert_eq!((tree.count, &*tree.children[0].key, &*tree.children[0].text), (2, "1", "300000"));
    let found = timeline.search(&query::<SearchQuery>(json!({"text": "200000"}))).unwrap();
    assert_eq!(found.matches[0].path, ["large", "0"]);
    let viewed = timeline.view(&query::<ViewQuery>(json!({"at": {"index": 2}, "view": "mine", "caller": "bo"})));
    assert_eq!(viewed.unwrap().value, "bo sees 605");
    let agendas = timeline.agendas(&query::<AgendaQuery>(json!({"at": {"index": 1}}))).unwrap();
    assert_eq!(agendas.agendas[0].timer.as_ref().unwrap().method, "pair");

    let mut outcome = |json| timeline.dry_run(&query::<DryRunQuery>(json)).unwrap().result.outcome;
    assert_eq!(outcome(json!({"method": "add", "args": [1]})), CallOutcome::Action);
    assert_eq!(outcome(json!({"method": "add", "args": [14], "caller": "bo"})), CallOutcome::Rejected);
    assert_eq!(outcome(json!({"method": "add", "args": [61], "at": {"index": 2}})), CallOutcome::Failed);
    assert_eq!(outcome(json!({"method": "pair", "args": [1, 2], "caller": "bo"})), CallOutcome::Failed);
    assert_eq!((node.state().index(), node.state().sum), (Index(5), 500_665));
}
