//! Simulated callers. They make calls on all nodes, wait for or drop the answers, query outcomes and retry on other
//! nodes.

use std::sync::Arc;
use std::time::Duration;

use conflux::container::SampleScene;
use conflux::process::Process;
use conflux::{
    Caller, ClusterTime, Container, Found, PastOutcome, PerformHandle, Performed, Prediction, Random, RequestId, Role,
    RoomName, SkipReason, room_kind,
};
use futures_util::FutureExt;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::base::names::name;
use crate::base::random::{chance, pick};
use crate::check::{Given, forgotten, late, linearizable, provisional, read_late, shown, undecided, waited_out};
use crate::cluster::World;
use crate::cluster::history::CommittedHistory;
use crate::plan::schedule::{Ask, Deed, HUGE, RETRY_MAX, Timed};
use crate::record::observations::Claim;
use crate::subject::erased::{AnyMethod, AnyRejection, Erased};
use crate::subject::observed::Observed;
use crate::subject::rooms_like;
use crate::subject::tagged::Tagged;
use crate::trace::lane::TraceLane;

/// For one call in this many, the caller obtains the request id as soon as the call starts, and queries the outcome
/// while the call is in flight.
const NAMED: u64 = 16;

/// For one in this many calls with a caller-chosen request id, the caller also sends the time of its first attempt.
const SENDS_FIRST_TRY: u64 = 4;

/// The percentage of generated calls that go to a room whose name a method has made up, if their kind has such a room.
const MADE_UP_PERCENT: u64 = 50;

/// The task that issues each request at its scheduled time, or as soon after as a node is up.
pub(crate) async fn call_all(world: Arc<World>) {
    let begun = Instant::now();
    let asks = world.schedule.asks.clone();
    for ask in asks {
        sleep_until(begun + ask.at).await;
        let node = running_node(&world, ask.what.node).await;
        act(&world, &ask, node);
    }
}

/// Returns `wanted` or the next node that is up, waiting if there is none.
async fn running_node(world: &World, wanted: usize) -> usize {
    let nodes = world.schedule.settings.nodes;
    loop {
        let is_up = |node: &usize| world.node(*node).is_some();
        if let Some(node) = (0..nodes).map(|step| (wanted + step) % nodes).find(is_up) {
            return node;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

fn act(world: &Arc<World>, ask: &Timed<Ask>, node: usize) {
    let Ask { deed, chosen, padding, seed, .. } = ask.what;
    match deed {
        Deed::Read => drop(tokio::spawn(read(world.clone(), node))),
        Deed::Look => check_provisional(world, node),
        Deed::Perform | Deed::Propose | Deed::Drop => {
            let mut random = Random::new(seed);
            let tag = 2 * ask.number as u64;
            let padding = world.known().huge.take().unwrap_or(padding);
            let user = world.known().history.user_of(tag);
            let Some(method) = generate(world, user.as_ref(), &mut random) else { return };
            let method = Tagged { padding, ..Tagged::new(tag, method) };
            let chosen = chosen.then(|| format!("ask-{}", ask.number));
            let try_ = CallAttempt {
                world: world.clone(),
                node,
                deed,
                patience: ask.what.patience,
                method,
                chosen,
                first: Instant::now(),
                first_try: None,
                follows_stall: false,
                random,
            };
            try_.begin();
        }
    }
}

/// Generates a call for `user` from the committed state. Some calls go to the room of a user, and some to a room whose name a
/// method has made up.
pub(crate) fn generate(world: &World, user: Option<&Caller>, random: &mut Random) -> Option<AnyMethod> {
    let container = world.known().history.store().container().inner.clone();
    let whole = world.known().history.whole().clone();
    let kinds = conflux::addressing::kinds::<Erased>(&container);
    let mut choose_room = |drawn: &RoomName, random: &mut Random| {
        if let Some(room) = world.subject.users.draw_room(kinds, drawn, user, random) {
            return room;
        }
        let mut made_up = rooms_like(&container, &whole.state, drawn);
        made_up.retain(|room| !room_kind::is_sample_room(kinds, room));
        if made_up.is_empty() || !chance(random, MADE_UP_PERCENT) { drawn.clone() } else { pick(random, &made_up) }
    };
    let scene = SampleScene { state: &whole.state, caller: user, choose_room: &mut choose_room };
    world.subject.call(&container, scene, random).map_err(|wrong| world.note(wrong)).ok()?
}

/// Generates the call `tag` from the initial state, so that it does not depend on the calls before it.
pub(crate) fn generate_alone(world: &World, tag: u64, random: &mut Random) -> Option<Tagged<AnyMethod>> {
    let container = world.known().history.store().container().inner.clone();
    let user = world.known().history.user_of(tag);
    let state = Erased::initial(&container);
    let mut choose_room = |drawn: &RoomName, _: &mut Random| drawn.clone();
    let scene = SampleScene { state: &state, caller: user.as_ref(), choose_room: &mut choose_room };
    let method = world.subject.call(&container, scene, random).map_err(|wrong| world.note(wrong)).ok()??;
    Some(Tagged::new(tag, method))
}

/// One attempt of a call: the method to run, the target node, and how the caller waits and retries.
struct CallAttempt {
    world: Arc<World>,
    node: usize,
    deed: Deed,
    patience: Duration,
    method: Tagged<AnyMethod>,
    chosen: Option<String>,
    /// When the request id was first used.
    first: Instant,
    /// The cluster's time before the first attempt, if the caller sends it with the call. Such a call may be retried
    /// later than `RETRY_MAX`.
    first_try: Option<ClusterTime>,
    /// Whether the node may have replaced a missing `first_try` by its time before a stall, which can be very early.
    follows_stall: bool,
    random: Random,
}

type Predicted = Result<(Prediction<Observed>, PerformHandle<Observed>), conflux::PerformError<Tagged<AnyRejection>>>;

impl CallAttempt {
    /// Starts the call. Does nothing if its node is down.
    fn begin(mut self) {
        let world = self.world.clone();
        let Some((node, opening)) = world.node(self.node) else { return };
        let mut request = world.perform(&node, self.method.clone()).timeout(self.patience);
        if let Some(id) = &self.chosen {
            request = request.request_id(id.as_str());
            if self.first_try.is_some() || self.method.tag.is_multiple_of(SENDS_FIRST_TRY) {
                request = request.first_tried(*self.first_try.get_or_insert_with(|| node.time()));
            }
            let may_suspect_stall = Instant::now() < world.known().slots[self.node].suspects_stall_until;
            self.follows_stall = self.first_try.is_none() && may_suspect_stall;
        }
        drop(node);
        let number = world.began(&self.method, self.node, opening, self.chosen.clone());
        let process = world.process(self.node);
        match self.deed {
            Deed::Propose => {
                // Poll immediately, so that calls are ordered the same way as their recorded attempts.
                let mut proposed = Box::pin(request.proposed());
                let predicted = (&mut proposed).now_or_never();
                tokio::spawn(self.wait_proposed(number, process, async move {
                    match predicted {
                        Some(predicted) => predicted,
                        None => proposed.await,
                    }
                }));
            }
            Deed::Drop => {
                // After one poll the call is queued and runs even if the future is dropped.
                let mut request = Box::pin(request);
                match (&mut request).now_or_never() {
                    Some(answer) => world.record_answer(number, self.method.tag, Claim::of(&answer)),
                    None => world.count("call dropped"),
                }
                world.stopped_waiting();
            }
            _ => {
                let started = request.start();
                // A call whose id was taken ends with its session. Other calls continue.
                if self.method.tag.is_multiple_of(NAMED)
                    && let Some(id) = started.request_id()
                {
                    world.has_session(opening, id);
                    tokio::spawn(ask(world, number, id.clone(), Random::new(self.method.tag)));
                }
                tokio::spawn(self.wait(number, process, started));
            }
        }
    }

    /// Reports a missed deadline as a violation, unless the caller's node has died.
    fn late(&self, number: usize, process: &Process, what: &str) {
        if process.is_dead() {
            self.world.count("caller dead");
            return self.world.stopped_waiting();
        }
        self.world.note(late(number, what, self.patience));
        self.world.stopped_waiting();
    }

    /// Collects the facts that decide whether attempt `number` was allowed to end with the answer `claim` at this time.
    fn given(&self, number: usize, claim: &Claim) -> Given {
        let settings = &self.world.schedule.settings;
        let known = self.world.known();
        let one = &known.tries[number];
        let slot = &known.slots[self.node];
        let restored = known.logs.shelves[slot.disk.number].restored;
        let store = known.history.store();
        let session_is_over = settings.short_sessions
            && match claim {
                Claim::Unknown { id: RequestId::Call(session, _) } => {
                    restored && store.sessions().key(session).is_none()
                }
                // The answer does not identify the session.
                Claim::Unknown { .. } => restored,
                _ => true,
            };
        let by_snapshots = store.sessions().chosen_forgotten_by_snapshots(store.stamps().elapsed);
        let first_try =
            if self.follows_stall { Some(Duration::ZERO) } else { self.first_try.map(|time| time.elapsed()) };
        let is_before = |forgotten| first_try.is_some_and(|time| time < forgotten);
        let of_opening = slot.node.as_ref().filter(|_| slot.opening == one.opening);
        let dead = slot.life.as_ref().is_none_or(|life| life.process.is_dead());
        Given {
            after: Duration::from_micros(self.world.trace.now() - one.began),
            patience: self.patience,
            chosen: self.chosen.is_some(),
            may_be_forgotten: is_before(store.sessions().chosen_forgotten())
                || (restored && is_before(by_snapshots))
                || is_erased(
                    &known.history,
                    self.method.tag,
                    self.chosen.as_deref().map(|id| RequestId::Chosen(id.into())).as_ref(),
                ),
            may_be_doubted: is_before(by_snapshots),
            may_meet_damage: self.world.subject.rooms_awake.is_some() && one.began < known.damaged_until,
            is_remembered: self.chosen.as_deref().is_some_and(|id| store.sessions().find_chosen(id).is_some()),
            may_meet_hold: self.world.subject.has_repairs,
            may_wait_for_table: known.history.lookups.has_tables(),
            session_is_over,
            // A node tells its callers that it is stopping before its status shows it.
            node_ended: dead
                || known.slots[self.node].life.as_ref().is_some_and(|life| known.is_outdated(life.program))
                || !slot.excuses.is_empty()
                || of_opening.is_none_or(|node| node.status().role == Role::Stopped),
        }
    }

    async fn wait(self, number: usize, process: Process, started: PerformHandle<Observed>) {
        match answer_within(&self.world, self.node, self.patience, started).await {
            Some(answer) => self.answered(number, &answer),
            None => self.late(number, &process, "answer"),
        }
    }

    async fn wait_proposed(self, number: usize, process: Process, predicted: impl Future<Output = Predicted>) {
        match answer_within(&self.world, self.node, self.patience, predicted).await {
            None => self.late(number, &process, "prediction"),
            Some(Err(error)) => self.answered(number, &Err(error)),
            Some(Ok((_, started))) => {
                self.world.count("predicted");
                self.wait(number, process, started).await;
            }
        }
    }

    fn answered(mut self, number: usize, answer: &Performed<Observed>) {
        let claim = Claim::of(answer);
        let given = self.given(number, &claim);
        // A leader that cannot read a call's room refuses the call at once.
        if !(matches!(claim, Claim::NeverProposed { .. }) && self.world.known().history.had_damage) {
            self.world.check(waited_out(number, &claim, given));
        }
        if given.may_meet_damage && matches!(claim, Claim::NeverProposed { .. }) && given.after < given.patience {
            self.world.count("refused during damage");
        }
        if matches!(&claim, Claim::NeverProposed { reason } if *reason == SkipReason::Overloaded.to_string()) {
            self.world.count(if self.patience < Duration::from_secs(1) { "hasty call shed" } else { "call shed" });
        }
        if self.follows_stall && matches!(claim, Claim::Unknown { .. }) && given.after < given.patience {
            self.world.count("unknown after a stall");
        }
        if self.method.padding > HUGE && matches!(claim, Claim::Decided { .. }) {
            self.world.count("huge-call");
        }
        let question = claim.question();
        let never = matches!(claim, Claim::NeverProposed { .. });
        self.world.record_answer(number, self.method.tag, claim);
        self.world.stopped_waiting();
        if let Some(id) = question {
            tokio::spawn(ask(self.world.clone(), number, id, Random::new(self.random.next_u64())));
        } else if !never && !chance(&mut self.random, 10) {
            return;
        }
        if self.chosen.is_some() {
            tokio::spawn(self.again());
        }
    }

    /// Retries the call with the same id on a random node. Sometimes reuses the id for a different call, as a faulty
    /// caller would.
    async fn again(mut self) {
        let is_late = self.first_try.is_some() && chance(&mut self.random, 50);
        sleep(Duration::from_millis(self.random.below(if is_late { 30_000 } else { 1500 }))).await;
        let open = self.world.open_nodes();
        let is_too_late = self.first_try.is_none() && self.first.elapsed() > RETRY_MAX;
        if is_too_late || !self.world.is_going() || open.is_empty() {
            return;
        }
        self.node = pick(&mut self.random, &open);
        // After an upgrade, an id refers to the call that first used it, whatever call is sent with it.
        if chance(&mut self.random, 15) && !self.world.has_editions() {
            self.method.tag |= 1;
            self.method.padding = 1;
        }
        self.deed = Deed::Perform;
        self.world.count("id tried again");
        self.random = Random::new(self.random.next_u64());
        self.begin();
    }
}

/// Waits for `answer` until its deadline, which is extended while the node is paused.
async fn answer_within<T>(
    world: &World,
    node: usize,
    patience: Duration,
    answer: impl Future<Output = T>,
) -> Option<T> {
    let mut answer = std::pin::pin!(answer);
    if let Ok(answer) = timeout(patience + Duration::from_millis(5), &mut answer).await {
        return Some(answer);
    }
    let until = Instant::now() + Duration::from_secs(10);
    while world.known().slots[node].stands_still && Instant::now() < until {
        if let Ok(answer) = timeout(Duration::from_millis(50), &mut answer).await {
            return Some(answer);
        }
    }
    timeout(Duration::from_millis(20), &mut answer).await.ok()
}

/// Returns whether a purge may have erased the outcome of the call with this tag, or of the other call with its id.
fn is_erased(history: &CommittedHistory, tag: u64, id: Option<&RequestId>) -> bool {
    // No method runs for a call that the leader refuses, as in a full room, so only its request id identifies its outcome.
    let sessions = history.store().sessions();
    let is_stored = id.is_some_and(|id| match id {
        RequestId::Call(session, number) => matches!(sessions.find(session, *number), Found::Decided(_)),
        RequestId::Chosen(id) => sessions.find_chosen(id).is_some(),
    });
    let has_run = [tag, tag ^ 1].iter().any(|tag| history.call_outcomes.contains_key(tag));
    history.store().purged_before() > 0 && (is_stored || has_run)
}

/// Asks a random node for the outcome of attempt `number` by its request id, and checks the answer.
async fn ask(world: Arc<World>, number: usize, id: RequestId, mut random: Random) {
    sleep(Duration::from_millis(random.below(3000))).await;
    let open = world.open_nodes();
    if open.is_empty() {
        return;
    }
    let at = pick(&mut random, &open);
    let Some((node, _)) = world.node(at) else { return };
    let tag = world.known().tries[number].tag;
    let is_chosen = matches!(id, RequestId::Chosen(_));
    // Caller-chosen ids expire.
    let decided = !is_chosen && world.known().history.call_outcomes.contains_key(&tag);
    let process = world.process(at);
    let deadline = world.schedule.settings.deadline();
    let asked = answer_within(&world, at, deadline, node.outcome(&id)).await;
    drop(node);
    let performed = match asked {
        Some(Ok(PastOutcome::Decided(performed))) => performed,
        Some(Ok(PastOutcome::Undecided)) => {
            world.count("asked again: open");
            return world.check(undecided(tag, decided));
        }
        Some(Ok(PastOutcome::Forgotten)) => {
            world.count("asked again: forgotten");
            let may_be = match &id {
                RequestId::Call(session, number) => {
                    matches!(world.known().history.store().sessions().find(session, *number), Found::Forgotten)
                }
                RequestId::Chosen(_) => false,
            };
            let is_erased = is_erased(&world.known().history, tag, Some(&id));
            if !is_chosen {
                world.known().history.reported_forgotten(tag);
            }
            return world.check(forgotten(tag, may_be || is_erased));
        }
        Some(Err(_)) => return,
        None if process.is_dead() => return,
        None => return world.note(late(number, "answer to whoever asks again", deadline)),
    };
    let claim = Claim::of(&performed);
    world.count("asked again: decided");
    world.log_line(TraceLane::Node(at), format_args!("is asked for perform {number}: {claim}"));
    let tag = {
        let known = world.known();
        let Some(tag) = about(&known.tries, number, &claim) else { return };
        tag
    };
    let checked = crate::check::answered(tag, &claim, &world.known().history.call_outcomes);
    world.check(checked);
    let mut known = world.known();
    known.reported = known.reported.max(claim.index().unwrap_or(0));
    if known.tries[number].tag == tag {
        known.tries[number].claims.push(claim);
    }
}

/// Returns the tag (the simulation's call id) of the call that `claim`, the queried outcome of attempt `asked`,
/// describes. Returns `None` if two calls shared the request id and the outcome does not name either.
fn about(tries: &[crate::record::observations::Try], asked: usize, claim: &Claim) -> Option<u64> {
    let own = tries[asked].tag;
    match claim {
        Claim::Decided { tag: Some(tag), .. } => Some(*tag),
        _ => {
            let chosen = tries[asked].chosen.as_ref();
            let mut same = tries.iter().filter(|one| chosen.is_some() && one.chosen.as_ref() == chosen);
            same.all(|one| one.tag == own).then_some(own)
        }
    }
}

/// Runs and checks a linearizable read.
async fn read(world: Arc<World>, at: usize) {
    let Some((node, _)) = world.node(at) else { return };
    let reported = world.known().reported;
    let process = world.process(at);
    let deadline = world.schedule.settings.deadline();
    let read = answer_within(&world, at, deadline, node.linearizable_state()).await;
    drop(node);
    if read.is_none() && !process.is_dead() {
        world.note(read_late(name(at), deadline));
    }
    if let Some(Ok(state)) = read {
        let index = state.index().0;
        let trail = state.trail;
        world.count("linearizable read");
        world.log_line(TraceLane::Node(at), format_args!("is read at {index}"));
        let checked = linearizable(name(at), index, reported)
            .and_then(|()| shown(name(at), index, trail, &world.known().history.trails));
        world.check(checked);
        let mut known = world.known();
        known.reported = known.reported.max(index);
    }
}

/// Checks that a node's provisional state equals the committed state plus the uncommitted actions in its log.
fn check_provisional(world: &Arc<World>, at: usize) {
    let Some((node, _)) = world.node(at) else { return };
    let committed = node.state().index().0;
    let ahead = node.provisional_state();
    let known = world.known();
    let shelf = &known.logs.shelves[known.slots[at].disk.number];
    let upto = shelf.present.committed.map(|id| id.index);
    // The expected state is only known if the node has caught up with the history and applied all it knows to be
    // committed.
    if committed != known.history.index() || upto != known.logs.committed.last().map(|line| line.id.index) {
        return;
    }
    let tail: Vec<_> = shelf.present.lines.iter().filter(|line| Some(line.id.index) > upto).cloned().collect();
    let expected = known.history.ahead(tail.iter());
    drop(known);
    world.count(if tail.is_empty() { "provisional: nothing ahead" } else { "provisional: a tail" });
    world.check(provisional(name(at), (ahead.index().0, ahead.trail), expected));
}
