//! Tells the functions and the search tables of a connection whose statement is running.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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

/// The scope and the number of the statement that runs.
#[derive(Default)]
struct RunningStatement {
    scope: Scope,
    statement: u64,
}

/// The scope of the statement that runs on one connection.
#[derive(Clone, Default)]
pub(super) struct SharedScope(Arc<Mutex<RunningStatement>>);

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

    fn running(&self) -> MutexGuard<'_, RunningStatement> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
