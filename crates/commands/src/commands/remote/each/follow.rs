//! Follows a job with a progress bar, and reports its end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conflux::metrics::JobState;
use conflux::text::one_line;
use conflux_core::{JobProgress, RoomName};
use conflux_http::client::{Client, ClientError};
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::look::{Look, look};
use crate::commands::remote::exit_status::{RemoteError, error_message, exit_of, print_line};
use crate::ui::exit::Exit;
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// The pause between two looks at the job.
const PAUSE: Duration = Duration::from_millis(100);

/// The pause after a look that had to read the job's room, which may be large, or that has failed.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// The command gives up once no node has answered for this long. An election takes much less.
const PATIENCE: Duration = Duration::from_secs(60);

/// The point at which the command stops following a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// The job has ended.
    Ended,
    /// The job has ended, or can only wait. A script then learns of a failing mutation, and does not hang.
    Stalled,
}

/// The condition of a job that is no longer followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Finished,
    Cancelled,
    /// The job is still open.
    Stalled,
    /// The job has ended, but no leader remembers how.
    Forgotten,
}

pub(super) struct Follower {
    client: Client,
    id: String,
    room: RoomName,
    total: u64,
    bar: ProgressDisplay,
    /// The number of rooms that the bar shows. The leader's counts may fall after an election.
    shown: u64,
    latest: JobProgress,
    /// The last failure that was printed for each room that is set aside.
    failures: BTreeMap<RoomName, String>,
    /// Whether the last look has found the job stalled.
    is_stalled: bool,
}

impl Follower {
    /// `total` is the expected number of rooms, if it is known.
    pub(super) fn new(client: Client, id: String, room: RoomName, total: Option<u64>) -> Follower {
        Follower {
            client,
            id,
            room,
            total: total.unwrap_or(u64::MAX),
            bar: ProgressDisplay::new(total, "rooms", false),
            shown: 0,
            latest: JobProgress::default(),
            failures: BTreeMap::new(),
            is_stalled: false,
        }
    }

    pub(super) async fn follow(&mut self, until: Until) -> Result<Ending, ClientError> {
        loop {
            let Some(look) = self.look_patiently().await? else { return Ok(Ending::Forgotten) };
            self.show(&look);
            match look.job.state {
                JobState::Finished => return Ok(Ending::Finished),
                JobState::Cancelled => return Ok(Ending::Cancelled),
                JobState::Open if until == Until::Stalled && self.is_stalled => return Ok(Ending::Stalled),
                JobState::Open => sleep(if look.stored.is_some() { LONG_PAUSE } else { PAUSE }).await,
            }
        }
    }

    /// Looks at the job, and tries again while the cluster has no leader.
    async fn look_patiently(&self) -> Result<Option<Look>, ClientError> {
        let deadline = Instant::now() + PATIENCE;
        let mut has_told = false;
        loop {
            let client = self.client.clone();
            let id = self.id.clone();
            let room = self.room.clone();
            let looked = spawn_blocking(move || look(&client, &id, Some(&room))).await;
            let error = match looked.expect("the client does not panic") {
                Err(error) if exit_of(&error) != Exit::Usage && Instant::now() < deadline => error,
                result => return result,
            };
            if !has_told {
                self.tell(&format!("waiting for the cluster: {}", error_message(&error)));
                has_told = true;
            }
            sleep(LONG_PAUSE).await;
        }
    }

    fn tell(&self, text: &str) {
        self.bar.suspend(|| tell!("{}", one_line(text)));
    }

    fn show(&mut self, look: &Look) {
        let progress = &look.job.progress;
        let reached = progress.rooms + progress.rejected + progress.aside as u64;
        // Rooms may begin to match while the job runs.
        if reached > self.total {
            self.total = reached;
            self.bar.set_total(reached);
        }
        let step = reached.saturating_sub(self.shown);
        self.shown += step;
        self.bar.advance(step, step);

        for aside in look.stored.iter().flat_map(|job| &job.aside) {
            if self.failures.get(&aside.room) != Some(&aside.failure) {
                self.tell(&format!("set aside {}: {}", aside.room, aside.failure));
                self.failures.insert(aside.room.clone(), aside.failure.clone());
            }
        }
        if look.is_stalled() && !self.is_stalled {
            match (progress.is_paused, &progress.failure) {
                (true, Some(failure)) => self.tell(&format!("the job is paused: {failure}")),
                (true, None) => self.tell("the job is paused"),
                (false, _) => self.tell("only the rooms that are set aside remain, and the leader retries them"),
            }
        }
        self.is_stalled = look.is_stalled();
        self.latest.clone_from(progress);
    }

    pub(super) fn clear_bar(&self) {
        self.bar.finish();
    }

    /// Prints the counts, and returns the command's exit status.
    pub(super) fn report(&self, ending: Ending, as_json: bool) -> Result<Exit, RemoteError> {
        let JobProgress { rooms, rejected, aside, .. } = self.latest;
        let (state, exit) = match ending {
            Ending::Finished if rejected > 0 => ("finished", Exit::Rejected),
            Ending::Finished => ("finished", Exit::Good),
            Ending::Cancelled => ("cancelled", Exit::BadLines),
            Ending::Stalled => ("open", Exit::BadLines),
            Ending::Forgotten => ("unknown", Exit::Unknown),
        };
        if ending == Ending::Forgotten {
            tell!(
                "the job has finished or was cancelled, but the present leader does not know which, so the counts are the last \
                 that were seen. Check the result with `conflux sql`"
            );
        }
        let given_up = &self.latest.given_up;
        for (room, reason) in given_up {
            tell!("{}", one_line(&format!("gave up {room}: {reason}")));
        }
        if given_up.len() == JobProgress::GIVEN_UP_MAX {
            tell!(
                "the job may have given up further rooms. `conflux log --json` names them, in the actions of room {:?}",
                self.room
            );
        }
        if as_json {
            print_line(&json!({
                "id": self.id, "room": self.room, "state": state, "rooms": rooms, "rejected": rejected, "aside": aside,
                "given_up": given_up,
            }))?;
        } else {
            print_line(&format!("{state}: {rooms} succeeded, {rejected} rejected, {aside} set aside"))?;
        }
        Ok(exit)
    }
}
