//! Notifies JavaScript of a node's committed state, and of answers.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

use conflux::{Index, Snapshot};

use crate::job_queue::Queue;
use crate::state::JsState;

pub(crate) struct Notifier {
    queue: Arc<Queue>,
    /// The number by which JavaScript identifies the node.
    node: u32,
    /// The action index and the handle number of the last state sent to JavaScript.
    last_sent: Mutex<Option<(Index, u64)>>,
}

impl Notifier {
    pub(crate) fn new(queue: Arc<Queue>, node: u32) -> Notifier {
        Notifier { queue, node, last_sent: Mutex::default() }
    }

    /// Sends a state, unless JavaScript already has it or a later one.
    pub(crate) fn notify(&self, state: &Snapshot<JsState>) {
        // Hold the lock while posting, so that states are sent in order.
        let mut last_sent = self.last_sent.lock().unwrap_or_else(PoisonError::into_inner);
        if is_news(&mut last_sent, state) {
            self.queue.post(|jobs| self.write(jobs, state));
        }
    }

    /// Sends answers in the format of [`outcome`](crate::outcome). The state is sent first, so that a caller sees the
    /// effect of its call.
    pub(crate) fn answer(&self, state: &Snapshot<JsState>, answers: &str) {
        let mut last_sent = self.last_sent.lock().unwrap_or_else(PoisonError::into_inner);
        self.queue.post(|jobs| {
            if is_news(&mut last_sent, state) {
                self.write(jobs, state);
                jobs.push(',');
            }
            let _ = write!(jobs, "[\"answers\",{},[{answers}]]", self.node);
        });
    }

    fn write(&self, jobs: &mut String, state: &Snapshot<JsState>) {
        let _ = write!(jobs, "[\"state\",{},{},{}]", self.node, state.number(), state.index());
    }
}

/// Returns whether this state differs from the last one sent and is not older. If so, records it as sent.
fn is_news(last_sent: &mut Option<(Index, u64)>, state: &Snapshot<JsState>) -> bool {
    if last_sent.is_some_and(|(index, number)| state.index() < index || state.number() == number) {
        return false;
    }
    *last_sent = Some((state.index(), state.number()));
    true
}
