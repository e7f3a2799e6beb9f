//! The declarations of tables, which are copies of parts of the state in SQLite, and of the selects that read them.

use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::api::sql_parts::{SqlPart, SqlPartsError, Switches, parse_part};
use crate::base::room::RoomName;

/// The type of a [`Table`]'s column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ColumnType {
    /// A string. Any other value is stored as its JSON text.
    Text,
    /// A whole number.
    Integer,
    /// Any number.
    Real,
    /// SQL sees 0 and 1, and a result has `false` and `true`.
    Boolean,
    /// SQL sees JSON text, and a result has the value.
    Json,
    /// Like `Text`, but it sorts as people expect of names: by letters first, and only then by accents and case.
    Name,
    /// The part of the room's name after its first `/`, or `null` if it has none. A field of the column's name is ignored.
    RoomId,
}

const TYPES: [(&str, ColumnType); 7] = [
    ("text", ColumnType::Text),
    ("integer", ColumnType::Integer),
    ("real", ColumnType::Real),
    ("boolean", ColumnType::Boolean),
    ("json", ColumnType::Json),
    ("name", ColumnType::Name),
    ("roomId", ColumnType::RoomId),
];

impl ColumnType {
    /// Returns the name that a JavaScript container uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        TYPES[self as usize].0
    }

    /// Returns whether the column holds strings.
    #[doc(hidden)]
    #[must_use]
    pub fn is_text(self) -> bool {
        matches!(self, ColumnType::Text | ColumnType::Name | ColumnType::RoomId)
    }
}

/// A column's name and type.
pub type Column = (String, ColumnType);

/// A part of each room's state that every node copies into SQLite. See [`Container::tables`](crate::Container::tables).
///
/// ```
/// use conflux_core::{ColumnType, Table};
///
/// let issues = Table::new("issues", "issues.$id")
///     .column("id", ColumnType::Integer)
///     .column("title", ColumnType::Text)
///     .column("assignee", ColumnType::Text)
///     .index(["assignee"])
///     .search(["title"]);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Table {
    /// The name in SQL.
    pub name: String,
    /// The kind of room that has the rows, if the container has kinds.
    pub kind: Option<SmolStr>,
    /// The parts of the path.
    pub path: Vec<String>,
    /// A column for each `$` part of the path.
    pub keys: Vec<Column>,
    /// The columns that hold the fields of an entry.
    pub fields: Vec<Column>,
    /// The columns of each index.
    pub indexes: Vec<Vec<String>>,
    /// The columns whose values no two rows share. Each entry also has an index.
    pub unique: Vec<UniqueColumns>,
    /// The columns whose words can be searched.
    pub searched: Vec<String>,
    /// Whether a container in JavaScript has declared the table. Its numbers cannot hold every integer of SQLite.
    #[doc(hidden)]
    pub is_from_javascript: bool,
}

/// Columns in which no two rows of a [`Table`] have the same values.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UniqueColumns {
    /// Their names.
    pub columns: Vec<String>,
    /// The message that rejects a call which would add a duplicate.
    pub message: String,
}

fn strings<S: Into<String>>(items: impl IntoIterator<Item = S>) -> Vec<String> {
    items.into_iter().map(Into::into).collect()
}

impl Table {
    /// Declares a table with a row for each entry at the path `from` in the JSON of the state. Each part of the path that
    /// starts with `$` stands for every key or position, and becomes a column. The empty path gives one row for each room.
    #[must_use]
    pub fn new(name: &str, from: &str) -> Table {
        let path = if from.is_empty() { Vec::new() } else { strings(from.split('.')) };
        let keys =
            path.iter().filter_map(|part| Some((part.strip_prefix('$')?.to_owned(), ColumnType::Text))).collect();
        Table {
            name: name.into(),
            kind: None,
            path,
            keys,
            fields: Default::default(),
            indexes: Default::default(),
            unique: Default::default(),
            searched: Default::default(),
            is_from_javascript: false,
        }
    }

    /// Adds a column for a field of the entries, or sets the type of a `$` part. A column named `value` holds an entry that
    /// is not an object.
    #[must_use]
    pub fn column(mut self, name: &str, column_type: ColumnType) -> Table {
        match self.keys.iter_mut().find(|(key, _)| key == name) {
            Some(key) => key.1 = column_type,
            None => self.fields.push((name.into(), column_type)),
        }
        self
    }

    /// Adds an index. A column may be `room`, and may be followed by ` desc`.
    #[must_use]
    pub fn index<S: Into<String>>(mut self, columns: impl IntoIterator<Item = S>) -> Table {
        self.indexes.push(strings(columns));
        self
    }

    /// Keeps any two rows, of all rooms, from having the same values in these columns, and adds their index. A call that would
    /// add a duplicate changes nothing, and ends with `message`. A row with `null` in one of the columns never conflicts.
    #[must_use]
    pub fn unique<S: Into<String>>(mut self, columns: impl IntoIterator<Item = S>, message: &str) -> Table {
        let columns = strings(columns);
        if !self.indexes.contains(&columns) {
            self.indexes.push(columns.clone());
        }
        self.unique.push(UniqueColumns { columns, message: message.into() });
        self
    }

    /// Makes the words of text columns searchable, in a further table whose name ends in `_text`.
    #[must_use]
    pub fn search<S: Into<String>>(mut self, columns: impl IntoIterator<Item = S>) -> Table {
        self.searched.extend(strings(columns));
        self
    }

    /// Assigns the table to a kind of room.
    #[doc(hidden)]
    #[must_use]
    pub fn of_kind(self, kind: Option<&str>) -> Table {
        Table { kind: kind.filter(|kind| !kind.is_empty()).map(Into::into), ..self }
    }

    /// Returns whether a room is of the kind that has the rows.
    #[doc(hidden)]
    #[must_use]
    pub fn has_rows_of(&self, room: &RoomName) -> bool {
        self.kind.as_ref().is_none_or(|kind| room.kind() == kind)
    }

    /// Returns `room`, the keys and the fields.
    #[doc(hidden)]
    pub fn column_names(&self) -> impl Iterator<Item = &str> {
        ["room"].into_iter().chain(self.keys.iter().chain(&self.fields).map(|(name, _)| name.as_str()))
    }

    /// Returns the columns by which an index orders the rows, each with whether it descends. `room` and the keys follow the
    /// declared columns, so no two rows are equal in that order.
    #[doc(hidden)]
    pub fn order_of<'a>(&'a self, index: &'a [String]) -> impl Iterator<Item = (&'a str, bool)> {
        let declared = index.iter().map(|column| match column.strip_suffix(" desc") {
            Some(name) => (name, true),
            None => (column.as_str(), false),
        });
        let is_declared = {
            let declared = declared.clone();
            move |name: &str| declared.clone().any(|(column, _)| column == name)
        };
        let ties = self.column_names().take(1 + self.keys.len()).filter(move |name| !is_declared(name));
        declared.chain(ties.map(|name| (name, false)))
    }
}

/// The fixed SQL from which a view gets its value. See [`Users::select`](crate::Users::select).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Select {
    /// The name and the SQL of each statement. A select's only statement may have the empty name.
    pub statements: Vec<(String, String)>,
    /// The parameters that choose the statement, if the select has parts.
    #[doc(hidden)]
    pub switches: Option<Switches>,
    /// Whether the SQL sees the rows of all rooms, and not only those of the select's own.
    pub sees_all_rooms: bool,
    /// Whether the SQL is meant to read a whole table.
    pub scans: bool,
    /// Whether the select's function may run without a room.
    allows_no_room: bool,
}

impl Select {
    /// Declares a select that sees only the rows of its own room.
    #[must_use]
    pub fn new(sql: &str) -> Select {
        Select::among([("", sql)])
    }

    /// Like [`new`](Self::new), with several named statements. The parameter `statement` chooses one.
    #[must_use]
    pub fn among<'a>(statements: impl IntoIterator<Item = (&'a str, &'a str)>) -> Select {
        let statements = statements.into_iter().map(|(name, sql)| (name.into(), sql.into())).collect();
        Select { statements, switches: None, sees_all_rooms: false, scans: false, allows_no_room: false }
    }

    /// Like [`new`](Self::new), for SQL with optional filters and sorts. Each combination of the parts becomes a statement of its
    /// own, which can use its own index. The parameters that the select's function returns choose one.
    ///
    /// ```
    /// use conflux_core::{Select, SqlPart};
    ///
    /// let select = Select::from_parts(&[
    ///     SqlPart::Always("select id from listings where status = 'open'"),
    ///     SqlPart::Optional("category", "and category = :category"),
    ///     SqlPart::Choice("sort", vec![("cheap", "order by price"), ("dear", "order by price desc")]),
    ///     SqlPart::Always("limit 50"),
    /// ])?;
    /// assert_eq!(select.statements.len(), 4);
    /// # Ok::<(), conflux_core::SqlPartsError>(())
    /// ```
    ///
    /// # Errors
    /// Fails if the parts have more than 64 combinations, or contradict each other. The node checks the SQL when it opens.
    pub fn from_parts(parts: &[SqlPart<'_>]) -> Result<Select, SqlPartsError> {
        let switches = Switches::of(parts)?;
        let statements = switches.statements(parts);
        Ok(Select { statements, switches: Some(switches), ..Select::among([]) })
    }

    /// Lets the SQL see the rows of all rooms. Its own conditions must then keep other users' rows out.
    #[must_use]
    pub fn of_all_rooms(self) -> Select {
        Select { sees_all_rooms: true, ..self }
    }

    /// Like [`of_all_rooms`](Self::of_all_rooms), and lets a request leave the room out, unless the SQL uses `:room`.
    ///
    /// The select's function must not depend on its room. Without one, it gets the initial state, and
    /// [`Viewer::room`](crate::Viewer::room) returns `None`.
    #[must_use]
    pub fn without_room(self) -> Select {
        Select { allows_no_room: true, ..self.of_all_rooms() }
    }

    /// Returns whether a request must name a room. A `:room` in a comment or a string of the SQL counts as a use, too.
    pub(crate) fn needs_room(&self) -> bool {
        let continues_name = |rest: &str| rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
        let uses_room = |sql: &str| sql.split(":room").skip(1).any(|rest| !continues_name(rest));
        !(self.sees_all_rooms && self.allows_no_room) || self.statements.iter().any(|(_, sql)| uses_room(sql))
    }

    /// Declares that the SQL reads a whole table on purpose, so that `conflux dev` does not warn.
    #[must_use]
    pub fn scanning(self) -> Select {
        Select { scans: true, ..self }
    }
}

/// The tables and selects of a JavaScript container.
#[derive(Clone, Debug, Default)]
pub struct Declared {
    /// The tables.
    pub tables: Vec<Table>,
    /// The selects, by name.
    pub selects: Vec<(String, Select)>,
}

impl Declared {
    /// Reads the JSON that `exports.js` writes.
    ///
    /// # Errors
    /// The error names the declaration, and says what is wrong with it.
    pub fn parse(json: &str) -> Result<Declared, String> {
        let mut declared = Declared::default();
        let all: Value = crate::base::plain_json::from_str(json).map_err(|error| error.to_string())?;
        for (name, table) in all["tables"].as_object().into_iter().flatten() {
            declared.tables.push(parse_table(name, table).map_err(|why| format!("the table {name:?}: {why}"))?);
        }
        for (name, select) in all["selects"].as_object().into_iter().flatten() {
            let select = parse_select(select).map_err(|why| format!("the select {name:?}: {why}"))?;
            declared.selects.push((name.clone(), select));
        }
        Ok(declared)
    }
}

/// A mistake in the declaration of one table or select.
#[derive(Debug, thiserror::Error)]
enum DeclarationError {
    /// The declaration has an option that does not exist.
    #[error("it has no option {name:?}; the options are {}", known.join(", "))]
    UnknownOption { name: String, known: &'static [&'static str] },
    /// The value of a table's option has the wrong form.
    #[error("`{option}` is {given}, but must be {form}")]
    WrongForm { option: &'static str, given: Value, form: &'static str },
    /// A column has a type that does not exist.
    #[error("the column {column:?} has the unknown type {given}; the types are {}", type_names())]
    UnknownType { column: String, given: Value },
    /// A select's `sql` is missing or has the wrong form.
    #[error("`sql` must be a string, a list of parts, or an object of strings")]
    InvalidSql,
    /// An item of a select's `sql` has the wrong form.
    #[error(
        "`sql` has the part {given}, but a part must be a string, or an object with one parameter, such as \
         {{ user: 'and user = :user' }} or {{ sort: {{ old: 'order by id', new: 'order by id desc' }} }}"
    )]
    InvalidPart { given: Value },
    /// The parts of a select's `sql` do not fit together.
    #[error(transparent)]
    Parts(#[from] SqlPartsError),
    /// A select's `rooms` has a value other than `'all'`.
    #[error("`rooms` is {given}: write 'all', or leave it out for the select's own room")]
    InvalidRooms { given: Value },
    /// A select does not say who may run it.
    #[error("it needs a function `params` that decides who may ask, or `public: true`")]
    MissingParams,
    /// A select's `params` is not a function.
    #[error("`params` must be a function")]
    InvalidParams,
}

fn type_names() -> String {
    TYPES.map(|(name, _)| name).join(", ")
}

fn check_fields(declaration: &Value, known: &'static [&'static str]) -> Result<(), DeclarationError> {
    let unknown = declaration.as_object().into_iter().flat_map(Map::keys).find(|name| !known.contains(&name.as_str()));
    unknown.map_or(Ok(()), |name| Err(DeclarationError::UnknownOption { name: name.clone(), known }))
}

fn parse_table(name: &str, declaration: &Value) -> Result<Table, DeclarationError> {
    check_fields(declaration, &["from", "columns", "indexes", "unique", "search"])?;
    let wrong = |option: &'static str, form: &'static str| DeclarationError::WrongForm {
        option,
        given: declaration[option].clone(),
        form,
    };
    let from = declaration["from"].as_str().ok_or_else(|| wrong("from", "a path such as 'issues.$id'"))?;
    let mut table = Table::new(name, from);
    let columns = &declaration["columns"];
    if !columns.is_null() && !columns.is_object() {
        return Err(wrong("columns", "an object such as { title: 'text' }"));
    }
    for (column, given) in columns.as_object().into_iter().flatten() {
        let Some((_, column_type)) = TYPES.iter().find(|(name, _)| given == name) else {
            return Err(DeclarationError::UnknownType { column: column.clone(), given: given.clone() });
        };
        table = table.column(column, *column_type);
    }
    let indexes: Option<_> = crate::base::plain_json::from_value(declaration["indexes"].clone())
        .map_err(|_| wrong("indexes", "a list of lists of columns, such as [['assignee', 'status']]"))?;
    let searched: Option<_> = crate::base::plain_json::from_value(declaration["search"].clone())
        .map_err(|_| wrong("search", "a list of columns, such as ['title']"))?;
    let unique: Option<Vec<UniqueColumns>> = crate::base::plain_json::from_value(declaration["unique"].clone())
        .map_err(|_| wrong("unique", "a list such as [{ columns: ['handle'], message: 'That handle is taken.' }]"))?;
    table.indexes = indexes.unwrap_or_default();
    table.searched = searched.unwrap_or_default();
    table.is_from_javascript = true;
    for UniqueColumns { columns, message } in unique.unwrap_or_default() {
        table = table.unique(columns, &message);
    }
    Ok(table)
}

/// Stands for a function in the JSON of declarations, as in `exports.js`.
const FUNCTION: &str = "(function)";

fn parse_sql(sql: &Value) -> Result<Select, DeclarationError> {
    match sql {
        Value::String(sql) => Ok(Select::new(sql)),
        Value::Object(named) => {
            let statements = named.iter().map(|(name, sql)| Some((name.as_str(), sql.as_str()?)));
            statements.collect::<Option<Vec<_>>>().map(Select::among).ok_or(DeclarationError::InvalidSql)
        }
        Value::Array(items) => {
            let mut parts = Vec::new();
            for item in items {
                parts.push(parse_part(item).ok_or_else(|| DeclarationError::InvalidPart { given: item.clone() })?);
            }
            Ok(Select::from_parts(&parts)?)
        }
        _ => Err(DeclarationError::InvalidSql),
    }
}

fn parse_select(declaration: &Value) -> Result<Select, DeclarationError> {
    check_fields(declaration, &["sql", "rooms", "params", "public", "scans"])?;
    let select = parse_sql(&declaration["sql"])?;
    let sees_all_rooms = match &declaration["rooms"] {
        Value::Null => false,
        rooms if rooms == "all" => true,
        rooms => return Err(DeclarationError::InvalidRooms { given: rooms.clone() }),
    };
    match &declaration["params"] {
        params if params == FUNCTION => {}
        Value::Null if declaration["public"] == true => {}
        Value::Null => return Err(DeclarationError::MissingParams),
        _ => return Err(DeclarationError::InvalidParams),
    }
    // The hosts of JavaScript notice if the function reads a room that is missing.
    Ok(Select { sees_all_rooms, scans: declaration["scans"] == true, allows_no_room: true, ..select })
}
