//! Converts copies of a store's rooms, whether they are awake or sleep, and shows them to a judge.

use std::time::Duration;

use conflux_core::addressing::check_room;
use conflux_core::conversion::Conversion;
use conflux_core::sleep::{AllRooms, RowChange, STEP, Saved, save_room, state_of};
use conflux_core::{Container, Failure, RoomError, RoomName, on_copy};
use tokio::time::Instant;

use crate::fit::change::Change;
use crate::fit::finding::Finding;
use crate::fit::judge::Judge;
use crate::fit::state_changes::StateChanges;
use crate::fit::unique::UniqueValues;

/// Some sleeping rooms, as they are stored.
pub(crate) type Rows = Vec<(RoomName, RowChange)>;

#[derive(Default)]
pub(crate) struct Examined {
    pub(crate) changes: StateChanges,
    /// The number of sleeping rooms that were tried.
    pub(crate) sleeping_tried: u64,
}

pub(crate) fn sleeping_rows<C: Container>(all: &AllRooms<C>) -> impl Iterator<Item = Result<Rows, RoomError>> {
    all.sleeping.chunks(STEP)
}

/// Shows `judge` the rooms of `all`. Those that are awake have been `converted`, and the others are in `rows`. No further rows are
/// tried after `time_max`. Blocks.
///
/// # Errors
/// Fails if a sleeping room makes the conversion impossible, or if the rooms that were tried have a new duplicate.
pub(crate) fn examine<C: Container>(
    judge: &mut Judge<'_, C>,
    (all, converted): (&AllRooms<C>, &C::State),
    mut rows: impl Iterator<Item = Result<Rows, RoomError>>,
    time_max: Duration,
) -> Result<Examined, Finding> {
    let conversion = judge.conversion;
    let begun = Instant::now();
    let mut examined = Examined::default();
    let awake = Change { state: &*all.state, converted, version: None };
    on_copy::run(|| judge.add(&awake));
    examined.changes.add(conversion, &awake);
    let mut values = UniqueValues::of_upgrade(conversion, all);
    on_copy::run(|| values.follow_awake(conversion, awake.state, converted))?;
    while let Some(rows) = next_readable(judge, &mut rows) {
        examine_rows(conversion, all, &rows, &mut values, |change| {
            judge.add(change);
            examined.changes.add(conversion, change);
        })?;
        examined.sleeping_tried += rows.len() as u64;
        if begun.elapsed() > time_max {
            break;
        }
    }
    values.verdict()?;
    Ok(examined)
}

/// Like [`examine`], for rooms that the new code has loaded by itself, so that only the result is known. Of the sleeping rooms in
/// `rows`, it reads only the unique values. Blocks.
///
/// # Errors
/// Fails if the rooms have a duplicate.
pub(crate) fn examine_adopted<C: Container>(
    judge: &mut Judge<'_, C>,
    all: &AllRooms<C>,
    mut rows: impl Iterator<Item = Result<Rows, RoomError>>,
) -> Result<(), Finding> {
    let conversion = judge.conversion;
    let state = &*all.state;
    let mut values = UniqueValues::without_earlier_code(conversion.next);
    on_copy::run(|| {
        judge.add(&Change { state, converted: state, version: None });
        if !values.has_rules() {
            return Ok(());
        }
        values.follow_awake(conversion, state, state)?;
        while let Some(rows) = next_readable(judge, &mut rows) {
            for part in all.parts(&rows)? {
                values.add_sleeping(conversion, None, &part.state)?;
            }
        }
        values.verdict()
    })
}

/// Returns the next sleeping rooms. If they cannot be read, it notifies `judge`, and returns `None`.
fn next_readable<C: Container>(
    judge: &mut Judge<'_, C>,
    rows: &mut impl Iterator<Item = Result<Rows, RoomError>>,
) -> Option<Rows> {
    match rows.next()? {
        Ok(rows) => Some(rows),
        Err(error) => {
            judge.note(Finding::UnreadableRooms(error.to_string()));
            None
        }
    }
}

/// Converts some of the sleeping rooms of `all`, and gives the results to `values` and `see`. Blocks.
///
/// # Errors
/// Fails if the new code cannot continue with one of them.
pub(crate) fn examine_rows<C: Container>(
    conversion: Conversion<'_, C>,
    all: &AllRooms<C>,
    rows: &Rows,
    values: &mut UniqueValues,
    mut see: impl FnMut(&Change<'_, C>),
) -> Result<(), Finding> {
    let next = conversion.next;
    for (room, _) in rows {
        let lost = |why| Finding::Invalid(format!("the sleeping room {room:?} would be lost: {why}"));
        check_room(next, Some(room)).map_err(lost)?;
    }
    let mut convert_rows = || {
        for (writer, saved) in all.by_writer(rows) {
            let mut state = state_of(writer.unwrap_or(conversion.before), &all.state, &saved)?;
            let mut swept = None;
            if let Some(writer) = writer {
                // An unfinished sweep continues with the new code, which may be meant to correct a failing `migrate`.
                if !conversion.changes_rooms() {
                    swept = Some(convert(Conversion::between(writer, next), &state, &saved)?);
                }
                let Ok(current) = Conversion::between(writer, conversion.before).apply(state, false) else {
                    if let Some(swept) = &swept {
                        values.add_sleeping(conversion, None, swept)?;
                    }
                    continue;
                };
                state = current;
            }
            let converted = convert(conversion, &state, &saved)?;
            conversion.check_for_sleepers(&state, &converted)?;
            values.add_sleeping(conversion, Some(&state), swept.as_ref().unwrap_or(&converted))?;
            see(&Change { state: &state, converted: &converted, version: None });
        }
        Ok(())
    };
    on_copy::run(|| Finding::timed(&mut convert_rows))
}

/// Converts a state that has the rooms of `saved`, and checks that they could sleep again.
fn convert<C: Container>(conversion: Conversion<'_, C>, state: &C::State, saved: &Saved) -> Result<C::State, Failure> {
    let converted = conversion.apply(state.clone(), true)?;
    for (room, _) in saved {
        save_room(conversion.next, &converted, room)?;
    }
    Ok(converted)
}
