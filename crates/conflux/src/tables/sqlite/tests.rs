//! Tests of the confinement of selects.

use conflux_core::{ColumnType, Select, Table};
use serde_json::Value;

use crate::tables::source::Declarations;
use crate::tables::sqlite::Database;
use crate::tables::sqlite::decoy::{Decoy, stand_in};

/// Runs a select in the room `own`. That room has the note 1 and the tag 1, and another room has the note 2 and the tag 2.
fn run(select: Select) -> Result<String, String> {
    let with_id = |name| Table::new(name, "$id").column("id", ColumnType::Integer);
    let notes = with_id("notes").column("text", ColumnType::Text).search(["text"]);
    let declarations = Declarations {
        tables: vec![(notes, String::new()), (with_id("tags"), String::new())],
        selects: vec![(None, "it".into(), select.into())],
        clash: None,
    };
    let (database, schema) = Database::with_schema(declarations)?;
    let rows = "insert into _notes (room, id, text) values ('own', 1, 'word'), ('other', 2, 'word');
                insert into _tags (room, id) values ('own', 1), ('other', 2)";
    database.connection.execute_batch(rows).unwrap();
    database.index_words(&schema.tables[0]).unwrap();

    let prepared = schema.select(None, "it").unwrap();
    let (_, statement) = &prepared.statements[0];
    let parameters = vec![Value::from("own"); statement.parameters.len()];
    let room = "own".parse().unwrap();
    database.select(statement, &parameters, (Some(&room), prepared.sees_all_rooms)).map_err(|fault| fault.message)
}

#[test]
fn a_select_of_one_room_cannot_name_other_rows() {
    for sql in [
        "select id from main.notes",
        "select id from main . notes",
        "select id from main/* comment */.notes",
        "select id from 'main'.'notes'",
        "select id from [MAIN].`Notes`",
        "select id from _notes",
        "select id from '_notes'",
        "select 1 where ('other', 2) in main . tags",
        "select room from __awake",
        "select json from __meta",
        "select id from main . notes_text(words('word', :room))",
        "select hex(block) as bytes from notes_text_data",
        "select id from (select 1 as id) right join notes_text_docsize using (id)",
        "select rootpage from sqlite_schema",
        "select rootpage from (select 1 as rootpage) right join sqlite_master using (rootpage)",
        "select ncell from dbstat",
        "select ncell from (select 1 as ncell) right join temp.dbstat using (ncell)",
        "select page_count from pragma_page_count",
        "select page_count from (select 1 as page_count) right join pragma_page_count using (page_count)",
        "with notes as (select * from main . notes) select id from notes",
    ] {
        let error = run(Select::new(sql)).expect_err(sql);
        assert!(error.contains("would see other rooms"), "{sql}: {error}");
    }
}

#[test]
fn the_schema_of_the_decoy_cannot_be_named() {
    let error = run(Select::new("select id from decoy.notes")).unwrap_err();
    assert!(error.contains("no such table: decoy.notes"), "{error}");
}

#[test]
fn the_decoy_refuses_a_table_that_the_rewrite_has_missed() {
    let decoy = Decoy::new(&[Table::new("notes", "$id").column("id", ColumnType::Integer)]).unwrap();
    assert!(decoy.admits(&format!("with notes as (select * from {}) select id from notes", stand_in("notes"))));
    assert!(!decoy.admits("select id from notes"));
}

#[test]
fn the_last_of_the_most_tables_is_confined() {
    let table = |nth| (Table::new(&format!("t{nth}"), "$id").column("id", ColumnType::Integer), String::new());
    let declare = |sql: &str| {
        let selects = vec![(None, "it".into(), Select::new(sql).into())];
        Database::with_schema(Declarations { tables: (0..64).map(table).collect(), selects, clash: None })
    };
    let (database, schema) = declare("with t0 as (select 1) select id from t63").unwrap();
    database.connection.execute_batch("insert into _t63 (room, id) values ('own', 1), ('other', 2)").unwrap();
    let (_, statement) = &schema.select(None, "it").unwrap().statements[0];
    let rows = database.select(statement, &["own".into()], (Some(&"own".parse().unwrap()), false));
    assert_eq!(rows.map_err(|fault| fault.message).as_deref(), Ok(r#"[{"id":1}]"#));
    assert!(declare("select id from main . t63").is_err_and(|error| error.contains("would see other rooms")));
}

#[test]
fn ordinary_selects_see_only_their_room() {
    for sql in [
        "select id from notes",
        "select id from NOTES; -- comment",
        "select id from notes where text <> 'main.js' and text <> '_notes'",
        "select main.id from notes as main",
        "select id from notes join tags using (id)",
        "select id from (select 1 as id) right join tags using (id)",
        "select count(*) as id from tags",
        "select id from notes where id in (select value from json_each('[1, 2]'))",
        "select id from notes_text(words('word', :room)) order by rank",
        "select id from notes_text where notes_text match words('word', :room) and highlight(notes_text, 0, '', '') <> ''",
        "with recursive up(id) as (select 1 union all select id + 1 from up limit 3) select id from up join tags using (id)",
        "/*/ with it as (select 1) select id from main.notes -- */ select id from notes",
        "with /*/ recursive it as (select 1) select id from main.notes -- */ it as (select 1) select id from notes",
        "with tags as (select id from notes) select id from tags",
    ] {
        assert_eq!(run(Select::new(sql)).as_deref(), Ok(r#"[{"id":1}]"#), "{sql}");
    }
}

#[test]
fn a_select_of_all_rooms_runs_no_pragma() {
    let of_all_rooms = |sql| run(Select::new(sql).of_all_rooms());
    assert_eq!(of_all_rooms("select count(*) as n from main.notes").as_deref(), Ok(r#"[{"n":2}]"#));
    let error = of_all_rooms("select page_count from pragma_page_count").unwrap_err();
    assert!(error.contains("not authorized"), "{error}");
}
