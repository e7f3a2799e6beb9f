//! Limits the open WebSockets and the message rate of each end user and each IP address.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ring::digest::{SHA256, digest};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::server::peers::network_of;
use crate::server::resources::{Counted, public_connections_allowed};
use crate::socket::debt::{BURST, Debt};
use crate::users::options::UserLimits;

/// A user or an address may send this many times as many signals as other messages.
const SIGNALS_PER_MESSAGE: u32 = 4;

/// The rate limiters of one user or IP address. Each socket holds a reference, so the reference count is the number of
/// sockets, plus one for the table.
pub(super) struct Budget {
    per_message: Duration,
    pub(super) messages: Debt,
    signals: Debt,
    /// Limits the time spent computing views. Used only for IP addresses, not for users.
    pub(super) views: Debt,
}

impl Budget {
    /// Charges for `count` messages. Returns the time until which the sender must pause, if any.
    pub(super) fn charge(&self, count: u32) -> Option<Instant> {
        self.messages.add(self.per_message * count)
    }

    /// Charges for `count` signals. Returns `false` if they exceed their allowance.
    pub(super) fn admits_signals(&self, count: u32) -> bool {
        self.signals.add(Duration::ZERO).is_none()
            && self.signals.add(self.per_message * count / SIGNALS_PER_MESSAGE).is_none()
    }
}

/// The budgets by user or by address.
struct Table<K> {
    sockets_max: usize,
    per_message: Duration,
    /// The budgets, and the map size at which unused ones are next removed.
    budgets: Mutex<(HashMap<K, Arc<Budget>>, usize)>,
}

impl<K: Eq + Hash> Table<K> {
    fn new(sockets_max: usize, rate: u32) -> Self {
        Table { sockets_max, per_message: Duration::from_secs(1) / rate.max(1), budgets: Mutex::default() }
    }

    /// Returns the budget that a new socket of this user or address is charged to, or `None` if it has too many
    /// sockets.
    fn admit(&self, key: K) -> Option<Arc<Budget>> {
        let (budgets, sweep_at) = &mut *self.budgets.lock().unwrap_or_else(PoisonError::into_inner);
        if budgets.len() >= *sweep_at {
            // A debt outlives its sockets, so that reconnecting does not clear it.
            budgets.retain(|_, budget| {
                Arc::strong_count(budget) > 1 || !budget.messages.is_paid() || !budget.views.is_paid()
            });
            *sweep_at = budgets.len() * 2 + 64;
        }
        let new = || {
            Arc::new(Budget {
                per_message: self.per_message,
                messages: Debt::new(),
                signals: Debt::new(),
                views: Debt::new(),
            })
        };
        let budget = budgets.entry(key).or_insert_with(new);
        (Arc::strong_count(budget) <= self.sockets_max).then(|| budget.clone())
    }
}

pub(super) struct Quotas {
    sockets: Arc<Semaphore>,
    users: Table<String>,
    addresses: Table<IpAddr>,
}

/// An admitted socket's references to its rate limiters. It counts against the socket limits until it is dropped.
pub(super) struct Admitted {
    pub(super) address: Arc<Budget>,
    /// A nonzero hash of the address, which is the same on every node.
    pub(super) source: u64,
    _socket: (OwnedSemaphorePermit, Counted),
}

impl Quotas {
    pub(super) fn new(limits: &UserLimits) -> Quotas {
        Quotas {
            sockets: Arc::new(Semaphore::new(limits.sockets_max.min(Semaphore::MAX_PERMITS))),
            users: Table::new(limits.user_sockets_max, limits.user_rate),
            addresses: Table::new(limits.address_sockets_max, limits.address_rate),
        }
    }

    /// Admits a socket before its user is known. The error names the limit.
    pub(super) fn admit_address(&self, address: IpAddr) -> Result<Admitted, &'static str> {
        let network = network_of(address);
        let address = self.addresses.admit(network).ok_or("this address has too many sockets")?;
        if address.charge(0).is_some_and(|until| until > Instant::now() + BURST) {
            return Err("this address has sent too much");
        }
        let socket = self.sockets.clone().try_acquire_owned().ok().zip(Counted::within(public_connections_allowed()));
        let hash = digest(&SHA256, network.to_string().as_bytes());
        let source = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")).max(1);
        Ok(Admitted { address, source, _socket: socket.ok_or("this node has too many sockets")? })
    }

    /// Admits a request to an application's route. While the budget is held, it counts like a socket of its address.
    pub(super) fn admit_request(&self, address: IpAddr) -> Result<Arc<Budget>, &'static str> {
        let budget =
            self.addresses.admit(network_of(address)).ok_or("this address has too many sockets and requests")?;
        // A refused request costs nothing, so that a flood of them pauses no socket for long.
        if budget.charge(0).is_some() {
            return Err("this address has sent too much");
        }
        budget.charge(1);
        Ok(budget)
    }

    pub(super) fn admit_user(&self, id: &str) -> Option<Arc<Budget>> {
        self.users.admit(id.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_debt_outlives_its_sockets() {
        let table = Table::new(1, 10);
        let first = table.admit(0).unwrap();
        assert!(table.admit(0).is_none(), "one socket is the limit");
        assert!(first.charge(20).is_none(), "a burst passes");
        first.charge(1000);
        drop(first);
        (1..1000).for_each(|other| drop(table.admit(other)));
        assert!(table.admit(0).unwrap().charge(0) > Some(Instant::now() + Duration::from_secs(50)));
        assert!(table.budgets.lock().unwrap().0.len() < 100, "unused budgets are removed");
    }
}
