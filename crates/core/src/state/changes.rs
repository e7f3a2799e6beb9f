//! Applied batches, and their calls and actions.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::container::{BatchContext, Container, Reduction};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::{Origin, Stamps};
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index, NodeName, SessionId, SessionKey};
use crate::base::payload_error::PayloadError;
use crate::base::random::{self, RandomKey};
use crate::log::batch::{Batch, BatchError, Record, Verdict};
use crate::log::shared_action::SharedAction;

/// A committed action, with everything needed to reduce it again.
#[derive(Debug)]
pub struct Committed<C: Container> {
    /// The action's index.
    pub index: Index,
    /// The action.
    pub action: SharedAction<C::Action>,
    number: CallNumber,
    nth: usize,
    shared: Arc<SessionBatchContext>,
}

/// Data shared by one session's calls in a batch.
#[derive(Debug)]
struct SessionBatchContext {
    session: SessionId,
    batch: BatchContext,
    key: Option<RandomKey>,
}

impl SessionBatchContext {
    fn with_context<R>(&self, work: impl FnOnce(&BatchContext) -> R) -> R {
        random::scope(self.batch.seed, self.key, || work(&self.batch))
    }
}

impl<C: Container> Clone for Committed<C> {
    fn clone(&self) -> Self {
        Committed { action: self.action.clone(), shared: self.shared.clone(), ..*self }
    }
}

impl<C: Container> Committed<C> {
    /// Returns the identity of the call that produced the action: its session, and its sequence number in it.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin { session: self.shared.session.clone(), number: self.number }
    }

    /// Returns the name of the node at which the action's call was made.
    #[must_use]
    pub fn node(&self) -> &NodeName {
        &self.shared.session.node
    }

    /// Returns the timestamps of the action's batch.
    #[must_use]
    pub fn stamps(&self) -> Stamps {
        self.shared.batch.stamps
    }

    /// Applies the action to a state, as the store did.
    ///
    /// # Errors
    /// Fails if the reducer fails. It succeeded in the store, so it is not deterministic.
    pub fn reduce(&self, container: &C, state: &mut C::State) -> Result<(), Failure> {
        self.shared.with_context(|batch| container.reduce_batch(state, batch, &[self.reduction()]))
    }

    /// Applies consecutive actions to a state, entering the container once for each batch.
    ///
    /// # Errors
    /// As [`reduce`](Self::reduce).
    #[doc(hidden)]
    pub fn reduce_all(actions: &[Self], container: &C, state: &mut C::State) -> Result<(), Failure> {
        actions.chunk_by(|one, next| one.shared.batch.base == next.shared.batch.base).try_for_each(|run| {
            let reductions: Vec<_> = run.iter().map(Committed::reduction).collect();
            run[0].shared.with_context(|batch| container.reduce_batch(state, batch, &reductions))
        })
    }

    /// Applies the action with the reducer of `container`, a candidate for an upgrade: see [`Container::try_reduce`].
    ///
    /// # Errors
    /// Fails if that reducer fails or reaches a limit.
    pub fn try_reduce(&self, container: &C, state: &mut C::State) -> Result<(), Failure> {
        self.shared.with_context(|batch| container.try_reduce(state, batch, &self.reduction()))
    }

    fn reduction(&self) -> Reduction<'_, C::Action> {
        let Committed { index, action, number, nth, shared } = self;
        Reduction { action: &**action, index: *index, nth: *nth, session: &shared.session, number: *number }
    }
}

/// The actions of an applied batch. They are extracted lazily from its records, because usually no subscriber needs
/// them.
#[derive(Debug)]
pub struct Changes<C: Container> {
    batch: Batch<C>,
    /// The index before the first action.
    base: Index,
    /// The index of the last action.
    last: Index,
    /// The session id and batch context for each session that has a call in the batch.
    shared: BTreeMap<SessionKey, Arc<SessionBatchContext>>,
}

impl<C: Container> Clone for Changes<C> {
    fn clone(&self) -> Self {
        Changes { batch: self.batch.clone(), shared: self.shared.clone(), ..*self }
    }
}

/// A call in an applied batch.
#[doc(hidden)]
pub struct DecidedCall<'a, C: Container> {
    /// The position of the call's record in the batch.
    pub position: usize,
    /// The index of the action or, without one, of the state that the method ran on.
    pub index: Index,
    /// The session of the node that made the call.
    pub session: &'a SessionId,
    /// The call's number in that session.
    pub number: CallNumber,
    /// The request id that the caller has chosen, with its owner.
    pub request_id: Option<&'a str>,
    /// The encoded [`AuditRecord`](crate::audit::AuditRecord), if the leader made one.
    pub audit: Option<&'a [u8]>,
    /// The result.
    pub verdict: &'a Verdict<C>,
}

/// An action borrowed from its record.
struct BorrowedAction<'a, C: Container> {
    action: &'a SharedAction<C::Action>,
    index: Index,
    nth: usize,
    number: CallNumber,
    shared: &'a Arc<SessionBatchContext>,
}

impl<'a, C: Container> BorrowedAction<'a, C> {
    fn reduction(self) -> Reduction<'a, C::Action> {
        let BorrowedAction { action, index, nth, number, shared } = self;
        Reduction { action, index, nth, session: &shared.session, number }
    }

    fn committed(self) -> Committed<C> {
        let BorrowedAction { action, index, nth, number, shared } = self;
        Committed { index, action: action.clone(), number, nth, shared: shared.clone() }
    }
}

impl<C: Container> Changes<C> {
    /// Starts the changes of a batch that is applied to the state at `base`.
    pub(crate) fn new(batch: &Batch<C>, base: Index) -> Self {
        Changes { batch: batch.clone(), base, last: base, shared: BTreeMap::new() }
    }

    pub(crate) fn name_session(&mut self, key: SessionKey, id: &SessionId) {
        let batch = &self.batch;
        let shared =
            || Arc::new(SessionBatchContext { session: id.clone(), batch: batch.header.context(), key: batch.key() });
        self.shared.entry(key).or_insert_with(shared);
    }

    pub(crate) fn ending_at(self, last: Index) -> Self {
        Changes { last, ..self }
    }

    pub(crate) fn reductions(&self) -> Vec<Reduction<'_, C::Action>> {
        let mut reductions = Vec::with_capacity(self.len());
        reductions.extend(self.changes().map(BorrowedAction::reduction));
        reductions
    }

    /// Returns the batch.
    #[doc(hidden)]
    #[must_use]
    pub fn batch(&self) -> &Batch<C> {
        &self.batch
    }

    /// Iterates over all decided calls, including those without an action.
    #[doc(hidden)]
    pub fn calls(&self) -> impl Iterator<Item = DecidedCall<'_, C>> {
        let mut index = self.base;
        self.batch.records.iter().enumerate().filter_map(move |(position, record)| {
            let Record::Call { session, number, chosen, audit, verdict, .. } = record else { return None };
            index = index.plus(record.is_action().into());
            let session = &self.shared[session].session;
            let request_id = chosen.as_ref().map(|chosen| &*chosen.id);
            Some(DecidedCall {
                position,
                index,
                session,
                number: *number,
                request_id,
                audit: audit.as_deref(),
                verdict,
            })
        })
    }

    /// Appends the batch with the ids of its sessions, so that it can be read without the session table.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized.
    #[doc(hidden)]
    pub fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.put_varint(self.shared.len() as u64);
        for (key, shared) in &self.shared {
            bytes.put_varint(key.0);
            bytes.put_session_id(&shared.session);
        }
        bytes.put(&self.batch.encode()?);
        Ok(())
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not an applied batch of this container.
    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        let mut reader = Reader::new(bytes);
        let sessions = (0..reader.count("the sessions of a batch", 2)?)
            .map(|_| Ok((SessionKey(reader.varint("a session's key")?), reader.session_id()?)))
            .collect::<Result<BTreeMap<_, _>, CodecError>>()?;
        let batch = Batch::decode(&bytes[bytes.len() - reader.left()..])?;
        let base = batch.header.base;
        if base.0 >> 63 != 0 {
            return Err(CodecError::invalid("the base of a batch", base).into());
        }
        let mut changes = Changes::new(&batch, base);
        for record in batch.records.iter() {
            if let Record::Call { session, .. } = record {
                let id = sessions.get(session).ok_or_else(|| CodecError::invalid("a call's session", session.0))?;
                changes.name_session(*session, id);
            }
        }
        Ok(changes.ending_at(base.plus(batch.actions() + u64::from(batch.upgrade().is_some()))))
    }

    /// Returns whether the batch was a code upgrade. It then takes one index, but has no action that leads to the new
    /// state.
    #[must_use]
    pub fn is_upgrade(&self) -> bool {
        self.shared.is_empty() && !self.is_empty()
    }

    /// Returns the number of actions.
    #[must_use]
    pub fn len(&self) -> usize {
        (self.last.0 - self.base.0) as usize
    }

    /// Returns whether there are no actions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.last == self.base
    }

    /// Returns the index of the last action, or the index before the batch if there are none.
    #[must_use]
    pub fn last(&self) -> Index {
        self.last
    }

    /// Iterates over the actions in order.
    pub fn iter(&self) -> impl Iterator<Item = Committed<C>> {
        self.after(self.base)
    }

    /// Iterates over the actions with an index greater than `last`.
    pub fn after(&self, last: Index) -> impl Iterator<Item = Committed<C>> {
        let skipped = last.0.saturating_sub(self.base.0) as usize;
        self.changes().skip(skipped).map(BorrowedAction::committed)
    }

    fn changes(&self) -> impl Iterator<Item = BorrowedAction<'_, C>> {
        let mut index = self.base;
        let mut nth = 0;
        // Cache the lookup: consecutive actions usually belong to the same session.
        let mut of: Option<(SessionKey, &Arc<SessionBatchContext>)> = None;
        self.batch.records.iter().filter_map(move |record| {
            let Record::Call { session, number, verdict, .. } = record else { return None };
            let this = nth;
            nth += usize::from(!matches!(verdict, Verdict::Repeated | Verdict::Conflict));
            let Verdict::Action(action) = verdict else { return None };
            index = index.next();
            let shared = match of {
                Some((last, shared)) if last == *session => shared,
                _ => &self.shared[session],
            };
            of = Some((*session, shared));
            Some(BorrowedAction { action, index, nth: this, number: *number, shared })
        })
    }
}
