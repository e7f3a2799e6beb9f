//! Snapshot files.
//!
//! ```text
//! header   magic "CNFLXSNP"  version u32  disk u128  has last u8  term u64  index u64
//!          length of meta u32  meta  length of content u64  checksum u32
//! content  chunks of a checksum u32 and 64 KiB, the last one shorter
//! ```
//!
//! A chunk's checksum also covers the chunk number. A snapshot is written under a temporary name, synced and renamed.
//! Leftover temporary files are removed when the disk is opened.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use conflux_core::codec::{Reader, Writer as _};

use super::directory::Directory;
use super::files::{FileHandle, LEFT_BYTES, Open, UNSYNCED_MAX};
use super::writer::LogWriter;
use super::{Change, DiskError, Draft, EntryId, Finished, KeptSnapshot, SnapshotBytes, SnapshotHead};

const MAGIC: &[u8; 8] = b"CNFLXSNP";
const VERSION: u32 = 1;
const CHUNK_BYTES: usize = 64 * 1024;
/// A snapshot is synced after every this many chunks.
const CHUNKS_SYNCED: u64 = (UNSYNCED_MAX / CHUNK_BYTES) as u64;
pub(super) const PREFIX: &str = "snapshot-";
/// Limit on the metadata size. A membership of hundreds of nodes is far smaller.
const META_BYTES_MAX: usize = 16 * 1024 * 1024;
const FIXED_BYTES: usize = 8 + 4 + 16 + 1 + 8 + 8 + 4;

pub(super) fn name_of(last: Option<EntryId>) -> String {
    let EntryId { term, index } = last.unwrap_or(EntryId { term: 0, index: 0 });
    format!("{PREFIX}{term:016x}-{index:016x}")
}

/// Parses the last entry's id from a snapshot file name. Returns `None` for other names.
pub(super) fn last_of(name: &str) -> Option<EntryId> {
    let (term, index) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    let id = EntryId { term: number(term)?, index: number(index)? };
    (name_of(Some(id)) == name).then_some(id)
}

fn header(disk: u128, head: &SnapshotHead, length: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FIXED_BYTES + head.meta.len() + 12);
    bytes.put(MAGIC);
    bytes.put_u32(VERSION);
    bytes.put(&disk.to_le_bytes());
    bytes.put_u8(u8::from(head.last.is_some()));
    let last = head.last.unwrap_or(EntryId { term: 0, index: 0 });
    bytes.put_u64(last.term);
    bytes.put_u64(last.index);
    bytes.put_u32(u32::try_from(head.meta.len()).expect("what the engine says of a snapshot is short"));
    bytes.put(&head.meta);
    bytes.put_u64(length);
    let checksum = crc32fast::hash(&bytes);
    bytes.put_u32(checksum);
    bytes
}

fn checksum(number: u64, chunk: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_le_bytes());
    hasher.update(chunk);
    hasher.finalize().to_le_bytes()
}

/// A temporary file that is removed on drop unless it has been renamed.
struct Temporary {
    writer: Arc<LogWriter>,
    path: PathBuf,
    kept: AtomicBool,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.kept.load(Ordering::Relaxed) {
            let _ = self.writer.discard(&self.path);
        }
    }
}

pub(super) struct Writing {
    file: Temporary,
    handle: Arc<dyn FileHandle>,
    head: SnapshotHead,
    content: u64,
    /// Buffered bytes that do not yet fill a chunk.
    rest: Vec<u8>,
    chunks: u64,
}

impl Writing {
    pub(super) fn begin(writer: Arc<LogWriter>, head: SnapshotHead) -> Result<Writing, DiskError> {
        let number = writer.drafts.fetch_add(1, Ordering::Relaxed);
        let path = writer.directory.temporary(&format!("{PREFIX}{number:x}"));
        let handle = writer.directory.files.open(&path, Open::Create).map_err(DiskError::io("create", &path))?;
        let content = header(writer.disk, &head, 0).len() as u64;
        let file = Temporary { writer, path, kept: AtomicBool::new(false) };
        Ok(Writing { file, handle, head, content, rest: Vec::new(), chunks: 0 })
    }

    fn put_chunk(&mut self) -> Result<(), DiskError> {
        let Directory { files, path } = &self.file.writer.directory;
        let space = files.room(path).map_err(DiskError::io("read the metadata of", path))?;
        if let Some(space) = space.filter(|space| *space < LEFT_BYTES + self.rest.len() as u64) {
            let left = format!("{space} bytes are free, and {LEFT_BYTES} are reserved for the log");
            return Err(DiskError::io("write to", &self.file.path)(io::Error::new(io::ErrorKind::StorageFull, left)));
        }
        let mut bytes = Vec::with_capacity(4 + self.rest.len());
        bytes.put(&checksum(self.chunks, &self.rest));
        bytes.put(&self.rest);
        let at = self.content + self.chunks * (4 + CHUNK_BYTES as u64);
        self.put(at, &bytes)?;
        self.chunks += 1;
        self.rest.clear();
        if self.chunks.is_multiple_of(CHUNKS_SYNCED) {
            self.sync()?;
        }
        Ok(())
    }

    fn put(&self, at: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.handle.write_at(at, bytes).map_err(DiskError::io("write to", &self.file.path))
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.handle.sync().map_err(DiskError::io("sync", &self.file.path))
    }
}

impl Draft for Writing {
    fn write(&mut self, mut bytes: &[u8]) -> Result<(), DiskError> {
        while !bytes.is_empty() {
            let fits = bytes.len().min(CHUNK_BYTES - self.rest.len());
            self.rest.extend_from_slice(&bytes[..fits]);
            bytes = &bytes[fits..];
            if self.rest.len() == CHUNK_BYTES {
                self.put_chunk()?;
            }
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> Result<Arc<dyn Finished>, DiskError> {
        let length = self.chunks * CHUNK_BYTES as u64 + self.rest.len() as u64;
        if !self.rest.is_empty() {
            self.put_chunk()?;
        }
        self.put(0, &header(self.file.writer.disk, &self.head, length))?;
        self.sync()?;
        let Writing { file, handle, head, content, .. } = *self;
        let bytes = Arc::new(SnapshotFileContent { path: file.path.clone(), handle, content, length });
        Ok(Arc::new(UnplacedSnapshot { file, head, bytes }))
    }
}

/// A complete snapshot file that still has its temporary name.
struct UnplacedSnapshot {
    file: Temporary,
    head: SnapshotHead,
    bytes: Arc<SnapshotFileContent>,
}

impl fmt::Debug for UnplacedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bytes.fmt(f)
    }
}

impl Finished for UnplacedSnapshot {
    fn bytes(&self) -> Arc<dyn SnapshotBytes> {
        self.bytes.clone()
    }

    fn keep(&self) -> Result<bool, DiskError> {
        let Temporary { writer, path, kept } = &self.file;
        let last = self.head.last;
        let _keeping = writer.keeping.lock().unwrap_or_else(PoisonError::into_inner);
        let present = || writer.snapshot.lock().unwrap_or_else(PoisonError::into_inner);
        if present().as_ref().is_some_and(|present| present.head.last > last) && !bugs::is(Bug::OlderSnapshotOverNewer)
        {
            return Ok(false);
        }
        // Flush the log first: an earlier truncation of entries that conflict with the snapshot must be durable.
        writer.enqueue_and_wait(Change::Append(Vec::new()))?;
        // If the rename fails, nothing has changed.
        let name = writer.directory.file(&name_of(last));
        writer.directory.files.rename(path, &name).map_err(DiskError::io("rename", path))?;
        kept.store(true, Ordering::Relaxed);
        // If the sync fails, it is unknown which snapshot the disk has.
        writer.directory.sync().inspect_err(|failure| writer.fail(failure))?;
        let older = present().replace(KeptSnapshot { head: self.head.clone(), bytes: self.bytes.clone() });
        if let Some(older) = older.filter(|older| older.head.last != last)
            && let Err(error) = writer.discard(&writer.directory.file(&name_of(older.head.last)))
        {
            tracing::warn!(
                "cannot delete an older snapshot, so it stays on the disk until a purge or a restart: {error}"
            );
        }
        Ok(true)
    }
}

/// Opens a snapshot file. Its content is verified on every read.
pub(super) fn open(directory: &Directory, last: EntryId, disk: u128) -> Result<KeptSnapshot, DiskError> {
    let path = &*directory.file(&name_of(Some(last)));
    let failed = DiskError::io("read", path);
    let damaged = |what: &str| DiskError::damaged(path, 0, None, what);
    let handle = directory.files.open(path, Open::Read).map_err(&failed)?;
    let size = handle.length().map_err(&failed)?;
    let mut fixed = [0; FIXED_BYTES];
    if handle.read_at(0, &mut fixed).map_err(&failed)? < FIXED_BYTES || !fixed.starts_with(MAGIC) {
        return Err(damaged("it does not start with the magic bytes of a snapshot"));
    }
    let short = |_| damaged("its header is truncated");
    let mut reader = Reader::new(&fixed[MAGIC.len()..]);
    let version = reader.u32("a version").map_err(short)?;
    let owner = reader.digest("a disk's id").map_err(short)?.0;
    let has_last = reader.u8("whether it has a last entry").map_err(short)?;
    let last = EntryId { term: reader.u64("a term").map_err(short)?, index: reader.u64("an index").map_err(short)? };
    let meta_length = reader.u32("a length").map_err(short)? as usize;
    if meta_length > META_BYTES_MAX {
        return Err(damaged("its header contains an invalid value"));
    }
    let mut all = vec![0; FIXED_BYTES + meta_length + 12];
    if handle.read_at(0, &mut all).map_err(&failed)? < all.len() {
        return Err(damaged("its header is truncated"));
    }
    let (head, sum) = all.split_at(all.len() - 4);
    if crc32fast::hash(head).to_le_bytes() != sum {
        return Err(damaged("its header checksum does not match"));
    }
    if version != VERSION {
        return Err(DiskError::Version { file: path.to_owned(), came: version, allowed: VERSION });
    }
    if last.index == u64::MAX {
        return Err(damaged("its header contains an invalid value"));
    }
    if owner != disk {
        return Err(damaged("it belongs to another disk"));
    }
    let (meta, length) = head[FIXED_BYTES..].split_at(meta_length);
    let length = Reader::new(length).u64("a length").map_err(short)?;
    let chunks = length.div_ceil(CHUNK_BYTES as u64);
    let expected = chunks.checked_mul(4).and_then(|sums| sums.checked_add(length)?.checked_add(all.len() as u64));
    if expected != Some(size) {
        return Err(damaged("its length does not match its header"));
    }
    let head = SnapshotHead { last: (has_last == 1).then_some(last), meta: Bytes::copy_from_slice(meta) };
    let bytes = Arc::new(SnapshotFileContent { path: path.to_owned(), handle, content: all.len() as u64, length });
    Ok(KeptSnapshot { head, bytes })
}

/// The content of an open snapshot file, without its header.
pub(super) struct SnapshotFileContent {
    path: PathBuf,
    handle: Arc<dyn FileHandle>,
    /// The file offset at which the content starts.
    content: u64,
    length: u64,
}

impl fmt::Debug for SnapshotFileContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes in {}", self.length, self.path.display())
    }
}

impl SnapshotBytes for SnapshotFileContent {
    fn length(&self) -> u64 {
        self.length
    }

    fn read(&self, offset: u64, max: usize) -> Result<Bytes, DiskError> {
        let end = self.length.min(offset.saturating_add(max as u64));
        if offset >= end {
            return Ok(Bytes::new());
        }
        let chunk_bytes = CHUNK_BYTES as u64;
        let first = offset / chunk_bytes;
        let behind = end.div_ceil(chunk_bytes);
        let place_of = |chunk: u64| self.content + chunk * (4 + chunk_bytes);
        let from = place_of(first);
        let end_of_file = self.content + self.length + 4 * self.length.div_ceil(chunk_bytes);
        let to = place_of(behind).min(end_of_file);
        let mut raw = vec![0; usize::try_from(to - from).expect("it is about as much as was asked for")];
        let read = self.handle.read_at(from, &mut raw).map_err(DiskError::io("read", &self.path))?;
        if read < raw.len() {
            return Err(DiskError::damaged(&self.path, from + read as u64, None, "it ends too early"));
        }
        let mut content = Vec::with_capacity(raw.len());
        for (number, chunk) in (first..).zip(raw.chunks(4 + CHUNK_BYTES)) {
            let (sum, chunk) = chunk.split_at(4);
            if checksum(number, chunk) != sum {
                let what = "the checksum of a chunk does not match";
                return Err(DiskError::damaged(&self.path, place_of(number), None, what));
            }
            content.extend_from_slice(chunk);
        }
        let skip = usize::try_from(offset - first * chunk_bytes).expect("it is less than a chunk");
        let take = usize::try_from(end - offset).expect("it is at most what was asked for");
        Ok(Bytes::from(content).slice(skip..skip + take))
    }
}
