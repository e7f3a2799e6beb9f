//! The storage under redb: a file with a checksum for each page, because redb verifies none on ordinary reads.
//!
//! ```text
//! group    checksums u32 x 1024    1024 pages of 4 KiB
//! ```
//!
//! redb never overwrites a page that a commit needs, so a crash can only separate an unused page from its checksum. The
//! exception is the first page, its header, which has checksums of its own.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::{fmt, io};

use redb::{BackendError, StorageBackend};

use crate::disk::FileHandle;

const PAGE: u64 = 4096;
const GROUP_PAGES: u64 = PAGE / 4;

/// The file is synced after this many bytes. On some file systems, a sync of the log waits for all other writes.
const UNSYNCED_MAX: u64 = 4 << 20;

struct PageFile {
    /// `None` once it is closed. Each operation holds the lock, so none is running then.
    handle: RwLock<Option<Arc<dyn FileHandle>>>,
    /// The length as redb sees it.
    length: AtomicU64,
    unsynced: AtomicU64,
}

#[derive(Clone)]
pub(super) struct Pages(Arc<PageFile>);

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pages")
    }
}

/// Returns the offsets of a page and of its checksum.
fn place(page: u64) -> (u64, u64) {
    let group = page / GROUP_PAGES * (GROUP_PAGES + 1) * PAGE;
    let within = page % GROUP_PAGES;
    (group + (1 + within) * PAGE, group + 4 * within)
}

fn checksum(page: u64, bytes: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&page.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}

fn damaged(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn read_exactly(file: &dyn FileHandle, offset: u64, into: &mut [u8]) -> io::Result<()> {
    // A bad sector is repaired as a bad checksum is.
    let unreadable = |error: io::Error| if error.raw_os_error().is_some() { damaged(error.to_string()) } else { error };
    match file.read_at(offset, into).map_err(unreadable)? == into.len() {
        true => Ok(()),
        false => Err(damaged(format!("it ends before byte {}", offset + into.len() as u64))),
    }
}

/// Returns the number of the first page of an access, or `None` if it is within the header.
fn first_page(offset: u64, length: usize) -> io::Result<Option<u64>> {
    match offset.saturating_add(length as u64) {
        ..=PAGE => Ok(None),
        end if offset > 0 && (offset | end).is_multiple_of(PAGE) && end >> 60 == 0 => Ok(Some(offset / PAGE)),
        _ => Err(damaged(format!("{length} bytes at {offset} are not pages"))),
    }
}

impl Pages {
    pub(super) fn new(handle: Arc<dyn FileHandle>) -> io::Result<Pages> {
        let pages = handle.length()? / PAGE;
        let length = AtomicU64::new((pages - pages.div_ceil(GROUP_PAGES + 1)) * PAGE);
        Ok(Pages(Arc::new(PageFile { handle: RwLock::new(Some(handle)), length, unsynced: AtomicU64::new(0) })))
    }

    /// Makes all later operations fail.
    pub(super) fn shut(&self) {
        self.0.handle.write().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn with(&self, operate: impl FnOnce(&dyn FileHandle) -> io::Result<()>) -> Result<(), BackendError> {
        let handle = self.0.handle.read().unwrap_or_else(PoisonError::into_inner);
        Ok(operate(&**handle.as_ref().ok_or_else(|| io::Error::other("the file is closed"))?)?)
    }
}

impl StorageBackend for Pages {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.length.load(Ordering::Relaxed))
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> Result<(), BackendError> {
        self.with(|file| {
            let Some(first) = first_page(offset, into.len())? else { return read_exactly(file, PAGE + offset, into) };
            for (page, bytes) in (first..).zip(into.chunks_mut(PAGE as usize)) {
                let (at, sum_at) = place(page);
                let mut sum = [0; 4];
                read_exactly(file, at, bytes).and_then(|()| read_exactly(file, sum_at, &mut sum))?;
                if sum != checksum(page, bytes) {
                    return Err(damaged(format!("the checksum of the page at byte {at} does not match")));
                }
            }
            Ok(())
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.with(|file| {
            let Some(first) = first_page(offset, data.len())? else { return file.write_at(PAGE + offset, data) };
            (first..).zip(data.chunks(PAGE as usize)).try_for_each(|(page, bytes)| {
                let (at, sum_at) = place(page);
                file.write_at(at, bytes).and_then(|()| file.write_at(sum_at, &checksum(page, bytes)))
            })
        })?;
        match self.0.unsynced.fetch_add(data.len() as u64, Ordering::Relaxed) > UNSYNCED_MAX {
            true => self.sync_data(),
            false => Ok(()),
        }
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.with(|file| {
            let end = length.div_ceil(PAGE).checked_sub(1).map_or(0, |last| place(last).0 + PAGE);
            match end > file.length()? {
                true => file.write_at(end - 1, &[0]).and_then(|()| file.sync())?,
                false => file.cut(end)?,
            }
            self.0.length.store(length, Ordering::Relaxed);
            Ok(())
        })
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.unsynced.store(0, Ordering::Relaxed);
        // A failed sync may have dropped any page, and the next one succeeds. redb ignores the errors of some writes.
        self.with(|file| file.sync()).inspect_err(|_| self.shut())
    }
}
