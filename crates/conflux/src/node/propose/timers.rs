//! Runs timer calls on the leader. The container's `wake` function schedules them from the state.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::text::one_line;
use conflux_core::{Container, Found, Outcome, Payload, Request, SessionId, Stamps, Wake};
use tokio::time::Instant;

use crate::node::propose::leadership::Leadership;
use crate::node::propose::timer_budget::{TOO_MANY, key};
use crate::stop::Stop;

/// Maximum time that due timer calls may delay other calls.
const HOLD_MAX: Duration = Duration::from_millis(250);

const SLOW: Duration = Duration::from_millis(10);

const TOO_SLOW: &str = "`wake` takes more than 10 ms, and every call waits for it. Keep the timers ordered by their time, so that it \
                        reads only the first";

impl<C: Container> Leadership<'_, C> {
    /// Builds a batch from `requests` and submits it. Due timer calls run first, so that, for example, an expired lock
    /// is not renewed.
    pub(crate) async fn propose(&mut self, requests: Vec<Request<C>>) -> Result<(), Stop> {
        if self.fork.is_damaged() {
            // An earlier batch damaged the fork while these requests were gathered.
            return Ok(());
        }
        let (stamps, mut begun) = (self.stamps(), None);
        while let Some(wake) = self.due(stamps).cloned() {
            let now = Instant::now();
            if now - *begun.get_or_insert(now) > HOLD_MAX {
                self.waking.exhaust(now);
                self.proposer.waking_notice.say(Some(TOO_MANY.into()));
                break;
            }
            self.waking.spend(now);
            self.wake_up(wake, stamps).await?;
            if self.fork.is_damaged() {
                // The origins resend the calls at the next fork.
                return Ok(());
            }
        }
        self.propose_at(requests, stamps).await
    }

    /// Returns the due timer call, if it may run now. Otherwise, updates the status warning about delayed or failing
    /// timers.
    pub(crate) fn due(&self, Stamps { time_ms, elapsed }: Stamps) -> Option<&Wake<C::Method>> {
        let notice = match self.fork.next_wake() {
            Ok(Some(wake)) if wake.remaining(time_ms, elapsed).is_zero() => {
                match self.waking.waits(key(wake), Instant::now()) {
                    Some((_, why)) => Some(why.to_owned()),
                    None => return Some(wake),
                }
            }
            Ok(_) => None,
            Err(failure) => Some(one_line(&failure.to_string()).into_owned()),
        };
        self.proposer.is_wake_failing.store(notice.as_ref().is_some_and(|why| why != TOO_MANY), Ordering::Relaxed);
        let notice = notice.or_else(|| (self.wake_time > SLOW).then(|| TOO_SLOW.into()));
        if self.proposer.waking_notice.say(notice.clone())
            && let Some(notice) = notice
        {
            tracing::warn!(target: "conflux::wake", node = &*self.proposer.node.me().name, "{notice}");
        }
        None
    }

    pub(crate) fn awaits_a_time(&self) -> bool {
        matches!(self.fork.next_wake(), Ok(Some(wake)) if wake.time_ms().is_none())
    }

    /// Returns how long the leader may sleep if no calls arrive: until the next timer call may run, and at most `tick`.
    pub(crate) fn sleeps(&self, tick: Duration) -> Duration {
        match self.fork.next_wake() {
            Ok(Some(wake)) => {
                let pause = self.waking.waits(key(wake), Instant::now()).map_or(Duration::ZERO, |(pause, _)| pause);
                let Stamps { time_ms, elapsed } = self.stamps();
                let until = wake.remaining(time_ms, elapsed).max(pause);
                until.clamp(Duration::from_millis(1), tick)
            }
            _ => tick,
        }
    }

    /// Performs a timer call in its own batch.
    async fn wake_up(&mut self, wake: Wake<C::Method>, stamps: Stamps) -> Result<(), Stop> {
        let me = self.proposer.node.me().clone();
        let open = self.own_session.as_ref().and_then(|id| self.fork.store().sessions().key(id));
        let open = match open {
            Some(key) => Some(key),
            None => {
                // Set the top bit. Callers' session numbers begin with the start count, which never gets that high.
                let number = self.proposer.node.next_batch().1 | 1 << 63;
                let id = SessionId { node: me.name.clone(), incarnation: me.incarnation, number };
                self.own_session = Some(id.clone());
                self.propose_at(vec![Request::Open { id: id.clone(), as_of: stamps.elapsed }], stamps).await?;
                self.fork.store().sessions().key(&id)
            }
        };
        let Some((session, number)) = open.and_then(|key| Some((key, self.fork.next(key)?))) else { return Ok(()) };
        let method = wake.method.clone();
        let call = Request::Call { session, number, floor: number, chosen: None, audit: None, method };
        self.propose_at(vec![call], stamps).await?;
        let (now, is_damaged) = (Instant::now(), self.fork.is_damaged());
        match self.fork.next_wake() {
            Ok(next) if !is_damaged && next.is_none_or(|next| key(next) != key(&wake)) => {
                self.waking.went_on(key(&wake))
            }
            // The call succeeded, but `wake` fails on the resulting state.
            Err(_) if !is_damaged => {}
            _ => {
                let id = self.own_session.as_ref().expect("it was just used");
                let why = match self.fork.find(id, number) {
                    Found::Decided(Outcome::Failed { failure, .. }) => format!("it failed: {failure}"),
                    Found::Decided(Outcome::Rejected { rejection, .. }) => format!("it was rejected: {rejection}"),
                    _ => "the state asks for the same call again".into(),
                };
                let call = wake.method.to_json().unwrap_or_default();
                let why = format!("the call {call} that `wake` asks for had no effect, and is retried later: {why}");
                self.waking.stood_still(key(&wake), now, one_line(&why).into_owned());
            }
        }
        Ok(())
    }
}
