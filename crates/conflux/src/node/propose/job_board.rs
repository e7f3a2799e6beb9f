//! Shows the leader's jobs to the status and to operators.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{JobProgress, RoomName};

use crate::base::test_clock::SettledJob;
use crate::node::health::jobs::{JobList, JobState, ListedJob};

/// The number of jobs that stay listed after their end.
const ENDED_MAX: usize = 100;

/// The jobs that this node knows as the leader of its present term. Its clones share them.
#[derive(Clone, Default)]
pub(crate) struct JobBoard(Arc<Mutex<Jobs>>);

#[derive(Default)]
struct Jobs {
    /// The open jobs of each room, by their ids.
    open: BTreeMap<RoomName, BTreeMap<String, JobProgress>>,
    /// The oldest comes first.
    ended: VecDeque<ListedJob>,
}

impl JobBoard {
    fn jobs(&self) -> MutexGuard<'_, Jobs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists the jobs, or only the one with this `id`.
    pub(crate) fn select(&self, id: Option<&str>) -> JobList {
        let jobs = self.jobs();
        let is_selected = |job: &JobProgress| id.is_none_or(|id| job.id == id);
        let open = jobs.open.iter().flat_map(|(room, of_room)| of_room.values().map(move |job| (room, job)));
        let ended = jobs.ended.iter().rev().filter(|job| is_selected(&job.progress));
        JobList::of(open.filter(|(_, job)| is_selected(job)), ended)
    }

    /// Lists all jobs for a test.
    pub(crate) fn settled(&self) -> Vec<SettledJob> {
        let jobs = self.jobs();
        let mut all = Vec::new();
        for (room, of_room) in &jobs.open {
            for progress in of_room.values() {
                all.push(SettledJob { room: room.clone(), is_open: true, progress: progress.clone() });
            }
        }
        for ListedJob { room, progress, .. } in &jobs.ended {
            all.push(SettledJob { room: room.clone(), is_open: false, progress: progress.clone() });
        }
        all
    }

    /// Adds an open job, or updates it.
    pub(super) fn show(&self, room: &RoomName, progress: JobProgress) {
        let jobs = &mut *self.jobs();
        let id = progress.id.clone();
        let is_new = jobs.open.entry(room.clone()).or_default().insert(id.clone(), progress).is_none();
        if is_new {
            // An import can put back a job that has ended.
            jobs.ended.retain(|ended| ended.progress.id != id);
        }
    }

    /// Records the end of an open job. It keeps the counts that were shown last.
    pub(super) fn end(&self, room: &RoomName, id: &str, state: JobState) {
        let jobs = &mut *self.jobs();
        let Some(of_room) = jobs.open.get_mut(room) else { return };
        let Some(progress) = of_room.remove(id) else { return };
        if of_room.is_empty() {
            jobs.open.remove(room);
        }
        if jobs.ended.len() == ENDED_MAX {
            jobs.ended.pop_front();
        }
        let progress = JobProgress { is_paused: false, failure: None, ..progress };
        jobs.ended.push_back(ListedJob { room: room.clone(), progress, state });
    }

    /// Forgets all jobs, because the term has ended.
    pub(super) fn clear(&self) {
        *self.jobs() = Jobs::default();
    }
}
