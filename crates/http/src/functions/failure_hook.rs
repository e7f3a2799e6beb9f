//! The node's side of `onFailure`: the cursor of the reports that JavaScript has taken.
//!
//! JavaScript takes one report at a time, just before it calls the hook. The node therefore never waits for the hook, and a
//! process that ends loses no report that it has not begun. `failure-hook.js` is the other side.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::failures::{FailureId, FailureReport, Failures, FunctionType, NewFailure};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::thrown::Thrown;

/// The function of the reports about the end of the process.
const CRASH_FUNCTION: &str = "server";

/// JavaScript asks again after this time, so that no wait keeps a closed node in memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The hook may be the cause of a crash for this long after it has got a report. A process that blocks is ended sooner.
const SUSPICION_TIME: Duration = Duration::from_secs(60);

/// The progress of one node's `onFailure`, across the restarts of its process.
#[derive(Default)]
pub struct FailureHook(watch::Sender<HookProgress>);

#[derive(Default)]
struct HookProgress {
    cursor: u64,
    /// The reports of crashes that the hook must not get, and that the cursor has not passed yet.
    withheld: BTreeSet<FailureId>,
    process: HookProcess,
}

/// The part of the progress that ends with the process.
#[derive(Default)]
struct HookProcess {
    /// The number of calls of the hook that have not ended.
    running: usize,
    /// When the process has last taken the report of a crash.
    took_crash: Option<Instant>,
    /// The error that the process has announced as the reason for its end.
    fatal_error: Option<Thrown>,
}

impl HookProgress {
    fn take(&mut self, failures: &Failures) -> Option<FailureReport> {
        loop {
            let (report, cursor) = failures.first_after(self.cursor)?;
            self.cursor = cursor;
            if self.withheld.remove(&report.id) {
                continue;
            }
            if report.function_type == FunctionType::Trouble && report.function == CRASH_FUNCTION {
                self.process.took_crash = Some(Instant::now());
            }
            self.process.running += 1;
            return Some(report);
        }
    }
}

impl FailureHook {
    /// Starts from the first report again. Call it for each start of the node, which has new reports.
    pub fn rewind(&self) {
        self.0.send_replace(HookProgress::default());
    }

    /// Forgets the calls of a process that has ended on purpose.
    pub fn forget_process(&self) {
        self.0.send_modify(|progress| progress.process = HookProcess::default());
    }

    /// Reports that the process has failed. `problem` is the message, unless the process has announced its error.
    pub fn report_crash(&self, failures: &Failures, problem: String) {
        self.0.send_modify(|progress| {
            let HookProcess { took_crash, fatal_error, .. } = std::mem::take(&mut progress.process);
            let Thrown { message, stack } = fatal_error.unwrap_or_else(|| Thrown::without_stack(problem));
            let id = failures.report(NewFailure {
                id: None,
                function_type: FunctionType::Trouble,
                function: CRASH_FUNCTION.into(),
                room: None,
                caller: None,
                message,
                stack,
            });
            // A hook that crashes its process would otherwise get the report of its own crash forever.
            if took_crash.is_some_and(|at| at.elapsed() < SUSPICION_TIME) {
                progress.withheld.insert(id);
            }
        });
    }

    /// Waits for at most `WAIT_MAX` until there is a report to take.
    pub(super) async fn wait_for_report(&self, failures: &Failures) {
        let cursor = self.0.borrow().cursor;
        let _ = timeout(WAIT_MAX, failures.wait_after(cursor)).await;
    }

    /// Returns the next report, and counts its call as running.
    pub(super) fn take(&self, failures: &Failures) -> Option<FailureReport> {
        let mut report = None;
        self.0.send_modify(|progress| report = progress.take(failures));
        report
    }

    pub(super) fn end_call(&self) {
        self.0.send_modify(|progress| progress.process.running = progress.process.running.saturating_sub(1));
    }

    pub(super) fn set_fatal_error(&self, error: Thrown) {
        self.0.send_modify(|progress| progress.process.fatal_error = Some(error));
    }

    /// Waits until the hook has got all reports, and its calls have ended.
    pub(super) async fn wait_until_idle(&self, failures: &Failures) {
        let is_idle = |it: &HookProgress| it.process.running == 0 && failures.first_after(it.cursor).is_none();
        let _ = self.0.subscribe().wait_for(is_idle).await;
    }
}
