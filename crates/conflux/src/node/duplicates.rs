//! Searches the tables for duplicates of unique values, which need a person.
//!
//! No call, upgrade or complete import adds one. An import that is abandoned halfway can, and so can a damaged index, or a program
//! that gains a `unique` without a new version. Each node searches its own tables, so the result needs no storage.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::base::notice::Notice;
use crate::node::handle::Handle;
use crate::node::read::Reader;

/// The tables are searched this often without any other cause.
const SEARCH_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// The shortest and the longest pause after a search that has failed, or has found a duplicate.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Within those bounds, such searches take this fraction of the time.
const SHARE: u32 = 10;

pub(crate) struct Duplicates {
    node: Arc<Handle>,
    reader: Arc<Reader>,
    /// Names the rooms of one duplicate. It leaves out the value, which may be personal.
    pub(super) notice: Notice,
}

impl Duplicates {
    pub(super) fn new(node: Arc<Handle>, reader: Arc<Reader>) -> Duplicates {
        Duplicates { node, reader, notice: Notice::default() }
    }

    /// Keeps the notice current. Never returns.
    pub(super) async fn watch(self: Arc<Self>) {
        let published = &self.node.published;
        loop {
            if !published.running().has_unique {
                self.notice.set(None);
                published.may_have_duplicates.notified().await;
                continue;
            }
            let term = self.node.engine.leading();
            let index = published.index();
            let begun = Instant::now();
            let is_complete = self.search().await.is_some();
            let has_duplicate = self.notice.get().is_some();
            if has_duplicate || !is_complete {
                sleep((begun.elapsed() * (SHARE - 1)).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await;
            }
            if !is_complete {
                continue;
            }
            let mut news = published.news();
            let changed = news.find(|news| (news.index != index).then_some(()));
            tokio::select! {
                biased;
                () = published.may_have_duplicates.notified() => {}
                Ok(()) = changed, if has_duplicate => {}
                // A follower that lags may apply a whole import at once, without seeing its hold.
                () = self.elected_after(term) => {}
                () = sleep(SEARCH_PAUSE) => {}
            }
        }
    }

    /// Updates the notice. Returns `None` if the node has not caught up, or its tables cannot answer.
    async fn search(&self) -> Option<()> {
        // A running import has duplicates while it swaps two values. Its end causes another search.
        let is_importing = || self.node.published.holds().all().iter().any(|hold| hold.is_written);
        self.reader.read_barrier(self.node.options.deadline).await.ok()?;
        let was_importing = is_importing();
        let duplicate = self.node.tables.first_duplicate().await.ok()?;
        if duplicate.is_some() && (was_importing || is_importing()) {
            return Some(());
        }
        let notice = duplicate.map(|duplicate| format!("{duplicate}, which `unique` forbids"));
        if self.notice.set(notice.clone())
            && let Some(notice) = notice
        {
            tracing::warn!("{notice}");
        }
        Some(())
    }

    /// Waits until this node leads in another term than `term`.
    async fn elected_after(&self, term: Option<u64>) {
        let engine = &self.node.engine;
        let mut watcher = engine.watch();
        while engine.leading().is_none_or(|leading| Some(leading) == term) {
            if watcher.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
