//! Errors from setting up a channel and attaching a node to it.

#[cfg(feature = "tcp")]
pub use self::of_tcp::TcpError;
use super::name::{NAME_BYTES_MAX, Name};

/// An error from attaching a node to a channel.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChannelError {
    /// Another attached node has this name.
    #[error("the name {name:?} is already attached to this channel: close the node that holds it, or use another name")]
    NameTaken {
        /// The requested name.
        name: Name,
    },
    /// The name is empty or too long.
    #[error("a node's name must have 1 to {NAME_BYTES_MAX} bytes, but got {len} bytes: choose another name")]
    BadName {
        /// The length of the requested name, in bytes.
        len: usize,
    },
    /// The channel was closed.
    #[error("the channel is closed: attach to a new one")]
    Closed,
    /// A TCP channel failed to attach the node, for example because its certificate is for another name.
    #[cfg(feature = "tcp")]
    #[error(transparent)]
    Tcp(#[from] TcpError),
    /// The underlying transport, such as a socket or a server, failed.
    #[error("the channel cannot be reached: {reason}")]
    Unreachable {
        /// The channel's description of the failure and how to fix it.
        reason: String,
    },
}

/// Validates a name as [`Channel::attach`](crate::Channel::attach) must: not empty, at most [`NAME_BYTES_MAX`] bytes.
pub fn check_name(name: &str) -> Result<(), ChannelError> {
    match name.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        len => Err(ChannelError::BadName { len }),
    }
}

/// TCP errors. They are defined in this file because `TcpError` and `ChannelError` can each contain the other.
#[cfg(feature = "tcp")]
mod of_tcp {
    use std::io;
    use std::net::SocketAddr;
    use std::time::Duration;

    use super::ChannelError;
    use crate::base::address::{advertised, shown};
    use crate::channel::key::KeyError;
    use crate::channel::tcp::certificates::TlsError;
    use crate::channel::tcp::layout::{ADDRESS_BYTES_MAX, SCHEME};
    use crate::channel::tcp::queue_limits::QueueLimits;

    /// Describes why an address was rejected.
    fn address_problem(given: &str) -> String {
        match advertised(given, SCHEME) {
            Err(error) => error.to_string(),
            Ok(_) => format!("it has more than {ADDRESS_BYTES_MAX} bytes"),
        }
    }

    /// An error from creating or configuring a TCP channel.
    #[derive(Debug, thiserror::Error)]
    #[non_exhaustive]
    pub enum TcpError {
        /// An address is invalid.
        #[error("{what} is {:?}: {}", shown(.came), address_problem(.came))]
        BadAddress {
            /// The setting that holds the address.
            what: String,
            /// The rejected value.
            came: String,
        },
        /// A peer's name is invalid.
        #[error("invalid peer name: {error}")]
        BadPeer {
            /// Why the name is invalid.
            error: Box<ChannelError>,
        },
        /// A limit of the per-peer queue is zero.
        #[error(
            "the limits of a peer's send queue are {came:?}: the queue must have room for at least one frame and one \
             byte"
        )]
        BadQueue {
            /// The rejected limits.
            came: QueueLimits,
        },
        /// The keep-alive interval is below 1 ms, or the silence timeout is less than twice the interval.
        #[error(
            "the keep-alive interval is {interval:?} and the silence timeout is {silence_max:?}: the interval must be \
             at least 1 ms, and the timeout at least twice the interval"
        )]
        BadKeepAlive {
            /// The interval between keep-alive records.
            interval: Duration,
            /// The silence timeout.
            silence_max: Duration,
        },
        /// Other machines could connect to the listen address, and there is no TLS to authenticate them.
        #[error(
            "{address} can be reached from other machines, and without TLS anyone who reaches it can pose as a node: \
             give certificates (TcpOptions::tls; --tls-cert, --tls-key and --tls-ca; `conflux tls init` makes some), \
             or declare the network safe (TcpOptions::insecure; --insecure), or listen at 127.0.0.1"
        )]
        Insecure {
            /// The listen address.
            address: SocketAddr,
        },
        /// A host name could not be resolved.
        #[error("{address} cannot be resolved: {error}; check the host's name")]
        Resolve {
            /// The address that was looked up.
            address: String,
            /// The operating system's error.
            error: io::Error,
        },
        /// Binding the listen address failed.
        #[error("cannot listen at {address}: {error}; {}", listen_hint(.error))]
        Listen {
            /// The listen address.
            address: String,
            /// The operating system's error.
            error: io::Error,
        },
        /// A certificate or key cannot be used.
        #[error(transparent)]
        Tls(#[from] TlsError),
        /// There is no cluster key, and the user's own key is not available.
        #[error(transparent)]
        Key(#[from] KeyError),
    }

    fn listen_hint(error: &io::Error) -> &'static str {
        match error.kind() {
            io::ErrorKind::AddrInUse => "another process listens there: stop it, or choose another port",
            io::ErrorKind::AddrNotAvailable => {
                "the address does not belong to this machine: listen at one that does, or at 0.0.0.0"
            }
            io::ErrorKind::PermissionDenied => "ports below 1024 are reserved: choose a higher one",
            _ => "choose another address",
        }
    }
}
