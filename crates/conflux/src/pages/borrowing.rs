//! The side of the hand-over that belongs to the task for the tables. [`pages`](super) draws the protocol.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::mpsc::error::SendError;
use tokio::time::Instant;

use crate::pages::backlog::PageId;
use crate::pages::command::{PageCommand, PageEvent};
use crate::pages::lending::{BorrowerMessage, LenderMessage};
use crate::pages::rounds::Rounds;
use crate::pages::tab::Tab;

/// The task looks this often for pages that it should return.
pub(super) const OFFER_PAUSE: Duration = Duration::from_millis(250);

/// The tables, as the hand-over needs them.
pub(super) trait BorrowedTables {
    /// Asks for a pass of the writer that starts after now, and returns the number of that request.
    fn request_pass(&self) -> u64;

    /// Returns the highest request that a pass has served.
    fn served(&self) -> u64;

    /// Returns whether the tables are behind or gone, so that all pages must return.
    fn are_useless(&self) -> bool;

    /// Returns whether a name was that of a select in the last round.
    fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool;
}

pub(super) struct Borrowing {
    lender: UnboundedSender<BorrowerMessage>,
    /// The commands in the order of their arrival, each with the request whose pass it waits for, or 0.
    waiting: VecDeque<(u64, PageCommand)>,
    /// The pages that may have no select. Only these are visited, so that idle pages cost nothing.
    doubtful: BTreeSet<PageId>,
    offer_at: Instant,
}

impl Borrowing {
    pub(super) fn new(lender: UnboundedSender<BorrowerMessage>, now: Instant) -> Borrowing {
        Borrowing { lender, waiting: VecDeque::new(), doubtful: BTreeSet::new(), offer_at: now }
    }

    /// Returns when [`advance_to`](Self::advance_to) must be called, even if no pass ends.
    pub(super) fn next_deadline(&self, rounds: &Rounds) -> Option<Instant> {
        (!rounds.tabs.is_empty() || !self.waiting.is_empty()).then_some(self.offer_at)
    }

    /// Holds a command until the tables have the state that it may depend on, unless it need not wait.
    pub(super) fn receive(&mut self, message: LenderMessage, rounds: &mut Rounds, tables: &dyn BorrowedTables) {
        let command = match message {
            LenderMessage::Release(id) => return self.give_back(id, rounds),
            LenderMessage::Page(command) => command,
        };
        let request = match command.event {
            PageEvent::Ready => return rounds.handle(command),
            PageEvent::Answer { .. } if bugs::is(Bug::AnswerBeforeTables) => 0,
            PageEvent::Adopt(_) | PageEvent::Answer { .. } | PageEvent::OpenView { .. } => tables.request_pass(),
            _ => 0,
        };
        self.waiting.push_back((request, command));
    }

    /// Handles the commands that have waited long enough, and offers the pages that the other task should serve.
    pub(super) fn advance_to(&mut self, now: Instant, rounds: &mut Rounds, tables: &dyn BorrowedTables) {
        let served = tables.served();
        while let Some((_, command)) = self.waiting.pop_front_if(|(request, _)| *request <= served) {
            if matches!(command.event, PageEvent::Adopt(_) | PageEvent::CloseView(_)) {
                self.doubtful.insert(command.id);
            }
            rounds.handle(command);
        }
        if self.offer_at <= now {
            self.offer_at = now + OFFER_PAUSE;
            self.offer_unwanted(rounds, tables);
        }
    }

    /// Notes that a name may no longer be that of a select.
    pub(super) fn doubt_all(&mut self, rounds: &Rounds) {
        self.doubtful.extend(rounds.tabs.keys());
    }

    fn offer_unwanted(&mut self, rounds: &mut Rounds, tables: &dyn BorrowedTables) {
        let are_useless = tables.are_useless();
        if are_useless {
            self.doubt_all(rounds);
        } else {
            self.doubtful.retain(|id| rounds.tabs.get(id).is_some_and(|tab| !keeps_select(tab, tables)));
        }
        let doubtful = self.doubtful.iter().filter_map(|id| Some((*id, rounds.tabs.get(id)?)));
        let present = doubtful.filter(|(_, tab)| are_useless || needs_no_tables(tab));
        let mut unwanted = Vec::from_iter(present.map(|(id, tab)| (id, tab.query.is_some())));
        if are_useless {
            unwanted.extend(self.waiting.iter().filter_map(|(_, PageCommand { id, event })| match event {
                PageEvent::Adopt(tab) => Some((*id, tab.query.is_some())),
                _ => None,
            }));
        }
        for (id, is_query) in unwanted {
            if is_query {
                self.give_back(id, rounds);
            } else {
                // If the other task has ended, this one is about to end, too.
                let _ = self.lender.send(BorrowerMessage::Unwanted(id));
            }
        }
    }

    /// Sends a page to the other task. Its waiting commands are handled first, so that they stay in order.
    fn give_back(&mut self, id: PageId, rounds: &mut Rounds) {
        if self.waiting.iter().any(|(_, command)| command.id == id) {
            let own: VecDeque<_>;
            (own, self.waiting) = std::mem::take(&mut self.waiting).into_iter().partition(|(_, it)| it.id == id);
            own.into_iter().for_each(|(_, command)| rounds.handle(command));
        }
        let sent = self.lender.send(BorrowerMessage::Returned(id, rounds.detach(id)));
        // If the other task has ended, this one must close the page's views.
        if let Err(SendError(BorrowerMessage::Returned(_, Some(tab)))) = sent {
            rounds.handle(PageCommand { id, event: PageEvent::Adopt(tab) });
        }
    }

    /// Handles all waiting commands, because the task ends.
    pub(super) fn end(&mut self, rounds: &mut Rounds) {
        self.waiting.drain(..).for_each(|(_, command)| rounds.handle(command));
    }
}

/// Returns whether a page has a select that has run, and stays open.
fn keeps_select(tab: &Tab, tables: &dyn BorrowedTables) -> bool {
    let mut open = tab.views.values().filter(|view| !view.is_new());
    open.any(|view| view.name().is_some_and(|name| tables.is_select(view.room(), name)))
}

/// Returns whether a page that [keeps no select](keeps_select) is known to have none. One that has not had its turn may
/// know a newer schema than the last round.
fn needs_no_tables(tab: &Tab) -> bool {
    tab.query.is_none() && !tab.has_stale_view()
}
