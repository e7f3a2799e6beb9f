//! Finds the state of a room that slept at some index. Retained states have only the rooms that were awake.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::reach::ROOMS_MAX;
use conflux_core::room_access::changed_rooms;
use conflux_core::sleep::{Transition, state_of, unreadable};
use conflux_core::{Container, Index, RoomError, RoomName};
use tokio::time::Instant;

use crate::node::core::Core;
use crate::replica::local::Local;
use crate::timeline::answer::TimelineError;
use crate::timeline::past::{Past, Point};

/// The time limit for finding a room's next action.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);

fn failed(error: RoomError) -> TimelineError {
    TimelineError::Failed(error.to_string())
}

/// Returns a state at `index` that has `room` if the room existed then.
pub(crate) fn room_at<C: Container>(
    core: Arc<Core>,
    local: Arc<Local<C>>,
    index: Index,
    room: &RoomName,
) -> Result<Arc<C::State>, TimelineError> {
    let mut past = Past::new(core, local);
    let point = past.point(index)?;
    Ok(past.with_room(point, Some(room))?.state)
}

impl<C: Container> Past<C> {
    /// Calls `run`, which also returns the rooms that it has reached, and again for as long as it has missed one that slept.
    /// Adds those rooms to `point`.
    pub(super) fn reaching<T>(
        &mut self,
        point: &mut Point<C>,
        run: impl Fn(&Point<C>) -> (T, Vec<RoomName>),
    ) -> Result<T, TimelineError> {
        let mut known = BTreeSet::new();
        for _ in 0..2 * ROOMS_MAX {
            let (result, reached) = run(point);
            let before = point.state.clone();
            for room in reached.into_iter().filter(|room| known.insert(room.clone())) {
                *point = self.with_room(point.clone(), Some(&room))?;
            }
            if Arc::ptr_eq(&before, &point.state) {
                return Ok(result);
            }
        }
        Err(TimelineError::Failed("it reaches other rooms each time that it runs".into()))
    }

    /// Adds `room` to `point`, if that room slept then. Its state is in the action that next loads it, or else in the cold
    /// store.
    pub(super) fn with_room(&mut self, point: Point<C>, room: Option<&RoomName>) -> Result<Point<C>, TimelineError> {
        let now = self.local.store().all_rooms();
        let container = point.container.clone();
        let Some((rooms, room)) = container.rooms().zip(room) else { return Ok(point) };
        if rooms.contains(&point.state, room) || !now.sleeping.may_have_slept(point.index) {
            return Ok(point);
        }
        let beside = |more: &C::State| Point { state: Arc::new(rooms.merged(&point.state, more)), ..point.clone() };
        let with = |bytes: &Arc<[u8]>| {
            let state = state_of(&*container, &point.state, &[(room.clone(), bytes.clone())]);
            Ok(beside(&state.map_err(|why| failed(unreadable(room, why)))?))
        };
        if let Some(stored) = now.row(room).map_err(failed)?.filter(|stored| stored.index <= point.index) {
            return match (&stored.row, now.earlier(&stored)) {
                (Some(row), earlier) if earlier.is_none_or(|(upgrade, _)| point.index < upgrade) => with(&row.bytes),
                _ => Ok(beside(&*now.state_with(Some(room)).map_err(failed)?)),
            };
        }
        let editions = self.local.published.running().editions.clone();
        let begun = Instant::now();
        let mut at = point.index;
        while at < now.index {
            let actions = self.actions(at, now.index)?;
            if let Some(next) = actions.iter().find(|it| changed_rooms(rooms, &it.action).any(|it| it == room)) {
                return match rooms.transition_of(&next.action) {
                    Some(Transition::Load { converted: Some((upgrade, bytes)), .. }) if *upgrade <= point.index => {
                        with(bytes)
                    }
                    Some(Transition::Load { row, .. } | Transition::Put { replaced: Some(row), .. }) => {
                        with(&row.bytes)
                    }
                    _ => Ok(point),
                };
            }
            let upgrade = editions.iter().map(|edition| edition.index).find(|index| *index == at.next());
            at = actions.last().map(|last| last.index).or(upgrade).ok_or_else(|| self.not_held(at.next()))?;
            if begun.elapsed() > SEARCH_TIME_MAX {
                let why = format!("room {room:?} is not awake at index {}, and has no action up to {at}", point.index);
                return Err(TimelineError::Failed(format!("{why}: look at a later state")));
            }
        }
        Ok(point)
    }
}
