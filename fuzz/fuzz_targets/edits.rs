//! Applies text as the patch of an edit. An edit that is accepted can be undone, which gives the same state as before.
#![no_main]

use std::sync::LazyLock;

use conflux_core::{
    BatchContext, Call, CallNumber, Container, Decision, Incarnation, Index, Origin, Payload, SessionId, Stamps,
    plain_json,
};
use conflux_script::{Method, ScriptContainer, ScriptState};
use libfuzzer_sys::fuzz_target;
use serde_json::Value;

const SCRIPT: &str = "
    export const initialState = { n: 0, map: { a: 1, 'b/': [] }, list: [{}, 'text', null] }
    export const mutations = { a() {} }
";

static CONTAINER: LazyLock<ScriptContainer> =
    LazyLock::new(|| ScriptContainer::from_source("app.js", SCRIPT).expect("the script is valid"));

/// Returns the undo, if the edit has changed the state.
fn edit(state: &mut ScriptState, patch: Value) -> Option<Value> {
    let method = Method::from_call("(edit)", vec![patch, "a test".into()]).ok()?;
    let session = SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
    let call = Call { method, origin: Origin { session, number: CallNumber(1) } };
    let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 0 };
    match CONTAINER.decide_batch(state, &batch, vec![call]).decisions.remove(0) {
        Decision::Action(action) => Some(action.to_json().expect("an action is JSON")["result"]["undo"].take()),
        Decision::Failed(failure) => panic!("{failure}"),
        _ => None,
    }
}

fuzz_target!(|json: &[u8]| {
    let Ok(patch) = plain_json::from_slice(json) else { return };
    let mut state = CONTAINER.initial();
    if let Some(undo) = edit(&mut state, patch) {
        edit(&mut state, undo).expect("the undo is accepted");
    }
    assert_eq!(state, CONTAINER.initial());
});
