//! The subject of a simulation: a container and the calls made to it.

pub(crate) mod calls;
pub(crate) mod erased;
pub(crate) mod observed;
pub(crate) mod program;
pub(crate) mod receiver;
pub(crate) mod tagged;
pub(crate) mod users;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conflux::Payload;
use conflux::container::sampled;
use conflux::panics::caught;
use conflux::{Container, Failure, Random, RoomName};

use crate::base::error::SeedError;
use crate::base::violation::{Promise, Wrong};
use crate::subject::erased::{AnyMethod, AnyState, Erased};
use crate::subject::program::NodeProgram;
use crate::subject::receiver::ReceiverFactory;
use crate::subject::users::SimulatedUsers;

type Make = Arc<dyn Fn() -> Result<Arc<Erased>, String> + Send + Sync>;
type Fatal = Arc<dyn Fn(&Failure) -> bool + Send + Sync>;
type Draw = Arc<dyn Fn(&mut Random) -> AnyMethod + Send + Sync>;

/// The code under test: a factory for the user's container, and a generator of calls to it.
#[derive(Clone)]
pub(crate) struct Subject {
    make: Make,
    /// Generates calls. If `None`, the container's own samples are used.
    pub(crate) draw: Option<Draw>,
    /// The users who make calls, if the container admits users.
    pub(crate) users: SimulatedUsers,
    /// The user's models of the receivers of effects, by kind.
    pub(crate) receivers: BTreeMap<String, Arc<ReceiverFactory<AnyState>>>,
    /// Selects the call failures that end a run.
    pub(crate) fatal: Option<Fatal>,
    /// Whether an operator occasionally upgrades the cluster, in two out of three runs.
    pub(crate) has_upgrades: bool,
    /// Whether an operator purges the cluster, in one of five runs.
    pub(crate) has_purges: bool,
    /// Whether an operator holds rooms, puts them back and sets the time back.
    pub(crate) has_repairs: bool,
    /// Whether the nodes keep a continuous backup.
    pub(crate) has_bucket: bool,
    /// The number of rooms above which the others sleep.
    pub(crate) rooms_awake: Option<usize>,
    /// The size above which a room refuses users, unless it is the default.
    pub(crate) room_bytes_max: Option<usize>,
    /// Set to stop the simulation early.
    pub(crate) stopped: Arc<AtomicBool>,
}

impl Subject {
    /// Creates a subject whose containers come from `make`, which is called each time a node starts.
    pub(crate) fn new<C: Container>(make: impl Fn() -> Result<Arc<C>, String> + Send + Sync + 'static) -> Self {
        Subject {
            make: Arc::new(move || Ok(Arc::new(Erased::new(make()?)))),
            draw: None,
            users: SimulatedUsers::default(),
            receivers: BTreeMap::new(),
            fatal: None,
            has_upgrades: false,
            has_purges: true,
            has_repairs: false,
            has_bucket: false,
            rooms_awake: None,
            room_bytes_max: None,
            stopped: Arc::default(),
        }
    }

    /// Returns the program that the first nodes are started with in the run of `seed`.
    pub(crate) fn founded_by(&self, seed: u64) -> NodeProgram {
        if self.has_upgrades { NodeProgram::of_seed(seed) } else { NodeProgram::Fixed }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    pub(crate) fn is_fatal(&self, failure: &Failure) -> bool {
        self.fatal.as_ref().is_some_and(|fatal| fatal(failure))
    }

    pub(crate) fn make(&self) -> Result<Arc<Erased>, SeedError> {
        (self.make)().map_err(SeedError::MakeContainer)
    }

    /// Generates a call, in a random room if it needs one and names none. Returns `None` if there is nothing to call this
    /// time.
    pub(crate) fn call(&self, container: &Erased, random: &mut Random) -> Result<Option<AnyMethod>, Wrong> {
        let broken = |error: String| Wrong::new(Promise::Samples, error);
        let call = match &self.draw {
            Some(draw) => {
                caught("drawing a call", || draw(random)).map(Some).map_err(|failure| broken(failure.to_string()))
            }
            None => sampled(container, random).map_err(broken),
        }?;
        Ok(call.map(|call| match container.rooms() {
            Some(rooms) if rooms.room_of_method(&call).is_none() => {
                let name = call.call_name().unwrap_or_default();
                rooms.in_room(&conflux::room_kind::sample_room_for(rooms.kinds(), &name, random), call)
            }
            _ => call,
        }))
    }

    /// Returns the rooms of `state` to which a generated call can be moved, which are those of its kind. A call that the
    /// user has supplied keeps its room, so there are none for it.
    pub(crate) fn possible_rooms(&self, container: &Erased, state: &AnyState, call: &AnyMethod) -> Vec<RoomName> {
        let Some(rooms) = container.rooms().filter(|_| self.draw.is_none()) else { return Vec::new() };
        let kind = rooms.room_of_method(call).map(RoomName::kind);
        let existing = all_rooms(container, state).into_iter().flatten();
        existing.filter(|room| rooms.kinds().is_empty() || Some(room.kind()) == kind).collect()
    }
}

/// Returns the rooms of a state in the order of their names, or only `None` if the container has no rooms.
pub(crate) fn all_rooms(container: &Erased, state: &AnyState) -> Vec<Option<RoomName>> {
    let Some(rooms) = container.rooms() else { return vec![None] };
    let mut names: Vec<_> = rooms.names(state).into_iter().map(Some).collect();
    names.sort_unstable();
    names
}
