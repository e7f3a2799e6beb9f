//! Tests that a read is current or fails, unless it asks for the node's own copy.

use serde_json::json;

use crate::common::{Node, TestDir, conflux, free, within};

const COUNTERS: &str = "
export const rooms = true, initialState = { count: 0 }
export const mutations = { raise({ state }) { state.count += 1 } }
export const views = { count: ({ state }) => state.count }";

#[test]
fn a_node_without_a_leader_shows_its_copy_only_on_request() {
    let place = TestDir::new("reads-current");
    let app = place.write("app.js", COUNTERS);
    let [a, b] = free();
    let peers = format!("a={a},b={b}");
    let start =
        |id| Node::run(&app, &["--id", id, "--peers", &peers, "--data", &place.path(id), "--deadline", "500ms"]);
    let [node, other] = ["a", "b"].map(start);
    node.ask(&["perform", "raise", "--room", "r1", "--timeout", "60s"]).ended_with(0);
    let reads = [
        (&["state"][..], r#"{"r1":{"count":1}}"#),
        (&["state", "--room", "r1"], r#"{"count":1}"#),
        (&["rooms"], "r1"),
        (&["log"], "raise"),
        (&["methods"], "raise"),
        (&["upgrade", "--list"], "the beginning"),
    ];
    for (command, shown) in reads {
        let read = within(|| {
            let read = node.ask(command);
            if read.status == 0 { Ok(read) } else { Err(read.stderr) }
        });
        read.prints(&[shown]);
    }

    drop(other);
    for (command, shown) in reads {
        assert_eq!(node.ask(command).ended_with(1).says(&["no leader answered", "--local"]).stdout, "");
        node.ask(&[command, &["--local"]].concat()).ended_with(0).prints(&[shown]);
    }
}

#[test]
fn the_prompt_shows_an_isolated_copy_only_on_request() {
    let place = TestDir::new("reads-prompt");
    let app = place.write("app.js", COUNTERS);
    let input = ":room r1\n:partition c\n@c :state\n@c :log\n@c :rooms\n@c :view anna count\n@c :state --local\n";
    let answers = conflux(&["dev", &app, "--deadline", "500ms"], input).answers();
    for answer in &answers[2..6] {
        assert!(answer.to_string().contains("node c may be outdated"), "{answer}");
    }
    assert_eq!(answers[6], json!({"state": {"count": 0}, "index": 0}));
}
