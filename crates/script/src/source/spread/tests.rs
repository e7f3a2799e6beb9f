use std::time::Duration;

use super::{GLOBAL, is_quiet, rewrite};
use crate::base::stopwatch::CpuStopwatch;

/// Returns the rewritten text, with `$` standing for the global.
fn rewritten(text: &str) -> String {
    rewrite(text, false).map_or_else(|| text.to_owned(), |edited| edited.text.replace(GLOBAL, "$"))
}

#[test]
fn spread_copies_are_rewritten_as_calls() {
    for (text, expected) in [
        // Objects.
        ("x = { ...a }", "x = $.copy( a )"),
        ("x = {...a,}", "x = $.copy(a,)"),
        ("x = { ...a, k: 1 }", "x = $.put($.copy( a), 'k' , 1 )"),
        ("x = {...a, k: 1, l,}", "x = $.put2($.copy(a), 'k' , 1, 'l',l,)"),
        ("x = {...a, 'k': 1, 2: 3, l}", "x = $.puts($.copy(a), ('k') , 1, 2 , 3, 'l',l)"),
        ("x = {...a, [k]: 1, l, m}", "x = $.put2($.at($.copy(a), ( k) , 1), 'l',l, 'm',m)"),
        ("x = {...a, ...b, k, ...c}", "x = $.all($.put($.all($.copy(a), b), 'k',k), c)"),
        ("x = {...a, __proto__}", "x = $.at($.copy(a), '__proto__',__proto__)"),
        (
            "x = {...a, b: {...a.b, c: [...a.b.c, d]}}",
            "x = $.put($.copy(a), 'b' , $.put($.copy(a.b), 'c' , $.push($.list(a.b.c), d)))",
        ),
        ("x = {\n  // {\n  ...a, // ,\n  k: 1,\n}", "x = $.put($.copy(\n  // {\n  a), // ,\n  'k' , 1,\n)"),
        ("f = () => {return{...a}}", "f = () => {return/**/$.copy(a)}"),
        (
            "x = /[{...a}]/.test('{...a}') + `{...a} ${{...a}}` // {...a}",
            "x = /[{...a}]/.test('{...a}') + `{...a} ${$.copy(a)}` // {...a}",
        ),
        ("#!/bin/x {...a}\nx = {...é, ü}", "#!/bin/x {...a}\nx = $.put($.copy(é), 'ü',ü)"),
        // Lists.
        ("x = [...a]", "x = $.list(a)"),
        ("x = [...a, b]", "x = $.push($.list(a), b)"),
        ("x = [...a, b, c, ...d]", "x = $.append($.pushes($.list(a), b, c), d)"),
        ("x = [b, c, ...a, d]", "x = $.push($.append([b, c], a), d)"),
        // Rest.
        ("const { [id]: gone, ...rest } = a", "const { 0 : gone, 1:rest } = $.take1($.some(a),( id))"),
        ("let { b, 'c': d, ...rest } = a, e", "let { 0:b, 1 : d, 2:rest } = $.take2(a,'b',('c')), e"),
        ("var {...rest} = {...a}", "var {0:rest} = $.take0($.copy(a))"),
        // Object.assign.
        ("x = Object.assign({}, a, b)", "x = $.assign(Object,Object.assign,[{}, a, b])"),
    ] {
        assert_eq!(rewritten(text), expected);
        assert_eq!(rewritten(text).matches('\n').count(), text.matches('\n').count(), "{text}");
    }
}

#[test]
fn a_program_without_implicit_calls_gets_fused_rewrites() {
    for (text, expected) in [
        ("x = {...a, k: a.k + 1}", "x = $.set(a, 'k' , a.k + 1)"),
        ("x = {...a, [k]: {...a[k], n: 1}, l}", "x = $.set2(a, ( k) , $.set(a[k], 'n' , 1), 'l',l)"),
        ("x = {...a, k: f()}", "x = $.put($.copy(a), 'k' , f())"),
        ("x = {...a, k: n++}", "x = $.put($.copy(a), 'k' , n++)"),
        ("x = {...a, k: b = 1}", "x = $.put($.copy(a), 'k' , b = 1)"),
        ("x = {...a, k: delete a.b}", "x = $.put($.copy(a), 'k' , delete a.b)"),
        ("x = {...a, k: new B}", "x = $.put($.copy(a), 'k' , new B)"),
        ("x = {...a, k: b`c`}", "x = $.put($.copy(a), 'k' , b`c`)"),
        ("x = {...a, ...b}", "x = $.all($.copy(a), b)"),
    ] {
        assert_eq!(rewrite(text, true).unwrap().text.replace(GLOBAL, "$"), expected);
    }
    assert!(is_quiet("export const reduce = (state, action) => ({ ...state, n: action.n })"));
    for text in ["new Proxy(a, b)", "x = { get y() {} }", "x = { toString() {} }", "x = { [Symbol.iterator]: f }"] {
        assert!(!is_quiet(text), "{text}");
    }
}

#[test]
fn expressions_unsafe_to_rewrite_are_unchanged() {
    for text in [
        "",
        "...",
        "x = { k: 1, ...a }",
        "x = { ...a, f: () => 1 }",
        "x = { ...a, f: (function () {}) }",
        "x = { ...a, f: class {} }",
        "x = { ...a, f() {} }",
        "x = { ...a, get f() { return 1 } }",
        "x = { ...a, __proto__: b }",
        "x = { ...a, '__proto__': b }",
        "x = { ...a, \\u006b: b }",
        "x = [...a, , b]",
        "x = [, ...a]",
        "x = new {...a}.B()",
        "x = new [...a][0]",
        "({...a}) = b",
        "({...a} = b)",
        "[...a] = b",
        "f(...a)",
        "function f({ a, ...b }, ...c) {}",
        "for (const { a, ...b } of c);",
        "for (const { a, ...b } = c;;);",
        "({ a, ...b } = c)",
        "const { a, [b]: c, ...d } = e",
        "const { a = 1, ...b } = c",
        "const { a: { b }, ...c } = d",
        "const { [a()]: b, ...c } = d",
        "const { a,\n ...b } = c",
        "Object.assign({ a }, b)",
        "Object.assign(a, {}, b)",
        "Object?.assign({}, b)",
        "x = {...a",
        "x = {...a}}",
        "x = {...a,, b}",
        "with (a) x = {...b}",
        "x = {...a} // __conflux_spread",
    ] {
        assert_eq!(rewritten(text), text);
    }
}

#[test]
fn rewritten_functions_map_back_to_their_source() {
    let text = "const f = s => ({...s, k: [...s.k, 1]}), g = s => ({...s, 'k': 1}), h = [...a, s => [...s]]";
    let edited = rewrite(text, false).unwrap();
    for function in ["s => ({...s, k: [...s.k, 1]})", "s => ({...s, 'k': 1})", "s => [...s]"] {
        let alone = rewrite(function, false).unwrap().text;
        assert!(edited.text.contains(&alone), "{alone}");
        assert_eq!(edited.written(&alone), Some(function));
    }
    assert_eq!(edited.written("s => [...t]"), None);
}

mod full {
    use super::*;

    #[test]
    fn odd_texts_take_linear_time() {
        let bundle = include_str!("../../../tests/fixtures/redux-toolkit.bundle.js");
        assert!(rewritten(bundle).len() > bundle.len());
        for cut in (0..bundle.len()).step_by(2503) {
            let cut = bundle.ceil_char_boundary(cut);
            let _ = (rewrite(&bundle[..cut], false), rewrite(&bundle[cut..], true));
        }
        const DEPTH: usize = 10_000;
        for (open, close) in [
            ("[", "]"),
            ("(", ")"),
            ("{", "}"),
            ("[...", "]"),
            ("{...a, b:", "}"),
            ("`${", "}`"),
            ("(a,", ")"),
            ("({a,", "})"),
            ("a=>", ""),
            ("!", ""),
            ("a+", ""),
            ("a?b:", ""),
            ("if(a){", "}"),
            ("{...", "}.x"),
            ("new ", ""),
            ("'", ""),
            ("/", ""),
            ("é) ", ""),
        ] {
            for text in [
                format!("...{}", open.repeat(DEPTH)),
                format!("...{}", close.repeat(DEPTH)),
                format!("x = [...a]; x = {}1{}", open.repeat(DEPTH), close.repeat(DEPTH)),
            ] {
                let stopwatch = CpuStopwatch::start();
                let _ = rewrite(&text, true);
                assert!(!stopwatch.has_worked(Duration::from_secs(5)), "{open} {:?}", stopwatch.elapsed());
            }
        }
    }
}
