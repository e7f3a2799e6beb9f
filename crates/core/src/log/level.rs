//! Format levels: the versions of the log and snapshot formats, and of the rules for applying them.
//!
//! | level | adds |
//! |-|-|
//! | 2 | all formats of the releases that had no numbered level |
//! | 3 | [`RandomKey`], [`NumberedCall`](crate::base::ids::NumberedCall), [`SettledFiles`], a cap on stored outcomes, users |
//! | 4 | rooms that sleep |
//! | 5 | request ids that belong to their caller; a field for the time of a purge; actions that change several rooms |
//! | 6 | the patches of mutations, whose request ids keep only the result; the receipts of outboxes; the wide window of imports |
//! | 7 | a time that is set back; holds; rooms that an import puts; the tables that an upgrade keeps |
//! | 8 | imports that repeat open work; an operator's changes to timers and effects; lookups and jobs. The layouts are those of level 7 |
//!
//! A cluster's level never decreases, and a release of conflux cannot read data above its own level. A leader raises
//! older data to [`LEADER_LEVEL_MIN`] at once, and goes further only if all members support the new level.

use std::sync::Arc;

use smol_str::SmolStr;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
pub use crate::base::newest_level::{FORMAT_LEVEL, at_level, needs_format_level, require_newest};
use crate::base::random::RandomKey;
use crate::log::holds::{HoldChange, ImportPiece};
use crate::log::kept_tables::{put_table_names, read_table_names};

/// The lowest format level that a leader writes. It is the highest level of the previous release, which is the only other
/// release that may be a member. Batches and snapshots of lower levels are still applied and saved.
pub const LEADER_LEVEL_MIN: u8 = 7;

/// The lowest format level at which rooms can sleep.
pub const SLEEP_LEVEL: u8 = 4;

/// The lowest format level at which a cluster admits users.
pub const USERS_LEVEL: u8 = 3;

/// The lowest format level at which request ids belong to their callers, and a purge has a field of its own.
pub(crate) const OWNERS_LEVEL: u8 = 5;

/// The lowest format level at which the calls of an outbox get receipts, and those of an import have a wide window.
#[doc(hidden)]
pub const RECEIPTS_LEVEL: u8 = 6;

/// The lowest format level at which an operator can set the cluster's time back, hold rooms and replace them.
#[doc(hidden)]
pub const REPAIR_LEVEL: u8 = 7;

/// The format level of a cluster whose level has never been raised.
pub const FORMAT_LEVEL_MIN: u8 = 2;

/// The maximum number of code digests in `SettledFiles`. The oldest are forgotten first.
const SETTLED_MAX: usize = 256;

/// Below level 5, a purge is encoded as a settled digest with this upper half. Its lower half is the purge's time.
const PURGE: u128 = u64::from_be_bytes(*b"\0purged\0") as u128;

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
    /// If the batch is a purge: the time before which it makes all nodes forget, in milliseconds since 1970.
    #[doc(hidden)]
    pub purge: Option<u64>,
    /// The hold that the batch begins or ends. Needs [`REPAIR_LEVEL`].
    #[doc(hidden)]
    pub hold: Option<Box<HoldChange>>,
    /// A piece of a large room. Needs [`REPAIR_LEVEL`].
    #[doc(hidden)]
    pub piece: Option<Box<ImportPiece>>,
    /// If the batch is an upgrade: the [tables that it keeps](crate::log::kept_tables). Ignored below [`REPAIR_LEVEL`].
    #[doc(hidden)]
    pub kept_tables: Vec<SmolStr>,
}

impl Addendum {
    /// Creates a batch's extra metadata at format level 3. Keeps at most 256 digests of `settled`.
    #[must_use]
    pub fn new(key: RandomKey, mut settled: Vec<Digest>) -> Addendum {
        settled.truncate(SETTLED_MAX);
        Addendum {
            level: USERS_LEVEL,
            key,
            settled,
            ends_sweep: false,
            purge: None,
            hold: None,
            piece: None,
            kept_tables: Vec::new(),
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.level);
        bytes.put_bytes(&self.key.0);
        put_settled(bytes, self.level, &self.settled, self.purge.unwrap_or(0));
        if self.level >= SLEEP_LEVEL {
            bytes.put_u8(self.ends_sweep.into());
        }
        if self.level >= REPAIR_LEVEL {
            bytes.put_u8(self.hold.is_some().into());
            self.hold.iter().for_each(|hold| hold.encode(bytes));
            bytes.put_u8(self.piece.is_some().into());
            self.piece.iter().for_each(|piece| piece.encode(bytes));
            put_table_names(bytes, &self.kept_tables);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Addendum, CodecError> {
        let level = read_level(reader)?;
        let key = reader.bytes("the key of a batch")?;
        let key = RandomKey(key.try_into().map_err(|_| CodecError::invalid("the length of a key", key.len()))?);
        let (settled, purged_before) = read_settled(reader, level)?;
        let ends_sweep = level >= SLEEP_LEVEL && reader.flag("the end of a sweep")?;
        let has_hold = level >= REPAIR_LEVEL && reader.flag("whether a hold changes")?;
        let hold = has_hold.then(|| HoldChange::decode(reader).map(Box::new)).transpose()?;
        let has_piece = level >= REPAIR_LEVEL && reader.flag("whether a piece follows")?;
        let piece = has_piece.then(|| ImportPiece::decode(reader).map(Box::new)).transpose()?;
        let kept_tables = if level >= REPAIR_LEVEL { read_table_names(reader)? } else { Vec::new() };
        let purge = (purged_before > 0).then_some(purged_before);
        Ok(Addendum { level, key, settled, ends_sweep, purge, hold, piece, kept_tables })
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

    pub(crate) fn add(&mut self, added: &[Digest]) {
        for code in added {
            let codes = Arc::make_mut(&mut self.codes);
            codes.retain(|known| known != code);
            codes.push(*code);
            codes.drain(..codes.len().saturating_sub(SETTLED_MAX));
            self.is_pending = false;
        }
    }

    /// Appends the digests, and the time of the latest purge or 0.
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>, level: u8, purged_before: u64) {
        bytes.put_u8(u8::from(self.is_pending));
        put_settled(bytes, level, &self.codes, purged_before);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>, level: u8) -> Result<(SettledFiles, u64), CodecError> {
        let is_pending = reader.flag("whether the settled files are pending")?;
        let (codes, purged_before) = read_settled(reader, level)?;
        Ok((SettledFiles { is_pending, codes: Arc::new(codes) }, purged_before))
    }
}

pub(crate) fn read_level(reader: &mut Reader<'_>) -> Result<u8, CodecError> {
    match reader.u8("the format level")? {
        level @ USERS_LEVEL..=FORMAT_LEVEL => Ok(level),
        level => {
            let supported =
                format!("{level}, but this release supports {FORMAT_LEVEL}: install a newer release of conflux");
            Err(CodecError::invalid("the format level", supported))
        }
    }
}

/// Appends settled digests, and the time of a purge or 0.
fn put_settled(bytes: &mut Vec<u8>, level: u8, digests: &[Digest], purged_before: u64) {
    let purge = (level < OWNERS_LEVEL && purged_before > 0).then_some(Digest(PURGE << 64 | u128::from(purged_before)));
    let count = (digests.len() + usize::from(purge.is_some())).min(SETTLED_MAX);
    bytes.put_varint(count as u64);
    let kept = &digests[digests.len() - (count - usize::from(purge.is_some()))..];
    for digest in kept.iter().copied().chain(purge) {
        bytes.put_digest(digest);
    }
    if level >= OWNERS_LEVEL {
        bytes.put_varint(purged_before);
    }
}

fn read_settled(reader: &mut Reader<'_>, level: u8) -> Result<(Vec<Digest>, u64), CodecError> {
    let mut digests: Vec<Digest> = match reader.count("the settled files", 16)? {
        count @ ..=SETTLED_MAX => (0..count).map(|_| reader.digest("settled files")).collect::<Result<_, _>>()?,
        count => return Err(CodecError::invalid("the settled files", count)),
    };
    let purged_before = match level {
        OWNERS_LEVEL.. => reader.varint("the time of a purge")?,
        _ => digests.extract_if(.., |digest| digest.0 >> 64 == PURGE).map(|digest| digest.0 as u64).max().unwrap_or(0),
    };
    Ok((digests, purged_before))
}
