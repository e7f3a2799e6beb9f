//! Decides which timers and effects of mutations an imported room keeps. `schedule.js` describes their form.

use std::collections::BTreeMap;

use conflux_core::mutation::SCHEDULE;
use conflux_core::plain_json;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// How the timers and effects in the file are treated.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// Nothing runs again. The timers up to this time may have run already.
    Repair { now_ms: u64 },
    /// All are kept. The deadlines of effects move by the difference between the two clusters' `elapsed`.
    Release { elapsed_shift_ms: i128 },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Schedule {
    timers: Map<String, Value>,
    order: Vec<String>,
    failures: Map<String, Value>,
    effects: Map<String, Value>,
    effect_count: usize,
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

/// The result of [`merge`].
pub(super) struct Merged {
    /// The room's new state, if it differs from the file's.
    pub(super) state: Option<String>,
    /// A description of each timer or effect of the file or the present room that will not run.
    pub(super) dropped: Vec<String>,
    /// The mutations that the kept timers and effects will run.
    pub(super) mutations: Vec<String>,
}

fn schedule_of(state: &str) -> Result<Schedule, String> {
    let fields = plain_json::entries(state).unwrap_or_default();
    let Some((_, text)) = fields.iter().find(|(key, _)| key == SCHEDULE) else { return Ok(Schedule::default()) };
    let value: Value = plain_json::from_str(text).map_err(wrong)?;
    plain_json::from_value(value).map_err(wrong)
}

fn wrong(error: serde_json::Error) -> String {
    format!("`{SCHEDULE}` is wrong: {error}")
}

fn timer_of(timer: &Value) -> Result<Timer, String> {
    plain_json::from_value(timer.clone()).map_err(wrong)
}

/// Applies a `rule` to the state of a room in the file, given its `present` state.
pub(super) fn merge(state: &str, present: Option<&str>, rule: Rule) -> Result<Merged, String> {
    let mut schedule = schedule_of(state)?;
    let original = serde_json::to_string(&schedule).expect("it was read from JSON");
    let present = present.map(schedule_of).transpose()?.unwrap_or_default();
    let mut dropped = Vec::new();
    match rule {
        Rule::Repair { now_ms } => keep_unsent(&mut schedule, &present, now_ms, &mut dropped)?,
        Rule::Release { elapsed_shift_ms } => {
            for until in schedule.effects.values_mut().filter_map(|effect| effect.get_mut("until")) {
                let ms = until.as_f64().ok_or_else(|| format!("`{SCHEDULE}` is wrong: `until` must be a number"))?;
                if elapsed_shift_ms != 0 {
                    *until = u64::try_from((ms as i128).saturating_add(elapsed_shift_ms)).unwrap_or(0).into();
                }
            }
        }
    }
    let lost_timers = present.timers.keys().filter(|id| !schedule.timers.contains_key(*id));
    dropped.extend(lost_timers.map(|id| format!("the present timer {id:?}, which the file lacks")));
    let lost_effects = present.effects.keys().filter(|id| !schedule.effects.contains_key(*id));
    dropped.extend(lost_effects.map(|id| format!("the present effect {id:?}, which the file lacks")));

    // The redundant fields are built again, so that an operator may delete a timer or an effect by itself.
    let mut mutations = Vec::new();
    let mut order = BTreeMap::new();
    for (id, timer) in &schedule.timers {
        let Timer { time, turn, mutation, .. } = timer_of(timer)?;
        order.insert((time, turn, id), id.clone());
        mutations.push(mutation);
    }
    schedule.order = order.into_values().collect();
    schedule.failures.retain(|id, _| schedule.timers.contains_key(id));
    schedule.effect_count = schedule.effects.len();
    for (id, effect) in &schedule.effects {
        if !effect["run"].is_string() || !effect["method"].is_string() {
            return Err(format!("`{SCHEDULE}` is wrong: the effect {id:?} lacks `run` or `method`"));
        }
        mutations.extend(["done", "progress"].iter().filter_map(|option| effect[option].as_str()).map(str::to_owned));
    }

    let text = serde_json::to_string(&schedule).expect("it was read from JSON");
    let is_empty = schedule.timers.is_empty() && schedule.effects.is_empty();
    let state = (text != original).then(|| with_schedule(state, (!is_empty).then_some(&text)));
    Ok(Merged { state, dropped, mutations })
}

/// Removes from `schedule` whatever may have run since the export.
fn keep_unsent(
    schedule: &mut Schedule,
    present: &Schedule,
    now_ms: u64,
    dropped: &mut Vec<String>,
) -> Result<(), String> {
    for (id, timer) in std::mem::take(&mut schedule.timers) {
        if timer_of(&timer)?.time > now_ms {
            schedule.timers.insert(id, timer);
        } else if let Some(next) = present.timers.get(&id) {
            // A repeating job has set its next run under the same id.
            schedule.failures.shift_remove(&id);
            schedule.failures.extend(present.failures.get(&id).map(|failure| (id.clone(), failure.clone())));
            schedule.timers.insert(id, next.clone());
        } else {
            dropped.push(format!("the timer {id:?}, which is overdue"));
        }
    }
    for (id, _) in std::mem::take(&mut schedule.effects) {
        match present.effects.get(&id) {
            Some(open) => drop(schedule.effects.insert(id, open.clone())),
            None => dropped.push(format!("the effect {id:?}, which is not open any more")),
        }
    }
    Ok(())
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
    use serde_json::json;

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
        };
        json!({"n": 1, SCHEDULE: schedule}).to_string()
    }

    #[test]
    fn a_repair_runs_nothing_again_and_keeps_repeating_jobs() {
        let file = state(&[("daily", 10), ("once", 20), ("future", 200)], &[("sent", 1), ("open", 1)]);
        let present = state(&[("daily", 300), ("new", 400)], &[("open", 1), ("newer", 1)]);
        let merged = merge(&file, Some(&present), Rule::Repair { now_ms: 100 }).unwrap();
        assert_eq!(merged.state, Some(state(&[("daily", 300), ("future", 200)], &[("open", 1)])));
        assert_eq!(merged.dropped.len(), 4, "{:?}", merged.dropped);

        let emptied = merge(&state(&[("once", 20)], &[("sent", 1)]), None, Rule::Repair { now_ms: 100 }).unwrap();
        assert_eq!(emptied.state.as_deref(), Some(r#"{"n":1}"#));
    }

    #[test]
    fn a_release_keeps_everything_and_shifts_deadlines() {
        let file = state(&[("once", 20)], &[("mail", 5000)]);
        assert_eq!(merge(&file, None, Rule::Release { elapsed_shift_ms: 0 }).unwrap().state, None);
        let merged = merge(&file, None, Rule::Release { elapsed_shift_ms: -4000 }).unwrap();
        assert_eq!(merged.state, Some(state(&[("once", 20)], &[("mail", 1000)])));
    }
}
