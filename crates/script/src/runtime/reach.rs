//! Implements `read` and `also`, through which a method or a view reaches other rooms.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use conflux_core::lookups::Seeker;
use conflux_core::reach::{self, NEEDS_ROOMS, Reach};
use conflux_core::{RoomName, level};
use rquickjs::{Array, Ctx, Exception, Value};

use crate::base::call::Method;
use crate::draft::types::Drafts;
use crate::runtime::exports::{Script, message, world};
use crate::runtime::rooms::key;
use crate::tree::Tree;
use crate::tree::reads::ReadSet;

/// The kind of function that reaches rooms.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reacher {
    /// The methods and mutations of one call.
    Call {
        /// The position of the call in its batch.
        nth: usize,
        /// Whether the leader is to learn of the call's rooms.
        is_reported: bool,
        /// Whether the call's own function is a mutation, or only changes the schedule.
        is_mutation: bool,
    },
    /// A view, and whether its reads are recorded.
    View { is_live: bool },
}

/// The rooms that the running function of one heap has reached.
#[derive(Default)]
pub(crate) struct Reaching {
    /// Set once a script with rooms has loaded.
    script: OnceLock<Script>,
    run: Mutex<Option<ReachingRun>>,
}

/// One run of a call or a view that may reach other rooms.
struct ReachingRun {
    reacher: Reacher,
    /// The state of all rooms.
    rooms: Tree,
    /// The same with the changes of the call's earlier mutations, if there are any.
    changed: Option<Tree>,
    reach: Reach,
    /// The rooms whose states are in the prelude's array `lentRooms`, in that order.
    lent: Vec<RoomName>,
    queue: VecDeque<Method>,
}

/// What a function has reached.
#[derive(Default)]
pub(crate) struct Reached {
    pub(crate) rooms: Vec<RoomName>,
    /// For a view that stays open: its reads in each room that it has passed to `read`.
    pub(crate) reads: Vec<(RoomName, ReadSet)>,
}

impl Reaching {
    pub(crate) fn set_script(&self, script: &Script) {
        if script.has_rooms {
            self.script.get_or_init(|| script.clone());
        }
    }

    fn run(&self) -> MutexGuard<'_, Option<ReachingRun>> {
        self.run.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the next functions reach the rooms of a state, until [`end`](Self::end) or [`cancel`](Self::cancel).
    pub(crate) fn begin(&self, reacher: Reacher, rooms: &Tree, own: Option<&RoomName>) {
        if let Some(own) = self.script.get().and(own) {
            let rooms = rooms.clone();
            let reach = match reacher {
                Reacher::Call { is_mutation: true, .. } => Reach::of_mutation(own),
                _ => Reach::new(own),
            };
            let run = ReachingRun { reacher, rooms, changed: None, reach, lent: Vec::new(), queue: VecDeque::new() };
            *self.run() = Some(run);
        }
    }

    /// Returns the script, if it has rooms.
    pub(crate) fn script(&self) -> Option<&Script> {
        self.script.get()
    }

    /// Returns the running call as one that searches the state before its present function. Returns `None` if no call is running.
    pub(crate) fn seeker(&self) -> Option<Seeker> {
        let script = self.script.get()?;
        match self.run().as_ref()? {
            ReachingRun { reacher: Reacher::Call { nth, .. }, rooms, changed, .. } => {
                Some(Seeker { rooms: script.awake_rooms(changed.as_ref().unwrap_or(rooms)), nth: *nth })
            }
            ReachingRun { reacher: Reacher::View { .. }, .. } => None,
        }
    }

    /// Lets the further lookups of the running call find a room in this state, or with `None` as it was before the call.
    pub(crate) fn show_to_lookups(&self, room: &RoomName, own: Option<Tree>) {
        let mut run = self.run();
        let Some(ReachingRun { rooms, changed, .. }) = run.as_mut() else { return };
        let changed = changed.get_or_insert_with(|| rooms.clone());
        match own.or_else(|| rooms.get(key(room)).cloned()) {
            Some(own) => changed.put(key(room), own),
            None => changed.remove(key(room)),
        }
    }

    /// Returns the number of methods that are queued.
    pub(crate) fn queued(&self) -> usize {
        self.script.get().map_or(0, |_| self.run().as_ref().map_or(0, |run| run.queue.len()))
    }

    /// Withdraws the methods behind the first `kept`, because the function that has queued them runs again.
    pub(crate) fn withdraw(&self, kept: usize) {
        if let Some(ReachingRun { queue, reach, .. }) = self.run().as_mut() {
            for method in queue.drain(kept..) {
                reach.withdraw(method.room().expect("a queued method has a room"));
            }
        }
    }

    /// Takes the next method that `also` has queued.
    pub(crate) fn next_call(&self) -> Option<Method> {
        self.script.get()?;
        self.run().as_mut()?.queue.pop_front()
    }

    /// Ends a run without using the heap, and returns the rooms that it has reached.
    pub(crate) fn cancel(&self) -> Vec<RoomName> {
        self.run().take().map(|mut run| run.reach.take_others()).unwrap_or_default()
    }

    /// Ends a run, and releases the states that it has read, so that a reducer can change them in place.
    pub(crate) fn end(&self, ctx: &Ctx<'_>, drafts: &Drafts) -> rquickjs::Result<Reached> {
        let Some(script) = self.script.get() else { return Ok(Reached::default()) };
        let Some(ReachingRun { reacher, rooms, mut reach, lent, .. }) = self.run().take() else {
            return Ok(Reached::default());
        };
        let mut reads = Vec::new();
        if !lent.is_empty() {
            let values: Array<'_> = world(ctx)?.get("lentRooms")?;
            for (nth, room) in lent.into_iter().enumerate().filter(|_| reacher == Reacher::View { is_live: true }) {
                let of_room = drafts.reads(&values.get(nth)?, script.state_of(&rooms, Some(&room)))?;
                reads.push((room, of_room));
            }
            values.as_object().set("length", 0)?;
        }
        Ok(Reached { rooms: reach.take_others(), reads })
    }

    /// Adds a room to the run, and passes both to `work`. `called` names the function that `also` queues there. An error is thrown
    /// as a `TypeError`.
    fn reach<T>(
        &self,
        ctx: &Ctx<'_>,
        room: &str,
        called: Option<&str>,
        work: impl FnOnce(&Script, &mut ReachingRun, RoomName) -> T,
    ) -> rquickjs::Result<T> {
        let reach = || {
            let script = self.script.get().ok_or(NEEDS_ROOMS)?;
            let mut run = self.run();
            let run = run.as_mut().filter(|run| called.is_none() || matches!(run.reacher, Reacher::Call { .. }));
            let run = run.ok_or_else(|| message(ctx, "keptContext", ()).unwrap_or_default())?;
            let room = RoomName::new(room).map_err(|error| error.to_string())?;
            script.check_room(Some(&room)).map_err(|failure| failure.message)?;
            let admitted = match called {
                Some(called) if !script.kind(Some(&room)).has_method(called) => {
                    if run.reach.runs_mutation_in(&room) {
                        level::require_newest("a further mutation in one room").map_err(|failure| failure.message)?;
                    }
                    run.reach.admit_mutation(&room)
                }
                _ => run.reach.admit(&room, called.is_some()),
            };
            let is_new = admitted.map_err(|error| error.to_string())?;
            if is_new && let Reacher::Call { nth, is_reported: true, .. } = run.reacher {
                reach::note(nth, &room);
            }
            Ok(work(script, run, room))
        };
        let name = if called.is_some() { "also" } else { "read" };
        reach().map_err(|why: String| Exception::throw_type(ctx, &format!("{name}: {why}")))
    }

    /// Returns a room's state as a read-only value, the same for each read of a run. `values` is the array `lentRooms`.
    pub(crate) fn read<'js>(
        &self,
        drafts: &Arc<Drafts>,
        room: &str,
        values: &Array<'js>,
    ) -> rquickjs::Result<Value<'js>> {
        let ctx = values.ctx();
        // Lending may run the garbage collector or hit a limit, so it happens outside the lock.
        let (nth, unlent) =
            self.reach(ctx, room, None, |script, run, room| match run.lent.iter().position(|lent| *lent == room) {
                Some(nth) => (nth, None),
                None => (run.lent.len(), Some((script.state_of(&run.rooms, Some(&room)).clone(), run.reacher, room))),
            })?;
        let Some((state, reacher, room)) = unlent else { return values.get(nth) };
        let value = match reacher {
            Reacher::View { is_live: true } => drafts.lend_recording(ctx, &state)?,
            _ => drafts.lend(ctx, &state)?,
        };
        values.set(nth, value.clone())?;
        if let Some(run) = self.run().as_mut() {
            run.lent.push(room.clone());
        }
        Ok(value)
    }

    /// Adds a room to the running call without reading it.
    pub(crate) fn add_room(&self, ctx: &Ctx<'_>, room: &str) -> rquickjs::Result<()> {
        self.reach(ctx, room, None, |_, _, _| ())
    }

    /// Queues a method or a mutation. `arguments` is a JSON array.
    pub(crate) fn also(&self, ctx: &Ctx<'_>, room: &str, name: &str, arguments: &str) -> rquickjs::Result<()> {
        self.reach(ctx, room, Some(name), |_, run, room| {
            run.queue.push_back(Method::of_text(name, arguments, Some(room)))
        })
    }
}
