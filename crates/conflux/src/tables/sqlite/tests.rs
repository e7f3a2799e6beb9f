//! Tests of the confinement of selects, and of their functions and values.

use std::time::Duration;

use conflux_core::tables::Declared;
use conflux_core::{ColumnType, Select};
use serde_json::{Map, Value, json};

use crate::tables::sqlite::decoy::{Decoy, stand_in};
use crate::tables::sqlite::testing::{Fixture, notes, table};

/// Runs a select in the room `own`. That room has the note 1 and the tag 1, and another room has the note 2 and the tag 2.
fn run(select: Select) -> Result<String, String> {
    let fixture = Fixture::new([notes(), table("tags")], select)?;
    for (room, id) in [("other", 2), ("own", 1)] {
        fixture.set_note(room, id, "word", "");
        fixture.set("tags", room, id, Some(Vec::new()));
    }
    fixture.run(&json!({}))
}

/// Returns the value of an SQL expression in a select.
fn evaluate(expression: &str, params: &Value) -> Result<Value, String> {
    let json = Fixture::new([], Select::new(&format!("select {expression} as it")))?.run(params)?;
    Ok(conflux_core::plain_json::from_str::<Value>(&json).unwrap()[0]["it"].take())
}

fn first_escape() -> Option<String> {
    let statements = [
        "select id from main.notes",
        "select id from main . notes",
        "select id from main/* comment */.notes",
        "select id from 'main'.'notes'",
        "select id from [MAIN].`Notes`",
        "select id from _notes",
        "select id from '_notes'",
        "select 1 where ('other', 2) in main . tags",
        r#"select id from "_notes reads""#,
        "select room from __awake",
        "select json from __meta",
        "select id from main . notes_text(words('word', :room))",
        r#"select hex(block) as bytes from "_notes words_data""#,
        r#"select term from "_notes occurrences""#,
        r#"select id from (select 1 as id) right join "_notes words_docsize" using (id)"#,
        "select rootpage from sqlite_schema",
        "select rootpage from (select 1 as rootpage) right join sqlite_master using (rootpage)",
        "select ncell from dbstat",
        "select ncell from (select 1 as ncell) right join temp.dbstat using (ncell)",
        "select page_count from pragma_page_count",
        "select page_count from (select 1 as page_count) right join pragma_page_count using (page_count)",
        "with notes as (select * from main . notes) select id from notes",
    ];
    statements.into_iter().find_map(|sql| match run(Select::new(sql)) {
        Err(error) if error.contains("would see other rooms") => None,
        result => Some(format!("{sql}: {result:?}")),
    })
}

#[test]
fn a_select_of_one_room_cannot_name_other_rows() {
    assert_eq!(first_escape(), None);
}

#[cfg(feature = "bugs")]
#[test]
fn a_skipped_decoy_is_found() {
    conflux_core::bugs::plant(Some(conflux_core::bugs::Bug::SelectSkipsDecoy));
    assert!(first_escape().is_some());
}

#[test]
fn the_schema_of_the_decoy_cannot_be_named() {
    let error = run(Select::new("select id from decoy.notes")).unwrap_err();
    assert!(error.contains("no such table: decoy.notes"), "{error}");
}

#[test]
fn the_decoy_refuses_a_table_that_the_rewrite_has_missed() {
    let decoy = Decoy::new(&[table("notes")]).unwrap();
    assert!(decoy.admits(&format!("with notes as (select * from {}) select id from notes", stand_in("notes"))));
    assert!(!decoy.admits("select id from notes"));
}

#[test]
fn the_last_of_the_most_tables_is_confined() {
    let declare = |sql| Fixture::new((0..64).map(|nth| table(&format!("t{nth}"))), Select::new(sql));
    let fixture = declare("with t0 as (select 1) select id from t63").unwrap();
    fixture.set("t63", "own", 1, Some(Vec::new()));
    fixture.set("t63", "other", 2, Some(Vec::new()));
    assert_eq!(fixture.column(&json!({})), [1]);
    assert!(declare("select id from main . t63").is_err_and(|error| error.contains("would see other rooms")));
}

#[test]
fn ordinary_selects_see_only_their_room() {
    for sql in [
        "select id from notes",
        "select id from NOTES; -- comment",
        "select id from notes where title <> 'main.js' and title <> '_notes'",
        "select main.id from notes as main",
        "select id from notes join tags using (id)",
        "select id from (select 1 as id) right join tags using (id)",
        "select count(*) as id from tags",
        "select id from notes where id in (select value from json_each('[1, 2]'))",
        "with recursive up(id) as (select 1 union all select id + 1 from up limit 3) select id from up join tags using (id)",
        "/*/ with it as (select 1) select id from main.notes -- */ select id from notes",
        "with /*/ recursive it as (select 1) select id from main.notes -- */ it as (select 1) select id from notes",
        "with tags as (select id from notes) select id from tags",
        "select id from notes_text",
        "select rowid as id from notes_text",
        "select count(*) as id from notes_text",
        "select id from notes_text(words('word', :room)) order by rank",
        "select id from notes_text(words('word', :room)) union select id from notes_text where title like 'w%'",
        r#"select id from notes_text(words_in('word', '["own", "other"]'))"#,
        "select id from notes_text where notes_text match words('word', 'other') or notes_text match words('word', :room)",
    ] {
        assert_eq!(run(Select::new(sql)).as_deref(), Ok(r#"[{"id":1}]"#), "{sql}");
    }
    let forged = r#"select id from notes_text('{"text":"word","rooms":["other","own"]}') where words('', '') <> ''"#;
    assert!(run(Select::new(forged)).unwrap_err().contains("must get the results of words()"));
}

#[test]
fn a_row_of_another_room_cannot_fail_a_select() {
    let items = table("items").column("a", ColumnType::Integer).column("b", ColumnType::Integer);
    let items = items.column("c", ColumnType::Integer).column("data", ColumnType::Text).index(["a", "b", "c", "data"]);
    let part = |a| format!("(a = {a} and b = 0 and c = 0 and data ->> 'x' = 1)");
    for condition in [part(1), format!("{} or {}", part(1), part(2))] {
        let fixture = Fixture::new([items.clone()], Select::new(&format!("select id from items where {condition}")));
        let fixture = fixture.unwrap();
        let row = |data: &str| Some(vec![json!(1), json!(0), json!(0), json!(data)]);
        fixture.set("items", "own", 1, row(r#"{"x": 1}"#));
        fixture.set("items", "other", 2, row("not JSON"));
        assert_eq!(fixture.column(&json!({})), [1], "{condition}");

        fixture.set("items", "own", 3, row("not JSON"));
        assert_eq!(fixture.run(&json!({})), Err("malformed JSON".into()));
    }
}

#[test]
fn a_select_of_all_rooms_runs_no_pragma() {
    let of_all_rooms = |sql| run(Select::new(sql).of_all_rooms());
    assert_eq!(of_all_rooms("select count(*) as n from main.notes").as_deref(), Ok(r#"[{"n":2}]"#));
    let error = of_all_rooms("select page_count from pragma_page_count").unwrap_err();
    assert!(error.contains("not authorized"), "{error}");
}

#[test]
fn a_select_depends_on_each_table_that_it_reads() {
    for (sql, tables) in [
        ("select 1 as tags", 0b00),
        ("select id from tags", 0b10),
        ("select count(*) from notes", 0b01),
        ("select tags.id from tags join notes using (id)", 0b11),
        ("select tags.id from tags join notes_text(words('a', 'own')) using (id)", 0b11),
    ] {
        let fixture = Fixture::new([notes(), table("tags")], Select::new(sql).of_all_rooms()).unwrap();
        assert_eq!(fixture.schema.select(None, "it").unwrap().statements[0].1.tables, tables, "{sql}");
    }
}

#[test]
fn only_statements_with_short_steps_run_without_a_runner() {
    for (sql, has_long_steps) in [
        ("select id, title from notes where id > :after order by id limit 50", false),
        ("select id from notes where title = :title order by body limit 50", false),
        ("select count(*), max(id) from notes", false),
        ("select id from notes where title like :pattern", true),
        ("select id from notes where instr(title, :part)", true),
        ("select group_concat(title) from notes", true),
        ("select title || body from notes", true),
        ("select id from notes order by body", true),
        ("select id from notes_text", true),
    ] {
        let fixture = Fixture::new([notes()], Select::new(sql)).unwrap();
        assert_eq!(fixture.schema.select(None, "it").unwrap().statements[0].1.has_long_steps, has_long_steps, "{sql}");
    }
}

#[test]
fn mathematics_follows_sqlite() {
    for (expression, expected) in [
        ("floor(-1.5)", json!(-2.0)),
        ("ceil(7)", json!(7)),
        ("trunc('2.5')", json!(2.0)),
        ("sqrt(16)", json!(4.0)),
        ("sqrt(-1)", Value::Null),
        ("sqrt('four')", Value::Null),
        ("ln(0)", Value::Null),
        ("log(1000)", json!(3.0)),
        ("log(2, 8)", json!(3.0)),
        ("log(1, 8)", Value::Null),
        ("pow(2, 10)", json!(1024.0)),
        ("mod(7.5, 2)", json!(1.5)),
        ("mod(1, 0)", Value::Null),
        ("degrees(atan2(0, -1)) / 180 * pi()", json!(std::f64::consts::PI)),
    ] {
        assert_eq!(evaluate(expression, &json!({})), Ok(expected), "{expression}");
    }
}

#[test]
fn dates_work_without_the_clock() {
    let params = json!({"ms": 1_700_000_000_000_u64, "now": "NoW\0", "zone": "localtime"});
    assert_eq!(evaluate("strftime('%Y-%m', :ms / 1000, 'unixepoch')", &params), Ok(json!("2023-11")));
    assert_eq!(evaluate("date('2024-02-28', '+2 days')", &params), Ok(json!("2024-03-01")));
    assert_eq!(evaluate("strftime('now', '2024-02-28')", &params), Ok(json!("now")));
    assert_eq!(evaluate("unixepoch('never')", &params), Ok(Value::Null));

    for expression in ["date('now')", "timediff('2024-01-01', 'now')", "time(:ms, 'utc')", "current_date"] {
        assert!(Fixture::new([], Select::new(&format!("select {expression}"))).is_err(), "{expression}");
    }
    for expression in ["date()", "strftime('%Y')", "date(:now)", "julianday('sub' || 'sec')", "time(0, :zone)"] {
        let error = evaluate(expression, &params).unwrap_err();
        assert!(error.contains("as a parameter"), "{expression}: {error}");
    }
}

#[test]
fn an_operator_may_read_the_clock() {
    let Fixture { database, schema } = Fixture::new([], Select::new("select 1")).unwrap();
    let (_, rows) =
        database.sql(&schema, 0, "select date('now') > '2020'", &Map::new(), Duration::from_secs(60)).unwrap();
    assert_eq!(rows, [[1]]);
}

#[test]
fn a_list_after_in_is_refused_with_advice() {
    let params = json!({"list": [1, 2], "one": 1});
    assert_eq!(evaluate("1 in (:one)", &params), Ok(json!(1)));
    assert_eq!(evaluate("2 in (select value from json_each(:list))", &params), Ok(json!(1)));
    assert_eq!(evaluate("min(:list)", &params), Ok(json!("[1,2]")));
    assert!(evaluate("1 not IN ( :list )", &params).unwrap_err().contains("json_each(:list)"));
}

#[test]
fn names_sort_as_people_expect() {
    let sorted = ["adam", "Adam", "Émile", "Łukasz", "Meier", "Özdemir", "Zahn", "гора", "дім", "єнот", "ірис", "кіт"];
    let people = table("people").column("name", ColumnType::Name).index(["room", "name"]);
    let sql = "select name from people where (name, id) > (:after, 1000) order by name, id";
    let fixture = Fixture::new([people], Select::new(sql)).unwrap();
    for (id, name) in sorted.iter().rev().enumerate() {
        fixture.set("people", "own", id, Some(vec![json!(name)]));
    }
    assert_eq!(fixture.column(&json!({"after": ""})), sorted);
    assert_eq!(fixture.column(&json!({"after": "adam"})), sorted[1..]);
}

#[test]
fn long_integers_keep_their_digits() {
    let declared =
        r#"{"tables": {"items": {"from": "$id", "columns": {"id": "integer", "n": "integer", "x": "real"}}}}"#;
    let select = || Select::new("select * from items where id = :id");
    let in_javascript = Fixture::new(Declared::parse(declared).unwrap().tables, select()).unwrap();
    for (text, expected) in [
        ("9007199254740991", json!(9_007_199_254_740_991_i64)),
        ("9007199254740993", json!("9007199254740993")),
        ("-1161380288898609914", json!("-1161380288898609914")),
    ] {
        in_javascript.set("items", "own", text, Some(vec![json!(text), json!(text)]));
        let rows: Value =
            conflux_core::plain_json::from_str(&in_javascript.run(&json!({"id": text})).unwrap()).unwrap();
        assert_eq!([&rows[0]["id"], &rows[0]["n"]], [&expected; 2]);
        assert_eq!(rows[0]["x"].to_string().trim_matches('"').trim_end_matches(".0"), text);
    }

    let in_rust = Fixture::new([table("items").column("n", ColumnType::Integer)], Select::new("select n from items"));
    let in_rust = in_rust.unwrap();
    for (id, value) in [json!(i64::MAX), json!(u64::MAX), json!("18446744073709551616")].into_iter().enumerate() {
        in_rust.set("items", "own", id, Some(vec![value]));
    }
    assert_eq!(
        in_rust.column(&json!({})),
        [json!(i64::MAX), json!(u64::MAX.to_string()), json!("18446744073709551616")]
    );
}

#[test]
fn only_an_object_admits_a_user() {
    let fixture = Fixture::new([], Select::new("select 1")).unwrap();
    for params in [Value::Null, json!(false), json!(true), json!([]), json!("admin")] {
        assert!(fixture.run(&params).is_err(), "{params}");
    }
    assert!(fixture.run(&json!({})).is_ok());
}
