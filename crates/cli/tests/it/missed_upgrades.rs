//! Gives a node a file of tables from before upgrades, as if it had been down during them.

use std::fs;

use serde_json::{Value, json};

use crate::common::{Node, TestDir, within};
use crate::dev_server::request;

const APP: &str = "export const rooms = true
export const initialState = { role: 'member', isUsed: false, outbox: {} }
export const methods = { create: () => ({}) }
export const internal = { sent: () => ({}) }
export const reduce = (state) => ({ ...state, isUsed: true })
export const tables = { roles: { from: '', columns: { role: 'text' } } }
";

/// The mails have no receiver, so their rooms stay awake, and the sweep stops before its end.
const WRONG: &str = "export const version = 2
const MAIL = { '00000000-0000-4000-8000-000000000001': { run: 'mail', args: null, method: 'sent' } }
export const migrate = (state) => ({ ...state, role: 'admin', outbox: MAIL })
export const effects = (state) => state.outbox
";

const CORRECTED: &str = "export const version = 2, migrate = (state) => state";

const ROOMS: usize = 500;

fn admins(node: &Node) -> Value {
    within(|| {
        let ran = node.ask(&["sql", "select count(*) as n from roles where role = 'admin'"]);
        ran.answers().pop().map(|row| row["n"].clone()).ok_or(ran.stderr)
    })
}

fn await_sleep(node: &Node) {
    within(|| {
        let status = node.ask(&["status"]).stdout;
        let is_swept = !status.contains("sweep") && !status.contains("adapted");
        if is_swept && status.contains(&format!("of which {} sleep", ROOMS - 2)) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn rows_of_a_replaced_migration_do_not_survive_the_sweep() {
    let place = TestDir::new("missed-upgrades");
    let data = place.path("data");
    let start = |app: &str| Node::start(app, &["--data", &data, "--rooms-awake", "2"]);
    let wrong = place.write("wrong.js", format!("{APP}{WRONG}"));
    let corrected = place.write("corrected.js", format!("{APP}{CORRECTED}"));
    let calls = (0..ROOMS).map(|nth| json!({"room": format!("r{nth}"), "method": "create", "args": []}));
    let calls = place.write("calls.jsonl", String::from_iter(calls.map(|call| format!("{call}\n"))));

    let node = start(&place.write("app.js", APP));
    node.ask(&["import", &calls]).ended_with(0);
    await_sleep(&node);
    node.ask(&["upgrade", &wrong, "--force"]).ended_with(0);
    assert_eq!(admins(&node), json!(ROOMS));
    drop(node);
    let files = ["tables", "tables-wal"].map(|name| place.0.join("data").join(name));
    let saved = files.each_ref().map(|file| fs::read(file).unwrap_or_default());

    let node = start(&wrong);
    within(|| {
        let ran = node.ask(&["upgrade", &corrected, "--force"]);
        if ran.status == 0 { Ok(()) } else { Err(ran.stdout + &ran.stderr) }
    });
    await_sleep(&node);
    let converted = admins(&node);
    assert_ne!(converted, json!(ROOMS));
    drop(node);

    for (file, bytes) in files.iter().zip(saved) {
        fs::write(file, bytes).expect("the directory is writable");
    }
    let node = start(&corrected);
    assert_eq!(admins(&node), converted);
    // The writer must get this right without the scan.
    let (_, metrics) = request(&node.at, "GET /metrics", "", "");
    let mismatches = metrics.lines().find(|line| line.starts_with("conflux_tables_mismatches_total"));
    assert!(mismatches.is_some_and(|line| line.ends_with(" 0")), "{mismatches:?}");
}
