//! The reference history: the committed log, replayed outside the cluster. Each method is run again on the state before
//! its batch (promise 2), and the container's invariant is checked on every state.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use conflux::ViewError;
use conflux::container::holds;
use conflux::disk::EntryId;
use conflux::level::SettledFiles;
use conflux::reason::Reason;
use conflux::room_access::{changed_rooms, only_moves};
use conflux::runtime::Liveness;
use conflux::runtime::Submission;
use conflux::sleep::Totals;
use conflux::tables::Scratch;
use conflux::{
    Applied, Batch, BatchId, CallNumber, Caller, Changes, Container, Decided, Digest, Failure, Halt, Origin, Outcome,
    Payload, Random, Record, RoomName, SessionId, SessionKey, Store, Verdict,
};
use conflux::{reach, room_kind};
use serde_json::Value;

use crate::base::display;
use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::check::{
    CallOutcomes, EditionChecks, ExactlyOnce, PageOrder, REFUSED, RecordedCall, RoomDigests, Shares, comes_to_the_same,
    has_same_patches, is_public, is_same_room, judged_on, one_by_one, ran_for, stays_over, unreadable, what_was_asked,
};
use crate::cluster::agendas::AgendaChecks;
use crate::cluster::lookups::LookupChecks;
use crate::record::disk_logs::{Line, Voters};
use crate::record::observations::OutcomeKind;
use crate::subject::calls::{OwnCallPurpose, is_woken};
use crate::subject::erased::{AnyAction, AnyMethod, AnyState, Erased};
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;
use crate::subject::tagged::{Marked, Tagged, Trail};
use crate::subject::users::{UserRules, caller_for, reader_of};
use crate::subject::{Subject, all_rooms};

/// The placeholder for an upgrade in `CommittedHistory::actions`. No call has this id.
const UPGRADE: u64 = u64::MAX;

/// The number of committed states that are kept to check views on. A script's states count against its memory limit.
const STATES_KEPT: usize = 64;

/// The state after one applied batch.
pub(crate) struct Moment {
    pub(crate) batch: BatchId,
    pub(crate) time_ms: u64,
    pub(crate) digest: Option<Digest>,
    pub(crate) asleep: Totals,
}

/// The committed log, replayed beside the nodes.
pub(crate) struct CommittedHistory {
    /// The container that ran the last batch.
    container: Arc<Observed>,
    store: Store<Observed>,
    /// If rooms may sleep: the state without the actions that put them to sleep and load them.
    whole: Option<Arc<Marked<AnyState>>>,
    /// How many rooms were loaded.
    pub(crate) loads: u64,
    /// The fingerprint of every committed state, by index, starting with the initial state.
    pub(crate) trails: Vec<Trail>,
    /// The state after each applied batch, if the nodes have a continuous backup.
    pub(crate) moments: Vec<Moment>,
    /// The id of the call behind each committed action, in order.
    pub(crate) actions: Vec<u64>,
    /// The committed outcomes of each call.
    pub(crate) call_outcomes: CallOutcomes,
    /// The ids of calls that a query reported as forgotten while they had no outcome. They must never get one.
    over: BTreeSet<u64>,
    pub(crate) once: ExactlyOnce,
    pub(crate) editions: EditionChecks,
    /// The script files that node restarts must not upgrade the cluster to, as recorded before the last batch was
    /// applied.
    settled: SettledFiles,
    /// The log entry that contains the last upgrade, or that ends the conversion of sleeping rooms for it.
    pub(crate) upgraded_by: Option<EntryId>,
    pub(crate) voters: Voters,
    /// The digest of each call as its caller sent it.
    pub(crate) asked: BTreeMap<u64, Digest>,
    /// How many batches were applied, and how many skipped.
    pub(crate) applied: u64,
    pub(crate) skipped: u64,
    /// How many timer calls, requested by `Container::wake`, took effect.
    pub(crate) woken: u64,
    /// Trace lines for commits, until the disk watcher takes them.
    pub(crate) news: Vec<String>,
    pub(crate) failures: Failures,
    subject: Subject,
    /// A description of each call, for messages.
    words: BTreeMap<u64, String>,
    /// The container's rules for users.
    pub(crate) rules: UserRules,
    /// The tables for fresh runs of selects, if the container has any.
    tables: Option<RefCell<Scratch>>,
    /// The views that pages open. One that loops on the initial state is left to the leak check, because each run of it
    /// takes real time.
    usable_views: Vec<(Option<String>, Vec<String>)>,
    /// The user behind each call that has one.
    callers: BTreeMap<u64, Caller>,
    pub(crate) page_order: PageOrder,
    shares: Shares,
    /// Whether several cold stores were damaged at once, so that views and calls may fail until they are repaired.
    pub(crate) had_damage: bool,
    pub(crate) agendas: AgendaChecks,
    pub(crate) lookups: LookupChecks,
    /// The rooms that each committed action has changed, in order. `None` stands for the whole state.
    changed: Vec<Vec<Option<RoomName>>>,
    /// The states after the latest batches, with their indexes and all rooms. Empty unless the container has views or
    /// tables, or rooms sleep.
    states: VecDeque<(u64, Arc<Marked<AnyState>>)>,
}

/// A summary of the calls that failed because their method or reducer had a bug or exceeded a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failures {
    /// The number of failed calls.
    pub calls: u64,
    /// A description of the first failed call and its failure.
    pub first: Option<String>,
}

impl Failures {
    pub(crate) fn add(&mut self, other: &Failures) {
        self.calls += other.calls;
        if self.first.is_none() {
            self.first.clone_from(&other.first);
        }
    }
}

impl CommittedHistory {
    pub(crate) fn new(container: Arc<Observed>, subject: Subject) -> Self {
        let store = Store::new(container.clone());
        let rules = Erased::users(&container.inner);
        let rooms = Erased::rooms(&container.inner).map(|rooms| room_kind::one_of_each(rooms.kinds(), "r1"));
        let kinds = conflux::addressing::kinds::<Erased>(&container.inner);
        let usable_views = |room: Option<RoomName>| {
            let kind = room_kind::find(kinds, room.as_ref());
            let is_usable = |name: &&str| {
                let reader = reader_of(&rules, room.as_ref(), name);
                let user = &subject.users.all()[0];
                let run =
                    rules.run_live(room.as_ref(), (reader, name), &store.state().state, user, &[], Liveness::Once);
                !matches!(run.value, Err(ViewError::Failed(failure)) if failure.at.is_some() && subject.is_fatal(&failure))
            };
            let views = rules
                .views_and_selects()
                .filter(|name| kind.is_none_or(|kind| kind.views.iter().any(|view| view == name)));
            (kind.map(|kind| kind.name.clone()), views.filter(is_usable).map(str::to_owned).collect())
        };
        let rooms = rooms.map_or(vec![None], |rooms| rooms.into_iter().map(Some).collect());
        let has_tables = !container.inner.tables().is_empty() || !rules.selects().is_empty();
        CommittedHistory {
            // Wrong declarations keep the nodes from opening, which is reported.
            tables: has_tables
                .then(|| Scratch::new(&*container.inner).ok().map(Scratch::isolating_rooms).map(RefCell::new))
                .flatten(),
            usable_views: rooms.into_iter().map(usable_views).collect(),
            rules,
            callers: BTreeMap::new(),
            page_order: PageOrder::default(),
            shares: Shares::default(),
            had_damage: false,
            agendas: AgendaChecks::default(),
            lookups: LookupChecks::new(&container.inner),
            changed: Vec::new(),
            states: VecDeque::new(),
            container,
            whole: subject.rooms_awake.map(|_| store.state().clone()),
            loads: 0,
            store,
            trails: vec![Trail::default()],
            moments: Vec::new(),
            actions: Vec::new(),
            call_outcomes: CallOutcomes::default(),
            over: BTreeSet::new(),
            once: ExactlyOnce::default(),
            editions: EditionChecks::default(),
            settled: SettledFiles::default(),
            upgraded_by: None,
            voters: Voters::new(),
            asked: BTreeMap::new(),
            applied: 0,
            skipped: 0,
            woken: 0,
            news: Vec::new(),
            failures: Failures::default(),
            subject,
            words: BTreeMap::new(),
        }
    }

    /// Returns the views that pages may open in `room`.
    pub(crate) fn usable_views(&self, room: Option<&RoomName>) -> Vec<String> {
        let fits = |kind: &Option<String>| kind.is_none() || kind.as_deref() == room.map(RoomName::kind);
        self.usable_views.iter().find(|(kind, _)| fits(kind)).map(|(_, views)| views.clone()).unwrap_or_default()
    }

    /// Returns whether the container admits users.
    pub(crate) fn has_views(&self) -> bool {
        self.rules.views_and_selects().next().is_some()
    }

    /// Returns the user for whom a scheduled call is generated, or `None` for an operator. It follows from the call's id, so all
    /// attempts agree on it, and so does a call that reuses its request id.
    pub(crate) fn user_of(&self, tag: u64) -> Option<Caller> {
        self.subject.users.draw(&self.rules, &mut Random::new(tag & !1))
    }

    /// Returns the user who makes a scheduled call, or `None` for an operator.
    pub(crate) fn caller_of(&self, method: &Tagged<AnyMethod>) -> Option<Caller> {
        caller_for(&self.rules, &method.value, self.user_of(method.tag))
    }

    /// Returns the committed state at `index`, if it is recent and ends a batch.
    pub(crate) fn state_at(&self, index: u64) -> Option<&AnyState> {
        self.states.iter().rev().find(|(at, _)| *at == index).map(|(_, marked)| &marked.state)
    }

    /// Returns the recent states from `index` on, newest first.
    pub(crate) fn states_from(&self, index: u64) -> impl Iterator<Item = &AnyState> {
        self.states.iter().rev().take_while(move |(at, _)| *at >= index).map(|(_, marked)| &marked.state)
    }

    /// Runs a view, or a select on a fresh build of the tables. For a select of one room, that build has no other room.
    pub(crate) fn fresh_run(
        &self,
        state: &AnyState,
        room: Option<&RoomName>,
        name: &str,
        user: &Caller,
        arguments: &[Value],
    ) -> Result<String, ViewError> {
        match self.tables.as_ref().filter(|_| self.rules.has_select(room, name)) {
            Some(tables) => {
                tables.borrow_mut().select((&*self.container.inner, &self.rules, state), (room, name), user, arguments)
            }
            None => self.rules.run_in(room, name, state, user, arguments).value,
        }
    }

    /// Runs a statement on a fresh build of the tables at `index`, if that state is known.
    pub(crate) fn fresh_rows(&self, index: u64, sql: &str) -> Option<Result<Vec<Vec<Value>>, String>> {
        Some(self.tables.as_ref()?.borrow_mut().sql(&*self.container.inner, self.state_at(index)?, sql))
    }

    /// Like [`state_at`](Self::state_at), for use without the lock.
    pub(crate) fn kept_state(&self, index: u64) -> Option<Arc<Marked<AnyState>>> {
        self.states.iter().rev().find(|(at, _)| *at == index).map(|(_, marked)| marked.clone())
    }

    /// Returns the latest state with all rooms. Its trail has no meaning.
    pub(crate) fn whole(&self) -> &Arc<Marked<AnyState>> {
        self.whole.as_ref().unwrap_or(self.store.state())
    }

    /// Returns whether an action after the index `from`, and up to `to`, changed `room`.
    pub(crate) fn has_changed(&self, room: &Option<RoomName>, from: u64, to: u64) -> bool {
        let between = self.changed.get(from as usize..to as usize).unwrap_or_default();
        between.iter().flatten().any(|changed| changed.is_none() || changed == room)
    }

    /// Records a call as its caller sent it. Returns `true` if it was sent before.
    pub(crate) fn asks(&mut self, tag: u64, method: &AnyMethod, caller: Option<Caller>) -> bool {
        // A method that cannot be encoded fails its call.
        if let Ok(digest) = method.digest() {
            self.asked.insert(tag, digest);
        }
        let user = caller.as_ref().map_or_else(String::new, |user| format!("as {} ", user.id()));
        self.callers.extend(caller.map(|caller| (tag, caller)));
        self.words.insert(tag, user + &display::call(method)).is_some()
    }

    /// Records that a query reported call `tag` as forgotten, so that a later first outcome is a violation. Not for
    /// calls with a caller-chosen request id.
    pub(crate) fn reported_forgotten(&mut self, tag: u64) {
        if !self.call_outcomes.contains_key(&tag) {
            self.over.insert(tag);
        }
    }

    /// Returns the description of a call.
    pub(crate) fn words(&self, tag: u64) -> &str {
        self.words.get(&tag).map_or("unknown", String::as_str)
    }

    /// Returns the index of the last action.
    pub(crate) fn index(&self) -> u64 {
        self.actions.len() as u64
    }

    pub(crate) fn store(&self) -> &Store<Observed> {
        &self.store
    }

    /// Checks the invariant on the initial state, and records its agenda.
    pub(crate) fn begin(&mut self) -> Checked {
        let state = &self.store.state().state;
        holds(&*self.container.inner, state).map_err(|broken| {
            Wrong::new(Promise::Invariant, format!("at 0: {broken}\n  the initial state: {}", display::state(state)))
        })?;
        self.keep_state();
        self.list_all()
    }

    /// Returns the size of the smallest set of voters in the present configuration.
    pub(crate) fn voter_count(&self) -> usize {
        self.voters.iter().map(|set| set.len()).min().unwrap_or(0)
    }

    fn keep_state(&mut self) {
        let is_needed = self.has_views() || self.whole.is_some() || self.tables.is_some();
        if is_needed && self.states.back().is_none_or(|(at, _)| *at < self.index()) {
            self.states.push_back((self.index(), self.whole().clone()));
            if self.states.len() > STATES_KEPT {
                self.states.pop_front();
            }
        }
    }

    /// Records the agendas of all rooms of the latest state, and checks their rows.
    fn list_all(&mut self) -> Checked {
        let whole = self.whole().clone();
        let inner = &*self.store.container().inner;
        let state = &whole.state;
        let index = self.index();
        let elapsed = self.store.stamps().elapsed;
        let rooms = all_rooms(inner, state);
        self.lookups.follow(inner, state, &rooms, None, index)?;
        rooms.iter().try_for_each(|room| self.agendas.list(inner, state, room, index, elapsed))
    }

    /// Applies and checks a newly committed entry. Given a call's id, `order` returns which run of a node the call was
    /// made on and the number of the attempt, or `None` unless the call was attempted exactly once.
    pub(crate) fn follow(&mut self, line: &Line, order: impl Fn(u64) -> Option<(u64, usize)>) -> Checked {
        if let Some(voters) = &line.voters {
            self.voters.clone_from(voters);
        }
        let Some(bytes) = &line.batch else { return Ok(()) };
        let batch = Batch::<Observed>::decode(bytes).map_err(|error| unreadable(line.id, &error.to_string()))?;
        let before = self.store.state().clone();
        let container = self.store.container().clone();
        self.settled.clone_from(self.store.settled_files());
        let mut sessions = Vec::new();
        self.note_sessions(&batch, &mut sessions);
        let mut outcomes = Vec::new();
        let converted = self.is_converting();
        let applied =
            self.store.apply(&batch, |session, number, outcome| outcomes.push((session, number, outcome.clone())));
        let changes = match applied {
            Ok(Applied::Skipped) => {
                self.skipped += 1;
                return Ok(());
            }
            Ok(Applied::Changes(changes)) => changes,
            Err(halt) => {
                let promise = match halt {
                    Halt::Diverged { .. } | Halt::Divided { .. } | Halt::Reducer { .. } => Promise::OneHistory,
                    _ => Promise::ExactValidation,
                };
                return Err(Wrong::new(promise, format!("batch {}: {halt}", batch.header.id)));
            }
        };
        self.applied += 1;
        if self.subject.has_bucket {
            let digest = self.store.digest().ok();
            let asleep = self.store.sleeping().totals();
            self.moments.push(Moment { batch: batch.header.id, time_ms: batch.header.stamps.time_ms, digest, asleep });
        }
        self.note_sessions(&batch, &mut sessions);
        for (session, number, outcome) in &outcomes {
            if let Some(method) = self.method_of(&sessions, *session, *number).filter(|method| is_woken(method.tag)) {
                self.words.insert(method.tag, format!("the leader's {}", display::call(&method.value)));
            }
            if let Outcome::Failed { failure, .. } = outcome
                && failure.message.starts_with("the sleeping room")
            {
                return Err(Wrong::new(Promise::Sleep, format!("a call fails: {failure}")));
            }
            // A retry after a purge gets a placeholder, which is no failure of the container.
            if let Outcome::Failed { failure, .. } = outcome
                && !outcome.is_forgotten()
                && !is_refusal(failure)
                && let Some(tag) = self.tag_of(&sessions, *session, *number)
            {
                self.failed(tag, failure)?;
            }
        }
        if changes.is_upgrade() {
            return self.upgraded(line.id, Observed::version(&container));
        }
        if converted && !self.is_converting() {
            self.upgraded_by = Some(line.id);
        }
        self.container = container;
        self.judge_again(&batch, &changes, &before, &sessions)?;
        self.walk(&before, &changes, &order)?;
        self.keep_state();
        for (session, number, outcome) in &outcomes {
            if let Some(tag) = self.tag_of(&sessions, *session, *number)
                && let Some(kind) = outcome_kind(outcome)
            {
                stays_over(tag, self.over.contains(&tag))?;
                self.call_outcomes.entry(tag).or_default().insert(kind);
            } else if matches!(outcome, Outcome::Failed { failure, .. } if is_refusal(failure)) {
                self.call_outcomes.entry(REFUSED).or_default().extend(outcome_kind(outcome));
            }
            if let Some(method) = self.method_of(&sessions, *session, *number)
                && let Some(OwnCallPurpose::Presence { arrived, .. }) = self.container.decided.purpose(method.tag)
            {
                let rooms = Erased::rooms(&self.container.inner);
                let room = rooms.and_then(|rooms| rooms.room_of_method(&method.value)).cloned();
                self.agendas.presence.offered(&room, &arrived);
            }
        }
        Ok(())
    }

    fn upgraded(&mut self, by: EntryId, from_version: u32) -> Checked {
        if let Some(whole) = &mut self.whole {
            self.store.container().convert(from_version, &mut Arc::make_mut(whole).state);
        }
        let trail = self.store.state().trail;
        self.changed.push(Vec::from_iter((self.trails.last() != Some(&trail)).then_some(None)));
        self.trails.push(trail);
        self.actions.push(UPGRADE);
        self.keep_state();
        self.list_all()?;
        self.upgraded_by = Some(by);
        let index = self.index();
        let edition = self.store.container().program.runs();
        self.news.push(format!("{index} is an upgrade to edition {edition}"));
        if self.store.editions().last().is_some_and(|edition| &*edition.by == "conflux") {
            let is_script = matches!(self.store.container().program, NodeProgram::Script(_));
            EditionChecks::unsettled(edition, is_script && self.settled.contains(self.store.code()))?;
            self.editions.by_itself(edition, self.voters.iter().flatten().map(|(name, _)| &**name))?;
        }
        self.editions.committed(index, edition)
    }

    fn failed(&mut self, tag: u64, failure: &Failure) -> Checked {
        let what = format!("{}: {failure}", self.words(tag));
        self.news.push(format!("call {tag} failed: {failure}"));
        if self.subject.is_fatal(failure) {
            return Err(Wrong::new(Promise::CallsEnd, what));
        }
        self.failures.calls += 1;
        self.failures.first.get_or_insert(what);
        Ok(())
    }

    /// Records the sessions of a batch's calls. Called before and after applying it, as a batch may open and end
    /// sessions.
    fn note_sessions(&self, batch: &Batch<Observed>, sessions: &mut Vec<(SessionKey, SessionId)>) {
        for record in batch.records.iter() {
            if let Record::Call { session, .. } = record
                && !sessions.iter().any(|(known, _)| known == session)
                && let Some(known) = self.store.sessions().get(*session)
            {
                sessions.push((*session, known.id().clone()));
            }
        }
    }

    fn tag_of(&self, sessions: &[(SessionKey, SessionId)], session: SessionKey, number: CallNumber) -> Option<u64> {
        Some(self.method_of(sessions, session, number)?.tag)
    }

    fn method_of(
        &self,
        sessions: &[(SessionKey, SessionId)],
        session: SessionKey,
        number: CallNumber,
    ) -> Option<Tagged<AnyMethod>> {
        let (_, id) = sessions.iter().find(|(known, _)| *known == session)?;
        Some(self.container.decided.get(id, number)?.0)
    }

    /// Returns whether rooms of an earlier version may still sleep.
    pub(crate) fn is_converting(&self) -> bool {
        self.store.sweep().is_some_and(|sweep| sweep.earlier.is_some())
    }

    /// Returns the index of the last state with this trail. That exceeds its length after a rollback, which changes no state.
    pub(crate) fn index_of(&self, trail: Trail) -> u64 {
        self.trails.iter().rposition(|known| *known == trail).map_or(trail.length, |index| index as u64)
    }

    fn is_transition(&self, action: &Tagged<AnyAction>) -> bool {
        Erased::rooms(&self.container.inner).is_some_and(|rooms| rooms.transition_of(&action.value).is_some())
    }

    /// Returns whether a room exists, and is not in `state`.
    fn sleeps(&self, state: &AnyState, room: &RoomName) -> bool {
        let rooms = Erased::rooms(&self.container.inner).zip(self.whole.as_ref());
        rooms.is_some_and(|(rooms, whole)| rooms.contains(&whole.state, room) && !rooms.contains(state, room))
    }

    /// Returns the rooms that an action changes, or only `None` if the container has no rooms.
    fn rooms_of(&self, action: &AnyAction) -> Vec<Option<RoomName>> {
        let rooms = Erased::rooms(&self.container.inner);
        rooms.map_or(vec![None], |rooms| changed_rooms(rooms, action).cloned().map(Some).collect())
    }

    /// Checks that running a batch's methods again on the state before it gives the recorded results (promise 2).
    fn judge_again(
        &mut self,
        batch: &Batch<Observed>,
        changes: &Changes<Observed>,
        before: &Arc<Marked<AnyState>>,
        sessions: &[(SessionKey, SessionId)],
    ) -> Checked {
        let id = batch.header.id;
        let mut judged = Vec::new();
        let mut calls = Vec::new();
        for record in batch.records.iter() {
            let Record::Call { session, number, verdict, chosen, .. } = record else { continue };
            let is_transition = matches!(verdict, Verdict::Action(action) if self.is_transition(action));
            let is_refused = matches!(verdict, Verdict::Failed(failure) if is_refusal(failure));
            if is_transition || matches!(verdict, Verdict::Repeated | Verdict::Conflict) {
                continue;
            }
            let known = sessions.iter().find(|(known, _)| known == session).map(|(_, id)| id.clone());
            let method = known.as_ref().and_then(|session| self.container.decided.get(session, *number));
            // The leader fails some calls of users without running them, such as those of an internal or a paused method.
            let was_not_run = method.is_none() && matches!(verdict, Verdict::Failed(_)) && self.has_views();
            if is_refused || was_not_run {
                if let Some(tag) = chosen.as_ref().and_then(|it| self.container.decided.tag_of(it.call)) {
                    self.page_order.decided(tag)?;
                }
                continue;
            }
            let (Some(session), Some((method, requester))) = (known, method) else {
                let what = format!("batch {id} has call {} of {session:?}, which no leader decided", number.0);
                return Err(Wrong::new(Promise::ExactValidation, what));
            };
            if !is_woken(method.tag) {
                what_was_asked(method.tag, self.asked.get(&method.tag).copied(), method.value.digest().ok())?;
            }
            if let Verdict::Action(action) = verdict {
                let asleep =
                    self.rooms_of(&action.value).into_iter().flatten().find(|it| self.sleeps(&before.state, it));
                hold!(Sleep, asleep.is_none(), "{} changes {asleep:?}, which sleeps", display::call(&method.value))?;
            }
            ran_for(self.words(method.tag), self.callers.get(&method.tag), requester.caller())?;
            if requester.caller().is_some() {
                is_public(self.words(method.tag), self.rules.allows(&method.value).is_ok())?;
            }
            self.page_order.decided(method.tag)?;
            if let Some((ran_at, cost)) = self.container.decided.cost(method.tag, batch.header.seed) {
                self.shares.ran(method.tag, id, ran_at, cost)?;
            }
            let origin = Origin { session: session.clone(), number: *number };
            calls.push(Submission { method, origin, requester });
            judged.push(RecordedCall { session, number: *number, verdict });
        }
        if calls.is_empty() {
            return Ok(());
        }
        // Whichever rooms sleep, the calls must have the results that they have when none does.
        let start = || Marked { state: self.whole.as_ref().unwrap_or(before).state.clone(), trail: before.trail };
        let mut state = start();
        let decide = || batch.with_context(|context| self.container.runtime().decide_calls(&mut state, context, calls));
        let kept_seeds = self.container.decided.kept_seeds(batch.header.seed);
        let Decided { decisions, .. } = self.lookups.answering(|| reach::with_kept_seeds(kept_seeds, decide));
        comes_to_the_same(id, &judged, &decisions)?;
        if has_same_patches(&judged, &decisions) {
            return Ok(());
        }
        // The operations of a patch depend on how a state is stored, so only their effect must be the same.
        let mut logged = start();
        let is_applied = |change: conflux::Committed<Observed>| {
            self.is_transition(&change.action) || change.reduce(&self.container, &mut logged).is_ok()
        };
        let is_same = changes.iter().all(is_applied) && logged.state.digest().ok() == state.state.digest().ok();
        hold!(ExactValidation, is_same, "the mutations of batch {id} make other changes when they are run again")
    }

    /// Reduces the actions one by one and checks each intermediate state.
    fn walk(
        &mut self,
        before: &Arc<Marked<AnyState>>,
        changes: &Changes<Observed>,
        order: &impl Fn(u64) -> Option<(u64, usize)>,
    ) -> Checked {
        let mut state = Marked::clone(before);
        let inner = self.container.inner.clone();
        let mut digests = RoomDigests::of(&inner, &state.state);
        for change in changes.iter() {
            let Tagged { tag, seen, .. } = &*change.action;
            let there = state.trail;
            let index = change.index;
            if !self.is_transition(&change.action) {
                judged_on(index, *seen, there)?;
            }
            let only_moves = Erased::rooms(&inner).is_some_and(|rooms| only_moves(rooms, &change.action.value));
            let action = display::action(&*change.action);
            let whole = self.whole.as_mut().filter(|_| !only_moves).map(Arc::make_mut);
            if let Err(failure) =
                [&mut state].into_iter().chain(whole).try_for_each(|it| change.reduce(&self.container, it))
            {
                let what = format!("the reducer failed at {index}, but not on the leader: {failure}");
                return Err(Wrong::new(Promise::OneHistory, what));
            }
            self.trails.push(state.trail);
            self.actions.push(*tag);
            let room = Erased::rooms(&inner).and_then(|rooms| rooms.room_of_action(&change.action.value)).cloned();
            let purpose = self.container.decided.purpose(*tag);
            // A state may ask for the same call again, for example in a room that was removed and created again.
            if purpose.is_none() {
                self.once.took_effect(*tag, index.0, order(*tag))?;
            }
            self.woken += u64::from(is_woken(*tag) && matches!(purpose, None | Some(OwnCallPurpose::Timer(_))));
            self.news.push(format!("{index} is call {tag}: {action}"));
            let rooms = self.rooms_of(&change.action.value);
            digests.changed_only(&inner, &state.state, &rooms, index.0)?;
            // A held room may sleep with work, because it is loaded after its release.
            if room.as_ref().is_none_or(|room| !self.store.holds().contains(room)) {
                self.agendas.allows(&room, purpose.as_ref())?;
            }
            if let Some(room) = room.as_ref().filter(|_| purpose == Some(OwnCallPurpose::Load)) {
                self.loads += 1;
                is_same_room(
                    &inner,
                    room,
                    &state.state,
                    &self.whole().state,
                    &format!("when it is loaded at {index}"),
                )?;
            }
            let changed = if only_moves { Vec::new() } else { rooms };
            let held = changed.iter().flatten().find(|room| self.store.holds().contains(room));
            let is_put = purpose == Some(OwnCallPurpose::Put);
            hold!(Rooms, held.is_some() == is_put, "the action at {index} is {action}, and its held room is {held:?}")?;
            for room in &changed {
                self.agendas.list(&inner, &state.state, room, index.0, change.stamps().elapsed)?;
            }
            let whole = &self.whole.as_deref().unwrap_or(&state).state;
            self.lookups.follow(&inner, whole, &changed, room.as_ref().zip(purpose.as_ref()), index.0)?;
            self.changed.push(changed);
            if let Some(Err(broken)) = Erased::rooms(&inner).map(|rooms| rooms.invariant_of_all(whole)) {
                let call = self.words(*tag);
                let after = display::state(whole);
                let what = format!(
                    "at {index}: {broken}\n  by call {tag}, {call}, whose action is {action}\n  after: {after}"
                );
                return Err(Wrong::new(Promise::Invariant, what));
            }
            if let Err(broken) = holds(&*self.container.inner, &state.state) {
                // Recompute the previous state, which is cheaper than copying every state.
                let mut earlier = Marked::clone(before);
                for change in changes.iter().take_while(|earlier| earlier.index < index) {
                    let _ = change.reduce(&self.container, &mut earlier);
                }
                let mut what = format!(
                    "at {index}: {broken}\n  by call {tag}, {}, whose action is {action}\n  before: {}\n  after:  {}",
                    self.words(*tag),
                    display::state(&earlier.state),
                    display::state(&state.state)
                );
                if self.subject.make().is_ok_and(|other| holds(&*other, &state.state).is_ok()) {
                    what += "\n  in a fresh container it holds: the invariant looks at more than the state";
                }
                return Err(Wrong::new(Promise::Invariant, what));
            }
        }
        one_by_one(state.trail, self.store.state().trail)
    }

    /// Returns the index and state fingerprint that applying the uncommitted entries `tail` would give. Does not change
    /// the history.
    pub(crate) fn ahead<'a>(&self, tail: impl Iterator<Item = &'a Line>) -> (u64, Trail) {
        let mut store = self.store.clone();
        for bytes in tail.filter_map(|line| line.batch.as_ref()) {
            if let Ok(batch) = Batch::<Observed>::decode(bytes) {
                // A batch that cannot be applied only stops the node once it is committed.
                let _ = store.apply(&batch, |_, _, _| {});
            }
        }
        (store.index().0, store.state().trail)
    }
}

/// Returns whether the leader has failed a call because of one of its limits. That is no result of the container.
fn is_refusal(failure: &Failure) -> bool {
    Reason::of_logged(&failure.message) == Some(Reason::RoomFull)
}

fn outcome_kind(outcome: &Outcome<Observed>) -> Option<(OutcomeKind, u64)> {
    match outcome {
        Outcome::Committed { index, .. } => Some((OutcomeKind::Action, index.0)),
        Outcome::Nothing { index } => Some((OutcomeKind::Nothing, index.0)),
        Outcome::Rejected { index, .. } => Some((OutcomeKind::Rejected, index.0)),
        Outcome::Failed { index, .. } => Some((OutcomeKind::Failed, index.0)),
        Outcome::Void | Outcome::Conflict => None,
    }
}
