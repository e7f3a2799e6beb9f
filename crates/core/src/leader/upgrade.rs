//! Upgrades: switching a running cluster to another version of its container's code, called an edition.
//!
//! An upgrade is a separate batch and consumes one index. The leader applies it ahead of the commit with the same
//! function as every node does afterwards, so the log alone determines which code runs at each index.

use std::sync::Arc;

use crate::api::container::Container;
use crate::api::conversion::{Conversion, ConversionError, has_mutations};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::ids::Index;
use crate::leader::fork::Fork;
use crate::log::batch::{Batch, Record};
use crate::log::edition::{self, Edition, Editions, Upgrade};
use crate::log::kept_tables::KeptTables;
use crate::log::level::REPAIR_LEVEL;
use crate::log::roster::Roster;
use crate::state::all_rooms::Sweep;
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

    /// Returns the step of an upgrade to `next`. It is a rollback if `next` is the current code or has run before it. Only a
    /// conversion removes the timers and effects of mutations, so a return to code without mutations does not count.
    #[doc(hidden)]
    #[must_use]
    pub fn conversion_to<'a>(&'a self, next: &'a C) -> Conversion<'a, C> {
        let before = &*self.container;
        let since = self.returns_to(next);
        let is_rollback = since.is_some() && has_mutations(before) == has_mutations(next);
        let converted_at = since.iter().flatten().find(|edition| edition.has_converted).map(|edition| edition.index);
        Conversion { before, next, is_rollback, converted_at }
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

    /// Returns the rooms that are awake, or the whole state, as a conversion would leave them. For `is_trial`, see
    /// [`Container::take_over`].
    ///
    /// # Errors
    /// The error says why the conversion is impossible.
    #[doc(hidden)]
    pub fn converted(&self, conversion: Conversion<'_, C>, is_trial: bool) -> Result<Arc<C::State>, ConversionError> {
        conversion.apply_to_awake(&self.state, self.sleeping.count(), is_trial)
    }

    /// Returns the sweep that a conversion leaves.
    ///
    /// # Errors
    /// Fails if the sweep of an earlier upgrade must end first.
    #[doc(hidden)]
    pub fn sweep_after(&self, conversion: Conversion<'_, C>) -> Result<Option<Sweep<C>>, ConversionError> {
        if self.sleeping.count() == 0 {
            return Ok(None);
        }
        let since = self.index.next();
        let Conversion { next, is_rollback, .. } = conversion;
        let earlier = match self.sweep.as_ref().and_then(|sweep| sweep.earlier.clone()) {
            // A rollback finds the older rows as it left them, and takes the newer ones as it takes awake rooms.
            Some((_, writer)) if is_rollback && !Conversion::between(&*writer, next).changes_rooms() => None,
            Some((index, _)) if conversion.changes_rooms() => return Err(ConversionError::UnfinishedSweep(index)),
            Some(earlier) => Some(earlier),
            None if is_rollback || !conversion.changes_rooms() => None,
            None => Some((since, self.container.clone())),
        };
        Ok(Some(Sweep { since, earlier }))
    }

    /// Hands the store to other code without an upgrade, for a new cluster. `converted` is the result of
    /// [`converted`](Self::converted). The cluster's first leader converts the sleeping rooms.
    ///
    /// # Errors
    /// As [`sweep_after`](Self::sweep_after).
    #[doc(hidden)]
    pub fn change_code(&mut self, next: Arc<C>, converted: Arc<C::State>) -> Result<(), ConversionError> {
        self.sweep = self.sweep_after(Conversion::between(&self.container, &next))?;
        self.editions = Editions::default();
        self.kept_tables = KeptTables::default();
        self.switch_to(next, converted);
        if self.sweep.as_ref().is_some_and(|sweep| sweep.earlier.is_some()) {
            // The time shows whether a purge has happened during the sweep.
            self.editions.add(Edition { time_ms: self.stamps.time_ms, ..self.first_edition() }, None);
        }
        Ok(())
    }

    fn switch_to(&mut self, container: Arc<C>, state: Arc<C::State>) {
        self.code = container.code();
        self.container = container;
        self.state = state;
        // The new edition may encode the same call differently.
        self.sessions.chosen.trust_ids();
    }

    /// Loads the code of an upgrade.
    fn container_of(&self, upgrade: &Upgrade) -> Result<Arc<C>, Halt> {
        upgrade.container(&*self.container).map_err(|message| match edition::version(upgrade.code()) {
            Some(got) => Halt::Version { came: got, is: self.container.version() },
            None => Halt::Reducer { index: self.index, failure: Failure { message, at: None } },
        })
    }

    /// Applies an upgrade batch: switches to the new code and migrates the state. `migrated` is the migrated state, if
    /// already known.
    pub(crate) fn apply_upgrade(
        &mut self,
        batch: &Batch<C>,
        upgrade: &Upgrade,
        migrated: Option<Arc<C::State>>,
    ) -> Result<Changes<C>, Halt> {
        let base = self.index;
        let failed = |error: ConversionError| Halt::Reducer { index: base, failure: error.into() };
        let container = self.container_of(upgrade)?;
        let conversion = self.conversion_to(&container);
        let state = match migrated {
            Some(migrated) => migrated,
            None => self.converted(conversion, false).map_err(failed)?,
        };
        let has_converted = conversion.is_irreversible(&self.state, &state);
        self.sweep = self.sweep_after(conversion).map_err(failed)?;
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
            has_converted,
        };
        self.editions.add(edition, self.container.edition());
        self.switch_to(container, state);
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
        self.upgrade_if(counter, stamps, seed, upgrade, |_, _| Ok::<_, Failure>(()))
    }

    /// Like [`upgrade`](Self::upgrade), but only if `accept` agrees. That gets the conversion, and the state before and after it.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade), or the error of `accept`.
    #[doc(hidden)]
    pub fn upgrade_if<E: From<ConversionError>>(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        upgrade: Upgrade,
        accept: impl FnOnce(Conversion<'_, C>, [&C::State; 2]) -> Result<(), E>,
    ) -> Result<Batch<C>, E> {
        let failed = |halt| match halt {
            Halt::Reducer { failure, .. } => ConversionError::Failed(failure),
            halt => ConversionError::Failed(Failure { message: halt.to_string(), at: None }),
        };
        let container = self.store.container_of(&upgrade).map_err(failed)?;
        let conversion = self.store.conversion_to(&container);
        self.store.sweep_after(conversion)?;
        let converted = self.store.converted(conversion, true)?;
        accept(conversion, [&self.store.state, &converted])?;

        let header = self.header(counter, stamps, seed, false);
        let batch = self.complete(header, vec![Record::Roster(Roster::of_upgrade(upgrade))]);
        let mut next = self.store.clone();
        let upgrade = batch.upgrade().expect("it was put in");
        next.apply_upgrade(&batch, upgrade, Some(converted)).map_err(failed)?;
        self.replace_store(next);
        Ok(batch)
    }
}
