//! Reads the unique values of a room from a state, without writing its rows.

use conflux_core::lookups::UniqueRule;
use conflux_core::{Container, Failure, RoomName};
use serde_json::Value;

use crate::tables::claim::ValueDigest;
use crate::tables::source::rows_in;
use crate::tables::sqlite::ValueDigester;

#[derive(Default)]
pub(crate) struct ValueReader(ValueDigester);

impl ValueReader {
    /// Returns the values that a room has under a rule of `container`. A room that `state` lacks has none. Blocks.
    pub(crate) fn read<C: Container>(
        &mut self,
        rule: &UniqueRule,
        container: &C,
        state: &C::State,
        room: &RoomName,
    ) -> Result<Vec<(ValueDigest, Vec<Value>)>, Failure> {
        let mut values = Vec::new();
        if !rule.table.has_rows_of(room) || !container.rooms().is_some_and(|rooms| rooms.contains(state, room)) {
            return Ok(values);
        }
        for (_, _, rows) in rows_in(container, None, state, &[Some(room.clone())], &[&rule.narrowed])? {
            for items in rule.values(room, &rows) {
                let digest =
                    self.0.digest(rule, &items).map_err(|fault| Failure { message: fault.message, at: None })?;
                values.push((digest, items));
            }
        }
        Ok(values)
    }
}
