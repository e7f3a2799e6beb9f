//! Editions: the whole code of a container, where a history carries it.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

use crate::codec::{CodecError, Reader, Writer};
use crate::container::{ACTION_BYTES_MAX, Container};
use crate::digest::Digest;
use crate::ids::Index;

/// The most bytes of an edition: it goes through the log as one entry.
pub const EDITION_BYTES_MAX: usize = ACTION_BYTES_MAX;

/// The most bytes of a note, and of the name of who upgrades.
pub const NOTE_BYTES_MAX: usize = 1024;

/// The most editions that a history tells of. The first are forgotten first.
const EDITIONS_MAX: usize = 1024;

/// The edition of a container whose program is its code.
pub(crate) fn of_version(version: u32) -> Arc<[u8]> {
    format!(r#"{{"version":{version}}}"#).into_bytes().into()
}

/// Reads what [`of_version`] wrote.
pub(crate) fn version(edition: &[u8]) -> Option<u32> {
    let digits = std::str::from_utf8(edition).ok()?.strip_prefix(r#"{"version":"#)?.strip_suffix('}')?;
    digits.parse().ok()
}

/// A change of the code that a cluster runs: from its place on, the history goes on with this edition.
#[derive(Clone)]
pub struct Upgrade {
    /// As [`Container::edition`] gives it.
    code: Arc<[u8]>,
    by: Arc<str>,
    note: Arc<str>,
    /// The container of `code`, once it was made: the leader's store takes that of its fork.
    made: OnceLock<Arc<dyn Any + Send + Sync>>,
}

impl Upgrade {
    /// An upgrade to this code; `by` and `note` say to people who asked for it, and why. What is too long of them is cut off.
    #[must_use]
    pub fn new(code: Arc<[u8]>, by: &str, note: &str) -> Upgrade {
        let cut = |text: &str| Arc::from(&text[..text.floor_char_boundary(NOTE_BYTES_MAX)]);
        Upgrade { code, by: cut(by), note: cut(note), made: OnceLock::new() }
    }

    /// The code.
    #[must_use]
    pub fn code(&self) -> &Arc<[u8]> {
        &self.code
    }

    pub(crate) fn by(&self) -> &Arc<str> {
        &self.by
    }

    pub(crate) fn note(&self) -> &Arc<str> {
        &self.note
    }

    /// The container of this code, made once by the one that ran before.
    ///
    /// # Errors
    /// Why the code does not load.
    pub fn container<C: Container>(&self, before: &C) -> Result<Arc<C>, String> {
        if let Some(Ok(made)) = self.made.get().cloned().map(Arc::downcast::<C>) {
            return Ok(made);
        }
        let made = Arc::new(before.of_edition(&self.code)?);
        let _ = self.made.set(made.clone());
        Ok(made)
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
        Ok(Upgrade { code, by, note, made: OnceLock::new() })
    }
}

// What it holds once is a container, which any number of threads share anyway.
impl std::panic::UnwindSafe for Upgrade {}
impl std::panic::RefUnwindSafe for Upgrade {}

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

/// An edition that a history ran, or runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Edition {
    /// The digest of its code.
    pub code: Digest,
    /// What it says its version is.
    pub version: u32,
    /// The place from which on it counts: 0 for the one that the history began with.
    pub index: Index,
    /// When it took over, in milliseconds since 1970; 0 for the first.
    pub time_ms: u64,
    /// Who asked for it.
    pub by: Arc<str>,
    /// Why, if they said so.
    pub note: Arc<str>,
    /// Whether the upgrade to it did more than add to the state, or ran `migrate` for another version. Earlier editions cannot return then.
    pub has_converted: bool,
}

/// What a history remembers of its editions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Editions {
    /// Since the first upgrade: all of them, the present one last.
    pub(crate) ran: Arc<Vec<Edition>>,
    /// The code of the one before the present one.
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
        // A table may end here. Then any upgrade may have converted the state.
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
    fn bytes_are_read_back_and_the_first_are_forgotten() {
        let upgrade = Upgrade::new([1, 2].into(), "ops", &"ä".repeat(NOTE_BYTES_MAX));
        assert_eq!(upgrade.note.len(), NOTE_BYTES_MAX);
        let mut bytes = Vec::new();
        upgrade.encode(&mut bytes);
        assert_eq!(Upgrade::decode(&mut Reader::new(&bytes)), Ok(upgrade));
        let mut editions = Editions::default();
        for index in 0..EDITIONS_MAX as u64 + 2 {
            let (by, note) = ("ops".into(), "".into());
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
        fn hostile_bytes_are_errors(bytes: Vec<u8>) {
            let _ = Upgrade::decode(&mut Reader::new(&bytes));
            let _ = Editions::decode(&mut Reader::new(&bytes));
        }
    }
}
