//! Incident files: a node's data at one point in time, captured in one file for later inspection and replay.
//!
//! ```text
//! "conflux\x01" version                         magic and format
//! kind length digest content                    a part, as often as there are some
//!   HEAD STATUS [SNAPSHOT] ENTRY* END           in this order
//! ```
//!
//! A part's digest covers its kind, length and content. The `END` part holds the number of parts and a digest of their
//! digests. Decoding therefore detects and locates truncated, modified, missing and inserted parts.
//!
//! `conflux replay FILE APP.js` shows the content of an incident. A test can replay a saved file like this:
//!
//! ```
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use conflux::{Container, Incident};
//!
//! fn comes_to_the_same_state(counter: impl Container, file: &Path) -> Result<(), Box<dyn std::error::Error>> {
//!     let incident = Incident::decode(&std::fs::read(file)?.into())?;
//!     let store = incident.replay(Arc::new(counter))?;
//!     assert_eq!((store.index(), store.digest().ok()), (incident.index, incident.digest));
//!     Ok(())
//! }
//! ```

use std::sync::Arc;

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::{
    Applied, Batch, BatchError, Code, Committed, Container, Digest, Halt, Incarnation, Index, NodeName, RestoreError,
    Store,
};

use crate::archive::{BACKUP, INCIDENT};
use crate::disk::{DiskError, EntryId, LogEntry};
use crate::raft::is_batch;

const VERSION: u8 = 1;
const DIGEST_BYTES: usize = 16;
/// The size of a part's header: kind, length and digest.
const PART_BYTES: usize = 1 + 8 + DIGEST_BYTES;
const PROGRAM_BYTES_MAX: usize = 64;

mod part {
    pub(super) const END: u8 = 0;
    pub(super) const HEAD: u8 = 1;
    pub(super) const STATUS: u8 = 2;
    pub(super) const SNAPSHOT: u8 = 3;
    pub(super) const ENTRY: u8 = 4;
}

fn name_of(kind: u8) -> &'static str {
    match kind {
        part::END => "the end",
        part::HEAD => "the head",
        part::STATUS => "the status",
        part::SNAPSHOT => "the snapshot",
        part::ENTRY => "an entry",
        _ => "a part of unknown kind",
    }
}

/// A capture of one node's data for replaying a failure: its last snapshot, its log, and the index and digest of the
/// resulting state.
///
/// The log includes uncommitted entries, and any batch that the node failed to apply and stopped at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The capture time by the node's clock, in milliseconds since the Unix epoch.
    pub taken_ms: u64,
    /// The version of conflux that captured the incident.
    pub program: String,
    /// The node's name.
    pub node: NodeName,
    /// The random id of the node's data, which changes if the node loses them.
    pub incarnation: Incarnation,
    /// The id of the node's cluster, or 0 if it had none.
    pub cluster: u64,
    /// The generation of the cluster's history: an id that changes with each restore or recovery.
    pub generation: u64,
    /// The container's version.
    pub container_version: u32,
    /// The digest of the container's code, if the container provides one.
    pub code: Digest,
    /// The index of the node's state.
    pub index: Index,
    /// The digest of that state. `None` if the state could not be serialized, or a newer snapshot was being installed.
    pub digest: Option<Digest>,
    /// The last entry reflected in `index` and `digest`.
    pub applied: Option<EntryId>,
    /// The last entry known to be committed.
    pub committed: Option<EntryId>,
    /// The last entry that was purged from the log.
    pub purged: Option<EntryId>,
    /// The node's status as a JSON object, for human readers.
    pub status: String,
    /// The node's last snapshot.
    pub snapshot: Option<IncidentSnapshot>,
    /// The node's log, without gaps. It may begin before the snapshot's last entry.
    pub entries: Vec<LogEntry>,
}

/// The snapshot in an [`Incident`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentSnapshot {
    /// The last log entry that the snapshot includes.
    pub last: Option<EntryId>,
    /// Further snapshot metadata, encoded by the Raft layer.
    pub meta: Bytes,
    /// The state and its replicated metadata, in snapshot format.
    pub store: Bytes,
}

/// An error from decoding an incident or loading its snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IncidentError {
    /// The bytes are not an incident.
    #[error("this is not a conflux incident file: its header does not match; `conflux incident -o FILE` writes one")]
    Foreign,
    /// The bytes are a backup.
    #[error("this is a backup, not an incident file; use `conflux restore` to start a cluster from it")]
    Backup,
    /// The incident was written by a newer program.
    #[error("the incident has format {came}, but this program only reads formats up to {VERSION}: use a newer release")]
    Version {
        /// The incident's format version.
        came: u8,
    },
    /// The file is truncated.
    #[error(
        "the incident is truncated: {what} at byte {at} needs {needed} bytes, but only {left} are left; fetch it \
        again"
    )]
    Cut {
        /// The incomplete part.
        what: &'static str,
        /// The part's byte offset.
        at: u64,
        /// The number of bytes needed.
        needed: u64,
        /// The number of bytes available.
        left: u64,
    },
    /// A part does not match its digest.
    #[error("the incident is damaged: {what} at byte {at} does not match its recorded digest; fetch it again")]
    Damaged {
        /// The damaged part.
        what: &'static str,
        /// The part's byte offset.
        at: u64,
    },
    /// A part is out of order or of an unknown kind.
    #[error("invalid incident file: unexpected {what} at byte {at}")]
    Misplaced {
        /// The unexpected part.
        what: &'static str,
        /// The part's byte offset.
        at: u64,
    },
    /// A part matches its digest, but its content is invalid.
    #[error("{what} at byte {at} of the incident cannot be read: {error}")]
    Content {
        /// The invalid part.
        what: &'static str,
        /// The part's byte offset.
        at: u64,
        /// The decoding error.
        error: CodecError,
    },
    /// Entries are missing between the snapshot, or the initial state, and the start of the log.
    #[error("the incident has a gap: its log begins at entry {first}, and nothing in it covers entry {missing}")]
    Hole {
        /// The index at which the log begins.
        first: u64,
        /// The index of the first missing entry.
        missing: u64,
    },
    /// The snapshot belongs to another container, or the restored state differs from the saved one.
    #[error("the incident's snapshot cannot be used: {0}")]
    Restore(#[from] RestoreError),
}

/// An error from recording an incident.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The snapshot cannot be read.
    #[error("the snapshot cannot be read: {0}")]
    Disk(#[from] DiskError),
    /// The recording task failed.
    #[error("the incident could not be recorded: {0}")]
    Broken(String),
    /// The incident exceeds the size limit for the file that a stopping node writes.
    #[error(
        "the incident file would have {bytes} bytes, but the limit for a file written by a stopping node is \
         {bytes_max}; the node's data directory holds the same data"
    )]
    TooLarge {
        /// The combined size of the snapshot and the log.
        bytes: u64,
        /// The size limit.
        bytes_max: u64,
    },
}

impl Incident {
    /// Encodes the incident as buffers that form the file when concatenated. Large buffers are shared, not copied.
    #[must_use]
    pub fn pieces(&self) -> Vec<Bytes> {
        let mut begin = Vec::with_capacity(INCIDENT.len() + 1);
        begin.extend_from_slice(INCIDENT);
        begin.put_u8(VERSION);
        let mut parts = IncidentBuilder { pieces: vec![begin.into()], digests: Vec::new() };
        parts.add(part::HEAD, &[self.head().into()]);
        parts.add(part::STATUS, &[Bytes::copy_from_slice(self.status.as_bytes())]);
        if let Some(IncidentSnapshot { last, meta, store }) = &self.snapshot {
            let mut head = Vec::new();
            put_place(&mut head, *last);
            head.put_bytes(meta);
            parts.add(part::SNAPSHOT, &[head.into(), store.clone()]);
        }
        for LogEntry { id, kind, bytes } in &self.entries {
            let mut head = Vec::with_capacity(17);
            head.put_u64(id.term);
            head.put_u64(id.index);
            head.put_u8(*kind);
            parts.add(part::ENTRY, &[head.into(), bytes.clone()]);
        }
        parts.add(part::END, &[end_of(&parts.digests).into()]);
        parts.pieces
    }

    /// Encodes the incident into one buffer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.pieces().concat()
    }

    fn head(&self) -> Vec<u8> {
        let mut head = Vec::new();
        head.put_u64(self.taken_ms);
        head.put_bytes(self.program.as_bytes());
        head.put_bytes(self.node.as_bytes());
        head.put_u64(self.incarnation.0);
        head.put_u64(self.cluster);
        head.put_u64(self.generation);
        head.put_u32(self.container_version);
        head.put_digest(self.code);
        head.put_u64(self.index.0);
        head.put_u8(u8::from(self.digest.is_some()));
        if let Some(digest) = self.digest {
            head.put_digest(digest);
        }
        for place in [self.applied, self.committed, self.purged] {
            put_place(&mut head, place);
        }
        head
    }

    /// Decodes an incident. Each part's digest is verified before its content is used. Large buffers are shared with
    /// `bytes`, not copied.
    ///
    /// # Errors
    /// Fails if the bytes are not an incident, have a newer format, or are truncated, damaged or malformed.
    pub fn decode(bytes: &Bytes) -> Result<Incident, IncidentError> {
        if bytes.get(..INCIDENT.len()) != Some(INCIDENT) {
            return Err(if bytes.starts_with(BACKUP) { IncidentError::Backup } else { IncidentError::Foreign });
        }
        match bytes.get(INCIDENT.len()) {
            Some(&VERSION) => {}
            Some(&got) => return Err(IncidentError::Version { came: got }),
            None => return Err(IncidentError::Cut { what: "the format", at: 8, needed: 1, left: 0 }),
        }
        let mut walk = IncidentReader { bytes, at: INCIDENT.len() + 1, digests: Vec::new() };
        let (at, content) = walk.expect(part::HEAD)?;
        let mut incident = read_head(&content).map_err(|error| content_error(part::HEAD, at, error))?;
        let (at, content) = walk.expect(part::STATUS)?;
        let status = std::str::from_utf8(&content)
            .map_err(|_| content_error(part::STATUS, at, CodecError::invalid("the status", "invalid UTF-8")))?;
        status.clone_into(&mut incident.status);
        loop {
            let (at, kind, content) = walk.next()?;
            let misplaced = IncidentError::Misplaced { what: name_of(kind), at };
            let failed = |error| content_error(kind, at, error);
            match kind {
                part::SNAPSHOT if incident.snapshot.is_none() && incident.entries.is_empty() => {
                    incident.snapshot = Some(read_snapshot(&content).map_err(failed)?);
                }
                part::ENTRY => {
                    let entry = read_entry(&content).map_err(failed)?;
                    if incident.entries.last().is_some_and(|last| last.id.index.checked_add(1) != Some(entry.id.index))
                    {
                        return Err(misplaced);
                    }
                    incident.entries.push(entry);
                }
                part::END => {
                    let before = &walk.digests[..walk.digests.len() - DIGEST_BYTES];
                    if content != end_of(before) {
                        return Err(IncidentError::Damaged { what: name_of(kind), at });
                    }
                    let left = bytes.len() - walk.at;
                    let trailing = CodecError::Trailing(left as u64);
                    return if left == 0 { Ok(incident) } else { Err(failed(trailing)) };
                }
                _ => return Err(misplaced),
            }
        }
    }

    /// Returns the state from which a replay starts, as a `Store`: the snapshot's, or the initial one if there is no
    /// snapshot.
    ///
    /// # Errors
    /// Fails if the snapshot belongs to another container, if the restored state differs from the saved one, or if
    /// entries are missing before the start of the log.
    pub fn store<C: Container>(&self, container: Arc<C>) -> Result<Store<C>, IncidentError> {
        self.store_by(container, Code::Same)
    }

    /// Like `store`, for a container whose code may differ from the node's. Use it to see how other code handles the
    /// same actions, and continue with [`Store::apply_by`].
    ///
    /// # Errors
    /// As for [`store`](Self::store), except that the digest of a state written by other code is not verified.
    pub fn store_by<C: Container>(&self, container: Arc<C>, code: Code) -> Result<Store<C>, IncidentError> {
        let last = self.snapshot.as_ref().and_then(|snapshot| snapshot.last);
        let missing = last.map_or(0, |last| last.index.saturating_add(1));
        let purged = self.purged.map(|purged| purged.index.saturating_add(1));
        // Batches after a gap would all be skipped, because they do not follow the store's last batch.
        if let Some(first) = self.entries.first().map(|entry| entry.id.index).or(purged)
            && first > missing
        {
            return Err(IncidentError::Hole { first, missing });
        }
        match &self.snapshot {
            Some(snapshot) => Ok(Store::restore_by(container, &snapshot.store, code)?),
            None => Ok(Store::new(container)),
        }
    }

    /// Returns the batches to replay, with their entry ids. These are all batches not included in
    /// [`store`](Self::store), including uncommitted ones at the end. Decode them with [`Batch::decode`].
    pub fn batches(&self) -> impl Iterator<Item = (EntryId, &Bytes)> {
        let last = self.snapshot.as_ref().and_then(|snapshot| snapshot.last);
        let behind = self.entries.iter().filter(move |entry| last.is_none_or(|last| entry.id.index > last.index));
        behind.filter(|entry| is_batch(entry)).map(|entry| (entry.id, &entry.bytes))
    }

    /// Returns the steps that lead from [`store`](Self::store) to the end of `extent`, one for each batch.
    #[doc(hidden)]
    pub fn steps<C: Container>(&self, extent: Extent) -> impl Iterator<Item = Step<C>> {
        let committed = self.last_committed();
        let batches = self.batches().take_while(move |(id, _)| match extent {
            Extent::Applied => Some(*id) <= self.applied,
            Extent::Committed => Some(*id) <= committed,
            Extent::Logged => true,
        });
        batches.map(move |(id, bytes)| Step {
            id,
            is_committed: Some(id) <= committed,
            bytes: bytes.len() as u64,
            batch: Batch::decode(bytes),
        })
    }

    /// Returns the number of batches that were not known to be committed.
    #[doc(hidden)]
    #[must_use]
    pub fn uncommitted_count(&self) -> usize {
        self.batches().filter(|(id, _)| Some(*id) > self.last_committed()).count()
    }

    /// Returns the last entry that is known to be committed. Every applied entry is committed.
    fn last_committed(&self) -> Option<EntryId> {
        self.committed.max(self.applied)
    }

    /// Replays the batches up to [`applied`](Self::applied) and returns the resulting store. Its index and digest
    /// should equal those of the incident.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be used, or if a batch cannot be decoded or applied. A batch error names its entry.
    pub fn replay<C: Container>(&self, container: Arc<C>) -> Result<Store<C>, ReplayError> {
        let mut store = self.store(container)?;
        for step in self.steps::<C>(Extent::Applied) {
            step.apply(&mut store, Code::Same)?;
        }
        Ok(store)
    }
}

/// The part of an incident's log that a replay covers.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The batches that the node had applied.
    Applied,
    /// The batches that the node knew to be committed.
    Committed,
    /// All batches, including those that may have been discarded.
    Logged,
}

/// One batch of an incident's log. Apply the steps in order to the incident's store.
#[doc(hidden)]
pub struct Step<C: Container> {
    /// The entry that contains the batch.
    pub id: EntryId,
    /// Whether the node knew the batch to be committed.
    pub is_committed: bool,
    /// The size of the encoded batch.
    pub bytes: u64,
    /// A batch that cannot be decoded fails only when it is used, so that a replay can end before it.
    batch: Result<Batch<C>, BatchError>,
}

impl<C: Container> Step<C> {
    /// Returns the batch.
    ///
    /// # Errors
    /// Fails if the batch cannot be decoded.
    pub fn batch(&self) -> Result<&Batch<C>, ReplayError> {
        self.batch.as_ref().map_err(|error| ReplayError::Batch { id: self.id, error: error.to_string() })
    }

    /// Returns the actions that this step would apply to `store`, without applying them.
    ///
    /// # Errors
    /// Fails if the batch cannot be decoded, or contradicts the store.
    pub fn actions(&self, store: &Store<C>) -> Result<Vec<Committed<C>>, ReplayError> {
        let batch = self.batch()?;
        store.actions_in(batch).map_err(|corrupt| ReplayError::Halt { id: self.id, halt: corrupt.into() })
    }

    /// Applies this step to `store`.
    ///
    /// # Errors
    /// Fails if the batch cannot be decoded or applied. No further step may then be applied to the store.
    pub fn apply(&self, store: &mut Store<C>, code: Code) -> Result<Applied<C>, ReplayError> {
        let batch = self.batch()?;
        store.apply_by(batch, code, |_, _, _| {}).map_err(|halt| ReplayError::Halt { id: self.id, halt })
    }
}

/// An error that ended a replay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The state from which the replay starts could not be loaded.
    #[error(transparent)]
    Incident(#[from] IncidentError),
    /// A batch cannot be read.
    #[error("the batch in entry {id} cannot be read: {error}")]
    Batch {
        /// The entry that contains the batch.
        id: EntryId,
        /// The decoding error.
        error: String,
    },
    /// A batch cannot be applied.
    #[error("the batch in entry {id} cannot be applied: {halt}")]
    Halt {
        /// The entry that contains the batch.
        id: EntryId,
        /// The reason for the failure.
        halt: Halt,
    },
}

/// Builds an incident file from parts.
struct IncidentBuilder {
    pieces: Vec<Bytes>,
    digests: Vec<u8>,
}

impl IncidentBuilder {
    fn add(&mut self, kind: u8, content: &[Bytes]) {
        let mut head = Vec::with_capacity(PART_BYTES);
        head.put_u8(kind);
        head.put_u64(content.iter().map(Bytes::len).sum::<usize>() as u64);
        let digest = part_digest(&head, content.iter().map(AsRef::as_ref));
        head.put_digest(digest);
        self.digests.put_digest(digest);
        self.pieces.push(head.into());
        self.pieces.extend(content.iter().filter(|piece| !piece.is_empty()).cloned());
    }
}

/// Digests a part's kind, length and content. The content may be in several pieces.
fn part_digest<'a>(head: &'a [u8], content: impl Iterator<Item = &'a [u8]>) -> Digest {
    Digest::of_pieces([head].into_iter().chain(content))
}

/// Returns the content of the `END` part: the number of preceding parts and the digest of their digests.
fn end_of(digests: &[u8]) -> Vec<u8> {
    let mut end = Vec::with_capacity(8 + DIGEST_BYTES);
    end.put_u64((digests.len() / DIGEST_BYTES) as u64);
    end.put_digest(Digest::of_bytes(digests));
    end
}

/// Reads an incident file part by part.
struct IncidentReader<'a> {
    bytes: &'a Bytes,
    at: usize,
    digests: Vec<u8>,
}

impl IncidentReader<'_> {
    /// Returns the next part's offset, kind and content.
    fn next(&mut self) -> Result<(u64, u8, Bytes), IncidentError> {
        let at = self.at as u64;
        let left = self.bytes.len() - self.at;
        let cut = |what, needed, left: usize| Err(IncidentError::Cut { what, at, needed, left: left as u64 });
        if left < PART_BYTES {
            return cut("the beginning of a part", PART_BYTES as u64, left);
        }
        let head = &self.bytes[self.at..self.at + PART_BYTES];
        let failed = |error| content_error(head[0], at, error);
        let mut reader = Reader::new(&head[1..]);
        let length = reader.u64("the length of a part").map_err(failed)?;
        let digest = reader.digest("the digest of a part").map_err(failed)?;
        let what = name_of(head[0]);
        let left = left - PART_BYTES;
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= left) else {
            return cut(what, length, left);
        };
        let begin = self.at + PART_BYTES;
        let content = self.bytes.slice(begin..begin + length);
        if part_digest(&head[..9], [content.as_ref()].into_iter()) != digest {
            return Err(IncidentError::Damaged { what, at });
        }
        self.at = begin + length;
        self.digests.put_digest(digest);
        Ok((at, head[0], content))
    }

    fn expect(&mut self, kind: u8) -> Result<(u64, Bytes), IncidentError> {
        let (at, got, content) = self.next()?;
        if got == kind { Ok((at, content)) } else { Err(IncidentError::Misplaced { what: name_of(got), at }) }
    }
}

fn content_error(kind: u8, at: u64, error: CodecError) -> IncidentError {
    IncidentError::Content { what: name_of(kind), at, error }
}

fn put_place(bytes: &mut Vec<u8>, place: Option<EntryId>) {
    bytes.put_u8(u8::from(place.is_some()));
    if let Some(EntryId { term, index }) = place {
        bytes.put_u64(term);
        bytes.put_u64(index);
    }
}

fn read_place(reader: &mut Reader<'_>) -> Result<Option<EntryId>, CodecError> {
    if !reader.flag("whether there is an entry")? {
        return Ok(None);
    }
    Ok(Some(EntryId { term: reader.u64("a term")?, index: reader.u64("an index of the log")? }))
}

fn read_head(content: &[u8]) -> Result<Incident, CodecError> {
    let mut reader = Reader::new(content);
    let incident = Incident {
        taken_ms: reader.u64("a time")?,
        program: reader.text("a version", PROGRAM_BYTES_MAX)?.into(),
        node: reader.node_name()?,
        incarnation: Incarnation(reader.u64("an incarnation")?),
        cluster: reader.u64("a cluster's id")?,
        generation: reader.u64("a generation")?,
        container_version: reader.u32("a container's version")?,
        code: reader.digest("the digest of a container's code")?,
        index: Index(reader.u64("an index")?),
        digest: match reader.flag("whether there is a digest")? {
            true => Some(reader.digest("the digest of a state")?),
            false => None,
        },
        applied: read_place(&mut reader)?,
        committed: read_place(&mut reader)?,
        purged: read_place(&mut reader)?,
        status: String::new(),
        snapshot: None,
        entries: Vec::new(),
    };
    reader.end()?;
    Ok(incident)
}

fn read_snapshot(content: &Bytes) -> Result<IncidentSnapshot, CodecError> {
    let mut reader = Reader::new(content);
    let last = read_place(&mut reader)?;
    let meta = content.slice_ref(reader.bytes("the metadata of a snapshot")?);
    let store = content.slice(content.len() - reader.left()..);
    Ok(IncidentSnapshot { last, meta, store })
}

fn read_entry(content: &Bytes) -> Result<LogEntry, CodecError> {
    let mut reader = Reader::new(content);
    let id = EntryId { term: reader.u64("a term")?, index: reader.u64("an index of the log")? };
    let kind = reader.u8("the kind of an entry")?;
    Ok(LogEntry { id, kind, bytes: content.slice(content.len() - reader.left()..) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incident() -> Incident {
        let id = |index| EntryId { term: 3, index };
        let entry = |index, bytes: &'static [u8]| LogEntry { id: id(index), kind: 1, bytes: bytes.into() };
        Incident {
            taken_ms: 1_700_000_000_000,
            program: "0.1.10".into(),
            node: "a".into(),
            incarnation: Incarnation(u64::MAX),
            cluster: 7,
            generation: 1,
            container_version: 2,
            code: Digest(9),
            index: Index(300),
            digest: Some(Digest(5)),
            applied: Some(id(8)),
            committed: Some(id(9)),
            purged: None,
            status: "{\"id\": \"a\"}".into(),
            snapshot: Some(IncidentSnapshot {
                last: Some(id(6)),
                meta: Bytes::from_static(&[1]),
                store: Bytes::from_static(&[2, 3]),
            }),
            entries: vec![entry(6, &[]), entry(7, &[4]), entry(8, &[5, 6])],
        }
    }

    fn decode(bytes: Vec<u8>) -> Result<Incident, IncidentError> {
        Incident::decode(&bytes.into())
    }

    #[test]
    fn any_changed_or_missing_byte_is_detected() {
        let bare = Incident { snapshot: None, entries: vec![], digest: None, applied: None, ..incident() };
        for incident in [incident(), bare] {
            let bytes = incident.encode();
            assert_eq!(decode(bytes.clone()), Ok(incident));
            for length in 0..bytes.len() {
                assert!(decode(bytes[..length].to_vec()).is_err(), "cut at {length}");
            }
            for at in 0..bytes.len() {
                for bit in 0..8 {
                    let mut changed = bytes.clone();
                    changed[at] ^= 1 << bit;
                    assert!(decode(changed).is_err(), "changed at {at}");
                }
            }
            let mut longer = bytes;
            longer.push(0);
            assert!(matches!(decode(longer), Err(IncidentError::Content { what: "the end", .. })));
        }
    }

    #[test]
    fn errors_give_the_cause_and_location() {
        let bytes = incident().encode();
        assert_eq!(decode(BACKUP.to_vec()), Err(IncidentError::Backup));
        assert_eq!(decode(b"PK\x03\x04 something else".to_vec()), Err(IncidentError::Foreign));
        let mut newer = bytes.clone();
        newer[8] = 2;
        assert_eq!(decode(newer), Err(IncidentError::Version { came: 2 }));
        let cut = decode(bytes[..bytes.len() - 1].to_vec());
        assert!(matches!(cut, Err(IncidentError::Cut { what: "the end", needed: 24, left: 23, .. })), "{cut:?}");
        // A huge length must not cause an allocation.
        let mut long = bytes.clone();
        long[10..18].copy_from_slice(&u64::MAX.to_le_bytes());
        let cut = decode(long);
        assert!(matches!(cut, Err(IncidentError::Cut { what: "the head", at: 9, needed: u64::MAX, .. })), "{cut:?}");
        let mut changed = bytes;
        changed[9 + PART_BYTES] ^= 1;
        assert_eq!(decode(changed), Err(IncidentError::Damaged { what: "the head", at: 9 }));
    }

    #[test]
    fn misplaced_or_missing_parts_are_refused() {
        let begin = |kinds: &[u8]| {
            let whole = incident();
            let mut parts = IncidentBuilder { pieces: whole.pieces()[..1].to_vec(), digests: Vec::new() };
            for kind in kinds {
                let content: Vec<u8> = match *kind {
                    part::HEAD => whole.head(),
                    part::SNAPSHOT => vec![0, 0],
                    part::ENTRY => vec![0; 17],
                    part::END => end_of(&parts.digests),
                    _ => vec![],
                };
                parts.add(*kind, &[content.into()]);
            }
            decode(parts.pieces.concat())
        };
        use part::{END, ENTRY, HEAD, SNAPSHOT, STATUS};
        assert!(begin(&[HEAD, STATUS, END]).is_ok());
        assert!(begin(&[HEAD, STATUS, SNAPSHOT, ENTRY, END]).is_ok());
        for (kinds, what) in [
            (&[STATUS][..], "the status"),
            (&[HEAD, HEAD], "the head"),
            (&[HEAD, STATUS, STATUS], "the status"),
            (&[HEAD, STATUS, SNAPSHOT, SNAPSHOT], "the snapshot"),
            (&[HEAD, STATUS, ENTRY, SNAPSHOT], "the snapshot"),
            // The index does not advance: gaps and duplicates are both rejected.
            (&[HEAD, STATUS, ENTRY, ENTRY], "an entry"),
            (&[HEAD, STATUS, 9], "a part of unknown kind"),
        ] {
            let got = begin(kinds);
            assert!(matches!(got, Err(IncidentError::Misplaced { what: is, .. }) if is == what), "{kinds:?}: {got:?}");
        }
        // Remove a whole part and leave the others intact.
        let mut pieces = incident().pieces();
        // An entry has three pieces: part header, entry header and bytes. The `END` part adds two more.
        let last_entry = pieces.len() - 5;
        pieces.drain(last_entry..last_entry + 3);
        assert!(matches!(decode(pieces.concat()), Err(IncidentError::Damaged { what: "the end", .. })));
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>, kind in 0_u8..6) {
            let _ = decode(bytes.clone());
            let begin = [INCIDENT.as_slice(), &[VERSION]].concat();
            let _ = decode([begin.as_slice(), &bytes].concat());
            // Use valid digests, so that the content is parsed.
            let mut parts = IncidentBuilder { pieces: vec![begin.into()], digests: Vec::new() };
            parts.add(part::HEAD, &[incident().head().into()]);
            parts.add(part::STATUS, &[]);
            parts.add(kind, &[bytes.into()]);
            let _ = decode(parts.pieces.concat());
        }
    }
}
