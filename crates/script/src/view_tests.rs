//! Compares views that skip runs with fresh runs, over generated views and reducers.

use std::time::Duration;

use conflux_core::runtime::{LiveRun, Liveness, Reader, ViewValue};
use conflux_core::{BatchContext, Call, Caller, Container, Context, Index, Random, Stamps, Users};
use serde_json::{Value, json};

use crate::draft::recording::{MISSED, StateAccess};
use crate::{Method, Options, ScriptContainer, ScriptState};

/// The expressions of a view. `P` and `Q` stand for paths into the state, and `K` for a key.
const READS: [&str; 44] = [
    "P",
    "P === undefined",
    "typeof P",
    "P === Q",
    "P?.length",
    "Array.isArray(P)",
    "K in object(P)",
    "Object.hasOwn(object(P), K)",
    "Object.prototype.propertyIsEnumerable.call(object(P), K)",
    "Object.getOwnPropertyDescriptor(object(P), K)?.value",
    "Reflect.get(object(P), K)",
    "Reflect.ownKeys(object(P))",
    "Object.keys(object(P))",
    "Object.values(object(P)).length",
    "Object.entries(object(P))[0]",
    "(() => { for (const key in object(P)) return key })()",
    "({ ...object(P) })",
    "Object.keys({ ...object(P) })",
    "Object.assign({}, object(P))",
    "(({ a, ...rest }) => rest)(object(P))",
    "JSON.stringify(P)",
    "JSON.stringify(P, ['a', 'b'])",
    "String(list(P))",
    "list(P).length",
    "[...list(P)]",
    "Array.from(list(P)).length",
    "list(P).at(-1)",
    "list(P).slice(-3)",
    "list(P).slice(0, 70)",
    "list(P).slice().length",
    "list(P).concat(list(Q)).length",
    "list(P).toReversed()[0]",
    "list(P).toSpliced(0, 1)[0]",
    "list(P).flat().length",
    "list(P).map((item) => item?.a)",
    "list(P).filter((item) => item?.a === 1)",
    "list(P).find((item) => item?.a === 1)",
    "list(P).findLast((item) => item?.b === 2)?.a",
    "list(P).some((item) => item === 1)",
    "[list(P).indexOf(1), list(Q).includes(2)]",
    "new Set(list(P)).size",
    "P === 1 ? reject('not now', Q) : 0",
    "context.claims.role",
    "state.big",
];

/// The statements of a reducer. `V` stands for a value.
const WRITES: [&str; 14] = [
    "object(P)[K] = V",
    "object(P)[K] = V",
    "if (!Array.isArray(P)) delete object(P)[K]",
    "list(P).push(V)",
    "list(P).pop()",
    "list(P).shift()",
    "list(P).unshift(V)",
    "list(P).splice(1, 1, V, V)",
    "list(P).reverse()",
    "state.list.length = 0",
    "const { a } = state.map; delete state.map.a; state.map.a = a ?? V",
    "state.map = { ...state.map }",
    "return { ...state, other: V }",
    "state.big[40] = { a: V, b: '\\u00e9\\n\"' }",
];

const ROOTS: [&str; 7] = ["map", "map", "list", "list", "big", "wide", "other"];
const KEYS: [&str; 6] = ["'a'", "'b'", "'anna'", "0", "1", "40"];
const VALUES: [&str; 9] = ["0", "1", "2", "null", "'text'", "[]", "[1, [2]]", "{ a: 1 }", "{ b: 2, a: { a: [1] } }"];

const VIEWS: usize = 24;
const STATEMENTS: usize = 24;
const ACTIONS: usize = 60;

fn pick<'a>(random: &mut Random, items: &[&'a str]) -> &'a str {
    items[random.below(items.len() as u64) as usize]
}

/// Replaces the capital letters that stand alone in `template`.
fn fill(random: &mut Random, template: &str, is_view: bool) -> String {
    let key =
        |random: &mut Random| if is_view && random.below(8) == 0 { "context.caller" } else { pick(random, &KEYS) };
    let words = template.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric());
    let filled = words.map(|word| {
        let (name, end) =
            word.split_at(word.find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(word.len()));
        let text = match name {
            "P" | "Q" => {
                let root = format!("state.{}", pick(random, &ROOTS));
                (0..random.below(5) / 2).fold(root, |path, _| format!("{path}?.[{}]", key(random)))
            }
            "K" => key(random).to_owned(),
            "V" => pick(random, &VALUES).to_owned(),
            name => name.to_owned(),
        };
        text + end
    });
    filled.collect()
}

fn generate(random: &mut Random) -> String {
    let read = |random: &mut Random| {
        let template = pick(random, &READS);
        fill(random, template, true)
    };
    let views = String::from_iter((0..VIEWS).map(|nth| {
        let body = match random.below(4) {
            0 => format!("({}) ? [{}] : [{}]", read(random), read(random), read(random)),
            1 => format!("{{ first: {}, second: {} }}", read(random), read(random)),
            _ => read(random),
        };
        format!("  v{nth}(context) {{ const {{ state, reject }} = context; return {body} }},\n")
    }));
    let statements = String::from_iter((0..STATEMENTS).map(|nth| {
        let template = pick(random, &WRITES);
        format!("  if (nth === {nth}) {{ {} }}\n", fill(random, template, false))
    }));
    format!(
        "const object = (value) => (typeof value === 'object' && value !== null ? value : {{}})
const list = (value) => (Array.isArray(value) ? value : [])
const many = (item) => Array.from({{ length: 80 }}, (_, nth) => item(nth))
export const initialState = {{
  map: {{ a: {{ a: 1 }}, b: [1, 2] }}, list: [{{ a: 1 }}, 1, [2]], other: 0,
  big: many((nth) => ({{ a: nth % 3, b: 'a long text' }})), wide: Object.fromEntries(many((nth) => ['k' + nth, nth])),
}}
export const methods = {{ go: (_, nth) => ({{ nth }}) }}
export function reduce(state, {{ nth }}) {{\n{statements}}}
export const views = {{\n{views}}}\n"
    )
}

fn load(text: &str, check: bool) -> ScriptContainer {
    let options = Options { method_time: Duration::from_secs(60), check, ..Options::default() };
    ScriptContainer::from_sources("t.js", [("t.js", text)], options).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn perform(script: &ScriptContainer, state: &mut ScriptState, argument: u64) {
    let call = Call { method: Method::new("go", vec![json!(argument)]), origin: Context::for_tests().origin() };
    let _ =
        script.decide_batch(state, &BatchContext { base: Index(0), stamps: Stamps::default(), seed: 1 }, vec![call]);
}

fn user(id: &str, role: u64) -> Caller {
    let claims = json!({ "role": role });
    Caller::new(id).unwrap().with_claims(claims.as_object().unwrap()).unwrap()
}

fn open(users: &Users<ScriptState, Method>, name: &str, state: &ScriptState, caller: &Caller) -> LiveRun {
    users.run_live(None, (Reader::View, name), state, caller, &[], Liveness::Live(None))
}

fn is_current(users: &Users<ScriptState, Method>, run: &LiveRun, state: &ScriptState, caller: &Caller) -> bool {
    run.trace.as_ref().is_some_and(|trace| users.is_current(None, state, caller, trace))
}

fn patched(earlier: &ViewValue, patch: &[u8]) -> Value {
    let mut value: Value = serde_json::from_str(&earlier.json()).unwrap();
    for operation in serde_json::from_slice::<Vec<Value>>(patch).unwrap() {
        let path = operation["path"].as_str().unwrap();
        let new = operation["value"].clone();
        let (parent, key) = path.rsplit_once('/').unwrap_or_default();
        match (operation["op"].as_str().unwrap(), value.pointer_mut(parent).unwrap()) {
            ("add", Value::Array(items)) => items.insert(key.parse().unwrap_or(items.len()), new),
            ("add", Value::Object(entries)) => drop(entries.insert(key.into(), new)),
            ("remove", Value::Array(items)) => drop(items.remove(key.parse().unwrap())),
            ("remove", Value::Object(entries)) => drop(entries.remove(key)),
            _ => *value.pointer_mut(path).unwrap() = new,
        }
    }
    value
}

/// Returns the number of skipped runs, or the first result that differs from a fresh one.
fn compare(seed: u64) -> Result<usize, String> {
    let random = &mut Random::new(seed);
    let text = generate(random);
    let script = load(&text, false);
    let users = script.users();
    let mut state = script.initial();
    let mut caller = user("anna", 0);
    let mut skipped = 0;
    let mut views = Vec::from_iter(users.views().map(|name| (name, open(&users, name, &state, &caller))));
    for action in 0..ACTIONS {
        match random.below(10) {
            0 => caller = user(pick(random, &["anna", "b"]), random.below(2)),
            _ => perform(&script, &mut state, random.below(STATEMENTS as u64)),
        }
        for (name, run) in &mut views {
            let fresh = users.run(name, &state, &caller, &[]).value;
            if is_current(&users, run, &state, &caller) {
                skipped += 1;
            } else {
                let earlier = run.value.clone().ok();
                *run =
                    users.run_live(None, (Reader::View, name), &state, &caller, &[], Liveness::Live(earlier.as_ref()));
                if let Some((earlier, value)) = earlier.zip(run.value.as_ref().ok()) {
                    assert_eq!(value.bytes(), value.json().len(), "seed {seed}, {name}");
                    let patched = value.patch_from(&earlier).map(|patch| patched(&earlier, &patch));
                    assert!(
                        patched.is_none_or(|it| it == serde_json::from_str::<Value>(&value.json()).unwrap()),
                        "seed {seed}"
                    );
                }
            }
            let shown = run.value.clone().map(ViewValue::into_json);
            if shown != fresh {
                return Err(format!(
                    "seed {seed}, action {action}: {name} shows {shown:?} instead of {fresh:?}\n{text}"
                ));
            }
        }
    }
    Ok(skipped)
}

/// `VIEW_SEEDS=FROM..TO` selects other seeds.
#[test]
fn live_views_equal_fresh_runs() {
    let seeds = std::env::var("VIEW_SEEDS").unwrap_or_else(|_| "0..12".into());
    let (from, to) = seeds.split_once("..").expect("VIEW_SEEDS is FROM..TO");
    let seeds = from.parse::<u64>().unwrap()..to.parse().unwrap();
    let runs = seeds.clone().count() * VIEWS * ACTIONS;
    let skipped: usize = seeds.map(|seed| compare(seed).unwrap_or_else(|why| panic!("{why}"))).sum();
    assert!(skipped > runs / 2, "only {skipped} of {runs} runs were skipped");
}

const CHAT: &str = "
    export const initialState = { messages: Array.from({ length: 500 }, (_, n) => ({ text: 'message ' + n })), read: {} }
    export const methods = { go: (_, n) => ({ n }) }
    export function reduce(state, { n }) {
      if (n === 0) state.messages.push({ text: 'new' })
      else state.read['u' + n] = state.messages.length
    }
    let runs = 0
    export const views = {
      search: ({ state }) => state.messages.filter(({ text }) => text.endsWith('7')),
      unread: ({ state, caller }) => state.messages.length - (state.read[caller] ?? 0),
      impure: () => ++runs,
    }";

#[test]
fn marking_as_read_runs_only_that_users_count() {
    let script = load(CHAT, false);
    let users = script.users();
    let mut state = script.initial();
    let views = [("search", user("u1", 0)), ("unread", user("u1", 0)), ("unread", user("u2", 0))];
    let runs = views.each_ref().map(|(name, caller)| open(&users, name, &state, caller));
    let mut current_after = |argument| {
        perform(&script, &mut state, argument);
        [0, 1, 2].map(|nth| is_current(&users, &runs[nth], &state, &views[nth].1))
    };
    assert_eq!(current_after(2), [true, true, false]);
    assert_eq!(current_after(0), [false; 3]);
}

#[test]
fn the_development_check_finds_an_impure_view() {
    for check in [false, true] {
        let script = load(CHAT, check);
        let anna = user("anna", 0);
        let users = script.users();
        let state = script.initial();
        let is_skipped = |name| is_current(&users, &open(&users, name, &state, &anna), &state, &anna);
        assert_eq!([is_skipped("unread"), is_skipped("impure")], [true, !check]);
    }
}

#[test]
fn another_script_runs_every_view_again() {
    let old = load(CHAT, false);
    let new = load(CHAT, false);
    let anna = user("anna", 0);
    let state = old.initial();
    let users = new.users();
    open(&users, "search", &state, &anna);
    assert!(!is_current(&users, &open(&old.users(), "search", &state, &anna), &state, &anna));
}

mod slow {
    use super::*;

    #[test]
    fn each_planted_missed_read_is_found() {
        for access in [
            StateAccess::Value,
            StateAccess::Existence,
            StateAccess::Length,
            StateAccess::Scan,
            StateAccess::Copy,
            StateAccess::Conversion,
        ] {
            MISSED.set(Some(access));
            assert!((0..40).any(|seed| compare(seed).is_err()), "{access:?}");
        }
    }
}
