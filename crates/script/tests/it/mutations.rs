//! Mutations in scripts. The npm package's conformance suite compares their outcomes with those inside Node.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::Bug;
use conflux_core::runtime::Submission;
use conflux_core::{
    Batch, Call, CallNumber, Caller, ChosenId, Container, Decision, Digest, Fork, Incarnation, Outcome, Payload,
    Random, Request, Requester, Retention, SessionId, SessionKey, Stamps, Store, Wake,
};
use conflux_script::{Action, Method, Options, ScriptContainer, ScriptState};
use serde_json::{Value, json};

use crate::common::{action, apply, assert_catches, batch, decide, failure, origin, patient, rejection};

/// A time at which a timer is due in every batch.
const PAST_MS: u64 = 1_000_000_000_000;

const APP: &str = "
    export const initialState = { n: 0, notes: [], map: { a: 1 }, items: [] }
    export const mutations = {
      add: (c) => ++c.state.n,
      refuse(c) { c.state.n = -1; c.reject('no') },
      prepend(c) { c.state.map = { z: 1, ...c.state.map } },
      fill(c, count) { c.state.items = Array.from({ length: count }, (_, i) => ({ i: (i * 7919) % count })) },
      sort(c) { c.state.items.sort((a, b) => a.i - b.i) },
      halve(c) { c.state.items = c.state.items.filter(({ i }) => i % 2) },
      moveKey(c) { const { n } = c.state; delete c.state.n; c.state.n = n },
      markAll(c, text) { for (const item of c.state.items) item.mark = text },
      plan(c, id, time, name = 'note') { c.schedule(id, time, name, [id]) },
      cancel(c, id) { c.cancel(id) },
    }
    export const internalMutations = { note(c, id) { c.state.notes.push(id) }, spin(c) { for (;;); } }
    export const methods = { echo: (c, action) => action }
    export function reduce(state, action) { if (action.key) state[action.key] = {} }
    export const invariant = (state) => !('$conflux' in state)
    export const migrate = (state) => ({ n: state.n, notes: Object.keys(state), map: {}, items: [] })
";

fn app_with(text: &str, options: Options) -> ScriptContainer {
    ScriptContainer::from_sources("app.js", [("app.js", text)], options).unwrap()
}

fn app() -> ScriptContainer {
    app_with(APP, patient())
}

fn value(state: &ScriptState) -> Value {
    state.to_json().unwrap()
}

/// Performs the call of the state's next timer, and returns its time.
fn fire(app: &ScriptContainer, state: &mut ScriptState) -> Option<u64> {
    let wake: Wake<Method> = app.wake(state)?;
    let time = wake.time_ms();
    app.decide_batch(state, &batch(0), vec![Call { method: wake.method, origin: origin() }]);
    time
}

/// Performs calls on the initial state.
fn after(calls: &[(&str, Value)]) -> (ScriptContainer, ScriptState) {
    let app = app();
    let mut state = app.initial();
    for (name, arguments) in calls {
        decide(&app, &mut state, name, arguments);
    }
    (app, state)
}

#[test]
fn a_follower_applies_the_patch_and_remembers_only_the_result() {
    let app = app();
    let mut state = app.initial();
    let Decision::Action(made) = decide(&app, &mut state, "add", &json!([])) else { panic!("no action") };
    assert_eq!(made.json(), r#"{"type":"add","result":1,"patch":[{"op":"replace","path":"/n","value":1}]}"#);
    let mut bytes = Vec::new();
    made.encode(&mut bytes).unwrap();
    assert!(std::str::from_utf8(&bytes).is_err(), "an earlier release could decode it");
    let mut follower = app.initial();
    apply(&app, &mut follower, &[Action::decode(&bytes).unwrap()], 0).unwrap();
    assert_eq!(follower, state);

    let remembered = made.without_patches().unwrap();
    assert_eq!((remembered.json(), remembered.mutation_result()), (r#"{"type":"add","result":1}"#, Some("1")));
    assert!(apply(&app, &mut follower, &[remembered], 1).is_err());
}

#[test]
fn a_patch_that_does_not_fit_is_refused() {
    let app = app();
    for operation in [
        json!({"op": "replace", "path": "/missing", "value": 1}),
        json!({"op": "replace", "path": "n", "value": 1}),
        json!({"op": "add", "path": "/n", "value": 1}),
        json!({"op": "add", "path": "/n/inner", "value": 1}),
        json!({"op": "add", "path": "/notes/1", "value": 1}),
        json!({"op": "add", "path": "/map/b", "value": 1, "before": "missing"}),
        json!({"op": "add", "path": "/map/b", "value": 1, "before": "b"}),
        json!({"op": "remove", "path": "/notes/0"}),
        json!({"op": "remove", "path": ""}),
        json!({"op": "keep", "path": "/notes", "runs": [0, 1]}),
        json!({"op": "keep", "path": "/notes", "runs": [0]}),
        json!({"op": "keep", "path": "/map", "runs": []}),
        json!({"op": "move", "path": "/n"}),
    ] {
        let forged = Action::of_mutation(format!(r#"{{"type":"add","patch":[{operation}]}}"#).as_bytes()).unwrap();
        let refusal = apply(&app, &mut app.initial(), &[forged], 0).unwrap_err();
        assert!(refusal.message.starts_with(r#"the mutation "add" cannot be applied: "#), "{operation}: {refusal}");
    }
}

#[test]
fn sorts_and_filters_are_short_but_changing_every_item_is_limited() {
    let (app, mut state) = after(&[("fill", json!([10_000]))]);
    assert!(action(decide(&app, &mut state, "sort", &json!([]))).len() < 70_000);
    assert!(action(decide(&app, &mut state, "halve", &json!([]))).len() < 35_000);
    assert_eq!(value(&state)["items"], Value::from_iter((1..10_000).step_by(2).map(|i| json!({"i": i}))));
    assert!(action(decide(&app, &mut state, "moveKey", &json!([]))).len() < 200);
    let before = state.clone();
    let message = failure(decide(&app, &mut state, "markAll", &json!(["x".repeat(200)]))).message;
    assert!(message.contains("Most of it changes state/items: change fewer items"), "{message}");
    assert_eq!(state, before);
}

#[test]
fn timers_run_in_the_order_of_a_sorted_list() {
    for seed in 0..8 {
        let random = &mut Random::new(seed);
        let app = app();
        let mut state = app.initial();
        let mut model: Vec<(u64, String)> = Vec::new();
        let mut fired = Vec::new();
        for _ in 0..400 {
            let id =
                ["constructor", "7", "a/b~", "", "t"][random.below(5) as usize].repeat(1 + random.below(20) as usize);
            match random.below(5) {
                0 => {
                    let next = (!model.is_empty()).then(|| model.remove(0));
                    assert_eq!(fire(&app, &mut state), next.as_ref().map(|(time, _)| *time));
                    fired.extend(next.map(|(_, id)| id));
                }
                1 => {
                    model.retain(|(_, known)| *known != id);
                    decide(&app, &mut state, "cancel", &json!([id]));
                }
                _ => {
                    let time = PAST_MS + random.below(12);
                    decide(&app, &mut state, "plan", &json!([id, time]));
                    model.retain(|(_, known)| *known != id);
                    model.insert(model.partition_point(|(known, _)| *known <= time), (time, id));
                }
            }
        }
        while fire(&app, &mut state).is_some() {}
        fired.extend(model.into_iter().map(|(_, id)| id));
        assert_eq!(value(&state), json!({"n": 0, "notes": fired, "map": {"a": 1}, "items": []}), "seed {seed}");
    }
}

#[test]
fn a_timer_that_a_limit_stops_is_postponed() {
    let app = app_with(APP, Options { method_time: Duration::from_millis(2), count_steps: true, ..Options::default() });
    let mut state = app.initial();
    decide(&app, &mut state, "plan", &json!(["endless", PAST_MS, "spin"]));
    decide(&app, &mut state, "plan", &json!(["next", PAST_MS + 1]));
    assert_eq!([fire(&app, &mut state), fire(&app, &mut state)], [Some(PAST_MS), Some(PAST_MS + 1)]);
    assert_eq!(app.wake(&state).unwrap().time_ms(), Some(batch(0).stamps.time_ms + 60_000));
    assert_eq!(value(&state)["notes"], json!(["next"]));
}

#[test]
fn neither_a_user_nor_a_reducer_can_change_the_schedule() {
    let (app, mut state) = after(&[("plan", json!(["due", PAST_MS]))]);
    let before = state.clone();
    let message = failure(decide(&app, &mut state, "echo", &json!([{"key": "$conflux"}]))).message;
    assert!(message.starts_with("reduce set state.$conflux, which conflux reserves"), "{message}");
    for method in
        [Method::new("(timer)", vec![json!("due")]), Method::new("(reschedule)", vec![json!({"cancel": "due"})])]
    {
        let call = Submission { method, origin: origin(), requester: Requester::User(Caller::new("anna").unwrap()) };
        failure(app.runtime().decide_calls(&mut state, &batch(0), vec![call]).decisions.remove(0));
    }
    assert_eq!(state, before);
}

#[test]
fn an_upgrade_to_code_without_mutations_drops_the_schedule() {
    let (app, mut state) = after(&[("plan", json!(["due", PAST_MS]))]);
    let plain = "export const initialState = {}, methods = { go: () => 1 }, reduce = (state) => state";
    app_with(plain, patient()).take_over(&app, &mut state, true).unwrap();
    assert_eq!(state, app.initial());
}

#[test]
fn exports_of_an_earlier_program_keep_their_meaning() {
    let own = "export const initialState = { n: 0 }
        export const mutations = { add(state) { state.n++ } }
        export const methods = { add: () => ({ type: 'add' }) }
        export const reduce = (state, { type }) => mutations[type](state)";
    let app = app_with(own, patient());
    assert_eq!(action(decide(&app, &mut app.initial(), "add", &json!([]))), r#"{"type":"add"}"#);
    assert!(!app.runtime().has_mutations());

    for (text, problem) in [
        ("export const initialState = [], mutations = { a() {} }", "an \"initialState\" that is an object"),
        ("export const initialState = {}, mutations = { a: 1 }", "is not an object of functions"),
        ("export const initialState = {}, mutations = { a() {} }, internalMutations = { a() {} }", "is both in"),
        ("export const initialState = {}, mutations = { a() {} }, methods = { b() {} }", "there is no \"reduce\""),
    ] {
        let error = ScriptContainer::from_source("app.js", text).err().unwrap().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn each_planted_bug_breaks_a_promise() {
    assert_catches(Bug::DraftSurvivesRejection, || {
        let (app, mut state) = after(&[]);
        rejection(decide(&app, &mut state, "refuse", &json!([])));
        state == app.initial()
    });
    assert_catches(Bug::PatchLosesKeyOrder, || {
        after(&[("prepend", json!([]))]).1.json().unwrap().contains(r#"{"z":1,"a":1}"#)
    });
    assert_catches(Bug::KeepIsOffByOne, || {
        let (_, state) = after(&[("fill", json!([200])), ("sort", json!([]))]);
        value(&state)["items"] == Value::from_iter((0..200).map(|i| json!({"i": i})))
    });
    assert_catches(Bug::MethodForgesPatch, || {
        let forged = json!([{"type": "add", "patch": [{"op": "replace", "path": "/n", "value": 9}]}]);
        value(&after(&[("echo", forged)]).1)["n"] == 0
    });
    assert_catches(Bug::ScheduleIsVisible, || {
        let (app, state) = after(&[("plan", json!(["due", PAST_MS]))]);
        app.invariant(&state).is_ok()
    });
    assert_catches(Bug::MigrateDropsSchedule, || {
        let (app, mut state) = after(&[("plan", json!(["due", PAST_MS]))]);
        let next = app_with(&format!("{APP}; export const version = 2"), patient());
        next.take_over(&app, &mut state, true).unwrap();
        assert_eq!(value(&state)["notes"], json!(["n", "notes", "map", "items"]));
        next.wake(&state).is_some()
    });
    for (bug, mutation) in [(Bug::TimerOutlivesItsCall, "note"), (Bug::RejectedTimerStays, "refuse")] {
        assert_catches(bug, || {
            let (app, mut state) = after(&[("plan", json!(["due", PAST_MS, mutation]))]);
            fire(&app, &mut state);
            app.wake(&state).is_none()
        });
    }
}

#[test]
fn the_development_check_finds_a_counter_and_a_wrong_patch() {
    let text = format!("let count = 0\n{}", APP.replace("++c.state.n", "(c.state.n = ++count)"));
    let app = app_with(&text, Options { check: true, ..patient() });
    failure(decide(&app, &mut app.initial(), "add", &json!([])));
    assert_catches(Bug::PatchLosesKeyOrder, || {
        matches!(decide(&app, &mut app.initial(), "prepend", &json!([])), Decision::Action(_))
    });
}

/// A store in which the call "first" has added 1, and the batch with that call.
fn after_a_call_with_an_id() -> (Store<ScriptContainer>, Batch<ScriptContainer>) {
    let id = SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
    let call = Request::Call {
        session: SessionKey(1),
        number: CallNumber::FIRST,
        floor: CallNumber::FIRST,
        chosen: Some(Box::new(ChosenId { id: "first".into(), call: Digest(1) })),
        audit: None,
        method: Method::new("add", Vec::new()),
    };
    let mut store = Store::new(Arc::new(app()));
    let mut leader = Fork::new(store.clone(), 1, Incarnation(1), Retention::default());
    let mut commit = |counter, request| {
        let made = leader.batch(counter, Stamps::default(), 0, vec![request], false).unwrap().unwrap();
        let decoded = Batch::decode(&made.encode().unwrap()).unwrap();
        store.apply(&decoded, |_, _, _| {}).unwrap();
        decoded
    };
    commit(1, Request::Open { id, as_of: Duration::ZERO });
    let last = commit(2, call);
    (store, last)
}

#[test]
fn a_request_id_remembers_the_result_until_a_purge() {
    let result = |store: &Store<ScriptContainer>| match store.sessions().find_chosen("first") {
        Some(Outcome::Committed { action, .. }) => action.mutation_result().map(str::to_owned),
        _ => None,
    };
    assert_catches(Bug::RepeatLosesResult, || {
        let (store, _) = after_a_call_with_an_id();
        let restored = Store::restore(Arc::new(app()), &store.save().unwrap()).unwrap();
        result(&restored).as_deref() == Some("1")
    });
    assert_catches(Bug::PurgeKeepsResult, || {
        let (mut store, _) = after_a_call_with_an_id();
        store.erase_outcomes();
        result(&store).is_none()
    });
}

#[test]
fn only_code_of_the_same_version_may_apply_a_patch() {
    let (_, logged) = after_a_call_with_an_id();
    logged.check_patches(&app_with(&format!("{APP}; export const edited = true"), patient())).unwrap();
    let next = app_with(&format!("{APP}; export const version = 2"), patient());
    assert_catches(Bug::ChangedMigratesFirst, || logged.check_patches(&next).is_err());
}

#[test]
fn distant_changes_of_a_long_list_equal_those_of_a_plain_one() {
    let app = app_with(
        "export const initialState = { list: Array.from({ length: 3000 }, (_, i) => i) }
         export const mutations = {
           edit({ state: { list } }, edits) {
             for (const [at, removed, ...added] of edits) {
               if (removed === 1 && added.length === 1) list[at] = added[0]
               else list.splice(at, removed, ...added)
             }
           },
         }",
        patient(),
    );
    let random = &mut Random::new(1);
    let mut state = app.initial();
    let mut model = Vec::from_iter(0..3000);
    for _ in 0..200 {
        let mut edits = Vec::new();
        for _ in 0..=random.below(4) {
            let at = random.below(model.len() as u64 - 70);
            let (removed, added) = [(1, 1), (1, 1), (0, 1), (1, 0), (64, 64), (40, 41)][random.below(6) as usize];
            let added = Vec::from_iter((0..added).map(|_| random.below(3000)));
            edits.push([vec![at, removed], added.clone()].concat());
            model.splice(at as usize..(at + removed) as usize, added);
        }
        decide(&app, &mut state, "edit", &json!([edits]));
        assert_eq!(value(&state)["list"], json!(model));
    }
}

#[test]
fn only_the_last_attempt_can_add_parts() {
    let text = "
        export const initialState = { calls: [] }
        export const mutations = { ask: (c) => c.run('reply', null, { progress: 'grew' }) }
        export const internalMutations = { grew(c, { attempt, parts }) { c.state.calls.push([attempt, ...parts]) } }
    ";
    let app = app_with(text, patient());
    let mut state = app.initial();
    decide(&app, &mut state, "ask", &json!([]));
    let id = value(&state)["$conflux"]["effects"].as_object().unwrap().keys().next().unwrap().clone();
    let mut is_accepted = |id: &str, attempt: u32, parts: Value| {
        let call = Call { method: Method::new("(attempt)", vec![id.into(), attempt.into(), parts]), origin: origin() };
        matches!(app.decide_batch(&mut state, &batch(0), vec![call]).decisions[0], Decision::Action(_))
    };
    assert!(!is_accepted(&id, 1, json!(["before its beginning"])));
    assert!(is_accepted(&id, 1, json!([])) && is_accepted(&id, 1, json!(["a"])));
    assert!(!is_accepted(&id, 1, json!([])), "two leaders cannot begin the same attempt");
    assert!(is_accepted(&id, 3, json!([])));
    assert!(!is_accepted(&id, 1, json!(["late"])) && !is_accepted(&id, 2, json!([])));
    assert!(!is_accepted("closed", 3, json!(["b"])));
    assert_eq!(value(&state)["calls"], json!([[1], [1, "a"], [3]]));
}
