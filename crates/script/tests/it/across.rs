//! `read` and `also` in scripts. The npm package's conformance suite compares their outcomes with those inside Node.

use std::time::Duration;

use conflux_core::bugs::{Bug, plant};
use conflux_core::runtime::{Liveness, Reader};
use conflux_core::{Call, Caller, Container, Decision, Payload, Random, RoomName, reach};
use conflux_script::{Action, Method, Options, ScriptContainer, ScriptState};
use serde_json::{Value, json};

use crate::common::{ScriptDecision, apply, batch, failure, origin};

const APP: &str = "
    export const rooms = true
    export const initialState = { n: 0 }
    export const methods = {
      set({ also }, own, others = {}) {
        for (const [room, action] of Object.entries(others)) also(room, 'receive', [action])
        return own
      },
      spin({ read }) { for (read('a');;); },
    }
    export const internal = { receive: (context, action) => action }
    export function reduce(state, action, { random }) {
      Object.assign(state, action).n++
      if (action.draws) state.drawn = random()
      if (action.throws) throw new TypeError('no')
      while (action.loops);
    }
    export const views = { title: ({ read }) => read('org').title }
    export const disguise = (state, caller, random, claims, { room, read }) => { state.n = `${room} ${read('org').n}` }
    export const invariantOfAll = (rooms) => Object.keys(rooms).length < 3 || 'too many'
";

/// The time limit is counted in steps, so that a busy machine does not reach it.
fn app() -> ScriptContainer {
    let options = Options { method_time: Duration::from_millis(2), count_steps: true, ..Options::default() };
    ScriptContainer::from_sources("app.js", [("app.js", APP)], options).unwrap()
}

fn room(name: &str) -> RoomName {
    RoomName::new(name).unwrap()
}

fn decide(app: &ScriptContainer, state: &mut ScriptState, name: &str, method: Method) -> ScriptDecision {
    let call = Call { method: method.in_room(&room(name)), origin: origin() };
    app.decide_batch(state, &batch(0), vec![call]).decisions.remove(0)
}

fn set(own: Value, others: Value) -> Method {
    Method::new("set", vec![own, others])
}

#[test]
fn a_follower_draws_the_leaders_numbers_for_each_part() {
    let app = app();
    let draws = json!({"draws": true});
    let mut state = app.initial();
    let mut follower = app.initial();
    let mut bytes = Vec::new();
    let decision = decide(&app, &mut state, "a", set(draws.clone(), json!({"b": draws, "none": null})));
    let Decision::Action(action) = decision else { panic!("{decision:?}") };
    let parts = json!([{"room": "a", "action": draws}, {"room": "b", "action": draws}]);
    assert_eq!(action.to_json().unwrap(), json!({"room": "a", "parts": parts}));
    action.encode(&mut bytes).unwrap();
    apply(&app, &mut follower, &[Action::decode(&bytes).unwrap()], 0).unwrap();
    assert_eq!(follower, state);
    let state = state.to_json().unwrap();
    assert_ne!(state["a"]["drawn"], state["b"]["drawn"]);
}

#[test]
fn no_part_stays_if_a_later_reducer_fails() {
    let is_undone = |bug, last: &Value| {
        plant(bug);
        let app = app();
        let mut state = app.initial();
        decide(&app, &mut state, "a", set(json!({}), json!({})));
        let before = state.to_json().unwrap();
        let failure = failure(decide(&app, &mut state, "a", set(json!({}), json!({"b": {}, "c": last}))));
        assert!(failure.message.contains("reduce"), "{failure}");
        state.to_json().unwrap() == before
    };
    for last in [json!({"throws": true}), json!({"loops": true})] {
        assert!(is_undone(None, &last) && !is_undone(Some(Bug::FirstPartStays), &last), "{last}");
    }
}

#[test]
fn a_stopped_method_reports_the_rooms_that_it_has_read() {
    let app = app();
    let (decision, reached) = reach::collect(|| decide(&app, &mut app.initial(), "b", Method::new("spin", Vec::new())));
    assert!(matches!(decision, Decision::Failed(_)) && reached.contains(&(0, room("a"))), "{decision:?} {reached:?}");
}

#[test]
fn a_view_is_current_until_what_it_has_read_of_another_room_changes() {
    let app = app();
    let anna = Caller::new("anna").unwrap();
    let own = room("project");
    let mut state = app.initial();
    let users = app.users();
    decide(&app, &mut state, "org", set(json!({"title": "tea"}), json!({})));
    let run = users.run_live(Some(&own), (Reader::View, "title"), &state, &anna, &[], Liveness::Live(None));
    assert_eq!(run.rooms, [room("org")]);
    for (change, is_current) in [(json!({"other": 1}), true), (json!({"title": "milk"}), false)] {
        decide(&app, &mut state, "org", set(change, json!({})));
        assert_eq!(users.is_current(Some(&own), &state, &anna, run.trace.as_ref().unwrap()), is_current);
    }
}

#[test]
fn the_simulations_functions_see_the_real_rooms() {
    let app = app();
    let mut state = app.initial();
    decide(&app, &mut state, "org", set(json!({}), json!({"project": {}})));
    let disguised = app.users().disguised(&state, &Caller::new("anna").unwrap(), &mut Random::new(1)).unwrap().unwrap();
    assert_eq!(disguised.to_json().unwrap(), json!({"org": {"n": "org 1"}, "project": {"n": "project 1"}}));
    assert_eq!(app.rooms().unwrap().invariant_of_all(&state), Ok(()));
    decide(&app, &mut state, "third", set(json!({}), json!({})));
    assert!(app.rooms().unwrap().invariant_of_all(&state).unwrap_err().contains("too many"));
}
