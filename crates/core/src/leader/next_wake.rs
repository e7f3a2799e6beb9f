//! Finds the timers and other work that the leader's working copy of the state requests.

use std::time::Duration;

use crate::api::agenda::Agenda;
use crate::api::container::Container;
use crate::api::effects::{Bookmark, Effect, InvalidEffect, Listing};
use crate::api::wake::Wake;
use crate::base::context::Stamps;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::room::RoomName;
use crate::leader::fork::Fork;
use crate::log::batch::{Batch, Record};
use crate::state::store::Halt;

/// The furthest ahead that a timer may be set. A later time was probably meant for the wall clock.
const WAKE_MAX: Duration = Duration::from_secs(20 * 366 * 24 * 3600);

/// The number of rooms that [`all_agendas`] asks at a time.
const ROOMS_PER_CALL: usize = 256;

/// Returns a state's next timer, or `None` if it requests none, given the cluster's current `elapsed` time. Runs the
/// container's code.
///
/// # Errors
/// Fails if the container fails, or returns an elapsed time more than about 20 years ahead.
pub fn next_wake<C: Container>(
    container: &C,
    state: &C::State,
    elapsed: Duration,
) -> Result<Option<Wake<C::Method>>, Failure> {
    check_wake(panics::caught("wake", || container.wake(state))?, elapsed)
}

/// Returns the checked agenda of each of `rooms`: see [`Agendas::agendas`](crate::Agendas::agendas). Runs the container's code.
pub fn agendas<C: Container>(
    container: &C,
    state: &C::State,
    asked: (&[Option<RoomName>], bool),
    elapsed: Duration,
) -> Vec<Agenda<C::Method>> {
    agendas_since(container, state, asked, &[], elapsed)
}

/// Like [`agendas`], but the container may list only the effects that have changed `since` each room's bookmark.
pub fn agendas_since<C: Container>(
    container: &C,
    state: &C::State,
    (rooms, is_whole): (&[Option<RoomName>], bool),
    since: &[Option<Bookmark>],
    elapsed: Duration,
) -> Vec<Agenda<C::Method>> {
    let failed = |failure: &Failure| Agenda {
        wake: Err(failure.clone()),
        effects: Err(failure.clone()),
        listing: Listing::default(),
        presence: Err(failure.clone()),
        is_ended: Err(failure.clone()),
        jobs: Vec::new(),
    };
    let check = |mut agenda: Agenda<C::Method>| {
        let mut is_valid = |effect: &Effect<C::Method>| {
            let Err(failure) = check_effect(effect, elapsed) else { return true };
            let id = effect.id.clone();
            let kind = Some(effect.kind.clone());
            agenda.listing.invalid.push(InvalidEffect { id, kind, failure });
            false
        };
        if let Ok(effects) = &mut agenda.effects {
            effects.retain(&mut is_valid);
        }
        Agenda { wake: agenda.wake.and_then(|wake| check_wake(wake, elapsed)), ..agenda }
    };
    match panics::caught("wake", || container.runtime().agendas(state, rooms, is_whole, since)) {
        Ok(agendas) => agendas.into_iter().map(check).collect(),
        Err(failure) => rooms.iter().map(|_| failed(&failure)).collect(),
    }
}

/// Returns the whole agenda of a state, or of each of its rooms. Runs the container's code for a few rooms at a time.
pub fn all_agendas<C: Container>(
    container: &C,
    state: &C::State,
    elapsed: Duration,
) -> impl Iterator<Item = (Option<RoomName>, Agenda<C::Method>)> {
    let rooms = container.rooms().map_or_else(|| vec![None], |it| it.names(state).into_iter().map(Some).collect());
    let mut next = 0;
    std::iter::from_fn(move || {
        let asked = rooms.get(next..rooms.len().min(next + ROOMS_PER_CALL)).filter(|asked| !asked.is_empty())?;
        // A container may stop after a slow room.
        let agendas = agendas(container, state, (asked, true), elapsed);
        next += agendas.len().max(1);
        Some(Vec::from_iter(asked.iter().cloned().zip(agendas)))
    })
    .flatten()
}

/// Checks that the container can compute the agenda of a state, or of each of its rooms.
///
/// # Errors
/// Returns the first failure.
pub fn check_agendas<C: Container>(container: &C, state: &C::State, elapsed: Duration) -> Result<(), Failure> {
    all_agendas(container, state, elapsed).try_for_each(|(room, agenda)| {
        let Some(Failure { message, at }) = agenda.failure().cloned() else { return Ok(()) };
        let prefix = room.map(|room| format!("room {room:?}: ")).unwrap_or_default();
        Err(Failure { message: prefix + &message, at })
    })
}

fn check_effect<M>(Effect { id, until, .. }: &Effect<M>, elapsed: Duration) -> Result<(), Failure> {
    let is_valid =
        |(at, byte): (usize, u8)| if [8, 13, 18, 23].contains(&at) { byte == b'-' } else { byte.is_ascii_hexdigit() };
    let message = if id.len() != 36 || !id.bytes().enumerate().all(is_valid) {
        format!("the id {:?} of an effect is not a UUID: draw it with `uuid()`", &id[..id.floor_char_boundary(80)])
    } else if until.is_some_and(|until| until > elapsed.saturating_add(WAKE_MAX)) {
        format!("`until` of the effect {id} is over 20 years ahead: it counts as `elapsed` does, not from 1970")
    } else {
        return Ok(());
    };
    Err(Failure { message, at: None })
}

fn check_wake<M>(wake: Option<Wake<M>>, elapsed: Duration) -> Result<Option<Wake<M>>, Failure> {
    match wake {
        Some(ref wake @ Wake { at, .. }) if wake.time_ms().is_none() && at > elapsed.saturating_add(WAKE_MAX) => {
            let message = format!(
                "wake asks for {} s, and `elapsed` is {} s: `at` counts from the beginning of the cluster, as `elapsed` does, and \
                 not from 1970, as `time` does. For a time of the wall clock, return `time` instead (in Rust: `Wake::at_time`)",
                at.as_secs(),
                elapsed.as_secs()
            );
            Err(Failure { message, at: None })
        }
        wake => Ok(wake),
    }
}

impl<C: Container> Fork<C> {
    /// Recomputes the next timer from the working copy of the state, by calling the container's `wake`.
    pub fn look_ahead(&mut self) {
        self.next_wake = next_wake(&*self.store.container, &self.store.state, self.store.stamps.elapsed);
    }

    /// Returns the timer found by the last call to `look_ahead`.
    ///
    /// # Errors
    /// Fails if the container failed or returned a time too far ahead.
    pub fn next_wake(&self) -> Result<Option<&Wake<C::Method>>, &Failure> {
        self.next_wake.as_ref().map(Option::as_ref)
    }

    /// Creates a batch that only records the current time, so that the next leader continues from that time.
    ///
    /// # Errors
    /// Fails if the batch is inconsistent with the fork's own store.
    pub fn tick(&mut self, counter: u64, stamps: Stamps, seed: u64) -> Result<Batch<C>, Halt> {
        let header = self.header(counter, stamps, seed, false);
        // Repeating the previous sweep is a no-op.
        let sweep = Record::Sweep { sessions_before: self.store.sessions.swept_before(), ids_before: Duration::ZERO };
        let batch = self.complete(header, vec![sweep]);
        self.store.advance(&batch, |_, _, _| {})?;
        Ok(batch)
    }
}
