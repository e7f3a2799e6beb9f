//! The commands of the continuous backup, with a directory as the bucket.

use std::fs;

use conflux_testkit::files_with;
use serde_json::{Value, json};

use crate::common::{Node, Ran, TestDir, WORDS, conflux, within};

const NOTES: &str = "export const rooms = true, initialState = { notes: [] }
export const methods = { note: (context, text) => ({ text }) }
export function reduce(state, { text }) { state.notes.push(text) }
";

const MIGRATION: &str = "export const version = 2
export const migrate = ({ notes }) => ({ notes: notes.map((note) => note.toUpperCase()) })";

struct Site {
    place: TestDir,
    bucket: String,
    key: String,
}

impl Site {
    fn new(name: &str) -> Site {
        let place = TestDir::new(name);
        Site { bucket: place.path("bucket"), key: place.write("key", "0123456789abcdef".repeat(4)), place }
    }

    fn start(&self, script: &str, data: &str, more: &[&str]) -> Node {
        let flags = ["--data", &self.place.path(data), "--keep", &self.bucket, "--keep-key-file", &self.key];
        Node::start(&self.place.write("app.js", script), &[&flags, more, &["--keep-every", "100ms"]].concat())
    }

    /// Runs a command that takes the location after its first words.
    fn run(&self, command: &[&str], more: &[&str]) -> Ran {
        conflux(&[command, &[&self.bucket, "--keep-key-file", &self.key], more].concat(), "")
    }

    fn state(&self, more: &[&str]) -> Value {
        self.run(&["state", "--from"], more).ended_with(0).answers().remove(0)
    }
}

fn await_status(node: &Node, part: &str) -> Ran {
    within(|| match node.ask(&["status"]) {
        status if status.stdout.contains(part) => Ok(status),
        status => Err(status.stdout),
    })
}

#[test]
fn sleeping_rooms_are_restored_from_before_and_after_a_migration() {
    let site = Site::new("keep-rooms");
    let awake = ["--rooms-awake", "1"];
    let node = site.start(NOTES, "a", &awake);
    for room in ["r0", "r1", "r2", "r3"] {
        node.ask(&["perform", "note", "\"secret\"", "--room", room, "--timeout", "60s"]).ended_with(0);
    }
    await_status(&node, "of which 3 sleep");
    await_status(&node, "up to date").ended_with(0);
    let before = site.state(&["--room", "r0"])["time"].as_str().unwrap().to_owned();
    node.ask(&["upgrade", &site.place.write("new.js", [NOTES, MIGRATION].concat())]).ended_with(0);
    await_status(&node, "up to date");
    await_status(&node, "a needs attention (code): Restart all nodes").ended_with(1);
    let [old, new] = [&["--time", &before][..], &[]].map(|time| site.state(&[&["--room", "r0"], time].concat()));
    assert_eq!((&old["version"], &old["state"]["notes"]), (&json!(1), &json!(["secret"])));
    assert_eq!((&new["version"], &new["state"]["notes"]), (&json!(2), &json!(["SECRET"])));
    site.run(&["state", "--from"], &["--room", "r9"]).says(&["\"r9\" did not exist"]).ended_with(2);
    site.run(&["verify"], &["--at", &node.at]).ended_with(0).prints(&["with 4 rooms", "has the same digest"]);
    assert!(files_with(site.bucket.as_ref(), "secret").is_empty());
    drop(node);

    let empty = site.start(NOTES, "b", &[]);
    await_status(&empty, "needs attention (joining)").ended_with(1).prints(&["run `conflux restore "]);
    drop(empty);
    site.run(&["restore"], &["--id", "a", "--data", &site.place.path("a")]).ended_with(2).says(&["already"]);
    let restored =
        site.run(&["restore"], &["--id", "a", "--data", &site.place.path("b"), "--time", &before]).ended_with(0);
    assert_eq!(site.place.read("b/script/app.js"), NOTES);
    assert!(site.place.names("").iter().all(|name| !name.contains("scratch")));
    let generation = restored.stdout.split("--release-effects ").nth(1).unwrap().lines().next().unwrap();
    let node = site.start(NOTES, "b", &[&awake[..], &["--release-effects", generation]].concat());
    node.ask(&["perform", "note", "\"again\"", "--room", "r0", "--timeout", "60s"]).ended_with(0);
    node.ask(&["base", "--take-over"]).ended_with(0);
    node.ask(&["purge"]).ended_with(0).prints(&["bucket: purged"]).says(&["no earlier time can be restored"]);
    assert_eq!(site.state(&["--room", "r0"])["state"]["notes"], json!(["secret", "again"]));
    site.run(&["state", "--from"], &["--time", &before])
        .ended_with(2)
        .says(&["the earliest time that can be restored"]);
}

#[test]
fn a_damaged_object_names_the_last_time_that_is_left() {
    let site = Site::new("keep-damage");
    let node = site.start(WORDS, "a", &[]);
    for word in ["\"one\"", "\"two\"", "\"three\""] {
        node.ask(&["perform", "append", word, "--timeout", "60s"]).ended_with(0);
        await_status(&node, "up to date");
    }
    drop(node);
    let last = site.place.path(&format!("bucket/batches/{}", site.place.names("bucket/batches").pop().unwrap()));
    fs::write(&last, &fs::read(&last).unwrap()[..40]).unwrap();
    site.run(&["verify"], &[]).ended_with(1).says(&["is damaged"]);
    let refused = site.run(&["state", "--from"], &[]).ended_with(2);
    let time = refused.stderr.split("pass --time ").nth(1).unwrap().trim();
    assert_eq!(site.state(&["--time", time])["state"], json!(["one", "two"]));
    site.place.write("key", "x".repeat(32));
    site.run(&["verify"], &[]).ended_with(1).says(&["which the key file lacks"]);
}

#[test]
fn verify_notices_lost_last_calls_and_has_them_repaired() {
    let site = Site::new("keep-lost-calls");
    let node = site.start(WORDS, "a", &[]);
    node.ask(&["base"]).ended_with(0).prints(&["has read it back"]);
    node.ask(&["perform", "append", "\"one\"", "--timeout", "60s"]).ended_with(0);
    await_status(&node, "up to date, read back");
    for name in site.place.names("bucket/batches") {
        fs::remove_file(site.place.path(&format!("bucket/batches/{name}"))).unwrap();
    }
    site.run(&["verify"], &[]).ended_with(0).prints(&["not checked: whether the last calls are missing"]);
    site.run(&["verify"], &["--at", &node.at]).ended_with(1).prints(&["problem: the backup"]);
    node.ask(&["status"]).ended_with(1).prints(&["was damaged", "run `conflux base`"]);
    assert_eq!(site.state(&[])["state"], json!(["one"]));
    node.ask(&["base"]).ended_with(0);
    site.run(&["verify"], &["--at", &node.at]).ended_with(0).prints(&["same digest", "before the last two bases"]);
}

#[test]
fn options_that_would_keep_nothing_are_refused() {
    let site = Site::new("keep-options");
    let app = site.place.write("app.js", WORDS);
    let data = site.place.path("a");
    let node =
        ["node", &app, "--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0", "--data", &data, "--check"];
    let inside = site.place.path("a/bucket");
    let key = ["--keep-key-file", &site.key];
    for (flags, message) in [
        (vec!["--keep", &site.bucket], "--keep-key-file is missing"),
        (vec!["--keep-for", "1d"], "require a location"),
        ([&["--keep", &inside][..], &key].concat(), "inside the data directory"),
        ([&["--keep", "https://bucket.example"][..], &key].concat(), "set AWS_ENDPOINT_URL"),
        ([&["--keep", &site.bucket, "--keep-every", "1ms"][..], &key].concat(), "--keep-every is"),
    ] {
        conflux(&[&node[..], &flags].concat(), "").ended_with(2).says(&[message]);
    }
    site.run(&["restore"], &["--id", "a", "--data", &data]).ended_with(2).says(&["there is no backup"]);
}
