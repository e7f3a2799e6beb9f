//! The keys that `serde_json` reserves are ordinary keys. `cargo xtask full` also runs these tests with the features
//! that give them a meaning.

use conflux_core::plain_json::{self, from_slice, from_str, from_value};
use conflux_core::{Payload, PayloadError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const KEYS: [&str; 2] = ["$serde_json::private::RawValue", "$serde_json::private::Number"];

/// Each key as the only, first and last key, with values that look like what `serde_json` expects below it.
fn values() -> impl Iterator<Item = Value> {
    let below = || [json!("42"), json!("[1]"), json!("no JSON"), json!(1.5), json!({ KEYS[0]: { KEYS[1]: "7" } })];
    KEYS.into_iter().flat_map(move |key| {
        below().into_iter().flat_map(move |it| {
            [json!({ key: it }), json!([key, 0.1, { key: it, "a": -2 }]), json!({ "a": 1e300, key: it })]
        })
    })
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Method {
    One(Value),
    Two(u8, Option<Value>),
    Named { it: Vec<Value> },
    Tagged(Tagged),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Note {
        #[serde(deserialize_with = "plain_json::deserialize")]
        it: Value,
    },
}

#[test]
fn json_keeps_reserved_keys() {
    for value in values() {
        let text = value.to_string();
        assert_eq!(from_str::<Value>(&text).unwrap(), value);
        assert_eq!(from_slice::<Value>(text.replace('$', r"\u0024").as_bytes()).unwrap(), value);
        assert_eq!(from_value::<Value>(value.clone()).unwrap(), value);
        assert_eq!(Value::Null.with_json(value.clone()), Ok(value));
    }
}

#[test]
fn states_and_actions_keep_reserved_keys() -> Result<(), PayloadError> {
    for value in values() {
        let method = Method::Two(1, Some(value));
        let mut bytes = Vec::new();
        method.encode(&mut bytes)?;
        assert_eq!(Method::decode(&bytes)?, method);
        assert_eq!(Method::read(&mut &*bytes)?, method);
    }
    Ok(())
}

#[test]
fn arguments_keep_reserved_keys() {
    for value in values() {
        assert_eq!(Method::from_call("One", vec![value.clone()]), Ok(Method::One(value.clone())));
        assert_eq!(Method::from_call("Two", vec![1.into(), value.clone()]), Ok(Method::Two(1, Some(value.clone()))));
        assert_eq!(Method::from_call("Named", vec![json!([value])]), Ok(Method::Named { it: vec![value] }));
    }
}

#[test]
fn a_tagged_type_with_the_attribute_is_never_misread() {
    for key in KEYS {
        let note = Tagged::Note { it: json!({ key: "42" }) };
        let mut bytes = Vec::new();
        note.encode(&mut bytes).unwrap();
        assert_eq!(Tagged::decode(&bytes).as_ref(), Ok(&note));
        let has_meaning = serde_json::from_value::<Value>(json!({ key: "42" })).unwrap() == 42;
        match Method::from_call("Tagged", vec![note.to_json().unwrap()]) {
            Ok(method) => assert_eq!(method, Method::Tagged(note)),
            Err(error) => assert!(has_meaning && error.to_string().contains("use a plain struct or enum"), "{error}"),
        }
    }
}
