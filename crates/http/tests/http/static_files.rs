//! Tests of static files served next to the routes.

use std::sync::Arc;

use conflux_http::{Opening, router, with_pages, with_pages_except};

use crate::scripted::Scripted;
use crate::world::{Server, open_options, with_tokens};

#[tokio::test]
async fn files_are_served_when_no_route_matches() {
    let directory = tempfile::tempdir().expect("there is room");
    for (name, text) in [("index.html", "a page"), ("state", "a file"), (".env", "a secret"), ("app.js", "1")] {
        std::fs::write(directory.path().join(name), text).expect("there is room");
    }
    std::fs::create_dir(directory.path().join("sub")).expect("there is room");
    std::fs::write(directory.path().join("sub/.env"), "a secret").expect("there is room");
    std::fs::create_dir(directory.path().join(".well-known")).expect("there is room");
    std::fs::write(directory.path().join(".well-known/security.txt"), "a contact").expect("there is room");
    #[cfg(unix)]
    for (name, target) in [("outside", concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml")), ("inside", ".env")] {
        std::os::unix::fs::symlink(target, directory.path().join(name)).expect("there is room");
    }
    #[cfg(unix)]
    {
        let at = |name| directory.path().join(name);
        std::fs::create_dir(at("..data")).expect("there is room");
        std::fs::rename(at("app.js"), at("..data/app.js")).expect("it is there");
        std::os::unix::fs::symlink("..data/app.js", at("app.js")).expect("there is room");
    }
    let node = Arc::new(Scripted::default());
    let routes = router(node.clone(), &open_options());
    let server = Server::of(with_pages(routes, directory.path()), open_options()).await;
    for path in ["/", "/index.html"] {
        let response = server.get(path).await;
        assert_eq!(
            (response.status, &*response.body, &*response.headers["content-type"]),
            (200, "a page", "text/html; charset=utf-8"),
            "{path}"
        );
    }
    assert_eq!(server.get("/app.js").await.headers["x-content-type-options"], "nosniff");
    assert_eq!(server.get("/.well-known/security.txt").await.body, "a contact");
    assert_eq!(server.get("/state").await.json(200)["index"], 3);
    for path in [
        "/.env",
        "/%2eenv",
        "/sub/.env",
        "/sub%2f.env",
        "/sub%2F%2Eenv",
        "/%2e%2e/Cargo.toml",
        "/../Cargo.toml",
        "/none",
        "/outside",
        "/inside",
        "/.well-known/../.env",
        "/%00",
    ] {
        server.get(path).await.error(404, "no_such_path");
    }
    server.post("/app.js", "{}").await.error(404, "no_such_path");
    server.ask("GET", "/", &[("host", "evil.example")], "").await.error(403, "host_refused");
    server.end().await;

    // A browser has no token when it opens a page, and the page is there before the node is.
    let opening = Opening::new(&with_tokens());
    let server = Server::of(with_pages(opening.router(), directory.path()), with_tokens()).await;
    for is_open in [false, true] {
        assert_eq!(server.get("/").await.status, 200);
        assert_eq!(server.get("/state").await.status, if is_open { 401 } else { 503 });
        opening.opened(node.clone());
    }
    server.end().await;
}

#[tokio::test]
async fn a_private_token_is_hidden_under_any_name() {
    let directory = tempfile::tempdir().expect("there is room");
    let token = "e4f8a1b3c5d7092e";
    let other = "0123456789abcdef";
    for (name, text) in [("tokens", &*format!("admin {token}")), ("copy.txt", token), ("verification.txt", other)] {
        std::fs::write(directory.path().join(name), format!("{text}\n")).expect("there is room");
    }
    let routes = router(Arc::new(Scripted::default()), &open_options());
    let site = with_pages_except(routes, directory.path(), vec![directory.path().join("tokens")]);
    let server = Server::of(site, open_options()).await;
    server.get("/copy.txt").await.error(404, "no_such_path");
    assert_eq!(server.get("/verification.txt").await.status, 200);
    server.end().await;
}
