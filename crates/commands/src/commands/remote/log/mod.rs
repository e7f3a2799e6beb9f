//! `conflux log`: lists the calls that the cluster has decided.

mod follow;
mod printer;

use std::ops::ControlFlow;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conflux::keep::{BackupPoint, KeepError};
use conflux::timeline::{LogPage, LogQuery, LoggedCall};
use conflux_core::{Container, RoomName};
use conflux_http::client::Client;

use self::follow::{HistoryIdentity, LogFollower, PAGE};
use self::printer::{Printer, gap_note};
use crate::args::keep::{self, past_point};
use crate::args::values::{number_between, path};
use crate::commands::remote::exit_status::RemoteError;
use crate::commands::remote::freshness::Freshness;
use crate::commands::remote::history::print_reach;
use crate::commands::remote::target::At;
use crate::process::git;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// The maximum of `--limit`. The calls are found newest first and printed oldest first, so all are held in memory.
const LIMIT_MAX: usize = 1_000_000;

/// The arguments of `log`.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// List only calls of this method or mutation; a method's successful calls need nodes with --audit
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    method: Option<String>,
    /// List only calls by this user; successful calls need nodes with --audit
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    caller: Option<String>,
    /// List only calls in this room
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// List only calls that were rejected or failed
    #[arg(long)]
    rejected: bool,
    /// List only calls with this text in any field, such as a failure's id, ignoring case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    search: Option<String>,
    /// List only calls after this index or time: 8140, 2026-12-28T14:00Z, or an age such as 90m
    #[arg(long, value_name = "POINT", value_parser = past_point)]
    since: Option<BackupPoint>,
    /// List only calls up to this index or time
    #[arg(long, value_name = "POINT", value_parser = past_point, conflicts_with = "follow")]
    until: Option<BackupPoint>,
    /// Read the calls from the continuous backup at s3://BUCKET/PREFIX or in a directory
    #[arg(long, value_name = "LOCATION", conflicts_with_all = ["limit", "follow", "local", "addresses", "token_file"])]
    pub(crate) from: Option<String>,
    /// The file with the keys of the continuous backup
    #[arg(long, value_name = "FILE", value_parser = path(), requires = "from")]
    keep_key_file: Option<PathBuf>,
    /// How many of the newest matching calls to list; with --follow, 0 lists only new ones
    #[arg(long, value_name = "N", default_value_t = 100, allow_negative_numbers = true, value_parser = limit)]
    limit: usize,
    /// Continue with new calls until interrupted
    #[arg(long, short)]
    pub(super) follow: bool,
    /// Print a JSON object per call, with whole arguments and actions
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    freshness: Freshness,
    #[command(flatten)]
    at: At,
}

fn limit(text: &str) -> Result<usize, String> {
    number_between(text, "the limit", 0, LIMIT_MAX)
}

impl LogOptions {
    fn query(&self) -> LogQuery {
        let mut query = LogQuery::default();
        query.method.clone_from(&self.method);
        query.caller.clone_from(&self.caller);
        query.search.clone_from(&self.search);
        query.rejected = self.rejected;
        query
    }

    /// Implements `log --from`. The actions in the backup are those of `C`.
    pub(crate) fn read_backup<C: Container>(&self) -> Result<Exit, Refusal> {
        let location = self.from.as_deref().expect("the caller has seen --from");
        let backup = keep::open(location, self.keep_key_file.as_deref())?;
        git::ignore_output();
        let mut query = self.query();
        query.room = self.room.as_ref().map(ToString::to_string);

        let mut printer = Printer::new(self.json);
        let mut printed = Ok(0_u64);
        let print = &mut |call| {
            let count = printed.as_ref().copied().unwrap_or(0);
            printed = printer.print_calls(&[call]).map(|()| count + 1);
            if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let mut bar = ProgressDisplay::new(Some(0), "objects", true);
        let progress = &mut |_, needed| {
            bar.set_total(needed);
            bar.advance(1, 1);
        };
        let until = self.until.unwrap_or(BackupPoint::Latest);
        let listed = match backup.log::<C>(self.since, until, &query, progress, print) {
            Err(early @ (KeepError::TooEarly { .. } | KeepError::IndexTooEarly { .. })) if self.since.is_some() => {
                tell!("warning: the list begins after --since, because {early}");
                backup.log::<C>(None, until, &query, progress, print)
            }
            listed => listed,
        };
        bar.finish();

        let count = printed?;
        let unrecorded = listed.map_err(|error| {
            let advice = match error {
                KeepError::Clock { .. } => ": give --since and --until as indexes",
                _ => "",
            };
            Refusal::new(format!("{}: the list is incomplete: {error}{advice}", backup.location()))
        })?;
        if count == 0 {
            tell!("no call in that part of the backup matches");
        }
        if unrecorded > 0 {
            tell!("calls that the filter skipped, because their leader ran without --audit: {unrecorded}");
        }
        Ok(Exit::Good)
    }

    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        self.freshness.read(self.at.client_in(self.room.as_ref())?, |client| self.list(client))
    }

    fn list(&self, client: &Client) -> Result<Exit, RemoteError> {
        let mut query = self.query();
        if let Some(BackupPoint::Index(index)) = self.until {
            query.index = Some(index);
        }
        // The follower notices a cluster that is replaced after this request.
        let identity = self.follow.then(|| HistoryIdentity::of(client)).transpose()?;

        let mut progress = ProgressDisplay::new(None, "calls found", false);
        let found = newest(client, query.clone(), self, &mut progress);
        progress.finish();
        let (found, address) = found?;

        let mut printer = Printer::new(self.json);
        printer.print(&found)?;
        if self.limit > 0 {
            if found.calls.is_empty() {
                tell!("no retained call matches");
            } else if found.more {
                tell!("older calls were not searched: raise --limit, which is {}", self.limit);
            }
            if found.missed {
                tell!("the node does not retain all calls of the searched range");
            }
            for gap in &found.history.gaps {
                tell!("{}", gap_note(*gap));
            }
        }
        tell!("answered by {address}");
        print_reach(&found.history);
        match identity {
            Some(identity) => LogFollower::new(client.clone(), query, identity, found, address).run(&mut printer),
            None => Ok(Exit::Good),
        }
    }
}

fn is_after(call: &LoggedCall, point: BackupPoint) -> bool {
    match point {
        BackupPoint::Index(index) => call.index > index,
        BackupPoint::Time(time_ms) => call.time_ms > time_ms,
        _ => false,
    }
}

/// Returns the newest calls that match as one page, which may take several requests, and the node's address.
fn newest(
    client: &Client,
    mut query: LogQuery,
    options: &LogOptions,
    progress: &mut ProgressDisplay,
) -> Result<(LogPage, String), RemoteError> {
    let limit = options.limit;
    let keep_span = |page: &mut LogPage| {
        let is_early = |call: &LoggedCall| options.since.is_some_and(|since| !is_after(call, since));
        page.more &= !page.calls.iter().any(is_early);
        page.calls.retain(|call| !is_early(call) && options.until.is_none_or(|until| !is_after(call, until)));
    };
    query.limit = Some(limit.clamp(1, PAGE));
    let (mut found, address) = client.log_with_address(&query)?;
    keep_span(&mut found);
    // All pages come from one node, because another one has other gaps.
    let node = client.each().find(|node| node.addresses().any(|it| it == address));
    let client = node.as_ref().unwrap_or(client);
    if limit == 0 {
        found.calls.clear();
        found.unrecorded = 0;
    }
    progress.advance(found.calls.len() as u64, 0);
    found.calls.reverse();
    while found.more && found.next.is_some() && found.calls.len() < limit {
        query.before = found.next.take();
        query.limit = Some((limit - found.calls.len()).min(PAGE));
        let mut page = client.log(&query)?;
        keep_span(&mut page);
        let before = found.history.generation;
        let now = page.history.generation;
        if before != now {
            let message = format!("the generation changed from {before} to {now} during the search: search again");
            return Err(Refusal::new(message).into());
        }
        progress.advance(page.calls.len() as u64, 0);
        found.calls.extend(page.calls.into_iter().rev());
        found.more = page.more;
        found.next = page.next;
        found.missed |= page.missed;
        found.unrecorded += page.unrecorded;
    }
    found.calls.reverse();
    Ok((found, address))
}
