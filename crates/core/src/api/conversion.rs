//! The one way in which a state moves from one version of a container's code to another.

use std::sync::Arc;

use crate::api::addressing::{check_kinds, kind_versions, kinds, sorts_rooms};
use crate::api::container::Container;
use crate::api::room_access::ROOMS_CHANGED;
use crate::api::{hints, room_kind};
use crate::base::failure::Failure;
use crate::base::ids::Index;
use crate::base::panics;
use crate::base::room::RoomName;
use crate::value::payload::Payload;

/// The reason why a state cannot move to other code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// Only one of the two versions has rooms.
    #[error("{ROOMS_CHANGED}")]
    RoomsChanged,
    /// The new code introduces kinds while rooms sleep.
    #[error(
        "sleeping rooms cannot be sorted into kinds: start the nodes without `--rooms-awake`, and upgrade once all rooms \
         are awake"
    )]
    SortsSleepingRooms,
    /// The new code has run before the upgrade at `index`, which has converted the state.
    #[error(
        "cannot go back: the upgrade at index {index} converted the state, and the earlier code does not know its shape. \
         Give that code `version` {next_version} and a `migrate` that converts the state back, and upgrade to it"
    )]
    NoWayBack {
        /// The index of that upgrade.
        index: Index,
        /// The lowest version that is higher than the running one.
        next_version: u32,
    },
    /// The new code, or one of its kinds, has a lower version than the state.
    #[error(
        "{subject} has version {version}, but the state has the shape of version {present}: keep the newer `version` and its \
         `migrate` in the code. To return to the old shape, give the code a `version` above {present} and a `migrate` that \
         converts the state back"
    )]
    LowerVersion {
        /// The code or its kind, for the message.
        subject: String,
        /// Its version.
        version: u32,
        /// The version of the state.
        present: u32,
    },
    /// `migrate` changes rooms although no version changes, while rooms sleep.
    #[error("`migrate` changes rooms, but runs for those that sleep only with a new `version`: raise it")]
    NeedsVersion,
    /// Sleeping rooms still have the shape from before the upgrade at this index.
    #[error(
        "sleeping rooms are still being adapted to the upgrade at index {0}: try again once `conflux status` no longer shows that"
    )]
    UnfinishedSweep(Index),
    /// `migrate` has failed, or a room has no kind.
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl From<ConversionError> for Failure {
    fn from(error: ConversionError) -> Failure {
        match error {
            ConversionError::Failed(failure) => failure,
            other => Failure { message: other.to_string(), at: None },
        }
    }
}

/// Returns whether a container has [mutations](crate::mutation).
pub fn has_mutations<C: Container>(container: &C) -> bool {
    container.runtime().has_mutations()
}

/// Converts a state of which only the version is known, and not the code.
pub(crate) fn migrate_from<C: Container>(version: u32, next: &C, state: &mut C::State) -> Result<(), Failure> {
    panics::caught("migrate", || next.migrate(version, state))
}

/// The step from the code that has written a state to the code that continues with it.
/// [`Store::conversion_to`](crate::Store::conversion_to) also considers the code that a cluster has run.
pub struct Conversion<'a, C> {
    /// The code that has written the state.
    pub before: &'a C,
    /// The code that continues with it.
    pub next: &'a C,
    /// Whether `next` has run before. It then gets the state unchanged, because its `migrate` expects even older states.
    pub is_rollback: bool,
    /// The first upgrade that has converted the state since `next` last ran.
    pub(crate) converted_at: Option<Index>,
}

impl<C> Clone for Conversion<'_, C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for Conversion<'_, C> {}

impl<'a, C: Container> Conversion<'a, C> {
    /// Returns the step to code that has not run before.
    pub fn between(before: &'a C, next: &'a C) -> Self {
        Conversion { before, next, is_rollback: false, converted_at: None }
    }

    /// Returns whether the rooms get kinds, and so may get other names.
    #[must_use]
    pub fn sorts_rooms(&self) -> bool {
        sorts_rooms(self.before, self.next)
    }

    /// Returns whether both containers have the same version, and the same kinds with the same versions.
    #[must_use]
    pub fn keeps_versions(&self) -> bool {
        let versions =
            |it: &C| (it.version(), Vec::from_iter(kinds(it).iter().map(|kind| (kind.name.clone(), kind.version))));
        versions(self.before) == versions(self.next)
    }

    /// Returns whether the two containers expect different rooms: a version, the kinds or an initial state differs, or only one
    /// has mutations. Sleeping rooms are converted only then.
    #[must_use]
    pub fn changes_rooms(&self) -> bool {
        let initial = |container: &C| {
            let rooms = container.rooms()?;
            let empty = container.initial();
            let save = |room: RoomName| Some((room.clone(), rooms.save_room(&empty, &room).ok()?.into()));
            let saved: Option<Vec<_>> = room_kind::one_of_each(rooms.kinds(), "any").into_iter().map(save).collect();
            // Unlike the bytes, the digest does not depend on the order of a `HashMap`.
            Payload::digest(&rooms.state_of(&empty, &saved?).ok()?).ok()
        };
        let has_same_initial = || initial(self.before).is_some_and(|it| Some(it) == initial(self.next));
        !self.keeps_versions()
            || has_mutations(self.before) != has_mutations(self.next)
            || !panics::caught("writing it", has_same_initial).unwrap_or(false)
    }

    /// Returns whether a `migrate` runs for a new version. The state then has a new shape, even if nothing in it has changed,
    /// because a list that `migrate` converts may have been empty.
    #[must_use]
    pub fn has_new_shape(&self) -> bool {
        let has_new_version = match kinds(self.next) {
            [] => self.next.version() != self.before.version(),
            _ => kind_versions(self.before, self.next).any(|(kind, before)| kind.version != before),
        };
        !self.is_rollback && has_new_version && hints::migrates(self.next)
    }

    /// Returns whether the earlier code could not continue once `state` has become `converted`.
    pub fn is_irreversible(&self, state: &C::State, converted: &C::State) -> bool {
        self.has_new_shape() || !(self.is_rollback || hints::extends(self.next, state, converted))
    }

    /// Converts any set of rooms, or the state of a container without rooms. For `is_trial`, see [`Container::take_over`].
    ///
    /// # Errors
    /// Fails if `migrate` fails, or if a room would have no kind.
    pub fn apply(&self, mut state: C::State, is_trial: bool) -> Result<C::State, Failure> {
        if !self.is_rollback {
            self.next.take_over(self.before, &mut state, is_trial)?;
        } else if let Some(rooms) = self.next.rooms().filter(|rooms| !rooms.kinds().is_empty()) {
            let names = rooms.names(&state);
            let checked = check_kinds(rooms.kinds(), names.iter().map(|room| &**room), false);
            checked.map_err(|message| Failure { message, at: None })?;
        }
        Ok(state)
    }

    /// Converts the rooms that are awake in a state with `asleep` further ones. Only a trial checks whether the step is wise,
    /// because an upgrade that is in the log is never refused.
    ///
    /// # Errors
    /// The error says why the step is impossible.
    pub fn apply_to_awake(
        &self,
        state: &Arc<C::State>,
        asleep: u64,
        is_trial: bool,
    ) -> Result<Arc<C::State>, ConversionError> {
        if self.next.rooms().is_some() != self.before.rooms().is_some() {
            return Err(ConversionError::RoomsChanged);
        }
        if asleep > 0 && self.sorts_rooms() {
            return Err(ConversionError::SortsSleepingRooms);
        }
        if is_trial {
            self.check_direction()?;
        }
        let converted = self.apply(C::State::clone(state), is_trial)?;
        if self.is_rollback {
            return Ok(state.clone());
        }
        if is_trial && asleep > 0 {
            self.check_for_sleepers(state, &converted)?;
        }
        Ok(Arc::new(converted))
    }

    /// Checks that the new code knows the shape of the state.
    ///
    /// # Errors
    /// Fails if the state has a later shape.
    pub fn check_direction(&self) -> Result<(), ConversionError> {
        if let Some(index) = self.converted_at {
            return Err(ConversionError::NoWayBack { index, next_version: self.before.version().saturating_add(1) });
        }
        // The kinds to which rooms are sorted may be new, so they have no earlier version.
        let lowered = if kinds(self.next).is_empty() || kinds(self.before).is_empty() {
            let (version, present) = (self.next.version(), self.before.version());
            let has_ignored_version = self.next.runtime().ignored_version().is_some();
            let subject = if has_ignored_version { "without a `migrate`, the new code" } else { "the new code" };
            (version < present).then(|| (subject.to_owned(), version, present))
        } else {
            let lowered = kind_versions(self.before, self.next).find(|(kind, present)| kind.version < *present);
            lowered.map(|(kind, present)| (format!("the kind {}", kind.name), kind.version, present))
        };
        match lowered {
            Some((subject, version, present)) if !self.is_rollback => {
                Err(ConversionError::LowerVersion { subject, version, present })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the change from `state` to `converted` is one that sleeping rooms may get, too.
    ///
    /// # Errors
    /// Fails if the change needs a new version.
    pub fn check_for_sleepers(&self, state: &C::State, converted: &C::State) -> Result<(), ConversionError> {
        if self.is_rollback || !self.keeps_versions() {
            return Ok(());
        }
        let keeps_values = hints::extends(self.next, state, converted);
        let adds_keys = || !hints::extends(self.next, converted, state);
        if !keeps_values || (adds_keys() && !self.changes_rooms()) {
            return Err(ConversionError::NeedsVersion);
        }
        Ok(())
    }
}
