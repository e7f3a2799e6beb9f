//! Asks all members for what only they remember, so that an operator need not guess the node.

use std::time::Duration;

use bytes::Bytes;
use conflux_core::{NodeName, plain_json};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::base::failures::{FailureList, FailureQuery};
use crate::base::function_runs::{CountedFunction, FunctionList};
use crate::node::handle::Handle;
use crate::wire::{Arrival, kind};

/// A member has at least this long to answer, even if the cluster's timeouts are very short.
const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// The body of [`kind::INSPECT`]. The request and its answer are JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Inspection {
    /// The answer is a [`FailureList`].
    Failures(FailureQuery),
    /// The answer is a list of [`CountedFunction`].
    Functions,
}

/// The answers of the other members.
struct MemberAnswers<T> {
    answers: Vec<T>,
    /// The members that are down, or whose release does not know the request.
    missing: Vec<String>,
}

/// Returns the matching reports of all members.
pub(crate) async fn failures(node: &Handle, query: FailureQuery) -> FailureList {
    let MemberAnswers { answers, missing } = ask_others(node, &Inspection::Failures(query.clone())).await;
    let mut list = node.activity.failures.list(&query);
    for answer in answers {
        list.merge(answer, &query);
    }
    list.missing = missing;
    list
}

/// Returns the runs of each function on all members.
pub(crate) async fn functions(node: &Handle) -> FunctionList {
    let MemberAnswers { answers, missing } = ask_others::<Vec<CountedFunction>>(node, &Inspection::Functions).await;
    let mut functions = node.activity.runs.read();
    functions.extend(answers.into_iter().flatten());
    FunctionList::sum(functions, missing)
}

pub(super) fn answer(node: &Handle, arrival: Arrival) {
    let Some(reply) = arrival.reply else { return };
    match plain_json::from_slice::<Inspection>(&arrival.body) {
        Ok(Inspection::Failures(query)) => reply.send(encoded(&node.activity.failures.list(&query))),
        Ok(Inspection::Functions) => reply.send(encoded(&node.activity.runs.read())),
        Err(_) => reply.refuse("the request is unknown to this release"),
    }
}

async fn ask_others<T: DeserializeOwned>(node: &Handle, inspection: &Inspection) -> MemberAnswers<T> {
    let body = encoded(inspection);
    let others = node.other_members();
    let results = join_all(others.iter().map(|member| ask::<T>(node, member, body.clone()))).await;
    let mut gathered = MemberAnswers { answers: Vec::new(), missing: Vec::new() };
    for (member, result) in others.iter().zip(results) {
        match result {
            Some(answer) => gathered.answers.push(answer),
            None => gathered.missing.push(member.to_string()),
        }
    }
    gathered
}

async fn ask<T: DeserializeOwned>(node: &Handle, member: &NodeName, body: Bytes) -> Option<T> {
    let patience = node.options.timing.election_timeout_max.max(PATIENCE_MIN);
    let answer = timeout(patience, node.request(member, kind::INSPECT, body)).await.ok()?.ok()?;
    plain_json::from_slice(&answer).ok()
}

fn encoded(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("an inspection and its answer can be written as JSON").into()
}
