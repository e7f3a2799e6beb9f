//! One table of edits, each of which meets a state by all six routes.

use std::collections::BTreeSet;
use std::io::Write;

use base64::Engine;
use conflux::fit::Topic::{self, *};
use conflux::fit::{Route, Verdict};
use serde_json::json;

use crate::common::{Node, Ran, Running, TestDir, conflux, program, within};

const SHOP: &str = "
const shop = {
  version: 2,
  migrate: (state, version) => state,
  initialState: { items: [], owner: { name: 'Anna' }, motto: 'cheap' },
  mutations: {
    add({ state, time, schedule }, title, price) {
      state.items.push({ title, price })
      schedule('sale', time + 1e9, 'discount')
    },
    clear({ state }) { state.items = [] },
  },
  internalMutations: { discount() {} },
  views: { first: ({ state }) => ({ title: state.items[0]?.title ?? null, count: state.items.length }) },
  tables: { items: { from: 'items.$nth', columns: { price: 'integer' } } },
}
export const rooms = { shop }
";

const ROOMS: [&str; 3] = ["shop/a", "shop/b", "shop/c"];

/// The words by which each topic is recognized in a command's output.
const WORDS: [(Topic, &[&str]); 18] = [
    (Impossible, &["no such luck"]),
    (LowerVersion, &["has the shape of version", "deploy the newer code first"]),
    (DuplicateValue, &["would break a `unique`"]),
    (SkippedMigration, &["runs only for a lower one", "only if it got version 0"]),
    (RepeatedMigration, &["converted twice"]),
    (LostValues, &["would remove values"]),
    (RenamedKey, &["would stay under the old key"]),
    (ChangedType, &["would still be"]),
    (MissingField, &["would lack state"]),
    (EmptiedTable, &["would lose all its rows", "would be null in every row"]),
    (BrokenInvariant, &["too dear"]),
    (LostMutation, &["mutations that the new code lacks", "which the code lacks"]),
    (MovedParameter, &["has moved from position"]),
    (FailingView, &["the view first would fail"]),
    (ChangedView, &["pages that are open would"]),
    (RemovedFunction, &["would be removed"]),
    (Irreversible, &["there is no way back"]),
    (RebuiltTable, &["builds the table"]),
];

struct Edit {
    name: &'static str,
    before: String,
    after: String,
    topics: &'static [Topic],
}

fn replaced(script: &str, replacements: &[(&str, &str)]) -> String {
    replacements.iter().fold(script.to_owned(), |script, (old, new)| {
        assert!(script.contains(old), "{old}");
        script.replace(old, new)
    })
}

/// Returns the shop in version 3, with a `migrate` that runs these statements.
fn migrating(statements: &str, replacements: &[(&str, &str)]) -> String {
    let migrate = format!("=> {{ if (version === 2) {{ {statements} }} return state }},");
    replaced(&replaced(SHOP, &[("version: 2", "version: 3"), ("=> state,", &migrate)]), replacements)
}

/// Adds a contract that gives the items these fields.
fn typed(script: &str, fields: serde_json::Value) -> String {
    let states = json!({"shop/": [{"fields": {"items": [{"items": [], "rest": [{"fields": fields}]}]}}]});
    let contract = json!({"format": 1, "calls": {}, "views": {}, "signals": {}, "states": states});
    format!("{script}//# conflux-contract={}\n// end", base64::prelude::BASE64_STANDARD.encode(contract.to_string()))
}

fn edits() -> Vec<Edit> {
    const CENTS: &str = "for (const item of state.items) item.price *= 100";
    const RENAME: &str = "state.items = state.items.map(({ title, price }) => ({ title, cents: price }))";
    let edit = |name, after, topics| Edit { name, before: SHOP.into(), after, topics };
    let simple = |name, old, new, topics| edit(name, replaced(SHOP, &[(old, new)]), topics);
    let guarded = format!("=> {{ if (version === 2) {{ {CENTS} }} return state }},");
    let unguarded = replaced(SHOP, &[("=> state,", &format!("=> {{ {CENTS}; return state }},"))]);
    let without_kinds = |script: &str| {
        let exports =
            "export const { version, migrate, initialState, mutations, internalMutations, views, tables } = shop";
        replaced(script, &[("export const rooms = { shop }", &format!("{exports}\nexport const rooms = true"))])
    };
    let untyped_wins = json!({"title": ["string"]});
    let wins = json!({"title": ["string"], "wins": ["number"]});
    vec![
        simple("a new mutation", "clear(", "other() {}, clear(", &[]),
        simple("a new top-level key", "motto:", "tags: [], motto:", &[]),
        simple("a new last parameter", "clear({ state })", "clear({ state }, why)", &[]),
        edit("converted values", migrating(CENTS, &[]), &[Irreversible]),
        edit("added values", migrating("for (const item of state.items) item.tags = []", &[]), &[Irreversible]),
        edit(
            "a renamed field",
            migrating(RENAME, &[("{ price: 'integer'", "{ cents: 'integer'")]),
            &[Irreversible, RebuiltTable],
        ),
        edit("a renamed field that its table misses", migrating(RENAME, &[]), &[EmptiedTable, Irreversible]),
        simple("a table with a wrong path", "'items.$nth'", "'goods.$nth'", &[EmptiedTable, RebuiltTable]),
        simple(
            "a unique column with duplicates",
            "columns: {",
            "unique: [{ columns: ['price'], message: 'That price is taken.' }], columns: {",
            &[DuplicateValue],
        ),
        edit("a wrong filter", migrating("state.items = state.items.slice(0, 1)", &[]), &[LostValues, Irreversible]),
        edit("a deleted field", migrating("delete state.owner.name", &[]), &[LostValues, Irreversible]),
        edit("a failing migration", migrating("throw new TypeError('no such luck')", &[]), &[Impossible]),
        Edit {
            name: "a first migration that waits for version 0",
            before: replaced(SHOP, &[("version: 2", "version: 1")]),
            after: replaced(SHOP, &[("=> state,", &guarded.replace("=== 2", "=== 0"))]),
            topics: &[SkippedMigration, Irreversible],
        },
        simple("a lower version", "version: 2", "version: 1", &[LowerVersion]),
        simple("a migration without a version", "=> state,", &guarded, &[SkippedMigration]),
        edit(
            "a migration that waits for the new version",
            migrating(CENTS, &[("version === 2", "version === 3")]),
            &[SkippedMigration, Irreversible],
        ),
        Edit {
            name: "an old migration that ignores its version",
            before: unguarded.clone(),
            after: replaced(&unguarded, &[("motto:", "tags: [], motto:")]),
            topics: &[],
        },
        Edit {
            name: "that migration in a new version",
            after: replaced(&unguarded, &[("version: 2", "version: 3")]),
            before: unguarded.clone(),
            topics: &[RepeatedMigration, Irreversible],
        },
        Edit {
            name: "a migration that each upgrade would repeat",
            before: without_kinds(SHOP),
            after: without_kinds(&replaced(&unguarded, &[("version: 2", "version: 3")])),
            topics: &[RepeatedMigration, Irreversible],
        },
        simple("a renamed key", "motto:", "slogan:", &[RenamedKey]),
        simple("a key of another type", "motto: 'cheap'", "motto: []", &[ChangedType]),
        simple("a new nested field", "name: 'Anna'", "name: 'Anna', mail: ''", &[MissingField]),
        Edit {
            name: "a new required field of a type",
            before: typed(SHOP, untyped_wins.clone()),
            after: typed(SHOP, wins.clone()),
            topics: &[MissingField],
        },
        Edit {
            name: "that field with a migration",
            before: typed(SHOP, untyped_wins),
            after: typed(&migrating("for (const item of state.items) item.wins = 0", &[]), wins),
            topics: &[Irreversible],
        },
        simple(
            "a stricter invariant",
            "version: 2,",
            "version: 2, invariant(state) { if (state.items.length > 0) throw new Error('too dear') },",
            &[BrokenInvariant],
        ),
        simple("swapped parameters", "title, price) {", "price, title) {", &[MovedParameter]),
        simple("a removed mutation", "clear({ state }) { state.items = [] },", "", &[RemovedFunction]),
        simple("a removed mutation of a timer", "discount() {}", "other() {}", &[LostMutation, RemovedFunction]),
        simple("a failing view", "count: state.items.length", "count: state.goods.length", &[FailingView]),
        simple("a view without a field", ", count: state.items.length", "", &[ChangedView]),
    ]
}

impl Edit {
    fn gravest(&self, route: Route) -> Verdict {
        self.topics.iter().map(|topic| route.verdict(*topic)).max().unwrap_or(Verdict::Ignore)
    }

    /// Asserts that a route has named the findings that it does not ignore, and has stopped if the table says so.
    #[track_caller]
    fn assert_result(&self, route: Route, output: &str, has_stopped: bool) {
        let named = WORDS.iter().filter(|(_, words)| words.iter().any(|words| output.contains(words)));
        let named = BTreeSet::from_iter(named.map(|(topic, _)| *topic));
        let expected = self.topics.iter().copied().filter(|topic| route.verdict(*topic) != Verdict::Ignore);
        let expected = (expected.collect(), self.gravest(route) >= Verdict::Confirm);
        assert_eq!((named, has_stopped), expected, "{}, by {route:?}:\n{output}", self.name);
    }

    #[track_caller]
    fn assert_ran(&self, route: Route, ran: &Ran) {
        self.assert_result(route, &format!("{}{}", ran.stdout, ran.stderr), ran.status != 0);
    }
}

fn fill(node: &Node, title: &str) {
    for room in ROOMS {
        node.ask(&["perform", "add", title, "12", "--room", room, "--timeout", "60s"]).ended_with(0);
    }
}

fn await_sleep(node: &Node, options: &[&str]) {
    within(|| match node.ask(&["status"]).stdout {
        status if options.is_empty() || status.contains("of which 2 sleep") => Ok(()),
        status => Err(status),
    });
}

fn by_stored_data(edit: &Edit, sleeping: &[&str]) {
    let place = TestDir::new(&format!("routes-{}", sleeping.len()));
    let before = place.write("before.js", &edit.before);
    let after = place.write("after.js", &edit.after);
    let [data, backup, restored] = ["a", "backup", "restored"].map(|name| place.path(name));
    let options = [&["--data", &data], sleeping].concat();
    let node = Node::start(&before, &options);
    fill(&node, "\"bike\"");
    fill(&node, "\"lamp\"");
    let export = place.write("export", node.ask(&["state", "--prefix", "shop/"]).ended_with(0).stdout);
    fill(&node, "\"vase\"");
    await_sleep(&node, sleeping);
    node.ask(&["backup", &backup]).ended_with(0);
    drop(node);

    let recover = ["recover", &after, "--id", "a", "--data", &data, "--changed", "--dry-run"];
    edit.assert_ran(Route::Changed, &conflux(&recover, ""));
    let restore = conflux(&["restore", &backup, &after, "--id", "a", "--data", &restored, "--changed"], "");
    assert_eq!(restore.status != 0, edit.gravest(Route::Changed) >= Verdict::Confirm, "{}", restore.stderr);

    let node = Node::start(&after, &options);
    let (notice, is_deployed) = within(|| {
        let status = node.ask(&["status", "--json"]).answers()[0][0].take();
        let notice = status["notice"].as_str().unwrap_or_default().to_owned();
        let is_deployed = status["runs_own_code"] == true;
        if is_deployed || notice.contains("does not upgrade by itself") {
            Ok((notice, is_deployed))
        } else {
            Err(notice)
        }
    });
    edit.assert_result(Route::Restart, &notice, !is_deployed);
    if is_deployed {
        node.ask(&["upgrade", "--back"]).ended_with(0);
    }

    await_sleep(&node, sleeping);
    edit.assert_ran(Route::Command, &node.ask(&["upgrade", &after, "--dry-run"]));
    edit.assert_ran(Route::Command, &node.ask(&["upgrade", &after]));
    let is_forced = node.ask(&["upgrade", &after, "--force"]).status == 0;
    assert_eq!(is_forced, edit.gravest(Route::Command) < Verdict::Refuse, "{}", edit.name);

    // If no upgrade is possible, the rooms move to another cluster.
    let node = if is_forced { node } else { Node::start(&after, &[]) };
    edit.assert_ran(Route::Import, &node.ask(&["import", &export, "--dry-run"]));
}

fn by_edit(edit: &Edit, sleeping: &[&str]) {
    let place = TestDir::new(&format!("routes-dev-{}", sleeping.len()));
    let app = place.write("app.js", &edit.before);
    let mut dev = Running::start(&mut program(&[&["dev", &app, "--watch", "--nodes", "1"], sleeping].concat()));
    let mut input = dev.0.stdin.take().unwrap();
    let mut answers = dev.stdout_lines();
    let mut stderr = dev.stderr_lines();
    for room in ROOMS {
        for line in [&format!(":room {room}"), "add \"bike\" 12", "add \"lamp\" 12"] {
            writeln!(input, "{line}").unwrap();
            answers.next().unwrap();
        }
    }
    place.write("app.js", &edit.after);
    let is_refused = edit.gravest(Route::Edit) == Verdict::Refuse;
    let mut output =
        stderr.text_through(if is_refused { "keep running the code from before" } else { "was edited and reloaded" });
    drop(input);
    output.extend(stderr);
    // The development check reports a broken invariant, too, and so decides the exit status.
    dev.end();
    edit.assert_result(Route::Edit, &output, is_refused);
}

fn try_all(sleeping: &[&str]) {
    for edit in edits() {
        std::thread::scope(|threads| {
            threads.spawn(|| by_edit(&edit, sleeping));
            by_stored_data(&edit, sleeping);
        });
    }
}

#[test]
fn every_route_has_the_same_findings() {
    try_all(&[]);
}

#[test]
fn every_route_has_the_same_findings_while_rooms_sleep() {
    try_all(&["--rooms-awake", "1"]);
}
