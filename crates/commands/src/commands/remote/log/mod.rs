//! `conflux log`: lists the calls that the cluster has decided.

mod follow;
mod printer;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conflux::timeline::{LogPage, LogQuery};
use conflux_core::RoomName;
use conflux_http::client::Client;

use self::follow::{HistoryIdentity, LogFollower, PAGE};
use self::printer::{Printer, gap_note};
use crate::args::values::number_between;
use crate::commands::remote::exit_status::RemoteError;
use crate::commands::remote::history::print_reach;
use crate::commands::remote::target::At;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// The maximum of `--limit`. The calls are found newest first and printed oldest first, so all are held in memory.
const LIMIT_MAX: usize = 1_000_000;

/// The arguments of `log`.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// List only calls of this method; needs nodes with --audit
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    method: Option<String>,
    /// List only calls by this user; needs nodes with --audit
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    caller: Option<String>,
    /// List only calls in this room
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// List only calls that were rejected or failed
    #[arg(long)]
    rejected: bool,
    /// List only calls with this text in any field, ignoring case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    search: Option<String>,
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
    at: At,
}

fn limit(text: &str) -> Result<usize, String> {
    number_between(text, "the limit", 0, LIMIT_MAX)
}

impl LogOptions {
    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        let client = self.at.client_in(self.room.as_ref())?;
        let mut query = LogQuery::default();
        query.method = self.method;
        query.caller = self.caller;
        query.search = self.search;
        query.rejected = self.rejected;
        // The follower notices a cluster that is replaced after this request.
        let identity = self.follow.then(|| HistoryIdentity::of(&client)).transpose()?;

        let mut progress = ProgressDisplay::new(None, "calls found", false);
        let found = newest(&client, query.clone(), self.limit, &mut progress);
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
            Some(identity) => LogFollower::new(client, query, identity, found, address).run(&mut printer),
            None => Ok(Exit::Good),
        }
    }
}

/// Returns the newest `limit` calls that match as one page, which may take several requests, and the node's address.
fn newest(
    client: &Client,
    mut query: LogQuery,
    limit: usize,
    progress: &mut ProgressDisplay,
) -> Result<(LogPage, String), RemoteError> {
    query.limit = Some(limit.clamp(1, PAGE));
    let (mut found, address) = client.log_with_address(&query)?;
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
        let page = client.log(&query)?;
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
