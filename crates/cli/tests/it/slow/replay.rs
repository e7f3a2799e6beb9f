//! End-to-end tests of `conflux replay`.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{
    Node, Ran, Running, TestDir, WORDS, closed, conflux, conflux_into, container, full, program, words_after,
};
use ::conflux::json::{JsonNode, JsonOutcome, JsonPerform};
use ::conflux::{Incident, Index, MemoryChannel};
use conflux_core::{Batch, Digest};
use conflux_script::ScriptContainer;
use serde_json::{Value, json};

/// Only where its method ran does its reducer take the last word: not on followers, nor in a replay.
const ODD: &str = "
let asked = false
export const initialState = []
export const methods = { append(_, word) { asked = true; return { type: 'APPEND', word } } }
export function reduce(state, action) {
  if (action.word === 'last' && !asked) throw new Error('nobody asked here')
  return [...state, action.word]
}
";

const SAME: &str = "which is what the incident recorded";

/// It does not take one of the words.
fn picky() -> String {
    words_after("if (action.word === 'three') throw new Error('no three')")
}

fn keep(place: &TestDir, incident: &Incident) -> String {
    place.write("kept.incident", incident.encode())
}

/// What a node in this process holds after it appended words, called one after another, or all before the first is answered.
fn recorded(app: &str, words: &[&str], at_once: bool) -> Incident {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there are threads");
    runtime.block_on(async {
        let script = ScriptContainer::load(Path::new(app)).expect("it is a container");
        let builder = ::conflux::Node::builder(script, "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.open().await.expect("the options are good");
        let mut started = Vec::new();
        for word in words {
            let perform = JsonNode::perform(&node, "append", vec![json!(word)], JsonPerform::default());
            started.push(perform.expect("there is such a method"));
            if !at_once {
                started.pop().expect("it was just started").await;
            }
        }
        for outcome in started {
            assert!(matches!(outcome.await, JsonOutcome::Committed { .. }));
        }
        let incident = node.incident().await.expect("it is read");
        node.close().await;
        assert_eq!(incident.index, Index(words.len() as u64));
        incident
    })
}

fn replay(file: &str, app: &str, flags: &[&str]) -> Ran {
    conflux(&[&["replay", file, app], flags].concat(), "")
}

/// The places and words of the actions that were printed.
fn printed(ran: &Ran) -> Vec<(u64, String)> {
    let read = |answer: Value| {
        let keys: Vec<&str> = answer.as_object().expect("it is one").keys().map(String::as_str).collect();
        assert_eq!(keys[..4], ["index", "action", "origin", "time_ms"]);
        assert_eq!(answer["origin"], "a");
        let word = answer["action"]["word"].as_str().expect("it is a word");
        (answer["index"].as_u64().expect("it is a place"), word.to_owned())
    };
    ran.answers().into_iter().map(read).collect()
}

fn numbered(words: &[&str]) -> Vec<(u64, String)> {
    (1..).zip(words.iter().map(|word| (*word).to_owned())).collect()
}

#[test]
fn a_live_incident_replays_to_the_same_state() {
    let place = TestDir::new("replay-node");
    let app = container("words.js");
    let node = Node::start(&app, &[]);
    let file = place.path("monday.incident");
    for word in ["\"one\"", "\"two\""] {
        node.ask(&["perform", "append", word]).ended_with(0);
    }
    node.ask(&["snapshot"]).ended_with(0);
    node.ask(&["perform", "crash"]).ended_with(1);
    node.ask(&["perform", "append", "\"three\""]).ended_with(0);
    node.ask(&["incident", "-o", &file]).ended_with(0);
    let mut watch = Running::start(&mut program(&["watch", "--from", "2", "--at", &node.at]));
    let watched = watch.stdout_lines().next().expect("it prints an action");

    let ran = replay(&file, &app, &[]).ended_with(0);
    // A line is the same as that of `watch`.
    assert_eq!(ran.stdout, format!("{watched}\n"));
    assert_eq!(printed(&ran), [(3, "three".to_owned())]);
    assert!(!ran.stderr.contains("warning"), "{}", ran.stderr);
    ran.says(&["node \"a\" of cluster ", "taken 20", " UTC by conflux ", "version 1, code ", "it was at index 3"])
        .says(&["a snapshot at index 2", "at index 3 the state has digest ", SAME]);

    let state = |to: &str| replay(&file, &app, &["--state", "--to", to]).ended_with(0);
    let ran = state("3").says(&[SAME]);
    assert_eq!(ran.answers(), [json!({"index": 3, "state": ["one", "two", "three"]})]);
    let ran = state("2").says(&["at index 2 the state has digest ", "recorded the digest of index 3 only"]);
    assert_eq!(ran.answers(), [json!({"index": 2, "state": ["one", "two"]})]);
    assert_eq!(replay(&file, &app, &["--state"]).ended_with(0).answers()[0]["index"], 3);
    let expected = "--from 3 leaves nothing to print: the replay ends at index 3";
    assert_eq!(replay(&file, &app, &["--from", "3"]).ended_with(0).says(&[expected]).stdout, "");
    replay(&file, &app, &["--from", "3", "--to", "1"]).ended_with(2);

    let expected = "--to 4 is not in the incident: it ends at index 3; --uncommitted";
    assert_eq!(replay(&file, &app, &["--to", "4", "--state"]).ended_with(2).says(&[expected]).stdout, "");
    replay(&file, &app, &["--to", "1"]).ended_with(2).says(&["--to 1 is before index 2", "snapshot"]);
}

#[test]
fn replay_with_different_code_warns_and_runs_it() {
    let place = TestDir::new("replay-changed");
    let words = ["one", "two", "three", "four"];
    let file = keep(&place, &recorded(&place.write("plain.js", WORDS), &words, false));
    let loud = place.write("loud.js", WORDS.replace("action.word]", "action.word.toUpperCase()]"));
    let expected =
        ["loud.js is not the code that the node ran: its code is ", "a recorded ", "the replay used different code"];
    let ran = replay(&file, &loud, &["--state"]).ended_with(6).says(&expected);
    assert_eq!(ran.answers(), [json!({"index": 4, "state": ["ONE", "TWO", "THREE", "FOUR"]})]);

    let picky = place.write("picky.js", picky());
    let expected =
        ["warning: ", "stopped at index 3: ", r#"{"type":"APPEND","word":"three"}"#, "no three at picky.js:4"];
    assert_eq!(printed(&replay(&file, &picky, &[]).ended_with(1).says(&expected)), numbered(&words[..2]));
    let ran = replay(&file, &picky, &["--state"]).ended_with(1);
    assert_eq!(ran.answers(), [json!({"index": 2, "state": ["one", "two"]})]);
    // Up to there nothing is wrong with it.
    replay(&file, &picky, &["--to", "2"]).ended_with(0);

    // Of the same shape and not the same text: it is told, and comes to the same.
    let ran = replay(&file, &place.write("again.js", format!("{WORDS}\n// again")), &[]).ended_with(0);
    assert_eq!(printed(&ran.says(&["again.js is not the code that the node ran", SAME])), numbered(&words));
}

#[test]
fn replay_reproduces_the_failure_that_stopped_a_node() {
    let place = TestDir::new("replay-stopped");
    let app = place.write("odd.js", ODD);
    // What the performer is told depends on how far its node comes; that the followers stop does not.
    let dev = ["dev", &app, "--no-check", "--data", &place.path("data")];
    let ran = conflux(&dev, "append \"one\"\nappend \"last\"\n");
    let left = ["a", "b", "c"].iter().flat_map(|node| {
        let directory = format!("data/{node}");
        place.names(&directory).into_iter().map(move |name| format!("{directory}/{name}"))
    });
    let file = left.into_iter().find(|path| path.contains("/incident"));
    let file = place.path(&file.unwrap_or_else(|| panic!("no node stopped:\n{}", ran.stderr)));
    ran.says(&[&format!("`conflux replay {file} APP.js`")]);

    let expected = ["it stopped: ", "nobody asked here at odd.js:6", "stopped at index 2: ", SAME];
    assert_eq!(printed(&replay(&file, &app, &[]).ended_with(1).says(&expected)), numbered(&["one"]));
    // The reducer as it should have been: it goes through what the node could not apply.
    let ran = replay(&file, &place.write("plain.js", WORDS), &["--state"]).ended_with(0);
    assert_eq!(ran.answers(), [json!({"index": 2, "state": ["one", "last"]})]);
    ran.says(&[SAME, "the node had not reached that index"]);
}

#[test]
fn replay_reaches_any_index_inside_a_batch() {
    let place = TestDir::new("replay-batch");
    let words = ["one", "two", "three", "four", "five"];
    let app = place.write("plain.js", WORDS);
    let incident = recorded(&app, &words, true);
    let script = Batch::<ScriptContainer>::decode;
    let sizes = incident.batches().map(|(_, bytes)| script(bytes).expect("it is whole").records.len());
    assert!(sizes.max() >= Some(3), "calls that are made at once share a batch");
    let file = keep(&place, &incident);
    for to in 0..=5 {
        let name = to.to_string();
        let ran = replay(&file, &app, &["--to", &name]).ended_with(0);
        assert_eq!(printed(&ran), numbered(&words[..to]));
        assert_eq!(ran.stderr.contains(SAME), to == 5, "{}", ran.stderr);
        let ran = replay(&file, &app, &["--to", &name, "--state"]).ended_with(0);
        assert_eq!(ran.answers(), [json!({"index": to, "state": words[..to]})]);
    }
    let ran = replay(&file, &place.write("picky.js", picky()), &[]).ended_with(1);
    assert_eq!(printed(&ran.says(&["stopped at index 3: ", "no three at picky.js:4"])), numbered(&words[..2]));
}

#[test]
fn the_action_that_breaks_the_invariant_is_named() {
    let place = TestDir::new("replay-invariant");
    let few = words_after("if (action.word === 'clear') return []")
        + "export const invariant = (state) => state.length < 2 || `${state.length} are too many`";
    let app = place.write("few.js", &few);
    for at_once in [false, true] {
        let words = ["one", "two", "clear", "three"];
        let file = keep(&place, &recorded(&app, &words, at_once));
        let expected = r#"at index 2 {"type":"APPEND","word":"two"}, performed at a and in entry "#;
        let ran = replay(&file, &app, &[]).ended_with(1);
        let ran = ran.says(&[expected, ", broke the invariant: 2 are too many", SAME]);
        assert_eq!(printed(&ran), numbered(&words));
        assert_eq!(ran.stderr.matches("broke the invariant").count(), 1, "{}", ran.stderr);
        replay(&file, &app, &["--to", "1"]).ended_with(0);
        replay(&file, &app, &["--to", "2", "--state"]).ended_with(1).says(&[expected]);
    }
    let file = keep(&place, &recorded(&app, &["one", "two"], false));
    let strict = place.write("strict.js", few.replace("< 2", "< 0"));
    let expected = "at index 0, where the replay begins, the state breaks the invariant: 0 are too many";
    replay(&file, &strict, &[]).ended_with(1).says(&[expected, "at index 1 "]);
}

#[test]
fn possibly_uncommitted_entries_are_omitted_or_marked() {
    let place = TestDir::new("replay-uncommitted");
    let app = place.write("plain.js", WORDS);
    let two = recorded(&app, &["one", "two"], false);
    let mut incident = recorded(&app, &["one", "two", "three"], false);
    // As a node would have it that heard of the last one, and not what became of it.
    let base = |bytes: &[u8]| Batch::<ScriptContainer>::decode(bytes).expect("it is whole").header.base;
    let before = incident.batches().take_while(|(_, bytes)| base(bytes) < Index(2)).last().map(|(id, _)| id);
    incident.committed = before;
    incident.applied = before;
    incident.index = two.index;
    incident.digest = two.digest;
    let file = keep(&place, &incident);
    let expected = [SAME, "1 batch follows that was not known to be committed", "--uncommitted"];
    assert_eq!(printed(&replay(&file, &app, &[]).ended_with(0).says(&expected)), numbered(&["one", "two"]));
    let ran = replay(&file, &app, &["--uncommitted"]).ended_with(0);
    assert_eq!(printed(&ran), numbered(&["one", "two", "three"]));
    let marks: Vec<Value> = ran.answers().into_iter().map(|answer| answer["uncommitted"].clone()).collect();
    assert_eq!(marks, [Value::Null, Value::Null, json!(true)]);
    ran.says(&[SAME, "at index 3 the state has digest ", "the node had not reached that index"]);

    // It could not be told what its state was.
    incident.digest = None;
    let expected = ["no digest;", "the incident recorded none to compare it with"];
    replay(&keep(&place, &incident), &app, &[]).ended_with(0).says(&expected);
    // The same code comes to another state.
    incident.digest = Some(Digest(7));
    let expected = ["at index 2 the state has digest ", "the container is not deterministic, or what the node held"];
    let ran = replay(&keep(&place, &incident), &app, &["--uncommitted"]).ended_with(6).says(&expected);
    assert_eq!(printed(&ran).len(), 3);
}

#[test]
fn an_incomplete_or_invalid_incident_is_refused() {
    let place = TestDir::new("replay-damaged");
    let app = place.write("plain.js", WORDS);
    let incident = recorded(&app, &["one", "two"], false);
    let bytes = incident.encode();
    let refused = |bytes: &[u8], part: &str| {
        replay(&place.write("broken.incident", bytes), &app, &[]).refused_with(&["broken.incident: ", part]);
    };
    refused(&bytes[..bytes.len() - 5], "the incident is truncated");
    refused(&bytes[..9], "the incident is truncated");
    let mut changed = bytes.clone();
    changed[bytes.windows(3).position(|text| text == b"two").expect("it is in there")] ^= 1;
    refused(&changed, "the incident is damaged");
    let mut newer = bytes;
    newer[8] = 9;
    refused(&newer, "has format 9");
    refused(b"", "this is not a conflux incident file");
    let file = keep(&place, &incident);
    // The names in the other order.
    replay(&app, &file, &[]).refused_with(&["plain.js: this is not a conflux incident file"]);
    replay(&place.path("gone"), &app, &[]).refused_with(&["gone: "]);
    replay(&place.path(""), &app, &[]).refused_with(&["irectory"]);
    replay(&file, &place.path("gone.js"), &[]).refused_with(&["gone.js"]);
    replay(&file, &app, &["--to", "-1"]).refused_with(&["'-1' for '--to <INDEX>': an index must be a whole number"]);
    replay(&file, &app, &["--from", "1", "--state"]).refused_with(&["cannot be used with"]);
    conflux(&["replay", &file], "").refused_with(&["the file contains no script; pass APP.js after FILE"]);

    // Whole, and the beginning of the log is not in it.
    let mut holed = incident;
    holed.entries.remove(0);
    let expected = "kept.incident: the incident has a gap: its log begins at entry 1";
    assert_eq!(replay(&keep(&place, &holed), &app, &[]).ended_with(2).says(&[expected]).stdout, "");
}

#[cfg(unix)]
#[test]
fn a_pipe_is_refused_without_blocking() {
    let place = TestDir::new("replay-pipe");
    let pipe = place.path("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("every Unix has it").success());
    replay(&pipe, &place.write("plain.js", WORDS), &[]).refused_with(&["it is a pipe or a device"]);
}

#[cfg(unix)]
#[test]
fn a_closed_output_pipe_stops_replay_quietly() {
    let place = TestDir::new("replay-unread");
    let app = place.write("plain.js", WORDS);
    let file = keep(&place, &recorded(&app, &["one", "two"], false));
    for flags in [&[][..], &["--state"]] {
        let arguments = [&["replay", &file, &app], flags].concat();
        let ran = conflux_into(&arguments, "", closed()).ended_with(141);
        assert!(!ran.stderr.contains("panicked") && !ran.stderr.contains("written"), "{}", ran.stderr);
        if cfg!(target_os = "linux") {
            conflux_into(&arguments, "", full()).ended_with(1).says(&["standard output cannot be written: "]);
        }
    }
}

#[cfg(unix)]
#[test]
fn an_interrupt_stops_replay_cleanly() {
    let place = TestDir::new("replay-interrupted");
    // Many batches, so that it is between two of them in good time.
    let words: Vec<String> = (0..400).map(|n| n.to_string()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let file = keep(&place, &recorded(&place.write("plain.js", WORDS), &words, false));
    let slow = place.write("slow.js", words_after("for (let n = 0; n < 500000; n += 1);"));
    let mut replay = Running::start(program(&["replay", &file, &slow, "--state"]).stdin(Stdio::null()));
    let mut lines = replay.stderr_lines();
    assert!(lines.any(|line| line.starts_with("warning: ")), "it says that it begins");
    replay.signal("-INT");
    let rest: Vec<String> = lines.collect();
    assert_eq!(replay.end(), Some(130), "{rest:?}");
    assert!(rest.iter().any(|line| line.starts_with("interrupted at index ")), "{rest:?}");
    let printed = std::io::read_to_string(replay.0.stdout.take().expect("it is piped"));
    assert_eq!(printed.expect("it is text"), "");
}
