//! Starts, follows, lists and cancels jobs as an operator, and carries them through imports and upgrades.

use std::fmt::Write as _;

use conflux_http::client::Client;
use serde_json::{Value, json};

use crate::common::{Node, Ran, Running, TestDir, conflux, free, program, within};

const USERS: &str = r#"
export const rooms = true
export const initialState = { plan: null, credit: 0 }
export const tables = { users: { from: '', columns: { plan: 'text' }, indexes: [['plan']] } }
export const mutations = {
  join({ state }, plan) { state.plan = plan },
}
export const internalMutations = {
  grant({ state, reject }, credit) {
    if (state.plan === 'banned') reject('This user is banned.')
    if (state.plan === 'odd') throw new Error('an odd plan')
    state.credit += credit
  },
  write({ state }, length) { state.notes = 'x'.repeat(length) },
}
"#;

/// Creates the rooms `user/0`, `user/1` and so on, with these plans.
fn join(at: &str, plans: &[&str]) {
    let mut lines = String::new();
    for (nth, plan) in plans.iter().enumerate() {
        writeln!(lines, "{}", json!({"room": format!("user/{nth}"), "method": "join", "args": [plan]})).unwrap();
    }
    conflux(&["import", "-", "--at", at], &lines).ended_with(0);
}

fn start(name: &str, plans: &[&str]) -> (TestDir, Node) {
    let place = TestDir::new(name);
    let node = Node::start(&place.write("app.js", USERS), &[]);
    join(&node.at, plans);
    (place, node)
}

fn state(node: &Node, room: &str) -> Value {
    node.ask(&["state", "--room", room]).ended_with(0).answers()[0]["state"].take()
}

/// Starts a job that a room with an odd plan keeps open, and returns its id.
fn stalled_job(node: &Node) -> String {
    let stalled = node.ask(&["each", "users", "grant", "5", "--json"]).ended_with(1);
    let stalled = stalled.says(&["set aside user/1", "an odd plan", "each --follow", "pending --cancel"]);
    let result = stalled.answers().remove(0);
    assert_eq!((&result["state"], &result["aside"]), (&json!("open"), &json!(1)));
    result["id"].as_str().unwrap().to_owned()
}

#[test]
fn a_backfill_reaches_each_matching_room_once() {
    let (_place, node) = start("backfill-once", &["free", "paid", "free", "banned"]);
    let grant = ["each", "users", "grant", "5", "--where", r#"{"plan": "free"}"#, "--request-id", "credit-1"];
    let first = node.ask(&grant).ended_with(0).prints(&["finished: 2 succeeded, 0 rejected"]);
    let first = first.says(&["in room \"user/0\"", "matching rooms: 2"]);
    let repeated = node.ask(&[&grant[..], &["--no-wait"]].concat()).ended_with(0);
    let id = repeated.stdout.trim();
    assert!(first.stderr.contains(&format!("the job {id} ")), "{id} is not in {}", first.stderr);
    node.ask(&["each", "--follow", id]).ended_with(0).prints(&["finished: 2 succeeded"]);
    assert_eq!(["user/0", "user/1", "user/2"].map(|room| state(&node, room)["credit"].take()), [5, 0, 5]);

    let all = node.ask(&["each", "users", "grant", "1", "--room", "user/2", "--json"]).ended_with(3);
    let result = all.answers().remove(0);
    assert_eq!([&result["room"], &result["rooms"], &result["rejected"]], [&json!("user/2"), &json!(3), &json!(1)]);
    node.ask(&["status"]).ended_with(0).prints(&["jobs: 0 open", "grant in users", "finished"]);
}

#[test]
fn a_mistaken_backfill_starts_no_job() {
    let (_place, node) = start("backfill-mistakes", &["free"]);
    let grant_where = |conditions| node.ask(&["each", "users", "grant", "5", "--where", conditions]);
    grant_where(r#"{"plan": "it's gone"}"#).ended_with(0).says(&["no room has a matching row"]);
    grant_where(r#"{"plam": "free"}"#).ended_with(2).says(&["no column \"plam\"", "room, plan"]);
    grant_where(r#"{"plan": {"gt": "a"}}"#).ended_with(2).says(&["only equalities"]);
    grant_where("[]").ended_with(2).says(&["must be a JSON object"]);
    node.ask(&["each", "people", "grant"]).ended_with(2).says(&["no table \"people\"", "users"]);
    node.ask(&["each", "users", "grand"]).ended_with(2).says(&["no mutation \"grand\"", "grant"]);
    node.ask(&["each", "--follow", "none"]).ended_with(1).says(&["knows no job"]);
    node.ask(&["pending"]).ended_with(0).says(&["no such timers, effects or jobs"]);
    assert_eq!(state(&node, "user/0")["credit"], 0);
}

#[test]
fn a_backfill_is_checked_although_no_room_matches() {
    let place = TestDir::new("backfill-no-match");
    let node = Node::start(&place.write("app.js", USERS.replace(", indexes: [['plan']]", "")), &[]);
    node.ask(&["each", "users", "grant", "5"]).ended_with(0).says(&["no room has a matching row"]);
    node.ask(&["each", "users", "grand"]).ended_with(2).says(&["no mutation \"grand\""]);
    let unindexed = node.ask(&["each", "users", "grant", "5", "--where", r#"{"plan": "free"}"#]);
    unindexed.ended_with(2).says(&["add ['plan'] to its `indexes`"]);
}

#[test]
fn the_clusters_refusal_of_a_backfill_has_one_prefix() {
    let (_place, node) = start("backfill-refused", &["free"]);
    let conditions = json!({"plan": "x".repeat(5000)}).to_string();
    node.ask(&["perform", "join", &json!("x".repeat(5000)).to_string(), "--room", "user/1"]).ended_with(0);
    let refused = node.ask(&["each", "users", "grant", "5", "--where", &conditions]);
    refused.ended_with(1).says(&["refused: each got conditions"]);
}

#[cfg(unix)]
#[test]
fn a_failing_job_is_shown_outlives_its_command_and_is_cancelled() {
    let (_place, node) = start("backfill-failing", &["free", "odd", "free"]);
    let id = stalled_job(&node);
    let status = node.ask(&["status"]).ended_with(1);
    let status = status.prints(&["jobs: 1 open", &id, "user/2", "an odd plan", "attention (jobs)"]);
    assert!(!status.stdout.contains("attention (timers)"), "{}", status.stdout);
    node.ask(&["pending"]).ended_with(0).prints(&[&id, "job grant in users"]);
    let job = node.ask(&["pending", "--json"]).ended_with(0).answers()[0]["job"].take();
    assert_eq!((&job["rooms"], &job["aside"][0]["room"]), (&json!(2), &json!("user/1")));

    let follow = || Running::start(&mut program(&["each", "--follow", &id, "--at", &node.at]));
    let mut interrupted = follow();
    let mut messages = interrupted.stderr_lines();
    messages.line_with("set aside user/1");
    interrupted.signal("-INT");
    assert!(messages.line_with("to cancel it").contains(&id));
    assert_eq!(interrupted.end(), Some(130));

    let mut patient = follow();
    let mut messages = patient.stderr_lines();
    messages.line_with("set aside user/1");
    node.ask(&["pending", "--cancel", &id]).ended_with(0).prints(&["is cancelled"]);
    patient.stdout_lines().line_with("cancelled: 2 succeeded");
    assert_eq!(patient.end(), Some(1));
    assert_eq!(state(&node, "user/0"), json!({"plan": "free", "credit": 5}));
    node.ask(&["status"]).ended_with(0);
}

#[test]
fn a_follower_shows_a_job_also_after_an_election() {
    let place = TestDir::new("backfill-follower");
    let app = place.write("app.js", USERS);
    let [a, b, c] = free();
    let peers = format!("a={a},b={b},c={c}");
    let mut nodes = Vec::from(["a", "b", "c"].map(|id| Node::run(&app, &["--id", id, "--peers", &peers])));
    nodes[0].ask(&["perform", "join", "\"free\"", "--room", "user/0", "--timeout", "60s"]).ended_with(0);
    join(&nodes[0].at, &["free", "odd"]);
    let position_of = |nodes: &[Node], role: &str| {
        let has_role = |node: &Node| Client::new([&node.at]).unwrap().status().is_ok_and(|status| status.role == role);
        within(|| nodes.iter().position(has_role).ok_or("no node has the role"))
    };
    let listed_job = |nodes: &[Node]| {
        within(|| {
            let status = nodes[position_of(nodes, "follower")].ask(&["status", "--json"]);
            let job = status.answers()[0][0]["jobs"]["listed"][0].clone();
            if job.is_null() { Err(status.stdout) } else { Ok(job) }
        })
    };

    let id = stalled_job(&nodes[position_of(&nodes, "follower")]);
    assert_eq!(listed_job(&nodes)["id"], id);
    let at = Vec::from_iter(nodes.iter().map(|node| node.at.as_str())).join(",");
    let mut follow = Running::start(&mut program(&["each", "--follow", &id, "--room", "user/0", "--at", &at]));
    let mut messages = follow.stderr_lines();
    messages.line_with("set aside user/1");

    let leader = position_of(&nodes, "leader");
    drop(nodes.remove(leader));
    let job = listed_job(&nodes);
    assert_eq!([&job["id"], &job["rooms"], &job["aside"]], [&json!(id), &json!(1), &json!(1)]);
    nodes[0].ask(&["pending", "--cancel", &id, "--room", "user/0"]).ended_with(0);
    follow.stdout_lines().line_with("cancelled: 1 succeeded");
    assert_eq!(follow.end(), Some(1));
}

#[test]
fn a_dry_run_names_the_jobs_that_new_code_cannot_run() {
    let (place, node) = start("backfill-upgrade", &["free", "odd"]);
    node.ask(&["each", "users", "grant", "5", "--where", r#"{"plan": "odd"}"#]).ended_with(1);
    let dry_run = |old: &str, new: &str| {
        let ran = node.ask(&["upgrade", &place.write("next.js", USERS.replace(old, new)), "--dry-run"]);
        ran.stdout + &ran.stderr
    };
    for (old, new, reason) in [
        ("grant(", "award(", "no mutation \"grant\""),
        (", indexes: [['plan']]", "", "add ['plan'] to its `indexes`"),
        ("{ users:", "{ people:", "there is no table \"users\""),
    ] {
        let output = dry_run(old, new);
        assert!(output.contains("open jobs would pause") && output.contains(reason), "{output}");
    }
    assert!(!dry_run("an odd plan", "a strange plan").contains("open jobs"));
}

#[test]
fn an_import_does_not_start_an_ended_job_again() {
    let (place, node) = start("backfill-import", &["free", "odd"]);
    let id = stalled_job(&node);
    let file = place.write("users.jsonl", node.ask(&["state", "--prefix", "user/"]).ended_with(0).stdout);
    let dry_run = |flags: &[&str]| node.ask(&[&["import", &file, "--dry-run"], flags].concat());
    let import = |dry_run: Ran| {
        let digest = dry_run.stdout.rsplit("--tested-on ").next().unwrap().trim();
        node.ask(&["import", &file, "--tested-on", digest]).ended_with(0);
    };

    node.ask(&["pending", "--cancel", &id]).ended_with(0);
    node.ask(&["perform", "join", "\"paid\"", "--room", "user/0"]).ended_with(0);
    dry_run(&["--release-effects"]).ended_with(0).prints(&[&id, "also outside the scope"]);
    let edited = place.read("users.jsonl").replace(r#""mutation":"grant""#, r#""mutation":"gone""#);
    let edited = place.write("edited.jsonl", edited);
    node.ask(&["import", &edited, "--dry-run", "--release-effects"]).says(&["a job could not run", "gone"]);

    import(dry_run(&[]).ended_with(0).prints(&[&id, "which is not open in this cluster"]));
    assert_eq!(state(&node, "user/0"), json!({"plan": "free", "credit": 5}));
}

#[test]
fn a_job_gives_up_a_full_room_unless_it_shrinks_it() {
    let place = TestDir::new("backfill-full");
    let node = Node::start(&place.write("app.js", USERS), &["--room-bytes-max", "2000"]);
    join(&node.at, &["free", "paid"]);
    node.ask(&["perform", "write", "4000", "--room", "user/1"]).ended_with(0);
    within(|| {
        let status = node.ask(&["status"]).stdout;
        if status.contains("refuses users") { Ok(()) } else { Err(status) }
    });

    let write =
        |length| node.ask(&["each", "users", "write", length, "--where", r#"{"plan": "paid"}"#, "--room", "user/0"]);
    let grown = write("5000").ended_with(3).prints(&["finished: 0 succeeded, 1 rejected, 0 set aside"]);
    grown.says(&["gave up user/1", "--room-bytes-max"]);
    let reports = node.ask(&["failures", "--room", "user/1", "--json"]).ended_with(0);
    reports.prints(&[r#""type":"timer""#, r#"write","room":"user/1""#, "--room-bytes-max"]);
    node.ask(&["status"]).prints(&["jobs: 0 open", "has given up the room"]);
    write("3000").ended_with(0).prints(&["finished: 1 succeeded"]);
    assert_eq!(state(&node, "user/1")["notes"], "x".repeat(3000));
}

#[test]
fn a_job_ends_when_an_import_removes_its_room() {
    let (place, node) = start("backfill-removed", &["odd"]);
    let file = place.write("users.jsonl", node.ask(&["state", "--prefix", "user/"]).ended_with(0).stdout);
    node.ask(&["each", "users", "grant", "5", "--room", "user/new"]).ended_with(1);

    let dry_run = node.ask(&["import", &file, "--dry-run"]).ended_with(0);
    let digest = dry_run.stdout.rsplit("--tested-on ").next().unwrap().trim();
    node.ask(&["import", &file, "--tested-on", digest]).ended_with(0);
    within(|| {
        let status = node.ask(&["status"]).stdout;
        if status.contains("jobs: 0 open") { Ok(()) } else { Err(status) }
    });
}
