//! The outcomes of calls, and their compact storage in sessions.

use std::sync::{Arc, LazyLock};

use crate::api::container::Container;
use crate::api::reason::REASON_FORGOTTEN;
use crate::base::bugs::{self, Bug};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index};
use crate::base::payload_error::PayloadError;
use crate::log::batch::{BatchError, Record, Verdict};
use crate::log::shared_action::SharedAction;
use crate::state::receipts::Mark;
use crate::value::payload::Payload;

static ERASED: LazyLock<Arc<Failure>> = LazyLock::new(|| {
    Arc::new(Failure { message: "the call failed, and a purge has erased the reason".into(), at: None })
});

static FORGOTTEN: LazyLock<Arc<Failure>> = LazyLock::new(|| {
    let message = "the outcome of this request id is no longer remembered".into();
    Arc::new(Failure { message, at: Some("the table of request ids".into()) })
});

/// The final result of a call.
#[derive(Debug)]
pub enum Outcome<C: Container> {
    /// The call took effect.
    Committed {
        /// The index of its action.
        index: Index,
        /// The action.
        action: SharedAction<C::Action>,
    },
    /// The method accepted the call without an action.
    Nothing {
        /// The index of the state that the method saw.
        index: Index,
    },
    /// The method rejected the call.
    Rejected {
        /// The index of the state that the method saw.
        index: Index,
        /// The reason.
        rejection: Arc<C::Rejection>,
    },
    /// The method or reducer failed.
    Failed {
        /// The index of the state that the method saw.
        index: Index,
        /// The failure.
        failure: Arc<Failure>,
    },
    /// The call was abandoned before it was decided, and will never take effect.
    Void,
    /// The request id was already used for a different call.
    Conflict,
}

impl<C: Container> Clone for Outcome<C> {
    fn clone(&self) -> Self {
        match self {
            Outcome::Committed { index, action } => Outcome::Committed { index: *index, action: action.clone() },
            Outcome::Nothing { index } => Outcome::Nothing { index: *index },
            Outcome::Rejected { index, rejection } => Outcome::Rejected { index: *index, rejection: rejection.clone() },
            Outcome::Failed { index, failure } => Outcome::Failed { index: *index, failure: failure.clone() },
            Outcome::Void => Outcome::Void,
            Outcome::Conflict => Outcome::Conflict,
        }
    }
}

impl<C: Container> Outcome<C> {
    /// Returns the placeholder for an outcome that is no longer remembered. It is a `Failed`, because a new variant
    /// would break programs that match on this enum.
    pub(crate) fn forgotten() -> Self {
        Outcome::Failed { index: Index(0), failure: FORGOTTEN.clone() }
    }

    /// Returns the outcome of a repeated call of which only a receipt is left. Its index is not known.
    pub(crate) fn of_mark(mark: Mark) -> Self {
        let index = Index(0);
        match mark {
            Mark::NotKnown => Outcome::forgotten(),
            Mark::Done => Outcome::Nothing { index },
            Mark::NoEffect => {
                Outcome::Failed { index, failure: Arc::new(Failure { message: REASON_FORGOTTEN.into(), at: None }) }
            }
        }
    }

    /// Returns whether this is the placeholder for a retried call whose outcome is no longer stored. The call either
    /// has taken effect or never will.
    #[must_use]
    pub fn is_forgotten(&self) -> bool {
        matches!(self, Outcome::Failed { index: Index(0), failure } if *failure == *FORGOTTEN)
    }

    /// Returns whether the outcome has any of the container's data.
    pub(crate) fn has_contents(&self) -> bool {
        match self {
            Outcome::Nothing { .. } | Outcome::Void | Outcome::Conflict => false,
            Outcome::Failed { failure, .. } => *failure != *ERASED && !self.is_forgotten(),
            Outcome::Committed { action, .. } if bugs::is(Bug::PurgeKeepsResult) => action.mutation_result().is_none(),
            Outcome::Committed { .. } | Outcome::Rejected { .. } => true,
        }
    }

    /// Returns the outcome that a request id keeps. It lacks the patches of mutations, which would soon fill the space for
    /// large outcomes.
    pub(crate) fn remembered(self) -> Self {
        let Outcome::Committed { index, action } = &self else { return self };
        match action.without_patches() {
            Some(_) if bugs::is(Bug::RepeatLosesResult) => Outcome::Nothing { index: *index },
            Some(action) => Outcome::Committed { index: *index, action: SharedAction::new(action) },
            None => self,
        }
    }

    /// Returns the outcome without any of the container's data.
    pub(crate) fn erased(self) -> Self {
        if self.has_contents() { Outcome::forgotten() } else { self }
    }

    /// Like [`erased`](Self::erased), but keeps whether the call succeeded.
    pub(crate) fn success_or_failure(self) -> Self {
        match self {
            Outcome::Committed { index, .. } => Outcome::Nothing { index },
            Outcome::Rejected { index, .. } | Outcome::Failed { index, .. } if self.has_contents() => {
                Outcome::Failed { index, failure: ERASED.clone() }
            }
            other => other,
        }
    }

    /// Converts a call's logged result to the outcome for its caller. `index` is the state's index after the call.
    pub(crate) fn of(verdict: &Verdict<C>, index: Index) -> Self {
        match verdict {
            Verdict::Action(action) => Outcome::Committed { index, action: action.clone() },
            Verdict::Nothing => Outcome::Nothing { index },
            Verdict::Rejected(rejection) => Outcome::Rejected { index, rejection: rejection.clone() },
            Verdict::Failed(failure) => Outcome::Failed { index, failure: failure.clone() },
            Verdict::Repeated => unreachable!("the outcome of a repeated call is that of the one before"),
            Verdict::Conflict => Outcome::Conflict,
        }
    }

    /// Returns the index of the action or, without one, the index at which the call was decided. Returns `None` for
    /// `Void` and `Conflict`.
    #[must_use]
    pub fn index(&self) -> Option<Index> {
        match self {
            Outcome::Committed { index, .. }
            | Outcome::Nothing { index }
            | Outcome::Rejected { index, .. }
            | Outcome::Failed { index, .. } => Some(*index),
            Outcome::Void | Outcome::Conflict => None,
        }
    }
}

/// Consecutive calls of one session, with their outcomes.
#[derive(Debug)]
pub(crate) struct OutcomeRun<C: Container> {
    pub(crate) first: CallNumber,
    of: OutcomeSource<C>,
}

/// The storage of the outcomes of an [`OutcomeRun`].
#[derive(Debug)]
enum OutcomeSource<C: Container> {
    /// A range of one batch's records. Outcomes are built on demand, because a session's calls are usually adjacent and
    /// most outcomes are never requested.
    Records {
        all: Arc<Vec<Record<C>>>,
        from: usize,
        count: usize,
        /// The index of the last action before these records.
        index: Index,
    },
    /// A single outcome.
    One(Outcome<C>),
}

impl<C: Container> Clone for OutcomeRun<C> {
    fn clone(&self) -> Self {
        let of = match &self.of {
            OutcomeSource::Records { all, from, count, index } => {
                OutcomeSource::Records { all: all.clone(), from: *from, count: *count, index: *index }
            }
            OutcomeSource::One(outcome) => OutcomeSource::One(outcome.clone()),
        };
        OutcomeRun { first: self.first, of }
    }
}

impl<C: Container> OutcomeRun<C> {
    pub(crate) fn one(number: CallNumber, outcome: Outcome<C>) -> Self {
        OutcomeRun { first: number, of: OutcomeSource::One(outcome) }
    }

    /// Creates a run from `count` records of `all`, starting at `from`. They must be consecutive calls
    /// [without user-chosen request ids](Record::plain). `index` is the state's index before them.
    pub(crate) fn records(
        first: CallNumber,
        all: Arc<Vec<Record<C>>>,
        from: usize,
        count: usize,
        index: Index,
    ) -> Self {
        OutcomeRun { first, of: OutcomeSource::Records { all, from, count, index } }
    }

    pub(crate) fn len(&self) -> usize {
        match &self.of {
            OutcomeSource::Records { count, .. } => *count,
            OutcomeSource::One(_) => 1,
        }
    }

    /// Returns the call number after the last one in the run.
    pub(crate) fn end(&self) -> CallNumber {
        CallNumber(self.first.0 + self.len() as u64)
    }

    /// Returns the outcome of a call in the run.
    pub(crate) fn find(&self, number: CallNumber) -> Outcome<C> {
        match &self.of {
            OutcomeSource::One(outcome) => outcome.clone(),
            OutcomeSource::Records { all, from, index, .. } => {
                let at = from + (number.0 - self.first.0) as usize;
                let actions = all[*from..=at].iter().filter(|record| record.is_action()).count();
                outcome(&all[at], Index(index.0 + actions as u64))
            }
        }
    }

    /// Iterates over the call numbers and outcomes in order.
    pub(crate) fn outcomes(&self) -> impl Iterator<Item = (CallNumber, Outcome<C>)> {
        let (one, records, mut index) = match &self.of {
            OutcomeSource::One(outcome) => (Some(outcome.clone()), &[][..], Index::default()),
            OutcomeSource::Records { all, from, count, index } => (None, &all[*from..from + count], *index),
        };
        let records = records.iter().map(move |record| {
            if record.is_action() {
                index = index.next();
            }
            outcome(record, index)
        });
        (self.first.0..).map(CallNumber).zip(one.into_iter().chain(records))
    }
}

/// Returns the outcome of a call record without a user-chosen request id. `index` is the state's index after it.
fn outcome<C: Container>(record: &Record<C>, index: Index) -> Outcome<C> {
    match record {
        Record::Call { verdict, .. } => Outcome::of(verdict, index),
        _ => Outcome::Void,
    }
}

const VOID: u8 = 0x10;

impl<C: Container> Outcome<C> {
    /// Converts the outcome back to its logged form and index. Returns `None` for an abandoned call (`Void`).
    fn verdict(&self) -> Option<(Verdict<C>, Index)> {
        Some(match self {
            Outcome::Committed { index, action } => (Verdict::Action(action.clone()), *index),
            Outcome::Nothing { index } => (Verdict::Nothing, *index),
            Outcome::Rejected { index, rejection } => (Verdict::Rejected(rejection.clone()), *index),
            Outcome::Failed { index, failure } => (Verdict::Failed(failure.clone()), *index),
            Outcome::Conflict => (Verdict::Conflict, Index(0)),
            Outcome::Void => return None,
        })
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        let Some((verdict, index)) = self.verdict() else {
            bytes.put_u8(VOID);
            return Ok(());
        };
        bytes.put_u8(verdict.tag());
        bytes.put_varint(index.0);
        verdict.encode(bytes)
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, BatchError> {
        let tag = reader.u8("the kind of an outcome")?;
        if tag == VOID {
            return Ok(Outcome::Void);
        }
        let index = Index(reader.varint("the index of an outcome")?);
        Ok(match Verdict::<C>::decode(tag, reader, SharedAction::new)? {
            Verdict::Action(action) => Outcome::Committed { index, action },
            Verdict::Nothing => Outcome::Nothing { index },
            Verdict::Rejected(rejection) => Outcome::Rejected { index, rejection },
            Verdict::Failed(failure) => Outcome::Failed { index, failure },
            Verdict::Conflict => Outcome::Conflict,
            Verdict::Repeated => return Err(CodecError::invalid("the kind of an outcome", tag).into()),
        })
    }
}
