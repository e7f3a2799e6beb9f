//! Stopping a node, either because the application closes it or because of a fatal error.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use futures_util::FutureExt;
use tokio::time::{Instant, timeout, timeout_at};

use crate::base::{process, watch};
use crate::node::core::Core;
use crate::node::export::LeaveIncidentError;
use crate::raft::{View, off_task};
use crate::stop::Stop;

impl Core {
    /// Like `Handle::halt`, but also dumps the snapshot and log to an incident file beside the data, if the disk
    /// supports that. The node cannot be asked for one later.
    pub(crate) fn halt_and_record(self: &Arc<Self>, stop: &Stop) {
        if !stop.leaves_incident() || self.node.keeper.journal().incidents().is_none() {
            return self.node.halt(stop);
        }
        if self.node.begin_halt(stop) {
            let core = self.clone();
            let stop = stop.clone();
            // Closing waits for this task instead of aborting it.
            process::spawn(async move {
                let recorded = AssertUnwindSafe(core.leave_incident(&stop.to_string())).catch_unwind().await;
                let file = recorded.unwrap_or(Err(LeaveIncidentError::Panicked)).inspect_err(|why| {
                    tracing::error!("the incident of {} could not be recorded: {why}", core.node.me());
                });
                core.node.report_stopped(stop.explained(file.ok().as_deref()));
            });
        }
    }

    /// Stops accepting calls and messages, and ends subscriptions and tasks. This is the synchronous first half of
    /// closing.
    pub(crate) fn stop_listening(&self) {
        self.stopping.store(true, Ordering::Release);
        self.node.calls.close();
        self.node.published.close();
        self.node.wire.close();
        for task in self.tasks.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            task.abort();
        }
        self.reader.close();
    }

    /// Transfers leadership before closing and waits for the new leader, which spares the others an election timeout.
    /// Returns at once if no other node can lead.
    async fn hand_on(&self) {
        let until = Instant::now() + self.node.options.timing.election_timeout_max * 2;
        if self.node.engine.leading().is_none() || !self.membership.offer_leadership().await {
            return;
        }
        let mut watcher = self.node.engine.watch();
        while Instant::now() < until {
            let View { leader, voters, .. } = watcher.view();
            let is_awaited = voters.iter().any(|voter| voter != self.node.me() && self.node.wire.reaches(&voter.name));
            if leader.is_some_and(|leader| leader != *self.node.me()) || !is_awaited {
                return;
            }
            // Poll, because the engine reports no change when a node disconnects.
            let again = (Instant::now() + self.node.options.timing.heartbeat).min(until);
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
        if !self.stopping.load(Ordering::Acquire) && !self.node.halting.load(Ordering::Acquire) {
            self.hand_on().await;
            if self.node.published.unsaved().is_some() {
                // Save the code, because the next start may have different code. If this fails, that start reports
                // which code it needs.
                let _ = timeout(self.node.options.deadline, self.node.engine.snapshot_now()).await;
            }
            if let Some(uploader) = &self.uploader {
                // No call may be acknowledged after the last upload.
                self.stopping.store(true, Ordering::Release);
                self.node.calls.close();
                uploader.drain().await;
            }
        }
        self.stop_listening();
        if self.node.halting.load(Ordering::Acquire) {
            // Wait for the incident to be written before closing the disk. The sender is in `self`.
            let _ = self.node.stopped.subscribe().find(|stopped| stopped.as_ref().map(drop)).await;
        }
        self.node.engine.shutdown().await;
        self.node.tables.close().await;
        let journal = self.node.keeper.journal().clone();
        let replica = self.node.replica.clone();
        if self.node.options.kept_history.is_some() {
            let _ = process::off_task(move || replica.close_history()).await;
        }
        // An error means that the runtime is shutting down. Dropping the journal closes it too.
        let _ = off_task(self.node.keeper.journal(), move || journal.close()).await;
        // Set this last, so that the next call finishes a shutdown that was cancelled.
        *closed = true;
        self.node.report_stopped("it was closed".into());
    }
}
