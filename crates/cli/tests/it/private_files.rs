//! Tests that git takes no file into which a command has written users' data.

use std::fs::File;
use std::process::Command;

use serde_json::json;

use crate::common::{Node, TestDir, conflux, conflux_into};

const NOTES: &str = "
export const rooms = true, initialState = { notes: [] }
export const mutations = { note({ state }, text) { state.notes.push(text) } }";

fn git(place: &TestDir, arguments: &[&str]) -> String {
    let output = Command::new("git").args(arguments).current_dir(&place.0).output().expect("git is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("the names are UTF-8")
}

/// Returns the files that `git add --all` would take.
fn unignored(place: &TestDir) -> Vec<String> {
    git(place, &["ls-files", "--others", "--exclude-standard"]).lines().map(str::to_owned).collect()
}

#[test]
fn git_ignores_written_data_whatever_its_name() {
    let place = TestDir::new("private-files");
    git(&place, &["init"]);
    place.write(".gitignore", "/calls");
    let app = place.write("app.js", NOTES);
    let node = Node::start(&app, &["--data", &place.path("store/a")]);
    let calls = place.write("calls", json!({"room": "r1", "method": "note", "args": ["private"]}).to_string());
    node.ask(&["import", &calls]).ended_with(0);
    node.ask(&["backup", &place.path("[a] copy*")]).ended_with(0).says(&["added [a] copy* to", ".gitignore"]);
    node.ask(&["incident", "-o", &place.path("monday")]).ended_with(0);
    conflux(&["replay", &place.path("monday"), &app, "--test", &place.path("tests")], "").ended_with(0);

    // Only Linux reveals the name of a redirected output.
    let export = place.path(if cfg!(target_os = "linux") { "rooms.txt" } else { "calls" });
    let output = File::create(&export).expect("the directory is writable");
    conflux_into(&["state", "--prefix", "r", "--at", &node.at], "", output.into()).ended_with(0);
    node.ask(&["perform", "note", "1", "--room", "r1"]).ended_with(0);
    let dry_run = node.ask(&["import", &export, "--dry-run"]).ended_with(0).stdout;
    let digest = dry_run.split_whitespace().next_back().expect("it ends with the digest");
    node.ask(&["import", &export, "--tested-on", digest]).ended_with(0).prints(&[".undo"]);

    place.write("[a] copy of the manual", "");
    assert_eq!(unignored(&place), [".gitignore", "[a] copy of the manual", "app.js", "tests/.gitignore"]);
}

#[test]
fn a_new_project_ignores_the_usual_names() {
    let place = TestDir::new("private-files-project");
    conflux(&["init", &place.path("."), "--web"], "").ended_with(0);
    git(&place, &["init"]);
    let of_template = unignored(&place);
    for name in ["a.backup", "a.incident", "a.jsonl", "a.jsonl.undo", "a.csv.progress", "src/a.db"] {
        place.write(name, "private");
    }
    assert_eq!(unignored(&place), of_template);
}
