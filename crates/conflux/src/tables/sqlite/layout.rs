//! Creates and drops the objects of the declared tables.
//!
//! The rows of `issues` are in the table `_issues`, which has three further columns: the row's number `_row`, its room as one
//! word `_room`, and its checksum `_sum`. `issues` is a view without them, and `issues_text` is the index of its words.

use conflux_core::Table;
use conflux_core::tables::Column;

use crate::tables::results::Fault;
use crate::tables::schema::Schema;
use crate::tables::sqlite::database::{Database, Stored};
use crate::tables::sqlite::values::declared;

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
    columns.fold("room TEXT".to_owned(), |all, (name, column_type)| {
        format!("{all}, \"{name}\" {}", declared(*column_type))
    })
}

/// Returns the columns of a table's search index. The searched ones come first, so that the weights of `bm25` are in their order.
pub(super) fn search_columns(table: &Table) -> String {
    let searched = listed(&table.searched, "");
    let keys = listed(names(&table.keys), " unindexed");
    format!("{}, _room, room unindexed{keys}", searched.trim_start_matches(", "))
}

impl Database {
    /// Changes the file to the tables of `schema`. A new table is empty, and must be built. `has_sleepers` is whether an
    /// upgrade may have converted rooms without an action.
    pub(super) fn lay_out(&mut self, schema: &Schema, has_sleepers: bool) -> Result<(), Fault> {
        let rows_of = |table: &Table| format!("{:?} {:?} {}", table.kind, table.path, definitions(table));
        let is_kept =
            |name: &str, stored: &Stored| schema.tables.iter().any(|it| it.name == name && rows_of(it) == stored.rows);
        for (name, stored) in std::mem::take(&mut self.meta.tables) {
            if is_kept(&name, &stored) {
                self.meta.tables.insert(name, stored);
                continue;
            }
            if !stored.searched.is_empty() {
                self.connection.execute_batch(&format!(r#"drop table "{name}_text""#))?;
            }
            self.connection.execute_batch(&format!(r#"drop view "{name}"; drop table "_{name}""#))?;
        }
        for (table, stamp) in schema.tables.iter().zip(&schema.stamps) {
            let named =
                |fault: Fault| Fault { message: format!("the table {:?}: {}", table.name, fault.message), ..fault };
            let mut stored = match self.meta.tables.remove(&table.name) {
                Some(stored) if stored.stamp == *stamp || !has_sleepers => stored,
                Some(stored) => Stored { build: Some(Default::default()), ..stored },
                None => {
                    self.create(table).map_err(named)?;
                    Stored { rows: rows_of(table), build: Some(Default::default()), ..Stored::default() }
                }
            };
            self.set_indexes(table).and_then(|()| self.set_search(table, &stored.searched)).map_err(named)?;
            (stored.stamp, stored.searched) = (stamp.clone(), table.searched.clone());
            self.meta.tables.insert(table.name.clone(), stored);
        }
        Ok(())
    }

    fn create(&self, table: &Table) -> Result<(), Fault> {
        let (name, columns, keys) = (&table.name, all_columns(table), listed(names(&table.keys), ""));
        Ok(self.connection.execute_batch(&format!(
            r#"create table "_{name}" (_row integer primary key, {}, _room text as ('r' || hex(room)),
                   _sum integer as (checksum({columns})) stored, unique (room{keys}));
               create view "{name}" as select {columns} from "_{name}""#,
            definitions(table)
        ))?)
    }

    fn set_indexes(&self, table: &Table) -> Result<(), Fault> {
        let (name, name_of) = (&table.name, |columns: &[String]| format!("_{}({})", table.name, columns.join(", ")));
        let sql = "select name from sqlite_schema where type = 'index' and tbl_name = ? and sql is not null";
        let present: Vec<String> = self
            .connection
            .prepare(sql)?
            .query_map([format!("_{name}")], |row| row.get(0))?
            .collect::<Result<_, _>>()?;
        for index in present.iter().filter(|index| table.indexes.iter().all(|columns| name_of(columns) != **index)) {
            self.connection.execute_batch(&format!(r#"drop index "{index}""#))?;
        }
        for columns in &table.indexes {
            let quoted =
                |it: &String| it.strip_suffix(" desc").map_or(format!("\"{it}\""), |it| format!("\"{it}\" desc"));
            let (index, columns) = (name_of(columns), Vec::from_iter(columns.iter().map(quoted)).join(", "));
            self.connection
                .execute_batch(&format!(r#"create index if not exists "{index}" on "_{name}" ({columns})"#))?;
        }
        Ok(())
    }

    fn set_search(&self, table: &Table, present: &[String]) -> Result<(), Fault> {
        let name = &table.name;
        if present != table.searched && !present.is_empty() {
            self.connection.execute_batch(&format!(r#"drop table "{name}_text""#))?;
        }
        if present == table.searched || table.searched.is_empty() {
            return Ok(());
        }
        self.connection.execute_batch(&format!(
            r#"create virtual table "{name}_text" using fts5({},
                   content = '_{name}', content_rowid = '_row', tokenize = 'unicode61 remove_diacritics 2')"#,
            search_columns(table)
        ))?;
        self.index_words(table)
    }

    /// Fills the index of a table's words from its rows. FTS5's own `rebuild` would index the words without their rooms.
    pub(super) fn index_words(&self, Table { name, searched, .. }: &Table) -> Result<(), Fault> {
        let words = String::from_iter(searched.iter().map(|column| format!(r#", words_of(room, "{column}")"#)));
        Ok(self.connection.execute_batch(&format!(
            r#"insert into "{name}_text" ("{name}_text") values ('delete-all');
               insert into "{name}_text" (rowid, _room{}) select _row, _room{words} from "_{name}" order by _row"#,
            listed(searched, "")
        ))?)
    }
}
