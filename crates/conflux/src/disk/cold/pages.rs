//! The storage under redb: a file with a checksum for each page, because redb verifies none on ordinary reads.
//!
//! ```text
//! group    checksums u32 x 1024    1024 pages of 4 KiB
//! ```
//!
//! redb never overwrites a page that a commit needs, so a crash can only separate an unused page from its checksum. The
//! exception is the first page, its header, which has checksums of its own.
//!
//! redb writes single pages in no order. While a new file is filled, they are held back here, and written in runs of neighbours.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::{fmt, io};

use redb::{BackendError, StorageBackend};

use super::prefetch;
use crate::disk::files::{FileHandle, UNSYNCED_MAX};

pub(super) const PAGE: u64 = 4096;
const GROUP_PAGES: u64 = PAGE / 4;

/// One write has at most this many pages. Linux caches a longer one in large units, and writes a unit back whole when one of
/// its pages changes.
const RUN_PAGES_MAX: usize = 16;

struct PageFile {
    /// `None` once it is closed. Each operation holds the lock, so none is running then.
    handle: RwLock<Option<Arc<dyn FileHandle>>>,
    /// The length as redb sees it.
    length: AtomicU64,
    held: RwLock<HeldPages>,
    /// Locked by each operation that changes `held` or the file's pages. It counts the bytes since the last sync.
    unsynced: Mutex<usize>,
    /// The first damage that an operation has met.
    damage: OnceLock<String>,
}

/// The pages that redb has written, and that the file may not have yet.
#[derive(Default)]
struct HeldPages {
    /// Where each page starts in `bytes`, by its number.
    starts: BTreeMap<u64, usize>,
    /// One buffer has all pages. Single allocations would leave gaps among the pages of redb's cache.
    bytes: Vec<u8>,
    /// The pages are written once `bytes` is this long.
    bytes_max: usize,
}

impl HeldPages {
    fn page_at(&self, start: usize) -> &[u8] {
        &self.bytes[start..start + PAGE as usize]
    }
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

/// Splits pages into the parts that are contiguous in the file.
fn within_groups(mut pages: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        let part = pages.start..pages.end.min((pages.start / GROUP_PAGES + 1) * GROUP_PAGES);
        pages.start = part.end;
        (!part.is_empty()).then_some(part)
    })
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

/// Reads pages that are contiguous in the file, and verifies each one for which `is_used` returns `true`.
fn read_run(file: &dyn FileHandle, first: u64, into: &mut [u8], is_used: impl Fn(u64) -> bool) -> io::Result<()> {
    let (at, sums_at) = place(first);
    let mut sums = [0; PAGE as usize];
    let sums = &mut sums[..4 * into.len() / PAGE as usize];
    read_exactly(file, at, into)?;
    read_exactly(file, sums_at, sums)?;
    for ((page, bytes), sum) in (first..).zip(into.chunks(PAGE as usize)).zip(sums.chunks(4)) {
        if is_used(page) && sum != checksum(page, bytes) {
            return Err(damaged(format!("the checksum of the page at byte {} does not match", place(page).0)));
        }
    }
    Ok(())
}

/// Returns where `pages` lie in a buffer that starts with the page `first`.
pub(super) fn bytes_of(pages: &Range<u64>, first: u64) -> Range<usize> {
    ((pages.start - first) * PAGE) as usize..((pages.end - first) * PAGE) as usize
}

/// Writes pages that are contiguous in the file, and their checksums.
fn write_run(file: &dyn FileHandle, first: u64, bytes: &[u8]) -> io::Result<()> {
    let (at, sums_at) = place(first);
    let pages = (first..).zip(bytes.chunks(PAGE as usize));
    let sums = Vec::from_iter(pages.flat_map(|(page, bytes)| checksum(page, bytes)));
    file.write_at(at, bytes)?;
    file.write_at(sums_at, &sums)
}

impl Pages {
    pub(super) fn new(handle: Arc<dyn FileHandle>) -> io::Result<Pages> {
        let pages = handle.length()? / PAGE;
        Ok(Pages(Arc::new(PageFile {
            handle: RwLock::new(Some(handle)),
            length: AtomicU64::new((pages - pages.div_ceil(GROUP_PAGES + 1)) * PAGE),
            held: RwLock::default(),
            unsynced: Mutex::new(0),
            damage: OnceLock::new(),
        })))
    }

    /// Returns the first damage that an operation has met. redb fails all later operations without naming that cause.
    pub(super) fn damage(&self) -> Option<String> {
        self.0.damage.get().cloned()
    }

    /// Lets up to `bytes_max` of written pages wait for their neighbours. A sync still writes all of them.
    pub(super) fn hold_back(&self, bytes_max: usize) {
        self.held_mut().bytes_max = bytes_max;
    }

    fn unsynced(&self) -> MutexGuard<'_, usize> {
        self.0.unsynced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn held(&self) -> RwLockReadGuard<'_, HeldPages> {
        self.0.held.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn held_mut(&self) -> RwLockWriteGuard<'_, HeldPages> {
        self.0.held.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all later operations fail.
    pub(super) fn shut(&self) {
        self.0.handle.write().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn with(&self, operate: impl FnOnce(&dyn FileHandle) -> io::Result<()>) -> Result<(), BackendError> {
        let handle = self.0.handle.read().unwrap_or_else(PoisonError::into_inner);
        let file = handle.as_ref().ok_or_else(|| io::Error::other("the file is closed"))?;
        let result = operate(&**file);
        if let Err(error) = &result
            && error.kind() == io::ErrorKind::InvalidData
        {
            self.0.damage.get_or_init(|| error.to_string());
        }
        Ok(result?)
    }

    /// Writes the pages that are held back, in the order of the file. After an error, all of them are still held.
    fn write_back(&self, unsynced: &mut usize) -> Result<(), BackendError> {
        let held = self.held();
        let pages = Vec::from_iter(held.starts.iter().map(|(page, start)| (*page, held.page_at(*start))));
        let neighbours = pages.chunk_by(|(page, _), (next, _)| page + 1 == *next && !next.is_multiple_of(GROUP_PAGES));
        for run in neighbours.flat_map(|neighbours| neighbours.chunks(RUN_PAGES_MAX)) {
            let (first, _) = run[0];
            let bytes = Vec::from_iter(run.iter().map(|(_, bytes)| *bytes)).concat();
            self.with(|file| write_run(file, first, &bytes))?;
            *unsynced += bytes.len();
            if *unsynced > UNSYNCED_MAX {
                self.sync(unsynced)?;
            }
        }
        drop(held);

        let mut held = self.held_mut();
        *held = HeldPages { bytes_max: held.bytes_max, ..HeldPages::default() };
        Ok(())
    }

    fn sync(&self, unsynced: &mut usize) -> Result<(), BackendError> {
        *unsynced = 0;
        // A failed sync may have dropped any page, and the next one succeeds. redb ignores the errors of some writes.
        self.with(|file| file.sync()).inspect_err(|_| self.shut())
    }

    /// Reads whole pages from the number `first` on.
    fn read_pages(&self, first: u64, into: &mut [u8]) -> Result<(), BackendError> {
        let pages = first..first + into.len() as u64 / PAGE;
        // The pages are copied, so that a writer need not wait while this thread waits for the disk.
        let held = {
            let held = self.held();
            Vec::from_iter(held.starts.range(pages.clone()).map(|(page, start)| (*page, held.page_at(*start).to_vec())))
        };

        let read = |pages: Range<u64>, into: &mut [u8]| {
            self.read_written(pages.start, &mut into[bytes_of(&pages, first)], |_| true)
        };
        let mut next = first;
        for (page, bytes) in held {
            read(next..page, into)?;
            next = page + 1;
            into[bytes_of(&(page..next), first)].copy_from_slice(&bytes);
        }
        read(next..pages.end, into)
    }

    /// Reads whole pages from the number `first` on, as the file has them. The pages of a durable commit are never held back.
    /// Only those for which `is_used` returns `true` are verified, because any other may lack its checksum.
    pub(super) fn read_written(
        &self,
        first: u64,
        into: &mut [u8],
        is_used: impl Fn(u64) -> bool,
    ) -> Result<(), BackendError> {
        let mut runs = within_groups(first..first + into.len() as u64 / PAGE);
        self.with(|file| runs.try_for_each(|run| read_run(file, run.start, &mut into[bytes_of(&run, first)], &is_used)))
    }

    /// Notifies the disk that these pages will be read soon.
    pub(super) fn announce(&self, runs: impl IntoIterator<Item = Range<u64>>) -> Result<(), BackendError> {
        self.with(|file| {
            for run in runs.into_iter().flat_map(within_groups) {
                file.prefetch(place(run.start).0, (run.end - run.start) * PAGE);
            }
            Ok(())
        })
    }
}

impl StorageBackend for Pages {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.length.load(Ordering::Relaxed))
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> Result<(), BackendError> {
        let Some(first) = first_page(offset, into.len())? else {
            return self.with(|file| read_exactly(file, PAGE + offset, into));
        };
        self.read_pages(first, into)?;
        if prefetch::is_in_pass() { self.announce(prefetch::children(into)) } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut unsynced = self.unsynced();
        let Some(first) = first_page(offset, data.len())? else {
            // The header follows the pages that it names.
            self.write_back(&mut unsynced)?;
            return self.with(|file| file.write_at(PAGE + offset, data));
        };
        let mut held = self.held_mut();
        for (page, bytes) in (first..).zip(data.chunks(PAGE as usize)) {
            let start = held.bytes.len();
            held.starts.insert(page, start);
            held.bytes.extend_from_slice(bytes);
        }
        let is_full = held.bytes.len() >= held.bytes_max;
        drop(held);
        if is_full { self.write_back(&mut unsynced) } else { Ok(()) }
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let _unsynced = self.unsynced();
        let pages = length.div_ceil(PAGE);
        self.held_mut().starts.retain(|page, _| *page < pages);
        self.with(|file| {
            let end = pages.checked_sub(1).map_or(0, |last| place(last).0 + PAGE);
            match end > file.length()? {
                true => file.write_at(end - 1, &[0]).and_then(|()| file.sync())?,
                false => file.cut(end)?,
            }
            self.0.length.store(length, Ordering::Relaxed);
            Ok(())
        })
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut unsynced = self.unsynced();
        self.write_back(&mut unsynced)?;
        self.sync(&mut unsynced)
    }
}
