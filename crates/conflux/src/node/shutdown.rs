//! Stopping a node, either because the application closes it or because of a fatal error.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use futures_util::FutureExt;
use tokio::time::{Instant, timeout, timeout_at};

use crate::base::{process, watch};
use crate::node::core::Core;
use crate::raft::{View, off_task};
use crate::stop::Stop;

impl Core {
    /// Stops serving because of a fatal error.
    pub(crate) fn halt(&self, stop: &Stop) {
        if self.begin_halt(stop) {
            self.say_stopped(stop.to_string());
        }
    }

    /// Like `halt`, but also writes an incident beside the data if the disk supports that. The node cannot be asked for
    /// one later.
    pub(crate) fn halt_and_record(self: &Arc<Self>, stop: &Stop) {
        if !stop.leaves_incident() || self.keeper.journal().incidents().is_none() {
            return self.halt(stop);
        }
        if self.begin_halt(stop) {
            let (core, stop) = (self.clone(), stop.to_string());
            // Closing waits for this task instead of aborting it.
            process::spawn(async move {
                let recorded = AssertUnwindSafe(core.leave_incident(&stop)).catch_unwind().await;
                let told = match recorded.unwrap_or_else(|_| Err("the recording panicked".into())) {
                    Ok(file) => {
                        let file = file.display();
                        format!(
                            "{stop}; its data were recorded in {file}: inspect them with `conflux replay {file} \
                             APP.js`, or with `replay {file}` of a program with its own container"
                        )
                    }
                    Err(why) => {
                        tracing::error!("the incident of {} could not be recorded: {why}", core.me());
                        stop
                    }
                };
                core.say_stopped(told);
            });
        }
    }

    /// Returns `false` if the node is already halting.
    fn begin_halt(&self, stop: &Stop) -> bool {
        let first = !self.halting.swap(true, Ordering::AcqRel);
        if first {
            tracing::error!("{} stops: {stop}", self.me());
            self.calls.close();
            self.published.close();
            self.wire.close();
            // Give up leadership, so that other nodes can serve.
            let engine = self.engine.clone();
            process::spawn(async move { engine.shutdown().await });
        }
        first
    }

    /// Waits until the node stops by itself, and returns the reason. Never resolves if the node is closed instead.
    pub(crate) async fn stopped_by_itself(&self) -> String {
        // The sender is in `self`.
        let why = self.stopped.subscribe().find(Clone::clone).await;
        match why {
            Ok(why) if self.halting.load(Ordering::Acquire) => why,
            _ => std::future::pending().await,
        }
    }

    fn say_stopped(&self, why: String) {
        self.stopped.modify(|stopped| {
            let first = stopped.is_none();
            stopped.get_or_insert(why);
            first
        });
    }

    /// Stops accepting calls and messages, and ends subscriptions and tasks. This is the synchronous first half of
    /// closing.
    pub(crate) fn stop_listening(&self) {
        self.stopping.store(true, Ordering::Release);
        self.calls.close();
        self.published.close();
        self.wire.close();
        for task in self.tasks.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            task.abort();
        }
        self.reads.close();
    }

    /// Transfers leadership before closing and waits for the new leader, which spares the others an election timeout.
    /// Returns at once if no other node can lead.
    async fn hand_on(&self) {
        let until = Instant::now() + self.options.timing.election_timeout_max * 2;
        if self.engine.leading().is_none() || !self.offer_leadership().await {
            return;
        }
        let mut watcher = self.engine.watch();
        while Instant::now() < until {
            let View { leader, voters, .. } = watcher.view();
            let is_awaited = voters.iter().any(|voter| voter != self.me() && self.wire.reaches(&voter.name));
            if leader.is_some_and(|leader| leader != *self.me()) || !is_awaited {
                return;
            }
            // Poll, because the engine reports no change when a node disconnects.
            let again = (Instant::now() + self.options.timing.heartbeat).min(until);
            if let Ok(Err(watch::Gone)) = timeout_at(again, watcher.changed()).await {
                return;
            }
        }
    }

    pub(crate) async fn shutdown(&self) {
        let mut closed = self.closing.lock().await;
        if *closed {
            return;
        }
        if !self.stopping.load(Ordering::Acquire) && !self.halting.load(Ordering::Acquire) {
            self.hand_on().await;
            if self.published.unsaved().is_some() {
                // Save the code, because the next start may have different code. If this fails, that start reports
                // which code it needs.
                let _ = timeout(self.options.deadline, self.engine.snapshot_now()).await;
            }
        }
        self.stop_listening();
        if self.halting.load(Ordering::Acquire) {
            // Wait for the incident to be written before closing the disk. The sender is in `self`.
            let _ = self.stopped.subscribe().find(|stopped| stopped.as_ref().map(drop)).await;
        }
        self.engine.shutdown().await;
        let journal = self.keeper.journal().clone();
        // An error means that the runtime is shutting down. Dropping the journal closes it too.
        let _ = off_task(self.keeper.journal(), move || journal.close()).await;
        // Set this last, so that the next call finishes a shutdown that was cancelled.
        *closed = true;
        self.say_stopped("it was closed".into());
    }
}
