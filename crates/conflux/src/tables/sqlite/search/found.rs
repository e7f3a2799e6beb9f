//! A row that a search has found, and how it reaches `highlight`, `snippet` and `bm25`.
//!
//! Those functions get the hidden column `NAME_text` as their first argument. Its value is a *ticket*, which names the match
//! that was read last. A pointer would not be safe, because a function such as `nullif` can return a copy that outlives it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rusqlite::Result;
use rusqlite::types::{Value as SqlValue, ValueRef};

use crate::tables::sqlite::scope::SharedScope;
use crate::tables::sqlite::search::index::{Frequency, IndexReader};
use crate::tables::sqlite::search::query::Word;

#[derive(Clone)]
pub(super) struct Match {
    /// The search table owns the reader, whose statements must end before the connection closes.
    pub(super) index: Weak<IndexReader>,
    pub(super) words: Arc<[Word]>,
    pub(super) room: Arc<str>,
    pub(super) row: i64,
    pub(super) frequencies: Vec<Frequency>,
}

impl Match {
    pub(super) fn index(&self) -> Arc<IndexReader> {
        self.index.upgrade().expect("a search table outlives the statements that read it")
    }

    pub(super) fn value(&self, column: usize) -> Result<SqlValue> {
        self.index().value(&self.room, self.row, column)
    }

    /// Returns the value of the column `_room`.
    pub(super) fn room_token(&self) -> String {
        self.room.bytes().fold("r".into(), |token, byte| format!("{token}{byte:02X}"))
    }

    pub(super) fn score(&self, weights: &[f64]) -> Result<f64> {
        self.index().score(self.row, &self.frequencies, weights)
    }
}

struct Issued {
    /// See [`SharedScope::statement`].
    statement: u64,
    /// It counts from 0 in each statement, so that it reveals nothing about the statements of other users.
    number: u64,
    found: Match,
}

impl Issued {
    fn ticket(&self) -> Vec<u8> {
        format!("match {}", self.number).into_bytes()
    }
}

/// The state that the search tables and the search functions of one connection share.
#[derive(Clone)]
pub(super) struct Tickets {
    pub(super) scope: SharedScope,
    last: Arc<Mutex<Option<Issued>>>,
}

impl Tickets {
    pub(super) fn new(scope: SharedScope) -> Tickets {
        Tickets { scope, last: Arc::default() }
    }

    /// Returns a ticket for a match. It is valid until the next one is issued, and only in the running statement.
    pub(super) fn issue(&self, found: Match) -> Vec<u8> {
        let statement = self.scope.statement();
        let mut last = self.last();
        let number = last.as_ref().filter(|last| last.statement == statement).map_or(0, |last| last.number + 1);
        last.insert(Issued { statement, number, found }).ticket()
    }

    /// Returns the match of a valid ticket.
    pub(super) fn redeem(&self, ticket: ValueRef<'_>) -> Option<Match> {
        let last = self.last();
        let last = last.as_ref().filter(|last| last.statement == self.scope.statement())?;
        (ticket == ValueRef::Blob(&last.ticket())).then(|| last.found.clone())
    }

    fn last(&self) -> MutexGuard<'_, Option<Issued>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
