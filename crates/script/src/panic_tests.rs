//! Plants a panic in each kind of callback from QuickJS, under a script that catches every error.

use conflux_core::{
    BatchContext, Call, CallNumber, Caller, Container, Decision, Failure, Incarnation, Index, Origin, Reduction,
    SessionId, Stamps, ViewError,
};

use crate::base::barrier::Callback;
use crate::base::barrier::planted::during;
use crate::{Action, Method, Options, ScriptContainer, ScriptState};

/// Each callback that can run during a call, and a statement that makes the engine call it.
const TRIGGERS: [(Callback, &str); 12] = [
    (Callback::Get, "state.n"),
    (Callback::Names, "Object.keys(state)"),
    (Callback::Delete, "delete state.absent"),
    (
        Callback::Define,
        "Object.defineProperty(state, 'x', { value: 1, writable: true, enumerable: true, configurable: true })",
    ),
    (Callback::Set, "state.x = 1"),
    (Callback::Finalize, "state.list.slice()"),
    (Callback::Mark, "const all = []; for (let i = 0; i < 1e5; i++) all.push({})"),
    (Callback::Interrupt, "for (let i = 0; i < 1e5; i++);"),
    (Callback::Allocate, "new ArrayBuffer(1 << 20)"),
    (Callback::Free, "new ArrayBuffer(1 << 20)"),
    (Callback::Function, "Math.sin(1)"),
    (Callback::Function, "Array.isArray(state)"),
];

fn script(statement: &str) -> ScriptContainer {
    let text = format!(
        "const risk = (state) => {{ try {{ {statement} }} catch {{}} }}
        export const initialState = {{ n: 0, list: [1] }}
        export const methods = {{
          inMethod({{ state }}) {{ risk(state); return {{}} }},
          inReducer: () => ({{ isRisky: true }}),
          plain: () => ({{}}),
        }}
        export function reduce(state, {{ isRisky }}) {{ state.n += 1; if (isRisky) risk(state) }}
        export const views = {{ plain: () => 1, risky({{ state }}) {{ risk(state); return 'shown' }} }}
        export function wake(state) {{ risk(state); return null }}"
    );
    let options = Options { method_time: std::time::Duration::from_secs(60), ..Options::default() };
    ScriptContainer::from_sources("t.js", [("t.js", text.as_str())], options).expect("it loads")
}

fn origin() -> Origin {
    let session = SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
    Origin { session, number: CallNumber::FIRST }
}

fn batch() -> BatchContext {
    BatchContext { base: Index(0), stamps: Stamps::default(), seed: 1 }
}

fn decide(script: &ScriptContainer, state: &mut ScriptState, names: &[&str]) -> Vec<Result<Action, Failure>> {
    let calls = names.iter().map(|name| Call { method: Method::new(name, Vec::new()), origin: origin() });
    let decided = script.decide_batch(state, &batch(), calls.collect());
    assert!(!decided.damaged);
    let result = |decision| match decision {
        Decision::Action(action) => Ok(action),
        Decision::Failed(failure) => Err(failure),
        other => panic!("{other:?}"),
    };
    decided.decisions.into_iter().map(result).collect()
}

#[track_caller]
fn assert_planted<T: std::fmt::Debug>(result: &Result<T, impl std::fmt::Debug>, callback: Callback) {
    let expected = format!("internal error: the script runtime of conflux panicked: planted in {callback:?}");
    assert!(result.is_err() && format!("{result:?}").contains(&expected), "{callback:?}: {result:?}");
}

#[test]
fn a_panic_fails_its_call_and_changes_nothing() {
    for (callback, statement) in TRIGGERS {
        let script = script(statement);
        for name in ["inMethod", "inReducer"] {
            let mut state = script.initial();
            assert_planted(&during(callback, || decide(&script, &mut state, &[name]))[0], callback);
            assert_eq!(state, script.initial(), "{callback:?}");
            assert!(decide(&script, &mut state, &["plain"])[0].is_ok(), "{callback:?}");
            assert_eq!(&*state.json().expect("it is JSON"), r#"{"n":1,"list":[1]}"#);
        }
    }
}

#[test]
fn a_panic_spares_the_other_calls_of_its_batch() {
    let script = script("delete state.absent");
    let mut state = script.initial();
    let decided = during(Callback::Delete, || decide(&script, &mut state, &["plain", "inReducer", "plain"]));
    assert_eq!(decided.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(&*state.json().expect("it is JSON"), r#"{"n":2,"list":[1]}"#);
}

#[test]
fn a_panic_while_applying_is_never_a_result() {
    for (callback, statement) in TRIGGERS {
        let leader = script(statement);
        let follower = script(statement);
        let mut expected = leader.initial();
        let action = decide(&leader, &mut expected, &["inReducer"]).remove(0).expect("nothing is planted");
        let Origin { session, number } = origin();
        let actions = [Reduction { action: &action, index: Index(1), nth: 0, session: &session, number }];
        let apply = || {
            let mut state = follower.initial();
            follower.reduce_batch(&mut state, &batch(), &actions).map(|()| state)
        };
        assert_planted(&during(callback, apply), callback);
        assert_eq!(apply(), Ok(expected));
    }
}

#[test]
fn a_panic_stops_an_endless_reducer_without_limits() {
    let script = script("try { Math.sin(1) } catch { for (;;); }");
    let action = decide(&script, &mut script.initial(), &["inReducer"]).remove(0).expect("nothing is planted");
    let Origin { session, number } = origin();
    let actions = [Reduction { action: &action, index: Index(1), nth: 0, session: &session, number }];
    let applied = during(Callback::Function, || script.reduce_batch(&mut script.initial(), &batch(), &actions));
    assert_planted(&applied, Callback::Function);
}

#[test]
fn a_panic_fails_only_its_view_or_hook() {
    let caller = Caller::new("anna").expect("it is valid");
    for (callback, statement) in TRIGGERS {
        let script = script(statement);
        let users = script.users();
        let state = script.initial();
        let view = || -> Result<_, ViewError> { users.run("risky", &state, &caller, &[]).value };
        assert!(users.run("plain", &state, &caller, &[]).value.is_ok(), "the heap for views loads");
        assert_planted(&during(callback, view), callback);
        assert!(view().is_ok(), "{callback:?}");
        let wake = || script.runtime().agendas(&state, &[None], false, &[]).remove(0).wake.map(|wake| wake.is_some());
        assert_planted(&during(callback, wake), callback);
        assert_eq!(wake(), Ok(false));
    }
}

#[test]
fn a_panic_while_loading_is_an_error() {
    let entry = "import { n } from './n.js'\nexport const initialState = Math.sin(n)\n\
                 export const methods = { go: () => null }\nexport const reduce = (state) => state";
    let files = [("t.js", entry), ("n.js", "export const n = 0")];
    let load = || ScriptContainer::from_sources("t.js", files, Options::default()).map(drop);
    for callback in [Callback::Resolve, Callback::Load, Callback::Function, Callback::Allocate] {
        assert_planted(&during(callback, load), callback);
    }
    assert!(load().is_ok());
}

#[test]
fn a_panic_while_freeing_a_heap_is_contained() {
    let script = script("Object.keys(state)");
    assert!(decide(&script, &mut script.initial(), &["inMethod"])[0].is_ok());
    during(Callback::Free, || drop(script));
    assert!(!crate::base::barrier::has_panicked(), "the next heap on this thread would be stopped");
}
