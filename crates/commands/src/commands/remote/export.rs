//! Prints an export of rooms.

use std::io::{BufRead, BufReader, Read};

use crate::commands::remote::exit_status::print_line;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// Copies the lines of an export to standard output.
pub(crate) fn print_export(export: impl Read) -> Result<Exit, Refusal> {
    let mut progress = ProgressDisplay::new(None, "rooms", true);
    let mut lines: u64 = 0;
    for line in BufReader::new(export).lines() {
        let line = line.map_err(|error| Refusal::new(format!("the export is incomplete: {error}")))?;
        print_line(&line)?;
        progress.advance(1, line.len() as u64);
        lines += 1;
    }
    progress.finish();
    // The last line describes the export.
    match lines.saturating_sub(1) {
        0 => tell!("no room of the scope existed at that index"),
        1 => tell!("exported 1 room"),
        rooms => tell!("exported {rooms} rooms"),
    }
    Ok(Exit::Good)
}
