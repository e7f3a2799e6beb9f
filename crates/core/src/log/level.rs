//! Format levels: which formats and rules a history uses.
//!
//! | level | adds |
//! |-|-|
//! | 2 | all formats of the releases that had no numbered level |
//! | 3 | a [key](RandomKey) for each batch, [numbered calls](crate::base::ids::NumberedCall), a limit for remembered outcomes, [settled files](SettledFiles) |
//!
//! A history's level never falls, and a release cannot read a history above its own level. So a leader raises it only if all members
//! support it.

use std::sync::Arc;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::random::RandomKey;

/// The highest level that this release supports.
pub const FORMAT_LEVEL: u8 = 3;

/// The level of a history that has never been raised.
pub const FORMAT_LEVEL_MIN: u8 = 2;

/// A history remembers this many settled sets of files, and forgets the oldest first.
const SETTLED_MAX: usize = 256;

/// The extra record that batches have from level 3 on. Applying the batch raises the history to its level.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Addendum {
    /// The format level.
    pub level: u8,
    /// The source of the batch's random numbers.
    pub key: RandomKey,
    /// The digests that the batch adds to the [`SettledFiles`].
    pub settled: Vec<Digest>,
}

impl Addendum {
    /// Returns the addendum of a batch at [`FORMAT_LEVEL`].
    #[must_use]
    pub fn new(key: RandomKey, mut settled: Vec<Digest>) -> Addendum {
        settled.truncate(SETTLED_MAX);
        Addendum { level: FORMAT_LEVEL, key, settled }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.level);
        bytes.put_bytes(&self.key.0);
        put_digests(bytes, &self.settled);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Addendum, CodecError> {
        let (level, key) = (read_level(reader)?, reader.bytes("the key of a batch")?);
        let key = RandomKey(key.try_into().map_err(|_| CodecError::invalid("the length of a key", key.len()))?);
        Ok(Addendum { level, key, settled: read_digests(reader)? })
    }
}

/// Digests of the files that nodes were started with, and to which a restart must not upgrade the cluster.
///
/// These are files that an explicit upgrade has superseded, whose deploy was refused, or with which a restored or
/// recovered cluster was first started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettledFiles {
    codes: Arc<Vec<Digest>>,
    /// The history was restored or recovered, and no leader has recorded its files since.
    is_pending: bool,
}

impl SettledFiles {
    /// Returns whether a restart with these files must leave the code unchanged.
    #[must_use]
    pub fn contains(&self, code: Digest) -> bool {
        self.is_pending || self.codes.contains(&code)
    }

    /// Returns whether the next leader has to add its own files.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    pub(crate) fn await_leader(&mut self) {
        self.is_pending = true;
    }

    pub(crate) fn add(&mut self, added: &[Digest]) {
        for code in added {
            let codes = Arc::make_mut(&mut self.codes);
            codes.retain(|known| known != code);
            codes.push(*code);
            codes.drain(..codes.len().saturating_sub(SETTLED_MAX));
            self.is_pending = false;
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.is_pending));
        put_digests(bytes, &self.codes);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<SettledFiles, CodecError> {
        let is_pending = reader.flag("whether the settled files are pending")?;
        Ok(SettledFiles { is_pending, codes: Arc::new(read_digests(reader)?) })
    }
}

pub(crate) fn read_level(reader: &mut Reader<'_>) -> Result<u8, CodecError> {
    match reader.u8("the format level")? {
        FORMAT_LEVEL => Ok(FORMAT_LEVEL),
        level => {
            let supported =
                format!("{level}, but this release supports {FORMAT_LEVEL}: install a newer release of conflux");
            Err(CodecError::invalid("the format level", supported))
        }
    }
}

fn put_digests(bytes: &mut Vec<u8>, digests: &[Digest]) {
    bytes.put_varint(digests.len() as u64);
    digests.iter().for_each(|digest| bytes.put_digest(*digest));
}

fn read_digests(reader: &mut Reader<'_>) -> Result<Vec<Digest>, CodecError> {
    match reader.count("the settled files", 16)? {
        count @ ..=SETTLED_MAX => (0..count).map(|_| reader.digest("settled files")).collect(),
        count => Err(CodecError::invalid("the settled files", count)),
    }
}
