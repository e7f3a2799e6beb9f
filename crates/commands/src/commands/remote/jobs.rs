//! Formats the jobs of `conflux status`.

use conflux::metrics::{JobList, JobState, ListedJob};

use crate::ui::columns::aligned;
use crate::ui::text::shortened;

/// The table shows this many characters of a job's conditions, and of its failure.
const CONDITIONS_CHARS_MAX: usize = 40;
const FAILURE_CHARS_MAX: usize = 160;

fn row(ListedJob { room, progress, state }: &ListedJob) -> Vec<String> {
    let state = match state {
        JobState::Open if progress.is_paused => "paused",
        JobState::Open => "open",
        JobState::Finished => "finished",
        JobState::Cancelled => "cancelled",
    };
    let conditions = shortened(&progress.conditions.to_string(), CONDITIONS_CHARS_MAX);
    vec![
        progress.id.clone(),
        room.to_string(),
        format!("{} in {} {conditions}", progress.mutation, progress.table),
        state.to_owned(),
        progress.rooms.to_string(),
        progress.rejected.to_string(),
        progress.aside.to_string(),
        progress.cursor.as_deref().unwrap_or("-").to_owned(),
        shortened(progress.failure.as_deref().unwrap_or_default(), FAILURE_CHARS_MAX),
    ]
}

/// Returns the counts and the table of the jobs, each on new lines.
pub(super) fn job_table(jobs: &JobList) -> String {
    let header = ["job", "room", "runs", "state", "succeeded", "rejected", "set aside", "cursor", "failure"];
    let mut table = vec![header.map(str::to_owned).to_vec()];
    table.extend(jobs.listed.iter().map(row));

    let JobList { open, paused, aside, .. } = jobs;
    let shown = jobs.listed.iter().filter(|job| job.state == JobState::Open).count();
    let rest = if shown < *open { "; `conflux pending` lists all" } else { "" };
    format!("\njobs: {open} open, {paused} paused, rooms set aside: {aside}{rest}\n{}", aligned(&table))
}
