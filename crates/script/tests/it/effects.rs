//! The listing of a script's open effects: by changes, in parts, and with invalid ones among them.

use std::collections::BTreeMap;

use conflux_core::{Agenda, Bookmark, Call, Container, Decision, Random};
use conflux_script::{Method, Options, ScriptContainer, ScriptState};
use serde_json::{Value, json};

use crate::common::{batch, origin, saved};

const OUTBOX: &str = "
    export const initialState = { outbox: {}, odd: null }
    export const methods = { change: (context, action) => action }, internal = { sent() {} }
    export function reduce(state, { from, to, args, isCleared, outbox }) {
      if (isCleared) state.outbox = {}
      if (outbox) state.outbox = outbox
      for (let id = from; id < to; id++) {
        if (args === null) delete state.outbox['e' + id]
        else state.outbox['e' + id] = { run: 'mail', args, method: args % 10 === 9 ? 'gone' : 'sent' }
      }
    }";

fn load(effects: &str) -> ScriptContainer {
    let source = format!("{OUTBOX}\nexport const effects = (state) => {effects}");
    let options = Options { method_time: std::time::Duration::from_secs(60), ..Options::default() };
    ScriptContainer::from_sources("outbox.js", [("outbox.js", &*source)], options).unwrap()
}

fn change(script: &ScriptContainer, state: &mut ScriptState, action: Value) {
    let call = Call { method: script.method("change", vec![action]).unwrap(), origin: origin() };
    assert!(matches!(script.decide_batch(state, &batch(0), vec![call]).decisions[..], [Decision::Action(_)]));
}

fn list(script: &ScriptContainer, state: &ScriptState, since: Option<Bookmark>) -> Agenda<Method> {
    script.runtime().agendas(state, &[None], true, &[since]).pop().unwrap()
}

/// The arguments of each effect, or `None` if it is invalid, as a leader learns them from listings.
#[derive(Default)]
struct Known {
    effects: BTreeMap<String, Option<String>>,
    bookmark: Option<Bookmark>,
}

impl Known {
    /// Takes in one listing. Returns its size, and whether more follows.
    fn follow(&mut self, script: &ScriptContainer, state: &ScriptState) -> (usize, bool) {
        let Agenda { effects, listing, .. } = list(script, state, self.bookmark.take());
        let effects = effects.unwrap();
        let size = effects.len() + listing.invalid.len() + listing.closed.len();
        if !listing.is_changes {
            self.effects.clear();
        }
        for id in listing.closed.iter() {
            drop(self.effects.remove(&**id));
        }
        self.effects.extend(effects.into_iter().map(|effect| (effect.id.to_string(), Some(effect.arguments))));
        self.effects.extend(listing.invalid.iter().map(|effect| (effect.id.to_string(), None)));
        self.bookmark = listing.bookmark;
        (size, listing.has_more)
    }
}

#[test]
fn a_backlog_is_listed_in_parts_and_then_only_its_changes() {
    let script = load("state.outbox");
    let mut known = Known::default();
    let mut state = script.initial();
    change(&script, &mut state, json!({"from": 0, "to": 5000, "args": 1}));
    assert_eq!(known.follow(&script, &state), (512, true));
    change(&script, &mut state, json!({"from": 9999, "to": 10_000, "args": 2}));
    known.follow(&script, &state);
    assert!(known.effects.contains_key("e9999"), "a new effect does not wait for the backlog");
    while known.follow(&script, &state).1 {}
    assert_eq!((known.effects.len(), known.follow(&script, &state)), (5001, (0, false)));
    change(&script, &mut state, json!({"from": 7, "to": 10, "args": null}));
    assert_eq!(known.follow(&script, &state), (3, false));
}

#[test]
fn an_invalid_effect_is_listed_apart_from_the_others() {
    let outbox = json!({
        "good": {"run": "mail", "method": "sent", "until": 5, "note": "is ignored"},
        "until": {"run": "mail", "method": "sent", "until": "5"},
        "method": {"run": "mail", "method": "change"},
        "run": {"method": "sent"},
        "text": "mail",
    });
    let expected = [
        r#"the effect "until" has "5" as `until`; it must be a number: milliseconds of `elapsed`"#,
        r#"the effect "method" has "change" as `method`; it must be in `internal`, which has sent"#,
        r#"the effect "run" has null as `run`; it must name a kind of effect"#,
        r#"the effect "text" is "mail"; it must be { run, args, method, until }"#,
        r#"the effect "odd" is not JSON: a function at effect.args"#,
    ];
    let computed = "({ ...state.outbox, odd: { run: 'mail', method: 'sent', args: () => {} } })";
    for (effects, count) in [("state.outbox", 4), (computed, 5)] {
        let script = load(effects);
        let mut state = script.initial();
        change(&script, &mut state, json!({ "outbox": outbox }));
        let Agenda { effects, listing, .. } = list(&script, &state, None);
        assert_eq!(Vec::from_iter(effects.unwrap().iter().map(|effect| &*effect.id)), ["good"]);
        assert_eq!(Vec::from_iter(listing.invalid.iter().map(|effect| &effect.failure.message)), expected[..count]);
    }
}

mod full {
    use super::*;

    #[test]
    fn listed_changes_add_up_to_a_plain_model() {
        let script = load("state.outbox");
        for seed in 0..8 {
            let random = &mut Random::new(seed);
            let mut state = script.initial();
            let mut model = BTreeMap::new();
            let mut known = Known::default();
            for step in 0..40 {
                let from = random.below(1500);
                let to = from + [1, 5, 20, 1500][random.below(4) as usize];
                let args = (random.below(3) > 0).then(|| random.below(10));
                let is_cleared = random.below(10) == 0;
                change(&script, &mut state, json!({"from": from, "to": to, "args": args, "isCleared": is_cleared}));
                model.retain(|_, _| !is_cleared);
                for id in (from..to).map(|id| format!("e{id}")) {
                    match args {
                        Some(args) => model.insert(id, (args != 9).then(|| args.to_string())),
                        None => model.remove(&id),
                    };
                }
                if random.below(8) == 0 {
                    state = script.restore(&mut &*saved(&script, &state)).unwrap();
                }
                // The state may change again before all parts are listed.
                if known.follow(&script, &state).1 && random.below(2) == 0 {
                    continue;
                }
                while known.follow(&script, &state).1 {}
                assert!(known.effects == model, "seed {seed}, step {step}");
            }
        }
    }
}
