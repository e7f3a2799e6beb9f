//! A single-page application and the health checks on the users' port.

use std::fs::{self, File};
use std::io::Read;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderMap, Request};
use conflux::Node;
use conflux_http::users::{self, UserOptions};
use tempfile::TempDir;
use tower_service::Service;

use super::support::{Cluster, Notes};

struct Port {
    directory: TempDir,
    routes: Router,
}

impl Port {
    fn new(node: &Node<Notes>, files: &[(&str, &str)]) -> Port {
        let mut port = Port { directory: tempfile::tempdir().unwrap(), routes: Router::new() };
        for (name, text) in files.iter() {
            port.write(name, text);
        }
        port.routes =
            users::router(Arc::new(node.clone()), UserOptions::default().www(port.directory.path(), Vec::new()));
        port
    }

    /// Writes a file with a fixed time, as reproducible builds do.
    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        let new = self.directory.path().join(".new");
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&new, text).unwrap();
        File::open(&new).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        fs::rename(new, path).unwrap();
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> (u16, HeaderMap, Bytes) {
        let request = headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
        let Ok(response) = self.routes.clone().call(request.body(Body::empty()).unwrap()).await;
        let (head, body) = response.into_parts();
        (head.status.as_u16(), head.headers, to_bytes(body, usize::MAX).await.unwrap())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_has_deep_links_compression_and_validators_from_content() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let script = "let a = 1\n".repeat(500);
    let port = Port::new(
        &cluster.nodes[0],
        &[("index.html", "one"), ("assets/a-BxK3_a-Z.js", &script), ("help/index.html", "help")],
    );
    for (path, accept) in [("/", "*/*"), ("/rooms/7?a=1", "*/*"), ("/users/anna.smith", "text/html,*/*")] {
        let (status, headers, body) = port.get(path, &[("accept", accept)]).await;
        assert!(status == 200 && body == "one" && headers["cache-control"] == "no-cache", "{path}");
    }
    for (path, accept) in [
        ("/lost.js", "*/*"),
        ("/api", "application/json"),
        ("/.env", "text/html"),
        ("/assets/b-BxK3_a-Z.js", "text/html"),
    ] {
        let (status, headers, _) = port.get(path, &[("accept", accept)]).await;
        assert!(status == 404 && headers["cache-control"] == "no-store", "{path}");
    }
    assert_eq!(port.get("//help?a=1", &[]).await.1["location"], "./help/?a=1");

    let (_, headers, body) = port.get("/assets/a-BxK3_a-Z.js", &[("accept-encoding", "br, gzip;q=0.5")]).await;
    let mut text = String::new();
    flate2::read::GzDecoder::new(&*body).read_to_string(&mut text).unwrap();
    assert!(text == script && headers["content-type"] == "text/javascript; charset=utf-8");
    assert_eq!(headers["cache-control"], "public, max-age=31536000, immutable");
    assert_eq!(port.get("/assets/a-BxK3_a-Z.js", &[("accept-encoding", "gzip;q=0")]).await.2, script);

    let tag = format!("\"other\", W/{}", port.get("/", &[]).await.1["etag"].to_str().unwrap());
    for (text, status) in [("one", 304), ("two", 200)] {
        port.write("index.html", text);
        assert_eq!(port.get("/", &[("if-none-match", &tag)]).await.0, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_equal_from_memory_and_from_disk() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let text = "0123456789".repeat(60_000);
    let port = Port::new(&cluster.nodes[0], &[("a.txt", &text), ("a.mp4", &text)]);
    for path in ["/a.txt", "/a.mp4"] {
        for (range, status, body) in [
            ("bytes=1-3", 206, "123"),
            ("bytes=-2", 206, "89"),
            ("bytes=7-", 206, &text[7..]),
            ("bytes=-9999999", 206, &text),
            ("bytes=599998-99999999999999999999999", 206, "89"),
            ("bytes=600000-", 416, ""),
            ("bytes=-0", 416, ""),
            ("bytes=3-1", 200, &text),
            ("bytes=0-1,4-5", 200, &text),
            ("lines=1-3", 200, &text),
        ] {
            let response = port.get(path, &[("range", range)]).await;
            assert!(response.0 == status && response.2 == body, "{range} of {path}: {}", response.0);
        }
        assert_eq!(port.get(path, &[("range", "bytes=1-3"), ("if-range", "\"old\"")]).await.0, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_serve_each_others_hashed_files_and_no_others() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let script = "let a = 1\n".repeat(50_000);
    let [a, b] = [0, 1].map(|nth| Port::new(&cluster.nodes[nth], &[]));
    let key = "-----BEGIN PRIVATE KEY-----\n";
    for (name, text, status) in [
        ("assets/a-BxK3_a-Z.js", &*script, 200),
        ("assets/e-BxK3_a-Z.css", "", 200),
        ("admin.js", "1", 404),
        ("assets/k-BxK3_a-Z.pem", key, 404),
    ] {
        a.write(name, text);
        let response = b.get(&format!("/{name}"), &[]).await;
        assert!(response.0 == status && (status == 404 || response.2 == text), "{name}: {}", response.0);
    }
    cluster.nodes[0].close().await;
    assert_eq!(Port::new(&cluster.nodes[2], &[]).get("/assets/a-BxK3_a-Z.js", &[]).await.2, script);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_is_healthy_but_not_ready() {
    let cluster = Cluster::open(2, UserOptions::default()).await;
    let port = Port::new(&cluster.nodes[0], &[("index.html", "one")]);
    while port.get("/readyz", &[]).await.0 != 200 {}
    cluster.nodes[1].close().await;
    assert_eq!((port.get("/healthz", &[]).await.0, port.get("/readyz", &[]).await.0), (200, 503));
}

#[test]
fn odd_names_and_headers_cause_no_panic() {
    let parts = [
        "bytes=",
        "-",
        ",",
        "0",
        "9",
        "18446744073709551615",
        "/",
        "assets/",
        ".js",
        "BxK3_a-Z",
        "é",
        "[",
        "]:",
        "gzip;q=",
        "W/",
        "\"",
        "://",
    ];
    let mut random = conflux::Random::new(1);
    for _ in 0..5000 {
        users::fuzz_headers(&String::from_iter(
            (0..=random.below(5)).map(|_| parts[random.below(parts.len() as u64) as usize]),
        ));
    }
}
