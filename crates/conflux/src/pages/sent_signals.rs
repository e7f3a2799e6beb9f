//! The signals that one page sends. Each is checked by its function on the committed state.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Liveness, Reader};
use conflux_core::{Caller, Failure, RoomName, ViewError, failure_notes};
use serde_json::{Value, json};

use crate::api::json::JsonViews;
use crate::pages::account::Account;
use crate::pages::answer::{explained, refusal, with_failure_id};
use crate::pages::host::PageHost;
use crate::pages::view_failure::{FinishedView, ReportedError};
use crate::signals::{Board, Publisher};

/// The maximum number of a page's signals that wait for their check, and the size of their arguments.
const WAITING_MAX: usize = 64;
pub(super) const ARGUMENT_BYTES_MAX: usize = 4 << 10;

/// A signal from a page. The fields are those of the message `signal`.
#[expect(missing_docs, reason = "the reference describes the message")]
pub struct Signal {
    pub room: Option<RoomName>,
    pub name: String,
    pub args: Vec<Value>,
    pub ttl: Duration,
}

impl Signal {
    /// Returns the JSON of the answer that reports why the signal was not sent.
    fn refused(&self, error: Value) -> String {
        json!({"signal": self.name, "room": self.room.as_deref(), "error": error}).to_string()
    }

    pub(super) fn over_limit(&self, message: String, account: &dyn Account) -> String {
        account.log("user_signal", &message);
        let revealed = account.reveals_errors().then_some(Failure { message, at: None });
        self.refused(explained(json!({"code": "failed"}), Some(Reason::Limit), revealed.as_ref()))
    }
}

pub(super) struct SentSignals {
    publisher: Publisher,
    /// The latest signal of each room and name that is not checked yet.
    pub(super) waiting: Vec<Signal>,
    /// The other rooms that the last check has read.
    pub(super) reads: Vec<RoomName>,
    /// The last failure. A moving cursor repeats it many times a second, and keeps its id.
    reported: Option<ReportedError>,
}

impl SentSignals {
    pub(super) fn new(board: Arc<Board>, caller: &Caller, source: u64) -> SentSignals {
        let publisher = Publisher::new(board, Some(caller.id())).at_address(source);
        SentSignals { publisher, waiting: Vec::new(), reads: Vec::new(), reported: None }
    }

    /// Queues a signal, or returns the answer that refuses it.
    pub(super) fn push(&mut self, signal: Signal, account: &dyn Account) -> Option<String> {
        self.waiting.retain(|known| (&known.room, &known.name) != (&signal.room, &signal.name));
        if self.waiting.len() >= WAITING_MAX {
            return Some(
                signal.over_limit(format!("a page may have at most {WAITING_MAX} signals at a time"), account),
            );
        }
        self.waiting.push(signal);
        None
    }

    /// Checks the oldest waiting signal, and publishes its value. Returns the answer if it was refused. The signal
    /// continues to wait if it needs a room from the disk.
    pub(super) fn check_one(
        &mut self,
        state: &dyn JsonViews,
        host: &dyn PageHost,
        caller: &Caller,
        account: &dyn Account,
    ) -> Option<String> {
        let Signal { room, name, args, .. } = self.waiting.first()?;
        let rooms = (room.as_ref(), Some(&*self.reads));
        let (run, notes) =
            failure_notes::collect(|| state.run_live(rooms, (Reader::Signal, name), caller, args, Liveness::Once));
        let finished = FinishedView { room: room.as_ref(), reader: Reader::Signal, name, caller, notes };
        let reported = finished.report(&run, self.reported, state, host);
        self.reported = reported.or(self.reported);
        let LiveRun { value, reason, rooms, is_trial, .. } = run;
        self.reads = rooms;
        let signal = (!is_trial).then(|| self.waiting.remove(0))?;
        let room = signal.room.as_ref();
        let name = &*signal.name;
        // A refusal withdraws the previous value, because its sender may no longer be allowed to send it.
        let sent = self.publisher.send(room, name, &value.as_ref().map_or("null".into(), |it| it.json()), signal.ttl);
        match (value, sent) {
            (Ok(_), Ok(())) => None,
            (Ok(_), Err(error)) => Some(signal.over_limit(error.to_string(), account)),
            (Err(error), _) => {
                if let ViewError::Failed(failure) = &error
                    && reported.is_none()
                {
                    account.log("user_signal", &format!("the signal {name:?} failed: {failure}"));
                }
                let fields = refusal(error, reason, account.reveals_errors());
                Some(signal.refused(with_failure_id(fields, reported.map(|it| it.id))))
            }
        }
    }
}
