//! The argument of a search table: the results of `words` and `words_in`, which SQL may join by `AND`, `OR` and `NOT`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::tables::sqlite::scope::SharedScope;

/// The parser recurses once for each level of parentheses.
const NESTING_MAX: usize = 32;

/// The arguments of `words` or `words_in`.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) text: String,
    pub(super) rooms: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    /// The rows of the first operand that no other operand has.
    Not,
}

/// The operators from the weakest to the strongest, as in FTS5.
const OPERATORS: [(Operator, &str); 3] = [(Operator::Or, "OR"), (Operator::And, "AND"), (Operator::Not, "NOT")];

pub(super) enum Search {
    Words(Request),
    /// There is at least one operand.
    Joined(Operator, Vec<Search>),
}

/// The hashes of the texts that `words` and `words_in` have returned in one statement.
#[derive(Default)]
struct Returned {
    statement: u64,
    hashes: BTreeSet<[u8; 32]>,
}

/// Turns requests into text and back. It reads only the requests that it has written in the running statement, so a user's
/// text cannot pose as one and name other rooms.
#[derive(Clone)]
pub(super) struct Requests {
    scope: SharedScope,
    returned: Arc<Mutex<Returned>>,
}

impl Requests {
    pub(super) fn new(scope: SharedScope) -> Requests {
        Requests { scope, returned: Arc::default() }
    }

    pub(super) fn write(&self, request: &Request) -> String {
        let json = serde_json::to_string(request).expect("JSON can be written to memory");
        self.returned().hashes.insert(Sha256::digest(&json).into());
        json
    }

    /// Returns `None` if the text has anything but written requests, operators and parentheses.
    pub(super) fn read(&self, text: &str) -> Option<Search> {
        let returned = self.returned();
        let mut parser = Parser { rest: text, hashes: &returned.hashes, nesting: 0 };
        let search = parser.joined(&OPERATORS)?;
        parser.rest.trim().is_empty().then_some(search)
    }

    fn returned(&self) -> MutexGuard<'_, Returned> {
        let statement = self.scope.statement();
        let mut returned = self.returned.lock().unwrap_or_else(PoisonError::into_inner);
        if returned.statement != statement {
            *returned = Returned { statement, hashes: BTreeSet::new() };
        }
        returned
    }
}

struct Parser<'a> {
    rest: &'a str,
    hashes: &'a BTreeSet<[u8; 32]>,
    nesting: usize,
}

impl Parser<'_> {
    /// Skips `symbol` if it comes next.
    fn accept(&mut self, symbol: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(symbol) else { return false };
        self.rest = rest;
        true
    }

    /// Reads an expression that has only the given operators outside its parentheses.
    fn joined(&mut self, operators: &[(Operator, &str)]) -> Option<Search> {
        let Some(((operator, symbol), stronger)) = operators.split_first() else { return self.operand() };
        let mut operands = vec![self.joined(stronger)?];
        while self.accept(symbol) {
            operands.push(self.joined(stronger)?);
        }
        if operands.len() == 1 { operands.pop() } else { Some(Search::Joined(*operator, operands)) }
    }

    fn operand(&mut self) -> Option<Search> {
        if !self.accept("(") {
            return self.request().map(Search::Words);
        }
        if self.nesting == NESTING_MAX {
            return None;
        }
        self.nesting += 1;
        let search = self.joined(&OPERATORS)?;
        self.nesting -= 1;
        self.accept(")").then_some(search)
    }

    fn request(&mut self) -> Option<Request> {
        let text = self.rest.trim_start();
        let mut values = serde_json::Deserializer::from_str(text).into_iter();
        let request = values.next()?.ok()?;
        let (json, rest) = text.split_at(values.byte_offset());
        self.rest = rest;
        self.hashes.contains(&<[u8; 32]>::from(Sha256::digest(json))).then_some(request)
    }
}

/// Joins the parts of a text between its `#` by a request, and parses the result.
pub(super) fn fuzz_requests(text: &str) {
    let requests = Requests::new(SharedScope::default());
    assert!(requests.read(text).is_none(), "no request has been written");
    let request = requests.write(&Request { text: text.into(), rooms: BTreeSet::new() });
    assert!(matches!(requests.read(&request), Some(Search::Words(read)) if read.text == text));
    requests.read(&text.splitn(64, '#').collect::<Vec<_>>().join(&request));
}
