//! Tests of shapes, which detect programs with different types.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::quiet_planned_panics;
use conflux_core::*;
use serde::{Deserialize, Deserializer, Serialize};

/// Describes the differences between the shapes of two types.
fn between<A: Payload, B: Payload>() -> String {
    let a = A::shape();
    let b = B::shape();
    assert_eq!(a.mark() == b.mark(), a == b);
    assert_eq!(a == b, a.differences("a", &b, "b").is_empty(), "{a:?}\n{b:?}");
    assert_eq!(Shape::decode(&a.encode()).as_ref(), Ok(&a));
    a.differences("a", &b, "b")
}

mod old {
    use super::*;

    #[derive(Serialize, Deserialize)]
    pub(crate) enum Act {
        Add,
        Move { to: u32 },
        Nested(Box<Act>),
        Both(chrono_like::Day, Item),
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Item {
        pub(crate) name: String,
        pub(crate) inside: Vec<Item>,
        pub(crate) by_name: BTreeMap<String, Option<Item>>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    pub(crate) enum Tagged {
        Add { sum: u64 },
        Clear,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Flat {
        pub(crate) own: u8,
        #[serde(flatten)]
        pub(crate) item: BTreeMap<String, u8>,
    }
}

mod new {
    use super::*;

    #[derive(Serialize, Deserialize)]
    pub(crate) enum Act {
        Add,
        Move { to: u32 },
        Nested(Box<Act>),
        Both(chrono_like::Day, Thing),
        Clear,
    }

    /// A different name alone is not a difference.
    #[derive(Serialize, Deserialize)]
    pub(crate) struct Thing {
        pub(crate) name: String,
        pub(crate) inside: Vec<Thing>,
        pub(crate) by_name: BTreeMap<String, Option<Thing>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(crate) note: Option<String>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    pub(crate) enum Tagged {
        Add {
            sum: u64,
            #[serde(default)]
            twice: bool,
        },
        Clear,
        Undo,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Flat {
        pub(crate) own: u16,
        pub(crate) more: u8,
        #[serde(flatten)]
        pub(crate) item: BTreeMap<String, u8>,
    }
}

/// A type that accepts only some strings.
mod chrono_like {
    use super::*;

    #[derive(Serialize)]
    pub(crate) struct Day(String);

    impl<'de> Deserialize<'de> for Day {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Day, D::Error> {
            let text = String::deserialize(deserializer)?;
            let is_day = text.len() == 10 && text.as_bytes()[4] == b'-';
            if is_day { Ok(Day(text)) } else { Err(serde::de::Error::custom("no day")) }
        }
    }
}

#[test]
fn shape_differences_are_named() {
    assert_eq!(between::<old::Act, old::Act>(), "");
    assert_eq!(between::<old::Item, BTreeSet<u8>>(), "the value is struct in a and list in b");
    let message = between::<old::Act, new::Act>();
    assert!(message.contains("b has the value variant `Clear`, which a lacks"), "{message}");
    assert!(message.contains("b has the value field `Both.1.note`, which a lacks"), "{message}");
    let message = between::<old::Tagged, new::Tagged>();
    assert!(message.contains("Undo") && message.contains("Add with 2 fields"), "{message}");
    let message = between::<old::Flat, new::Flat>();
    assert!(message.contains("b has the value field `more`, which a lacks"), "{message}");
}

/// The same encoding, from a program that orders everything differently and names and shares its types differently.
#[test]
fn shapes_ignore_order_and_type_names() {
    #[derive(Serialize, Deserialize)]
    struct State {
        billing: Place,
        shipping: Place,
        comments: Vec<Comment>,
        by_day: BTreeMap<u32, Kind>,
        #[serde(deserialize_with = "pairs")]
        pairs: Vec<u8>,
        bytes: Vec<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct Place {
        street: String,
        number: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Comment {
        text: String,
        replies: Vec<Comment>,
    }
    #[derive(Serialize, Deserialize)]
    enum Kind {
        Empty,
        Full { by: Place, of: u8 },
        All(Vec<Kind>, u8),
    }

    #[derive(Serialize, Deserialize)]
    struct Everything {
        bytes: Vec<u8>,
        #[serde(deserialize_with = "pairs")]
        pairs: Vec<u8>,
        by_day: BTreeMap<u32, Sort>,
        comments: Vec<Outer>,
        shipping: Shipping,
        billing: Billing,
    }
    #[derive(Serialize, Deserialize)]
    struct Shipping {
        number: u32,
        street: String,
    }
    #[derive(Serialize, Deserialize)]
    struct Billing {
        street: String,
        number: u32,
    }
    /// The cycle is twice as long.
    #[derive(Serialize, Deserialize)]
    struct Outer {
        replies: Vec<Inner>,
        text: String,
    }
    #[derive(Serialize, Deserialize)]
    struct Inner {
        text: String,
        replies: Vec<Outer>,
    }
    #[derive(Serialize, Deserialize)]
    enum Sort {
        All(Vec<Sort>, u8),
        Full { of: u8, by: Billing },
        Empty,
    }
    assert_eq!(between::<State, Everything>(), "");
    assert_eq!(between::<Comment, Inner>(), "");
    // Order matters in a tuple.
    assert_ne!(between::<(u8, String), (String, u8)>(), "");
}

/// Reads a list of numbers as a list of pairs, and skips what it cannot read.
fn pairs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    struct Pairs;
    impl<'de> serde::de::Visitor<'de> for Pairs {
        type Value = Vec<u8>;
        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("pairs")
        }
        fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<u8>, A::Error> {
            let mut all = Vec::new();
            loop {
                match seq.next_element() {
                    Ok(Some((one, ()))) => all.push(one),
                    Ok(None) => return Ok(all),
                    Err(_) => {}
                }
            }
        }
    }
    deserializer.deserialize_seq(Pairs)
}

/// A struct's later missing fields must not be attributed to an earlier field.
#[test]
fn fields_after_a_map_belong_to_the_struct() {
    #[derive(Serialize, Deserialize)]
    struct Behind {
        map: BTreeMap<String, u8>,
        list: Vec<old::Flat>,
        number: u64,
    }
    #[derive(Serialize, Deserialize)]
    struct Less {
        map: BTreeMap<String, u8>,
        list: Vec<old::Flat>,
    }
    assert_eq!(between::<Behind, Less>(), "a has the value field `number`, which b lacks");
}

/// Types that are impossible or awkward to probe.
#[test]
fn probing_any_type_terminates() {
    quiet_planned_panics();

    #[derive(Serialize)]
    struct Panics;
    impl<'de> Deserialize<'de> for Panics {
        fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Panics, D::Error> {
            panic!("planned: it is not read")
        }
    }

    #[derive(Serialize, Deserialize)]
    struct Lossy(#[serde(deserialize_with = "pairs")] Vec<u8>);

    #[derive(Serialize, Deserialize)]
    enum Expression {
        Sum(Box<Expression>, Box<Expression>),
        Number(f64),
    }

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        One { first: u8 },
        Two { second: Box<Untagged> },
    }

    assert_eq!(Panics::shape().mark(), 0, "nothing is known of it");
    for mark in [Lossy::shape(), Expression::shape(), Untagged::shape(), serde_json::Value::shape()].map(|it| it.mark())
    {
        assert_ne!(mark, 0);
    }
    assert_ne!(between::<Expression, (Expression, u8)>(), "");
}

/// Nodes of different releases compare these marks, so they must not change.
#[test]
fn marks_are_the_same_in_every_release() {
    let marks = [
        <old::Act as Payload>::shape(),
        old::Item::shape(),
        old::Tagged::shape(),
        old::Flat::shape(),
        <(u64, Option<String>, Result<(), char>)>::shape(),
    ];
    assert_eq!(marks.map(|shape| shape.mark()), [3978330857, 1751426685, 532630407, 1291052186, 974914978]);
}

#[test]
fn hostile_bytes_fail_to_decode() {
    let bytes = old::Act::shape().encode();
    for length in 0..bytes.len() {
        Shape::decode(&bytes[..length]).expect_err("it is cut");
    }
    Shape::decode(&[0xff; 64]).expect_err("there is no room for so many types");
    Shape::decode(&[0]).expect_err("it has no type");
}
