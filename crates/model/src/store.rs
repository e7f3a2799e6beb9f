//! A node's replicated data: the state, the last applied batch and the session table.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::batch::{Batch, Record, Verdict};
use crate::container::{Call, History};
use crate::ledger::{Applied, Contradiction, Ledger, Outcome};
use crate::mutant::Mutant;

/// Identifies a batch by its leader's term and that leader's batch counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId {
    pub term: u8,
    pub counter: u8,
}

/// The predecessor of the first batch.
pub(crate) const ROOT: BatchId = BatchId { term: 0, counter: 0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    pub origin: u8,
    /// Counts the caller's sessions, from 1.
    pub number: u8,
}

/// A batch together with the states that its methods saw. Only the checked properties inspect those states; the
/// protocol does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Made {
    /// The batch as stored in the log.
    pub batch: Batch<BatchId, SessionId>,
    /// For each record, its call or upgrade and the state that it saw; `None` for other kinds of record.
    pub judged: Vec<Option<(Call, History)>>,
    /// Cached hash of the other fields. A model state contains each batch several times, and the checker hashes every
    /// state that it reaches.
    hash: u64,
}

impl Made {
    pub(crate) fn new(batch: Batch<BatchId, SessionId>, judged: Vec<Option<(Call, History)>>) -> Made {
        let mut hasher = DefaultHasher::new();
        (&batch, &judged).hash(&mut hasher);
        Made { batch, judged, hash: hasher.finish() }
    }
}

impl Hash for Made {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.hash);
    }
}

/// A decided call in a node's history. Kept forever, so that the properties can be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Decision {
    pub call: Call,
    /// The call's result, or `None` if the caller abandoned the call before it was decided.
    pub verdict: Option<Verdict>,
    /// The state that its method saw.
    pub seen: History,
}

/// A node's replicated data.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Store {
    pub state: History,
    /// The code version that the node runs; 0 before any upgrade.
    pub edition: u8,
    pub ledger: Ledger<BatchId, SessionId>,
    /// All calls that were decided, in order.
    pub decided: Vec<Decision>,
}

impl Store {
    /// Applies a committed batch. After an error the node stops.
    pub(crate) fn apply(
        &mut self,
        made: &Made,
        mutant: Mutant,
    ) -> Result<(Applied, Vec<(usize, Outcome)>), Contradiction> {
        if mutant == Mutant::GapsTaken && made.batch.prev == self.ledger.head {
            self.take_gaps(made);
        }
        let mut outcomes = Vec::new();
        let on_outcome = |at, outcome| outcomes.push((at, outcome));
        let applied = if mutant == Mutant::ChainUnchecked {
            let mut fitting = made.batch.clone();
            fitting.prev = self.ledger.head;
            fitting.base = self.ledger.place;
            self.ledger.apply(&fitting, on_outcome)?
        } else {
            self.ledger.apply(&made.batch, on_outcome)?
        };
        for (at, _) in &outcomes {
            let (call, seen) = made.judged[*at].expect("only calls are decided");
            let verdict = match made.batch.records[*at] {
                Record::Call { verdict, .. } => Some(verdict),
                _ => None,
            };
            if verdict == Some(Verdict::Action) {
                self.state = self.state.then(call);
            }
            self.decided.push(Decision { call, verdict, seen });
        }
        if let (Applied::Applied, &[Some((call, seen))]) = (applied, &made.judged[..])
            && let Some(edition) = call.edition()
        {
            self.state = self.state.then(call);
            self.edition = edition;
            self.decided.push(Decision { call, verdict: Some(Verdict::Action), seen });
        }
        Ok((applied, outcomes))
    }

    /// Treats each call in the batch as the next of its session, for `Mutant::GapsTaken`.
    fn take_gaps(&mut self, made: &Made) {
        for record in &made.batch.records {
            if let Record::Call { session, number, .. } | Record::Void { session, number, .. } = record
                && let Some(known) = self.ledger.sessions.get_mut(session)
            {
                known.floor = *number;
                known.next = *number;
                known.outcomes.clear();
            }
        }
    }

    pub(crate) fn has_decided(&self, call: Call) -> bool {
        self.decided.iter().any(|decision| decision.call == call)
    }

    /// Takes a snapshot.
    pub(crate) fn save(&self, mutant: Mutant) -> Store {
        let mut saved = self.clone();
        match mutant {
            Mutant::SessionsForgotten => saved.ledger.sessions.clear(),
            Mutant::HeadForgotten => saved.ledger.head = ROOT,
            Mutant::EditionForgotten => saved.edition = 0,
            _ => {}
        }
        saved
    }

    /// Returns the store after applying `batches`. Skips those with the wrong predecessor, and stops before the first
    /// one that contradicts the store.
    pub(crate) fn behind<'a>(self, batches: impl Iterator<Item = &'a Arc<Made>> + Clone, mutant: Mutant) -> Store {
        let mut store = self.clone();
        for (count, made) in batches.clone().enumerate() {
            if store.apply(made, mutant).is_err() {
                // The failed batch may be partly applied, so start again without it.
                return self.behind(batches.take(count).collect::<Vec<_>>().into_iter(), mutant);
            }
        }
        store
    }
}

impl Default for Store {
    /// The initial state.
    fn default() -> Self {
        Store { state: History::EMPTY, edition: 0, ledger: Ledger::new(ROOT), decided: Vec::new() }
    }
}
