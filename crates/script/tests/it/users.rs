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
      empty() { throw new Error() },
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
    let (game, anna) = (ScriptContainer::from_source("game.js", GAME).unwrap(), anna());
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
    for (name, says) in [
        ("clock", "in a view"),
        ("dice", "in a view"),
        ("write", "TypeError"),
        ("endless", "ran longer"),
        ("huge", "bytes"),
    ] {
        let (value, _) = run(name, &anna());
        assert!(matches!(&value, Err(ViewError::Failed(it)) if it.message.contains(says)), "{name}: {value:?}");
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
fn exports_of_these_names_in_another_form_are_ignored() {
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
    let (script, anna) = (ScriptContainer::from_source("app.cjs", text).unwrap(), anna());
    let call = script.method("book", vec![json!(12)]).unwrap();
    let action = script.decide(&script.initial(), call, &Context::for_tests().with_caller(&anna)).unwrap().unwrap();
    assert_eq!(action.json(), r#"{"caller":"anna","seat":12}"#);
}
