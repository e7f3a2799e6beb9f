//! The side of the hand-over that belongs to the task for the committed state. [`pages`](super) draws the protocol.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use crate::pages::backlog::PageId;
use crate::pages::command::{PageCommand, PageEvent};
use crate::pages::rounds::Rounds;
use crate::pages::tab::{PageLink, Tab};

/// A message to the task for the tables.
pub(super) enum LenderMessage {
    Page(PageCommand),
    /// Asks for a page back. No further command for it follows.
    Release(PageId),
}

/// A message from the task for the tables.
pub(super) enum BorrowerMessage {
    /// The page has no selects, or the tables are behind.
    Unwanted(PageId),
    /// The answer to [`LenderMessage::Release`], without a page if that has ended. A query is returned unasked.
    Returned(PageId, Option<Box<Tab>>),
}

/// A page that the other task serves.
struct LentPage {
    link: Arc<PageLink>,
    /// The commands since the page was asked back.
    held: Option<Vec<PageCommand>>,
}

pub(super) struct Lending {
    borrower: UnboundedSender<LenderMessage>,
    pub(super) messages: UnboundedReceiver<BorrowerMessage>,
    pages: BTreeMap<PageId, LentPage>,
}

impl Lending {
    pub(super) fn new(
        borrower: UnboundedSender<LenderMessage>,
        messages: UnboundedReceiver<BorrowerMessage>,
    ) -> Lending {
        Lending { borrower, messages, pages: BTreeMap::new() }
    }

    fn send(&self, message: LenderMessage) {
        // If the other task has ended, `messages` is closed, and this one ends all pages.
        let _ = self.borrower.send(message);
    }

    pub(super) fn lend(&mut self, id: PageId, tab: Box<Tab>) {
        // A query has no further commands.
        if tab.query.is_none() {
            let earlier = self.pages.insert(id, LentPage { link: tab.link.clone(), held: None });
            assert!(earlier.is_none(), "a page is lent again only after it has returned");
        }
        self.send(LenderMessage::Page(PageCommand { id, event: PageEvent::Adopt(tab) }));
    }

    /// Passes a command to the task that has its page, or holds it while the page is on its way back.
    pub(super) fn route(&mut self, command: PageCommand, rounds: &mut Rounds) {
        let Some(lent) = self.pages.get_mut(&command.id) else { return rounds.handle(command) };
        debug_assert!(!rounds.tabs.contains_key(&command.id), "a page that is lent is in no round of its lender");
        if let Some(held) = &mut lent.held {
            return held.push(command);
        }
        if matches!(command.event, PageEvent::Close) {
            self.pages.remove(&command.id);
        }
        self.send(LenderMessage::Page(command));
    }

    pub(super) fn receive(&mut self, message: BorrowerMessage, rounds: &mut Rounds) {
        match message {
            BorrowerMessage::Unwanted(id) => {
                if let Some(lent) = self.pages.get_mut(&id).filter(|lent| lent.held.is_none()) {
                    lent.held = Some(Vec::new());
                    self.send(LenderMessage::Release(id));
                }
            }
            BorrowerMessage::Returned(id, tab) => {
                if let Some(mut tab) = tab {
                    tab.followed = Box::default();
                    rounds.handle(PageCommand { id, event: PageEvent::Adopt(tab) });
                }
                for command in self.pages.remove(&id).and_then(|lent| lent.held).unwrap_or_default() {
                    rounds.handle(command);
                }
            }
        }
    }

    /// Handles the messages that have arrived.
    pub(super) fn receive_all(&mut self, rounds: &mut Rounds) {
        while let Ok(message) = self.messages.try_recv() {
            self.receive(message, rounds);
        }
    }

    /// Ends the pages that are lent.
    pub(super) fn end(mut self, why: &'static str, rounds: &mut Rounds) {
        // The views of a page that is on its way back still count as present.
        self.messages.close();
        self.receive_all(rounds);
        for lent in self.pages.values() {
            lent.link.end(why);
        }
    }
}
