//! Counts and limits the memory of a heap, and records when the limit is exceeded.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use rquickjs::allocator::{Allocator, RustAllocator};

use crate::base::barrier::{self, Callback};

/// The memory accounting of a heap.
///
/// The engine has its own limit, but exceeding that only throws an exception, which a script can catch. This type
/// remembers the violation until the next run starts.
#[derive(Debug)]
pub(crate) struct Memory {
    used: AtomicUsize,
    /// The usage above which the script is stopped.
    bound: AtomicUsize,
    /// Extra bytes granted so that the script can be stopped with an error that has a line number. Allocations
    /// beyond that fail.
    slack: AtomicUsize,
    was_hit: AtomicBool,
}

impl Default for Memory {
    fn default() -> Self {
        Memory {
            used: AtomicUsize::new(0),
            bound: AtomicUsize::new(usize::MAX),
            slack: AtomicUsize::new(0),
            was_hit: AtomicBool::new(false),
        }
    }
}

impl Memory {
    /// Allows `bytes` on top of the current usage, and clears `was_hit`.
    pub(crate) fn allow(&self, bytes: usize) {
        self.bound.store(self.used().saturating_add(bytes), Relaxed);
        self.slack.store(bytes / 8, Relaxed);
        self.was_hit.store(false, Relaxed);
    }

    /// Runs `work` without the limit. For small operations that must not fail halfway.
    pub(crate) fn without_bound<T>(&self, work: impl FnOnce() -> T) -> T {
        let bound = self.bound.swap(usize::MAX, Relaxed);
        let done = work();
        self.bound.store(bound, Relaxed);
        done
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns whether the limit was exceeded since the last `allow`.
    pub(crate) fn was_hit(&self) -> bool {
        self.was_hit.load(Relaxed)
    }

    /// Returns whether `bytes` more may be allocated, and records it if they exceed the limit.
    pub(crate) fn grants(&self, bytes: usize) -> bool {
        let wanted = self.used().saturating_add(bytes);
        let bound = self.bound.load(Relaxed);
        if wanted <= bound {
            return true;
        }
        self.was_hit.store(true, Relaxed);
        wanted <= bound.saturating_add(self.slack.load(Relaxed))
    }

    pub(crate) fn take(&self, bytes: usize) {
        self.count(self.used().wrapping_add(bytes));
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.count(self.used().wrapping_sub(bytes));
    }

    /// Sets the number of bytes in use. A plain store suffices, because only the thread that holds the heap counts. An
    /// atomic add would cost more than the rest of a small allocation.
    fn count(&self, used: usize) {
        self.used.store(used, Relaxed);
    }
}

/// Maximum size of an allocation. Larger sizes can only come from arithmetic errors.
const BYTES_MAX: usize = isize::MAX as usize / 2;

/// A heap's allocator: Rust's allocator with accounting.
pub(crate) struct Counting(pub(crate) Arc<Memory>);

impl Counting {
    /// Calls `allocate` if `bytes` more are granted. Returns null if they are not, or if `allocate` does.
    fn allocate(&self, bytes: usize, allocate: impl FnOnce() -> *mut u8) -> *mut u8 {
        // A panic grants the request, because QuickJS does not survive every failed allocation. Nothing else here can
        // panic: `RustAllocator` only does for sizes beyond `BYTES_MAX`.
        let is_granted =
            bytes <= BYTES_MAX && barrier::contain(Callback::Allocate, || self.0.grants(bytes)).unwrap_or(true);
        let at = if is_granted { allocate() } else { std::ptr::null_mut() };
        if at.is_null() {
            self.0.was_hit.store(true, Relaxed);
        } else {
            self.0.take(usable(at));
        }
        at
    }
}

/// Reads the size from the header of a block, which cannot panic.
#[expect(unsafe_code, reason = "it is asked only about what the allocator gave")]
fn usable(at: *mut u8) -> usize {
    // SAFETY: all memory of a heap comes from `RustAllocator`, through `Counting`.
    unsafe { RustAllocator::usable_size(at) }
}

// There is no safe way to observe the engine's failed allocations. rquickjs's allocator does the actual work.
#[expect(unsafe_code, reason = "an allocator is unsafe; this one only counts")]
// SAFETY: every pointer is allocated and freed by `RustAllocator`, which upholds the contract.
unsafe impl Allocator for Counting {
    fn alloc(&mut self, size: usize) -> *mut u8 {
        self.allocate(size, || RustAllocator.alloc(size))
    }

    fn calloc(&mut self, count: usize, size: usize) -> *mut u8 {
        let bytes = count.saturating_mul(size);
        self.allocate(bytes, || RustAllocator.calloc(count, size))
    }

    unsafe fn dealloc(&mut self, at: *mut u8) {
        barrier::contain(Callback::Free, || {
            self.0.give_back(usable(at));
            // SAFETY: guaranteed by the caller.
            unsafe { RustAllocator.dealloc(at) }
        });
    }

    unsafe fn realloc(&mut self, at: *mut u8, size: usize) -> *mut u8 {
        if at.is_null() {
            return self.alloc(size);
        }
        let before = usable(at);
        // SAFETY: guaranteed by the caller.
        let moved = self.allocate(size.saturating_sub(before), || unsafe { RustAllocator.realloc(at, size) });
        if !moved.is_null() {
            self.0.give_back(before);
        }
        moved
    }

    unsafe fn usable_size(at: *mut u8) -> usize {
        usable(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_hit_is_remembered_until_the_next_allowance() {
        let memory = Arc::<Memory>::default();
        let mut allocator = Counting(memory.clone());
        assert!(!allocator.alloc(100).is_null());
        memory.allow(1000);
        assert!(!allocator.alloc(900).is_null());
        assert!(!memory.was_hit());
        assert!(!allocator.alloc(150).is_null(), "a little more is given");
        assert!(memory.was_hit());
        assert!(allocator.alloc(150).is_null());
        assert!(allocator.calloc(usize::MAX, 2).is_null());
        memory.allow(usize::MAX);
        assert!(!memory.was_hit());
        assert!(!allocator.calloc(10, 100).is_null());
        assert_eq!(memory.used(), 104 + 904 + 152 + 1000);
    }
}
