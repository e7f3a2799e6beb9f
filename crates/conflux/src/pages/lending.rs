//! Hands the pages that have selects to a second task, which serves them from the state of the tables.
//!
//! A page keeps sending its commands to the first task, which forwards them. To get a page back, that task holds further
//! commands and asks for the page, so the commands stay in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use crate::pages::backlog::PageId;
use crate::pages::command::Command;
use crate::pages::tab::{Link, Tab};

/// A message from the second task.
pub(super) enum Returned {
    /// The page has no selects, or the tables are behind.
    Unwanted(PageId),
    /// The answer to [`Command::Release`]. A query is returned without that.
    Tab(PageId, Option<Box<Tab>>),
}

struct Lent {
    link: Arc<Link>,
    /// The commands since the page was asked back.
    held: Option<Vec<Command>>,
}

pub(super) struct Lending {
    borrower: UnboundedSender<Command>,
    pub(super) returned: UnboundedReceiver<Returned>,
    pages: BTreeMap<PageId, Lent>,
}

impl Lending {
    pub(super) fn new(borrower: UnboundedSender<Command>, returned: UnboundedReceiver<Returned>) -> Lending {
        Lending { borrower, returned, pages: BTreeMap::new() }
    }

    pub(super) fn lend(&mut self, id: PageId, tab: Box<Tab>) {
        if tab.query.is_none() {
            self.pages.insert(id, Lent { link: tab.link.clone(), held: None });
        }
        // If that task has ended, `returned` is closed, and this one ends all pages.
        let _ = self.borrower.send(Command::Adopt { id, tab });
    }

    /// Takes a command if its page is lent, and otherwise returns it.
    pub(super) fn forward(&mut self, command: Command) -> Option<Command> {
        let Some((id, lent)) = command.page().and_then(|id| Some((id, self.pages.get_mut(&id)?))) else {
            return Some(command);
        };
        if let Some(held) = &mut lent.held {
            held.push(command);
            return None;
        }
        if matches!(command, Command::Close { .. }) {
            self.pages.remove(&id);
        }
        let _ = self.borrower.send(command);
        None
    }

    /// Returns the commands that the first task must now handle.
    pub(super) fn receive(&mut self, returned: Returned) -> Vec<Command> {
        match returned {
            Returned::Unwanted(id) => {
                if let Some(lent) = self.pages.get_mut(&id).filter(|lent| lent.held.is_none()) {
                    lent.held = Some(Vec::new());
                    let _ = self.borrower.send(Command::Release { id });
                }
                Vec::new()
            }
            Returned::Tab(id, tab) => {
                let held = self.pages.remove(&id).and_then(|lent| lent.held).unwrap_or_default();
                tab.map(|tab| Command::Adopt { id, tab }).into_iter().chain(held).collect()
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
