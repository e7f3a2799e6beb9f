//! Tests of the log of calls, past states, dry runs and vitals.

use conflux::timeline::{CallOutcome, DryRunQuery, LogQuery};
use conflux::{Caller, Index, MemoryChannel, Node};
use conflux_http::Options;
use conflux_http::client::{Client, PerformOptions};
use conflux_testkit::within_async;
use serde_json::{Value, json};

use crate::users::support::Notes;
use crate::world::{ADMIN, PERFORM, READ, Response, Server, World, aside, open_options, with_tokens};

/// Opens a node with audit, in which anna's note is the action at index 1.
pub(crate) async fn with_note(options: Options) -> (Node<Notes>, Server) {
    let builder = Node::builder(Notes(1), "a").cluster_size(1).channel(MemoryChannel::new());
    let node = builder.audit(true).open().await.expect("the options are valid");
    let server = Server::start(node.clone(), options).await;
    let call = json!({"method": "note", "args": ["hello"], "caller": "anna", "claims": {"role": "sesame"}});
    assert_eq!(post(&server, PERFORM, "/perform", call).await.json(200)["index"], 1);
    (node, server)
}

async fn get(server: &Server, token: &str, path: &str) -> Response {
    server.ask("GET", path, &[("authorization", &*format!("Bearer {token}"))], "").await
}

async fn post(server: &Server, token: &str, path: &str, body: Value) -> Response {
    let authorization = format!("Bearer {token}");
    let headers = [("authorization", &*authorization), ("content-type", "application/json")];
    server.ask("POST", path, &headers, &body.to_string()).await
}

#[tokio::test]
async fn roles_limit_arguments_searches_and_dry_runs() {
    let (node, server) = with_note(with_tokens()).await;
    post(&server, PERFORM, "/perform", json!({"method": "note", "args": ["swordfish"]})).await.error(409, "rejected");
    for (token, role) in [(READ, "read"), (PERFORM, "perform"), (ADMIN, "admin")] {
        assert_eq!(
            get(&server, token, "/inspect/access").await.json(200),
            json!({"tokens": true, "role": role, "site": null})
        );
        let log = get(&server, token, "/inspect/log").await;
        assert_eq!(log.json(200)["calls"][0]["caller"], "anna");
        for secret in ["swordfish", "sesame"] {
            assert_eq!(log.body.contains(secret), token == ADMIN, "{role}: {}", log.body);
            let found = get(&server, token, &format!("/inspect/log?search={secret}")).await.json(200);
            assert_eq!(found["calls"].as_array().map(Vec::len), Some(usize::from(token == ADMIN)), "{role}: {found}");
        }
    }
    assert_eq!(
        get(&server, "wrong", "/inspect/access").await.json(200),
        json!({"tokens": true, "role": null, "site": null})
    );

    let call = json!({"method": "note", "args": ["again"], "caller": "anna"});
    post(&server, READ, "/inspect/dry-run", call.clone()).await.error(403, "forbidden");
    assert_eq!(post(&server, PERFORM, "/inspect/dry-run", call).await.json(200)["outcome"], "action");
    assert_eq!(node.status().index, Index(1));
    server.end().await;
    node.close().await;
}

#[tokio::test]
async fn bad_queries_and_missing_states_are_refused() {
    let (node, server) = with_note(open_options()).await;
    for path in ["/state?index=2", "/inspect/diff?from=0&to=2"] {
        let response = server.get(path).await;
        assert_eq!(response.error(404, "not_held")["history"]["last"], 1);
        assert!(response.headers["server-timing"].starts_with("work;dur="));
    }
    for path in [
        "/state?index=-1",
        "/state?index=1&linearizable=true",
        "/inspect/diff?from=0",
        "/inspect/log?rejected=yes",
        "/inspect/log?limit=all",
        "/inspect/log?hides_arguments=false",
    ] {
        server.get(path).await.error(422, "bad_query");
    }
    server.get("/inspect/log?after=nonsense").await.error(400, "bad_query");
    server.post("/inspect/tree", r#"{"at": {"indx": 1}}"#).await.error(422, "bad_body");
    server.perform(json!({"method": "note", "args": ["x"], "claims": {}})).await.error(422, "bad_caller");
    server.end().await;
    node.close().await;
}

#[tokio::test]
async fn the_client_reads_history_and_calls_as_a_user() {
    let (node, server) = with_note(open_options()).await;
    let client = Client::new([server.url()]).expect("the address is valid");
    aside(move || {
        let bob = client.as_caller(&Caller::new("b&ö").expect("the id is valid"));
        let mut call = DryRunQuery::default();
        call.method = "note".to_owned();
        call.args = vec![json!("hi")];
        assert_eq!(client.dry_run(&call).unwrap().result.outcome, CallOutcome::Rejected);
        assert_eq!(bob.dry_run(&call).unwrap().result.outcome, CallOutcome::Action);
        bob.perform("note", call.args, &PerformOptions::default()).unwrap();

        let mut query = LogQuery::default();
        query.caller = Some("b&ö".into());
        let indexes: Vec<Index> = client.log(&query).unwrap().calls.iter().map(|call| call.index).collect();
        assert_eq!(indexes, [Index(2)]);
        let (state, reach) = client.state_at(Index(1)).unwrap();
        assert_eq!(state, json!({"anna": ["hello"], "bank": ["hunter2"]}));
        assert_eq!((reach.last, client.history().unwrap().last), (Index(2), Index(2)));
        assert_eq!(client.diff(Index(0), Index(1)).unwrap().differences[0].path, ".anna");
    })
    .await;
    server.end().await;
    node.close().await;
}

#[tokio::test]
async fn the_leader_reports_lag_and_round_trips() {
    let world = World::open(2, open_options()).await;
    world.append("foo").await;
    let is_measured = |member: &Value| member["behind"] == 0 && member["leads"] != member["round_trip_ms"].is_f64();
    // Only the leader measures, and either node may lead.
    let mut servers = world.servers.iter().cycle();
    within_async(async || {
        let server = servers.next().expect("a cycle has no end");
        let vitals = server.get("/inspect/vitals").await.json(200);
        let members = vitals["members"].as_array().expect("it is a list");
        let is_complete = members.len() == 2 && members.iter().all(is_measured);
        if is_complete { Ok(()) } else { Err(vitals) }
    })
    .await;
    world.close().await;
}
