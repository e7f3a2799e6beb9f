//! Creates and drops the objects of the declared tables.
//!
//! The rows of `issues` are in the table `_issues`, which has two further columns: the row's number `_row`, and its checksum
//! `_sum`. `issues` is a view without them, `issues_text` is its search table, and `_issues reads` its recording table.

use conflux_core::tables::Column;
use conflux_core::{ColumnType, Table};

use crate::tables::reads::ColumnSet;
use crate::tables::results::TableFault;
use crate::tables::schema::Schema;
use crate::tables::sqlite::database::{Database, Stored};
use crate::tables::sqlite::recording_table::{create_recording_sql, recording_name};
use crate::tables::sqlite::search;
use crate::tables::sqlite::values::{NAME_COLLATION, ROOM_DEFINITION, definition};

/// Returns `, "name"` and a suffix for each column. The names were checked, so they need no escaping.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a String>, suffix: &str) -> String {
    names.into_iter().flat_map(|name| [", \"", name, "\"", suffix]).collect()
}

pub(super) fn names(columns: &[Column]) -> impl Iterator<Item = &String> {
    columns.iter().map(|(name, _)| name)
}

/// Returns the list of the columns that SQL sees.
pub(super) fn all_columns(table: &Table) -> String {
    format!("room{}", listed(names(&table.keys).chain(names(&table.fields)), ""))
}

/// Returns the definitions of the columns that SQL sees.
pub(super) fn definitions(table: &Table) -> String {
    let columns = table.keys.iter().chain(&table.fields);
    columns.fold(ROOM_DEFINITION.to_owned(), |all, column| format!("{all}, {}", definition(column)))
}

/// Returns the set of a table's columns with these names.
pub(super) fn column_set<'a>(table: &Table, wanted: impl Iterator<Item = &'a str>) -> ColumnSet {
    let all = || ["room"].into_iter().chain(names(&table.keys).chain(names(&table.fields)).map(String::as_str));
    wanted.filter_map(|name| all().position(|it| it == name)).fold(0, |set, column| set | 1 << column)
}

pub(super) fn index_name(table: &Table, columns: &[String]) -> String {
    format!("_{}({})", table.name, columns.join(", "))
}

fn in_table(table: &Table, fault: TableFault) -> TableFault {
    TableFault { message: format!("the table {:?}: {}", table.name, fault.message), ..fault }
}

/// Returns the name that SQLite gives to the index on a table's room and keys.
pub(super) fn unique_index_name(table: &Table) -> String {
    format!("sqlite_autoindex__{}_1", table.name)
}

/// Returns the names of an index's columns in the file. The room lets a select of one room skip the rows of the other rooms, and
/// the keys give lookups a total order.
pub(super) fn stored_columns(table: &Table, declared: &[String]) -> Vec<String> {
    table.order_of(declared).map(|(name, _)| name.to_owned()).collect()
}

/// Returns `+` if an index in the file has a column only as the expression `+"name"`, and otherwise the empty text.
///
/// That is how it has the keys that it does not declare. The planner then does not see that the index covers them, so they
/// change the plan of no select. It would otherwise prefer such an index even where it reads far more rows.
pub(super) fn sign_in_index(table: &Table, declared: &[String], column: &str) -> &'static str {
    let is_declared = table.order_of(declared).take(declared.len()).any(|(name, _)| name == column);
    let is_appended_key = !declared.is_empty() && !is_declared && names(&table.keys).any(|key| key == column);
    if is_appended_key { "+" } else { "" }
}

/// Returns the end of a term in `order by` or `create index`.
pub(super) fn direction(descends: bool) -> &'static str {
    if descends { " desc" } else { "" }
}

/// Returns the list for `create index` in the file.
fn index_terms(table: &Table, declared: &[String]) -> String {
    let term = |(name, descends): (&str, bool)| {
        let sign = sign_in_index(table, declared, name);
        // An index does not take the collation of an expression from its column.
        let is_name = table.keys.iter().any(|(key, column_type)| key == name && *column_type == ColumnType::Name);
        let collation = if is_name { format!(" collate {NAME_COLLATION}") } else { String::new() };
        format!(r#"{sign}"{name}"{collation}{}"#, direction(descends))
    };
    Vec::from_iter(table.order_of(declared).map(term)).join(", ")
}

impl Database {
    /// Changes the file to the tables of `schema`. A new table is empty, and must be built. So must one for which
    /// `may_be_converted` says that an upgrade may have changed rows without an action. It also learns whether the stamp is new.
    pub(super) fn lay_out(
        &mut self,
        schema: &Schema,
        may_be_converted: impl Fn(&Table, bool) -> bool,
    ) -> Result<(), TableFault> {
        let rows_of = |table: &Table| format!("{:?} {:?} {}", table.kind, table.path, definitions(table));
        let is_kept =
            |name: &str, stored: &Stored| schema.tables.iter().any(|it| it.name == name && rows_of(it) == stored.rows);
        for (name, stored) in std::mem::take(&mut self.meta.tables) {
            if is_kept(&name, &stored) {
                self.meta.tables.insert(name, stored);
                continue;
            }
            if !stored.searched.is_empty() {
                self.drop_search(&name)?;
            }
            let recording = recording_name(&name);
            self.connection
                .execute_batch(&format!(r#"drop table {recording}; drop view "{name}"; drop table "_{name}""#))?;
        }
        for (table, stamp) in schema.tables.iter().zip(&schema.stamps) {
            let named = |fault: TableFault| in_table(table, fault);
            let mut stored = match self.meta.tables.remove(&table.name) {
                Some(stored) if !may_be_converted(table, stored.stamp != *stamp) => stored,
                Some(stored) => Stored { build: Some(Default::default()), ..stored },
                None => {
                    self.create(table).map_err(named)?;
                    Stored { rows: rows_of(table), build: Some(Default::default()), ..Stored::default() }
                }
            };
            self.set_indexes(table).map_err(named)?;
            stored.stamp = stamp.clone();
            self.meta.tables.insert(table.name.clone(), stored);
        }
        self.set_planner_inputs(schema)?;
        for table in &schema.tables {
            let stored = self.meta.tables.get_mut(&table.name).expect("each table has just been laid out");
            let present = std::mem::replace(&mut stored.searched, table.searched.clone());
            self.set_search(table, &present).map_err(|fault| in_table(table, fault))?;
        }
        Ok(())
    }

    fn create(&self, table: &Table) -> Result<(), TableFault> {
        let name = &table.name;
        let columns = all_columns(table);
        let keys = listed(names(&table.keys), "");
        Ok(self.connection.execute_batch(&format!(
            r#"create table "_{name}" (_row integer primary key, {},
                   _sum integer as (checksum({columns})) stored, unique (room{keys}));
               create view "{name}" as select {columns} from "_{name}";
               {}"#,
            definitions(table),
            create_recording_sql(name, &definitions(table))
        ))?)
    }

    /// Returns the names of a table's declared indexes in the file, in SQLite's order.
    pub(super) fn indexes_of(&self, table: &Table) -> rusqlite::Result<Vec<String>> {
        let sql =
            "select name from sqlite_schema where type = 'index' and tbl_name = ? and sql is not null order by rowid";
        let mut statement = self.connection.prepare(sql)?;
        let indexes = statement.query_map([format!("_{}", table.name)], |row| row.get(0))?;
        indexes.collect()
    }

    fn column_count_of(&self, index: &str) -> rusqlite::Result<usize> {
        let mut statement = self.connection.prepare(&format!(r#"pragma main.index_info("{index}")"#))?;
        let columns: rusqlite::Result<Vec<i64>> = statement.query_map([], |row| row.get(0))?.collect();
        Ok(columns?.len())
    }

    fn set_indexes(&self, table: &Table) -> Result<(), TableFault> {
        let name = &table.name;
        for index in self.indexes_of(table)? {
            let declared = table.indexes.iter().find(|columns| index_name(table, columns) == index);
            // An earlier release has given the same name to an index without the keys.
            if declared.map(|columns| table.order_of(columns).count()) != Some(self.column_count_of(&index)?) {
                self.connection.execute_batch(&format!(r#"drop index "{index}""#))?;
            }
        }
        for columns in &table.indexes {
            let index = index_name(table, columns);
            let columns = index_terms(table, columns);
            self.connection
                .execute_batch(&format!(r#"create index if not exists "{index}" on "_{name}" ({columns})"#))?;
        }
        Ok(())
    }

    /// Makes the search table fit the declaration. `present` are the columns that it has now.
    fn set_search(&self, table: &Table, present: &[String]) -> Result<(), TableFault> {
        if present == table.searched {
            return Ok(());
        }
        if !present.is_empty() {
            self.drop_search(&table.name)?;
        }
        if !table.searched.is_empty() {
            search::create_index(&self.connection, table)?;
            search::fill_index(&self.connection, table)?;
            self.connection.execute_batch(&search::create_table_sql("main", table))?;
        }
        Ok(())
    }

    fn drop_search(&self, table: &str) -> Result<(), TableFault> {
        self.connection.execute_batch(&format!(r#"drop table "{table}_text""#))?;
        Ok(search::drop_index(&self.connection, table)?)
    }
}
