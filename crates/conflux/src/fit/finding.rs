//! The ways in which new code may not fit a state, and their messages.

use std::fmt;

use conflux_core::conversion::ConversionError;
use conflux_core::{Failure, RoomName, overrun};

use crate::fit::route::{Route, Topic, Verdict};
use crate::tables::Duplicate;

/// One way in which new code does not fit a state, or the pages that use it. Its text ends with the next step, if there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant has its message")]
pub enum Finding {
    #[error(transparent)]
    Unconvertible(#[from] ConversionError),
    /// The new code does not load, or its tables are invalid.
    #[error("{0}")]
    Invalid(String),
    #[error("the last upgrade is unfinished: {0}. Correct `migrate` without a new `version` first")]
    StuckSweep(String),
    #[error("it has none of the cluster's {noun}s ({}): is it for another application?", .names.join(", "))]
    OtherApplication { noun: &'static str, names: Vec<String> },
    #[error(
        "`version` {declared} has no effect without `migrate`, and the cluster records version {recorded}: export `migrate` too, \
         or leave `version` out"
    )]
    IgnoredVersion { declared: u32, recorded: u32 },
    #[error(
        "the `migrate` of the kind {} would change {place} if it got version {version}, but it runs only for a lower one: raise \
         the `version` inside that kind. If the rooms have their shape already, let `migrate` return them unchanged for \
         version {version}",
        .place.room.as_ref().map_or("", |room| room.kind())
    )]
    SkippedMigration { place: Place, version: u32 },
    #[error(
        "`migrate` would change {place} only if it got version 0, but code without a `version` has version 1: convert that"
    )]
    MigrationAwaitsZero { place: Place },
    #[error(
        "`migrate` fails on a state of version {version}, which the next upgrade would give it: {failure}. Let it return the state \
         unchanged for that version"
    )]
    MigrationFailsAgain { version: u32, failure: Failure },
    #[error(
        "`migrate` changes the state while `version` stays {version}, so the next upgrade would convert it again: export \
         `version` {}, and convert only states of earlier versions",
        .version.saturating_add(1)
    )]
    MigrationWithoutVersion { version: u32 },
    #[error(
        "`migrate` also changes {place} if that has version {version} already, so it would be converted twice: let `migrate` \
         check its argument `version`"
    )]
    RepeatedMigration { place: Place, version: u32 },
    #[error(
        "`migrate` would remove values at {count} {}: {}",
        if *.count == 1 { "place" } else { "places, such as" },
        .examples.join("; ")
    )]
    LostValues { count: u64, examples: Vec<String> },
    #[error("`sortRoom` would drop {dropped} of {count} rooms, with their states")]
    DroppedRooms { dropped: usize, count: usize },
    #[error(
        "state.{gone} is gone and state.{added} is new{}, but the data would stay under the old key: raise `version`, and move \
         it in `migrate`",
        in_kind(.kind)
    )]
    RenamedKey { kind: Option<String>, gone: String, added: String },
    #[error(
        "state{path} would still be {found}{}, and the new code expects {expected}: raise `version`, and convert it in `migrate`",
        in_kind(.kind)
    )]
    ChangedType { kind: Option<String>, path: String, found: &'static str, expected: String },
    #[error(
        "the state{} would lack state{}, which the new code expects. Only top-level keys are added automatically: add it \
         in a `migrate` for a new `version`",
        in_kind(.kind),
        .paths.join(", state")
    )]
    MissingFields { kind: Option<String>, paths: Vec<String> },
    #[error("the table {table} would lose all its rows: check that its `from` names their place in the new state")]
    EmptiedTable { table: String },
    #[error(
        "the column {column} of the table {table} would be null in every row: check that the new state has a field of that name"
    )]
    EmptiedColumn { table: String, column: String },
    #[error("the result would break a `unique`, because {duplicate}: {value}. Change or remove one of the two first")]
    DuplicateValue { duplicate: Box<Duplicate>, value: String },
    #[error("the invariant would not hold: {0}")]
    BrokenInvariant(String),
    #[error("the timers, effects, present users or end of a state could not be determined: {0}")]
    FailingAgenda(Failure),
    #[error("open effects would never run, because the new code would not list them: {count} of {}", .kinds.join(", "))]
    LostEffects { count: usize, kinds: Vec<String> },
    #[error("timers would never fire, because the new code would not list them: {count}")]
    LostTimers { count: usize },
    #[error(
        "timers, open effects or jobs still name mutations that the new code lacks: {}. Keep those until they are over",
        .0.join(", ")
    )]
    LostMutations(Vec<String>),
    #[error(
        "open jobs would lose their place, because the new code drops them or renames the rooms: {count}. Wait for their end, or \
         cancel them"
    )]
    LostJobs { count: usize },
    #[error("open jobs would pause: {count}. For example, {example}. Keep what they need until they are over")]
    UnfitJobs { count: usize, example: String },
    #[error(
        "the parameter `{parameter}` of the {function} has moved from position {from} to {to}, so open pages, waiting calls and \
         timers would pass it another value: keep the order, or use a new name for the function"
    )]
    MovedParameter { function: String, parameter: String, from: usize, to: usize },
    #[error("the view {view} would fail{}: {failure}", in_room(.room))]
    FailingView { view: String, room: Option<RoomName>, failure: Failure },
    #[error("pages that are open would lose these views: {}", .0.join(", "))]
    RemovedViews(Vec<String>),
    #[error("pages that are open would {0}")]
    ChangedView(String),
    #[error("these {noun}s would be removed: {}", .names.join(", "))]
    RemovedFunctions { noun: &'static str, names: Vec<String> },
    #[error("{0}")]
    BrokenContract(String),
    #[error(
        "none of the {count} recent actions of type {kind:?} changes anything any more: was it renamed? Or does the reducer throw?"
    )]
    IgnoredActions { kind: String, count: u64 },
    #[error("{count} of {tried} recent calls would now be rejected: {examples}")]
    RejectedCalls { count: usize, tried: u64, examples: String },
    #[error(
        "none of the {count} recent actions of type {kind:?} could be tried: time ran out, or `migrate` fails on the state before \
         them"
    )]
    UntriedActions { kind: String, count: u64 },
    #[error("not all recent calls were tried with the new code: {0}")]
    UntriedCalls(String),
    #[error("not all sleeping rooms were tried with the new code: {0}. Try again once the file is repaired")]
    UnreadableRooms(String),
    #[error(
        "the upgrade converts the state, so there is no way back to the present code with `conflux upgrade --back`"
    )]
    Irreversible,
    #[error("each node builds the table {table} before the upgrade takes effect, while selects continue")]
    RebuiltTable { table: String },
    /// The check has met a time limit. That says little about the code, because the machine may have been busy.
    #[error(transparent)]
    OutOfTime(Box<Finding>),
}

/// A path in the state of a room, or of a container without rooms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub(crate) room: Option<RoomName>,
    pub(crate) path: String,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "state{}{}", self.path, in_room(&self.room))
    }
}

fn in_room(room: &Option<RoomName>) -> String {
    room.as_ref().map(|room| format!(" in room {room:?}")).unwrap_or_default()
}

fn in_kind(kind: &Option<String>) -> String {
    kind.as_ref().map(|kind| format!(" in the kind {kind}")).unwrap_or_default()
}

impl From<Failure> for Finding {
    fn from(failure: Failure) -> Finding {
        Finding::Unconvertible(failure.into())
    }
}

impl Finding {
    /// Returns the row of the table that applies.
    #[must_use]
    pub fn topic(&self) -> Topic {
        match self {
            Finding::Unconvertible(ConversionError::LowerVersion { .. }) => Topic::LowerVersion,
            Finding::Unconvertible(ConversionError::NoWayBack { .. }) => Topic::NoWayBack,
            Finding::Unconvertible(ConversionError::RoomsChanged) | Finding::OtherApplication { .. } => {
                Topic::OtherApplication
            }
            Finding::Unconvertible(_) | Finding::Invalid(_) | Finding::StuckSweep(_) => Topic::Impossible,
            Finding::IgnoredVersion { .. } => Topic::IgnoredVersion,
            Finding::SkippedMigration { .. } | Finding::MigrationAwaitsZero { .. } => Topic::SkippedMigration,
            Finding::MigrationWithoutVersion { .. }
            | Finding::MigrationFailsAgain { .. }
            | Finding::RepeatedMigration { .. } => Topic::RepeatedMigration,
            Finding::LostValues { .. } | Finding::DroppedRooms { .. } => Topic::LostValues,
            Finding::RenamedKey { .. } => Topic::RenamedKey,
            Finding::ChangedType { .. } => Topic::ChangedType,
            Finding::MissingFields { .. } => Topic::MissingField,
            Finding::EmptiedTable { .. } | Finding::EmptiedColumn { .. } => Topic::EmptiedTable,
            Finding::DuplicateValue { .. } => Topic::DuplicateValue,
            Finding::BrokenInvariant(_) => Topic::BrokenInvariant,
            Finding::FailingAgenda(_) => Topic::FailingAgenda,
            Finding::LostEffects { .. } | Finding::LostTimers { .. } | Finding::LostJobs { .. } => Topic::LostWork,
            Finding::LostMutations(_) | Finding::UnfitJobs { .. } => Topic::LostMutation,
            Finding::MovedParameter { .. } => Topic::MovedParameter,
            Finding::FailingView { .. } => Topic::FailingView,
            Finding::RemovedViews(_) | Finding::ChangedView(_) => Topic::ChangedView,
            Finding::RemovedFunctions { .. } => Topic::RemovedFunction,
            Finding::BrokenContract(_) => Topic::BrokenContract,
            Finding::IgnoredActions { .. } => Topic::IgnoredActions,
            Finding::RejectedCalls { .. } => Topic::RejectedCalls,
            Finding::UntriedActions { .. } | Finding::UntriedCalls(_) | Finding::UnreadableRooms(_) => Topic::Untried,
            Finding::Irreversible => Topic::Irreversible,
            Finding::RebuiltTable { .. } => Topic::RebuiltTable,
            Finding::OutOfTime(finding) => finding.topic(),
        }
    }

    /// Returns whether the finding may be gone later, without any change to the code.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Finding::OutOfTime(_)
                | Finding::StuckSweep(_)
                | Finding::DuplicateValue { .. }
                | Finding::Unconvertible(ConversionError::UnfinishedSweep(_))
        ) || matches!(self.topic(), Topic::LostWork | Topic::LostMutation | Topic::Untried)
    }

    /// Returns whether the state would lack a top-level key, which every conversion but a rollback adds.
    #[must_use]
    pub fn is_missing_key(&self) -> bool {
        let is_top_level = |path: &String| path.matches(['.', '[']).count() == 1;
        matches!(self, Finding::MissingFields { paths, .. } if paths.iter().any(is_top_level))
    }

    /// Runs a check of the container's code, and marks its finding if the code has met a time limit meanwhile.
    pub(crate) fn timed<T>(check: impl FnOnce() -> Result<T, Finding>) -> Result<T, Finding> {
        let (result, is_out_of_time) = overrun::during(check);
        result.map_err(|finding| finding.out_of_time_if(is_out_of_time))
    }

    pub(super) fn out_of_time_if(self, is_out_of_time: bool) -> Finding {
        if is_out_of_time && !self.is_temporary() { Finding::OutOfTime(self.into()) } else { self }
    }

    /// Returns the finding without the mark of [`timed`](Self::timed).
    pub(crate) fn cause(&self) -> &Finding {
        if let Finding::OutOfTime(cause) = self { cause } else { self }
    }
}

/// The findings that stop an upgrade. There is at least one.
#[derive(Clone, Debug)]
pub(crate) struct Misfit(Vec<Finding>);

impl Misfit {
    /// Fails with those `findings` that stop a route which is not forced.
    pub(crate) fn check(route: Route, mut findings: Vec<Finding>) -> Result<(), Misfit> {
        findings.retain(|finding| route.verdict(finding.topic()) >= Verdict::Confirm);
        if findings.is_empty() { Ok(()) } else { Err(Misfit(findings)) }
    }

    /// Like [`Finding::timed`].
    pub(crate) fn timed<T>(check: impl FnOnce() -> Result<T, Misfit>) -> Result<T, Misfit> {
        let (result, is_out_of_time) = overrun::during(check);
        result.map_err(|Misfit(findings)| {
            Misfit(findings.into_iter().map(|it| it.out_of_time_if(is_out_of_time)).collect())
        })
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.0.iter().all(Finding::is_temporary)
    }
}

impl<F: Into<Finding>> From<F> for Misfit {
    fn from(finding: F) -> Misfit {
        Misfit(vec![finding.into()])
    }
}

impl fmt::Display for Misfit {
    /// An operator who forces the upgrade accepts all findings, so the text has them all.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = Vec::from_iter(self.0.iter().map(Finding::to_string)).join(", and ");
        let stop = if text.ends_with('?') { "" } else { "." };
        match self.0.iter().map(|finding| Route::Command.verdict(finding.topic())).max() {
            _ if self.0.iter().any(|finding| matches!(finding, Finding::UnreadableRooms(_))) => f.write_str(&text),
            Some(Verdict::Refuse) => f.write_str(&text),
            Some(Verdict::Confirm) => {
                write!(f, "{text}{stop} If this is intended, upgrade with `conflux upgrade APP.js --force`")
            }
            _ => write!(f, "{text}{stop} Upgrade with `conflux upgrade APP.js`"),
        }
    }
}
