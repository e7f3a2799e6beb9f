//! The table of request ids that callers chose, with the outcomes of their calls.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use crate::api::container::Container;
use crate::base::bugs::{self, Bug};
use crate::base::caller::{CallSource, Caller, UserCall};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::{SeriesId, SeriesKind};
use crate::base::payload_error::PayloadError;
use crate::log::batch::{BatchError, ChosenId, chosen_id, elapsed, put_elapsed};
use crate::log::level::OWNERS_LEVEL;
use crate::state::outcome::Outcome;
use crate::state::receipts::{Mark, Receipts};

/// A wildcard call digest: a request id stored with it treats every call as a retry.
const ANY_CALL: Digest = Digest(0);

/// Outcomes up to this size are kept for as long as their ids. The number of ids is limited.
const SMALL_BYTES_MAX: usize = 128;

/// The maximum total size of remembered outcomes over 128 bytes. Beyond it, the oldest are dropped. Their ids are kept,
/// so their calls never run again.
pub const OUTCOME_BYTES_MAX: usize = 32 << 20;

/// Separates a stored request id from its owner.
const OWNER_MARK: char = '\0';

/// The party to which a request id belongs. From format level 5 on, equal ids of different owners are different ids.
#[derive(Clone, Copy)]
pub(crate) enum IdOwner<'a> {
    Operator,
    User(&'a Caller),
    RoomEffect,
}

impl IdOwner<'_> {
    /// Returns the owner of a call's id. The numbered ids of a page or a client count as the operator's, because they
    /// identify their sender already. A route passes on whatever id a stranger has sent, so a call with an address never does.
    pub(crate) fn of<'a>(id: &str, user: Option<&'a UserCall>) -> IdOwner<'a> {
        let Some(user) = user.filter(|user| user.oldest_open.is_none()) else { return IdOwner::Operator };
        match (user.requester.caller(), user.source) {
            (None, CallSource::RoomEffect) => IdOwner::RoomEffect,
            (Some(caller), CallSource::Address(_)) => IdOwner::User(caller),
            // A stranger who could choose the key of an outbox could displace any receipt. Only operators import.
            (Some(caller), _) if SeriesId::parse(id).is_none_or(SeriesId::needs_receipts_level) => {
                IdOwner::User(caller)
            }
            _ => IdOwner::Operator,
        }
    }

    /// Returns the text under which an id of this owner is stored, unless that is the id itself.
    fn stored(self, id: &str) -> Option<String> {
        match self {
            IdOwner::Operator => id.contains(OWNER_MARK).then(|| format!("{id}{OWNER_MARK}")),
            IdOwner::User(caller) => {
                Some(format!("{id}{OWNER_MARK}{:032x}", Digest::of_bytes(caller.id().as_bytes()).0))
            }
            IdOwner::RoomEffect => Some(format!("{id}{OWNER_MARK}e")),
        }
    }
}

/// Returns a request id as the log has it, with its owner.
#[doc(hidden)]
#[must_use]
pub fn stored_request_id(id: &str, user: Option<&UserCall>) -> String {
    IdOwner::of(id, user).stored(id).unwrap_or_else(|| id.to_owned())
}

/// Returns whether the digest `call` matches `known`, the digest stored with a request id, so that the call is a retry.
pub(crate) fn is_same_call(known: Digest, call: Digest) -> bool {
    known == ANY_CALL || known == call
}

/// Returns the highest call number among the ids that start with `prefix`, which identifies a client or browser tab.
fn last_number(ids: &BTreeMap<Arc<str>, Digest>, prefix: &str) -> Option<u64> {
    // The numbers are hex digits, so they all precede `g`.
    let end = [prefix, "g"].concat();
    let series = ids.range::<str, _>((Included(prefix), Excluded(&*end)));
    series.rev().find_map(|(id, _)| Some(SeriesId::parse(id)?.number))
}

/// Returns whether the call `id` evicts the call `number` of the same client or browser tab. Only the most recent calls
/// are remembered.
fn is_evicted(number: u64, id: SeriesId<'_>) -> bool {
    id.number.saturating_sub(number) >= id.window()
}

/// The call that was decided under a request id, and its outcome.
#[derive(Debug)]
struct RequestIdEntry<C: Container> {
    call: Digest,
    outcome: Outcome<C>,
    /// The entry's key in `ChosenIds::order` and `ChosenIds::large`.
    position: u64,
}

impl<C: Container> Clone for RequestIdEntry<C> {
    fn clone(&self) -> Self {
        RequestIdEntry { outcome: self.outcome.clone(), ..*self }
    }
}

/// A map by request id. The ids of a client or browser tab are stored together under its number, because every node
/// looks them up several times for each call, and comparing their long texts is slow.
#[derive(Clone, Debug)]
struct RequestIdMap<V> {
    texts: BTreeMap<Arc<str>, V>,
    /// For each series, the entries in the order of their numbers. None is empty.
    series: BTreeMap<(u128, SeriesKind), VecDeque<(u64, V)>>,
}

/// Returns the position of a call in its series, or the position at which to insert it. Most calls are new, so the end
/// is checked first.
fn search<V>(calls: &VecDeque<(u64, V)>, number: u64) -> Result<usize, usize> {
    if calls.back().is_none_or(|(last, _)| *last < number) {
        return Err(calls.len());
    }
    calls.binary_search_by_key(&number, |(number, _)| *number)
}

impl<V> RequestIdMap<V> {
    fn of_series(&self, id: SeriesId<'_>) -> Option<&VecDeque<(u64, V)>> {
        self.series.get(&(id.series, id.kind))
    }

    fn last_of(&self, id: SeriesId<'_>) -> Option<u64> {
        Some(self.of_series(id)?.back()?.0)
    }

    fn get(&self, text: &str) -> Option<&V> {
        match SeriesId::parse(text) {
            Some(id) => self.get_numbered(id),
            None => self.texts.get(text),
        }
    }

    fn get_numbered(&self, id: SeriesId<'_>) -> Option<&V> {
        let calls = self.of_series(id)?;
        Some(&calls[search(calls, id.number).ok()?].1)
    }

    fn insert(&mut self, text: &Arc<str>, value: V) {
        let Some(id) = SeriesId::parse(text) else { return drop(self.texts.insert(text.clone(), value)) };
        let calls = self.series.entry((id.series, id.kind)).or_insert_with(|| VecDeque::with_capacity(1));
        match search(calls, id.number) {
            Ok(at) => calls[at].1 = value,
            Err(at) => calls.insert(at, (id.number, value)),
        }
    }

    fn remove(&mut self, text: &str) -> Option<V> {
        let Some(id) = SeriesId::parse(text) else { return self.texts.remove(text) };
        let calls = self.series.get_mut(&(id.series, id.kind))?;
        let removed = calls.remove(search(calls, id.number).ok()?);
        if calls.is_empty() {
            self.series.remove(&(id.series, id.kind));
        }
        removed.map(|(_, value)| value)
    }
}

#[derive(Debug)]
pub(crate) struct ChosenIds<C: Container> {
    entries: RequestIdMap<RequestIdEntry<C>>,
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
    /// The elapsed time from which ids are stored with their [owner](IdOwner). `None` below format level 5.
    pub(crate) owned_since: Option<Duration>,
    /// `None` below format level 6, where the ids of outboxes and imports are ordinary texts.
    pub(crate) receipts: Option<Receipts>,
}

impl<C: Container> Clone for ChosenIds<C> {
    fn clone(&self) -> Self {
        ChosenIds {
            entries: self.entries.clone(),
            order: self.order.clone(),
            large: self.large.clone(),
            receipts: self.receipts.clone(),
            ..*self
        }
    }
}

impl<C: Container> Default for ChosenIds<C> {
    fn default() -> Self {
        let entries = RequestIdMap { texts: Default::default(), series: Default::default() };
        ChosenIds {
            entries,
            order: Default::default(),
            large: Default::default(),
            large_bytes: 0,
            forgotten: Duration::ZERO,
            is_bounded: false,
            owned_since: None,
            receipts: None,
        }
    }
}

impl<C: Container> ChosenIds<C> {
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    /// Returns the cluster's elapsed time at which the oldest remembered call was decided, or `None` if there is none.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        self.order.first_key_value().map(|(_, (decided, _))| *decided)
    }

    /// Returns the call digest and outcome stored for a request id. A `NumberedCall` whose client has since made a
    /// later call counts as decided, with a forgotten outcome.
    pub(crate) fn find(&self, text: &str) -> Option<(Digest, Outcome<C>)> {
        let contents = |entry: &RequestIdEntry<C>| (entry.call, entry.outcome.clone());
        let Some(id) = SeriesId::parse(text) else { return self.entries.texts.get(text).map(contents) };
        let entry = self.entries.get_numbered(id);
        if entry.is_none_or(|entry| entry.outcome.is_forgotten())
            && let Some(mark) = self.receipts_for(id).and_then(|receipts| receipts.mark(id.series, id.number))
        {
            return Some((entry.map_or(ANY_CALL, |entry| entry.call), Outcome::of_mark(mark)));
        }
        if let Some(entry) = entry {
            return Some(contents(entry));
        }
        let has_later_call = self.is_series(id) && self.entries.last_of(id) > Some(id.number);
        has_later_call.then(|| (ANY_CALL, Outcome::forgotten()))
    }

    /// Returns the receipts, if calls with this id get one.
    fn receipts_for(&self, id: SeriesId<'_>) -> Option<&Receipts> {
        self.receipts.as_ref().filter(|_| id.kind == SeriesKind::Outbox)
    }

    /// Returns the elapsed time up to which a call with this id may have been decided, although [`find`](Self::find) does not
    /// know it. The call of an outbox must have left both the request ids and the receipts.
    pub(crate) fn forgotten_for(&self, id: &str) -> Duration {
        let of_receipts = || SeriesId::parse(id).and_then(|id| Some(self.receipts_for(id)?.forgotten(id.series)));
        match of_receipts() {
            Some(forgotten) if bugs::is(Bug::FloodShortensRequestIds) => forgotten,
            Some(forgotten) => forgotten.min(self.forgotten),
            None => self.forgotten,
        }
    }

    /// Like [`find`](Self::find), but without an operator's call it finds that of another owner. If several have used the id,
    /// the outcome counts as forgotten.
    pub(crate) fn find_of_any_owner(&self, id: &str) -> Option<Outcome<C>> {
        let mut owned = self.owned(id).into_iter().map(|(_, entry)| entry.outcome.clone());
        let first = self.find(id).map(|(_, outcome)| outcome);
        first
            .or_else(|| owned.next().map(|outcome| if owned.next().is_some() { Outcome::forgotten() } else { outcome }))
    }

    /// Returns the stored form of the id whose call [`find_of_any_owner`](Self::find_of_any_owner) finds.
    pub(crate) fn stored_of_any_owner(&self, id: &str) -> String {
        match self.owned(id).first() {
            Some((stored, _)) if self.find(id).is_none() => (*stored).to_owned(),
            _ => id.to_owned(),
        }
    }

    /// Returns the stored form and the entry of `id` for the first two owners who have used it.
    fn owned(&self, id: &str) -> Vec<(&str, &RequestIdEntry<C>)> {
        let start = format!("{id}{OWNER_MARK}");
        let later = self.entries.texts.range::<str, _>((Included(&*start), Unbounded));
        let with_start =
            later.map(|(stored, entry)| (&**stored, entry)).take_while(|(stored, _)| stored.starts_with(&start));
        with_start.filter(|(stored, _)| !stored[start.len()..].contains(OWNER_MARK)).take(2).collect()
    }

    /// Returns whether an id was stored before ids had owners.
    fn is_unowned(&self, id: &str) -> bool {
        let decided = || self.entries.get(id).map(|entry| self.order[&entry.position].0);
        self.owned_since.is_none_or(|since| decided().is_some_and(|decided| decided < since))
    }

    /// Gives all later ids an owner. The time is that after the last id, because a test's clock may stand still.
    pub(crate) fn begin_owners(&mut self) {
        let last = self.order.values().next_back();
        self.owned_since.get_or_insert(last.map_or(Duration::ZERO, |last| last.0 + Duration::from_nanos(1)));
    }

    /// Replaces an id by the text under which it is stored for its owner. An id from before format level 5 stays as it is, so
    /// that a retry finds it. `level` is the level of the call's batch.
    pub(crate) fn assign(&self, chosen: &mut ChosenId, owner: IdOwner<'_>, level: u8) {
        let is_owned = || match self.owned_since {
            Some(_) => !self.is_unowned(&chosen.id),
            None => level >= OWNERS_LEVEL && self.entries.get(&chosen.id).is_none(),
        };
        if let Some(stored) = owner.stored(&chosen.id).filter(|_| is_owned()) {
            chosen.id = stored.into();
        }
    }

    /// Returns the outcome that remains of a stored id when its contents are dropped. A `room` effect may still be open, and
    /// must then report whether its call succeeded. It would otherwise wait for its id to expire, and run again.
    fn remainder(&self, id: &str, outcome: Outcome<C>) -> Outcome<C> {
        let is_effect = id.ends_with("\0e") || (id.starts_with(UserCall::ROOM_EFFECT_ID) && self.is_unowned(id));
        if is_effect { outcome.success_or_failure() } else { outcome.erased() }
    }

    /// Replaces the outcome of a stored id by its [remainder](Self::remainder).
    fn drop_contents(&mut self, position: u64) {
        let id = self.order[&position].1.clone();
        let entry = self.entries.get(&id).expect("each ordered id has an entry").clone();
        self.entries.insert(&id, RequestIdEntry { outcome: self.remainder(&id, entry.outcome), ..entry });
        self.large_bytes -= self.large.remove(&position).unwrap_or(0);
    }

    /// Returns the call digest that [`find`](Self::find) will return for `id` once the ids in `added` are inserted.
    pub(crate) fn call_after(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str) -> Option<Digest> {
        let distance =
            self.series(id).and_then(|id| Some((last_number(added, id.prefix)?.checked_sub(id.number)?, id.window())));
        if distance.is_some_and(|(distance, window)| distance >= window) {
            // A later call in `added` removes the id.
            return Some(ANY_CALL);
        }
        let known = added.get(id).copied().or_else(|| self.find(id).map(|(call, _)| call));
        known.or_else(|| distance.filter(|(distance, _)| *distance > 0).map(|_| ANY_CALL))
    }

    fn series<'a>(&self, id: &'a str) -> Option<SeriesId<'a>> {
        SeriesId::parse(id).filter(|id| self.is_series(*id))
    }

    /// Returns whether the cluster's format level treats the id as part of a series.
    fn is_series(&self, id: SeriesId<'_>) -> bool {
        if id.needs_receipts_level() { self.receipts.is_some() } else { self.is_bounded }
    }

    /// Returns the highest remembered call number of a series.
    fn last_of(&self, series: u128, kind: SeriesKind) -> Option<u64> {
        let of_ids = self.entries.series.get(&(series, kind)).and_then(|calls| Some(calls.back()?.0));
        of_ids.or_else(|| self.receipts.as_ref().filter(|_| kind == SeriesKind::Outbox)?.last(series))
    }

    /// Returns whether inserting `id` evicts a remembered id.
    fn evicts_one(&self, id: &str) -> bool {
        self.series(id).and_then(|id| Some(is_evicted(self.entries.of_series(id)?.front()?.0, id))) == Some(true)
    }

    /// Returns the highest remembered call number of the browser tab or the outbox with this key, if any.
    pub(crate) fn last_of_page(&self, key: u128) -> Option<u64> {
        let last = self.last_of(key, SeriesKind::Page).or_else(|| self.last_of(key, SeriesKind::Outbox));
        last.filter(|_| self.is_bounded)
    }

    /// Returns the keys of at least the browser tabs and outboxes with a call that was decided at the elapsed time `since` or
    /// later. Returns `None` if such a call may be forgotten.
    pub(crate) fn pages_since(&self, since: Duration) -> Option<impl Iterator<Item = u128>> {
        let recent = self.order.values().rev().take_while(move |(decided, _)| *decided >= since);
        (self.forgotten < since).then(|| recent.filter_map(|(_, id)| Some(SeriesId::parse(id)?.series)))
    }

    /// Returns whether `id` is the next call expected from its browser tab, once the ids in `added` are inserted. The
    /// tab has given up on every undecided call with a number below `oldest_open`.
    pub(crate) fn is_next(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str, oldest_open: u64) -> bool {
        self.series(id).is_some_and(|id| {
            let last = last_number(added, id.prefix).or_else(|| self.last_of(id.series, id.kind));
            id.number == last.map_or(0, |last| last.saturating_add(1)).max(oldest_open)
        })
    }

    /// Returns whether this id would replace an entry instead of growing the table.
    pub(crate) fn replaces_one(&self, added: &BTreeMap<Arc<str>, Digest>, id: &str) -> bool {
        // In a wider window, an id in `added` may have replaced the same entry already.
        let is_first = |id: SeriesId<'_>| id.window() == 1 || last_number(added, id.prefix).is_none();
        self.evicts_one(id) && self.series(id).is_some_and(is_first)
    }

    /// Remembers an id that [`find`](Self::find) does not know.
    pub(crate) fn insert(&mut self, chosen: &ChosenId, outcome: Outcome<C>, now: Duration) {
        if let Some(id) = self.series(&chosen.id)
            && let Some(calls) = self.entries.series.get_mut(&(id.series, id.kind))
        {
            // If none is left, `push` adds one again.
            while let Some((_, RequestIdEntry { position, .. })) =
                calls.pop_front_if(|(number, _)| is_evicted(*number, id))
            {
                self.order.remove(&position);
                self.large_bytes -= self.large.remove(&position).unwrap_or(0);
            }
        }
        if let Some(receipts) = &mut self.receipts
            && let Some(id) = SeriesId::parse(&chosen.id).filter(|id| id.kind == SeriesKind::Outbox)
        {
            let is_done = matches!(outcome, Outcome::Committed { .. } | Outcome::Nothing { .. });
            receipts.record(id.series, id.number, if is_done { Mark::Done } else { Mark::NoEffect }, now);
        }
        let mut bytes = Vec::with_capacity(SMALL_BYTES_MAX);
        // An outcome that cannot be serialized stops the leader before its batch is proposed.
        let _ = outcome.encode(&mut bytes);
        self.push(chosen, outcome, bytes.len(), now);
        while self.is_bounded
            && self.large_bytes > OUTCOME_BYTES_MAX
            && let Some((&position, _)) = self.large.first_key_value()
        {
            self.drop_contents(position);
        }
    }

    fn push(&mut self, ChosenId { id, call }: &ChosenId, outcome: Outcome<C>, bytes: usize, decided: Duration) {
        let position = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        self.order.insert(position, (decided, id.clone()));
        self.entries.insert(id, RequestIdEntry { call: *call, outcome, position });
        if bytes > SMALL_BYTES_MAX {
            self.large.insert(position, bytes);
            self.large_bytes += bytes;
        }
    }

    fn remove(&mut self, id: &str) {
        let RequestIdEntry { position, .. } = self.entries.remove(id).expect("each ordered id has an entry");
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

    /// Erases the contents of the outcomes that were decided up to this time. Their ids stay, so their calls never run
    /// again.
    pub(crate) fn erase_outcomes(&mut self, until: Duration) {
        if bugs::is(Bug::PurgeForgetsIds) {
            let forgotten = self.forgotten;
            self.expire(until);
            self.forgotten = forgotten;
        }
        if bugs::is(Bug::PurgeDropsReceipts) {
            self.receipts = Some(Receipts::default());
        }
        let earlier = self.order.iter().take_while(|(_, (decided, _))| *decided <= until);
        for position in Vec::from_iter(earlier.map(|(position, _)| *position)) {
            self.drop_contents(position);
        }
    }

    /// Returns whether a purge would erase any outcome.
    pub(crate) fn has_contents(&self) -> bool {
        let entries = self.order.values().rev().filter_map(|(_, id)| self.entries.get(id));
        entries.into_iter().any(|entry| entry.outcome.has_contents())
    }

    /// Makes each stored id match every call. Used after an upgrade, because new code may encode the same call
    /// differently.
    pub(crate) fn trust_ids(&mut self) {
        let numbered = self.entries.series.values_mut().flatten().map(|(_, entry)| entry);
        for entry in self.entries.texts.values_mut().chain(numbered) {
            entry.call = ANY_CALL;
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.put_varint(self.order.len() as u64);
        for (decided, id) in self.order.values() {
            let RequestIdEntry { call, outcome, .. } = self.entries.get(id).expect("each ordered id has an entry");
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
            let chosen = chosen_id(reader)?;
            let decided = elapsed(reader)?;
            let left = reader.left();
            if ids.entries.get(&chosen.id).is_some() {
                return Err(CodecError::invalid("the chosen request ids", format!("{:?} twice", chosen.id)).into());
            }
            let outcome = Outcome::decode(reader)?;
            ids.push(&chosen, outcome, left - reader.left(), decided);
        }
        Ok(ids)
    }
}
