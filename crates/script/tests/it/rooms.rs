//! Rooms, effects and presence of scripts.

use std::time::Duration;

use conflux_core::laps::{self, Lap};
use conflux_core::room_access::NEEDS_ROOM;
use conflux_core::runtime::Submission;
use conflux_core::{Call, Caller, Container, Decision, EffectOutcome, Payload, Random, Requester, RoomName};
use conflux_script::{Action, Method, Options, ScriptContainer, ScriptState};
use serde_json::{Value, json};

use crate::common::{ScriptDecision, action, apply, batch, failure, origin, saved};

const GAME: &str = "
    export const rooms = true
    export const initialState = { n: 0 }
    export const methods = {
      set: (context, more) => more,
      draw: ({ room, random }) => ({ room, drawn: random() }),
    }
    export const internal = {
      sent: (context, id, outcome) => ({ outbox: {}, outcome }),
      presence: (context, here) => ({ here }),
    }
    export function reduce(state, action) {
      state.n++
      if (action.throws) throw new TypeError('no')
      while (action.loops);
      Object.assign(state, action)
    }
    export const views = { mine: ({ state, room }) => [room, state.n] }
    export const disguise = (state) => { state.n = -1 }
    export const invariant = ({ isBroken }) => !isBroken
    export const wake = ({ at }) => at && { at, method: 'draw' }
    export const effects = ({ outbox }) => outbox
    export const present = ({ here = [] }) => here
    export function ended({ isOver, hangs }) { while (hangs); return isOver }
";

/// Loads a script whose time limit is counted in steps, so that a busy machine does not reach it.
fn load(text: &str) -> ScriptContainer {
    let options = Options { method_time: Duration::from_millis(2), count_steps: true, ..Options::default() };
    ScriptContainer::from_sources("game.js", [("game.js", text)], options).unwrap()
}

fn room(name: &str) -> RoomName {
    RoomName::new(name).unwrap()
}

fn set(name: &str, more: Value) -> Method {
    Method::new("set", vec![more]).in_room(&room(name))
}

/// Decides calls in as few batches as possible.
fn decide(game: &ScriptContainer, state: &mut ScriptState, methods: &[Method]) -> Vec<ScriptDecision> {
    let mut decisions = Vec::new();
    while decisions.len() < methods.len() {
        let calls = methods[decisions.len()..].iter().map(|method| Call { method: method.clone(), origin: origin() });
        decisions.extend(game.decide_batch(state, &batch(0), calls.collect()).decisions);
    }
    decisions
}

fn sent<T: Payload>(value: &T) -> T {
    let mut bytes = Vec::new();
    value.encode(&mut bytes).unwrap();
    T::decode(&bytes).unwrap()
}

#[test]
fn followers_and_snapshots_reach_the_leaders_rooms() {
    let game = load(GAME);
    let mut state = game.initial();
    let deep = (0..99).fold(json!(1), |inner, _| json!([inner]));
    let mut methods = vec![set("__proto__", json!({ "deep": deep }))];
    methods.extend((0..20).rev().map(|nth| set(&nth.to_string(), json!({}))));
    methods.extend([set("12", json!({})), Method::removal(&room("3")), Method::removal(&room("3"))]);
    let mut decisions = decide(&game, &mut state, &methods.iter().map(sent).collect::<Vec<_>>());
    assert!(matches!(decisions.pop(), Some(Decision::Nothing)), "the room is gone");
    let actions = decisions.iter().map(|decision| match decision {
        Decision::Action(action) => sent(action),
        other => panic!("{other:?}"),
    });
    let actions: Vec<Action> = actions.collect();
    assert_eq!(actions[21].to_json().unwrap(), json!({"room": "12", "action": {}}));
    assert_eq!(actions[22].to_json().unwrap(), json!({"room": "3", "removed": true}));

    let mut follower = game.initial();
    apply(&game, &mut follower, &actions, 0).unwrap();
    assert_eq!(follower, state);
    assert_eq!(game.restore(&mut &*saved(&game, &state)).unwrap(), state);
    let rooms = game.rooms().unwrap();
    assert_eq!((rooms.count(&state), rooms.names(&state).len()), (20, 20));
    assert!(rooms.contains(&state, &room("__proto__")) && !rooms.contains(&state, &room("3")));
    assert_eq!(state.to_json().unwrap()["12"], json!({"n": 2}));
    assert!(game.restore(&mut &b"[]"[..]).is_err());
}

#[test]
fn rooms_in_one_batch_draw_different_numbers() {
    let game = load(GAME);
    let draws = ["a", "b"].map(|name| Method::new("draw", vec![]).in_room(&room(name)));
    let mut state = game.initial();
    decide(&game, &mut state, &draws);
    let state = state.to_json().unwrap();
    assert_eq!((&state["a"]["room"], &state["b"]["room"]), (&json!("a"), &json!("b")));
    assert_ne!(state["a"]["drawn"], state["b"]["drawn"]);
}

#[test]
fn each_call_in_a_room_has_its_own_context() {
    let game = load(
        "export const rooms = true, initialState = null, reduce = (state, action) => action
        export const methods = { mark(context) { context.first ??= context.room; return [context.first] } }",
    );
    let mut state = game.initial();
    decide(&game, &mut state, &["a", "b"].map(|name| Method::new("mark", vec![]).in_room(&room(name))));
    assert_eq!(state.to_json().unwrap(), json!({"a": ["a"], "b": ["b"]}));
}

#[test]
fn failed_calls_change_and_create_no_room() {
    let game = load(GAME);
    let mut state = game.initial();
    let methods = [
        set("a", json!({})),
        set("a", json!({"loops": true})),
        set("new", json!({"loops": true})),
        set("a", json!({"throws": true})),
        set("new", json!({"throws": true})),
        set("b", json!({})),
        Method::new("draw", vec![]),
    ];
    let mut decisions = decide(&game, &mut state, &methods);
    assert_eq!(&*state.json().unwrap(), r#"{"a":{"n":1},"b":{"n":1}}"#);
    assert_eq!(failure(decisions.pop().unwrap()).message, NEEDS_ROOM);
}

#[test]
fn views_and_checks_see_one_room() {
    let game = load(GAME);
    let anna = Caller::new("anna").unwrap();
    let mut state = game.initial();
    decide(&game, &mut state, &[set("a", json!({})), set("b", json!({"isBroken": true}))]);
    let view = |state: &ScriptState, name: Option<&str>| {
        game.users().run_in(name.map(room).as_ref(), "mine", state, &anna, &[]).value.map_err(|it| it.to_string())
    };
    assert_eq!(view(&state, Some("a")).unwrap(), r#"["a",1]"#);
    assert_eq!(view(&state, Some("missing")).unwrap(), r#"["missing",0]"#);
    assert!(view(&state, None).unwrap_err().contains(NEEDS_ROOM));
    let disguised = game.users().disguised(&state, &anna, &mut Random::new(1)).unwrap().unwrap();
    assert_eq!(view(&disguised, Some("b")).unwrap(), r#"["b",-1]"#);
    assert!(game.invariant(&state).unwrap_err().contains(r#"room "b": it is false"#));
    assert!(game.sample(&mut Random::new(1)).unwrap().unwrap().room().is_some());
    assert!(game.users().allows(&Method::removal(&room("a"))).is_err());

    let options = Options { check: true, method_time: Duration::from_secs(60), ..Options::default() };
    let checked = ScriptContainer::from_sources("game.js", [("game.js", GAME)], options).unwrap();
    decide(&checked, &mut checked.initial(), &[set("a", json!({})), set("b", json!({"isBroken": true}))]);
    let reports = checked.reports();
    assert!(matches!(&reports[..], [only] if only.what.contains(r#"in "b" at 2"#)), "{reports:?}");
}

#[test]
fn a_failing_hook_affects_only_itself() {
    let game = load(GAME);
    let mut state = game.initial();
    let wrong = json!({"hangs": true, "at": 1, "here": [1], "outbox": {"x": {"run": "mail", "method": "set"}}});
    let right = json!({"isOver": true, "at": 5, "here": ["anna"]});
    decide(&game, &mut state, &[set("a", wrong), set("b", right)]);
    // The list ends after a room whose hook was stopped.
    let mut agendas = game.runtime().agendas(&state, &[Some(room("b")), Some(room("a"))], true, &[]);
    let a = agendas.pop().unwrap();
    let b = agendas.pop().unwrap();
    assert!(matches!(a.wake, Ok(Some(_))));
    assert!(a.listing.invalid[0].failure.message.contains("it must be in `internal`"));
    assert!(a.presence.err().unwrap().message.contains("an array of user ids"));
    assert!(a.is_ended.unwrap_err().message.contains("ended ran longer"));

    assert_eq!(format!("{:?}", b.wake.unwrap().unwrap().method), r#"draw() in "b""#);
    let presence = b.presence.unwrap().unwrap();
    assert_eq!(presence.users, ["anna"]);
    assert_eq!(format!("{:?}", (presence.method)(vec!["bob".into()], vec![])), r#"presence(["bob"],[]) in "b""#);
    assert!(b.is_ended.unwrap() && b.effects.unwrap().is_empty());
}

#[test]
fn an_outcome_is_recorded_only_once() {
    let game = load(GAME);
    let mut state = game.initial();
    let outbox = json!({"outbox": {"x": {"run": "mail", "args": [1], "method": "sent", "until": 1500}}});
    decide(&game, &mut state, &[set("a", outbox)]);
    let effect =
        game.runtime().agendas(&state, &[Some(room("a"))], true, &[]).pop().unwrap().effects.unwrap().pop().unwrap();
    assert_eq!((&*effect.kind, &*effect.arguments, effect.until), ("mail", "[1]", Some(Duration::from_millis(1500))));
    let unusable = (effect.method)(EffectOutcome::Result(json!(u64::MAX)));
    assert!(unusable.arguments().starts_with(r#"["x",{"error":"the work was done, but its result is unusable: "#));

    let method = (effect.method)(EffectOutcome::Result(json!(7)));
    assert!(game.runtime().is_effect_open(&state, &method, &effect.id));
    let calls = vec![Submission { method, origin: origin(), requester: Requester::Effect(effect.id) }; 2];
    let mut decisions = game.runtime().decide_calls(&mut state, &batch(1), calls).decisions;
    assert!(matches!(decisions.pop(), Some(Decision::Nothing)));
    assert_eq!(action(decisions.pop().unwrap()), r#"{"outbox":{},"outcome":{"result":7}}"#);
}

#[test]
fn an_upgrade_migrates_each_room() {
    let game = load(GAME);
    let mut state = game.initial();
    decide(&game, &mut state, &[set("a", json!({})), set("b", json!({"n": 5}))]);
    let newer = |migrate: &str| {
        load(&format!("{}\nexport const version = 2, migrate = {migrate}", GAME.replace("{ n: 0 }", "{ n: 0, m: 0 }")))
    };
    let earlier = state.clone();
    let refused = newer("(state) => state.n === 5 ? null : state");
    assert!(refused.take_over(&game, &mut state, true).unwrap_err().message.starts_with(r#"room "b": migrate"#));
    assert_eq!(state, earlier);
    newer("(state) => { state.n *= 2 }").take_over(&game, &mut state, true).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"a":{"n":2,"m":0},"b":{"n":10,"m":0}}"#);
}

/// Loads `GAME` as the kind `game`, beside the kind `notes`.
fn load_kinds(entry: &str) -> Result<ScriptContainer, String> {
    let notes = "export const initialState = [], methods = { note: (_, text) => ({ text }) }, views = { all: ({ state }) => state }
        export const reduce = (notes, { text }) => { notes.push(text) }";
    let entry = format!("import * as game from './game.js'\nimport * as notes from './notes.js'\n{entry}");
    let files = [("app.js", entry.as_str()), ("game.js", GAME), ("notes.js", notes)];
    let options = Options { method_time: Duration::from_secs(60), ..Options::default() };
    ScriptContainer::from_sources("app.js", files, options).map_err(|error| error.to_string())
}

const KINDS: &str = "export const rooms = { game, notes }";

fn note(name: &str) -> Method {
    Method::new("note", vec![json!("hello")]).in_room(&room(name))
}

#[test]
fn one_batch_runs_each_room_with_its_kind() {
    let app = load_kinds(KINDS).unwrap();
    let mut state = app.initial();
    let mut follower = app.initial();
    let methods =
        [set("game/1", json!({"at": 5})), note("notes"), note("game/1"), note("note/1"), set("game/2", json!({}))];
    let mut actions = Vec::new();
    let mut failures = Vec::new();
    for decision in decide(&app, &mut state, &methods) {
        match decision {
            Decision::Action(action) => actions.push(sent(&action)),
            other => failures.push(failure(other).message),
        }
    }
    assert!(failures[0].contains("note") && failures[1].contains("the kinds are game, notes"), "{failures:?}");
    assert_eq!(&*state.json().unwrap(), r#"{"game/1":{"n":1,"at":5},"notes":["hello"],"game/2":{"n":1}}"#);
    apply(&app, &mut follower, &actions, 0).unwrap();
    assert_eq!(follower, state);

    let ask = || app.runtime().agendas(&state, &[Some(room("notes")), Some(room("game/1"))], true, &[]);
    let (agendas, laps) = laps::timed(|| Duration::ZERO, Duration::MAX, ask);
    let first_laps = laps.iter().filter(|(lap, _)| *lap == Lap::Wake);
    assert_eq!(first_laps.count(), 2, "a room without hooks needs a lap, or it gets the times of the next room");
    let hooks = agendas.into_iter().map(|it| (it.wake.unwrap().is_some(), it.presence.unwrap().is_some()));
    assert_eq!(Vec::from_iter(hooks), [(false, false), (true, true)]);
    let users = app.users();
    let anna = Caller::new("anna").unwrap();
    let view = |name, view| users.run_in(Some(&room(name)), view, &state, &anna, &[]).value.ok();
    assert_eq!(
        [view("notes/new", "all"), view("notes", "mine"), view("other", "all")],
        [Some("[]".into()), None, None]
    );
    assert!(users.allows(&note("notes")).is_ok() && users.allows(&note("game/1")).is_err());
}

#[test]
fn upgrades_sort_rooms_and_keep_their_kinds() {
    let game = load(GAME);
    let mut state = game.initial();
    decide(&game, &mut state, &[set("a", json!({})), set("b", json!({}))]);
    let earlier = state.clone();
    for (sort, problem) in [
        ("", "give each room a name of the form KIND/ID in `sortRoom`"),
        (", sortRoom = () => 'game/1'", "for two rooms"),
        (", sortRoom = () => {}", "sortRoom returned undefined"),
        (", sortRoom = (name) => name.no.such", "sortRoom"),
    ] {
        let refused = load_kinds(&format!("{KINDS}{sort}")).unwrap().take_over(&game, &mut state, true).unwrap_err();
        assert!(refused.message.contains(problem) && state == earlier, "{refused}");
    }
    let sorted = load_kinds(&format!("{KINDS}, sortRoom = (name) => name === 'a' ? 'game/a' : null")).unwrap();
    sorted.take_over(&game, &mut state, true).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"game/a":{"n":1}}"#);

    let without = |kinds: &str| load_kinds(&format!("export const rooms = {{ {kinds} }}")).unwrap();
    let refused = without("notes").take_over(&sorted, &mut state, true).unwrap_err();
    assert!(refused.message.contains("keep the kind until its rooms have ended"), "{refused}");
    let migrating =
        |version| without(&format!("game: {{ ...game, version: {version}, migrate: (state) => {{ state.n *= 10 }} }}"));
    migrating(1).take_over(&sorted, &mut state, true).unwrap();
    migrating(2).take_over(&sorted, &mut state, true).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"game/a":{"n":10}}"#);
}

#[test]
fn a_kind_without_views_admits_no_users() {
    let app = load_kinds("export const rooms = { game, notes: { ...notes, views: undefined } }").unwrap();
    assert!(app.users().allows(&note("notes")).unwrap_err().message.contains("this kind of room has no views"));
}

#[test]
fn rooms_beside_a_default_export_are_not_kinds() {
    assert!(
        load_kinds("export const rooms = { kitchen: { seats: 4 } }\nexport default { ...notes }")
            .unwrap()
            .rooms()
            .is_none()
    );
}

#[test]
fn invalid_kinds_are_refused() {
    for (entry, problem) in [
        ("export const rooms = {}", "is empty"),
        ("export const rooms = { 'a/b': game }", "invalid name"),
        ("export const rooms = { game: 1 }", "must be a container"),
        ("export const rooms = { game: { ...game, reduce: undefined } }", "the kind \"game\""),
        ("export const rooms = { game }, views = {}", "move it into a kind"),
    ] {
        let refused = load_kinds(entry).err().unwrap();
        assert!(refused.contains(problem), "{refused}");
    }
}

#[test]
fn data_of_an_earlier_release_has_no_rooms() {
    let game = load(GAME).with_editions().unwrap();
    let edition = json!({"entry": "game.js", "files": {"game.js": GAME}}).to_string();
    let earlier = game.of_edition(edition.as_bytes()).unwrap();
    assert!(earlier.rooms().is_none() && earlier.code() != game.code());
    let found = game.runtime().for_history(1, earlier.code()).unwrap();
    assert_eq!((found.code(), &*found.initial().json().unwrap()), (earlier.code(), r#"{"n":0}"#));
    assert!(game.of_edition(&game.edition().unwrap()).unwrap().rooms().is_some());
}

#[test]
fn effects_need_neither_rooms_nor_views() {
    let script = load(
        "export const initialState = { x: { run: 'mail', method: 'sent' } }, reduce = () => {}, effects = (state) => state
        export const methods = { go: ({ room }) => [room] }, internal = { sent() {} }",
    );
    let effects = script.runtime().agendas(&script.initial(), &[None], true, &[]).pop().unwrap().effects.unwrap();
    assert_eq!((&*effects[0].id, &*effects[0].arguments, effects[0].until), ("x", "null", None));
    assert_eq!(action(crate::common::go(&script)), "[null]");
}
