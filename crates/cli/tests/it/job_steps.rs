//! Runs a job on three nodes whose rooms sleep, and kills its leader.

use serde_json::{Value, json};

use crate::common::{Node, TestDir, free, within};

const FOLLOWERS: usize = 120;

/// Each step passes a receipt to the shop, and reads a room that only its random name selects.
const APP: &str = "export const rooms = true
export const initialState = { following: {}, got: 0, receipts: 0, report: null }
export const tables = {
  follows: { from: 'following.$other', indexes: [['other']] },
  inboxes: { from: '', columns: { got: 'integer' } },
}
export const mutations = {
  follow({ state }) { state.following.shop = true },
  post({ each }) { each('follows', { other: 'shop' }, 'notify', [], { done: 'announced' }) },
}
export const internalMutations = {
  notify({ state, room, read, also, uuid, reject }) {
    if (room === 'u100') reject('muted')
    read(uuid())
    // The job must last until the test has killed the leader.
    for (let round = 0; round < 50000; round++);
    state.got += 1
    also('shop', 'confirm', [])
  },
  confirm({ state }) { state.receipts += 1 },
  announced({ state }, counts) { state.report = counts },
}
";

/// Waits until the shop's state on a node satisfies `is_reached`, and returns that state.
fn await_shop(node: &Node, is_reached: impl Fn(&Value) -> bool) -> Value {
    within(|| {
        let ran = node.ask(&["state", "--room", "shop"]);
        let shop = ran.answers().pop().map(|mut answer| answer["state"].take());
        shop.filter(&is_reached).ok_or(ran.stdout + &ran.stderr)
    })
}

#[test]
fn a_job_reaches_each_sleeping_room_once_through_a_killed_leader() {
    let place = TestDir::new("job-steps");
    let app = place.write("app.js", APP);
    let [a, b, c] = free();
    let peers = format!("a={a},b={b},c={c}");
    let start = |id| Node::run(&app, &["--id", id, "--peers", &peers, "--data", &place.path(id), "--rooms-awake", "4"]);
    let mut nodes = Vec::from(["a", "b", "c"].map(start));
    nodes[0].ask(&["perform", "follow", "--room", "u100", "--timeout", "60s"]).ended_with(0);
    let calls = (101..100 + FOLLOWERS).map(|nth| json!({"room": format!("u{nth}"), "method": "follow", "args": []}));
    let calls = place.write("followers.jsonl", String::from_iter(calls.map(|call| format!("{call}\n"))));
    nodes[0].ask(&["import", &calls]).ended_with(0);
    let leader = within(|| {
        let is_leader = |node: &Node| {
            let status = node.ask(&["status"]).stdout;
            status.contains(&format!("of which {} sleep", FOLLOWERS - 4)) && role(node) == "leader"
        };
        nodes.iter().position(is_leader).ok_or("no leader has put the rooms to sleep".to_owned())
    });

    nodes[leader].ask(&["perform", "post", "--room", "shop"]).ended_with(0);
    await_shop(&nodes[leader], |shop| shop["receipts"] != 0);
    drop(nodes.remove(leader));

    let shop = await_shop(&nodes[0], |shop| !shop["report"].is_null());
    assert_eq!(shop["report"], json!({"rooms": FOLLOWERS - 1, "rejected": 1}));
    assert_eq!(shop["receipts"], FOLLOWERS - 1);
    within(|| {
        let ran = nodes[0].ask(&["sql", "select count(*) as rooms from inboxes where got = 1"]);
        if ran.answers() == [json!({"rooms": FOLLOWERS - 1})] { Ok(()) } else { Err(ran.stdout + &ran.stderr) }
    });
}

fn role(node: &Node) -> Value {
    let status = node.ask(&["status", "--json"]).answers().pop().unwrap_or_default();
    status.get(0).unwrap_or(&status)["role"].clone()
}
