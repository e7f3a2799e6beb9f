//! Finds the pages that a pass over the rows reads next, so that the disk can read them together.
//!
//! redb waits for one page at a time, and has no interface for reading ahead. A branch of its tree lists the next leaves,
//! so the storage looks into each branch that a pass reads. The result is only a hint: if redb changes its format, passes
//! become slower, and a test fails.
//!
//! ```text
//! branch   kind u8  padding u8  keys u16  padding u32  checksum u128 x (keys + 1)  child u64 x (keys + 1)  ...
//! child    order (5 bits)  unused (19 bits)  region (20 bits)  index (20 bits)
//! ```

use std::cell::Cell;
use std::ops::Range;

const BRANCH: u8 = 2;
const BRANCH_HEAD_BYTES: usize = 8;
const CHECKSUM_BYTES: usize = 16;

/// A region has 2 to the power of this many pages.
const REGION_BITS: u32 = 20;
const REGION_MASK: u64 = (1 << REGION_BITS) - 1;
const ORDER_SHIFT: u32 = 59;

/// A child has 2 to the power of its order pages. Only the first pages of a large one are announced, because the children of
/// one branch could otherwise fill the page cache.
const CHILD_PAGES_MAX: u64 = 16;

/// A range of rows counts as a pass once it has returned this many. Shorter ones only look for a room's neighbour.
const PASS_ROWS_MIN: usize = 2;

thread_local! {
    static IS_IN_PASS: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether this thread reads for a [`pass`].
pub(super) fn is_in_pass() -> bool {
    IS_IN_PASS.get()
}

/// Clears the thread's mark, also if redb panics.
struct PassMark;

impl Drop for PassMark {
    fn drop(&mut self) {
        IS_IN_PASS.set(false);
    }
}

/// Marks the thread while it advances `rows`.
pub(super) fn pass<T>(mut rows: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    (0..).map_while(move |position| {
        let _mark = PassMark;
        IS_IN_PASS.set(position >= PASS_ROWS_MIN);
        rows.next()
    })
}

/// Returns the numbers of the pages below a branch, as runs in the order of the file. Returns none for any other page.
pub(super) fn children(page: &[u8]) -> Vec<Range<u64>> {
    let [BRANCH, _, low, high, ..] = *page else { return Vec::new() };
    let count = usize::from(u16::from_le_bytes([low, high])) + 1;
    let numbers = page.get(BRANCH_HEAD_BYTES + count * CHECKSUM_BYTES..).unwrap_or_default();
    let (numbers, _) = numbers.as_chunks();
    let mut runs = Vec::from_iter(numbers.iter().take(count).map(|number| pages_of(u64::from_le_bytes(*number))));
    runs.sort_unstable_by_key(|run| run.start);
    runs.dedup_by(|next, run| {
        let follows = next.start <= run.end;
        if follows {
            run.end = run.end.max(next.end);
        }
        follows
    });
    runs
}

fn pages_of(child: u64) -> Range<u64> {
    let order = child >> ORDER_SHIFT;
    let region = (child >> REGION_BITS) & REGION_MASK;
    let index = child & (REGION_MASK >> order);
    // The first page of the file is the header.
    let first = 1 + (region << REGION_BITS) + (index << order);
    first..first + CHILD_PAGES_MAX.min(1 << order)
}
