//! The messages to the task that computes updates.

use std::sync::Arc;

use conflux_core::{Caller, RoomName};
use futures_core::future::BoxFuture;

use crate::api::json::Principal;
use crate::pages::backlog::PageId;
use crate::pages::sent_signals::Signal;
use crate::pages::tab::{OpenQuery, PageLink, Tab};
use crate::pages::update::{ViewKey, Watch};

/// The JSON of the answer to a page's call in `room`.
pub(super) struct PageAnswer {
    pub(super) id: PageId,
    pub(super) room: Option<RoomName>,
    pub(super) text: String,
}

/// A request to the task that computes updates.
pub(super) enum HubCommand {
    Open {
        id: PageId,
        link: Arc<PageLink>,
        principal: Principal,
    },
    Query {
        id: PageId,
        link: Arc<PageLink>,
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
    Answer(PageAnswer),
    /// Awaits the answer to a call.
    Await(BoxFuture<'static, PageAnswer>),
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

impl HubCommand {
    /// Returns the page that the command is for.
    pub(super) fn page(&self) -> Option<PageId> {
        match self {
            HubCommand::Open { id, .. }
            | HubCommand::Query { id, .. }
            | HubCommand::Close { id }
            | HubCommand::Renew { id, .. }
            | HubCommand::OpenView { id, .. }
            | HubCommand::CloseView { id, .. }
            | HubCommand::Signal { id, .. }
            | HubCommand::Answer(PageAnswer { id, .. })
            | HubCommand::Ready { id }
            | HubCommand::Adopt { id, .. }
            | HubCommand::Release { id } => Some(*id),
            HubCommand::Await(_) => None,
        }
    }
}
