//! The agenda of a state: everything that it asks the leader to do without a caller.

use std::sync::Arc;

use crate::api::effects::{Bookmark, Effect, Effects, Listing};
use crate::api::job::Job;
use crate::api::wake::Wake;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::room::RoomName;

/// The users whom a state records as present. See [`Container::presence`](crate::Container::presence).
pub struct Presence<M> {
    #[doc(hidden)]
    pub users: Vec<String>,
    #[doc(hidden)]
    pub method: Box<dyn Fn(Vec<String>, Vec<String>) -> M + Send + Sync>,
}

impl<M> Presence<M> {
    /// Takes the ids of the users whom the state records as present. When other users are present, the leader performs
    /// `method(arrived, left)`, whose action must update the record.
    pub fn new(
        users: impl IntoIterator<Item = impl Into<String>>,
        method: impl Fn(Vec<String>, Vec<String>) -> M + Send + Sync + 'static,
    ) -> Presence<M> {
        Presence { users: users.into_iter().map(Into::into).collect(), method: Box::new(method) }
    }
}

/// Computes the agendas of a state of type `S`, whose calls have the type `M`.
#[doc(hidden)]
pub trait Agendas<S, M> {
    /// Returns the agenda of each of `rooms`, which must exist. A container without rooms gets only `None`. Unless
    /// `is_whole` is set, only the timers and the jobs are needed. An implementation may stop after a room that took long, and return
    /// fewer agendas, but at least one.
    ///
    /// `since` is empty, or has each room's bookmark from its last listing, if any. Only in the second case may effects be
    /// listed by their changes, or in parts.
    fn agendas(
        &self,
        state: &S,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<M>>;

    /// Returns whether the effect `id`, whose outcome `method` records, is open.
    fn is_effect_open(&self, state: &S, method: &M, id: &Arc<str>) -> bool;

    /// Returns the whole agenda of a state without rooms.
    fn sole_agenda(&self, state: &S) -> Agenda<M> {
        self.agendas(state, &[None], true, &[]).pop().unwrap_or_default()
    }
}

/// The timer, open effects, jobs, present users and end of one room, or of the whole state of a container without rooms. Each
/// part can fail without affecting the others.
#[doc(hidden)]
pub struct Agenda<M> {
    /// The next timer.
    pub wake: Result<Option<Wake<M>>, Failure>,
    /// The valid open effects, or those of them that `listing` describes.
    pub effects: Result<Vec<Effect<M>>, Failure>,
    /// How `effects` relates to earlier listings.
    pub listing: Listing,
    /// The present users, if the container tracks them.
    pub presence: Result<Option<Presence<M>>, Failure>,
    /// Whether the room may be removed once it has no open effects or jobs.
    pub is_ended: Result<bool, Failure>,
    /// The open jobs that the room has started.
    pub jobs: Vec<Job<M>>,
}

impl<M> Default for Agenda<M> {
    fn default() -> Self {
        Agenda {
            wake: Ok(None),
            effects: Ok(Vec::new()),
            listing: Listing::default(),
            presence: Ok(None),
            is_ended: Ok(false),
            jobs: Vec::new(),
        }
    }
}

impl<M: 'static> Agenda<M> {
    /// Converts the methods for a wrapper with another method type.
    #[must_use]
    pub fn map<N>(self, wrap: impl Fn(M) -> N + Clone + Send + Sync + 'static) -> Agenda<N> {
        let effect = |Effect { id, kind, arguments, until, method, count }: Effect<M>| {
            let count = count.map(|count| count.map(wrap.clone()));
            let wrap = wrap.clone();
            Effect { id, kind, arguments, until, method: Box::new(move |outcome| wrap(method(outcome))), count }
        };
        let presence = |Presence { users, method }: Presence<M>| {
            let wrap = wrap.clone();
            Presence { users, method: Box::new(move |arrived, left| wrap(method(arrived, left))) }
        };
        Agenda {
            jobs: self.jobs.into_iter().map(|job| job.map(wrap.clone())).collect(),
            wake: self.wake.map(|wake| wake.map(|Wake { at, method }| Wake { at, method: wrap(method) })),
            effects: self.effects.map(|effects| effects.into_iter().map(effect).collect()),
            presence: self.presence.map(|it| it.map(presence)),
            listing: self.listing,
            is_ended: self.is_ended,
        }
    }

    /// Adds the open effects of a whole list to `effects`.
    ///
    /// # Panics
    /// Panics with the failure of their listing.
    pub fn add_effects_to(self, effects: &mut Effects<M>) {
        effects.extend(panics::resumed(self.effects), self.listing.invalid);
    }

    /// Returns whether the state asks for nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Agenda { wake: Ok(None), effects: Ok(effects), presence: Ok(None), is_ended: Ok(false), .. } if effects.is_empty())
            && self.jobs.is_empty()
            && self.listing.invalid.is_empty()
            && !self.listing.has_more
            && self.listing.failed_timer.is_none()
    }

    /// Returns the failure of the first part that failed.
    #[must_use]
    pub fn failure(&self) -> Option<&Failure> {
        let Agenda { wake, effects, listing, presence, is_ended, .. } = self;
        let effects = effects.as_ref().err().or(listing.invalid.first().map(|effect| &effect.failure));
        wake.as_ref().err().or(effects).or(presence.as_ref().err()).or(is_ended.as_ref().err())
    }
}
