//! The options of a TCP channel, and their validation.

use std::time::Duration;

use litemap::LiteMap;

use super::certificates::TlsFiles;
use super::layout::{ADDRESS_BYTES_MAX, SCHEME};
use super::queue_limits::QueueLimits;
use crate::base::address::{Address, advertised};
use crate::channel::Name;
use crate::channel::error::{TcpError, check_name};
use crate::channel::key::ClusterKey;

/// Options for a [`TcpChannel`](super::TcpChannel).
#[derive(Clone, Debug)]
pub struct TcpOptions {
    pub(super) listen: String,
    pub(super) advertise: Option<String>,
    pub(super) peers: LiteMap<Name, String>,
    pub(super) tls: Option<TlsFiles>,
    /// The key that both sides of a connection prove. `bind` fills in the default.
    pub(super) key: Option<ClusterKey>,
    pub(super) insecure: bool,
    pub(super) queue: QueueLimits,
    pub(super) learned_max: usize,
    pub(super) keep_alive: Duration,
    pub(super) silence_max: Duration,
}

impl TcpOptions {
    /// Creates options that listen at `HOST:PORT`. Port 0 selects any free port.
    pub fn new(listen: impl Into<String>) -> TcpOptions {
        TcpOptions {
            listen: listen.into(),
            advertise: None,
            peers: LiteMap::new(),
            tls: None,
            key: None,
            insecure: false,
            queue: QueueLimits::default(),
            learned_max: 256,
            keep_alive: Duration::from_secs(1),
            silence_max: Duration::from_secs(5),
        }
    }

    /// Adds a peer that listens at `HOST:PORT`. The host is resolved again for each connection.
    pub fn peer(mut self, name: impl Into<Name>, address: impl Into<String>) -> Self {
        self.peers.insert(name.into(), address.into());
        self
    }

    /// Sets the `HOST:PORT` at which other nodes reach this one, if it differs from the listen address. Nodes that do
    /// not have this one in their options dial it there.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Enables TLS. Only nodes with a certificate for their name are accepted.
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.tls = Some(files);
        self
    }

    /// Sets the key that both sides of each connection must prove, as local nodes of different users need. Without
    /// [`tls`](Self::tls) and [`insecure`](Self::insecure), the default is a key that only this user can read.
    pub fn key(mut self, key: ClusterKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Allows listening on a non-loopback address without TLS. Unless there is a [`key`](Self::key), anyone who can
    /// reach the port can then impersonate any node, and read and change everything.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Sets the limits of each peer's send queue.
    pub fn queue(mut self, limits: QueueLimits) -> Self {
        self.queue = limits;
        self
    }

    /// Sets the maximum number of discovered peers: those that are not configured, but connected to this node or were
    /// announced by another. The default is 256. At the limit, a connecting node replaces a discovered peer that has no
    /// connection, or is refused.
    pub fn learned_max(mut self, nodes: usize) -> Self {
        self.learned_max = nodes;
        self
    }

    /// Sets the interval between keep-alives, and the silence after which a connection is closed. The defaults are 1 s
    /// and 5 s. All nodes should use the same values.
    pub fn keep_alive(mut self, interval: Duration, silence_max: Duration) -> Self {
        self.keep_alive = interval;
        self.silence_max = silence_max;
        self
    }

    /// Validates all options and normalizes the addresses.
    pub(super) fn checked(mut self) -> Result<TcpOptions, TcpError> {
        self.listen = address_of("the address to listen at", &self.listen, true)?;
        if let Some(advertise) = &mut self.advertise {
            let what = "the advertised address";
            *advertise = check_address(what, advertise)?;
            advertised(advertise, SCHEME)
                .map_err(|_| TcpError::BadAddress { what: what.into(), came: advertise.clone() })?;
        }
        for (name, address) in &mut self.peers {
            check_name(name).map_err(|error| TcpError::BadPeer { error: error.into() })?;
            *address = check_address(&format!("the address of {name:?}"), address)?;
        }
        if self.queue.frames_max == 0 || self.queue.bytes_max == 0 {
            return Err(TcpError::BadQueue { came: self.queue });
        }
        if self.keep_alive < Duration::from_millis(1) || self.silence_max < self.keep_alive * 2 {
            return Err(TcpError::BadKeepAlive { interval: self.keep_alive, silence_max: self.silence_max });
        }
        Ok(self)
    }
}

/// Validates the address of another node and returns it as `HOST:PORT`. The port must not be 0.
pub(super) fn check_address(what: &str, address: &str) -> Result<String, TcpError> {
    address_of(what, address, false)
}

fn address_of(what: &str, given: &str, listens: bool) -> Result<String, TcpError> {
    let address = Address::socket(given, SCHEME, listens).ok().filter(|address| address.len() <= ADDRESS_BYTES_MAX);
    address.ok_or_else(|| TcpError::BadAddress { what: what.into(), came: given.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn option_errors_give_actual_and_allowed_values() {
        let good = || TcpOptions::new("127.0.0.1:0");
        let refused = [
            (TcpOptions::new("7001"), "the address to listen at is \"7001\": it is a port without a host"),
            (TcpOptions::new("127.0.0.1:70001"), "\"127.0.0.1:70001\""),
            (good().peer("b", "host:0"), "the address of \"b\" is \"host:0\""),
            (good().peer("b", ":7001"), "the address of \"b\" is \":7001\""),
            (good().peer("", "host:7001"), "1 to 256 bytes, but got 0 bytes"),
            (good().advertise("0.0.0.0:1"), "0.0.0.0 stands for all addresses"),
            (good().advertise("nowhere"), "the advertised address is \"nowhere\""),
            (good().queue(QueueLimits { frames_max: 0, bytes_max: 1 }), "frames_max: 0"),
            (good().keep_alive(Duration::from_secs(2), Duration::from_secs(3)), "interval is 2s"),
        ];
        for (options, expected) in refused {
            let error = options.checked().expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
        let good =
            good().peer("b", "tcp://[::1]:7001").peer("c", "node-c.example:1").checked().expect("these are good");
        assert_eq!(good.peers.get("b").map(String::as_str), Some("[::1]:7001"));
    }
}
