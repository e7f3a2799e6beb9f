//! Flow control for replication: limits the bytes and snapshots in flight to a follower, and adapts timeouts to message size.
//!
//! An append that times out is resent behind the copy that is still in flight. The timeout therefore grows with the
//! message size and after each failure, so that a message gets through any link that makes progress.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use litemap::LiteMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::member::Member;

const MIB: usize = 1 << 20;

/// The maximum number of entry bytes in flight to a follower, which bounds how long a heartbeat queues behind them. A
/// single append may exceed it.
const UNDER_WAY_MAX: usize = MIB;

/// Appends of fewer bytes than this are exempt from flow control. Most appends are small, and only a few are in flight
/// at a time.
const SMALL: usize = 4096;

/// The initial estimate of the transfer time per mebibyte. `PACE_MIN` and `PACE_MAX` bound later estimates.
const PACE: Duration = Duration::from_secs(1);
const PACE_MIN: Duration = Duration::from_millis(100);
const PACE_MAX: Duration = Duration::from_secs(600);

/// The estimated transfer time per mebibyte for each member.
#[derive(Default)]
pub(super) struct Flow(Mutex<LiteMap<Member, Duration>>);

impl Flow {
    fn change(&self, member: &Member, change: impl FnOnce(Duration) -> Duration) {
        let mut paces = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let pace = paces.get(member).copied().unwrap_or(PACE);
        paces.insert(member.clone(), change(pace).clamp(PACE_MIN, PACE_MAX));
    }

    /// Returns the time to add to the base timeout for a message of `bytes` bytes: twice the estimated transfer time.
    pub(super) fn allowance(&self, member: &Member, bytes: usize) -> Duration {
        if bytes < SMALL {
            return Duration::ZERO;
        }
        let pace = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(member).copied().unwrap_or(PACE);
        scaled(pace * 2, bytes, MIB)
    }

    /// Records that a message of `bytes` bytes got a response after `time`.
    pub(super) fn took(&self, member: &Member, bytes: usize, time: Duration) {
        // For small messages, latency dominates the time.
        if bytes >= 16 * SMALL {
            self.change(member, |pace| (pace / 2).max(scaled(time, MIB, bytes)));
        }
    }

    /// Records that a message of `bytes` bytes timed out.
    pub(super) fn failed(&self, member: &Member, bytes: usize) {
        if bytes >= SMALL {
            self.change(member, |pace| pace * 2);
        }
    }
}

fn scaled(time: Duration, by: usize, of: usize) -> Duration {
    time.mul_f64(by as f64 / of as f64)
}

/// Limits the bytes in flight to one follower.
#[derive(Clone)]
pub(super) struct Window(Arc<Semaphore>);

/// One append's share of the limit on bytes in flight to a follower. Released on drop.
pub(super) struct Reservation {
    /// The bytes in flight, including earlier appends.
    pub(super) bytes: usize,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Window {
    pub(super) fn new() -> Window {
        Window(Arc::new(Semaphore::new(UNDER_WAY_MAX)))
    }

    /// Waits until the window has space for `bytes` bytes.
    pub(super) async fn enter(self, bytes: usize) -> Reservation {
        let permit = match bytes {
            ..SMALL => None,
            _ => {
                let permits = u32::try_from(bytes.min(UNDER_WAY_MAX)).expect("the size is at most 1 MiB");
                Some(self.0.clone().acquire_many_owned(permits).await.expect("the semaphore is never closed"))
            }
        };
        Reservation { bytes: bytes.max(UNDER_WAY_MAX - self.0.available_permits()), _permit: permit }
    }
}

/// The members to which a snapshot is being sent. A member receives one at a time, so a repair and the engine would otherwise
/// interrupt each other's transfers.
#[derive(Default)]
pub(super) struct Transfers(Mutex<BTreeSet<Member>>);

/// Marks a transfer as running until dropped.
pub(super) struct Transfer<'a> {
    transfers: &'a Transfers,
    to: &'a Member,
}

impl Transfers {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Member>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_running(&self, to: &Member) -> bool {
        self.lock().contains(to)
    }

    /// Returns `None` if another transfer to the member is running.
    pub(super) fn begin<'a>(&'a self, to: &'a Member) -> Option<Transfer<'a>> {
        let is_first = self.lock().insert(to.clone());
        is_first.then(|| Transfer { transfers: self, to })
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.transfers.lock().remove(self.to);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_timeout_doubles_until_a_send_succeeds() {
        let flow = Flow::default();
        let member = Member::from(1);
        let seconds = |flow: &Flow| flow.allowance(&member, MIB).as_secs();
        assert_eq!(seconds(&flow), 2);
        for expected in [4, 8, 16] {
            flow.failed(&member, MIB);
            assert_eq!(seconds(&flow), expected);
        }
        // The measured time is retained, so the next message need not fail first.
        flow.took(&member, MIB / 2, Duration::from_secs(5));
        assert_eq!(seconds(&flow), 20);
        for _ in 0..20 {
            flow.took(&member, MIB, Duration::ZERO);
            flow.took(&member, 10, Duration::from_secs(9));
        }
        assert_eq!(flow.allowance(&member, MIB), 2 * PACE_MIN);
        assert_eq!(flow.allowance(&member, 10), Duration::ZERO);
    }

    #[tokio::test]
    async fn only_one_large_append_is_in_flight() {
        let window = Window::new();
        let first = window.clone().enter(3 * MIB).await;
        assert_eq!(first.bytes, 3 * MIB);
        assert_eq!(window.clone().enter(10).now_or_never().expect("it is small").bytes, MIB);
        assert!(window.clone().enter(SMALL).now_or_never().is_none());
        drop(first);
        assert_eq!(window.enter(SMALL).await.bytes, SMALL);
    }
}
