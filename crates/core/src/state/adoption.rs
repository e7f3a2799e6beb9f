//! Gives a snapshot's state to other code, which then applies the log by itself.
//!
//! That is the last resort of `--changed`: the code that wrote the data is gone, or its reducer fails on its own log. It is also how
//! an incident is replayed with corrected code.

use std::sync::Arc;

use crate::api::addressing::kinds;
use crate::api::container::Container;
use crate::api::conversion::{Conversion, migrate_from};
use crate::base::failure::Failure;
use crate::state::all_rooms::ROOMS_SLEEP;
use crate::value::payload::Payload;

/// Converts a `state` of this `version` for `next`. `writer` loads the code that has written it, if the snapshot has that. Sleeping
/// rooms must fit as they are, because the log may load them.
pub(super) fn adopt<C: Container>(
    next: &C,
    mut state: C::State,
    version: u32,
    writer: impl FnOnce() -> Option<Arc<C>>,
    has_sleepers: bool,
) -> Result<C::State, Failure> {
    // Each kind has its own version, which only the writer knows.
    let has_kinds = !kinds(next).is_empty();
    let writer = if has_kinds || has_sleepers { writer() } else { None };
    let conversion = writer.as_deref().map(|writer| Conversion::between(writer, next));
    let rooms_sleep = || Failure { message: ROOMS_SLEEP.into(), at: None };
    if has_sleepers && (version != next.version() || conversion.is_some_and(|it| it.changes_rooms())) {
        return Err(rooms_sleep());
    }
    if has_kinds && let Some(conversion) = conversion {
        conversion.check_direction()?;
        return conversion.apply(state, true);
    }

    // Without the writer, only the rooms that are awake can show that the others need a conversion.
    let unmigrated = (has_sleepers && writer.is_none()).then(|| state.digest().ok());
    migrate_from(version, next, &mut state)?;
    if unmigrated.is_some_and(|digest| digest != state.digest().ok()) {
        return Err(rooms_sleep());
    }
    Ok(state)
}
