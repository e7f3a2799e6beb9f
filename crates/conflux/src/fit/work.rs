//! Finds the timers, the open effects and the jobs that a conversion loses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{method_in, methods_beyond};
use conflux_core::conversion::{Conversion, has_mutations};
use conflux_core::mutation::{SCHEDULE, TIMER};
use conflux_core::{Container, Job, Payload, RoomName, all_agendas};
use serde_json::Value;

use crate::fit::change::{Change, text_in};
use crate::fit::finding::Finding;

/// The open effects, the timers and the jobs that new code would no longer run.
#[derive(Default)]
pub(super) struct LostWork {
    effects: usize,
    kinds: BTreeSet<Arc<str>>,
    timers: usize,
    /// The removed mutations that timers or effects name, or jobs as their `done`.
    mutations: BTreeSet<String>,
    /// The jobs that vanish, or whose cursors lose their meaning.
    jobs: usize,
    /// The jobs whose mutation, table or index the new code lacks.
    unfit_jobs: usize,
    /// The reason for one of them.
    job_misfit: Option<String>,
}

impl LostWork {
    pub(super) fn add<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        change: &Change<'_, C>,
        elapsed: Duration,
    ) {
        let new = conversion.next;
        // Rooms that are sorted into kinds may get other names.
        let has_names = !conversion.sorts_rooms();
        let before = AskedWork::of(conversion.before, change.state, elapsed, has_names);
        if before.effects.is_empty() && before.timers.is_empty() && before.jobs.is_empty() {
            return;
        }
        let after = AskedWork::of(new, change.converted, elapsed, has_names);
        if after.has_failed {
            return;
        }
        if has_mutations(new) && !methods_beyond(conversion.before, new).is_empty() {
            let with_timers = after.timers.iter().map(|(room, _)| room);
            let with_effects = after.effects.keys().map(|(room, _)| room);
            let with_jobs = after.jobs.iter().map(|(room, _)| room);
            let rooms = BTreeSet::from_iter(with_timers.chain(with_effects).chain(with_jobs));
            for room in rooms.into_iter().map(Option::as_ref) {
                let names = scheduled_mutations(&text_in(new, change.converted, room));
                let is_removed = |name: &String| method_in(new, room, name, Vec::new()).is_err();
                self.mutations.extend(names.into_iter().filter(is_removed));
            }
        }
        for (_, kind) in before.effects.into_iter().filter(|(id, _)| !after.effects.contains_key(id)) {
            self.effects += 1;
            self.kinds.insert(kind);
        }
        self.timers += match has_names {
            true => before.timers.difference(&after.timers).count(),
            false => before.timers.len().saturating_sub(after.timers.len()),
        };
        self.jobs += match has_names {
            true => before.jobs.difference(&after.jobs).count(),
            // A cursor is the name of a room.
            false => before.jobs.len(),
        };
        // A job that is unfit already has been accepted by an earlier upgrade.
        for (_, misfit) in after.job_misfits.into_iter().filter(|(id, _)| !before.job_misfits.contains_key(id)) {
            self.unfit_jobs += 1;
            self.job_misfit.get_or_insert(misfit);
        }
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.effects > 0 {
            let kinds = self.kinds.iter().map(ToString::to_string).collect();
            findings.push(Finding::LostEffects { count: self.effects, kinds });
        }
        if self.timers > 0 {
            findings.push(Finding::LostTimers { count: self.timers });
        }
        if !self.mutations.is_empty() {
            findings.push(Finding::LostMutations(self.mutations.iter().cloned().collect()));
        }
        if self.jobs > 0 {
            findings.push(Finding::LostJobs { count: self.jobs });
        }
        if let Some(example) = self.job_misfit.clone() {
            findings.push(Finding::UnfitJobs { count: self.unfit_jobs, example });
        }
        findings
    }
}

/// Returns the mutations that the timers, effects and jobs in the JSON of a room's state would run in that room.
fn scheduled_mutations(state: &str) -> BTreeSet<String> {
    let state: Value = conflux_core::plain_json::from_str(state).unwrap_or_default();
    let names = |part: &str, field: &'static str| {
        let entries = state[SCHEDULE][part].as_object().into_iter().flat_map(|entries| entries.values());
        entries.filter_map(move |entry| entry[field].as_str().map(str::to_owned))
    };
    let fields = [("timers", "mutation"), ("effects", "done"), ("effects", "progress"), ("jobs", "done")];
    fields.into_iter().flat_map(|(part, field)| names(part, field)).collect()
}

/// The work that a state asks the leader to do.
#[derive(Default)]
struct AskedWork {
    /// The kind of each open effect, by its room and id.
    effects: BTreeMap<(Option<RoomName>, Arc<str>), Arc<str>>,
    /// The rooms that have a timer, each with whether a mutation has set it. A timer of `wake` cannot stand in for such a one.
    timers: BTreeSet<(Option<RoomName>, bool)>,
    /// The starting room and the id of each job.
    jobs: BTreeSet<(Option<RoomName>, String)>,
    /// Why the code cannot run some of those jobs, by their ids.
    job_misfits: BTreeMap<String, String>,
    has_failed: bool,
}

impl AskedWork {
    fn of<C: Container>(container: &C, state: &C::State, elapsed: Duration, has_names: bool) -> AskedWork {
        let mut work = AskedWork::default();
        for (room, agenda) in all_agendas(container, state, elapsed) {
            work.has_failed |= agenda.failure().is_some();
            if let Ok(Some(wake)) = &agenda.wake {
                work.timers.insert((room.clone(), wake.method.call_name().as_deref() == Some(TIMER)));
            }
            for Job { progress, due_ms, .. } in agenda.jobs {
                if due_ms.is_none() {
                    work.job_misfits.insert(progress.id.clone(), progress.failure.unwrap_or_default());
                }
                work.jobs.insert((room.clone(), progress.id));
            }
            let effects = agenda.effects.into_iter().flatten();
            work.effects.extend(effects.map(|effect| ((room.clone().filter(|_| has_names), effect.id), effect.kind)));
        }
        work
    }
}
