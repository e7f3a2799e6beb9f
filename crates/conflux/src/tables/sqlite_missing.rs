//! Takes the place of SQLite in a build without the feature `tables`. No database can be opened.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use conflux_core::lookups::{FoundRow, IndexScan, LookupError, UniqueRule};
use conflux_core::tables::Replacement;
use conflux_core::{Index, RoomScope, Table};
use serde_json::{Map, Value};

use crate::tables::claim::{Claim, Duplicate, ValueDigest};
use crate::tables::declaration_error::DeclarationError;
use crate::tables::moment::Capture;
use crate::tables::reads::WrittenRows;
use crate::tables::results::TableFault;
use crate::tables::run::{SelectRun, Witness};
use crate::tables::scan::{ComparedRooms, ScanPosition, ScannedState};
use crate::tables::schema::{Integers, Schema, TableSet};
use crate::tables::source::{Declarations, FoundRows, RowSource};

const MISSING: &str = "the container has tables or selects: enable the Cargo feature `tables` of `conflux`";

pub(super) enum Database {}

pub(super) enum OverlayTable {}

#[derive(Default)]
pub(super) struct ValueDigester;

impl ValueDigester {
    pub(super) fn digest(&mut self, _: &UniqueRule, _: &[Value]) -> Result<ValueDigest, TableFault> {
        Err(MISSING.to_owned().into())
    }
}

/// Leaves the files of another build, which a purge then reports.
pub(super) fn delete(_: &Path) {}

pub(super) fn missing_file(_: &Path) -> Option<String> {
    None
}

pub(super) fn delete_next(_: &Path) {}

pub(super) fn require_space(_: &Path, _: u64) -> Result<(), TableFault> {
    Err(MISSING.to_owned().into())
}

macro_rules! never {
    ($(fn $name:ident($($argument:ty),*) -> $result:ty;)+) => {$(
        pub(super) fn $name(&self $(, _: $argument)*) -> $result {
            match *self {}
        }
    )+};
}

impl Database {
    pub(super) fn open(_: Option<&Path>, _: (u64, u64)) -> Result<Database, TableFault> {
        Err(MISSING.to_owned().into())
    }

    pub(super) fn with_schema(_: Declarations) -> Result<(Database, Schema), DeclarationError> {
        Err(DeclarationError::Database(MISSING.to_owned().into()))
    }

    pub(super) fn snapshot(_: &Path) -> Result<Database, TableFault> {
        Err(MISSING.to_owned().into())
    }

    pub(super) fn open_next(_: Option<&Path>, _: (u64, u64), _: Arc<AtomicBool>) -> Result<Database, TableFault> {
        Err(MISSING.to_owned().into())
    }

    pub(super) fn replace(self, _: &Path) -> Result<Database, TableFault> {
        match self {}
    }

    pub(super) fn until_abandoned<R>(&mut self, _: Arc<AtomicBool>, _: impl FnOnce(&mut Database) -> R) -> R {
        match *self {}
    }

    never! {
        fn duplicate() -> Result<Database, TableFault>;
        fn rooms_read() -> Result<u64, TableFault>;
        fn empty_journal() -> Result<(), TableFault>;
        fn lineage() -> (u64, u64);
        fn interrupter() -> fn();
        fn index() -> Index;
        fn advance(Option<&Capture>, &Capture, &Schema) -> Result<WrittenRows, TableFault>;
        fn fill(&Schema, Vec<FoundRows>) -> Result<(), TableFault>;
        fn write(&Schema, Vec<FoundRows>, &mut WrittenRows) -> Result<(), TableFault>;
        fn building(&Schema) -> TableSet;
        fn build_progress() -> Option<String>;
        fn stop_at(Arc<AtomicBool>) -> ();
        fn select(&SelectRun) -> Result<String, TableFault>;
        fn select_with_witness(&SelectRun) -> Result<(String, Witness), TableFault>;
        fn sql(&Schema, TableSet, &str, &Map<String, Value>, Duration) -> Result<(Vec<String>, Vec<Vec<Value>>), TableFault>;
        fn export(&Schema, TableSet, Index) -> Result<Vec<u8>, TableFault>;
        fn verify(&Schema) -> Result<(), TableFault>;
        fn verify_search(&Table) -> Result<bool, TableFault>;
        fn verify_awake(&dyn RowSource) -> Result<(), TableFault>;
        fn compare_rooms(&ScannedState, ScanPosition) -> Result<ComparedRooms, TableFault>;
        fn start_again(&Schema, TableSet) -> Result<(), TableFault>;
        fn read_again() -> Result<(), TableFault>;
        fn is_journal_long() -> bool;
        fn copy_journal() -> ();
        fn attach_overlay() -> Result<(), TableFault>;
        fn taken_claim(&Schema, TableSet, Vec<Claim>, &RoomScope) -> Result<Option<(Claim, Duplicate)>, TableFault>;
        fn first_duplicate(&Schema, TableSet) -> Result<Option<Duplicate>, TableFault>;
        fn has_purged(u64) -> bool;
        fn purge(&Schema, u64) -> Result<(), TableFault>;
    }
}

impl OverlayTable {
    pub(super) fn create(database: &Database, _: &Table, _: Integers) -> Result<OverlayTable, TableFault> {
        match *database {}
    }

    pub(super) fn table(&self) -> &Table {
        match *self {}
    }

    never! {
        fn size() -> usize;
        fn clear(&Database) -> Result<(), TableFault>;
        fn restore(&Database, &str) -> Result<(), TableFault>;
        fn replace(&Database, &str, Replacement) -> Result<(), TableFault>;
        fn find(&Database, &IndexScan<'_>) -> Result<Result<Vec<FoundRow>, LookupError>, TableFault>;
        fn count(&Database, &IndexScan<'_>) -> Result<usize, TableFault>;
    }
}
