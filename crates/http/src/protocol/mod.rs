//! The bodies and identifiers that the server and the client share.

pub(crate) mod assets;
pub(crate) mod event_id;
#[doc(hidden)]
pub mod json;
pub(crate) mod owner_token;
pub mod project;
pub(crate) mod refusals;
pub(crate) mod repair;
pub(crate) mod response;
pub(crate) mod status;
