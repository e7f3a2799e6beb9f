//! The table of request ids that callers chose, with the outcomes of their calls.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::time::Duration;

use crate::api::container::Container;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::SeriesId;
use crate::base::payload_error::PayloadError;
use crate::log::batch::{BatchError, ChosenId, chosen_id, elapsed, put_elapsed};
use crate::state::outcome::Outcome;

/// A wildcard call digest: a request id stored with it treats every call as a retry.
const ANY_CALL: Digest = Digest(0);

/// Outcomes up to this size are kept for as long as their ids. The number of ids is limited.
const SMALL_BYTES_MAX: usize = 128;

/// The maximum total size of remembered outcomes over 128 bytes. Beyond it, the oldest are dropped. Their ids are kept,
/// so their calls never run again.
pub const OUTCOME_BYTES_MAX: usize = 32 << 20;

/// Returns whether the digest `call` matches `known`, the digest stored with a request id, so that the call is a retry.
pub(crate) fn is_same_call(known: Digest, call: Digest) -> bool {
    known == ANY_CALL || known == call
}

/// Returns the highest call number among the ids that start with `prefix`, which identifies a client or browser tab.
fn last_number<V>(ids: &BTreeMap<Arc<str>, V>, prefix: &str) -> Option<u64> {
    let end = format!("{prefix}g");
    let series = ids.range::<str, _>((Included(prefix), Excluded(&*end)));
    series.rev().find_map(|(id, _)| Some(SeriesId::parse(id)?.number))
}

#[derive(Debug)]
struct Entry<C: Container> {
    call: Digest,
    outcome: Outcome<C>,
    /// The entry's key in `ChosenIds::order` and `ChosenIds::large`.
    position: u64,
}

impl<C: Container> Clone for Entry<C> {
    fn clone(&self) -> Self {
        Entry { outcome: self.outcome.clone(), ..*self }
    }
}

#[derive(Debug)]
pub(crate) struct ChosenIds<C: Container> {
    entries: BTreeMap<Arc<str>, Entry<C>>,
    /// The ids in decision order, each with the time of its decision.
    order: BTreeMap<u64, (Duration, Arc<str>)>,
    /// The encoded size of each outcome above [`SMALL_BYTES_MAX`], by its key in `order`. `large_bytes` is their sum.
    large: BTreeMap<u64, usize>,
    large_bytes: usize,
    /// The elapsed time at which the newest expired id was decided, or an upper bound of it.
    pub(crate) forgotten: Duration,
    /// Whether the size limits of format level 3 apply: only a client's latest `NumberedCall` is kept, and large
    /// outcomes total at most [`OUTCOME_BYTES_MAX`].
    pub(crate) is_bounded: bool,
}

impl<C: Container> Clone for ChosenIds<C> {
    fn clone(&self) -> Self {
        ChosenIds { entries: self.entries.clone(), order: self.order.clone(), large: self.large.clone(), ..*self }
    }
}

impl<C: Container> Default for ChosenIds<C> {
    fn default() -> Self {
        let (entries, order, large) = Default::default();
        ChosenIds { entries, order, large, large_bytes: 0, forgotten: Duration::ZERO, is_bounded: false }
    }
}

impl<C: Container> ChosenIds<C> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the cluster's elapsed time at which the oldest remembered call was decided, or `None` if there is none.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        self.order.first_key_value().map(|(_, (decided, _))| *decided)
    }

    /// Returns the call digest and outcome stored for a request id. A `NumberedCall` whose client has since made a
    /// later call counts as decided, with a forgotten outcome.
    pub(crate) fn find(&self, id: &str) -> Option<(Digest, Outcome<C>)> {
        match self.entries.get(id) {
            Some(entry) => Some((entry.call, entry.outcome.clone())),
            None => self.has_later(&self.entries, id).then(|| (ANY_CALL, Outcome::forgotten())),
        }
    }

    /// Returns the call digest that [`find`](Self::find) will return for `id` once the ids in `added` are inserted.
    pub(crate) fn call_after(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str) -> Option<Digest> {
        let distance =
            self.series(id).and_then(|id| Some((last_number(added, id.prefix)?.checked_sub(id.number)?, id.window)));
        if distance.is_some_and(|(distance, window)| distance >= window) {
            // A later call in `added` removes the id.
            return Some(ANY_CALL);
        }
        let known = added.get(id).copied().or_else(|| self.find(id).map(|(call, _)| call));
        known.or_else(|| self.has_later(added, id).then_some(ANY_CALL))
    }

    fn series<'a>(&self, id: &'a str) -> Option<SeriesId<'a>> {
        SeriesId::parse(id).filter(|_| self.is_bounded)
    }

    /// Returns whether `ids` has a call with a higher number from the same client or browser tab as `id`.
    fn has_later<V>(&self, ids: &BTreeMap<Arc<str>, V>, id: &str) -> bool {
        self.series(id).is_some_and(|id| last_number(ids, id.prefix).is_some_and(|last| last > id.number))
    }

    /// Returns a remembered id that inserting `id` evicts, if any. Only the most recent calls of each client or browser
    /// tab are remembered.
    fn earlier(&self, id: &str) -> Option<&Arc<str>> {
        let SeriesId { prefix, number, window } = self.series(id)?;
        let mut earlier = self.entries.range::<str, _>((Included(prefix), Excluded(id)));
        let (oldest, its_number) = earlier.find_map(|(id, _)| Some((id, SeriesId::parse(id)?.number)))?;
        (number - its_number >= window).then_some(oldest)
    }

    /// Returns the highest remembered call number of the client or browser tab that `id` belongs to, if any.
    pub(crate) fn last_of_series(&self, id: &str) -> Option<u64> {
        last_number(&self.entries, self.series(id)?.prefix)
    }

    /// Returns whether `id` is the next call expected from its browser tab, once the ids in `added` are inserted. The
    /// tab has given up on every undecided call with a number below `oldest_open`.
    pub(crate) fn is_next(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str, oldest_open: u64) -> bool {
        self.series(id).is_some_and(|id| {
            let last = last_number(added, id.prefix).or_else(|| last_number(&self.entries, id.prefix));
            id.number == last.map_or(0, |last| last.saturating_add(1)).max(oldest_open)
        })
    }

    /// Returns whether this id would replace an entry instead of growing the table.
    pub(crate) fn replaces_one(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str) -> bool {
        // In a wider window, an id in `added` may have replaced the same entry already.
        let is_first = |id: SeriesId<'_>| id.window == 1 || last_number(added, id.prefix).is_none();
        self.earlier(id).is_some() && self.series(id).is_some_and(is_first)
    }

    /// Remembers an id that [`find`](Self::find) does not know.
    pub(crate) fn insert(&mut self, chosen: &ChosenId, outcome: Outcome<C>, now: Duration) {
        while let Some(earlier) = self.earlier(&chosen.id).cloned() {
            self.remove(&earlier);
        }
        let mut bytes = Vec::new();
        // An outcome that cannot be serialized stops the leader before its batch is proposed.
        let _ = outcome.encode(&mut bytes);
        self.push(chosen, outcome, bytes.len(), now);
        while self.is_bounded
            && self.large_bytes > OUTCOME_BYTES_MAX
            && let Some((position, bytes)) = self.large.pop_first()
        {
            self.large_bytes -= bytes;
            self.entries.get_mut(&self.order[&position].1).expect("each ordered id has an entry").outcome =
                Outcome::forgotten();
        }
    }

    fn push(&mut self, ChosenId { id, call }: &ChosenId, outcome: Outcome<C>, bytes: usize, decided: Duration) {
        let position = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        self.order.insert(position, (decided, id.clone()));
        self.entries.insert(id.clone(), Entry { call: *call, outcome, position });
        if bytes > SMALL_BYTES_MAX {
            self.large.insert(position, bytes);
            self.large_bytes += bytes;
        }
    }

    fn remove(&mut self, id: &str) {
        let Entry { position, .. } = self.entries.remove(id).expect("each ordered id has an entry");
        self.order.remove(&position);
        self.large_bytes -= self.large.remove(&position).unwrap_or(0);
    }

    /// Forgets the ids that were decided before this time.
    pub(crate) fn expire(&mut self, before: Duration) {
        while let Some((decided, id)) = self.order.values().next().filter(|(decided, _)| *decided < before).cloned() {
            self.forgotten = self.forgotten.max(decided);
            self.remove(&id);
        }
    }

    /// Makes each stored id match every call. Used after an upgrade, because new code may encode the same call
    /// differently.
    pub(crate) fn trust_ids(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.call = ANY_CALL);
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.put_varint(self.order.len() as u64);
        for (decided, id) in self.order.values() {
            let Entry { call, outcome, .. } = &self.entries[id];
            bytes.put_bytes(id.as_bytes());
            bytes.put_digest(*call);
            put_elapsed(bytes, *decided);
            outcome.encode(bytes)?;
        }
        Ok(())
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, BatchError> {
        let mut ids = ChosenIds::default();
        for _ in 0..reader.count("the chosen request ids", 8)? {
            let (chosen, decided, left) = (chosen_id(reader)?, elapsed(reader)?, reader.left());
            if ids.entries.contains_key(&chosen.id) {
                return Err(CodecError::invalid("the chosen request ids", format!("{:?} twice", chosen.id)).into());
            }
            let outcome = Outcome::decode(reader)?;
            ids.push(&chosen, outcome, left - reader.left(), decided);
        }
        Ok(ids)
    }
}
