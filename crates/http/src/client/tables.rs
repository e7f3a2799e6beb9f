//! Queries and downloads the copy of the rooms in SQLite.

use bytes::Bytes;
use serde_json::{Value, json};

use super::address::Address;
use super::failover::{Need, may_have_ended_it};
use super::response::read_good;
use super::{Client, ClientError, WORK_TIME};

impl Client {
    /// Runs one SQL statement on the tables of the first node that responds. `params` has the value of each `:name`.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_sql` if the statement is wrong.
    pub fn sql(&self, sql: &str, params: &serde_json::Map<String, Value>) -> Result<conflux::SqlRows, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/sql", &json!({"sql": sql, "params": params}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_have_ended_it)
    }

    /// Describes the tables and the selects. The first node that responds answers once its tables have its committed state.
    ///
    /// # Errors
    /// Fails if no node responds.
    pub fn tables(&self) -> Result<Value, ClientError> {
        self.in_turn("/tables", WORK_TIME, read_good)
    }

    /// Downloads an SQLite file with the rows of all tables at one index.
    ///
    /// # Errors
    /// Fails if no node responds, or the container has no tables.
    pub fn export_tables(&self) -> Result<Bytes, ClientError> {
        self.file("/tables/export")
    }
}
