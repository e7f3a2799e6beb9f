//! Tests the counts of a script's mutations, timers and steps.

use serde_json::{Value, json};

use crate::common::{Node, TestDir, within};
use crate::dev_server::request;

const APP: &str = "const act = ({ state, reject }, how) => {
  if (how === 'reject') reject('no')
  if (how === 'fail') state.missing.field = 1
  state.count += 1
}
const user = {
  initialState: { count: 0 },
  tables: { users: { from: '', columns: { count: 'integer' }, indexes: [['count']] } },
  mutations: { act },
  internalMutations: { visit({ room, reject }) { if (room === 'user/ben') reject('muted') } },
}
const shop = {
  initialState: { count: 0 },
  mutations: {
    later({ schedule, time }, how) { schedule('bell', time, 'ring', [how]) },
    announce({ each }) { each('users', { count: 1 }, 'visit', []) },
  },
  internalMutations: { ring: act },
}
export const rooms = { user, shop }
";

#[test]
fn each_run_counts_under_its_declared_name() {
    let place = TestDir::new("function-runs");
    let node = Node::start(&place.write("app.js", APP), &[]);
    let perform = |room: &str, method: &str, args: Value| {
        let call = json!({"room": room, "method": method, "args": args});
        request(&node.at, "POST /perform", "", &call.to_string());
    };
    node.ask(&["perform", "act", "--room", "user/ben", "--timeout", "60s"]).ended_with(0);
    for how in ["pass", "reject", "fail"] {
        perform("user/anna", "act", json!([how]));
        perform(&format!("shop/{how}"), "later", json!([how]));
    }
    perform("shop/pass", "announce", json!([]));
    for (room, method) in [("user/anna", "invented"), ("user/anna", "later"), ("invented/anna", "act")] {
        perform(room, method, json!([]));
    }
    let dry_run = json!({"at": {"room": "user/anna"}, "method": "act", "args": []});
    assert_eq!(request(&node.at, "POST /inspect/dry-run", "", &dry_run.to_string()).0, 200);

    let expected = json!([
        ["mutation", "shop.announce", 1, 0, false],
        ["mutation", "shop.later", 3, 0, false],
        ["mutation", "user.act", 2, 1, true],
        ["timer", "shop.ring", 1, 1, true],
        ["timer", "user.visit", 1, 1, false],
    ]);
    within(|| {
        let (_, response) = request(&node.at, "GET /inspect/functions", "", "");
        let list: Value = serde_json::from_str(response.split_once("\r\n\r\n").expect("it has a body").1).unwrap();
        // A timer that has failed runs again.
        let row = |it: &Value| json!([it["type"], it["function"], it["done"], it["rejected"], it["failed"] != 0]);
        let rows = Value::from_iter(list["functions"].as_array().expect("it is a list").iter().map(row));
        if rows == expected { Ok(()) } else { Err(rows) }
    });
    let (_, metrics) = request(&node.at, "GET /metrics", "", "");
    for line in [
        r#"conflux_function_runs_total{node="a",type="mutation",function="user.act",outcome="failed"} 1"#,
        r#"conflux_function_seconds_bucket{node="a",type="mutation",function="user.act",le="+Inf"} 4"#,
    ] {
        assert!(metrics.lines().any(|it| it == line), "{line} is missing in {metrics}");
    }
}
