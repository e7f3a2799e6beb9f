//! Tests of the leak check, on a container with planted flaws.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux::{Caller, Container, Context, Random, Reject, Users, Viewer, Wake};
use serde::{Deserialize, Serialize};

use crate::{Failed, Promise, Simulation};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Hide(u64),
    /// Rejected unless the given user hid the given number.
    Guess(String, u64),
    /// Internal. Only the timer performs it.
    Expire,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    numbers: BTreeMap<String, u64>,
    is_expired: bool,
}

/// Each user hides a number. The variant selects the flaw.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secrets {
    Honest,
    LeakyView,
    LeakyRejection,
    LeakyAfterTimer,
    LeakyToAdmins,
    IdleDisguise,
    FailingDisguise,
    NoDisguise,
}

impl Container for Secrets {
    type State = State;
    type Method = Method;
    type Action = Option<(String, u64)>;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Self::Action>, Reject> {
        match (method, context.caller()) {
            (Method::Expire, _) => Ok(Some(None)),
            (_, None) => Err("sign in first".into()),
            (Method::Hide(number), Some(caller)) => Ok(Some(Some((caller.id().to_owned(), number)))),
            (Method::Guess(owner, number), _) if state.numbers.get(&owner) == Some(&number) => Ok(None),
            (Method::Guess(..), _) => Err("wrong".into()),
        }
    }

    fn reduce(&self, state: &mut State, action: &Self::Action, _: &Context<'_>) {
        state.is_expired |= action.is_none();
        state.numbers.extend(action.clone());
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        (!state.is_expired).then_some(Wake { at: Duration::from_secs(3600), method: Method::Expire })
    }

    fn sample(&self, random: &mut Random) -> Result<Option<Method>, String> {
        let owner = format!("u{}", 1 + random.below(3));
        let number = random.below(3);
        Ok(Some(if random.below(2) == 0 { Method::Hide(number) } else { Method::Guess(owner, number) }))
    }

    fn users(&self) -> Users<State, Method> {
        let flaw = *self;
        let users = Users::new(|method: &Method| !matches!(method, Method::Expire))
            .revealing(move |method: &Method| flaw != Secrets::LeakyRejection && matches!(method, Method::Guess(..)))
            .view("number", move |state: &State, viewer: &Viewer<'_>, (owner,): (String,)| {
                let is_shown = owner == viewer.caller().id()
                    || flaw == Secrets::LeakyView
                    || (flaw == Secrets::LeakyAfterTimer && state.is_expired)
                    || (flaw == Secrets::LeakyToAdmins && viewer.caller().claims().contains_key("admin"));
                Ok(state.numbers.get(&owner).copied().filter(|_| is_shown))
            })
            .view("unreachable", |_: &State, _: &Viewer<'_>, (flag,): (bool,)| Ok(flag))
            .view("empty", |_: &State, _: &Viewer<'_>, (): ()| Ok([[0; 0]]));
        if flaw == Secrets::NoDisguise {
            return users;
        }
        users.disguise(move |state: &State, caller: &Caller, random: &mut Random| {
            assert!(flaw != Secrets::FailingDisguise || state.numbers.is_empty(), "on purpose");
            let mut state = state.clone();
            for (owner, number) in &mut state.numbers {
                if owner != caller.id() && flaw != Secrets::IdleDisguise {
                    *number = random.below(3);
                }
            }
            state
        })
    }
}

fn simulation(container: Secrets) -> Simulation<Secrets> {
    crate::check(container).seeds(0..3).nodes(1).length(Duration::from_secs(5))
}

/// Asserts that the simulation fails the leak check, and that each line of the history contains its part of `lines`.
/// Returns the report.
#[track_caller]
fn assert_leak(simulation: &Simulation<Secrets>, lines: &[&str]) -> String {
    let failed = simulation.try_run().expect_err("the container has a flaw");
    let report = failed.to_string();
    assert!(matches!(&failed, Failed::Broken(broken) if broken.wrong.promise == Promise::NoLeaks), "{report}");
    let history = report.lines().skip_while(|line| !line.starts_with("The shortest history")).skip(1);
    let history: Vec<&str> = history.take_while(|line| !line.is_empty()).collect();
    assert_eq!(history.len(), lines.len(), "{report}");
    assert!(history.iter().zip(lines).all(|(line, part)| line.contains(part)), "{report}");
    report
}

#[test]
fn an_honest_container_with_a_revealing_method_passes() {
    let passed = simulation(Secrets::Honest).try_run().expect("nothing leaks");
    assert!(passed.actions > 0, "the cluster's calls have callers: {passed}");
    let summary = passed.summary();
    assert!(summary.contains("The leak check compared "), "{summary}");
    assert!(summary.contains("the view \"unreachable\" never returned a value"), "{summary}");
    assert!(!summary.contains("the view \"number\""), "{summary}");
}

#[test]
fn a_view_that_is_always_empty_is_untested() {
    let untested = || {
        let run = simulation(Secrets::Honest).run_one(0, &Default::default(), Default::default());
        run.unwrap().tally.leak_coverage().untested().unwrap()
    };
    assert_eq!(untested(), "Not tested for leaks: empty, unreachable.");
    conflux::bugs::plant(Some(conflux::bugs::Bug::EmptyCountsAsTested));
    assert_eq!(untested(), "Not tested for leaks: unreachable.");
}

#[test]
fn a_leak_in_a_view_is_shrunk() {
    let report = assert_leak(&simulation(Secrets::LeakyView), &[" hide ", ":view u"]);
    assert!(report.contains("\n  state.numbers.u") && report.contains("CONFLUX_SIM='0' "), "{report}");
}

#[test]
fn a_leak_in_a_rejection_is_shrunk() {
    let report = assert_leak(&simulation(Secrets::LeakyRejection), &[" hide ", " guess \"u"]);
    assert!(report.contains("accepted") && report.contains(r#"rejected: {"message":"wrong"}"#), "{report}");
}

#[test]
fn a_leak_after_a_timer_is_found() {
    let report = simulation(Secrets::LeakyAfterTimer).try_run().expect_err("it leaks").to_string();
    assert!(report.contains("# at 3600.000 s, the timer performs:\n  expire\n"), "{report}");
}

#[test]
fn a_leak_to_a_user_with_claims_is_found() {
    let claims = serde_json::Map::from_iter([("admin".to_owned(), serde_json::Value::Bool(true))]);
    let admin = Caller::new("boss").unwrap().with_claims(&claims).unwrap();
    assert_leak(&simulation(Secrets::LeakyToAdmins).user(admin), &["# boss has the claims", " hide ", ":view boss "]);
}

#[test]
fn a_failing_disguise_fails_the_check() {
    let report = assert_leak(&simulation(Secrets::FailingDisguise), &[" hide "]);
    assert!(report.contains("`disguise` failed for u1: disguise panicked: on purpose"), "{report}");
}

#[test]
fn a_disguise_that_changes_nothing_fails_the_check() {
    let failed = simulation(Secrets::IdleDisguise).seeds(0..1).try_run().expect_err("nothing was compared");
    assert!(matches!(failed, Failed::NothingDone(_)) && failed.to_string().contains("never changed"), "{failed}");
}

#[test]
fn the_leak_check_leaves_the_trace_unchanged() {
    let run = |container| simulation(container).run_one(1, &Default::default(), Default::default()).unwrap();
    let checked = run(Secrets::Honest);
    let unchecked = run(Secrets::NoDisguise);
    assert_eq!(checked.hash, unchecked.hash);
    assert!(unchecked.tally.leak_coverage().warnings()[0].contains("no `disguise`"));
}
