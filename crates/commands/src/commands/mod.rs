//! One module for each command.

#[cfg(feature = "bench")]
pub(crate) mod bench;
pub(crate) mod check;
pub(crate) mod dev;
pub(crate) mod init;
pub(crate) mod node;
pub(crate) mod recover;
#[cfg(feature = "relay")]
pub(crate) mod relay;
pub(crate) mod remote;
#[cfg(feature = "sim")]
pub(crate) mod sim;
pub(crate) mod test_node;
#[cfg(feature = "tls-init")]
pub(crate) mod tls;
