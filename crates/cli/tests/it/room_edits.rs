//! Corrects a room with `conflux edit`, and undoes the correction.

use serde_json::Value;

use crate::common::{Node, Ran, TestDir, conflux};

const SHOPS: &str = "
export const rooms = true
export const initialState = { credit: 0 }
export const invariant = ({ credit }) => credit >= 0 || 'the credit is negative'
export const mutations = {
  grant({ state, reject }, credit) {
    if (credit === 0) reject('That is nothing.')
    state.credit += credit
  },
}
";

const PATCH: &str = "[\r\n{\"op\": \"replace\", \"path\": \"/credit\", \"value\": 5}\r\n]\r\n";

/// Starts a node whose room `anna` has the credit 1.
fn start(name: &str) -> (TestDir, Node) {
    let place = TestDir::new(name);
    let node = Node::start(&place.write("app.js", SHOPS), &[]);
    node.ask(&["perform", "grant", "1", "--room", "anna"]).ended_with(0);
    (place, node)
}

fn edit(node: &Node, patch: &str, options: &[&str]) -> Ran {
    let command = ["edit", "--room", "anna", "--reason", "ticket 17", "--at", &node.at];
    conflux(&[&command[..], options].concat(), patch)
}

fn undo(node: &Node, index: &str) -> Ran {
    node.ask(&["edit", "--undo", index, "--reason", "wrong ticket"])
}

fn index_of(ran: Ran) -> String {
    ran.ended_with(0).answers()[0]["index"].to_string()
}

fn credit(node: &Node) -> Value {
    node.ask(&["state", "--room", "anna"]).ended_with(0).answers()[0]["state"]["credit"].take()
}

#[test]
fn an_edit_is_tried_logged_undone_and_redone() {
    let (_place, node) = start("edit-undo");
    let tried = edit(&node, PATCH, &["--dry-run"]).ended_with(0).answers().remove(0);
    assert_eq!(tried["differences"][0]["after"], "5");
    assert_eq!(credit(&node), 1);

    let edited = index_of(edit(&node, PATCH, &["--request-id", "17"]).says(&["edit --undo"]));
    assert_eq!(index_of(edit(&node, PATCH, &["--request-id", "17"])), edited);
    assert_eq!(credit(&node), 5);
    node.ask(&["log", "--method", "(edit)"]).ended_with(0).prints(&["anna", "(operator)", "ticket 17"]);

    // A rejected call has the same index as the edit.
    node.ask(&["perform", "grant", "0", "--room", "anna"]).ended_with(3);
    let undone = index_of(undo(&node, &edited));
    assert_eq!(credit(&node), 1);
    let redone = index_of(undo(&node, &undone));
    assert_eq!(credit(&node), 5);

    let granted = index_of(node.ask(&["perform", "grant", "2", "--room", "anna"]));
    undo(&node, &redone).ended_with(3).says(&["which now has 7"]);
    undo(&node, &granted).ended_with(2).says(&["is not an edit"]);
    undo(&node, "9999").ended_with(2).says(&["no action at 9999"]);
    assert_eq!(credit(&node), 7);
}

#[test]
fn a_refused_edit_changes_nothing() {
    let (place, node) = start("edit-refused");
    for options in [&[][..], &["--dry-run"]] {
        edit(&node, &PATCH.replace('5', "-5"), options).ended_with(3).says(&["the credit is negative"]);
    }
    edit(&node, "{}", &[]).ended_with(2).says(&["standard input", "not a list"]);
    edit(&node, "", &[&place.write("broken.json", "[\n{op}]")]).ended_with(2).says(&["broken.json", "line 2"]);
    node.ask(&["edit", "--room", "anna", "--reason", " "]).ended_with(2).says(&["the reason is empty"]);
    let file = place.write("patch.json", PATCH);
    node.ask(&["edit", "--reason", "a test", &file]).ended_with(2).says(&["pass --room"]);
    node.ask(&["perform", "(edit)", PATCH, "\"a test\"", "--room", "anna"]).ended_with(2);
    node.ask(&["perform", "(edit)", PATCH, "\"a test\"", "--room", "anna", "--dry-run"]).ended_with(2);
    node.ask(&["rooms", "--hold", "--prefix", "anna"]).ended_with(0);
    edit(&node, PATCH, &[]).ended_with(1).says(&["never proposed"]);
    assert_eq!(credit(&node), 1);
}

#[test]
fn a_patch_is_read_in_any_editor_encoding() {
    let (place, node) = start("edit-encodings");
    let marked = format!("\u{feff}{PATCH}");
    let utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
    let dry_run = |input: &str, file: &str| edit(&node, input, &[file, "--dry-run"]).ended_with(0).stdout;
    let clean = dry_run(PATCH, "-");
    assert_eq!(dry_run(&marked, "-"), clean);
    assert_eq!(dry_run("", &place.write("utf16.json", utf16)), clean);
    edit(&node, "", &[&place.write("latin.json", b"[\"caf\xe9\"]")]).ended_with(2).says(&["save it as UTF-8"]);
}
