//! Wraps the user's container for simulation. The wrapper behaves the same, but adds an id ("tag") to every call and
//! action, and a fingerprint ("trail") to every state, so that the checkers can identify them.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux::{
    BatchContext, Call, CallError, CallNumber, Caller, Container, Context, Decided, Decision, Digest, Failure, Payload,
    PayloadError, Random, Reduction, SessionId, Shape, Wake,
};
use serde_json::Value;

use crate::subject::program::{BROKEN, Program};
use crate::subject::users::SimulatedUsers;

/// A fingerprint of the history that led to a state: the number of actions and their hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trail {
    pub length: u64,
    /// A hash of all actions in order, including the context passed to their reducers.
    pub hash: u64,
}

impl fmt::Display for Trail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:08x}", self.length, self.hash >> 32)
    }
}

impl Trail {
    const BYTES: usize = 16;

    fn after(self, told: u64, bytes: &[u8]) -> Trail {
        Trail { length: self.length + 1, hash: mix(mix(self.hash ^ told) ^ fnv(bytes)) }
    }

    fn write(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.length.to_le_bytes());
        bytes.extend_from_slice(&self.hash.to_le_bytes());
    }

    fn read(bytes: &[u8; Self::BYTES]) -> Trail {
        let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        Trail { length: number(0), hash: number(8) }
    }
}

pub(crate) fn mix(value: u64) -> u64 {
    Random::new(value).next_u64()
}

/// Returns the 64-bit FNV-1a hash of `bytes`.
pub(crate) fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// The user's state, with a count and hash of the actions that produced it.
#[derive(Clone, Debug)]
pub(crate) struct Marked<S> {
    pub state: S,
    pub trail: Trail,
}

/// A call, action or rejection, with an id (`tag`) that identifies the call within a run.
#[derive(Clone)]
pub(crate) struct Tagged<T> {
    pub tag: u64,
    /// The fingerprint of the state that the method saw, once it has run.
    pub seen: Trail,
    pub value: T,
    /// The number of filler bytes in the encoding.
    pub padding: u32,
}

impl<T: fmt::Debug> fmt::Debug for Tagged<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} {:?}", self.tag, self.value)
    }
}

impl<T: fmt::Display> fmt::Display for Tagged<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

/// The bit that is set in the ids of timer calls, which leaders make for `Container::wake`. No caller's call has an id
/// this large.
const WOKEN: u64 = 1 << 63;

/// Returns whether `tag` is the id of a timer call, which a leader made for `Container::wake`. There is one id per due
/// time.
pub(crate) fn is_woken(tag: u64) -> bool {
    tag & WOKEN != 0
}

const HEAD: usize = 8 + Trail::BYTES + 4;

fn cut() -> PayloadError {
    PayloadError::new("it is shorter than what the simulation puts before a value")
}

impl<T: Payload> Payload for Tagged<T> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.extend_from_slice(&self.tag.to_le_bytes());
        self.seen.write(bytes);
        bytes.extend_from_slice(&self.padding.to_le_bytes());
        bytes.resize(bytes.len() + self.padding as usize, 0);
        self.value.encode(bytes)
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let head: &[u8; HEAD] = bytes.first_chunk().ok_or_else(cut)?;
        let tag = u64::from_le_bytes(head[..8].try_into().expect("eight bytes"));
        let seen = Trail::read(head[8..8 + Trail::BYTES].try_into().expect("so many bytes"));
        let padding = u32::from_le_bytes(head[HEAD - 4..].try_into().expect("four bytes"));
        let value = bytes[HEAD..].get(padding as usize..).ok_or_else(cut)?;
        Ok(Tagged { tag, seen, value: T::decode(value)?, padding })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        self.value.to_json()
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&self.tag.to_le_bytes());
        self.seen.write(&mut bytes);
        bytes.extend_from_slice(&self.value.digest()?.0.to_le_bytes());
        Ok(Digest::of_bytes(&bytes))
    }

    fn shape() -> Shape {
        T::shape()
    }

    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        Ok(Tagged { tag: 0, seen: Trail::default(), value: T::from_call(name, arguments)?, padding: 0 })
    }
}

impl<S: Payload> Payload for Marked<S> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.trail.write(bytes);
        self.state.encode(bytes)
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let (trail, state) = bytes.split_first_chunk().ok_or_else(cut)?;
        Ok(Marked { trail: Trail::read(trail), state: S::decode(state)? })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        self.state.to_json()
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        Ok(marked(self.trail, self.state.digest()?))
    }

    fn from_call(_: &str, _: Vec<Value>) -> Result<Self, CallError> {
        unreachable!("a state is not called")
    }
}

fn marked(trail: Trail, digest: Digest) -> Digest {
    let mut bytes = Vec::new();
    trail.write(&mut bytes);
    bytes.extend_from_slice(&digest.0.to_le_bytes());
    Digest::of_bytes(&bytes)
}

/// The user's container as simulated nodes run it, with ids added to its calls and fingerprints to its states.
pub(crate) struct Observed<C: Container> {
    pub(crate) inner: Arc<C>,
    /// Added to the version, to simulate a different release.
    pub(crate) version_ahead: u32,
    /// The number of filler bytes in snapshots.
    pub(crate) ballast: usize,
    /// Whether a leader reuses the state that it computed before the commit, instead of running the reducer again after
    /// it.
    pub(crate) copies_at_once: bool,
    /// The calls that leaders have decided.
    pub(crate) decided: Arc<Calls<C>>,
    pub(crate) program: Program,
    pub(crate) users: SimulatedUsers,
}

/// The calls that any leader has decided, kept so that their methods can be run again.
pub(crate) struct Calls<C: Container>(Mutex<ByNumber<C>>);

type ByNumber<C> = BTreeMap<(SessionId, CallNumber), Tagged<<C as Container>::Method>>;

impl<C: Container> Default for Calls<C> {
    fn default() -> Self {
        Calls(Mutex::default())
    }
}

impl<C: Container> Calls<C> {
    pub(crate) fn get(&self, session: &SessionId, number: CallNumber) -> Option<Tagged<C::Method>> {
        self.lock().get(&(session.clone(), number)).cloned()
    }

    /// Returns the sessions and call numbers under which each call was decided.
    #[cfg(test)]
    pub(crate) fn by_tag(&self) -> BTreeMap<u64, Vec<(SessionId, CallNumber)>> {
        let mut by_tag: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for (name, method) in &*self.lock() {
            by_tag.entry(method.tag).or_default().push(name.clone());
        }
        by_tag
    }

    fn lock(&self) -> MutexGuard<'_, ByNumber<C>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C: Container> Observed<C> {
    /// Wraps a container with call ids and state fingerprints only: no version offset and no filler in snapshots.
    pub(crate) fn plain(inner: Arc<C>, decided: Arc<Calls<C>>, program: Program, users: SimulatedUsers) -> Observed<C> {
        Observed { inner, version_ahead: 0, ballast: 0, copies_at_once: false, decided, program, users }
    }

    /// Returns the user who makes a call, or `None` for an operator or a timer. The user follows from the call's id, so
    /// leaders and checkers agree on it although it is not sent.
    pub(crate) fn caller_of(&self, tag: u64, method: &C::Method) -> Option<Caller> {
        if is_woken(tag) { None } else { self.users.draw(&C::users(&self.inner), method, &mut Random::new(tag)) }
    }

    fn running(&self, program: Program) -> Observed<C> {
        Observed {
            inner: self.inner.clone(),
            decided: self.decided.clone(),
            program,
            users: self.users.clone(),
            ..*self
        }
    }

    fn follow(&self, trail: Trail, batch: &BatchContext, reduction: &Reduction<'_, Tagged<C::Action>>) -> Trail {
        let told = [
            batch.base.0,
            batch.stamps.time_ms,
            batch.stamps.elapsed.as_nanos() as u64,
            batch.seed,
            reduction.nth as u64,
            reduction.index.0,
            reduction.session.incarnation.0,
            reduction.session.number,
            reduction.number.0,
            fnv(reduction.session.node.as_bytes()),
            self.program.runs().into(),
        ];
        let mut bytes = Vec::new();
        // An encoding error would already have failed the call.
        let _ = reduction.action.encode(&mut bytes);
        trail.after(told.iter().fold(0, |hash, told| mix(hash ^ told)), &bytes)
    }
}

impl<C: Container> Container for Observed<C> {
    type State = Marked<C::State>;
    type Method = Tagged<C::Method>;
    type Action = Tagged<C::Action>;
    type Rejection = Tagged<C::Rejection>;

    fn initial(&self) -> Self::State {
        Marked { state: self.inner.initial(), trail: Trail::default() }
    }

    fn decide(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Option<Self::Action>, Self::Rejection> {
        let Tagged { tag, padding, .. } = method;
        let seen = state.trail;
        match self.inner.decide(&state.state, method.value, context) {
            Ok(action) => Ok(action.map(|value| Tagged { tag, seen, value, padding })),
            Err(value) => Err(Tagged { tag, seen, value, padding: 0 }),
        }
    }

    fn reduce(&self, _: &mut Self::State, _: &Self::Action, _: &Context<'_>) {
        unreachable!("stores and forks reduce whole batches")
    }

    fn version(&self) -> u32 {
        self.program.version(self.inner.version()) + self.version_ahead
    }

    fn code(&self) -> Digest {
        Digest(self.inner.code().0 ^ self.program.code())
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        let released = self.program.earlier_code().map(|code| Digest(self.inner.code().0 ^ code));
        self.inner.earlier_codes().into_iter().chain(released).collect()
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.program.edition(self.inner.version())
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        let program = self.program.of_edition(self.inner.version(), edition);
        program.map(|program| self.running(program)).ok_or_else(|| "this program lacks that version".into())
    }

    fn other_version(&self) -> Option<Self> {
        self.program.other_version().map(|program| self.running(program))
    }

    fn migrate(&self, _: u32, state: &mut Self::State) {
        state.trail = state.trail.after(self.program.runs().into(), b"upgrade");
        // Panic after changing the state, so that a leaked partial change would be detected.
        assert_ne!(self.program, Program::Script(BROKEN), "migrate, on purpose");
    }

    fn extends(&self, _: &Self::State, _: &Self::State) -> bool {
        true
    }

    // One thread runs all nodes, so there is no other thread for slow work.
    fn may_take_long(&self) -> bool {
        false
    }

    fn copies_at_once(&self) -> bool {
        self.copies_at_once
    }

    fn wake(&self, state: &Self::State) -> Option<Wake<Self::Method>> {
        let Wake { at, method: value } = self.inner.wake(&state.state)?;
        // Keep the tag even: odd tags mark calls that reuse another call's id.
        let tag = WOKEN | (at.as_nanos() as u64) << 1;
        Some(Wake { at, method: Tagged { tag, seen: Trail::default(), value, padding: 0 } })
    }

    fn methods(&self) -> Vec<String> {
        self.inner.methods()
    }

    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        let mut head = Vec::new();
        state.trail.write(&mut head);
        head.extend_from_slice(&(self.ballast as u64).to_le_bytes());
        head.resize(head.len() + self.ballast, b'b');
        output.write_all(&head).map_err(PayloadError::new)?;
        Ok(marked(state.trail, self.inner.save(&state.state, output)?))
    }

    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        let mut head = [0; Trail::BYTES + 8];
        input.read_exact(&mut head).map_err(PayloadError::new)?;
        let trail = Trail::read(head.first_chunk().expect("it is longer"));
        let ballast = u64::from_le_bytes(*head.last_chunk().expect("it is longer"));
        std::io::copy(&mut input.take(ballast), &mut std::io::sink()).map_err(PayloadError::new)?;
        Ok(Marked { trail, state: self.inner.restore(input)? })
    }

    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self> {
        {
            let mut decided = self.decided.lock();
            for call in &calls {
                decided.insert((call.origin.session.clone(), call.origin.number), call.method.clone());
            }
        }
        let marks: Vec<_> =
            calls.iter().map(|call| (call.method.tag, call.method.padding, call.origin.clone())).collect();
        let callers: Vec<_> = calls.iter().map(|call| self.caller_of(call.method.tag, &call.method.value)).collect();
        let calls = calls.into_iter().map(|Call { method, origin }| Call { method: method.value, origin }).collect();
        let Decided { decisions, damaged } = if callers.iter().any(Option::is_some) {
            self.inner.decide_for(&mut state.state, batch, calls, &callers)
        } else {
            self.inner.decide_batch(&mut state.state, batch, calls)
        };
        let mut index = batch.base;
        let mut marked = Decided::with_capacity(decisions.len());
        marked.damaged = damaged;
        for (nth, (decision, (tag, padding, origin))) in decisions.into_iter().zip(marks).enumerate() {
            let seen = state.trail;
            marked.decisions.push(match decision {
                Decision::Action(value) => {
                    index = index.next();
                    let action = Tagged { tag, seen, value, padding };
                    let (session, number) = (&origin.session, origin.number);
                    let reduction = Reduction { action: &action, index, nth, session, number };
                    state.trail = self.follow(state.trail, batch, &reduction);
                    Decision::Action(action)
                }
                Decision::Nothing => Decision::Nothing,
                Decision::Rejected(value) => Decision::Rejected(Tagged { tag, seen, value, padding: 0 }),
                Decision::Failed(failure) => Decision::Failed(failure),
            });
        }
        marked
    }

    fn reduce_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, Self::Action>],
    ) -> Result<(), Failure> {
        let inner: Vec<_> = actions
            .iter()
            .map(|reduction| Reduction {
                action: &reduction.action.value,
                index: reduction.index,
                nth: reduction.nth,
                session: reduction.session,
                number: reduction.number,
            })
            .collect();
        self.inner.reduce_batch(&mut state.state, batch, &inner)?;
        for reduction in actions {
            state.trail = self.follow(state.trail, batch, reduction);
        }
        Ok(())
    }
}
