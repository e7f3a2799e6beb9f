//! The argument of a search table: the results of `words` and its variants, which SQL may join by `AND`, `OR` and `NOT`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::tables::sqlite::scope::SharedScope;

/// The parser recurses once for each level of parentheses.
const NESTING_MAX: usize = 32;

/// The arguments of `words`, `words_in` or `words_in_all`.
#[derive(Serialize, Deserialize)]
pub(super) struct SearchRequest {
    pub(super) text: String,
    /// Sorted, and without repetitions. `None` stands for all rooms.
    pub(super) rooms: Option<Vec<String>>,
}

/// A select of one room calls `words_in_all`.
#[derive(Debug, thiserror::Error)]
#[error(
    "words_in_all() searches all rooms, but this select sees only its own room: write words(:text, :room), or declare `rooms: 'all'`"
)]
pub(in crate::tables::sqlite) struct SearchOutsideScope;

/// The way in which a search combines the rows of its operands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchOperator {
    Or,
    And,
    /// The rows of the first operand that no other operand has.
    Not,
}

/// The operators from the weakest to the strongest, as in FTS5.
const OPERATORS: [(SearchOperator, &str); 3] =
    [(SearchOperator::Or, "OR"), (SearchOperator::And, "AND"), (SearchOperator::Not, "NOT")];

pub(super) enum Search {
    Words(SearchRequest),
    /// There is at least one operand.
    Joined(SearchOperator, Vec<Search>),
}

/// The hashes of the texts that `words` and its variants have returned in one statement.
#[derive(Default)]
struct ReturnedTexts {
    statement: u64,
    hashes: BTreeSet<[u8; 32]>,
}

/// Turns requests into text and back. It reads only the requests that it has written in the running statement, so a user's
/// text cannot pose as one and name other rooms.
#[derive(Clone)]
pub(super) struct SearchRequests {
    scope: SharedScope,
    returned: Arc<Mutex<ReturnedTexts>>,
}

impl SearchRequests {
    pub(super) fn new(scope: SharedScope) -> SearchRequests {
        SearchRequests { scope, returned: Arc::default() }
    }

    pub(super) fn write(&self, request: &SearchRequest) -> String {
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

    fn returned(&self) -> MutexGuard<'_, ReturnedTexts> {
        let statement = self.scope.statement();
        let mut returned = self.returned.lock().unwrap_or_else(PoisonError::into_inner);
        if returned.statement != statement {
            *returned = ReturnedTexts { statement, hashes: BTreeSet::new() };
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
    fn joined(&mut self, operators: &[(SearchOperator, &str)]) -> Option<Search> {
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

    fn request(&mut self) -> Option<SearchRequest> {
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
    let requests = SearchRequests::new(SharedScope::default());
    assert!(requests.read(text).is_none(), "no request has been written");
    let request = requests.write(&SearchRequest { text: text.into(), rooms: None });
    assert!(matches!(requests.read(&request), Some(Search::Words(read)) if read.text == text));
    requests.read(&text.splitn(64, '#').collect::<Vec<_>>().join(&request));
}
