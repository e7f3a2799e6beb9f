//! The container for this crate's tests: a list of words, with deliberate bugs for the checks to find.

use std::sync::atomic::{AtomicU64, Ordering};

use conflux_core::{Container, Context, Reject, Users};
use serde::{Deserialize, Serialize};

#[derive(Default)]
pub(crate) struct Words {
    /// State outside the replicated state, which makes nodes diverge.
    hidden: AtomicU64,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Append(String),
    Clear,
    Crash,
    Hidden,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Action {
    Append { word: String },
    Clear,
    Hidden,
}

impl Container for Words {
    type State = Vec<String>;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> Vec<String> {
        Vec::new()
    }

    fn decide(&self, words: &Vec<String>, method: Method, _: &Context<'_>) -> Result<Option<Action>, Reject> {
        match method {
            Method::Append(word) if word.len() > 80 => Err("too long".into()),
            Method::Append(word) => Ok(Some(Action::Append { word })),
            Method::Clear => Ok((!words.is_empty()).then_some(Action::Clear)),
            Method::Crash => panic!("a bug"),
            Method::Hidden => Ok(Some(Action::Hidden)),
        }
    }

    fn reduce(&self, words: &mut Vec<String>, action: &Action, _: &Context<'_>) {
        match action {
            Action::Append { word } => words.push(word.clone()),
            Action::Clear => words.clear(),
            Action::Hidden => words.push(self.hidden.fetch_add(1, Ordering::Relaxed).to_string()),
        }
    }

    fn users(&self) -> Users<Vec<String>, Method> {
        let users: Users<Vec<String>, Method> = Users::new(|method: &Method| matches!(method, Method::Append(_)));
        users.view("count", |words, _, (): ()| Ok(words.len()))
    }

    fn invariant(&self, words: &Vec<String>) -> Result<(), String> {
        assert!(!words.iter().any(|word| word == "worse"), "nobody likes it");
        if words.iter().any(|word| word == "bad") { Err("there is a bad word".into()) } else { Ok(()) }
    }
}
