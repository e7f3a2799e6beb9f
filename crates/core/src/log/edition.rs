//! Editions: complete copies of a container's code, stored in the replicated history.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::api::container::{ACTION_BYTES_MAX, Container};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::Index;

/// The failure of an upgrade whose conversion of the state is not deterministic.
pub(crate) const UNSTABLE_CONVERSION: &str = "converting the same state twice gives two different states, so the nodes would differ: does it depend on the order of a HashMap?";

/// The maximum size of a container's code in an upgrade, which has to fit in one log entry.
pub const EDITION_BYTES_MAX: usize = ACTION_BYTES_MAX;

/// The maximum size of an upgrade's note, and of its author's name.
pub const NOTE_BYTES_MAX: usize = 1024;

/// The maximum number of code versions that a cluster keeps a record of. The oldest are forgotten first.
const EDITIONS_MAX: usize = 1024;

/// Returns the bytes that stand for a compiled-in container's code in an upgrade. They contain only the version.
pub(crate) fn of_version(version: u32) -> Arc<[u8]> {
    format!(r#"{{"version":{version}}}"#).into_bytes().into()
}

/// Returns whether these bytes stand for a container in Rust.
#[doc(hidden)]
#[must_use]
pub fn is_compiled_in(edition: &[u8]) -> bool {
    version(edition).is_some_and(|version| *of_version(version) == *edition)
}

/// Parses the output of [`of_version`].
pub(crate) fn version(edition: &[u8]) -> Option<u32> {
    let digits = std::str::from_utf8(edition).ok()?.strip_prefix(r#"{"version":"#)?.strip_suffix('}')?;
    digits.parse().ok()
}

/// A switch of a running cluster to new container code. All nodes switch at the same index.
#[derive(Clone)]
pub struct Upgrade {
    /// The code, as returned by [`Container::edition`].
    code: Arc<[u8]>,
    by: Arc<str>,
    note: Arc<str>,
    /// The cached container for `code`, so that the leader does not load it again when the upgrade is committed.
    loaded: Arc<Mutex<Option<Arc<dyn Any + Send + Sync>>>>,
}

impl Upgrade {
    /// Creates an upgrade to `code`. `by` and `note` record who requested it and why; each is truncated to
    /// `NOTE_BYTES_MAX`.
    #[must_use]
    pub fn new(code: Arc<[u8]>, by: &str, note: &str) -> Upgrade {
        let cut = |text: &str| Arc::from(&text[..text.floor_char_boundary(NOTE_BYTES_MAX)]);
        Upgrade { code, by: cut(by), note: cut(note), loaded: Arc::default() }
    }

    /// Returns the new container code.
    #[must_use]
    pub fn code(&self) -> &Arc<[u8]> {
        &self.code
    }

    /// Returns the name of the upgrade's author.
    #[must_use]
    pub fn by(&self) -> &Arc<str> {
        &self.by
    }

    /// Returns the author's note, which may be empty.
    #[must_use]
    pub fn note(&self) -> &Arc<str> {
        &self.note
    }

    /// Returns the container for the new code. On first use, the current container `before` loads it; it is then
    /// cached.
    ///
    /// # Errors
    /// Returns the reason the code cannot be loaded.
    pub fn container<C: Container>(&self, before: &C) -> Result<Arc<C>, String> {
        let known = self.loaded().clone();
        if let Some(Ok(loaded)) = known.map(Arc::downcast::<C>) {
            return Ok(loaded);
        }
        let loaded = Arc::new(before.of_edition(&self.code)?);
        *self.loaded() = Some(loaded.clone());
        Ok(loaded)
    }

    fn loaded(&self) -> MutexGuard<'_, Option<Arc<dyn Any + Send + Sync>>> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the loaded container. An applied batch stays in memory for long, and would keep the heap of each past script.
    #[doc(hidden)]
    pub fn release(&self) {
        self.loaded().take();
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_bytes(&self.code);
        bytes.put_bytes(self.by.as_bytes());
        bytes.put_bytes(self.note.as_bytes());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Upgrade, CodecError> {
        let code = reader.bytes("an edition")?.into();
        let by = reader.text("who upgraded", NOTE_BYTES_MAX)?.into();
        let note = reader.text("the note of an upgrade", NOTE_BYTES_MAX)?.into();
        Ok(Upgrade { code, by, note, loaded: Arc::default() })
    }
}

impl fmt::Debug for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut upgrade = f.debug_struct("Upgrade");
        upgrade.field("bytes", &self.code.len()).field("by", &self.by).field("note", &self.note).finish_non_exhaustive()
    }
}

impl PartialEq for Upgrade {
    fn eq(&self, other: &Self) -> bool {
        (&self.code, &self.by, &self.note) == (&other.code, &other.by, &other.note)
    }
}

impl Eq for Upgrade {}

/// Describes one version of the container's code that a cluster runs or has run. Each upgrade starts a new edition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Edition {
    /// The digest of its code.
    pub code: Digest,
    /// The version that the code declares.
    pub version: u32,
    /// The action index from which this code runs; 0 for the code that the cluster was founded with.
    pub index: Index,
    /// The time of the upgrade in milliseconds since 1970; 0 for the code that the cluster was founded with.
    pub time_ms: u64,
    /// The author of the upgrade.
    pub by: Arc<str>,
    /// The author's note, which may be empty.
    pub note: Arc<str>,
    /// Whether the upgrade changed or removed existing parts of the state, or ran `migrate` for another version. If so,
    /// the cluster cannot roll back to earlier code.
    pub has_converted: bool,
}

/// The record of the code versions that a cluster has run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Editions {
    /// The code versions, oldest first and ending with the current one. Empty until the first upgrade.
    pub(crate) ran: Arc<Vec<Edition>>,
    /// The code that ran before the latest upgrade, kept for a rollback. `None` before the first upgrade, or if that
    /// code could not be stored.
    pub(crate) former: Option<Arc<[u8]>>,
}

impl Editions {
    pub(crate) fn add(&mut self, edition: Edition, former: Option<Arc<[u8]>>) {
        let ran = Arc::make_mut(&mut self.ran);
        ran.push(edition);
        ran.drain(..ran.len().saturating_sub(EDITIONS_MAX));
        self.former = former;
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.former.is_some()));
        if let Some(former) = &self.former {
            bytes.put_bytes(former);
        }
        bytes.put_varint(self.ran.len() as u64);
        for Edition { code, version, index, time_ms, by, note, .. } in self.ran.iter() {
            bytes.put_digest(*code);
            bytes.put_u32(*version);
            bytes.put_u64(index.0);
            bytes.put_u64(*time_ms);
            bytes.put_bytes(by.as_bytes());
            bytes.put_bytes(note.as_bytes());
        }
        bytes.extend(self.ran.iter().map(|edition| u8::from(edition.has_converted)));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Editions, CodecError> {
        let former = reader.flag("the edition before")?.then(|| reader.bytes("the edition before")).transpose()?;
        let count = reader.count("the editions of a history", 38)?;
        if count > EDITIONS_MAX {
            return Err(CodecError::invalid("the editions of a history", count));
        }
        let edition = |_| {
            Ok(Edition {
                code: reader.digest("an edition's code")?,
                version: reader.u32("an edition's version")?,
                index: Index(reader.u64("an edition's index")?),
                time_ms: reader.u64("an edition's time")?,
                by: reader.text("who upgraded", NOTE_BYTES_MAX)?.into(),
                note: reader.text("the note of an upgrade", NOTE_BYTES_MAX)?.into(),
                has_converted: true,
            })
        };
        let mut ran: Vec<Edition> = (0..count).map(edition).collect::<Result<_, CodecError>>()?;
        // The flags are optional. Without them, assume that every upgrade converted the state.
        if reader.left() > 0 {
            for edition in &mut ran {
                edition.has_converted = reader.flag("whether an upgrade converted the state")?;
            }
        }
        Ok(Editions { former: former.map(Arc::from), ran: ran.into() })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn editions_round_trip_and_the_oldest_are_dropped() {
        let upgrade = Upgrade::new([1, 2].into(), "ops", &"ä".repeat(NOTE_BYTES_MAX));
        assert_eq!(upgrade.note.len(), NOTE_BYTES_MAX);
        let mut bytes = Vec::new();
        upgrade.encode(&mut bytes);
        assert_eq!(Upgrade::decode(&mut Reader::new(&bytes)), Ok(upgrade));
        let mut editions = Editions::default();
        for index in 0..EDITIONS_MAX as u64 + 2 {
            let by = "ops".into();
            let note = "".into();
            let edition = Edition {
                code: Digest(7),
                version: 1,
                index: Index(index),
                time_ms: index,
                by,
                note,
                has_converted: index == 7,
            };
            editions.add(edition, (index > 0).then(|| [3].into()));
        }
        assert_eq!((editions.ran.len(), editions.ran[0].index), (EDITIONS_MAX, Index(2)));
        let mut bytes = Vec::new();
        editions.encode(&mut bytes);
        assert_eq!(Editions::decode(&mut Reader::new(&bytes)), Ok(editions));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = Upgrade::decode(&mut Reader::new(&bytes));
            let _ = Editions::decode(&mut Reader::new(&bytes));
        }
    }
}
