//! Lists the timers, the open effects and the jobs of all rooms.

use std::collections::BTreeMap;

use conflux_core::mutation::SCHEDULE;
use conflux_core::sleep::{AllRooms, has_mutations};
use conflux_core::{
    Agenda, Container, Payload, RoomError, RoomName, Stamps, Store, agendas_since, on_copy, plain_json,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::replica::stored_job::{StoredJob, StoredRetry};

/// One part of a list covers at most this many rooms, and takes no further room once it has this many items.
const PART_MAX: usize = 4096;

/// An item shows this many bytes of its arguments.
const ARGUMENT_BYTES_MAX: usize = 200;

/// Selects timers, effects and jobs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PendingQuery {
    /// The beginning of the rooms' names.
    pub prefix: String,
    /// The only room.
    pub room: Option<RoomName>,
    /// The `next` of the previous part.
    pub after: Option<RoomName>,
    /// The mutation that a timer or a job runs or that gets the outcome of an effect, or the kind of an effect.
    pub mutation: Option<String>,
    /// The earliest time, in milliseconds since 1970. An open effect or job counts as due now.
    pub since_ms: Option<u64>,
    /// The latest time.
    pub until_ms: Option<u64>,
    /// Whether only the timers that were set under a wrong time are selected.
    pub wrong_time: bool,
}

/// A timer, an open effect or a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingItem {
    /// The room, unless the container has none.
    pub room: Option<RoomName>,
    /// The id. The timer of `wake` has none.
    pub id: Option<String>,
    /// The kind of an effect, or `None` for a timer and a job.
    pub effect: Option<String>,
    /// The mutation or method that a timer or a job runs, or that gets the outcome of an effect of `run`.
    pub mutation: Option<String>,
    /// The beginning of the arguments' JSON.
    pub args: String,
    /// The time of a timer, in milliseconds since 1970.
    pub time_ms: Option<u64>,
    /// Whether the timer was set at a time that is still in the future, for a later one.
    pub wrong_time: bool,
    /// Whether it repeats work from before an import, and so reaches nothing outside the scope of that import.
    pub repeated: bool,
    /// The progress of a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<PendingJob>,
}

/// The committed progress of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingJob {
    /// The table whose rows select the rooms.
    pub table: String,
    /// The value of each column that selects the rows.
    pub conditions: Map<String, Value>,
    /// The last room that has had its turn.
    pub cursor: Option<String>,
    /// The number of rooms in which the mutation has succeeded.
    pub rooms: u64,
    /// The number of rooms in which it has rejected, or that the job has given up.
    pub rejected: u64,
    /// The rooms that wait for another attempt.
    pub aside: Vec<AsideRoom>,
    /// Whether the cursor has passed the last room.
    pub is_scanned: bool,
}

/// A room that a job has set aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsideRoom {
    /// Its name.
    pub room: RoomName,
    /// The time of the next attempt, in milliseconds since 1970.
    pub time_ms: u64,
    /// Why the last attempt has failed.
    pub failure: String,
}

impl From<StoredJob> for PendingJob {
    fn from(job: StoredJob) -> PendingJob {
        let StoredJob { table, conditions, cursor, rooms, rejected, aside, is_scanned, .. } = job;
        let aside =
            aside.into_iter().map(|(room, StoredRetry { time, failure })| AsideRoom { room, time_ms: time, failure });
        PendingJob { table, conditions, cursor, rooms, rejected, aside: aside.collect(), is_scanned }
    }
}

/// One part of a list, in the order of the rooms.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PendingPart {
    /// The selected timers, effects and jobs.
    pub items: Vec<PendingItem>,
    /// The timers and effects that cannot be listed, because the container's code fails or has made them invalid.
    pub problems: Vec<String>,
    /// The number of rooms that this part covers.
    pub rooms: usize,
    /// The last of those rooms, if others follow.
    pub next: Option<RoomName>,
}

/// The parts of a room's schedule that a list shows. `schedule.js` describes them.
#[derive(Default, Deserialize)]
struct Schedule {
    timers: BTreeMap<String, ScheduledTimer>,
    effects: BTreeMap<String, ScheduledEffect>,
    #[serde(default)]
    jobs: BTreeMap<String, StoredJob>,
}

#[derive(Deserialize)]
struct ScheduledTimer {
    time: u64,
    mutation: String,
    args: Value,
    since: Option<u64>,
    repeat: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct ScheduledEffect {
    run: String,
    args: Value,
    done: Option<String>,
    repeat: Option<IgnoredAny>,
}

/// The timers and effects at one index. The methods block.
pub(crate) struct PendingWork<C: Container> {
    pub(crate) all: AllRooms<C>,
    now: Stamps,
}

impl<C: Container> PendingWork<C> {
    /// `clock_ms` is the agreed time.
    pub(crate) fn of(store: &Store<C>, clock_ms: u64) -> Self {
        let stamps = store.stamps();
        PendingWork { all: store.all_rooms(), now: Stamps { time_ms: stamps.time_ms.max(clock_ms), ..stamps } }
    }

    pub(crate) fn part(&self, query: &PendingQuery) -> Result<PendingPart, RoomError> {
        let after = query.after.as_deref().unwrap_or_default();
        let page = if query.room.is_some() { None } else { self.all.list(&query.prefix, after, PART_MAX)? };
        let (rooms, has_more) = match page {
            Some(page) => (page.rooms.into_iter().map(Some).collect(), page.more),
            None => (vec![query.room.clone()], false),
        };
        let mut part = PendingPart::default();
        for room in &rooms {
            let items = self.items_of(room.as_ref(), &mut part.problems)?;
            part.items.extend(items.into_iter().filter(|item| self.is_selected(item, query)));
            part.rooms += 1;
            if part.items.len() + part.problems.len() >= PART_MAX {
                break;
            }
        }
        if has_more || part.rooms < rooms.len() {
            part.next.clone_from(&rooms[part.rooms - 1]);
        }
        Ok(part)
    }

    pub(crate) fn count_wrong_timers(&self) -> Result<usize, RoomError> {
        let mut query = PendingQuery { wrong_time: true, ..PendingQuery::default() };
        let mut count = 0;
        while self.has_schedule() {
            let part = self.part(&query)?;
            count += part.items.len();
            query.after = part.next;
            if query.after.is_none() {
                break;
            }
        }
        Ok(count)
    }

    /// Returns whether the container has mutations, whose timers and effects conflux can change.
    pub(crate) fn has_schedule(&self) -> bool {
        has_mutations(&*self.all.container)
    }

    fn is_selected(&self, item: &PendingItem, query: &PendingQuery) -> bool {
        let time_ms = item.time_ms.unwrap_or(self.now.time_ms);
        let is_in_time = (query.since_ms.unwrap_or(0)..=query.until_ms.unwrap_or(u64::MAX)).contains(&time_ms);
        let is_named = query.mutation.is_none() || [&item.mutation, &item.effect].contains(&&query.mutation);
        is_in_time && is_named && (item.wrong_time || !query.wrong_time)
    }

    /// Returns the timers, effects and jobs of one room, and adds to `problems` what it cannot list.
    fn items_of(&self, room: Option<&RoomName>, problems: &mut Vec<String>) -> Result<Vec<PendingItem>, RoomError> {
        // A sleeping room has an alarm if it has a timer, an effect or a job.
        if let Some(room) = room
            && !self.all.is_awake(room)
            && self.all.row(room)?.and_then(|stored| stored.row?.alarms.timer).is_none()
        {
            return Ok(Vec::new());
        }
        let state = self.all.state_with(room)?;
        let agenda = self.agenda(&state, room);
        let own_problems = problems_of(&agenda);
        let wake = agenda.wake.unwrap_or_default();
        let effects = agenda.effects.unwrap_or_default();
        let is_idle = wake.is_none() && effects.is_empty() && agenda.jobs.is_empty();
        // The agenda of an ended room leaves out its timers.
        if is_idle && own_problems.is_empty() && agenda.is_ended == Ok(false) {
            return Ok(Vec::new());
        }
        let place = room.map(|room| format!("room {room:?}: ")).unwrap_or_default();
        problems.extend(own_problems.iter().map(|problem| format!("{place}{problem}")));

        let schedule = self.schedule(&state, room).map_err(|why| RoomError(format!("room {room:?}: {why}")))?;
        let blank = PendingItem {
            room: room.cloned(),
            id: None,
            effect: None,
            mutation: None,
            args: String::new(),
            time_ms: None,
            wrong_time: false,
            repeated: false,
            job: None,
        };
        let mut items = Vec::new();
        // A container uses either the schedule of mutations, or the exports `wake` and `effects`.
        if let Some(wake) = wake.filter(|_| schedule.timers.is_empty()) {
            let remaining = wake.remaining(self.now.time_ms, self.now.elapsed);
            let time_ms = wake.time_ms().or(Some(self.now.time_ms.saturating_add(remaining.as_millis() as u64)));
            items.push(PendingItem { mutation: wake.method.call_name().map(String::from), time_ms, ..blank.clone() });
        }
        if schedule.effects.is_empty() {
            items.extend(effects.into_iter().map(|effect| PendingItem {
                id: Some(effect.id.to_string()),
                effect: Some(effect.kind.to_string()),
                args: shortened(effect.arguments),
                ..blank.clone()
            }));
        }
        items.extend(schedule.timers.into_iter().map(|(id, timer)| PendingItem {
            id: Some(id),
            mutation: Some(timer.mutation),
            args: shortened(timer.args.to_string()),
            time_ms: Some(timer.time),
            // An earlier date cannot have come from the wrong time.
            wrong_time: timer.since.is_some_and(|since| self.now.time_ms < since && since <= timer.time),
            repeated: timer.repeat.is_some(),
            ..blank.clone()
        }));
        items.extend(schedule.effects.into_iter().map(|(id, effect)| PendingItem {
            id: Some(id),
            effect: Some(effect.run),
            mutation: effect.done,
            repeated: effect.repeat.is_some(),
            args: shortened(effect.args.to_string()),
            ..blank.clone()
        }));
        items.extend(schedule.jobs.into_iter().map(|(id, job)| PendingItem {
            id: Some(id),
            mutation: Some(job.mutation.clone()),
            args: shortened(Value::from(job.args.clone()).to_string()),
            repeated: job.repeat.is_some(),
            job: Some(job.into()),
            ..blank.clone()
        }));
        Ok(items)
    }

    /// Returns what a room of `state` asks the leader for.
    pub(crate) fn agenda(&self, state: &C::State, room: Option<&RoomName>) -> Agenda<C::Method> {
        let asked = (&[room.cloned()][..], true);
        on_copy::run(|| agendas_since(&*self.all.container, state, asked, &[], self.now.elapsed))
            .pop()
            .unwrap_or_default()
    }

    fn schedule(&self, state: &C::State, room: Option<&RoomName>) -> Result<Schedule, Box<dyn std::error::Error>> {
        let container = &*self.all.container;
        if !self.has_schedule() {
            return Ok(Schedule::default());
        }
        let mut json = Vec::new();
        match container.rooms().zip(room) {
            Some((rooms, room)) => rooms.export_room(state, room, &mut json)?,
            None => state.write_json(&mut json)?,
        }
        let fields = plain_json::entries(str::from_utf8(&json)?).unwrap_or_default();
        let Some((_, text)) = fields.iter().find(|(key, _)| key == SCHEDULE) else { return Ok(Schedule::default()) };
        Ok(plain_json::from_str(text)?)
    }
}

fn problems_of<M>(agenda: &Agenda<M>) -> Vec<String> {
    let mut problems = Vec::new();
    if let Err(failure) = &agenda.wake {
        problems.push(format!("the timer cannot be read: {failure}"));
    }
    if let Err(failure) = &agenda.effects {
        problems.push(format!("the effects cannot be read: {failure}"));
    }
    for effect in &agenda.listing.invalid {
        problems.push(format!("the effect {:?} cannot run: {}", effect.id, effect.failure));
    }
    problems
}

fn shortened(mut json: String) -> String {
    if json.len() > ARGUMENT_BYTES_MAX {
        json.truncate(json.floor_char_boundary(ARGUMENT_BYTES_MAX));
        json.push_str("...");
    }
    json
}
