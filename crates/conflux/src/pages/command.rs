//! The messages about a page to the task that serves it.

use std::sync::Arc;

use conflux_core::{Caller, RoomName};

use crate::api::json::Principal;
use crate::pages::backlog::PageId;
use crate::pages::sent_signals::Signal;
use crate::pages::tab::{OpenQuery, PageLink, Tab};
use crate::pages::view::{ViewKey, Watch};

/// An event of one page.
pub(super) struct PageCommand {
    pub(super) id: PageId,
    pub(super) event: PageEvent,
}

pub(super) enum PageEvent {
    Open {
        link: Arc<PageLink>,
        principal: Principal,
    },
    Query {
        link: Arc<PageLink>,
        query: Box<OpenQuery>,
    },
    Close,
    Renew(Caller),
    /// `key` is `None` if the arguments are too large, in which case the view fails.
    OpenView {
        view: u32,
        key: Option<ViewKey>,
        watch: Watch,
    },
    CloseView(u32),
    Signal(Signal),
    /// The JSON of the answer to a call in `room`.
    Answer {
        room: Option<RoomName>,
        text: String,
    },
    /// The page was skipped, and has now sent its previous update.
    Ready,
    /// The page comes from the other task.
    Adopt(Box<Tab>),
}
