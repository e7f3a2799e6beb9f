//! Tests of a container whose values live in another runtime, as a script's do. It defines its own encoding, and
//! several nodes share it.

use std::io::{Read, Write};
use std::sync::Arc;

use crate::common::{Board, Counter, Method, State, call, commit, opened, quiet_planned_panics, restored, session};
use conflux_core::container::{holds, sampled};
use conflux_core::hints;
use conflux_core::payload::{decode_foreign, digest_foreign, encode_foreign};
use conflux_core::*;
use serde_json::{Value, json};

/// A value that does not use serde. 13 is invalid.
#[derive(Clone, Debug, PartialEq)]
struct Handle(u64);

impl Payload for Handle {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        assert!(self.0 != 13, "planned: no 13");
        bytes.extend(self.0.to_le_bytes());
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Handle, PayloadError> {
        let number = u64::from_le_bytes(bytes.try_into().map_err(PayloadError::new)?);
        assert!(number != 13, "planned: no 13");
        Ok(Handle(number))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        Ok(self.0.into())
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        assert!(self.0 != 13, "planned: no 13");
        Ok(Digest::of_bytes(&self.0.to_le_bytes()))
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Handle, CallError> {
        Err(CallError::unknown_method(name, Handle::variants()))
    }
}

/// Overrides the provided methods. Its state is a sum, which should be even.
#[derive(Debug)]
struct Engine;

impl Container for Engine {
    type State = Handle;
    type Method = u64;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> Handle {
        Handle(100)
    }

    fn decide(&self, _: &Handle, method: u64, _: &Context<'_>) -> Result<Option<u64>, Reject> {
        if method == 1 { Err("not one".into()) } else { Ok(Some(method)) }
    }

    fn reduce(&self, state: &mut Handle, action: &u64, _: &Context<'_>) {
        state.0 += action;
    }

    fn version(&self) -> u32 {
        4
    }

    fn code(&self) -> Digest {
        Digest(5)
    }

    fn may_take_long(&self) -> bool {
        true
    }

    fn methods(&self) -> Vec<String> {
        vec!["add".into(), "take".into()]
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<u64, CallError> {
        assert_eq!(name, "add");
        Ok(arguments.len() as u64)
    }

    fn sample(&self, random: &mut Random) -> Result<Option<u64>, String> {
        match random.below(3) {
            0 => Ok(None),
            1 => Ok(Some(42)),
            _ => panic!("planned: no idea"),
        }
    }

    fn invariant(&self, state: &Handle) -> Result<(), String> {
        assert!(state.0 < 1000, "planned: too much");
        if state.0.is_multiple_of(2) { Ok(()) } else { Err(format!("{} is odd", state.0)) }
    }

    fn save(&self, state: &Handle, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        output.write_all(b"saved:").map_err(PayloadError::new)?;
        state.write(output)
    }

    /// Reads only the bytes that it needs.
    fn restore(&self, input: &mut dyn Read) -> Result<Handle, PayloadError> {
        let mut bytes = [0; 14];
        input.read_exact(&mut bytes).map_err(PayloadError::new)?;
        Handle::decode(&bytes[6..])
    }
}

/// Returns a store of the container after one call.
fn added<C: Container<Method = u64>>(container: C, number: u64) -> Store<C> {
    let mut store = opened(container);
    commit(&mut store, vec![call(1, 1, None, number)]);
    store
}

#[test]
fn custom_payloads_get_working_default_methods() {
    let mut output = Vec::new();
    assert_eq!(Handle(7).write(&mut output), Handle(7).digest());
    assert_eq!(output, 7u64.to_le_bytes());
    assert_eq!(Handle::read(&mut &*output), Ok(Handle(7)));
    assert!(Handle::read(&mut &output[1..]).is_err(), "it is cut");
    Handle(7).write(&mut &mut [0; 7][..]).expect_err("there is no room for it");
    let error = Handle::from_call("add", vec![]).expect_err("it is no enum").to_string();
    assert_eq!(error, "there is no call named \"add\"; the container has none");
    Handle::sample(&mut Random::new(1)).expect_err("it does not say how");
}

#[test]
fn panics_in_custom_payloads_become_errors() {
    quiet_planned_panics();
    let mut bytes = Vec::new();
    encode_foreign(&Handle(7), &mut bytes).expect("it is written");
    assert_eq!(decode_foreign(&bytes), Ok(Handle(7)));
    assert_eq!(digest_foreign(&Handle(7)), Handle(7).digest());
    let errors = [
        encode_foreign(&Handle(13), &mut Vec::new()).err(),
        decode_foreign::<Handle>(&13u64.to_le_bytes()).err(),
        digest_foreign(&Handle(13)).err(),
    ];
    for error in errors {
        let error = error.expect("there is none of 13").to_string();
        assert!(error.ends_with("panicked: planned: no 13"), "{error}");
    }
}

#[test]
fn an_arc_forwards_to_its_container() {
    quiet_planned_panics();
    let store = added(Arc::new(Engine), 6);
    assert_eq!((&**store.state(), store.index()), (&Handle(106), Index(1)));
    let refused = added(Arc::new(Engine), 1).sessions().find(&session("a", 1), CallNumber::FIRST);
    assert!(matches!(refused, Found::Decided(Outcome::Rejected { rejection, .. }) if *rejection == "not one".into()));

    // Each can restore the other's snapshot, because version, code and encoding are the same.
    let saved = store.save().expect("it is written");
    assert_eq!(saved, added(Engine, 6).save().expect("it is written"));
    let origins = Origins::of_snapshot(&saved).expect("it says so itself");
    assert_eq!(origins, Origins { version: 4, code: Digest(5), index: Index(1) });
    assert_eq!(restored(&store).state(), store.state());

    let shared = store.container();
    let origin = Origin { session: session("a", 1), number: CallNumber::FIRST };
    let context = Context::new(Index(1), Stamps::default(), &origin, 0);
    let mut state = shared.initial();
    assert_eq!(shared.decide(&state, 1, &context), Err("not one".into()));
    assert_eq!(shared.decide(&state, 6, &context), Ok(Some(6)));
    shared.reduce(&mut state, &6, &context);
    assert_eq!(state, Handle(106));

    assert!(hints::may_take_long(&**shared) && !hints::may_take_long(&Arc::new(Board)));
    assert_eq!(shared.methods(), ["add", "take"]);
    assert_eq!(shared.method("add", vec![json!(1), json!(2)]), Ok(2));
    let mut random = Random::new(7);
    let calls: Vec<_> = (0..100).map(|_| sampled(&**shared, &mut random)).collect();
    for expected in [Ok(None), Ok(Some(42)), Err("sample panicked: planned: no idea".into())] {
        assert!(calls.contains(&expected), "{expected:?}");
    }
    assert_eq!(holds(&**shared, &Handle(8)), Ok(()));
    assert_eq!(holds(&**shared, &Handle(7)), Err("7 is odd".into()));
    assert_eq!(holds(&**shared, &Handle(1000)), Err("the invariant panicked: planned: too much".into()));
}

#[test]
fn a_minimal_container_gets_the_defaults() {
    assert_eq!((Board.version(), Board.code(), hints::may_take_long(&Board)), (1, Digest::default(), false));
    assert_eq!(Board.invariant(&State::default()), Ok(()));
    assert!(Counter.methods().is_empty());
    assert_eq!(Board.methods(), ["Claim", "Release", "Panic", "PanicInReducer"]);
    assert_eq!(Board.method("Claim", vec![json!(3)]), Ok(Method::Claim(3)));
    assert_eq!(Payload::to_json(&Method::Claim(3)), Ok(json!({"Claim": 3})));
}

#[test]
fn unread_state_bytes_in_a_snapshot_are_damage() {
    let saved = added(Engine, 6).save().expect("it is written");
    let (before, digest) = saved.split_at(saved.len() - 16);
    let longer = [before, &[0], digest].concat();
    let error = Store::restore(Arc::new(Engine), &longer).err().expect("a byte is left").to_string();
    assert!(error.contains("bytes that follow the state of a snapshot: 1"), "{error}");
}
