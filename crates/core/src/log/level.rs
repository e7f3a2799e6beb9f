//! Format levels: the versions of the log and snapshot formats, and of the rules for applying them.
//!
//! | level | adds |
//! |-|-|
//! | 2 | all formats of the releases that had no numbered level |
//! | 3 | [`RandomKey`], [`NumberedCall`](crate::base::ids::NumberedCall), [`SettledFiles`], a cap on stored outcomes, users |
//! | 4 | rooms that sleep |
//!
//! A cluster's level never decreases, and a release of conflux cannot read data above its own level. A leader therefore
//! raises the level only if all members support the new one.

use std::sync::Arc;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::random::RandomKey;

/// The version of the log and snapshot formats that every cluster of this release of conflux reaches.
pub const FORMAT_LEVEL: u8 = 3;

/// The highest format level that this release supports. A cluster reaches it only when its rooms are to sleep.
pub const SLEEP_LEVEL: u8 = 4;

/// The format level of a cluster whose level has never been raised.
pub const FORMAT_LEVEL_MIN: u8 = 2;

/// The error message for an end user's call while the cluster's data format is below level 3. Such a cluster may have
/// nodes of an earlier release, which does not support users.
#[doc(hidden)]
pub const USERS_NEED_LEVEL: &str = "users need format level 3: raise it with `conflux upgrade --format-level`";

/// The maximum number of code digests in `SettledFiles`. The oldest are forgotten first.
const SETTLED_MAX: usize = 256;

/// The upper half of a settled digest that is a purge. Its lower half is the purge's time. Earlier releases carry such a
/// digest through their logs and snapshots like any other, so a purge needs no new format level.
const PURGE: u128 = u64::from_be_bytes(*b"\0purged\0") as u128;

/// Returns the entry of [`Addendum::settled`] that makes all nodes forget the batches from before `before_ms`.
#[doc(hidden)]
#[must_use]
pub fn purge_digest(before_ms: u64) -> Digest {
    Digest(PURGE << 64 | u128::from(before_ms))
}

fn time_of_purge(digest: &Digest) -> Option<u64> {
    (digest.0 >> 64 == PURGE).then_some(digest.0 as u64)
}

/// Extra metadata in the last record of each batch, from format level 3 on. Applying the batch raises the cluster's
/// format level to `level`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Addendum {
    /// The version of the log and snapshot formats that the cluster uses from this batch on.
    pub level: u8,
    /// The source of the batch's random numbers.
    pub key: RandomKey,
    /// Digests of code that must no longer trigger an upgrade when nodes restart with it: see [`SettledFiles`].
    pub settled: Vec<Digest>,
    /// Whether all rooms that slept through the last upgrade now fit its code. Needs [`SLEEP_LEVEL`].
    #[doc(hidden)]
    pub ends_sweep: bool,
}

impl Addendum {
    /// Creates a batch's extra metadata at [`FORMAT_LEVEL`]. Keeps at most 256 digests of `settled`.
    #[must_use]
    pub fn new(key: RandomKey, mut settled: Vec<Digest>) -> Addendum {
        settled.truncate(SETTLED_MAX);
        Addendum { level: FORMAT_LEVEL, key, settled, ends_sweep: false }
    }

    /// Returns the time before which this batch makes all nodes forget, if it is a purge.
    #[doc(hidden)]
    #[must_use]
    pub fn purge(&self) -> Option<u64> {
        self.settled.iter().filter_map(time_of_purge).max()
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.level);
        bytes.put_bytes(&self.key.0);
        put_digests(bytes, &self.settled);
        if self.level >= SLEEP_LEVEL {
            bytes.put_u8(self.ends_sweep.into());
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Addendum, CodecError> {
        let (level, key) = (read_level(reader)?, reader.bytes("the key of a batch")?);
        let key = RandomKey(key.try_into().map_err(|_| CodecError::invalid("the length of a key", key.len()))?);
        let settled = read_digests(reader)?;
        Ok(Addendum { level, key, settled, ends_sweep: level >= SLEEP_LEVEL && reader.flag("the end of a sweep")? })
    }
}

/// Digests of container code that does not trigger an upgrade. Normally, restarting the nodes with other source files
/// upgrades the cluster to that code.
///
/// The set holds code that an explicit upgrade has superseded, whose automatic upgrade was refused, or with which a
/// restored or recovered cluster was first started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettledFiles {
    codes: Arc<Vec<Digest>>,
    /// Whether the cluster was restored or recovered, and no leader has added the digest of its startup code since.
    is_pending: bool,
}

impl SettledFiles {
    /// Returns whether the cluster must keep its current code when nodes restart with the code that has this digest.
    #[must_use]
    pub fn contains(&self, code: Digest) -> bool {
        self.is_pending || self.codes.contains(&code)
    }

    /// Returns whether the next leader must add the digest of the code it was started with, as after a restore or
    /// recovery. Until then, no restart triggers an upgrade.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    pub(crate) fn await_leader(&mut self) {
        self.is_pending = true;
    }

    /// Returns the time of the latest purge, or 0.
    pub(crate) fn purged_before(&self) -> u64 {
        self.codes.iter().filter_map(time_of_purge).max().unwrap_or(0)
    }

    /// Replaces the time of the latest purge. 0 removes it.
    pub(crate) fn set_purged_before(&mut self, before_ms: u64) {
        let codes = Arc::make_mut(&mut self.codes);
        codes.retain(|known| time_of_purge(known).is_none());
        codes.extend((before_ms > 0).then(|| purge_digest(before_ms)));
        codes.drain(..codes.len().saturating_sub(SETTLED_MAX));
    }

    pub(crate) fn add(&mut self, added: &[Digest]) {
        for code in added {
            let purged = self.purged_before().max(time_of_purge(code).unwrap_or(0));
            let codes = Arc::make_mut(&mut self.codes);
            codes.retain(|known| known != code);
            codes.push(*code);
            self.set_purged_before(purged);
            self.is_pending &= time_of_purge(code).is_some();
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
        level @ (FORMAT_LEVEL | SLEEP_LEVEL) => Ok(level),
        level => {
            let supported =
                format!("{level}, but this release supports {SLEEP_LEVEL}: install a newer release of conflux");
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
