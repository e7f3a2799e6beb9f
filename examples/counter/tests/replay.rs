//! The program around a container in Rust goes through an incident again.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use conflux_testkit::Running;

fn counter(arguments: &[&str]) -> Output {
    let ran = Command::new(env!("CARGO_BIN_EXE_conflux-example-counter")).args(arguments).stdin(Stdio::null()).output();
    ran.expect("the program was built for this test")
}

#[track_caller]
fn ended(output: &Output, status: i32, stdout: &str) -> String {
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), &*out), (Some(status), stdout), "{err}");
    err.into_owned()
}

/// What a node held that added 5 and 7, and how it would be asked.
fn incident() -> PathBuf {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("counter.incident");
    // There from an earlier run, or not.
    drop(std::fs::remove_file(&file));
    let mut command = Command::new(env!("CARGO_BIN_EXE_conflux-example-counter"));
    command.args(["node", "--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.arg("--in-memory");
    let mut node = Running::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()));
    let at = node.stderr_lines().value_after("serves http://");
    for number in ["5", "7"] {
        assert!(counter(&["perform", "add", number, "--at", &at]).status.success());
    }
    let kept = counter(&["incident", "-o", file.to_str().expect("the path is UTF-8"), "--at", &at]);
    ended(&kept, 0, "");
    drop(node);
    file
}

#[test]
fn an_incident_replays_to_the_same_state() {
    let file = incident();
    let file = file.to_str().expect("the path is UTF-8");
    let ran = counter(&["replay", file, "--state"]);
    let printed = ended(&ran, 0, "{\"index\":2,\"state\":12}\n");
    assert!(printed.contains("which is what the incident recorded") && !printed.contains("warning"), "{printed}");
    let ran = counter(&["replay", file]);
    let lines: Vec<_> = std::str::from_utf8(&ran.stdout).expect("it is JSON").lines().collect();
    assert_eq!(lines.len(), 2);
    assert!(lines[1].starts_with(r#"{"index":2,"action":{"Added":7},"origin":"a","time_ms":"#), "{}", lines[1]);
    ended(&counter(&["replay", file, "--state", "--to", "1"]), 0, "{\"index\":1,\"state\":5}\n");

    // It becomes a test, which the program runs; in a library, `conflux::regression::assert_replays` would.
    let tests = Path::new(env!("CARGO_TARGET_TMPDIR")).join("counter-tests");
    drop(std::fs::remove_dir_all(&tests));
    let tests = tests.to_str().expect("the path is UTF-8");
    let ran = counter(&["replay", file, "--test", tests]);
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let test = format!("{tests}/counter.replay.jsonl");
    let expected = format!("conflux-example-counter: methods: add\n{test}: 2 actions, all as expected\n");
    ended(&counter(&["check", &test]), 0, &expected);

    // There is no file with a container to be named.
    let printed = ended(&counter(&["replay", file, "app.js"]), 2, "");
    assert!(printed.contains("'app.js'"), "{printed}");
    let printed = ended(&counter(&["replay", "Cargo.toml"]), 2, "");
    assert!(printed.contains("Cargo.toml: this is not a conflux incident file"), "{printed}");
}
