//! Corrects a room with `conflux edit`, and undoes the correction.

use serde_json::Value;

use crate::common::{Node, Ran, TestDir, conflux, within};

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

/// Stores the credit in cents.
const MIGRATION: &str = "export const version = 2, migrate = ({ credit }) => ({ credit: credit * 100 })";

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
    assert_eq!(edit(&node, PATCH, &["--dry-run"]).ended_with(0).stdout.trim_end(), "state.credit: 1 -> 5");
    edit(&node, "[]", &["--dry-run"]).ended_with(0).says(&["changes no value"]);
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
    undo(&node, &redone).ended_with(3).says(&["the undo", "has changed since the edit, and is now 7"]);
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
    for options in [&[][..], &["--dry-run"]] {
        edit(&node, PATCH, options).ended_with(1).says(&["never proposed", "holds the room"]);
    }
    assert_eq!(credit(&node), 1);
}

#[test]
fn a_sleeping_room_is_edited_and_a_migration_ends_its_undo() {
    let place = TestDir::new("edit-sleeping");
    let node = Node::start(&place.write("app.js", SHOPS), &["--data", &place.path("a"), "--rooms-awake", "1"]);
    let put_anna_to_sleep = || {
        node.ask(&["perform", "grant", "1", "--room", "ben", "--timeout", "60s"]).ended_with(0);
        within(|| match node.ask(&["status"]).stdout {
            status if status.contains("of which 1 sleep") => Ok(()),
            status => Err(status),
        });
    };
    node.ask(&["perform", "grant", "1", "--room", "anna"]).ended_with(0);
    put_anna_to_sleep();
    let to_zero = PATCH.replace('5', "0");
    edit(&node, &to_zero, &["--dry-run"]).ended_with(0).prints(&["state.credit: 1 -> 0"]);
    let edited = index_of(edit(&node, &to_zero, &[]));
    put_anna_to_sleep();

    // The migration leaves the written value as it is, and the undo would restore one cent.
    node.ask(&["upgrade", &place.write("cents.js", [SHOPS, MIGRATION].concat()), "--force"]).ended_with(0);
    undo(&node, &edited).ended_with(3).says(&["version 2"]);
    let in_cents = r#"[{"op": "test", "path": "/credit", "value": 200}, {"op": "add", "path": "/n", "value": 1}]"#;
    conflux(&["edit", "--room", "ben", "--reason", "a test", "--at", &node.at], in_cents).ended_with(0);
    assert_eq!(credit(&node), 0);
}

#[test]
fn an_edit_that_has_left_the_log_is_undone_from_its_output() {
    let place = TestDir::new("edit-forgotten");
    let node = Node::start(&place.write("app.js", SHOPS), &["--data", &place.path("a")]);
    node.ask(&["perform", "grant", "1", "--room", "anna"]).ended_with(0);
    let output = edit(&node, PATCH, &[]).ended_with(0).answers().remove(0);
    node.ask(&["purge"]).ended_with(0);

    undo(&node, &output["index"].to_string()).ended_with(1).says(&["no longer in this node's log"]);
    edit(&node, &output["action"]["action"]["result"]["undo"].to_string(), &[]).ended_with(0);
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
