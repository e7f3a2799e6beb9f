//! Checks the plans of ordinary statements, and that they depend only on the code.

use conflux_core::{ColumnType, Select, Table};
use serde_json::json;

use crate::tables::run::Witness;
use crate::tables::schema::Schema;
use crate::tables::source::Declarations;
use crate::tables::sqlite::Database;
use crate::tables::sqlite::confine::{RoomRowsAccess, all_rows, confined};
use crate::tables::sqlite::planning::with_declared_names;
use crate::tables::sqlite::testing::{Fixture, table};

const FEED: &str = "select l.id from follows f join listings l on l.room = f.shop
    where f.room = :room and l.status = 'open' order by l.created desc limit 50";

const NEWEST: &str = "select id from listings where status = 'open' order by created desc limit 50";

fn listings() -> Table {
    let listings = table("listings").column("status", ColumnType::Text).column("created", ColumnType::Integer);
    listings.column("seller", ColumnType::Text).column("sold", ColumnType::Boolean)
}

fn market() -> [Table; 2] {
    let follows = table("follows").column("shop", ColumnType::Text).column("muted", ColumnType::Boolean);
    [listings().index(["seller"]).index(["status", "created"]).index(["sold", "created"]), follows.index(["muted"])]
}

fn over_all_rooms(tables: impl IntoIterator<Item = Table>, sql: &str) -> Fixture {
    Fixture::new(tables, Select::new(sql).of_all_rooms()).unwrap()
}

/// Returns the plan that the check has found for the only select.
fn checked_plan(schema: &Schema) -> Vec<String> {
    schema.select(None, "it").unwrap().statements[0].1.plan.clone()
}

fn plan(sql: &str) -> String {
    checked_plan(&over_all_rooms(market(), sql).schema).join("; ")
}

#[test]
fn a_plain_join_gets_the_plan_of_a_cross_join() {
    let plain = plan(FEED);
    assert!(plain.starts_with("SEARCH follows USING INDEX follows(room, id) (room=?); SEARCH listings"), "{plain}");
    assert!(plain.contains("listings(room, id) (room=?)"), "{plain}");
    assert_eq!(plain, plan(&FEED.replace(" join ", " cross join ")));
    assert_eq!(plain, plan(&FEED.replace("l.status = 'open'", "l.sold = :sold")));
}

#[test]
fn a_coarse_index_still_serves_its_own_page() {
    assert_eq!(plan(NEWEST), "SEARCH listings USING INDEX listings(status, created) (status=?)");
    let rare = plan("select id from listings where status = 'flagged' order by seller limit 50");
    assert!(rare.contains("(status=?)"), "{rare}");
}

#[test]
fn a_constant_room_is_not_coarse() {
    let fixed = plan(&FEED.replace(":room", "'own'").replace("where", "where l.room = 'shop' and"));
    assert!(!fixed.contains("(status=?)"), "{fixed}");
}

#[test]
fn a_page_of_three_tables_reads_none_of_them_whole() {
    let page = plan(
        "select l.id from listings l cross join follows f on f.room = l.room
         cross join listings other on other.seller = f.shop and other.created > 5
         where l.status = 'open' order by l.created desc limit 50",
    );
    assert!(!page.contains("BLOOM") && !page.contains("SCAN"), "{page}");
}

#[test]
fn without_rooms_a_page_does_not_read_its_room() {
    let tables = market().map(|table| (table, String::new())).into();
    let selects = vec![(None, "it".into(), Select::new(NEWEST).into())];
    let (_, schema) = Database::with_schema(Declarations { tables, selects, clash: None, has_rooms: false }).unwrap();
    assert_eq!(checked_plan(&schema), ["SEARCH listings USING INDEX listings(status, created) (status=?)"]);
}

/// Declares a select of one room next to the feed, which makes `status` coarse.
fn next_to_feed(tables: [Table; 2], sql: &str) -> Fixture {
    let tables = tables.map(|table| (table, String::new())).into();
    let feed = Select::new(FEED).of_all_rooms();
    let selects = vec![(None, "it".into(), Select::new(sql).into()), (None, "feed".into(), feed.into())];
    let declarations = Declarations { tables, selects, clash: None, has_rooms: true };
    let (database, schema) = Database::with_schema(declarations).unwrap();
    Fixture { database, schema }
}

#[test]
fn the_statistics_change_no_plan_of_one_room() {
    let statements = [
        NEWEST,
        "select id from listings where sold = :sold order by created desc limit 50",
        "select id from listings order by created desc limit 50",
        "select id from listings where status = 'open' and seller = :seller",
        "select l.id from listings l join follows f on f.shop = l.seller where l.id = :id",
        "select l.id from listings l left join follows f on f.id = l.id where status = 'open' order by created limit 5",
    ];
    for further_index in ["created", "status"] {
        for sql in statements {
            let [listings, follows] = market();
            let Fixture { database, mut schema } = next_to_feed([listings.index([further_index]), follows], sql);
            schema.coarse.clear();
            database.set_planner_inputs(&schema).unwrap();
            let plain = confined(sql, &schema, 0b11, all_rows, RoomRowsAccess::Indexed);
            let steps = database.plan_of(&plain).unwrap();
            let expected = Vec::from_iter(steps.iter().map(|step| with_declared_names(step, &schema.tables)));
            assert_eq!(checked_plan(&schema), expected, "{sql}, with an index on {further_index}");
        }
    }
}

#[test]
fn a_page_of_one_room_and_its_witness_follow_a_coarse_index() {
    let fixture = next_to_feed(market(), &NEWEST.replace("50", "2"));
    assert_eq!(checked_plan(&fixture.schema), ["SEARCH listings USING INDEX listings(status, created) (status=?)"]);
    assert_eq!(fixture.schema.select(None, "feed").unwrap().statements[0].1.plan.join("; "), plan(FEED));

    let list = |room: &str, id: u64| {
        fixture.set("listings", room, id, Some(vec![json!("open"), json!(id), json!(room), json!(false)]))
    };
    for id in 10..20 {
        list("own", id);
    }
    list("stranger", 20);
    assert_eq!(fixture.column(&json!({})), [19, 18]);
    let run = fixture.prepare(&json!({})).unwrap();
    // A stall of the machine can keep the witness from running.
    let mut witnesses = (0..100).map(|_| fixture.database.select_with_witness(&run).unwrap().1);
    let witness = witnesses.find(|witness| matches!(witness, Witness::Agrees(_))).unwrap();
    let recorded = run.recorded(witness, &fixture.schema);

    // Only a witness that follows the index finds where the page ends.
    assert!(!recorded.is_hit_by(&list("own", 1)));
    assert!(!recorded.is_hit_by(&list("stranger", 21)));
    assert!(recorded.is_hit_by(&list("own", 21)));
}

#[test]
fn the_listing_of_a_stranger_does_not_hit_a_feed() {
    let fixture = over_all_rooms(market(), FEED);
    let list = |shop: &str, id: u64| {
        fixture.set("listings", shop, id, Some(vec![json!("open"), json!(id), json!(shop), json!(false)]))
    };
    fixture.set("follows", "own", 1, Some(vec![json!("followed"), json!(false)]));
    list("followed", 1);
    let run = fixture.prepare(&json!({})).unwrap();
    // A stall of the machine can keep the witness from running.
    let mut witnesses = (0..100).map(|_| fixture.database.select_with_witness(&run).unwrap().1);
    let witness = witnesses.find(|witness| matches!(witness, Witness::Agrees(_))).unwrap();
    let recorded = run.recorded(witness, &fixture.schema);

    assert!(!recorded.is_hit_by(&list("stranger", 2)));
    assert!(recorded.is_hit_by(&list("followed", 3)));
}

#[test]
fn plans_do_not_depend_on_the_history_of_a_file() {
    let tie = "select id from listings where seller = :seller and created = :created";
    let mut of_earlier_release = over_all_rooms(market(), FEED).schema;
    of_earlier_release.coarse.clear();
    let without_constant = FEED.replace("'open'", ":status");
    let deploys = [
        over_all_rooms(market(), FEED).schema,
        over_all_rooms(market(), &without_constant).schema,
        over_all_rooms(market(), FEED).schema,
        over_all_rooms([listings().index(["seller"])], tie).schema,
        over_all_rooms([listings().index(["created"]).index(["seller"])], tie).schema,
        over_all_rooms([listings().index(["seller"]).index(["created"])], tie).schema,
    ];
    assert_ne!(checked_plan(&deploys[0]), checked_plan(&deploys[1]));
    assert_ne!(checked_plan(&deploys[4]), checked_plan(&deploys[5]));

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("tables");
    let mut writer = Database::open(Some(&path), (1, 1)).unwrap();
    let deploy = |writer: &mut Database, schema: &Schema| {
        writer.connection.execute_batch("begin immediate").unwrap();
        writer.lay_out(schema, |_, _| false).unwrap();
        writer.commit().unwrap();
    };
    deploy(&mut writer, &of_earlier_release);
    for (purge, schema) in (1..).zip(&deploys) {
        let sql = &schema.select(None, "it").unwrap().statements[0].1.sql;
        let plan_in = |database: &Database| {
            Vec::from_iter(database.plan_of(sql).unwrap().iter().map(|step| with_declared_names(step, &schema.tables)))
        };
        deploy(&mut writer, schema);
        assert_eq!(plan_in(&writer), checked_plan(schema));
        assert_eq!(plan_in(&Database::snapshot(&path).unwrap()), checked_plan(schema));
        writer.purge(schema, purge).unwrap();
        assert_eq!(plan_in(&writer), checked_plan(schema));
        writer.verify(schema).unwrap();
    }
}

#[test]
fn an_overrun_names_its_statement() {
    let endless = "with recursive up(n) as (select 1 union all select n + 1 from up) select max(n) as n from up";
    let fixture = Fixture::new(market(), Select::among([("quick", NEWEST), ("endless", endless)])).unwrap();
    let message = fixture.run(&json!({"statement": "endless"})).unwrap_err();
    assert_eq!(message, r#"the statement "endless" of the select "it" ran longer than 100ms and was stopped"#);
}

#[test]
fn the_warning_about_a_scan_shows_the_plan() {
    let fixture = over_all_rooms(market(), "select id from follows where shop = :shop");
    assert!(fixture.schema.warnings[0].ends_with("Its plan is: SCAN follows"), "{:?}", fixture.schema.warnings);
}
