//! Runs recent audited calls again with the code of an upgrade, to find those that it would not accept.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{kinds, sorts_rooms};
use conflux_core::audit::{AuditRecord, AuditedMethod};
use conflux_core::level::at_level;
use conflux_core::lookups::{TableReader, with_reader};
use conflux_core::text::one_line;
use conflux_core::{
    BatchContext, Call, Changes, Container, Failure, Index, Origin, RoomName, Store, Verdict, room_kind,
};
use serde_json::Value;
use tokio::time::Instant;

use crate::fit::{Finding, actions};
use crate::node::core::Core;
use crate::replica::local::Local;
use crate::replica::recorder::place_of;
use crate::tables::ScratchReader;
use crate::timeline::answer::{CallOutcome, LoggedCall, TimelineError};
use crate::timeline::log::describe;
use crate::timeline::lookups::without_lookups;
use crate::timeline::past::{Past, key_of};
use crate::timeline::states::decide;

/// About this many of the latest calls are tried, for at most this long.
const CALLS_MAX: usize = 5000;
const TIME_MAX: Duration = Duration::from_secs(5);

/// The number of calls that the warning names, and the number of characters that it shows of each part.
const NAMED_MAX: usize = 5;
const SHOWN_CHARS: usize = 120;

/// Returns the latest batches up to the state of `store` whose states are retained and belong to its code, oldest first.
fn recent_batches<C: Container>(past: &mut Past<C>, store: &Store<C>) -> Result<Vec<Changes<C>>, TimelineError> {
    let reach = past.reach();
    let segments = past.segments();
    let after_gap = reach.gaps.last().map_or(reach.first, |(_, end)| end.next());
    let first = store.editions().last().map_or(after_gap, |edition| edition.index.max(after_gap));
    let mut batches = Vec::new();
    let mut records = 0;
    let mut key = Some(place_of(store).key);
    while records < CALLS_MAX
        && let Some(last) = key
        && let Some(changes) = past.batch_up_to(&segments, last, store.index())?
        && changes.batch().header.base >= first
    {
        records += changes.calls().count();
        key = key_of(&changes).step(false);
        batches.push(changes);
    }
    batches.reverse();
    Ok(batches)
}

/// The result of running the recent calls again.
#[derive(Default)]
pub(crate) struct Rehearsal {
    /// The number of calls that were tried.
    pub(crate) tried: u64,
    pub(crate) findings: Vec<Finding>,
    /// Describes the calls that were left out for lack of time, which says nothing about the new code.
    pub(crate) skipped: Option<String>,
}

/// Runs the recent calls that the code of `store` accepted with `new`.
///
/// Each call sees the state that the real actions before it produce under the new code.
pub(crate) fn try_calls<C: Container>(core: Arc<Core>, local: Arc<Local<C>>, store: &Store<C>, new: &C) -> Rehearsal {
    // The recent calls name rooms that may get other names.
    if sorts_rooms(&**store.container(), new) {
        return Rehearsal::default();
    }
    let mut trial = RehearsedCalls::default();
    let error = trial.run(&mut Past::new(core, local), store, new).err();
    let RehearsedCalls { tried, mut refused, first_skipped } = trial;
    for call in &mut refused {
        if is_removed(new, call) {
            call.result.reason = Some("it no longer exists".into());
        }
    }
    let named: Vec<String> = refused.iter().rev().take(NAMED_MAX).map(name).collect();
    let count = refused.len();
    let rest = if refused.len() > NAMED_MAX { "; and earlier ones" } else { "" };
    let mut findings = Vec::from_iter(error.map(|why| Finding::UntriedCalls(one_line(&why.to_string()).into())));
    if count > 0 {
        findings.push(Finding::RejectedCalls { count, tried, examples: format!("{}{rest}", named.join("; ")) });
    }
    let skipped =
        first_skipped.map(|index| format!("the recent calls from index {index} on, because {TIME_MAX:?} had passed"));
    Rehearsal { tried, findings, skipped }
}

/// The reason why not all recent calls were tried.
#[derive(Debug, thiserror::Error)]
enum RehearsalError {
    /// The calls, or the state before them, cannot be read.
    #[error(transparent)]
    Past(#[from] TimelineError),
    /// The new code cannot convert the state before the calls.
    #[error("`migrate` fails on the state at index {index}: {source}")]
    Migrate { index: Index, source: Failure },
    /// The new code cannot apply a committed action.
    #[error("the new code cannot apply the change at index {index}: {source}")]
    Reducer { index: Index, source: Failure },
}

#[derive(Default)]
struct RehearsedCalls {
    tried: u64,
    /// The calls that the new code did not accept, with its results.
    refused: Vec<LoggedCall>,
    /// The index of the first call for which no time was left.
    first_skipped: Option<Index>,
}

impl RehearsedCalls {
    /// Tries the calls, oldest first.
    fn run<C: Container>(&mut self, past: &mut Past<C>, store: &Store<C>, new: &C) -> Result<(), RehearsalError> {
        let conversion = store.conversion_to(new);
        let batches = recent_batches(past, store)?;
        // A refused call has a record even without the audit option.
        let has_audit = |changes: &Changes<C>| {
            changes
                .calls()
                .any(|call| call.audit.is_some() && matches!(call.verdict, Verdict::Action(_) | Verdict::Nothing))
        };
        let Some(audited) = batches.iter().position(has_audit) else { return Ok(()) };
        let mut converted_at = |index: Index| -> Result<C::State, RehearsalError> {
            let state = C::State::clone(&past.point(index)?.state);
            conversion.apply(state, true).map_err(|source| RehearsalError::Migrate { index, source })
        };
        let mut state = converted_at(batches[audited].batch().header.base)?;
        let reader: Arc<dyn TableReader> = ScratchReader::new(new);
        let begun = Instant::now();
        for changes in &batches[audited..] {
            let mut committed = changes.iter();
            for call in changes.calls().filter(|call| matches!(call.verdict, Verdict::Action(_) | Verdict::Nothing)) {
                if begun.elapsed() > TIME_MAX {
                    self.first_skipped = Some(call.index);
                    return Ok(());
                }
                let action = matches!(call.verdict, Verdict::Action(_)).then(|| committed.next()).flatten();
                let record = call.audit.and_then(|bytes| AuditRecord::decode(bytes).ok());
                if let Some(AuditRecord { requester, method: AuditedMethod::Whole(method) }) = record {
                    let base = Index(call.index.0 - u64::from(action.is_some()));
                    let again = Call { method, origin: Origin { session: call.session.clone(), number: call.number } };
                    let own = new.rooms().and_then(|rooms| rooms.room_of_method(&again.method)).cloned();
                    // The calls that follow the upgrade have the present level, whichever these have had.
                    let run = |batch: &BatchContext| {
                        at_level(store.level(), || {
                            decide(new, &state, &BatchContext { base, ..*batch }, again, requester)
                        })
                    };
                    let run = || changes.batch().with_context(run);
                    // The state lacks the rows of sleeping rooms.
                    let may_have_slept = store.sleeping().may_have_slept(base);
                    let decided =
                        if may_have_slept { without_lookups(run) } else { Some(with_reader(reader.clone(), run)) };
                    // An action has had its rooms loaded. Any other room that is missing here may have slept.
                    let is_missing = |room: &RoomName| new.rooms().is_some_and(|rooms| !rooms.contains(&state, room));
                    if let Some(((result, _), reached)) = decided
                        && !(may_have_slept
                            && reached.iter().chain(own.iter().filter(|_| action.is_none())).any(is_missing))
                    {
                        self.tried += 1;
                        if matches!(result.outcome, CallOutcome::Rejected | CallOutcome::Failed) {
                            let described = describe(&changes.batch().header, &call);
                            self.refused.extend(described.map(|call| LoggedCall { result, ..call }));
                        }
                    }
                }
                let Some(action) = action else { continue };
                if actions::is_obsolete(conversion, &action) {
                    state = converted_at(action.index)?;
                } else if let Err(failure) = actions::try_action(conversion, &action, &mut state) {
                    return Err(RehearsalError::Reducer { index: call.index, source: failure });
                }
            }
        }
        Ok(())
    }
}

/// Returns whether the `new` code lacks the function of a call. To a user's call, such a function looks like an internal one.
fn is_removed<C: Container>(new: &C, call: &LoggedCall) -> bool {
    let room = call.room.as_deref().and_then(|room| RoomName::new(room).ok());
    let known = room_kind::find(kinds(new), room.as_ref()).map_or_else(|| new.methods(), |kind| kind.methods.clone());
    call.method.as_ref().is_some_and(|name| !known.contains(name))
}

fn name(LoggedCall { index, room, method, args, caller, result, .. }: &LoggedCall) -> String {
    let shown = |text: &str| format!("{:.SHOWN_CHARS$}", one_line(text));
    let part = |word: &str, text: &Option<String>| {
        text.as_deref().map(|it| format!("{word}{}", shown(it))).unwrap_or_default()
    };
    let args = args.iter().flatten().map(Value::to_string).collect::<Vec<_>>().join(", ");
    let by = part(" by ", caller);
    let room = part(" in ", room);
    let reason = part(": ", &result.reason);
    format!("{}({}){by}{room} at index {index}{reason}", part("", method), shown(&args))
}
