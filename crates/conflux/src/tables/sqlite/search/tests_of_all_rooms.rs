//! Tests of `words_in_all`, and of `words_in` with so many rooms that it reads candidates, too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conflux_core::{Random, Select};
use serde_json::{Map, Value, json};

use crate::tables::results::{TableFault, TableFaultKind};
use crate::tables::sqlite::scope::Scope;
use crate::tables::sqlite::search::fill_index;
use crate::tables::sqlite::search::tests::draw_text;
use crate::tables::sqlite::testing::{Fixture, notes};

const COLUMNS: &str = "room, id, rank, bm25(notes_text, 3, 0.5), highlight(notes_text, 0, '[', ']')";

fn fixture() -> Fixture {
    let select = Select::new("select id from notes_text(words_in_all(:text)) order by id").of_all_rooms();
    Fixture::new([notes()], select).unwrap()
}

/// Searches as an operator.
fn search(fixture: &Fixture, argument: &str, text: &str) -> Vec<Vec<Value>> {
    let sql = format!("select {COLUMNS} from notes_text({argument}) order by room, id");
    let given = Map::from_iter([("text".to_owned(), json!(text))]);
    fixture.database.sql(&fixture.schema, 0, &sql, &given, Duration::from_secs(60)).unwrap().1
}

fn words_in(rooms: &[String]) -> String {
    format!("words_in(:text, '{}')", json!(rooms))
}

/// Searches so few rooms at a time that each of them is asked.
fn search_each(fixture: &Fixture, rooms: &[String], text: &str) -> Vec<Vec<Value>> {
    rooms.chunks(10).flat_map(|rooms| search(fixture, &words_in(rooms), text)).collect()
}

/// Returns names in sorted order.
fn rooms(count: usize) -> Vec<String> {
    (0..count).map(|nth| format!("r{nth:04}")).collect()
}

/// Returns the number of instructions that SQLite runs for a search, including those of the search table's own statements.
fn instructions(fixture: &mut Fixture, argument: &str) -> usize {
    let sql = format!("select sum(rank) from notes_text({argument})");
    let run = |fixture: &Fixture| {
        fixture.database.connection.query_row(&sql, ["red bike"], |row| row.get::<_, f64>(0)).unwrap()
    };
    run(fixture);
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    let count_one = move || {
        counter.fetch_add(1, Ordering::Relaxed);
        false
    };
    fixture.database.connection.progress_handler(1, Some(count_one)).unwrap();
    run(fixture);
    count.load(Ordering::Relaxed)
}

#[test]
fn a_search_in_all_rooms_equals_the_searches_in_each() {
    let fixture = fixture();
    let rooms = rooms(20);
    let mut random = Random::new(1);
    let mut found = 0;
    for step in 0..250 {
        let room = &rooms[random.below(20) as usize];
        let id = random.below(3);
        let title = draw_text(&mut random, 4);
        match random.below(12) {
            0 | 1 => drop(fixture.set("notes", room, id, None)),
            2 => drop(fixture.set("notes", room, id, Some(vec![json!(title), Value::Null]))),
            // The search asks the room of a long text.
            3 => fixture.set_note(room, id, &title, &(draw_text(&mut random, 12) + &" ".repeat(9000))),
            _ => fixture.set_note(room, id, &title, &draw_text(&mut random, 12)),
        }
        if step == 125 {
            fill_index(&fixture.database.connection, &notes()).unwrap();
        }
        let text = draw_text(&mut random, 3);
        let expected = search_each(&fixture, &rooms, &text);
        assert_eq!(search(&fixture, "words_in_all(:text)", &text), expected, "{text}");
        let listed = &rooms[..17];
        let expected = Vec::from_iter(expected.into_iter().filter(|row| listed.iter().any(|room| row[0] == *room)));
        assert_eq!(search(&fixture, &words_in(listed), &text), expected, "{text}");
        found += expected.len();
    }
    assert!(found > 300);
}

#[test]
fn a_prefix_finds_each_of_its_completions() {
    let fixture = fixture();
    for id in 0..200 {
        let colour = if id % 2 == 0 { "red" } else { "blue" };
        fixture.set_note(&format!("r{}", id % 7), id, &format!("model{id}"), &format!("{colour} rare{id}x"));
    }
    for (text, expected) in [
        ("mod", Vec::from_iter(0..200)),
        ("red mod", Vec::from_iter((0..200).step_by(2))),
        ("rare7x mod", vec![7]),
        ("red model19", vec![190, 192, 194, 196, 198]),
        ("model10", Vec::from_iter([10].into_iter().chain(100..110))),
        ("model10 ", vec![10]),
        ("red models", vec![]),
        ("", vec![]),
    ] {
        assert_eq!(fixture.column(&json!({"text": text})), expected, "{text}");
    }
}

#[test]
fn a_phrase_needs_its_pairs_next_to_each_other() {
    let fixture = fixture();
    fixture.set_note("a", 1, "中文 文搜", "");
    fixture.set_note("b", 2, "中文", "文搜");
    fixture.set_note("c", 3, "", "中文搜索");
    assert_eq!(fixture.column(&json!({"text": "中文搜"})), [3]);
}

#[test]
fn a_search_in_all_rooms_joins_other_searches() {
    let fixture = fixture();
    fixture.set_note("a", 1, "red bike", "old");
    fixture.set_note("b", 2, "red bike", "old");
    let joined = |all: &str| {
        let argument = format!("{all} || ' AND ' || words('old', 'a') || ' OR ' || {all}");
        search(&fixture, &argument, "bike")
    };
    assert_eq!(joined("words_in_all(:text)").len(), 2);
    assert_eq!(joined("words_in_all(:text)"), joined("words_in(:text, json_array('a', 'b'))"));
}

#[test]
fn a_select_of_one_room_cannot_search_all_rooms() {
    let sql = "select id from notes_text(WORDS_IN_ALL(:text))";
    let error = Fixture::new([notes()], Select::new(sql)).err().unwrap();
    assert!(error.contains("write words(:text, :room), or declare `rooms: 'all'`"), "{error}");

    // The table refuses the search even if the check of the select has let it pass.
    let fixture = fixture();
    fixture.set_note("other", 1, "secret", "");
    let mut run = fixture.prepare(&json!({"text": "secret"})).unwrap();
    run.only_room = Some("own".into());
    let error = fixture.database.select(&run).unwrap_err().message;
    assert!(error.contains("this select sees only its own room"), "{error}");
}

#[test]
fn a_select_refuses_a_word_that_too_many_rows_have() {
    let fixture = fixture();
    let connection = &fixture.database.connection;
    let fill = "with recursive ids(id) as (select 0 union all select id + 1 from ids where id < 20000)
        insert into _notes (room, id, title) select 'a', id, iif(id = 7, 'new rare', 'new') from ids";
    connection.execute_batch(&format!("begin; {fill}")).unwrap();
    fill_index(connection, &notes()).unwrap();
    connection.execute_batch("commit").unwrap();
    let count = |scope, text: &str| {
        fixture.database.scope.begin(scope);
        connection.query_row("select count(*) from notes_text(words_in_all(?))", [text], |row| row.get::<_, u32>(0))
    };
    let fault = TableFault::from(count(Scope::AllRooms, "new").unwrap_err());
    assert!(fault.message.ends_with("add a word"), "{fault}");
    assert_eq!(fault.kind, TableFaultKind::Limit);
    assert_eq!(count(Scope::AllRooms, "new rare").unwrap(), 1);
    assert_eq!(count(Scope::Operator, "new").unwrap(), 20_001);
}

/// Returns 400 notes in some rooms. A quarter of the notes match `red bike`.
fn catalogue(rooms: &[String]) -> Fixture {
    let fixture = fixture();
    fixture.database.connection.execute_batch("begin").unwrap();
    for (id, room) in (0..400).zip(rooms.iter().cycle()) {
        fixture.set_note(room, id, ["red bike", "red lamp", "blue bike", "blue lamp"][id as usize % 4], "");
    }
    fixture.database.connection.execute_batch("commit").unwrap();
    fixture
}

#[test]
fn the_work_of_a_search_ignores_the_number_of_rooms() {
    let in_one = instructions(&mut catalogue(&rooms(1)), "words_in_all(:text)");
    let rooms = rooms(400);
    let mut fixture = catalogue(&rooms);
    for argument in ["words_in_all(:text)".to_owned(), words_in(&rooms)] {
        let in_many = instructions(&mut fixture, &argument);
        assert!(in_many * 10 <= in_one * 13, "{in_many} instructions instead of {in_one}");
    }
}

#[test]
fn a_search_in_listed_rooms_stops_reading_other_rooms() {
    let listed = rooms(16);
    let mut fixture = catalogue(&listed);
    let expected = search_each(&fixture, &listed, "red bike");
    let mut counts = Vec::new();
    for ids in [0..400, 400..1200] {
        fixture.database.connection.execute_batch("begin").unwrap();
        ids.for_each(|id| fixture.set_note("other", id, "red bike", ""));
        fixture.database.connection.execute_batch("commit").unwrap();
        assert_eq!(search(&fixture, &words_in(&listed), "red bike"), expected);
        counts.push(instructions(&mut fixture, &words_in(&listed)));
    }
    assert!(counts[1] * 10 <= counts[0] * 13, "{counts:?}");

    // The number of this row makes the table count as large.
    let large = "insert into _notes (_row, room, id) values (1000000, 'last', 0)";
    fixture.database.connection.execute_batch(large).unwrap();
    for text in ["red bike", "blue lamp", "red lamp", "lamp green"] {
        assert_eq!(search(&fixture, &words_in(&listed), text), search_each(&fixture, &listed, text), "{text}");
    }
}
