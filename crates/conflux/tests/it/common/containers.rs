//! The containers that the tests share.

use std::fmt::Debug;
use std::io::{Read, Write};

use conflux::{Container, Context, Digest, Never, Payload, PayloadError, Reject};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Append(String),
    Panic,
    PanicInReducer,
    /// Makes an action of so many bytes.
    Large(usize),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Appended(String),
    Bad,
}

// Not `Debug`: what nodes give back is printable all the same.
pub(crate) struct Words;

impl Container for Words {
    type State = Vec<String>;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> Vec<String> {
        vec![]
    }

    fn decide(&self, _: &Vec<String>, method: Method, _: &Context<'_>) -> Result<Option<Action>, Reject> {
        match method {
            Method::Append(word) if word.len() > 80 => Err("too long".into()),
            Method::Append(word) if word.is_empty() => Ok(None),
            Method::Append(word) => Ok(Some(Action::Appended(word))),
            Method::Large(bytes) => Ok(Some(Action::Appended("x".repeat(bytes)))),
            Method::Panic => panic!("no"),
            Method::PanicInReducer => Ok(Some(Action::Bad)),
        }
    }

    fn reduce(&self, words: &mut Vec<String>, action: &Action, _: &Context<'_>) {
        match action {
            Action::Appended(word) => words.push(word.clone()),
            Action::Bad => {
                words.clear();
                panic!("not that");
            }
        }
    }
}

/// [`Words`] after a change of the program: it writes them in capitals.
#[derive(Debug)]
pub(crate) struct LoudWords {
    pub(crate) version: u32,
    pub(crate) code: Digest,
    /// The reducer breaks on words that begin with this.
    pub(crate) refused: &'static str,
}

impl Default for LoudWords {
    fn default() -> Self {
        LoudWords { version: 2, code: Digest::default(), refused: "-" }
    }
}

impl Container for LoudWords {
    type State = Vec<String>;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn version(&self) -> u32 {
        self.version
    }

    fn code(&self) -> Digest {
        self.code
    }

    fn initial(&self) -> Vec<String> {
        vec![]
    }

    fn decide(&self, words: &Vec<String>, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        Words.decide(words, method, context)
    }

    fn reduce(&self, words: &mut Vec<String>, action: &Action, _: &Context<'_>) {
        let Action::Appended(word) = action else { return };
        assert!(!word.starts_with(self.refused), "a word begins with {}", self.refused);
        words.push(word.to_uppercase());
    }
}

type Act = Box<dyn Fn() + Send + Sync>;

/// Keeps the numbers that it is given. What it does on the way is for a test to say: it may wait, or panic.
pub(crate) struct Numbers {
    pub(crate) initial: Vec<u64>,
    /// Gives what is kept, from a number and its index.
    pub(crate) reduce: Box<dyn Fn(u64, u64) -> u64 + Send + Sync>,
    pub(crate) before_save: Act,
    pub(crate) before_restore: Act,
    pub(crate) copies_at_once: bool,
}

impl Numbers {
    pub(crate) fn new(reduce: impl Fn(u64, u64) -> u64 + Send + Sync + 'static) -> Numbers {
        let before_save: Act = Box::new(|| ());
        let before_restore: Act = Box::new(|| ());
        Numbers { initial: vec![], reduce: Box::new(reduce), before_save, before_restore, copies_at_once: false }
    }
}

impl Container for Numbers {
    type State = Vec<u64>;
    type Method = u64;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> Vec<u64> {
        self.initial.clone()
    }

    fn decide(&self, _: &Vec<u64>, number: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(number))
    }

    fn reduce(&self, numbers: &mut Vec<u64>, number: &u64, context: &Context<'_>) {
        numbers.push((self.reduce)(*number, context.index().0));
    }

    fn save(&self, numbers: &Vec<u64>, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        (self.before_save)();
        numbers.write(output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<Vec<u64>, PayloadError> {
        (self.before_restore)();
        Vec::read(input)
    }

    fn may_take_long(&self) -> bool {
        true
    }

    fn copies_at_once(&self) -> bool {
        self.copies_at_once
    }
}

/// A container made of functions, for tests that need their own types. Each method produces an action.
pub(crate) struct Program<S, M, A = M> {
    pub(crate) version: u32,
    pub(crate) initial: S,
    pub(crate) decide: fn(M, &Context<'_>) -> A,
    pub(crate) reduce: fn(&mut S, &A),
    pub(crate) migrate: fn(u32, &mut S),
}

impl<S, M> Program<S, M> {
    /// Creates version 1 of a program in which each method is its own action.
    pub(crate) fn new(initial: S, reduce: fn(&mut S, &M)) -> Self {
        Program::deciding(initial, |method, _| method, reduce)
    }
}

impl<S, M, A> Program<S, M, A> {
    pub(crate) fn deciding(initial: S, decide: fn(M, &Context<'_>) -> A, reduce: fn(&mut S, &A)) -> Self {
        Program { version: 1, initial, decide, reduce, migrate: |_, _| {} }
    }
}

impl<S: Payload + Clone, M: Payload + Clone, A: Payload + Debug> Container for Program<S, M, A> {
    type State = S;
    type Method = M;
    type Action = A;
    type Rejection = Never;

    fn initial(&self) -> S {
        self.initial.clone()
    }

    fn decide(&self, _: &S, method: M, context: &Context<'_>) -> Result<Option<A>, Never> {
        Ok(Some((self.decide)(method, context)))
    }

    fn reduce(&self, state: &mut S, action: &A, _: &Context<'_>) {
        (self.reduce)(state, action);
    }

    fn version(&self) -> u32 {
        self.version
    }

    fn migrate(&self, from_version: u32, state: &mut S) {
        (self.migrate)(from_version, state);
    }
}
