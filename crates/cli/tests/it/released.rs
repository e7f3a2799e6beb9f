//! Tests that this version opens the directories, backup and incident of a released one. See `released/README.md`.

use std::fs;
use std::process::Command;

use crate::common::{Node, Ran, TestDir, conflux, free};
use serde_json::{Value, json};

fn released(file: &str) -> String {
    format!("{}/tests/released/d724e57/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// The state that every node held, with its index.
fn shop() -> Value {
    let text = fs::read_to_string(released("shop.state.json")).expect("it is there");
    serde_json::from_str(&text).expect("it is JSON")
}

/// The script as Windows saves it.
fn windows() -> String {
    fs::read_to_string(released("shop.js")).expect("it is there").replace('\n', "\r\n")
}

/// The data directories of the nodes a, b and c, copied to a new place.
fn directories(name: &str) -> TestDir {
    unpacked(name, &released("shop-cluster.tar.gz"))
}

fn unpacked(name: &str, archive: &str) -> TestDir {
    let place = TestDir::new(name);
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C", &place.path("")]).status();
    assert!(unpacked.expect("there is a tar").success());
    TestDir(place.0.join("cluster"))
}

fn recover(script: &str, place: &TestDir, id: &str, flags: &[&str]) -> Ran {
    conflux(&[&["recover", script, "--id", id, "--data", &place.path(id)], flags].concat(), "")
}

/// The node holds the shop, knows the calls of that time by their ids, and sells.
#[track_caller]
fn assert_serves(node: &Node) {
    // It is answered once the node has caught up.
    node.ask(&["perform", "nothing", "--timeout", "60s"]).ended_with(0);
    assert_eq!(node.ask(&["state"]).ended_with(0).answers(), [shop()]);
    let known = json!({"index": 555, "action": {"type": "SUPPLY", "item": "a \"quoted\" one", "n": 3}});
    assert_eq!(node.ask(&["outcome", "id-590"]).ended_with(0).answers(), [known]);
}

#[test]
fn recovered_directory_serves_on_three_nodes() {
    let (data, script) = (directories("released-three"), released("shop.js"));
    // It is a copy, and a dry run takes nothing over.
    recover(&script, &data, "a", &["--yes"]).ended_with(2).says(&["pass --moved"]);
    recover(&script, &data, "a", &["--moved", "--dry-run"]).ended_with(0);
    recover(&script, &data, "a", &["--yes"]).ended_with(2);
    recover(&script, &data, "a", &["--moved", "--yes"]).ended_with(0).prints(&["done: "]);
    let [a, b, c] = free();
    let peers = format!("a={a},b={b},c={c}");
    // The others join with empty directories.
    let nodes = [("a", "a"), ("b", "new-b"), ("c", "new-c")]
        .map(|(id, directory)| Node::run(&script, &["--id", id, "--data", &data.path(directory), "--peers", &peers]));
    nodes.iter().for_each(assert_serves);
    let sold = nodes[2].ask(&["perform", "order", "\"tea\"", "118"]).ended_with(0).answers().remove(0);
    assert_eq!((&sold["index"], &sold["action"]["n"]), (&json!(567), &json!(118)));
    nodes[0].ask(&["perform", "order", "\"tea\"", "1"]).ended_with(3);
}

#[test]
fn each_directory_recovers_alone() {
    let data = directories("released-alone");
    // a has a snapshot and the log behind it, the others the whole log. One is recovered by the script as Windows saves it.
    let scripts = [data.write("shop.js", windows()), released("shop.js"), released("shop.js")];
    for (id, script) in ["a", "b", "c"].into_iter().zip(scripts) {
        recover(&script, &data, id, &["--moved", "--yes"]).ended_with(0);
        let flags = ["--id", id, "--data", &data.path(id), "--cluster-size", "1", "--listen", "127.0.0.1:0"];
        assert_serves(&Node::run(&released("shop.js"), &flags));
    }
}

#[test]
fn backup_restores() {
    let place = TestDir::new("released-backup");
    let windows = place.write("shop.js", format!("\u{feff}{}", windows()));
    // The name of the file does not count either.
    let renamed = place.write("my shop.js", fs::read(released("shop.js")).expect("it is there"));
    for (script, id) in [(released("shop.js"), "a"), (windows, "b")] {
        let data = place.path(id);
        conflux(&["restore", &released("shop.backup"), &script, "--id", "a", "--data", &data], "").ended_with(0);
        assert_serves(&Node::start(&renamed, &["--data", &data]));
    }
}

#[test]
fn incident_replays_to_its_digest() {
    let windows = TestDir::new("released-incident").write("shop.js", windows());
    for script in [released("shop.js"), windows] {
        let ran = conflux(&["replay", &released("shop.incident"), &script, "--state"], "");
        assert_eq!(ran.ended_with(0).answers(), [shop()]);
    }
}

/// The node would have nothing to run, as the history of that time has no script in it.
#[test]
fn a_different_script_is_refused_with_advice() {
    let data = directories("released-other");
    let text = fs::read_to_string(released("shop.js")).expect("it is there");
    let other = data.write("shop.js", format!("{text}\nexport const other = true\n"));
    let node = ["node", &other, "--id", "a", "--data", &data.path("a"), "--moved", "--cluster-size", "1"];
    let expected = ["is not the code that wrote the data", "conflux upgrade ", "--changed --dry-run"];
    conflux(&[&node[..], &["--listen", "127.0.0.1:0", "--check"]].concat(), "").refused_with(&expected);
}

#[test]
fn a_history_keeps_its_rules_for_immer_until_it_is_upgraded() {
    let released = |file: &str| format!("{}/tests/released/b5819b3/{file}", env!("CARGO_MANIFEST_DIR"));
    let (data, script) = (unpacked("released-immer", &released("immer-cluster.tar.gz")), released("immer.js"));
    let node = Node::start(&script, &["--data", &data.path("a")]);
    node.ask(&["perform", "probe", "--timeout", "60s"]).ended_with(0);
    let text = fs::read_to_string(&script).expect("it exists");
    node.ask(&["upgrade", &data.write("immer.js", format!("{text}export const edited = true\n"))]).ended_with(0);
    node.ask(&["perform", "probe"]).ended_with(0);
    let state = node.ask(&["state"]).ended_with(0).answers().remove(0);
    assert_eq!(state["state"]["seen"], json!(["draft", "draft", "draft", "plain"]));
}

/// The raffle of b5819b3: its log has an upgrade, its reducer draws random numbers, and a `wake` is pending.
mod raffle {
    use super::*;

    fn released(file: &str) -> String {
        format!("{}/tests/released/b5819b3/raffle{file}", env!("CARGO_MANIFEST_DIR"))
    }

    fn raffle() -> Value {
        serde_json::from_str(&fs::read_to_string(released(".state.json")).expect("it exists")).expect("it is JSON")
    }

    #[track_caller]
    fn assert_serves(node: &Node) {
        node.ask(&["perform", "buy", "\"\"", "--timeout", "60s"]).ended_with(3);
        assert_eq!(node.ask(&["state"]).ended_with(0).answers(), [raffle()]);
        assert_eq!(node.ask(&["outcome", "id-120"]).ended_with(0).answers()[0]["index"], 121);
        assert_eq!(node.ask(&["perform", "buy", "\"Ada\""]).ended_with(0).answers()[0]["index"], 123);
    }

    #[test]
    fn each_directory_recovers_alone() {
        let (data, script) = (unpacked("released-raffle", &released("-cluster.tar.gz")), released("-2.js"));
        for id in ["a", "b", "c"] {
            recover(&script, &data, id, &["--yes"]).ended_with(0);
            let flags = ["--id", id, "--data", &data.path(id), "--cluster-size", "1", "--listen", "127.0.0.1:0"];
            assert_serves(&Node::run(&script, &flags));
        }
    }

    #[test]
    fn directories_continue_as_a_cluster() {
        let data = unpacked("released-raffle-three", &released("-cluster.tar.gz"));
        let [a, b, c] = free();
        let peers = format!("a={a},b={b},c={c}");
        // The history holds its script, so a node that is given the first one runs the second.
        let nodes = [("a", "-2.js"), ("b", "-2.js"), ("c", "-1.js")].map(|(id, script)| {
            Node::run(&released(script), &["--id", id, "--data", &data.path(id), "--peers", &peers])
        });
        assert_serves(&nodes[2]);
    }

    #[test]
    fn backup_restores() {
        let (place, script) = (TestDir::new("released-raffle-backup"), released("-2.js"));
        let data = place.path("a");
        conflux(&["restore", &released(".backup"), &script, "--id", "a", "--data", &data], "").ended_with(0);
        assert_serves(&Node::start(&script, &["--data", &data]));
    }

    #[test]
    fn incident_replays_to_its_digest() {
        let ran = conflux(&["replay", &released(".incident"), &released("-2.js"), "--state"], "");
        assert_eq!(ran.ended_with(0).answers(), [raffle()]);
    }
}

/// The banks of fa43cd89: rooms with open webhooks, timers and present users, and a history with an audit and an upgrade.
mod bank {
    use serde_json::Map;

    use super::*;
    use crate::common::within;
    use crate::rooms::{Receiver, SECRET};

    const HISTORY: [&str; 3] = ["--history", "500MB", "--audit"];

    fn released(file: &str) -> String {
        format!("{}/tests/released/fa43cd89/bank{file}", env!("CARGO_MANIFEST_DIR"))
    }

    /// The last index and state, and the answers that the release gave.
    fn expected() -> Value {
        serde_json::from_str(&fs::read_to_string(released(".expected.json")).expect("it exists")).expect("it is JSON")
    }

    fn last_state() -> Value {
        let expected = expected();
        json!({"index": expected["index"], "state": expected["state"]})
    }

    fn directories(name: &str) -> TestDir {
        let place = unpacked(name, &released("-cluster.tar.gz"));
        // This archive has no folder `cluster`.
        TestDir(place.0.parent().expect("it is in the test's directory").to_owned())
    }

    /// Compares the fields that the release had. Later releases may add some, and `history` depends on the node.
    #[track_caller]
    fn assert_includes(got: &Value, wanted: &Value, context: &str) {
        for (name, value) in wanted.as_object().expect("an answer is an object") {
            assert!(name == "history" || got[name] == *value, "{context}: {name} is {}, not {value}", got[name]);
        }
    }

    #[test]
    fn each_moved_directory_answers_from_its_history() {
        let (data, expected) = (directories("released-bank-moved"), expected());
        for id in ["a", "b", "c"] {
            // The peers are down, so the node has only its own data.
            let [a, b, c] = free();
            let flags = ["--id", id, "--data", &data.path(id), "--moved", "--peers", &format!("a={a},b={b},c={c}")];
            let node = Node::run(&released("-2.js"), &[&flags[..], &HISTORY].concat());
            let state = within(|| match node.ask(&["state"]).answers().pop().unwrap_or_default() {
                state if state["index"] == expected["index"] => Ok(state),
                state => Err(state),
            });
            assert_eq!(state, last_state(), "{id}");
            for answer in expected["answers"].as_array().expect("it is a list") {
                let arguments = answer["args"].as_array().expect("it is a list").iter();
                let arguments: Vec<&str> = arguments.map(|word| word.as_str().expect("it is text")).collect();
                let (got, context) = (node.ask(&arguments).ended_with(0).answers(), format!("{id}: {arguments:?}"));
                let wanted = answer["lines"].as_array().expect("it is a list");
                assert_eq!(got.len(), wanted.len(), "{context}");
                got.iter().zip(wanted).for_each(|(got, wanted)| assert_includes(got, wanted, &context));
            }
        }
    }

    /// Starts the node that `recover` or `restore` has prepared, and checks that it continues the open work.
    fn assert_continues(place: &TestDir, prepared: &Ran) {
        let generation = prepared.stdout.split_once("--release-effects ").expect("it names the flag").1;
        let generation = generation.split(|c: char| !c.is_ascii_digit()).next().expect("a split has a part");
        let (expected, receiver) = (expected(), Receiver::of("pay"));
        let (data, secret) = (place.path("a"), place.write("webhook.secret", SECRET));
        let flags = ["--data", &data, "--effect", &receiver.effect, "--effect-secret-file", &secret];
        let node =
            Node::start(&released("-2.js"), &[&flags[..], &HISTORY, &["--release-effects", generation]].concat());

        let once = ["perform", "note", "\"once\"", "--room", "beta", "--request-id", "order-17", "--timeout", "60s"];
        let repeated = node.ask(&[&once[..], &["--as", "anna", "--claims", r#"{"role":"admin"}"#]].concat());
        assert_includes(&repeated.ended_with(0).answers()[0], &expected["once"], "a repeated call");
        let first = node.ask(&["state", "--index", &expected["index"].to_string()]).ended_with(0);
        assert_includes(&first.answers()[0], &last_state(), "the first state");

        let mut keys = Map::new();
        while keys.len() < 2 {
            let (head, body) = receiver.answer();
            let key = head.lines().find_map(|line| line.strip_prefix("webhook-id: ")).expect("it has a key");
            keys.insert(body["id"].as_str().expect("it has an id").to_owned(), key.into());
        }
        assert_eq!(Value::Object(keys), expected["openEffectKeys"]);

        // The effects end, and the users leave. Balances and timers stay.
        let mut wanted = expected["state"].clone();
        for room in wanted.as_object_mut().expect("it has rooms").values_mut() {
            let open = room["outbox"].as_object().expect("it is an object").len();
            room["results"].as_array_mut().expect("it is a list").extend(vec![json!({"result": 7}); open]);
            (room["outbox"], room["here"]) = (json!({}), json!([]));
        }
        within(|| match node.ask(&["state"]).ended_with(0).answers().remove(0) {
            answer if answer["state"] == wanted => Ok(()),
            answer => Err(answer),
        });
        node.ask(&["perform", "note", "\"new\"", "--room", "alpha"]).ended_with(0);
    }

    #[test]
    fn recovered_directory_continues_its_open_work() {
        let data = directories("released-bank-recovered");
        assert_continues(&data, &recover(&released("-2.js"), &data, "a", &["--moved", "--yes"]).ended_with(0));
    }

    #[test]
    fn restored_backup_continues_its_open_work() {
        let place = TestDir::new("released-bank-backup");
        let restored = conflux(&["restore", &released(".backup"), "--id", "a", "--data", &place.path("a")], "");
        assert_continues(&place, &restored.ended_with(0));
    }

    #[test]
    fn incident_replays_to_its_state() {
        let ran = conflux(&["replay", &released(".incident"), "--state"], "");
        assert_eq!(ran.ended_with(0).answers(), [last_state()]);
    }
}
