//! The error from checking the tables and selects of a container.

use crate::tables::results::TableFault;
use crate::tables::schema::{TABLES_MAX, TableMistake};

/// The reason why a container's declarations give no schema.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeclarationError {
    /// One kind of room has a view and a select of the same name.
    #[error("{name:?} is both a view and a select: rename one of them")]
    ViewAndSelect { name: String },
    /// A set of tables has too few bits.
    #[error("there are {count} tables; at most {TABLES_MAX} are allowed")]
    TooManyTables { count: usize },
    /// One table is invalid by itself.
    #[error("the table {name:?}: {source}")]
    Table { name: String, source: TableMistake },
    /// The names of two tables differ at most in case.
    #[error("there are two tables named {name:?}: all kinds of room share the names of tables")]
    DuplicateTable { name: String },
    /// The select that `subject` names is empty.
    #[error("{subject} has no statement")]
    NoStatement { subject: String },
    /// The statement that `subject` names does not compile, or breaks a rule for selects.
    #[error("{subject}: {source}")]
    Statement { subject: String, source: TableFault },
    /// The empty tables cannot be created.
    #[error(transparent)]
    Database(#[from] TableFault),
}
