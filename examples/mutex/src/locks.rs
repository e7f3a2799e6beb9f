//! The rules of the lock table.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use conflux::{Container, Context, Wake};
use serde::{Deserialize, Serialize};

/// The longest name of a lock or a holder, in bytes.
const NAME_BYTES_MAX: usize = 128;
/// The longest lease.
const LEASE_MS_MAX: u64 = 3_600_000;
/// The most locks that may be held at once.
const LOCKS_MAX: usize = 100_000;
/// The most that may wait for one lock.
const WAITING_MAX: usize = 1_000;

/// A lock table on which all nodes agree.
pub(crate) struct Locks;

/// Who holds what. A lock that is not in here is free.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table {
    /// The last token that was given out.
    pub(crate) last_token: u64,
    pub(crate) held: BTreeMap<String, Lease>,
}

/// A lock in someone's hands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) holder: String,
    /// Greater than the token of every holder before.
    pub(crate) token: u64,
    /// The elapsed time of the cluster at which the lease is over.
    pub(crate) until: Duration,
    /// Who gets it next, in this order.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(crate) waiting: VecDeque<Waiter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(crate) holder: String,
    pub(crate) lease_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    /// Lock, holder, lease in milliseconds. Refused where the lock is held.
    Acquire(String, String, u64),
    /// The same; where the lock is held, its turn comes. Whoever waits sees it in the state.
    Queue(String, String, u64),
    /// Lock, token, lease in milliseconds from now.
    Renew(String, u64, u64),
    /// Lock, token. Nothing to do where the token does not hold the lock any more. The cluster calls it when a lease ends.
    Release(String, u64),
}

/// What is replicated: what was decided, so that the reducer only has to carry it out.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Acquired {
        lock: String,
        holder: String,
        token: u64,
        until: Duration,
    },
    Queued {
        lock: String,
        waiting: Waiter,
    },
    Renewed {
        lock: String,
        token: u64,
        until: Duration,
    },
    /// `until`: the end of the next holder's lease, where one waits.
    Released {
        lock: String,
        token: u64,
        until: Option<Duration>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// Someone else, or the same holder by an earlier call, has it.
    Held { holder: String, left_ms: u64 },
    /// The lock is free or in other hands: the lease of this token is over.
    Lost { token: u64 },
    /// The names or the lease are not such as are allowed.
    Argument(String),
    /// So many locks are held already, or so many wait for this one.
    Full(usize),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Held { holder, left_ms } => write!(f, "held by {holder} for up to {left_ms} ms more"),
            Refusal::Lost { token } => write!(f, "token {token} does not hold the lock any more: acquire it again"),
            Refusal::Argument(what) => f.write_str(what),
            Refusal::Full(most) => write!(f, "the limit of {most} locks or waiters is reached"),
        }
    }
}

impl Container for Locks {
    type State = Table;
    type Method = Method;
    type Action = Action;
    type Rejection = Refusal;

    fn initial(&self) -> Table {
        Table::default()
    }

    fn decide(&self, table: &Table, method: Method, context: &Context<'_>) -> Result<Option<Action>, Refusal> {
        let now = context.elapsed();
        match method {
            Method::Acquire(lock, holder, lease_ms) => {
                if let Some(held) = table.held.get(&lock) {
                    let left_ms = held.until.saturating_sub(now).as_millis() as u64;
                    return Err(Refusal::Held { holder: held.holder.clone(), left_ms });
                }
                self.decide(table, Method::Queue(lock, holder, lease_ms), context)
            }
            Method::Queue(lock, holder, lease_ms) => {
                for (what, name) in [("lock", &lock), ("holder", &holder)] {
                    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
                        let allowed = format!("the name of the {what} must have 1 to {NAME_BYTES_MAX} bytes");
                        return Err(Refusal::Argument(allowed));
                    }
                }
                let until = end_of_lease(now, lease_ms)?;
                match table.held.get(&lock) {
                    Some(held) if held.waiting.len() >= WAITING_MAX => Err(Refusal::Full(WAITING_MAX)),
                    Some(_) => Ok(Some(Action::Queued { lock, waiting: Waiter { holder, lease_ms } })),
                    None if table.held.len() >= LOCKS_MAX => Err(Refusal::Full(LOCKS_MAX)),
                    None => Ok(Some(Action::Acquired { lock, holder, token: table.last_token + 1, until })),
                }
            }
            Method::Renew(lock, token, lease_ms) => {
                let until = end_of_lease(now, lease_ms)?;
                let held = table.held.get(&lock).filter(|held| held.token == token);
                let held = held.ok_or(Refusal::Lost { token })?;
                // A shorter lease than is left would take back what was promised: that is what `release` is for.
                Ok((until > held.until).then_some(Action::Renewed { lock, token, until }))
            }
            Method::Release(lock, token) => {
                let held = table.held.get(&lock).filter(|held| held.token == token);
                Ok(held.map(|held| {
                    let next = held.waiting.front().map(|next| now + Duration::from_millis(next.lease_ms));
                    Action::Released { lock, token, until: next }
                }))
            }
        }
    }

    fn reduce(&self, table: &mut Table, action: &Action, _: &Context<'_>) {
        match action {
            Action::Acquired { lock, holder, token, until } => {
                let held = Lease { holder: holder.clone(), token: *token, until: *until, waiting: VecDeque::new() };
                table.held.insert(lock.clone(), held);
                table.last_token = *token;
            }
            Action::Queued { lock, waiting } => {
                if let Some(held) = table.held.get_mut(lock) {
                    held.waiting.push_back(waiting.clone());
                }
            }
            Action::Renewed { lock, until, .. } => {
                if let Some(held) = table.held.get_mut(lock) {
                    held.until = *until;
                }
            }
            Action::Released { lock, until, .. } => {
                let Some(Lease { mut waiting, .. }) = table.held.remove(lock) else { return };
                if let (Some(Waiter { holder, .. }), Some(until)) = (waiting.pop_front(), *until) {
                    table.last_token += 1;
                    table.held.insert(lock.clone(), Lease { holder, token: table.last_token, until, waiting });
                }
            }
        }
    }

    /// The next lease that ends. The cluster performs this then, before any later call.
    fn wake(&self, table: &Table) -> Option<Wake<Method>> {
        let (lock, held) = table.held.iter().min_by_key(|(_, held)| held.until)?;
        Some(Wake { at: held.until, method: Method::Release(lock.clone(), held.token) })
    }
}

fn end_of_lease(now: Duration, lease_ms: u64) -> Result<Duration, Refusal> {
    if (1..=LEASE_MS_MAX).contains(&lease_ms) {
        Ok(now + Duration::from_millis(lease_ms))
    } else {
        Err(Refusal::Argument(format!("a lease must be 1 to {LEASE_MS_MAX} ms, got {lease_ms}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conflux::Index;

    /// A table, and the clock of the cluster; the wall clock stands at nonsense, as nothing may look at it.
    #[derive(Default)]
    struct Bench {
        table: Table,
        elapsed_ms: u64,
        index: u64,
    }

    impl Bench {
        /// As the cluster does: first what was due by now.
        fn perform(&mut self, method: Method) -> Result<Option<Action>, Refusal> {
            while let Some(due) =
                Locks.wake(&self.table).filter(|wake| wake.at <= Duration::from_millis(self.elapsed_ms))
            {
                self.decided(due.method)?;
            }
            self.decided(method)
        }

        fn decided(&mut self, method: Method) -> Result<Option<Action>, Refusal> {
            let elapsed = Duration::from_millis(self.elapsed_ms);
            let context = Context::for_tests().with_index(Index(self.index + 1)).with_elapsed(elapsed);
            let context = context.with_time_ms(1_000_000 - self.elapsed_ms);
            let action = Locks.decide(&self.table, method, &context)?;
            if let Some(action) = &action {
                self.index += 1;
                Locks.reduce(&mut self.table, action, &context);
            }
            Ok(action)
        }

        fn acquire(&mut self, lock: &str, holder: &str, lease_ms: u64) -> Result<u64, Refusal> {
            match self.perform(Method::Acquire(lock.into(), holder.into(), lease_ms))? {
                Some(Action::Acquired { token, .. }) => Ok(token),
                other => panic!("acquire came to {other:?}"),
            }
        }

        fn renew(&mut self, lock: &str, token: u64, lease_ms: u64) -> Result<bool, Refusal> {
            self.perform(Method::Renew(lock.into(), token, lease_ms)).map(|action| action.is_some())
        }

        fn release(&mut self, lock: &str, token: u64) -> bool {
            self.perform(Method::Release(lock.into(), token)).expect("it is never refused").is_some()
        }
    }

    #[test]
    fn a_lock_has_one_holder() {
        let mut bench = Bench::default();
        assert_eq!(bench.acquire("report", "w1", 1000), Ok(1));
        bench.elapsed_ms = 400;
        let held = Refusal::Held { holder: "w1".into(), left_ms: 600 };
        assert_eq!(bench.acquire("report", "w2", 1000), Err(held.clone()));
        assert_eq!(bench.acquire("report", "w1", 1000), Err(held), "the same name may be another thread");
        assert_eq!(bench.acquire("invoice", "w2", 1000), Ok(2));
    }

    #[test]
    fn a_lease_expires_exactly_by_elapsed_time() {
        let mut bench = Bench::default();
        assert_eq!(bench.acquire("report", "w1", 1000), Ok(1));
        bench.elapsed_ms = 999;
        assert!(bench.acquire("report", "w2", 1000).is_err());
        bench.elapsed_ms = 1000;
        assert_eq!(bench.acquire("report", "w2", 1000), Ok(2));
    }

    #[test]
    fn tokens_only_grow_even_after_the_table_was_empty() {
        let mut bench = Bench::default();
        let first = bench.acquire("report", "w1", 1000).expect("it is free");
        assert!(bench.release("report", first));
        assert!(bench.table.held.is_empty());
        assert!(bench.acquire("report", "w1", 1000).expect("it is free") > first);
    }

    #[test]
    fn an_active_lease_can_be_extended() {
        let mut bench = Bench::default();
        assert_eq!(bench.acquire("report", "w1", 1000), Ok(1));
        bench.elapsed_ms = 900;
        assert_eq!(bench.renew("report", 1, 1000), Ok(true));
        assert_eq!(bench.renew("report", 1, 500), Ok(false), "a promise is not made shorter");
        bench.elapsed_ms = 1899;
        assert!(bench.acquire("report", "w2", 1000).is_err());
        bench.elapsed_ms = 1900;
        assert_eq!(bench.renew("report", 1, 1000), Err(Refusal::Lost { token: 1 }), "nobody has it, but it is over");
    }

    #[test]
    fn an_old_token_can_do_nothing() {
        let mut bench = Bench::default();
        assert_eq!(bench.acquire("report", "w1", 10), Ok(1));
        bench.elapsed_ms = 10;
        assert_eq!(bench.acquire("report", "w2", 1000), Ok(2));
        assert_eq!(bench.renew("report", 1, 1000), Err(Refusal::Lost { token: 1 }));
        assert!(!bench.release("report", 1), "there is nothing to do");
        assert_eq!(bench.table.held["report"].holder, "w2");
    }

    #[test]
    fn waiters_get_the_lock_in_order() {
        let mut bench = Bench::default();
        let queue = |holder: &str, lease_ms| Method::Queue("report".into(), holder.into(), lease_ms);
        bench.perform(queue("w1", 1000)).expect("it is free");
        for (holder, lease_ms) in [("w2", 500), ("w3", 700), ("w4", 100)] {
            bench.perform(queue(holder, lease_ms)).expect("there is room");
        }
        assert!(bench.release("report", 1));
        assert_eq!(bench.table.held["report"].holder, "w2");
        bench.elapsed_ms = 500;
        assert!(!bench.release("report", 2), "its lease has ended");
        let held = &bench.table.held["report"];
        assert_eq!((&*held.holder, held.token, held.until), ("w3", 3, Duration::from_millis(1200)));
        assert_eq!(held.waiting.len(), 1);
    }

    #[test]
    fn expired_leases_are_removed() {
        let mut bench = Bench::default();
        for n in 0..10 {
            bench.acquire(&format!("lock {n}"), "w1", 10).expect("it is free");
        }
        bench.elapsed_ms = 10;
        bench.acquire("another", "w1", 10).expect("it is free");
        assert_eq!(bench.table.held.len(), 1);
    }

    #[test]
    fn arguments_have_bounds() {
        let mut bench = Bench::default();
        for (lock, holder, lease_ms) in [("", "w", 1), ("l", "", 1), ("l", "w", 0), ("l", "w", LEASE_MS_MAX + 1)] {
            assert!(matches!(bench.acquire(lock, holder, lease_ms), Err(Refusal::Argument(_))));
        }
        assert!(matches!(bench.acquire(&"l".repeat(NAME_BYTES_MAX + 1), "w", 1), Err(Refusal::Argument(_))));
        assert_eq!(bench.table, Table::default());
    }
}
