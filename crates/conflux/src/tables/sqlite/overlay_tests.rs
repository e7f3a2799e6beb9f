//! Compares lookups on a copy and its overlay with a plain evaluation of all rooms.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use conflux_core::lookups::{AwakeRooms, FIND_BYTES_MAX, FoundRow, IndexScan, LookupError};
use conflux_core::tables::Replacement;
use conflux_core::{ColumnType, Failure, Index, Random, RoomName, Table};
use serde_json::{Value, json};

use crate::tables::change_log::ChangeLog;
use crate::tables::overlay::{Base, OVERLAY_ROWS_MAX, Overlay, OverlayError, RoomsAt, RunStart};
use crate::tables::schema::Schema;
use crate::tables::source::{Declarations, FindRowsError};
use crate::tables::sqlite::scan_sql::{ScanOutput, ScanShape};
use crate::tables::sqlite::{Database, OverlayTable};

const ROOMS: [&str; 6] = ["shop/a", "user", "user/a", "user/b", "user/c", "user/d"];
const GROUPS: [&str; 3] = ["a", "B", "c"];
const IDS: [i64; 3] = [1, 2, 10];
const UNBOUNDED: (Bound<Value>, Bound<Value>) = (Bound::Unbounded, Bound::Unbounded);

/// The fields of a room's rows, by their group and their id.
type RoomRows = BTreeMap<(&'static str, i64), Vec<Value>>;

#[derive(Clone, Default)]
struct Rooms(BTreeMap<RoomName, RoomRows>);

fn replacement(rows: Option<&RoomRows>, prefix: &[String]) -> Replacement {
    let all = rows.into_iter().flatten();
    let all = all.map(|((group, id), fields)| (vec![(*group).to_owned(), id.to_string()], fields.clone()));
    Replacement { prefix: prefix.to_vec(), rows: all.filter(|(keys, _)| keys.starts_with(prefix)).collect() }
}

fn typed(rooms: &dyn AwakeRooms) -> &Rooms {
    (rooms as &dyn Any).downcast_ref().unwrap()
}

impl AwakeRooms for Rooms {
    fn contains(&self, room: &RoomName) -> bool {
        self.0.contains_key(room)
    }

    fn changed_since(&self, earlier: Option<&dyn AwakeRooms>) -> Vec<RoomName> {
        let earlier = earlier.map(typed).cloned().unwrap_or_default();
        let all = BTreeSet::from_iter(self.0.keys().chain(earlier.0.keys()));
        all.into_iter().filter(|room| self.0.get(*room) != earlier.0.get(*room)).cloned().collect()
    }

    /// Replaces a single changed row by itself, and several with their group, so that prefixes of each length occur.
    fn rows(&self, earlier: Option<&dyn AwakeRooms>, room: &RoomName, _: &Table) -> Result<Vec<Replacement>, Failure> {
        let rows = &self.0[room];
        let Some(earlier) = earlier.map(|earlier| &typed(earlier).0[room]) else {
            return Ok(vec![replacement(Some(rows), &[])]);
        };
        let mut found = Vec::new();
        for group in GROUPS {
            let changed =
                Vec::from_iter(IDS.into_iter().filter(|id| rows.get(&(group, *id)) != earlier.get(&(group, *id))));
            match changed[..] {
                [] => {}
                [id] => found.push(replacement(Some(rows), &[group.to_owned(), id.to_string()])),
                _ => found.push(replacement(Some(rows), &[group.to_owned()])),
            }
        }
        Ok(found)
    }
}

fn items() -> Table {
    let keys = Table::new("items", "$group.$id").column("group", ColumnType::Name).column("id", ColumnType::Integer);
    let fields = keys.column("tag", ColumnType::Text).column("price", ColumnType::Integer);
    let indexed = fields.column("sold", ColumnType::Boolean).index(["tag"]).index(["sold", "price desc"]);
    indexed.index(["id desc", "room desc"]).of_kind(Some("user"))
}

fn open(table: Table) -> Result<(Database, Schema), String> {
    let tables = vec![(table, String::new())];
    let declarations = Declarations { tables, selects: Vec::new(), clash: None, has_rooms: true };
    Database::with_schema(declarations).map_err(|error| error.to_string())
}

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}

fn value_of(random: &mut Random, column: &str) -> Value {
    match column {
        "room" => pick(random, &ROOMS).into(),
        "group" => pick(random, &GROUPS).into(),
        "id" => pick(random, &IDS).into(),
        "tag" => pick(random, &[json!("new"), json!("old"), Value::Null]),
        "price" => pick(random, &[json!(5), json!(40), Value::Null]),
        _ => pick(random, &[json!(false), json!(true), Value::Null]),
    }
}

/// Returns a key with the order that SQLite gives to the values of [`value_of`].
fn rank(value: &Value) -> Option<(i64, String)> {
    let number = value.as_i64().or(value.as_bool().map(i64::from)).unwrap_or(0);
    (!value.is_null()).then(|| (number, value.as_str().unwrap_or_default().to_lowercase()))
}

fn random_scan<'a>(random: &mut Random, table: &'a Table) -> IndexScan<'a> {
    let index = table.indexes.get(random.below(4) as usize).map_or(&[][..], Vec::as_slice);
    let order = Vec::from_iter(table.order_of(index).map(|(column, _)| column));
    let (equal, following) = order.split_at(pick(random, &[0, 0, 1, 1, 2, 3]));
    let equal = Vec::from_iter(equal.iter().map(|column| value_of(random, column)));
    let mut bound = || match (following.first().map(|column| value_of(random, column)), random.below(4)) {
        (None | Some(Value::Null), _) | (_, 2..) => Bound::Unbounded,
        (Some(value), 0) => Bound::Included(value),
        (Some(value), 1) => Bound::Excluded(value),
    };
    let range = (bound(), bound());
    IndexScan { table, index, equal, range, is_reversed: random.below(2) == 0, limit: pick(random, &[1, 3, 100]) }
}

/// Evaluates a scan without SQLite.
fn evaluate(rooms: &Rooms, scan: &IndexScan<'_>) -> Vec<FoundRow> {
    let mut rows = Vec::new();
    for (room, of_room) in rooms.0.iter().filter(|(room, _)| scan.table.has_rows_of(room)) {
        for ((group, id), fields) in of_room {
            let values = [json!(&**room), json!(group), json!(id)].into_iter().chain(fields.iter().cloned());
            rows.push(FoundRow::from_iter(scan.table.column_names().map(str::to_owned).zip(values)));
        }
    }
    let order = Vec::from_iter(scan.table.order_of(scan.index));
    rows.retain(|row| order.iter().zip(&scan.equal).all(|((column, _), value)| row[*column] == *value));
    if scan.range != UNBOUNDED {
        let (column, _) = order[scan.equal.len()];
        let range = (scan.range.0.as_ref().map(rank), scan.range.1.as_ref().map(rank));
        rows.retain(|row| !row[column].is_null() && std::ops::RangeBounds::contains(&range, &rank(&row[column])));
    }
    // The sort is stable, so the last column goes first.
    for &(column, descends) in order.iter().rev() {
        rows.sort_by(|one, other| {
            let ordering = rank(&one[column]).cmp(&rank(&other[column]));
            if descends == scan.is_reversed { ordering } else { ordering.reverse() }
        });
    }
    rows.truncate(scan.limit);
    rows
}

/// The rooms at one index.
#[derive(Clone, Default)]
struct World {
    awake: Rooms,
    asleep: Rooms,
}

impl World {
    /// Returns all rooms, if a call has this state of the awake ones.
    fn beside(&self, awake: &Rooms) -> Rooms {
        Rooms(self.asleep.0.clone().into_iter().chain(awake.0.clone()).collect())
    }
}

/// A leader whose copy lags behind its fork.
struct Model {
    random: Random,
    database: Database,
    schema: Arc<Schema>,
    overlay: Overlay,
    /// The fork at each index.
    history: Vec<World>,
    /// The index of the copy.
    written: usize,
    log: ChangeLog,
    runs: u64,
    last_start: Option<RoomsAt>,
}

impl Model {
    fn new(seed: u64) -> Model {
        let (database, schema) = open(items()).unwrap();
        let schema = Arc::new(schema);
        let state = Some(RoomsAt { index: Index(0), rooms: Arc::new(Rooms::default()) });
        let overlay = Overlay::attach(&database, Base { schema: schema.clone(), building: 0, state }).unwrap();
        Model {
            random: Random::new(seed),
            database,
            schema,
            overlay,
            history: vec![World::default()],
            written: 0,
            log: ChangeLog::new(Index(0)),
            runs: 0,
            last_start: None,
        }
    }

    fn world(&self) -> World {
        self.history.last().unwrap().clone()
    }

    fn index(&self) -> Index {
        Index(self.history.len() as u64 - 1)
    }

    fn any_room(&mut self) -> RoomName {
        pick(&mut self.random, &ROOMS).parse().unwrap()
    }

    fn sleep_or_load(&mut self) {
        let room = self.any_room();
        let mut world = self.world();
        if let Some(rows) = world.awake.0.remove(&room) {
            world.asleep.0.insert(room, rows);
        } else if let Some(rows) = world.asleep.0.remove(&room) {
            world.awake.0.insert(room, rows);
        }
        self.history.push(world);
    }

    /// Brings the copy to some later index, as tables in memory or as a file.
    fn pass(&mut self) {
        self.written += self.random.below((self.history.len() - self.written) as u64) as usize;
        let world = &self.history[self.written];
        let all = world.beside(&world.awake);
        let own = all.0.iter().filter(|(room, _)| self.schema.tables[0].has_rows_of(room));
        let rows = own.map(|(room, rows)| (Some(room.clone()), 0, vec![replacement(Some(rows), &[])]));
        self.database.fill(&self.schema, rows.collect()).unwrap();

        let index = Index(self.written as u64);
        let state = Some(RoomsAt { index, rooms: Arc::new(world.awake.clone()) });
        let base = Base { schema: self.schema.clone(), building: 0, state };
        if self.random.below(2) == 0 {
            return self.overlay.rebase(&self.database, base).unwrap();
        }
        self.overlay = Overlay::attach(&self.database, base).unwrap();
        if let Some(start) = self.last_start.as_ref().filter(|start| start.index >= index) {
            let table = self.overlay.table(&self.database, "items").unwrap();
            table.catch_up(&self.database, start, &self.log.part_after(index), None).unwrap();
        }
    }

    fn edit(&mut self, state: &mut Rooms, room: &RoomName) {
        let random = &mut self.random;
        if random.below(10) == 0 {
            state.0.remove(room);
            return;
        }
        let rows = state.0.entry(room.clone()).or_default();
        for _ in 0..=random.below(3) {
            let place = (pick(random, &GROUPS), pick(random, &IDS));
            if random.below(3) == 0 {
                rows.remove(&place);
            } else {
                rows.insert(place, ["tag", "price", "sold"].map(|column| value_of(random, column)).into());
            }
        }
    }

    /// Runs some calls. A run is discarded at random, and always if it has a sleeping room.
    fn run(&mut self) -> Result<(), String> {
        let world = self.world();
        let mut state = world.awake.clone();
        let tried = self.any_room();
        let is_trial = self.random.below(3) == 0 && world.asleep.contains(&tried);
        if is_trial {
            state.0.insert(tried.clone(), world.asleep.0[&tried].clone());
        }
        let start = RoomsAt { index: self.index(), rooms: Arc::new(state.clone()) };
        self.runs += 1;

        let mut changed = Vec::new();
        let mut has_changed_sleeper = false;
        let searches = self.random.below(3) > 0;
        for _ in 0..=self.random.below(4) {
            let room = self.any_room();
            self.edit(&mut state, &room);
            has_changed_sleeper |= world.asleep.contains(&room);
            changed.push(room);
            if searches && self.random.below(3) > 0 {
                // The leader uses no result from then on, but the overlay must recover.
                let compared = self.search(&world, &start, &state);
                if !has_changed_sleeper {
                    compared?;
                }
            }
        }
        if !is_trial && !has_changed_sleeper && self.random.below(5) > 0 {
            self.history.push(World { awake: state, ..world });
            let index = self.index();
            self.log.add(index, changed.iter());
        }
        Ok(())
    }

    fn search(&mut self, world: &World, start: &RoomsAt, state: &Rooms) -> Result<(), String> {
        self.last_start = Some(start.clone());
        let scan = random_scan(&mut self.random, &self.schema.tables[0]);
        let absent_rows = |room: &RoomName, _: &Table| -> Result<Vec<Replacement>, FindRowsError> {
            Ok(vec![replacement(world.asleep.0.get(room), &[])])
        };
        let run = RunStart { number: self.runs, state: start, log: &self.log, absent_rows: &absent_rows };
        let rooms: Arc<dyn AwakeRooms> = Arc::new(state.clone());
        let table = self.overlay.table(&self.database, "items").unwrap();
        table.follow_call(&self.database, &run, &rooms).unwrap();

        let found = table.rows.find(&self.database, &scan).unwrap().unwrap();
        let count = table.rows.count(&self.database, &scan).unwrap();
        let wanted = evaluate(&world.beside(state), &scan);
        if found == wanted && count == wanted.len() {
            return Ok(());
        }
        Err(format!("{scan:?} counts {count}, and finds {found:?} instead of {wanted:?}"))
    }
}

fn compare(seed: u64) -> Result<(), String> {
    let mut model = Model::new(seed);
    for step in 0..400 {
        match model.random.below(10) {
            0 => model.pass(),
            1..=3 => model.sleep_or_load(),
            _ => model.run().map_err(|why| format!("seed {seed}, step {step}: {why}"))?,
        }
    }
    Ok(())
}

#[test]
fn lookups_equal_a_plain_evaluation_of_all_rooms() {
    for seed in 0..8 {
        compare(seed).unwrap();
    }
}

#[cfg(feature = "bugs")]
#[test]
fn bugs_of_the_overlay_are_found() {
    use conflux_core::bugs::{Bug, plant};

    for bug in [
        Bug::NoOverlay,
        Bug::LookupMissesOwnBatch,
        Bug::DiscardedRunStaysInOverlay,
        Bug::CopyIsNotPinned,
        Bug::SleepIsRemoval,
        Bug::OverlayMissesTransitions,
        Bug::NewPinForgetsTransitions,
        Bug::LimitBeforeHiding,
        Bug::OrderLacksKeys,
    ] {
        plant(Some(bug));
        assert!((0..100).any(|seed| compare(seed).is_err()), "{bug:?}");
    }
    plant(None);
}

#[test]
fn each_lookup_follows_its_indexes_without_a_sort() {
    let mut model = Model::new(1);
    model.overlay.table(&model.database, "items").unwrap();
    let table = &model.schema.tables[0];
    for _ in 0..200 {
        let scan = random_scan(&mut model.random, table);
        for output in [ScanOutput::Rows, ScanOutput::Count] {
            let sql = ScanShape::of(table, &scan, output).unwrap().sql(table);
            let plan = model.database.plan_of(&sql).unwrap().join("\n");
            let has_conditions = !scan.equal.is_empty() || scan.range != UNBOUNDED;
            assert!(!plan.contains("TEMP B-TREE") && !plan.contains("SCAN hidden"), "{sql}\n{plan}");
            assert_eq!(plan.contains("SEARCH stored"), has_conditions, "{sql}\n{plan}");
        }
    }
}

#[test]
fn a_condition_finds_the_row_that_was_written_with_its_value() {
    let types = [ColumnType::Text, ColumnType::Name, ColumnType::Integer, ColumnType::Real, ColumnType::Boolean];
    let values = json!([7, 7.5, "7", "07", "x", true, "9007199254740993", u64::MAX, "18446744073709551616", null]);
    for column_type in types.into_iter().chain([ColumnType::Json]) {
        let keyed = Table::new("items", "$id").column("id", ColumnType::Integer);
        let (database, schema) = open(keyed.column("value", column_type).index(["value"])).unwrap();
        let table = &schema.tables[0];
        database.attach_overlay().unwrap();
        let mut overlay = OverlayTable::create(&database, table, schema.integers()).unwrap();
        for value in values.as_array().unwrap() {
            let key = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let row = || Replacement { prefix: Vec::new(), rows: vec![(vec![key.clone()], vec![value.clone()])] };
            let written = vec![(Some("copy".parse().unwrap()), 0, vec![row()])];
            database.write(&schema, written, &mut Default::default()).unwrap();
            overlay.replace(&database, "overlay", row()).unwrap();

            for room in ["copy", "overlay"] {
                let equal = vec![value.clone(), json!(room), json!(key)];
                let index = table.indexes[0].as_slice();
                let scan = IndexScan { table, index, equal, range: UNBOUNDED, is_reversed: false, limit: 2 };
                assert_eq!(overlay.count(&database, &scan).unwrap(), 1, "{value} as {column_type:?} in the {room}");
            }
        }
    }
}

#[test]
fn large_rows_are_refused_unless_the_scan_takes_only_one() {
    let (database, schema) = open(Table::new("notes", "").column("body", ColumnType::Text)).unwrap();
    let table = &schema.tables[0];
    database.attach_overlay().unwrap();
    let mut overlay = OverlayTable::create(&database, table, schema.integers()).unwrap();
    for (room, length) in [("a", FIND_BYTES_MAX / 2), ("b", FIND_BYTES_MAX / 2), ("c", FIND_BYTES_MAX)] {
        let rows = vec![(Vec::new(), vec![Value::from("x".repeat(length))])];
        overlay.replace(&database, room, Replacement { prefix: Vec::new(), rows }).unwrap();
    }
    let mut find = |is_reversed: bool, limit: usize| {
        let scan = IndexScan { table, index: &[], equal: Vec::new(), range: UNBOUNDED, is_reversed, limit };
        overlay.find(&database, &scan).unwrap().map(|rows| rows.len())
    };
    assert!(matches!(find(false, 2), Err(LookupError::LargeRows)));
    assert!(matches!(find(true, 1), Ok(1)));
}

#[test]
fn a_table_that_lacks_too_many_rows_waits_for_a_later_copy() {
    let mut model = Model::new(1);
    let room: RoomName = "user/a".parse().unwrap();
    model.log.add(Index(1), [&room].into_iter());
    let start = RoomsAt { index: Index(1), rooms: Arc::new(Rooms::default()) };
    let many = |_: &RoomName, _: &Table| -> Result<Vec<Replacement>, FindRowsError> {
        Ok(vec![Replacement { prefix: Vec::new(), rows: vec![Default::default(); OVERLAY_ROWS_MAX] }])
    };
    let run = RunStart { number: 1, state: &start, log: &model.log, absent_rows: &many };
    let follow = |overlay: &mut Overlay| {
        overlay.table(&model.database, "items").unwrap().follow_call(&model.database, &run, &start.rooms)
    };
    assert!(matches!(follow(&mut model.overlay), Err(OverlayError::Behind)));
    let base = Base { schema: model.schema.clone(), building: 0, state: Some(start.clone()) };
    model.overlay.rebase(&model.database, base).unwrap();
    follow(&mut model.overlay).unwrap();
}

#[test]
fn a_table_that_is_being_built_is_not_searched() {
    let mut model = Model::new(1);
    let base = Base { schema: model.schema.clone(), building: 1, state: None };
    model.overlay.rebase(&model.database, base).unwrap();
    assert!(matches!(model.overlay.table(&model.database, "items"), Err(OverlayError::Behind)));
    #[cfg(feature = "bugs")]
    {
        use conflux_core::bugs::{Bug, plant};

        plant(Some(Bug::HalfBuiltTableIsSearched));
        assert!(model.overlay.table(&model.database, "items").is_ok());
    }
}

#[test]
fn the_journal_begins_again_although_a_copy_is_always_pinned() {
    const ROW_BYTES: u64 = 100_000;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("tables");
    let mut writer = Database::open(Some(&path), (1, 0)).unwrap();
    writer.connection.execute_batch("create table filler (bytes)").unwrap();
    let mut pinned = Database::snapshot(&path).unwrap();
    for _ in 0..10 {
        writer.connection.execute_batch(&format!("insert into filler values (zeroblob({ROW_BYTES}))")).unwrap();
        pinned = Database::snapshot(&path).unwrap();
        writer.copy_journal();
        pinned.read_again().unwrap();
    }
    writer.connection.execute_batch("delete from filler").unwrap();
    assert_eq!(pinned.connection.query_row("select count(*) from filler", [], |row| row.get::<_, i64>(0)).unwrap(), 10);
    assert!(directory.path().join("tables-wal").metadata().unwrap().len() < 3 * ROW_BYTES);
}

#[test]
fn an_index_of_an_earlier_release_gets_the_keys() {
    let (mut database, schema) = open(items()).unwrap();
    let definition = |database: &Database| -> String {
        let sql = "select sql from sqlite_schema where name = '_items(tag)'";
        database.connection.query_row(sql, [], |row| row.get(0)).unwrap()
    };
    let present = definition(&database);
    let earlier = r#"drop index "_items(tag)"; create index "_items(tag)" on "_items" ("tag", "room")"#;
    database.connection.execute_batch(earlier).unwrap();
    database.lay_out(&schema, |_, _| false).unwrap();
    assert_eq!(definition(&database), present);
}

#[test]
fn a_wrong_unique_is_refused_by_its_own_name() {
    let refusal = |columns: &[&str]| {
        let table = items().column("details", ColumnType::Json).unique(columns.iter().copied(), "taken");
        open(table).err().unwrap_or_default()
    };
    assert_eq!(refusal(&["room", "group", "tag"]), "");
    assert!(refusal(&[]).ends_with("an entry of `unique` needs at least one column"));
    assert!(refusal(&["tags"]).contains(r#"`unique` names "tags""#));
    assert!(refusal(&["tag desc"]).contains(r#"`unique` names "tag desc""#));
    assert!(refusal(&["details"]).contains("has the type json"));

    let tables = vec![(items().unique(["tag"], "taken"), String::new())];
    let declarations = Declarations { tables, selects: Vec::new(), clash: None, has_rooms: false };
    assert!(Database::with_schema(declarations).err().unwrap().to_string().contains("needs a container with rooms"));
}
