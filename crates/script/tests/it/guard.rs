//! The export `beforeMutation`.

use conflux_core::Container;
use conflux_core::runtime::Runtime;
use conflux_script::{Options, ScriptContainer};
use serde_json::json;

use crate::common::in_rooms::App;
use crate::common::{action, failure, rejection};

const CONTAINER: &str = "initialState: { n: 0 }, mutations: { add(c) { c.state.n++ } }";

/// Returns an application whose kind `shop` has this guard, and whose kind `user` has none.
fn guarded(guard: &str) -> App {
    App::new(&format!(
        "const shop = {{
           beforeMutation: {guard},
           initialState: {{ n: 0, list: [] }},
           tables: {{ shops: {{ from: '', columns: {{ n: 'integer' }} }} }},
           mutations: {{ add(c, again) {{ c.state.n++; if (again) c.also(c.room, 'add') }} }},
           internalMutations: {{ hidden(c) {{ c.state.n++ }} }},
           methods: {{ act: () => ({{}}) }},
           reduce() {{}},
         }}
         const user = {{
           initialState: {{ isBanned: false }},
           mutations: {{ ban(c) {{ c.state.isBanned = true }}, relay(c, name) {{ c.also('shop/1', name) }} }},
         }}
         export const rooms = {{ shop, user }}"
    ))
}

#[test]
fn a_ban_stops_the_public_calls_of_its_user() {
    let mut app = guarded("({ caller, read, reject }) => { if (read(`user/${caller}`).isBanned) reject('banned') }");
    action(app.call_as("anna", "user/anna", "ban", &json!([])));
    for name in ["add", "act"] {
        assert_eq!(rejection(app.call_as("anna", "shop/1", name, &json!([]))).message, "banned");
        assert_eq!(rejection(app.call_as("anna", "user/anna", "relay", &json!([name]))).message, "banned");
    }
    action(app.call_as("anna", "user/anna", "relay", &json!(["hidden"])));
    action(app.call_as("ben", "shop/1", "add", &json!([])));
    action(app.call("shop/1", "add", &json!([])));
    assert_eq!(app.json()["shop/1"]["n"], 3);
}

#[test]
fn a_guard_sees_the_call_and_its_mutations_state() {
    let mut app = guarded(
        "(c, name, args) => { if (c.state.n > 0) c.reject('no', [name, args, c.state.n, c.caller, c.room, c.time, c.count('shops', {})]) }",
    );
    let seen = rejection(app.call_as("anna", "shop/1", "add", &json!([true]))).data;
    assert_eq!(seen, Some(json!(["add", [], 1, "anna", "shop/1", 1_700_000_000_123_u64, 1])));
}

#[test]
fn a_guard_that_changes_or_returns_something_fails() {
    for (guard, message) in [
        ("() => false", "returned false, but must return nothing"),
        ("() => true", "returned true, but must return nothing"),
        ("async () => {}", "returned a Promise"),
        ("function* () {}", "must return nothing"),
        ("(c) => { c.state.n = 5 }", "read-only"),
        ("(c) => { c.state.list.push(1) }", "TypeError"),
        ("(c, name, args) => { args[0] = 1 }", "read-only"),
        ("(c) => { try { c.also('user/anna', 'ban') } catch {} }", "also is not available"),
        ("(c) => { c.schedule('id', 0, 'add') }", "schedule is not available"),
        ("(c) => { c.run('mail') }", "run is not available"),
        ("(c) => { c.each('shops', {}, 'add') }", "each is not available"),
    ] {
        let mut app = guarded(guard);
        let failure = failure(app.call_as("anna", "shop/1", "add", &json!([false])));
        assert!(
            failure.message.starts_with("beforeMutation") && failure.message.contains(message),
            "{guard}: {failure}"
        );
        assert_eq!((failure.at.as_deref(), app.json()), (Some("app.js:2"), json!({})), "{guard}");
    }
}

#[test]
fn a_guard_cannot_catch_its_rejection() {
    let mut app = guarded("(c) => { try { c.reject('no') } catch {} }");
    assert_eq!(rejection(app.call_as("anna", "shop/1", "add", &json!([]))).message, "no");
}

#[test]
fn new_code_is_refused_for_a_guard_that_would_not_run() {
    let guard = "export function beforeMutation() {}";
    for (text, message) in [
        (format!("export const rooms = {{ a: {{ {CONTAINER} }} }}\n{guard}"), "beside \"rooms\""),
        (format!("export default {{ {CONTAINER} }}\n{guard}"), "beside the default export"),
        (
            format!("export const rooms = {{ a: {{ default: {{ {CONTAINER} }}, beforeMutation() {{}} }} }}"),
            "beside the default",
        ),
        (format!("export default {{ {CONTAINER}, beforeMutations() {{}} }}"), "did you mean \"beforeMutation\""),
        (format!("export default {{ {CONTAINER}, beforeMutation: [() => {{}}] }}"), "must be one function"),
        ("export default { initialState: {}, mutations: { beforeMutation() {} } }".into(), "in \"mutations\""),
        (
            "module.exports = { methods: { go: () => 1 }, reduce: () => 0, beforeMutation() {} }".into(),
            "would never run",
        ),
    ] {
        let script = ScriptContainer::from_source("app.js", &text).unwrap();
        let mistake = script.check_new_code().unwrap_err().to_string();
        assert!(mistake.contains(message), "{text}: {mistake}");
    }
}

#[test]
fn stored_code_keeps_a_helper_of_that_name() {
    let text = format!("export default {{ {CONTAINER}, beforeMutation: () => 'a helper' }}");
    let new = ScriptContainer::from_source("app.js", &text).unwrap().with_editions().unwrap();
    assert!(new.users().has_guard() && new.of_edition(&new.edition().unwrap()).unwrap().users().has_guard());

    let edition = json!({"entry": "app.js", "files": {"app.js": text}, "rules": 5}).to_string();
    let stored = ScriptContainer::of_history(edition.as_bytes(), Options::default()).unwrap();
    let for_data = new.for_history(1, stored.code()).unwrap();
    assert_eq!(for_data.code(), stored.code());
    for script in [stored, for_data] {
        assert!(script.has_mutations() && !script.users().has_guard());
    }
}

#[test]
fn an_uploaded_script_is_stored_with_the_rules_that_it_needs() {
    let running = ScriptContainer::from_source("app.js", &format!("export default {{ {CONTAINER} }}")).unwrap();
    let running = running.with_editions().unwrap();
    let upload = |members: &str| {
        let text = format!("export default {{ {CONTAINER}, {members} }}");
        let edition = json!({"entry": "app.js", "files": {"app.js": text}, "is_new": true}).to_string();
        running.of_edition(edition.as_bytes())
    };
    for (members, rules) in [("/* no beforeMutation */", 5), ("['before' + 'Mutation']() {}", 6)] {
        let uploaded = upload(members).unwrap();
        let edition = uploaded.edition().unwrap();
        let stored: serde_json::Value = serde_json::from_slice(&edition).unwrap();
        assert_eq!((stored["rules"].as_u64(), stored.get("is_new")), (Some(rules), None));
        let again = uploaded.of_edition(&edition).unwrap();
        assert_eq!((again.code(), again.users().has_guard()), (uploaded.code(), rules == 6));
    }
    assert!(upload("beforeMutation: 1").is_err_and(|mistake| mistake.contains("must be one function")));
}
