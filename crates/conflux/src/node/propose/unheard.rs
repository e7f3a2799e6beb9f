//! Reports the errors that have ended a timer, an effect or a job of a mutation. Such a call has no caller who would hear of them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::mutation::{OUTCOME, RESCHEDULE, ScheduleProblem};
use conflux_core::text::one_line;
use conflux_core::{Payload, RoomName, plain_json};
use tokio::time::Instant;

/// The status shows the last error for this long.
const SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);

/// The log gets at most this many errors in a minute, because users can cause any number of them.
const LOGGED_MAX: u32 = 60;
const MINUTE: Duration = Duration::from_secs(60);

/// The status has this many bytes of an error. The action in the cluster's log has all of it.
const TEXT_BYTES_MAX: usize = 600;

#[derive(Default)]
pub(crate) struct UnheardErrors(Mutex<Errors>);

#[derive(Default)]
struct Errors {
    last: Option<(Instant, String)>,
    count: u64,
    /// The start of the present minute, and the number of errors in it.
    minute: Option<(Instant, u32)>,
    /// The first failure of an effect's mutation that no test has taken yet.
    untested: Option<String>,
}

fn in_room(room: Option<&RoomName>, problem: &str) -> String {
    match room {
        Some(room) => format!("room {room:?}: {}", one_line(problem)),
        None => one_line(problem).into_owned(),
    }
}

impl UnheardErrors {
    fn errors(&self) -> MutexGuard<'_, Errors> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at the action of one of the leader's own calls.
    pub(super) fn record(&self, node: &str, room: Option<&RoomName>, action: &impl Payload, now: Instant) {
        let Some(result) = action.mutation_result().filter(|result| !result.is_empty()) else { return };
        if !matches!(action.call_name().as_deref(), Some(RESCHEDULE | OUTCOME)) {
            return;
        }
        let Ok(ScheduleProblem { mut problem }) = plain_json::from_str(result) else { return };
        problem.truncate(problem.floor_char_boundary(TEXT_BYTES_MAX));
        let problem = in_room(room, &problem);

        let errors = &mut *self.errors();
        errors.count += 1;
        errors.minute.take_if(|(start, _)| now - *start >= MINUTE);
        let (_, in_minute) = errors.minute.get_or_insert((now, 0));
        *in_minute += 1;
        if *in_minute < LOGGED_MAX {
            tracing::warn!(target: "conflux::wake", node, "{problem}");
        } else if *in_minute == LOGGED_MAX {
            tracing::warn!(target: "conflux::wake", node, "{problem}. Further such errors of this minute are only in `conflux log`");
        }
        errors.last = Some((now, problem));
    }

    /// Keeps the failure of one of the leader's own calls for a test, if it is that of an effect's mutation. The log and the
    /// status already report that effect as stuck.
    pub(super) fn record_failure(&self, room: Option<&RoomName>, method: &impl Payload, why: &str) {
        if method.call_name().as_deref() == Some(OUTCOME) {
            self.record_stuck(room, &format!("an effect is stuck in the call for its outcome, because {why}"));
        }
    }

    /// Keeps for a test that the container's own code has made an effect stuck.
    pub(crate) fn record_stuck(&self, room: Option<&RoomName>, problem: &str) {
        self.errors().untested.get_or_insert_with(|| in_room(room, problem));
    }

    /// Forgets the errors, because an upgrade may have fixed their cause.
    pub(super) fn clear(&self) {
        *self.errors() = Errors::default();
    }

    /// Returns the warning for the node's status.
    pub(crate) fn notice(&self, now: Instant) -> Option<String> {
        let errors = self.errors();
        let (_, problem) = errors.last.as_ref().filter(|(at, _)| now - *at < SHOWN_FOR)?;
        Some(match errors.count - 1 {
            0 => problem.clone(),
            more => format!("{problem} ({more} more timers or effects have ended with an error; see the log)"),
        })
    }

    /// Returns the first failure of an effect's mutation since the last call.
    pub(crate) fn take_thrown(&self) -> Option<String> {
        self.errors().untested.take()
    }
}
