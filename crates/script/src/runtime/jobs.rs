//! Reads and advances the jobs that `each` has put into a room's state. `schedule.js` adds and removes them, and describes their form.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::lookups::{LookupError, LookupMistake, Seeker};
use conflux_core::mutation::{EACH, FINISH, RESCHEDULE, STEP};
use conflux_core::reach::NEEDS_ROOMS;
use conflux_core::tables::Entries;
use conflux_core::{Failure, Job, JobProgress, Lookup, RoomName, StepRefusal, level, plain_json};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::base::call::Method;
use crate::runtime::exports::Script;
use crate::runtime::rooms::key;
use crate::tree::{ObjectBuilder, Tree};

/// A job takes no further room while this many are set aside.
const ASIDE_MAX: usize = 100;

/// At most this many jobs of a room wait for rooms in which they have failed. That is half of `JOBS_MAX` in `schedule.js`, so a room
/// in which a mutation always fails cannot keep the starting room from starting jobs.
const WAITING_MAX: usize = 128;

/// As for a timer, the first retry follows after a minute. The pause doubles with each failure, up to an hour. The leader
/// relies on that limit in `job_plans.rs`.
const RETRY_MINUTES_MAX: f64 = 60.0;
const MINUTE_MS: f64 = 60_000.0;

/// The number of steps in a job's first batch. Steps behind the last room are wasted, so later batches grow with the job.
const FIRST_STEPS: usize = 4;

/// The reason why a job cannot start, or cannot continue after an upgrade.
#[derive(Debug, thiserror::Error)]
pub(super) enum JobMisfit {
    #[error("{NEEDS_ROOMS}, so one mutation can change all rows")]
    NoRooms,
    #[error("its conditions cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    #[error(transparent)]
    Lookup(#[from] LookupMistake),
    #[error("the rooms of the table {table:?} have no mutation {mutation:?}; their mutations are: {}", known.join(", "))]
    UnknownMutation { table: String, mutation: String, known: Vec<String> },
    #[error(transparent)]
    Level(#[from] Failure),
}

/// The arguments of a call of [`STEP`] or [`FINISH`].
#[derive(Deserialize)]
pub(super) struct JobCall {
    pub(super) id: String,
    number: u64,
    #[serde(default)]
    pub(super) refusal: Option<StepRefusal>,
}

impl JobCall {
    pub(super) fn of(call: &Method) -> Option<JobCall> {
        if [STEP, FINISH].contains(&call.name()) { plain_json::from_str(call.arguments()).ok() } else { None }
    }

    /// Returns the call that records the refusal of `call`, unless that call records one itself.
    pub(super) fn refused(call: &Method, refusal: StepRefusal) -> Option<Method> {
        let arguments = JobCall::of(call).filter(|arguments| arguments.refusal.is_none())?;
        Some(JobCall { refusal: Some(refusal), ..arguments }.into_method(call.name(), call.room()))
    }

    fn into_method(self, name: &str, room: Option<&RoomName>) -> Method {
        let mut arguments = vec![self.id.into(), self.number.into()];
        arguments.extend(self.refusal.map(|refusal| json!(refusal)));
        Method::new(name, arguments).with_room(room)
    }
}

/// Returns whether a call starts, advances or ends a job.
pub(super) fn is_job_call(call: &Method) -> bool {
    [EACH, STEP, FINISH].contains(&call.name())
}

/// The work of a job's next step.
pub(super) enum NextStep {
    /// The job waits for a retry, or has nothing left but its end.
    Idle,
    /// No room follows the cursor.
    EndOfScan,
    Visit(Visit),
}

/// The turn of one room.
pub(super) struct Visit {
    pub(super) room: RoomName,
    /// Whether the room was set aside. Otherwise it follows the cursor.
    is_retry: bool,
    /// Whether the room has a matching row. One that was set aside may have lost it.
    pub(super) matches: bool,
}

/// The result of a [`Visit`].
#[derive(Clone, Copy)]
pub(super) enum Visited<'a> {
    Succeeded,
    Rejected,
    /// The mutation has not run, and will not.
    Skipped,
    Failed(&'a str),
    /// The step has reached a held room, which this sentence names.
    Held(&'a str),
    /// The mutation cannot take effect for this reason, and is not retried.
    GivenUp(&'a str),
}

impl<'a> Visited<'a> {
    /// Returns the result of a visit by a step that only records a `refusal`.
    pub(super) fn of_refusal(refusal: &'a StepRefusal, visit: &Visit, starting_room: Option<&RoomName>) -> Visited<'a> {
        match refusal {
            StepRefusal::Rejection => Visited::Rejected,
            StepRefusal::Failure(failure) => Visited::Failed(failure),
            StepRefusal::Held(reason) => Visited::Held(reason),
            StepRefusal::Full { reason, reached } => {
                // The leader has judged a run in which the earlier steps of the batch took effect. If those have changed which
                // rooms match, the refusal may be meant for another room.
                let is_meant = reached.contains(&visit.room) || starting_room == Some(&visit.room);
                if is_meant { Visited::GivenUp(reason) } else { Visited::Failed(reason) }
            }
        }
    }
}

/// A job after one of its calls.
pub(super) struct AdvancedJob {
    pub(super) job: Tree,
    /// A sentence for the operator, if the call has given up rooms.
    pub(super) problem: Option<String>,
}

/// One job in a schedule.
#[derive(Clone, Copy)]
pub(super) struct StoredJob<'a> {
    tree: &'a Tree,
    table: &'a str,
    conditions: &'a Tree,
    pub(super) mutation: &'a str,
    pub(super) args: &'a Tree,
    aside: &'a Tree,
}

fn number_in(object: &Tree, name: &str) -> f64 {
    if let Some(Tree::Number(number)) = object.field(name) { *number } else { 0.0 }
}

#[expect(clippy::cast_sign_loss, reason = "a job stores whole numbers from 0 on")]
fn count_in(object: &Tree, name: &str) -> u64 {
    number_in(object, name) as u64
}

/// Returns the retry that follows the failure of the `last` one, or a first failure.
fn next_retry(last: Option<&Tree>, failure: &str, now_ms: f64) -> Tree {
    let minutes = last.map_or(1.0, |last| (2.0 * number_in(last, "minutes")).clamp(1.0, RETRY_MINUTES_MAX));
    let mut retry = ObjectBuilder::with_capacity(3);
    retry.add(b"time", Tree::number(now_ms + minutes * MINUTE_MS));
    retry.add(b"minutes", Tree::number(minutes));
    retry.add(b"failure", Tree::text(failure.as_bytes()));
    retry.build()
}

/// Returns the time of the failure that a retry follows.
fn failed_at(retry: &Tree) -> f64 {
    number_in(retry, "time") - number_in(retry, "minutes") * MINUTE_MS
}

/// Returns whether a retry may run. Its failure lies in the future if the cluster's time has been set back since then.
fn is_retry_due(retry: &Tree, has_come: impl Fn(f64) -> bool) -> bool {
    has_come(number_in(retry, "time")) || !has_come(failed_at(retry))
}

/// Returns whether a room was set aside because of a hold.
fn is_held(retry: &Tree) -> bool {
    retry.field("isHeld").is_some()
}

fn failure_of(retry: &Tree) -> &str {
    retry.field("failure").and_then(Tree::as_str).unwrap_or_default()
}

/// Returns the end of a sentence about a failure that is retried.
fn retry_text(retry: &Tree) -> String {
    let pause = match count_in(retry, "minutes") {
        1 => "a minute".to_owned(),
        minutes => format!("{minutes} minutes"),
    };
    format!("is tried again after {pause}: {}", failure_of(retry))
}

fn increase(job: &mut Tree, count: &str) {
    let increased = number_in(job, count) + 1.0;
    job.put(key(count), Tree::number(increased));
}

/// Counts a room as a rejection, and stores its name for the operator.
fn give_up(job: &mut Tree, room: &RoomName, reason: &str) {
    increase(job, "rejected");
    let earlier = job.field("givenUp").filter(|rooms| rooms.is_object());
    let mut rooms = earlier.cloned().unwrap_or_else(|| ObjectBuilder::default().build());
    if rooms.len() < JobProgress::GIVEN_UP_MAX {
        rooms.put(key(room), Tree::text(reason.as_bytes()));
        job.put(key("givenUp"), rooms);
    }
}

impl<'a> StoredJob<'a> {
    fn of(tree: &'a Tree) -> Option<StoredJob<'a>> {
        Some(StoredJob {
            tree,
            table: tree.field("table")?.as_str()?,
            conditions: tree.field("where")?,
            mutation: tree.field("mutation")?.as_str()?,
            args: tree.field("args").filter(|args| args.is_list())?,
            aside: tree.field("aside").filter(|aside| aside.is_object())?,
        })
    }

    /// Returns the mark of the repeated work that has started the job.
    pub(super) fn repeat(self) -> Option<&'a Tree> {
        self.tree.field("repeat")
    }

    fn cursor(self) -> Option<&'a str> {
        self.tree.field("cursor")?.as_str()
    }

    fn steps(self) -> u64 {
        ["rooms", "rejected", "otherSteps"].iter().map(|name| count_in(self.tree, name)).fold(0, u64::saturating_add)
    }

    fn is_scanned(self) -> bool {
        self.tree.field("isScanned").is_some()
    }

    fn takes_rooms(self) -> bool {
        !self.is_scanned() && self.aside.len() < ASIDE_MAX
    }

    /// Returns whether a room is set aside for another reason than a hold.
    fn has_failures(self) -> bool {
        let mut has_failures = false;
        self.aside.each_property(|_, retry| has_failures |= !is_held(retry));
        has_failures
    }

    /// Returns whether the job has passed its last room, and waits for a room in which it has failed.
    fn is_waiting(self) -> bool {
        self.is_scanned() && self.has_failures()
    }

    /// Returns whether only the job's end is left.
    pub(super) fn is_finishing(self) -> bool {
        self.is_scanned() && self.aside.len() == 0
    }

    /// Returns whether the job's end may be tried. `has_come` returns whether a time has been reached.
    pub(super) fn may_finish(self, has_come: impl Fn(f64) -> bool) -> bool {
        self.is_finishing() && self.tree.field("doneRetry").is_none_or(|retry| is_retry_due(retry, has_come))
    }

    /// Returns the name and the arguments of the mutation `done`, if the job has one.
    pub(super) fn done(self) -> Option<(&'a Tree, Tree)> {
        let name = self.tree.field("done")?;
        let mut counts = ObjectBuilder::with_capacity(2);
        for count in ["rooms", "rejected"] {
            counts.add(count.as_bytes(), Tree::number(number_in(self.tree, count)));
        }
        let mut arguments = vec![counts.build()];
        arguments.extend(self.args.items().cloned());
        Some((name, Tree::list(arguments)))
    }

    /// Returns the rooms that are set aside, each with its retry.
    fn retries(self) -> Vec<(RoomName, &'a Tree)> {
        let mut retries = Vec::with_capacity(self.aside.len());
        self.aside.each_property(|name, retry| {
            let room = std::str::from_utf8(name.text()).ok().and_then(|name| RoomName::new(name).ok());
            retries.extend(room.map(|room| (room, retry)));
        });
        retries
    }

    fn given_up(self) -> BTreeMap<String, String> {
        let mut reasons = BTreeMap::new();
        if let Some(rooms) = self.tree.field("givenUp").filter(|rooms| rooms.is_object()) {
            rooms.each_property(|room, reason| {
                let room = String::from_utf8_lossy(room.text()).into_owned();
                reasons.insert(room, reason.as_str().unwrap_or_default().to_owned());
            });
        }
        reasons
    }

    /// Returns the time from which the job has work.
    fn due_ms(self) -> Option<u64> {
        if self.takes_rooms() {
            return Some(0);
        }
        if self.is_finishing() {
            return Some(self.tree.field("doneRetry").map_or(0, |retry| count_in(retry, "time")));
        }
        self.retries().into_iter().map(|(_, retry)| count_in(retry, "time")).min()
    }

    /// Returns the number of calls that are worth a place in the next batch.
    fn calls_max(self) -> usize {
        match self.takes_rooms() {
            true => usize::try_from(self.steps().saturating_mul(2)).unwrap_or(usize::MAX).max(FIRST_STEPS),
            false => self.aside.len().max(1),
        }
    }

    fn latest_failure(self) -> Option<String> {
        let mutation = self.mutation;
        if let Some(retry) = self.tree.field("doneRetry") {
            return Some(format!("the end of the job of {mutation} has failed, and {}", retry_text(retry)));
        }
        let retries = self.retries().into_iter();
        let (room, retry) = retries.max_by(|(_, one), (_, other)| failed_at(one).total_cmp(&failed_at(other)))?;
        Some(format!("the job of {mutation} has set the room {room:?} aside, which {}", retry_text(retry)))
    }

    /// Returns the job after a step has found no further room. `schedule` has the jobs of its starting room.
    pub(super) fn after_scan(self, schedule: &Tree) -> AdvancedJob {
        let mut job = self.tree.clone();
        increase(&mut job, "otherSteps");
        job.put(key("isScanned"), Tree::Bool(true));
        if !self.has_failures() || waiting_jobs(schedule) < WAITING_MAX {
            return AdvancedJob { job, problem: None };
        }

        let mut names = Vec::new();
        let mut aside = self.aside.clone();
        for (room, retry) in self.retries().into_iter().filter(|(_, retry)| !is_held(retry)) {
            give_up(&mut job, &room, failure_of(retry));
            aside.remove(key(&room));
            names.push(room.to_string());
        }
        job.put(key("aside"), aside);
        let problem = format!(
            "the job of {} has given up the rooms in which it has failed, because {WAITING_MAX} other jobs already wait for \
             retries: {}",
            self.mutation,
            names.join(", ")
        );
        AdvancedJob { job, problem: Some(problem) }
    }

    /// Returns the job after a room has had its turn.
    pub(super) fn after_visit(self, visit: &Visit, result: Visited<'_>, now_ms: f64) -> AdvancedJob {
        let mut job = self.tree.clone();
        let mut problem = None;
        match result {
            Visited::Succeeded => increase(&mut job, "rooms"),
            Visited::Rejected => increase(&mut job, "rejected"),
            Visited::Skipped | Visited::Failed(_) | Visited::Held(_) => increase(&mut job, "otherSteps"),
            Visited::GivenUp(reason) => {
                give_up(&mut job, &visit.room, reason);
                problem =
                    Some(format!("the job of {} has given up the room {:?}: {reason}", self.mutation, visit.room));
            }
        }
        if !visit.is_retry {
            job.put(key("cursor"), Tree::text(visit.room.as_bytes()));
        }
        let mut aside = self.aside.clone();
        match result {
            Visited::Failed(failure) | Visited::Held(failure) if !bugs::is(Bug::FailedRoomIsSkipped) => {
                let mut retry = next_retry(self.aside.field(&visit.room), failure, now_ms);
                if matches!(result, Visited::Held(_)) {
                    retry.put(key("isHeld"), Tree::Bool(true));
                }
                aside.put(key(&visit.room), retry);
            }
            _ => aside.remove(key(&visit.room)),
        }
        job.put(key("aside"), aside);
        AdvancedJob { job, problem }
    }

    /// Returns the job after its end has failed.
    pub(super) fn after_failed_end(self, failure: &str, now_ms: f64) -> AdvancedJob {
        let mut job = self.tree.clone();
        job.put(key("doneRetry"), next_retry(self.tree.field("doneRetry"), failure, now_ms));
        AdvancedJob { job, problem: None }
    }
}

/// Counts the jobs of a schedule that wait for rooms in which they have failed.
fn waiting_jobs(schedule: &Tree) -> usize {
    let mut count = 0;
    if let Some(jobs) = schedule.field("jobs") {
        jobs.each_property(|_, job| count += usize::from(StoredJob::of(job).is_some_and(StoredJob::is_waiting)));
    }
    count
}

/// Returns a schedule in which the job `id` has a new value.
pub(super) fn with_job(schedule: &Tree, id: &str, job: Tree) -> Tree {
    let mut schedule = schedule.clone();
    schedule.change(key("jobs"), |jobs| jobs.put(key(id), job));
    schedule
}

/// Checks the arguments of `each` against the tables of a script with rooms. `conditions` is JSON.
pub(super) fn check_start(
    script: Option<&Script>,
    table: &str,
    conditions: &str,
    mutation: &str,
) -> Result<(), JobMisfit> {
    script.ok_or(JobMisfit::NoRooms)?.check_job(table, plain_json::from_str(conditions)?, mutation)?;
    Ok(level::require_newest("a job")?)
}

impl Script {
    /// Returns a job of a room's state.
    pub(super) fn job<'a>(&self, own: &'a Tree, id: &str) -> Option<StoredJob<'a>> {
        StoredJob::of(self.scheduled(own, "jobs")?.field(id)?)
    }

    /// Checks that an index serves a job, and that the rooms of its table have its mutation.
    fn check_job(&self, table: &str, conditions: Value, mutation: &str) -> Result<(), JobMisfit> {
        let lookup = Lookup::parse(table, conditions, &Value::Null)?;
        let scan = lookup.scan_of_job(&self.tables, None)?;
        let kind = self.kind_named(scan.table.kind.as_deref());
        if kind.has_mutation(mutation) {
            return Ok(());
        }
        let known = kind.methods.iter().filter(|name| kind.has_mutation(name)).cloned().collect();
        Err(JobMisfit::UnknownMutation { table: table.into(), mutation: mutation.into(), known })
    }

    /// Returns the open jobs of a room's state.
    pub(super) fn jobs(&self, own: &Tree, room: Option<&RoomName>) -> Vec<Job<Method>> {
        let mut jobs = Vec::new();
        if let Some(stored) = self.scheduled(own, "jobs") {
            stored.each_property(|id, job| {
                let id = String::from_utf8_lossy(id.text());
                jobs.extend(StoredJob::of(job).map(|job| self.describe_job(&id, job, room)));
            });
        }
        jobs
    }

    fn describe_job(&self, id: &str, job: StoredJob<'_>, room: Option<&RoomName>) -> Job<Method> {
        let StoredJob { table, mutation, .. } = job;
        let conditions = job.conditions.to_value();
        let is_finishing = job.is_finishing();
        // The end of a job needs neither its table nor its mutation.
        let misfit = if is_finishing { None } else { self.check_job(table, conditions.clone(), mutation).err() };
        let due_ms = if misfit.is_some() { None } else { job.due_ms() };
        let is_paused = misfit.is_some() || job.aside.len() >= ASIDE_MAX;
        let failure = misfit.map(|misfit| {
            format!("the job {id} of {mutation} waits until it is cancelled, or until new code fits it again: {misfit}")
        });
        let progress = JobProgress {
            id: id.into(),
            table: table.into(),
            conditions,
            mutation: mutation.into(),
            cursor: job.cursor().map(str::to_owned),
            rooms: count_in(job.tree, "rooms"),
            rejected: count_in(job.tree, "rejected"),
            given_up: job.given_up(),
            aside: job.aside.len(),
            is_paused,
            failure: failure.or_else(|| job.latest_failure()),
        };

        let id = id.to_owned();
        let room = room.cloned();
        let steps = job.steps();
        let method = move |position: usize, refusal: Option<&StepRefusal>| {
            // The job ends as if `done` had rejected.
            if is_finishing && let Some(StepRefusal::Full { reason, .. }) = refusal {
                let request = json!({"finished": id, "rejection": reason});
                return Method::new(RESCHEDULE, vec![request]).with_room(room.as_ref());
            }
            let (name, number) = if is_finishing { (FINISH, 0) } else { (STEP, steps.saturating_add(position as u64)) };
            JobCall { id: id.clone(), number, refusal: refusal.cloned() }.into_method(name, room.as_ref())
        };
        Job { progress, due_ms, is_finishing, calls_max: job.calls_max(), method: Arc::new(method) }
    }

    /// Finds the work of a job's next step. A retry that is due goes before the next room.
    pub(super) fn next_step(&self, job: StoredJob<'_>, seeker: &Seeker, now_ms: f64) -> Result<NextStep, LookupError> {
        let lookup = Lookup::parse(job.table, job.conditions.to_value(), &Value::Null)?;
        let has_come = |time_ms: f64| time_ms <= now_ms;
        if let Some((room, _)) = job.retries().into_iter().find(|(_, retry)| is_retry_due(retry, has_come)) {
            let mut scan = lookup.scan_of_job(&self.tables, None)?;
            let name = Value::from(&*room);
            scan.range = (Bound::Included(name.clone()), Bound::Included(name));
            let matches = !seeker.rows(&scan)?.is_empty();
            return Ok(NextStep::Visit(Visit { room, is_retry: true, matches }));
        }
        if !job.takes_rooms() {
            return Ok(NextStep::Idle);
        }

        let room_after = |cursor: Option<&str>| -> Result<Option<RoomName>, LookupError> {
            let rows = seeker.rows(&lookup.scan_of_job(&self.tables, cursor)?)?;
            let Some(row) = rows.first() else { return Ok(None) };
            let room = RoomName::new(row.get("room").and_then(Value::as_str).unwrap_or_default());
            let unreadable = |error| Failure { message: format!("a row has no valid room: {error}"), at: None };
            Ok(Some(room.map_err(unreadable)?))
        };
        let mut next = room_after(job.cursor())?;
        if bugs::is(Bug::CursorIsACount) {
            next = room_after(None)?;
            for _ in 0..job.steps() {
                let Some(room) = next.take() else { break };
                next = room_after(Some(&room))?;
            }
        }
        Ok(next.map_or(NextStep::EndOfScan, |room| NextStep::Visit(Visit { room, is_retry: false, matches: true })))
    }
}
