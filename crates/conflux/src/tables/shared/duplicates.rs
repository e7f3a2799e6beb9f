//! Searches the current rows for unique values. Each search fails while its table is behind, or is being built.

use std::sync::Arc;

use conflux_core::RoomScope;

use crate::tables::claim::{Claim, Duplicate};
use crate::tables::results::SqlError;
use crate::tables::shared::{SqlLane, Tables};

/// One step looks up this many values. Tables in memory answer no select meanwhile.
const STEP_CLAIMS: usize = 4096;

impl Tables {
    /// Returns one of `claims` whose value a room outside `scope` has, with that duplicate.
    pub(crate) async fn taken_claim(
        self: &Arc<Self>,
        mut claims: Vec<Claim>,
        scope: &RoomScope,
    ) -> Result<Option<(Claim, Duplicate)>, SqlError> {
        while !claims.is_empty() {
            let step = claims.split_off(claims.len().saturating_sub(STEP_CLAIMS));
            let scope = scope.clone();
            let search = self.inspect(SqlLane::Reports, move |database, it| {
                database.taken_claim(&it.schema, it.building, step, &scope)
            });
            if let Some(taken) = search.await? {
                return Ok(Some(taken));
            }
        }
        Ok(None)
    }

    /// Returns two rows that break a `unique`, if there are any.
    pub(crate) async fn first_duplicate(self: &Arc<Self>) -> Result<Option<Duplicate>, SqlError> {
        self.inspect(SqlLane::Reports, |database, it| database.first_duplicate(&it.schema, it.building)).await
    }
}
