//! Runs calls in rooms, with lookups that need no SQLite.

use std::sync::Arc;

use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader, with_reader};
use conflux_core::runtime::{Runtime, Submission};
use conflux_core::{Caller, Container, Payload, Requester, RoomName};
use conflux_script::{Method, Options, ScriptContainer, ScriptState};
use serde_json::Value;

use super::{ScriptDecision, batch, origin, patient};

/// Answers a lookup by visiting all rooms, in the order of their creation. It ignores bounds.
pub(crate) struct AllRows;

impl TableReader for AllRows {
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        let table = scan.table;
        let mut found = Vec::new();
        for room in call.rooms.changed_since(None).into_iter().filter(|room| table.has_rows_of(room)) {
            for (keys, fields) in call.rooms.complete_rows(None, &room, table)?.into_iter().flat_map(|it| it.rows) {
                let values = [room.to_string()].into_iter().chain(keys).map(Value::from).chain(fields);
                let row: FoundRow = table.column_names().map(str::to_owned).zip(values).collect();
                if table.order_of(scan.index).zip(&scan.equal).all(|((column, _), value)| row[column] == *value) {
                    found.push(row);
                }
            }
        }
        found.truncate(scan.limit);
        Ok(found)
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        Ok(self.find(call, scan)?.len())
    }
}

/// A script with its state.
pub(crate) struct App {
    pub(crate) script: ScriptContainer,
    pub(crate) state: ScriptState,
    pub(crate) reader: Arc<dyn TableReader>,
}

impl App {
    pub(crate) fn new(text: &str) -> App {
        App::with_options(text, patient())
    }

    pub(crate) fn with_options(text: &str, options: Options) -> App {
        let script = ScriptContainer::from_sources("app.js", [("app.js", text)], options).unwrap();
        App { state: script.initial(), script, reader: Arc::new(AllRows) }
    }

    /// Decides an operator's call.
    pub(crate) fn call(&mut self, room: &str, name: &str, arguments: &Value) -> ScriptDecision {
        self.decide(Requester::Operator, method(room, name, arguments))
    }

    /// Decides a user's call.
    pub(crate) fn call_as(&mut self, user: &str, room: &str, name: &str, arguments: &Value) -> ScriptDecision {
        self.decide(Requester::User(Caller::new(user).unwrap()), method(room, name, arguments))
    }

    fn decide(&mut self, requester: Requester, method: Method) -> ScriptDecision {
        let calls = vec![Submission { method, origin: origin(), requester }];
        let mut decided =
            with_reader(self.reader.clone(), || self.script.decide_calls(&mut self.state, &batch(0), calls));
        decided.decisions.remove(0)
    }

    pub(crate) fn json(&self) -> Value {
        self.state.to_json().unwrap()
    }
}

pub(crate) fn method(room: &str, name: &str, arguments: &Value) -> Method {
    Method::new(name, arguments.as_array().unwrap().clone()).in_room(&RoomName::new(room).unwrap())
}

/// Returns the result of a mutation.
pub(crate) fn result(decision: ScriptDecision) -> Value {
    serde_json::from_str::<Value>(&super::action(decision)).unwrap()["result"].take()
}
