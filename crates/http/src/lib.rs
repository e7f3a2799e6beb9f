//! The HTTP interface of a conflux node.
//!
//! [`router`] builds an axum router for a node with any container (the application's state, methods and reducer). Its
//! JSON API calls methods, reads the state and streams committed actions as server-sent events. An application can
//! mount it next to its own routes, or run it standalone, with limits, through [`serve`]. [`client`] is the Rust
//! client, and `/client.js` is the client for browsers and Node. `/devtools/` is a page that shows the node's calls and
//! past states.
//!
//! ```
//! use std::sync::Arc;
//!
//! use axum::Router;
//! use axum::routing::get;
//! use conflux::{Container, Context, MemoryChannel, Never, Node};
//! use conflux_http::client::Client;
//! use conflux_http::{Options, router, serve};
//! use serde::{Deserialize, Serialize};
//! use serde_json::json;
//! use tokio::net::TcpListener;
//!
//! #[derive(Clone, Serialize, Deserialize)]
//! #[serde(rename_all = "snake_case")]
//! enum Method { Add(u64) }
//! struct Counter;
//! impl Container for Counter {
//!     type State = u64;
//!     type Method = Method;
//!     type Action = u64;
//!     type Rejection = Never;
//!     fn initial(&self) -> u64 { 0 }
//!     fn decide(&self, _: &u64, Method::Add(n): Method, _: &Context<'_>) -> Result<Option<u64>, Never> { Ok(Some(n)) }
//!     fn reduce(&self, count: &mut u64, n: &u64, _: &Context<'_>) { *count += n }
//! }
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder(Counter, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
//! let options = Options::default();               // for this user's programs on this machine
//! let application = Router::new()
//!     .route("/", get(|| async { "the application's own page" }))
//!     .nest("/conflux", router(Arc::new(node.clone()), &options));
//!
//! let listener = TcpListener::bind("127.0.0.1:0").await?;
//! let address = format!("http://{}/conflux", listener.local_addr()?);
//! let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
//! let server = tokio::spawn(async move {
//!     serve(listener, application, &options, async { drop(stopped.await) }).await
//! });
//!
//! let performed = tokio::task::spawn_blocking(move || {
//!     let client = Client::new([address])?;
//!     client.perform("add", vec![json!(5)], &Default::default())
//! });
//! let performed = performed.await??;
//! assert_eq!((performed.index.0, performed.action), (1, Some(json!(5))));
//! assert_eq!(*node.state(), 5);
//!
//! stop.send(()).expect("the server runs");
//! server.await??;
//! node.close().await;
//! # Ok(()) }
//! ```
//!
//! # Access control
//! By default ([`Access::Owner`]), every request except the health checks needs a token that the process creates. [`serve`]
//! writes it into a file that only this user can read, where [`client`] and the `conflux` commands find it by the address.
//! The router also serves only requests that come from this machine and name it in `Host`, and [`serve`] refuses to listen
//! on other addresses. If axum serves the router, call [`OwnerToken::publish`], and use
//! `into_make_service_with_connect_info::<SocketAddr>()`; otherwise the peer is unknown and every request is refused.
//!
//! With [`Access::Tokens`], every request carries a bearer token that has a [`Role`]. An application with its own users
//! chooses [`Access::Application`] and protects the router itself. The application's own routes are not protected
//! automatically; [`guard`](fn@guard) applies the same checks to them.
//!
//! # Costs
//! Each request is one task, and concurrent calls are batched as usual. A state is serialized in full on the blocking
//! pool and shared among concurrent readers. Each subscriber holds a connection, and the node runs the reducer once
//! more for each subscriber.

mod auth;
#[cfg(feature = "s3")]
pub mod bucket;
pub mod client;
mod config;
mod context;
#[doc(hidden)]
pub mod devtools;
mod embed;
#[doc(hidden)]
pub mod functions;
mod handlers;
mod protocol;
mod router;
mod server;
mod socket;
mod startup;
#[cfg(feature = "tls")]
mod tls;
pub mod users;
#[cfg(feature = "webhooks")]
pub mod webhook;
mod www;

pub use protocol::assets::{CLIENT_JS, OPENAPI, STORE_JS, USERS_JS, USERS_OFFLINE_JS};
pub use protocol::json;
#[doc(hidden)]
pub use protocol::project;
#[doc(hidden)]
pub use server::resources;

pub use auth::guard::guard;
pub use config::options::{Access, Cors, Limits, MoreMetrics, Options};
#[doc(hidden)]
pub use config::origin::is_origin;
pub use config::tokens::{Role, TokenError, Tokens};
pub use embed::{performed, status_of};
pub use handlers::metrics::metrics_text;
pub use protocol::event_id::{EventId, EventIdError};
pub use protocol::owner_token::{FoundToken, OwnerToken};
#[doc(hidden)]
pub use protocol::repair::{HoldReport, ListedHold, parse_digest};
pub use protocol::status::{
    BusiestReport, BusyReport, EditionReport, EffectReport, MemberReport, NodeReport, RoomList, RunsReport,
    SnapshotReport, StatusReport, TrialReport,
};
pub use router::router;
pub use server::{ServeError, serve};
pub use startup::Opening;
pub use www::{with_pages, with_pages_except};
