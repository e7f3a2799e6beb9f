//! The deterministic inputs of methods and reducers: the action's index, the time, the calling node and randomness.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::LazyLock;
use std::time::Duration;

use crate::base::caller::Caller;
use crate::base::ids::{CallNumber, Incarnation, Index, NodeName, SessionId};
pub use crate::base::random::Random;
use crate::base::random::Seed;
use crate::base::reach::OtherRooms;
use crate::base::room::RoomName;

/// The two clocks of a batch, fixed before its methods run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamps {
    /// Milliseconds since 1970 on the leader's wall clock. It decreases only after wrong clocks. Intended for display.
    pub time_ms: u64,
    /// How long the cluster has had a leader in total, measured by the leaders' monotonic clocks. Only this clock may
    /// be used for expiry, so that a wall clock set a year ahead expires nothing.
    pub elapsed: Duration,
}

/// Identifies a call by the session of the node that made it, and its sequence number in that session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The session of the node at which the call was made.
    pub session: SessionId,
    /// The call's number in that session.
    pub number: CallNumber,
}

impl Origin {
    /// Returns the name of the node at which the call was made.
    #[must_use]
    pub fn node(&self) -> &NodeName {
        &self.session.node
    }
}

/// The context passed to every method and reducer. Neither may use any other clock or source of randomness.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    index: Index,
    stamps: Stamps,
    session: &'a SessionId,
    number: CallNumber,
    seed: Seed,
    caller: Option<&'a Caller>,
    room: Option<&'a RoomName>,
    /// The position of the call in its batch, and that of the method or the part in the call.
    pub(crate) nth: usize,
    pub(crate) part: usize,
    pub(crate) others: Option<&'a dyn OtherRooms>,
}

// Released programs may rely on these. A panic fails the call, which discards everything that `others` has collected.
impl UnwindSafe for Context<'_> {}
impl RefUnwindSafe for Context<'_> {}

impl Context<'static> {
    /// Returns a context for unit tests of a container: index 1, node `a`, and both clocks at zero.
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
        Context::of(Index(1), Stamps::default(), &SESSION, CallNumber::FIRST, Seed::Plain(0))
    }
}

impl<'a> Context<'a> {
    /// Creates a context from its parts. In tests, [`for_tests`](Context::for_tests) is shorter.
    #[must_use]
    pub fn new(index: Index, stamps: Stamps, origin: &'a Origin, seed: u64) -> Self {
        Context::of(index, stamps, &origin.session, origin.number, Seed::Plain(seed))
    }

    pub(crate) fn of(index: Index, stamps: Stamps, session: &'a SessionId, number: CallNumber, seed: Seed) -> Self {
        Context { index, stamps, session, number, seed, caller: None, room: None, nth: 0, part: 0, others: None }
    }

    /// Returns this context with a different index.
    #[must_use]
    pub fn with_index(self, index: Index) -> Self {
        Context { index, ..self }
    }

    /// Returns this context with a different [`time_ms`](Context::time_ms).
    #[must_use]
    pub fn with_time_ms(self, time_ms: u64) -> Self {
        Context { stamps: Stamps { time_ms, ..self.stamps }, ..self }
    }

    /// Returns this context with a different [`elapsed`](Context::elapsed).
    #[must_use]
    pub fn with_elapsed(self, elapsed: Duration) -> Self {
        Context { stamps: Stamps { elapsed, ..self.stamps }, ..self }
    }

    /// Returns this context with a different seed for its [randomness](Context::random).
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Context { seed: Seed::Plain(seed), ..self }
    }

    /// Returns this context with a different [`caller`](Context::caller).
    #[must_use]
    pub fn with_caller(self, caller: impl Into<Option<&'a Caller>>) -> Self {
        Context { caller: caller.into(), ..self }
    }

    /// Returns the user who made the call. Returns `None` for an operator's call, for a timer, and always in a reducer.
    #[must_use]
    pub fn caller(&self) -> Option<&'a Caller> {
        self.caller
    }

    /// Returns this context with a different [`room`](Context::room).
    #[must_use]
    pub fn with_room(self, room: impl Into<Option<&'a RoomName>>) -> Self {
        Context { room: room.into(), ..self }
    }

    /// Returns the context for one of the methods of a call in rooms.
    pub(crate) fn of_method(self, room: &'a RoomName, part: usize, others: &'a dyn OtherRooms) -> Self {
        Context { room: Some(room), part, others: Some(others), ..self }
    }

    /// Returns the room of the call. Returns `None` outside of [`Rooms`](crate::Rooms), and always in a reducer.
    #[must_use]
    pub fn room(&self) -> Option<&'a RoomName> {
        self.room
    }

    /// Returns the index that this call's action will have, if it produces one. In a reducer, returns the action's
    /// index.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns milliseconds since 1970, identical on every node. Use it for display; for expiry, use
    /// [`elapsed`](Self::elapsed).
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.stamps.time_ms
    }

    /// Returns how long the cluster has had a leader in total. It is monotonic and independent of wall clocks, so use
    /// it for leases.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.stamps.elapsed
    }

    /// Returns the name of the node at which the call was made.
    #[must_use]
    pub fn node(&self) -> &'a NodeName {
        &self.session.node
    }

    /// Returns the call's identity: the calling node's session, and the call's sequence number in it.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin { session: self.session.clone(), number: self.number }
    }

    /// Returns a random stream that is identical on every node. Each call to this function restarts the same stream; a
    /// method and its reducer get different streams. From [format level](crate::log::level) 3 on, the generator is
    /// cryptographic, so its values cannot be predicted from earlier ones.
    #[must_use]
    pub fn random(&self) -> Random {
        self.seed.stream().of_part(self.part)
    }

    /// Returns the first [UUID](Random::uuid) of this call's random stream, the same each time. For several UUIDs, call
    /// [`random`](Self::random) once and draw them from its result.
    #[must_use]
    pub fn uuid(&self) -> String {
        self.random().uuid()
    }
}
