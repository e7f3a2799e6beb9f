//! Reads the sleeping rooms that pages need, on other threads.

use futures_core::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::base::process::ThreadLimit;
use crate::pages::backlog::PageId;
use crate::pages::turns::RoomRead;

/// The number of sleeping rooms that are read at a time.
const READS_MAX: usize = 8;

pub(super) struct RoomReads {
    pages: FuturesUnordered<BoxFuture<'static, PageId>>,
    threads: ThreadLimit,
}

impl RoomReads {
    pub(super) fn new() -> RoomReads {
        RoomReads { pages: FuturesUnordered::new(), threads: ThreadLimit::new(READS_MAX) }
    }

    pub(super) fn start(&mut self, pages: Vec<(PageId, Vec<RoomRead>)>) {
        for (id, reads) in pages {
            let threads = self.threads.clone();
            let read_all = async move {
                for read in reads {
                    // If a read fails, the view reads the room again, and reports the failure.
                    let _ = threads.clone().off_task(read).await;
                }
                id
            };
            self.pages.push(read_all.boxed());
        }
    }

    /// Waits for a page whose rooms have been read. Returns `None` if no read is running. Safe to cancel.
    pub(super) async fn next(&mut self) -> Option<PageId> {
        self.pages.next().await
    }

    /// Like [`next`](Self::next), without waiting.
    pub(super) fn try_next(&mut self) -> Option<PageId> {
        if self.pages.is_empty() {
            return None;
        }
        self.pages.next().now_or_never().flatten()
    }
}
