//! Turns the result of a select's function into a statement and the values of its parameters.

use std::sync::Arc;

use conflux_core::tables::UnknownChoice;
use conflux_core::{Caller, RoomName};
use serde_json::Value;

use crate::tables::schema::{Prepared, Statement};

/// The reason why a statement cannot be chosen, or its parameters cannot be bound.
#[derive(Debug, thiserror::Error)]
pub(super) enum ParameterError {
    /// The select's function admits nobody. `returned` describes its result.
    #[error(
        "`params` must return an object with the parameters of the SQL, not {returned}. Return {{}} to admit a user, and \
         call `reject` to refuse one"
    )]
    NotObject { returned: String },
    /// The function chose a statement that the select lacks. `chosen` is JSON.
    #[error("`params` returned {chosen} as `statement`; the statements are {names}")]
    UnknownStatement { chosen: String, names: String },
    /// The function returned a value for which a part has no text.
    #[error(transparent)]
    UnknownChoice(#[from] UnknownChoice),
    /// The function returned a parameter that the node binds.
    #[error("`params` must not return `{name}`, because the node binds :{name}: choose another name")]
    Reserved { name: &'static str },
    /// The function left out a parameter of the statement.
    #[error("`params` returned no `{name}`: return null for no value")]
    Missing { name: String },
    /// A list is bound to `in (:name)`.
    #[error(
        "the parameter :{name} is a list, which `in (:{name})` treats as one text: write \
         `in (select value from json_each(:{name}))`"
    )]
    ListAfterIn { name: String },
    /// The SQL writes a parameter in another of SQLite's forms, such as `?`.
    #[error("write the parameter {written} with a colon and a name, as in :status")]
    WithoutColon { written: String },
}

/// Returns the statement that the function's result chooses. Fails if that result admits nobody.
pub(super) fn statement_of<'a>(select: &'a Prepared, params: &Value) -> Result<&'a Arc<Statement>, ParameterError> {
    if !params.is_object() {
        let returned = if params.is_null() { "nothing".to_owned() } else { params.to_string() };
        return Err(ParameterError::NotObject { returned });
    }
    if let Some(switches) = &select.switches {
        return Ok(&select.statements[switches.choose(params)?].1);
    }
    let chosen = select.statements.iter().find(|(name, _)| name.is_empty() || params["statement"] == **name);
    chosen.map(|(_, statement)| statement).ok_or_else(|| {
        let names = Vec::from_iter(select.statements.iter().map(|(name, _)| &**name)).join(", ");
        ParameterError::UnknownStatement { chosen: params["statement"].to_string(), names }
    })
}

/// Returns the value of each parameter of a statement.
pub(super) fn bind(
    statement: &Statement,
    room: Option<&RoomName>,
    caller: &Caller,
    params: &Value,
) -> Result<Vec<Value>, ParameterError> {
    if let Some(name) = ["caller", "room"].into_iter().find(|name| params.get(name).is_some()) {
        return Err(ParameterError::Reserved { name });
    }
    let value = |name: &String| match &**name {
        "caller" => Ok(caller.id().into()),
        "room" => Ok(room.map_or("", |room| room).into()),
        _ => params.get(name).cloned().ok_or_else(|| ParameterError::Missing { name: name.clone() }),
    };
    let values = statement.parameters.iter().map(value).collect::<Result<Vec<_>, _>>()?;
    check_lists(&statement.sql, &statement.parameters, &values)?;
    Ok(values)
}

/// Fails if a list is bound to `in (:name)`. SQLite would compare with the list's JSON text, and silently find nothing.
pub(super) fn check_lists(sql: &str, names: &[String], values: &[Value]) -> Result<(), ParameterError> {
    let mut lists = names.iter().zip(values).filter(|(_, value)| value.is_array()).map(|(name, _)| name);
    match lists.find(|name| is_alone_after_in(sql, name)) {
        Some(name) => Err(ParameterError::ListAfterIn { name: name.clone() }),
        None => Ok(()),
    }
}

fn is_alone_after_in(sql: &str, name: &str) -> bool {
    let is_in_name = |character: char| character.is_alphanumeric() || character == '_';
    sql.match_indices(&format!(":{name}")).any(|(start, parameter)| {
        let Some(before) = sql[..start].trim_end().strip_suffix('(') else { return false };
        let keyword = before.trim_end().rsplit(|character| !is_in_name(character)).next().unwrap_or_default();
        keyword.eq_ignore_ascii_case("in") && sql[start + parameter.len()..].trim_start().starts_with(')')
    })
}
