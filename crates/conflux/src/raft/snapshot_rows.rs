//! Moves the sleeping rooms between snapshots and the cold store. All functions block.

use std::io;
use std::sync::Arc;

use conflux_core::Index;
use conflux_core::sleep::{Patch, RowsHead, Sleeping, Stream};

use crate::disk::streams::{self, stream};
use crate::disk::{ColdStore, DiskError, Finished, Journal, SnapshotBytes, SnapshotHead};
use crate::stop::Stop;

/// The size of changes that a node holds in memory while it cannot flush them.
pub(crate) const UNFLUSHED_BYTES_MAX: u64 = 256 << 20;

/// A snapshot from another node with more rows than this is written again without them, once they are flushed.
pub(super) const KEPT_ROWS_MAX: u64 = 1 << 20;

/// Converts the error of reading or writing a [`stream`].
pub(super) fn read_error(error: &io::Error) -> Stop {
    DiskError::within(error).map_or_else(|| unusable(error), |error| error.clone().into())
}

fn unusable(why: impl ToString) -> Stop {
    Stop::Contents("the sleeping rooms".into(), why.to_string())
}

/// Writes a snapshot.
pub(super) fn write(journal: &dyn Journal, head: SnapshotHead, mut content: Stream) -> Result<Arc<dyn Finished>, Stop> {
    streams::write(journal.draft(head)?, &mut content.reader, content.length).map_err(|error| read_error(&error))
}

/// A snapshot of format level 4, on a node that has a cold store.
pub(super) struct SnapshotRows {
    bytes: Arc<dyn SnapshotBytes>,
    head: RowsHead,
    cold: Arc<ColdStore>,
}

impl SnapshotRows {
    /// Returns `None` for any other snapshot or node. Such a snapshot is complete by itself.
    pub(super) fn of(journal: &dyn Journal, bytes: &Arc<dyn SnapshotBytes>) -> Result<Option<SnapshotRows>, Stop> {
        let Some(cold) = journal.cold() else { return Ok(None) };
        let head = RowsHead::decode(&bytes.read(0, RowsHead::BYTES as usize)?, bytes.length()).map_err(unusable)?;
        Ok(head.map(|head| SnapshotRows { bytes: bytes.clone(), head, cold }))
    }

    pub(super) fn carries_code(&self) -> bool {
        self.head.carries_code()
    }

    /// Returns the snapshot without its rows, which may not fit into memory.
    pub(super) fn without_rows(&self) -> Stream {
        self.head.without_rows(stream(&self.bytes, self.head.end()))
    }

    /// Flushes the rows, and returns whether that succeeded. The cold store reports a failure. See [`ColdStore::flush`].
    pub(super) fn flush(&self, is_base: bool) -> bool {
        let mut rows: Box<dyn io::Read> = match self.head.since {
            Index(0) => Box::new(self.cold.in_name_order(self.bytes.clone(), RowsHead::BYTES..self.head.end())),
            // Changes are in name order already.
            _ => stream(&self.bytes, RowsHead::BYTES).reader,
        };
        self.cold.flush(&self.head, &mut rows, is_base).is_ok()
    }

    /// Returns the rooms that sleep at the snapshot's index. Those in the cold store are unreadable if it is damaged.
    pub(super) fn sleeping(&self) -> Result<Sleeping, Stop> {
        self.cold.open();
        let RowsHead { index, since, totals, length, .. } = self.head;
        let view = self.cold.view().filter(|view| (since..=index).contains(&view.index()));
        let view = view.filter(|_| since > Index(0) || self.cold.index() == index);
        let (since, length) =
            if view.as_ref().is_some_and(|it| it.index() == index) { (index, 0) } else { (since, length) };
        if length > 2 * UNFLUSHED_BYTES_MAX {
            return Err(unusable(
                self.cold.failure.get().unwrap_or_else(|| "start the node once to unpack them".into()),
            ));
        }
        let mut sleeping = Sleeping::read(since, totals, &mut stream(&self.bytes, RowsHead::BYTES).reader, length)
            .map_err(|error| read_error(&error))?;
        if let Some(view) = view {
            sleeping.rebase(Some(view));
        }
        Ok(sleeping)
    }

    /// Returns the snapshot for a node whose cold store is at `since`.
    pub(super) fn for_receiver(&self, name: &str, since: Index) -> Result<Stream, Stop> {
        let rows = self.sleeping()?.export(since).map_err(unusable)?;
        let what = match rows.0 {
            Index(0) => "all sleeping rooms".to_owned(),
            since => format!("the changes of sleeping rooms after {since}"),
        };
        tracing::info!(target: "conflux::sleep", "sending {what} to {name}: {} bytes", rows.1.length);
        Ok(self.head.with_rows(rows, stream(&self.bytes, self.head.end())))
    }
}

/// Replaces the disk's snapshot by one without its rows, if they are flushed and have more than `kept_max` bytes.
pub(super) fn drop_flushed_rows(journal: &dyn Journal, kept_max: u64) -> Result<(), Stop> {
    let Some(kept) = journal.snapshot() else { return Ok(()) };
    let Some(rows) = SnapshotRows::of(journal, &kept.bytes)? else { return Ok(()) };
    if rows.head.length > kept_max && rows.head.index > Index(0) && rows.cold.index() == rows.head.index {
        write(journal, kept.head, rows.without_rows())?.keep()?;
    }
    Ok(())
}

/// Replaces a damaged cold store by one that has the rooms of the disk's snapshot, with `patch` in place of its gaps. Returns
/// the number of rooms that are missing instead, unless the result has exactly the rooms that the log has put to sleep.
pub(super) fn patch_rows(journal: &dyn Journal, patch: Patch) -> Result<Result<(), u64>, Stop> {
    let of_snapshot = || {
        let kept = journal.snapshot().ok_or_else(|| unusable("there is no snapshot"))?;
        let rows = SnapshotRows::of(journal, &kept.bytes)?.ok_or_else(|| unusable("the snapshot has none"))?;
        Ok::<_, Stop>((kept.head, rows))
    };
    let (head, rows) = of_snapshot()?;
    let whole = rows.sleeping()?.patched(patch).map_err(unusable)?;
    if whole.totals() != rows.head.totals {
        return Ok(Err(rows.head.totals.count.saturating_sub(whole.count())));
    }
    // The new file is filled from a snapshot, because the old one cannot be opened again while a file is written.
    let all = whole.export(Index(0)).map_err(unusable)?;
    write(journal, head, rows.head.with_rows(all, stream(&rows.bytes, rows.head.end())))?.keep()?;
    let (_, rows) = of_snapshot()?;
    if !rows.flush(true) {
        return Err(unusable(rows.cold.failure.get().unwrap_or_else(|| "the new file cannot be written".into())));
    }
    drop_flushed_rows(journal, KEPT_ROWS_MAX).map(Ok)
}
