//! Applies text as the action of a mutation. A patch is either refused, or leads to a state that can be saved and loaded.
#![no_main]

use std::sync::LazyLock;

use conflux_core::{BatchContext, CallNumber, Container, Incarnation, Index, Payload, Reduction, SessionId, Stamps};
use conflux_script::{Action, ScriptContainer};
use libfuzzer_sys::fuzz_target;

const SCRIPT: &str = "
    export const initialState = { n: 0, map: { a: 1, 'b/': [] }, list: [{}, 'text', null] }
    export const mutations = { a() {} }
";

static CONTAINER: LazyLock<ScriptContainer> =
    LazyLock::new(|| ScriptContainer::from_source("app.js", SCRIPT).expect("the script is valid"));

fuzz_target!(|json: &[u8]| {
    let Ok(action) = Action::of_mutation(json) else { return };
    let _ = (action.mutation_result(), action.without_patches(), action.call_name());
    let mut state = CONTAINER.initial();
    let session = SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
    let reduction = Reduction { action: &action, index: Index(1), nth: 0, session: &session, number: CallNumber(1) };
    let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 0 };
    if CONTAINER.reduce_batch(&mut state, &batch, &[reduction]).is_ok() {
        let mut bytes = Vec::new();
        CONTAINER.save(&state, &mut bytes).expect("a patched state can be saved");
        assert_eq!(CONTAINER.restore(&mut bytes.as_slice()).expect("a saved state can be loaded"), state);
    }
});
