//! What a method or a reducer may know of the world, handed to it so that it never has to ask.

use std::sync::LazyLock;
use std::time::Duration;

use crate::ids::{CallNumber, Incarnation, Index, NodeName, SessionId};
pub use crate::random::Random;
use crate::random::Seed;

/// The two clocks of a batch, fixed before its methods run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamps {
    /// Milliseconds since 1970 by the leader's wall clock, never less than the batch before. For people.
    pub time_ms: u64,
    /// How long this history has been served, by the leaders' monotonic clocks. The only clock that may expire things:
    /// a wall clock set a year ahead must not.
    pub elapsed: Duration,
}

/// Who asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The session of the node on which the method was performed.
    pub session: SessionId,
    /// The call in that session.
    pub number: CallNumber,
}

impl Origin {
    /// The node on which the method was performed.
    #[must_use]
    pub fn node(&self) -> &NodeName {
        &self.session.node
    }
}

/// Given to every method and reducer. Neither may read a clock or a random source of its own.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    index: Index,
    stamps: Stamps,
    session: &'a SessionId,
    number: CallNumber,
    seed: Seed,
}

impl Context<'static> {
    /// A context for unit tests of a container's rules: of the first action, asked for on node `a`, with both clocks at their beginning.
    ///
    /// ```
    /// # use conflux_core::Context;
    /// use std::time::Duration;
    ///
    /// let later = Context::for_tests().with_elapsed(Duration::from_secs(60));
    /// assert_eq!((later.index().0, later.elapsed().as_secs(), &**later.node()), (1, 60, "a"));
    /// ```
    #[must_use]
    pub fn for_tests() -> Self {
        static SESSION: LazyLock<SessionId> =
            LazyLock::new(|| SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 });
        Context::of(Index(1), Stamps::default(), (&SESSION, CallNumber::FIRST), Seed::Plain(0))
    }
}

impl<'a> Context<'a> {
    /// A context as a store or a fork makes it; [`for_tests`](Context::for_tests) is shorter.
    #[must_use]
    pub fn new(index: Index, stamps: Stamps, origin: &'a Origin, seed: u64) -> Self {
        Context::of(index, stamps, (&origin.session, origin.number), Seed::Plain(seed))
    }

    pub(crate) fn of(index: Index, stamps: Stamps, (session, number): (&'a SessionId, CallNumber), seed: Seed) -> Self {
        Context { index, stamps, session, number, seed }
    }

    /// The same at another place.
    #[must_use]
    pub fn with_index(self, index: Index) -> Self {
        Context { index, ..self }
    }

    /// The same at another [`time_ms`](Context::time_ms).
    #[must_use]
    pub fn with_time_ms(self, time_ms: u64) -> Self {
        Context { stamps: Stamps { time_ms, ..self.stamps }, ..self }
    }

    /// The same at another [`elapsed`](Context::elapsed).
    #[must_use]
    pub fn with_elapsed(self, elapsed: Duration) -> Self {
        Context { stamps: Stamps { elapsed, ..self.stamps }, ..self }
    }

    /// The same with other [randomness](Context::random).
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Context { seed: Seed::Plain(seed), ..self }
    }

    /// The place this call's action takes, if it makes one. In a reducer: the place of the action.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Milliseconds since 1970, the same on every node. For people, not for expiry: see [`elapsed`](Self::elapsed).
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.stamps.time_ms
    }

    /// How long this history has been served. Never goes back and is not moved by wall clocks: leases use this.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.stamps.elapsed
    }

    /// The node on which the method was performed.
    #[must_use]
    pub fn node(&self) -> &'a NodeName {
        &self.session.node
    }

    /// Who asked.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin { session: self.session.clone(), number: self.number }
    }

    /// Randomness that is the same on every node. Each call starts the same stream; methods and reducers have
    /// different ones. From [format level](crate::level) 3 on, its values reveal nothing about other values.
    #[must_use]
    pub fn random(&self) -> Random {
        self.seed.stream()
    }

    /// Returns the first [UUID](Random::uuid) of this call's stream. For several, keep the stream of [`random`](Self::random).
    #[must_use]
    pub fn uuid(&self) -> String {
        self.random().uuid()
    }
}
