//! Tests that a draft behaves like a plain value, and can be changed in place.

use std::fmt::Write as _;
use std::time::Duration;

use crate::common::call;
use conflux_core::{Container, Decision, Random};
use conflux_script::{Options, ScriptContainer, ScriptState};
use serde_json::json;

/// A state with small and large objects and lists.
const STATE: &str = "{
  a: { x: 1 }, b: { x: 1 }, list: [{ n: 1 }, { n: 2 }, { n: 3 }], nums: [5, 3, 9, 1], deep: [[1], [2, [3]]], text: 'é😀',
  big: { ...Object.fromEntries(Array.from({ length: 60 }, (_, i) => ['k' + i, i])), o: {} },
  long: Array.from({ length: 100 }, (_, i) => ({ n: i })),
}";

/// Typical reducer bodies. Each stores its observations in `s.out`.
const CASES: &[&str] = &[
    "s.out = [s.a === s.a, s.list[0] === s.list[0], s.a === s.b, s.long[7] === s.long.at(7)]",
    "s.out = [Array.isArray(s.list), Array.isArray(s.a), String(Object.prototype.toString.call(s.list)), s.list instanceof Array, \
     s.a.constructor === Object, typeof s.a, Object.getPrototypeOf(s.long) === Array.prototype]",
    "s.a.x = 5; s.out = JSON.stringify(s)",
    "s.out = JSON.stringify({ s, l: [s.list] }, null, 1) + JSON.stringify(s.list, (k, v) => k === 'n' ? undefined : v)",
    "const { a, ...rest } = s; const [first, ...others] = s.list; \
     s.out = [{ ...s.a, z: 1 }, [...s.list].length, Object.keys(rest), others.length, first.n]",
    "const c = { ...s.big, k3: -1 }; s.out = [Object.keys(c).length, c.k3, s.big.k3, c.k40, c.o === s.big.o]; s.big = c",
    "const c = { ...s.big }; delete c.k1; c.k1 = 2; c.o.x = 1; s.out = [s.big.o, c.o === s.big.o, s.big.k1]; s.big = c",
    "const { k5, ...others } = s.big; s.big = others; s.out = [k5, 'k5' in others, Object.keys(others).length]",
    "s.o = {}; s.o.b = 1; s.o[10] = 1; s.o.a = 1; s.o[2] = 1; delete s.o.b; s.o.b = 2; s.a['7'] = 1; s.a['1'] = 1; s.a['01'] = 1; \
     s.out = [Object.keys(s.o), Object.keys(s.a)]",
    "s.big[10] = 1; s.big.z = 1; s.big[2] = 1; delete s.big.k7; s.big.k7 = 2; s.out = Object.keys(s.big)",
    "const n = []; for (const k in s.a) n.push(k); for (const k in s.list) n.push(k); \
     s.out = [n, 'x' in s.a, 'toString' in s.a, Object.hasOwn(s.a, 'x'), s.a.hasOwnProperty('no'), Object.entries(s.a), Object.values(s.a)]",
    "s.list.push({ n: 9 }, { n: 8 }); s.out = [s.list.pop().n, s.list.shift().n, s.list.unshift({ n: 0 }), \
     s.list.splice(1, 1, { n: 5 }, { n: 6 }).map((x) => x.n), s.list.length]",
    "const p = s.long[50]; s.out = [s.long.shift().n, s.long.unshift({ n: -1 }, { n: -2 }), s.long.splice(10, 70).length, s.long.length]; \
     p.n = 'fifty'; s.long.push(p)",
    "s.nums.sort((a, b) => a - b); s.out = s.nums.join(); s.nums.reverse(); s.nums.copyWithin(0, 2); s.nums.length = 3; s.nums.fill(7, 1, 2)",
    "s.out = [s.list.map((x) => x.n), s.list.filter((x) => x.n > 1).length, s.list.find((x) => x.n === 2) === s.list[1], \
     s.list.indexOf(s.list[1]), s.nums.slice(1), s.nums.concat(s.nums), [1].concat(s.nums), s.deep.flat(), s.deep.flat(Infinity), \
     [s.nums, [4]].flat(), s.nums.flatMap((x) => [x, s.nums]), s.nums.reduce((a, b) => a + b), s.nums.includes(9), s.nums.toSorted(), \
     s.nums.with(0, 1), s.nums.at(-1), s.list.some((x) => x.n > 2), Array.from(s.nums, (x) => x * 2), Math.max(...s.nums), \
     Math.max.apply(null, s.nums), [...s.nums.entries()], s.nums.findLast((x) => x > 4), s.nums.toSpliced(1, 2)]",
    "const t = { done: false }; s.list.push(t); t.done = true; s.out = s.list.at(-1) === t",
    "s.c = s.a; delete s.a; s.c.x = 9",
    "s.c = s.a; s.c.x = 9; s.out = s.a.x",
    "[s.a, s.b] = [s.b, s.a]; s.a.x = 'a'; [s.list[0], s.list[1]] = [s.list[1], s.list[0]]; s.list[0].n = 'first'",
    "return s.a",
    "return { ...s, a: { ...s.a, x: 2 }, b: s.a }",
    "s.a.x = 77; return { kept: s.a, n: s.nums }",
    "s.a.x++; s.a.x += 2; s.a.m ??= { y: 1 }; s.a.m.y--; s.a.x ||= 4; delete s.nope; s.out = s.a?.q?.r ?? null",
    "s.a.x = undefined; s.a.w = -0; s.out = ['x' in s.a, s.a.x === undefined, Object.is(s.a.w, -0), Object.keys(s.a)]",
    "Object.assign(s.a, { x: 3, y: 4 }); s.c = Object.fromEntries(Object.entries(s.a)); s.out = Object.assign({}, s.a)",
    "s.out = Object.isFrozen(s.a); Object.freeze(s.a); s.out = [s.out, Object.isFrozen(s.a)]",
    "Object.freeze(s.a); s.a.x = 4",
    "Object.freeze(s.a); s.a.y = 4",
    "Object.freeze(s.nums); s.nums.push(4)",
    "Object.preventExtensions(s.a); s.a.x = 4; s.a.y = 4",
    "Object.defineProperty(s.a, 'g', { value: 1, enumerable: true, writable: true, configurable: true }); s.out = Object.keys(s.a)",
    "const child = Object.create(s.a); child.x = 5; s.out = [child.x, s.a.x, 'x' in child]",
    "s.out = structuredClone(s.a); s.out.x = [structuredClone(s.list)]",
    "s.out = [new Set(s.nums).size, new Map(Object.entries(s.a)).get('x'), `${s.nums}`, s.nums + '', s.text.length, [...s.text].length]",
    "s.a.me = s.a",
    "s.list.push(s)",
    "s.a.f = () => 1",
    "s.a.d = new Date(0)",
    "s.big.k9 = NaN",
    "s.nums[1] = 10n",
    "s.nums[1] = undefined",
    "s.a.x = 100; s.list.length = 0; throw new Error('no')",
    "s.long.length = 0; s.long.push(1); s.nums.length = 2",
    "for (const item of s.long) if (item.n % 7 === 0) item.done = true",
    "s.long = s.long.filter((item) => item.n % 7 === 0); s.long[0].n = 'zero'",
    "s.long = s.long.map((item) => item.n === 3 ? { ...item, done: true } : item)",
    "s.a.toString = 5; s.a.constructor = 6; s.out = Object.keys(s.a)",
    "s['é'] = 1; s['\\u0000'] = 2; s[''] = 3; s.out = [s['é'], 'é' in s, Object.keys(s).length]",
    "",
    "return s",
];

/// A container whose reducer runs one of these bodies. No call runs out of time.
fn programs(bodies: &[String], reduce: &str) -> ScriptContainer {
    let functions: Vec<_> = bodies.iter().map(|body| format!("(s) => {{ {body} }}")).collect();
    let text = format!(
        "const make = () => ({STATE})
        export const initialState = make()
        const bodies = [{}]
        export const methods = {{ go: (_, nth, isPlain) => ({{ nth, isPlain }}) }}
        export function reduce(state, {{ nth, isPlain }}) {{ {reduce} }}",
        functions.join(",\n")
    );
    let hour = Duration::from_secs(3600);
    let options = Options { method_time: hour, load_time: hour, ..Options::default() };
    ScriptContainer::from_sources("t.js", [("t.js", text.as_str())], options).unwrap()
}

/// Runs each body on a draft and on a plain copy, and returns both outcomes and states.
fn both(bodies: &[String]) -> Vec<[String; 2]> {
    let reduce =
        "const s = isPlain ? make() : state, said = bodies[nth](s); return isPlain && said === undefined ? s : said";
    let container = programs(bodies, reduce);
    let run = |nth: usize, is_plain: bool| {
        let mut state = container.initial();
        let outcome = match crate::common::decide(&container, &mut state, "go", &json!([nth, is_plain])) {
            Decision::Action(_) => String::new(),
            other => format!("{other:?}"),
        };
        format!("{outcome} {}", state.json().unwrap())
    };
    (0..bodies.len()).map(|nth| [run(nth, false), run(nth, true)]).collect()
}

/// As in Immer, changing a draft and returning another value is an error. With a plain value it is allowed.
const REFUSED: &str = "changed the state in place and returned another value";

/// Compares drafts with plain values. Returns how many bodies failed with `REFUSED`, which applies only to drafts.
fn compare(bodies: &[String]) -> usize {
    let mut refused = 0;
    for (body, [draft, plain]) in bodies.iter().zip(both(bodies)) {
        if draft.contains(REFUSED) {
            refused += 1;
            continue;
        }
        let at = draft.bytes().zip(plain.bytes()).take_while(|(a, b)| a == b).count().saturating_sub(30);
        let part = |text: &str| String::from_utf8_lossy(&text.as_bytes()[at..text.len().min(at + 200)]).into_owned();
        assert!(draft == plain, "{body}\n  a draft: {}\n    plain: {}", part(&draft), part(&plain));
    }
    refused
}

#[test]
fn a_draft_behaves_like_a_plain_value() {
    assert_eq!(compare(&CASES.iter().map(|body| (*body).to_owned()).collect::<Vec<_>>()), 0);
}

/// Typical operations on lists and copies. `NUMBER` stands for any small number.
const STEPS: &[&str] = &[
    "s.a = s.b",
    "s.list.push(s.a)",
    "const c = { ...s }; delete s.a; out.push(c.b === c.a); s.a = c.b; if (c.b.n) c.b.n++",
    "s.big['k' + NUMBER] = s.a",
    "delete s.big['k' + NUMBER]",
    "s.big[NUMBER] = 5",
    "s.list.sort((x, y) => (x.n ?? 0) - (y.n ?? 0))",
    "const x = s.list[0], l = [...s.list]; s.list.shift(); out.push(l.map((i) => i === x)); if (l[1]) l[1].n = NUMBER",
    "s.big = { ...s.big, z: s.list[0] ?? 1 }",
    "s.list = s.list.filter((_, i) => i % 3)",
    "s.list.splice(NUMBER, 1, { n: 5 }, s.b)",
    "out.push(s.list.indexOf(s.b)); s.b = { n: NUMBER }",
    "const l = s.list.slice(1, 4); s.list.reverse(); out.push(l.map((i) => s.list.indexOf(i))); s.list = s.list.concat(l)",
    "const { a, ...rest } = s; out.push(rest.b === s.b, rest.b === a); rest.b.n = 7; s = { ...rest, a }",
    "if (typeof s.a === 'object') s.a.n = NUMBER",
    "const l = [...s.list, ...s.list]; out.push(l.map((i) => l.indexOf(i)).length); if (l[0]) l[0].n = -1; s.list = l",
];

/// A generator of random statements.
struct Program<'a>(&'a mut Random);

impl Program<'_> {
    fn one<'t>(&mut self, of: &[&'t str]) -> &'t str {
        of[self.0.below(of.len() as u64) as usize]
    }

    fn object(&mut self) -> String {
        match self.0.below(3) {
            0 => self.one(&["s", "s.a", "s.b", "s.big", "s.big.o", "s.c", "p"]).into(),
            1 => format!("s.list[{}]", self.0.below(3)),
            _ => format!("s.long[{}]", self.0.below(100)),
        }
    }

    fn list(&mut self) -> &'static str {
        self.one(&["s.list", "s.nums", "s.deep", "s.deep[1]", "s.long", "s.long", "s.d", "q"])
    }

    fn key(&mut self) -> String {
        match self.0.below(3) {
            0 => format!("'k{}'", self.0.below(70)),
            1 => format!("{}", self.0.below(12)),
            _ => self.one(&["'x'", "'n'", "'y'", "'é'", "'toString'", "''", "'o'"]).into(),
        }
    }

    fn value(&mut self) -> String {
        match self.0.below(9) {
            0 => self.0.below(1000).to_string(),
            1 => self
                .one(&["null", "true", "-0", "1.5", "'text'", "'a text that is longer than others'", "undefined"])
                .into(),
            2 => format!("{{ x: {}, y: [1, 2] }}", self.0.below(9)),
            3 => self.object(),
            4 => self.list().into(),
            5 => format!("{{ ...{}, [{}]: {} }}", self.object(), self.key(), self.0.below(9)),
            6 => format!("[...{}, {}]", self.list(), self.0.below(9)),
            7 => format!("{}[{}]", self.object(), self.key()),
            _ => "[]".into(),
        }
    }

    fn statement(&mut self) -> String {
        let object = self.object();
        let list = self.list();
        let key = self.key();
        let value = self.value();
        let number = self.0.below(6);
        match self.0.below(34) {
            // Lists in a state cannot have holes or named properties, and a draft throws at once.
            0..=4 => format!("if (!Array.isArray({object})) {object}[{key}] = {value}"),
            5 => format!("if (!Array.isArray({object})) delete {object}[{key}]"),
            6 => format!("{list}.push({value})"),
            7 => format!("out.push({list}.pop())"),
            8 => format!("out.push({list}.shift())"),
            9 => format!("{list}.unshift({value}, {number})"),
            10 => format!("out.push({list}.splice({number}, {}, {value}).length)", self.0.below(4)),
            11 => format!("if ({number} < {list}.length) {list}[{number}] = {value}"),
            12 => format!("{list}.length = Math.min({list}.length, {})", self.0.below(120)),
            13 => format!("{list}.sort((a, b) => JSON.stringify(a) < JSON.stringify(b) ? -1 : 1)"),
            14 => format!("{list}.reverse()"),
            15 => format!("s.d = {list}.filter((_, i) => i % 3 > 0)"),
            16 => format!("s.c = {object}"),
            17 => format!("p = {object}"),
            18 => format!("q = {list}"),
            19 => format!("out.push(Object.keys({object}).join(), {key} in {object})"),
            20 => format!(
                "out.push(JSON.stringify({object}).length, {object} === {}, {list}.indexOf({list}[1]))",
                self.object()
            ),
            21 => {
                format!("{{ const {{ [{key}]: gone, ...rest }} = {object}; out.push(gone === undefined); p = rest }}")
            }
            22 => format!("s = {{ ...s, [{key}]: {value} }}"),
            23 => format!("q = {list}.slice({number}, {})", self.0.below(90)),
            24 => format!("q = {list}.concat({value}, {})", self.list()),
            25 => format!("p = {{ ...{object} }}"),
            26 => format!(
                "out.push(q.indexOf({list}[{number}]), {list}.indexOf(q[{number}]), p[{key}] === {object}[{key}])"
            ),
            27 => format!(
                "for (const o of q) if (typeof o === 'object' && o !== null && !Array.isArray(o)) o.seen = {number}"
            ),
            28 => format!("if (!Array.isArray({object}[{key}])) {object}[{key}].seen = 1"),
            29 => format!("if (!Array.isArray(p)) delete p[{key}]; s.c = p"),
            30 => format!("if (!Array.isArray({object})) {object}[{key}] = ({object}[{key}] ?? 0) + 1"),
            _ => self.one(STEPS).replace("NUMBER", &number.to_string()),
        }
    }

    /// Generates a body that records each error and continues.
    fn body(&mut self) -> String {
        let mut body = "const out = []; let p = s.a, q = s.nums; ".to_owned();
        for _ in 0..=self.0.below(10) {
            let statement = self.statement();
            write!(body, "try {{ {statement} }} catch (e) {{ out.push(e.constructor.name) }}; ").unwrap();
        }
        body + "s.out = out.map((o) => JSON.stringify(o) ?? null); return s"
    }
}

/// Generates programs from seeds, 200 at a time. For a long manual run, set `PROGRAMS` to their number and `SEED`
/// to the first seed.
fn generated_programs() -> impl Iterator<Item = (u64, Vec<String>)> {
    let given = |name: &str, otherwise| std::env::var(name).map_or(otherwise, |text| text.parse().unwrap());
    let seed = given("SEED", 1);
    let programs = given("PROGRAMS", 600);
    let bodies = |seed| (seed..seed + 200).map(|seed| Program(&mut Random::new(seed)).body()).collect();
    (seed..seed + programs).step_by(200).map(move |seed| (seed, bodies(seed)))
}

fn container(initial: &str, reduce: &str) -> ScriptContainer {
    let text = format!(
        "let kept\nexport const initialState = {initial}\nexport const methods = {{ go: (_, n = 0) => n }}\nexport const reduce = {reduce}"
    );
    ScriptContainer::from_source("t.js", &text).unwrap()
}

fn after(
    container: &ScriptContainer,
    calls: u64,
) -> (Vec<Decision<conflux_script::Action, conflux_core::Reject>>, ScriptState) {
    let mut state = container.initial();
    let calls = (0..calls).map(|n| call(container, "go", &json!([n]))).collect();
    (container.decide_batch(&mut state, &crate::common::batch(0), calls).decisions, state)
}

#[test]
fn a_returned_state_must_include_the_drafts_changes() {
    for (reduce, is_refused) in [
        ("(s) => { s.a.n = 1; return { other: 1 } }", true),
        ("(s) => { s.b = 1; return 5 }", true),
        ("(s) => { s.a.n = 1; return { ...s.b } }", true),
        ("(s) => s.list.sort()", true),
        ("(s) => { s.a.n++; return s.list }", true),
        ("(s) => Object.assign(s.list, [3])", true),
        ("(s) => s.list", false),
        ("(s) => { s.list.sort(); return s }", false),
    ] {
        let container = container("{ a: { n: 0 }, b: {}, list: [2, 1] }", reduce);
        let (mut outcome, state) = after(&container, 1);
        let Decision::Failed(failure) = outcome.remove(0) else {
            assert!(!is_refused, "{reduce}");
            continue;
        };
        assert!(is_refused && failure.message.contains(REFUSED), "{reduce}: {failure}");
        assert!(failure.message.contains(": change it and return nothing"), "{failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:4"));
        assert_eq!(state, container.initial());
    }
}

#[test]
fn a_retained_draft_expires_with_its_action() {
    for (reduce, is_over) in [
        ("(s, n) => { if (n) return { seen: kept.x }; kept = s.a }", true),
        ("(s, n) => { if (n) kept.x = 5; else kept = s.a }", true),
        ("(s, n) => { if (n) s.b = kept; else kept = s.a }", true),
        ("(s, n) => { if (n) s.b = { kept }; else kept = s }", true),
        ("(s, n) => { if (n) return { seen: kept === s.a }; kept = s.a }", false),
        ("(s, n) => { if (n) return { seen: kept.x }; kept = structuredClone(s.a) }", false),
    ] {
        let (mut outcome, _) = after(&container("{ a: { x: 1 } }", reduce), 2);
        match outcome.remove(1) {
            Decision::Failed(failure) => {
                assert!(
                    is_over && failure.message.contains("lent for one action, which is over"),
                    "{reduce}: {failure}"
                );
            }
            other => assert!(!is_over, "{reduce}: {other:?}"),
        }
    }
}

#[test]
fn state_read_by_a_method_stays_unchanged() {
    let text = "let kept
        export const initialState = { n: 0, list: [{ n: 0 }] }
        export const methods = { go({ state }) { kept ??= state; return { n: kept.n, of: kept.list[0].n, now: state.n } } }
        export function reduce(state) { state.n++; state.list[0].n++ }";
    let (outcome, state) = after(&ScriptContainer::from_source("t.js", text).unwrap(), 3);
    let last = crate::common::action(outcome.into_iter().next_back().unwrap());
    assert_eq!((&*last, &*state.json().unwrap()), (r#"{"n":0,"of":0,"now":2}"#, r#"{"n":3,"list":[{"n":3}]}"#));
}

/// Changing the state does not affect a copy, a snapshot or a reader.
#[test]
fn earlier_states_stay_unchanged() {
    let container = container(
        "{ ...Object.fromEntries(Array.from({ length: 1000 }, (_, i) => ['k' + i, 0])), all: [] }",
        "(s, n) => { s['k' + n] = n; s.all.push(n) }",
    );
    let mut state = container.initial();
    let mut kept = Vec::new();
    for n in 0..100 {
        kept.push((state.clone(), state.json().unwrap()));
        crate::common::decide(&container, &mut state, "go", &json!([n]));
    }
    for (state, text) in kept {
        assert_eq!(container.restore(&mut &*crate::common::saved(&container, &state)).unwrap().json().unwrap(), text);
    }
}

/// Copying a thousand entries to change one is reported once, with the line and a suggested replacement.
#[test]
fn large_copies_for_small_changes_are_reported() {
    let text = "export const initialState = {
            accounts: Object.fromEntries(Array.from({ length: 2000 }, (_, i) => ['a' + i, i])),
            words: Array.from({ length: 1000 }, (_, i) => ({ i })),
        }
        const reducers = {
            object: (s) => { s.accounts = Object.fromEntries(Object.entries(s.accounts).map(([k, v]) => [k, k === 'a7' ? 0 : v])) },
            filter: (s, n) => ({ ...s, words: s.words.filter((w) => w.i !== n) }),
            map: (s, n) => { s.words = s.words.map((w) => w.i === n ? { i: -1 } : w) },
            reversed: (s) => { s.words = s.words.toReversed() },
            inPlace: (s, n) => { s.words[n].i = 5; s.words.push({}); delete s.accounts['a' + n] },
            lost: (s, n) => { ({ ...s, n }) },
            looked: (s, n) => { if ([...s.words].reverse()[0].i === n) s.n = n },
            spread: (s, n) => ({ ...s, words: [...s.words, n], accounts: { ...s.accounts, n } }),
            clone: (s, n) => { const t = structuredClone(s); t.words[n].i = 5; return t },
        }
        export const methods = { go: (_, how, n) => ({ how, n }) }
        export const reduce = (s, { how, n }) => reducers[how](s, n)";
    for (how, advice) in [
        (
            "object",
            "reduce copied state.accounts (2000 entries) to change 1, t.js:6; write: state.accounts[key] = value",
        ),
        ("filter", "reduce copied state.words (1000 entries) to change 1, t.js:7; write: state.words.splice(index, 1)"),
        ("map", "reduce copied state.words (1000 entries) to change 1, t.js:8; write: state.words[index] = item"),
        ("reversed", ""),
        ("inPlace", ""),
        ("spread", ""),
        (
            "clone",
            "reduce copied state.accounts (2000 entries) to change nothing, t.js:14; write: state.accounts[key] = value; reduce copied \
             state.words (1000 entries) to change 1, t.js:14; write: state.words[index] = item",
        ),
        ("lost", "a copy was changed, t.js:11, so the state is as it was: change the state in place"),
        ("looked", ""),
    ] {
        let options = Options { check: true, ..crate::common::patient() };
        let container = ScriptContainer::from_sources("t.js", [("t.js", text)], options).unwrap();
        let mut state = container.initial();
        for n in [3, 4] {
            crate::common::action(crate::common::decide(&container, &mut state, "go", &json!([how, n])));
        }
        assert_eq!(container.advice().join("; "), advice, "{how}");
    }
}

/// Runs each body as a reducer and as a mutation, ten in a row on one state, and applies the patches to a follower's state.
fn compare_with_mutations(bodies: &[String]) {
    let functions = Vec::from_iter(bodies.iter().map(|body| format!("(s) => {{ {body} }}")));
    let text = format!(
        "export const initialState = {STATE}
        const bodies = [{}]
        export const mutations = {{ mutate(c, nth) {{ bodies[nth](c.state) }} }}
        export const methods = {{ go: (_, nth) => nth }}
        export function reduce(state, nth) {{ bodies[nth](state) }}",
        functions.join(",\n")
    );
    let container = ScriptContainer::from_sources("t.js", [("t.js", text.as_str())], crate::common::patient()).unwrap();
    for (first, ten) in (0..).step_by(10).zip(bodies.chunks(10)) {
        let [mut reduced, mut mutated] = [container.initial(), container.initial()];
        let mut follower = container.restore(&mut mutated.json().unwrap().as_bytes()).unwrap();
        for (nth, body) in (first..).zip(ten) {
            crate::common::decide(&container, &mut reduced, "go", &json!([nth]));
            if let Decision::Action(action) = crate::common::decide(&container, &mut mutated, "mutate", &json!([nth])) {
                crate::common::apply(&container, &mut follower, &[action], 0).unwrap();
            }
            assert_eq!(mutated.json().unwrap(), reduced.json().unwrap(), "{body}");
            assert_eq!(follower.json().unwrap(), reduced.json().unwrap(), "{body}");
        }
    }
}

#[test]
fn a_mutation_changes_a_state_like_a_reducer() {
    compare_with_mutations(&Vec::from_iter(CASES.iter().map(|body| (*body).to_owned())));
}

mod slow {
    use super::*;

    #[test]
    fn any_program_does_the_same_as_a_mutation() {
        for (_, bodies) in generated_programs() {
            compare_with_mutations(&bodies);
        }
    }

    #[test]
    fn any_program_does_the_same_on_a_draft() {
        for (_, bodies) in generated_programs() {
            assert!(compare(&bodies) < bodies.len() / 5, "most of them are compared");
        }
    }
}

mod full {
    use super::*;

    /// Each program continues from the previous one's state, and must behave the same on that state restored from JSON.
    #[test]
    fn any_program_does_the_same_on_a_restored_state() {
        for (seed, bodies) in generated_programs() {
            let container = programs(&bodies, "return bodies[nth](state)");
            let mut grown = container.initial();
            for (nth, body) in bodies.iter().enumerate() {
                if nth % 10 == 0 {
                    grown = container.initial();
                }
                let mut restored = container.restore(&mut grown.json().unwrap().as_bytes()).unwrap();
                let outcome = [&mut grown, &mut restored].map(|state| {
                    let outcome = crate::common::decide(&container, state, "go", &json!([nth]));
                    format!("{outcome:?} {}", state.json().unwrap())
                });
                assert!(outcome[0] == outcome[1], "{body}\n     grown: {}\n  restored: {}", outcome[0], outcome[1]);
            }
            // The same in batches, and as a follower applies them.
            for ten in 0..20 {
                let mut state = container.initial();
                let mut actions = Vec::new();
                let mut calls: Vec<_> =
                    (ten * 10..ten * 10 + 10).map(|nth| call(&container, "go", &json!([nth]))).collect();
                while !calls.is_empty() {
                    let decided = container.decide_batch(&mut state, &crate::common::batch(0), calls.clone()).decisions;
                    calls.drain(..decided.len());
                    actions.extend(decided.into_iter().filter_map(|decision| match decision {
                        Decision::Action(action) => Some(action),
                        _ => None,
                    }));
                }
                let mut followed = container.restore(&mut container.initial().json().unwrap().as_bytes()).unwrap();
                let (first, rest) = actions.split_at(actions.len() / 3);
                crate::common::apply(&container, &mut followed, first, 0).unwrap();
                crate::common::apply(&container, &mut followed, rest, first.len() as u64).unwrap();
                assert!(state.json().unwrap() == followed.json().unwrap(), "seeds {seed} + {ten} * 10");
            }
        }
    }
}
