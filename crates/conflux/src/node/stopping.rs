//! How a node stops: closed by its application, or by itself, with a reason.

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
    /// Stops serving because of an error that must not be passed over.
    pub(crate) fn halt(&self, stop: &Stop) {
        if self.begin_halt(stop) {
            self.say_stopped(stop.to_string());
        }
    }

    /// The same, and leaves an incident beside the data, where there is a place: nobody can ask this node for one later.
    pub(crate) fn halt_and_record(self: &Arc<Self>, stop: &Stop) {
        if !stop.leaves_incident() || self.keeper.journal().incidents().is_none() {
            return self.halt(stop);
        }
        if self.begin_halt(stop) {
            let (core, stop) = (self.clone(), stop.to_string());
            // Not one of the tasks that closing cuts off: closing waits for it.
            process::spawn(async move {
                let recorded = AssertUnwindSafe(core.leave_incident(&stop)).catch_unwind().await;
                let told = match recorded.unwrap_or_else(|_| Err("recording it broke".into())) {
                    Ok(file) => {
                        let file = file.display();
                        format!(
                            "{stop}; what it held is in {file}: go through it by `conflux replay {file} APP.js`, or by \
                             `replay {file}` of a program with its own container"
                        )
                    }
                    Err(why) => {
                        tracing::error!("what {} held was not recorded: {why}", core.me());
                        stop
                    }
                };
                core.say_stopped(told);
            });
        }
    }

    /// `false` when it has begun before.
    fn begin_halt(&self, stop: &Stop) -> bool {
        let first = !self.halting.swap(true, Ordering::AcqRel);
        if first {
            tracing::error!("{} stops: {stop}", self.me());
            self.calls.close();
            self.published.close();
            self.wire.close();
            // It must not go on leading: others can serve.
            let engine = self.engine.clone();
            process::spawn(async move { engine.shutdown().await });
        }
        first
    }

    /// Waits until it says why it stopped by itself; for ever, when it is closed.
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

    /// Takes no more calls or messages, and ends what listens. The first half of closing, which needs no waiting.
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

    /// Has another node lead before this one closes, and waits until one does: the others would wait out an election timeout
    /// first. Where nobody is left to lead, this returns at once.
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
            // A node that goes meanwhile is no change of the engine's.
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
                // The next start may have other code. If this fails, that start says which code it needs.
                let _ = timeout(self.options.deadline, self.engine.snapshot_now()).await;
            }
        }
        self.stop_listening();
        if self.halting.load(Ordering::Acquire) {
            // What it leaves is written before the disk is closed. The sender is in `self`.
            let _ = self.stopped.subscribe().find(|stopped| stopped.as_ref().map(drop)).await;
        }
        self.engine.shutdown().await;
        let journal = self.keeper.journal().clone();
        // An error says that the runtime is shutting down: dropping the journal closes it, too.
        let _ = off_task(self.keeper.journal(), move || journal.close()).await;
        // Only now: a closing that was cut off is taken up by the next one.
        *closed = true;
        self.say_stopped("it was closed".into());
    }
}
