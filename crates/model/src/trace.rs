//! Validates a recorded run against the rules of the model.
//!
//! A run is a chronological sequence of [`Event`]s. [`validate`] replays the committed log under the model's rules for
//! batch order and sessions. It checks which batches are applied or skipped, each node's action count (its *place*)
//! after each batch, the outcome of each call, and the content and timing of each answer to a caller.
//!
//! ```
//! use conflux_model::batch::{Batch, Record, Verdict};
//! use conflux_model::trace::{Answer, Applied, Event, validate};
//!
//! let open = Record::Open { session: "a/1/1".to_string() };
//! let call = Record::Call { session: "a/1/1".to_string(), number: 1, floor: 1, chosen: None, verdict: Verdict::Action };
//! let batch = Batch { id: "1.a.1".into(), prev: "root".into(), base: 0, elapsed: 0, records: vec![open, call] };
//! let applied = |node: &str| Event::Applied {
//!     node: node.into(),
//!     index: 1,
//!     batch: "1.a.1".into(),
//!     verdict: Applied::Applied,
//!     place: 1,
//! };
//! let told = Event::Told { node: "a".into(), session: "a/1/1".into(), number: 1, answer: Answer::Done { place: 1 } };
//! let proposed = Event::Proposed { node: "b".into(), term: 1, batch };
//! let committed = Event::Committed { index: 1, batch: Some("1.a.1".into()) };
//!
//! let seen = validate("root", &[proposed.clone(), committed.clone(), applied("a"), told.clone()]).unwrap();
//! assert_eq!((seen.applied, seen.told), (1, 1));
//! // The node that the caller is at has not applied it.
//! let refusal = validate("root", &[proposed, committed, applied("b"), told]).unwrap_err();
//! assert_eq!(refusal.at, 3);
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::batch::{Batch, Record, Verdict};
pub use crate::ledger::Applied;
use crate::ledger::{Ledger, Outcome};

/// An observed event of a run. Nodes, batches and sessions are named by arbitrary strings, one name each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A leader created a batch and proposed it to Raft.
    Proposed {
        /// The leader.
        node: String,
        /// Its term.
        term: u64,
        /// The batch, with full session names and without digests, wall-clock times or payloads. A change of the voters
        /// is a `Record::Other`.
        batch: Batch,
    },
    /// Raft reported that a proposed batch will never enter the log.
    Refused {
        /// The batch's id.
        batch: String,
    },
    /// The leader wrote a batch to its Raft log. Writes by followers are not recorded.
    Appended {
        /// The position in the log.
        index: u64,
        /// The batch's id.
        batch: String,
    },
    /// An entry was committed. The first node that knows reports it, in log order and without gaps. Other nodes may
    /// report it again.
    Committed {
        /// The position in the log. The first reported index may have any value.
        index: u64,
        /// The batch's id, or `None` for an entry without a batch, such as a term's first entry or a membership change.
        batch: Option<String>,
    },
    /// A node applied a committed batch and published the result. Entries without a batch are not recorded.
    Applied {
        /// The node.
        node: String,
        /// The position in the log.
        index: u64,
        /// The batch's id.
        batch: String,
        /// Whether the batch took effect or was skipped.
        verdict: Applied,
        /// The number of actions in the node's state afterwards.
        place: u64,
    },
    /// A node's store was replaced: the node started, with or without its own snapshot, or it received a snapshot.
    Restored {
        /// The node.
        node: String,
        /// The log position of the last entry in the snapshot, or 0 without a snapshot.
        index: u64,
        /// The number of actions in the restored state.
        place: u64,
        /// The id of the last batch that took effect in the restored state.
        head: String,
    },
    /// A caller received the outcome of a call, from `perform` or from a lookup by request id.
    Told {
        /// The node that answered.
        node: String,
        /// The call's session.
        session: String,
        /// The call's number in its session.
        number: u64,
        /// The answer.
        answer: Answer,
    },
}

/// An answer to a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The call took effect.
    Done {
        /// The position of its action among all actions, counted from 1.
        place: u64,
    },
    /// The method accepted the call without an action.
    Nothing {
        /// The number of actions in the state that the method saw.
        place: u64,
    },
    /// The method rejected the call.
    Rejected {
        /// The number of actions in the state that the method saw.
        place: u64,
    },
    /// The method or the reducer failed.
    Failed {
        /// The number of actions in the state that the method saw.
        place: u64,
    },
    /// The call's request id was already used for a different call.
    Conflict,
    /// The call is committed, but the answering node has not applied it yet.
    NotVisible {
        /// The number of actions up to and including this call.
        place: u64,
    },
    /// The call has not taken effect and never will. This is also the answer if a node closes before it sent the
    /// call.
    NeverProposed,
    /// The outcome is not known yet. This is also the answer if a node closes after it sent the call.
    Unknown,
}

/// A protocol rule that a recorded run must obey.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A batch id is never reused.
    IdsAreGivenOnce,
    /// All batches of a term are made by one node.
    OneProposerATerm,
    /// A batch's predecessor was proposed before it, and the action count after that predecessor is the batch's `base`.
    JudgedOnItsPredecessor,
    /// Only proposed batches enter the log.
    ProposedFirst,
    /// A refused batch never enters the log.
    RefusedStaysOut,
    /// A batch is in the log at most once.
    InTheLogOnce,
    /// A committed entry never changes, and the committed log has no gaps.
    OneLog,
    /// A node applies only committed batches, in order and without gaps.
    AppliedInOrder,
    /// A batch takes effect if, and only if, its predecessor is the last batch that took effect.
    TheChainDecides,
    /// After the same log entry, all nodes agree on the action count and on the last batch that took effect.
    PlacesAgree,
    /// Applied batches agree with the session table: each call is decided once, as the next of its session.
    TheTableAgrees,
    /// A session that has expired is not opened again.
    ExpiredStaysExpired,
    /// An answer to a caller matches the outcome and action count that the log gives for the call.
    ToldWhatWasDecided,
    /// A node reports an outcome only after it has applied it.
    ToldAfterOwnApply,
    /// A call that was reported as never proposed never takes effect.
    NeverMeansNever,
}

/// A violation of a rule in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The position of the event, from 0.
    pub at: usize,
    /// The rule that it breaks.
    pub rule: Rule,
    /// A description of the violation.
    pub why: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "event {} breaks the rule {:?}: {}", self.at, self.rule, self.why)
    }
}

/// Counts of what was validated. Check them, because an empty trace passes but proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// Batches that were proposed.
    pub proposed: u64,
    /// Proposed batches that Raft refused to append.
    pub refused: u64,
    /// Committed batches that take effect.
    pub applied: u64,
    /// Committed batches that are skipped.
    pub skipped: u64,
    /// Calls that were decided.
    pub decided: u64,
    /// Calls that were logged as abandoned by their callers, and so never take effect.
    pub voids: u64,
    /// How many times a node's store was replaced, at a start or by a snapshot.
    pub restored: u64,
    /// Answers to callers.
    pub told: u64,
}

/// Checks a run against the rules. `root` is the predecessor of the history's first batch.
///
/// # Errors
/// Returns the first event that breaks a rule, with that rule.
pub fn validate<'a>(root: &str, events: impl IntoIterator<Item = &'a Event>) -> Result<Seen, Refusal> {
    let mut judge = Judge::new(root);
    for (at, event) in events.into_iter().enumerate() {
        judge.take(event).map_err(|(rule, why)| Refusal { at, rule, why })?;
    }
    Ok(judge.seen)
}

struct Judge {
    root: String,
    proposed: BTreeMap<String, Proposal>,
    proposers: BTreeMap<u64, String>,
    ledger: Ledger<String, String>,
    /// The committed entries, from `first_index`.
    log: Vec<Committed>,
    first_index: u64,
    /// The last applied index of each node.
    nodes: BTreeMap<String, u64>,
    /// All sessions that were ever opened.
    opened: BTreeSet<String>,
    /// The log index and outcome of each decided call.
    decided: BTreeMap<(String, u64), (u64, Outcome)>,
    denied: BTreeSet<(String, u64)>,
    seen: Seen,
}

struct Proposal {
    batch: Batch,
    /// The number of actions after the batch.
    leads_to: u64,
    status: BatchStatus,
}

#[derive(Clone, Copy)]
enum BatchStatus {
    Open,
    Refused,
    Appended(u64),
    Committed(u64),
}

struct Committed {
    batch: Option<(String, Applied)>,
    /// The number of actions, and the last batch that took effect, after this entry.
    place: u64,
    head: String,
}

type Judged<T = ()> = Result<T, (Rule, String)>;

fn broken<T>(rule: Rule, why: impl Into<String>) -> Judged<T> {
    Err((rule, why.into()))
}

impl Judge {
    /// Creates a validator for a run that starts with an empty log, not from a restored backup. `root` is the
    /// predecessor of the first batch.
    fn new(root: &str) -> Judge {
        Judge {
            root: root.into(),
            proposed: BTreeMap::new(),
            proposers: BTreeMap::new(),
            ledger: Ledger::new(root.into()),
            log: Vec::new(),
            first_index: 0,
            nodes: BTreeMap::new(),
            opened: BTreeSet::new(),
            decided: BTreeMap::new(),
            denied: BTreeSet::new(),
            seen: Seen::default(),
        }
    }

    /// Checks the next event. After an error, later events cannot be checked.
    fn take(&mut self, event: &Event) -> Judged {
        match event {
            Event::Proposed { node, term, batch } => self.propose(node, *term, batch),
            Event::Refused { batch } => self.refuse(batch),
            Event::Appended { index, batch } => self.append(*index, batch),
            Event::Committed { index, batch } => self.commit(*index, batch.as_deref()),
            Event::Applied { node, index, batch, verdict, place } => self.apply(node, *index, batch, *verdict, *place),
            Event::Restored { node, index, place, head } => self.restore(node, *index, *place, head),
            Event::Told { node, session, number, answer } => self.check_answer(node, session, *number, *answer),
        }
    }

    fn propose(&mut self, node: &str, term: u64, batch: &Batch) -> Judged {
        let id = &batch.id;
        if self.proposed.contains_key(id) || *id == self.root {
            return broken(Rule::IdsAreGivenOnce, format!("{node} reuses the batch id {id}"));
        }
        let proposer = self.proposers.entry(term).or_insert_with(|| node.into());
        if proposer != node {
            return broken(
                Rule::OneProposerATerm,
                format!("{node} proposes {id} in term {term}, whose proposer is {proposer}"),
            );
        }
        let base = match self.proposed.get(&batch.prev) {
            Some(prev) => prev.leads_to,
            None if batch.prev == self.root => 0,
            None => {
                let why = format!("{id} follows {}, which was never proposed", batch.prev);
                return broken(Rule::JudgedOnItsPredecessor, why);
            }
        };
        if batch.base != base {
            let why =
                format!("{id} is based on place {}, but its predecessor {} leads to {base}", batch.base, batch.prev);
            return broken(Rule::JudgedOnItsPredecessor, why);
        }
        let takes_place =
            |record: &&Record| matches!(record, Record::Upgrade | Record::Call { verdict: Verdict::Action, .. });
        let leads_to = base + batch.records.iter().filter(takes_place).count() as u64;
        self.proposed.insert(id.clone(), Proposal { batch: batch.clone(), leads_to, status: BatchStatus::Open });
        self.seen.proposed += 1;
        Ok(())
    }

    fn proposal(&mut self, id: &str) -> Judged<&mut Proposal> {
        match self.proposed.get_mut(id) {
            Some(proposal) => Ok(proposal),
            None => broken(Rule::ProposedFirst, format!("{id} was never proposed")),
        }
    }

    fn refuse(&mut self, id: &str) -> Judged {
        let proposal = self.proposal(id)?;
        if let BatchStatus::Appended(index) | BatchStatus::Committed(index) = proposal.status {
            return broken(Rule::RefusedStaysOut, format!("{id} is refused, but is in the log at {index}"));
        }
        proposal.status = BatchStatus::Refused;
        self.seen.refused += 1;
        Ok(())
    }

    fn append(&mut self, index: u64, id: &str) -> Judged {
        let proposal = self.proposal(id)?;
        match proposal.status {
            BatchStatus::Open => {
                proposal.status = BatchStatus::Appended(index);
                Ok(())
            }
            BatchStatus::Refused => {
                broken(Rule::RefusedStaysOut, format!("{id} was refused, but is appended at {index}"))
            }
            BatchStatus::Appended(other) | BatchStatus::Committed(other) => {
                broken(Rule::InTheLogOnce, format!("{id} is appended at {index}, but is already in the log at {other}"))
            }
        }
    }

    /// The committed entry at an index.
    fn entry(&self, index: u64) -> Option<&Committed> {
        self.log.get(usize::try_from(index.checked_sub(self.first_index)?).ok()?)
    }

    fn commit(&mut self, index: u64, id: Option<&str>) -> Judged {
        if let Some(entry) = self.entry(index) {
            let known = entry.batch.as_ref().map(|(batch, _)| batch.as_str());
            return if known == id {
                Ok(())
            } else {
                broken(Rule::OneLog, format!("{id:?} is committed at {index}, which already holds {known:?}"))
            };
        }
        if self.log.is_empty() {
            self.first_index = index;
        }
        let due = self.first_index + self.log.len() as u64;
        if index != due {
            return broken(Rule::OneLog, format!("{index} is committed out of order; expected {due}"));
        }
        let batch = match id {
            None => None,
            Some(id) => {
                let proposal = self.proposal(id)?;
                match proposal.status {
                    BatchStatus::Refused => {
                        return broken(Rule::RefusedStaysOut, format!("{id} was refused, but is committed at {index}"));
                    }
                    BatchStatus::Appended(other) | BatchStatus::Committed(other) if other != index => {
                        let why = format!("{id} is committed at {index}, but is in the log at {other}");
                        return broken(Rule::InTheLogOnce, why);
                    }
                    _ => proposal.status = BatchStatus::Committed(index),
                }
                let batch = proposal.batch.clone();
                Some((id.to_string(), self.play(index, &batch)?))
            }
        };
        self.log.push(Committed { batch, place: self.ledger.place, head: self.ledger.head.clone() });
        Ok(())
    }

    /// Applies a committed batch to the ledger.
    fn play(&mut self, index: u64, batch: &Batch) -> Judged<Applied> {
        let mut outcomes = Vec::new();
        let applied = self.ledger.apply(batch, |record, outcome| outcomes.push((record, outcome)));
        let applied = applied.map_err(|why| (Rule::TheTableAgrees, format!("batch {}: {why}", batch.id)))?;
        if applied == Applied::Skipped {
            self.seen.skipped += 1;
            return Ok(applied);
        }
        self.seen.applied += 1;
        for record in &batch.records {
            if let Record::Open { session } = record
                && !self.opened.insert(session.clone())
            {
                let why = format!("batch {} reopens session {session}", batch.id);
                return broken(Rule::ExpiredStaysExpired, why);
            }
        }
        for (at, outcome) in outcomes {
            let (Record::Call { session, number, .. } | Record::Void { session, number, .. }) = &batch.records[at]
            else {
                continue;
            };
            let call = (session.clone(), *number);
            if self.denied.contains(&call) && outcome != Outcome::Void {
                let why = format!(
                    "call {number} of {session} was reported as never proposed, but has the outcome {outcome:?}"
                );
                return broken(Rule::NeverMeansNever, why);
            }
            self.seen.decided += 1;
            self.seen.voids += u64::from(outcome == Outcome::Void);
            self.decided.insert(call, (index, outcome));
        }
        Ok(applied)
    }

    fn apply(&mut self, node: &str, index: u64, id: &str, verdict: Applied, place: u64) -> Judged {
        let is = self.nodes.get(node).copied().unwrap_or(0);
        let Some(entry) = self.entry(index) else {
            return broken(Rule::AppliedInOrder, format!("{node} applies {index}, which is not committed"));
        };
        let Some((batch, chain)) = &entry.batch else {
            return broken(
                Rule::AppliedInOrder,
                format!("{node} applies {id} at {index}, where no batch is committed"),
            );
        };
        if batch != id {
            return broken(Rule::AppliedInOrder, format!("{node} applies {id} at {index}, where {batch} is committed"));
        }
        let passed_over = (is + 1..index).find(|index| self.entry(*index).is_some_and(|entry| entry.batch.is_some()));
        if index <= is || passed_over.is_some() {
            let due = passed_over.unwrap_or(is + 1);
            return broken(Rule::AppliedInOrder, format!("{node} applies {index} out of order; expected {due}"));
        }
        if *chain != verdict {
            let why = format!("{node} reports {id} at {index} as {verdict:?}, but the chain requires {chain:?}");
            return broken(Rule::TheChainDecides, why);
        }
        if entry.place != place {
            let why = format!("after entry {index}, {node} is at place {place}; expected {}", entry.place);
            return broken(Rule::PlacesAgree, why);
        }
        self.nodes.insert(node.into(), index);
        Ok(())
    }

    fn restore(&mut self, node: &str, index: u64, place: u64, head: &str) -> Judged {
        let (is_place, is_head) = match self.entry(index) {
            Some(entry) => (entry.place, entry.head.as_str()),
            None if index < self.first_index || index == 0 => (0, self.root.as_str()),
            None => {
                return broken(Rule::AppliedInOrder, format!("{node} is restored to {index}, which is not committed"));
            }
        };
        if (is_place, is_head) != (place, head) {
            let why = format!(
                "{node} is restored to place {place}, head {head}, but entry {index} leads to place {is_place}, head {is_head}"
            );
            return broken(Rule::PlacesAgree, why);
        }
        self.nodes.insert(node.into(), index);
        self.seen.restored += 1;
        Ok(())
    }

    fn check_answer(&mut self, node: &str, session: &str, number: u64, answer: Answer) -> Judged {
        self.seen.told += 1;
        let call = (session.to_string(), number);
        let decided = self.decided.get(&call).copied();
        let answered = match answer {
            Answer::Unknown => return Ok(()),
            Answer::NeverProposed => {
                self.denied.insert(call);
                return match decided {
                    None | Some((_, Outcome::Void)) => Ok(()),
                    Some((index, outcome)) => broken(
                        Rule::NeverMeansNever,
                        format!(
                            "call {number} of {session} is reported as never proposed, but was decided at {index} as {outcome:?}"
                        ),
                    ),
                };
            }
            Answer::Done { place } => Some((Verdict::Action, place)),
            Answer::Nothing { place } => Some((Verdict::Nothing, place)),
            Answer::Rejected { place } => Some((Verdict::Rejected, place)),
            Answer::Failed { place } => Some((Verdict::Failed, place)),
            Answer::NotVisible { place } => return self.check_not_visible(session, number, place, decided),
            Answer::Conflict => None,
        };
        let outcome = answered.map_or(Outcome::Conflict, |(verdict, place)| Outcome::Judged { verdict, place });
        let Some((index, is)) = decided else {
            let why = format!("call {number} of {session} is reported as {outcome:?}, but is not decided");
            return broken(Rule::ToldWhatWasDecided, why);
        };
        if is != outcome {
            let why = format!("call {number} of {session} is reported as {outcome:?}, but its outcome is {is:?}");
            return broken(Rule::ToldWhatWasDecided, why);
        }
        let applied = self.nodes.get(node).copied().unwrap_or(0);
        if applied < index {
            let why = format!(
                "call {number} of {session} is at {index}, but {node} reports it after applying only {applied}"
            );
            return broken(Rule::ToldAfterOwnApply, why);
        }
        Ok(())
    }

    /// Checks an `Answer::NotVisible`: the call must be decided, at the reported action count `place`.
    fn check_not_visible(&self, session: &str, number: u64, place: u64, decided: Option<(u64, Outcome)>) -> Judged {
        match decided {
            Some((_, Outcome::Judged { place: is, .. })) if is == place => Ok(()),
            is => broken(
                Rule::ToldWhatWasDecided,
                format!("call {number} of {session} is reported as committed at place {place}, but is {is:?}"),
            ),
        }
    }
}
