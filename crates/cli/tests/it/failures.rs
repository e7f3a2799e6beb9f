//! Tests of `conflux failures`, and of the lines of reports in a node's log.

use crate::common::{Node, TestDir, within};

const APP: &str = "export const rooms = true
export const initialState = {}
function total(text) {
  throw new Error(text)
}
export const mutations = {
  buy(context, text) {
    total(text)
  },
}
export const views = { all: ({ state }) => state }
";

const FORGERY: &str = r#""no price\nforged\u001b[2J""#;

#[test]
fn an_id_finds_the_report_or_else_the_logged_call() {
    let place = TestDir::new("failures");
    let (node, mut log) = Node::start_with_log(&place.write("app.js", APP), "127.0.0.1:0", &[]);
    node.ask(&["perform", "buy", FORGERY, "--room", "shop", "--as", "anna"]).ended_with(1);
    let line = log.line_with("failure, id=");
    for part in [r#"function="buy""#, r#"room="shop""#, r#"caller="anna""#, "forged", "app.js:4"] {
        assert!(line.contains(part) && !line.contains('\u{1b}'), "{part} in {line}");
    }

    let reports = node.ask(&["failures", "--caller", "anna", "--json"]).ended_with(0).answers();
    let id = reports[0]["id"].as_str().expect("a report has an id");
    assert!(line.contains(id), "{line}");
    node.ask(&["failures", id]).ended_with(0).prints(&["mutation  buy", "caller    anna", "    at total (app.js:4)"]);
    node.ask(&["failures"]).ended_with(0).prints(&[id, "no price"]);
    node.ask(&["failures", "--room", "other"]).ended_with(0).says(&["no member remembers"]);
    node.ask(&["failures", "0000000000000000"]).ended_with(1).says(&["journalctl"]);
    node.ask(&["failures", "17"]).ended_with(2).says(&["16 hexadecimal digits"]);

    // A burst exceeds the limit of reports, so that only the log of calls has some of its ids.
    let calls = r#"{"room": "shop", "method": "buy", "args": ["again"]}"#.to_owned() + "\n";
    node.ask(&["import", &place.write("calls.jsonl", calls.repeat(50))]);
    let omitted = within(|| {
        let kept = node.ask(&["failures"]).stdout;
        let logged = node.ask(&["log", "--rejected", "--json"]).answers();
        let mut ids = logged.iter().filter_map(|call| call["failure_id"].as_str());
        ids.find(|id| !kept.contains(id)).map(str::to_owned).ok_or(kept.clone())
    });
    node.ask(&["failures", &omitted]).ended_with(0).prints(&["again"]).says(&["the log of calls"]);
}

#[test]
fn a_filter_finds_the_failed_calls_whose_reports_are_lost() {
    let place = TestDir::new("failures-restart");
    let app = "const price = () => { throw new Error('no price') }
export const rooms = { shop: { initialState: {}, mutations: { price }, views: { all: ({ state }) => state } } }";
    let (app, data) = (place.write("app.js", app), place.path("a"));
    let fail = |node: &Node| node.ask(&["perform", "price", "--room", "shop/1", "--as", "anna"]).ended_with(1);
    // Without a history, a restart would lose a call that the node's first snapshot covers.
    let options = ["--data", &data, "--history", "1h"];
    let node = Node::start(&app, &options);
    fail(&node);
    drop(node);
    let node = Node::start(&app, &options);
    fail(&node);

    for filter in ["--caller=anna", "--room=shop/1", "--function=shop.price", "--function=price"] {
        let listed = node.ask(&["failures", filter, "--json"]).ended_with(0).says(&["the log of calls"]).answers();
        let facts = Vec::from_iter(listed.iter().map(|it| (it["function"].as_str(), it["stack"].is_string())));
        assert_eq!(facts, [(Some("shop.price"), false), (Some("shop.price"), true)], "{filter}");
    }
    let newest = node.ask(&["failures", "--caller=anna", "--limit=1", "--json"]).ended_with(0).answers();
    assert!(newest.len() == 1 && newest[0]["stack"].is_string(), "{newest:?}");
    node.ask(&["failures", "--function=rice"]).ended_with(0).says(&["no member remembers"]);
}
