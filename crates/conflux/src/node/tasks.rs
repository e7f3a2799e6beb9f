//! Starts and supervises a node's background tasks.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux_core::Failure;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join, join3};
use tokio::time::Instant;

use crate::base::process;
use crate::channel::Inbox;
use crate::node::cold_store;
use crate::node::core::Core;
use crate::node::discovery::peers::REFUSED_HEARTBEATS;
use crate::node::health::trouble_reports::TroubleReports;
use crate::node::restore_point::expire_copies;
use crate::node::signals::exchange_signals;
use crate::node::tables::write_tables;
use crate::stop::Stop;

/// The delay before a new node without any calls takes its first snapshot, which persists the cluster's script.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

impl Core {
    /// Starts all background tasks. `sequencer`, which decides calls on the leader, is passed in because it depends on
    /// the container type.
    pub(super) fn start(self: &Arc<Self>, inbox: Inbox, sequencer: BoxFuture<'static, Result<(), Stop>>) {
        let mut tasks =
            vec![
                process::spawn(self.clone().supervise(self.clone().receive_messages(inbox))),
                process::spawn(self.clone().supervise(self.clone().halt_on_error(sequencer))),
                process::spawn(self.clone().supervise(self.proposer.clone().forward_calls())),
                process::spawn(self.clone().supervise(self.clone().watch_deadlines())),
                process::spawn(self.clone().supervise(self.clone().found_or_join())),
                process::spawn(self.clone().supervise(self.membership.clone().drive_members())),
                process::spawn(self.clone().supervise(
                    join(self.clone().compact_log(), cold_store::scan_and_repair(self.node.clone())).map(drop),
                )),
                process::spawn(self.clone().supervise(self.clone().send_commit_updates())),
                process::spawn(self.clone().supervise(self.clone().keep_pace())),
                process::spawn(self.clone().supervise(self.reader.clone().serve_reads())),
                process::spawn(self.clone().supervise(self.clone().halt_on_error(self.divergence.clone().compare()))),
                process::spawn(self.clone().supervise(
                    join(self.upgrades.clone().follow_deploys(), expire_copies(self.node.clone())).map(drop),
                )),
                process::spawn(self.clone().supervise(self.membership.clone().resume())),
                process::spawn(self.clone().supervise(self.effects.clone().run_effects())),
                process::spawn(self.clone().supervise(self.attendance.clone().track_presence())),
                process::spawn(self.clone().supervise(exchange_signals(self.node.clone()))),
                process::spawn(self.clone().supervise(
                    join(self.clocks.clone().watch(), self.repairs.clone().prepare_large_rooms()).map(drop),
                )),
                process::spawn(
                    self.clone().supervise(
                        join3(
                            self.purges.clone().follow_purges(),
                            write_tables(self.node.clone()),
                            self.duplicates.clone().watch(),
                        )
                        .map(drop),
                    ),
                ),
            ];
        if let Some(uploader) = self.uploader.clone() {
            tasks.push(process::spawn(self.clone().supervise(async move { uploader.run().await })));
        }
        *self.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
    }

    /// Runs a task until closing aborts it. If the task returns or panics, stops the node with the reason.
    async fn supervise(self: Arc<Self>, task: impl Future<Output = ()> + Send) {
        let ended = AssertUnwindSafe(task).catch_unwind().await;
        let stop = match ended {
            Err(panic) => Stop::Engine(Failure::of_panic("a task of the node", &*panic).message),
            Ok(()) => self.node.published.stopped().or_else(|| self.node.disk_failure()).unwrap_or_else(|| {
                Stop::Engine(self.node.engine.stopped().unwrap_or_else(|| "the channel was closed".into()))
            }),
        };
        if !self.stopping.load(Ordering::Acquire) {
            self.halt_and_record(&stop);
        }
    }

    async fn halt_on_error(self: Arc<Self>, task: impl Future<Output = Result<(), Stop>> + Send) {
        if let Err(stop) = task.await {
            self.halt_and_record(&stop);
        }
    }

    /// Founds or joins a cluster, and afterwards runs the periodic checks.
    async fn found_or_join(self: Arc<Self>) {
        let heartbeat = self.node.options.timing.heartbeat;
        let meeting = &self.discovery.meeting;
        let mut trouble_reports = TroubleReports::default();
        loop {
            meeting.forget_refused(heartbeat * REFUSED_HEARTBEATS);
            if self.node.disk_failure().is_some() {
                // Ending the task stops the node. Tasks that wait for the disk may never see the failure, and an idle
                // node makes no write that would fail.
                return;
            }
            self.health.check_unreachable();
            self.report_troubles(&mut trouble_reports);
            match self.node.cluster() {
                0 => self.discovery.seek_cluster(heartbeat * 2).await,
                cluster => {
                    self.discovery.keep_contact(cluster).await;
                    self.divergence.report_reshaped();
                    self.health.check_health(|patience| meeting.elsewhere(patience));
                    tokio::time::sleep(heartbeat * 10).await;
                }
            }
        }
    }

    async fn watch_deadlines(self: Arc<Self>) {
        loop {
            let earliest = self.node.calls.earliest();
            let far = Instant::now() + Duration::from_secs(3600);
            tokio::select! {
                biased;
                () = self.node.calls.sooner().notified() => {}
                () = tokio::time::sleep_until(earliest.unwrap_or(far)) => {
                    self.node.calls.expire(Instant::now(), &|| self.health.waiting_for());
                }
            }
        }
    }

    async fn compact_log(self: Arc<Self>) {
        loop {
            tokio::select! {
                biased;
                () = self.node.published.applied.notified() => {}
                () = self.node.engine.retry_snapshot() => {}
                // Save the code even before the first call, because the next start may have different files.
                () = tokio::time::sleep(FIRST_PAUSE), if self.node.published.unsaved().is_some() => {}
            }
            if let Some(running) = self.node.published.unsaved()
                && self.node.engine.has_applied()
                && !self.node.engine.is_snapshot_postponed()
            {
                // The snapshot gives the code to a node that restarts with different files. After an upgrade, it also
                // removes the need for the earlier code.
                let saved = match running.editions.len() {
                    0 | 1 => match self.node.engine.snapshot_now().await {
                        Ok(last) => {
                            *self.first_snapshot.lock().unwrap_or_else(PoisonError::into_inner) = last;
                            true
                        }
                        Err(_) => false,
                    },
                    _ => self.compact_now().await.is_ok(),
                };
                if saved {
                    self.node.published.set_saved(&running);
                }
            }
            let has_swept = &self.node.published.has_swept;
            if !self.node.engine.is_snapshot_postponed() && has_swept.swap(false, Ordering::Relaxed) {
                has_swept.fetch_or(self.compact_now().await.is_err(), Ordering::Relaxed);
            }
            self.node.engine.compact().await;
        }
    }

    async fn send_commit_updates(self: Arc<Self>) {
        match self.node.engine.send_commit_updates().await {}
    }

    async fn keep_pace(self: Arc<Self>) {
        match self.node.engine.keep_pace().await {}
    }
}
