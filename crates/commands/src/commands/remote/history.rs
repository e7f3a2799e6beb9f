//! `conflux state --index` and `conflux diff`, and the note on how far back a node's history reaches.

use clap::Args;
use conflux::keep::format_time;
use conflux::text::one_line;
use conflux::timeline::{PathChange, Reach};
use conflux_core::{Index, RoomName};
use conflux_http::client::Client;
use serde_json::json;

use crate::args::values::index;
use crate::commands::remote::exit_status::{RemoteError, print_line};
use crate::commands::remote::target::At;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::json::state_text;
use crate::ui::output::tell;
use crate::ui::progress::waiting;

/// The arguments of `diff`.
#[derive(Debug, Args)]
pub(crate) struct DiffOptions {
    /// The index of the first state
    #[arg(value_name = "I", allow_negative_numbers = true, value_parser = index)]
    from: u64,
    /// The index of the second state
    #[arg(value_name = "J", allow_negative_numbers = true, value_parser = index)]
    to: u64,
    /// Compare only this room's state [default: all rooms]
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// Print one line with a JSON object instead of a line per difference
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    at: At,
}

impl DiffOptions {
    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        let client = self.at.client_in(self.room.as_ref())?;
        let diff = waiting("comparing the states", || client.diff(Index(self.from), Index(self.to)))?;
        if self.json {
            print_line(&json!({"from": diff.from, "to": diff.to, "differences": diff.differences, "more": diff.more}))?;
        } else {
            print_differences(&diff.differences)?;
        }
        if diff.more {
            tell!(
                "only the first {} differences are shown: compare closer indexes, or the output of `state --index`",
                diff.differences.len()
            );
        } else if diff.differences.is_empty() {
            tell!("the states at {} and {} are equal", diff.from, diff.to);
        }
        print_reach(&diff.history);
        Ok(Exit::Good)
    }
}

/// Prints a line for each difference.
pub(super) fn print_differences(differences: &[PathChange]) -> Result<(), Refusal> {
    for PathChange { path, before, after, .. } in differences {
        let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("nothing"));
        print_line(&one_line(&format!("state{path}: {before} -> {after}")))?;
    }
    Ok(())
}

pub(super) fn show_state_at(client: &Client, index: Index) -> Result<Exit, RemoteError> {
    let (state, reach) = waiting("computing the state", || client.state_at(index))?;
    print_line(&state_text(index, &state))?;
    print_reach(&reach);
    Ok(Exit::Good)
}

/// Prints how far back the history reaches to standard error. A gap includes both of its bounds. A warning follows if the
/// history on disk is incomplete.
pub(super) fn print_reach(reach: &Reach) {
    let Reach { first, last, calls_first, .. } = reach;
    let gaps: Vec<String> = reach.gaps.iter().map(|(first, last)| format!("{first} to {last}")).collect();
    let gaps = if gaps.is_empty() { String::new() } else { format!(" (except {})", gaps.join(", ")) };
    let calls = match reach.first_time_ms {
        Some(time_ms) => format!("calls since index {calls_first} ({})", format_time(time_ms)),
        None => "no calls".to_owned(),
    };
    let is_whole = *first == Index(0) && *calls_first == Index(0) && gaps.is_empty();
    let place = match (reach.on_disk, is_whole) {
        (true, _) => "on disk",
        (false, true) => "in memory",
        (false, false) => "in memory; to keep more from now on, start the node with --data and --history 7d",
    };
    tell!("history: states {first} to {last}{gaps}, {calls}, {place}");
    if let Some(notice) = &reach.notice {
        tell!("warning: {}", one_line(notice));
    }
}
