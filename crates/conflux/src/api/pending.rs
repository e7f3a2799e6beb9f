//! Lists, cancels and corrects the timers, effects and jobs of all rooms, for an operator.

use conflux_core::addressing::check_room;
use conflux_core::mutation::RESCHEDULE;
use conflux_core::room_access::HAS_NO_ROOMS;
use conflux_core::{Container, EffectOutcome, RoomError, RoomName};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::node::Node;
use crate::base::process;
use crate::calls::outcome::PerformError;
use crate::node::leader_requests::MemberError;
use crate::replica::pending::{PendingItem, PendingPart, PendingQuery, PendingWork};
use crate::replica::rooms::leader_method;

/// The error with which a cancelled effect ends.
const CANCELLED: &str = "an operator has cancelled it. An earlier attempt may have succeeded";

const MOVE_NEEDS_MUTATION: &str = "timers are moved for one mutation at a time, because a move makes a date early that a user has \
    chosen. List them with `conflux pending --wrong-time`, and pass `--mutation NAME` for those whose dates came from `time`";

/// The timers of this many rooms are corrected at a time. Each room may have to be loaded.
const CONCURRENT_ROOMS: usize = 16;

/// One call corrects at most this many timers. Each takes a time that grows with the number of the room's timers.
const TIMERS_PER_CALL: usize = 32;

/// A change to timers and effects.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PendingChange {
    /// Removes the timer and the job with this id, and ends the effect with this id with an error.
    Cancel {
        /// The room, unless the container has none. A job does not need it.
        room: Option<RoomName>,
        /// The id.
        id: String,
    },
    /// Lets the delays of the timers that were set under a wrong time begin again, in one part of a list. The query must name
    /// their mutation.
    Move(PendingQuery),
    /// Accepts the dates of those timers.
    Keep(PendingQuery),
}

/// The result of a [`PendingChange`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PendingReport {
    /// The number of timers and effects that have changed.
    pub count: usize,
    /// The work that could not be done.
    pub problems: Vec<String>,
    /// As [`PendingPart::next`].
    pub next: Option<RoomName>,
}

pub(super) fn refused(why: impl ToString) -> MemberError {
    MemberError::Refused(why.to_string())
}

impl<C: Container> Node<C> {
    /// Runs `read` on a state that includes all calls that have ended.
    async fn read_pending<T: Send + 'static>(
        &self,
        read: impl FnOnce(PendingWork<C>) -> Result<T, RoomError> + Send + 'static,
    ) -> Result<T, MemberError> {
        self.await_latest().await?;
        let clock_ms = self.agreed_time_ms();
        let work = PendingWork::of(&self.local().store(), clock_ms);
        process::off_task(move || read(work)).await.map_err(refused)?.map_err(refused)
    }

    pub(super) async fn pending(&self, query: PendingQuery) -> Result<PendingPart, MemberError> {
        if !query.prefix.is_empty() && self.container().rooms().is_none() {
            return Err(refused(HAS_NO_ROOMS));
        }
        if query.room.is_some() {
            check_room(&*self.container(), query.room.as_ref()).map_err(refused)?;
        }
        self.read_pending(move |work| work.part(&query)).await
    }

    pub(super) async fn change_pending(&self, change: PendingChange) -> Result<PendingReport, MemberError> {
        self.await_latest().await?;
        // A leader of 0.1.14 would ignore the requests of `reschedule`.
        self.require_format_level("changing timers and effects")?;
        match change {
            PendingChange::Cancel { room, id } => self.cancel_pending(room, id).await,
            PendingChange::Move(PendingQuery { mutation: None, .. }) => Err(refused(MOVE_NEEDS_MUTATION)),
            PendingChange::Move(query) => self.retime("move", query).await,
            PendingChange::Keep(query) => self.retime("keep", query).await,
        }
    }

    /// Performs a request of `schedule.js`, and returns whether it has changed the room.
    async fn reschedule(&self, room: Option<&RoomName>, request: Value) -> Result<bool, MemberError> {
        let method = leader_method(&*self.container(), room, RESCHEDULE, vec![request]).map_err(refused)?;
        Ok(self.perform(method).await.map_err(refused)?.action.is_some())
    }

    async fn cancel_pending(&self, room: Option<RoomName>, id: String) -> Result<PendingReport, MemberError> {
        let room = match room {
            None if self.container().rooms().is_some() => {
                self.core().jobs(Some(&id)).await?.listed.first().map(|job| job.room.clone())
            }
            given => given,
        };
        check_room(&*self.container(), room.as_ref()).map_err(refused)?;
        let wanted_room = room.clone();
        let wanted_id = id.clone();
        let find = move |work: PendingWork<C>| {
            let room = wanted_room.as_ref();
            let effects = work.agenda(&*work.all.state_with(room)?, room).effects.unwrap_or_default();
            let effect = effects.into_iter().find(|effect| *effect.id == wanted_id);
            let outcome = effect.map(|effect| (effect.method)(EffectOutcome::Error(CANCELLED.into())));
            Ok((outcome, work.has_schedule()))
        };
        let (outcome, has_schedule) = self.read_pending(find).await?;
        let mut report = PendingReport::default();
        if let Some(method) = outcome {
            match self.perform(method).await {
                Ok(done) => report.count += usize::from(done.action.is_some()),
                // The schedule can drop an effect without its mutation, which may be the reason for the cancellation.
                Err(error @ PerformError::Failed { .. }) if has_schedule => {
                    report.problems.push(format!("the effect's mutation did not get the error, because it {error}"));
                }
                Err(error) => return Err(refused(error)),
            }
        }
        if has_schedule {
            report.count += usize::from(self.reschedule(room.as_ref(), json!({"cancel": id})).await?);
        }
        Ok(report)
    }

    async fn retime(&self, how: &str, query: PendingQuery) -> Result<PendingReport, MemberError> {
        let PendingPart { items, next, problems, .. } =
            self.pending(PendingQuery { wrong_time: true, ..query }).await?;
        let by_room = items.chunk_by(|one, other| one.room == other.room);
        let corrections = Vec::from_iter(by_room.map(|timers| self.retime_room(how, timers)));
        let reports: Vec<_> = stream::iter(corrections).buffered(CONCURRENT_ROOMS).collect().await;
        let count = reports.iter().map(|report| report.count).sum();
        let failures = reports.into_iter().flat_map(|report| report.problems);
        Ok(PendingReport { count, problems: problems.into_iter().chain(failures).collect(), next })
    }

    /// Corrects the `timers` of one room.
    async fn retime_room(&self, how: &str, timers: &[PendingItem]) -> PendingReport {
        let room = timers[0].room.as_ref();
        let mut report = PendingReport::default();
        for part in timers.chunks(TIMERS_PER_CALL) {
            let ids = Vec::from_iter(part.iter().map(|timer| &timer.id));
            let problem = match self.reschedule(room, json!({"retime": how, "ids": ids})).await {
                Ok(true) => {
                    report.count += part.len();
                    continue;
                }
                Ok(false) => "its timers have changed meanwhile".into(),
                Err(error) => error.to_string(),
            };
            report.problems.push(room.map_or(problem.clone(), |room| format!("room {room:?}: {problem}")));
            break;
        }
        report
    }
}
