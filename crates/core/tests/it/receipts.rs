//! The receipts of outboxes, against a plain model.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::fork::UserCalls;
use conflux_core::ids::{PageCall, PageSeries, outbox_key};
use conflux_core::{
    Addendum, CallNumber, Caller, ChosenId, Container, Context, Digest, FORMAT_LEVEL, FirstTries, Fork, Found,
    Incarnation, Outcome, Random, RandomKey, Reject, Request, Retention, Stamps, Store, UserCall, Users,
};

use crate::common::{apply, opened, restored, session};

const BUCKET_SIZE: usize = 2;
const ID_LIFE: Duration = Duration::from_secs(300);

/// A call's outbox and its number there.
type Call = (u64, u64);

/// Logs the calls that take effect, and rejects every third number.
struct Log;

fn is_rejected((_, number): Call) -> bool {
    number.is_multiple_of(3)
}

impl Container for Log {
    type State = Vec<Call>;
    type Method = Call;
    type Action = Call;
    type Rejection = Reject;

    fn initial(&self) -> Vec<Call> {
        Vec::new()
    }

    fn decide(&self, _: &Vec<Call>, call: Call, _: &Context<'_>) -> Result<Option<Call>, Reject> {
        if is_rejected(call) { Err("no".into()) } else { Ok(Some(call)) }
    }

    fn reduce(&self, log: &mut Vec<Call>, call: &Call, _: &Context<'_>) {
        log.push(*call);
    }

    fn users(&self) -> Users<Vec<Call>, Call> {
        Users::new(|_| true).view("nothing", |_, _, ()| Ok(()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Done,
    NoEffect,
    Unknown,
    Retry,
}

#[derive(Clone, Copy, Debug)]
struct Try {
    call: Call,
    oldest: u64,
    since: Duration,
}

/// Outboxes 0 to 3 share one user's bucket. Outbox 4 is a guest's whose id has the same hash, and 5 is another user's.
fn key_of(outbox: u64) -> u128 {
    let user_hash = if outbox == 5 { 1 << 120 } else { 0 };
    outbox_key(outbox == 4, user_hash, outbox.into())
}

fn id_of((outbox, number): Call) -> String {
    PageCall { page: key_of(outbox), number }.id_in(PageSeries::Outbox)
}

/// A replica. Each batch comes from a new leader, which starts from a snapshot.
struct Cluster {
    store: Store<Log>,
    level: u8,
    now: Duration,
    batches: u64,
}

impl Cluster {
    fn new(level: u8) -> Cluster {
        let mut cluster = Cluster { store: opened(Log), level, now: Duration::from_secs(1), batches: 100 };
        cluster.decide(&[], false).unwrap();
        cluster
    }

    fn time(&self) -> Duration {
        self.store.stamps().elapsed
    }

    fn decide(&mut self, tries: &[Try], purges: bool) -> Result<Vec<Answer>, String> {
        let key = self.store.sessions().key(&session("a", 1)).unwrap();
        let retention = Retention { session: Duration::from_secs(1 << 30), chosen_id: ID_LIFE, ..Retention::default() };
        let mut leader = Fork::new(restored(&self.store), 9, Incarnation(1), retention);
        let floor = leader.next(key).unwrap();
        let numbered = Vec::from_iter((floor.0..).map(CallNumber).zip(tries));
        let mut requests = Vec::new();
        let mut first_tries = FirstTries::new();
        let mut user_calls = UserCalls::new();
        for &(number, &Try { call, oldest, since }) in &numbered {
            let chosen = Some(Box::new(ChosenId { id: id_of(call).into(), call: Digest(1) }));
            requests.push(Request::Call { session: key, number, floor, chosen, audit: None, method: call });
            first_tries.insert((key, number), since);
            let requester = Caller::new("anna").ok().into();
            user_calls.insert((key, number), UserCall { requester, oldest_open: Some(oldest), ..UserCall::default() });
        }

        self.now += Duration::from_secs(1);
        self.batches += 1;
        let stamps = Stamps { time_ms: self.now.as_millis() as u64, elapsed: self.now };
        let mut addendum = Addendum::new(RandomKey([1; 32]), Vec::new());
        addendum.level = self.level;
        addendum.purge = purges.then_some(stamps.time_ms);
        leader.attach(Some(addendum));
        let batch = leader.batch_of_users(self.batches, stamps, 0, requests, (&first_tries, &user_calls), true);
        apply(&mut self.store, &batch.map_err(|halt| format!("the leader stops: {halt}"))?.unwrap());

        let sessions = self.store.sessions();
        let answer = |&(number, tried): &(CallNumber, &Try)| match sessions.get(key).unwrap().find(number) {
            Found::Decided(Outcome::Committed { .. } | Outcome::Nothing { .. }) => Answer::Done,
            Found::Decided(outcome) if outcome.is_forgotten() => Answer::Unknown,
            Found::Decided(Outcome::Rejected { .. } | Outcome::Failed { .. }) => Answer::NoEffect,
            Found::Decided(Outcome::Void) if sessions.is_undecided(&id_of(tried.call), tried.since) => Answer::Retry,
            Found::Decided(Outcome::Void) => Answer::Unknown,
            _ => panic!("{tried:?} has no answer"),
        };
        Ok(numbered.iter().map(answer).collect())
    }
}

/// The client's side of an outbox, and all that the model knows of it.
#[derive(Default)]
struct Outbox {
    last: u64,
    /// The `since` of each call without a final answer.
    open: BTreeMap<u64, Duration>,
    /// Earlier tries, which a frozen tab may send at any time.
    stale: Vec<Try>,
    /// The time of each decision, by number.
    decided: BTreeMap<u64, Duration>,
    /// The lowest number that the receipt knows, if there is one.
    receipt_from: Option<u64>,
}

/// Returns the first broken promise of a seed. `seen` counts the answers to calls that are older than the request ids.
fn run(seed: u64, seen: &mut [usize; 4]) -> Result<(), String> {
    bugs::set_bucket_size(BUCKET_SIZE);
    let mut random = Random::new(seed);
    let mut cluster = Cluster::new(FORMAT_LEVEL);
    let mut outboxes: [Outbox; 6] = Default::default();
    // The outboxes in the shared bucket, from the idlest on.
    let mut bucket: Vec<usize> = Vec::new();
    for _ in 0..60 {
        if random.below(5) == 0 {
            cluster.now += 2 * ID_LIFE;
        }
        if random.below(10) == 0 {
            cluster.decide(&[], true)?;
        }
        let mut tries = Vec::new();
        for _ in 0..=random.below(4) {
            let which = random.below(6);
            let outbox = &mut outboxes[which as usize];
            let oldest = outbox.open.keys().next().copied().unwrap_or(outbox.last + 1);
            for _ in 0..random.below(3).min(oldest + PageCall::WINDOW - 1 - outbox.last) {
                outbox.last += 1;
                outbox.open.insert(outbox.last, cluster.time());
            }
            for (&number, &since) in &outbox.open {
                let tried = Try { call: (which, number), oldest, since };
                outbox.stale.push(tried);
                tries.extend((random.below(4) > 0).then_some(tried));
            }
            let stale = random.below(2 * outbox.stale.len() as u64 + 1);
            tries.extend(outbox.stale.get(stale as usize));
        }

        let answers = cluster.decide(&tries, false)?;
        let log = cluster.store.state();
        for (tried, answer) in tries.iter().zip(answers) {
            let Try { call: call @ (which, number), since, .. } = *tried;
            let outbox = &mut outboxes[which as usize];
            let is_old = cluster.now - since > ID_LIFE;
            seen[answer as usize] += usize::from(is_old);
            let last = outbox.decided.keys().next_back().copied().unwrap_or(0);
            if number > last && matches!(answer, Answer::Done | Answer::NoEffect) {
                outbox.decided.insert(number, cluster.now);
                outbox.receipt_from.get_or_insert(number);
                if which < 4 {
                    bucket.retain(|other| *other != which as usize);
                    bucket.push(which as usize);
                }
            }
            let is_true = match answer {
                Answer::Done => log.contains(&call),
                Answer::NoEffect => is_rejected(call) && outbox.decided.contains_key(&number),
                Answer::Retry => !outbox.decided.contains_key(&number),
                // A later call of this batch may have overtaken the call, or have displaced its receipt.
                Answer::Unknown if number > last => {
                    let has_company = tries.iter().any(|other| other.call.0 != which || other.call.1 >= number);
                    let is_alone = tries.len() == 1 || !has_company;
                    !is_alone || (is_old && outbox.receipt_from.is_none() && which < 4)
                }
                Answer::Unknown => {
                    let is_kept = outbox.receipt_from.is_some_and(|from| from <= number);
                    !(is_kept && outbox.decided.contains_key(&number) && last - number < PageCall::WINDOW)
                }
            };
            if !is_true {
                return Err(format!("{tried:?} is answered with {answer:?}"));
            }
            // Answers get lost, too.
            if answer != Answer::Retry && random.below(3) > 0 {
                outbox.open.remove(&number);
            }
        }
        for displaced in bucket.drain(..bucket.len().saturating_sub(BUCKET_SIZE)) {
            outboxes[displaced].receipt_from = None;
        }
        for which in 0..6 {
            let numbers = log.iter().filter(|call| call.0 == which).map(|call| call.1);
            if !numbers.is_sorted_by(|one, next| one < next) {
                return Err(format!("a call of the outbox {which} has run twice or out of order: {log:?}"));
            }
        }
    }
    Ok(())
}

#[test]
fn calls_of_outboxes_run_once_and_get_true_answers() {
    let mut seen = [0; 4];
    for seed in 0..200 {
        assert_eq!(run(seed, &mut seen), Ok(()), "seed {seed}");
    }
    assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
}

#[test]
fn the_model_finds_each_planted_bug() {
    let planted = [
        (Bug::DisplacementLeavesNoTrace, "has run twice"),
        (Bug::UnknownReadAsNoEffect, "is answered with NoEffect"),
        (Bug::OneBucket, "is answered with Unknown"),
        (Bug::FloodShortensRequestIds, "is answered with Unknown"),
        (Bug::PurgeDropsReceipts, "has run twice"),
        (Bug::BucketShrinksInBatch, "the leader stops"),
    ];
    for (bug, promise) in planted {
        bugs::plant(Some(bug));
        let is_found = (0..500).any(|seed| run(seed, &mut [0; 4]).is_err_and(|broken| broken.contains(promise)));
        bugs::plant(None);
        assert!(is_found, "{bug:?} is not found");
    }
}

#[test]
fn ids_of_outboxes_are_plain_texts_below_level_6() {
    let mut cluster = Cluster::new(5);
    let key = cluster.store.sessions().key(&session("a", 1)).unwrap();
    let mut leader = Fork::new(cluster.store.clone(), 9, Incarnation(1), Retention::default());
    let floor = leader.next(key).unwrap();
    let request = |(number, call): (u64, Call)| {
        let chosen = Some(Box::new(ChosenId { id: id_of(call).into(), call: Digest(1) }));
        Request::Call { session: key, number: CallNumber(number), floor, chosen, audit: None, method: call }
    };
    let calls = [(0, 40), (0, 1)];
    let requests = (floor.0..).zip(calls).map(request).collect();
    let batch = leader.batch(1000, cluster.store.stamps(), 0, requests, false).unwrap().unwrap();
    apply(&mut cluster.store, &batch);
    assert_eq!(**cluster.store.state(), calls);
}
