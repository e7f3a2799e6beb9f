//! Chooses the rooms of a list, by their names or by their timers. No sleeping room is decoded.

use conflux_core::sleep::{AllRooms, Clock, Due};
use conflux_core::{Container, RoomError, RoomName, RoomPage, Stamps, Wake, all_agendas};

use crate::timeline::query::AgendaQuery;

/// One search examines at most this many names, or this many timers of sleeping rooms on each clock.
const EXAMINED_MAX: usize = 20_000;

/// One part of a list of rooms.
pub(super) struct FoundRooms {
    pub(super) page: RoomPage,
    /// The name after which the list continues.
    pub(super) next: Option<RoomName>,
}

impl From<RoomPage> for FoundRooms {
    fn from(page: RoomPage) -> FoundRooms {
        let next = if page.more { page.rooms.last().cloned() } else { None };
        FoundRooms { page, next }
    }
}

/// Returns a function that tests a name against all conditions of `query`.
fn matcher(query: &AgendaQuery) -> impl Fn(&RoomName) -> bool {
    let search = query.search.to_lowercase();
    move |room| {
        let name: &str = room;
        name.starts_with(&query.prefix) && name > query.after.as_str() && name.to_lowercase().contains(&search)
    }
}

/// Returns the first rooms in the order of their names, or `None` if the container has no rooms.
pub(super) fn by_name<C: Container>(
    all: &AllRooms<C>,
    query: &AgendaQuery,
    limit: usize,
) -> Result<Option<FoundRooms>, RoomError> {
    let examined_max = if query.search.is_empty() { limit } else { EXAMINED_MAX };
    let Some(page) = all.list(&query.prefix, &query.after, examined_max)? else { return Ok(None) };
    let mut found = FoundRooms::from(page);
    found.page.rooms.retain(matcher(query));
    if found.page.rooms.len() > limit {
        found.page.rooms.truncate(limit);
        found.page.more = true;
        found.next = found.page.rooms.last().cloned();
    }
    Ok(Some(found))
}

/// Returns the rooms whose timers are due first, or `None` if the container has no rooms.
pub(super) fn by_timer<C: Container>(
    all: &AllRooms<C>,
    query: &AgendaQuery,
    limit: usize,
    now: Stamps,
) -> Result<Option<FoundRooms>, RoomError> {
    let Some(mut page) = all.list(&query.prefix, "", 0)? else { return Ok(None) };
    let awake = all_agendas(&*all.container, &all.state, now.elapsed);
    let mut timers: Vec<(i64, RoomName)> =
        awake.filter_map(|(room, agenda)| Some((due_in_ms(&agenda.wake.ok()??, now), room?))).collect();

    let is_filtered = !(query.prefix.is_empty() && query.search.is_empty() && query.after.is_empty());
    let examined_max = if is_filtered { EXAMINED_MAX } else { limit + 1 };
    // Unexamined timers may be due from this time on, so a later room might not be the next one.
    let mut horizon_ms = None;
    for clock in [Clock::Elapsed, Clock::Wall] {
        let sleeping = all.sleeping.timers_from((Due { clock, at_ms: 0 }, ""), examined_max)?;
        if let Some((last, _)) = sleeping.get(examined_max - 1) {
            horizon_ms = horizon_ms.into_iter().chain([remaining_ms(*last, now)]).min();
        }
        timers.extend(sleeping.into_iter().map(|(due, room)| (remaining_ms(due, now), room)));
    }

    let is_wanted = matcher(query);
    timers.retain(|(in_ms, room)| is_wanted(room) && horizon_ms.is_none_or(|horizon_ms| *in_ms <= horizon_ms));
    timers.sort_unstable();
    page.more = timers.len() > limit || horizon_ms.is_some();
    page.rooms = timers.into_iter().take(limit).map(|(_, room)| room).collect();
    Ok(Some(FoundRooms { page, next: None }))
}

/// Returns the milliseconds until a timer is due. They are negative if it is overdue.
pub(super) fn due_in_ms<M>(wake: &Wake<M>, now: Stamps) -> i64 {
    let due = match wake.time_ms() {
        Some(at_ms) => Due { clock: Clock::Wall, at_ms },
        None => Due { clock: Clock::Elapsed, at_ms: u64::try_from(wake.at.as_millis()).unwrap_or(u64::MAX) },
    };
    remaining_ms(due, now)
}

fn remaining_ms(due: Due, now: Stamps) -> i64 {
    let now_ms = match due.clock {
        Clock::Wall => i128::from(now.time_ms),
        Clock::Elapsed => now.elapsed.as_millis().cast_signed(),
    };
    i64::try_from(i128::from(due.at_ms) - now_ms).unwrap_or(i64::MAX)
}
