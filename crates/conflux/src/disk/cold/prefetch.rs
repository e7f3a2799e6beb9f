//! Finds the pages that a pass over the rows reads next, so that the disk can read them together.
//!
//! redb waits for one page at a time, and has no interface for reading ahead. A branch of its tree lists the next leaves,
//! so the storage looks into each branch that a pass reads.

use std::cell::Cell;
use std::ops::Range;

use super::layout;

/// Only this many pages of a large child are announced, because the children of one branch could otherwise fill the page cache.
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
    let children = layout::children(page).unwrap_or_default().into_iter().map(layout::Node::pages);
    let mut runs = Vec::from_iter(children.map(|pages| pages.start..pages.end.min(pages.start + CHILD_PAGES_MAX)));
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
