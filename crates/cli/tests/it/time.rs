//! Tests of scripts with timers.

use std::path::Path;

use crate::common::{Node, within};

#[test]
fn reminders_fire_on_time() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/alarms/app.js");
    let node = Node::start(script.to_str().expect("it is text"), &[]);
    for (method, text, when) in
        [("remind", "\"later\"", "3600000"), ("daily", "\"stand-up\"", "9"), ("remind", "\"tea\"", "50")]
    {
        node.ask(&["perform", method, text, when, "--timeout", "10s"]).ended_with(0);
    }
    for wrong in
        [["remind", "{}", "1"], ["remind", "\"tea\"", "null"], ["daily", "{}", "9"], ["daily", "\"tea\"", "99"]]
    {
        node.ask(&[&["perform"], &wrong[..]].concat()).ended_with(3);
    }
    let state = within(|| {
        let state = node.ask(&["state"]).answers()[0]["state"].clone();
        if state["given"] == serde_json::json!(["tea"]) { Ok(state) } else { Err(state) }
    });
    assert_eq!(state["waiting"].as_object().map(serde_json::Map::len), Some(2), "{state}");
    assert_eq!(state["waiting"]["stand-up"]["time"].as_u64().map(|time| time % 86_400_000), Some(9 * 3_600_000));
    for (text, ms) in [("d", "2600"), ("b", "1400"), ("later", "2000"), ("a", "0"), ("e", "3200")] {
        node.ask(&["perform", "remind", &format!("{text:?}"), ms]).ended_with(0);
    }
    within(|| {
        let state = node.ask(&["state"]).answers()[0]["state"].clone();
        let is_done = state["given"].as_array().is_some_and(|given| given.len() == 6);
        if is_done && state["queue"][0]["text"] == "stand-up" { Ok(()) } else { Err(state) }
    });
}

#[test]
fn a_lock_passes_on_when_its_lease_ends() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/lease/app.js");
    let node = Node::start(script.to_str().expect("it is text"), &[]);
    for (owner, ms) in [("\"ann\"", "3600000"), ("\"bob\"", "50"), ("\"cy\"", "3600000")] {
        node.ask(&["perform", "acquire", owner, ms, "--timeout", "10s"]).ended_with(0);
    }
    node.ask(&["perform", "release", "\"cy\""]).ended_with(3);
    node.ask(&["perform", "acquire", "{}", "50"]).ended_with(3);
    let released = node.ask(&["perform", "release", "\"ann\""]).ended_with(0);
    assert_eq!(released.answers()[0]["action"]["holder"]["owner"], "bob");
    within(|| {
        let state = node.ask(&["state"]).answers().remove(0);
        if state["index"] == 5 && state["state"]["holder"]["owner"] == "cy" { Ok(()) } else { Err(state) }
    });
}
