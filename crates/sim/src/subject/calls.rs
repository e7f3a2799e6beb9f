//! The ids ("tags") of calls, and the tables in which a run's containers and checkers look calls up.
//!
//! Scheduled calls have small tags. Pages and leaders have their own ranges, with even tags only, because an odd tag
//! marks a call that reuses another call's request id.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::reach::{self, MethodSeed};
use conflux::runtime::Submission;
use conflux::{CallNumber, Digest, Payload, Requester, RoomName, SessionId, Wake};
use tokio::time::Instant;

use crate::subject::erased::AnyMethod;
use crate::subject::tagged::{Tagged, fnv, mix};

/// The bit that is set in the tags of the calls that leaders make by themselves.
const WOKEN: u64 = 1 << 63;

/// The bits that are set in the tags that have an [`OwnCallPurpose`].
const WITH_PURPOSE: u64 = 3 << 62;

const OF_PAGE: u64 = 1 << 48;
const BESIDE_PAGE: u64 = 2 << 48;

/// Returns whether a leader made the call by itself.
pub(crate) fn is_woken(tag: u64) -> bool {
    tag & WOKEN != 0
}

/// Returns the tag of a page's numbered call.
pub(crate) fn page_tag(page: u64, number: u64) -> u64 {
    OF_PAGE | page << 32 | number << 1
}

/// Returns the tag of a call that a page's user makes directly on a node.
pub(crate) fn direct_tag(page: u64, number: u64) -> u64 {
    BESIDE_PAGE | page << 32 | number << 1
}

/// The inverse of [`page_tag`].
pub(crate) fn page_and_number(tag: u64) -> Option<(u64, u64)> {
    (tag >> 48 == OF_PAGE >> 48).then_some((tag >> 32 & 0xffff, (tag & 0xffff_ffff) >> 1))
}

/// The reason for a leader's own call. The timers of a container without rooms have none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OwnCallPurpose {
    /// A room's timer, with its due time.
    Timer(Duration),
    /// The outcome of the effect with this id.
    Outcome(Arc<str>),
    /// Begins an attempt of the effect with this id, or records its progress.
    Attempt(Arc<str>),
    Presence {
        arrived: Vec<String>,
        left: Vec<String>,
    },
    Removal,
    /// A step of the job with this id. It may only record a refusal.
    JobStep(String),
    /// The call that ends the job with this id, or postpones that.
    JobEnd(String),
    /// The call that the effect `room` makes.
    RoomEffect,
    /// The action with which an import replaces or removes a room.
    Put,
    /// The actions that put a room to sleep and load it. No method runs for them.
    Sleep,
    Load,
}

/// The calls of a run.
pub(crate) struct Calls(Mutex<CallRecords>);

/// The contents of [`Calls`], behind its lock.
struct CallRecords {
    /// The calls that any leader has decided, kept so that their methods can be run again.
    decided: BTreeMap<(SessionId, CallNumber), (Tagged<AnyMethod>, Requester)>,
    /// When each call of a page has run and the time that it has reported, by its tag and the seed of its batch.
    costs: BTreeMap<(u64, u64), (Instant, Duration)>,
    /// The seeds that the calls of a batch have kept from their trials, by the seed of that batch.
    kept_seeds: BTreeMap<u64, Vec<(usize, MethodSeed)>>,
    /// The tags of pages' calls by their fingerprints, which identify those that the leader has refused.
    fingerprints: BTreeMap<Digest, u64>,
    prepared: BTreeMap<u64, Tagged<AnyMethod>>,
    purposes: BTreeMap<u64, OwnCallPurpose>,
}

impl Default for Calls {
    fn default() -> Self {
        Calls(Mutex::new(CallRecords {
            decided: Default::default(),
            costs: Default::default(),
            kept_seeds: Default::default(),
            fingerprints: Default::default(),
            prepared: Default::default(),
            purposes: Default::default(),
        }))
    }
}

impl Calls {
    /// Records calls that are about to be decided in the batch with this seed.
    pub(crate) fn record(&self, calls: &[Submission<Tagged<AnyMethod>>], seed: u64) {
        let mut tables = self.lock();
        tables.kept_seeds.extend(Some((seed, reach::kept_seeds())).filter(|(_, kept)| !kept.is_empty()));
        for Submission { method, origin, requester } in calls {
            tables.decided.insert((origin.session.clone(), origin.number), (method.clone(), requester.clone()));
        }
    }

    pub(crate) fn get(&self, session: &SessionId, number: CallNumber) -> Option<(Tagged<AnyMethod>, Requester)> {
        self.lock().decided.get(&(session.clone(), number)).cloned()
    }

    pub(crate) fn tag_of(&self, fingerprint: Digest) -> Option<u64> {
        self.lock().fingerprints.get(&fingerprint).copied()
    }

    pub(crate) fn kept_seeds(&self, seed: u64) -> Vec<(usize, MethodSeed)> {
        self.lock().kept_seeds.get(&seed).cloned().unwrap_or_default()
    }

    pub(crate) fn record_cost(&self, tag: u64, seed: u64, cost: Duration) {
        if page_and_number(tag).is_some() {
            self.lock().costs.insert((tag, seed), (Instant::now(), cost));
        }
    }

    /// Returns when a page's call has run in the batch with this seed, and its cost. Returns `None` in a run without costs.
    pub(crate) fn cost(&self, tag: u64, seed: u64) -> Option<(Instant, Duration)> {
        self.lock().costs.get(&(tag, seed)).copied()
    }

    /// Stores a call for a page, which can only send a name and JSON.
    pub(crate) fn prepare(&self, method: Tagged<AnyMethod>) {
        let mut tables = self.lock();
        tables.fingerprints.extend(method.digest().map(|fingerprint| (fingerprint, method.tag)));
        tables.prepared.insert(method.tag, method);
    }

    pub(crate) fn prepared(&self, tag: u64) -> Option<Tagged<AnyMethod>> {
        self.lock().prepared.get(&tag).cloned()
    }

    /// Tags a leader's own call. The same room and purpose give the same tag.
    pub(crate) fn own<T>(&self, room: Option<&RoomName>, purpose: OwnCallPurpose, method: T) -> Tagged<T> {
        let tag = WITH_PURPOSE | mix(fnv(format!("{room:?}{purpose:?}").as_bytes())) << 1;
        self.lock().purposes.insert(tag, purpose);
        Tagged::new(tag, method)
    }

    /// Tags a timer's call. There is one tag for each room and due time.
    pub(crate) fn timer(&self, room: Option<&RoomName>, wake: Wake<AnyMethod>) -> Wake<Tagged<AnyMethod>> {
        let Wake { at, method } = wake;
        let method = match room {
            Some(_) => self.own(room, OwnCallPurpose::Timer(at), method),
            None => Tagged::new(WOKEN | (at.as_nanos() as u64) << 1, method),
        };
        Wake { at, method }
    }

    pub(crate) fn purpose(&self, tag: u64) -> Option<OwnCallPurpose> {
        self.lock().purposes.get(&tag).cloned()
    }

    /// Returns the sessions and call numbers under which each call was decided.
    #[cfg(test)]
    pub(crate) fn by_tag(&self) -> BTreeMap<u64, Vec<(SessionId, CallNumber)>> {
        let mut by_tag: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for (name, (method, _)) in &self.lock().decided {
            by_tag.entry(method.tag).or_default().push(name.clone());
        }
        by_tag
    }

    fn lock(&self) -> MutexGuard<'_, CallRecords> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
