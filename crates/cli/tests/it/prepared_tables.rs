//! Tests deploys that disturb the preparation of their tables.

use std::thread;

use serde_json::{Value, json};

use crate::common::{Lines, Node, TestDir, within};
use crate::dev_server::request;

const APP: &str = "export const rooms = true
export const initialState = { role: 'member', tag: '', outbox: {} }
export const methods = { tag: (state, tag) => ({ tag }) }
export const internal = { sent: () => ({ tag: '' }) }
export const reduce = (state, { tag }) => ({ ...state, tag, outbox: {} })
export const tables = { roles: { from: '', columns: { role: 'text' } } }
";

/// The mails have no receiver, so the sweep stops until calls remove them. The odd room stays as it is.
const STALLING: &str = "export const version = 2
const MAIL = { '00000000-0000-4000-8000-000000000001': { run: 'mail', args: null, method: 'sent' } }
export const migrate = (state) => (state.tag === 'odd' ? state : { ...state, outbox: MAIL })
export const effects = (state) => state.outbox
";

/// Returns a version whose `migrate` runs `statement` for the odd room, and then gives it a role.
fn migrating(statement: &str, role: &str) -> String {
    format!(
        "{APP}export const version = 2
export function migrate(state) {{
  if (state.tag !== 'odd') return state
  {statement}
  return {{ ...state, role: '{role}' }}
}}"
    )
}

/// Makes a preparation take several requests of the leader.
const SLOW: &str = "for (let round = 0; round < 2e7; round++);";

/// Writes one call for each of `count` rooms that sort before the odd one.
fn calls(place: &TestDir, file: &str, count: usize) -> String {
    let calls = (0..count).map(|nth| json!({"room": format!("r{nth}"), "method": "tag", "args": ["plain"]}));
    place.write(file, String::from_iter(calls.map(|call| format!("{call}\n"))))
}

/// Starts a node with the odd room `z`, and then fills `others` rooms. At most two rooms stay awake.
fn start(place: &TestDir, others: usize) -> (Node, Lines) {
    let options = ["--data", &place.path("data"), "--rooms-awake", "2"];
    let (node, log) = Node::start_with_log(&place.write("app.js", APP), "127.0.0.1:0", &options);
    let odd = json!({"room": "z", "method": "tag", "args": ["odd"]});
    node.ask(&["import", &place.write("odd.jsonl", format!("{odd}\n"))]).ended_with(0);
    if others > 0 {
        node.ask(&["import", &calls(place, "first.jsonl", others)]).ended_with(0);
        within(|| {
            let status = node.ask(&["status"]).stdout;
            if status.contains(&format!("of which {} sleep", others - 1)) { Ok(()) } else { Err(status) }
        });
    }
    (node, log)
}

/// Upgrades without a dry run, and returns the status and the text of the response.
fn upgrade(node: &Node, source: &str) -> (u16, String) {
    let body = json!({"edition": {"entry": "app.js", "files": {"app.js": source}}});
    request(&node.at, "POST /editions", "", &body.to_string())
}

fn odd_role(node: &Node) -> Value {
    within(|| {
        let ran = node.ask(&["sql", "select role from roles where room = 'z'"]);
        ran.answers().pop().map(|row| row["role"].clone()).ok_or(ran.stderr)
    })
}

#[test]
fn a_preparation_keeps_to_the_limits_of_a_trial() {
    // The odd room is awake at first, and then sleeps.
    for others in [0, 8] {
        let place = TestDir::new(&format!("prepared-limits-{others}"));
        let (node, mut log) = start(&place, others);
        // The limit on weight applies together with that on time, and takes no 10 s to reach.
        let heavy = "state = { ...state, heavy: Array(100).fill('x'.repeat(2 ** 20)) }";
        let (status, response) = upgrade(&node, &migrating(heavy, "admin"));
        assert_eq!(status, 409, "{response}");
        log.text_through("the new tables cannot be prepared");
        assert_eq!(upgrade(&node, &migrating("", "editor")).0, 200);
        assert_eq!(odd_role(&node), "editor");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_near_its_memory_limit_deploys_without_a_preparation() {
    let place = TestDir::new("prepared-memory");
    let (node, mut log) = start(&place, 0);
    // A first deploy starts the threads that the second one needs.
    assert_eq!(upgrade(&node, &format!("{APP}// changed")).0, 200);
    let id = node.process_id();
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).expect("the node runs");
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB")).expect("Linux has it");
    let limit = size.trim().parse::<u64>().expect("it is a number") * 1024 / 3 * 4;
    let limited = std::process::Command::new("prlimit").args([format!("--pid={id}"), format!("--as={limit}")]).status();
    assert!(limited.expect("prlimit is installed").success());

    assert_eq!(upgrade(&node, &migrating("", "editor")).0, 200);
    log.text_through("their selects may pause: this process uses");
    assert_eq!(odd_role(&node), "editor");
}

#[test]
fn one_of_two_simultaneous_deploys_wins() {
    let place = TestDir::new("prepared-rivals");
    let node = &start(&place, 0).0;
    let roles = ["admin", "editor"];
    let statuses = thread::scope(|scope| {
        let deploys = roles.map(|role| scope.spawn(move || upgrade(node, &migrating(SLOW, role)).0));
        deploys.map(|deploy| deploy.join().expect("the node responds"))
    });
    let winner = statuses.iter().position(|status| *status == 200).expect("one deploy succeeds");
    assert_eq!(statuses[1 - winner], 409);
    assert_eq!(odd_role(node), roles[winner]);
}

#[test]
fn rows_that_were_prepared_during_a_sweep_do_not_outlive_it() {
    const OTHERS: usize = 400;
    let place = TestDir::new("prepared-sweep");
    let (node, _) = start(&place, OTHERS);
    assert_eq!(upgrade(&node, &format!("{APP}{STALLING}")).0, 200);
    thread::scope(|scope| {
        let deploy = scope.spawn(|| upgrade(&node, &migrating(SLOW, "admin")));
        let next = place.0.join("data/tables.next");
        within(|| if next.exists() || deploy.is_finished() { Ok(()) } else { Err("no preparation has begun") });
        node.ask(&["import", &calls(&place, "again.jsonl", OTHERS)]).ended_with(0);
        let (status, response) = deploy.join().expect("the node responds");
        assert_eq!(status, 200, "{response}");
    });

    // The room has met the new `migrate` only if the upgrade has overtaken the sweep.
    let role = odd_role(&node);
    let (_, state) = request(&node.at, "GET /state?room=z", "", "");
    assert!(state.contains(&role.to_string()), "{role} in {state}");
    // The writer must get this right without the scan.
    let (_, metrics) = request(&node.at, "GET /metrics", "", "");
    let mismatches = metrics.lines().find(|line| line.starts_with("conflux_tables_mismatches_total"));
    assert!(mismatches.is_some_and(|line| line.ends_with(" 0")), "{mismatches:?}");
}

#[test]
fn an_uploaded_script_without_rules_has_its_guard_checked() {
    let place = TestDir::new("uploaded-guard");
    let node = Node::start(&place.write("app.js", APP), &[]);
    let (status, text) = upgrade(&node, &format!("{APP}export const beforeMutation = 1"));
    assert!(status >= 400 && text.contains("must be one function"), "{status}: {text}");
}
