//! Shows the leader's jobs to the status and to operators.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{JobProgress, RoomName};

/// The number of jobs that stay listed after their end.
const ENDED_MAX: usize = 100;

/// Whether a job still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobState {
    Open,
    /// All rooms have had their turn, and the job's end is committed.
    Finished,
    /// The job was removed before its last room: by `cancel`, by an import, or with its room.
    Cancelled,
}

/// One job on the [`JobBoard`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedJob {
    /// The starting room.
    pub(crate) room: RoomName,
    pub(crate) progress: JobProgress,
    pub(crate) state: JobState,
}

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

    /// Returns the open jobs, and then those that have ended last, the latest first.
    pub(crate) fn list(&self) -> Vec<ListedJob> {
        let jobs = self.jobs();
        let open = jobs.open.iter().flat_map(|(room, of_room)| {
            of_room.values().map(|job| ListedJob { room: room.clone(), progress: job.clone(), state: JobState::Open })
        });
        open.chain(jobs.ended.iter().rev().cloned()).collect()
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
