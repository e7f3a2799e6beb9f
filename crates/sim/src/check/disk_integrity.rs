//! A disk keeps what it acknowledged: a restarted node finds all durable changes plus a prefix of those submitted
//! later. The durability of committed actions (promise 3) depends on this.

use crate::base::violation::{Checked, Promise, Wrong};
use crate::record::disk_logs::{Log, RecordedDisk};

pub(crate) fn reopened(name: &str, shelf: &RecordedDisk, found: &Log) -> Checked {
    let same = |log: &Log| {
        let vote_and_log = log.vote == found.vote && log.purged == found.purged && log.lines == found.lines;
        // Snapshots are stored separately from the log, so a newer one may have been saved.
        vote_and_log
            && log.snapshot.as_ref().and_then(|taken| taken.last)
                <= found.snapshot.as_ref().and_then(|taken| taken.last)
    };
    let mut log = shelf.durable.clone();
    if same(&log) {
        return Ok(());
    }
    for noted in &shelf.waiting {
        log.take(noted);
        if same(&log) {
            return Ok(());
        }
    }
    let describe = |log: &Log| {
        let Log { vote, purged, snapshot, .. } = log;
        let vote = vote.as_ref().map(|vote| (vote.term, &vote.candidate.0));
        format!(
            "vote {vote:?}, purged {purged:?}, {} to {:?}, snapshot {:?}",
            log.first(),
            log.last(),
            snapshot.as_ref().map(|taken| taken.last)
        )
    };
    let what = format!(
        "{name} reported as durable: {}; but found on reopening: {}; {} changes were not durable yet",
        describe(&shelf.durable),
        describe(found),
        shelf.waiting.len()
    );
    Err(Wrong::new(Promise::WholeDisks, what))
}
