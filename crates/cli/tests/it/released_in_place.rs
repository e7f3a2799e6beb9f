//! Tests that the stopped nodes of each release continue as the same cluster. See `released/README.md`.

use std::fs;
use std::process::Command;

use serde_json::{Map, Value};

use crate::common::{Node, TestDir, free, within};
use crate::released_rooms::assert_includes;
use crate::released_tables::ask_http;

const IDS: [&str; 3] = ["a", "b", "c"];

/// The options with which the releases with rooms ran.
const HISTORY: &[&str] = &["--history", "500MB", "--audit"];
const SLEEP: &[&str] = &["--history", "500MB", "--audit", "--rooms-awake", "8"];

/// The fields in which the samples keep their timers, effects and present users.
const OPEN_WORK: [&str; 5] = ["$conflux", "outbox", "holds", "here", "time"];

/// The fields that this work changes once a cluster serves again.
const RESULTS_OF_WORK: [&str; 11] =
    ["balance", "count", "outcomes", "released", "replies", "results", "rung", "sum", "tags", "transfers", "yjs"];

/// Marks a long value that the expected state has only as a hash.
const HASHED: &str = " characters, sha256";

/// The cluster that one release has left behind.
struct Sample {
    commit: &'static str,
    /// The folder that has a subfolder for the commit, relative to this crate.
    folder: &'static str,
    archive: &'static str,
    /// The script, in the commit's folder or else in the archive.
    script: &'static str,
    /// The file with the last index and state, and the JSON pointer to those.
    expected: (&'static str, &'static str),
    flags: &'static [&'static str],
    /// A method with its arguments.
    call: &'static [&'static str],
    /// A new room for that call, if the container has rooms.
    room: Option<&'static str>,
}

impl Sample {
    fn file(&self, name: &str) -> String {
        format!("{}/{}/{}/{name}", env!("CARGO_MANIFEST_DIR"), self.folder, self.commit)
    }

    fn expected(&self) -> Value {
        let (file, pointer) = self.expected;
        let text = fs::read_to_string(self.file(file)).expect("it exists");
        let all: Value = serde_json::from_str(&text).expect("it is JSON");
        all.pointer(pointer).expect("it has the last state").clone()
    }

    /// Returns the directory that has the data directories.
    fn unpack(&self) -> TestDir {
        let mut place = TestDir::new(&format!("released-in-place-{}", self.commit));
        let status = Command::new("tar").args(["-xf", &self.file(self.archive), "-C", &place.path("")]).status();
        assert!(status.expect("tar is installed").success());
        if place.0.join("cluster").exists() {
            place = TestDir(place.0.join("cluster"));
        }
        for id in IDS {
            make_original(&place, id);
        }
        place
    }

    fn start(&self, place: &TestDir) -> [Node; 3] {
        let is_in_archive = place.0.join(self.script).exists();
        let script = if is_in_archive { place.path(self.script) } else { self.file(self.script) };
        let [a, b, c] = free();
        let peers = format!("a={a},b={b},c={c}");
        IDS.map(|id| {
            let data = place.path(id);
            let mut options = vec!["--id", id, "--data", &data, "--peers", &peers];
            options.extend(["--election-timeout-min", "1s", "--election-timeout-max", "2s"]);
            options.extend(self.flags);
            Node::run(&script, &options)
        })
    }

    /// Asserts that the cluster has its state, serves at format level 7, and keeps both across a restart.
    /// Returns the restarted nodes.
    fn assert_continues(&self) -> [Node; 3] {
        let expected = self.expected();
        let place = self.unpack();
        let nodes = self.start(&place);
        match self.room {
            Some(_) => assert_rooms(&nodes[2], &expected["state"]),
            None => assert_eq!(state(&nodes[2], None), expected["state"]),
        }

        let mut perform = vec!["perform", "--timeout", "60s"];
        perform.extend(self.call);
        if let Some(room) = self.room {
            perform.extend(["--room", room]);
        }
        let done = nodes[1].ask(&perform).ended_with(0).answers().remove(0);
        assert!(done["index"].as_u64() > expected["index"].as_u64(), "{done}");
        assert_eq!(format_level(&nodes[1]), 7);
        let changed = state(&nodes[1], self.room);

        drop(nodes);
        let nodes = self.start(&place);
        for node in &nodes {
            assert_eq!(state(node, self.room), changed);
            assert_eq!(format_level(node), 7);
        }
        if self.room.is_some() {
            assert_rooms(&nodes[0], &expected["state"]);
        }
        nodes
    }
}

/// Removes the location from the file `disk`, as on a file system that reports none. A node refuses a copy otherwise.
fn make_original(place: &TestDir, id: &str) {
    let name = format!("{id}/disk");
    let text = place.read(&name);
    let (line, _checksum) = text.split_once('\n').expect("it has two lines");
    let mut identity: Map<String, Value> = serde_json::from_str(line).expect("it is an object");
    identity.retain(|field, _| ["format", "disk", "node"].contains(&field.as_str()));
    let line = Value::Object(identity).to_string();
    place.write(&name, format!("{line}\n{:08x}\n", crc32fast::hash(line.as_bytes())));
}

/// Returns the current state of a room, or else the whole state.
fn state(node: &Node, room: Option<&str>) -> Value {
    let mut target = String::from("GET /state?linearizable=true");
    if let Some(room) = room {
        target.push_str("&room=");
        target.extend(room.bytes().map(|byte| format!("%{byte:02X}")));
    }
    within(|| ask_http(node, &target, ""))["state"].take()
}

fn format_level(node: &Node) -> u64 {
    let status = within(|| ask_http(node, "GET /status", ""));
    status["format_level"].as_u64().expect("the cluster has a batch")
}

fn has_open_work(room: &Value) -> bool {
    OPEN_WORK.iter().any(|field| match &room[field] {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(entries) => !entries.is_empty(),
        _ => true,
    })
}

/// Compares all rooms. In those that the open work reaches, it skips the fields that the work changes.
fn assert_rooms(node: &Node, expected: &Value) {
    let rooms = expected.as_object().expect("it has rooms");
    let open_work: String = rooms.values().filter(|room| has_open_work(room)).map(Value::to_string).collect();
    let changing = [&OPEN_WORK[..], &RESULTS_OF_WORK[..]].concat();
    for (name, wanted) in rooms {
        let got = state(node, Some(name));
        if wanted.to_string().contains(HASHED) {
            continue;
        }
        // Each transfer of a bank also changes its total.
        let is_reached = open_work.contains(&format!("\"{name}\"")) || name == "book/total";
        if has_open_work(wanted) || is_reached {
            assert_includes(&got, wanted, &changing, name);
        } else {
            assert_eq!(got, *wanted, "{name}");
        }
    }
}

const BANK: Sample = Sample {
    commit: "fa43cd89",
    folder: "tests/released",
    archive: "bank-cluster.tar.gz",
    script: "bank-2.js",
    expected: ("bank.expected.json", ""),
    flags: HISTORY,
    call: &["note", "\"new\""],
    room: Some("later"),
};

/// Further exports for the bank, which the previous release cannot load.
const SEARCH_IN_ALL_ROOMS: &str = "
export const tables = { notes: { from: 'notes.$position', columns: { value: 'text' }, search: ['value'] } }
export const selects = {
  found: { rooms: 'all', sql: 'select value from notes_text(words_in_all(:text))', params: (_, text) => ({ text }) },
}";

#[test]
fn cluster_of_d724e57_continues_and_stores_its_script() {
    let sample = Sample {
        commit: "d724e57",
        folder: "tests/released",
        archive: "shop-cluster.tar.gz",
        script: "shop.js",
        expected: ("shop.state.json", ""),
        flags: &[],
        call: &["supply", "\"tea\"", "1"],
        room: None,
    };
    let nodes = sample.assert_continues();
    within(|| {
        let list = nodes[0].ask(&["upgrade", "--list"]).stdout;
        if list.contains("stores the script") { Ok(()) } else { Err(list) }
    });
}

#[test]
fn cluster_of_b5819b3_continues() {
    let sample = Sample {
        commit: "b5819b3",
        folder: "tests/released",
        archive: "raffle-cluster.tar.gz",
        script: "raffle-2.js",
        expected: ("raffle.state.json", ""),
        flags: &[],
        call: &["buy", "\"Ada\""],
        room: None,
    };
    sample.assert_continues();
}

#[test]
fn cluster_of_fa43cd89_continues_and_has_new_features_only_at_level_8() {
    let nodes = BANK.assert_continues();
    let export = nodes[0].ask(&["state", "--prefix", "later"]).ended_with(0).stdout;
    let files = TestDir::new("released-in-place-export");
    let export = files.write("later.jsonl", export);
    let bank = fs::read_to_string(BANK.file(BANK.script)).expect("it exists");
    let searching = files.write("searching.js", format!("{bank}{SEARCH_IN_ALL_ROOMS}"));
    let upgrade = ["upgrade", &searching, "--dry-run"];
    let import = ["import", &export, "--dry-run"];
    let cancel = ["pending", "--cancel", "none", "--room", "later"];
    let patch = files.write("patch.json", "[]");
    let edit = ["edit", &patch, "--room", "later", "--reason", "a test"];
    for command in [&import[..], &cancel[..], &upgrade[..], &edit[..]] {
        nodes[0].ask(command).says(&["needs format level 8"]);
    }

    within(|| {
        let raised = nodes[0].ask(&["upgrade", "--format-level"]);
        if raised.status == 0 { Ok(()) } else { Err(raised.stderr) }
    });
    assert_eq!(format_level(&nodes[0]), 8);
    nodes[0].ask(&import).ended_with(0);
    nodes[0].ask(&upgrade).ended_with(0);
}

mod slow {
    use super::*;

    const OF_THE_PACKAGE: &str = "../../packages/conflux/test/released";

    #[test]
    fn cluster_of_7f9c41fe_continues() {
        Sample { commit: "7f9c41fe", flags: SLEEP, room: Some("account/later"), ..BANK }.assert_continues();
    }

    #[test]
    fn cluster_of_47574abc_continues() {
        Sample { commit: "47574abc", flags: SLEEP, room: Some("account/later"), ..BANK }.assert_continues();
    }

    #[test]
    fn cluster_of_a5ee91b8_continues() {
        let sample = Sample {
            commit: "a5ee91b8",
            folder: OF_THE_PACKAGE,
            archive: "lists-cluster.tar.gz",
            script: "lists-2.js",
            expected: ("expected.json", ""),
            flags: SLEEP,
            call: &["add", "\"id\"", "\"new\""],
            room: Some("list/later"),
        };
        sample.assert_continues();
    }

    /// The archive needs `xz`.
    #[test]
    fn cluster_of_4497170c_continues() {
        let sample = Sample {
            commit: "4497170c",
            folder: OF_THE_PACKAGE,
            archive: "firm.tar.xz",
            script: "scripts/firm-3.js",
            expected: ("expected.json", "/moments/end"),
            flags: SLEEP,
            call: &["label", "\"new\""],
            room: Some("board/later"),
        };
        sample.assert_continues();
    }
}
