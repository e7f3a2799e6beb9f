//! The sequencer, the leader's task that builds batches. It runs calls on its fork, a working copy of the state, and
//! keeps several batches in flight.

use std::sync::Arc;

use crate::batch::{Batch, Record, Verdict};
use crate::container::Call;
use crate::model::Model;
use crate::mutant::Mutant;
use crate::store::{BatchId, Made, SessionId};
use crate::world::{Answer, AnsweredCall, Sent, Stage, Ticket, World};

/// The input for a new batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Opens a session.
    Open(SessionId),
    /// Decides the next `count` calls of a session, starting at number `first`. `void` means that the caller abandoned
    /// the first call, and that this notice reached the leader before the call itself.
    Calls { session: SessionId, first: u64, count: u8, void: bool },
    /// Expires all sessions.
    Sweep,
    /// Upgrades to this code version.
    Upgrade(u8),
}

impl World {
    /// Returns whether a leader may create its working copy of the state. The first entry of its term must be applied,
    /// because only this leader writes the later entries.
    pub(crate) fn can_fork(&self, model: &Model, node: usize) -> bool {
        let node = &self.nodes[node];
        let first = node.log.iter().position(|entry| entry.term == node.term);
        let is_applied = first.is_some_and(|first| node.applied > first);
        node.leading.as_ref().is_some_and(|leading| leading.fork.is_none())
            && !node.stopped
            && (is_applied || model.mutant == Mutant::ForkedEarly)
    }

    pub(crate) fn fork(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        node.leading.as_mut().expect("the node is a leader").fork = Some(node.store.clone());
    }

    /// Returns the possible inputs for a leader's next batch.
    pub(crate) fn requests(&self, model: &Model, node: usize) -> Vec<Request> {
        let mut requests = Vec::new();
        let Some(leading) = &self.nodes[node].leading else { return requests };
        let Some(fork) = &leading.fork else { return requests };
        if leading.draining || leading.in_flight.len() >= model.bounds.in_flight || self.nodes[node].stopped {
            return requests;
        }
        let dated = |as_of: u64| as_of >= fork.ledger.swept_before || model.mutant == Mutant::OpeningNotDated;
        for (session, asked) in &self.network {
            match fork.ledger.sessions.get(session) {
                None if asked.as_of.is_some_and(dated) => requests.push(Request::Open(*session)),
                None => {}
                Some(known) => {
                    let all = 1..=asked.calls.len() as u64;
                    let is_due = |number: &u64| match model.mutant {
                        Mutant::GapsTaken => !fork.has_decided(asked.calls[*number as usize - 1].call),
                        _ => *number == known.next,
                    };
                    for first in all.filter(is_due) {
                        let sent = &asked.calls[first as usize - 1..];
                        for count in 1..=model.bounds.batch.min(sent.len() as u8) {
                            let calls = |void| Request::Calls { session: *session, first, count, void };
                            requests.extend(sent[0].run.then(|| calls(false)));
                            requests.extend(sent[0].void.then(|| calls(true)));
                        }
                    }
                }
            }
        }
        if self.spent.sweeps < model.bounds.sweeps && !fork.ledger.sessions.is_empty() {
            requests.push(Request::Sweep);
        }
        if fork.edition == 0 || model.mutant == Mutant::UpgradeUnconditional {
            requests.extend((1..=model.bounds.upgrades).map(Request::Upgrade));
        }
        requests
    }

    /// Builds a batch from `request` on the leader's working copy of the state, and proposes it to Raft.
    pub(crate) fn propose(&mut self, model: &Model, node: usize, request: Request) {
        let term = self.nodes[node].term;
        let leading = self.nodes[node].leading.as_mut().expect("the node is a leader");
        let mut fork = leading.fork.take().expect("the leader has a fork");
        leading.counter += 1;
        let id = BatchId { term, counter: leading.counter };
        let mut elapsed = fork.ledger.elapsed;
        let mut judged = Vec::new();
        let mut records = Vec::new();
        match request {
            Request::Open(session) => {
                records.push(Record::Open { session });
                judged.push(None);
            }
            Request::Upgrade(edition) => {
                records.push(Record::Upgrade);
                judged.push(Some((Call::upgrade(edition), fork.state)));
                // The next fork starts after the upgrade.
                leading.draining = model.mutant != Mutant::ForkKeepsEdition;
            }
            Request::Sweep => {
                self.spent.sweeps += 1;
                elapsed += 1;
                records.push(Record::Sweep { sessions_before: elapsed, ids_before: elapsed });
                judged.push(None);
            }
            Request::Calls { session, first, count, void } => {
                let line = &self.lines[usize::from(session.origin)];
                let floor = if line.session == session.number { line.first } else { 1 };
                let mut state = fork.state;
                for number in first..first + u64::from(count) {
                    let Sent { call, run, void: given_up } = self.network[&session].calls[number as usize - 1];
                    judged.push(Some((call, state)));
                    let is_void = if number == first { void } else { given_up || !run };
                    if is_void {
                        records.push(Record::Void { session, number, floor: floor.min(number) });
                        continue;
                    }
                    let verdict = call.judge(state, fork.edition);
                    if verdict == Verdict::Action {
                        state = state.then(call);
                    }
                    let floor = floor.min(number);
                    records.push(Record::Call { session, number, floor, chosen: None, verdict });
                }
            }
        }
        let base = fork.ledger.place;
        let edition = fork.edition;
        let batch = Batch { id, prev: fork.ledger.head, base, elapsed, records };
        let made = Arc::new(Made::new(batch, judged));
        // A fork follows the same rules as a store, so its own batch cannot contradict it.
        Arc::make_mut(&mut fork).apply(&made, model.mutant).expect("a fork agrees with itself");
        if model.mutant == Mutant::ForkKeepsEdition {
            Arc::make_mut(&mut fork).edition = edition;
        }
        leading.fork = Some(fork);
        leading.in_flight.push(Ticket { made: made.clone(), stage: Stage::Queued });
        if model.mutant == Mutant::RejectionToldEarly {
            self.answer_early(&made, Verdict::Rejected);
        }
    }

    /// Reports a batch's outcomes of the given `kind` to their callers before the batch is applied. This is the
    /// deliberate bug of `Mutant::RejectionToldEarly` and `Mutant::SuccessToldEarly`.
    pub(crate) fn answer_early(&mut self, made: &Made, kind: Verdict) {
        let mut place = made.batch.base;
        for (record, judged) in made.batch.records.iter().zip(&made.judged) {
            let (Record::Call { verdict, .. }, Some((call, seen))) = (record, *judged) else { continue };
            place += u64::from(*verdict == Verdict::Action);
            let answer = match verdict {
                Verdict::Rejected => Answer::Rejected { place, seen },
                _ => Answer::Done { place },
            };
            if *verdict == kind && !self.told.iter().any(|answered| answered.call == call) {
                self.told.push(AnsweredCall { call, answer });
            }
        }
    }

    /// Records that Raft refused the in-flight batch `at`, or that its answer was lost, as `stage` says.
    pub(crate) fn answer(&mut self, node: usize, at: usize, stage: Stage, mutant: Mutant) {
        let leading = self.nodes[node].leading.as_mut().expect("the node is a leader");
        let ticket = &mut leading.in_flight[at];
        let before = std::mem::replace(&mut ticket.stage, stage);
        if stage == Stage::Refused {
            self.spent.refusals += 1;
            if mutant == Mutant::RefusedIdReused {
                leading.counter = ticket.made.batch.id.counter - 1;
            }
        } else {
            self.spent.losses += 1;
            leading.lost = true;
            if before == Stage::Queued {
                leading.limbo.push(ticket.made.clone());
            }
        }
        leading.remove_answered();
    }
}
