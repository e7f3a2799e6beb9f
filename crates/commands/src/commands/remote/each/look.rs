//! Finds out how far a job has got.
//!
//! The leader's list is cheap to read, and has the final counts. But a new leader lists a job only once it has looked at its room,
//! and only that room has the failures of all rooms that are set aside.

use conflux::metrics::{JobState, ListedJob};
use conflux::repair::{PendingItem, PendingJob, PendingQuery};
use conflux_core::{JobProgress, RoomName};
use conflux_http::client::{Client, ClientError};

/// A job at one moment.
pub(super) struct Look {
    pub(super) job: ListedJob,
    /// The job as its room stores it, if that had to be read.
    pub(super) stored: Option<PendingJob>,
}

impl Look {
    /// Returns whether the job is open, and can only wait for a retry or for an operator.
    pub(super) fn is_stalled(&self) -> bool {
        let has_only_retries = self.stored.as_ref().is_some_and(|job| job.is_scanned && !job.aside.is_empty());
        self.job.progress.is_paused || has_only_retries
    }
}

/// Returns `None` if the leader does not list the job, and its starting `room` does not have it or is unknown.
pub(super) fn look(client: &Client, id: &str, room: Option<&RoomName>) -> Result<Option<Look>, ClientError> {
    let listed = || client.jobs(Some(id)).map(|jobs| jobs.listed.into_iter().next());
    if let Some(mut job) = listed()? {
        let has_retries = job.state == JobState::Open && job.progress.aside > 0;
        let stored = if has_retries { stored_job(client, id, &job.room)?.and_then(|item| item.job) } else { None };
        // The job may have reached its last room between the two requests.
        if let Some(stored) = &stored
            && stored.is_scanned
        {
            job.progress = with_counts(job.progress, stored);
        }
        return Ok(Some(Look { job, stored }));
    }
    let Some(room) = room else { return Ok(None) };
    let Some(PendingItem { mutation: Some(mutation), job: Some(stored), .. }) = stored_job(client, id, room)? else {
        // The job may have ended between the two requests.
        return Ok(listed()?.map(|job| Look { job, stored: None }));
    };
    let blank = JobProgress {
        id: id.to_owned(),
        table: stored.table.clone(),
        conditions: stored.conditions.clone().into(),
        mutation,
        ..JobProgress::default()
    };
    let progress = with_counts(blank, &stored);
    Ok(Some(Look { job: ListedJob { room: room.clone(), progress, state: JobState::Open }, stored: Some(stored) }))
}

fn with_counts(progress: JobProgress, stored: &PendingJob) -> JobProgress {
    let PendingJob { cursor, rooms, rejected, aside, .. } = stored;
    JobProgress { cursor: cursor.clone(), rooms: *rooms, rejected: *rejected, aside: aside.len(), ..progress }
}

fn stored_job(client: &Client, id: &str, room: &RoomName) -> Result<Option<PendingItem>, ClientError> {
    let part = client.pending(&PendingQuery { room: Some(room.clone()), ..PendingQuery::default() })?;
    Ok(part.items.into_iter().find(|item| item.job.is_some() && item.id.as_deref() == Some(id)))
}
