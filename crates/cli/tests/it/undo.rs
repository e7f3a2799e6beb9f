//! Undoing a migration with the command that `conflux upgrade` prints.

use serde_json::json;

use crate::common::{Node, Ran, TestDir, conflux, within};

const NOTES: &str = "export const rooms = true, initialState = { notes: [] }
export const methods = { note: (context, text) => ({ text }) }
export function reduce(state, { text }) { state.notes.push(text) }
";

const MIGRATION: &str = "export const version = 2
export const migrate = ({ notes }) => ({ notes: notes.map((note) => note.toUpperCase()) })";

const ROOMS: [&str; 3] = ["r0", "r1", "r2"];

/// Starts a node, and writes a note into each room. Two of the rooms then sleep.
fn filled(place: &TestDir, options: &[&str]) -> Node {
    let data = place.path("a");
    let node =
        Node::start(&place.write("app.js", NOTES), &[&["--data", &data, "--rooms-awake", "1"], options].concat());
    for room in ROOMS {
        node.ask(&["perform", "note", "\"quiet\"", "--room", room, "--timeout", "60s"]).ended_with(0);
    }
    within(|| match node.ask(&["status"]).stdout {
        status if status.contains("of which 2 sleep") => Ok(()),
        status => Err(status),
    });
    node
}

fn migrate(place: &TestDir, node: &Node) -> Ran {
    node.ask(&["upgrade", &place.write("new.js", [NOTES, MIGRATION].concat()), "--force"]).ended_with(0)
}

/// Returns the arguments of the restore that an upgrade has printed.
fn printed_restore(upgrade: &Ran) -> Vec<&str> {
    let (_, command) = upgrade.stderr.split_once("  conflux ").expect("a command is printed");
    command.lines().next().unwrap().split(' ').collect()
}

fn copies(place: &TestDir) -> usize {
    place.names("a").iter().filter(|name| name.starts_with("before-upgrade-")).count()
}

fn assert_notes(node: &Node, note: &str) {
    for room in ROOMS {
        let answers = node.ask(&["state", "--room", room]).ended_with(0).answers();
        assert_eq!(answers[0]["state"]["notes"], json!([note]), "{room}");
    }
}

#[test]
fn the_printed_restore_of_a_copy_undoes_a_migration() {
    let place = TestDir::new("undo-copy");
    let node = filled(&place, &[]);
    let upgrade = migrate(&place, &node).says(&["a keeps the state at index"]);
    assert_notes(&node, "QUIET");
    conflux(&printed_restore(&upgrade), "").ended_with(0);

    assert_eq!(copies(&place), 1);
    node.ask(&["purge"]).ended_with(0);
    assert_eq!(copies(&place), 0);
    drop(node);
    assert_notes(&Node::start(&place.path("app.js"), &["--data", &place.path("a.restored")]), "quiet");
}

#[test]
fn a_current_continuous_backup_replaces_the_copy() {
    let place = TestDir::new("undo-kept");
    let key = place.write("key", "0123456789abcdef".repeat(4));
    let node = filled(&place, &["--keep", &place.path("bucket"), "--keep-key-file", &key, "--keep-every", "100ms"]);
    let await_backup = || {
        within(|| {
            let backup = node.ask(&["status", "--json"]).answers()[0][0]["backup"].clone();
            if backup["read_back_ms"].is_u64() && backup["lag_ms"] == 0 { Ok(()) } else { Err(backup.to_string()) }
        });
    };
    await_backup();
    let upgrade = migrate(&place, &node).says(&["The continuous backup keeps the state at index"]);
    assert_eq!(copies(&place), 0);
    await_backup();
    drop(node);

    let restored = place.path("restored");
    let restore = Vec::from_iter(printed_restore(&upgrade).into_iter().map(|word| match word {
        "keep.key" => key.as_str(),
        "restored" => restored.as_str(),
        word => word,
    }));
    conflux(&restore, "").ended_with(0);
    assert_notes(&Node::start(&place.path("app.js"), &["--data", &restored]), "quiet");
}

#[test]
fn a_recovery_with_changed_code_repeats_no_earlier_purge() {
    let place = TestDir::new("undo-changed");
    let node = filled(&place, &[]);
    node.ask(&["purge"]).ended_with(0);
    // A purge would erase the copy that this upgrade keeps.
    migrate(&place, &node);
    let await_sweep = |node: &Node| {
        node.ask(&["perform", "note", "\"more\"", "--room", "other", "--timeout", "60s"]).ended_with(0);
        within(|| match node.ask(&["status"]).stdout {
            status if status.contains("being adapted") => Err(status),
            _ => Ok(()),
        });
    };
    await_sweep(&node);
    drop(node);

    let data = place.path("a");
    let third = place.write("third.js", [NOTES, &MIGRATION.replace("= 2", "= 3").replace("Upper", "Lower")].concat());
    conflux(&["recover", &third, "--id", "a", "--data", &data, "--changed", "--yes"], "").ended_with(0);
    let node = Node::start(&third, &["--data", &data, "--rooms-awake", "1"]);
    await_sweep(&node);
    assert_notes(&node, "quiet");
    assert_eq!(copies(&place), 1);
}
