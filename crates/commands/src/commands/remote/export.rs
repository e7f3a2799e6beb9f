//! Prints an export of rooms.

use std::io::{BufRead, BufReader, Read};

use conflux::repair::read_source;

use crate::commands::remote::exit_status::print_line;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// Copies the lines of an export to standard output.
pub(crate) fn print_export(export: impl Read) -> Result<Exit, Refusal> {
    let mut progress = ProgressDisplay::new(None, "rooms", true);
    let mut lines: u64 = 0;
    let mut last_line = String::new();
    for line in BufReader::new(export).lines() {
        let line = line.map_err(|error| Refusal::new(format!("the export is incomplete: {error}")))?;
        print_line(&line)?;
        progress.advance(1, line.len() as u64);
        lines += 1;
        last_line = line;
    }
    progress.finish();
    // The last line describes the export.
    if read_source(last_line.as_bytes()).is_ok_and(|source| source.is_half_written) {
        tell!("warning: an import was unfinished at that index, so the export may mix old and new rooms");
    }
    match lines.saturating_sub(1) {
        0 => tell!("no room of the scope existed at that index"),
        1 => tell!("exported 1 room"),
        rooms => tell!("exported {rooms} rooms"),
    }
    Ok(Exit::Good)
}
