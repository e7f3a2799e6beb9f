//! One run of a select's SQL.

use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::{Caller, RoomName};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::tables::parameters::{ParameterError, bind, statement_of};
use crate::tables::reads::{Hit, Lookups, Read};
use crate::tables::results::{BEHIND, TableFault};
use crate::tables::schema::{Integers, Prepared, Schema, Statement};

/// At most this many runs pass without a witness after one has given up.
const SKIPPED_WITNESSES_MAX: u8 = 63;

/// A user's request for the rows of a select.
#[derive(Clone, Copy)]
pub(crate) struct SelectRequest<'a> {
    pub(crate) room: Option<&'a RoomName>,
    pub(crate) name: &'a str,
    pub(crate) caller: &'a Caller,
    /// The JSON that the select's function has returned.
    pub(crate) params: &'a str,
}

/// Whether a select stays open after its run.
#[derive(Clone, Copy)]
pub(crate) enum SelectLife<'a> {
    Once,
    /// The run must record its reads.
    Open(Option<EarlierRun<'a>>),
}

/// The previous run of an open select.
#[derive(Clone, Copy)]
pub struct EarlierRun<'a> {
    pub(crate) run: &'a Arc<RecordedRun>,
    /// The JSON of its rows, unless it has failed or a change has hit its reads.
    pub(crate) rows: Option<&'a str>,
}

/// The hash of everything but the rows that decides the result of a run. It includes the address of the [`Statement`], so it is
/// valid only while that is alive.
pub(super) type RunKey = [u8; 32];

/// A run of an open select. Its result holds until a change hits one of its reads.
pub struct RecordedRun {
    pub(super) key: RunKey,
    /// Keeps a statement of a later schema from getting the address that `key` includes.
    _statement: Arc<Statement>,
    pub(crate) reads: Box<[Read]>,
    /// Whether the reads also hold for later runs with this key, which then need no witness.
    pub(super) is_final: bool,
    pub(super) backoff: WitnessBackoff,
}

impl RecordedRun {
    pub(super) fn is_hit_by(&self, hits: &[Hit]) -> bool {
        hits.iter().any(|hit| self.reads.iter().any(|read| hit.concerns(read)))
    }
}

/// The outcome of the second run, which records the lookups of the first.
pub(super) enum Witness {
    /// It has returned the same rows.
    Agrees(Lookups),
    /// It has not run, but may next time.
    Skipped,
    /// It has visited too many rows or taken too long, which may be different next time.
    GaveUp,
    /// It cannot record the statement or has returned other rows, and would probably do so again.
    Useless,
}

/// Spares a select the cost of witnesses that keep giving up. The number of runs between two attempts doubles.
#[derive(Clone, Copy, Default)]
pub(super) struct WitnessBackoff {
    /// The number of coming runs that get no witness.
    runs_left: u8,
    /// The value of `runs_left` after the next witness that gives up.
    next_runs: u8,
}

impl WitnessBackoff {
    pub(super) fn is_over(self) -> bool {
        self.runs_left == 0
    }

    fn after(self, witness: &Witness) -> WitnessBackoff {
        match witness {
            Witness::Agrees(_) | Witness::Useless => WitnessBackoff::default(),
            Witness::Skipped => WitnessBackoff { runs_left: self.runs_left.saturating_sub(1), ..self },
            Witness::GaveUp => {
                let next_runs = SKIPPED_WITNESSES_MAX.min(self.next_runs * 2 + 1);
                WitnessBackoff { runs_left: self.next_runs, next_runs }
            }
        }
    }
}

/// The reason why a [`SelectRequest`] cannot run.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectRequestError {
    /// The tables still have the schema of other code, which lacks the select.
    #[error("{BEHIND}")]
    UnknownSelect,
    /// The result of the select's function does not parse.
    #[error(transparent)]
    Json(serde_json::Error),
    /// The result of the select's function does not fit the SQL.
    #[error(transparent)]
    Parameter(#[from] ParameterError),
}

impl From<SelectRequestError> for TableFault {
    fn from(error: SelectRequestError) -> TableFault {
        match error {
            SelectRequestError::UnknownSelect => TableFault::behind(error),
            SelectRequestError::Json(_) | SelectRequestError::Parameter(_) => TableFault::other(error),
        }
    }
}

/// Everything but the rows that decides the result of a select.
#[derive(Clone)]
pub(super) struct SelectRun {
    pub(super) statement: Arc<Statement>,
    pub(super) parameters: Vec<Value>,
    /// The value of the column `room` in all rows that the statement may see, unless it sees all rooms.
    pub(super) only_room: Option<String>,
    pub(super) integers: Integers,
}

impl SelectRun {
    /// Returns the select that a request names, and its run.
    pub(super) fn of<'a>(
        schema: &'a Schema,
        request: SelectRequest<'_>,
    ) -> Result<(&'a Prepared, SelectRun), SelectRequestError> {
        let SelectRequest { room, name, caller, params } = request;
        let select = schema.select(room, name).ok_or(SelectRequestError::UnknownSelect)?;
        let params = conflux_core::plain_json::from_str(params).map_err(SelectRequestError::Json)?;
        let statement = statement_of(select, &params)?.clone();
        let parameters = bind(&statement, room, caller, &params)?;
        let only_room = (!select.sees_all_rooms).then(|| room.map(ToString::to_string).unwrap_or_default());
        Ok((select, SelectRun { statement, parameters, only_room, integers: schema.integers() }))
    }

    pub(super) fn key(&self) -> RunKey {
        let mut hasher = Sha256::new_with_prefix(Arc::as_ptr(&self.statement).addr().to_le_bytes());
        hasher.update(serde_json::to_vec(&(&self.only_room, &self.parameters)).expect("JSON can be written to memory"));
        hasher.finalize().into()
    }

    /// Returns the run with its reads. Without a witness that agrees, it has read all rows that it may see.
    pub(super) fn recorded(&self, witness: Witness, schema: &Schema) -> RecordedRun {
        self.recorded_after(WitnessBackoff::default(), witness, schema)
    }

    /// Like [`recorded`](Self::recorded), but continues the backoff of the previous run.
    pub(super) fn recorded_after(&self, backoff: WitnessBackoff, witness: Witness, schema: &Schema) -> RecordedRun {
        let backoff = backoff.after(&witness);
        let mut widest = Lookups::default();
        for table in &self.statement.uses {
            widest.add_rows_of(table.nth, self.only_room.as_deref(), table.all);
        }
        let (lookups, is_final) = match witness {
            // A removal extends a page beyond its old bound.
            Witness::Agrees(lookups) if lookups.has_bound() => (lookups, bugs::is(Bug::FirstBoundStays)),
            // A page that is not full yet gets its bound from a later run.
            Witness::Agrees(lookups) if self.statement.stops_at_limit && lookups.has_short_scan() => (lookups, false),
            Witness::Agrees(lookups) if !lookups.include(&widest) => (lookups, self.statement.has_fixed_lookup),
            Witness::Skipped | Witness::GaveUp => (widest, false),
            Witness::Agrees(_) | Witness::Useless => (widest, true),
        };
        let reads = lookups.into_reads(&schema.shapes);
        RecordedRun { key: self.key(), _statement: self.statement.clone(), reads, is_final, backoff }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witnesses_that_keep_giving_up_become_rare_until_one_agrees() {
        let mut backoff = WitnessBackoff::default();
        let mut witnessed = Vec::new();
        for run in 0..200 {
            witnessed.extend(backoff.is_over().then_some(run));
            backoff = backoff.after(if backoff.is_over() { &Witness::GaveUp } else { &Witness::Skipped });
        }
        assert_eq!(witnessed, [0, 1, 3, 7, 15, 31, 63, 127, 191]);
        assert!(backoff.after(&Witness::Agrees(Lookups::default())).after(&Witness::GaveUp).is_over());
    }
}
