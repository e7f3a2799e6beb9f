//! Queries a node's history: the log of calls, past states, and dry runs.

use conflux::Index;
use conflux::timeline::{DryRun, DryRunQuery, LogPage, LogQuery, Reach, StateDiff};
use serde::Deserialize;
use serde_json::{Value, json};
use ureq::http::StatusCode;

use super::address::{Address, escaped};
use super::failover::{Need, may_be_asked_again};
use super::response::{CompleteResponse, read_good, refusal};
use super::{Client, ClientError};
use crate::protocol::json::read_with_arguments;

/// The levels around an argument in the response of `/inspect/log`: the page, its calls, the call and its arguments.
const AROUND_ARGUMENT: usize = 4;

impl Client {
    /// Returns how far back the history of the first node that responds reaches.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn history(&self) -> Result<Reach, ClientError> {
        self.get("/inspect/history")
    }

    /// Returns the calls that `query` selects. Its room defaults to this client's. The node decides by the token's role
    /// whether arguments are hidden, and ignores [`LogQuery::hides_arguments`].
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_query` if the query is invalid.
    pub fn log(&self, query: &LogQuery) -> Result<LogPage, ClientError> {
        self.log_with_address(query).map(|(page, _)| page)
    }

    /// Like [`log`](Self::log), and also returns the address of the node that answered, whose history it is.
    ///
    /// # Errors
    /// As [`log`](Self::log).
    pub fn log_with_address(&self, query: &LogQuery) -> Result<(LogPage, String), ClientError> {
        let parameters = [
            ("method", query.method.clone()),
            ("caller", query.caller.clone()),
            ("caller_prefix", query.caller_prefix.clone()),
            ("room", self.room_or_own(query.room.as_deref())),
            ("rejected", query.rejected.then(|| "true".to_owned())),
            ("search", query.search.clone()),
            ("after", query.after.clone()),
            ("before", query.before.clone()),
            ("index", query.index.map(|index| index.to_string())),
            ("oldest", query.oldest.then(|| "true".to_owned())),
            ("limit", query.limit.map(|limit| limit.to_string())),
        ];
        let pairs: Vec<String> =
            parameters.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", escaped(&value?)))).collect();
        let path =
            if pairs.is_empty() { "/inspect/log".to_owned() } else { format!("/inspect/log?{}", pairs.join("&")) };
        let read = |address: &Address, answer: &CompleteResponse| {
            read_log(address, answer).map(|it| (it, address.to_string()))
        };
        self.get_current(&path, read)
    }

    /// Returns the state at `index`, and how far back the history of the first node that holds it reaches.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `not_held` if no node holds that state.
    pub fn state_at(&self, index: Index) -> Result<(Value, Reach), ClientError> {
        #[derive(Deserialize)]
        struct Past {
            state: Value,
            history: Reach,
        }
        let past = self.get(&self.with_room(&format!("/state?index={index}")));
        past.map(|Past { state, history }| (state, history))
    }

    /// Returns the differences between the states at two indexes.
    ///
    /// # Errors
    /// As [`state_at`](Self::state_at).
    pub fn diff(&self, from: Index, to: Index) -> Result<StateDiff, ClientError> {
        self.get(&self.with_room(&format!("/inspect/diff?from={from}&to={to}")))
    }

    /// Returns what a method would answer, without committing anything. The room and the caller of `query` default to
    /// this client's.
    ///
    /// # Errors
    /// Fails if no node responds, if the query is invalid, or if it names no index and no node has a leader.
    pub fn dry_run(&self, query: &DryRunQuery) -> Result<DryRun, ClientError> {
        let mut query = query.clone();
        query.at.room = self.room_or_own(query.at.room.as_deref());
        if let Some(caller) = &self.caller
            && query.caller.is_none()
            && query.claims.is_empty()
        {
            query.caller = Some(caller.id().to_owned());
            query.claims.clone_from(caller.claims());
        }
        let need = if query.at.index.is_none() { Need::Leader } else { Need::Node };
        let body = json!(query);
        let ask = |address: &Address, turn| self.post(address, "/inspect/dry-run", &body, turn);
        self.in_turn_until(need, ask, self.read_time, read_good, may_be_asked_again)
    }

    pub(super) fn room_or_own(&self, room: Option<&str>) -> Option<String> {
        room.or(self.room.as_deref()).map(str::to_owned)
    }
}

/// Like `read_good`, but allows for arguments, which may nest deeper than any state.
fn read_log(address: &Address, answer: &CompleteResponse) -> Result<LogPage, ClientError> {
    if answer.status != StatusCode::OK {
        return Err(refusal(address, answer.status, &answer.body));
    }
    read_with_arguments(&answer.body, AROUND_ARGUMENT).map_err(|error| ClientError::BadAnswer {
        address: address.to_string(),
        problem: format!("unexpected response: {error}"),
    })
}
