//! The state of one page's connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

use crate::api::json::{JsonOutcome, Principal};
use crate::pages::account::Account;
use crate::pages::answer::{Audience, CONFLICT, answer_of};
use crate::pages::backlog::Lane;
use crate::pages::sent_signals::SentSignals;
use crate::pages::update::OpenView;

/// The part of a page that its connection and the task that computes updates share.
pub(super) struct Link {
    pub(super) key: u128,
    pub(super) account: Arc<dyn Account>,
    shared: Mutex<Shared>,
}

#[derive(Default)]
pub(super) struct Shared {
    /// The numbers of the calls that this node has queued and not answered.
    pub(super) open_calls: BTreeSet<u64>,
    /// The highest number among the page's calls. It is raised before the call is queued.
    pub(super) highest: u64,
    pub(super) update: Option<String>,
    /// Whether an update has yet to be written to the connection.
    pub(super) is_busy: bool,
    /// Whether the page missed an update because `is_busy` was set.
    pub(super) was_skipped: bool,
    pub(super) end: Option<&'static str>,
    pub(super) waker: Option<Waker>,
}

impl Link {
    pub(super) fn new(key: u128, highest: u64, account: Arc<dyn Account>) -> Link {
        Link { key, account, shared: Mutex::new(Shared { highest, ..Shared::default() }) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self, change: impl FnOnce(&mut Shared)) {
        let mut shared = self.lock();
        change(&mut shared);
        let waker = shared.waker.take();
        drop(shared);
        waker.into_iter().for_each(Waker::wake);
    }

    pub(super) fn deliver(&self, update: String) {
        self.account.hold_update(update.len());
        self.notify(|shared| (shared.update, shared.is_busy) = (Some(update), true));
    }

    pub(super) fn end(&self, why: &'static str) {
        self.notify(|shared| shared.end = Some(why));
    }

    /// Ends a call, and returns the JSON of its answer.
    pub(super) fn answer(&self, number: u64, outcome: JsonOutcome, took: Duration, audience: Audience) -> String {
        self.lock().open_calls.remove(&number);
        match &outcome {
            JsonOutcome::Failed(failure) => self.account.charge_failure(&failure.to_string(), took),
            JsonOutcome::Conflict { .. } => self.account.charge_failure(CONFLICT, Duration::ZERO),
            _ => {}
        }
        answer_of(number, outcome, audience)
    }
}

/// The part of a page that belongs to the task that computes updates.
pub(super) struct Tab {
    pub(super) link: Arc<Link>,
    pub(super) principal: Principal,
    pub(super) views: BTreeMap<u32, OpenView>,
    /// Answers to calls, held back until they can be sent with views that show the calls' effects.
    pub(super) answers: Vec<String>,
    /// The room of the first of those calls.
    pub(super) answers_room: Option<RoomName>,
    /// The number of the latest call that an update has reported as included in the views.
    pub(super) last: u64,
    pub(super) served_at: Instant,
    /// Whether the page waits for its account.
    pub(super) is_postponed: bool,
    /// The lanes of the backlog in which the page waits, sorted. The first that has its turn updates all views.
    pub(super) lanes: Vec<Lane>,
    /// When the views that ran out of time run again, and the pause that ends then.
    pub(super) retry: Option<(Instant, Duration)>,
    /// Created with the page's first signal.
    pub(super) signals: Option<Box<SentSignals>>,
}

impl Tab {
    pub(super) fn new(link: Arc<Link>, principal: Principal) -> Tab {
        Tab {
            link,
            principal,
            views: BTreeMap::new(),
            answers: Vec::new(),
            answers_room: None,
            last: 0,
            served_at: Instant::now(),
            is_postponed: false,
            lanes: Vec::new(),
            retry: None,
            signals: None,
        }
    }
}
