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
pub(super) struct TableFault {
    pub(super) message: String,
    pub(super) kind: TableFaultKind,
}

/// The class of a [`TableFault`], which decides how the node reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TableFaultKind {
    /// The file is damaged, and must be rebuilt.
    Damage,
    /// A statement has exceeded its time limit.
    Overrun,
    /// SQLite has reported any other error.
    Sql,
    Other,
}

impl TableFault {
    pub(super) fn damage(message: String) -> TableFault {
        TableFault { message, kind: TableFaultKind::Damage }
    }

    /// Wraps an error that is neither damage, nor an overrun, nor one of SQLite.
    pub(super) fn other(error: impl Error) -> TableFault {
        TableFault { message: error.to_string(), kind: TableFaultKind::Other }
    }

    pub(super) fn overrun(limit: Duration) -> TableFault {
        TableFault { message: format!("the SQL ran longer than {limit:?} {STOPPED}"), kind: TableFaultKind::Overrun }
    }
}

impl From<TableFault> for String {
    fn from(fault: TableFault) -> String {
        fault.message
    }
}

impl From<String> for TableFault {
    fn from(message: String) -> TableFault {
        TableFault { message, kind: TableFaultKind::Other }
    }
}
