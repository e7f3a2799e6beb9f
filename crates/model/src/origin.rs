//! Models the callers (origins). An origin numbers the calls in its session and keeps each one pending until its
//! outcome is in the log. If a call's deadline passes first, the origin stops waiting for it.

use crate::batch::Verdict;
use crate::ledger::Outcome;
use crate::mutant::Mutant;
use crate::store::{SessionId, Store};
use crate::world::{Answer, AnsweredCall, Line, Pending, Sent, World};

impl World {
    fn session(&self, origin: usize) -> SessionId {
        SessionId { origin: origin as u8, number: self.lines[origin].session }
    }

    /// Returns how many calls of the current session were sent.
    fn sent(&self, origin: usize) -> u64 {
        self.network.get(&self.session(origin)).map_or(0, |asked| asked.calls.len() as u64)
    }

    /// Returns whether caller `origin` has an unsent call, or must renew a stale request to open its session.
    pub(crate) fn can_send(&self, origin: usize) -> bool {
        let line = &self.lines[origin];
        let node = &self.nodes[origin];
        let is_left = line.first + line.pending.len() as u64 > self.sent(origin) + 1;
        let as_of = self.network.get(&self.session(origin)).and_then(|asked| asked.as_of);
        let is_old = !line.opened && as_of.is_some_and(|as_of| as_of < node.store.ledger.elapsed);
        !node.stopped && !line.pending.is_empty() && (is_left || is_old)
    }

    /// Sends the next call and, until the session is open, a request to open it. Retransmission is implicit,
    /// because `network` keeps every message.
    pub(crate) fn send(&mut self, origin: usize) {
        let session = self.session(origin);
        let sent = self.sent(origin);
        let line = &mut self.lines[origin];
        let asked = self.network.entry(session).or_default();
        if !line.opened {
            let as_of = self.nodes[origin].store.ledger.elapsed;
            line.asked.get_or_insert(as_of);
            asked.as_of = asked.as_of.max(Some(as_of));
        }
        if let Some(pending) = line.pending.get((sent + 1 - line.first) as usize) {
            asked.calls.push(Sent { call: pending.call, run: pending.waits, void: !pending.waits });
        }
    }

    /// Makes caller `origin` stop waiting for its pending call at position `at`, because the call's deadline has
    /// passed.
    pub(crate) fn give_up(&mut self, origin: usize, at: usize, mutant: Mutant) {
        self.spent.give_ups += 1;
        let session = self.session(origin);
        let sent = self.sent(origin);
        let line = &mut self.lines[origin];
        line.pending[at].waits = false;
        let call = line.pending[at].call;
        let number = line.first + at as u64;
        let has_left = number <= sent;
        if has_left && mutant == Mutant::RetriedAnew {
            line.pending.push(Pending { call, waits: true });
        } else if has_left {
            let asked = self.network.get_mut(&session).expect("it was sent");
            asked.calls[number as usize - 1].void = true;
        }
        let is_known = has_left && mutant != Mutant::NeverProposedToldLate;
        self.told.push(AnsweredCall { call, answer: if is_known { Answer::Unknown } else { Answer::NeverProposed } });
    }

    /// Reports the logged outcome of call `number` to caller `origin`, if that is its oldest pending call.
    pub(crate) fn resolve(&mut self, origin: usize, number: u64, outcome: Outcome, store: &Store) {
        let line = &mut self.lines[origin];
        if number != line.first || line.pending.is_empty() {
            return;
        }
        let Pending { call, .. } = line.pending.remove(0);
        line.first += 1;
        let seen = || store.decided.iter().rev().find(|decided| decided.call == call).expect("it was decided").seen;
        let answer = match outcome {
            Outcome::Judged { verdict: Verdict::Action, place } => Answer::Done { place },
            Outcome::Judged { place, .. } => Answer::Rejected { place, seen: seen() },
            Outcome::Void | Outcome::Conflict => Answer::Void,
        };
        let answered = AnsweredCall { call, answer };
        if !self.told.contains(&answered) {
            self.told.push(answered);
        }
    }

    /// Updates a caller from the store's entry for its current session: delivers outcomes, or starts a new session if
    /// this one expired. Called when a batch opens or expires the session, and after a snapshot, which may have skipped
    /// both.
    pub(crate) fn reconcile(&mut self, origin: usize, store: &Store, after_snapshot: bool) {
        let id = self.session(origin);
        let Some(session) = store.ledger.sessions.get(&id) else {
            let line = &self.lines[origin];
            let sent = self.sent(origin) > 0;
            let swept = line.asked.is_none_or(|asked| asked < store.ledger.swept_before);
            if line.opened || (after_snapshot && sent && swept) {
                self.renew(origin, !after_snapshot);
            }
            return;
        };
        self.lines[origin].opened = true;
        while self.lines[origin].first < session.next && !self.lines[origin].pending.is_empty() {
            let number = self.lines[origin].first;
            let Some(outcome) = session.find(number) else { break };
            self.resolve(origin, number, outcome, store);
        }
    }

    /// Starts the caller's next session. If `undecided` is true, the node saw every outcome of the old session, so its
    /// pending calls are known to be undecided and carry over. Otherwise only unsent calls do.
    fn renew(&mut self, origin: usize, undecided: bool) {
        let sent = self.sent(origin);
        let line = &mut self.lines[origin];
        let mut kept = Vec::new();
        // Calls that were given up no longer need a void record.
        let waiting = (line.first..).zip(std::mem::take(&mut line.pending)).filter(|(_, pending)| pending.waits);
        for (number, pending) in waiting {
            if undecided || number > sent {
                kept.push(pending);
            } else {
                self.told.push(AnsweredCall { call: pending.call, answer: Answer::Unknown });
            }
        }
        *line = Line { session: line.session + 1, opened: false, asked: None, first: 1, pending: kept };
    }

    /// Restarts a caller after its node crashed. Calls already sent get no answer; an unsent call is treated as one
    /// that begins after the restart.
    pub(crate) fn restart_origin(&mut self, origin: usize) {
        let answered = self.told.len();
        self.renew(origin, false);
        self.told.truncate(answered);
    }
}
