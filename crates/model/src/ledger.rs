//! The rules that define the effect of a committed batch: it applies only directly after its predecessor (batches form
//! a *chain*), and each call must be the next of its session.
//!
//! They are implemented independently from the protocol, and share no code with the real store that they
//! cross-check. Both the model and the trace validator use them.

use std::collections::BTreeMap;

use crate::batch::{Batch, Record, Verdict};

/// A node's replicated metadata: the number of actions applied, the last applied batch, and the session table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ledger<I, S> {
    /// The last batch that was applied.
    pub head: I,
    /// Number of actions so far.
    pub place: u64,
    /// The logical time of the last applied batch.
    pub elapsed: u64,
    pub sessions: BTreeMap<S, Session>,
    /// Sessions last seen before this time have expired. It never decreases.
    pub swept_before: u64,
    chosen: BTreeMap<String, Remembered>,
}

/// An open session.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Session {
    /// Outcomes of calls with lower numbers are forgotten.
    pub floor: u64,
    /// The call to be decided next. `floor <= next`.
    pub next: u64,
    /// The time of the session's last decision.
    pub last_seen: u64,
    /// The outcomes of the calls `floor..next`.
    pub outcomes: Vec<Outcome>,
}

/// The final outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The call was decided; `verdict` is never `Repeated` or `Conflict`. `place` is the number of actions up to and
    /// including this call.
    Judged { verdict: Verdict, place: u64 },
    /// The caller abandoned the call, and it never takes effect.
    Void,
    /// The call's request id was already used for a different call.
    Conflict,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Remembered {
    call: String,
    outcome: Outcome,
    decided: u64,
}

/// Whether a batch took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Applied {
    /// The batch took effect, because its predecessor is the last applied batch.
    Applied,
    /// The batch was decided on a different state, and is skipped entirely.
    Skipped,
}

/// The error for a batch that has the right predecessor but contradicts the session table, action count or clock. A
/// correct leader cannot produce one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Contradiction(String);

fn contradiction<T>(why: String) -> Result<T, Contradiction> {
    Err(Contradiction(why))
}

impl<I: Clone + Eq + std::fmt::Debug, S: Clone + Ord + std::fmt::Debug> Ledger<I, S> {
    /// Creates the ledger of an empty history. `root` is the predecessor of the first batch.
    pub(crate) fn new(root: I) -> Self {
        Ledger { head: root, place: 0, elapsed: 0, sessions: BTreeMap::new(), swept_before: 0, chosen: BTreeMap::new() }
    }

    /// Applies a committed batch. Calls `on_outcome` with the position and outcome of each record that decides a call.
    /// After an error, the ledger must not be used.
    pub(crate) fn apply(
        &mut self,
        batch: &Batch<I, S>,
        mut on_outcome: impl FnMut(usize, Outcome),
    ) -> Result<Applied, Contradiction> {
        if batch.prev != self.head {
            return Ok(Applied::Skipped);
        }
        if batch.id == batch.prev {
            return contradiction(format!("batch {:?} is its own predecessor", batch.id));
        }
        if batch.base != self.place {
            return contradiction(format!(
                "its base is place {}, but the chain is at place {}",
                batch.base, self.place
            ));
        }
        if batch.elapsed < self.elapsed {
            return contradiction(format!("the clock goes back from {} to {}", self.elapsed, batch.elapsed));
        }
        for (at, record) in batch.records.iter().enumerate() {
            if let Some(outcome) = self.record(record, batch.elapsed)? {
                on_outcome(at, outcome);
            }
        }
        self.head = batch.id.clone();
        self.elapsed = batch.elapsed;
        Ok(Applied::Applied)
    }

    fn record(&mut self, record: &Record<S>, now: u64) -> Result<Option<Outcome>, Contradiction> {
        match record {
            Record::Other => Ok(None),
            Record::Upgrade => {
                self.place += 1;
                // New code may encode the same call differently, so existing ids match regardless of the digest.
                for known in self.chosen.values_mut() {
                    known.call.clear();
                }
                Ok(None)
            }
            Record::Open { session } => {
                let new = Session { floor: 1, next: 1, last_seen: now, outcomes: Vec::new() };
                match self.sessions.insert(session.clone(), new) {
                    None => Ok(None),
                    Some(_) => contradiction(format!("session {session:?} is already open")),
                }
            }
            Record::Void { session, number, floor } => {
                self.decide(session, *number, *floor, now, Outcome::Void)?;
                Ok(Some(Outcome::Void))
            }
            Record::Call { session, number, floor, chosen, verdict } => {
                let known = chosen.as_ref().and_then(|chosen| self.chosen.get(&chosen.id));
                let same = known
                    .zip(chosen.as_ref())
                    .is_some_and(|(known, chosen)| known.call.is_empty() || known.call == chosen.call);
                let outcome = match (verdict, known) {
                    (Verdict::Repeated, Some(known)) if same => known.outcome,
                    (Verdict::Conflict, Some(_)) if !same => Outcome::Conflict,
                    (Verdict::Repeated | Verdict::Conflict, _) => {
                        return contradiction(format!(
                            "call {number} of {session:?} has the verdict {verdict:?}, but no remembered request id justifies it"
                        ));
                    }
                    (_, Some(_)) => {
                        return contradiction(format!("call {number} of {session:?} has an id that was used before"));
                    }
                    (verdict, None) => {
                        self.place += u64::from(*verdict == Verdict::Action);
                        Outcome::Judged { verdict: *verdict, place: self.place }
                    }
                };
                self.decide(session, *number, *floor, now, outcome)?;
                if let Some(chosen) = chosen
                    && !matches!(verdict, Verdict::Repeated | Verdict::Conflict)
                {
                    let remembered = Remembered { call: chosen.call.clone(), outcome, decided: now };
                    self.chosen.insert(chosen.id.clone(), remembered);
                }
                Ok(Some(outcome))
            }
            Record::Sweep { sessions_before, ids_before } => {
                self.swept_before = self.swept_before.max(*sessions_before);
                self.sessions.retain(|_, session| session.last_seen >= *sessions_before);
                self.chosen.retain(|_, remembered| remembered.decided >= *ids_before);
                Ok(None)
            }
        }
    }

    fn decide(&mut self, id: &S, number: u64, floor: u64, now: u64, outcome: Outcome) -> Result<(), Contradiction> {
        let Some(session) = self.sessions.get_mut(id) else {
            return contradiction(format!("call {number} belongs to session {id:?}, which is not open"));
        };
        if number != session.next {
            return contradiction(format!(
                "call {number} of session {id:?} is decided out of order; expected call {}",
                session.next
            ));
        }
        session.outcomes.push(outcome);
        session.next += 1;
        session.last_seen = now;
        // An older floor may arrive after a newer one.
        let forgotten = floor.saturating_sub(session.floor).min(session.outcomes.len() as u64);
        session.outcomes.drain(..forgotten as usize);
        session.floor += forgotten;
        Ok(())
    }
}

impl Session {
    /// Returns the outcome of a call, if it is still stored.
    pub(crate) fn find(&self, number: u64) -> Option<Outcome> {
        self.outcomes.get(usize::try_from(number.checked_sub(self.floor)?).ok()?).copied()
    }
}
