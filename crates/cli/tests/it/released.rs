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

pub(crate) fn unpacked(name: &str, archive: &str) -> TestDir {
    let place = TestDir::new(name);
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C", &place.path("")]).status();
    assert!(unpacked.expect("there is a tar").success());
    TestDir(place.0.join("cluster"))
}

pub(crate) fn recover(script: &str, place: &TestDir, id: &str, flags: &[&str]) -> Ran {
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
    let data = directories("released-three");
    let script = released("shop.js");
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
    let data = unpacked("released-immer", &released("immer-cluster.tar.gz"));
    let script = released("immer.js");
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
        let data = unpacked("released-raffle", &released("-cluster.tar.gz"));
        let script = released("-2.js");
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
        let place = TestDir::new("released-raffle-backup");
        let script = released("-2.js");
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
