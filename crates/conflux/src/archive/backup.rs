//! Backups: portable copies of a cluster's committed data.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::sleep::{Digester, RowsHead, Stream};
use conflux_core::snapshot::carries_code;
use conflux_core::{Container, Digest, Index, Origins, RestoreError, Store};

use crate::archive::{BACKUP, INCIDENT};

const VERSION: u8 = 1;
const DIGEST_BYTES: usize = 16;

/// The size limit of a backup that is read into memory.
const HELD_BYTES_MAX: u64 = 64 << 30;

/// A copy of a cluster's state, its index and the records that detect duplicate calls. The encoded form is protected by
/// a digest.
///
/// If a call was performed before the backup and is retried after a restore, it is recognized and not performed again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The id of the cluster that was backed up.
    pub cluster: u64,
    /// The generation of that cluster's history: an id that changes with each restore or recovery.
    pub generation: u64,
    /// The index of the state.
    pub index: Index,
    /// The state and its replicated metadata, in snapshot format.
    pub(crate) store: Vec<u8>,
}

impl Backup {
    /// Returns whether the backup includes the container's code as well as the state. See
    /// [`Container::edition`](crate::Container::edition).
    #[must_use]
    pub fn carries_code(&self) -> bool {
        carries_code(&self.store)
    }
}

/// An error from decoding or loading a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The bytes are not a backup.
    #[error("this is not a conflux backup: pass a file that `conflux backup` wrote")]
    Foreign(CodecError),
    /// The bytes are an incident file.
    #[error("this is an incident file, not a backup; use `conflux replay`")]
    Incident,
    /// The backup was written by a newer program.
    #[error("the backup has format {came}, but this program only reads formats up to {VERSION}: use a newer release")]
    Version {
        /// The backup's format version.
        came: u8,
    },
    /// The backup is truncated or corrupt.
    #[error("the backup is damaged: its digest is {came} but the recorded digest is {is}")]
    Damaged {
        /// The digest computed from the bytes.
        came: Digest,
        /// The digest stored in the backup.
        is: Digest,
    },
    /// The backup belongs to another container, or the restored state differs from the saved one.
    #[error("the backup cannot be used: {0}")]
    Restore(#[from] RestoreError),
}

/// Encodes everything before the store, which has `length` bytes.
fn header(cluster: u64, generation: u64, index: Index, length: u64) -> Vec<u8> {
    let mut bytes = BACKUP.to_vec();
    bytes.put_u8(VERSION);
    for number in [cluster, generation, index.0] {
        bytes.put_u64(number);
    }
    bytes.put_varint(length);
    bytes
}

/// Decodes the fields that follow a backup's format. Returns a backup without its store, and the store's length.
fn read_header(reader: &mut Reader<'_>) -> Result<(Backup, u64), CodecError> {
    let cluster = reader.u64("a cluster's id")?;
    let generation = reader.u64("a generation")?;
    let backup = Backup { cluster, generation, index: Index(reader.u64("an index")?), store: Vec::new() };
    Ok((backup, reader.varint("the store of a backup")?))
}

/// Reads the header of an encoded backup, and returns the length of the store that follows it.
pub(crate) fn skip_header(input: &mut dyn Read) -> io::Result<u64> {
    let mut header = vec![0; BACKUP.len() + 1 + 3 * 8];
    input.read_exact(&mut header)?;
    // The last field has up to ten bytes.
    for _ in 0..10 {
        header.push(0);
        input.read_exact(header.last_chunk_mut::<1>().expect("a byte was added"))?;
        let fields = header.strip_prefix(BACKUP).and_then(|rest| rest.strip_prefix(&[VERSION]));
        if let Some(Ok((_, length))) = fields.map(|fields| read_header(&mut Reader::new(fields))) {
            return Ok(length);
        }
    }
    Err(io::Error::other("the base has an unknown format"))
}

impl Backup {
    /// Encodes the backup for storage.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = header(self.cluster, self.generation, self.index, self.store.len() as u64);
        bytes.reserve(self.store.len() + DIGEST_BYTES);
        bytes.put(&self.store);
        let digest = Digest::of_bytes(&bytes);
        bytes.put_digest(digest);
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a backup, have a newer format, or are damaged.
    pub fn decode(bytes: &[u8]) -> Result<Backup, BackupError> {
        if bytes.starts_with(INCIDENT) {
            return Err(BackupError::Incident);
        }
        let mut reader = Reader::new(bytes);
        let foreign = BackupError::Foreign;
        let beginning = reader.take("the beginning of a backup", BACKUP.len()).map_err(foreign)?;
        if beginning != BACKUP {
            return Err(foreign(CodecError::invalid("the beginning of a backup", beginning.escape_ascii())));
        }
        match reader.u8("the format of a backup").map_err(foreign)? {
            VERSION => {}
            got => return Err(BackupError::Version { came: got }),
        }
        // Verify the digest before trusting any field. A truncated backup does not end with its digest.
        let body = bytes.len().saturating_sub(16);
        let got = Digest::of_bytes(&bytes[..body]);
        let is = Reader::new(&bytes[body..]).digest("the digest of a backup").map_err(foreign)?;
        if got != is {
            return Err(BackupError::Damaged { came: got, is });
        }
        let (backup, length) = read_header(&mut reader).map_err(foreign)?;
        let store = reader.take("the store of a backup", length.try_into().unwrap_or(usize::MAX)).map_err(foreign)?;
        Ok(Backup { store: store.to_vec(), ..backup })
    }

    /// Decodes the backed-up state and its metadata into a `Store` for `container`.
    ///
    /// # Errors
    /// Fails if the backup belongs to another container, or the restored state differs from the saved one.
    pub fn store<C: Container>(&self, container: Arc<C>) -> Result<Store<C>, BackupError> {
        Ok(Store::restore(container, &self.store)?)
    }

    /// Returns the version and code of the container that was backed up, and the backup's index.
    ///
    /// # Errors
    /// Fails if the store has an unsupported format.
    pub fn origins(&self) -> Result<Origins, BackupError> {
        // No container is needed, because the header is the same for all of them.
        Ok(Origins::of_snapshot(&self.store)?)
    }
}

/// Reads the bytes that [`Backup::encode`] would return, without holding them in memory. Reading blocks.
pub struct BackupReader {
    /// See [`Backup::cluster`].
    pub cluster: u64,
    /// See [`Backup::generation`].
    pub generation: u64,
    /// See [`Backup::index`].
    pub index: Index,
    /// The number of bytes.
    pub length: u64,
    store_length: u64,
    body: io::Take<Box<dyn Read + Send>>,
    digester: Digester,
    digest: Option<io::Cursor<[u8; DIGEST_BYTES]>>,
}

impl std::fmt::Debug for BackupReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupReader").field("index", &self.index).field("length", &self.length).finish_non_exhaustive()
    }
}

impl BackupReader {
    pub(crate) fn new(cluster: u64, generation: u64, index: Index, store: Stream) -> BackupReader {
        let store_length = store.length;
        let body = Stream::of(header(cluster, generation, index, store_length)).then(store);
        let length = body.length + DIGEST_BYTES as u64;
        let body = body.reader.take(body.length);
        BackupReader {
            cluster,
            generation,
            index,
            length,
            store_length,
            body,
            digester: Digester::default(),
            digest: None,
        }
    }

    /// Reads the whole backup into memory. Nothing may have been read yet.
    pub(crate) fn into_backup(mut self) -> io::Result<Backup> {
        let header = self.body.limit() - self.store_length;
        io::copy(&mut (&mut self.body).take(header), &mut io::sink())?;
        let mut store = vec![0; self.store_length.try_into().map_err(io::Error::other)?];
        self.body.read_exact(&mut store)?;
        Ok(Backup { cluster: self.cluster, generation: self.generation, index: self.index, store })
    }
}

impl From<Backup> for BackupReader {
    fn from(Backup { cluster, generation, index, store }: Backup) -> BackupReader {
        BackupReader::new(cluster, generation, index, Stream::of(store))
    }
}

impl Read for BackupReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.body.limit() == 0 {
            return self
                .digest
                .get_or_insert_with(|| io::Cursor::new(self.digester.digest().0.to_le_bytes()))
                .read(into);
        }
        let count = self.body.read(into)?;
        self.digester.update(&into[..count]);
        if count == 0 && !into.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(count) }
    }
}

/// A backup in a file, whose sleeping rooms need not fit into memory. See [`Recovery::restore_file`](crate::Recovery::restore_file).
#[derive(Clone, Debug)]
pub struct BackupFile {
    /// The backup without its sleeping rooms.
    pub(crate) backup: Backup,
    /// The file, and the offset and length of those rooms.
    rows: Option<(PathBuf, u64, u64)>,
}

impl BackupFile {
    /// Reads a file once, and verifies it.
    ///
    /// # Errors
    /// Fails if the file cannot be read. The inner error is that of [`Backup::decode`].
    pub fn open(path: &Path) -> io::Result<Result<BackupFile, BackupError>> {
        let mut file = File::open(path)?;
        let mut start = Vec::new();
        (&mut file).take(1024).read_to_end(&mut start)?;
        let mut reader =
            Reader::new(start.strip_prefix(BACKUP).and_then(|rest| rest.strip_prefix(&[VERSION])).unwrap_or_default());
        let header = read_header(&mut reader).ok().filter(|_| path.is_file());
        let offset = start.len() - reader.left();
        let head = header
            .and_then(|(backup, length)| Some((backup, length, RowsHead::decode(&start[offset..], length).ok()??)));
        let Some((backup, length, head)) = head else {
            // The first bytes are enough to refuse another kind of file.
            file.take(if start.starts_with(BACKUP) { HELD_BYTES_MAX } else { 0 }).read_to_end(&mut start)?;
            return Ok(Backup::decode(&start).map(|backup| BackupFile { backup, rows: None }));
        };
        let body = file.metadata()?.len().saturating_sub(DIGEST_BYTES as u64);
        let mut digester = Digester::default();
        let mut piece = vec![0; 1 << 20];
        let mut is = [0; DIGEST_BYTES];
        file.rewind()?;
        let mut input = (&mut file).take(body);
        while let count @ 1.. = input.read(&mut piece)? {
            digester.update(&piece[..count]);
        }
        file.read_exact(&mut is)?;
        let got = digester.digest();
        let is = Digest(u128::from_le_bytes(is));
        let offset = offset as u64;
        if got != is || offset.checked_add(length) != Some(body) {
            return Ok(Err(BackupError::Damaged { came: got, is }));
        }
        file.seek(SeekFrom::Start(offset + head.end()))?;
        let rest = length - head.end();
        let mut store = Vec::new();
        head.without_rows(Stream { length: rest, reader: Box::new(file.take(rest)) }).reader.read_to_end(&mut store)?;
        let rows = Some((path.to_owned(), offset + RowsHead::BYTES, head.length));
        Ok(Ok(BackupFile { backup: Backup { store, ..backup }, rows }))
    }

    /// Returns the backup. It lacks the sleeping rooms, so use it only for its description.
    #[doc(hidden)]
    #[must_use]
    pub fn description(&self) -> &Backup {
        &self.backup
    }

    /// Returns the sleeping rooms that [`description`](Self::description) lacks.
    pub(crate) fn rows(&self) -> io::Result<Option<Stream>> {
        let Some((path, offset, length)) = &self.rows else { return Ok(None) };
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(*offset))?;
        Ok(Some(Stream { length: *length, reader: Box::new(file.take(*length)) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup() -> Backup {
        Backup { cluster: 7, generation: 1, index: Index(300), store: vec![1, 2, 3] }
    }

    #[test]
    fn any_changed_or_missing_byte_is_detected() {
        let bytes = backup().encode();
        assert_eq!(Backup::decode(&bytes), Ok(backup()));
        for length in 0..bytes.len() {
            assert!(Backup::decode(&bytes[..length]).is_err(), "cut at {length}");
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Backup::decode(&changed).is_err(), "changed at {at}");
        }
        let mut longer = bytes;
        longer.push(0);
        assert!(Backup::decode(&longer).is_err());
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = Backup::decode(&bytes);
            let _ = Backup::decode(&[BACKUP.as_slice(), &[VERSION], &bytes].concat());
        }
    }

    #[test]
    fn an_incident_is_not_mistaken_for_a_backup() {
        assert!(matches!(Backup::decode(INCIDENT), Err(BackupError::Incident)));
        assert!(matches!(Backup::decode(b"something else"), Err(BackupError::Foreign(_))));
    }
}
