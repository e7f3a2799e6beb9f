//! Tries new code on every room, whether it is awake or sleeps.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::container::holds;
use conflux_core::sleep::{NEEDS_VERSION, converts};
use conflux_core::{Container, Failure, Store, check_agendas, hints};
use tokio::time::Instant;

use crate::replica::fit::{self, LostWork};
use crate::replica::state_changes::StateChanges;
use crate::replica::view_fit::{self, ViewFindings};

/// Views are tried on further rooms for this long, plus a quarter of the time of the other checks. They are the slowest check,
/// because their arguments are guessed.
const VIEWS_TIME: Duration = Duration::from_secs(1);

/// The faults that new code would have with the rooms. Each field has the first of its kind.
#[derive(Default)]
pub(crate) struct Examination {
    pub(crate) version_mismatch: Option<String>,
    pub(crate) missing_fields: Option<String>,
    pub(crate) views: ViewFindings,
    pub(crate) changes: StateChanges,
    pub(crate) lost_work: LostWork,
    pub(crate) broken: Option<String>,
    pub(crate) wake_failure: Option<String>,
    /// The number of sleeping rooms that were tried, and why the others could not be read.
    pub(crate) sleeping_tried: u64,
    pub(crate) unreadable: Option<String>,
}

/// Why the sleeping rooms rule out an upgrade.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExaminationError {
    /// The new code cannot convert a room.
    #[error(transparent)]
    Conversion(#[from] Failure),
    /// The new code changes a room without a new version.
    #[error("{NEEDS_VERSION}")]
    NeedsVersion,
}

/// Examines an upgrade to `new`, under which the rooms that are awake are `converted`. No further sleeping rooms are tried
/// after `time_max`. The contracts have already compared the values of `typed_views`. Blocks.
///
/// # Errors
/// Fails if the upgrade would be refused.
pub(crate) fn examine<C: Container>(
    store: &Store<C>,
    (new, converted): (&C, &C::State),
    typed_views: &BTreeSet<String>,
    time_max: Duration,
) -> Result<Examination, ExaminationError> {
    let all = store.all_rooms();
    let running = &**store.container();
    let elapsed = store.stamps().elapsed;
    let mut found = Examination { views: ViewFindings::beside(typed_views.clone()), ..Examination::default() };
    let begun = Instant::now();
    let mut views_time = Duration::ZERO;
    let is_converting = store.sleeping().count() > 0 && converts(running, new);
    for (nth, state) in all.states().enumerate() {
        let Ok(state) = state.inspect_err(|error| found.unreadable = Some(error.to_string())) else { break };
        let mut own = None;
        if nth > 0 {
            let own = own.insert(C::State::clone(&state));
            if !store.goes_back_to(new) {
                new.take_over(running, own, true)?;
            }
            let is_unchanged = || hints::extends(new, &state, own) && hints::extends(new, own, &state);
            if !is_converting && !is_unchanged() {
                return Err(ExaminationError::NeedsVersion);
            }
            found.sleeping_tried += running.rooms().map_or(0, |rooms| rooms.count(&state)) as u64;
        }
        let before = &*state;
        let after = own.as_ref().unwrap_or(converted);
        found.version_mismatch = found.version_mismatch.or_else(|| fit::version_mismatch(store, new, before, after));
        found.missing_fields = found.missing_fields.or_else(|| fit::missing_fields(store, new, after));
        found.changes.add(running, new, before, after);
        found.lost_work.add(store, new, before, after);
        found.broken = found.broken.or_else(|| holds(new, after).err());
        found.wake_failure = found.wake_failure.or_else(|| Some(check_agendas(new, after, elapsed).err()?.to_string()));
        if found.views.warnings.is_empty() && views_time <= VIEWS_TIME + begun.elapsed() / 5 {
            let views_begun = Instant::now();
            view_fit::compare(running, before, new, after, &mut found.views);
            views_time += if nth > 0 { views_begun.elapsed() } else { Duration::ZERO };
        }
        if nth > 0 && begun.elapsed() > time_max {
            break;
        }
    }
    Ok(found)
}
