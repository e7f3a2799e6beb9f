//! Tests of access control: tokens, loopback checks and CORS.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use conflux::Role;
use conflux_http::{Access, Cors, Options, ServeError, guard, router, serve};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tower_service::Service;

use crate::scripted::Scripted;
use crate::world::{ADMIN, PERFORM, READ, Response, Server, World, aside, open_options, request, with_tokens};

async fn as_bearer(world: &World, token: &str, method: &str, path: &str) -> Response {
    let authorization = format!("Bearer {token}");
    let headers = [("authorization", authorization.as_str()), ("content-type", "application/json")];
    world.server().ask(method, path, &headers, "{\"method\":\"append\",\"args\":[\"foo\"]}").await
}

#[tokio::test]
async fn a_token_grants_the_rights_of_its_role() {
    let world = World::open(1, with_tokens()).await;
    for path in ["/state", "/provisional", "/status", "/methods", "/metrics"] {
        assert_eq!(as_bearer(&world, READ, "GET", path).await.status, 200, "{path}");
        assert_eq!(as_bearer(&world, ADMIN, "GET", path).await.status, 200, "{path}");
        let refused = world.server().get(path).await;
        refused.error(401, "unauthorized");
        assert_eq!(refused.headers["www-authenticate"], "Bearer");
    }
    as_bearer(&world, READ, "GET", "/outcome/x").await.error(404, "undecided");
    world.server().get("/outcome/x").await.error(401, "unauthorized");
    world.server().get("/subscribe").await.error(401, "unauthorized");
    let forbidden = as_bearer(&world, READ, "POST", "/perform").await.error(403, "forbidden");
    assert_eq!(forbidden["message"], "the token has the role read, but this request needs perform");
    assert_eq!(world.nodes[0].state().index().0, 0);
    as_bearer(&world, PERFORM, "POST", "/perform").await.json(200);
    as_bearer(&world, ADMIN, "POST", "/perform").await.json(200);
    world.close().await;
}

#[tokio::test]
async fn health_details_require_the_read_role() {
    for (options, token, is_reported) in [
        (with_tokens(), "", false),
        (with_tokens(), "x", false),
        (with_tokens(), &READ[1..], false),
        (with_tokens(), READ, true),
        (with_tokens(), ADMIN, true),
        // Without tokens, whoever reaches it may read.
        (open_options(), "", true),
    ] {
        let stopped = Scripted { status: Some((Role::Stopped, None)), ..Scripted::default() };
        let server = Server::start(stopped, options).await;
        let authorization = format!("Bearer {token}");
        for (path, code) in [("/healthz", "stopped"), ("/readyz", "not_ready")] {
            let answer = server.ask("GET", path, &[("authorization", &authorization)], "").await;
            let why = answer.error(503, code)["message"].to_string();
            assert_eq!(why.contains("the disk is full"), is_reported, "{path} with {token:?}: {why}");
        }
        server.end().await;
    }
}

#[tokio::test]
async fn a_live_node_that_cannot_serve_is_not_ready() {
    let repairing = Scripted { is_mending: true, ..Scripted::default() };
    let alone = Scripted { is_alone: true, ..Scripted::default() };
    for (node, reported, field, value) in
        [(repairing, "being replaced", "mending", true), (alone, "majority", "quorum", false)]
    {
        let server = Server::start(node, open_options()).await;
        server.get("/healthz").await.json(200);
        let why = server.get("/readyz").await.error(503, "not_ready");
        assert!(why["message"].as_str().is_some_and(|why| why.contains(reported)), "{why}");
        assert_eq!(server.get("/status").await.json(200)[field], value);
        server.end().await;
    }
}

#[tokio::test]
async fn an_invalid_token_is_refused() {
    let world = World::open(1, with_tokens()).await;
    let longer = format!("{READ}r");
    for token in ["", "x", &READ[1..], &longer] {
        as_bearer(&world, token, "GET", "/state").await.error(401, "unauthorized");
    }
    for header in [READ, "Basic cnI=", "Bearer", "", "bearer\trrrr"] {
        world.server().ask("GET", "/state", &[("authorization", header)], "").await.error(401, "unauthorized");
    }
    let header = format!("bEARER  {READ}");
    world.server().ask("GET", "/state", &[("authorization", &header)], "").await.json(200);
    // What is public, and what probes ask, needs none.
    for path in ["/healthz", "/readyz", "/openapi.json", "/client.js"] {
        assert_eq!(world.server().get(path).await.status, 200, "{path}");
    }
    world.close().await;
}

#[tokio::test]
async fn without_tokens_only_this_machine_is_served() {
    let world = World::one().await;
    let listener = TcpListener::bind("0.0.0.0:0").await.expect("a port is free");
    let options = open_options();
    let router = router(Arc::new(world.nodes[0].clone()), &options);
    let refused = serve(listener, router.clone(), &options, std::future::pending()).await;
    let error = refused.expect_err("everybody could reach it");
    assert!(matches!(error, ServeError::Exposed(_)));
    assert!(error.to_string().contains("can be reached from other machines, and there are no tokens"), "{error}");
    // With tokens, or when the application says that it guards itself, it is served.
    for access in [with_tokens().access, Access::Application] {
        let listener = TcpListener::bind("0.0.0.0:0").await.expect("a port is free");
        let options = Options { access, ..open_options() };
        serve(listener, router.clone(), &options, async {}).await.expect("it is served");
    }
    world.close().await;
}

#[tokio::test]
async fn without_tokens_foreign_origins_cannot_read_or_perform() {
    let world = World::one().await;
    let body = "{\"method\":\"append\",\"args\":[\"foo\"]}";
    // A name that was bent to this machine.
    for host in ["evil.example", ""] {
        for path in ["/state", "/nothing", "/healthz"] {
            world.server().ask("GET", path, &[("host", host)], "").await.error(403, "host_refused");
        }
        let headers = [("host", host), ("content-type", "application/json")];
        world.server().ask("POST", "/perform", &headers, body).await.error(403, "host_refused");
    }
    // A page of another origin, which need not be able to read the answer.
    for origin in ["https://evil.example", "null"] {
        let headers = [("origin", origin), ("content-type", "application/json")];
        world.server().ask("POST", "/perform", &headers, body).await.error(403, "origin_refused");
        world.server().ask("GET", "/state", &[("origin", origin)], "").await.error(403, "origin_refused");
    }
    assert_eq!(world.nodes[0].state().index().0, 0);
    world.server().ask("GET", "/state", &[("host", "localhost")], "").await.json(200);
    let headers = [("origin", "http://localhost:3000"), ("content-type", "application/json")];
    world.server().ask("POST", "/perform", &headers, body).await.json(200);
    world.close().await;
}

/// What a browser asks for a page without `Origin`: an image, a script, a link.
#[tokio::test]
async fn without_tokens_cross_site_requests_are_refused() {
    let world = World::one().await;
    for site in ["cross-site", "something-new"] {
        for path in ["/incident", "/state", "/client.js", "/nothing"] {
            world.server().ask("GET", path, &[("sec-fetch-site", site)], "").await.error(403, "origin_refused");
        }
    }
    // Typed in, and of a page of this machine; and where there is an `Origin`, that decides: names of one machine are
    // several sites.
    let local = ("origin", "http://localhost:3000");
    for headers in [
        &[("sec-fetch-site", "none")][..],
        &[("sec-fetch-site", "same-origin")],
        &[("sec-fetch-site", "same-site")],
        &[("sec-fetch-site", "cross-site"), local],
    ] {
        world.server().ask("GET", "/state", headers, "").await.json(200);
    }
    world.close().await;

    let ask = async |access, cors| {
        let world = World::open(1, Options { access, cors, ..open_options() }).await;
        let response = world.server().ask("GET", "/healthz", &[("sec-fetch-site", "cross-site")], "").await;
        world.close().await;
        response
    };
    ask(Access::Loopback, Cors::Any).await.json(200);
    // It may be a page of that origin, or any other.
    ask(Access::Loopback, Cors::Origins(vec!["https://app.example".into()])).await.error(403, "origin_refused");
    // With tokens, nothing goes by what a browser says.
    ask(with_tokens().access, Cors::Off).await.json(200);
}

/// What the router answers a connection from there; `None` where the server does not say.
async fn ask_from(router: &mut axum::Router, peer: Option<&str>, headers: &[(&str, &str)]) -> (u16, Value) {
    let mut request = axum::http::Request::get("/state").header("host", "localhost");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    if let Some(peer) = peer {
        let peer: SocketAddr = peer.parse().expect("it is an address");
        request = request.extension(ConnectInfo(peer));
    }
    let request = request.body(axum::body::Body::empty()).expect("it is a request");
    let response = router.call(request).await.expect("a router answers everything");
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("it is in memory");
    (status, serde_json::from_slice(&body).expect("it is JSON"))
}

#[tokio::test]
async fn without_tokens_the_peer_address_decides_over_headers() {
    let open = |access| router(Arc::new(Scripted::default()), &Options { access, ..open_options() });
    let mut local = open(Access::Loopback);
    for peer in ["127.0.0.1:5", "127.8.9.10:5", "[::1]:5", "[::ffff:127.0.0.1]:5"] {
        assert_eq!(ask_from(&mut local, Some(peer), &[]).await.0, 200, "{peer}");
    }
    let refusal = |(status, body): (u16, Value)| {
        assert_eq!((status, &body["error"]["code"]), (403, &json!("peer_refused")), "{body}");
        body["error"]["message"].as_str().expect("it says why").to_owned()
    };
    for peer in ["192.0.2.1:5", "10.0.0.1:5", "[::2]:5", "[::ffff:192.0.2.1]:5"] {
        let why = refusal(ask_from(&mut local, Some(peer), &[]).await);
        assert!(why.contains("comes from"), "{why}");
    }
    for header in ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"] {
        let why = refusal(ask_from(&mut local, Some("127.0.0.1:5"), &[(header, "127.0.0.1")]).await);
        assert!(why.contains(header) && why.contains("proxy"), "{why}");
    }
    // A server that does not say it is told what to do.
    let why = refusal(ask_from(&mut local, None, &[]).await);
    let ways = ["conflux_http::serve", "into_make_service_with_connect_info", "Access::Tokens", "Access::Application"];
    assert!(ways.iter().all(|way| why.contains(way)), "{why}");

    let mut guarded = open(Access::Application);
    assert_eq!(ask_from(&mut guarded, None, &[("x-forwarded-for", "192.0.2.1")]).await.0, 200);
    assert_eq!(ask_from(&mut open(with_tokens().access), Some("192.0.2.1:5"), &[]).await.0, 401);
}

/// What nginx sends unless it is told otherwise: no header names it, and `Host` is where it passes requests on to.
#[tokio::test]
async fn without_tokens_an_undeclared_proxy_is_detected() {
    let world = World::one().await;
    let address = world.server().address;
    let ask = async |version: &str, more: &str| {
        let text = format!("GET /state HTTP/{version}\r\nHost: {address}\r\n{more}Accept: */*\r\n\r\n");
        Response::read(&mut world.server().send(text.as_bytes()).await).await
    };
    let refused = ask("1.0", "Connection: close\r\nUser-Agent: curl/8.5.0\r\n").await.error(403, "peer_refused");
    let why = refused["message"].as_str().expect("it says why");
    assert!(["nginx", "HTTP/1.1", "tokens"].iter().all(|word| why.contains(word)), "{why}");
    // curl --http1.0, ab with and without -k, and programs that open a connection for each request.
    for (version, more) in [
        ("1.0", "User-Agent: curl/8.5.0\r\n"),
        ("1.0", "User-Agent: ApacheBench/2.3\r\n"),
        ("1.1", "Connection: close\r\n"),
    ] {
        ask(version, more).await.json(200);
    }
    world.close().await;
}

/// axum's own server, open to the network: what an application may do with the router.
#[tokio::test]
async fn an_axum_router_answers_when_given_the_peer_address() {
    let node = router(Arc::new(Scripted::default()), &open_options());
    let application = axum::Router::new().nest("/conflux", node).into_make_service_with_connect_info::<SocketAddr>();
    let listener = TcpListener::bind("0.0.0.0:0").await.expect("a port is free");
    let address = SocketAddr::from(([127, 0, 0, 1], listener.local_addr().expect("it is bound").port()));
    let server = tokio::spawn(async { axum::serve(listener, application).await });
    let mut connection = TcpStream::connect(address).await.expect("it listens");
    let text = request(address, "GET", "/conflux/state", &[], "");
    connection.write_all(text.as_bytes()).await.expect("it is taken");
    Response::read(&mut connection).await.json(200);
    server.abort();
}

/// An application's own route beside those of the node.
#[tokio::test]
async fn an_application_can_reuse_the_guard_for_its_routes() {
    let serve = async |options: Options| {
        let own = axum::Router::new().route("/launch", axum::routing::post(async || "launched"));
        let open = axum::Router::new().route("/", axum::routing::get(async || "for everybody"));
        Server::of(open.merge(guard(own, conflux_http::Role::Perform, &options)), options).await
    };
    let local = serve(open_options()).await;
    assert_eq!(local.post("/launch", "").await.body, "launched");
    local.ask("POST", "/launch", &[("origin", "http://evil.example")], "").await.error(403, "origin_refused");
    local.ask("POST", "/launch", &[("host", "evil.example")], "").await.error(403, "host_refused");
    assert_eq!(local.ask("GET", "/", &[("host", "shop.example")], "").await.body, "for everybody");
    assert_eq!(local.ask("GET", "/nothing", &[("host", "shop.example")], "").await.status, 404);
    local.end().await;
    let guarded = serve(with_tokens()).await;
    guarded.post("/launch", "").await.error(401, "unauthorized");
    let ask = async |token| guarded.ask("POST", "/launch", &[("authorization", &format!("Bearer {token}"))], "").await;
    ask(READ).await.error(403, "forbidden");
    assert_eq!(ask(PERFORM).await.body, "launched");
    guarded.end().await;
}

#[tokio::test]
async fn an_application_can_take_over_access_control() {
    let world = World::open(1, Options { access: Access::Application, ..open_options() }).await;
    world.server().ask("GET", "/state", &[("host", "flags.example")], "").await.json(200);
    world.close().await;
}

#[tokio::test]
async fn listed_origins_are_allowed() {
    let cors = Cors::Origins(vec!["https://app.example".into()]);
    let world = World::open(1, Options { cors, ..with_tokens() }).await;
    let before = [
        ("origin", "https://app.example"),
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "authorization,content-type"),
    ];
    let allowed = world.server().ask("OPTIONS", "/perform", &before, "").await;
    assert_eq!(allowed.status, 204);
    assert_eq!(allowed.headers["access-control-allow-origin"], "https://app.example");
    assert_eq!(allowed.headers["access-control-allow-methods"], "GET, POST");
    assert_eq!(allowed.headers["access-control-allow-headers"], "authorization, content-type, last-event-id");
    assert_eq!(allowed.headers["vary"], "origin");

    let authorization = format!("Bearer {READ}");
    let headers = [("origin", "https://app.example"), ("authorization", authorization.as_str())];
    let read = world.server().ask("GET", "/state", &headers, "").await;
    assert_eq!(read.json(200), json!({"index": 0, "state": []}));
    assert_eq!(read.headers["access-control-allow-origin"], "https://app.example");
    // Errors can be read, too.
    let refused = world.server().ask("GET", "/state", &headers[..1], "").await;
    refused.error(401, "unauthorized");
    assert_eq!(refused.headers["access-control-allow-origin"], "https://app.example");

    let other = [("origin", "https://other.example"), ("access-control-request-method", "POST")];
    let refused = world.server().ask("OPTIONS", "/perform", &other, "").await;
    refused.error(405, "no_such_method");
    assert!(!refused.headers.contains_key("access-control-allow-origin"));
    world.close().await;
}

#[tokio::test]
async fn no_origin_is_allowed_by_default() {
    let world = World::open(1, with_tokens()).await;
    let authorization = format!("Bearer {READ}");
    let headers = [("origin", "https://app.example"), ("authorization", authorization.as_str())];
    let read = world.server().ask("GET", "/state", &headers, "").await;
    // A browser keeps it from the page.
    assert!(read.status == 200 && !read.headers.contains_key("access-control-allow-origin"), "{read:?}");
    world.close().await;
}

#[tokio::test]
async fn by_default_only_the_owners_client_is_served() {
    let world = World::open(1, Options::default()).await;
    world.server().get("/state").await.error(401, "unauthorized");
    world.server().get("/healthz").await.json(200);
    let client = conflux_http::client::Client::new([world.server().url()]).expect("the address is good");
    let methods = aside(move || client.methods()).await;
    assert!(methods.expect("the client finds the token").contains(&"append".to_owned()));
    world.close().await;
}

#[tokio::test]
async fn a_header_lowers_a_role_and_never_raises_it() {
    let world = World::open(1, with_tokens()).await;
    let cases =
        [(ADMIN, "read", "read"), (ADMIN, "perform", "perform"), (ADMIN, "raed", "read"), (READ, "admin", "read")];
    for (token, asked, role) in cases {
        let authorization = format!("Bearer {token}");
        let headers = [
            ("authorization", &*authorization),
            ("content-type", "application/json"),
            ("conflux-role", asked),
            ("conflux-site", "shop.example"),
        ];
        let access = world.server().ask("GET", "/inspect/access", &headers, "").await.json(200);
        assert_eq!(access, json!({"tokens": true, "role": role, "site": "shop.example"}));
        let call = world.server().ask("POST", "/perform", &headers, r#"{"method": "append", "args": ["a"]}"#).await;
        assert_eq!(call.status, if role == "read" { 403 } else { 200 }, "{asked}");
        world.server().ask("GET", "/backup", &headers, "").await.error(403, "forbidden");
    }
    world.server().ask("GET", "/state", &[("conflux-role", "admin")], "").await.error(401, "unauthorized");
}
