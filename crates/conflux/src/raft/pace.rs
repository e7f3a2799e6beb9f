//! Timing state for Raft: which members respond, when to send heartbeats and when to start an election.
//!
//! openraft's own ticks are disabled. A leader sends heartbeats while a majority responds. Without a majority, it sends
//! nothing that would prevent an election. Otherwise one-way links could leave the cluster with a leader that cannot
//! serve (Ongaro's thesis, 6.2; openraft issue 2080). The leader keeps probing the other voters and resumes when a
//! majority responds.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use litemap::LiteMap;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::elections::Elections;
use crate::base::options::Timing;
use crate::channel::Name;
use crate::member::{Member, is_quorum};

/// The minimum interval between warnings about a slow member.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Incoming data from a member counts as a sign of life only for this long after the last request that it answered,
/// because the member may be able to send but no longer receive.
const ANSWERS_LATE: Duration = Duration::from_secs(30);

/// The election timer and the members' response times. Shared by the RPC clients of all members.
pub(super) struct ElectionPace {
    pub(super) timing: Timing,
    elections: Mutex<Elections>,
    /// Notified when the next election has moved earlier.
    pub(super) earlier: Notify,
    members: Mutex<LiteMap<Member, Answers>>,
    /// Whether this node leads but no majority responds.
    pub(super) is_alone: AtomicBool,
}

#[derive(Default)]
struct Answers {
    last: Option<Instant>,
    /// The send time of the latest request that the member responded to.
    asked: Option<Instant>,
    /// When the member last acknowledged part of a large message.
    receives: Option<Instant>,
    /// The moving average of the heartbeat round-trip time.
    trip: Duration,
    /// The round-trip time of the last heartbeat. Only metrics use it; the average starts at zero and lags.
    last_trip: Option<Duration>,
    warned_at: Option<Instant>,
}

impl ElectionPace {
    pub(super) fn new(timing: &Timing) -> ElectionPace {
        ElectionPace {
            timing: *timing,
            elections: Mutex::new(Elections::new(timing, Instant::now())),
            earlier: Notify::new(),
            members: Mutex::default(),
            is_alone: AtomicBool::new(false),
        }
    }

    pub(super) fn elections(&self) -> MutexGuard<'_, Elections> {
        self.elections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn members(&self) -> MutexGuard<'_, LiteMap<Member, Answers>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this node leads but no majority responds. It must then send nothing that prevents an election.
    pub(super) fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    /// Records that a member did not grant its vote.
    pub(super) fn refused(&self) {
        if self.elections().refused(Instant::now()) {
            self.earlier.notify_one();
        }
    }

    /// Records a member's response to a request sent at `asked`.
    pub(super) fn answered(&self, member: &Member, asked: Instant) {
        let mut members = self.members();
        match members.get_mut(member) {
            Some(answers) => {
                answers.last = Some(Instant::now());
                answers.asked = answers.asked.max(Some(asked));
            }
            None => {
                let answers = Answers { last: Some(Instant::now()), asked: Some(asked), ..Answers::default() };
                members.insert(member.clone(), answers);
            }
        }
    }

    /// Returns whether a member has not responded for an election timeout.
    pub(super) fn is_silent(&self, member: &Member) -> bool {
        let last = self.members().get(member).and_then(|answers| answers.last);
        last.is_none_or(|last| last.elapsed() > self.timing.election_timeout_max)
    }

    fn change(&self, name: &Name, change: impl Fn(&mut Answers)) {
        let mut members = self.members();
        for (_, answers) in members.iter_mut().filter(|(member, _)| member.name == *name) {
            change(answers);
        }
    }

    /// Treats a chunk of a large message from `name` as a sign of life, because that member's Raft responses queue
    /// behind the message.
    pub(super) fn record_contact(&self, name: &Name) {
        self.change(name, |answers| {
            if answers.asked.is_some_and(|asked| asked.elapsed() < ANSWERS_LATE) {
                answers.last = Some(Instant::now());
            }
        });
    }

    /// Records that a member acknowledged part of a large message.
    pub(super) fn is_receiving(&self, name: &Name) {
        self.change(name, |answers| (answers.last, answers.receives) = (Some(Instant::now()), Some(Instant::now())));
    }

    /// Waits until a request sent at `sent` should be considered lost, and returns the reason. It is lost if the member
    /// responded to a later request, or if `patience` has passed and the member has not recently acknowledged part of a
    /// large message. Waits at least `least`.
    pub(super) async fn lost(&self, member: &Member, sent: Instant, least: Duration, patience: Duration) -> String {
        let pause = self.timing.election_timeout_max;
        sleep_until(sent + least).await;
        loop {
            let (is_passed, receives) = {
                let members = self.members();
                let answers = members.get(member);
                (
                    answers.is_some_and(|answers| answers.asked > Some(sent)),
                    answers.and_then(|answers| answers.receives),
                )
            };
            if !is_passed && sent.elapsed() >= patience && receives.is_none_or(|last| last.elapsed() >= 2 * pause) {
                return format!("no answer from {member}");
            }
            // The response to this request may arrive shortly after the later one.
            sleep(pause).await;
            if is_passed {
                return format!("{member} answered a later request, but not this one");
            }
        }
    }

    /// Records a heartbeat's round-trip time. Warns if the average exceeds the maximum election timeout.
    pub(super) fn took(&self, member: &Member, trip: Duration) {
        let mut members = self.members();
        let Some(answers) = members.get_mut(member) else { return };
        answers.last_trip = Some(trip);
        answers.trip = (answers.trip * 15 + trip) / 16;
        let limit = self.timing.election_timeout_max;
        if answers.trip > limit && answers.warned_at.is_none_or(|warned_at| warned_at.elapsed() > WARN_INTERVAL) {
            answers.warned_at = Some(Instant::now());
            let min = answers.trip.as_millis();
            let max = 2 * answers.trip.as_millis();
            tracing::warn!(
                "{member} takes {:?} to answer a heartbeat (a far or busy link, or a slow disk), which is longer than the \
                 largest election timeout, {limit:?}: a leader may be lost, and elections take long; set election_timeout to \
                 {min} to {max} ms or more on all nodes",
                answers.trip
            );
        }
    }

    /// Returns the round-trip time of a member's last heartbeat, if the member responded within `Timing::patience`.
    pub(super) fn round_trip(&self, member: &Member) -> Option<Duration> {
        let members = self.members();
        let answers = members.get(member)?;
        let is_recent = answers.last?.elapsed() < self.timing.patience();
        answers.last_trip.filter(|_| is_recent)
    }

    /// Returns whether a majority of the voters responded within `Timing::patience`. `since` is when this node became
    /// leader; the result is always `true` for that long afterwards.
    pub(crate) fn majority_responds(&self, me: &Member, groups: &[BTreeSet<Member>], since: Instant) -> bool {
        let patience = self.timing.patience();
        if since.elapsed() < patience {
            return true;
        }
        let mut members = self.members();
        let is_responsive = |answers: &Answers| answers.last.is_some_and(|last| last.elapsed() < WARN_INTERVAL);
        members.retain(|member, answers| is_responsive(answers) || groups.iter().any(|group| group.contains(member)));
        let last_contact = |member: &Member| members.get(member).and_then(|answers| answers.last);
        is_quorum(groups, |member| member == me || last_contact(member).is_some_and(|last| last.elapsed() < patience))
    }
}
