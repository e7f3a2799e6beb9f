//! The tables and selects of one version of a container, after they were checked.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use conflux_core::{ColumnType, RoomName, Table};
use smol_str::SmolStr;

/// A set of tables has one bit for each position in [`Schema::tables`].
pub(super) type TableSet = u64;

pub(super) const TABLES_MAX: usize = TableSet::BITS as usize;

const COLUMNS_MAX: usize = 100;

/// Returns the positions in a set.
pub(super) fn positions(set: TableSet) -> impl Iterator<Item = usize> {
    (0..TABLES_MAX).filter(move |nth| set >> nth & 1 == 1)
}

#[derive(Default)]
pub(crate) struct Schema {
    pub(super) tables: Vec<Table>,
    /// For each table, a text that changes when an upgrade converts its sleeping rooms.
    pub(super) stamps: Vec<String>,
    /// The selects by their kind, which is empty without kinds, and then by their name.
    pub(super) selects: BTreeMap<SmolStr, BTreeMap<SmolStr, Prepared>>,
    /// The warnings about selects that read a whole table.
    pub(super) warnings: Vec<String>,
}

/// A select.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) statements: Vec<(String, Statement)>,
    pub(super) sees_all_rooms: bool,
    /// The tables that any of the statements reads.
    pub(super) tables: TableSet,
    /// How often SQLite has run the select, and the total time in microseconds.
    pub(super) runs: AtomicU64,
    pub(super) micros: AtomicU64,
}

/// One statement of a select.
pub(super) struct Statement {
    /// The SQL. Unless the select sees all rooms, it starts with a clause that hides the others.
    pub(super) sql: String,
    /// The names of the parameters without the colon, in SQLite's order.
    pub(super) parameters: Vec<String>,
    pub(super) tables: TableSet,
    pub(super) searches: bool,
    /// A table that it reads whole.
    pub(super) scanned: Option<String>,
}

impl Schema {
    pub(super) fn select(&self, room: Option<&RoomName>, name: &str) -> Option<&Prepared> {
        self.selects.get("").or_else(|| self.selects.get(room?.kind()))?.get(name)
    }

    /// Returns the tables that have rows of a room.
    pub(super) fn tables_of(&self, room: Option<&RoomName>) -> TableSet {
        let has_it =
            |table: &Table| table.kind.as_ref().is_none_or(|kind| room.is_some_and(|room| room.kind() == kind));
        self.tables.iter().enumerate().filter(|(_, table)| has_it(table)).map(|(nth, _)| 1 << nth).sum()
    }
}

/// Returns whether a name needs no escaping, and differs from those that the node uses itself.
fn is_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Checks what SQLite cannot check, and that a declaration is safe to write into SQL.
pub(super) fn check_table(table: &Table) -> Result<(), String> {
    const FORM: &str = "use up to 64 ASCII letters, digits and _, and start with a letter";
    let columns = || table.keys.iter().chain(&table.fields);
    let type_of = |name: &str| columns().find(|(known, _)| known == name).map(|(_, column_type)| *column_type);
    if !is_name(&table.name) {
        return Err(format!("its name is invalid: {FORM}"));
    }
    if table.path.iter().any(String::is_empty) {
        return Err(format!("the path {:?} has an empty part: write it like \"issues.$id\"", table.path.join(".")));
    }
    if columns().count() > COLUMNS_MAX {
        return Err(format!("it has {} columns; at most {COLUMNS_MAX} are allowed", columns().count()));
    }
    for (name, _) in columns() {
        if !is_name(name) {
            return Err(format!("the column {name:?} has an invalid name: {FORM}"));
        }
        if name.eq_ignore_ascii_case("room") {
            return Err("every table has the column \"room\", with the name of the row's room: leave it out".into());
        }
    }
    if let Some((name, _)) = table.keys.iter().find(|(_, it)| !matches!(it, ColumnType::Text | ColumnType::Integer)) {
        return Err(format!("the column {name:?} is a key of the path, so its type must be text or integer"));
    }
    if table.indexes.iter().any(Vec::is_empty) {
        return Err("an index needs at least one column".into());
    }
    let mut indexed = table.indexes.iter().flatten().map(|name| name.strip_suffix(" desc").unwrap_or(name));
    if let Some(name) = indexed.find(|name| *name != "room" && type_of(name).is_none()) {
        return Err(format!("an index names {name:?}, which is not a column"));
    }
    let is_text_field = |name: &&String| table.fields.contains(&((*name).clone(), ColumnType::Text));
    match table.searched.iter().find(|name| !is_text_field(name)) {
        Some(name) => Err(format!("{name:?} cannot be searched: declare it as a column of the type text")),
        None => Ok(()),
    }
}
