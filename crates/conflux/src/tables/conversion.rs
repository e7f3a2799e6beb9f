//! Compares the tables of two versions of a container, and the rows that they find in the same rooms.

use conflux_core::bugs::{self, Bug};
use conflux_core::conversion::Conversion;
use conflux_core::sleep::{AllRooms, RowChange};
use conflux_core::{Container, Failure, Payload, RoomName, Table};
use serde_json::Value;

use crate::tables::source::{Room, RowSource, rows_in};

/// The room and the keys of a row, and the JSON of its fields. A column stores an object as text, so the order of its keys counts.
type ComparedRow = (Room, Vec<String>, String);

/// Returns the tables whose rows both containers declare alike. Any other table is built anyway.
pub(crate) fn common_tables<C: Container>(running: &C, next: &C) -> Vec<Table> {
    let rows_of = |it: &Table| (it.name.clone(), it.kind.clone(), it.path.clone(), it.keys.clone(), it.fields.clone());
    let earlier = Vec::from_iter(running.tables().iter().map(rows_of));
    next.tables().into_iter().filter(|table| earlier.contains(&rows_of(table))).collect()
}

/// Returns whether an upgrade is known to leave the rooms that are awake as they are. Blocks.
pub(crate) fn keeps_state<C: Container>(before: &AllRooms<C>, after: &AllRooms<C>) -> bool {
    Conversion::between(&*before.container, &*after.container).keeps_versions()
        && Payload::patch_from(&*after.state, &*before.state).is_some_and(|patch| patch == b"[]")
}

/// Returns whether an upgrade would make the writer build a table or an index, or compare all rooms that are awake. Blocks.
pub(crate) fn needs_preparation<C: Container>(before: &AllRooms<C>, after: &AllRooms<C>) -> bool {
    let present = before.declarations().tables;
    let next = after.declarations().tables;
    if next.is_empty() {
        return false;
    }
    next.iter().any(|table| !present.contains(table))
        || before.conversion_code_since().is_some()
        || !keeps_state(before, after)
}

/// Returns those of `tables` that have the same rows in the sleeping `rooms` before and after an upgrade. Blocks.
pub(crate) fn kept_tables<C: Container>(
    before: &AllRooms<C>,
    after: &AllRooms<C>,
    rooms: &[(RoomName, RowChange)],
    tables: Vec<Table>,
) -> Vec<Table> {
    let has_room = |table: &Table, room: &RoomName| table.kind.as_ref().is_none_or(|kind| room.kind() == kind);
    let has_rows = |(room, _): &&(RoomName, RowChange)| tables.iter().any(|table| has_room(table, room));
    let rooms = Vec::from_iter(rooms.iter().filter(has_rows).cloned());
    if rooms.is_empty() || bugs::is(Bug::TrialOverlooksRows) {
        return tables;
    }
    let rows_by_table = |all: &AllRooms<C>| -> Result<Vec<Vec<ComparedRow>>, Failure> {
        let mut by_table = vec![Vec::new(); tables.len()];
        for part in all.parts(&rooms)? {
            for (table, rows) in tables.iter().zip(&mut by_table) {
                let own = part.saved.iter().filter(|(room, _)| has_room(table, room));
                let own = Vec::from_iter(own.map(|(room, _)| Some(room.clone())));
                for (room, _, replacements) in rows_in(&*all.container, None, &part.state, &own, &[table])? {
                    let found = replacements.into_iter().flat_map(|it| it.rows);
                    rows.extend(found.map(|(keys, fields)| (room.clone(), keys, Value::Array(fields).to_string())));
                }
            }
        }
        // The order of the rows decides nothing.
        by_table.iter_mut().for_each(|rows| rows.sort());
        Ok(by_table)
    };
    let (Ok(old), Ok(new)) = (rows_by_table(before), rows_by_table(after)) else { return Vec::new() };
    let is_same = old.iter().zip(&new).map(|(old, new)| old == new);
    tables.into_iter().zip(is_same).filter(|(_, is_same)| *is_same).map(|(table, _)| table).collect()
}
