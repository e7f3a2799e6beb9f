//! `conflux each`: starts a job, such as a backfill, and follows it.

mod check;
mod follow;
mod look;
mod matching;

use std::time::Duration;

use clap::Args;
use conflux::digits::too_long;
use conflux::repair::JobStart;
use conflux::text::one_line;
use conflux_core::RoomName;
use conflux_http::client::{Client, random_request_id};
use serde_json::{Map, Value, json};
use tokio::task::spawn_blocking;

use self::check::check_job;
use self::follow::{Ending, Follower, Until};
use self::look::{Look, look};
use self::matching::{MatchingRooms, matching_rooms};
use crate::commands::remote::exit_status::{RemoteError, exit_of, finish, print_answer};
use crate::commands::remote::target::At;
use crate::input::parser;
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::waiting;
use crate::ui::quote::quoted;
use crate::ui::text::shortened;

/// After a signal, the command waits this long for the id of its job. The process exits soon afterwards.
const ANSWER_TIME: Duration = Duration::from_millis(1500);

/// The arguments of `each`.
#[derive(Debug, Args)]
pub(crate) struct EachOptions {
    /// The table whose rows select the rooms: `conflux sql` lists them
    #[arg(value_name = "TABLE", required_unless_present = "follow")]
    table: Option<String>,
    /// The mutation to run in each room
    #[arg(value_name = "MUTATION", required_unless_present = "follow")]
    mutation: Option<String>,
    /// The mutation's arguments, each one JSON value; a string needs double quotes inside the shell's quotes
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    arguments: Vec<String>,
    /// Only the rooms with a row that has these values, as a JSON object with all columns of an index
    #[arg(long = "where", value_name = "JSON", value_parser = conditions)]
    conditions: Option<Map<String, Value>>,
    /// The starting room, which stores the job [default: the first room that matches]
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// A command that is repeated with the same id within five minutes starts no second job
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only start the job, and print its id
    #[arg(long)]
    no_wait: bool,
    /// Start no job, but follow the one with this id until it ends
    #[arg(long, value_name = "ID", conflicts_with_all = ["table", "conditions", "request_id", "no_wait"])]
    follow: Option<String>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    at: At,
}

/// The reason why the value of `--where` is refused.
#[derive(Debug, thiserror::Error)]
enum ConditionsError {
    #[error("JSON readers lose the last digits of {}: quote it", shortened(.0, 60))]
    LongNumber(String),
    #[error(r#"the conditions must be a JSON object, as in '{{"plan": "free"}}'"#)]
    NotAnObject,
    #[error("a job takes only equalities: give {column:?} a string, a number, a boolean or null")]
    NotAnEquality { column: String },
}

fn conditions(text: &str) -> Result<Map<String, Value>, ConditionsError> {
    if let Some(number) = too_long(text) {
        return Err(ConditionsError::LongNumber(number.to_owned()));
    }
    let conditions: Map<String, Value> =
        conflux::plain_json::from_str(text).map_err(|_| ConditionsError::NotAnObject)?;
    if let Some((column, _)) = conditions.iter().find(|(_, value)| value.is_object() || value.is_array()) {
        return Err(ConditionsError::NotAnEquality { column: column.clone() });
    }
    Ok(conditions)
}

/// A job that has started.
struct StartedJob {
    id: String,
    room: RoomName,
    /// The number of rooms that match, if it is known.
    total: Option<u64>,
}

impl EachOptions {
    /// `name` is the program's name.
    pub(super) fn run(self, name: &str) -> Result<Exit, RemoteError> {
        let client = self.at.client()?;
        if let Some(id) = &self.follow {
            let job = self.find(&client, id)?;
            return with_interrupt(async |interrupt| self.watch(name, client, job, Until::Ended, interrupt).await);
        }
        let Some((start, total)) = self.prepare(&client)? else {
            tell!("no room has a matching row, so no job was started");
            let none = json!({
                "id": null, "room": null, "state": "finished", "rooms": 0, "rejected": 0, "aside": 0, "given_up": {},
            });
            return if self.json { print_answer(&none) } else { Ok(Exit::Good) };
        };
        with_interrupt(async |interrupt| self.start(name, client, start, total, interrupt).await)
    }

    /// Finds the job of `--follow`.
    fn find(&self, client: &Client, id: &str) -> Result<StartedJob, RemoteError> {
        let Some(Look { job, .. }) = look(client, id, self.room.as_ref())? else {
            return Err(Refusal::of_data(format!(
                "the leader knows no job with the id {id:?}. It may have ended: `conflux pending` lists the open ones, each with \
                 the room to pass as --room"
            ))
            .into());
        };
        let conditions = job.progress.conditions.as_object().cloned().unwrap_or_default();
        // Only the bar needs the total. The table may be gone, and the job's mutation may have removed rows.
        let matching = waiting("counting the rooms", || matching_rooms(client, &job.progress.table, &conditions));
        let total = matching.ok().flatten().map(|rooms| rooms.count);
        Ok(StartedJob { id: id.to_owned(), room: job.room, total })
    }

    /// Returns the request that starts the job, and the number of its rooms, unless no room matches.
    fn prepare(&self, client: &Client) -> Result<Option<(JobStart, u64)>, RemoteError> {
        let table = self.table.clone().expect("it is required without --follow");
        let mutation = self.mutation.clone().expect("it is required without --follow");
        let args = parser::arguments(&self.arguments).map_err(Refusal::new)?;
        let conditions = self.conditions.clone().unwrap_or_default();
        waiting("checking the job", || check_job(client, &table, &conditions, &mutation))?;
        let matching = waiting("counting the rooms", || matching_rooms(client, &table, &conditions))?;
        let Some(MatchingRooms { count, first }) = matching else { return Ok(None) };

        let room = self.room.clone().unwrap_or(first);
        let request_id = self.request_id.clone().unwrap_or_else(random_request_id);
        Ok(Some((JobStart { room, table, conditions, mutation, args, request_id }, count)))
    }

    async fn start(
        &self,
        name: &str,
        client: Client,
        start: JobStart,
        total: u64,
        interrupt: Interrupt,
    ) -> Result<Exit, RemoteError> {
        let room = start.room.clone();
        let repeat = format!(
            "the job may have started. To start it only once, repeat the command within five minutes, with {} {}",
            quoted(&format!("--request-id={}", start.request_id)),
            quoted(&format!("--room={room}"))
        );
        let sender = client.clone();
        let request = spawn_blocking(move || sender.start_job(&start));
        let Some(answer) = interrupt.bound(ANSWER_TIME, request).await else {
            tell!("{name}: {repeat}");
            return Ok(interrupt.exit().unwrap_or(Exit::Interrupted));
        };
        let id = match answer.expect("the client does not panic") {
            Ok(id) => id,
            Err(error) if exit_of(&error) == Exit::Unknown => {
                let exit = finish(name, Err(error.into()))?;
                tell!("{name}: {repeat}");
                return Ok(exit);
            }
            Err(error) => return Err(error.into()),
        };

        tell!("started the job {id} in room {room:?}; matching rooms: {total}");
        let job = StartedJob { id, room, total: Some(total) };
        if !self.no_wait {
            return self.watch(name, client, job, Until::Stalled, interrupt).await;
        }
        self.tell_next_steps(name, &job);
        if self.json { print_answer(&json!({"id": job.id, "room": job.room})) } else { print_answer(&job.id) }
    }

    async fn watch(
        &self,
        name: &str,
        client: Client,
        job: StartedJob,
        until: Until,
        mut interrupt: Interrupt,
    ) -> Result<Exit, RemoteError> {
        let mut follower = Follower::new(client, job.id.clone(), job.room.clone(), job.total);
        let followed = tokio::select! {
            biased;
            () = interrupt.happened() => None,
            ending = follower.follow(until) => Some(ending),
        };
        follower.clear_bar();
        let exit = match followed {
            None => interrupt.exit().unwrap_or(Exit::Interrupted),
            Some(Err(error)) => finish(name, Err(error.into()))?,
            Some(Ok(Ending::Stalled)) => follower.report(Ending::Stalled, self.json)?,
            Some(Ok(ending)) => return follower.report(ending, self.json),
        };
        self.tell_next_steps(name, &job);
        Ok(exit)
    }

    fn tell_next_steps(&self, name: &str, job: &StartedJob) {
        let command = |subcommand: &str, option: &str| {
            let mut words = [name, subcommand, option, job.id.as_str()].map(str::to_owned).to_vec();
            words.push(format!("--room={}", job.room));
            words.extend(self.at.words());
            Vec::from_iter(words.iter().map(|word| quoted(word))).join(" ")
        };
        tell!("the job continues without this command");
        tell!("  to follow it: {}", one_line(&command("each", "--follow")));
        tell!("  to cancel it: {}", one_line(&command("pending", "--cancel")));
    }
}

/// Runs `work`, which gets the signals that would otherwise end the program.
fn with_interrupt(work: impl AsyncFnOnce(Interrupt) -> Result<Exit, RemoteError>) -> Result<Exit, RemoteError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Refusal::new(format!("cannot start the runtime: {error}")))?;
    let ended = runtime.block_on(async {
        let interrupt = Interrupt::listen();
        // The listener's task installs the handlers.
        tokio::task::yield_now().await;
        work(interrupt).await
    });
    // A request that is still under way must not delay the exit.
    runtime.shutdown_background();
    ended
}
