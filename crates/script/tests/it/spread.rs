//! Tests that rewritten copies behave like the original syntax.

use std::fmt::Write as _;

use crate::common::{action, go, patient};
use conflux_script::ScriptContainer;
use serde_json::{Value, json};

/// Fixtures for the expressions, which log every observable effect.
const WORLD: &str = r"
let log = []
const t = (name, value = name) => { log.push('t ' + String(name)); return value }
const seen = (name, target) => new Proxy(target, {
  get(o, k, r) { log.push(name + ' get ' + String(k)); return Reflect.get(o, k, r) },
  has(o, k) { log.push(name + ' has ' + String(k)); return Reflect.has(o, k) },
  ownKeys(o) { log.push(name + ' keys'); return Reflect.ownKeys(o) },
  getOwnPropertyDescriptor(o, k) { log.push(name + ' own ' + String(k)); return Reflect.getOwnPropertyDescriptor(o, k) },
})
const items = (name, ...all) => ({ *[Symbol.iterator]() { log.push(name + ' begins'); for (const x of all) { log.push(name + ' ' + x); yield x } log.push(name + ' ends') } })
const named = (name) => ({ toString() { log.push('name ' + name); return name } })
const sym = Symbol('sym'), inner = { deep: [1, 2], more: { x: 1 } }
const a = { one: 1, two: { x: 2 }, 7: 'seven', toString: 5, [sym]: 'symbol' }
const b = { two: 'b', three: inner, ['__proto__']: 'own', 3: 3 }
const p = seen('p', { one: 1, z: inner, get got() { return log.length } }), q = seen('q', { two: 2, z: 0 })
const list = [1, 'two', inner], holes = [1, , 3], none = undefined, nil = null
const gets = { get x() { log.push('x'); return log.length }, get y() { log.push('y'); throw new Error('y') } }
let n = 0
const id = 'two', at = { id: 'one', get key() { log.push('key'); return 'two' } }
const kept = new Map()
const show = (value) => {
  if (typeof value === 'function') return 'function ' + value.name + '/' + value.length + ' ' + value
  if (typeof value === 'symbol') return String(value)
  if (typeof value !== 'object' || value === null) return typeof value + ' ' + (Object.is(value, -0) ? '-0' : String(value))
  if (value === inner || value === a || value === b || value === list || value === p || value === q) return 'same'
  const prototype = Object.getPrototypeOf(value)
  const kind = prototype === Object.prototype ? '' : prototype === Array.prototype ? 'list' : 'odd '
  return kind + '{' + Reflect.ownKeys(value).map((key) => {
    const { value: of, writable, enumerable, configurable, get } = Object.getOwnPropertyDescriptor(value, key)
    return String(key) + ':' + (get ? 'get ' : '') + (kind === 'list' && key === 'length' ? '' : +writable + +enumerable + +configurable) + show(of)
  }).join() + '}'
}
const run = (f) => {
  log = []
  n = 0
  let result
  try { result = show(f()) } catch (error) {
    result = error instanceof Error ? error.name + ': ' + error.message + (error.stack.match(/t\.m?js:\d+/) ?? '') : 'threw ' + show(error)
  }
  return [result, log.join()]
}
";

/// The same fixtures without code that runs on property reads, so that the rewrite can use fewer calls.
const QUIET: &str = r"
const inner = { deep: [1, 2], more: { x: 1 } }, at = { id: 'one', key: 'two', n: 5 }, none = undefined
const a = { one: 1, two: { x: 2 }, 7: 'seven' }, b = { two: 'b', three: inner, ['__proto__']: 'own', 3: 3 }
const list = [1, 'two', inner], gets = { x: 1, y: list }, p = { one: 1, z: inner }, q = { two: 2, z: 0 }
const id = 'two', sym = Symbol('sym')
let n = 0
const t = (name, value = name) => { n++; return value }, named = (name) => [name], items = (name, ...all) => all, holes = [1, , 3]
const run = (f) => {
  n = 0
  try {
    const value = f()
    return [typeof value, JSON.stringify(value) ?? null, Object(value)[sym] === list, n]
  } catch (error) { return [error.name, error.message, error.stack.match(/t\.m?js:\d+/)[0], n] }
}
";

/// Returns the result of each function, with or without rewriting.
fn results(world: &str, functions: &[String], is_rewritten: bool) -> Vec<Value> {
    let mut text = format!(
        "{world}export const initialState = 0, reduce = () => 0\nexport const methods = {{ go: () => ({{ type: 'X', all: all.map(run) }}) }}\n\
         const all = ["
    );
    for function in functions {
        writeln!(text, "{function},").expect("writing to memory cannot fail");
    }
    // A file that names the loader's own global is left alone.
    text += if is_rewritten { "] // as it is" } else { "] // __conflux_spread" };
    let loaded = ScriptContainer::from_sources("t.mjs", [("t.mjs", text.as_str())], patient());
    let container = loaded.unwrap_or_else(|error| panic!("{error}\n{text}"));
    let action: Value = serde_json::from_str(&action(go(&container))).unwrap();
    action["all"].as_array().unwrap().clone()
}

fn assert_same(functions: &[String]) {
    assert_same_in(WORLD, functions);
}

fn assert_same_in(world: &str, functions: &[String]) {
    let expected = results(world, functions, false);
    let results = results(world, functions, true);
    let mut wrong = String::new();
    for ((function, expected), result) in functions.iter().zip(&expected).zip(&results) {
        if expected != result {
            write!(wrong, "{function}\n  is        {expected}\n  rewritten {result}\n").unwrap();
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert_eq!(expected.len(), functions.len());
}

const EXPRESSIONS: &[&str] = &[
    // Objects.
    "{ ...a }",
    "{...a,}",
    "{ ...a, one: 5, four: 4 }",
    "{ ...a, 'one': 5, \"f o\": 4, 8: 8, 0x10: 16, 1e3: 1, .5: 2, 10n: 3 }",
    "{ ...a, [id]: 5, [sym]: 6, [`${id}!`]: 7, [1 + 1]: 8, [null]: 9 }",
    "{ ...a, id, n, log }",
    "{ ...a, id, }",
    "{ ...a, toString: 1, valueOf: 2, hasOwnProperty, constructor: 3 }",
    "{ ...a, __proto__: b }",
    "{ ...a, '__proto__': b }",
    "{ ...a, ['__proto__']: b }",
    "{ ...a, ['__pro' + 'to__']: b }",
    "{ ...a, \\u005f_proto__: b }",
    "{ ...b, ...b }",
    "{ ...JSON.parse('{\"__proto__\":1,\"x\":2}') }",
    "{ ...a, ...b, ...p }",
    "{ ...a, two: 1, ...b, two: 2, ...q, one: 3 }",
    "{ ...a, f() {}, get g() { return 1 }, set g(to) {} }",
    "{ ...a, f: () => 1, g: function () {}, h: class {} }",
    "{ ...a, f: (() => 1) }",
    "{ ...a, f: (0, () => 1), g: function named() { return { ...a } } }",
    "{ ...none, ...nil, x: 1 }",
    "{ ...'text', ...5, ...true, ...list, ...sym }",
    "{ x: 1, ...a, one: 2 }",
    "{ ...p, x: t('x'), [t('key')]: t('y'), ...q, [named('z')]: t('w') }",
    "{ ...a, [named('k')]: n, l: n }",
    "{ ...a, [named('k')]: 5 }",
    "{ ...a, [{ toString() { n = 5; return 'k' } }]: n }",
    "{ ...a, [{ toString() { return {} } }]: t('never') }",
    "{ ...a, [{ [Symbol.toPrimitive]: (hint) => sym }]: t('hint') }",
    "{ ...{ get x() { n++; return n } }, y: n, z: ++n }",
    "{ ...gets }",
    "{ ...gets, x: t('never') }",
    "{ ...none.x }",
    "{ ...none.x, y: t('never') }",
    "{ ...a, x: none.x.y, y: t('never') }",
    "{ ...t('a', a), x: t('x'), ...t('b', b) }",
    "{ ...missing, x: missing2 }",
    "{ ...a, x: missing2 }",
    "{ ...p }.z === inner",
    "{ ...a }.two === a.two",
    "{ ...a, two: { ...a.two, x: { ...b, y: [...list, { ...a, x: 1 }] } } }",
    "{ ...(n ? a : b), x: n ? { ...a } : [...list] }",
    "{ ...a, x: (n = 1, { ...a, n }) }",
    "{ ...a && b, x: 1 }",
    "{ ...a, x: 1 }.x + { ...a, x: 2 }.x",
    "{ ...a, /* , } */ x /* : */ : /* ... */ 1 /* , */ , /* y */ }",
    "{ ...a, a1: 1, a2: 2, a3: 3, a4: t(4), a5: 5, a6: 6, a2: 7 }",
    "{ ...{ ...{ ...a, x: 1 }, y: 2 }, z: 3 }",
    "typeof { ...a }",
    "typeof[...list]",
    "{ ...a, x: 'x' in{ ...a, x: 1 } }",
    "new { ...a, C: class C { constructor(x) { this.x = x } } }.C(1)",
    "new { ...{ C: function C(x) { this.x = x } }, y: 1 }.C(1)",
    "new (({ ...{ C: function C(x) { this.x = x } }, y: 1 }).C)(1)",
    "new [...[Date]][0](0).getTime()",
    "{ ...{ f() { return this.x } }, x: 1 }.f()",
    "{ ...a, x: 1 }?.x",
    "delete { ...a, x: 1 }.x",
    "({ ...a, x: 0 }.x = 5)",
    "({ ...a, x: 0 }).x++",
    "`${{ ...a, toString: () => 'text' }} ${[...list, 5]}`",
    "((x = { ...a, y: 1 }, ...z) => [x, z])()",
    "(({ x = { ...a, y: 1 }, ...z }) => [x, z])({ y: 2 })",
    "(() => { let x, y; ({ x, ...y } = { ...a, x: 1 }); return [x, y] })()",
    "(() => { let x, y; [x, ...y] = [...list, 1]; return [x, y] })()",
    "(() => { let x, y; [x, { ...y }] = [1, a]; return [x, y] })()",
    "(() => { for (const { x, ...y } of [{ ...a, x: 1 }]) return [x, y] })()",
    "(() => { for (let { x, ...y } = { ...a, x: 1 }; ;) return [x, y] })()",
    "(() => { try { throw { ...a, x: 1 } } catch ({ x, ...y }) { return [x, y] } })()",
    "[...(function* () { const x = { ...a, y: yield 1, z: yield { ...b, n } }; yield x })()]",
    "(function () { return { ...arguments, x: this, y: new.target } })(1, 2)",
    "(function () { return{...a} })()",
    "(() => { const f = (s) => ({ ...s, k: 1 }), g = (s) => ({ ...s, 'k': 1 }), h = (s) => ({...s,[id]:[...s.x,{...s}]}); return [f, g, h] })()",
    "(() => { class A { static m(s) { return { ...s, k: 1 } } }; return [A, A.m] })()",
    "(() => Function.prototype.toString)()",
    "(() => `${Function.prototype.toString.call((s) => [...s])}`)()",
    "(() => Function.prototype.toString.call(5))()",
    // Lists.
    "[...list]",
    "[...list,]",
    "[...list, ]",
    "[...list, 1]",
    "[...list, 1, 2, t(3)]",
    "[0, ...list]",
    "[0, 1, ...list, 2]",
    "[0, 1, 2, 3, ...list, 4, 5]",
    "[...list, ...list]",
    "[...list, 1, ...list, 2, ...list]",
    "[...list.slice(0, 1), 'new', ...list.slice(2)]",
    "[...list, , 5]",
    "[, ...list]",
    "[...holes, 5]",
    "[0, ...holes]",
    "[0, 1, 2, ...holes]",
    "[...'a🍕b', ...new Set([1, 2])]",
    "[...items('i', 1, 2), t('x'), ...items('j', 3), t('y')]",
    "[t('x'), t('w'), ...items('i', 1, 2), t('y')]",
    "[t('x'), t('v'), t('w'), ...items('i', 1, 2), t('y')]",
    "[...none]",
    "[...nil, t('never')]",
    "[...{ [Symbol.iterator]() { return 5 } }]",
    "[...{ [Symbol.iterator]: () => ({ next() { throw new Error('next') }, return() { log.push('return'); return {} } }) }, 1]",
    "[0, ...{ [Symbol.iterator]: () => ({ next() { throw new Error('next') }, return() { log.push('return'); return {} } }) }]",
    "[...none.x, t('never')]",
    "[...list, none.x.y]",
    "[...list, () => 1, function () {}, class {}]",
    "[...list][2] === inner",
    "[...list, ...new Array(20000).fill(0)].length",
    "[...new Array(20000).fill(1), ...list, 4].length",
    "[...[...[...list, 1], 2], [...[3]]]",
    "[...p]",
    "Math.max(...[...[1, 2], 3], ...[4, ...[5]])",
    "[...(n = 3, [n]), n++, n, ...[n++], n]",
    "[[...list, 1], { ...a, x: [...list, 2] }, ...[...list]].flat()",
    "[...[function () { return this.length }], 1][0]()",
    // Rest.
    "(() => { const { one, ...rest } = a; return [one, rest] })()",
    "(() => { const { ...rest } = a; return rest })()",
    "(() => { const { one: x, ['two']: y, ...rest } = a; return [x, y, rest] })()",
    "(() => { const { [id]: gone, ...rest } = a; return [gone, rest] })()",
    "(() => { const { [at.id]: gone, ...rest } = a; return [gone, rest] })()",
    "(() => { const { [at.key]: gone, one, ...rest } = p; return [gone, one, rest] })()",
    "(() => { const { one, [at.key]: gone, ...rest } = p; return [gone, one, rest] })()",
    "(() => { const { [at.key]: gone, ...rest } = none; return [gone, rest] })()",
    "(() => { const { [none.x]: gone, ...rest } = nil; return [gone, rest] })()",
    "(() => { const { [none.x]: gone, ...rest } = a; return [gone, rest] })()",
    "(() => { const { one, ...rest } = none; return [one, rest] })()",
    "(() => { const { ...rest } = nil; return rest })()",
    "(() => { const { one = t('no'), missing = t('yes'), ...rest } = p; return [one, missing, rest] })()",
    "(() => { const { two: { x }, ...rest } = a; return [x, rest] })()",
    "(() => { const { z: [x], ...rest } = p; return [x, rest] })()",
    "(() => { const { [named('one')]: x, ...rest } = p; return [x, rest] })()",
    "(() => { const key = named('one'), { [key]: x, ...rest } = p; return [x, rest] })()",
    "(() => { const { one, z, ...rest } = p, { two, ...more } = q; return [one, z, rest, two, more] })()",
    "(() => { const { one, two, 7: x, ...rest } = a; return [one, two, x, rest] })()",
    "(() => { let { [x]: x, ...rest } = a; return [x, rest] })()",
    "(() => { var { [x]: x, ...rest } = a; return [x, rest] })()",
    "(() => { const { length, ...rest } = 'text'; return [length, rest] })()",
    "(() => { const { length, 0: x, ...rest } = list; return [length, x, rest] })()",
    "(() => { const { toString, __proto__, ...rest } = a; return [toString, rest, __proto__ === Object.prototype] })()",
    "(() => { const { one, ...rest } = { ...a, x: 1, ...p }; return [one, rest] })()",
    "(() => { const { 'one': x, \"two\": y, ...rest } = a, z = { ...rest, x }; return [x, y, rest, z] })()",
    "(() => { const { [sym]: x, ...rest } = a; return [x, rest] })()",
    "(() => { const { one, ...rest } = gets; return [one, rest] })()",
    "(() => { const { x, ...{ y } } = a })",
    // Object.assign.
    "Object.assign({}, a, b)",
    "Object.assign({}, a, b,)",
    "Object.assign({})",
    "Object.assign({ }, p, t('x', { x: 1 }), ...[q, a])",
    "Object.assign({ x: 1 }, a)",
    "Object.assign(t('o', {}), a)",
    "Object.assign( /* , */ { /* } */ } /* ( */ , { ...a, x: 1 } /* ) */ )",
    "Object.assign({}, none, nil, 5, 'ab')",
    "Object.assign({}, none.x)",
    "Object.assign({}, gets)",
    "Object.assign({}, a).two === a.two",
    "Object.assign({}, Object.assign({}, a, { x: 1 }), { y: Object.assign({}, b) })",
    "Object?.assign({}, a)",
    "Object.assign?.({}, a)",
    "(() => { const Object = { assign(...all) { return [this === Object, all] } }; return Object.assign({}, a) })()",
    "(() => { const Object = {}; return Object.assign({}, t('x')) })()",
    "(() => { const Object = none; return Object.assign({}, t('x')) })()",
    "new Object.assign({}, a)",
];

#[test]
fn rewritten_expressions_behave_like_the_originals() {
    let functions: Vec<_> = EXPRESSIONS
        .iter()
        .filter(|expression| !expression.contains("...{ y }"))
        .flat_map(|expression| {
            // Also test a multi-line version, in which errors must name the same line.
            let lines = format!("() => (\n{}\n)", expression.replace(", ", ",\n").replace("{ ...", "{\n..."));
            [format!("() => ({expression})"), lines]
        })
        .collect();
    assert_same(&functions);
}

/// A seeded generator of expressions.
struct Generator(u64);

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn one<'a>(&mut self, of: &[&'a str]) -> &'a str {
        of[self.below(of.len())]
    }

    fn object(&mut self, depth: usize) -> String {
        if depth == 0 {
            return self.one(&["a", "b", "p", "q", "at", "inner", "none", "gets", "t('o', a)", "list"]).into();
        }
        let next = depth - 1;
        if self.below(6) == 0 {
            return format!("Object.assign({{}}, {}, {})", self.object(next), self.object(next));
        }
        if self.below(6) == 0 {
            let from = self.object(next);
            let key = self.one(&["one", "two: x", "[id]: x", "[at.key]: x", "7: x", "'z': x"]);
            return format!("(() => {{ const {{ {key}, ...rest }} = {from}; return rest }})()");
        }
        let mut parts = vec![format!("...{}", self.object(next))];
        for _ in 0..self.below(6) {
            let part = match self.below(8) {
                0 | 1 => format!("...{}", self.object(next)),
                2 => self.one(&["id", "n", "list"]).into(),
                3 => format!(
                    "[{}]: {}",
                    self.one(&["id", "at.key", "named('k')", "sym", "n++", "'x'", "list"]),
                    self.any(next)
                ),
                _ => format!("{}: {}", self.one(&["one", "x", "'y'", "7", "toString", "two"]), self.any(next)),
            };
            parts.push(part);
        }
        if self.below(8) == 0 {
            let last = parts.len() - 1;
            parts.swap(0, last);
        }
        format!("{{{}{}}}", parts.join(self.one(&[", ", ",", ",\n"])), self.one(&["", ",", " "]))
    }

    fn list(&mut self, depth: usize) -> String {
        if depth == 0 {
            return self
                .one(&["list", "holes", "items('i', 1, n)", "'text'", "[]", "t('l', list)", "new Set(list)"])
                .into();
        }
        let parts: Vec<_> = (0..1 + self.below(5))
            .map(|_| if self.below(2) == 0 { format!("...{}", self.list(depth - 1)) } else { self.any(depth - 1) })
            .collect();
        format!("[{}{}]", parts.join(self.one(&[", ", ",", " ,\n"])), self.one(&["", ",", " "]))
    }

    fn any(&mut self, depth: usize) -> String {
        match self.below(5) {
            0 | 1 => self.object(depth),
            2 => self.list(depth),
            3 => format!("t('v', {})", self.object(depth)),
            _ => self
                .one(&["1", "n", "n++", "t('u')", "() => n", "none?.x", "at.key", "'text'", "(n, 5)", "null"])
                .into(),
        }
    }
}

#[test]
fn errors_name_the_value_that_cannot_be_spread() {
    // The error must name the spread's own line. The engine names the previous one.
    let functions = ["() => [1, ...5]", "() => [1, 2, 3, ...{}]", "() => [...[], ...{}]"];
    assert_same(&functions.map(str::to_owned));
}

#[test]
fn rewriting_preserves_commonjs_and_its_first_line() {
    let text = "#!/usr/bin/env node {...a\nconst é = { ...{ ü: 'ß' }, x: 1 }\n\
        module.exports = { methods: { go(...all) { return { type: 'X', é: { ...é, y: [...all, 1] } } } }, reduce: (s) => ({ ...s }) }";
    let container = ScriptContainer::from_source("t.js", text).unwrap();
    let generated: Value = serde_json::from_str(&action(go(&container))).unwrap();
    assert_eq!(generated, json!({ "type": "X", "é": { "ü": "ß", "x": 1, "y": [1] } }));
}

#[test]
fn deeply_nested_copies_load() {
    for depth in [50, 90, 150, 250] {
        let nested = format!("{}1{}", "{...a, x: 1, ...a, b: ".repeat(depth), "}".repeat(depth));
        assert_same(&[format!("() => JSON.stringify({nested}).length")]);
    }
}

#[test]
fn syntax_errors_refer_to_the_original_source() {
    for text in [
        "const x = {...a\nexport const y = 1",
        "let x = {...{}}\nlet x = 1\nexport default x",
        "x = ({...a}) = 5; export default 1",
    ] {
        let message =
            |text: &str| ScriptContainer::from_source("t.js", text).err().expect("it does not load").to_string();
        assert_eq!(message(text), message(&format!("{text} // __conflux_spread")), "{text}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn random_nested_copies_behave_like_the_originals() {
        for seed in 0..15 {
            let mut generated = Generator(seed);
            let functions: Vec<_> = (0..100).map(|nth| format!("() => ({})", generated.any(1 + nth % 4))).collect();
            assert_same(&functions);
            let quiet: Vec<_> = functions.iter().map(|function| function.replace("toString", "text")).collect();
            assert_same_in(QUIET, &quiet);
        }
    }
}
