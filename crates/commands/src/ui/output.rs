//! Writes to standard output and standard error, either of which may be closed or full.
//!
//! Control characters are escaped here, because any text may include input from a caller.
//!
//! A stream that was closed before the program started (`>&-`) is not detected. The Rust runtime opens `/dev/null` in
//! its place, and safe code cannot tell that from a deliberate redirection.

use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use conflux::text::{one_line, printable};
use jiff::Timestamp;

use crate::ui::exit::Refusal;

/// Writes a `format!`-style line to standard output. An error should end the program; see [`Refusal::of_output`].
macro_rules! say {
    ($($argument:tt)*) => { $crate::ui::output::line(format_args!($($argument)*)) };
}

/// Writes a `format!`-style line to standard error, ignoring errors.
macro_rules! tell {
    ($($argument:tt)*) => { $crate::ui::output::notice(format_args!($($argument)*)) };
}

pub(crate) use {say, tell};

/// The implementation of [`say!`].
pub(crate) fn line(text: fmt::Arguments<'_>) -> Result<(), Refusal> {
    exact_line(&printable(&text.to_string()))
}

/// Writes a line to standard output without escaping it. It is for data whose format has no escapes.
pub(crate) fn exact_line(text: &str) -> Result<(), Refusal> {
    let mut output = io::stdout().lock();
    writeln!(output, "{text}").and_then(|()| output.flush()).map_err(|error| Refusal::of_output(&error))
}

/// The implementation of [`tell!`].
pub(crate) fn notice(text: fmt::Arguments<'_>) {
    let text = text.to_string();
    let line = match is_log() {
        false => format!("{}\n", printable(&text)),
        true => format!("{:.3} {}\n", Timestamp::now(), one_line(&text)),
    };
    let _ = io::stderr().lock().write_all(line.as_bytes());
}

static IS_LOG: AtomicBool = AtomicBool::new(false);

pub(crate) fn is_log() -> bool {
    IS_LOG.load(Ordering::Relaxed)
}

/// While this guard is held, standard error is formatted as a server log: one line per message, with a timestamp.
pub(crate) struct LogMode(());

impl LogMode {
    pub(crate) fn begin() -> LogMode {
        IS_LOG.store(true, Ordering::Relaxed);
        LogMode(())
    }
}

impl Drop for LogMode {
    fn drop(&mut self) {
        IS_LOG.store(false, Ordering::Relaxed);
    }
}
