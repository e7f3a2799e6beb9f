//! Keeps one IP address from taking all connections of a public port.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};

/// The maximum number of connections from one IP address while the port is more than half full. There is no such limit
/// before that, because a proxy's single address stands for many users.
const CROWDED_MAX: usize = 64;

/// Returns the part of an IP address that identifies one client's network: all of IPv4, or the first 64 bits of IPv6.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & u128::MAX << 64).into(),
        address => address,
    }
}

/// Counts the open connections of each IP address. Each connection holds a clone of its address's `Arc`.
#[derive(Default)]
pub(super) struct PeerConnections {
    tokens: HashMap<IpAddr, Weak<()>>,
    sweep_at: usize,
}

impl PeerConnections {
    /// Returns a guard to hold while the connection is open, or `None` if the port is crowded and the address already
    /// has `CROWDED_MAX` connections.
    pub(super) fn admit(&mut self, address: IpAddr, is_crowded: bool) -> Option<Arc<()>> {
        if self.tokens.len() >= self.sweep_at {
            self.tokens.retain(|_, token| token.strong_count() > 0);
            self.sweep_at = self.tokens.len() * 2 + 64;
        }
        let known = self.tokens.entry(network_of(address)).or_default();
        if is_crowded && known.strong_count() >= CROWDED_MAX {
            return None;
        }
        let token = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&token);
        Some(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowded_port_refuses_only_the_address_that_fills_it() {
        let [one, neighbor, other] = ["2001:db8::1", "2001:db8::2", "2001:db8:1::1"].map(|it| it.parse().unwrap());
        let mut peers = PeerConnections::default();
        let held: Vec<_> = (0..1000).map(|_| peers.admit(one, false).unwrap()).collect();
        assert!(peers.admit(neighbor, true).is_none() && peers.admit(other, true).is_some());
        drop(held);
        assert!(peers.admit(one, true).is_some());
    }
}
