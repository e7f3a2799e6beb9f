//! Tests of the routes of the devtools page.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use conflux_http::{Opening, devtools, router, with_pages};

use crate::scripted::Scripted;
use crate::world::{Server, open_options, with_tokens};

#[tokio::test]
async fn the_page_needs_no_token_and_no_open_node() {
    let opening = Opening::new(&with_tokens());
    let application = Router::new().nest("/a/flags", opening.router()).merge(opening.router());
    let server = Server::of(application, with_tokens()).await;
    for _ in 0..2 {
        for (path, location) in [("/", "devtools/"), ("/devtools", "devtools/"), ("/a/flags", "./flags/devtools/")] {
            let response = server.get(path).await;
            assert_eq!((response.status, &*response.headers["location"]), (302, location), "{path}");
        }
        for (path, kind) in [("/devtools/", "text/html"), ("/a/flags/devtools/app.js", "text/javascript")] {
            let file = server.get(path).await;
            assert!(file.status == 200 && file.headers["content-type"].starts_with(kind), "{file:?}");
            assert!(file.headers["content-security-policy"].starts_with("default-src 'none'; script-src 'self';"));
        }
        assert!(server.get("/inspect/access").await.json(200)["role"].is_null());
        opening.opened(Arc::new(Scripted::default()));
    }
    server.get("/devtools/../Cargo.toml").await.error(404, "no_such_path");
    server.end().await;

    let server = Server::of(devtools::page(&open_options()), open_options()).await;
    assert_eq!(server.get("/devtools/").await.status, 200);
    server.ask("GET", "/devtools/", &[("host", "evil.example")], "").await.error(403, "host_refused");
    server.end().await;
}

#[tokio::test]
async fn an_application_keeps_its_root_and_its_files() {
    let directory = tempfile::tempdir().expect("a directory can be created");
    std::fs::write(directory.path().join("log"), "a file").expect("the file can be written");
    let routes = router(Arc::new(Scripted::default()), &with_tokens());

    let server = Server::of(with_pages(routes.clone(), directory.path()), with_tokens()).await;
    assert_eq!(server.get("/log").await.body, "a file");
    assert_eq!(server.get("/").await.status, 302, "the directory has no index");
    server.get("/inspect/history").await.error(401, "unauthorized");
    server.end().await;

    let application = Router::new().route("/", get(async || "a shop")).merge(routes);
    let server = Server::of(application, with_tokens()).await;
    assert_eq!(server.get("/").await.body, "a shop");
    assert_eq!(server.get("/devtools/").await.status, 200);
    server.end().await;
}
