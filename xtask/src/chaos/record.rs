//! Everything that the clients observed, as input for the checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::Value;

/// The callers that are browser stores. Other callers have lower numbers.
pub(super) const STORES: [usize; 2] = [100, 101];

/// The caller number in the entry that an upgrade adds.
pub(super) const UPGRADER: usize = 102;

/// The callers that are users' pages.
pub(super) const PAGES: [usize; 3] = [110, 111, 112];

/// A page adds this to its caller number whenever it signs in again after a refusal.
pub(super) const NEW_PAGE: usize = 1000;

/// Identifies a call by its caller and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tag {
    pub(super) caller: usize,
    pub(super) number: u64,
}

/// The log entry that one action added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) tag: Tag,
    /// The index of the state that its method saw.
    pub(super) seen: u64,
}

/// A method of `ledger.js`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Append,
    Judge,
    Drop { up_to: u64 },
    Crash,
}

/// The result of a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judged {
    Action,
    Nothing,
    Rejected,
    Failed,
}

impl Method {
    /// Returns the result that `ledger.js` gives on the state at index `place`.
    pub(super) fn judge(self, tag: Tag, place: u64) -> Judged {
        match self {
            Method::Append => Judged::Action,
            Method::Judge => match (place + tag.number) % 3 {
                0 => Judged::Rejected,
                1 => Judged::Nothing,
                _ => Judged::Action,
            },
            Method::Drop { up_to } if up_to > place => Judged::Rejected,
            Method::Drop { .. } => Judged::Action,
            Method::Crash => Judged::Failed,
        }
    }
}

/// One perform, including all its retries.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) tag: Tag,
    pub(super) method: Method,
    /// The caller-chosen request id. It belongs to an earlier call if `misuses` is set.
    pub(super) id: Option<String>,
    /// The node-assigned request id, if the call has no chosen one and its outcome was queried.
    pub(super) given: Option<String>,
    /// The earlier call whose id this one deliberately reuses.
    pub(super) misuses: Option<Tag>,
    /// The start time, relative to the start of the run.
    pub(super) begun: Duration,
    /// The highest index reported to any client before the call began.
    pub(super) reported_before: u64,
    /// Whether the outcome was queried after all faults were healed, when a node must be able to answer.
    pub(super) asked_in_the_end: bool,
    /// All answers about the call, in order.
    pub(super) answers: Vec<Answer>,
}

impl Call {
    /// A call of `append` about which nothing else is known.
    pub(super) fn append(tag: Tag) -> Call {
        let method = Method::Append;
        let begun = Duration::ZERO;
        let answers = Vec::new();
        Call {
            tag,
            method,
            id: None,
            given: None,
            misuses: None,
            begun,
            reported_before: 0,
            asked_in_the_end: false,
            answers,
        }
    }

    /// Returns the first answer with a final outcome, if any.
    pub(super) fn verdict(&self) -> Option<&Answer> {
        self.answers.iter().find(|answer| answer.claim.is_verdict())
    }
}

/// A node's answer about a call, or the failure to get one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    /// The node that was asked.
    pub(super) node: String,
    pub(super) claim: Claim,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// The call succeeded. Without an entry, there was nothing to do.
    Done { index: u64, entry: Option<Entry> },
    /// The method rejected the call at `index`, and reported the index it saw as `seen`.
    Rejected { index: u64, seen: Option<u64> },
    /// The method failed.
    Failed,
    /// The request id belongs to a different call.
    Conflict,
    /// The attempt will never take effect.
    NeverProposed,
    /// The outcome is not known yet.
    Unknown,
    /// Committed, but not yet visible on the answering node.
    NotVisible { index: u64 },
    /// The log has no record of the call.
    Undecided,
    /// The call's outcome is no longer remembered.
    Forgotten,
    /// The node is closing, overloaded or not ready.
    Busy,
    /// The request was not sent.
    Unreachable,
    /// The request may have arrived, but there was no response.
    Lost,
    /// An invalid response.
    Odd(String),
}

impl Claim {
    /// Returns whether this is the call's final outcome.
    pub(super) fn is_verdict(&self) -> bool {
        matches!(self, Claim::Done { .. } | Claim::Rejected { .. } | Claim::Failed | Claim::Conflict)
    }

    /// Returns the reported index, if any.
    pub(super) fn index(&self) -> Option<u64> {
        match self {
            Claim::Done { index, .. } | Claim::Rejected { index, .. } | Claim::NotVisible { index } => Some(*index),
            _ => None,
        }
    }

    /// Returns the label used in reports.
    pub(super) fn word(&self) -> &'static str {
        match self {
            Claim::Done { entry: Some(_), .. } => "done",
            Claim::Done { entry: None, .. } => "nothing to do",
            Claim::Rejected { .. } => "rejected",
            Claim::Failed => "failed",
            Claim::Conflict => "conflict",
            Claim::NeverProposed => "never proposed",
            Claim::Unknown => "unknown",
            Claim::NotVisible { .. } => "not visible",
            Claim::Undecided => "undecided",
            Claim::Forgotten => "forgotten",
            Claim::Busy => "busy",
            Claim::Unreachable => "unreachable",
            Claim::Lost => "lost",
            Claim::Odd(_) => "odd",
        }
    }
}

/// A summary of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) dropped: u64,
    pub(super) length: u64,
    pub(super) hash: u64,
    /// The last entry, formatted.
    pub(super) last: String,
}

/// A state, in full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) index: u64,
    pub(super) dropped: u64,
    pub(super) entries: Vec<Entry>,
}

impl State {
    /// Reads the body of `GET /state`, or the data of a reset.
    pub(super) fn parse(body: &Value) -> Result<State, String> {
        let bad = || {
            let text = body.to_string();
            format!("not a state of ledger.js: {}", text.chars().take(200).collect::<String>())
        };
        let state = &body["state"];
        let number = |value: &Value| value.as_u64().ok_or_else(bad);
        let entries = state["entries"].as_array().ok_or_else(bad)?;
        let entry = |value: &Value| value.as_str().and_then(Entry::parse).ok_or_else(bad);
        Ok(State {
            index: number(&body["index"])?,
            dropped: number(&state["dropped"])?,
            entries: entries.iter().map(entry).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn sum(&self) -> Sum {
        Sum::of(self.dropped, &self.entries)
    }

    /// Summarizes the state up to `index`. Returns `None` if that is outside the entries it holds.
    pub(super) fn sum_to(&self, index: u64) -> Option<Sum> {
        let length = usize::try_from(index.checked_sub(self.dropped)?).ok()?;
        Some(Sum::of(self.dropped, self.entries.get(..length)?))
    }
}

impl Sum {
    pub(super) fn of(dropped: u64, entries: &[Entry]) -> Sum {
        // FNV-1a over the entries' fields.
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        for entry in entries {
            for number in [entry.tag.caller as u64, entry.tag.number, entry.seen] {
                for byte in number.to_le_bytes() {
                    hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
                }
            }
        }
        let last = entries.last().map(ToString::to_string).unwrap_or_default();
        Sum { dropped, length: entries.len() as u64, hash, last }
    }
}

/// One process of a node, identified by the node's name and start count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Life {
    pub(super) node: String,
    pub(super) number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadKind {
    Committed,
    Linearizable,
    Provisional,
}

/// A state that was read.
#[derive(Clone, Debug)]
pub(super) struct Read {
    /// The process that answered, or `None` if a restart makes that ambiguous.
    pub(super) life: Option<Life>,
    pub(super) node: String,
    pub(super) kind: ReadKind,
    pub(super) index: u64,
    pub(super) sum: Sum,
    /// For a provisional state: its committed part, up to `reported_by_node`, unless that was dropped.
    pub(super) committed: Option<Sum>,
    /// The highest index that this process had reported when the read began.
    pub(super) reported_by_node: u64,
    /// The highest index reported to any client when the read began.
    pub(super) reported_by_any: u64,
}

/// An event that a subscriber observed.
#[derive(Clone, Debug)]
pub(super) enum Received {
    /// The subscriber connected to `node` and requested the actions after index `after`.
    Began { node: String, after: u64 },
    /// An action with its index.
    Change { index: u64, entry: Entry },
    /// A state that replaces missed actions.
    Reset { index: u64, sum: Sum },
    /// The subscriber quit before the end of the run.
    Left,
    /// An invalid event.
    Odd(String),
}

/// A process that exited unexpectedly.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub(super) life: Life,
    pub(super) status: String,
    pub(super) last_line: String,
}

/// The reports of the browser stores.
#[derive(Clone, Debug, Default)]
pub(super) struct StoreReports {
    /// A sample of the committed states that they showed, with their indexes.
    pub(super) shown: Vec<(u64, Sum)>,
    /// The `edition` in the last state of each store.
    pub(super) last_editions: Vec<u64>,
    /// The number of updates that arrived on a socket.
    pub(super) socket_updates: u64,
    /// The errors that the stores detected themselves.
    pub(super) broken: Vec<String>,
}

/// The result of a page's `perform`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageOutcome {
    Done,
    Rejected,
    Failed,
    NeverProposed,
    Unknown,
}

impl PageOutcome {
    /// Returns the label used in reports.
    pub(super) fn word(self) -> &'static str {
        match self {
            PageOutcome::Done => "done",
            PageOutcome::Rejected => "rejected",
            PageOutcome::Failed => "failed",
            PageOutcome::NeverProposed => "never proposed",
            PageOutcome::Unknown => "unknown",
        }
    }
}

/// One perform of a page.
#[derive(Clone, Debug)]
pub(super) struct PageCall {
    pub(super) tag: Tag,
    /// Whether the method is `grant` rather than `post`.
    pub(super) is_internal: bool,
    pub(super) outcome: PageOutcome,
    /// The lowest index that a view of the page showed when the perform ended.
    pub(super) shown: u64,
}

/// The reports of the users' pages.
#[derive(Clone, Debug, Default)]
pub(super) struct UserReports {
    pub(super) calls: Vec<PageCall>,
    /// For each page, the indexes of the views `tail` and `mine` after each change.
    pub(super) shown: BTreeMap<usize, Vec<[u64; 2]>>,
    /// A sample of the values of `tail`, with their indexes.
    pub(super) tails: Vec<(u64, Sum)>,
    /// One label for each event: `moves`, `sleeps`, `slowdowns`, `renewals`, `expiries` or `refusals`.
    pub(super) events: Vec<String>,
    /// The errors that the pages detected themselves.
    pub(super) broken: Vec<String>,
}

/// All observations of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    pub(super) calls: Vec<Call>,
    pub(super) reads: Vec<Read>,
    pub(super) listeners: Vec<Vec<Received>>,
    pub(super) stores: StoreReports,
    pub(super) users: UserReports,
    /// The number of upgrades.
    pub(super) upgrades: u64,
    pub(super) endings: Vec<Ending>,
    /// The terms and leaders that nodes reported.
    pub(super) leaders: BTreeSet<(u64, String)>,
    /// The nodes that have a snapshot at the end.
    pub(super) snapshots: Vec<&'static str>,
    /// How often each node reported that its state had diverged.
    pub(super) divergences: BTreeMap<String, u64>,
    /// The last index at which the nodes compared their states and found them equal.
    pub(super) agreed: u64,
    /// Panic messages from the log files.
    pub(super) panics: Vec<String>,
    /// The incident files that nodes wrote.
    pub(super) incidents: Vec<String>,
    /// Descriptions of invalid answers.
    pub(super) odd: Vec<String>,
    pub(super) log: Log,
    /// The final state of each node.
    pub(super) finals: Vec<(String, State)>,
    /// The index at which digests were requested, and each node's digest.
    pub(super) digests: (u64, Vec<(String, String)>),
}

impl Record {
    /// After an upgrade, an earlier request id identifies its call regardless of the arguments. A call that misuses
    /// such an id therefore gets the first call's outcome. This rewrites those answers as conflicts for the checks.
    pub(super) fn accept_repeats_across_upgrades(&mut self) {
        let Some(last) = self.log.entries.iter().rev().find(|(_, entry)| entry.tag.caller == UPGRADER) else { return };
        let verdicts = self.calls.iter().filter_map(|call| Some((call.tag, call.verdict()?.claim.clone())));
        let earlier: BTreeMap<Tag, Claim> = verdicts.filter(|(_, claim)| claim.index() < Some(*last.0)).collect();
        for call in &mut self.calls {
            let first = call.misuses.and_then(|tag| earlier.get(&tag));
            for answer in call.answers.iter_mut().filter(|answer| Some(&answer.claim) == first) {
                answer.claim = Claim::Conflict;
            }
        }
    }
}

/// The complete log, assembled from states that were read before their entries were dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    entries: BTreeMap<u64, Entry>,
    /// Indexes at which two reads returned different entries.
    pub(super) conflicts: Vec<(u64, Entry, Entry)>,
}

impl Log {
    /// Adds the entries of a committed state.
    pub(super) fn take(&mut self, state: &State) {
        for (nth, entry) in state.entries.iter().enumerate() {
            let place = state.dropped + nth as u64 + 1;
            let held = *self.entries.entry(place).or_insert(*entry);
            if held != *entry {
                self.conflicts.push((place, held, *entry));
            }
        }
    }

    /// Returns the last index before the first gap.
    pub(super) fn whole_to(&self) -> u64 {
        let last = self.entries.last_key_value().map_or(0, |(place, _)| *place);
        if self.entries.len() as u64 == last {
            return last;
        }
        (1..=last).find(|place| !self.entries.contains_key(place)).map_or(last, |hole| hole - 1)
    }

    /// Returns the entries from index 1 up to the first gap.
    pub(super) fn entries(&self) -> Vec<Entry> {
        (1..=self.whole_to()).map(|place| self.entries[&place]).collect()
    }
}

impl Tag {
    fn parse(text: &str) -> Option<Tag> {
        let (caller, number) = text.split_once('.')?;
        Some(Tag { caller: caller.parse().ok()?, number: number.parse().ok()? })
    }
}

impl Entry {
    /// Parses `TAG@SEEN`, the format that `ledger.js` writes.
    pub(super) fn parse(text: &str) -> Option<Entry> {
        let (tag, seen) = text.split_once('@')?;
        Some(Entry { tag: Tag::parse(tag)?, seen: seen.parse().ok()? })
    }

    /// Returns the entry that an action adds.
    pub(super) fn of_action(action: &Value) -> Option<Entry> {
        Some(Entry { tag: Tag::parse(action["tag"].as_str()?)?, seen: action["seen"].as_u64()? })
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.caller, self.number)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.tag, self.seen)
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (process {})", self.node, self.number)
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())?;
        match self {
            Claim::Done { index, entry: Some(entry) } => write!(f, " at {index}: {entry}"),
            Claim::Done { index, .. } | Claim::Rejected { index, .. } | Claim::NotVisible { index } => {
                write!(f, " at {index}")
            }
            Claim::Odd(what) => write!(f, ": {what}"),
            _ => Ok(()),
        }
    }
}

/// Formats a duration in seconds.
pub(super) fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}
