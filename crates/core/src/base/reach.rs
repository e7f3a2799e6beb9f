//! The other rooms that a call or a view *reaches*, by reading them or by calling one of their methods.
//!
//! A container sees only the rooms that are awake, and takes any other room for one that does not exist. It therefore
//! reports each room that a call reaches, and the leader discards a run that has reached a room too early.

use std::any::Any;
use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

use crate::base::failure::Failure;
use crate::base::payload_error::PayloadError;
pub use crate::base::random::{MethodSeed, kept_seeds, with_kept_seeds};
use crate::base::room::{RoomName, RoomNameError, UnknownKind};

/// The number of rooms that one call or view may reach, including its own. `reach.js` has the same limit.
pub const ROOMS_MAX: usize = 16;

/// The number of mutations that one call may run, including its own.
pub const MUTATIONS_MAX: usize = 64;

/// The error message for `read` or `also` in a container without rooms.
pub const NEEDS_ROOMS: &str = "the container has no rooms";

/// The rooms that one call or view has reached.
#[derive(Debug)]
pub struct Reach {
    own: RoomName,
    others: Vec<RoomName>,
    /// The other rooms in which a method has been queued.
    called: Vec<RoomName>,
    /// The room of each mutation that has been queued.
    mutated: Vec<RoomName>,
    /// Whether the call's own function is a mutation, which further mutations may follow in its room.
    is_mutation: bool,
}

impl Reach {
    /// Begins a call or a view in the room `own`.
    #[must_use]
    pub fn new(own: &RoomName) -> Reach {
        Reach { own: own.clone(), others: Vec::new(), called: Vec::new(), mutated: Vec::new(), is_mutation: false }
    }

    /// Begins the call of a mutation in the room `own`.
    #[must_use]
    pub fn of_mutation(own: &RoomName) -> Reach {
        Reach { is_mutation: true, ..Reach::new(own) }
    }

    /// Adds a room. With `is_called`, one of its methods is to run. Returns whether the room is new.
    ///
    /// # Errors
    /// Fails if there would be too many rooms, or if the method would not be the only function in its room.
    pub fn admit(&mut self, room: &RoomName, is_called: bool) -> Result<bool, ReachError> {
        let is_new = *room != self.own && !self.others.contains(room);
        if is_new && self.others.len() + 1 >= ROOMS_MAX {
            return Err(ReachError::TooManyRooms { room: room.clone() });
        }
        if is_called && (self.runs_method_in(room) || self.runs_mutation_in(room)) {
            return Err(ReachError::SecondMethod { room: room.clone() });
        }
        self.others.extend(is_new.then(|| room.clone()));
        self.called.extend(is_called.then(|| room.clone()));
        Ok(is_new)
    }

    /// Adds a room in which a mutation is to run. Returns whether the room is new.
    ///
    /// # Errors
    /// Fails if there would be too many rooms or mutations, or if the room runs a method.
    pub fn admit_mutation(&mut self, room: &RoomName) -> Result<bool, ReachError> {
        if self.runs_method_in(room) {
            return Err(ReachError::SecondMethod { room: room.clone() });
        }
        if self.mutated.len() + usize::from(self.is_mutation) >= MUTATIONS_MAX {
            return Err(ReachError::TooManyMutations);
        }
        let is_new = self.admit(room, false)?;
        self.mutated.push(room.clone());
        Ok(is_new)
    }

    fn runs_method_in(&self, room: &RoomName) -> bool {
        if *room == self.own { !self.is_mutation } else { self.called.contains(room) }
    }

    /// Returns whether the call already has a mutation in a room.
    #[must_use]
    pub fn runs_mutation_in(&self, room: &RoomName) -> bool {
        if *room == self.own { self.is_mutation } else { self.mutated.contains(room) }
    }

    /// Forgets one function that was to run in a room. The room still counts as reached.
    pub fn withdraw(&mut self, room: &RoomName) {
        self.called.retain(|called| called != room);
        if let Some(last) = self.mutated.iter().rposition(|mutated| mutated == room) {
            self.mutated.remove(last);
        }
    }

    /// Takes the rooms other than the own one, in the order in which they were reached.
    pub fn take_others(&mut self) -> Vec<RoomName> {
        std::mem::take(&mut self.others)
    }
}

/// The reason that a method or a view cannot reach another room.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum ReachError {
    /// The running function has no access to other rooms.
    #[error("only the methods and views of `Rooms` or `Kinds` can reach other rooms")]
    Outside,
    /// The room's name is invalid.
    #[error(transparent)]
    InvalidName(#[from] RoomNameError),
    /// The room's name has no kind.
    #[error(transparent)]
    UnknownKind(#[from] UnknownKind),
    /// The room does not exist, and only the container knows its initial state.
    #[error("the state was read without its container")]
    WithoutContainer,
    /// The call or the view has already reached [`ROOMS_MAX`] rooms.
    #[error("a call or a view may reach {ROOMS_MAX} rooms, and {room:?} would be one more")]
    TooManyRooms { room: RoomName },
    /// A method would share its room with another function of the call.
    #[error(
        "a call runs at most one function in each room that runs a method, because actions are reduced only at its end, \
         and {room:?} has one already"
    )]
    SecondMethod { room: RoomName },
    /// The call already has [`MUTATIONS_MAX`] mutations.
    #[error("a call may run {MUTATIONS_MAX} mutations, and this would be one more: pass a list to one mutation")]
    TooManyMutations,
    /// The room's state does not have the requested type.
    #[error("the state is not a `{expected}`")]
    WrongType { expected: &'static str },
    /// The method for the other room cannot be encoded.
    #[error("the method cannot be written: {0}")]
    Unwritable(#[source] PayloadError),
}

/// Gives a Rust method or view access to other rooms.
pub(crate) trait OtherRooms: Sync {
    fn read(&self, room: &str) -> Result<&dyn Any, ReachError>;

    /// Queues an encoded method.
    fn also(&self, room: &str, method: Vec<u8>) -> Result<(), ReachError>;

    /// Returns the `Search` of a method, whose type this folder cannot name. A view has none.
    fn search(&self) -> Option<Box<dyn Any>>;
}

impl fmt::Debug for dyn OtherRooms + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// What the leader remembers of a call whose run it has discarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The number of runs that have reached a room too early.
    pub misses: u32,
    /// How many of those have only come before a timer.
    pub yields: u32,
    /// The rooms that the last run has reached.
    pub rooms: Vec<RoomName>,
    /// The next run draws the same random numbers. Otherwise a random name would be a new room each time.
    pub seed: MethodSeed,
    /// Why the call must fail.
    pub failure: Option<Failure>,
    /// Set if the last run has searched a table that was not ready.
    pub table_wait: Option<TableWait>,
}

/// The wait of a call for a table. Only the reader that has issued it can interpret it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableWait {
    /// The number of the reader's announcements so far. The call may run again after the next one.
    pub announcements: u64,
    /// The age of the reader at which the call gives up.
    pub until: Duration,
}

thread_local! {
    static TABLE_WAITS: RefCell<Vec<(usize, TableWait)>> = const { RefCell::new(Vec::new()) };
    static SHRUNK: RefCell<Vec<(usize, RoomName)>> = const { RefCell::new(Vec::new()) };
    static REACHED: RefCell<Option<Vec<(usize, RoomName)>>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns the rooms that it has [noted](note) on this thread, each with the position of its call.
pub fn collect<T>(work: impl FnOnce() -> T) -> (T, Vec<(usize, RoomName)>) {
    struct Before(Option<Vec<(usize, RoomName)>>);
    impl Drop for Before {
        fn drop(&mut self) {
            REACHED.set(self.0.take());
        }
    }
    SHRUNK.with_borrow_mut(Vec::clear);
    let _before = Before(REACHED.replace(Some(Vec::new())));
    let done = work();
    (done, REACHED.take().unwrap_or_default())
}

/// Reports that the call at position `nth` of its batch has reached another room. Report it at once, because the call may
/// fail only for what it finds there.
pub fn note(nth: usize, room: &RoomName) {
    REACHED.with_borrow_mut(|reached| reached.as_mut().map(|reached| reached.push((nth, room.clone()))));
}

/// Reports that the call at position `nth` of its batch is the step of a job, and has made a room smaller.
pub fn note_shrunk(nth: usize, room: RoomName) {
    if REACHED.with_borrow(Option::is_some) {
        SHRUNK.with_borrow_mut(|shrunk| shrunk.push((nth, room)));
    }
}

/// Takes the rooms that were [noted](note_shrunk) during the last [`collect`] on this thread.
pub(crate) fn take_shrunk() -> Vec<(usize, RoomName)> {
    SHRUNK.take()
}

/// Reports that the call at position `nth` of its batch has searched a table that is not ready.
pub fn note_table_wait(nth: usize, wait: TableWait) {
    TABLE_WAITS.with_borrow_mut(|waits| waits.push((nth, wait)));
}

/// Takes the waits that were [noted](note_table_wait) on this thread.
pub(crate) fn take_table_waits() -> Vec<(usize, TableWait)> {
    TABLE_WAITS.take()
}
