//! Applies recent actions with new code, to find those that its reducer ignores.

use std::time::Duration;

use conflux_core::addressing::check_room;
use conflux_core::conversion::Conversion;
use conflux_core::room_access::changed_rooms;
use conflux_core::sleep::{self, Row, Transition};
use conflux_core::{Committed, Container, Failure, Payload, SharedAction};
use tokio::time::Instant;

use crate::raft::{Ignored, IgnoredActions};
use crate::replica::local::Local;

/// The time for which actions are tried. A quarter of it may go into converting the state again.
const TIME_MAX: Duration = Duration::from_secs(10);

/// Returns whether the new code has no use for a committed action, which is not a fault. That holds for a patch of another
/// version's state, and for the action of a method that has become a mutation.
pub(crate) fn is_obsolete<C: Container>(conversion: Conversion<'_, C>, action: &Committed<C>) -> bool {
    if action.action.patch_length().is_some() {
        return !conversion.keeps_versions();
    }
    !conversion.next.can_reduce(&action.action)
}

/// Applies a committed action with the new code. A room that it loads is converted first.
pub(crate) fn try_action<C: Container>(
    conversion: Conversion<'_, C>,
    action: &Committed<C>,
    state: &mut C::State,
) -> Result<(), Failure> {
    let Conversion { before, next, is_rollback, .. } = conversion;
    let load = next
        .rooms()
        .and_then(|it| Some((it, it.room_of_action(&action.action)?, it.transition_of(&action.action)?.loaded()?)));
    match load {
        Some((rooms, room, bytes)) if !is_rollback => {
            let converted = sleep::converted((before, next), state, &[(room.clone(), bytes.clone())], true)?;
            let row = Row { bytes: sleep::save_room(next, &converted, room)?, alarms: sleep::Alarms::default() };
            let mut action = action.clone();
            action.action = SharedAction::new(rooms.transition(room, Transition::Load { row, converted: None }));
            action.try_reduce(next, state)
        }
        _ => action.try_reduce(next, state),
    }
}

/// Applies the same actions with both versions of the code, each to a state of its own.
struct Replay<'a, C: Container> {
    conversion: Conversion<'a, C>,
    earlier_state: C::State,
    next_state: C::State,
    /// Whether `next_state` lacks the changes of actions that the new code cannot apply.
    is_behind: bool,
    /// The time that catching up after ignored actions has taken.
    catching_up: Duration,
}

impl<C: Container> Replay<'_, C> {
    /// Gives the new code everything that the earlier one has done so far.
    fn catch_up(&mut self) {
        self.is_behind = false;
        if let Ok(converted) = self.conversion.apply(self.earlier_state.clone(), true) {
            self.next_state = converted;
        }
    }

    /// Applies an action that no reducer of the new code sees, and so none can ignore.
    fn pass(&mut self, action: &Committed<C>) {
        let _ = action.reduce(self.conversion.before, &mut self.earlier_state);
        // A failure to load a room shows in the examination of the sleeping rooms.
        self.is_behind = self.is_behind
            || is_obsolete(self.conversion, action)
            || try_action(self.conversion, action, &mut self.next_state).is_err();
    }

    fn compare(&mut self, action: &Committed<C>, detector: &mut IgnoredActions) {
        if self.is_behind {
            self.catch_up();
        }
        let Conversion { before, next, .. } = self.conversion;
        let is_lost = detector.compare_action(action, (before, &mut self.earlier_state), (next, &mut self.next_state));
        // Later actions may depend on the lost change. They get a state that has it, so that they are not reported.
        if is_lost && self.catching_up < TIME_MAX / 4 {
            let begun = Instant::now();
            self.catch_up();
            self.catching_up += begun.elapsed();
        }
    }
}

/// Replays the actions that a node has in memory, and returns the types that no longer change the state. Blocks.
pub(crate) fn ignored<C: Container>(local: &Local<C>, conversion: Conversion<'_, C>) -> Ignored {
    let Conversion { before, next, .. } = conversion;
    let (first_state, mut actions) = local.history(|history| {
        let first_state = history.path_to(history.first()).map(|(state, _)| state);
        (first_state, history.tail(usize::MAX).collect::<Vec<_>>())
    });
    // Actions cannot be replayed in rooms that get other names, or whose kind is removed.
    if let Some(rooms) = before.rooms() {
        actions.retain(|it| changed_rooms(rooms, &it.action).all(|room| check_room(next, Some(room)).is_ok()));
    }
    let needs_reducer = |action: &Committed<C>| {
        let is_transition = before.rooms().is_some_and(|rooms| rooms.transition_of(&action.action).is_some());
        !is_transition && action.action.patch_length().is_none() && !is_obsolete(conversion, action)
    };
    let Some(first_state) = first_state else { return Ignored::default() };
    if conversion.sorts_rooms() || !actions.iter().any(needs_reducer) {
        return Ignored::default();
    }

    let earlier_state = C::State::clone(&first_state);
    let mut replay = conversion.apply(earlier_state.clone(), true).ok().map(|next_state| Replay {
        conversion,
        earlier_state,
        next_state,
        is_behind: false,
        catching_up: Duration::ZERO,
    });
    let mut detector = IgnoredActions::default();
    let begun = Instant::now();
    for action in &actions {
        if begun.elapsed() > TIME_MAX {
            replay = None;
        }
        match (&mut replay, needs_reducer(action)) {
            (Some(replay), true) => replay.compare(action, &mut detector),
            (Some(replay), false) => replay.pass(action),
            (None, true) => detector.skip(action),
            (None, false) => {}
        }
    }
    detector.ignored()
}
