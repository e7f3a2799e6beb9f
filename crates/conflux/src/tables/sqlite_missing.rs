//! Takes the place of SQLite in a build without the feature `tables`. No database can be opened.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use conflux_core::Index;
use serde_json::{Map, Value};

use crate::tables::declaration_error::DeclarationError;
use crate::tables::moment::{Capture, Written};
use crate::tables::results::Fault;
use crate::tables::run::Run;
use crate::tables::schema::{Schema, TableSet};
use crate::tables::source::{Declarations, Found};

const MISSING: &str = "the container has tables or selects: enable the Cargo feature `tables` of `conflux`";

pub(super) enum Database {}

/// Leaves the files of another build, which a purge then reports.
pub(super) fn delete(_: &Path) {}

pub(super) fn missing_file(_: &Path) -> Option<String> {
    None
}

macro_rules! never {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)+) => {$(
        pub(super) fn $name(&self $(, _: $argument)*) -> $result {
            match *self {}
        }
    )+};
}

impl Database {
    pub(super) fn open(_: Option<&Path>, _: (u64, u64)) -> Result<Database, Fault> {
        Err(MISSING.to_owned().into())
    }

    pub(super) fn with_schema(_: Declarations) -> Result<(Database, Schema), DeclarationError> {
        Err(DeclarationError::Database(MISSING.to_owned().into()))
    }

    pub(super) fn snapshot(_: &Path) -> Result<Database, Fault> {
        Err(MISSING.to_owned().into())
    }

    never! {
        fn lineage() -> (u64, u64);
        fn interrupter() -> fn();
        fn index() -> Index;
        fn advance(Option<&Capture>, &Capture, &Schema) -> Result<Written, Fault>;
        fn fill(&Schema, Vec<Found>) -> Result<(), Fault>;
        fn building(&Schema) -> TableSet;
        fn build_progress() -> Option<String>;
        fn stop_at(Arc<AtomicBool>) -> ();
        fn select(&Run) -> Result<String, Fault>;
        fn sql(&Schema, TableSet, &str, &Map<String, Value>, Duration) -> Result<(Vec<String>, Vec<Vec<Value>>), Fault>;
        fn export(&Schema, TableSet, Index) -> Result<Vec<u8>, Fault>;
        fn verify(&Schema) -> Result<(), Fault>;
        fn purge(&Schema, u64) -> Result<(), Fault>;
    }
}
