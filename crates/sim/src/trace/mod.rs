//! The trace of a run. Events are hashed in order. The last ones are always kept, and all of them on request.

pub(crate) mod counters;
pub(crate) mod lane;
pub(crate) mod leak_coverage;
pub(crate) mod perfetto;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use conflux::channel::Fate;
use tokio::time::Instant;

use crate::subject::tagged::fnv;
use crate::trace::lane::TraceLane;
use crate::trace::perfetto::{Arrow, PerfettoTrace};

/// The number of lines kept for a failure report, separately for messages and for other events.
const TAIL: usize = 40;

pub(crate) struct Trace {
    begun: Instant,
    buffer: Mutex<TraceBuffer>,
}

struct TraceBuffer {
    hash: u64,
    /// The number of lines recorded so far, excluding log output.
    line_count: u64,
    /// The last lines with their line numbers. Messages between nodes are far more frequent than other events, so they
    /// have the second queue to themselves.
    tails: [VecDeque<(u64, String)>; 2],
    /// The full trace for a viewer, if requested.
    view: Option<PerfettoTrace>,
    print: bool,
}

thread_local! {
    /// The trace of this thread's current run.
    static RUNNING: RefCell<Weak<Trace>> = const { RefCell::new(Weak::new()) };
}

/// Adds log output from a node or container to the trace of this thread's current run, if that trace is printed or
/// kept. The text is not hashed, so logging cannot change a run's hash.
pub fn log(text: &str) {
    let running = RUNNING.with_borrow(Weak::upgrade);
    if let Some(trace) = running {
        trace.put(TraceLane::Log, text, false);
    }
}

impl Trace {
    /// Directs this thread's [log output](log) to this trace.
    pub(crate) fn listen(self: &Arc<Self>) {
        RUNNING.set(Arc::downgrade(self));
    }

    /// Creates an empty trace. With `view`, all events are kept for [`view`](Self::view). With `print`, they are
    /// printed as they happen.
    pub(crate) fn new(view: bool, print: bool) -> Self {
        let buffer = TraceBuffer {
            hash: fnv(&[]),
            line_count: 0,
            tails: Default::default(),
            view: view.then(PerfettoTrace::default),
            print,
        };
        Trace { begun: Instant::now(), buffer: Mutex::new(buffer) }
    }

    /// Simulated microseconds since the run began.
    pub(crate) fn now(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }

    pub(crate) fn log_line(&self, lane: TraceLane, what: fmt::Arguments<'_>) {
        self.put(lane, &what.to_string(), true);
    }

    /// Traces the start of the call attempt numbered `perform`. A viewer shows an arrow from here to its answer.
    pub(crate) fn log_started(&self, node: usize, perform: usize, what: fmt::Arguments<'_>) {
        self.log_line(TraceLane::Node(node), what);
        if let Some(view) = &mut self.lock().view {
            view.begin(Arrow::Perform(perform));
        }
    }

    /// Traces the answer to the call attempt numbered `perform`.
    pub(crate) fn log_answered(&self, node: usize, perform: usize, what: fmt::Arguments<'_>) {
        self.log_line(TraceLane::Node(node), what);
        if let Some(view) = &mut self.lock().view {
            view.end(&Arrow::Perform(perform));
        }
    }

    /// Traces what happens to a message. A viewer shows it in the lanes of its sender and receiver.
    pub(crate) fn message(&self, from: usize, to: usize, frame: &Bytes, what: &str, fate: Fate) {
        let sender = TraceLane::Node(from);
        let receiver = TraceLane::Node(to);
        let becomes = match fate {
            Fate::Delivered => "is there",
            Fate::UnderWay => "is under way",
            Fate::Lost => "is lost",
            Fate::Arrived => "arrives",
            _ => "finds nobody",
        };
        self.log_line(TraceLane::Network, format_args!("{} to {}: {what}, {becomes}", sender.name(), receiver.name()));
        let now = self.now();
        let mut buffer = self.lock();
        let Some(view) = &mut buffer.view else { return };
        let arrow = Arrow::Message(from, to, frame.as_ptr() as usize);
        if fate.is_sending() {
            let lost = if fate == Fate::Lost { ", lost" } else { "" };
            view.put(sender, now, format!("to {}: {what}{lost}", receiver.name()));
            view.begin(arrow.clone());
        }
        if matches!(fate, Fate::Delivered | Fate::Arrived) {
            view.put(receiver, now, format!("from {}: {what}", sender.name()));
            view.end(&arrow);
        }
    }

    fn put(&self, lane: TraceLane, what: &str, counts: bool) {
        let now = self.now();
        let line = format!("{:>9.3} {:>9}  {what}", now as f64 / 1e6, lane.name());
        let mut buffer = self.lock();
        if counts {
            buffer.hash = (buffer.hash ^ fnv(line.as_bytes())).wrapping_mul(0x0000_0100_0000_01b3);
        }
        if buffer.print {
            // The reader may have closed the pipe.
            let _ = writeln!(std::io::stdout().lock(), "{line}");
        }
        if lane != TraceLane::Network
            && let Some(view) = &mut buffer.view
        {
            view.put(lane, now, what.to_owned());
        }
        if !counts {
            return;
        }
        buffer.line_count += 1;
        let number = buffer.line_count;
        let tail = &mut buffer.tails[usize::from(lane == TraceLane::Network)];
        if tail.len() == TAIL {
            tail.pop_front();
        }
        tail.push_back((number, line));
    }

    /// Starts a span for a viewer, identified by `key`.
    pub(crate) fn begin_span(&self, key: u64, name: &'static str, what: fmt::Arguments<'_>) {
        let now = self.now();
        if let Some(view) = &mut self.lock().view {
            view.begin_span(key, name, now, what.to_string());
        }
    }

    /// Ends the span with this key, if there is one.
    pub(crate) fn end_span(&self, key: u64) {
        let now = self.now();
        if let Some(view) = &mut self.lock().view {
            view.end_span(key, now);
        }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.lock().hash
    }

    pub(crate) fn tail(&self) -> Vec<String> {
        let buffer = self.lock();
        let mut lines: Vec<&(u64, String)> = buffer.tails.iter().flatten().collect();
        lines.sort_unstable();
        lines.into_iter().map(|(_, line)| line.clone()).collect()
    }

    /// Takes the full trace and formats it for a viewer. Returns `None` if it was not kept.
    pub(crate) fn view(&self, title: &str) -> Option<String> {
        let view = self.lock().view.take()?;
        Some(view.text(title))
    }

    fn lock(&self) -> MutexGuard<'_, TraceBuffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
