//! The task that serves the pages with selects, from the state that the tables have.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::base::offload::Offload;
use crate::base::{process, watch};
use crate::pages::borrowing::{BorrowedTables, Borrowing, OFFER_PAUSE};
use crate::pages::host::{RuntimeClock, UsersNode};
use crate::pages::lending::{LenderMessage, Lending};
use crate::pages::room_reads::RoomReads;
use crate::pages::rounds::Rounds;
use crate::pages::selects::Selects;
use crate::pages::tab::NO_VIEWS;
use crate::pages::turns::{ONLY_ROOM_ROUND_MAX, ROUND_MAX, SHORT_ROUND};
use crate::tables::{Reading, Tables, Versions, WriterProgress};

/// The task pauses this long if the tables have no state.
const NO_STATE_PAUSE: Duration = Duration::from_millis(20);

/// The node's tables, as this task has last seen them.
struct SeenTables {
    tables: Arc<Tables>,
    progress: watch::Receiver<WriterProgress>,
    /// The versions of the last round.
    versions: Arc<Versions>,
}

impl BorrowedTables for SeenTables {
    fn request_pass(&self) -> u64 {
        self.tables.request()
    }

    fn served(&self) -> u64 {
        self.progress.borrow().served
    }

    fn are_useless(&self) -> bool {
        self.tables.are_behind() || !self.tables.are_declared()
    }

    fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.versions.is_select(room, name)
    }
}

pub(super) struct TablesTask {
    node: UsersNode,
    messages: UnboundedReceiver<LenderMessage>,
    rounds: Rounds,
    room_reads: RoomReads,
    borrowing: Borrowing,
    selects: Selects,
    seen: SeenTables,
}

impl TablesTask {
    /// Starts the task. It ends when the result is dropped.
    pub(super) fn start(node: UsersNode) -> Lending {
        let (borrower, messages) = unbounded_channel();
        let (lender, returned) = unbounded_channel();
        let now = Instant::now();
        let tables = node.users().tables().clone();
        let mut task = TablesTask {
            rounds: Rounds::new(Arc::new(node.clone()), now),
            node,
            messages,
            room_reads: RoomReads::new(),
            borrowing: Borrowing::new(lender, now),
            selects: Selects::new(now),
            seen: SeenTables { progress: tables.progress(), tables, versions: Arc::default() },
        };
        process::spawn(async move { task.serve().await });
        Lending::new(borrower, returned)
    }

    async fn serve(&mut self) {
        let offload = Offload::for_rounds(SHORT_ROUND);
        let signals = self.node.users().signals().listen();
        loop {
            let deadlines =
                [self.rounds.next_deadline(), self.borrowing.next_deadline(&self.rounds), self.selects.next_deadline()];
            let deadline = deadlines.into_iter().flatten().min();
            tokio::select! {
                biased;
                rooms = signals.changed() => rooms.iter().for_each(|room| self.rounds.mark_signals_stale(room)),
                message = self.messages.recv() => match message {
                    Some(message) => self.borrowing.receive(message, &mut self.rounds, &self.seen),
                    None => return,
                },
                _ = self.seen.progress.changed() => {}
                Some(id) = self.room_reads.next() => self.rounds.end_reading(id),
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
                () = std::future::ready(()), if self.rounds.has_backlog() => {}
            }
            self.collect();
            if !self.needs_round() {
                continue;
            }

            let asked = Instant::now();
            let Some(reading) = read(&self.seen.tables).await else { continue };
            // The selects get as much time as a busy writer has taken.
            let time_max = asked.elapsed().clamp(ROUND_MAX, ONLY_ROOM_ROUND_MAX);
            offload.run(true, || self.round(reading, time_max));
            // Let the pages write, and gather more changes for the next round.
            tokio::task::yield_now().await;
        }
    }

    /// Takes in the messages that are ready, and the pages whose wait is over.
    fn collect(&mut self) {
        for _ in 0..self.messages.len() {
            let Ok(message) = self.messages.try_recv() else { break };
            self.borrowing.receive(message, &mut self.rounds, &self.seen);
        }
        self.borrowing.advance_to(Instant::now(), &mut self.rounds, &self.seen);
        while let Some(id) = self.room_reads.try_next() {
            self.rounds.end_reading(id);
        }
        self.rounds.advance_to(Instant::now());
    }

    fn needs_round(&self) -> bool {
        self.rounds.has_backlog()
            || self.seen.progress.borrow().serial != self.seen.versions.serial
            || self.selects.next_deadline().is_some_and(|at| at <= Instant::now())
    }

    fn round(&mut self, reading: Reading, time_max: Duration) {
        self.selects.advance(reading.changes_since(self.seen.versions.serial), &mut self.rounds, Instant::now());
        if !self.seen.versions.has_schema_of(reading.versions()) {
            self.borrowing.doubt_all(&self.rounds);
        }
        self.seen.versions = reading.versions().clone();
        let plan = self.rounds.plan(time_max, &|page| reading.last_of_page(page));
        let state = self.node.users().views_of_tables(reading);
        let output = self.rounds.run(&plan, state, &mut self.selects, &RuntimeClock);
        assert!(output.handed_over.is_empty(), "pages return only through `Borrowing`");
        self.room_reads.start(output.reads);
    }
}

/// Waits for the tables, but not for so long that pages could no longer be returned.
async fn read(tables: &Arc<Tables>) -> Option<Reading> {
    let reading = timeout(OFFER_PAUSE, tables.read()).await.ok()?;
    if reading.is_none() {
        sleep(NO_STATE_PAUSE).await;
    }
    reading
}

/// Ends the pages even if the task panics or its runtime shuts down.
impl Drop for TablesTask {
    fn drop(&mut self) {
        self.messages.close();
        while let Ok(message) = self.messages.try_recv() {
            self.borrowing.receive(message, &mut self.rounds, &self.seen);
        }
        self.borrowing.end(&mut self.rounds);
        self.rounds.end_pages(NO_VIEWS);
    }
}
