//! Tests that the caller's node, the leader's report and the log agree on a failed call.

use conflux::failures::{FailureId, FailureQuery, FailureReport, FunctionType};
use conflux::timeline::LogQuery;
use conflux::{
    Caller, Container, Context, JsonNode, MemoryChannel, Node, PastOutcome, PerformError, Performed, Reject, RequestId,
    Users,
};
use serde::{Deserialize, Serialize};

use crate::common::{close, leading, open_each, serving};

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Crash,
    Refuse,
    Internal,
}

struct Faulty;

impl Container for Faulty {
    type State = u64;
    type Method = Method;
    type Action = u64;
    type Rejection = Reject;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, method: Method, _: &Context<'_>) -> Result<Option<u64>, Reject> {
        match method {
            Method::Crash => panic!("a bug"),
            Method::Refuse => Err("no".into()),
            Method::Internal => Ok(Some(1)),
        }
    }

    fn reduce(&self, state: &mut u64, action: &u64, _: &Context<'_>) {
        *state += action;
    }

    fn users(&self) -> Users<u64, Method> {
        Users::new(|method| !matches!(method, Method::Internal)).view("sum", |state: &u64, _, ()| Ok(*state))
    }
}

async fn open(names: &[&str]) -> Vec<Node<Faulty>> {
    let channel = MemoryChannel::new();
    let nodes =
        open_each(names, |name| Node::builder(Faulty, name).cluster_size(names.len()).channel(channel.clone())).await;
    serving(&nodes).await;
    nodes
}

fn id_of(performed: Performed<Faulty>) -> Option<FailureId> {
    let Err(PerformError::Failed { id, .. }) = performed else { panic!("the call has not failed") };
    id
}

fn reports(node: &Node<Faulty>) -> Vec<FailureReport> {
    let users = JsonNode::users(node).expect("a node has users");
    users.activity().failures.list(&FailureQuery::default()).failures
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_call_has_one_id_on_all_nodes() {
    let nodes = open(&["a", "b", "c"]).await;
    let leader = &nodes[leading(&nodes)];
    let follower = &nodes[(leading(&nodes) + 1) % nodes.len()];
    let mut failed = Vec::new();
    for name in ["anna", "ben"] {
        let call = || follower.perform(Method::Crash).caller(Caller::new(name).unwrap());
        let id = id_of(call().request_id("order").await);
        assert_eq!(id_of(call().request_id("order").await), id, "a retry gets the same id");
        if failed.is_empty() {
            let past = leader.outcome(&RequestId::parse("order")).await;
            let Ok(PastOutcome::Decided(performed)) = past else { panic!("the call is remembered") };
            assert_eq!(id_of(performed), id, "its outcome has the same id");
        }
        failed.push((id, Some(name.to_owned())));
    }
    assert_ne!(failed[0].0, failed[1].0, "each user has its own request ids");
    failed.push((id_of(follower.perform(Method::Crash).await), None));

    let made = reports(leader);
    assert_eq!(Vec::from_iter(made.iter().rev().map(|report| (Some(report.id), report.caller.clone()))), failed);
    assert_eq!((made[0].function_type, made[0].function.as_str()), (FunctionType::Mutation, "crash"));
    assert!(made[0].stack.as_ref().is_some_and(|stack| stack.contains("failed_calls.rs:")), "{made:?}");
    assert!(reports(follower).is_empty());
    let logged = follower.timeline().log(&LogQuery::default()).unwrap().calls;
    assert_eq!(Vec::from_iter(logged.into_iter().map(|call| (call.failure_id, call.caller))), failed);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn rejections_and_internal_methods_are_recorded_but_not_reported() {
    let nodes = open(&["a"]).await;
    let call = |method| nodes[0].perform(method).caller(Caller::new("anna").unwrap());
    assert!(matches!(call(Method::Refuse).await, Err(PerformError::Rejected { .. })));
    assert_eq!(id_of(call(Method::Internal).await), None);

    assert!(reports(&nodes[0]).is_empty());
    let logged = nodes[0].timeline().log(&LogQuery::default()).unwrap().calls;
    let named = Vec::from_iter(logged.iter().map(|call| (call.method.as_deref(), call.caller.as_deref())));
    assert_eq!(named, [(Some("refuse"), Some("anna")), (Some("internal"), Some("anna"))]);
    assert!(logged.iter().all(|call| call.args.is_none() && call.claims.is_none() && call.failure_id.is_none()));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn each_call_of_a_large_batch_is_counted() {
    let nodes = open(&["a"]).await;
    let methods = (0..300).map(|nth| if nth % 100 == 50 { Method::Refuse } else { Method::Internal });
    for started in Vec::from_iter(methods.map(|method| nodes[0].perform(method).start())) {
        let _ = started.await;
    }
    let functions = nodes[0].metrics().functions;
    let counts = Vec::from_iter(functions.iter().map(|it| (it.function.as_str(), it.runs.done, it.runs.rejected)));
    assert_eq!(counts, [("internal", 297, 0), ("refuse", 0, 3)]);
    close(&nodes).await;
}
