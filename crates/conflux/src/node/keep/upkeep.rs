//! The task that keeps the bucket in order during one term: it takes bases, prunes, and reads the backup back.
//!
//! It does one small step at a time, so the steps never race. Each kind of step has a pause of its own after a failure: a full
//! bucket refuses every base, and only pruning can make room in it.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::error::{OrderError, UploadError, UploadStep};
use super::orders::{BaseRequest, Order, OrderOutcome};
use super::prune::{self, Horizon, Pruned};
use super::read_back::{ROUND_PERIOD, ReadBack, ReadBackResult};
use super::report::{Damage, UploadTask};
use super::survey::{LocationClaim, Survey, SurveyError, survey};
use super::term::UploadTerm;
use super::uploader::{POLL, RETRY_PAUSE_MAX, Uploader};
use crate::archive::keep::names::Base;
use crate::archive::keep::{ContinuousBackup, KeepError};
use crate::disk::history::segment::BatchKey;
use crate::message::Source;

/// The longest time between two bases, if the state has changed.
const BASE_PERIOD_MAX: Duration = Duration::from_secs(86_400);

/// A base is due once the batches after the last one weigh as much as this many parts, or eight times that base. This bounds
/// the time of a restore.
const WEIGHT_PARTS_MIN: u64 = 16;

/// The pause before a second repair. It doubles, because a bucket that damages every base would otherwise fill up.
const REPAIR_PAUSE: Duration = Duration::from_secs(10);

/// The code that runs, and whether sleeping rooms still need the code before it.
pub(super) type RunningCode = (Source, bool);

/// The pause of a task after its failures.
#[derive(Clone, Copy, Default)]
struct Backoff {
    pause: Duration,
    until: Option<Instant>,
}

impl Backoff {
    fn is_over(self) -> bool {
        self.until.is_none_or(|until| until <= Instant::now())
    }

    fn lengthen(&mut self, least: Duration, most: Duration) {
        self.pause = (2 * self.pause).clamp(least, most);
        self.until = Some(Instant::now() + self.pause);
    }
}

/// An order that is being carried out.
struct Begun {
    order: Order,
    has_base: bool,
}

/// A round of reading back.
#[derive(Clone, Copy)]
struct ReadBackRound {
    at: Instant,
    /// The wall-clock time up to which `goal` has every batch.
    time_ms: u64,
    /// The position up to which batches had been uploaded by then.
    goal: BatchKey,
}

pub(super) struct Upkeep<'a> {
    term: &'a UploadTerm<'a>,
    uploader: &'a Uploader,
    /// The code of the last base that this process has taken.
    based_code: &'a mut Option<RunningCode>,
    /// `None` if the bucket must be listed first.
    survey: Option<Survey>,
    claim: LocationClaim,
    is_refused_for_good: bool,
    /// Whether a base was uploaded since the last list.
    has_new_base: bool,
    /// Whether nothing in the survey is left to delete.
    is_pruned: bool,
    /// Whether every base of the survey has data that was purged.
    lacks_clean_base: bool,
    read_back: Option<ReadBack>,
    /// The latest round, and whether it needs further steps.
    round: Option<ReadBackRound>,
    is_reading: bool,
    backoffs: [Backoff; UploadTask::COUNT],
    repairs: Backoff,
    begun: Option<Begun>,
}

impl<'a> Upkeep<'a> {
    pub(super) fn new(term: &'a UploadTerm<'a>, based_code: &'a mut Option<RunningCode>) -> Upkeep<'a> {
        Upkeep {
            term,
            uploader: term.uploader,
            based_code,
            survey: None,
            claim: LocationClaim::default(),
            is_refused_for_good: false,
            has_new_base: false,
            is_pruned: false,
            lacks_clean_base: false,
            read_back: None,
            round: None,
            is_reading: false,
            backoffs: Default::default(),
            repairs: Backoff::default(),
            begun: None,
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        loop {
            self.begin_order();
            if !self.step().await {
                sleep(POLL).await;
            }
        }
    }

    /// Takes the most urgent step. Returns whether there was one.
    async fn step(&mut self) -> bool {
        let purged_before = self.uploader.node.published.news_now().purged_before;
        self.survey.take_if(|survey| survey.purged_before != purged_before);
        if self.survey.is_none() {
            return self.list().await;
        }
        if !self.needs_base() {
            // A base whose upload seemed to fail may have arrived.
            self.note_success(UploadTask::Bases);
        } else if self.may_try(UploadTask::Bases) {
            self.take_base().await;
            return true;
        }
        // Pruning can take hours. Meanwhile, a takeover must be noticed, and an operator must get an answer.
        let is_round_due = self.round.is_none_or(|round| round.at.elapsed() >= ROUND_PERIOD);
        if is_round_due && self.read(true).await {
            return true;
        }
        if self.begun.is_some() && self.is_reading && self.read(false).await {
            return true;
        }
        self.prune().await || (self.is_reading && self.read(false).await)
    }

    fn may_try(&self, task: UploadTask) -> bool {
        self.backoffs[task as usize].is_over()
    }

    fn note_success(&mut self, task: UploadTask) {
        self.backoffs[task as usize] = Backoff::default();
        self.uploader.report.set_failure(task, None);
    }

    fn note_failure(&mut self, task: UploadTask, why: UploadError) {
        self.backoffs[task as usize].lengthen(2 * POLL, RETRY_PAUSE_MAX);
        if task != UploadTask::Pruning {
            self.finish_order(Err(OrderError::Failed(why.clone())));
        }
        self.uploader.report.set_failure(task, Some(why));
    }

    fn begin_order(&mut self) {
        let Some(order) = self.uploader.orders.next().filter(|_| self.begun.is_none()) else { return };
        self.begun = Some(Begun { order, has_base: false });
        if order.request == BaseRequest::TakeOver {
            self.claim = LocationClaim::Ordered;
        }
        // The operator has probably just removed the cause of a failure, so everything is tried again at once.
        self.backoffs = Default::default();
        self.repairs = Backoff::default();
        self.is_refused_for_good = false;
        self.survey = None;
        self.read_back = None;
    }

    fn finish_order(&mut self, outcome: OrderOutcome) {
        let Some(Begun { order, .. }) = self.begun.take() else { return };
        if outcome.is_ok() && order.request != BaseRequest::IfDamaged {
            self.uploader.report.facts().damage = None;
        }
        if self.claim == LocationClaim::Ordered {
            self.claim = LocationClaim::Lost;
        }
        // The operator's next command must see the result.
        self.uploader.report.update_notice();
        self.uploader.orders.finish(order, outcome);
    }

    /// Lists the bucket, unless that must wait. Returns whether it did.
    async fn list(&mut self) -> bool {
        let report = &self.uploader.report;
        if report.facts().refusal.is_some() {
            self.uploader.trim();
        }
        if self.is_refused_for_good || !self.may_try(UploadTask::Listing) {
            return false;
        }
        match survey(self.term, &mut self.claim).await {
            Ok(survey) => self.adopt(survey),
            Err(SurveyError::Failed(why)) => self.note_failure(UploadTask::Listing, why),
            Err(SurveyError::Refused(why)) => {
                self.term.stop();
                report.refuse(why.clone());
                self.is_refused_for_good = why.is_final();
                self.backoffs[UploadTask::Listing as usize].lengthen(RETRY_PAUSE_MAX, RETRY_PAUSE_MAX);
                self.finish_order(Err(OrderError::Refused(why)));
            }
        }
        true
    }

    fn adopt(&mut self, survey: Survey) {
        self.note_success(UploadTask::Listing);
        let report = &self.uploader.report;
        report.facts().refusal = None;
        report.facts().base_ms = survey.whole_base.map(|base| base.place.time_ms);
        if std::mem::take(&mut self.has_new_base) {
            if survey.whole_base.is_some() && survey.has_current_key {
                self.note_success(UploadTask::Bases);
                report.note_repair();
            } else {
                self.note_failure(UploadTask::Bases, UploadError::IncompleteBase);
            }
        } else if let Some(base) = survey.own_base().filter(|_| survey.whole_base.is_none() && !report.is_damaged()) {
            let problem = format!("a part of {} is missing", base.name());
            report.facts().damage = Some(Damage { problem, is_repaired: false });
        }
        if self.read_back.map(|it| *it.base()) != survey.whole_base {
            self.read_back = survey.whole_base.map(ReadBack::new);
            self.round = None;
            self.is_reading = false;
            self.lacks_clean_base = false;
        }
        self.is_pruned = false;
        self.survey = Some(survey);
    }

    fn running_code(&self) -> RunningCode {
        let published = &self.uploader.node.published;
        (published.running().source, published.news_now().is_converting)
    }

    fn needs_base(&self) -> bool {
        let Uploader { node, report, .. } = self.uploader;
        let Some(base) = self.survey.as_ref().filter(|it| it.has_current_key).and_then(|it| it.whole_base) else {
            return true;
        };
        // Unless the log has the code, a restore has only the present program, which may differ after each start.
        let has_code_in_log = node.program.replicates_code && node.published.running().carried.is_some();
        let lacks_code = !has_code_in_log && *self.based_code != Some(self.running_code());
        let is_ordered =
            self.begun.as_ref().is_some_and(|it| it.order.request != BaseRequest::IfDamaged && !it.has_base);
        let is_repair_due = report.is_damaged() && self.repairs.is_over();
        let has_gap = report.facts().gap_since.is_some();
        lacks_code || is_ordered || is_repair_due || has_gap || self.lacks_clean_base || self.is_outdated(&base)
    }

    fn is_outdated(&self, base: &Base) -> bool {
        let Uploader { node, backup, .. } = self.uploader;
        let for_forgetting = node.options.forget_after.map_or(Duration::MAX, |age| age / 8);
        let period = BASE_PERIOD_MAX.min(backup.period).min(for_forgetting);
        let age = Duration::from_millis(node.clock.now_ms().saturating_sub(base.place.time_ms));
        let has_changed = node.published.news_now().index > base.place.index;
        let weight_max = WEIGHT_PARTS_MIN.max(base.parts.saturating_mul(8)).saturating_mul(backup.part_bytes as u64);
        (age >= period && has_changed) || self.term.weight() >= weight_max || self.precedes_reset(base)
    }

    /// Returns whether the cluster's time was set back after `base`. Only a later base makes the times after that certain.
    fn precedes_reset(&self, base: &Base) -> bool {
        Duration::from_nanos(base.place.key.elapsed_ns) < self.uploader.node.published.time_jumps().reset_at()
    }

    async fn take_base(&mut self) {
        // Even after a failure, the next list must show what has arrived, and whether another cluster has taken over.
        let Survey { bases, series, .. } = self.survey.take().expect("a step lists the bucket first");
        let is_first = bases.last().is_none_or(|last| last.series != series);
        let code = self.running_code();
        let report = &self.uploader.report;
        report.facts().is_taking_base = true;
        let taken = self.term.take_base(series, is_first).await;
        report.facts().is_taking_base = false;
        if let Err(why) = taken {
            return self.note_failure(UploadTask::Bases, why);
        }
        *self.based_code = Some(code);
        self.has_new_base = true;
        if let Some(begun) = &mut self.begun {
            begun.has_base = true;
        }
        if report.is_damaged() {
            self.repairs.lengthen(REPAIR_PAUSE, BASE_PERIOD_MAX);
        }
    }

    /// Deletes some of what is no longer kept, if that is due. Returns whether it took a step.
    async fn prune(&mut self) -> bool {
        let Uploader { node, backup, report, .. } = self.uploader;
        // The earlier bases may be all that can be restored.
        let last_base = self.survey.as_ref().and_then(|survey| survey.whole_base);
        let is_last_base_good = last_base.is_some_and(|base| !self.precedes_reset(&base)) && !report.is_damaged();
        let is_allowed = is_last_base_good && self.may_try(UploadTask::Pruning);
        let Some(survey) = self.survey.as_mut().filter(|_| is_allowed) else { return false };
        let period_ms = backup.period.as_millis().try_into().unwrap_or(u64::MAX);
        let horizon = Horizon {
            kept_from: node.clock.deletion_time_ms(backup.period).map_or(0, |now_ms| now_ms.saturating_sub(period_ms)),
            // While the base for a purge cannot be uploaded, what has expired can still make room for it.
            purged_before: if self.lacks_clean_base { 0 } else { survey.purged_before },
        };
        if self.is_pruned && horizon.first_kept(&survey.bases) == 0 {
            return false;
        }

        let bases = survey.bases.clone();
        let is_purging = horizon.purged_before > 0 && report.facts().purged_before != horizon.purged_before;
        let step = move |backup: &ContinuousBackup| prune::step(backup, &bases, horizon, is_purging);
        let pruned = self.uploader.request(UploadStep::Prune, step).await;
        self.is_pruned = matches!(pruned, Ok(Pruned::Done));
        match pruned {
            Ok(Pruned::Done) if is_purging => report.facts().purged_before = horizon.purged_before,
            Ok(Pruned::Done) => {}
            Ok(Pruned::More(count)) => {
                survey.bases.drain(..count);
                // A base that did not fit may fit now.
                self.backoffs[UploadTask::Bases as usize].until = None;
            }
            Ok(Pruned::NeedsBase) => self.lacks_clean_base = true,
            Err(why) => {
                // Some of the bases may be gone.
                self.survey = None;
                self.note_failure(UploadTask::Pruning, why);
                return true;
            }
        }
        self.note_success(UploadTask::Pruning);
        true
    }

    /// Takes a step of reading back, unless that must wait. Returns whether it did.
    async fn read(&mut self, is_new_round: bool) -> bool {
        let Uploader { node, report, .. } = self.uploader;
        let Some(mut read_back) = self.read_back.filter(|_| self.may_try(UploadTask::Reading)) else { return false };
        // Until a base has closed a gap or replaced the damage, it only matters whether another cluster has taken over.
        let sent = self.term.sent().filter(|_| report.facts().gap_since.is_none() && !report.is_damaged());
        let lag_ms = report.lags_since().map_or(0, |since| since.elapsed().as_millis() as u64);
        let round = self.round.filter(|_| !is_new_round).unwrap_or_else(|| ReadBackRound {
            at: Instant::now(),
            time_ms: node.clock.now_ms().saturating_sub(lag_ms),
            goal: sent.unwrap_or_default(),
        });
        let step = move |backup: &ContinuousBackup| {
            let read = match sent {
                Some(_) => read_back.step(backup, round.goal, is_new_round).map(Some),
                None => {
                    read_back.has_later_base(backup).map(|has_later| has_later.then_some(ReadBackResult::LaterBase))
                }
            };
            match read {
                Err(KeepError::Bucket(error)) => Err(error),
                read => Ok((read_back, read)),
            }
        };

        report.facts().reading_since = Some(Instant::now());
        let result = self.uploader.request(UploadStep::ReadBack, step).await;
        report.facts().reading_since = None;
        match result {
            Err(why) => self.note_failure(UploadTask::Reading, why),
            Ok((read_back, read)) => {
                self.note_success(UploadTask::Reading);
                self.read_back = Some(read_back);
                self.round = Some(round);
                self.is_reading = read == Ok(Some(ReadBackResult::More));
                self.note_read(read, round);
            }
        }
        true
    }

    fn note_read(&mut self, read: Result<Option<ReadBackResult>, KeepError>, round: ReadBackRound) {
        let report = &self.uploader.report;
        match read {
            Ok(None | Some(ReadBackResult::More)) => {}
            Ok(Some(ReadBackResult::LaterBase)) => self.survey = None,
            Ok(Some(ReadBackResult::All)) => {
                report.facts().read_back_ms = Some(round.time_ms);
                if self.begun.as_ref().is_some_and(|it| it.has_base || it.order.request == BaseRequest::IfDamaged) {
                    self.finish_order(Ok(()));
                }
            }
            Err(error) => {
                report.facts().damage = Some(Damage { problem: error.to_string(), is_repaired: false });
                // The whole bucket may be gone, together with the record of this series.
                self.survey = None;
                if self.begun.as_ref().is_some_and(|it| it.has_base) {
                    self.finish_order(Err(OrderError::Damaged(Box::new(error))));
                }
            }
        }
    }
}
