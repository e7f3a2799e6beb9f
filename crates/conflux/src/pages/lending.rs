//! Hands the pages that have selects to a second task, which serves them from the state of the tables.
//!
//! A page keeps sending its commands to the first task, which forwards them. To get a page back, that task holds further
//! commands and asks for the page, so the commands stay in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use crate::pages::backlog::PageId;
use crate::pages::command::HubCommand;
use crate::pages::tab::{PageLink, Tab};

/// A message from the second task.
pub(super) enum ReturnedPage {
    /// The page has no selects, or the tables are behind.
    Unwanted(PageId),
    /// The answer to [`HubCommand::Release`]. A query is returned without that.
    Tab(PageId, Option<Box<Tab>>),
}

/// A page that the second task serves.
struct LentPage {
    link: Arc<PageLink>,
    /// The commands since the page was asked back.
    held: Option<Vec<HubCommand>>,
}

pub(super) struct Lending {
    borrower: UnboundedSender<HubCommand>,
    pub(super) returned: UnboundedReceiver<ReturnedPage>,
    pages: BTreeMap<PageId, LentPage>,
}

impl Lending {
    pub(super) fn new(borrower: UnboundedSender<HubCommand>, returned: UnboundedReceiver<ReturnedPage>) -> Lending {
        Lending { borrower, returned, pages: BTreeMap::new() }
    }

    pub(super) fn lend(&mut self, id: PageId, tab: Box<Tab>) {
        if tab.query.is_none() {
            self.pages.insert(id, LentPage { link: tab.link.clone(), held: None });
        }
        // If that task has ended, `returned` is closed, and this one ends all pages.
        let _ = self.borrower.send(HubCommand::Adopt { id, tab });
    }

    /// Takes a command if its page is lent, and otherwise returns it.
    pub(super) fn forward(&mut self, command: HubCommand) -> Option<HubCommand> {
        let Some((id, lent)) = command.page().and_then(|id| Some((id, self.pages.get_mut(&id)?))) else {
            return Some(command);
        };
        if let Some(held) = &mut lent.held {
            held.push(command);
            return None;
        }
        if matches!(command, HubCommand::Close { .. }) {
            self.pages.remove(&id);
        }
        let _ = self.borrower.send(command);
        None
    }

    /// Returns the commands that the first task must now handle.
    pub(super) fn receive(&mut self, returned: ReturnedPage) -> Vec<HubCommand> {
        match returned {
            ReturnedPage::Unwanted(id) => {
                if let Some(lent) = self.pages.get_mut(&id).filter(|lent| lent.held.is_none()) {
                    lent.held = Some(Vec::new());
                    let _ = self.borrower.send(HubCommand::Release { id });
                }
                Vec::new()
            }
            ReturnedPage::Tab(id, tab) => {
                let held = self.pages.remove(&id).and_then(|lent| lent.held).unwrap_or_default();
                tab.map(|tab| HubCommand::Adopt { id, tab }).into_iter().chain(held).collect()
            }
        }
    }

    /// Ends the pages that are lent.
    pub(super) fn end(self, why: &'static str) {
        for lent in self.pages.values() {
            lent.link.end(why);
        }
    }
}
