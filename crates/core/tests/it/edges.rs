//! Edge cases that random tests are unlikely to reach, mostly regression tests.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{
    Action, Board, Counter, Method, Program, apply, bytes_of, call, commit, fork, next_batch, next_batch_at, open,
    opened, quiet_planned_panics, restored, session,
};
use conflux_core::codec::Writer;
use conflux_core::*;
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_secs(3600);

fn at(elapsed: Duration) -> Stamps {
    Stamps { time_ms: 0, elapsed }
}

fn fork_that_keeps<C: Container>(store: &Store<C>, retention: Retention) -> Fork<C> {
    Fork::new(store.clone(), 1, Incarnation(1), retention)
}

fn chosen(id: &str) -> Option<Box<ChosenId>> {
    Some(Box::new(ChosenId { id: id.into(), call: Digest(1) }))
}

/// Returns a batch of arbitrary records that directly follows `store`.
fn batch<C: Container>(store: &Store<C>, counter: u64, records: Vec<Record<C>>) -> Batch<C> {
    let id = BatchId { term: 1, incarnation: Incarnation(1), counter };
    let header = Header {
        id,
        prev: store.head(),
        base: store.index(),
        version: 1,
        code: Digest::default(),
        stamps: store.stamps(),
        seed: 0,
        compare: false,
    };
    Batch { header, records: Arc::new(records) }
}

fn nothing<C: Container>(number: u64, chosen: Option<Box<ChosenId>>, verdict: Verdict<C>) -> Record<C> {
    let session = SessionKey(1);
    let number = CallNumber(number);
    let floor = CallNumber(1);
    Record::Call { session, number, floor, chosen, audit: None, verdict }
}

fn corrupt<C: Container>(store: &Store<C>, batch: &Batch<C>) -> Corrupt {
    match store.clone().apply(batch, |_, _, _| {}) {
        Err(Halt::Corrupt(corrupt)) => corrupt,
        other => panic!("it is not refused as corrupt: {}", other.is_ok()),
    }
}

#[test]
fn a_batch_can_be_applied_action_by_action() {
    quiet_planned_panics();
    let mut store = opened(Board);
    let methods = [Method::Claim(1), Method::Claim(1), Method::Panic, Method::Claim(2), Method::Release(1)];
    let calls = (1..).zip(methods).map(|(number, method)| call(number, 1, None, method)).collect();
    let stamps = Stamps { time_ms: 5, elapsed: Duration::from_secs(1) };
    let batch = next_batch_at(&mut fork(&store), stamps, calls);
    assert_eq!(batch.actions(), 3);

    let before = (store.index(), store.head(), bytes_of(&**store.state()));
    let actions = store.actions_in(&batch).expect("it fits");
    assert_eq!((store.index(), store.head(), bytes_of(&**store.state())), before);
    assert_eq!(actions.iter().map(|action| action.index.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(actions.iter().all(|action| action.stamps() == stamps && **action.node() == *"a"));
    let origins = [1, 4, 5].map(|number| Origin { session: session("a", 1), number: CallNumber(number) });
    assert_eq!(actions.iter().map(Committed::origin).collect::<Vec<_>>(), origins);
    let mut state = (**store.state()).clone();
    for action in &actions {
        action.reduce(&Board, &mut state).expect("it passed on the leader");
    }
    let mut places = Vec::new();
    let on_outcome = |_, _, outcome: &Outcome<Board>| places.push(outcome.index());
    let Ok(Applied::Changes(changes)) = store.apply(&batch, on_outcome) else { panic!("it fits") };
    assert_eq!((&state, changes.len()), (&**store.state(), 3));
    assert_eq!(
        places,
        [1, 1, 1, 2, 3].map(|index| Some(Index(index))),
        "what made no action was judged at a place, too"
    );

    // Its predecessor is no longer the head, so it is skipped.
    assert!(store.actions_in(&batch).expect("it is skipped").is_empty());
    let mut misplaced = self::batch(&store, 9, vec![]);
    misplaced.header.base = Index(7);
    assert!(matches!(store.actions_in(&misplaced), Err(Corrupt::Place { came: Index(7), is: Index(3) })));
}

#[test]
fn a_shared_state_is_not_mutated() {
    let mut store = opened(Counter);
    commit(&mut store, vec![call(1, 1, None, 5)]);
    let index = store.index();
    let held = store.state().clone();
    store.unshare();
    assert!(**store.state() == *held && !Arc::ptr_eq(store.state(), &held), "it is copied when it is asked for");
    commit(&mut store, vec![call(2, 1, None, 5)]);
    assert_eq!((*held, **store.state()), (5, 10));
    // After a reducer fails halfway, a node shows its readers the last complete state.
    store.put_back(index, held);
    assert_eq!((store.index(), **store.state()), (Index(1), 5));
}

#[test]
fn a_locally_built_batch_is_not_reduced_again() {
    let mut store = opened(Counter);
    let mut leader = fork(&store);
    let mut outcomes = Vec::new();
    let add = |leader: &mut Fork<Counter>, number| {
        let batch = next_batch(leader, vec![call(number, 1, None, 5)]);
        (batch, leader.made().expect("a copy takes no time"))
    };
    let [(first, five), (second, ten)] = [1, 2].map(|number| add(&mut leader, number));
    assert_eq!((*five, *ten), (5, 10));
    let applied = store.apply_made(&second, ten.clone(), Some(SessionKey(1)), &mut outcomes).expect("it is sound");
    assert!(matches!(applied, Applied::Skipped), "it follows another one");
    assert_eq!((**store.state(), outcomes.len()), (0, 0));
    for (batch, built) in [(first, five), (second, ten)] {
        store.apply_made(&batch, built.clone(), Some(SessionKey(1)), &mut outcomes).expect("it is sound");
        assert!(Arc::ptr_eq(store.state(), &built));
    }
    assert_eq!((store.index(), outcomes.len()), (Index(2), 2));
    assert!(fork(&opened(Board)).made().is_none(), "the next batch would copy the whole state");
}

#[test]
fn a_session_opens_however_long_the_cluster_was_idle() {
    // Nothing was logged, so the stores' clocks stand still while the leader's advances.
    let mut store = Store::new(Arc::new(Counter));
    let mut leader = fork(&store);
    // The second request arrives when nothing is due, so only it can advance the clock.
    for (number, minutes) in [(1, 300), (2, 340), (3, 3_000)] {
        let now = leader.stamps(0, HOUR / 60 * minutes);
        // Two attempts, because the first may only log a sweep.
        for attempt in 0..2 {
            let open = Request::Open { id: session("a", number), as_of: store.stamps().elapsed };
            let batch = leader.batch(number * 2 + attempt, now, 0, vec![open], false).expect("sound");
            if let Some(batch) = batch {
                store.apply(&batch, |_, _, _| {}).expect("it fits");
            }
        }
        assert!(store.sessions().key(&session("a", number)).is_some(), "session {number} after {minutes} minutes");
    }
}

#[test]
fn an_expired_session_stays_expired_under_longer_retention() {
    let mut store = opened(Counter);
    let short = Retention { session: Duration::from_secs(10), ..Retention::default() };
    let sweep = next_batch_at(&mut fork_that_keeps(&store, short), at(Duration::from_secs(20)), vec![]);
    apply(&mut store, &sweep);
    assert!(store.sessions().key(&session("a", 1)).is_none());

    let late = fork(&restored(&store)).batch(3, at(Duration::from_secs(20)), 0, vec![open("a", 1)], false);
    assert!(late.expect("sound").is_none(), "a late copy of its opening brings it to life");
}

/// Otherwise, calls of a session that was never open would be reported as unable to take effect.
#[test]
fn only_previously_open_sessions_count_as_expired() {
    let mut store = opened(Counter);
    let short = Retention { session: Duration::from_secs(10), ..Retention::default() };
    let known = |store: &Store<Counter>, number| {
        let found = store.sessions().find(&session("a", number), CallNumber::FIRST);
        matches!(found, Found::Forgotten)
    };
    assert!(!known(&store, 1) && !known(&store, 2));
    // Expire more sessions than are remembered, so that the oldest are no longer known.
    let mut leader = fork_that_keeps(&store, short);
    let most = 4096;
    for (from, to, seconds) in [(2, 2 + most, 20), (0, 0, 40)] {
        let as_of = Duration::from_secs(seconds);
        let opens = (from..to).map(|number| Request::Open { id: session("a", number), as_of }).collect();
        apply(&mut store, &next_batch_at(&mut leader, at(as_of), opens));
        assert_eq!(known(&store, 1), seconds == 20);
        assert_eq!(known(&store, 2), seconds == 40);
        store = restored(&store);
    }
    assert!(known(&store, 1 + most) && !known(&store, 2 + most));
}

#[test]
fn an_idle_leader_sweeps_exactly_when_expiry_is_due() {
    let mut store = opened(Counter);
    let last = next_batch_at(&mut fork(&store), at(HOUR), vec![call(1, 1, chosen("x"), 5)]);
    apply(&mut store, &last);
    let mut leader = Fork::new(store, 3, Incarnation(1), Retention::default());
    assert_eq!(leader.term(), 3);
    let forgets = |leader: &mut Fork<Counter>, counter, elapsed| {
        let due = leader.is_due(elapsed);
        let built = leader.batch(counter, at(elapsed), 0, vec![], false).expect("sound");
        assert_eq!(built.is_some(), due, "{elapsed:?}");
        due
    };
    // Just after each retention period: first the chosen id expires, then the session.
    for (counter, kept) in [(3, HOUR + Duration::from_secs(300)), (5, HOUR * 2)] {
        assert!(!forgets(&mut leader, counter, kept), "{kept:?}");
        assert!(forgets(&mut leader, counter + 1, kept + Duration::from_nanos(1)), "{kept:?}");
    }
}

#[test]
fn unacknowledged_outcomes_of_an_origin_are_bounded() {
    let mut store = opened(Counter);
    let mut leader = fork(&store);
    let mut next = 1;
    for counter in 2.. {
        let last = next + (1 << 16);
        let voids = (next..last).map(|number| Request::Void {
            session: SessionKey(1),
            number: CallNumber(number),
            floor: CallNumber(1),
        });
        let built = leader.batch(counter, at(Duration::ZERO), 0, voids.collect(), false).expect("sound");
        let Some(batch) = built else { break };
        store.apply(&batch, |_, _, _| {}).expect("it fits");
        next = last;
        assert!(next as usize <= 2 * conflux_core::session::OUTCOMES_MAX, "nothing bounds what is held");
    }
    // The session's next call number is unchanged.
    assert_eq!(leader.next(SessionKey(1)), Some(CallNumber(next)));
}

#[test]
fn a_recovered_store_starts_the_next_generation() {
    let roster = Roster::default().after(&RosterChange::Seat("b".into()), &["a".into()].into()).expect("there is room");
    let store = opened(Counter).reborn(7, Roster::default()).reborn(2, roster.clone());
    let again = restored(&store);
    assert_eq!((again.generation(), again.head(), again.index()), (2, store.head(), store.index()));
    assert_eq!(again.roster(), &roster);
    assert!(again.sessions().key(&session("a", 1)).is_some(), "retries of before must find what became of them");
    // A random generation is a safe JavaScript integer, and never that of a newly founded cluster.
    let name = |drawn| opened(Counter).reborn(drawn, Roster::default()).generation();
    assert_eq!((name(0), name(u64::MAX)), (1, 9_007_199_254_740_991));
}

#[test]
fn the_roster_is_part_of_the_history() {
    let mut store = opened(Counter);
    let mut leader = fork(&store);
    let voters: std::collections::BTreeSet<NodeName> = ["a", "b"].map(NodeName::from).into();
    let ask = |change| Request::Roster { change, voters: voters.clone() };
    let remove = RosterChange::Remove { name: "a".into(), incarnations: [Incarnation(3)].into() };
    // Two changes in one batch build on each other. A change that would leave no voter is omitted.
    let requests = vec![ask(remove), ask(RosterChange::Seat("c".into())), ask(RosterChange::Unseat("b".into()))];
    apply(&mut store, &next_batch(&mut leader, requests));
    let store = restored(&store);
    assert_eq!(store.roster().seats(), Some(&["c".into()].into()));
    assert!(store.roster().is_removed(&"a".into(), Incarnation(3)));
    for nothing in [RosterChange::Seat("c".into()), RosterChange::Unseat("c".into()), RosterChange::Seat("".into())] {
        let built = leader.batch(3, at(Duration::ZERO), 0, vec![ask(nothing.clone())], false).expect("sound");
        assert!(built.is_none(), "{nothing}");
    }
}

#[test]
fn a_batch_omits_calls_of_sessions_it_sweeps() {
    let mut store = opened(Counter);
    let now = at(HOUR + Duration::from_secs(1));
    let fresh = Request::Open { id: session("a", 2), as_of: now.elapsed };
    let built = next_batch_at(&mut fork(&store), now, vec![open("a", 1), fresh, call(1, 1, None, 5)]);
    assert!(matches!(&built.records[..], [Record::Sweep { .. }, Record::Open(id)] if id.number == 2));
    apply(&mut store, &built);
    assert_eq!(store.sessions().key(&session("a", 1)), None);
    assert_eq!(store.sessions().key(&session("a", 2)), Some(SessionKey(2)), "keys are never used again");
}

#[test]
fn calls_after_a_reducer_panic_are_answered_or_omitted() {
    quiet_planned_panics();
    let mut store = opened(Board);
    let mut leader = fork(&store);
    let void = Request::Void { session: SessionKey(1), number: CallNumber(3), floor: CallNumber(1) };
    let requests = vec![
        call(1, 1, chosen("x"), Method::PanicInReducer),
        call(2, 1, chosen("x"), Method::PanicInReducer),
        void,
        call(4, 1, None, Method::Claim(1)),
        call(5, 1, chosen("x"), Method::PanicInReducer),
    ];
    let built = next_batch(&mut leader, requests);
    assert!(leader.is_damaged());
    assert_eq!(built.records.len(), 3, "{:?}", built.records);
    assert!(matches!(built.records[1], Record::Call { verdict: Verdict::Repeated, .. }));
    let mut reported = Vec::new();
    store.apply(&built, |_, number, outcome| reported.push((number.0, outcome.clone()))).expect("it fits");
    assert!(matches!(&*reported, [(1, Outcome::Failed { .. }), (2, Outcome::Failed { .. }), (3, Outcome::Void)]));
    assert_eq!(reported[2].1.index(), None);
    assert_eq!(**store.state(), Board.initial());
}

#[test]
fn an_undecodable_request_is_omitted() {
    let store = opened(Counter);
    let long = "x".repeat(257);
    let requests = vec![
        // A floor above the call number must not wrap around.
        call(1, u64::MAX, None, 1),
        Request::Void { session: SessionKey(1), number: CallNumber(1), floor: CallNumber(2) },
        call(1, 1, chosen(&long), 1),
        Request::Open { id: session(&long, 1), as_of: Duration::MAX },
        open("", 1),
    ];
    assert!(fork(&store).batch(2, store.stamps(), 0, requests, false).expect("sound").is_none());
    // A value at the size limit is accepted and can be decoded.
    let fits = "x".repeat(256);
    let requests = vec![call(1, 1, chosen(&fits), 1), Request::Open { id: session(&fits, 1), as_of: Duration::MAX }];
    assert_eq!(next_batch(&mut fork(&store), requests).records.len(), 2);
}

#[test]
fn a_floor_drops_outcomes_and_never_decreases() {
    let mut store = opened(Counter);
    commit(&mut store, vec![call(1, 1, None, 1), call(2, 2, None, 1), call(3, 1, None, 1), call(4, 0, None, 1)]);
    let find = |number| store.sessions().find(&session("a", 1), CallNumber(number));
    assert!(matches!(find(1), Found::Forgotten));
    assert!(matches!(find(2), Found::Decided(Outcome::Committed { index: Index(2), .. })));
    assert!(matches!(find(4), Found::Decided(_)));
    assert!(matches!(find(5), Found::Undecided));
    assert!(matches!(find(u64::MAX), Found::Undecided));
    let known = store.sessions().get(SessionKey(1)).expect("it is open");
    let from = |number| known.decided_from(CallNumber(number)).map(|outcome| outcome.index()).collect::<Vec<_>>();
    assert_eq!(from(1), []);
    assert_eq!(from(2), [2, 3, 4].map(|index| Some(Index(index))));
    assert_eq!(from(4), [Some(Index(4))]);

    // In memory, nothing prevents a floor from exceeding its call number.
    let session = SessionKey(1);
    let number = CallNumber(5);
    let floor = CallNumber(u64::MAX);
    let void = batch(&store, 3, vec![Record::Void { session, number, floor }]);
    store.apply(&void, |_, _, _| {}).expect("a floor above is as high as it gets");
    assert_eq!(store.sessions().get(SessionKey(1)).map(Session::next), Some(CallNumber(6)));
    restored(&store);
}

#[test]
fn trailing_bytes_after_a_value_are_refused() {
    for left in [&[0][..], &[0x91], &[0x81], &[0x92, 1], &[0xc0], &[0xa5, b'a'], &[0xc1], &[0xdc, 0]] {
        let refused = u64::decode(&[&[5], left].concat()).expect_err("something follows");
        assert!(refused.to_string().contains("left over"), "{refused}");
        let refused = Option::<String>::decode(&[&[0xa1, b'a'], left].concat()).expect_err("something follows");
        assert!(refused.to_string().contains("left over"), "{refused}");
    }
    assert_eq!(u64::decode(&[5]), Ok(5));
}

#[test]
fn a_batch_that_contradicts_the_table_stops_the_node() {
    let mut store = opened(Counter);
    let first = batch(&store, 2, vec![nothing(1, chosen("x"), Verdict::Nothing)]);
    store.apply(&first, |_, _, _| {}).expect("it fits");
    let is = |record| corrupt(&store, &batch(&store, 3, vec![record]));
    let other = Some(Box::new(ChosenId { id: "x".into(), call: Digest(2) }));

    assert!(matches!(is(nothing(1, None, Verdict::Nothing)), Corrupt::NotNext { came: 1, next: 2, .. }));
    assert!(matches!(is(nothing(3, None, Verdict::Nothing)), Corrupt::NotNext { came: 3, next: 2, .. }));
    // Accepting this would produce a table that cannot be saved after the next sweep.
    assert!(matches!(is(nothing(2, chosen("x"), Verdict::Nothing)), Corrupt::Remembered(_)));
    assert!(matches!(is(nothing(2, other.clone(), Verdict::Nothing)), Corrupt::Remembered(_)));
    assert!(matches!(is(nothing(2, other, Verdict::Repeated)), Corrupt::NotRemembered(_)));
    assert!(matches!(is(nothing(2, chosen("x"), Verdict::Conflict)), Corrupt::NotRemembered(_)));
    assert!(matches!(is(nothing(2, chosen("y"), Verdict::Repeated)), Corrupt::NotRemembered(_)));
    assert!(matches!(is(nothing(2, None, Verdict::Repeated)), Corrupt::NotRemembered(_)));
    assert!(matches!(is(nothing(2, None, Verdict::Conflict)), Corrupt::NotRemembered(_)));
    assert!(matches!(is(Record::Open(session("a", 1))), Corrupt::OpenTwice(_)));
    let session = SessionKey(2);
    let number = CallNumber(1);
    let floor = CallNumber(1);
    assert!(matches!(is(Record::Void { session, number, floor }), Corrupt::UnknownSession(_)));

    let refuse = |change: fn(&mut Header)| {
        let mut batch = batch(&store, 3, vec![]);
        change(&mut batch.header);
        corrupt(&store, &batch)
    };
    let misplaced = refuse(|header| header.base = Index(1));
    assert!(matches!(misplaced, Corrupt::Place { .. }) && !Halt::from(misplaced).is_other_code());
    assert!(matches!(refuse(|header| header.id = header.prev), Corrupt::OwnPredecessor(_)));

    let mut late = batch(&store, 3, vec![]);
    late.header.stamps.elapsed = HOUR;
    store.apply(&late, |_, _, _| {}).expect("it fits");
    let mut early = batch(&store, 4, vec![]);
    early.header.stamps.elapsed = HOUR - Duration::from_nanos(1);
    assert!(matches!(corrupt(&store, &early), Corrupt::Clock { .. }));
}

#[test]
fn excess_chosen_ids_are_refused_without_early_eviction() {
    let mut store = opened(Counter);
    let retention = Retention { chosen_ids_max: 2, ..Retention::default() };
    // Ids chosen within the same batch also count towards the limit.
    let mut outcomes = |elapsed, calls: &[(u64, Option<&str>)]| {
        let requests = calls.iter().map(|(number, id)| call(*number, 1, id.and_then(chosen), 1)).collect();
        let built = next_batch_at(&mut fork_that_keeps(&store, retention), at(elapsed), requests);
        let mut reported = String::new();
        let on_outcome = |_, _, outcome: &Outcome<Counter>| {
            reported.push(match outcome {
                Outcome::Committed { index, .. } => char::from(b'0' + u8::try_from(index.0).expect("few")),
                Outcome::Void => '-',
                Outcome::Conflict => 'x',
                _ => '?',
            });
        };
        store.apply(&built, on_outcome).expect("it fits");
        reported
    };
    let now = Duration::ZERO;
    let later = Duration::from_secs(301);
    assert_eq!(outcomes(now, &[(1, Some("a")), (2, Some("b")), (3, Some("c")), (4, None)]), "12-3");
    // Remembered ids are still answered, and calls without a chosen id are unaffected.
    assert_eq!(outcomes(now, &[(5, Some("a")), (6, Some("c")), (7, None), (8, Some("b"))]), "1-42");
    // Once ids expire there is space again, also for the calls that were refused.
    assert_eq!(outcomes(later, &[(9, Some("c")), (10, Some("d")), (11, Some("e"))]), "56-");
    assert_eq!(store.sessions().chosen_count(), 2);
    assert!(store.sessions().find_chosen("a").is_none() && store.sessions().find_chosen("c").is_some());
}

#[test]
fn a_call_that_may_have_been_forgotten_is_not_decided_again() {
    let seconds = Duration::from_secs;
    let mut store = opened(Counter);
    let mut counter = 1;
    let mut number = 0;
    // Returns whether the call takes effect.
    let mut try_at = |store: &mut Store<Counter>, now: Duration, id: &str, first_try: Duration| {
        counter += 1;
        number += 1;
        let first_tries = FirstTries::from([((SessionKey(1), CallNumber(number)), first_try)]);
        let before = store.index();
        let requests = vec![call(number, 1, chosen(id), 1)];
        let built = fork(store).batch_of_tries(counter, at(now), 0, requests, &first_tries, false).expect("sound");
        store.apply(&built.expect("something to log"), |_, _, _| {}).expect("it fits");
        store.index() > before
    };
    // The clock does not advance between the time that the caller observed and the decision.
    let first_try = store.stamps().elapsed;
    assert!(try_at(&mut store, first_try, "x", first_try));
    assert!(!try_at(&mut store, seconds(300), "x", first_try), "it is remembered");
    let idle = store.stamps().elapsed;
    // Retry in the batch that expires the id.
    assert!(!try_at(&mut store, seconds(302), "x", first_try), "it may have been forgotten");
    assert!(try_at(&mut store, seconds(3000), "y", idle), "nothing was forgotten that was decided since its first try");

    // This snapshot does not record what expired, but no call runs twice as a result.
    let mut restored = restored(&store);
    assert!(!try_at(&mut restored, seconds(3001), "x", first_try));
    let now = restored.stamps().elapsed;
    assert!(try_at(&mut restored, seconds(3002), "z", now));
}

#[test]
fn a_batch_that_stops_the_node_reports_no_outcomes() {
    quiet_planned_panics();
    let store = opened(Board);
    let good = || nothing(1, None, Verdict::Nothing);
    let poison = nothing(2, None, Verdict::Action(SharedAction::new(Action::Poison)));
    for bad in [nothing(9, None, Verdict::Nothing), poison] {
        let batch = batch(&store, 2, vec![good(), bad]);
        let halted = store.clone().apply(&batch, |_, _, _| panic!("it was told before its batch took effect"));
        assert!(halted.is_err());
    }
}

#[test]
fn the_clock_saturates_at_its_maximum() {
    let mut store = opened(Counter);
    let mut end = batch(&store, 2, vec![]);
    end.header.stamps.elapsed = Duration::from_nanos(u64::MAX);
    store.apply(&end, |_, _, _| {}).expect("it fits");
    let mut leader = fork(&store);
    let stamps = leader.stamps(u64::MAX, Duration::MAX);
    next_batch_at(&mut leader, stamps, vec![]);
}

/// The fields of a snapshot of a [`Counter`], for tests to corrupt.
#[derive(Clone)]
struct Snapshot {
    generation: u64,
    index: u64,
    opened: u64,
    /// Keys, numbers and floors.
    sessions: Vec<(u64, u64, u64)>,
    chosen: Vec<&'static str>,
}

impl Snapshot {
    fn restore(&self) -> Result<Store<Counter>, RestoreError> {
        let mut bytes = Vec::new();
        bytes.put_batch_id(BatchId::ROOT);
        bytes.put_u64(0);
        bytes.put_u64(0);
        bytes.put_varint(self.opened);
        bytes.put_u64(0);
        bytes.put_varint(self.sessions.len() as u64);
        for (key, number, floor) in &self.sessions {
            bytes.put_varint(*key);
            bytes.put_session_id(&session("a", *number));
            bytes.put_varint(*floor);
            bytes.put_u64(0);
            bytes.put_varint(1);
            bytes.put_u8(0x10);
        }
        bytes.put_varint(self.chosen.len() as u64);
        for id in &self.chosen {
            bytes.put_bytes(id.as_bytes());
            bytes.put_digest(Digest(1));
            bytes.put_u64(0);
            bytes.put_u8(0x10);
        }
        // The roster: no seats and no removed nodes.
        bytes.extend([0, 0]);
        let table = std::mem::replace(&mut bytes, vec![3]);
        bytes.put_u32(1);
        bytes.put_digest(Digest::default());
        bytes.put_u64(self.generation);
        bytes.put_u64(self.index);
        bytes.put_u64(table.len() as u64);
        bytes.put(&table);
        bytes.put(&bytes_of(&0u64));
        bytes.put_digest(Payload::digest(&0u64).expect("a number has a digest"));
        Store::restore(Arc::new(Counter), &bytes)
    }
}

#[test]
fn a_snapshot_that_contradicts_itself_is_refused() {
    let generation = (1 << 53) - 1;
    let sessions = vec![(1, 1, 1), (2, 2, 1)];
    let good = Snapshot { generation, index: 0, opened: 2, sessions, chosen: vec!["x", "y"] };
    let store = good.restore().expect("it is sound");
    assert!(matches!(store.sessions().find(&session("a", 2), CallNumber(1)), Found::Decided(Outcome::Void)));
    let wrong: [fn(&mut Snapshot); 9] = [
        |it| it.sessions[1].0 = 1,
        |it| it.sessions[0].0 = 3,
        |it| it.sessions[1].1 = 1,
        |it| it.opened = 1,
        |it| it.chosen[1] = "x",
        |it| it.index = u64::MAX,
        |it| it.generation += 1,
        |it| it.opened = u64::MAX,
        |it| it.sessions[0].2 = u64::MAX - 1,
    ];
    for (nth, wrong) in wrong.into_iter().enumerate() {
        let mut snapshot = good.clone();
        wrong(&mut snapshot);
        assert!(snapshot.restore().is_err(), "wrong in way {nth}");
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Nested {
    Leaf,
    In(Box<Nested>),
}

#[test]
fn a_hostile_value_cannot_exhaust_the_stack() {
    // The deserializer's own limit does not count enums, so without our check this would overflow the stack.
    let mut hostile = [0x81, 0xa2, b'I', b'n'].repeat(1_000_000);
    hostile.extend([0xa4, b'L', b'e', b'a', b'f']);
    Nested::decode(&hostile).expect_err("it is too deep");
    let arrays = [vec![0x91; 1_000_000], vec![0xc0]].concat();
    <serde_json::Value as Payload>::decode(&arrays).expect_err("it is too deep");
    // Put the nesting after every kind of scalar, to check that each is measured correctly.
    let mut skipped = vec![0xdc, 0, 12];
    skipped.extend([0xcb, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91, 0x91]);
    skipped.extend([0xcd, 0x91, 0x91, 0xd0, 0x91, 0xce, 0x91, 0x91, 0x91, 0x91]);
    skipped.extend([0xa2, b'a', b'b', 0xd9, 1, b'a', 0xda, 0, 1, b'a', 0xdb, 0, 0, 0, 1, b'a', 0xff, 0x7f, 0xc3]);
    let ok = [skipped.clone(), vec![0x91; 255], vec![0xc0]].concat();
    <serde_json::Value as Payload>::decode(&ok).expect("it is just deep enough");
    let deep = [skipped, vec![0x91; 256], vec![0xc0]].concat();
    <serde_json::Value as Payload>::decode(&deep).expect_err("it is too deep");
}

#[test]
fn every_encodable_value_can_be_decoded() {
    let mut nested = Nested::Leaf;
    let mut value = serde_json::Value::Array(vec![]);
    for depth in 1..=300 {
        nested = Nested::In(Box::new(nested));
        value = serde_json::Value::Array(vec![value]);
        let mut bytes = Vec::new();
        let written = nested.encode(&mut bytes);
        assert_eq!(written.is_ok(), Nested::decode(&bytes).is_ok(), "an enum, {depth} deep");
        assert_eq!(written.is_ok(), depth <= 256);
        let mut bytes = Vec::new();
        let written = value.encode(&mut bytes);
        assert_eq!(written.is_ok(), serde_json::Value::decode(&bytes).is_ok(), "an array, {depth} deep");
    }
}

#[test]
fn a_history_stays_within_its_action_limits() {
    for actions_max in [0, 1, 2, 5, 10] {
        for sizes in [vec![1; 40], vec![9, 2, 9, 2, 1, 1, 30, 1, 1], vec![3; 20], vec![1, 100, 1]] {
            let mut store = opened(Counter);
            let mut history = History::new(store.index(), store.state().clone(), actions_max, usize::MAX);
            let mut largest = 0;
            for size in sizes {
                let next = store.index().0 + 1;
                let calls = (next..next + size).map(|number| call(number, number, None, 1)).collect();
                history.extend([commit(&mut store, calls)], 0, store.state());
                largest = largest.max(size as usize);
                let held = (history.last().0 - history.first().0) as usize;
                let ever = store.index().0 as usize;
                assert_eq!(history.tail(usize::MAX).count(), held);
                assert!(held <= if actions_max == 0 { 0 } else { actions_max + largest }, "{actions_max}: {held}");
                assert!(held >= ever.min(actions_max / 2), "{actions_max}: {held} of {ever}");
            }
        }
    }
}

#[test]
fn a_history_of_large_actions_holds_fewer() {
    let mut store = opened(Counter);
    let mut history = History::new(store.index(), store.state().clone(), 1_000_000, 1000);
    for number in 1..199 {
        history.extend([commit(&mut store, vec![call(number, number, None, 1)])], 100, store.state());
        let held = history.last().0 - history.first().0;
        assert!(held <= 10 && held >= (number - 1).min(5), "{held} at {number}");
    }
    for resets in 1..3 {
        // A snapshot was installed.
        history.reset(store.index(), store.state().clone());
        assert_eq!((history.resets(), history.first(), history.last()), (resets, store.index(), store.index()));
    }
}

#[test]
fn calls_without_actions_count_toward_memory() {
    let store = opened(Counter);
    let held = |calls: u64| {
        let records = (1..=calls).map(|number| nothing(number, None, Verdict::Nothing)).collect();
        batch(&store, 2, records).held_bytes()
    };
    assert!(held(1) >= size_of::<(SessionKey, CallNumber, CallNumber)>(), "{}", held(1));
    assert_eq!((held(0), held(7)), (0, 7 * held(1)));
    let applied = store.clone().apply(&batch(&store, 2, vec![nothing(1, None, Verdict::Nothing)]), |_, _, _| {});
    assert!(matches!(applied, Ok(Applied::Changes(changes)) if changes.is_empty()));
}

#[test]
fn an_action_that_cannot_be_written_fails_its_call_alone() {
    let store = opened(Program::new(0, |sum: &mut u64, _: &Nested| *sum += 1));
    let too_deep = (0..257).fold(Nested::Leaf, |nested, _| Nested::In(Box::new(nested)));
    let mut leader = fork(&store);
    let built = next_batch(&mut leader, vec![call(1, 1, None, too_deep), call(2, 1, None, Nested::Leaf)]);
    assert!(!leader.is_damaged());
    let verdicts: Vec<_> = built.records.iter().map(|record| format!("{record:?}")).collect();
    assert!(verdicts[0].contains("the action cannot be written"), "{verdicts:?}");
    assert_eq!((built.actions(), **leader.store().state()), (1, 1));
}

#[test]
fn a_batch_stays_small_enough_for_a_heartbeat_to_pass() {
    const MAX: usize = 4 << 20;
    let store = opened(Program::new(0, |sum: &mut usize, text: &String| *sum += text.len()));
    // Each string also has a five-byte length header.
    let decide = |sizes: &[usize]| {
        let calls = (1..).zip(sizes).map(|(number, size)| call(number, 1, None, "x".repeat(size - 5))).collect();
        let records = next_batch(&mut fork(&store), calls).records;
        let verdict = |record| if let Record::Call { verdict, .. } = record { verdict } else { panic!("it is a call") };
        records.iter().cloned().map(verdict).collect::<Vec<_>>()
    };
    // The action that exceeds the limit ends the batch. Later calls are left for the next one.
    let decided = decide(&[MAX, 70_000, 70_000]);
    assert!(matches!(&*decided, [Verdict::Action(_), Verdict::Action(_)]));
    assert_eq!(decide(&[MAX / 2, MAX / 2, 70_000, 70_000]).len(), 3);
    let decided = decide(&[MAX + 1, 70_000]);
    let [Verdict::Failed(failure)] = &*decided else { panic!("it is too large") };
    assert!(failure.message.contains("4194305 bytes, more than the 4194304 allowed"), "{failure}");
}
