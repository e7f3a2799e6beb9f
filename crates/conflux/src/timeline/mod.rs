//! A node's past: the log of calls, and the state at any retained index. See [`Timeline`].

mod agendas;
mod answer;
mod backup_log;
mod inspect;
mod log;
mod lookups;
mod outline;
mod past;
mod query;
pub(crate) mod rehearsal;
mod room_search;
mod selects;
pub(crate) mod sleepers;
mod states;

pub use self::answer::{
    Agendas, CallOutcome, CallResult, CallSource, DryRun, FailedAction, LogPage, LoggedCall, Match, Matches,
    OpenEffect, Outline, PastState, PathChange, Reach, RoomAgenda, Signatures, StateDiff, TimelineError, Timer, Tree,
    Viewed, Watched, WatchedChange,
};
pub use self::inspect::Timeline;
pub use self::query::{
    AgendaQuery, DiffQuery, DryRunQuery, Edit, LogQuery, Moment, SearchQuery, TreeQuery, ViewQuery, WatchQuery,
};
pub use crate::disk::history::limit::HistoryLimit;
