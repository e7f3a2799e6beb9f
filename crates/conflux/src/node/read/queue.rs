//! The queue of reads that wait for the next round trip to the leader.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};

#[derive(Default)]
pub(crate) struct Reads {
    waiting: Mutex<QueuedReads>,
    wake: Notify,
}

#[derive(Default)]
struct QueuedReads {
    readers: Vec<oneshot::Sender<u64>>,
    /// Set once the node is closed, after which new reads fail.
    closed: bool,
}

impl Reads {
    /// Returns a receiver for a read index that is requested from the leader after this call. It fails if the node is
    /// closed.
    pub(crate) fn join(&self) -> oneshot::Receiver<u64> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.lock();
        if !waiting.closed {
            waiting.readers.push(sender);
            drop(waiting);
            self.wake.notify_one();
        }
        receiver
    }

    /// Fails all current and future reads.
    pub(crate) fn close(&self) {
        let ended = std::mem::replace(&mut *self.lock(), QueuedReads { readers: Vec::new(), closed: true });
        // Wake the readers outside the lock, because they may read again at once.
        drop(ended);
    }

    fn lock(&self) -> MutexGuard<'_, QueuedReads> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for at least one reader, and returns the readers that share the next request for a read index. `readers`
    /// holds those left over from a failed request. Readers that have given up are dropped.
    pub(crate) async fn next(&self, mut readers: Vec<oneshot::Sender<u64>>) -> Vec<oneshot::Sender<u64>> {
        loop {
            readers.append(&mut self.lock().readers);
            readers.retain(|reader| !reader.is_closed());
            if !readers.is_empty() {
                return readers;
            }
            self.wake.notified().await;
        }
    }
}

pub(crate) fn answer(readers: Vec<oneshot::Sender<u64>>, index: u64) {
    for reader in readers {
        // The reader may have given up.
        let _ = reader.send(index);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn waiting_reads_share_the_next_round() {
        let reads = Reads::default();
        let first = reads.join();
        let round = reads.next(Vec::new()).await;
        // These arrive during the first round, whose index may predate them.
        let others: Vec<_> = (0..100).map(|_| reads.join()).collect();
        answer(round, 1);
        assert_eq!(first.await, Ok(1));
        // The second round fails, and is retried with the same readers plus one.
        let round = reads.next(Vec::new()).await;
        let late = reads.join();
        let round = reads.next(round).await;
        assert_eq!(round.len(), 101);
        answer(round, 3);
        for read in others.into_iter().chain([late]) {
            assert_eq!(read.await, Ok(3));
        }
    }

    #[tokio::test]
    async fn closing_fails_waiting_and_later_reads() {
        let reads = Reads::default();
        let waits = reads.join();
        reads.close();
        assert!(waits.await.is_err());
        assert!(reads.join().await.is_err());
    }

    #[tokio::test]
    async fn abandoned_reads_start_no_round() {
        let reads = Reads::default();
        drop(reads.join());
        assert!(reads.next(Vec::new()).now_or_never().is_none());
    }
}
