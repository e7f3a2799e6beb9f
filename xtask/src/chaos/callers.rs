//! Clients that perform calls and record the answers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;

use super::random::Random;
use super::record::{Answer, Call, Claim, Log, Method, State, Tag};
use super::weather::Weather;
use super::world::{Slot, World};

/// How long a call is retried before the caller moves on.
const GIVE_UP: Duration = Duration::from_secs(15);

/// Like `GIVE_UP`, after all faults are healed. Every call must then be answered.
const GIVE_UP_HEALED: Duration = Duration::from_secs(45);

/// How long a caller-chosen id is certain to be remembered. `Retention::chosen_id` is five minutes.
const ID_MEMORY: Duration = Duration::from_secs(4 * 60);

/// The number of entries that stay in the state after a drop.
const ENTRIES_KEPT: u64 = 100;

/// Above this many entries, those already archived are dropped.
const ENTRIES_MAX: usize = 400;

/// The padding of a few calls on slow links. Sending it to a node takes most of a second.
const HEAVY_BALLAST: u64 = 900_000;

/// The percentage of calls with `HEAVY_BALLAST`.
const HEAVY_PERCENT: u64 = 3;

/// A client that makes one call at a time, each on a random node.
pub(super) struct Caller {
    world: Arc<World>,
    number: usize,
    random: Random,
    next: u64,
    /// The maximum pause between two calls.
    pause_ms_max: u64,
    /// The maximum padding of an action, which makes logs grow and triggers snapshots.
    ballast_max: u64,
    calls: Vec<Call>,
}

impl Caller {
    pub(super) fn new(world: &Arc<World>, number: usize) -> Caller {
        let mut random = Random::new(world.seed, 100 + number as u64);
        let pause_ms_max = *random.pick(&[1, 10, 40]);
        let ballast_max = *random.pick(&[1, 8_000, 16_000]);
        Caller { world: world.clone(), number, random, next: 0, pause_ms_max, ballast_max, calls: Vec::new() }
    }

    /// Performs until the run is over.
    pub(super) fn run(mut self) -> Vec<Call> {
        while !self.world.is_over() {
            match self.random.below(100) {
                0..58 => self.call(Method::Append, true),
                58..80 => self.call(Method::Judge, true),
                80..90 => self.call(Method::Append, false),
                90..92 => self.call(Method::Crash, true),
                92..97 => self.repeat(),
                _ => self.misuse(),
            }
            let pause = self.random.below(self.pause_ms_max);
            self.world.sleep(Duration::from_millis(pause));
        }
        self.calls
    }

    /// Queries the outcomes of unanswered calls after all faults are healed. A call that is not in the log by then
    /// never will be.
    pub(super) fn settle(&mut self, calls: &mut [Call]) {
        let now = self.world.begun.elapsed();
        for call in calls.iter_mut().filter(|call| call.verdict().is_none() && call.misuses.is_none()) {
            let own = call.id.as_ref().filter(|_| now - call.begun < ID_MEMORY);
            let Some(id) = own.or(call.given.as_ref()).cloned() else { continue };
            call.asked_in_the_end = true;
            self.ask(call, &id);
        }
    }

    pub(super) fn into_calls(self) -> Vec<Call> {
        self.calls
    }

    fn new_call(&mut self, method: Method, named: bool) -> Call {
        let tag = Tag { caller: self.number, number: self.next };
        self.next += 1;
        let id = named.then(|| format!("{tag} of {}", self.world.seed).replace(' ', "-"));
        let begun = self.world.begun.elapsed();
        Call {
            tag,
            method,
            id,
            given: None,
            misuses: None,
            begun,
            reported_before: self.world.reported(),
            asked_in_the_end: false,
            answers: Vec::new(),
        }
    }

    /// Performs one call, retrying until it has an outcome or the caller gives up.
    fn call(&mut self, method: Method, named: bool) {
        let mut call = self.new_call(method, named);
        self.drive_call(&mut call);
        self.calls.push(call);
    }

    /// Performs a call on one specific node. Returns whether it got an outcome in time.
    pub(super) fn call_at(&mut self, at: usize, patience: Duration) -> bool {
        let mut call = self.new_call(Method::Append, true);
        let deadline = Instant::now() + patience;
        while call.verdict().is_none() && Instant::now() < deadline && !self.world.is_interrupted() {
            self.attempt(&mut call, Some(at));
        }
        let done = call.verdict().is_some();
        self.calls.push(call);
        done
    }

    fn drive_call(&mut self, call: &mut Call) {
        let begun = Instant::now();
        while call.verdict().is_none() && !self.world.is_interrupted() {
            self.attempt(call, None);
            // Without a caller-chosen id, only a call that certainly had no effect may be sent again.
            let last = call.answers.last().map(|answer| &answer.claim);
            if last == Some(&Claim::Forgotten) {
                return;
            }
            if call.id.is_none() && !matches!(last, Some(Claim::Unreachable | Claim::NeverProposed | Claim::Busy)) {
                return;
            }
            if begun.elapsed() > if self.world.is_over() { GIVE_UP_HEALED } else { GIVE_UP } {
                return;
            }
        }
    }

    /// Sends the call once.
    fn attempt(&mut self, call: &mut Call, at: Option<usize>) {
        let world = self.world.clone();
        let slot = at.map_or_else(|| world.any(&mut self.random), |at| &world.slots[at]);
        let timeout = Duration::from_millis(*self.random.pick(&[200, 1_000, 3_000]));
        let ballast = self.ballast(call.tag);
        let Tag { caller, number } = call.tag;
        let (method, args) = match call.method {
            Method::Append => ("append", json!([caller, number, ballast])),
            Method::Judge => ("judge", json!([caller, number, ballast])),
            Method::Drop { up_to } => ("drop", json!([caller, number, up_to])),
            Method::Crash => ("crash", json!([])),
        };
        let life = slot.life();
        // The id of an earlier attempt does not apply to this one.
        call.given = None;
        let (claim, given) = slot.client.perform(method, &args, call.id.as_deref(), timeout);
        note(&world, slot, life, &claim);
        let waits = !claim.is_verdict();
        call.answers.push(Answer { node: slot.name.clone(), claim });
        if call.id.is_none()
            && let (Some(id), Some(Claim::Unknown)) = (given, call.answers.last().map(|answer| &answer.claim))
        {
            self.ask(call, &id);
            call.given = Some(id);
        } else if waits {
            world.sleep(Duration::from_millis(10 + self.random.below(30)));
        }
    }

    /// Returns a call's padding, which is the same for every attempt: different arguments would make it a different
    /// call.
    fn ballast(&self, tag: Tag) -> u64 {
        let mut random = Random::new(self.world.seed, tag.number ^ ((tag.caller as u64) << 40));
        let ballast = random.below(self.ballast_max);
        if self.world.weather == Weather::Slow && random.chance(HEAVY_PERCENT) { HEAVY_BALLAST } else { ballast }
    }

    /// Queries the outcome of a call until a node knows it or time runs out.
    fn ask(&mut self, call: &mut Call, id: &str) {
        let in_the_end = call.asked_in_the_end;
        let (give_up, patience_s) = if in_the_end { (GIVE_UP_HEALED, 5) } else { (GIVE_UP, 3) };
        let deadline = Instant::now() + give_up;
        while Instant::now() < deadline && !self.world.is_interrupted() {
            let world = self.world.clone();
            let slot = world.any(&mut self.random);
            let life = slot.life();
            let claim = slot.client.outcome(id, Duration::from_secs(patience_s));
            note(&world, slot, life, &claim);
            // An abandoned call never takes effect. Neither does one that is still undecided at the end of the run.
            let is_over = matches!(claim, Claim::Forgotten | Claim::NeverProposed);
            let done = claim.is_verdict() || is_over || (in_the_end && claim == Claim::Undecided);
            call.answers.push(Answer { node: slot.name.clone(), claim });
            if done {
                return;
            }
            world.sleep(Duration::from_millis(100));
        }
    }

    /// Resends an answered call, which must only return the same answer.
    fn repeat(&mut self) {
        let Some(nth) = self.answered() else { return };
        let mut call = self.calls[nth].clone();
        let before = call.answers.len();
        let deadline = Instant::now() + GIVE_UP;
        while !call.answers[before..].iter().any(|it| it.claim.is_verdict() || it.claim == Claim::Forgotten) {
            if Instant::now() > deadline || self.world.is_interrupted() {
                break;
            }
            self.attempt(&mut call, None);
        }
        self.calls[nth] = call;
    }

    /// Performs a different call with the id of an answered one.
    fn misuse(&mut self) {
        let Some(nth) = self.answered() else { return };
        let id = self.calls[nth].id.clone();
        let misuses = Some(self.calls[nth].tag);
        let mut call = Call { id, misuses, ..self.new_call(Method::Append, false) };
        self.drive_call(&mut call);
        self.calls.push(call);
    }

    /// Picks a recent answered call that has a caller-chosen id.
    fn answered(&mut self) -> Option<usize> {
        let latest = self.calls.len().saturating_sub(30);
        let now = self.world.begun.elapsed();
        let good = |call: &Call| {
            now - call.begun < ID_MEMORY && call.id.is_some() && call.misuses.is_none() && call.verdict().is_some()
        };
        let all: Vec<usize> = (latest..self.calls.len()).filter(|nth| good(&self.calls[*nth])).collect();
        (!all.is_empty()).then(|| *self.random.pick(&all))
    }
}

/// Records the index in an answer as a lower bound for later requests.
fn note(world: &World, slot: &Slot, life: u64, claim: &Claim) {
    let Some(index) = claim.index() else { return };
    world.record_reported(index);
    // `NotVisible` means that the index is committed, not that this node has reached it.
    if slot.same(life).is_some() && !matches!(claim, Claim::NotVisible { .. }) {
        slot.raise(life, index);
    }
}

/// A client that archives the entries in the state and then drops them from it.
pub(super) struct Archivist {
    caller: Caller,
    log: Log,
    odd: Vec<String>,
}

impl Archivist {
    pub(super) fn new(world: &Arc<World>, number: usize) -> Archivist {
        Archivist { caller: Caller::new(world, number), log: Log::default(), odd: Vec::new() }
    }

    /// Runs until the run is over. Also returns descriptions of malformed answers.
    pub(super) fn run(mut self) -> (Vec<Call>, Log, Vec<String>) {
        let world = self.caller.world.clone();
        while !world.is_over() {
            let slot = world.any(&mut self.caller.random);
            if let Ok(reply) = slot.client.get("/state?linearizable=false", Duration::from_secs(2))
                && reply.status == 200
            {
                match State::parse(&reply.body) {
                    Ok(state) => self.archive(&state),
                    Err(why) => self.odd.push(format!("{}: {why}", slot.name)),
                }
            }
            world.sleep(Duration::from_millis(250));
        }
        (self.caller.calls, self.log, self.odd)
    }

    fn archive(&mut self, state: &State) {
        self.log.take(state);
        let whole_to = self.log.whole_to();
        if state.entries.len() > ENTRIES_MAX && whole_to > ENTRIES_KEPT {
            self.caller.call(Method::Drop { up_to: whole_to - ENTRIES_KEPT }, true);
        }
    }
}
