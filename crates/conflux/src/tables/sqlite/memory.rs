//! Limits the memory that SQLite takes for the work of one thread.
//!
//! SQLite's own limit is for the whole process, so it could fail the writer for an operator's statement. Its progress handler does
//! not run between the columns of a row. Only the allocator sees every value.

#![expect(unsafe_code, reason = "SQLite takes its allocator as C functions")]

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::sync::{Once, OnceLock};

use rusqlite::ffi;

/// SQLite's own allocator, which does the work.
struct Allocator {
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    free: unsafe extern "C" fn(*mut c_void),
    realloc: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

static ALLOCATOR: OnceLock<Allocator> = OnceLock::new();

thread_local! {
    /// The bytes that this thread may still take, while it has a limit.
    static BYTES_LEFT: Cell<Option<i64>> = const { Cell::new(None) };
    static HAS_REFUSED: Cell<bool> = const { Cell::new(false) };
}

/// An allocation was refused.
pub(super) struct LimitReached;

/// Runs `work`, whose statements fail if they hold more than `bytes_max`.
pub(super) fn limited<T, E>(
    bytes_max: usize,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<Result<T, E>, LimitReached> {
    struct Unlimit;
    impl Drop for Unlimit {
        fn drop(&mut self) {
            BYTES_LEFT.set(None);
        }
    }
    BYTES_LEFT.set(Some(bytes_max as i64));
    HAS_REFUSED.set(false);
    let _unlimit = Unlimit;
    let result = work();
    // SQLite can do without some allocations, such as those of its cache.
    if result.is_err() && HAS_REFUSED.get() { Err(LimitReached) } else { Ok(result) }
}

/// Counts a change of this thread's memory. Returns `false`, and counts nothing, if the limit does not allow it.
fn admits(growth: impl FnOnce() -> i64) -> bool {
    let Some(left) = BYTES_LEFT.get() else { return true };
    let left = left - growth();
    if left >= 0 {
        BYTES_LEFT.set(Some(left));
    } else {
        HAS_REFUSED.set(true);
    }
    left >= 0
}

fn allocator() -> &'static Allocator {
    ALLOCATOR.get().expect("it is set before SQLite gets the functions that call it")
}

unsafe extern "C" fn malloc(bytes: c_int) -> *mut c_void {
    // SAFETY: SQLite passes what its own function expects, and handles a null result.
    if admits(|| bytes.into()) { unsafe { (allocator().malloc)(bytes) } } else { null_mut() }
}

unsafe extern "C" fn free(block: *mut c_void) {
    // SAFETY: Every block is from SQLite's own allocator. SQLite passes only a live one, whose size is read before it is freed.
    unsafe {
        admits(|| -i64::from((allocator().size)(block)));
        (allocator().free)(block);
    }
}

unsafe extern "C" fn realloc(block: *mut c_void, bytes: c_int) -> *mut c_void {
    // SAFETY: As in `free`. After a null result, SQLite keeps the block, which is unchanged.
    unsafe {
        let growth = || i64::from(bytes) - i64::from((allocator().size)(block));
        if admits(growth) { (allocator().realloc)(block, bytes) } else { null_mut() }
    }
}

/// Makes [`limited`] effective. It must be called before a connection is opened.
pub(super) fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        if try_install().is_none() {
            tracing::warn!(
                "an operator's SQL has no limit of memory, because this program has used SQLite before its node"
            );
        }
    });
}

fn try_install() -> Option<()> {
    let mut methods = MaybeUninit::<ffi::sqlite3_mem_methods>::uninit();
    // SAFETY: This option takes a pointer to that structure, and fills it unless it fails. It fails once SQLite is initialized, and
    // the `Once` keeps this crate's other threads from initializing it meanwhile.
    let mut methods = unsafe {
        let status = ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, methods.as_mut_ptr());
        (status == ffi::SQLITE_OK).then(|| methods.assume_init())?
    };
    let own = Allocator {
        malloc: methods.xMalloc.replace(malloc)?,
        free: methods.xFree.replace(free)?,
        realloc: methods.xRealloc.replace(realloc)?,
        size: methods.xSize?,
    };
    ALLOCATOR.set(own).ok()?;
    // SAFETY: SQLite copies the structure. The new functions pass all blocks on unchanged, so the others still fit them.
    let status = unsafe { ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, &raw const methods) };
    (status == ffi::SQLITE_OK).then_some(())
}
