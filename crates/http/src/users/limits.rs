//! Limits the open WebSockets and the message rate of each end user and each IP address.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::server::peers::network_of;
use crate::server::resources::{Counted, public_connections_allowed};
use crate::users::options::UserLimits;

/// The cost of a failed call, in messages. A method that loops stops the whole cluster until its time limit.
pub(super) const FAILURE_COST: u32 = 100;

/// The burst allowance: a client may send this much time's worth of messages at once.
const BURST: Duration = Duration::from_secs(2);

/// A leaky-bucket rate limiter. Each use adds a duration to the debt, which shrinks as real time passes.
pub(super) struct Debt(Mutex<Instant>);

impl Debt {
    fn new() -> Debt {
        Debt(Mutex::new(Instant::now()))
    }

    /// Adds `time` to the debt. Returns the instant at which the debt will be down to [`BURST`], so that work may
    /// continue.
    pub(super) fn add(&self, time: Duration) -> Instant {
        let now = Instant::now();
        let mut paid_at = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *paid_at = now.max(*paid_at) + time;
        now + (*paid_at - now).saturating_sub(BURST)
    }

    fn is_paid(&self) -> bool {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) <= Instant::now()
    }
}

/// The rate limiters of one user or IP address. Each socket holds a reference, so the reference count is the number of
/// sockets, plus one for the table.
pub(super) struct Budget {
    per_message: Duration,
    pub(super) messages: Debt,
    /// Limits the time spent computing views. Used only for IP addresses, not for users.
    pub(super) views: Arc<Debt>,
}

impl Budget {
    /// Charges for `count` messages. Returns when the next one may be read.
    pub(super) fn charge(&self, count: u32) -> Instant {
        self.messages.add(self.per_message * count)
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
        let new =
            || Arc::new(Budget { per_message: self.per_message, messages: Debt::new(), views: Arc::new(Debt::new()) });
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
        let address = self.addresses.admit(network_of(address)).ok_or("this address has too many sockets")?;
        if address.charge(0) > Instant::now() + BURST {
            return Err("this address has sent too much");
        }
        let socket = self.sockets.clone().try_acquire_owned().ok().zip(Counted::within(public_connections_allowed()));
        Ok(Admitted { address, _socket: socket.ok_or("this node has too many sockets")? })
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
        assert!(first.charge(20) <= Instant::now(), "a burst passes");
        first.charge(1000);
        drop(first);
        (1..1000).for_each(|other| drop(table.admit(other)));
        assert!(table.admit(0).unwrap().charge(0) > Instant::now() + Duration::from_secs(50));
        assert!(table.budgets.lock().unwrap().0.len() < 100, "unused budgets are removed");
    }
}
