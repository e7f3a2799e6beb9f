//! An open view of a page, and its result.

use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::reason::Reason;
use conflux_core::runtime::{Reader, Trace, ViewValue};
use conflux_core::{RoomName, VIEW_BYTES_MAX};
use serde_json::Value;
use smol_str::SmolStr;

use crate::api::json::JsonState;
use crate::pages::view_failure::ReportedError;
use crate::tables::{EarlierRun, RecordedRun};

/// Identifies what a view computes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ViewRequest {
    pub(super) room: Option<RoomName>,
    pub(super) name: SmolStr,
    /// The arguments as JSON text. Parsed arguments would take many times the memory.
    pub(super) arguments: SmolStr,
    /// The function that decides the result.
    pub(super) reader: Reader,
}

pub(super) type ViewKey = Arc<ViewRequest>;

impl ViewRequest {
    pub(super) fn new(room: Option<RoomName>, name: String, arguments: Vec<Value>, watch: Watch) -> ViewKey {
        let reader = if watch == Watch::Signals { Reader::Audience } else { Reader::View };
        Arc::new(ViewRequest { room, name: name.into(), arguments: Value::Array(arguments).to_string().into(), reader })
    }

    pub(super) fn bytes(&self) -> usize {
        self.arguments.len()
    }
}

/// How a page watches a view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watch {
    /// The view stays up to date, and makes its user present in its room.
    #[default]
    Present,
    /// The view stays up to date, and makes no user present.
    Absent,
    /// The view runs once, and makes no user present.
    Once,
    /// The name is that of a signal, and the value has its senders' values while the user is in its audience.
    Signals,
}

/// A view's result.
pub(super) struct Rendered {
    pub(super) content: ViewContent,
    /// Whether the result is the same for all users.
    pub(super) is_shared: bool,
    pub(super) trace: Option<Trace>,
    /// The other rooms that the view has read.
    pub(super) reads: Box<[RoomName]>,
    /// For an open select, the run of its SQL.
    pub(super) sql_run: Option<Arc<RecordedRun>>,
}

/// The result of a view, as a page gets it.
pub(super) enum ViewContent {
    /// The value of a user's view.
    Value(ViewValue),
    /// The JSON of the error, and its cause.
    Error(String, ErrorCause),
    /// The state itself, for an operator.
    State(Arc<dyn JsonState>),
}

/// The reason why a view has no value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorCause {
    Rejected,
    Failed(Option<Reason>, Option<ReportedError>),
}

impl Rendered {
    pub(super) fn own(content: ViewContent) -> Arc<Rendered> {
        Arc::new(Rendered::of(content, false))
    }

    pub(super) fn of(content: ViewContent, is_shared: bool) -> Rendered {
        Rendered { content, is_shared, trace: None, reads: Box::default(), sql_run: None }
    }

    pub(super) fn value(&self) -> Option<&ViewValue> {
        if let ViewContent::Value(value) = &self.content { Some(value) } else { None }
    }

    pub(super) fn is_failed(&self) -> bool {
        matches!(self.content, ViewContent::Error(_, ErrorCause::Failed(..)))
    }

    pub(super) fn has_failed_for(&self, reason: Reason) -> bool {
        matches!(self.content, ViewContent::Error(_, ErrorCause::Failed(own, _)) if own == Some(reason))
    }

    pub(super) fn reported(&self) -> Option<ReportedError> {
        if let ViewContent::Error(_, ErrorCause::Failed(_, reported)) = self.content { reported } else { None }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.content {
            ViewContent::Value(value) => value.bytes(),
            ViewContent::Error(text, _) => text.len(),
            ViewContent::State(_) => 0,
        }
    }

    /// Estimates the memory of a cached result. A state's size is not known, so it counts as a large view.
    pub(super) fn cost(&self) -> usize {
        if matches!(self.content, ViewContent::State(_)) { VIEW_BYTES_MAX } else { self.bytes() + 256 }
    }
}

/// A page's views by their numbers. They are boxed, because the tree reserves space for eleven.
pub(super) type OpenViews = BTreeMap<u32, Box<OpenView>>;

pub(super) struct OpenView {
    /// `None` if the arguments were too large to keep, in which case the view fails.
    pub(super) key: Option<ViewKey>,
    pub(super) watch: Watch,
    /// The last result that was sent.
    pub(super) sent: Option<Arc<Rendered>>,
    /// Whether the view's room, or its signal, has changed since the view was last brought up to date.
    pub(super) is_stale: bool,
    /// The other rooms that the last run has read. The view depends on them, even if it has no value.
    pub(super) reads: Box<[RoomName]>,
    /// The run of SQL under whose reads the view is [listed](super::links::Links::list). A hit ends the listing.
    pub(super) listed: Option<Arc<RecordedRun>>,
    /// The room whose change has made the view stale, if that is not its own.
    pub(super) cause: Option<RoomName>,
    /// For a signal: the last result of the audience, and whether the room has changed since.
    pub(super) audience: Option<Arc<Rendered>>,
    pub(super) is_audience_stale: bool,
    /// Whether the view makes its user present: it has a value, and its room exists.
    pub(super) is_granted: bool,
    /// Whether the view has failed, possibly for lack of time or because its room could not be read.
    pub(super) is_late: bool,
    /// How many consecutive runs have changed the value.
    pub(super) changes: u8,
}

impl OpenView {
    pub(super) fn new(key: Option<ViewKey>, watch: Watch) -> OpenView {
        OpenView {
            key,
            watch,
            sent: None,
            is_stale: true,
            reads: Box::default(),
            listed: None,
            cause: None,
            audience: None,
            is_audience_stale: true,
            is_granted: false,
            is_late: false,
            changes: 0,
        }
    }

    /// Notes that the state or the user has changed.
    pub(super) fn invalidate(&mut self) {
        self.is_stale = true;
        self.is_audience_stale |= !bugs::is(Bug::AudienceAskedOnce);
    }

    /// Returns the run of SQL that the last result came from.
    pub(super) fn sql_run(&self) -> Option<&Arc<RecordedRun>> {
        self.sent.as_ref()?.sql_run.as_ref()
    }

    /// Returns whether the view is a select whose rows may have changed. It must run before its page gets any update.
    pub(super) fn is_hit(&self) -> bool {
        self.sql_run().is_some_and(|run| !self.listed.as_ref().is_some_and(|listed| Arc::ptr_eq(listed, run)))
    }

    /// Returns the parts of the last result that the next run of a select can use.
    pub(super) fn earlier_run(&self) -> Option<EarlierRun<'_>> {
        let rows = match self.sent.as_ref()?.value() {
            Some(ViewValue::Text(json)) if !self.is_hit() => Some(json.as_str()),
            _ => None,
        };
        Some(EarlierRun { run: self.sql_run()?, rows })
    }

    /// Returns whether the view has never run.
    pub(super) fn is_new(&self) -> bool {
        self.sent.is_none()
    }

    pub(super) fn room(&self) -> Option<&RoomName> {
        self.key.as_ref()?.room.as_ref()
    }

    /// Returns the name of a view or a select, but not that of a signal.
    pub(super) fn name(&self) -> Option<&str> {
        self.key.as_ref().filter(|_| self.watch != Watch::Signals).map(|key| &*key.name)
    }

    /// Returns whether a select has failed because its tables could not answer.
    pub(super) fn is_behind(&self) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.has_failed_for(Reason::Behind))
    }

    pub(super) fn bytes(&self) -> usize {
        self.sent.as_deref().map_or(0, Rendered::bytes)
    }
}
