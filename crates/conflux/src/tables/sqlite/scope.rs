//! Tells the functions and the virtual tables of a connection whose statement is running.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::tables::run::SelectRun;
use crate::tables::sqlite::recorder::Recorder;

/// The kind of a statement, which decides what it may see.
#[derive(Clone, Default, PartialEq, Eq)]
pub(in crate::tables) enum Scope {
    /// A select of one room.
    Room(String),
    /// A select over all rooms.
    AllRooms,
    /// An operator's statement, which may also read the clock.
    #[default]
    Operator,
}

impl SelectRun {
    pub(super) fn scope(&self) -> Scope {
        self.only_room.clone().map_or(Scope::AllRooms, Scope::Room)
    }
}

/// The scope and the number of the statement that runs.
#[derive(Default)]
struct RunningStatement {
    scope: Scope,
    statement: u64,
}

/// The scope of the statement that runs on one connection.
#[derive(Clone, Default)]
pub(super) struct SharedScope {
    running: Arc<Mutex<RunningStatement>>,
    recorder: Arc<Mutex<Recorder>>,
}

impl SharedScope {
    /// Must be called before each statement of a select or an operator.
    pub(super) fn begin(&self, scope: Scope) {
        let mut running = self.running();
        running.scope = scope;
        running.statement += 1;
    }

    pub(super) fn get(&self) -> Scope {
        self.running().scope.clone()
    }

    /// Returns a number that identifies the running statement.
    pub(super) fn statement(&self) -> u64 {
        self.running().statement
    }

    pub(super) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn running(&self) -> MutexGuard<'_, RunningStatement> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
