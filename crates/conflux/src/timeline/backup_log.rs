//! Lists the calls in a continuous backup. It reads no base and runs no code of the container.

use std::ops::ControlFlow;

use conflux_core::{Batch, Container, DecidedCall, Header, Incarnation, Index, Record, SessionId, Verdict};
use serde_json::Value;

use crate::archive::keep::doubt::StampCheck;
use crate::archive::keep::names::Base;
use crate::archive::keep::walk::{ObjectCounter, decode, lineage_around, point_of};
use crate::archive::keep::{BackupPoint, ContinuousBackup, KeepError, Progress};
use crate::disk::history::segment::HistoryPoint;
use crate::timeline::answer::{CallOutcome, CallResult, LoggedCall};
use crate::timeline::log::{Selection, describe, entry, narrow};
use crate::timeline::query::LogQuery;

/// One end of the listed span.
struct Bound {
    point: BackupPoint,
    /// Follows the stamps until the bound is passed, if it is a time.
    check: Option<StampCheck>,
    is_passed: bool,
}

impl Bound {
    /// Creates a bound that follows the `earlier` bases and the first of the `later` ones.
    fn new(point: BackupPoint, (earlier, later): (&[Base], &[Base]), is_passed: bool) -> Bound {
        let mut check = matches!(point, BackupPoint::Time(_)).then(|| StampCheck::new(point.time_ms()));
        if let Some(check) = &mut check {
            earlier.iter().chain(&later[..1]).for_each(|base| check.observe(base.place));
        }
        Bound { point, check: if is_passed { None } else { check }, is_passed }
    }

    /// Takes in the next batch, or the end of the backup. `index` is the last one before it, and `bases` are those of the walk.
    fn observe<C: Container>(
        &mut self,
        backup: &ContinuousBackup,
        bases: &[Base],
        next: Option<HistoryPoint>,
        index: Index,
    ) -> Result<(), KeepError> {
        let Some(check) = &mut self.check else { return Ok(()) };
        if let Some(next) = next.filter(|next| next.time_ms <= self.point.time_ms()) {
            check.observe(next);
            return Ok(());
        }
        self.is_passed = true;
        let before = bases.iter().rposition(|base| next.is_none_or(|next| base.place.key < next.key)).unwrap_or(0);
        let checked = backup.check_stamps::<C>(check, next, &bases[before..], index);
        self.check = None;
        checked
    }
}

impl ContinuousBackup {
    /// Returns the id of the cluster of each base, in hexadecimal. Blocks.
    ///
    /// # Errors
    /// Fails if the bucket cannot be listed, or has no backup.
    #[doc(hidden)]
    pub fn cluster_ids(&self) -> Result<Vec<String>, KeepError> {
        Ok(self.bases_without_copies()?.iter().map(|base| format!("{:x}", base.series.cluster)).collect())
    }

    /// Passes the calls after `since` and up to `until` to `visit`, oldest first, until it returns `Break`. Without `since`, it
    /// begins with the oldest base. Blocks.
    ///
    /// There is one entry for each room that a call has changed, and one for each upgrade. With [`LogQuery::rejected`], the
    /// entries are the rejected and failed calls instead. Of the `query`, only the filters apply. No entry names its node.
    ///
    /// Returns the number of calls that a filter has skipped because their leader had no audit.
    ///
    /// # Errors
    /// Fails if the backup does not reach back to `since`, if it has a gap, or if a clock was wrong around one of the bounds.
    pub fn log<C: Container>(
        &self,
        since: Option<BackupPoint>,
        until: BackupPoint,
        query: &LogQuery,
        progress: Progress<'_>,
        visit: &mut dyn FnMut(LoggedCall) -> ControlFlow<()>,
    ) -> Result<u64, KeepError> {
        let bases = self.bases_without_copies()?;
        let first = since.map_or(Ok(0), |since| since.base_in(&bases))?;
        let last = until.base_in(&bases)?;
        let mut counter = ObjectCounter::new(progress);
        let mut selection = Selection::new(query);

        // A restore begins a new lineage, so a span may have several.
        let mut start = first;
        while start <= last {
            let around = lineage_around(&bases, start);
            let (_, walked) = around;
            let is_last = start + walked.len() > last;
            let own_since = since.filter(|_| start == first);
            let is_timed = matches!(own_since, Some(BackupPoint::Time(_)));
            let mut since = Bound::new(own_since.unwrap_or(BackupPoint::Latest), around, !is_timed);
            let after = if let Some(BackupPoint::Index(index)) = own_since { Some(index) } else { None };
            let mut until = Bound::new(if is_last { until } else { BackupPoint::Latest }, around, false);

            let mut index = walked[0].place.index;
            let visit_batch = &mut |header: &Header, bytes: &[u8]| {
                since.observe::<C>(self, walked, Some(point_of(header)), header.base)?;
                until.observe::<C>(self, walked, Some(point_of(header)), header.base)?;
                if until.is_passed || header.base > until.point.index() {
                    return Ok(ControlFlow::Break(()));
                }
                let batch = decode::<C>(header, bytes)?;
                index = header.base.plus(batch.actions() + u64::from(batch.upgrade().is_some()));
                if since.is_passed {
                    let is_within = |call: &LoggedCall| Some(call.index) > after && call.index <= until.point.index();
                    entries(&batch, query.rejected)
                        .into_iter()
                        .filter(is_within)
                        .for_each(|call| selection.offer(call));
                }
                Ok(selection.calls.drain(..).try_for_each(&mut *visit))
            };
            if self.walk::<C>(walked, walked[0].place, &mut counter, visit_batch)?.is_break() {
                break;
            }
            since.observe::<C>(self, walked, None, index)?;
            until.observe::<C>(self, walked, None, index)?;
            start += walked.len();
        }
        Ok(selection.unrecorded)
    }
}

/// Returns the changes of a batch, or its calls that were `rejected` or have failed.
fn entries<C: Container>(batch: &Batch<C>, rejected: bool) -> Vec<LoggedCall> {
    let header = &batch.header;
    if let Some(upgrade) = batch.upgrade().filter(|_| !rejected) {
        let result = CallResult::new(CallOutcome::Upgrade, Some(upgrade.note().to_string()));
        return vec![entry(header, 0, header.base.next(), upgrade.by(), result)];
    }
    // Only the table of sessions in a base has the names of the nodes.
    let session = SessionId { node: "".into(), incarnation: Incarnation(0), number: 0 };
    let mut index = header.base;
    let mut entries = Vec::new();
    for (position, record) in batch.records.iter().enumerate() {
        let Record::Call { number, chosen, audit, verdict, .. } = record else { continue };
        index = index.plus(matches!(verdict, Verdict::Action(_)).into());
        let is_wanted = match verdict {
            Verdict::Action(_) => !rejected,
            Verdict::Nothing | Verdict::Repeated => false,
            Verdict::Rejected(_) | Verdict::Failed(_) | Verdict::Conflict => rejected,
        };
        let request_id = chosen.as_ref().map(|chosen| &*chosen.id);
        let call = DecidedCall {
            position,
            index,
            session: &session,
            number: *number,
            request_id,
            audit: audit.as_deref(),
            verdict,
        };
        if is_wanted && let Some(logged) = describe(header, &call) {
            entries.extend(by_room(logged).into_iter().filter(|entry| !is_without_change(entry)));
        }
    }
    entries
}

/// Returns an entry for each part of a call's action.
fn by_room(call: LoggedCall) -> Vec<LoggedCall> {
    match call.parts.as_ref().and_then(Value::as_array) {
        Some(parts) => parts.iter().filter_map(|part| Some(narrow(part["room"].as_str()?, call.clone()))).collect(),
        None => vec![call],
    }
}

/// Returns whether an action only puts a room to sleep, loads it, or carries the result of a mutation.
fn is_without_change(call: &LoggedCall) -> bool {
    let Some(action) = call.result.action.as_ref().and_then(Value::as_object) else { return false };
    let is_move = call.room.is_some()
        && action.len() == 1
        && ["asleep", "loaded"].iter().any(|key| action.get(*key) == Some(&Value::Bool(true)));
    is_move || (action.contains_key("type") && action.get("patch").and_then(Value::as_array).is_some_and(Vec::is_empty))
}
