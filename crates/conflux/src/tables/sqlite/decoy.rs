//! Decides whether a select of one room names anything but the declared tables.
//!
//! A `with` clause gives each declared name to the rows of the room, but SQL has other ways to reach rows: a name with a
//! schema, the node's own tables, and those of SQLite. Instead of parsing SQL, the node lets SQLite compile it in a
//! *decoy*, an empty database whose tables have names that the real database lacks. A statement therefore compiles in
//! both only if it reaches the tables through the `with` clause.

use std::collections::BTreeSet;

use conflux_core::Table;

use crate::tables::results::TableFault;
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::layout::definitions;
use crate::tables::sqlite::program::{OpenedTable, SqlProgram};
use crate::tables::sqlite::search::create_table_sql;

/// The built-in tables that read nothing but their arguments.
const TABLE_FUNCTIONS: [&str; 4] = ["json_each", "json_tree", "jsonb_each", "jsonb_tree"];

/// Returns the name under which the decoy stores a declared table.
pub(super) fn stand_in(table: &str) -> String {
    format!(r#"decoy."decoy of {table}""#)
}

pub(super) struct Decoy {
    database: Database,
    /// Every database also has SQLite's own tables, such as `sqlite_schema` and `dbstat`. A statement may open only these.
    allowed: BTreeSet<OpenedTable>,
}

impl Decoy {
    pub(super) fn new(tables: &[Table]) -> Result<Decoy, TableFault> {
        let database = Database::connect(None)?;
        let mut layout = String::from("attach ':memory:' as decoy;");
        let mut sources = Vec::from(TABLE_FUNCTIONS.map(|name| format!("{name}('[]')")));
        for table in tables {
            let name = &table.name;
            layout += &format!("create table {} ({});", stand_in(name), definitions(table));
            sources.push(stand_in(name));
            if !table.searched.is_empty() {
                layout += &format!("{};", create_table_sql("decoy", table));
                sources.push(format!(r#""{name}_text""#));
            }
        }
        database.connection.execute_batch(&layout)?;

        let mut decoy = Decoy { database, allowed: BTreeSet::new() };
        for source in sources {
            let opened = decoy.opened_by(&format!("select * from {source}"))?;
            // If SQLite renamed an instruction, `admits` would otherwise see no table, and admit every statement.
            assert_eq!(opened.len(), 1, "reading {source} opens one table");
            decoy.allowed.extend(opened);
        }
        Ok(decoy)
    }

    /// Returns whether a statement reaches rows only through its `with` clause, which must read from [`stand_in`].
    pub(super) fn admits(&self, sql: &str) -> bool {
        self.opened_by(sql).is_ok_and(|opened| opened.is_subset(&self.allowed))
    }

    fn opened_by(&self, sql: &str) -> rusqlite::Result<BTreeSet<OpenedTable>> {
        Ok(SqlProgram::of(&self.database.connection, sql)?.opened())
    }
}
