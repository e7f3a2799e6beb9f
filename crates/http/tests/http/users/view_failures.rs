//! The reports of failed views, and their ids in pages.

use conflux::JsonNode;
use conflux::failures::{FailureList, FailureQuery, FunctionType};
use conflux_http::users::UserOptions;
use serde_json::json;

use super::support::{Cluster, Page, SECRET};

async fn failures(cluster: &Cluster) -> FailureList {
    let users = JsonNode::users(&cluster.nodes[0]).expect("a node serves users");
    users.failures(FailureQuery::default()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_view_makes_one_report_that_other_members_find() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[1], "anna").await;
    let broken = anna.view(1, "broken", json!([])).await;
    assert_eq!(anna.view(2, "invented", json!([])).await["error"], json!({"code": "failed", "reason": "unknown_view"}));
    assert_eq!(anna.view(3, "mine", json!([])).await["value"], json!([]));
    anna.call((1, 1), "note", json!(["banned"])).await;
    let rejected = json!([{"id": 3, "error": {"code": "rejected", "message": "banned"}}]);
    assert_eq!(anna.next().await["views"], rejected, "the broken view has run again, and has no update");

    let list = failures(&cluster).await;
    let [report] = &list.failures[..] else { panic!("only the broken view has a report: {list:?}") };
    assert_eq!(json!(report.id), broken["error"]["id"]);
    assert_eq!((report.function_type, &*report.function), (FunctionType::View, "broken"));
    assert_eq!((&*report.node, report.caller.as_deref()), (JsonNode::id(&cluster.nodes[1]), Some("anna")));
    assert!(report.message.contains(SECRET), "{report:?}");

    cluster.nodes[1].close().await;
    let list = failures(&cluster).await;
    assert!(list.failures.is_empty() && list.missing.contains(&report.node), "{list:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_that_fails_repeatedly_keeps_one_id() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let mut errors = Vec::new();
    for name in ["invented", "wave", "wave"] {
        anna.send(json!({"type": "signal", "name": name, "args": ["broken"], "ttl": 1000})).await;
        let mut message = anna.next().await;
        while message["answers"][0].is_null() {
            message = anna.next().await;
        }
        errors.push(message["answers"][0]["error"].take());
    }

    let list = failures(&cluster).await;
    let [report] = &list.failures[..] else { panic!("only the declared signal has a report: {list:?}") };
    assert_eq!((report.function_type, &*report.function), (FunctionType::Signal, "wave"));
    let failed = json!({"code": "failed", "id": report.id});
    assert_eq!(errors, [json!({"code": "failed", "reason": "unknown_signal"}), failed.clone(), failed]);
    let functions = cluster.nodes[0].metrics().functions;
    assert_eq!(Vec::from_iter(functions.iter().map(|it| (it.function.as_str(), it.runs.failed))), [("wave", 2)]);
}
