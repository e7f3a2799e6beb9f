//! The parts of the outside world that the rounds use. Stories replace them.

use std::sync::Arc;

use conflux_core::RoomName;

use crate::api::json::{JsonNode, JsonUsers};
use crate::base::failures::{FailureId, NewFailure};
use crate::base::usage::WorkStopwatch;
use crate::signals::Board;

/// The clock by which a round measures its turns.
pub(super) trait WorkClock {
    fn read(&self) -> WorkStopwatch;
}

/// The clock of the runtime.
pub(super) struct RuntimeClock;

impl WorkClock for RuntimeClock {
    fn read(&self) -> WorkStopwatch {
        WorkStopwatch::start()
    }
}

/// The node whose pages are served.
pub(super) trait PageHost: Send + Sync {
    fn signals(&self) -> &Arc<Board>;

    /// See [`JsonUsers::count_view`].
    fn count_view(&self, room: Option<&RoomName>, user: &str, is_granted: bool);

    fn report_failure(&self, failure: NewFailure) -> FailureId;
}

/// A node that serves users.
#[derive(Clone)]
pub(super) struct UsersNode(Arc<dyn JsonNode>);

impl UsersNode {
    /// Returns `None` if the node has no interface for users.
    pub(super) fn new(node: Arc<dyn JsonNode>) -> Option<UsersNode> {
        node.users().is_some().then_some(UsersNode(node))
    }

    pub(super) fn users(&self) -> &dyn JsonUsers {
        self.0.users().expect("the constructor has checked this")
    }
}

impl PageHost for UsersNode {
    fn signals(&self) -> &Arc<Board> {
        self.users().signals()
    }

    fn count_view(&self, room: Option<&RoomName>, user: &str, is_granted: bool) {
        self.users().count_view(room, user, is_granted);
    }

    fn report_failure(&self, failure: NewFailure) -> FailureId {
        self.users().activity().failures.report(failure)
    }
}
