//! Starts and supervises a node's background tasks.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux_core::Failure;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::base::process;
use crate::channel::Inbox;
use crate::node::core::Core;
use crate::stop::Stop;

/// The delay before a new node without any calls takes its first snapshot.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

impl Core {
    /// Starts all tasks. The sequencer is passed in because it depends on the container type.
    pub(super) fn start(self: &Arc<Self>, inbox: Inbox, sequencer: BoxFuture<'static, ()>) {
        let tasks = vec![
            process::spawn(self.clone().supervise(self.clone().receive_messages(inbox))),
            process::spawn(self.clone().supervise(sequencer)),
            process::spawn(self.clone().supervise(self.clone().forward_calls())),
            process::spawn(self.clone().supervise(self.clone().watch_deadlines())),
            process::spawn(self.clone().supervise(self.clone().found_or_join())),
            process::spawn(self.clone().supervise(self.clone().drive_members())),
            process::spawn(self.clone().supervise(self.clone().compact_log())),
            process::spawn(self.clone().supervise(self.clone().send_commit_updates())),
            process::spawn(self.clone().supervise(self.clone().keep_pace())),
            process::spawn(self.clone().supervise(self.clone().serve_reads())),
            process::spawn(self.clone().supervise(self.clone().compare())),
            process::spawn(self.clone().supervise(self.clone().follow_deploys())),
            process::spawn(self.clone().supervise(self.clone().resume())),
        ];
        *self.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
    }

    /// Runs a task until closing aborts it. If the task returns or panics, stops the node with the reason.
    async fn supervise(self: Arc<Self>, task: impl Future<Output = ()> + Send) {
        let ended = AssertUnwindSafe(task).catch_unwind().await;
        let stop = match ended {
            Err(panic) => Stop::Engine(Failure::of_panic("a task of the node", &*panic).message),
            Ok(()) => self.published.stopped().or_else(|| self.disk_failure()).unwrap_or_else(|| {
                Stop::Engine(self.engine.stopped().unwrap_or_else(|| "the channel was closed".into()))
            }),
        };
        if !self.stopping.load(Ordering::Acquire) {
            self.halt_and_record(&stop);
        }
    }

    async fn watch_deadlines(self: Arc<Self>) {
        loop {
            let earliest = self.calls.earliest();
            let far = Instant::now() + Duration::from_secs(3600);
            tokio::select! {
                biased;
                () = self.calls.sooner().notified() => {}
                () = tokio::time::sleep_until(earliest.unwrap_or(far)) => {
                    self.calls.expire(Instant::now(), &|| self.waiting_for());
                }
            }
        }
    }

    async fn compact_log(self: Arc<Self>) {
        loop {
            tokio::select! {
                biased;
                () = self.published.applied.notified() => {}
                () = self.engine.retry_snapshot() => {}
                // Save the code even before the first call, because the next start may have different files.
                () = tokio::time::sleep(FIRST_PAUSE), if self.published.unsaved().is_some() => {}
            }
            if let Some(running) = self.published.unsaved()
                && self.engine.has_applied()
                && !self.engine.is_snapshot_postponed()
            {
                // The snapshot gives the code to a node that restarts with different files. After an upgrade, it also
                // removes the need for the earlier code.
                let saved = match running.editions.len() {
                    0 | 1 => match self.engine.snapshot_now().await {
                        Ok(last) => {
                            *self.first_snapshot.lock().unwrap_or_else(PoisonError::into_inner) = last;
                            true
                        }
                        Err(_) => false,
                    },
                    _ => self.compact_now().await.is_ok() && self.engine.purge_first().await,
                };
                if saved {
                    self.published.set_saved(&running);
                }
            }
            self.engine.compact().await;
        }
    }

    async fn send_commit_updates(self: Arc<Self>) {
        match self.engine.send_commit_updates().await {}
    }

    async fn keep_pace(self: Arc<Self>) {
        match self.engine.keep_pace().await {}
    }
}
