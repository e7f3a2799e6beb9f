//! The final report of a run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::faults::Tally;
use super::options::Options;
use super::proxy::Counts;
use super::record::{Call, Claim, PageOutcome, Read, ReadKind, Received, Record, STORES, seconds};

/// A shorter run may end before a page has moved, slept and renewed its token.
const USERS_LENGTH_MIN: Duration = Duration::from_secs(10);

/// Formats the table of faults.
pub(super) fn faults(options: &Options, tally: &Tally) -> String {
    let mut text = String::from("fault      planned   done  effects\n");
    for kind in &options.faults {
        let planned = tally.planned(*kind);
        let done = tally.done(*kind);
        writeln!(text, "{:<10} {planned:>7} {done:>6}  {}", kind.word(), tally.effects(*kind))
            .expect("writing to memory");
    }
    if !tally.leader_lost.is_empty() {
        let times: Vec<String> = tally.leader_lost.iter().map(|time| seconds(*time)).collect();
        writeln!(text, "the leader was lost, and all others served after {}", times.join(", "))
            .expect("writing to memory");
    }
    text
}

/// Formats the table of faults and the counts of the ledger's observations.
pub(super) fn table(options: &Options, tally: &Tally, record: &Record, links: Counts, elapsed: Duration) -> String {
    let mut text = faults(options, tally);
    let verdict = |call: &Call| call.verdict().map_or("still unknown", |answer| answer.claim.word());
    line(&mut text, "performs", record.calls.len(), record.calls.iter().map(verdict));
    let answers = record.calls.iter().flat_map(|call| &call.answers);
    line(&mut text, "answers", answers.clone().count(), answers.map(|answer| answer.claim.word()));
    let kind = |read: &Read| match read.kind {
        ReadKind::Committed => "committed",
        ReadKind::Linearizable => "linearizable",
        ReadKind::Provisional => "provisional",
    };
    line(&mut text, "reads", record.reads.len(), record.reads.iter().map(kind));
    let event = |received: &Received| match received {
        Received::Began { .. } => "connections",
        Received::Change { .. } => "changes",
        Received::Reset { .. } => "resets",
        Received::Left => "gone",
        Received::Odd(_) => "odd",
    };
    line(&mut text, "subscribers", record.listeners.len(), record.listeners.iter().flatten().map(event));
    let shown = record.stores.shown.len();
    let updates = record.stores.socket_updates;
    writeln!(text, "{shown:>6} states that stores showed; {updates} updates on a socket").expect("writing to memory");
    let users = &record.users;
    line(&mut text, "performs of users", users.calls.len(), users.calls.iter().map(|call| call.outcome.word()));
    line(&mut text, "events of pages", users.events.len(), users.events.iter().map(String::as_str));
    let Record { leaders, agreed, snapshots, log, .. } = record;
    let actions = log.whole_to();
    let terms = leaders.len();
    let mega = links.passed_bytes >> 20;
    let elapsed = seconds(elapsed);
    let snapshots = if snapshots.is_empty() { "none".to_owned() } else { snapshots.join(", ") };
    let more = format!(
        "{actions} actions, compared at {agreed}; {terms} terms; snapshots at {snapshots}; {mega} MiB between nodes; {elapsed}"
    );
    writeln!(text, "{more}").expect("writing to memory");
    text
}

/// Formats each call and its answers on one line, for debugging a failed run.
pub(super) fn calls(record: &Record) -> String {
    let mut text = String::from("call  method  started  last reported index  answers\n");
    for call in &record.calls {
        let Call { tag, method, begun, reported_before, answers, .. } = call;
        write!(text, "{tag}  {method:?}  {}  {reported_before} ", seconds(*begun)).expect("writing to memory");
        for answer in answers {
            write!(text, " {}: {};", answer.node, answer.claim).expect("writing to memory");
        }
        text.push('\n');
    }
    text
}

/// Appends a line with a total and the count of each label.
fn line<'a>(text: &mut String, what: &str, count: usize, words: impl Iterator<Item = &'a str>) {
    let mut parts: BTreeMap<&str, u64> = BTreeMap::new();
    for word in words {
        *parts.entry(word).or_default() += 1;
    }
    let parts: Vec<String> = parts.iter().map(|(word, count)| format!("{count} {word}")).collect();
    writeln!(text, "{count:>6} {what}: {}", parts.join(", ")).expect("writing to memory");
}

/// Lists the faults that were requested but never happened.
pub(super) fn missing_faults(options: &Options, tally: &Tally) -> Vec<String> {
    let never = options.faults.iter().filter(|kind| tally.done(**kind) == 0);
    never.map(|kind| format!("the fault {} never happened", kind.word())).collect()
}

/// Lists the faults and client activity that were expected but never happened.
pub(super) fn never_happened(options: &Options, tally: &Tally, record: &Record) -> Vec<String> {
    let mut missing = missing_faults(options, tally);
    let done = |call: &&Call| matches!(call.verdict().map(|it| &it.claim), Some(Claim::Done { .. }));
    if !record.calls.iter().any(|call| done(&call)) {
        missing.push("no perform was answered".to_owned());
    }
    if record.stores.last_editions.len() < STORES.len() {
        missing.push("a store did not report its last state".to_owned());
    }
    if options.length >= USERS_LENGTH_MIN {
        if record.stores.socket_updates == 0 {
            missing.push("no store used its socket".to_owned());
        }
        for outcome in [PageOutcome::Done, PageOutcome::Rejected, PageOutcome::Failed] {
            if !record.users.calls.iter().any(|call| call.outcome == outcome) {
                missing.push(format!("no perform of a user ended as {}", outcome.word()));
            }
        }
        for event in ["moves", "sleeps", "slowdowns", "renewals"] {
            if !record.users.events.iter().any(|happened| happened == event) {
                missing.push(format!("the pages had no {event}"));
            }
        }
    }
    if record.reads.is_empty() {
        missing.push("nothing was read".to_owned());
    }
    missing
}
