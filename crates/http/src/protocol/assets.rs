//! The files that every node serves.

/// The OpenAPI 3.1 description of the routes of [`router`](crate::router()).
pub const OPENAPI: &str = include_str!("../../openapi.json");

/// The client for browsers and Node: an ES module without dependencies.
pub const CLIENT_JS: &str = include_str!(concat!(env!("OUT_DIR"), "/client.js"));

/// A Redux store that follows a cluster: an ES module that needs only the client beside it.
pub const STORE_JS: &str = include_str!(concat!(env!("OUT_DIR"), "/store.js"));

/// The client for end users' browsers, which connect by WebSocket: an ES module without dependencies.
pub const USERS_JS: &str = include_str!(concat!(env!("OUT_DIR"), "/users.js"));

/// The option `offline` of that client: an ES module that needs only `users.js` beside it.
pub const USERS_OFFLINE_JS: &str = include_str!(concat!(env!("OUT_DIR"), "/users-offline.js"));
