//! The messages to the task that computes updates.

use std::sync::Arc;

use conflux_core::{Caller, RoomName};
use futures_core::future::BoxFuture;

use crate::api::json::Principal;
use crate::pages::backlog::PageId;
use crate::pages::sent_signals::Signal;
use crate::pages::tab::{Link, OpenQuery, Tab};
use crate::pages::update::{ViewKey, Watch};

/// The JSON of the answer to a page's call in `room`.
pub(super) struct Answer {
    pub(super) id: PageId,
    pub(super) room: Option<RoomName>,
    pub(super) text: String,
}

pub(super) enum Command {
    Open {
        id: PageId,
        link: Arc<Link>,
        principal: Principal,
    },
    Query {
        id: PageId,
        link: Arc<Link>,
        query: Box<OpenQuery>,
    },
    Close {
        id: PageId,
    },
    Renew {
        id: PageId,
        caller: Caller,
    },
    /// `key` is `None` if the arguments are too large, in which case the view fails.
    OpenView {
        id: PageId,
        view: u32,
        key: Option<ViewKey>,
        watch: Watch,
    },
    CloseView {
        id: PageId,
        view: u32,
    },
    Signal {
        id: PageId,
        signal: Signal,
    },
    Answer(Answer),
    /// Awaits the answer to a call.
    Await(BoxFuture<'static, Answer>),
    /// A page that was skipped has sent its previous update.
    Ready {
        id: PageId,
    },
    /// Takes over a page from the other task. See [`Lending`](super::lending::Lending).
    Adopt {
        id: PageId,
        tab: Box<Tab>,
    },
    /// Gives a page back to the task that has lent it.
    Release {
        id: PageId,
    },
}

impl Command {
    /// Returns the page that the command is for.
    pub(super) fn page(&self) -> Option<PageId> {
        match self {
            Command::Open { id, .. }
            | Command::Query { id, .. }
            | Command::Close { id }
            | Command::Renew { id, .. }
            | Command::OpenView { id, .. }
            | Command::CloseView { id, .. }
            | Command::Signal { id, .. }
            | Command::Answer(Answer { id, .. })
            | Command::Ready { id }
            | Command::Adopt { id, .. }
            | Command::Release { id } => Some(*id),
            Command::Await(_) => None,
        }
    }
}
