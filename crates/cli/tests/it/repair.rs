//! Finds damaged rooms in the backup, puts one tenant back, and moves it to another cluster.

use std::collections::BTreeSet;
use std::fs;

use conflux::repair::{HoldChange, HoldStep};
use serde_json::{Value, json};

use crate::common::{Node, Ran, TestDir, conflux, container, within};

struct Site {
    place: TestDir,
    node: Node,
}

impl Site {
    fn new(name: &str, flags: &[&str]) -> Site {
        let place = TestDir::new(name);
        let key = place.write("key", "0123456789abcdef".repeat(4));
        let keep = ["--data", &place.path("a"), "--keep", &place.path("bucket"), "--keep-key-file", &key];
        let node = Node::start(&container("tenants.js"), &[&keep, flags, &["--keep-every", "100ms"]].concat());
        Site { place, node }
    }

    /// Returns the words of a command, followed by the options that name the backup.
    fn with_backup(&self, words: &[&str]) -> Vec<String> {
        within(|| {
            let status = self.node.ask(&["status"]).stdout;
            if status.contains("up to date") { Ok(()) } else { Err(status) }
        });
        let backup = ["--from", &self.place.path("bucket"), "--keep-key-file", &self.place.path("key")];
        words.iter().chain(&backup).map(|word| (*word).to_owned()).collect()
    }

    fn read_backup(&self, words: &[&str]) -> Ran {
        conflux(&Vec::from_iter(self.with_backup(words).iter().map(String::as_str)), "").ended_with(0)
    }

    fn perform(&self, room: &str, method: &str, arguments: &[Value]) -> Ran {
        let arguments = Vec::from_iter(arguments.iter().map(Value::to_string));
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        self.node.ask(&[&["perform", method], &arguments[..], &["--room", room, "--timeout", "60s"]].concat())
    }

    /// Makes a call in each of the rooms, and returns the index afterwards.
    fn perform_in_all(&self, rooms: &[String], method: &str, arguments: &Value) -> String {
        let lines =
            rooms.iter().map(|room| format!("{}\n", json!({"room": room, "method": method, "args": arguments})));
        conflux(&["import", "-", "--at", &self.node.at], &String::from_iter(lines)).ended_with(0);
        self.node.ask(&["state", "--room", "none"]).answers()[0]["index"].to_string()
    }

    fn state(&self, room: &str) -> Value {
        self.node.ask(&["state", "--room", room]).ended_with(0).answers()[0]["state"].take()
    }

    fn export(&self, name: &str, prefix: &str) -> String {
        self.place.write(name, self.node.ask(&["state", "--prefix", prefix]).ended_with(0).stdout)
    }

    fn import(&self, file: &str, flags: &[&str]) -> Ran {
        let digest = digest_of(&self.node.ask(&[&["import", file, "--dry-run"], flags].concat()).ended_with(0));
        self.node.ask(&[&["import", file, "--tested-on", &digest], flags].concat())
    }

    fn rows(&self) -> String {
        self.node
            .ask(&["sql", "select count(*) as n from issues", "--csv"])
            .ended_with(0)
            .stdout
            .lines()
            .nth(1)
            .unwrap()
            .into()
    }
}

fn digest_of(dry_run: &Ran) -> String {
    dry_run.stdout.rsplit("--tested-on ").next().unwrap().trim().into()
}

fn rooms_of(tenants: &[&str], count: usize) -> Vec<String> {
    tenants.iter().flat_map(|tenant| (0..count).map(move |nth| format!("{tenant}/{nth}"))).collect()
}

/// Returns the lines of the rooms in an export.
fn rooms_in(file: &str) -> Vec<String> {
    fs::read_to_string(file).unwrap().lines().filter(|line| line.starts_with(r#"{"room""#)).map(String::from).collect()
}

#[test]
fn a_statement_that_needs_much_memory_fails_alone() {
    let site = Site::new("sql-memory", &[]);
    let texts = Vec::from_iter((0..40).map(|nth| format!("hex(zeroblob({})) as t{nth}", 10_000_000 + nth)));
    site.node.ask(&["sql", &format!("select {}", texts.join(", "))]).says(&["more than 128 MiB of memory"]);
    site.node.ask(&["sql", "select length(hex(zeroblob(10000000))) as n"]).ended_with(0).prints(&["20000000"]);
}

#[test]
fn one_damaged_tenant_is_listed_put_back_and_undone() {
    let site = Site::new("repair-tenant", &["--rooms-awake", "20"]);
    let rooms = rooms_of(&["acme", "bolt", "crux"], 40);
    site.perform_in_all(&rooms, "create", &json!(["login:anna"]));
    site.perform("acme/1", "remind", &[json!(1500)]).ended_with(0);
    let good = site.perform_in_all(&rooms, "add", &json!(["1", "precious"]));
    let good_file = site.export("good.jsonl", "acme/");
    let damaged = &rooms[10..110];
    site.perform_in_all(damaged, "archive", &json!([]));
    site.perform("acme/2", "dismiss", &[]).ended_with(0);
    site.perform("acme/3", "copy", &[json!("bolt/0")]).ended_with(0);
    site.perform("acme/new", "create", &[json!("login:ben")]).ended_with(0);
    within(|| if site.state("acme/1")["digests"] == 1 { Ok(()) } else { Err("the reminder has not run".to_owned()) });

    let found = site.read_backup(&["log", "--method", "archive", "--since", &good, "--json"]).answers();
    let found = BTreeSet::from_iter(found.iter().map(|call| call["room"].as_str().unwrap()));
    assert_eq!(found, damaged.iter().map(String::as_str).collect());
    let young = site.read_backup(&["log", "--method", "archive", "--since", "2h", "--json"]);
    assert_eq!(young.says(&["the list begins after --since"]).answers().len(), 100);
    let parts = site.read_backup(&["log", "--method", "copy", "--json"]).answers();
    assert_eq!(BTreeSet::from_iter(parts.iter().filter_map(|it| it["room"].as_str())), ["acme/3", "bolt/0"].into());
    let live = site.node.ask(&["log", "--method", "archive", "--since", &good, "--limit", "1000", "--json"]);
    assert_eq!(live.ended_with(0).answers().len(), 100);

    let file =
        site.place.write("acme.jsonl", site.read_backup(&["state", "--index", &good, "--prefix", "acme/"]).stdout);
    assert_eq!(rooms_in(&file)[5..], rooms_in(&good_file)[5..]);
    let null = format!("{{\"room\":\"acme/1\",\"version\":1,\"state\":null}}\n{}", site.place.read("acme.jsonl"));
    let null = site.node.ask(&["import", &site.place.write("null.jsonl", null), "--dry-run"]);
    null.ended_with(2).says(&["null.jsonl, line 1", "must be an object"]);
    let broken = site.place.write("broken.jsonl", site.place.read("acme.jsonl").replace(r#"["login:anna"]"#, "null"));
    site.node.ask(&["import", &broken, "--dry-run"]).ended_with(0).prints(&["would fail"]);
    site.node.ask(&["import", &file]).ended_with(2).says(&["--dry-run first"]);
    let dry_run = site.with_backup(&["import", &file, "--dry-run"]);
    let dry_run = site.node.ask(&Vec::from_iter(dry_run.iter().map(String::as_str))).ended_with(0).prints(&[
        "0 created, 1 removed",
        "replaced: acme/39",
        "removed: acme/new",
        "precious",
        "acme/10  archive",
        "has also changed bolt/0, which is outside the scope",
        "rejects login:anna now, and would admit them",
    ]);

    site.perform("acme/4", "add", &[json!("2"), json!("unseen")]).ended_with(0);
    site.node.ask(&["import", &file, "--tested-on", &digest_of(&dry_run)]).ended_with(3).says(&["nothing was changed"]);
    let before = site.export("before.jsonl", "acme/");
    let others = site.export("others.jsonl", "bolt/");
    assert_eq!(site.rows(), "23");
    site.import(&file, &[]).ended_with(0);
    assert_eq!(site.state("acme/39")["issues"], json!({"1": {"title": "precious"}}));
    assert_eq!(site.rows(), "51");
    assert_eq!(rooms_in(&site.export("after.jsonl", "bolt/")), rooms_in(&others));
    // The state waits for the reminder, so that runs again.
    within(|| if site.state("acme/1")["digests"] == 1 { Ok(()) } else { Err("the reminder has not run".to_owned()) });
    let timers = site.state("acme/1")["$conflux"]["order"].take();
    assert_eq!(timers, json!(["digest"]));
    site.node.ask(&["status"]).ended_with(0);

    let undo = format!("{file}.undo");
    assert_eq!(rooms_in(&undo), rooms_in(&before));
    site.import(&site.export("same.jsonl", "acme/"), &[]).ended_with(0).prints(&["already as in the file"]);
    site.perform("acme/4", "archive", &[]).ended_with(0);
    site.import(&file, &[]).ended_with(2).says(&["is never overwritten"]);
    site.import(&undo, &[]).ended_with(0);
    assert_eq!(rooms_in(&site.export("after.jsonl", "acme/")), rooms_in(&before));
    assert_eq!(
        site.read_backup(&["state", "--room", "acme/new"]).answers()[0]["state"]["members"],
        json!(["login:ben"])
    );
}

#[test]
fn a_moved_tenant_runs_its_timers_and_effects_only_in_the_second_cluster() {
    let (first, second) = (Site::new("repair-first", &[]), Site::new("repair-second", &[]));
    first.perform_in_all(&rooms_of(&["acme"], 3), "create", &json!(["login:anna"]));
    first.perform("acme/1", "invite", &[]).ended_with(0);
    let call = json!({"room": "acme/1", "method": "remind", "args": [5000]});
    conflux(&["import", "-", "--at", &first.node.at], &call.to_string()).ended_with(0);
    first.node.ask(&["rooms", "--prefix", "acme/", "--hold"]).ended_with(0);
    let held = first.state("acme/1");
    first
        .node
        .ask(&["perform", "archive", "--room", "acme/1", "--timeout", "1s"])
        .ended_with(1)
        .says(&["holds the room \"acme/1\""]);
    first.perform("bolt/1", "archive", &[]).ended_with(0);

    let file = first.export("acme.jsonl", "acme/");
    let with_wrong_backup = second.with_backup(&["import", &file, "--dry-run"]);
    let refused = first.node.ask(&Vec::from_iter(with_wrong_backup.iter().map(String::as_str)));
    refused.ended_with(2).says(&["is not the backup of this cluster"]);
    second.node.ask(&["import", &file, "--dry-run"]).ended_with(0).prints(&["3 created", "which is not open any more"]);
    second.import(&file, &["--release-effects"]).ended_with(0);
    within(|| if second.state("acme/1")["digests"] == 1 { Ok(()) } else { Err("the reminder has not run".to_owned()) });
    assert_eq!(second.state("acme/1")["$conflux"]["effectCount"], 1);
    assert_eq!(first.state("acme/1"), held);
    first.node.ask(&["status"]).ended_with(0).prints(&["an operator has held the rooms \"acme/*\""]);
    first.node.ask(&["rooms", "--prefix", "acme", "--release"]).ended_with(1).says(&["no hold has exactly"]);

    // The way back keeps the mail that the hold has kept from running.
    let removal = first.place.write("remove.jsonl", first.place.read("acme.jsonl").lines().last().unwrap());
    first.import(&removal, &[]).ended_with(0);
    first.import(&format!("{removal}.undo"), &[]).ended_with(0);
    assert_eq!(first.state("acme/1"), held);
}

#[test]
fn a_hold_is_listed_named_by_a_refusal_and_released_by_its_id() {
    let site = Site::new("repair-hold-id", &[]);
    let rooms = rooms_of(&["acme"], 5);
    site.node.ask(&["rooms", "--rooms", &site.place.write("rooms", rooms.join("\n")), "--hold"]).ended_with(0);
    let listed = site.node.ask(&["rooms", "--holds"]).ended_with(0).stdout;
    assert_eq!(Vec::from_iter(listed.lines().filter_map(|line| line.strip_prefix("  room "))), rooms);
    let id = listed.split(' ').next().unwrap();
    site.node.ask(&["status"]).prints(&[&format!("(hold {id})")]);
    site.node.ask(&["perform", "archive", "--room", "acme/4", "--timeout", "1s"]).says(&[&format!("(hold {id})")]);

    site.node.ask(&["rooms", "--release", "0"]).ended_with(1).says(&["no hold has the id"]);
    site.node.ask(&["rooms", "--release", id]).ended_with(0);
    site.perform("acme/4", "archive", &[]).ended_with(0);
    site.node.ask(&["rooms", "--holds"]).ended_with(0).says(&["no room is held"]);
    site.node.ask(&["rooms", "--prefix", &"a".repeat(129), "--hold"]).ended_with(2).says(&["at most 128"]);
}

#[test]
fn a_line_is_measured_before_its_state_is_built() {
    let site = Site::new("repair-measure", &["--room-bytes-max", "20000"]);
    let last_line = fs::read_to_string(site.export("empty.jsonl", "acme/")).unwrap();
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    for (value, problem) in [
        (format!("[{}0]", "{},".repeat(10_000)), Some("a room is full at 20000")),
        (nested(100), Some("nests 101 levels deep")),
        ("9007199254740993".into(), Some("would change the number 9007199254740993")),
        (nested(99), None),
        (format!("[{}\"{}\"]", " ".repeat(30_000), "\\u00e9".repeat(5000)), None),
    ] {
        let line =
            format!(r#"{{"room":"acme/1","version":1,"state":{{"issues":{{}},"members":[],"digests":{value}}}}}"#);
        let ran = site.node.ask(&["import", &site.place.write("acme.jsonl", line + "\n" + &last_line), "--dry-run"]);
        match problem {
            Some(problem) => ran.ended_with(2).says(&["line 1", problem]),
            None => ran.ended_with(0),
        };
    }
}

#[test]
fn an_interrupted_import_resumes_with_its_first_way_back_and_migrates() {
    let site = Site::new("repair-resume", &[]);
    let rooms = rooms_of(&["acme"], 3);
    site.perform_in_all(&rooms, "add", &json!(["1", "precious"]));
    let file = site.export("acme.jsonl", "acme/");
    site.perform_in_all(&rooms, "archive", &json!([]));
    let migration = "export const version = 2\nexport const migrate = (state) => ({ ...state, digests: 100 })";
    let script = fs::read_to_string(container("tenants.js")).unwrap() + migration;
    site.node.ask(&["upgrade", &site.place.write("new.js", script)]).ended_with(0);

    // These are the steps of an import that has crashed before its first write.
    let digest = digest_of(&site.node.ask(&["import", &file, "--dry-run"]).ended_with(0));
    let scope = conflux::RoomScope::new(["acme/".to_owned()], []);
    let import = Some(conflux_http::parse_digest(&digest).unwrap());
    let client = conflux_http::client::Client::new([&site.node.at]).unwrap();
    client.change_hold(&HoldChange { scope, import, step: HoldStep::Begin }).unwrap();
    site.place.write("acme.jsonl.undo", "the first way back");
    site.node.ask(&["status"]).prints(&[&format!("the import with --tested-on {digest} has held")]);

    site.node.ask(&["import", &file, "--tested-on", &digest]).ended_with(0).says(&["resuming"]);
    assert_eq!(site.place.read("acme.jsonl.undo"), "the first way back");
    assert_eq!(site.state("acme/2"), json!({"issues": {"1": {"title": "precious"}}, "members": [], "digests": 100}));
    site.perform("acme/2", "archive", &[]).ended_with(0);
}

#[test]
fn a_room_near_its_limit_and_many_rooms_are_troubles() {
    let site = Site::new("repair-limits", &["--room-bytes-max", "20000", "--rooms-max", "10"]);
    let await_status = |code: i32, part: &str| {
        within(|| match site.node.ask(&["status"]) {
            status if status.stdout.contains(part) && status.stdout.contains("needs attention") == (code == 1) => {
                Ok(status)
            }
            status => Err(status.stdout),
        })
        .ended_with(code)
    };
    let add =
        |id: &str, bytes: usize| site.perform("acme/1", "add", &[json!(id), json!("x".repeat(bytes))]).ended_with(0);
    add("1", 17_000);
    await_status(1, "more than 80 % of the 20000 bytes").prints(&["needs attention (limit)"]);
    add("2", 4000);
    add("3", 100);
    await_status(1, "refuses users");

    site.perform("acme/1", "archive", &[]).ended_with(0);
    await_status(0, "leader");

    site.perform_in_all(&rooms_of(&["bolt"], 8), "create", &json!(["login:anna"]));
    await_status(1, "more than 80 % of the 10 rooms");
}
