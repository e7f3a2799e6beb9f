//! Checks the server against its OpenAPI description by triggering every path, method, status and code in it.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::{Container, Context, MemoryChannel, Never, Node, Role, Select, Table, UpgradeError, Users};
use conflux_http::{Limits, OPENAPI, Opening, Options};
use serde_json::{Value, json};

use crate::history::with_note;
use crate::schema::check;
use crate::scripted::Scripted;
use crate::world::{READ, Response, Server, World, open_options, tight, with_tokens};

/// The routes that do not read a body of JSON.
const IGNORE_BODY: [&str; 4] = ["post /reset-time", "post /rooms/import", "post /format-level", "post /purge"];

/// A container with a table and a select.
struct Numbers;

impl Container for Numbers {
    type State = Vec<u8>;
    type Method = ();
    type Action = ();
    type Rejection = Never;

    fn initial(&self) -> Vec<u8> {
        vec![7]
    }

    fn decide(&self, _: &Vec<u8>, (): (), _: &Context<'_>) -> Result<Option<()>, Never> {
        Ok(None)
    }

    fn reduce(&self, _: &mut Vec<u8>, (): &(), _: &Context<'_>) {}

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("numbers", "$position").index(["position"])]
    }

    fn users(&self) -> Users<Vec<u8>, ()> {
        Users::new(|()| true).select("all", Select::new("select * from numbers"), |_, _, (): ()| Ok(()))
    }
}

/// A code of an answer, or nothing for one without.
type Seen = (String, String, String, String);

/// What a description refers to, or itself.
fn resolved<'a>(document: &'a Value, documented: &'a Value) -> &'a Value {
    match documented["$ref"].as_str() {
        Some(name) => document.pointer(&name[1..]).unwrap_or_else(|| panic!("{name} leads nowhere")),
        None => documented,
    }
}

struct Walk {
    document: Value,
    seen: BTreeSet<Seen>,
}

impl Walk {
    fn new() -> Walk {
        Walk { document: serde_json::from_str(OPENAPI).expect("it is JSON"), seen: BTreeSet::new() }
    }

    /// Everything the document promises.
    fn promised(&self) -> BTreeSet<Seen> {
        let mut promised = BTreeSet::new();
        for (path, methods) in self.document["paths"].as_object().expect("it has paths") {
            for (method, operation) in methods.as_object().expect("a path has methods") {
                for (status, response) in operation["responses"].as_object().expect("it has responses") {
                    // The tests of the socket cover the upgrade.
                    if status == "101" {
                        continue;
                    }
                    let response = resolved(&self.document, response);
                    let seen = |code: &str| (path.clone(), method.clone(), status.clone(), code.to_owned());
                    match response["x-codes"].as_array() {
                        Some(codes) => promised.extend(codes.iter().map(|code| seen(code.as_str().expect("a word")))),
                        None => drop(promised.insert(seen(""))),
                    }
                }
            }
        }
        promised
    }

    /// Asks, and checks the answer. A path is asked with GET, unless another method stands before it.
    async fn ask(
        &mut self,
        server: &Server,
        path: &str,
        actual: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Response {
        let (method, path) = path.split_once(' ').unwrap_or(("get", path));
        let response = server.ask(&method.to_uppercase(), actual, headers, body).await;
        self.check(path, method, &response);
        response
    }

    #[track_caller]
    fn check(&mut self, path: &str, method: &str, response: &Response) {
        let status = response.status.to_string();
        let documented = resolved(&self.document, &self.document["paths"][path][method]["responses"][&status]);
        assert!(documented.is_object(), "{method} {path} answers what is not described: {response:?}");
        let kind = response.headers["content-type"].split(';').next().unwrap_or_default();
        let schema = &documented["content"][kind]["schema"];
        assert!(schema.is_object(), "{method} {path} {status} is {kind}, which is not described");
        let mut code = String::new();
        if kind == "application/json" {
            let value: Value = serde_json::from_str(&response.body).expect("it is JSON");
            if let Err(problem) = check(&self.document, schema, &value) {
                panic!("{method} {path} {status}: {problem}");
            }
            code = value["error"]["code"].as_str().unwrap_or_default().to_owned();
        }
        self.seen.insert((path.into(), method.into(), status, code));
    }

    /// Checks the data of an event that begins so.
    #[track_caller]
    fn check_data(&self, frame: &str, before: &str, schema: &str) {
        let data = frame.strip_prefix(before).unwrap_or_else(|| panic!("{frame:?} does not begin with {before:?}"));
        let value = serde_json::from_str(data).expect("data is JSON on one line");
        let schema = &self.document["components"]["schemas"][schema];
        assert_eq!(check(&self.document, schema, &value), Ok(()));
    }

    async fn perform(&mut self, server: &Server, body: Value) {
        let headers = [("content-type", "application/json")];
        let asked = &self.document["components"]["schemas"]["Perform"];
        if check(&self.document, asked, &body).is_err() {
            // What the description does not allow is not taken, either.
            let response = server.ask("POST", "/perform", &headers, &body.to_string()).await;
            assert_eq!(response.status, 422, "{body}");
        }
        self.ask(server, "post /perform", "/perform", &headers, &body.to_string()).await;
    }
}

#[tokio::test]
async fn responses_match_the_documented_set_exactly() {
    let mut walk = Walk::new();
    let promised = walk.promised();
    let operations: BTreeSet<String> = promised.iter().map(|(path, method, ..)| format!("{method} {path}")).collect();
    let actual = |operation: &str| {
        let path = operation.split(' ').next_back().expect("it has a path");
        match path {
            "/digest" => "/digest?index=3".to_owned(),
            "/inspect/diff" if operation.starts_with("get ") => "/inspect/diff?from=0&to=1".to_owned(),
            _ => path.replace("{request_id}", "committed"),
        }
    };
    let posts = operations.iter().map(String::as_str).filter(|it| it.starts_with("post ") && !IGNORE_BODY.contains(it));
    let posts: Vec<&str> = posts.collect();
    let headers = [("content-type", "application/json")];

    let world = World::one().await;
    let backup = Some(world.nodes[0].backup().await.expect("it leads"));
    let incident = Some(world.nodes[0].incident().await.expect("it can be read"));
    world.close().await;
    let server = Server::start(Scripted { backup, incident, ..Scripted::default() }, open_options()).await;
    for path in &operations {
        if path.starts_with("get ") {
            walk.ask(&server, path, &actual(path), &[], "").await;
        }
        walk.ask(&server, path, &actual(path), &[("host", "evil.example")], "").await;
        walk.ask(&server, path, &actual(path), &[("origin", "http://evil.example")], "").await;
        walk.ask(&server, path, &actual(path), &[("x-forwarded-for", "192.0.2.1")], "").await;
    }
    let outcomes = [
        "committed",
        "nothing",
        "rejected",
        "failed",
        "never_proposed",
        "unknown",
        "not_visible",
        "closed",
        "cut_off",
        "conflict",
        "forgotten",
    ];
    for name in outcomes {
        walk.perform(&server, json!({"method": name, "args": [], "request_id": "x", "timeout_ms": 1})).await;
        walk.perform(&server, json!({"method": name, "proposed": true})).await;
        let edit = json!({"patch": [], "reason": "a test", "request_id": name});
        walk.ask(&server, "post /rooms/edit", "/rooms/edit", &headers, &edit.to_string()).await;
        walk.ask(&server, "/outcome/{request_id}", &format!("/outcome/{name}"), &[], "").await;
    }
    let edit = json!({"room": "r1", "patch": [], "reason": "a test"});
    walk.ask(&server, "post /rooms/edit", "/rooms/edit", &headers, &edit.to_string()).await;
    walk.ask(&server, "/outcome/{request_id}", "/outcome/undecided", &[], "").await;
    walk.ask(&server, "/outcome/{request_id}", "/outcome/%ff", &[], "").await;
    for body in [
        json!({"method": "strict"}),
        json!({"method": "nonsense"}),
        json!({"method": "committed", "timeout_ms": 0}),
        json!({"method": "committed", "request_id": ""}),
        json!({"method": "committed", "request_id": "x", "first_try": "now"}),
        json!({"method": "committed", "more": 1}),
        json!({"method": "committed", "room": "r1"}),
        json!({"method": "committed", "caller": ""}),
        json!({"args": []}),
    ] {
        walk.perform(&server, body).await;
    }
    for path in &posts {
        walk.ask(&server, path, &actual(path), &headers, "{").await;
        walk.ask(&server, path, &actual(path), &headers, "{\"x\": 1}").await;
        walk.ask(&server, path, &actual(path), &[("content-type", "text/plain")], "{}").await;
    }
    for name in ["done", "pending", "refused", "late", "closed"] {
        for change in ["add", "promote", "demote", "remove"] {
            let body = json!({"change": change, "name": name}).to_string();
            walk.ask(&server, "post /members", "/members", &headers, &body).await;
        }
        let body = json!({"to": name}).to_string();
        walk.ask(&server, "post /transfer", "/transfer", &headers, &body).await;
    }
    walk.ask(&server, "post /transfer", "/transfer", &headers, "{}").await;
    walk.ask(&server, "post /snapshot", "/snapshot", &headers, "{}").await;
    walk.ask(&server, "/digest", "/digest?index=4", &[], "").await;
    walk.ask(&server, "/digest", "/digest", &[], "").await;
    let alone = Server::start(Scripted { is_alone: true, ..Scripted::default() }, open_options()).await;
    for path in ["/state", "/rooms", "/methods", "/editions", "/inspect/log"] {
        walk.ask(&alone, path, path, &[], "").await.error(503, "not_readable");
        walk.ask(&alone, path, &format!("{path}?linearizable=no"), &[], "").await.error(422, "bad_query");
    }
    for (name, body) in [
        ("tree", json!({})),
        ("search", json!({"text": "x"})),
        ("diff", json!({"from": {"index": 0}, "to": {}})),
        ("view", json!({"view": "all", "caller": "anna"})),
        ("agendas", json!({})),
        ("dry-run", json!({"method": "note"})),
    ] {
        let path = format!("/inspect/{name}");
        walk.ask(&alone, &format!("post {path}"), &path, &headers, &body.to_string()).await.error(503, "not_readable");
    }
    alone.end().await;
    for name in ["tree", "search", "diff", "view", "agendas", "watch"] {
        let path = format!("/inspect/{name}");
        walk.ask(&server, &format!("post {path}"), &format!("{path}?x=1"), &headers, "{}").await;
    }
    for path in ["/state", "/provisional", "/subscribe", "/rooms"] {
        walk.ask(&server, path, &format!("{path}?room=r1&x=1"), &[], "").await;
        walk.ask(&server, path, &format!("{path}?room=r1"), &[], "").await;
    }
    walk.ask(&server, "/subscribe", "/subscribe?from=x", &[], "").await;
    walk.ask(&server, "/follow", "/follow?x=1", &[], "").await;
    walk.ask(&server, "/follow", "/follow", &[("last-event-id", "x")], "").await;

    // The mock has no history, so these need a real node.
    let (node, real) = with_note(open_options()).await;
    for (path, queries) in [
        ("/inspect/history", &["", "x=1"][..]),
        ("/inspect/signatures", &["", "x=1"]),
        ("/inspect/failures", &["", "id=x", "limit=0"]),
        ("/inspect/log", &["", "x=1", "room=r1", "after=nonsense"]),
        ("/state", &["index=1", "index=9"]),
        ("/inspect/diff", &["from=0&to=1", "from=0&to=9", "from=0", "room=r1"]),
    ] {
        for query in queries {
            walk.ask(&real, path, &format!("{path}?{query}"), &[], "").await;
        }
    }
    walk.ask(&real, "/inspect/vitals", "/inspect/vitals", &[], "").await;
    walk.ask(&server, "/state", "/state?index=1", &[], "").await;
    walk.ask(&server, "post /inspect/dry-run", "/inspect/dry-run", &headers, r#"{"method": "note"}"#).await;
    for at in [json!({"index": 1}), json!({"index": 9}), json!({"index": 1, "room": ""})] {
        for (name, schema, body) in [
            ("tree", "TreeQuery", json!({"at": at})),
            ("search", "SearchQuery", json!({"at": at, "text": "hello"})),
            ("diff", "DiffQuery", json!({"from": {"index": 0, "room": at["room"]}, "to": at})),
            ("watch", "WatchQuery", json!({"room": at["room"], "path": ["anna"], "to": at["index"]})),
            ("view", "ViewQuery", json!({"at": at, "view": "mine", "caller": "anna"})),
            ("agendas", "AgendaQuery", json!({"at": at})),
            ("dry-run", "DryRunQuery", json!({"at": at, "method": "note", "args": ["x"], "caller": "anna"})),
        ] {
            assert_eq!(check(&walk.document, &walk.document["components"]["schemas"][schema], &body), Ok(()));
            let path = format!("post /inspect/{name}");
            for asked in [&real, &server] {
                walk.ask(asked, &path, &actual(&path), &headers, &body.to_string()).await;
            }
        }
    }
    let statement = r#"{"sql": "select * from numbers where :all", "params": {"all": true}}"#;
    let builder = Node::builder(Numbers, "a").cluster_size(1).channel(MemoryChannel::new());
    let numbers = builder.open().await.expect("the options are valid");
    let with_tables = Server::start(numbers.clone(), open_options()).await;
    for asked in [&server, &real, &with_tables] {
        walk.ask(asked, "post /sql", "/sql", &headers, statement).await;
        for path in ["/tables", "/tables/export"] {
            walk.ask(asked, path, path, &[], "").await;
        }
    }
    with_tables.end().await;
    numbers.close().await;
    real.end().await;
    node.close().await;
    server.end().await;

    let server = Server::start(Scripted { broken: true, ..Scripted::default() }, open_options()).await;
    for (path, headers) in [("/state", &[][..]), ("/provisional", &[]), ("/digest", &[]), ("/backup", &[])] {
        walk.ask(&server, path, &actual(path), headers, "").await;
    }
    walk.ask(&server, "/incident", "/incident", &[], "").await;
    walk.ask(&server, "/rooms", "/rooms", &[], "").await;
    walk.ask(&server, "post /snapshot", "/snapshot", &headers, "{}").await;
    server.end().await;

    let server = Server::start(Scripted { has_rooms: true, ..Scripted::default() }, open_options()).await;
    walk.ask(&server, "/backup", "/backup", &[], "").await;
    walk.ask(&server, "/rooms", "/rooms", &[], "").await;
    server.end().await;

    let scope = r#"{"prefixes":["a"]}"#;
    for no_upgrade in [None, Some(UpgradeError::Closed)] {
        let server =
            Server::start(Scripted { has_rooms: true, no_upgrade, ..Scripted::default() }, open_options()).await;
        walk.ask(&server, "post /rooms/export", "/rooms/export", &headers, scope).await;
        server.end().await;
    }
    let builder = conflux::Node::builder(conflux::Rooms::new(Numbers), "a").cluster_size(1);
    let node = builder.channel(conflux::MemoryChannel::new()).open().await.unwrap();
    let server = Server::start(node.clone(), open_options()).await;
    walk.ask(&server, "post /rooms/export", "/rooms/export", &headers, scope).await;
    server.end().await;
    node.close().await;

    let time = Duration::from_secs(10);
    let refused = UpgradeError::Refused("it does not load".into());
    for no_upgrade in
        [None, Some(refused), Some(UpgradeError::Deadline(time, String::new())), Some(UpgradeError::Closed)]
    {
        let server = Server::start(Scripted { no_upgrade, ..Scripted::default() }, open_options()).await;
        walk.ask(&server, "post /editions", "/editions", &headers, "{}").await;
        walk.ask(&server, "post /base", "/base", &headers, "{}").await;
        walk.ask(&server, "post /pending", "/pending", &headers, "{}").await;
        walk.ask(&server, "post /pending/change", "/pending/change", &headers, r#"{"move":{}}"#).await;
        for path in ["/jobs", "/jobs?id=j", "/jobs?x=1"] {
            walk.ask(&server, "get /jobs", path, &[], "").await;
        }
        for request_id in ["fill-1", ""] {
            let job = json!({"room": "a", "table": "users", "mutation": "fill", "request_id": request_id});
            walk.ask(&server, "post /jobs", "/jobs", &headers, &job.to_string()).await;
            let edit = json!({"patch": [], "reason": "a test", "dry_run": true, "request_id": request_id});
            walk.ask(&server, "post /rooms/edit", "/rooms/edit", &headers, &edit.to_string()).await;
        }
        walk.ask(&server, "get /rooms/holds", "/rooms/holds", &headers, "").await;
        walk.ask(&server, "post /rooms/hold", "/rooms/hold", &headers, r#"{"scope":{"prefixes":["a"]}}"#).await;
        let source =
            json!({"format": 1, "scope": {}, "cluster": "", "code": "", "index": 0, "time_ms": 0, "elapsed_ms": 0});
        let head = json!({"options": {"source": source, "release_effects": false}}).to_string();
        for body in [&*head, "{}"] {
            walk.ask(&server, "post /rooms/import", "/rooms/import", &headers, body).await;
        }
        for path in IGNORE_BODY {
            walk.ask(&server, path, &actual(path), &headers, "{}").await;
        }
        server.end().await;
    }

    for status in [(Role::Stopped, None), (Role::Waiting, None), (Role::Candidate, None)] {
        let server = Server::start(Scripted { status: Some(status), ..Scripted::default() }, open_options()).await;
        for path in ["/healthz", "/readyz", "/status", "/metrics"] {
            walk.ask(&server, path, path, &[], "").await;
        }
        server.end().await;
    }

    let limits = Limits { in_flight_max: 0, subscribers_max: 0, ..Limits::default() };
    let full = Server::start(Scripted::default(), Options { limits, ..open_options() }).await;
    let guarded = Server::start(Scripted::default(), with_tokens()).await;
    for path in &operations {
        walk.ask(&full, path, &actual(path), &headers, "{}").await;
        walk.ask(&guarded, path, &actual(path), &headers, "{}").await;
    }
    let authorization = format!("Bearer {READ}");
    let weak = [("authorization", &*authorization)];
    for path in posts.iter().copied().chain(IGNORE_BODY).chain(["/backup", "/incident", "/inspect/activity"]) {
        walk.ask(&guarded, path, &actual(path), &weak, "{}").await;
    }
    let edited = json!({"what_if": [{"index": 1, "action": 1}]});
    let weak = [weak[0], headers[0]];
    for (name, field) in [("tree", "at"), ("search", "at"), ("diff", "to"), ("view", "at"), ("agendas", "at")] {
        let path = format!("post /inspect/{name}");
        walk.ask(&guarded, &path, &actual(&path), &weak, &json!({field: edited}).to_string()).await;
    }
    full.end().await;
    guarded.end().await;

    let limits = Limits { in_flight_max: 64, ..tight() };
    let narrow = Server::start(Scripted::default(), Options { limits, ..open_options() }).await;
    let mut unfinished = Vec::new();
    for path in posts {
        // An edition may be long in any case.
        let length = if path == "post /editions" { 7 << 20 } else { 2_000 };
        walk.ask(&narrow, path, &actual(path), &headers, &" ".repeat(length)).await;
        unfinished.push((actual(path), narrow.post_in_part(&actual(path), "{}").await));
    }
    for (path, mut connection) in unfinished {
        walk.check(&path, "post", &Response::read(&mut connection).await);
    }
    narrow.end().await;

    let opening = Server::of(Opening::new(&open_options()).router(), open_options()).await;
    // Who subscribes waits there, if it may.
    for path in operations.iter().filter(|path| !["get /subscribe", "get /follow"].contains(&path.as_str())) {
        walk.ask(&opening, path, &actual(path), &headers, "{}").await;
    }
    opening.end().await;
    let opening = Server::of(Opening::new(&with_tokens()).router(), with_tokens()).await;
    walk.ask(&opening, "/subscribe", "/subscribe", &[], "").await;
    walk.ask(&opening, "/follow", "/follow", &[], "").await;
    opening.end().await;

    let missing: Vec<&Seen> = promised.difference(&walk.seen).collect();
    assert!(missing.is_empty(), "described, and never seen: {missing:#?}");
    let more: Vec<&Seen> = walk.seen.difference(&promised).collect();
    assert!(more.is_empty(), "seen, and not described: {more:#?}");
}

#[tokio::test]
async fn undocumented_methods_are_refused_on_every_path() {
    let walk = Walk::new();
    let server = Server::start(Scripted::default(), open_options()).await;
    for (path, documented) in walk.document["paths"].as_object().expect("it has paths") {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"] {
            let response = server.ask(method, &path.replace("{request_id}", "x"), &[], "").await;
            let known = documented.get(method.to_lowercase()).is_some();
            assert_eq!(response.status != 405, known, "{method} {path}: {response:?}");
        }
    }
    server.end().await;
}

#[tokio::test]
async fn events_are_as_described() {
    let walk = Walk::new();
    let server = Server::start(Scripted::default(), open_options()).await;
    let response = server.get("/subscribe?from=3").await;
    let frames = framed(&response.body);
    assert_eq!(frames[0], "retry: 1000\nid: ffffffffffffffff.0-3");
    let schemas = [
        ("id: ffffffffffffffff.0-4\nevent: change\ndata: ", "Change"),
        // A reset tells the state of now.
        ("id: ffffffffffffffff.0-3\nevent: reset\ndata: ", "State"),
    ];
    for (frame, (before, schema)) in frames[1..].iter().zip(schemas) {
        walk.check_data(frame, before, schema);
    }
    assert_eq!(frames.len(), 3);

    let response = server.get("/follow").await;
    let frames = framed(&response.body);
    let begins = |frame: &str| frame[..frame.find("data: ").expect("it has data") + 6].to_owned();
    walk.check_data(frames[1], &begins(frames[1]), "FollowedState");
    walk.check_data(frames[2], &begins(frames[2]), "StatePatch");
    assert_eq!(frames.len(), 3);
    server.end().await;
}

fn framed(body: &str) -> Vec<&str> {
    body.split("\n\n").filter(|frame| !frame.is_empty()).collect()
}

/// Every component that is used is there, and every one that is there is used.
#[test]
fn every_ref_resolves() {
    let document = Walk::new().document;
    // Told of in words, as the data of events.
    let mut used =
        BTreeSet::from(["Change", "FollowedState", "StatePatch"].map(|name| format!("#/components/schemas/{name}")));
    let mut left = vec![&document];
    while let Some(value) = left.pop() {
        match value {
            Value::Object(object) => {
                used.extend(object.get("$ref").map(|name| name.as_str().expect("it is a text").to_owned()));
                left.extend(object.values());
            }
            Value::Array(items) => left.extend(items),
            _ => {}
        }
    }
    let there = ["responses", "schemas"].into_iter().flat_map(|kind| {
        let components = document["components"][kind].as_object().expect("it has components");
        components.keys().map(move |name| format!("#/components/{kind}/{name}"))
    });
    assert_eq!(used, there.collect());
}
