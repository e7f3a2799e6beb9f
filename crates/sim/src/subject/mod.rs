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
use conflux::container::SampleScene;
use conflux::panics::caught;
use conflux::{Container, Failure, Random, RoomKind, RoomName};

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
    /// Whether each upgrade of a Rust program runs the container's `migrate`, from the version before its own. The function must
    /// leave a converted state as it is.
    pub(crate) has_migration: bool,
    /// Whether an operator purges the cluster, in one of five runs.
    pub(crate) has_purges: bool,
    /// Whether an operator holds rooms, puts them back and sets the time back.
    pub(crate) has_repairs: bool,
    /// Whether the nodes keep a continuous backup.
    pub(crate) has_bucket: bool,
    /// Whether the nodes keep their tables in real files, in every second run.
    pub(crate) has_table_files: bool,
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
            has_migration: false,
            has_purges: true,
            has_repairs: false,
            has_bucket: false,
            has_table_files: false,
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
    /// time. A call that the user has supplied keeps its room.
    pub(crate) fn call(
        &self,
        container: &Erased,
        scene: SampleScene<'_, AnyState>,
        random: &mut Random,
    ) -> Result<Option<AnyMethod>, Wrong> {
        let call = match &self.draw {
            Some(draw) => caught("drawing a call", || Ok(Some(draw(random)))),
            None => caught("sample", || container.sample_in(scene, random)),
        };
        let call = call.map_err(|failure| failure.to_string()).flatten();
        let call = call.map_err(|message| Wrong::new(Promise::Samples, message))?;
        Ok(call.map(|call| match container.rooms() {
            Some(rooms) if rooms.room_of_method(&call).is_none() => {
                let name = call.call_name().unwrap_or_default();
                rooms.in_room(&conflux::room_kind::sample_room_for(rooms.kinds(), &name, random), call)
            }
            _ => call,
        }))
    }
}

/// Returns whether the same container runs two rooms.
pub(crate) fn has_same_kind(kinds: &[RoomKind], room: &RoomName, other: &RoomName) -> bool {
    kinds.is_empty() || room.kind() == other.kind()
}

/// Returns the rooms of `state` that have the kind of `room`, in the order of their names.
pub(crate) fn rooms_like(container: &Erased, state: &AnyState, room: &RoomName) -> Vec<RoomName> {
    let kinds = conflux::addressing::kinds(container);
    all_rooms(container, state).into_iter().flatten().filter(|other| has_same_kind(kinds, room, other)).collect()
}

/// Returns the rooms of a state in the order of their names, or only `None` if the container has no rooms.
pub(crate) fn all_rooms(container: &Erased, state: &AnyState) -> Vec<Option<RoomName>> {
    let Some(rooms) = container.rooms() else { return vec![None] };
    let mut names: Vec<_> = rooms.names(state).into_iter().map(Some).collect();
    names.sort_unstable();
    names
}
