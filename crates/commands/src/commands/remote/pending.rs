//! `conflux pending`: lists and cancels timers, effects and jobs, and corrects timers.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use conflux::duration::parse_duration;
use conflux::keep::{format_time, parse_time};
use conflux::repair::{PendingChange, PendingItem, PendingQuery};
use conflux::text::one_line;
use conflux_core::RoomName;
use conflux_http::client::Client;
use serde_json::json;

use crate::commands::remote::exit_status::{RemoteError, print_answer, print_line};
use crate::commands::remote::target::At;
use crate::ui::columns::aligned;
use crate::ui::exit::Exit;
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

#[derive(Debug, Args)]
pub(crate) struct PendingOptions {
    /// Only this room
    #[arg(long, value_name = "NAME", conflicts_with = "prefix")]
    room: Option<RoomName>,
    /// Only the rooms whose names start with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only the timers and jobs of this mutation, and the effects of this kind or with this `done`
    #[arg(long, value_name = "NAME")]
    mutation: Option<String>,
    /// Only from this time on, such as 2026-12-28T14:00Z, or 2d for two days from now
    #[arg(long, value_name = "TIME", value_parser = any_time)]
    since: Option<u64>,
    /// Only up to this time
    #[arg(long, value_name = "TIME", value_parser = any_time)]
    until: Option<u64>,
    /// Only the timers that were set while the cluster's time was ahead
    #[arg(long)]
    wrong_time: bool,
    /// The number of rows to print. The counts by mutation include all others
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with_all = ["change", "json"])]
    limit: usize,
    /// Print all of them as JSON lines, in the order of the rooms
    #[arg(long, conflicts_with = "change")]
    json: bool,
    /// Cancel the timer, the effect or the job with this id, in the room of --room, which a job does not need
    #[arg(long, value_name = "ID", group = "change", conflicts_with_all = ["prefix", "mutation", "since", "until", "wrong_time"])]
    cancel: Option<String>,
    /// Move the timers of --mutation that were set while the time was ahead: each keeps its delay, which begins again now
    #[arg(long = "move", group = "change")]
    moves: bool,
    /// Accept the dates of those timers, as for dates that users have chosen
    #[arg(long, group = "change")]
    keep: bool,
    #[command(flatten)]
    at: At,
}

/// Parses a time, or a duration from now on, into milliseconds since 1970.
fn any_time(text: &str) -> Result<u64, String> {
    if let Ok(delay) = parse_duration(text) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        return Ok((now + delay).as_millis() as u64);
    }
    parse_time(text, u64::MAX).map_err(|_| {
        "write a time with its zone, as in 2026-12-28T14:00Z, or a duration from now on, as in 90m or 2d".to_owned()
    })
}

impl PendingOptions {
    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        let client = &self.at.client()?;
        if let Some(id) = self.cancel {
            return cancel(client, self.room, id);
        }
        let query = PendingQuery {
            prefix: self.prefix.unwrap_or_default(),
            room: self.room,
            after: None,
            mutation: self.mutation,
            since_ms: self.since,
            until_ms: self.until,
            wrong_time: self.wrong_time,
        };
        if self.moves {
            correct(client, query, PendingChange::Move, "moved")
        } else if self.keep {
            correct(client, query, PendingChange::Keep, "kept")
        } else if self.json {
            each_item(client, query, |item| Ok(print_line(&json!(item))?))
        } else {
            list(client, query, self.limit)
        }
    }
}

/// Visits the selected items, and reports those that cannot be listed.
fn each_item(
    client: &Client,
    mut query: PendingQuery,
    mut visit: impl FnMut(PendingItem) -> Result<(), RemoteError>,
) -> Result<Exit, RemoteError> {
    let mut progress = ProgressDisplay::new(None, "rooms", true);
    let mut exit = Exit::Good;
    loop {
        let part = client.pending(&query)?;
        progress.advance(part.rooms as u64, 0);
        part.items.into_iter().try_for_each(&mut visit)?;
        for problem in &part.problems {
            tell!("warning: {}", one_line(problem));
            exit = Exit::BadLines;
        }
        query.after = part.next;
        if query.after.is_none() {
            progress.finish();
            return Ok(exit);
        }
    }
}

/// Describes what an item runs.
fn work_of(item: &PendingItem) -> String {
    let work = match (&item.effect, &item.mutation) {
        (Some(kind), Some(done)) => format!("effect {kind}, then {done}"),
        (Some(kind), None) => format!("effect {kind}"),
        (None, Some(mutation)) if let Some(job) = &item.job => format!("job {mutation} in {}", job.table),
        (None, mutation) => format!("timer {}", mutation.as_deref().unwrap_or_default()),
    };
    if item.repeated { format!("{work} (repeated after an import)") } else { work }
}

fn list(client: &Client, query: PendingQuery, limit: usize) -> Result<Exit, RemoteError> {
    let mut counts = BTreeMap::<String, usize>::new();
    let mut earliest = BTreeMap::new();
    let mut total = 0;
    let exit = each_item(client, query, |item| {
        *counts.entry(work_of(&item)).or_default() += 1;
        earliest.insert((item.time_ms, total), item);
        total += 1;
        if earliest.len() > limit {
            earliest.pop_last();
        }
        Ok(())
    })?;
    if total == 0 {
        tell!("no such timers, effects or jobs were found");
        return Ok(exit);
    }

    let mut table = vec![["time", "room", "id", "runs", "arguments"].map(str::to_owned).to_vec()];
    for item in earliest.into_values() {
        let time = item.time_ms.map_or("open".into(), format_time);
        let room = item.room.as_deref().unwrap_or("-").to_owned();
        let work = work_of(&item);
        table.push(vec![time, room, item.id.unwrap_or("-".into()), work, item.args]);
    }
    aligned(&table).lines().try_for_each(|line| print_line(&line))?;
    for (work, count) in counts {
        tell!("{count:>7}  {}", one_line(&work));
    }
    if total > limit {
        tell!("the list has the first {limit} of {total}: raise --limit, or use --json");
    }
    Ok(exit)
}

fn cancel(client: &Client, room: Option<RoomName>, id: String) -> Result<Exit, RemoteError> {
    let name = format!("{id:?}");
    let report = client.change_pending(&PendingChange::Cancel { room, id })?;
    if report.count == 0 {
        tell!(
            "no timer, effect or job has the id {name} there. It may have ended: `conflux pending` lists the present ones"
        );
        return Ok(Exit::BadLines);
    }
    report.problems.iter().for_each(|problem| tell!("warning: {}", one_line(problem)));
    print_answer(&format!("{name} is cancelled"))
}

fn correct(
    client: &Client,
    mut query: PendingQuery,
    change: fn(PendingQuery) -> PendingChange,
    verb: &str,
) -> Result<Exit, RemoteError> {
    let mut progress = ProgressDisplay::new(None, "timers", false);
    let mut count = 0;
    let mut exit = Exit::Good;
    loop {
        let report = client.change_pending(&change(query.clone()))?;
        progress.advance(report.count as u64, 0);
        count += report.count;
        for problem in &report.problems {
            tell!("not {verb}: {}", one_line(problem));
            exit = Exit::BadLines;
        }
        query.after = report.next;
        if query.after.is_none() {
            break;
        }
    }
    progress.finish();
    print_line(&if count == 1 { format!("1 timer was {verb}") } else { format!("{count} timers were {verb}") })?;
    Ok(exit)
}
