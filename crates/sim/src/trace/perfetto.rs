//! Writes a run's full trace in Chrome's Trace Event Format, which Perfetto reads.
//!
//! Each node has a lane with one slice per event. Arrows connect the sending of a message to its arrival, and a call to
//! its answer. Spans, such as faults, get one lane per name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::trace::lane::TraceLane;

/// The maximum width of a slice, in microseconds.
const WIDTH_MAX: u64 = 1_000;

/// The process id of all events. Viewers show processes and threads: a run is one process, and each lane a thread.
const PROCESS: usize = 1;

/// Identifies an arrow that the trace viewer draws between two related events, so that its start and end can be
/// matched.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arrow {
    /// A call attempt, by its number.
    Perform(usize),
    /// A message, by sender, receiver and the address of its bytes, which is stable while it is in flight.
    Message(usize, usize, usize),
}

/// Collects the events of a run for the Perfetto viewer.
#[derive(Default)]
pub(crate) struct PerfettoTrace {
    slices: Vec<Slice>,
    spans: Vec<Span>,
    /// For each arrow that has not ended yet, the index of the slice at which it starts.
    begun: BTreeMap<Arrow, usize>,
}

struct Slice {
    lane: TraceLane,
    /// When it happened, in simulated microseconds.
    instant: u64,
    name: String,
    /// The attached arrow, identified by the number of its start slice.
    arrow: Option<usize>,
}

struct Span {
    /// Identifies the span for `end_span`.
    key: u64,
    name: &'static str,
    text: String,
    begin: u64,
    /// `None` if the span lasts until the end of the run.
    end: Option<u64>,
}

impl PerfettoTrace {
    /// Adds an event to a lane.
    pub(crate) fn put(&mut self, lane: TraceLane, now: u64, name: String) {
        self.slices.push(Slice { lane, instant: now, name, arrow: None });
    }

    /// Starts an arrow at the latest event.
    pub(crate) fn begin(&mut self, arrow: Arrow) {
        self.begun.insert(arrow, self.slices.len() - 1);
    }

    /// Ends an arrow at the latest event, if the arrow was started.
    pub(crate) fn end(&mut self, arrow: &Arrow) {
        let Some(beginning) = self.begun.remove(arrow) else { return };
        self.slices[beginning].arrow = Some(beginning);
        if let Some(last) = self.slices.last_mut() {
            last.arrow = Some(beginning);
        }
    }

    pub(crate) fn begin_span(&mut self, key: u64, name: &'static str, now: u64, text: String) {
        self.spans.push(Span { key, name, text, begin: now, end: None });
    }

    pub(crate) fn end_span(&mut self, key: u64, now: u64) {
        if let Some(span) = self.spans.iter_mut().find(|span| span.key == key) {
            span.end = Some(now);
        }
    }

    /// Formats the trace with one event per line, so that it can also be read and diffed without a viewer.
    pub(crate) fn text(self, title: &str) -> String {
        let last = self.slices.last().map_or(0, |slice| slice.instant);
        let places = places(&self.slices);
        let lanes: BTreeSet<TraceLane> = self.slices.iter().map(|slice| slice.lane).collect();
        // A viewer would label a lane with the process's id as the main thread.
        let lanes: BTreeMap<TraceLane, usize> = lanes.into_iter().zip(PROCESS + 1..).collect();
        let named = |kind: &str, lane: usize, name: &str| {
            let event = json!({ "name": kind, "ph": "M", "pid": PROCESS, "tid": lane, "args": { "name": name } });
            event.to_string()
        };
        let mut events: Vec<(u64, String)> = Vec::with_capacity(self.slices.len() + 2 * self.spans.len());
        for (number, (slice, (at, width))) in self.slices.into_iter().zip(places).enumerate() {
            let Slice { lane, instant, name, arrow } = slice;
            let mut event = json!({
                "name": name, "ph": "X", "ts": at, "dur": width, "pid": PROCESS, "tid": lanes[&lane],
                "args": { "at": instant as f64 / 1e6 },
            });
            if let Some(beginning) = arrow {
                event["bind_id"] = format!("{:#x}", beginning + 1).into();
                event[if beginning == number { "flow_out" } else { "flow_in" }] = true.into();
            }
            events.push((at, event.to_string()));
        }
        for (number, Span { name, text, begin, end, .. }) in self.spans.into_iter().enumerate() {
            for (phase, at) in [("b", begin), ("e", end.unwrap_or(last))] {
                let event = json!({
                    "name": name, "cat": "fault", "ph": phase, "ts": at, "pid": PROCESS, "tid": PROCESS,
                    "id2": { "local": format!("{:#x}", number + 1) }, "args": { "text": text },
                });
                events.push((at, event.to_string()));
            }
        }
        events.sort_by_key(|(at, _)| *at);
        let names = lanes.iter().map(|(lane, number)| named("thread_name", *number, lane.name()));
        let names = [named("process_name", PROCESS, title)].into_iter().chain(names);
        let lines: Vec<String> = names.chain(events.into_iter().map(|(_, event)| event)).collect();
        format!("{{\"traceEvents\":[\n{}\n]}}\n", lines.join(",\n"))
    }
}

/// Returns the start and width of each slice. Events take no simulated time and many share an instant, so they are
/// spread in order over the time until the next instant.
fn places(slices: &[Slice]) -> Vec<(u64, u64)> {
    let mut places = Vec::with_capacity(slices.len());
    let mut free = 0;
    let mut groups = slices.chunk_by(|one, other| one.instant == other.instant).peekable();
    while let Some(group) = groups.next() {
        let begin = group[0].instant.max(free);
        let room = groups.peek().map_or(u64::MAX, |next| next[0].instant.saturating_sub(begin));
        let width = (room / group.len() as u64).clamp(1, WIDTH_MAX);
        places.extend((0..group.len() as u64).map(|nth| (begin + nth * width, width)));
        free = begin + group.len() as u64 * width;
    }
    places
}
