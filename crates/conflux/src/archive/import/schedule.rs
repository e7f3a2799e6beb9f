//! Decides which timers, effects and jobs of mutations an imported room keeps. `schedule.js` describes their form.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::mutation::{ROOM_EFFECT, SCHEDULE, UNTIL_OF_REPEAT_MS};
use conflux_core::{Digest, Random, RoomScope, plain_json};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::base::clock::about;
use crate::replica::stored_job::StoredJob;

/// The mark of repeated work names at most this many single rooms of the scope, and as many timers. Each marked timer has a copy.
const MARKED_NAMES_MAX: usize = 256;

/// How the timers, effects and jobs in the file are treated.
#[derive(Clone, Copy)]
pub(super) enum Rule<'a> {
    /// Nothing outside the scope happens again. The timers up to `now_ms`, and the effects since `export_ms`, may have run
    /// already. If the file is the way back from an import, only those with the ids in `continued` may have.
    Repair { export_ms: u64, now_ms: u64, continued: Option<&'a [String]> },
    /// All are kept. The deadlines of effects move by the difference between the two clusters' `elapsed`.
    Release { elapsed_shift_ms: i128 },
}

impl Rule<'_> {
    /// Returns whether the work with this id may have run since the export.
    fn may_have_run(self, id: &String) -> bool {
        match self {
            Rule::Repair { continued: Some(ids), .. } => ids.binary_search(id).is_ok(),
            _ => true,
        }
    }
}

/// The settings of [`merge`].
#[derive(Clone, Copy)]
pub(super) struct MergeRules<'a> {
    pub(super) rule: Rule<'a>,
    pub(super) scope: &'a RoomScope,
    /// Differs between two imports into one cluster.
    pub(super) import_number: u128,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Schedule {
    timers: Map<String, Value>,
    order: Vec<String>,
    failures: Map<String, Value>,
    effects: Map<String, Value>,
    effect_count: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jobs: Option<Map<String, Value>>,
}

/// The fields of a timer that must be right for it to run.
#[derive(Deserialize)]
struct Timer {
    time: u64,
    turn: u64,
    mutation: String,
    #[expect(dead_code, reason = "only its type is checked")]
    args: Vec<serde::de::IgnoredAny>,
}

/// Describes what an import does to the timers, effects and jobs of one room.
#[derive(Default)]
pub(super) struct WorkReport {
    /// A description of each timer, effect or job of the file or the present room that will not run.
    pub(super) dropped: Vec<String>,
    /// A description of each one that runs although it may have run since the export.
    pub(super) repeated: Vec<String>,
    /// The ids of the present room's timers, effects and jobs that stay.
    pub(super) continued: Vec<String>,
    /// The ids of all effects that the room will have.
    pub(super) effects: Vec<String>,
    /// Whether the state has new ids or marks, which differ between the dry run and the import.
    pub(super) depends_on_moment: bool,
}

/// The reason why [`merge`] refuses a room.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScheduleError {
    #[error("`{SCHEDULE}` is wrong: {0}")]
    Unreadable(#[from] serde_json::Error),
    #[error("`{SCHEDULE}` is wrong: the effect {id:?} lacks `run` or `method`")]
    IncompleteEffect { id: String },
    #[error("`{SCHEDULE}` is wrong: a timer is an object")]
    TimerIsNotAnObject,
    #[error("`{SCHEDULE}` is wrong: `until` must be a number")]
    DeadlineIsNotANumber,
    #[error(
        "it has a timer or a call that must run again, which is possible in a scope of at most {MARKED_NAMES_MAX} single \
         rooms. This scope has {count}: export the rooms with `--prefix`, or in smaller groups"
    )]
    LargeScope { count: usize },
}

/// The result of [`merge`].
pub(super) struct Merged {
    /// The room's new state, if it differs from the file's.
    pub(super) state: Option<String>,
    pub(super) work: WorkReport,
    /// The mutations that the kept timers, effects and jobs will run in this room.
    pub(super) mutations: Vec<String>,
}

fn schedule_of(state: &str) -> Result<Schedule, ScheduleError> {
    let fields = plain_json::entries(state).unwrap_or_default();
    let Some((_, text)) = fields.iter().find(|(key, _)| key == SCHEDULE) else { return Ok(Schedule::default()) };
    let value: Value = plain_json::from_str(text)?;
    Ok(plain_json::from_value(value)?)
}

fn timer_of(timer: &Value) -> Result<Timer, ScheduleError> {
    Ok(plain_json::from_value(timer.clone())?)
}

/// Applies `rules` to the state of a room in the file, given its `present` state.
pub(super) fn merge(state: &str, present: Option<&str>, rules: MergeRules<'_>) -> Result<Merged, ScheduleError> {
    let mut schedule = schedule_of(state)?;
    let original = serde_json::to_string(&schedule).expect("it was read from JSON");
    let present = present.map(schedule_of).transpose()?.unwrap_or_default();
    let mut work = WorkReport::default();
    if let Some((id, _)) = schedule.effects.iter().find(|(_, it)| !it["run"].is_string() || !it["method"].is_string()) {
        return Err(ScheduleError::IncompleteEffect { id: id.clone() });
    }
    match rules.rule {
        Rule::Repair { export_ms, now_ms, .. } => {
            let may_have_run = |id: &String| rules.rule.may_have_run(id);
            let unrun = present.timers.keys().filter(|id| !schedule.timers.contains_key(*id));
            let unrun = Vec::from_iter(unrun.take(MARKED_NAMES_MAX).cloned());
            let mark_since = |time_ms| repeat_mark(rules.scope, &unrun, now_ms.saturating_sub(time_ms));
            let timer_mark = |id: &String, time| (time <= now_ms && may_have_run(id)).then(|| mark_since(time));
            repair_timers(&mut schedule, &present, timer_mark, &mut work)?;
            let effect_mark = |id: &String| may_have_run(id).then(|| mark_since(export_ms));
            repair_effects(&mut schedule, &present, rules.scope, effect_mark, &mut work);
            check_markable(rules.scope, &schedule)?;
        }
        Rule::Release { elapsed_shift_ms } => shift_deadlines(&mut schedule, elapsed_shift_ms)?,
    }
    let present_jobs = present.jobs.unwrap_or_default();
    let mut jobs = schedule.jobs.take().unwrap_or_default();
    let mut mutations = merge_jobs(&mut jobs, &present_jobs, rules.rule, &mut work)?;
    for (noun, before, after) in [
        ("timer", &present.timers, &schedule.timers),
        ("effect", &present.effects, &schedule.effects),
        ("job", &present_jobs, &jobs),
    ] {
        let (kept, lost): (Vec<_>, Vec<_>) = before.keys().partition(|id| after.contains_key(*id));
        work.continued.extend(kept.into_iter().cloned());
        work.dropped.extend(lost.iter().map(|id| format!("the present {noun} {id:?}, which the file lacks")));
    }
    work.continued.sort();
    schedule.jobs = (!jobs.is_empty()).then_some(jobs);
    restart_inner_calls(&mut schedule, rules, &mut work);
    work.effects.extend(schedule.effects.keys().cloned());

    // The redundant fields are built again, so that an operator may delete a timer or an effect by itself.
    let mut order = BTreeMap::new();
    for (id, timer) in &schedule.timers {
        let Timer { time, turn, mutation, .. } = timer_of(timer)?;
        order.insert((time, turn, id), id.clone());
        mutations.push(mutation);
    }
    schedule.order = order.into_values().collect();
    schedule.failures.retain(|id, _| schedule.timers.contains_key(id));
    schedule.effect_count = schedule.effects.len();
    for effect in schedule.effects.values() {
        mutations.extend(["done", "progress"].iter().filter_map(|option| effect[option].as_str()).map(str::to_owned));
    }

    let text = serde_json::to_string(&schedule).expect("it was read from JSON");
    let is_empty = schedule.timers.is_empty() && schedule.effects.is_empty() && schedule.jobs.is_none();
    let state = (text != original).then(|| with_schedule(state, (!is_empty).then_some(&text)));
    Ok(Merged { state, work, mutations })
}

/// Returns the mark of work that may have gone on for `ms`. `schedule.js` passes it on, and lets such work send nothing.
fn repeat_mark(scope: &RoomScope, unrun: &[String], ms: u64) -> Value {
    json!({"ms": ms, "unrun": unrun, "scope": scope})
}

/// Refuses to repeat work in a scope that its marks cannot name. Such work would leave out rooms that need it.
fn check_markable(scope: &RoomScope, schedule: &Schedule) -> Result<(), ScheduleError> {
    let count = scope.rooms().count();
    let mut all_work = schedule.timers.values().chain(schedule.effects.values());
    if count > MARKED_NAMES_MAX && all_work.any(|work| work.get("repeat").is_some()) {
        return Err(ScheduleError::LargeScope { count });
    }
    Ok(())
}

/// Keeps the timers that may have run since the export, because the state waits for them. `mark_of` returns the mark of such a timer.
fn repair_timers(
    schedule: &mut Schedule,
    present: &Schedule,
    mark_of: impl Fn(&String, u64) -> Option<Value>,
    work: &mut WorkReport,
) -> Result<(), ScheduleError> {
    for (id, timer) in &mut schedule.timers {
        let Some(mark) = mark_of(id, timer_of(timer)?.time) else { continue };
        if let Some(next) = present.timers.get(id) {
            // A repeating timer has set its next run under the same id.
            schedule.failures.shift_remove(id);
            schedule.failures.extend(present.failures.get(id).map(|failure| (id.clone(), failure.clone())));
            if timer["time"] != next["time"] {
                work.dropped.push(format!("the timer {id:?}, which has run. Its present successor takes its place"));
            }
            timer.clone_from(next);
        } else {
            let fields = timer.as_object_mut().ok_or(ScheduleError::TimerIsNotAnObject)?;
            let overdue = about(Duration::from_millis(mark["ms"].as_u64().unwrap_or(0)));
            fields.insert("repeat".into(), mark);
            work.depends_on_moment = true;
            work.repeated.push(format!(
                "the timer {id:?}, which is overdue by {overdue}. For that long, the work that follows from it sends no \
                 effect out of the scope, and changes no other room"
            ));
        }
    }
    Ok(())
}

/// Returns the room that an effect calls, if that is in `scope`.
fn inner_target<'a>(effect: &'a Value, scope: &RoomScope) -> Option<&'a str> {
    effect["args"]["room"].as_str().filter(|room| effect["run"] == ROOM_EFFECT && scope.contains(room))
}

/// Ends the effects that may have reached something outside the scope since the export.
fn repair_effects(
    schedule: &mut Schedule,
    present: &Schedule,
    scope: &RoomScope,
    mark_of: impl Fn(&String) -> Option<Value>,
    work: &mut WorkReport,
) {
    schedule.effects.retain(|id, effect| {
        let Some(mark) = mark_of(id) else { return true };
        if inner_target(effect, scope).is_some() {
            effect["repeat"] = mark;
            return true;
        }
        if let Some(open) = present.effects.get(id) {
            effect.clone_from(open);
            return true;
        }
        let ended = format!("the effect {id:?} of the kind {}, which is not open any more", effect["run"]);
        let Some(done) = effect["done"].as_str() else {
            work.dropped.push(ended);
            return false;
        };
        work.dropped.push(format!("{ended}. The mutation {done} gets an error"));
        effect["until"] = UNTIL_OF_REPEAT_MS.into();
        true
    });
}

/// Gives the file's `jobs` their present progress, so that no room gets a mutation twice. A job that has ended since the export
/// stays only by [`Rule::Release`]. Returns the `done` of each job that stays although the present room lacks it.
fn merge_jobs(
    jobs: &mut Map<String, Value>,
    present: &Map<String, Value>,
    rule: Rule<'_>,
    work: &mut WorkReport,
) -> Result<Vec<String>, ScheduleError> {
    let mut mutations = Vec::new();
    for (id, exported) in std::mem::take(jobs) {
        let job: StoredJob = plain_json::from_value(exported.clone())?;
        let name = format!("the job {id:?} of the mutation {}", job.mutation);
        if let Some(open) = present.get(&id) {
            if *open != exported {
                work.dropped.push(format!(
                    "the earlier progress of {name}. The job continues at its present cursor {}, so the rooms that it has \
                     reached since the export do not get the mutation again",
                    open["cursor"]
                ));
            }
            jobs.insert(id, open.clone());
            continue;
        }
        match rule {
            Rule::Repair { .. } if rule.may_have_run(&id) => {
                let done = job.done.map(|done| format!(". Its mutation {done} does not run")).unwrap_or_default();
                work.dropped.push(format!("{name}, which is not open in this cluster{done}"));
                continue;
            }
            // The import that this file undoes has dropped the job, so the file has its last progress.
            Rule::Repair { .. } => {}
            Rule::Release { .. } => work.repeated.push(format!(
                "{name}. It continues at the cursor {} in all matching rooms of this cluster, also outside the scope",
                exported["cursor"]
            )),
        }
        jobs.insert(id, exported);
        mutations.extend(job.done);
    }
    Ok(mutations)
}

fn shift_deadlines(schedule: &mut Schedule, shift_ms: i128) -> Result<(), ScheduleError> {
    for until in schedule.effects.values_mut().filter_map(|effect| effect.get_mut("until")) {
        let ms = until.as_f64().ok_or(ScheduleError::DeadlineIsNotANumber)?;
        if shift_ms != 0 && ms > UNTIL_OF_REPEAT_MS {
            *until = u64::try_from((ms as i128).saturating_add(shift_ms)).unwrap_or(0).into();
        }
    }
    Ok(())
}

/// Gives new ids to the calls between rooms of the scope. Their targets are put back, too, but the cluster would still remember the
/// calls as done. A call whose deadline has passed may have been delivered before the export, so none keeps its deadline.
fn restart_inner_calls(schedule: &mut Schedule, rules: MergeRules<'_>, work: &mut WorkReport) {
    for (mut id, mut effect) in std::mem::take(&mut schedule.effects) {
        if let Some(target) = inner_target(&effect, rules.scope) {
            work.repeated.push(format!("the call of {} in {target}, which was under way", effect["args"]["method"]));
            work.depends_on_moment = true;
            let seed = Digest::of_pieces([id.as_bytes(), &rules.import_number.to_le_bytes()]);
            id = Random::new(seed.0 as u64).uuid();
            if let Some(fields) = effect.as_object_mut() {
                fields.shift_remove("until");
            }
        }
        schedule.effects.insert(id, effect);
    }
}

/// Merges a state with itself and with an empty room, by each rule.
pub(super) fn fuzz(state: &str) {
    let scope = &RoomScope::new([String::new()], []);
    for rule in [Rule::Release { elapsed_shift_ms: -1 }, Rule::Repair { export_ms: 1, now_ms: 5, continued: None }] {
        for present in [Some(state), None] {
            let _ = merge(state, present, MergeRules { rule, scope, import_number: 1 });
        }
    }
}

/// Returns an object with another schedule, or with none.
fn with_schedule(state: &str, schedule: Option<&String>) -> String {
    let fields = plain_json::entries(state).expect("only an object has a schedule");
    let field = |(key, value): &(std::borrow::Cow<'_, str>, &str)| {
        let value = if key == SCHEDULE { schedule?.as_str() } else { value };
        Some(format!("{}:{value}", Value::from(&**key)))
    };
    format!("{{{}}}", Vec::from_iter(fields.iter().filter_map(field)).join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(timers: &[(&str, u64)], effects: &[(&str, u64)]) -> String {
        let timer =
            |(id, time): &(&str, u64)| ((*id).into(), json!({"time": time, "turn": 0, "mutation": "m", "args": []}));
        let effect = |(id, until): &(&str, u64)| ((*id).into(), json!({"run": "mail", "method": "m", "until": until}));
        let mut order = timers.to_vec();
        order.sort_by_key(|(_, time)| *time);
        let schedule = Schedule {
            timers: timers.iter().map(timer).collect(),
            order: order.iter().map(|(id, _)| (*id).into()).collect(),
            failures: Map::new(),
            effects: effects.iter().map(effect).collect(),
            effect_count: effects.len(),
            jobs: None,
        };
        json!({"n": 1, SCHEDULE: schedule}).to_string()
    }

    fn merged(file: &str, present: Option<&str>, rule: Rule<'_>) -> Merged {
        let scope = &RoomScope::new(["acme/".into()], []);
        merge(file, present, MergeRules { rule, scope, import_number: 7 }).unwrap()
    }

    const REPAIR: Rule<'_> = Rule::Repair { export_ms: 0, now_ms: 100, continued: None };

    fn schedule_in(merged: &Merged) -> Value {
        plain_json::from_str::<Value>(merged.state.as_ref().unwrap()).unwrap()[SCHEDULE].take()
    }

    #[test]
    fn a_repair_sends_nothing_again_and_keeps_all_timers() {
        let file = state(&[("daily", 10), ("once", 20), ("future", 200)], &[("sent", 1), ("open", 1)]);
        let present = state(&[("daily", 300), ("new", 400)], &[("open", 1), ("newer", 1)]);
        let result = merged(&file, Some(&present), REPAIR);
        let expected = state(&[("daily", 300), ("once", 20), ("future", 200)], &[("open", 1)]);
        let mut expected = plain_json::from_str::<Value>(&expected).unwrap()[SCHEDULE].take();
        expected["timers"]["once"]["repeat"] = json!({"ms": 80, "unrun": ["new"], "scope": {"prefixes": ["acme/"]}});
        assert_eq!(schedule_in(&result), expected);
        assert_eq!((result.work.dropped.len(), result.work.repeated.len()), (4, 1), "{:?}", result.work.dropped);
        assert_eq!(result.work.continued, ["daily", "open"]);

        assert_eq!(merged(&state(&[], &[("sent", 1)]), None, REPAIR).state.as_deref(), Some(r#"{"n":1}"#));
    }

    #[test]
    fn a_repair_restarts_a_call_inside_the_scope_and_ends_one_that_leaves_it() {
        let call = |room| json!({"run": "room", "method": "m", "done": "d", "until": 5, "args": {"room": room}});
        let effects = Map::from_iter([("in".into(), call("acme/2")), ("out".into(), call("bolt/2"))]);
        let file = json!({SCHEDULE: Schedule { effects, effect_count: 2, ..Schedule::default() }}).to_string();
        let effects = schedule_in(&merged(&file, None, REPAIR))["effects"].take();
        let (id, inner) = effects.as_object().unwrap().iter().find(|(_, it)| it["args"]["room"] == "acme/2").unwrap();
        assert_eq!((id.len(), inner.get("until"), &inner["done"]), (36, None, &json!("d")));
        assert_eq!(effects["out"]["until"], UNTIL_OF_REPEAT_MS);
    }

    #[test]
    fn work_is_not_repeated_in_a_scope_of_too_many_names() {
        let scope = &RoomScope::new([], (0..=MARKED_NAMES_MAX).map(|nth| nth.to_string().parse().unwrap()));
        let merge_timer =
            |time| merge(&state(&[("once", time)], &[]), None, MergeRules { rule: REPAIR, scope, import_number: 7 });
        assert!(merge_timer(20).err().unwrap().to_string().contains("This scope has 257"));
        assert!(merge_timer(200).is_ok());
    }

    #[test]
    fn the_way_back_keeps_what_the_import_had_dropped() {
        let file = state(&[("dropped", 10)], &[("dropped", 1), ("kept", 1)]);
        let result = merged(&file, None, Rule::Repair { export_ms: 0, now_ms: 100, continued: Some(&["kept".into()]) });
        assert_eq!(result.state, Some(state(&[("dropped", 10)], &[("dropped", 1)])));
    }

    #[test]
    fn a_release_keeps_everything_and_shifts_deadlines() {
        let file = state(&[("once", 20)], &[("mail", 5000), ("ended", 0)]);
        assert_eq!(merged(&file, None, Rule::Release { elapsed_shift_ms: 0 }).state, None);
        for (elapsed_shift_ms, until) in [(-4000, 1000), (4000, 9000)] {
            let expected = state(&[("once", 20)], &[("mail", until), ("ended", 0)]);
            assert_eq!(merged(&file, None, Rule::Release { elapsed_shift_ms }).state, Some(expected));
        }
    }

    /// Returns a state whose jobs have these ids, and have each reached that many rooms.
    fn with_jobs(jobs: &[(&str, u64)]) -> String {
        let job = |(id, rooms): &(&str, u64)| {
            let job = json!({
                "table": "t", "where": {}, "mutation": "m", "args": [], "done": "d", "cursor": format!("r{rooms}"),
                "rooms": rooms, "rejected": 0, "aside": {},
            });
            ((*id).to_owned(), job)
        };
        json!({"n": 1, SCHEDULE: Schedule { jobs: Some(jobs.iter().map(job).collect()), ..Schedule::default() }})
            .to_string()
    }

    #[test]
    fn a_repair_keeps_only_open_jobs_with_their_present_progress() {
        let file = with_jobs(&[("open", 1), ("ended", 1)]);
        let result = merged(&file, Some(&with_jobs(&[("open", 5), ("newer", 2)])), REPAIR);
        assert_eq!(result.state, Some(with_jobs(&[("open", 5)])));
        assert_eq!((result.work.continued, result.mutations.len()), (vec!["open".to_owned()], 0));
        let report = result.work.dropped.join("\n");
        for part in [r#"present cursor "r5""#, "Its mutation d does not run", r#"the present job "newer""#] {
            assert!(report.contains(part), "{report}");
        }

        assert_eq!(merged(&file, None, REPAIR).state.as_deref(), Some(r#"{"n":1}"#));
    }

    #[test]
    fn the_way_back_and_a_release_revive_jobs() {
        let file = with_jobs(&[("dropped", 1), ("kept", 1)]);
        let undone = merged(&file, None, Rule::Repair { export_ms: 0, now_ms: 100, continued: Some(&["kept".into()]) });
        assert_eq!((undone.state, undone.mutations.len()), (Some(with_jobs(&[("dropped", 1)])), 1));

        let released = merged(&file, Some(&with_jobs(&[("kept", 5)])), Rule::Release { elapsed_shift_ms: 0 });
        assert_eq!(released.state, Some(with_jobs(&[("dropped", 1), ("kept", 5)])));
        assert_eq!((released.work.repeated.len(), released.mutations.len()), (1, 1));
    }

    #[test]
    fn an_edited_file_may_lose_its_last_job_but_no_field_of_one() {
        assert_eq!(merged(&with_jobs(&[]), None, REPAIR).state.as_deref(), Some(r#"{"n":1}"#));
        let broken = with_jobs(&[("open", 1)]).replace(r#""rejected":0,"#, "");
        let rules = MergeRules { rule: REPAIR, scope: &RoomScope::new(["acme/".into()], []), import_number: 7 };
        assert!(merge(&broken, None, rules).err().unwrap().to_string().contains("missing field `rejected`"));
    }
}
