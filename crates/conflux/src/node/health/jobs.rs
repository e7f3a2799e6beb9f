//! The jobs as the status and the metrics show them.

use conflux_core::{JobProgress, RoomName};
use serde::{Deserialize, Serialize};

/// A list shows at most this many open jobs, and this many that have ended. `conflux pending` lists all open ones.
const OPEN_LISTED_MAX: usize = 20;
const ENDED_LISTED_MAX: usize = 5;

/// Whether a job still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The job has not ended.
    Open,
    /// All rooms have had their turn, and the job's end is committed.
    Finished,
    /// The job was removed before its last room: by `cancel`, by an import, or with its room.
    Cancelled,
}

/// One job that the leader knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedJob {
    /// The starting room.
    pub room: RoomName,
    /// Its id, its counts, its cursor and its latest failure.
    #[serde(flatten)]
    pub progress: JobProgress,
    /// Whether it still runs.
    pub state: JobState,
}

/// The counts of the leader's jobs, and some of those jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobList {
    /// The number of open jobs.
    pub open: usize,
    /// The number of those that take no further rooms for now.
    pub paused: usize,
    /// The number of rooms that they have set aside.
    pub aside: usize,
    /// Up to 20 open jobs, those with a failure first, and then the last 5 that have ended.
    pub listed: Vec<ListedJob>,
}

impl JobList {
    /// Counts the `open` jobs, and copies only those that the list shows. `ended` begins with the latest.
    pub(crate) fn of<'a>(
        open: impl Iterator<Item = (&'a RoomName, &'a JobProgress)>,
        ended: impl Iterator<Item = &'a ListedJob>,
    ) -> JobList {
        let mut list = JobList::default();
        let mut failing = Vec::new();
        let mut healthy = Vec::new();
        for (room, progress) in open {
            list.open += 1;
            list.paused += usize::from(progress.is_paused);
            list.aside += progress.aside;
            let group = if progress.failure.is_some() { &mut failing } else { &mut healthy };
            if group.len() < OPEN_LISTED_MAX {
                group.push((room, progress));
            }
        }
        for (room, progress) in failing.into_iter().chain(healthy).take(OPEN_LISTED_MAX) {
            list.listed.push(ListedJob { room: room.clone(), progress: progress.clone(), state: JobState::Open });
        }
        list.listed.extend(ended.take(ENDED_LISTED_MAX).cloned());
        list
    }

    /// Returns whether no job is open, and none has ended under this leader.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }

    /// Describes the first job that a failure delays.
    pub(crate) fn trouble(&self) -> Option<String> {
        let ListedJob { room, progress, .. } = self.listed.first()?;
        let failure = progress.failure.as_ref()?;
        Some(format!("job {} in room {room:?}: {failure}", progress.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_many_jobs_is_short_and_begins_with_the_failing_one() {
        let room = RoomName::new("shop/1").unwrap();
        let job = |nth: usize| JobProgress { id: nth.to_string(), ..JobProgress::default() };
        let mut open = Vec::from_iter((0..10_000).map(job));
        open[9999] = JobProgress { aside: 100, is_paused: true, failure: Some("a bug".into()), ..job(9999) };
        let ended = vec![ListedJob { room: room.clone(), progress: job(0), state: JobState::Finished }; 100];

        let list = JobList::of(open.iter().map(|job| (&room, job)), ended.iter());
        assert_eq!((list.open, list.paused, list.aside), (10_000, 1, 100));
        assert_eq!(list.listed.len(), OPEN_LISTED_MAX + ENDED_LISTED_MAX);
        assert!(list.trouble().unwrap().starts_with("job 9999 "));
        assert_eq!(JobList::of(open[..3].iter().map(|job| (&room, job)), ended.iter()).trouble(), None);
    }
}
