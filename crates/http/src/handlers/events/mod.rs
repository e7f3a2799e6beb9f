//! The routes that answer with server-sent events.

pub(crate) mod follow;
pub(crate) mod sse;
pub(crate) mod subscribe;
