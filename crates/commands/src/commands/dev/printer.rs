//! Writes answers to standard output in the order of their input lines.

use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use conflux::json::JsonOutcome;
use futures_core::future::BoxFuture;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::commands::dev::backpressure::{Entrance, IN_FLIGHT_MAX, InputWindow, LinePermit};
use crate::commands::dev::reply::LineAnswer;
use crate::ui::exit::output_error_message;
use crate::ui::output::tell;

const BUFFER_BYTES: usize = 64 << 10;

/// Prints the answers to input lines in input order. A background task awaits each queued answer and writes it.
pub(crate) struct Printer {
    queue: mpsc::Sender<Item>,
    entrance: Entrance,
    asked: AtomicU64,
    written: watch::Receiver<Tally>,
    task: JoinHandle<Tally>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) answers: u64,
    /// The number of answers that reported an invalid line or a failed call.
    pub(crate) bad: u64,
    /// Answers lost because the output was closed or failed.
    pub(crate) unread: u64,
    pub(crate) is_broken: bool,
}

enum Item {
    Ready(LineAnswer),
    Performing { method: String, outcome: BoxFuture<'static, JsonOutcome>, place: LinePermit },
    Barrier(oneshot::Sender<()>),
}

impl Printer {
    /// Starts the task that writes to `output`. `deadline` is each call's timeout, and `prompted` means that the input
    /// comes from an interactive prompt.
    pub(crate) fn new(output: impl AsyncWrite + Send + Unpin + 'static, deadline: Duration, prompted: bool) -> Printer {
        let (queue, items) = mpsc::channel(IN_FLIGHT_MAX);
        let tally = Tally::default();
        let (tally_sender, written) = watch::channel(tally);
        let pace = InputWindow::new(deadline);
        let entrance = pace.entrance();
        let writer = AnswerWriter {
            output,
            buffer: Vec::new(),
            held_back: 0,
            tally,
            written: tally_sender,
            pace,
            prompted,
            has_hinted: false,
        };
        Printer { queue, entrance, asked: AtomicU64::new(0), written, task: tokio::spawn(writer.run(items)) }
    }

    /// Waits while too many lines are in flight. Call this before starting a call, which also starts its deadline.
    pub(crate) async fn enter(&self) -> LinePermit {
        self.entrance.enter().await
    }

    /// Queues an answer after those of earlier lines.
    pub(crate) async fn answer(&self, answer: LineAnswer) {
        self.asked.fetch_add(1, Ordering::Relaxed);
        self.put(Item::Ready(answer)).await;
    }

    /// Queues a pending answer after those of earlier lines.
    pub(crate) async fn perform(&self, place: LinePermit, method: String, outcome: BoxFuture<'static, JsonOutcome>) {
        self.asked.fetch_add(1, Ordering::Relaxed);
        self.put(Item::Performing { method, outcome, place }).await;
    }

    /// Waits until everything so far is answered and written.
    pub(crate) async fn drain(&self) {
        let (reached, barrier) = oneshot::channel();
        self.put(Item::Barrier(reached)).await;
        // The writer ends only with this handle, or by a panic that `finish` propagates.
        let _ = barrier.await;
    }

    /// Returns the number of answers queued so far, including pending ones.
    pub(crate) fn asked(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }

    /// Returns a live tally of the answers written so far.
    pub(crate) fn written(&self) -> watch::Receiver<Tally> {
        self.written.clone()
    }

    pub(crate) async fn finish(self) -> Tally {
        drop(self.queue);
        match self.task.await {
            Ok(tally) => tally,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(_) => Tally::default(),
            },
        }
    }

    async fn put(&self, item: Item) {
        // The writer outlives the queue unless it panicked, which `finish` propagates.
        let _ = self.queue.send(item).await;
    }
}

/// The output of the task that prints the answers, with its buffer and its counts.
struct AnswerWriter<W> {
    output: W,
    buffer: Vec<u8>,
    held_back: u64,
    /// Counts both buffered and written answers.
    tally: Tally,
    written: watch::Sender<Tally>,
    pace: InputWindow,
    /// Whether there is an interactive prompt. If so, the `:outcome` hint follows every call whose outcome is unknown;
    /// otherwise only the first.
    prompted: bool,
    has_hinted: bool,
}

impl<W: AsyncWrite + Unpin> AnswerWriter<W> {
    async fn run(mut self, mut items: mpsc::Receiver<Item>) -> Tally {
        loop {
            // Flush before every wait.
            let item = match items.try_recv() {
                Ok(item) => item,
                Err(_) => {
                    self.flush().await;
                    match items.recv().await {
                        Some(item) => item,
                        None => return self.tally,
                    }
                }
            };
            let answer = match item {
                Item::Ready(answer) => answer,
                Item::Performing { method, mut outcome, place } => {
                    let ready = std::future::poll_fn(|context| Poll::Ready(outcome.as_mut().poll(context))).await;
                    let outcome = match ready {
                        Poll::Ready(outcome) => outcome,
                        Poll::Pending => {
                            self.flush().await;
                            outcome.await
                        }
                    };
                    self.pace.answered(place);
                    LineAnswer::Outcome { method, outcome }
                }
                Item::Barrier(reached) => {
                    self.flush().await;
                    // The receiver is gone after an interrupt.
                    let _ = reached.send(());
                    continue;
                }
            };
            self.tally.answers += 1;
            self.tally.bad += u64::from(answer.is_bad());
            let unknown = answer.unknown().map(str::to_owned);
            answer.write(&mut self.buffer);
            self.held_back += 1;
            if let Some(id) = unknown
                && (self.prompted || !self.has_hinted)
            {
                self.flush().await;
                tell!("type `:outcome {id}` to look up the outcome of this call");
                self.has_hinted = true;
            }
            if self.buffer.len() >= BUFFER_BYTES {
                self.flush().await;
            }
        }
    }

    /// Writes the buffer. After the reader has gone, answers are still awaited and counted.
    async fn flush(&mut self) {
        if self.buffer.is_empty() {
            return;
        }
        if !self.tally.is_broken {
            let written = async {
                self.output.write_all(&self.buffer).await?;
                self.output.flush().await
            };
            if let Err(error) = written.await {
                if let Some(message) = output_error_message(&error) {
                    tell!("{message}");
                    self.tally.bad += 1;
                }
                self.tally.is_broken = true;
            }
        }
        if self.tally.is_broken {
            self.tally.unread += self.held_back;
        }
        self.held_back = 0;
        self.buffer.clear();
        self.written.send_replace(self.tally);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::io::AsyncReadExt;

    use super::*;

    fn committed(index: u64) -> JsonOutcome {
        JsonOutcome::Committed { index: conflux_core::Index(index), action: None }
    }

    fn printer(output: tokio::io::DuplexStream) -> Printer {
        Printer::new(output, Duration::from_secs(10), false)
    }

    fn line(index: u64) -> String {
        format!("{{\"method\":\"m\",\"index\":{index},\"action\":null}}\n")
    }

    #[tokio::test]
    async fn answers_keep_the_order_of_their_lines() {
        let (mut reader, output) = tokio::io::duplex(1 << 20);
        let printer = printer(output);
        let (first, outcome) = oneshot::channel();
        printer
            .perform(printer.enter().await, "m".into(), Box::pin(async { outcome.await.expect("it is answered") }))
            .await;
        printer.perform(printer.enter().await, "m".into(), Box::pin(async { committed(2) })).await;
        printer.answer(LineAnswer::Bad { line: 3, error: "no".into() }).await;
        first.send(committed(1)).expect("it is waited for");
        printer.drain().await;
        assert_eq!(printer.finish().await, Tally { answers: 3, bad: 1, ..Tally::default() });
        let mut text = String::new();
        reader.read_to_string(&mut text).await.expect("memory is read");
        assert_eq!(text, line(1) + &line(2) + "{\"line\":3,\"error\":\"no\"}\n");
    }

    #[tokio::test]
    async fn ready_answers_print_while_later_ones_are_pending() {
        let (mut reader, output) = tokio::io::duplex(1 << 20);
        let printer = printer(output);
        printer.perform(printer.enter().await, "m".into(), Box::pin(async { committed(1) })).await;
        printer.perform(printer.enter().await, "m".into(), Box::pin(std::future::pending())).await;
        let mut text = vec![0; line(1).len()];
        reader.read_exact(&mut text).await.expect("the first answer comes");
        assert_eq!(text, line(1).as_bytes());
        printer.written().wait_for(|written| written.answers == 1).await.expect("the writer lives");
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_backlog_delays_new_calls() {
        let (_reader, output) = tokio::io::duplex(1 << 24);
        let printer = printer(output);
        // A container that takes 40 ms for a call, one after another.
        let mut free = tokio::time::Instant::now();
        let longest = Arc::new(Mutex::new(Duration::ZERO));
        for n in 0..2_000 {
            let place = printer.enter().await;
            let begun = tokio::time::Instant::now();
            free = free.max(begun) + Duration::from_millis(40);
            let done = free;
            let longest = longest.clone();
            let outcome = async move {
                tokio::time::sleep_until(done).await;
                let mut longest = longest.lock().unwrap();
                *longest = longest.max(begun.elapsed());
                committed(n)
            };
            printer.perform(place, "m".into(), Box::pin(outcome)).await;
        }
        assert_eq!(printer.finish().await, Tally { answers: 2_000, ..Tally::default() });
        let longest = *longest.lock().unwrap();
        assert!(longest < Duration::from_secs(2), "{longest:?} of a deadline of 10 s");
    }

    #[tokio::test]
    async fn a_closed_reader_is_detected() {
        let (reader, output) = tokio::io::duplex(1);
        let printer = printer(output);
        drop(reader);
        printer.perform(printer.enter().await, "m".into(), Box::pin(async { committed(1) })).await;
        printer.written().wait_for(|written| written.is_broken).await.expect("the writer lives");
        assert_eq!(printer.finish().await, Tally { answers: 1, bad: 0, unread: 1, is_broken: true });
    }
}
