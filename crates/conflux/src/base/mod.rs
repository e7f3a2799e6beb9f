//! Foundations for the rest of the crate. Nothing here depends on nodes.

pub mod activity;
pub mod address;
pub(crate) mod agreed_clock;
pub(crate) mod clock;
#[cfg(feature = "tls")]
pub(crate) mod crypto;
pub(crate) mod fair;
pub(crate) mod histogram;
pub(crate) mod inline_task;
pub(crate) mod json;
pub(crate) mod lookup;
pub(crate) mod notice;
pub(crate) mod offload;
pub mod options;
#[cfg(feature = "tls")]
pub mod pem;
pub mod platform;
pub mod process;
pub(crate) mod responder_pool;
pub mod secret;
pub mod settings;
pub(crate) mod stopwatch;
pub mod test_clock;
pub mod text_file;
pub(crate) mod usage;
pub(crate) mod watch;
