//! The results and errors of SQL.

use std::error::Error;
use std::time::Duration;

use conflux_core::Index;
use conflux_core::reason::STOPPED;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The result of [`Node::sql`](crate::Node::sql).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SqlRows {
    /// The index of the state whose rows the statement has read.
    pub index: Index,
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The values of each row, in the order of the columns.
    pub rows: Vec<Vec<Value>>,
}

/// An error from [`Node::sql`](crate::Node::sql).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SqlError {
    /// The statement is wrong or exceeds a limit, or the container has no tables.
    #[error("{0}")]
    Invalid(String),
    /// The node's tables cannot answer now, for example because they are being built.
    #[error("{0}")]
    Unavailable(String),
}

/// A failure of SQLite, or of reading the rooms.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Fault {
    pub(super) message: String,
    pub(super) kind: FaultKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The file is damaged, and must be rebuilt.
    Damage,
    /// A statement has exceeded its time limit.
    Overrun,
    /// SQLite has reported any other error.
    Sql,
    Other,
}

impl Fault {
    pub(super) fn damage(message: String) -> Fault {
        Fault { message, kind: FaultKind::Damage }
    }

    /// Wraps an error that is neither damage, nor an overrun, nor one of SQLite.
    pub(super) fn other(error: impl Error) -> Fault {
        Fault { message: error.to_string(), kind: FaultKind::Other }
    }

    pub(super) fn overrun(limit: Duration) -> Fault {
        Fault { message: format!("the SQL ran longer than {limit:?} {STOPPED}"), kind: FaultKind::Overrun }
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> String {
        fault.message
    }
}

impl From<String> for Fault {
    fn from(message: String) -> Fault {
        Fault { message, kind: FaultKind::Other }
    }
}
