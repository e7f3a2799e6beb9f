//! Writes to standard output and standard error, either of which may be closed or full.
//!
//! Control characters are escaped here, because any text may include input from a caller.
//!
//! A stream that was closed before the program started (`>&-`) is not detected. The Rust runtime opens `/dev/null` in
//! its place, and safe code cannot tell that from a deliberate redirection.

use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use conflux::text::{one_line, printable};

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
        true => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            format!("{} {}\n", timestamp(now.as_secs(), now.subsec_millis()), one_line(&text))
        }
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

/// Formats milliseconds since 1970 as RFC 3339, which ends with the year 9999.
pub(crate) fn timestamp_of_ms(time_ms: u64) -> String {
    timestamp((time_ms / 1000).min(253_402_300_799), (time_ms % 1000) as u32)
}

/// Formats a Unix time as RFC 3339.
fn timestamp(seconds: u64, millis: u32) -> String {
    let mut year = 1970_u64;
    let mut month = 1;
    let mut days = seconds / 86_400;
    loop {
        let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let length = [31, 28 + u64::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1];
        let Some(rest) = days.checked_sub(length) else { break };
        days = rest;
        year += u64::from(month == 12);
        month = month % 12 + 1;
    }
    let day = days + 1;
    let hour = seconds / 3600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_follow_the_calendar() {
        assert_eq!(timestamp(0, 0), "1970-01-01T00:00:00.000Z");
        assert_eq!(timestamp(1_709_251_199, 7), "2024-02-29T23:59:59.007Z");
        assert_eq!(timestamp(4_107_542_400, 0), "2100-03-01T00:00:00.000Z");
    }
}
