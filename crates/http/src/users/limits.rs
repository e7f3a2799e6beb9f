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
use crate::socket::debt::{BURST, Debt, TIME_SHARES};
use crate::users::options::UserLimits;
use crate::users::unsent::{UnsentBytes, UnsentUpdate};

/// A user or an address may send this many times as many signals as other messages.
const SIGNALS_PER_MESSAGE: u32 = 4;

/// A user's next turn is put off by this multiple of the last one, so that a quick page passes about this many slow ones.
const TURN_WEIGHT: u32 = 256;

/// The rate limiters of one user or IP address. Each socket holds a reference, so the reference count is the number of
/// sockets, plus one for the table.
pub(super) struct Budget {
    per_message: Duration,
    pub(super) messages: Debt,
    signals: Debt,
    /// Limit the time spent computing views, and that for quick ones while the others wait. A user pays only for work without an address.
    views: Debt,
    reserve: Debt,
    /// A user's place in the line of its address: the time of its last turn, plus a multiple of what that took.
    turn_at: Mutex<Option<Instant>>,
    unsent: UnsentBytes,
}

impl Budget {
    /// Charges for `count` messages. Returns the time until which the sender must pause, if any.
    pub(super) fn charge(&self, count: u32) -> Option<Instant> {
        self.messages.add(self.per_message * count)
    }

    /// Charges an address and its user for views. Returns the time until which no more may run, if any.
    pub(super) fn charge_views(&self, user: Option<&Budget>, spent: Duration, is_reserve: bool) -> Option<Instant> {
        if let Some(user) = user.filter(|_| !spent.is_zero()) {
            *user.turn_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + spent * TURN_WEIGHT);
        }
        if is_reserve { &self.reserve } else { &self.views }.add(spent * TIME_SHARES)
    }

    pub(super) fn turn_at(&self) -> Option<Instant> {
        *self.turn_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Charges for `count` signals. Returns `false` if they exceed their allowance.
    pub(super) fn admits_signals(&self, count: u32) -> bool {
        self.signals.add(Duration::ZERO).is_none()
            && self.signals.add(self.per_message * count / SIGNALS_PER_MESSAGE).is_none()
    }
}

/// The budgets by user or by address.
struct BudgetTable<K> {
    sockets_max: usize,
    per_message: Duration,
    /// The budgets, and the map size at which unused ones are next removed.
    budgets: Mutex<(HashMap<K, Arc<Budget>>, usize)>,
}

impl<K: Eq + Hash> BudgetTable<K> {
    fn new(sockets_max: usize, rate: u32) -> Self {
        BudgetTable { sockets_max, per_message: Duration::from_secs(1) / rate.max(1), budgets: Mutex::default() }
    }

    /// Returns the budget that a new socket of this user or address is charged to, or `None` if it has too many
    /// sockets.
    fn admit(&self, key: K) -> Option<Arc<Budget>> {
        Some(self.get(key)).filter(|budget| Arc::strong_count(budget) - 1 <= self.sockets_max)
    }

    /// Returns the budget of a user or address, however many sockets it has.
    fn get(&self, key: K) -> Arc<Budget> {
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
                reserve: Debt::new(),
                turn_at: Mutex::default(),
                unsent: UnsentBytes::default(),
            })
        };
        budgets.entry(key).or_insert_with(new).clone()
    }
}

pub(super) struct Quotas {
    sockets: Arc<Semaphore>,
    users: BudgetTable<String>,
    addresses: BudgetTable<IpAddr>,
    unsent: UnsentBytes,
}

/// An admitted socket's references to its rate limiters. It counts against the socket limits until it is dropped.
pub(super) struct Admitted {
    pub(super) address: Arc<Budget>,
    /// A nonzero hash of the address, which is the same on every node.
    pub(super) source: u64,
    pub(super) unsent: UnsentUpdate,
    _socket: (OwnedSemaphorePermit, Counted),
}

/// Returns a nonzero hash of an address's network, which is the same on every node.
pub(super) fn source_of(address: IpAddr) -> u64 {
    let hash = digest(&SHA256, network_of(address).to_string().as_bytes());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes")).max(1)
}

impl Quotas {
    pub(super) fn new(limits: &UserLimits) -> Quotas {
        Quotas {
            sockets: Arc::new(Semaphore::new(limits.sockets_max.min(Semaphore::MAX_PERMITS))),
            users: BudgetTable::new(limits.user_sockets_max, limits.user_rate),
            addresses: BudgetTable::new(limits.address_sockets_max, limits.address_rate),
            unsent: UnsentBytes::default(),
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
        let unsent = UnsentUpdate::new(address.unsent.clone(), self.unsent.clone());
        Ok(Admitted {
            address,
            source: source_of(network),
            unsent,
            _socket: socket.ok_or("this node has too many sockets")?,
        })
    }

    /// Returns the budget of an address, for work that one of its requests has caused.
    pub(super) fn of_address(&self, address: IpAddr) -> Arc<Budget> {
        self.addresses.get(network_of(address))
    }

    /// Like [`of_address`](Self::of_address), for a user.
    pub(super) fn of_user(&self, id: &str) -> Arc<Budget> {
        self.users.get(id.to_owned())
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
        let table = BudgetTable::new(1, 10);
        let first = table.admit(0).unwrap();
        assert!(table.admit(0).is_none(), "one socket is the limit");
        assert!(first.charge(20).is_none(), "a burst passes");
        first.charge(1000);
        drop(first);
        for other in 1..1000 {
            drop(table.admit(other));
        }
        assert!(table.admit(0).unwrap().charge(0) > Some(Instant::now() + Duration::from_secs(50)));
        assert!(table.budgets.lock().unwrap().0.len() < 100, "unused budgets are removed");
    }
}
