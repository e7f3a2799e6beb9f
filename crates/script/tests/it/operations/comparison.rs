//! Runs a program of `packages/conflux/test/conformance/operations.mjs` on drafts and on plain values, and compares
//! the results. The fuzz target `drafts` includes this file too.

use std::path::Path;
use std::time::Duration;

use conflux_core::{
    BatchContext, Call, CallNumber, Container, Decision, Incarnation, Index, Origin, Payload, Reduction, Reject,
    SessionId, Stamps,
};
use conflux_script::{Action, Method, Options, ScriptContainer, ScriptState};
use serde_json::{Value, json};

/// Number of bytes in one operation.
pub(crate) const OPERATION_BYTES: usize = 6;

/// An operation whose first byte is at least this ends a call. Its second byte is the style of the reducer, and its
/// third says whether the leader or the follower then restores a snapshot.
const END_MIN: u8 = 208;

/// A container whose state is JSON text, so that it never uses a tree. It also applies the patch, as a browser does.
const ORACLE: &str = "
    import { initialState as initial, methods as theirs, reduce as reduced } from './operations.js'
    import { patched } from './patch.js'
    export const initialState = JSON.stringify(initial)
    export const methods = { run: (_, ...all) => all }
    export function reduce(text, [style, bytes, sizeMax, patch]) {
      const action = JSON.parse(JSON.stringify(theirs.run({ state: JSON.parse(text) }, style, bytes, sizeMax)))
      const next = JSON.stringify(reduced(JSON.parse(text), action))
      if (patch !== null && JSON.stringify(patched(JSON.parse(text), JSON.parse(patch))) !== next) return `wrong patch ${patch}`
      return next
    }";

pub(crate) struct Comparison {
    drafts: ScriptContainer,
    oracle: ScriptContainer,
}

impl Comparison {
    /// Loads the scripts from the repository at `root`.
    pub(crate) fn new(root: &Path) -> Comparison {
        let read = |path| std::fs::read_to_string(root.join(path)).expect("the repository has this file");
        let [operations, patch] =
            ["packages/conflux/test/conformance/operations.mjs", "packages/conflux/browser/patch.js"].map(read);
        let files = [("oracle.js", ORACLE), ("operations.js", &operations), ("patch.js", &patch)];
        let hour = Duration::from_secs(3600);
        let options = Options { method_time: hour, load_time: hour, action_length_max: 1 << 24, ..Options::default() };
        let load = |entry| ScriptContainer::from_sources(entry, files, options.clone()).expect("the script loads");
        Comparison { drafts: load("operations.js"), oracle: load("oracle.js") }
    }

    /// Runs the calls of `program` on a leader, a follower and plain values, and panics if they differ. No
    /// collection grows beyond `size_max`. Returns the number of calls that had an action.
    pub(crate) fn run(&self, program: &[u8], size_max: usize) -> usize {
        let Comparison { drafts, oracle } = self;
        // Only the leader's earlier states are kept, so the follower changes its tree in place.
        let mut leader = drafts.initial();
        let mut follower = drafts.initial();
        let mut plain = oracle.initial();
        let mut earlier = Vec::new();
        let (operations, _) = program.as_chunks::<OPERATION_BYTES>();
        for (nth, call) in operations.split_inclusive(|operation| operation[0] >= END_MIN).enumerate() {
            let (call, style, snapshot) = match call {
                [call @ .., [END_MIN..=u8::MAX, style, snapshot, ..]] => (call, *style, *snapshot),
                _ => (call, 0, 0),
            };
            let before = leader.clone();
            let action = match decide(drafts, &mut leader, json!([style, call.as_flattened(), size_max])) {
                Decision::Action(action) => action,
                Decision::Failed(failure) => {
                    let expected = match style % 8 {
                        6 => "changed the state in place and returned another value",
                        7 => "thrown on purpose",
                        _ => panic!("call {nth} failed: {failure}"),
                    };
                    assert!(failure.message.contains(expected), "call {nth} failed: {failure}");
                    assert_same(&text(&leader), &text(&follower), nth, "the state after a failure");
                    continue;
                }
                other => panic!("call {nth} has no action: {other:?}"),
            };
            let patch = leader.patch_from(&before).map(|patch| String::from_utf8(patch).expect("a patch is text"));
            let decision = decide(oracle, &mut plain, json!([style, call.as_flattened(), size_max, patch]));
            assert!(matches!(decision, Decision::Action(_)), "call {nth} on plain values: {decision:?}");
            let expected: String = serde_json::from_str(&text(&plain)).expect("the oracle's state is a string");
            assert_same(&text(&leader), &expected, nth, "the leader's state");

            let Origin { session, number } = &origin();
            let reduction = Reduction { action: &action, index: Index(1), nth: 0, session, number: *number };
            drafts.reduce_batch(&mut follower, &batch(), &[reduction]).expect("the follower reduces the action");
            assert_same(&text(&follower), &expected, nth, "the follower's state");
            assert!(leader == follower, "call {nth}: states with the same JSON are equal");

            match snapshot % 8 {
                1 => leader = self.restored(&leader),
                2 => follower = self.restored(&follower),
                _ => {}
            }
            earlier.push((leader.clone(), follower.digest().expect("a state has a digest")));
        }
        for (nth, (state, digest)) in earlier.iter().enumerate() {
            assert_eq!(state.digest().ok(), Some(*digest), "the state after action {nth} changed later");
        }
        earlier.len()
    }

    fn restored(&self, state: &ScriptState) -> ScriptState {
        let mut snapshot = Vec::new();
        self.drafts.save(state, &mut snapshot).expect("the state is saved");
        self.drafts.restore(&mut snapshot.as_slice()).expect("the snapshot is restored")
    }
}

fn origin() -> Origin {
    Origin { session: SessionId { node: "n1".into(), incarnation: Incarnation(1), number: 1 }, number: CallNumber(1) }
}

fn batch() -> BatchContext {
    BatchContext { base: Index(0), stamps: Stamps { time_ms: 0, elapsed: Duration::ZERO }, seed: 0 }
}

fn decide(container: &ScriptContainer, state: &mut ScriptState, arguments: Value) -> Decision<Action, Reject> {
    let Value::Array(arguments) = arguments else { unreachable!("arguments are an array") };
    let call = Call { method: Method::new("run", arguments), origin: origin() };
    container.decide_batch(state, &batch(), vec![call]).decisions.remove(0)
}

/// Serializes the tree again, because `ScriptState::json` may return a cached text.
fn text(state: &ScriptState) -> String {
    let mut bytes = Vec::new();
    state.encode(&mut bytes).expect("a state is JSON");
    String::from_utf8(bytes).expect("JSON is text")
}

/// Panics with the text around the first difference.
fn assert_same(found: &str, expected: &str, call: usize, what: &str) {
    if found != expected {
        let at = found.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count().saturating_sub(60);
        let part = |text: &str| String::from_utf8_lossy(&text.as_bytes()[at..text.len().min(at + 240)]).into_owned();
        panic!("call {call}: {what} differs\n     found: {}\n  expected: {}", part(found), part(expected));
    }
}
