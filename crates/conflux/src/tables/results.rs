//! The results and errors of SQL.

use std::error::Error;
use std::time::Duration;

use conflux_core::Index;
use conflux_core::reason::{Reason, STOPPED};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Begins the message of a statement whose tables lag, or are being built.
pub(crate) const BEHIND: &str = "the tables are behind";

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
pub(crate) struct TableFault {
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
    /// A result is too large, or its user must pause.
    Limit,
    /// The tables cannot answer now, but will later.
    Behind,
    /// SQLite has reported any other error.
    Sql,
    Other,
}

impl TableFault {
    pub(super) fn damage(message: String) -> TableFault {
        TableFault { message, kind: TableFaultKind::Damage }
    }

    pub(super) fn behind(message: impl ToString) -> TableFault {
        TableFault { message: message.to_string(), kind: TableFaultKind::Behind }
    }

    pub(super) fn limit(error: impl Error) -> TableFault {
        TableFault { message: error.to_string(), kind: TableFaultKind::Limit }
    }

    /// Wraps an error to which the node does not react.
    pub(super) fn other(error: impl Error) -> TableFault {
        TableFault { message: error.to_string(), kind: TableFaultKind::Other }
    }

    /// Returns the reason that the user of a select learns.
    pub(crate) fn reason(&self) -> Option<Reason> {
        match self.kind {
            TableFaultKind::Overrun | TableFaultKind::Limit => Some(Reason::Limit),
            TableFaultKind::Behind => Some(Reason::Behind),
            TableFaultKind::Damage | TableFaultKind::Sql | TableFaultKind::Other => None,
        }
    }

    /// `subject` names the SQL that has exceeded its limit.
    pub(super) fn overrun(subject: &str, limit: Duration) -> TableFault {
        TableFault { message: format!("{subject} ran longer than {limit:?} {STOPPED}"), kind: TableFaultKind::Overrun }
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
