//! `conflux failures`: lists the reports of failed functions, or shows one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conflux::failures::{
    FAILURES_LIMIT_DEFAULT, FAILURES_LIMIT_MAX, FailureId, FailureList, FailureQuery, FailureReport, FunctionType,
    OmittedFailures,
};
use conflux::keep::format_time;
use conflux::text::one_line;
use conflux::timeline::{CallSource, LogQuery, LoggedCall};
use conflux_core::RoomName;
use conflux_http::client::{Client, ClientError};
use serde_json::json;

use crate::args::values::number_between;
use crate::commands::remote::exit_status::{RemoteError, error_message, print_line};
use crate::commands::remote::target::At;
use crate::ui::columns::aligned;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::waiting;
use crate::ui::text::shortened;

/// The maximum number of characters of a message in the list.
const SHOWN_CHARS: usize = 120;

/// The maximum number of characters of a caller in the list. The id of a guest would push the message off the screen.
const CALLER_CHARS: usize = 40;

/// The time for which a list searches the log of calls.
const SEARCH_TIME: Duration = Duration::from_secs(3);

/// The arguments of `failures`.
#[derive(Debug, Args)]
pub(crate) struct FailureOptions {
    /// Show the failure with this id, with its stack
    #[arg(value_name = "ID", conflicts_with_all = ["function", "room", "caller", "limit"])]
    id: Option<FailureId>,
    /// List only failures of this function, such as shop.buy
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    function: Option<String>,
    /// List only failures in this room
    #[arg(long, value_name = "NAME")]
    room: Option<RoomName>,
    /// List only failures for this user
    #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    caller: Option<String>,
    /// How many of the newest matching failures to list
    #[arg(long, value_name = "N", default_value_t = FAILURES_LIMIT_DEFAULT, allow_negative_numbers = true, value_parser = limit)]
    limit: usize,
    /// Print a JSON object per failure, with its whole message and its stack
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    at: At,
}

fn limit(text: &str) -> Result<usize, String> {
    number_between(text, "the limit", 1, FAILURES_LIMIT_MAX)
}

impl FailureOptions {
    pub(super) fn run(self) -> Result<Exit, RemoteError> {
        let client = self.at.client()?;
        let query = FailureQuery {
            id: self.id,
            function: self.function.clone(),
            room: self.room.as_ref().map(ToString::to_string),
            caller: self.caller.clone(),
            limit: Some(self.limit),
        };
        let mut list = client.failures(&query)?;
        if !list.missing.is_empty() {
            tell!(
                "the reports of these members are missing, because they have not answered: {}",
                list.missing.join(", ")
            );
        }
        // Without a filter, a flood in the log would displace the reports of all other failures.
        if self.function.is_some() || self.room.is_some() || self.caller.is_some() {
            self.add_logged_calls(&client, &query, &mut list.failures);
        }
        match self.id {
            Some(id) => self.show(&client, id, list.failures)?,
            None => self.list(list)?,
        }
        Ok(Exit::Good)
    }

    /// Adds the failed calls whose reports no member has, as after a restart of the leader. `reports` has the newest first.
    fn add_logged_calls(&self, client: &Client, query: &FailureQuery, reports: &mut Vec<FailureReport>) {
        let reported = BTreeSet::from_iter(reports.iter().map(|report| report.id));
        match waiting("searching the log of calls", || self.merge_log(client, query, reports)) {
            Ok(true) => {}
            Ok(false) => {
                tell!("only the newest calls were searched: `conflux log --rejected` lists older failed calls")
            }
            Err(error) => tell!(
                "failed calls may be missing, because the log is not available: {}",
                one_line(&error_message(&error))
            ),
        }
        let added = reports.iter().filter(|report| !reported.contains(&report.id)).count();
        if added > 0 {
            tell!("failures from the log of calls, whose reports and stacks no member remembers: {added}");
        }
    }

    /// Returns whether the search has ended in time.
    fn merge_log(
        &self,
        client: &Client,
        query: &FailureQuery,
        reports: &mut Vec<FailureReport>,
    ) -> Result<bool, ClientError> {
        let mut listed = BTreeSet::from_iter(reports.iter().map(|report| report.id));
        let mut search = LogQuery::default();
        search.rejected = true;
        search.room.clone_from(&query.room);
        search.caller.clone_from(&query.caller);
        search.limit = Some(FAILURES_LIMIT_MAX);
        let begun = Instant::now();
        while begun.elapsed() < SEARCH_TIME {
            let page = client.log(&search)?;
            let oldest_ms = page.calls.first().map(|call| call.time_ms);
            for call in page.calls.into_iter().rev() {
                let Some(id) = call.failure_id else { continue };
                let report = report_of(id, call);
                if query.matches(&report) && listed.insert(id) {
                    reports.push(report);
                }
            }
            reports.sort_by_key(|report| Reverse(report.time_ms));
            reports.truncate(self.limit);
            let last_listed = reports.get(self.limit - 1);
            let is_full = last_listed.zip(oldest_ms).is_some_and(|(last, oldest_ms)| last.time_ms >= oldest_ms);
            if is_full || !page.more || page.next.is_none() {
                return Ok(true);
            }
            search.before = page.next;
        }
        Ok(false)
    }

    fn list(&self, list: FailureList) -> Result<(), Refusal> {
        let FailureList { mut failures, omitted, .. } = list;
        failures.reverse();
        if self.json {
            failures.iter().try_for_each(|report| print_line(&json!(report)))?;
        } else if !failures.is_empty() {
            print_line(&table(&failures))?;
        }

        if failures.is_empty() {
            tell!("no member remembers such a failure. `conflux log --rejected` lists older failed calls");
        } else if failures.len() == self.limit {
            tell!("there may be older failures: raise --limit, which is {}", self.limit);
        }
        for OmittedFailures { function_type, function, count } in omitted {
            tell!(
                "further failures of the {function_type} {} came too fast for a report: {count}",
                one_line(&function)
            );
        }
        Ok(())
    }

    fn show(&self, client: &Client, id: FailureId, mut reports: Vec<FailureReport>) -> Result<(), RemoteError> {
        if reports.is_empty() {
            let advice = format!(
                "The log of the node that ran the code may have its line. On the machines of `npm run deploy`, run `journalctl --unit conflux --grep {id}`"
            );
            let Some(call) = waiting("searching the log of calls", || logged_call(client, id))? else {
                let message = format!("no member remembers the failure {id}, and no retained call has it. {advice}");
                return Err(Refusal::of_data(message).into());
            };
            tell!(
                "no member remembers the report, so this comes from the log of calls, which has no whole stack. {advice}"
            );
            reports.push(report_of(id, call));
        }
        for report in &reports {
            let text = if self.json { json!(report).to_string() } else { details(report) };
            print_line(&text)?;
        }
        Ok(())
    }
}

/// Searches all retained calls, newest first.
fn logged_call(client: &Client, id: FailureId) -> Result<Option<LoggedCall>, RemoteError> {
    let mut query = LogQuery::default();
    query.search = Some(id.to_string());
    query.rejected = true;
    loop {
        let page = client.log(&query)?;
        if let Some(call) = page.calls.into_iter().find(|call| call.failure_id == Some(id)) {
            return Ok(Some(call));
        }
        if !page.more || page.next.is_none() {
            return Ok(None);
        }
        query.before = page.next;
    }
}

/// Describes a logged call as a report. Its node is the one that was called, because the log does not name the leader.
fn report_of(id: FailureId, call: LoggedCall) -> FailureReport {
    let is_of_leader = call.source == Some(CallSource::Leader);
    FailureReport {
        id,
        time_ms: call.time_ms,
        node: call.node,
        function_type: if is_of_leader { FunctionType::Timer } else { FunctionType::Mutation },
        function: call.function.or(call.method).unwrap_or_default(),
        room: call.room,
        caller: call.caller,
        message: call.result.reason.unwrap_or_default(),
        stack: None,
    }
}

fn table(reports: &[FailureReport]) -> String {
    let header = ["id", "time", "node", "type", "function", "room", "caller", "message"].map(str::to_owned);
    let mut rows = vec![header.to_vec()];
    for report in reports {
        rows.push(vec![
            report.id.to_string(),
            format_time(report.time_ms),
            report.node.clone(),
            report.function_type.to_string(),
            report.function.clone(),
            report.room.as_deref().unwrap_or("-").to_owned(),
            shortened(report.caller.as_deref().unwrap_or("-"), CALLER_CHARS),
            shortened(&report.message, SHOWN_CHARS),
        ]);
    }
    aligned(&rows)
}

/// Formats a report with one field on each line, followed by the stack.
fn details(report: &FailureReport) -> String {
    let fields = [
        ("id", report.id.to_string()),
        ("time", format_time(report.time_ms)),
        ("node", report.node.clone()),
        (report.function_type.name(), report.function.clone()),
        ("room", report.room.as_deref().unwrap_or("-").to_owned()),
        ("caller", report.caller.as_deref().unwrap_or("-").to_owned()),
        ("message", report.message.clone()),
    ];
    let mut text = aligned(&fields.map(|(name, value)| vec![name.to_owned(), value]));
    for frame in report.stack.as_deref().unwrap_or_default().lines() {
        let _ = write!(text, "\n    at {}", one_line(frame));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_text_cannot_forge_a_line() {
        let report = FailureReport {
            id: FailureId(255),
            time_ms: 0,
            node: "a".into(),
            function_type: FunctionType::View,
            function: "cart".into(),
            room: None,
            caller: Some("eve\nroom  bank".into()),
            message: "no\n\u{1b}[2J".into(),
            stack: Some("total (app.js:3)\ncart (app.js:9)".into()),
        };
        let text = details(&report);
        let lines = Vec::from_iter(text.lines());
        assert_eq!((lines.len(), lines[0], lines[8]), (9, "id       00000000000000ff", "    at cart (app.js:9)"));
        assert!(!text.contains('\u{1b}'), "{text}");
        assert_eq!(table(&[report]).lines().count(), 2);
    }
}
