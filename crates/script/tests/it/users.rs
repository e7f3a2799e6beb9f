//! Callers, internal methods and views of scripts.

use conflux_core::{Caller, Container, Context, Random, ViewError};
use conflux_script::ScriptContainer;
use serde_json::json;

const GAME: &str = "
    export const initialState = { hands: { anna: ['QH'], bob: ['2C'] }, isDealt: false }
    const known = new WeakMap()
    const who = (context) => known.get(context) ?? known.set(context, { caller: context.caller, claims: context.claims }).get(context)
    export const methods = { who }
    export const internal = { deal: () => ({}) }
    export const reduce = (state) => state
    export const views = {
      hand: ({ state, caller, reject }) => state.hands[caller] ?? reject('not a player', 7),
      late: (context, extra) => (context.state.isDealt ? context.caller : extra),
      role: ({ claims }) => claims.role,
      memoized: ((seen) => (context) => seen.get(context) ?? seen.set(context, context.caller).get(context))(new WeakMap()),
      empty: () => new Error(),
      clock: () => Date.now(),
      dice: () => Math.random(),
      write({ state }) { state.hands.anna.push('AS') },
      endless() { for (;;); },
      huge: () => 'x'.repeat(2 ** 20),
    }
    export function disguise(state, caller, random) { state.hands.bob = [String(random())] }
";

fn anna() -> Caller {
    Caller::new("anna").unwrap().with_claims(json!({"role": "host"}).as_object().unwrap()).unwrap()
}

#[test]
fn a_method_sees_its_caller_and_not_the_previous_one() {
    let game = ScriptContainer::from_source("game.js", GAME).unwrap();
    let anna = anna();
    let who = |caller| {
        let context = Context::for_tests().with_caller(caller);
        game.decide(&game.initial(), game.method("who", vec![]).unwrap(), &context).unwrap().unwrap().json().to_owned()
    };
    assert_eq!(who(Some(&anna)), r#"{"caller":"anna","claims":{"role":"host"}}"#);
    assert_eq!(who(None), r#"{"caller":null,"claims":null}"#);
    assert_eq!(game.methods(), ["who", "deal"]);
    assert_eq!(
        ["who", "deal"].map(|name| game.users().allows(&game.method(name, vec![]).unwrap()).is_ok()),
        [true, false]
    );
}

#[test]
fn a_view_is_shared_unless_it_reads_the_user() {
    let game = ScriptContainer::from_source("game.js", GAME).unwrap();
    let run = |name, caller: &Caller| {
        let run = game.users().run(name, &game.initial(), caller, &[json!(5)]);
        (run.value, run.is_shared)
    };
    assert_eq!(run("hand", &anna()), (Ok(r#"["QH"]"#.into()), false));
    assert_eq!(run("role", &anna()), (Ok(r#""host""#.into()), false));
    assert_eq!(run("late", &anna()), (Ok("5".into()), true));
    for id in ["anna", "bob"] {
        assert_eq!(run("memoized", &Caller::new(id).unwrap()), (Ok(format!("{id:?}")), false));
    }
    assert_eq!(run("empty", &anna()).0, Err(ViewError::Rejected("Error without a message".into())), "no file is named");
    let stranger = run("hand", &Caller::new("eve").unwrap());
    assert!(matches!(&stranger, (Err(ViewError::Rejected(it)), false) if it.data == Some(json!(7))), "{stranger:?}");
    for (name, expected) in [
        ("clock", "in a view"),
        ("dice", "in a view"),
        ("write", "TypeError"),
        ("endless", "ran longer"),
        ("huge", "bytes"),
    ] {
        let (value, _) = run(name, &anna());
        assert!(matches!(&value, Err(ViewError::Failed(it)) if it.message.contains(expected)), "{name}: {value:?}");
    }
    assert_eq!(run("hand", &anna()).0, Ok(r#"["QH"]"#.into()), "failures leave nothing behind");
}

#[test]
fn disguise_changes_a_copy() {
    let game = ScriptContainer::from_source("game.js", GAME).unwrap();
    let disguised = game.users().disguised(&game.initial(), &anna(), &mut Random::new(1)).unwrap().unwrap();
    assert!(!disguised.json().unwrap().contains("2C") && game.initial().json().unwrap().contains("2C"));
}

#[test]
fn malformed_views_and_internal_exports_are_ignored() {
    let base = "export const initialState = 0, methods = { go: () => 1 }, reduce = (state) => state;";
    for more in [
        "export const views = 17",
        "export const internal = { a() {} }",
        "export const views = { a() {} }, internal = { go() {} }",
    ] {
        let script = ScriptContainer::from_source("old.js", &format!("{base} {more}")).unwrap();
        assert_eq!((script.methods(), script.users().views().count()), (vec!["go".to_owned()], 0), "{more}");
        assert!(script.users().allows(&script.method("go", vec![]).unwrap()).is_err());
    }
}

#[test]
fn a_compiled_module_with_views_gets_its_context() {
    let text = "exports.initialState = 0; exports.reduce = (state) => state; exports.views = { a: () => 1 };
        exports.methods = { book({ state, caller, reject }, seat) { return { caller, seat } } }";
    let script = ScriptContainer::from_source("app.cjs", text).unwrap();
    let anna = anna();
    let call = script.method("book", vec![json!(12)]).unwrap();
    let action = script.decide(&script.initial(), call, &Context::for_tests().with_caller(&anna)).unwrap().unwrap();
    assert_eq!(action.json(), r#"{"caller":"anna","seat":12}"#);
}

#[test]
fn a_lone_surrogate_in_a_view_is_replaced() {
    let shown = |value: &str| {
        let text = format!(
            "export const initialState = {{ name: '😀', all: Object.fromEntries([...Array(99).keys()].map((n) => ['k' + n, n])) }}
            export const methods = {{ go: () => null }}
            export const reduce = (state) => state
            export const views = {{ v({{ state }}) {{ const [high, low] = state.name.split(''); return {value} }} }}"
        );
        let script = ScriptContainer::from_source("t.js", &text).unwrap();
        script.users().run("v", &script.initial(), &anna(), &[]).value.map_err(|error| error.to_string())
    };
    assert_eq!(shown("[high, low + high, state.name, '한']").unwrap(), r#"["�","��","😀","한"]"#);
    assert_eq!(shown("{ [high]: 1, a: 2, [low]: 3 }").unwrap(), r#"{"�":3,"a":2}"#);
    assert!(shown("{ ...state.all, [high]: [{ [low]: low }] }").unwrap().ends_with(r#""k98":98,"�":[{"�":"�"}]}"#));
    assert!(shown("[high, NaN]").unwrap_err().contains("NaN at view[1]"));
}

#[cfg(unix)]
#[test]
fn a_stalled_thread_does_not_use_up_a_time_limit() {
    use std::time::Duration;

    const LIMIT: Duration = Duration::from_millis(100);
    let text = "export const initialState = 0
        export const methods = { go: () => null }
        export const reduce = (state) => state
        export const views = { v() { for (let i = 0; i < 1e5; i++); return 1 }, endless() { for (;;); } }";
    let options = conflux_script::Options { method_time: LIMIT, ..Default::default() };
    let script = ScriptContainer::from_sources("t.js", [("t.js", text)], options).unwrap();
    let run = |name| script.users().run(name, &script.initial(), &anna(), &[]).value.map_err(|error| error.to_string());
    assert!(run("endless").unwrap_err().contains("ran longer than 100ms"));
    // The script calls this hook once it has run for a millisecond.
    assert_eq!(conflux_core::long::watched(|| std::thread::sleep(2 * LIMIT), || run("v")), Ok("1".into()));
}
