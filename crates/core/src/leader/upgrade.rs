//! Upgrades: switching a running cluster to another version of its container's code, called an edition.
//!
//! An upgrade is a separate batch and consumes one index. The leader applies it ahead of the commit with the same
//! function as every node does afterwards, so the log alone determines which code runs at each index.

use std::sync::Arc;

use crate::api::addressing::{check_kinds, kind_versions, kinds, methods_beyond, sorts_rooms};
use crate::api::container::{Container, holds};
use crate::api::hints;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::ids::Index;
use crate::leader::fork::Fork;
use crate::log::batch::{Batch, Record};
use crate::log::edition::{self, Edition, Editions, Upgrade};
use crate::log::level::REPAIR_LEVEL;
use crate::log::roster::Roster;
use crate::state::all_rooms::{NEEDS_VERSION, Sweep, converts, has_mutations};
use crate::state::store::{Changes, Halt, Store};

impl<C: Container> Store<C> {
    /// Returns the code versions that the cluster has run, with the current one last. Only the latest 1,024 are kept.
    #[must_use]
    pub fn editions(&self) -> Vec<Edition> {
        if self.editions.ran.is_empty() { vec![self.first_edition()] } else { self.editions.ran.to_vec() }
    }

    /// Describes the code that the cluster was founded with. Valid only before the first upgrade.
    fn first_edition(&self) -> Edition {
        let by = Arc::from("");
        let note = Arc::from("");
        Edition {
            code: self.code,
            version: self.container.version(),
            index: Index(0),
            time_ms: 0,
            by,
            note,
            has_converted: false,
        }
    }

    /// Returns the container code that ran before the latest upgrade, if it is stored.
    #[must_use]
    pub fn former_edition(&self) -> Option<&Arc<[u8]>> {
        self.editions.former.as_ref()
    }

    /// Returns the digest of the running container code, as the cluster's batches and snapshots carry it.
    #[must_use]
    pub fn code(&self) -> Digest {
        self.code
    }

    /// Returns the code to include in snapshots.
    ///
    /// Returns `None` if the code is compiled into the program, or if the cluster identifies it by the
    /// [digest of an earlier release](Container::earlier_codes). In the latter case a release that predates upgrades
    /// may have to read the snapshot.
    #[must_use]
    pub fn carried(&self) -> Option<Arc<[u8]>> {
        (self.code == self.container.code()).then(|| self.container.edition()).flatten()
    }

    /// Creates a store with the initial state, for replaying a log that starts with this version and code digest.
    ///
    /// # Errors
    /// Fails if neither `container` nor its other version matches.
    pub fn beginning(container: Arc<C>, version: u32, code: Digest) -> Result<Store<C>, Halt> {
        let container = Halt::maker(&*container, version, code)?.map_or(container, Arc::new);
        Ok(Store { code, ..Store::new(container) })
    }

    /// Returns whether an upgrade to `next` is a rollback: `next` is the current code or code that ran before it, and
    /// would receive the state without running `migrate`. Only a conversion removes the timers and effects of mutations, so a
    /// return to code without mutations does not count.
    #[must_use]
    pub fn goes_back_to(&self, next: &C) -> bool {
        self.returns_to(next).is_some() && has_mutations(&*self.container) == has_mutations(next)
    }

    /// Returns the upgrades since `next` last ran. Returns `None` unless `next` is the current code or ran before it.
    fn returns_to(&self, next: &C) -> Option<Vec<Edition>> {
        let mut ran = self.editions();
        let is = |container: &C, edition: &Edition| Halt::check_code(container, edition.version, edition.code).is_ok();
        let first = |container| ran.iter().position(|edition| is(container, edition));
        let is_older = first(next)? <= first(&self.container)?;
        let last = ran.iter().rposition(|edition| is(next, edition))?;
        is_older.then(|| ran.split_off(last + 1))
    }

    /// Returns the first part of `next` whose version is lower than the running one: its description, and both versions.
    #[doc(hidden)]
    #[must_use]
    pub fn lowered_version(&self, next: &C) -> Option<(String, u32, u32)> {
        // The kinds to which rooms are sorted may be new, so they have no earlier version.
        if kinds(next).is_empty() || kinds(&*self.container).is_empty() {
            let is = self.container.version();
            let comes = next.version();
            return (comes < is).then(|| ("the new code".into(), is, comes));
        }
        let (kind, is) = kind_versions(&*self.container, next).find(|(kind, is)| kind.version < *is)?;
        Some((format!("the kind {}", kind.name), is, kind.version))
    }

    /// Returns the state as it would be after an upgrade to `next`. In a rollback the state is unchanged, because the
    /// older code's `migrate` expects even older states. For `is_trial`, see [`Container::take_over`].
    ///
    /// # Errors
    /// Fails if `migrate` fails. A trial also fails if `next` is older code or has a lower version, and an upgrade has
    /// converted the state since.
    pub fn taken_up_by(&self, next: &C, is_trial: bool) -> Result<Arc<C::State>, Failure> {
        if next.rooms().is_some() != self.container.rooms().is_some() {
            return Err(Failure { message: crate::api::room_access::ROOMS_CHANGED.into(), at: None });
        }
        if self.sleeping.count() > 0 && sorts_rooms(&*self.container, next) {
            let message = "sleeping rooms cannot be sorted into kinds: start the nodes without `--rooms-awake`, and \
                upgrade once all rooms are awake";
            return Err(Failure { message: message.into(), at: None });
        }
        let since = self.returns_to(next).unwrap_or_default();
        if let Some(Edition { index, .. }) = since.iter().find(|edition| is_trial && edition.has_converted) {
            let message = format!(
                "cannot go back: the upgrade at index {index} converted the state, and the earlier code does not know its shape. Give \
                 that code `version` {} and a `migrate` that converts the state back, and upgrade to it",
                self.container.version().saturating_add(1)
            );
            return Err(Failure { message, at: None });
        }
        if self.goes_back_to(next) {
            let rooms = next.rooms().filter(|rooms| !rooms.kinds().is_empty()).map(|rooms| rooms.names(&self.state));
            let checked = check_kinds(kinds(next), rooms.iter().flatten().map(|room| &**room), false);
            return checked.map(|()| self.state.clone()).map_err(|message| Failure { message, at: None });
        }
        if let Some((subject, is, comes)) = self.lowered_version(next)
            && is_trial
            && self.editions.ran.iter().any(|edition| edition.has_converted)
        {
            let message = format!(
                "{subject} has version {comes}, and the state was converted for version {is}: is it from an \
                 old branch? If it handles the current shape of the state, keep `migrate` and `version` {is} in \
                 it; if it converts the state, give it a higher version"
            );
            return Err(Failure { message, at: None });
        }
        let mut state = C::State::clone(&self.state);
        next.take_over(&self.container, &mut state, is_trial)?;
        let is_unchanged = || hints::extends(next, &self.state, &state) && hints::extends(next, &state, &self.state);
        if is_trial && self.sleeping.count() > 0 && !converts(&*self.container, next) && !is_unchanged() {
            return Err(Failure { message: NEEDS_VERSION.into(), at: None });
        }
        Ok(Arc::new(state))
    }

    /// Returns whether `next` has a `migrate` for another version. That is a conversion even if `migrate` changes nothing: a
    /// list that it converts may have been empty.
    #[doc(hidden)]
    #[must_use]
    pub fn changes_shape(&self, next: &C) -> bool {
        hints::migrates(next)
            && match kinds(next) {
                [] => next.version() != self.container.version(),
                _ => kind_versions(&*self.container, next).any(|(kind, before)| kind.version != before),
            }
    }

    /// Returns whether an upgrade to `next`, which yields the state `converted`, rules out a rollback. See
    /// [`Edition::has_converted`].
    #[doc(hidden)]
    #[must_use]
    pub fn would_convert(&self, next: &C, converted: &C::State) -> bool {
        !self.goes_back_to(next) && (self.changes_shape(next) || !hints::extends(next, &self.state, converted))
    }

    /// Returns the sweep that an upgrade to `next` leaves, or `Err` with the index of the upgrade whose sweep must end first.
    #[doc(hidden)]
    #[allow(clippy::missing_errors_doc, reason = "the summary says when")]
    pub fn sweep_after(&self, next: &C) -> Result<Option<Sweep<C>>, Index> {
        if self.sleeping.count() == 0 {
            return Ok(None);
        }
        let since = self.index.next();
        let earlier = match self.sweep.as_ref().and_then(|sweep| sweep.earlier.clone()) {
            // A rollback finds the older rows as it left them, and takes the newer ones as it takes awake rooms.
            Some((_, before)) if self.goes_back_to(next) && !converts(&*before, next) => None,
            Some((index, _)) if converts(&*self.container, next) => return Err(index),
            Some(earlier) => Some(earlier),
            None if self.goes_back_to(next) || !converts(&*self.container, next) => None,
            None => Some((since, self.container.clone())),
        };
        Ok(Some(Sweep { since, earlier }))
    }

    /// Applies an upgrade batch: switches to the new code and migrates the state. `migrated` is the migrated state, if
    /// already known. `is_trial` is true when the leader tests the upgrade before proposing it.
    pub(crate) fn apply_upgrade(
        &mut self,
        batch: &Batch<C>,
        upgrade: &Upgrade,
        migrated: Option<Arc<C::State>>,
        is_trial: bool,
    ) -> Result<Changes<C>, Halt> {
        let base = self.index;
        let failed = |failure| Halt::Reducer { index: base, failure };
        let container =
            upgrade.container(&*self.container).map_err(|message| match edition::version(upgrade.code()) {
                Some(got) => Halt::Version { came: got, is: self.container.version() },
                None => failed(Failure { message, at: None }),
            })?;
        let state = match migrated {
            Some(migrated) => migrated,
            None => self.taken_up_by(&container, is_trial).map_err(failed)?,
        };
        self.sweep = self.sweep_after(&container).map_err(|index| {
            failed(Failure { message: format!("sleeping rooms are still being adapted to the upgrade at index {index}: upgrade again once `conflux status` no longer shows that"), at: None })
        })?;
        self.advance(batch, |_, _, _| {})?;
        if self.editions.ran.is_empty() {
            self.editions.add(self.first_edition(), None);
        }
        if self.level >= REPAIR_LEVEL {
            let kept = batch.addendum().map_or(&[][..], |addendum| &addendum.kept_tables);
            let previous = self.editions.ran.last().map_or(Index(0), |edition| edition.index);
            self.kept_tables.note_upgrade(kept, previous, self.index);
        }
        let edition = Edition {
            code: container.code(),
            version: container.version(),
            index: self.index,
            time_ms: self.stamps.time_ms,
            by: upgrade.by().clone(),
            note: upgrade.note().clone(),
            has_converted: self.would_convert(&container, &state),
        };
        self.editions.add(edition, self.container.edition());
        self.code = container.code();
        self.container = container;
        self.state = state;
        // The new edition may encode the same call differently.
        self.sessions.chosen.trust_ids();
        Ok(Changes::new(batch, base).ending_at(self.index))
    }

    /// Appends the running `code` and the record of past upgrades to a snapshot's metadata.
    pub(crate) fn write_editions(&self, code: &[u8], table: &mut Vec<u8>) {
        table.put_bytes(code);
        self.editions.encode(table);
    }

    pub(crate) fn read_editions(reader: &mut Reader<'_>) -> Result<(Arc<[u8]>, Editions), CodecError> {
        Ok((reader.bytes("an edition")?.into(), Editions::decode(reader)?))
    }
}

impl<C: Container> Fork<C> {
    /// Creates an upgrade batch and switches the leader's working copy to the new code. On error, the working copy is
    /// unchanged.
    ///
    /// # Errors
    /// Fails if the code cannot be loaded or cannot convert the state.
    pub fn upgrade(&mut self, counter: u64, stamps: Stamps, seed: u64, upgrade: Upgrade) -> Result<Batch<C>, Failure> {
        let header = self.header(counter, stamps, seed, false);
        let batch = self.complete(header, vec![Record::Roster(Roster::of_upgrade(upgrade))]);
        let mut next = self.store.clone();
        let upgrade = batch.upgrade().expect("it was put in");
        next.apply_upgrade(&batch, upgrade, None, true).map_err(|halt| match halt {
            Halt::Reducer { failure, .. } => failure,
            halt => Failure { message: halt.to_string(), at: None },
        })?;
        self.replace_store(next);
        Ok(batch)
    }

    /// Like `upgrade`, but only if no method is removed, the state loses nothing, a rollback stays possible and the
    /// invariant holds.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade), or if one of these conditions is violated.
    pub fn upgrade_safely(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        upgrade: Upgrade,
    ) -> Result<Batch<C>, Failure> {
        let before = self.store.clone();
        let batch = self.upgrade(counter, stamps, seed, upgrade)?;
        let now = self.store.container.clone();
        let gone = methods_beyond(&*before.container, &now);
        let lost = match gone.is_empty() {
            false => format!("these methods would be removed: {}", gone.join(", ")),
            true if !hints::extends(&*now, &before.state, &self.store.state) => {
                "`migrate` changes what is in the state".into()
            }
            true if self.store.editions.ran.last().is_some_and(|edition| edition.has_converted) => {
                "there is no way back after a `migrate` for a new `version`".into()
            }
            true => match holds(&*now, &self.store.state) {
                Ok(()) => return Ok(batch),
                Err(broken) => format!("the invariant would not hold: {broken}"),
            },
        };
        self.replace_store(before);
        Err(Failure {
            message: format!("{lost}. If that is intended, upgrade with `conflux upgrade APP.js --force`"),
            at: None,
        })
    }
}
