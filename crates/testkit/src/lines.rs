//! Reads the output of a process with a deadline.

use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Instant;

use crate::wait::PATIENCE;

/// The lines of a stream, without their line breaks. Each wait panics after [`PATIENCE`], and shows the earlier lines.
///
/// A thread reads the stream to its end, even after this value is dropped. The writer therefore never blocks on a full
/// pipe, and never finds the pipe closed.
pub struct Lines {
    receiver: Receiver<String>,
    /// The lines that have been returned or skipped, each with a line break.
    seen: String,
}

impl Lines {
    /// Starts to read `stream`. Invalid UTF-8 is replaced.
    pub fn of(stream: impl Read + Send + 'static) -> Lines {
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            for bytes in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&bytes).into_owned();
                // The test may no longer need the lines.
                let _ = sender.send(line);
            }
        });
        Lines { receiver, seen: String::new() }
    }

    /// Waits for the next line that contains `part`, and returns it.
    #[track_caller]
    pub fn line_with(&mut self, part: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        let wanted = format!("a line with {part:?}");
        while let Some(line) = self.next_before(deadline, &wanted) {
            if line.contains(part) {
                return line;
            }
        }
        panic!("the output ended without {wanted}:\n{}", self.seen);
    }

    /// Waits for the next line that contains `label`, and returns the text between the label and the next comma or the
    /// end of the line.
    #[track_caller]
    pub fn value_after(&mut self, label: &str) -> String {
        let line = self.line_with(label);
        let (_, rest) = line.split_once(label).expect("the line contains the label");
        let end = rest.find(',').unwrap_or(rest.len());
        rest[..end].to_owned()
    }

    /// Waits for the next line that contains `part`, and returns it together with the lines that were skipped.
    #[track_caller]
    pub fn text_through(&mut self, part: &str) -> String {
        let start = self.seen.len();
        self.line_with(part);
        self.seen[start..].to_owned()
    }

    /// Returns the next line, or `None` at the end of the stream.
    #[track_caller]
    fn next_before(&mut self, deadline: Instant, wanted: &str) -> Option<String> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        match self.receiver.recv_timeout(remaining) {
            Ok(line) => {
                self.seen.push_str(&line);
                self.seen.push('\n');
                Some(line)
            }
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => panic!("{wanted} did not arrive within {PATIENCE:?}:\n{}", self.seen),
        }
    }
}

impl Iterator for Lines {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.next_before(Instant::now() + PATIENCE, "the next line")
    }
}
