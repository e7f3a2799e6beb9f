//! The tables and selects of one version of a container, after they were checked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use conflux_core::tables::Switches;
use conflux_core::{ColumnType, RoomName, Select, Table};
use smol_str::SmolStr;

use crate::base::stopwatch::StallStopwatch;
use crate::tables::reads::{ColumnSet, ReadShapes, TABLE_BITS};

/// A set of tables has one bit for each position in [`Schema::tables`].
pub(super) type TableSet = u64;

pub(super) const TABLES_MAX: usize = TableSet::BITS as usize;
const _: () = assert!(TABLES_MAX <= 1 << TABLE_BITS, "the key of a read names its table");

const COLUMNS_MAX: usize = 100;
const _: () = assert!(COLUMNS_MAX < ColumnSet::BITS as usize, "a set has a bit for each column, and one for the room");

/// The time limit of one run of a select.
pub(super) const SELECT_TIME: Duration = Duration::from_millis(100);

/// Time in which the process is stalled does not count toward a limit. A statement's own wait for the disk looks like a stall,
/// though, so the statement ends after this many times its limit in any case.
const REAL_TIME_FACTOR: u32 = 5;

/// Returns whether a statement has used up its time limit.
pub(super) fn is_late(stopwatch: &StallStopwatch, limit: Duration) -> bool {
    let elapsed = stopwatch.elapsed();
    elapsed > limit && (elapsed > limit * REAL_TIME_FACTOR || elapsed > limit + stopwatch.stalled())
}

/// Returns the set with the given positions.
pub(super) fn set_of(positions: impl IntoIterator<Item = usize>) -> TableSet {
    positions.into_iter().fold(0, |set, nth| set | 1 << nth)
}

/// Returns the positions in a set.
pub(super) fn positions(set: TableSet) -> impl Iterator<Item = usize> {
    (0..TABLES_MAX).filter(move |nth| set >> nth & 1 == 1)
}

#[derive(Default)]
pub(crate) struct Schema {
    pub(super) tables: Vec<Table>,
    /// For each table, a text that changes when an upgrade may convert its sleeping rooms.
    pub(super) stamps: Vec<String>,
    /// For each table, the columns in which the planner expects many rows to share a value.
    pub(super) coarse: Vec<ColumnSet>,
    /// The selects by their kind, which is empty without kinds, and then by their name.
    pub(super) selects: BTreeMap<SmolStr, BTreeMap<SmolStr, Prepared>>,
    /// The warnings about selects that read a whole table.
    pub(super) warnings: Vec<String>,
    pub(super) shapes: ReadShapes,
}

/// The form that a result gives to an integer which a JavaScript number cannot hold exactly.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Integers {
    AlwaysNumbers,
    LargeAsStrings,
}

/// A select.
pub(super) struct Prepared {
    pub(super) statements: Vec<(String, Arc<Statement>)>,
    /// The parameters that choose the statement, if the select has parts.
    pub(super) switches: Option<Switches>,
    pub(super) sees_all_rooms: bool,
    /// How often SQLite has run the select, and the total time in microseconds.
    pub(super) runs: AtomicU64,
    pub(super) micros: AtomicU64,
}

impl Prepared {
    pub(super) fn new(select: &Select, statements: Vec<(String, Arc<Statement>)>) -> Prepared {
        let switches = select.switches.clone();
        Prepared { statements, switches, sees_all_rooms: select.sees_all_rooms, runs: 0.into(), micros: 0.into() }
    }
}

/// One statement of a select.
#[derive(Default)]
pub(super) struct Statement {
    /// Names the statement and its select in a message.
    pub(super) subject: String,
    /// The SQL. Unless the select sees all rooms, it starts with a clause that hides the others.
    pub(super) sql: String,
    /// For a select of one room: slower SQL with the same parameters, which reads a copy of the room's rows.
    pub(super) sql_on_copy: Option<String>,
    /// SQL with the same parameters, which records its lookups. It is `None` if such SQL could miss a lookup.
    pub(super) sql_of_witness: Option<String>,
    /// Whether the witness makes a single lookup, which depends only on the parameters.
    pub(super) has_fixed_lookup: bool,
    /// Whether the witness ends a scan when it has enough rows.
    pub(super) stops_at_limit: bool,
    /// The names of the parameters without the colon, in SQLite's order.
    pub(super) parameters: Vec<String>,
    pub(super) tables: TableSet,
    /// An entry for each of `tables`.
    pub(super) uses: Vec<TableUse>,
    /// A table that it reads whole.
    pub(super) scanned: Option<String>,
    /// The steps of SQLite's plan, with the declared names of the tables.
    pub(super) plan: Vec<String>,
    /// Whether SQLite may be unable to stop it at its time limit.
    pub(super) has_long_steps: bool,
    /// Whether any run has exceeded the time limit.
    pub(super) has_overrun: AtomicBool,
}

impl Statement {
    pub(super) fn plan_in_one_line(&self) -> String {
        Vec::from_iter(self.plan.iter().map(|step| step.trim_start())).join("; ")
    }

    pub(super) fn use_of(&self, table: &str) -> Option<&TableUse> {
        self.uses.iter().find(|it| it.name == table)
    }
}

/// The columns of one table on which the result of a statement can depend.
pub(super) struct TableUse {
    /// The table's position in the schema.
    pub(super) nth: usize,
    pub(super) name: String,
    /// The columns of the indexes that the statement opens.
    pub(super) indexed: ColumnSet,
    /// The columns that its searches read.
    pub(super) searched: ColumnSet,
    /// Those columns, and the ones that it names.
    pub(super) all: ColumnSet,
}

impl Schema {
    pub(super) fn select(&self, room: Option<&RoomName>, name: &str) -> Option<&Prepared> {
        match room {
            Some(room) => self.selects.get("").or_else(|| self.selects.get(room.kind()))?.get(name),
            // A request without a room runs only if no other kind has a select of this name.
            None => self.selects.values().find_map(|of_kind| of_kind.get(name)),
        }
    }

    pub(super) fn integers(&self) -> Integers {
        let is_for_javascript = self.tables.iter().any(|table| table.is_from_javascript);
        if is_for_javascript { Integers::LargeAsStrings } else { Integers::AlwaysNumbers }
    }

    /// Returns the tables that have rows of a room.
    pub(super) fn tables_of(&self, room: Option<&RoomName>) -> TableSet {
        let has_it =
            |table: &Table| table.kind.as_ref().is_none_or(|kind| room.is_some_and(|room| room.kind() == kind));
        set_of((0..self.tables.len()).filter(|nth| has_it(&self.tables[*nth])))
    }
}

/// Returns whether a name needs no escaping, and differs from those that the node uses itself.
fn is_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Describes the names that [`is_name`] accepts.
const NAME_FORM: &str = "use up to 64 ASCII letters, digits and _, and start with a letter";

/// A mistake in the declaration of one table.
#[derive(Debug, thiserror::Error)]
pub(super) enum TableMistake {
    /// The table's name would need escaping, or could be one of the node's own.
    #[error("its name is invalid: {NAME_FORM}")]
    Name,
    /// A part of the path is empty.
    #[error("the path {path:?} has an empty part: write it like \"issues.$id\"")]
    EmptyPathPart { path: String },
    /// The keys and fields together exceed the limit.
    #[error("it has {count} columns; at most {COLUMNS_MAX} are allowed")]
    TooManyColumns { count: usize },
    /// A column's name would need escaping, or could be one of the node's own.
    #[error("the column {column:?} has an invalid name: {NAME_FORM}")]
    ColumnName { column: String },
    /// The table declares the column that the node adds.
    #[error("every table has the column \"room\", with the name of the row's room: leave it out")]
    RoomColumn,
    /// A key has a type that cannot hold a part of a path.
    #[error("the column {column:?} is a key of the path, so its type must be text, name or integer")]
    KeyType { column: String },
    /// An index lists no column.
    #[error("an index needs at least one column")]
    EmptyIndex,
    /// An index lists a column that the table lacks.
    #[error("an index names {column:?}, which is not a column")]
    UnknownIndexColumn { column: String },
    /// An entry of `unique` lists no column.
    #[error("an entry of `unique` needs at least one column")]
    EmptyUnique,
    /// An entry of `unique` lists a column that the table lacks, or gives it a direction.
    #[error("`unique` names {column:?}, which is not a column: give only the names of declared columns")]
    UnknownUniqueColumn { column: String },
    /// Equal values of JSON can have different texts.
    #[error("the column {column:?} has the type json, so it cannot be unique: declare it with another type")]
    UniqueJson { column: String },
    /// Only the calls of a container with rooms make lookups.
    #[error("`unique` needs a container with rooms: check the value in the method instead")]
    UniqueWithoutRooms,
    /// A searched column is not a field with text.
    #[error("{column:?} cannot be searched: declare it as a column of the type text")]
    NotSearchable { column: String },
}

/// Checks what SQLite cannot check, and that a declaration is safe to write into SQL.
pub(super) fn check_table(table: &Table, has_rooms: bool) -> Result<(), TableMistake> {
    let columns = || table.keys.iter().chain(&table.fields);
    let type_of = |name: &str| columns().find(|(known, _)| known == name).map(|(_, column_type)| *column_type);
    if !is_name(&table.name) {
        return Err(TableMistake::Name);
    }
    if table.path.iter().any(String::is_empty) {
        return Err(TableMistake::EmptyPathPart { path: table.path.join(".") });
    }
    if columns().count() > COLUMNS_MAX {
        return Err(TableMistake::TooManyColumns { count: columns().count() });
    }
    for (name, _) in columns() {
        if !is_name(name) {
            return Err(TableMistake::ColumnName { column: name.clone() });
        }
        if name.eq_ignore_ascii_case("room") {
            return Err(TableMistake::RoomColumn);
        }
    }
    let holds_keys = |column_type| matches!(column_type, ColumnType::Text | ColumnType::Name | ColumnType::Integer);
    if let Some((name, _)) = table.keys.iter().find(|(_, it)| !holds_keys(*it)) {
        return Err(TableMistake::KeyType { column: name.clone() });
    }
    // Each entry also has an index, whose error would name the wrong option.
    if table.unique.iter().any(|unique| unique.columns.is_empty()) {
        return Err(TableMistake::EmptyUnique);
    }
    for column in table.unique.iter().flat_map(|unique| &unique.columns).filter(|column| *column != "room") {
        match type_of(column) {
            None => return Err(TableMistake::UnknownUniqueColumn { column: column.clone() }),
            Some(ColumnType::Json) => return Err(TableMistake::UniqueJson { column: column.clone() }),
            Some(_) => {}
        }
    }
    if !has_rooms && !table.unique.is_empty() {
        return Err(TableMistake::UniqueWithoutRooms);
    }
    if table.indexes.iter().any(Vec::is_empty) {
        return Err(TableMistake::EmptyIndex);
    }
    let mut indexed = table.indexes.iter().flatten().map(|name| name.strip_suffix(" desc").unwrap_or(name));
    if let Some(name) = indexed.find(|name| *name != "room" && type_of(name).is_none()) {
        return Err(TableMistake::UnknownIndexColumn { column: name.to_owned() });
    }
    let is_text_field = |name: &&String| table.fields.iter().any(|(field, it)| field == *name && it.is_text());
    match table.searched.iter().find(|name| !is_text_field(name)) {
        Some(name) => Err(TableMistake::NotSearchable { column: name.clone() }),
        None => Ok(()),
    }
}
