//! Lists the reports of failed functions.

use conflux::failures::{FailureList, FailureQuery};

use super::error::ClientError;
use super::{Client, with_parameter};

impl Client {
    /// Returns the reports of all members that `query` selects. Its room defaults to this client's.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_query` if the query is invalid.
    pub fn failures(&self, query: &FailureQuery) -> Result<FailureList, ClientError> {
        let parameters = [
            ("id", query.id.map(|id| id.to_string())),
            ("function", query.function.clone()),
            ("room", self.room_or_own(query.room.as_deref())),
            ("caller", query.caller.clone()),
            ("limit", query.limit.map(|limit| limit.to_string())),
        ];
        let mut path = "/inspect/failures".to_owned();
        for (name, value) in parameters {
            if let Some(value) = value {
                path = with_parameter(&path, name, &value);
            }
        }
        self.get(&path)
    }
}
