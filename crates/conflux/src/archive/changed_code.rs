//! Gives the data of a recovery or a restore to changed code.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::conversion::Conversion;
use conflux_core::sleep::{STEP, Stream, entries};
use conflux_core::{Container, Halt, RoomError, Store};

use crate::fit::{self, Finding, Judge, Report, Route, Rows};
use crate::message::Source;
use crate::raft::DiskImage;

/// Converts `held` for `next`, unless it has that code, and returns the findings. `rows` has the sleeping rooms, if the store lacks
/// them. Blocks.
pub(super) fn convert<C: Container>(
    held: &mut DiskImage<C>,
    next: &Arc<C>,
    rows: Option<Stream>,
) -> Result<Report, Finding> {
    let earlier = held.store.container().clone();
    if (earlier.version(), earlier.code()) == (next.version(), next.code()) {
        return if held.written_by.is_some() { judge_adopted(&held.store, rows) } else { Ok(Report::default()) };
    }
    crate::tables::check(&**next).map_err(Finding::Invalid)?;
    let conversion = Conversion::between(&*earlier, next);
    let converted = held.store.converted(conversion, true)?;
    let mut judge = Judge::new(Route::Changed, conversion, held.store.stamps().elapsed).with_own_contracts();
    if let Err(finding) = fit::check_application(conversion) {
        judge.note(finding);
    }
    let all = held.store.all_rooms();
    match rows {
        Some(mut rows) => fit::examine(&mut judge, (&all, &converted), chunks_of(&mut rows), Duration::MAX)?,
        None => fit::examine(&mut judge, (&all, &converted), fit::sleeping_rows(&all), Duration::MAX)?,
    };

    let writer = Source { version: earlier.version(), code: held.store.code() };
    if Halt::maker(&**next, writer.version, writer.code).is_err() {
        held.written_by = Some(writer);
        held.saved = held.store.index();
    }
    held.store.change_code(next.clone(), converted)?;
    Ok(judge.finish())
}

/// Judges a state that the new code has loaded by itself, so that only the result is known.
fn judge_adopted<C: Container>(store: &Store<C>, rows: Option<Stream>) -> Result<Report, Finding> {
    let all = store.all_rooms();
    let mut judge = Judge::without_earlier_code(Route::Changed, &**store.container(), store.stamps().elapsed);
    match rows {
        Some(mut rows) => fit::examine_adopted(&mut judge, &all, chunks_of(&mut rows))?,
        None => fit::examine_adopted(&mut judge, &all, fit::sleeping_rows(&all))?,
    }
    let mut report = judge.finish();
    report.skipped.push("whether `migrate` has removed values, for the same reason".into());
    Ok(report)
}

fn chunks_of(rows: &mut Stream) -> impl Iterator<Item = Result<Rows, RoomError>> {
    let mut entries = entries(&mut *rows.reader, rows.length).peekable();
    std::iter::from_fn(move || {
        entries.peek()?;
        let chunk: Result<Rows, _> = entries.by_ref().take(STEP.0).collect();
        Some(chunk.map_err(|error| RoomError(error.to_string())))
    })
}
