//! Event ids, which record a subscriber's position.

use std::fmt;

use conflux::{Index, Status};

/// Identifies the sequence of actions that an index refers to: a cluster id and a generation, formatted as `3f9a.0`.
///
/// The cluster id distinguishes clusters. The generation distinguishes a cluster that was recovered from another's data
/// or restored from a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryId {
    pub(crate) cluster: u64,
    pub(crate) generation: u64,
}

impl HistoryId {
    /// Returns the node's cluster id and generation. The cluster id is 0 until the node has joined a cluster.
    pub(crate) fn of(status: &Status) -> HistoryId {
        HistoryId { cluster: status.cluster.unwrap_or(0), generation: status.generation }
    }

    fn parse(text: &str) -> Option<HistoryId> {
        let (cluster, generation) = text.split_once('.')?;
        let digits = cluster.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let cluster = digits.then(|| u64::from_str_radix(cluster, 16).ok()).flatten()?;
        Some(HistoryId { cluster, generation: number(generation)? })
    }
}

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{}", self.cluster, self.generation)
    }
}

/// The id of a server-sent event: an action's index, and the history (cluster id and generation) that it belongs to.
///
/// It is formatted as `3f9a.0-17`, as in `/subscribe`. Parsing also accepts a bare `17`, which refers to the current
/// history.
///
/// An application with its own event stream can label events with [`EventId::new`], and use [`EventId::place_in`] to
/// find where a client resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventId {
    /// `None` for a bare index, which refers to the current history.
    pub(crate) history: Option<HistoryId>,
    pub(crate) index: Index,
}

/// The error for a string that is not a valid [`EventId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event id must be of the form 17 or 3f9a.0-17")]
pub struct EventIdError;

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.history {
            Some(history) => write!(f, "{history}-{}", self.index),
            None => write!(f, "{}", self.index),
        }
    }
}

impl std::str::FromStr for EventId {
    type Err = EventIdError;

    fn from_str(text: &str) -> Result<EventId, EventIdError> {
        EventId::parse(text).ok_or(EventIdError)
    }
}

impl EventId {
    /// Returns the id of the action at `index` in the node's current history.
    #[must_use]
    pub fn new(status: &Status, index: Index) -> EventId {
        EventId { history: Some(HistoryId::of(status)), index }
    }

    /// Returns the index to pass to [`Node::subscribe_from`](conflux::Node::subscribe_from).
    ///
    /// Returns `None` if the id belongs to another history than the node's. The client must then start again from the
    /// full state.
    #[must_use]
    pub fn place_in(&self, status: &Status) -> Option<Index> {
        self.history.is_none_or(|history| history == HistoryId::of(status)).then_some(self.index)
    }

    pub(crate) fn parse(text: &str) -> Option<EventId> {
        let (history, index) = match text.split_once('-') {
            Some((history, index)) => (Some(HistoryId::parse(history)?), index),
            None => (None, text),
        };
        Some(EventId { history, index: Index(number(index)?) })
    }
}

fn number(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}
