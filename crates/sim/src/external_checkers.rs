//! Checks simulated runs with two independent tools: the model's trace validator, which shares no code with the core,
//! and a third-party linearizability checker, which searches for an order instead of trusting the indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux::{Applied, Batch, BatchId, Record, SessionKey, Store, Verdict};
use conflux_model::batch as model;
use conflux_model::trace::{self, Answer, Event, Refusal, Seen, validate};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

use crate::cluster::World;
use crate::plan::schedule::{Schedule, Wanted};
use crate::record::observations::{Claim, OutcomeKind};
use crate::run::{Looked, run_and_inspect};
use crate::subject::Subject;
use crate::subject::erased::AnyMethod;
use crate::subject::observed::Observed;
use crate::tests::ledger::{Ledger, Method, seeds_of_the_environment};

/// Runs a seed and calls `inspect` with the final world.
fn after<R>(seed: u64, inspect: impl FnOnce(&World) -> R) -> R {
    let mut subject = Subject::new(|| Ok(Arc::new(Ledger { wakes: true, upgrades: true })));
    subject.draw = Some(Arc::new(|random| AnyMethod::new(Method::draw(random))));
    subject.has_upgrades = true;
    let schedule = Schedule::draw(seed, &Wanted { length: Duration::from_secs(20), ..Wanted::default() });
    let (run, seen) = run_and_inspect(&schedule, &subject, Looked::default(), inspect).expect("it can be run");
    assert_eq!(run.wrong, None, "seed {seed}");
    seen
}

type Sessions = BTreeMap<SessionKey, String>;

/// Converts a batch for the model. Sessions in a batch that is never applied get placeholder names.
fn in_short(batch: &Batch<Observed>, sessions: &Sessions) -> model::Batch {
    let name = |key: &SessionKey| sessions.get(key).cloned().unwrap_or_else(|| format!("key {}", key.0));
    let nanos = |time: &Duration| time.as_nanos() as u64;
    let records = batch.records.iter().map(|record| match record {
        Record::Open(id) => model::Record::Open { session: id.to_string() },
        Record::Call { session, number, floor, chosen, verdict, .. } => model::Record::Call {
            session: name(session),
            number: number.0,
            floor: floor.0,
            chosen: chosen
                .as_ref()
                .map(|chosen| model::Chosen { id: chosen.id.to_string(), call: format!("{:?}", chosen.call) }),
            verdict: match verdict {
                Verdict::Action(_) => model::Verdict::Action,
                Verdict::Nothing => model::Verdict::Nothing,
                Verdict::Rejected(_) => model::Verdict::Rejected,
                Verdict::Failed(_) => model::Verdict::Failed,
                Verdict::Repeated => model::Verdict::Repeated,
                Verdict::Conflict => model::Verdict::Conflict,
            },
        },
        Record::Void { session, number, floor } => {
            model::Record::Void { session: name(session), number: number.0, floor: floor.0 }
        }
        Record::Sweep { sessions_before, ids_before } => {
            model::Record::Sweep { sessions_before: nanos(sessions_before), ids_before: nanos(ids_before) }
        }
        Record::Roster(it) if batch.upgrade().is_some() && it.addendum().is_none() => model::Record::Upgrade,
        Record::Roster(_) => model::Record::Other,
    });
    let header = &batch.header;
    model::Batch {
        id: header.id.to_string(),
        prev: header.prev.to_string(),
        base: header.base.0,
        elapsed: nanos(&header.stamps.elapsed),
        records: records.collect(),
    }
}

/// Returns the model's events: all proposals, all commits with the store's verdicts, and all answers to callers.
fn events(world: &World) -> Vec<Event> {
    let known = world.known();
    let container = Observed::plain(
        world.subject.make().expect("the ledger is always made"),
        world.decided.clone(),
        world.founded_by().of_checker(),
    );
    let mut store = Store::new(Arc::new(container));
    let decoded = |bytes| Batch::<Observed>::decode(bytes).expect("it was read before");
    let mut named = BTreeMap::new();
    let mut committed = Vec::new();
    for line in &known.logs.committed {
        let Some(bytes) = &line.batch else {
            committed.push(Event::Committed { index: line.id.index, batch: None });
            continue;
        };
        let batch = decoded(bytes);
        let mut sessions = Sessions::new();
        let mut note = |store: &Store<Observed>| {
            for record in batch.records.iter() {
                if let Record::Call { session, .. } | Record::Void { session, .. } = record
                    && let Some(known) = store.sessions().get(*session)
                {
                    sessions.insert(*session, known.id().to_string());
                }
            }
        };
        // A batch may open and end sessions.
        note(&store);
        let applied = store.apply(&batch, |_, _, _| {}).expect("it was applied before");
        note(&store);
        let batch = in_short(&batch, &sessions);
        let id = batch.id.clone();
        let index = line.id.index;
        committed.push(Event::Committed { index, batch: Some(id.clone()) });
        let verdict = match applied {
            Applied::Changes(_) => trace::Applied::Applied,
            Applied::Skipped => trace::Applied::Skipped,
        };
        let node = "history".into();
        let place = store.index().0;
        committed.push(Event::Applied { node, index, batch: id.clone(), verdict, place });
        named.insert(id, batch);
    }
    let mut events = Vec::new();
    let mut created = BTreeSet::from([BatchId::ROOT.to_string()]);
    for ((name, incarnation), line) in &known.proposed {
        let Some(bytes) = &line.batch else { continue };
        let batch = decoded(bytes);
        let id = batch.header.id.to_string();
        let in_short = named.get(&id).cloned().unwrap_or_else(|| in_short(&batch, &Sessions::new()));
        let node = format!("{name}/{incarnation}");
        let term = line.id.term;
        if created.insert(in_short.prev.clone()) {
            // The parent batch is on no disk, so the engine refused it.
            events.push(Event::Proposed { node: node.clone(), term, batch: stand_in(&in_short) });
            events.push(Event::Refused { batch: in_short.prev.clone() });
        }
        created.insert(id.clone());
        events.push(Event::Proposed { node, term, batch: in_short });
        events.push(Event::Appended { index: line.id.index, batch: id });
    }
    events.extend(committed);
    let by_tag = world.decided.by_tag();
    let mut tries: BTreeMap<u64, usize> = BTreeMap::new();
    for one in &known.tries {
        *tries.entry(one.tag).or_default() += 1;
    }
    // If a call was retried, it is unknown which attempt had which session and call number.
    for one in known.tries.iter().filter(|one| tries[&one.tag] == 1) {
        let Some([(session, number)]) = by_tag.get(&one.tag).map(Vec::as_slice) else { continue };
        let answers = one.claims.iter().filter_map(answer);
        events.extend(answers.map(|answer| Event::Told {
            node: "history".into(),
            session: session.to_string(),
            number: number.0,
            answer,
        }));
    }
    events
}

/// Builds a substitute for a batch known only as the parent of `child`. It ends at the child's base index.
fn stand_in(child: &model::Batch) -> model::Batch {
    let action = |number| model::Record::Call {
        session: "unknown".into(),
        number,
        floor: 1,
        chosen: None,
        verdict: model::Verdict::Action,
    };
    let records = (1..=child.base).map(action).collect();
    model::Batch { id: child.prev.clone(), prev: BatchId::ROOT.to_string(), base: 0, elapsed: 0, records }
}

fn answer(claim: &Claim) -> Option<Answer> {
    Some(match claim {
        Claim::Decided { fate: kind, index: place, .. } => match kind {
            OutcomeKind::Action => Answer::Done { place: *place },
            OutcomeKind::Nothing => Answer::Nothing { place: *place },
            OutcomeKind::Rejected => Answer::Rejected { place: *place },
            OutcomeKind::Failed => Answer::Failed { place: *place },
        },
        Claim::NotVisible { index, .. } => Answer::NotVisible { place: *index },
        Claim::NeverProposed { .. } => Answer::NeverProposed,
        Claim::Unknown { .. } => Answer::Unknown,
        Claim::Conflict => Answer::Conflict,
        Claim::Closed { .. } => return None,
    })
}

/// Validates events against the model.
fn judge(events: &[Event]) -> Result<Seen, Refusal> {
    validate(&BatchId::ROOT.to_string(), events)
}

const SEEDS: std::ops::Range<u64> = 500..512;

/// Validates the seeds of the test with the same name in `tests/seeds.rs`, with this module's run length.
#[test]
fn selected_seeds_pass() {
    for seed in seeds_of_the_environment() {
        let seen = after(seed, |world| judge(&events(world)));
        seen.unwrap_or_else(|refusal| panic!("seed {seed}: {refusal}"));
    }
}

/// The history as a subset of callers sees it: indexes increase, with gaps for the actions of other callers.
#[derive(Clone, Copy, Debug)]
struct Places(u64);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Seeing {
    /// The call's action has this index.
    Takes(u64),
    /// The call was decided on the state at this index.
    At(u64),
}

impl SequentialSpec for Places {
    type Op = Seeing;
    type Ret = Seeing;

    fn invoke(&mut self, op: &Seeing) -> Seeing {
        let (Seeing::Takes(index) | Seeing::At(index)) = *op;
        self.0 = index;
        *op
    }

    fn is_valid_step(&mut self, op: &Seeing, _: &Seeing) -> bool {
        let allowed = match op {
            Seeing::Takes(index) => *index > self.0,
            Seeing::At(index) => *index >= self.0,
        };
        self.invoke(op);
        allowed
    }
}

/// A perform's start time, answer time and observed index.
type Interval = (u64, u64, Seeing);

fn intervals(world: &World) -> Vec<Interval> {
    let known = world.known();
    let seen = known.tries.iter().filter(|one| one.chosen.is_none()).filter_map(|one| {
        let seeing = match one.claims.first()? {
            Claim::Decided { fate: OutcomeKind::Action, index, .. } => Seeing::Takes(*index),
            Claim::Decided { index, .. } => Seeing::At(*index),
            _ => return None,
        };
        Some((one.began, one.answered?, seeing))
    });
    seen.collect()
}

fn is_linearizable(intervals: &[Interval]) -> bool {
    let mut tester = LinearizabilityTester::new(Places(0));
    let ends = |(call, (began, answered, _)): (usize, &Interval)| [(*began, 0, call), (*answered, 1, call)];
    let mut ends: Vec<(u64, u8, usize)> = intervals.iter().enumerate().flat_map(ends).collect();
    // A call that starts at the same instant as another is answered may have started first.
    ends.sort_unstable();
    for (_, end, call) in ends {
        let seeing = intervals[call].2;
        let reported = match end {
            0 => tester.on_invoke(call, seeing).map(drop),
            _ => tester.on_return(call, seeing).map(drop),
        };
        reported.expect("each call is a thread of its own");
    }
    tester.is_consistent()
}

/// The number of calls that the search can handle at once. One window in three is checked.
const WINDOW: usize = 24;

mod full {
    use super::*;

    #[test]
    fn the_model_accepts_simulated_traces() {
        let mut skipped = 0;
        let mut reported = 0;
        let mut voids = 0;
        for seed in SEEDS {
            let seen: Result<Seen, Refusal> = after(seed, |world| judge(&events(world)));
            let seen = seen.unwrap_or_else(|refusal| panic!("seed {seed}: {refusal}"));
            skipped += seen.skipped;
            reported += seen.told;
            voids += seen.voids;
        }
        assert!(skipped > 0 && reported > 1000 && voids > 0, "{skipped} skipped, {reported} told, {voids} voids");
    }

    /// The model refuses a tampered run: one with a wrong answer, and one with a wrong verdict on a batch.
    #[test]
    fn the_model_rejects_invalid_traces() {
        let good = after(SEEDS.start, events);
        assert!(judge(&good).is_ok());
        let position = |wanted: fn(&Event) -> bool| good.iter().rposition(wanted).expect("it happened");
        let mut other = good.clone();
        let reported = position(|event| matches!(event, Event::Told { answer: Answer::Done { .. }, .. }));
        if let Event::Told { answer: Answer::Done { place }, .. } = &mut other[reported] {
            *place += 1;
        }
        assert_eq!(judge(&other).map_err(|refusal| refusal.at), Err(reported));
        let mut other = good.clone();
        let applied = position(|event| matches!(event, Event::Applied { .. }));
        if let Event::Applied { verdict, .. } = &mut other[applied] {
            *verdict = match verdict {
                trace::Applied::Applied => trace::Applied::Skipped,
                trace::Applied::Skipped => trace::Applied::Applied,
            };
        }
        assert_eq!(judge(&other).map_err(|refusal| refusal.at), Err(applied));
    }

    #[test]
    fn simulated_histories_are_linearizable() {
        let mut windows = 0;
        for seed in SEEDS {
            let intervals = after(seed, intervals);
            for window in intervals.windows(WINDOW).step_by(3 * WINDOW) {
                assert!(is_linearizable(window), "seed {seed}: {window:?}");
                windows += 1;
            }
        }
        assert!(windows > 20, "{windows} windows");
    }

    #[test]
    fn an_early_call_seen_late_is_not_linearizable() {
        let intervals = after(SEEDS.start, intervals);
        let mut window = intervals[..WINDOW].to_vec();
        let apart = |one: &Interval, other: &Interval| {
            one.1 < other.0 && matches!((one.2, other.2), (Seeing::Takes(_), Seeing::Takes(_)))
        };
        let pairs = (0..WINDOW).flat_map(|one| (one + 1..WINDOW).map(move |other| (one, other)));
        let (one, other) =
            pairs.into_iter().find(|(one, other)| apart(&window[*one], &window[*other])).expect("some are apart");
        (window[one].2, window[other].2) = (window[other].2, window[one].2);
        assert!(!is_linearizable(&window), "{window:?}");
    }
}
