//! One pass of the writer: a transaction that takes the rows from one state to a later one, and continues the builds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{STEP, after};
use conflux_core::tables::Replacement;
use conflux_core::{Index, RoomError, RoomName};
use tokio::time::Instant;

use crate::tables::moment::Capture;
use crate::tables::reads::WrittenRows;
use crate::tables::results::TableFault;
use crate::tables::schema::{Schema, TableSet, positions};
use crate::tables::source::{FindRowsError, FoundRows, Room, RowSource, room_text};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::rows::RowWriter;

/// A pass stops building after this long, so that current changes and selects get their turns.
const BUILD_TIME: Duration = Duration::from_millis(50);

/// It also stops after this many steps, which is the limit that applies while a test has stopped the clock.
const BUILD_STEPS_MAX: usize = 16;

/// Sorts after the name of every room, because it is the highest character and longer than any name.
static END: LazyLock<String> = LazyLock::new(|| char::MAX.to_string().repeat(33));

fn room_of(text: &str) -> Room {
    RoomName::new(text).ok()
}

/// The next rooms of one kind, in the order of their names.
pub(super) struct NextRooms {
    /// The rooms that exist, or have rows.
    pub(super) rooms: BTreeSet<Room>,
    /// The number of those that exist.
    existing: u64,
    /// The name at which the kind continues, unless these are its last rooms.
    pub(super) next: Option<String>,
}

impl Database {
    /// Writes the differences between `now` and the state whose rows the file has. That is `earlier`, if it is still known.
    pub(in crate::tables) fn advance(
        &mut self,
        earlier: Option<&Capture>,
        now: &Capture,
        schema: &Schema,
    ) -> Result<WrittenRows, TableFault> {
        let source = &*now.source;
        let mut written = WrittenRows::default();
        let begun = Instant::now();
        let before = self.meta.clone();
        let changes_before = self.connection.total_changes();
        // A checkpoint may hold the lock for a moment. SQLite waits for it only if the transaction has not read anything yet.
        self.connection.execute_batch("begin immediate")?;
        let has_sleepers = self.meta.asleep > 0 || source.sleeping().count() > 0;
        let since = earlier.map_or(self.meta.index, |it| it.version.0);
        let is_continued = now.changed.is_some() && earlier.is_none_or(|it| source.has_code_of(&*it.source));
        if !is_continued {
            // The rows of a preview are converted already.
            let has_unconverted = has_sleepers && earlier.is_none_or(|it| !it.is_preview);
            // The rows of an unconverted room depend on the code, and no action records it if other code gives other rows.
            let is_upgraded = now.is_preview || now.kept_tables.has_upgrade_after(since);
            let has_other_conversion = source.conversion_code_since().is_some_and(|index| index > since)
                || (self.meta.was_converting && is_upgraded);
            self.lay_out(schema, |table, has_new_stamp| {
                let converts = has_unconverted && (has_new_stamp || has_other_conversion);
                converts && !now.kept_tables.is_kept(&table.name, since) && !bugs::is(Bug::TableMissesMigration)
            })?;
        }
        let found;
        let changed = match &now.changed {
            Some(changed) => changed,
            None => {
                found = self.candidates(source, since, has_sleepers)?;
                &found
            }
        };
        let earlier = earlier.map(|it| &*it.source);
        for room in changed.keys().filter(|room| earlier.is_none_or(|it| it.is_awake(room) != source.is_awake(room))) {
            let sql = if source.is_awake(room) {
                "insert or ignore into __awake values (?)"
            } else {
                "delete from __awake where room = ?"
            };
            self.connection.prepare_cached(sql)?.execute([room_text(room)])?;
        }
        let rooms = changed
            .iter()
            .filter(|(_, is_changed)| **is_changed)
            .map(|(room, _)| (room.clone(), self.reached(schema, room)));
        for group in Vec::from_iter(rooms).chunk_by(|one, other| one.1 == other.1).flat_map(|it| it.chunks(STEP.0)) {
            let rooms = Vec::from_iter(group.iter().map(|(room, _)| room.clone()));
            let rows = rows_of(source, earlier, &rooms, schema, group[0].1).map_err(TableFault::other)?;
            self.write(schema, rows, &mut written)?;
        }
        self.build_problem = None;
        for _ in 0..BUILD_STEPS_MAX {
            if !self.build_step(source, schema, &mut written)? || begun.elapsed() > BUILD_TIME {
                break;
            }
        }
        self.meta.asleep = source.sleeping().count();
        self.meta.was_converting = source.conversion_code_since().is_some();
        if self.meta == before && self.connection.total_changes() == changes_before && is_continued {
            self.connection.execute_batch("commit")?;
        } else {
            self.meta.index = now.version.0;
            self.commit()?;
        }
        Ok(written)
    }

    /// Replaces all rows.
    pub(in crate::tables) fn fill(&mut self, schema: &Schema, rows: Vec<FoundRows>) -> Result<(), TableFault> {
        for (nth, table) in schema.tables.iter().enumerate() {
            let rooms = self.rooms(&format!("_{}", table.name), "", END.as_str(), usize::MAX)?;
            let ended = rooms.into_iter().map(|room| (room, nth, vec![Replacement::default()]));
            self.write(schema, ended.collect(), &mut WrittenRows::default())?;
        }
        self.write(schema, rows, &mut WrittenRows::default())
    }

    /// Returns the rooms that may have changed after the index `since`, when the actions are not known. If the changes of
    /// sleeping rooms are not known either, all tables are built again.
    fn candidates(
        &mut self,
        source: &dyn RowSource,
        since: Index,
        has_sleepers: bool,
    ) -> Result<BTreeMap<Room, bool>, TableFault> {
        let were_awake = self.rooms("__awake", "", END.as_str(), usize::MAX)?;
        let were_awake = were_awake.into_iter().filter(|_| !bugs::is(Bug::TableForgetsEndedRooms));
        let asleep =
            if has_sleepers { source.sleeping().changed_since(since).ok().flatten() } else { Some(Vec::new()) };
        if asleep.is_none() {
            // A new file is built in any case.
            if since > Index(0) {
                tracing::info!(
                    "the tables are built again, because the node cannot list the rooms that have slept or woken since \
                     index {since}"
                );
            }
            for stored in self.meta.tables.values_mut() {
                stored.build = Some(Default::default());
            }
        }
        let asleep = asleep.into_iter().flatten().filter(|_| !bugs::is(Bug::TableMissesSleepers)).map(Some);
        Ok(were_awake.chain(source.awake()).chain(asleep).map(|room| (room, true)).collect())
    }

    /// Returns the first `most` rooms of a table from the name `from` on, and before `end`.
    fn rooms(&self, table: &str, from: &str, end: &str, most: usize) -> Result<Vec<Room>, TableFault> {
        let sql = format!(r#"select distinct room from "{table}" where room >= ? and room < ? order by room"#);
        let mut statement = self.connection.prepare_cached(&sql)?;
        let rooms = statement.query_map([from, end], |row| Ok(room_of(&row.get::<_, String>(0)?)))?;
        Ok(rooms.take(most).collect::<Result<_, _>>()?)
    }

    /// Returns the tables of a room, except those whose build has yet to read it.
    fn reached(&self, schema: &Schema, room: &Room) -> TableSet {
        let is_reached = |nth: &usize| {
            let build = self.meta.tables.get(&schema.tables[*nth].name).and_then(|stored| stored.build.as_ref());
            build.is_none_or(|(next, _)| room_text(room) < next.as_str())
        };
        positions(schema.tables_of(room.as_ref())).filter(is_reached).map(|nth| 1 << nth).sum()
    }

    /// Applies replacements whose positions are those of the schema.
    pub(in crate::tables) fn write(
        &self,
        schema: &Schema,
        found: Vec<FoundRows>,
        written: &mut WrittenRows,
    ) -> Result<(), TableFault> {
        let mut writers = BTreeMap::new();
        for (room, nth, replacements) in found {
            for replacement in replacements {
                let writer = writers.entry(nth).or_insert_with(|| RowWriter::new(&self.connection, schema, nth));
                writer.replace(room_text(&room), replacement, written)?;
            }
        }
        Ok(())
    }

    /// Compares the next rooms, in the order of their names, with the rows of the tables that are being built. Returns
    /// whether it has made progress.
    fn build_step(
        &mut self,
        source: &dyn RowSource,
        schema: &Schema,
        written: &mut WrittenRows,
    ) -> Result<bool, TableFault> {
        let place = |nth: usize| {
            let table = &schema.tables[nth];
            Some((table.kind.as_deref(), self.meta.tables.get(&table.name)?.build.clone()?))
        };
        let Some((kind, (next, count))) = (0..schema.tables.len()).find_map(place) else { return Ok(false) };
        let is_here = |nth: &usize| place(*nth).is_some_and(|(its, (at, _))| its == kind && at == next);
        let tables: TableSet = (0..schema.tables.len()).filter(is_here).map(|nth| 1 << nth).sum();
        let NextRooms { rooms, existing, next } = match self.next_rooms(source, schema, tables, kind, &next)? {
            Ok(found) => found,
            Err(error) => return Ok(self.wait_for(error.to_string())),
        };
        match rows_of(source, None, &Vec::from_iter(rooms), schema, tables) {
            Ok(found) => self.write(schema, found, written)?,
            Err(error) => return Ok(self.wait_for(error.to_string())),
        }
        for nth in positions(tables) {
            let build = next.clone().map(|next| (next, count + existing));
            self.meta.tables.entry(schema.tables[nth].name.clone()).and_modify(|stored| stored.build = build);
        }
        Ok(true)
    }

    /// Lists some rooms from the name `from` on, for `tables` of one kind. The inner error is that of the cold store.
    pub(super) fn next_rooms(
        &self,
        source: &dyn RowSource,
        schema: &Schema,
        tables: TableSet,
        kind: Option<&str>,
        from: &str,
    ) -> Result<Result<NextRooms, RoomError>, TableFault> {
        // The rooms of a kind have its name, or start with its name and a slash, which sorts before `0`.
        let from = from.max(kind.unwrap_or_default());
        let last = kind.map_or(END.clone(), |kind| format!("{kind}0"));
        let awake = self.rooms("__awake", from, &last, STEP.0)?;
        let asleep = match source.sleeping().rows_from(from, STEP) {
            Ok(rows) => Vec::from_iter(rows.into_iter().map(|(room, _)| Some(room))),
            Err(error) => return Ok(Err(error)),
        };
        // Each list may continue after its last room.
        let ends = [awake.last().filter(|_| awake.len() == STEP.0), asleep.last()];
        let end = ends.into_iter().flatten().map(|room| after(room_text(room))).fold(last.clone(), Ord::min);
        let is_wanted = |room: &Room| room_text(room) < end.as_str() && schema.tables_of(room.as_ref()) & tables != 0;
        let mut rooms = BTreeSet::from_iter(awake.into_iter().chain(asleep).filter(is_wanted));
        let existing = rooms.len() as u64;
        for nth in positions(tables) {
            rooms.extend(self.rooms(&format!("_{}", schema.tables[nth].name), from, &end, usize::MAX)?);
        }
        Ok(Ok(NextRooms { rooms, existing, next: (end != last).then_some(end) }))
    }

    /// Records why a build makes no progress. The other tables stay current meanwhile.
    fn wait_for(&mut self, problem: String) -> bool {
        self.build_problem = Some(problem);
        false
    }
}

/// Returns the replacements for `rooms`, with the positions of their tables in the schema.
pub(super) fn rows_of(
    source: &dyn RowSource,
    earlier: Option<&dyn RowSource>,
    rooms: &[Room],
    schema: &Schema,
    tables: TableSet,
) -> Result<Vec<FoundRows>, FindRowsError> {
    if tables == 0 {
        return Ok(Vec::new());
    }
    let places = Vec::from_iter(positions(tables));
    let found = source.rows(earlier, rooms, &Vec::from_iter(places.iter().map(|nth| &schema.tables[*nth])))?;
    Ok(found.into_iter().map(|(room, nth, replacements)| (room, places[nth], replacements)).collect())
}
