//! The methods of `Node` that read its tables.

use conflux_core::{Caller, Container, RoomName, ViewError};
use serde_json::{Map, Value};

use crate::api::json::JsonUsers;
use crate::api::node::{Node, parsed_view};
use crate::base::process;
use crate::tables::{SqlError, SqlRows};

impl<C: Container> Node<C> {
    /// Like [`view_in`](Self::view_in), but also runs a [select](crate::Users::select). That waits until this node's tables
    /// have its committed state.
    ///
    /// # Errors
    /// Fails if the view or select rejects, fails or does not exist, or if the tables are behind.
    pub async fn query(
        &self,
        room: Option<&RoomName>,
        name: &str,
        caller: &Caller,
        arguments: &[Value],
    ) -> Result<Value, ViewError> {
        let views = self.views_for(room, name).await;
        let room = room.cloned();
        let name = name.to_owned();
        let caller = caller.clone();
        let arguments = arguments.to_vec();
        let run = process::off_task(move || views.run(room.as_ref(), &name, &caller, &arguments)).await;
        parsed_view(&run.map_err(|error| ViewError::failed(error.to_string()))?.value?)
    }

    /// Runs one SQL statement on the container's [tables](Container::tables), for at most 30 s. It sees the rows of all rooms
    /// at one index, which includes every call that has ended at any node. `params` has the value of each `:name`.
    /// Dropping the future interrupts the statement.
    ///
    /// # Errors
    /// Fails if the statement is wrong, writes or exceeds a limit, or if the tables cannot answer now.
    pub async fn sql(&self, sql: &str, params: Map<String, Value>) -> Result<SqlRows, SqlError> {
        self.linearizable_index().await.map_err(|error| SqlError::Unavailable(error.to_string()))?;
        self.tables().sql(sql.into(), params).await
    }
}
