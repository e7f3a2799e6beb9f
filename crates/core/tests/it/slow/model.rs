//! Checks the core's promises under arbitrary event orders against a trivially simple model: a plain list, replayed
//! from the start.
//!
//! The simulated world has leaders, clients, an engine that loses, delays and duplicates batches, and replicas that lag
//! and restart. Their observations are recorded, and then compared with what the model derives from the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Board, Method, State, apply, bytes_of, quiet_planned_panics, restored, session};
use conflux_core::*;
use proptest::prelude::*;
use proptest::strategy::ValueTree;

const RETENTION: Retention =
    Retention { session: Duration::from_secs(100), chosen_id: Duration::from_secs(60), chosen_ids_max: usize::MAX };
/// The retention of odd terms: leaders need not agree on it.
const RETENTION_ODD: Retention =
    Retention { session: Duration::from_secs(400), chosen_id: Duration::from_secs(30), chosen_ids_max: usize::MAX };
const REPLICAS: usize = 3;

fn retention(term: u64) -> Retention {
    if term % 2 == 1 { RETENTION_ODD } else { RETENTION }
}

// The possible events.

#[derive(Clone, Debug)]
enum Op {
    /// A replica catches up and leads a new term.
    Elect(usize),
    /// The leader catches up and forks again, in its term.
    Refork,
    /// The leader makes a batch.
    Make {
        asks: Vec<Ask>,
        seconds: u64,
        compare: bool,
        delivery: Delivery,
    },
    /// A delayed batch reaches the log, or one that is in it reaches it again.
    Deliver {
        which: usize,
        again: bool,
    },
    Apply {
        replica: usize,
        entries: usize,
    },
    /// A replica restarts from what it saved.
    Restart(usize),
    /// A replica is overwritten by the snapshot of another that is ahead.
    Install {
        from: usize,
        to: usize,
    },
    Poll {
        replica: usize,
        max: usize,
    },
}

/// The fate of a batch on its way to the log.
#[derive(Clone, Copy, Debug)]
enum Delivery {
    Logged,
    Refused,
    Delayed,
}

#[derive(Clone, Debug)]
enum Ask {
    Open {
        client: usize,
        replica: usize,
    },
    /// A copy of an earlier `Open` arrives late.
    OpenAgain(usize),
    Call {
        session: usize,
        number: Pick,
        floor: u64,
        chosen: Option<u8>,
        method: Method,
    },
    Void {
        session: usize,
        number: Pick,
        floor: u64,
    },
}

#[derive(Clone, Copy, Debug)]
enum Pick {
    Next,
    Gap,
    Old(u64),
}

fn method() -> impl Strategy<Value = Method> {
    prop_oneof![
        8 => (0..3u8).prop_map(Method::Claim),
        6 => (0..3u8).prop_map(Method::Release),
        1 => Just(Method::Panic),
        1 => Just(Method::PanicInReducer),
    ]
}

fn pick() -> impl Strategy<Value = Pick> {
    prop_oneof![12 => Just(Pick::Next), 1 => Just(Pick::Gap), 2 => (1..4u64).prop_map(Pick::Old)]
}

fn ask() -> impl Strategy<Value = Ask> {
    let chosen = prop_oneof![1 => Just(None), 1 => (0..3u8).prop_map(Some)];
    prop_oneof![
        2 => (0..3usize, 0..REPLICAS).prop_map(|(client, replica)| Ask::Open { client, replica }),
        2 => any::<usize>().prop_map(Ask::OpenAgain),
        10 => (any::<usize>(), pick(), 0..5u64, chosen, method())
            .prop_map(|(session, number, floor, chosen, method)| Ask::Call { session, number, floor, chosen, method }),
        1 => (any::<usize>(), pick(), 0..5u64)
            .prop_map(|(session, number, floor)| Ask::Void { session, number, floor }),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    let seconds = prop_oneof![10 => 0..3u64, 3 => 15..40u64, 1 => 55..70u64, 1 => 95..140u64];
    let delivery = prop_oneof![8 => Just(Delivery::Logged), 1 => Just(Delivery::Refused), 1 => Just(Delivery::Delayed)];
    prop_oneof![
        2 => (0..REPLICAS).prop_map(Op::Elect),
        5 => Just(Op::Refork),
        14 => (prop::collection::vec(ask(), 0..7), seconds, any::<bool>(), delivery)
            .prop_map(|(asks, seconds, compare, delivery)| Op::Make { asks, seconds, compare, delivery }),
        2 => (any::<usize>(), any::<bool>()).prop_map(|(which, again)| Op::Deliver { which, again }),
        5 => (0..REPLICAS, 1..6usize).prop_map(|(replica, entries)| Op::Apply { replica, entries }),
        1 => (0..REPLICAS).prop_map(Op::Restart),
        1 => (0..REPLICAS, 0..REPLICAS).prop_map(|(from, to)| Op::Install { from, to }),
        3 => (0..REPLICAS, 0..5usize).prop_map(|(replica, max)| Op::Poll { replica, max }),
    ]
}

// The world.

/// A replica's observed or expected state after a log entry.
#[derive(Debug, PartialEq)]
struct Seen {
    state: State,
    index: Index,
    head: BatchId,
    stamps: Stamps,
    digest: Digest,
    /// The session table's answer for every call ever requested.
    table: Vec<String>,
    answers: Vec<(SessionKey, CallNumber, String)>,
}

struct Replica {
    store: Store<Board>,
    entries: usize,
    history: History<Board>,
    /// A subscriber's index and the events that it received.
    subscriber: Index,
    received: Vec<Received>,
}

enum Received {
    Change(Index, Vec<u8>),
    Reset(Index, State),
}

struct Leader {
    fork: Fork<Board>,
    replica: usize,
    /// The store that was forked, and every batch since.
    base: Store<Board>,
    tail: Vec<Batch<Board>>,
}

/// Counts events by kind, because a run in which nothing happens proves nothing.
type Tally = BTreeMap<&'static str, u64>;

struct World {
    log: Vec<Vec<u8>>,
    delayed: Vec<Vec<u8>>,
    replicas: Vec<Replica>,
    leader: Option<Leader>,
    term: u64,
    counter: u64,
    opens: Vec<(SessionId, Duration)>,
    clients: [u64; 3],
    /// Observations, each with the number of entries that the replica had applied.
    seen: Vec<(usize, Seen)>,
    tally: Tally,
}

impl World {
    fn new(actions_max: usize) -> World {
        let replica = || {
            let store = Store::new(Arc::new(Board));
            let history = History::new(store.index(), store.state().clone(), actions_max, usize::MAX);
            Replica { store, entries: 0, history, subscriber: Index(0), received: Vec::new() }
        };
        World {
            log: Vec::new(),
            delayed: Vec::new(),
            replicas: (0..REPLICAS).map(|_| replica()).collect(),
            leader: None,
            term: 0,
            counter: 0,
            opens: Vec::new(),
            clients: [0; 3],
            seen: Vec::new(),
            tally: Tally::new(),
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    fn step(&mut self, op: Op) {
        match op {
            Op::Elect(replica) => {
                self.term += 1;
                self.lead(replica);
            }
            Op::Refork => {
                let replica = self.leader.as_ref().map_or(0, |leader| leader.replica);
                self.lead(replica);
            }
            Op::Make { asks, seconds, compare, delivery } => self.make(asks, seconds, compare, delivery),
            Op::Deliver { which, again } => {
                let batch = if again && !self.log.is_empty() {
                    self.log[which % self.log.len()].clone()
                } else if !self.delayed.is_empty() {
                    self.delayed.remove(which % self.delayed.len())
                } else {
                    return;
                };
                self.count("delivered late");
                self.log.push(batch);
            }
            Op::Apply { replica, entries } => self.apply(replica, entries),
            Op::Restart(replica) => {
                let replica = &mut self.replicas[replica];
                let bytes = replica.store.save();
                replica.store = restored(&replica.store);
                assert_eq!(replica.store.save(), bytes, "a snapshot of a snapshot is the same");
                replica.history.reset(replica.store.index(), replica.store.state().clone());
            }
            Op::Install { from, to } => {
                if self.replicas[from].entries <= self.replicas[to].entries {
                    return;
                }
                let store = restored(&self.replicas[from].store);
                let entries = self.replicas[from].entries;
                let to = &mut self.replicas[to];
                to.store = store;
                to.entries = entries;
                to.history.reset(to.store.index(), to.store.state().clone());
                self.count("installed");
            }
            Op::Poll { replica, max } => self.poll(replica, max),
        }
    }

    fn lead(&mut self, replica: usize) {
        self.apply(replica, usize::MAX);
        let base = self.replicas[replica].store.clone();
        let term = self.term.max(1);
        self.term = term;
        let fork = Fork::new(base.clone(), term, Incarnation(replica as u64 + 1), retention(term));
        self.leader = Some(Leader { fork, replica, base, tail: Vec::new() });
    }

    fn make(&mut self, asks: Vec<Ask>, seconds: u64, compare: bool, delivery: Delivery) {
        if self.leader.as_ref().is_none_or(|leader| leader.fork.is_damaged()) {
            let replica = self.leader.as_ref().map_or(0, |leader| leader.replica);
            self.lead(replica);
        }
        let (requests, due) = self.requests(asks);
        self.counter += 1;
        let counter = self.counter;
        let leader = self.leader.as_mut().expect("there is one now");
        let now = leader.fork.store().stamps().elapsed + Duration::from_secs(seconds);
        let stamps = Stamps { time_ms: counter * 10, elapsed: now };
        let opens: Vec<_> = requests
            .iter()
            .filter_map(|it| if let Request::Open { id, as_of } = it { Some((id.clone(), *as_of)) } else { None })
            .collect();
        let batch = leader.fork.batch(counter, stamps, counter * 31, requests, compare).expect("the fork is sound");
        let sessions = leader.fork.store().sessions();
        let refused = opens.iter().filter(|(id, _)| sessions.key(id).is_none()).count();
        // Sessions requested after the last sweep cutoff are opened, and due calls are decided.
        for (id, as_of) in &opens {
            assert!(*as_of < sessions.swept_before() || sessions.key(id).is_some(), "{id} may be open, and is not");
        }
        for (key, number) in due.iter().filter(|_| !leader.fork.is_damaged()) {
            let decided = |record: &Record<Board>| match record {
                Record::Call { session, number, .. } | Record::Void { session, number, .. } => {
                    Some((*session, *number))
                }
                _ => None,
            };
            let mut decided = batch.iter().flat_map(|batch| batch.records.iter()).filter_map(decided);
            let is_open = sessions.get(*key).is_some();
            assert!(!is_open || decided.any(|it| it == (*key, *number)), "call {number:?} of {key:?} is left out");
            *self.tally.entry("due").or_default() += u64::from(is_open);
        }
        *self.tally.entry("opens refused").or_default() += refused as u64;
        let Some(batch) = batch else { return };
        assert!(!leader.fork.is_due(now), "a batch forgets what is due");
        let incarnation = Incarnation(leader.replica as u64 + 1);
        assert_eq!(batch.header.id, BatchId { term: self.term, incarnation, counter });

        // The encoding loses nothing.
        let bytes = batch.encode().expect("a batch can be written");
        let read = Batch::<Board>::decode(&bytes).expect("what was written is read");
        assert_eq!(read.encode().as_ref(), Ok(&bytes));
        assert_eq!(Batch::<Board>::peek(&bytes).as_ref(), Ok(&batch.header));
        assert_eq!(format!("{read:?}"), format!("{batch:?}"));

        // Promise 8: the uncommitted tail, on the state that was forked, is the provisional state.
        leader.tail.push(read);
        let mut alone = leader.base.clone();
        for batch in &leader.tail {
            apply(&mut alone, batch);
        }
        let fork = leader.fork.store();
        assert_eq!((alone.index(), alone.head(), alone.stamps()), (fork.index(), fork.head(), fork.stamps()));
        if leader.fork.is_damaged() {
            *self.tally.entry("damaged").or_default() += 1;
        } else {
            assert_eq!(alone.state(), fork.state());
            assert_eq!(alone.save(), fork.save(), "the tables agree too");
        }
        match delivery {
            Delivery::Logged => self.log.push(bytes),
            Delivery::Refused => self.count("refused"),
            Delivery::Delayed => self.delayed.push(bytes),
        }
    }

    /// Returns the requests, and the calls among them that are next in their sessions.
    fn requests(&mut self, asks: Vec<Ask>) -> (Vec<Request<Board>>, Vec<(SessionKey, CallNumber)>) {
        let mut due = Vec::new();
        let mut nexts: BTreeMap<SessionKey, u64> = BTreeMap::new();
        let mut requests = Vec::new();
        for ask in asks {
            let fork = &self.leader.as_ref().expect("there is a leader").fork;
            // Usually pick a session that is open on the fork, and otherwise one that has expired or is not open yet.
            let keys: Vec<_> = self.opens.iter().filter_map(|(id, _)| fork.store().sessions().key(id)).collect();
            let key = |which: usize| match keys.get(which % (keys.len() + 1)) {
                Some(key) => *key,
                None => SessionKey(which as u64 % 9),
            };
            let mut take = |key: SessionKey, pick: Pick, below: u64| {
                let next = nexts.entry(key).or_insert_with(|| fork.next(key).map_or(1, |next| next.0));
                let number = match pick {
                    Pick::Next => {
                        *next += 1;
                        // A session opened by this same batch has no calls yet.
                        if fork.next(key).is_some() {
                            due.push((key, CallNumber(*next - 1)));
                        }
                        *next - 1
                    }
                    Pick::Gap => *next + 1,
                    Pick::Old(back) => next.saturating_sub(back).max(1),
                };
                (CallNumber(number), CallNumber(number.saturating_sub(below).max(1)))
            };
            requests.push(match ask {
                Ask::Open { client, replica } => {
                    self.clients[client] += 1;
                    let id = session(["a", "b", "c"][client], self.clients[client]);
                    let as_of = self.replicas[replica].store.stamps().elapsed;
                    self.opens.push((id.clone(), as_of));
                    Request::Open { id, as_of }
                }
                Ask::OpenAgain(_) if self.opens.is_empty() => continue,
                Ask::OpenAgain(which) => {
                    let (id, as_of) = self.opens[which % self.opens.len()].clone();
                    Request::Open { id, as_of }
                }
                Ask::Call { session, number, floor, chosen, method } => {
                    let key = key(session);
                    let (number, floor) = take(key, number, floor);
                    let bytes = bytes_of(&method);
                    let call = Digest::of_bytes(&bytes);
                    let chosen = chosen.map(|id| Box::new(ChosenId { id: format!("id-{id}").into(), call }));
                    Request::Call { session: key, number, floor, chosen, audit: Some(bytes.into()), method }
                }
                Ask::Void { session, number, floor } => {
                    let key = key(session);
                    let (number, floor) = take(key, number, floor);
                    Request::Void { session: key, number, floor }
                }
            });
        }
        (requests, due)
    }

    fn apply(&mut self, replica: usize, entries: usize) {
        let to = self.log.len().min(self.replicas[replica].entries.saturating_add(entries));
        while self.replicas[replica].entries < to {
            let it = &mut self.replicas[replica];
            let batch = Batch::decode(&self.log[it.entries]).expect("what was written is read");
            let mut answers = Vec::new();
            let applied = it
                .store
                .apply(&batch, |session, number, outcome| answers.push((session, number, format!("{outcome:?}"))))
                .expect("a batch that a fork made halts no node");
            it.entries += 1;
            match applied {
                Applied::Skipped => assert!(answers.is_empty(), "nothing of a skipped batch is told"),
                Applied::Changes(changes) => it.history.extend([changes], 0, it.store.state()),
            }
            let seen = Seen {
                state: (**it.store.state()).clone(),
                index: it.store.index(),
                head: it.store.head(),
                stamps: it.store.stamps(),
                digest: it.store.digest().expect("a state can be written"),
                table: table(&it.store, &self.opens),
                answers,
            };
            self.seen.push((it.entries, seen));
        }
    }

    fn poll(&mut self, replica: usize, max: usize) {
        let it = &mut self.replicas[replica];
        assert_eq!(it.history.last(), it.store.index());
        match it.history.since(it.subscriber, max) {
            Owed::Nothing => assert!(it.subscriber >= it.store.index(), "only who has seen all is owed nothing"),
            Owed::Changes(changes) => {
                assert!(changes.len() <= max);
                for change in changes {
                    it.subscriber = change.index;
                    it.received.push(Received::Change(change.index, bytes_of(&*change.action)));
                }
            }
            Owed::Reset => {
                assert!(it.subscriber < it.history.first(), "a reset only where the past is gone");
                it.subscriber = it.store.index();
                it.received.push(Received::Reset(it.store.index(), (**it.store.state()).clone()));
            }
        }
    }
}

fn table(store: &Store<Board>, opens: &[(SessionId, Duration)]) -> Vec<String> {
    let sessions = store.sessions();
    let mut lines = Vec::new();
    let mut ids: Vec<_> = opens.iter().map(|(id, _)| id).collect();
    ids.dedup();
    for id in ids {
        let Some(key) = sessions.key(id) else {
            // The others are yet to be opened.
            if matches!(sessions.find(id, CallNumber::FIRST), Found::Forgotten) {
                lines.push(format!("{id} expired"));
            }
            continue;
        };
        let next = sessions.get(key).expect("a key is that of a session").next();
        let mut line = format!("{id} {} next {}", key.0, next.0);
        for number in 1..=next.0 {
            match sessions.find(id, CallNumber(number)) {
                Found::Decided(outcome) => line += &format!("; {outcome:?}"),
                Found::Undecided => line += "; undecided",
                Found::Forgotten => line += "; forgotten",
            }
        }
        lines.push(line);
    }
    lines.sort();
    for id in 0..3 {
        let known = sessions.find_chosen(&format!("id-{id}"));
        lines.push(format!("{:?}", known.map(|outcome| format!("{outcome:?}"))));
    }
    lines
}

// The model.

struct ModelSession {
    key: u64,
    id: SessionId,
    /// All outcomes, from call 1.
    outcomes: Vec<String>,
    floor: u64,
    seen: Duration,
    expired: bool,
}

struct ModelChosen {
    id: Arc<str>,
    call: Digest,
    outcome: String,
    at: Duration,
}

#[derive(Default)]
struct Model {
    state: State,
    index: u64,
    head: BatchId,
    stamps: Stamps,
    sessions: Vec<ModelSession>,
    chosen: Vec<ModelChosen>,
    /// The action at each index, and the state after it.
    places: Vec<(Vec<u8>, State)>,
    tally: Tally,
}

impl Model {
    /// Returns the expected observation of a replica at this point, which reported `answers` in its last step.
    fn seen(&self, answers: Vec<(SessionKey, CallNumber, String)>) -> Seen {
        Seen {
            state: self.state.clone(),
            index: Index(self.index),
            head: self.head,
            stamps: self.stamps,
            digest: self.state.digest().expect("a state can be written"),
            table: self.table(),
            answers,
        }
    }

    /// Applies one log entry to the model and returns the outcomes to report.
    fn entry(&mut self, bytes: &[u8]) -> Vec<(SessionKey, CallNumber, String)> {
        let Batch { header, records } = Batch::<Board>::decode(bytes).expect("what was written is read");
        if header.prev != self.head {
            *self.tally.entry("skipped").or_default() += 1;
            return Vec::new();
        }
        assert_eq!(header.base, Index(self.index), "a batch begins where its predecessor ended");
        assert!(header.stamps.elapsed >= self.stamps.elapsed);
        let now = header.stamps.elapsed;
        let mut answers = Vec::new();
        let mut broken = false;
        let mut nth = 0;
        for record in records.iter().cloned() {
            match record {
                Record::Roster(_) => unreachable!("nobody asks for one here: see `edges.rs`"),
                Record::Sweep { sessions_before, ids_before } => {
                    let kept = retention(header.id.term);
                    assert_eq!(sessions_before, now.saturating_sub(kept.session));
                    assert_eq!(ids_before, now.saturating_sub(kept.chosen_id));
                    for session in self.sessions.iter_mut().filter(|session| session.seen < sessions_before) {
                        session.expired = true;
                        *self.tally.entry("expired").or_default() += 1;
                    }
                    let chosen = self.chosen.len();
                    self.chosen.retain(|chosen| chosen.at >= ids_before);
                    *self.tally.entry("ids forgotten").or_default() += (chosen - self.chosen.len()) as u64;
                }
                Record::Open(id) => {
                    let ever = self.sessions.iter().find(|session| session.id == id);
                    assert!(ever.is_none(), "{id} is opened again: what it has decided could be decided again");
                    let key = self.sessions.len() as u64 + 1;
                    let outcomes = Vec::new();
                    self.sessions.push(ModelSession { key, id, outcomes, floor: 1, seen: now, expired: false });
                }
                Record::Void { session, number, floor } => {
                    self.decided(session, number, floor, now, "Void".into());
                    answers.push((session, number, "Void".into()));
                }
                Record::Call { session, number, floor, chosen, audit, verdict } => {
                    let method = Method::decode(&audit.expect("every call is audited")).expect("it was written");
                    let remembered = chosen.as_deref().and_then(|ChosenId { id, call }| {
                        let it = self.chosen.iter().find(|chosen| chosen.id == *id)?;
                        Some(if it.call == *call { it.outcome.clone() } else { "Conflict".into() })
                    });
                    let outcome = match remembered {
                        Some(outcome) => {
                            let expected = if outcome == "Conflict" { "Conflict" } else { "Repeated" };
                            assert_eq!(format!("{verdict:?}"), expected);
                            *self.tally.entry("repeated").or_default() += u64::from(expected == "Repeated");
                            outcome
                        }
                        None => {
                            assert!(!broken, "nothing is judged on a half-written state");
                            let judged = self.judge(&header, nth, session, number, method);
                            nth += 1;
                            broken = matches!(&judged, Verdict::Failed(failure) if failure.message.contains("reducer"));
                            assert_eq!(format!("{verdict:?}"), format!("{judged:?}"), "judged on the state before it");
                            let outcome = format!("{:?}", outcome(judged, Index(self.index)));
                            if let Some(ChosenId { id, call }) = chosen.as_deref() {
                                self.chosen.push(ModelChosen {
                                    id: id.clone(),
                                    call: *call,
                                    outcome: outcome.clone(),
                                    at: now,
                                });
                            }
                            outcome
                        }
                    };
                    self.decided(session, number, floor, now, outcome.clone());
                    answers.push((session, number, outcome));
                }
            }
        }
        let life = retention(header.id.term).session;
        let overdue = self.sessions.iter().find(|it| !it.expired && it.seen < now.saturating_sub(life));
        assert!(overdue.is_none(), "what is due is forgotten by the next batch");
        self.stamps = header.stamps;
        self.head = header.id;
        answers
    }

    /// Runs the method on the current state and applies its action.
    fn judge(
        &mut self,
        header: &Header,
        nth: u64,
        session: SessionKey,
        number: CallNumber,
        method: Method,
    ) -> Verdict<Board> {
        let origin = Origin { session: self.sessions[session.0 as usize - 1].id.clone(), number };
        let context = |stream: u64| {
            let seed = header.seed ^ (nth * 2 + stream).wrapping_mul(0xd6e8_feb8_6659_fd93);
            Context::new(Index(self.index + 1), header.stamps, &origin, Random::new(seed).next_u64())
        };
        let action = match panics::caught("the method", || Board.decide(&self.state, method, &context(0))) {
            Ok(Ok(Some(action))) => action,
            Ok(Ok(None)) => return Verdict::Nothing,
            Ok(Err(rejection)) => return Verdict::Rejected(Arc::new(rejection)),
            Err(failure) => return Verdict::Failed(Arc::new(failure)),
        };
        let mut state = self.state.clone();
        if let Err(failure) = panics::caught("the reducer", || Board.reduce(&mut state, &action, &context(1))) {
            return Verdict::Failed(Arc::new(failure));
        }
        self.index += 1;
        self.state = state;
        self.places.push((bytes_of(&action), self.state.clone()));
        Verdict::Action(SharedAction::new(action))
    }

    fn decided(&mut self, session: SessionKey, number: CallNumber, floor: CallNumber, now: Duration, outcome: String) {
        let it = self.sessions.get_mut(session.0 as usize - 1).expect("a call is of a session that was opened");
        assert!(!it.expired, "a call of an expired session takes no effect");
        assert_eq!(number.0, it.outcomes.len() as u64 + 1, "each call is decided once, in order");
        let kind = ["Committed", "Nothing", "Rejected", "Failed", "Void", "Conflict"]
            .into_iter()
            .find(|kind| outcome.starts_with(kind));
        *self.tally.entry(kind.expect("it is one of these")).or_default() += 1;
        it.outcomes.push(outcome);
        it.floor = it.floor.max(floor.0);
        it.seen = now;
    }

    fn table(&self) -> Vec<String> {
        let sessions = self.sessions.iter();
        let mut lines: Vec<_> = sessions
            .map(|ModelSession { key, id, outcomes, floor, expired, .. }| {
                if *expired {
                    return format!("{id} expired");
                }
                let mut line = format!("{id} {key} next {}", outcomes.len() + 1);
                for (outcome, number) in outcomes.iter().zip(1..) {
                    line += &format!("; {}", if number < *floor { "forgotten" } else { outcome.as_str() });
                }
                line + "; undecided"
            })
            .collect();
        lines.sort();
        for id in 0..3 {
            let known = self.chosen.iter().find(|chosen| *chosen.id == *format!("id-{id}"));
            lines.push(format!("{:?}", known.map(|chosen| &chosen.outcome)));
        }
        lines
    }
}

/// The outcome that a verdict stands for.
fn outcome(verdict: Verdict<Board>, index: Index) -> Outcome<Board> {
    match verdict {
        Verdict::Action(action) => Outcome::Committed { index, action },
        Verdict::Nothing => Outcome::Nothing { index },
        Verdict::Rejected(rejection) => Outcome::Rejected { index, rejection },
        Verdict::Failed(failure) => Outcome::Failed { index, failure },
        Verdict::Repeated | Verdict::Conflict => unreachable!("no method says so"),
    }
}

fn check(world: &World) -> Tally {
    let mut model = Model::default();
    let mut after = vec![model.seen(Vec::new())];
    for bytes in &world.log {
        let answers = model.entry(bytes);
        after.push(model.seen(answers));
    }

    // Promises 1, 4 and 5: every observation of a replica matches the log.
    for (entries, seen) in &world.seen {
        assert_eq!(seen, &after[*entries], "after entry {entries}");
    }

    // Promise 7: subscribers see no gaps, and past states are correct.
    let state_at = |index: Index| match index.0 {
        0 => State::default(),
        place => model.places[place as usize - 1].1.clone(),
    };
    for replica in &world.replicas {
        let mut last = Index(0);
        for received in &replica.received {
            match received {
                Received::Change(index, action) => {
                    assert_eq!(*index, last.next(), "subscriptions have no holes");
                    assert_eq!(*action, model.places[index.0 as usize - 1].0);
                    last = *index;
                }
                Received::Reset(index, state) => {
                    assert!(*index > last, "a reset only goes forward");
                    assert_eq!(*state, state_at(*index));
                    last = *index;
                }
            }
        }
        let history = &replica.history;
        for index in history.first().0..=history.last().0 {
            let (state, path) = history.path_to(Index(index)).expect("it is held");
            let mut state = (*state).clone();
            for change in path {
                change.reduce(&Board, &mut state).expect("it was reduced before");
            }
            assert_eq!(state, state_at(Index(index)));
        }
        assert!(history.path_to(history.last().next()).is_none());
        assert!(history.first().0 == 0 || history.path_to(Index(history.first().0 - 1)).is_none());
        let resets = replica.received.iter().filter(|received| matches!(received, Received::Reset(..))).count();
        *model.tally.entry("resets").or_default() += resets as u64;
    }
    model.tally
}

fn run(actions_max: usize, ops: Vec<Op>) -> Tally {
    quiet_planned_panics();
    let mut world = World::new(actions_max);
    for op in ops {
        world.step(op);
    }
    for replica in 0..REPLICAS {
        world.apply(replica, usize::MAX);
        world.poll(replica, usize::MAX);
    }
    let mut tally = check(&world);
    tally.extend(world.tally);
    tally
}

#[test]
fn generated_runs_cover_every_kind_of_event() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut total = Tally::new();
    for actions_max in 0..200 {
        let ops = prop::collection::vec(op(), 60..100).new_tree(&mut runner).expect("ops can be made").current();
        for (what, count) in run(actions_max % 9, ops) {
            *total.entry(what).or_default() += count;
        }
    }
    let kinds = [
        "Committed",
        "Nothing",
        "Rejected",
        "Failed",
        "Void",
        "Conflict",
        "repeated",
        "expired",
        "ids forgotten",
        "skipped",
        "refused",
        "delivered late",
        "damaged",
        "installed",
        "resets",
        "opens refused",
        "due",
    ];
    for kind in kinds {
        assert!(total.get(kind).is_some_and(|count| *count >= 50), "{kind} hardly happens: {total:?}");
    }
}

mod full {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1024, ..ProptestConfig::default() })]

        #[test]
        fn the_promises_hold_in_any_order_of_events(
            actions_max in 0..9usize,
            ops in prop::collection::vec(op(), 1..100),
        ) {
            run(actions_max, ops);
        }
    }
}
