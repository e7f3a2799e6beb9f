//! Keeps a user whose select has exceeded its time limit from doing so again at once.
//!
//! All selects of a node take turns on one connection, so each overrun delays all other users.

use std::sync::atomic::Ordering;

use conflux_core::Caller;
use conflux_core::reason::STOPPED;
use tokio::time::Instant;

use crate::tables::results::{BEHIND, TableFault};
use crate::tables::runner::Took;
use crate::tables::schema::{SELECT_TIME, Statement};

/// After an overrun has ended, its user waits for this many times its duration.
const PAUSE_FACTOR: u32 = 10;

/// Each abandoned run occupies a thread and a connection until it ends.
const ABANDONED_MAX: usize = 4;

/// The party that a slow select counts against.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Payer {
    User(String),
    /// The hash of a guest's address. A guest can take a new id at will.
    Address(u64),
}

impl Payer {
    /// The source of a select that an operator runs as some user, who must not pause for it.
    pub(crate) const OPERATOR_SOURCE: u64 = u64::MAX;

    /// `source` is the hash of the caller's address, or 0 if that is not known.
    pub(crate) fn of(caller: &Caller, source: u64) -> Payer {
        if source == Payer::OPERATOR_SOURCE || (source != 0 && caller.id().starts_with("guest:")) {
            Payer::Address(source)
        } else {
            Payer::User(caller.id().into())
        }
    }
}

/// The reason why a statement that has overrun before must not run now.
#[derive(Debug, thiserror::Error)]
pub(super) enum OverrunRefusal {
    /// The payer's pause is not over.
    #[error("the select did not run, because another select of this user has just run too long {STOPPED}")]
    Paused,
    /// The node cannot afford to abandon another run.
    #[error("{BEHIND}: {ABANDONED_MAX} selects have exceeded their time limit, and still run")]
    TooManyAbandoned,
}

impl From<OverrunRefusal> for TableFault {
    fn from(refusal: OverrunRefusal) -> TableFault {
        match refusal {
            OverrunRefusal::Paused => TableFault::limit(refusal),
            OverrunRefusal::TooManyAbandoned => TableFault::behind(refusal),
        }
    }
}

struct Overrun {
    payer: Payer,
    begun: Instant,
    took: Took,
}

/// The overruns that still run, or whose pauses are not over. Runs take turns, so there are few.
#[derive(Default)]
pub(super) struct Overruns(Vec<Overrun>);

impl Overruns {
    pub(super) fn add(&mut self, statement: &Statement, payer: Payer, begun: Instant, took: Took) {
        if !statement.has_overrun.swap(true, Ordering::Relaxed) {
            let plan = statement.plan_in_one_line();
            tracing::warn!("{} ran longer than {SELECT_TIME:?} {STOPPED}. Its plan is: {plan}", statement.subject);
        }
        self.0.push(Overrun { payer, begun, took });
    }

    /// Fails if a statement must not run now.
    ///
    /// A statement that has never overrun may always run. Otherwise one slow select would fail all later selects of its page.
    pub(super) fn admit(&mut self, statement: &Statement, payer: &Payer, now: Instant) -> Result<(), OverrunRefusal> {
        self.0.retain(|it| it.took.get().is_none_or(|took| now < it.begun + *took * (1 + PAUSE_FACTOR)));
        if !statement.has_overrun.load(Ordering::Relaxed) {
            return Ok(());
        }
        if self.0.iter().any(|overrun| overrun.payer == *payer) {
            return Err(OverrunRefusal::Paused);
        }
        if self.0.iter().filter(|overrun| overrun.took.get().is_none()).count() >= ABANDONED_MAX {
            return Err(OverrunRefusal::TooManyAbandoned);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use conflux_core::reason::Reason;

    use super::*;

    fn payer(id: &str, source: u64) -> Payer {
        Payer::of(&Caller::new(id).unwrap(), source)
    }

    fn refusal(overruns: &mut Overruns, statement: &Statement, id: &str, now: Instant) -> Option<Reason> {
        overruns.admit(statement, &payer(id, 1), now).err().map(|refusal| TableFault::from(refusal).reason().unwrap())
    }

    #[test]
    fn a_pause_lasts_until_ten_durations_after_the_run() {
        let slow = Statement::default();
        let quick = Statement::default();
        let mut overruns = Overruns::default();
        let begun = Instant::now();
        let took = Took::default();
        let after = |seconds| begun + Duration::from_secs(seconds);
        overruns.add(&slow, payer("eve", 1), begun, took.clone());

        assert_eq!(refusal(&mut overruns, &slow, "eve", after(1)), Some(Reason::Limit));
        assert_eq!(refusal(&mut overruns, &quick, "eve", after(1)), None);
        assert_eq!(refusal(&mut overruns, &slow, "anna", after(1)), None);
        took.set(Duration::from_secs(2)).unwrap();
        assert_eq!(refusal(&mut overruns, &slow, "eve", after(21)), Some(Reason::Limit));
        assert_eq!(refusal(&mut overruns, &slow, "eve", after(22)), None);
        assert!(overruns.0.is_empty());
    }

    #[test]
    fn the_guests_of_one_address_share_a_pause() {
        assert_eq!(payer("guest:1", 7), payer("guest:2", 7));
        assert_ne!(payer("guest:1", 7), payer("guest:1", 8));
        assert_ne!(payer("guest:1", 0), payer("guest:2", 0));
        assert_ne!(payer("anna", 7), payer("ben", 7));
    }

    #[test]
    fn four_abandoned_runs_stop_their_statement_for_everybody() {
        let slow = Statement::default();
        let mut overruns = Overruns::default();
        let now = Instant::now();
        let runs = [(); ABANDONED_MAX].map(|()| Took::default());
        for (nth, took) in runs.iter().enumerate() {
            assert_eq!(refusal(&mut overruns, &slow, "anna", now), None);
            overruns.add(&slow, payer(&format!("user{nth}"), 1), now, took.clone());
        }
        assert_eq!(refusal(&mut overruns, &slow, "anna", now), Some(Reason::Behind));
        assert_eq!(refusal(&mut overruns, &Statement::default(), "anna", now), None);
        runs[0].set(Duration::from_secs(1)).unwrap();
        assert_eq!(refusal(&mut overruns, &slow, "anna", now), None);
    }
}
