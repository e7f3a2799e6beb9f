//! One run of a select's SQL.

use std::sync::Arc;

use conflux_core::{Caller, RoomName};
use serde_json::Value;

use crate::tables::parameters::{ParameterError, bind, statement_of};
use crate::tables::results::{BEHIND, TableFault};
use crate::tables::schema::{Integers, Prepared, Schema, Statement};

/// A user's request for the rows of a select.
#[derive(Clone, Copy)]
pub(crate) struct SelectRequest<'a> {
    pub(crate) room: Option<&'a RoomName>,
    pub(crate) name: &'a str,
    pub(crate) caller: &'a Caller,
    /// The JSON that the select's function has returned.
    pub(crate) params: &'a str,
}

/// The reason why a [`SelectRequest`] cannot run.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectRequestError {
    /// The tables still have the schema of other code, which lacks the select.
    #[error("{BEHIND}")]
    UnknownSelect,
    /// The result of the select's function does not parse.
    #[error(transparent)]
    Json(serde_json::Error),
    /// The result of the select's function does not fit the SQL.
    #[error(transparent)]
    Parameter(#[from] ParameterError),
}

impl From<SelectRequestError> for TableFault {
    fn from(error: SelectRequestError) -> TableFault {
        match error {
            SelectRequestError::UnknownSelect => TableFault::behind(error),
            SelectRequestError::Json(_) | SelectRequestError::Parameter(_) => TableFault::other(error),
        }
    }
}

/// Everything but the rows that decides the result of a select.
#[derive(Clone)]
pub(super) struct SelectRun {
    pub(super) statement: Arc<Statement>,
    pub(super) parameters: Vec<Value>,
    /// The value of the column `room` in all rows that the statement may see, unless it sees all rooms.
    pub(super) only_room: Option<String>,
    pub(super) integers: Integers,
}

impl SelectRun {
    /// Returns the select that a request names, and its run.
    pub(super) fn of<'a>(
        schema: &'a Schema,
        request: SelectRequest<'_>,
    ) -> Result<(&'a Prepared, SelectRun), SelectRequestError> {
        let SelectRequest { room, name, caller, params } = request;
        let select = schema.select(room, name).ok_or(SelectRequestError::UnknownSelect)?;
        let params = conflux_core::plain_json::from_str(params).map_err(SelectRequestError::Json)?;
        let statement = statement_of(select, &params)?.clone();
        let parameters = bind(&statement, room, caller, &params)?;
        let only_room = (!select.sees_all_rooms).then(|| room.map(ToString::to_string).unwrap_or_default());
        Ok((select, SelectRun { statement, parameters, only_room, integers: schema.integers() }))
    }
}
