//! Keeps selects open during random changes, and compares each result that no change has hit with a fresh run.

use conflux_core::{ColumnType, Random, Select, Table};
use serde_json::{Value, json};

use crate::tables::bounds::ScanPosition;
use crate::tables::run::{RecordedRun, Witness};
use crate::tables::sqlite::testing::{Fixture, table};

const ROOMS: [&str; 3] = ["own", "other", "third"];
const PEOPLE: [&str; 6] = ["anna", "ANNA", "ben", "1", "01", "2"];

/// Each is tried for one room and for all rooms, with the parameters `:who` and `:n`.
const STATEMENTS: [&str; 34] = [
    "select id, title from issues where owner = :who order by room, id",
    "select id from issues where owner = :who collate nocase order by room, id",
    "select id from issues where owner in (select :who collate nocase) order by room, id",
    "select id from issues where owner in (select person collate NOCASE from members where id = :n) order by room, id",
    "select id from issues where (points, owner) in (select :n, :who || ' ' collate rtrim) order by room, id",
    "select id from issues where points in (0, 1, 2) and owner = :who order by points, room, id limit 1",
    "select coalesce((select id from issues where owner = value order by id), 9) as n from json_each(json_array(:who, 'ben'))
     where n < 9 limit 1",
    "with recursive chain(n) as (select :n union select points from chain join issues on id = n) select n from chain order by n",
    "select id from issues where owner is null order by room, id",
    "select id from issues where owner is :who and points = :n order by room, id",
    "select id from issues where owner in (:who, 'ben') order by room, id",
    "select id from issues where owner = :who or points = :n order by room, id",
    "select id from issues where owner = :n order by room, id",
    "select id from issues where points = :who order by room, id",
    "select id from issues where points = :n + 0.0 order by room, id",
    "select id from issues where points = :n || '.0' order by room, id",
    "select id from issues where points > :n order by points, room, id limit 2",
    "select id from issues where owner = :who limit 1",
    "select id from issues where owner = :who order by points desc limit 2",
    "select title from issues where id = :n order by room",
    "select count(*) as n from issues",
    "select max(points) as n from issues where owner = :who",
    "select owner, sum(points) as n from issues group by owner order by owner",
    "select exists (select 1 from members where person = :who) as n",
    "select i.id, m.level from members m join issues i on i.owner = m.person where m.id = :n order by 1, 2",
    "select i.id from members m cross join issues i on i.owner = m.level where m.person = :who order by 1",
    "select i.id, m.level from issues i left join members m on m.person = i.owner where i.points = :n order by 1, 2",
    "select id from issues where room in (select room from members where person = :who) order by room, id",
    "select id from issues i where not exists (select 1 from members where person = i.owner) order by room, id",
    "select id from issues where owner = :who union select id from members where level = :n order by 1",
    "with own as (select * from issues where owner = :who) select id, points from own order by room, id",
    "select id, rank from issues_text(words(:who, :room)) order by id",
    "select room, id from issues_text(words_in(:who, (select json_group_array(room) from members where id = :n))) order by 1, 2",
    "with recursive up(n) as (select 300 union all select n - 1 from up where n > 0)
     select count(*) as n from up cross join issues on issues.points = up.n",
];

/// These may stop an ordered scan early. Each is tried like those of [`STATEMENTS`].
const PAGES: [&str; 18] = [
    "select id, title from issues order by points, room, id limit 3",
    "select id, title from issues order by points desc, title, room, id limit 2",
    "select id, points from issues order by points desc limit 1 offset :n",
    "select id from issues order by points nulls last, room, id limit 2",
    "select id from issues where title <> :who order by points, id desc, room limit 2",
    "select id, title from issues where owner = :who order by points desc, room, id limit 1",
    "select id from issues where (points, id) > (:n, 1) order by points, id, room limit 2",
    "select id from issues where (points, id) < (:n, 2) order by points desc, id desc, room desc limit 2",
    "select id, title from issues where room = 'own' order by id desc limit 2",
    "select id from issues where owner in (:who, 'ben') order by points, room, id limit 2",
    "select distinct points from issues order by points limit 2",
    "select points, count(*) as n from issues group by points order by points desc limit 1",
    "select id, count(*) over (order by points range 1 preceding) as n from issues order by points, room, id limit 2",
    "select (select max(points) from issues) as high, (select points from issues order by points limit 1) as low",
    "select id, (select count(*) from issues) as n from issues order by points, room, id limit 1",
    "select i.id, m.level from issues i cross join members m on m.person = i.owner
     order by i.points, i.room, i.id limit 2",
    "select id from issues where owner not in (select person from members where level = :n and person <> :caller)
     order by points desc, room, id limit 2",
    "select m.id, (select title from issues where points >= m.level order by points, room, id limit 1) as title
     from members m order by m.room, m.id",
];

/// These bypass the declared names or search all rooms, which only a select over all rooms may do.
const OF_ALL_ROOMS: [&str; 3] = [
    "select id from main.issues where owner = :who order by room, id",
    "select count(*) as n from issues_text",
    "select room, id, rank from issues_text(words_in_all(:who)) order by room, id",
];

fn tables() -> [Table; 2] {
    let issues = table("issues").column("owner", ColumnType::Text).column("points", ColumnType::Integer);
    let issues = issues.column("title", ColumnType::Text).index(["owner", "points"]).index(["points"]);
    let members = table("members").column("person", ColumnType::Name).column("level", ColumnType::Integer);
    [issues.search(["title"]), members.index(["person"])]
}

fn pick<T: Copy>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize]
}

fn draw_field(random: &mut Random, is_number: bool) -> Value {
    match random.below(9) {
        0 => Value::Null,
        // SQLite stores this text as a number.
        1 if is_number => json!(random.below(3).to_string()),
        2 if is_number => {
            // The two large integers are equal as floats.
            let rare = [json!(-1), json!(0.5), json!("many"), json!(1_i64 << 53), json!((1_i64 << 53) + 1)];
            rare[random.below(5) as usize].clone()
        }
        _ if is_number => json!(random.below(3)),
        _ => json!(pick(random, &PEOPLE)),
    }
}

/// A select as a page holds it.
struct OpenRun {
    params: Value,
    json: String,
    run: RecordedRun,
}

fn open(fixture: &Fixture, params: Value) -> OpenRun {
    let run = fixture.prepare(&params).unwrap();
    let (json, witness) = fixture.database.select_with_witness(&run).unwrap();
    OpenRun { params, json, run: run.recorded(witness, &fixture.schema) }
}

/// Returns the first result that is stale.
fn find_stale(sql: &str, sees_all_rooms: bool, seed: u64) -> Option<String> {
    let select = if sees_all_rooms { Select::new(sql).of_all_rooms() } else { Select::new(sql) };
    let fixture = Fixture::new(tables(), select).unwrap();
    let mut random = Random::new(seed);
    let params = PEOPLE.iter().zip(0..).map(|(who, nth)| json!({"who": who, "n": nth % 3}));
    let mut runs = Vec::from_iter(params.map(|params| open(&fixture, params)));
    let mut rows = std::collections::BTreeMap::new();
    for step in 0..120 {
        let place = (pick(&mut random, &["issues", "issues", "members"]), pick(&mut random, &ROOMS), random.below(4));
        let (table, room, id) = place;
        let count = if table == "issues" { 3 } else { 2 };
        let fields = rows
            .entry(place)
            .or_insert_with(|| Vec::from_iter((0..count).map(|nth| draw_field(&mut random, nth == 1))));
        let changed = random.below(count) as usize;
        fields[changed] = draw_field(&mut random, changed == 1);
        if random.below(6) == 0 {
            rows.remove(&place);
        }

        let hits = fixture.set(table, room, id, rows.get(&place).cloned());
        for kept in &mut runs {
            if kept.run.is_hit_by(&hits) {
                let OpenRun { json, run, .. } = open(&fixture, kept.params.clone());
                kept.json = json;
                if !kept.run.is_final {
                    kept.run = run;
                }
            }
            let fresh = fixture.run(&kept.params).unwrap();
            if fresh != kept.json {
                let OpenRun { params, json, .. } = kept;
                return Some(format!("{sql} with {params}, seed {seed}, step {step}: {json} instead of {fresh}"));
            }
        }
    }
    None
}

fn first_stale(seeds: std::ops::Range<u64>, is_tried: impl Fn(&str) -> bool) -> Option<String> {
    let of_both = STATEMENTS.iter().chain(&PAGES).flat_map(|sql| [(*sql, true), (*sql, false)]);
    let mut all = of_both.chain(OF_ALL_ROOMS.map(|sql| (sql, true))).filter(|(sql, _)| is_tried(sql));
    all.find_map(|(sql, sees_all_rooms)| seeds.clone().find_map(|seed| find_stale(sql, sees_all_rooms, seed)))
}

#[test]
fn a_result_holds_until_a_change_hits_its_reads() {
    assert_eq!(first_stale(0..1, |_| true), None);
}

#[cfg(feature = "bugs")]
#[test]
fn the_comparison_finds_each_planted_bug() {
    use conflux_core::bugs::{Bug, plant};
    for (bug, in_statement) in [
        (Bug::EmptyLookupIsNoRead, "where owner = :who order"),
        (Bug::OnlyNewRowHits, "where owner = :who order"),
        (Bug::ReadIgnoresCollation, "= :who collate"),
        (Bug::ReadOmitsIndexColumns, "limit 1"),
        (Bug::ReadIgnoresTypes, "points = :who"),
        (Bug::RowHitsAsGiven, ":n + 0.0"),
        (Bug::SearchRecordsNothing, "words("),
        (Bug::LongReadListIsCut, "recursive"),
        (Bug::FailedWitnessCounts, "owner = :n"),
        (Bug::BoundMissesTies, "order by points, room, id limit 3"),
        (Bug::FirstBoundStays, "order by points, room, id limit 3"),
        (Bug::ExhaustedScanHasBound, "order by points, room, id limit 3"),
        (Bug::OnlyNewRowHits, "order by points, room, id limit 3"),
    ] {
        plant(Some(bug));
        assert!(first_stale(0..20, |sql| sql.contains(in_statement)).is_some(), "{bug:?}");
    }
}

#[test]
fn only_a_single_lookup_by_parameters_is_fixed() {
    for (sql, is_fixed) in [
        ("select id from issues where owner = :who order by points, id limit :n", true),
        ("select count(*) as n from issues where owner = :who", true),
        ("select id from issues where owner in (:who, 'ben') limit 1", false),
        ("select title from members join issues using (id) where person = :who", false),
        (
            "with recursive up(n) as (select :n union select points from up join issues on id = n) select n from up",
            false,
        ),
    ] {
        let fixture = Fixture::new(tables(), Select::new(sql)).unwrap();
        let run = fixture.prepare(&json!({"who": "anna", "n": 1})).unwrap();
        assert_eq!(run.statement.has_fixed_lookup, is_fixed, "{sql}");
    }
}

/// Returns a function that sets the issue or the member 1 in a room, and says whether that has hit the open select.
fn watch(sql: &str) -> impl Fn(&str, &str, Value) -> bool {
    let fixture = Fixture::new(tables(), Select::new(sql).of_all_rooms()).unwrap();
    fixture.set("members", "own", 1, Some(vec![json!("anna"), json!(1)]));
    fixture.set("issues", "own", 1, Some(vec![json!("anna"), json!(1), json!("first")]));
    // A stall of the machine may cost a run its witness.
    let run = (0..5)
        .map(|_| open(&fixture, json!({"who": "anna"})).run)
        .min_by_key(|run| run.reads.iter().filter(|read| !read.key.has_equalities()).count());
    let run = run.unwrap();
    move |table, room, fields| run.is_hit_by(&fixture.set(table, room, 1, fields.as_array().cloned()))
}

#[test]
fn only_rows_with_the_values_that_were_looked_up_hit() {
    let is_hit = watch("select id, points from issues where owner = :who order by points limit 10");
    assert!(!is_hit("issues", "other", json!(["ben", 1, "new"])));
    assert!(!is_hit("issues", "own", json!(["anna", 1, "another title"])));
    assert!(is_hit("issues", "own", json!(["anna", 2, "another title"])));
    assert!(is_hit("issues", "other", json!(["anna", 1, "new"])));
}

#[test]
fn a_join_reads_only_the_rows_of_its_keys() {
    let is_hit = watch("select title from members join issues using (room) where person = :who order by title");
    assert!(!is_hit("issues", "other", json!(["anna", 1, "new"])));
    assert!(!is_hit("members", "third", json!(["ben", 1])));
    assert!(is_hit("issues", "own", json!(["anna", 1, "renamed"])));
    assert!(is_hit("members", "other", json!(["anna", 1])));
}

#[test]
fn a_count_of_all_rows_ignores_changed_fields() {
    let is_hit = watch("select count(*) as n from members");
    assert!(!is_hit("members", "own", json!(["anna", 2])));
    assert!(is_hit("members", "own", Value::Null));
}

#[test]
fn a_search_reads_the_searched_columns_of_its_rooms() {
    let is_hit = watch("select id from issues_text(words_in(:who, json_array('own')))");
    assert!(!is_hit("issues", "other", json!(["anna", 1, "anna"])));
    assert!(!is_hit("issues", "own", json!(["ben", 2, "first"])));
    assert!(is_hit("issues", "own", json!(["ben", 2, "anna"])));
}

#[test]
fn a_search_in_all_rooms_reads_only_searched_columns() {
    let is_hit = watch("select id from issues_text(words_in_all(:who))");
    assert!(!is_hit("issues", "own", json!(["ben", 2, "first"])));
    assert!(is_hit("issues", "new", json!(["ben", 2, "anna"])));
}

/// Returns tables with 20 issues of one owner, whose points are ten times their ids.
fn ranked_issues(sql: &str) -> Fixture {
    let fixture = Fixture::new(tables(), Select::new(sql).of_all_rooms()).unwrap();
    for id in 0..20 {
        fixture.set("issues", "own", id, Some(vec![json!("anna"), json!(id * 10), json!("old")]));
    }
    fixture
}

/// Opens the select until its first read has a bound, because a stall of the machine may cost a run its witness.
fn bounded_run(fixture: &Fixture) -> Option<RecordedRun> {
    let mut runs = (0..5).map(|_| open(fixture, json!({"who": "anna", "n": 50})).run);
    runs.find(|run| run.reads[0].bound != ScanPosition::END)
}

#[test]
fn only_rows_within_the_bound_hit_a_page() {
    for (clauses, last, beyond) in [
        ("order by points limit 3", 20, 21),
        ("where owner = :who order by points desc, title limit 3", 170, 169),
        ("where owner = :who and (points, id) > (:n, 5) order by points, id limit 3", 80, 81),
        ("where owner = :who and id % 2 = 0 order by points desc limit 2 offset 1", 140, 139),
        ("where owner not in (select person from members where person = :caller) order by points limit 1", 0, 1),
    ] {
        let fixture = ranked_issues(&format!("select id, title from issues {clauses}"));
        let run = bounded_run(&fixture).expect(clauses);
        assert!(!run.is_final, "{clauses}");
        let is_hit = |id: u32, points: Value| {
            run.is_hit_by(&fixture.set("issues", "other", id, Some(vec![json!("anna"), points, json!("new")])))
        };
        assert!(!is_hit(1, json!(beyond)), "a new row beyond the page: {clauses}");
        assert!(is_hit(1, json!(last)), "a row that moves to a tie: {clauses}");
        assert!(is_hit(1, json!(beyond)), "a row that moves away: {clauses}");
        assert!(is_hit(2, Value::Null) && is_hit(3, json!("many")), "a row without a number: {clauses}");
    }
}

#[test]
fn other_scans_have_no_bound() {
    for sql in [
        "select id from issues order by points limit 21",
        "select id from issues order by owner limit 1",
        "select id from issues order by points + 1 limit 1",
        "select distinct points from issues order by points limit 1",
    ] {
        assert!(bounded_run(&ranked_issues(sql)).is_none(), "{sql}");
    }
}

#[test]
fn a_short_page_keeps_its_witness_only_with_a_limit() {
    let is_final = |sql: &str| {
        let fixture = ranked_issues(sql);
        let run = fixture.prepare(&json!({"who": "anna"})).unwrap();
        let mut witnesses = (0..5).map(|_| fixture.database.select_with_witness(&run).unwrap().1);
        let witness = witnesses.find(|witness| matches!(witness, Witness::Agrees(_))).unwrap();
        run.recorded(witness, &fixture.schema).is_final
    };
    assert!(!is_final("select id from issues order by points limit 21"));
    assert!(is_final("select id from issues where owner = :who order by points"));
    assert!(is_final("select id from issues where owner = :who order by room limit 21"));
}

#[test]
fn a_witness_that_gives_up_is_tried_again() {
    // The witness takes more than 20,000 steps in these 20 rows.
    let fixture = ranked_issues(
        "select count(*) from issues a, issues b, issues c, (select id from issues limit 3) d where a.points + b.points + c.points > d.id",
    );
    for _ in 0..5 {
        assert!(!open(&fixture, json!({})).run.is_final);
    }
}

mod slow {
    #[test]
    fn results_hold_with_further_seeds() {
        assert_eq!(super::first_stale(1..5, |_| true), None);
    }
}
