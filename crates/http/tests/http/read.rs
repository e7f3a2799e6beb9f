//! Tests of the read-only routes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conflux::Index;
use conflux_http::Options;
use serde_json::json;

use crate::scripted::Scripted;
use crate::world::{Server, World, open_options};

#[tokio::test]
async fn the_state_response_includes_its_index() {
    let world = World::one().await;
    assert_eq!(world.server().get("/state").await.json(200), json!({"index": 0, "state": []}));
    world.append("foo").await;
    for path in ["/state", "/state?linearizable=false", "/state?linearizable=true", "/provisional"] {
        assert_eq!(world.server().get(path).await.json(200), json!({"index": 1, "state": ["foo"]}), "{path}");
    }
    world.close().await;
}

#[tokio::test]
async fn invalid_parameters_are_refused() {
    let world = World::one().await;
    for query in
        ["linearizable=yes", "linearizable", "lineariseable=true", "linearizable=true&linearizable=true", "a=b"]
    {
        world.server().get(&format!("/state?{query}")).await.error(422, "bad_query");
    }
    world.close().await;
}

#[tokio::test]
async fn requests_that_run_the_reducer_are_serialized() {
    let scripted = Scripted::default();
    let computing = scripted.computing.clone();
    let server = Server::start(scripted, open_options()).await;
    let answers = futures_util::future::join_all((0..20).map(|_| server.get("/digest?index=3"))).await;
    assert!(answers.iter().all(|answer| answer.status == 200));
    assert_eq!(computing.1.load(Ordering::SeqCst), 1);
    server.end().await;
}

/// What a node knows of the others may be of before they went.
#[tokio::test]
async fn a_node_is_ready_only_while_it_is_served() {
    let world = World::open(3, open_options()).await;
    for server in &world.servers {
        server.get("/readyz").await.json(200);
    }
    world.channel.partition(&[&["a"], &["b"], &["c"]]);
    let asked = world.servers.iter().map(|server| server.get("/readyz"));
    for answer in futures_util::future::join_all(asked).await {
        answer.error(503, "not_ready");
    }
    world.channel.heal();
    world.nodes[0].linearizable_state().await.expect("they find a leader");
    world.server().get("/readyz").await.json(200);
    world.close().await;
}

#[tokio::test]
async fn the_server_reports_status_and_cluster_time() {
    let world = World::open(3, open_options()).await;
    world.append("foo").await;
    let status = world.server().get("/status").await.json(200);
    assert_eq!((&status["id"], &status["index"], &status["generation"]), (&json!("a"), &json!(1), &json!(0)));
    assert_eq!(status["voters"], json!(["a", "b", "c"]));
    assert!(status["leader"].is_string() && status["stopped"].is_null(), "{status}");
    let time = world.server().get("/time").await.json(200);
    let text = time["time"].as_str().expect("it is a text");
    let (cluster, _) = text.split_once('-').expect("it names the cluster");
    assert_eq!(status["cluster"], cluster);
    assert!(time["elapsed_ms"].is_u64(), "{time}");
    for server in &world.servers {
        let call = json!({"method": "append", "args": ["bar"], "request_id": "order", "first_try": text});
        assert_eq!(server.perform(call).await.json(200)["index"], 2);
    }
    for (request_id, first_try) in [(json!("order"), "3f"), (json!("order"), ""), (json!(null), text)] {
        let call = json!({"method": "clear", "request_id": request_id, "first_try": first_try});
        world.server().perform(call).await.error(422, "bad_first_try");
    }
    world.close().await;
}

#[tokio::test]
async fn metrics_cover_the_node_and_its_responses() {
    let world = World::open(1, open_options()).await;
    let options = Options { metrics: Some(Arc::new(|text: &mut String| text.push_str("mine 1\n"))), ..open_options() };
    let server = Server::start(world.nodes[0].clone(), options).await;
    server.perform(json!({"method": "append", "args": ["foo"]})).await.json(200);
    server.perform(json!({"method": "append", "args": ["x".repeat(81)]})).await.error(409, "rejected");
    server.get("/outcome/x").await.error(404, "undecided");
    let page = server.get("/metrics").await;
    assert_eq!(page.status, 200);
    assert!(page.headers["content-type"].starts_with("text/plain; version=0.0.4"));
    for line in [
        "conflux_node_role{node=\"a\",role=\"leader\"} 1",
        "conflux_node_role{node=\"a\",role=\"follower\"} 0",
        "conflux_node_index{node=\"a\"} 1",
        "conflux_http_requests_total{node=\"a\",path=\"/perform\",status=\"200\"} 1",
        "conflux_http_requests_total{node=\"a\",path=\"/perform\",status=\"409\"} 1",
        "conflux_http_performs_total{node=\"a\",outcome=\"committed\"} 1",
        "conflux_http_performs_total{node=\"a\",outcome=\"rejected\"} 1",
        "conflux_http_requests_in_flight{node=\"a\"} 1",
        "conflux_performs_total{node=\"a\",outcome=\"rejected\"} 1",
        "conflux_performs_total{node=\"a\",outcome=\"unknown\"} 0",
        "conflux_node_leader{node=\"a\",leader=\"a\"} 1",
        "conflux_batch_calls_bucket{node=\"a\",le=\"+Inf\"} 3",
        "conflux_batch_commit_seconds_count{node=\"a\"} 3",
        "conflux_channel_reconnects_total{node=\"a\"} 0",
        "conflux_snapshot_bytes{node=\"a\"} 0",
        "mine 1",
    ] {
        assert!(page.body.lines().any(|found| found == line), "{line} is not in\n{}", page.body);
    }
    // Every line is a comment, or a name, maybe labels, and a number.
    for line in page.body.lines().filter(|line| !line.starts_with('#')) {
        let (name, value) = line.rsplit_once(' ').expect("a sample has a value");
        assert!(!name.is_empty() && value.parse::<f64>().is_ok(), "{line}");
    }
    // Every family of ours is told once, with what it is; and what is counted or measured says so in its name.
    let mut families = std::collections::BTreeMap::new();
    for line in page.body.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').expect("a type has a name");
        assert!(families.insert(name, kind).is_none(), "{name} is told twice");
        assert_eq!(name.ends_with("_total"), kind == "counter", "{name}");
        assert!(page.body.contains(&format!("# HELP {name} ")), "{name}");
    }
    for line in page.body.lines().filter(|line| line.starts_with("conflux_")) {
        let name = line.split('{').next().expect("it has a name");
        let of = |end| name.strip_suffix(end).filter(|family| families.get(family) == Some(&"histogram"));
        let known = families.contains_key(name) || ["_bucket", "_sum", "_count"].into_iter().find_map(of).is_some();
        assert!(known, "{line}");
    }
    server.end().await;
    world.close().await;
}

#[tokio::test]
async fn unknown_paths_and_methods_get_distinct_errors() {
    let world = World::one().await;
    world.server().get("/nothing").await.error(404, "no_such_path");
    let response = world.server().get("/perform").await;
    response.error(405, "no_such_method");
    assert_eq!(response.headers["allow"], "POST");
    let response = world.server().post("/state", "{}").await;
    response.error(405, "no_such_method");
    assert_eq!(response.headers["allow"], "GET,HEAD");
    let head = world.server().ask("HEAD", "/state", &[], "").await;
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    world.close().await;
}

#[tokio::test]
async fn a_digest_matches_the_state_at_its_index() {
    let world = World::one().await;
    world.append("foo").await;
    world.append("bar").await;
    let expected = world.nodes[0].digest_at(Index(1)).expect("it is held").to_string();
    assert_eq!(world.server().get("/digest?index=1").await.json(200), json!({"index": 1, "digest": expected}));
    world.server().get("/digest?index=3").await.error(404, "not_held");
    for query in ["", "?index=x", "?index=-1", "?index=1&index=1", "?place=1"] {
        world.server().get(&format!("/digest{query}")).await.error(422, "bad_query");
    }
    world.close().await;
}

#[tokio::test]
async fn concurrent_readers_share_one_state() {
    let shown = Arc::new(AtomicUsize::new(0));
    let node = Scripted { shown: shown.clone(), show_time: Duration::from_millis(200), ..Scripted::default() };
    let server = Server::start(node, open_options()).await;
    let readers = (0..30).map(|_| server.get("/state"));
    let answers = futures_util::future::join_all(readers);
    for answer in answers.await {
        assert_eq!(answer.json(200), json!({"index": 3, "state": ["foo"]}));
    }
    // One for the first, and one for who came when that was being made, at most.
    assert!(shown.load(Ordering::SeqCst) <= 2, "{} times", shown.load(Ordering::SeqCst));
    // Nobody is shown what was there before: nothing is kept.
    let before = shown.load(Ordering::SeqCst);
    server.get("/state").await.json(200);
    assert_eq!(shown.load(Ordering::SeqCst), before + 1);
    server.end().await;
}
