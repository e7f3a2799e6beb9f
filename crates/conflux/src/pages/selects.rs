//! The further state of the task that serves pages with selects: it waits for the tables, and finds the selects over all
//! rooms that must run again.
//!
//! Such a select is outdated by any change of a table that it reads. It runs before its page gets any update. Otherwise it
//! runs at once only if its caller or room is a value in a changed row, and else in its turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep, timeout};

use crate::base::watch;
use crate::pages::backlog::PageId;
use crate::pages::command::HubCommand;
use crate::pages::lending::ReturnedPage;
use crate::pages::pauses::Pauses;
use crate::pages::tab::{Tab, Tabs};
use crate::tables::{Reading, Tables, Versions, WriterProgress, value_key};

/// The task looks this often for pages that it should return.
const TICK: Duration = Duration::from_millis(250);

/// The outdated selects that no change concerns run in portions of about this much work, and get a quarter of the time.
const PORTION: Duration = Duration::from_millis(2);
const SHARE: u32 = 4;

/// The least time that a page counts for in a portion.
const PAGE_TIME_MIN: Duration = Duration::from_micros(20);

/// A page with selects over all rooms.
#[derive(Default)]
struct AllRoomsPage {
    /// The tables that those selects read.
    tables: u64,
    /// The selects that are not marked as stale have the rows of this pass.
    serial: u64,
    /// The keys of the page's caller, and of the rooms of those selects.
    keys: BTreeSet<u32>,
}

pub(super) struct Selects {
    tables: Arc<Tables>,
    pub(super) progress: watch::Receiver<WriterProgress>,
    pub(super) pauses: Pauses,
    lender: UnboundedSender<ReturnedPage>,
    /// The commands that wait for a pass of the writer, each with its request.
    waiting: VecDeque<(u64, HubCommand)>,
    /// The tables as of the last round.
    versions: Arc<Versions>,
    followers: BTreeMap<PageId, AllRoomsPage>,
    by_key: BTreeSet<(u32, PageId)>,
    /// The page at which the turns continue, if a cycle is running, and the pass at which the last cycle began.
    cursor: Option<PageId>,
    cycled: u64,
    portion_at: Instant,
    tick_at: Instant,
}

impl Selects {
    pub(super) fn new(tables: Arc<Tables>, lender: UnboundedSender<ReturnedPage>) -> Selects {
        let progress = tables.progress();
        let now = Instant::now();
        Selects {
            tables,
            progress,
            pauses: Pauses::default(),
            lender,
            waiting: Default::default(),
            versions: Default::default(),
            followers: Default::default(),
            by_key: Default::default(),
            cursor: None,
            cycled: 0,
            portion_at: now,
            tick_at: now,
        }
    }

    /// Holds a command until the tables have the state that it may depend on. Returns one that need not wait.
    pub(super) fn hold(&mut self, command: HubCommand) -> Option<HubCommand> {
        let request = match command {
            HubCommand::Ready { .. } | HubCommand::Release { .. } => return Some(command),
            HubCommand::Answer(_) if bugs::is(Bug::AnswerBeforeTables) => 0,
            HubCommand::Adopt { .. } | HubCommand::Answer(_) | HubCommand::OpenView { .. } => self.tables.request(),
            _ => 0,
        };
        self.waiting.push_back((request, command));
        None
    }

    /// Returns the next command that has waited long enough.
    pub(super) fn next_command(&mut self) -> Option<HubCommand> {
        let served = self.progress.borrow().served;
        self.waiting.pop_front_if(|(request, _)| *request <= served).map(|(_, command)| command)
    }

    /// Removes the waiting commands of one page, or of all.
    pub(super) fn take_commands(&mut self, page: Option<PageId>) -> Vec<HubCommand> {
        let is_wanted = |(_, command): &(u64, HubCommand)| page.is_none() || command.page() == page;
        if !self.waiting.iter().any(is_wanted) {
            return Vec::new();
        }
        let taken: VecDeque<_>;
        (taken, self.waiting) = std::mem::take(&mut self.waiting).into_iter().partition(is_wanted);
        taken.into_iter().map(|(_, command)| command).collect()
    }

    /// Sends a page to the first task. Returns the page if that task has ended.
    pub(super) fn give_back(&self, id: PageId, tab: Option<Box<Tab>>) -> Option<Box<Tab>> {
        if let ReturnedPage::Tab(_, tab) = self.lender.send(ReturnedPage::Tab(id, tab)).err()?.0 { tab } else { None }
    }

    /// Offers the pages that the other task should serve. Returns the queries among them, which must be given back.
    pub(super) fn offer_unwanted(&mut self, tabs: &Tabs) -> Vec<PageId> {
        let now = Instant::now();
        if now < self.tick_at {
            return Vec::new();
        }
        self.tick_at = now + TICK;
        let are_useless = self.tables.are_behind() || !self.tables.are_declared();
        let arriving = self.waiting.iter().filter(|_| are_useless).filter_map(|(_, command)| match command {
            HubCommand::Adopt { id, tab } => Some((id, &**tab)),
            _ => None,
        });
        // A page that has not had its turn may know a newer schema than the last round.
        let is_idle = |tab: &Tab| {
            let mut views = tab.views.values();
            tab.query.is_none()
                && views.all(|view| {
                    !view.is_stale && !view.name().is_some_and(|it| self.versions.is_select(view.room(), it))
                })
        };
        let mut queries = Vec::new();
        let unwanted = tabs.iter().map(|(id, tab)| (id, &**tab)).filter(|(_, tab)| are_useless || is_idle(tab));
        for (id, tab) in BTreeMap::from_iter(unwanted).into_iter().chain(arriving) {
            match tab.query {
                Some(_) => queries.push(*id),
                None => drop(self.lender.send(ReturnedPage::Unwanted(*id))),
            }
        }
        queries
    }

    fn has_turns(&self) -> bool {
        self.cursor.is_some() || (!self.followers.is_empty() && self.versions.has_changed(u64::MAX, self.cycled))
    }

    /// Returns when the task must wake up by itself.
    pub(super) fn next_at(&self, has_pages: bool) -> Option<Instant> {
        let tick = (has_pages || !self.waiting.is_empty()).then_some(self.tick_at);
        tick.into_iter().chain(self.has_turns().then_some(self.portion_at)).min()
    }

    /// Returns whether a round is needed even if no page waits.
    pub(super) fn is_due(&self) -> bool {
        self.progress.borrow().serial != self.versions.serial || (self.has_turns() && self.portion_at <= Instant::now())
    }

    /// Waits for the tables, but not for so long that pages could no longer be returned.
    pub(super) fn read(&self) -> impl Future<Output = Option<Reading>> + Send + use<> {
        let tables = self.tables.clone();
        async move {
            let reading = timeout(TICK, tables.read()).await.ok()?;
            if reading.is_none() {
                sleep(PORTION * 10).await;
            }
            reading
        }
    }

    /// Starts a round. Returns the changed rooms, unless anything may have changed, and the pages whose selects must run.
    pub(super) fn advance(&mut self, reading: &Reading, tabs: &Tabs) -> (Option<Vec<RoomName>>, Vec<PageId>) {
        let (rooms, values) = reading.changes_since(self.versions.serial);
        self.versions = reading.versions().clone();
        let related = values.into_iter().flat_map(|key| self.by_key.range((key, 0)..=(key, PageId::MAX)));
        let mut due = Vec::from_iter(related.map(|(_, id)| *id));
        let now = Instant::now();
        if self.has_turns() && self.portion_at <= now {
            let start = self.cursor.take();
            let mut work = Duration::ZERO;
            if start.is_none() {
                self.cycled = self.versions.serial;
            }
            for (id, follower) in self.followers.range(start.unwrap_or_default()..) {
                if work >= PORTION {
                    self.cursor = Some(*id);
                    break;
                }
                if self.versions.has_changed(follower.tables, follower.serial) {
                    work += tabs
                        .get(id)
                        .and_then(|tab| tab.served)
                        .map_or(Duration::ZERO, |(_, took)| took)
                        .max(PAGE_TIME_MIN);
                    due.push(*id);
                }
            }
            self.portion_at = now + work.max(PORTION / 2) * SHARE;
        }
        (rooms, due)
    }

    /// Marks a page's outdated selects over all rooms as stale, and records which changes concern the page.
    pub(super) fn refresh(&mut self, id: PageId, tab: &mut Tab) {
        let earlier = self.followers.remove(&id).unwrap_or_default();
        let mut follower = AllRoomsPage::default();
        for view in tab.views.values_mut() {
            let tables = view.name().map_or(0, |name| self.versions.tables_of_all_rooms(view.room(), name));
            if tables != 0 {
                follower.tables |= tables;
                follower.keys.extend(view.room().map(|room| value_key(room)));
                if self.versions.has_changed(tables, earlier.serial) {
                    view.invalidate();
                }
            }
        }
        follower
            .keys
            .extend(tab.principal.user().filter(|_| follower.tables != 0).map(|caller| value_key(caller.id())));
        for key in earlier.keys.difference(&follower.keys) {
            self.by_key.remove(&(*key, id));
        }
        self.by_key.extend(follower.keys.difference(&earlier.keys).map(|key| (*key, id)));
        if follower.tables != 0 {
            self.followers.insert(id, AllRoomsPage { serial: self.versions.serial, ..follower });
        }
    }

    pub(super) fn forget(&mut self, id: PageId) {
        for key in self.followers.remove(&id).unwrap_or_default().keys {
            self.by_key.remove(&(key, id));
        }
    }
}
