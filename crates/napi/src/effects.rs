//! Runs the application's effect functions on the JavaScript thread.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock, Weak};

use conflux::{EffectCall, EffectError, JsonNode};
use conflux_http::functions::{Functions, result_of_attempt};
use serde_json::Value;

use crate::job_queue::{Ended, JobQueue};

/// The server functions of one node.
#[derive(Default)]
pub(crate) struct ServerFunctions {
    pub(crate) functions: Arc<Functions>,
    /// Set once the node is open.
    pub(crate) node: OnceLock<Weak<dyn JsonNode>>,
}

/// Aborts an attempt's `signal` on drop, unless the attempt has ended.
struct AbortGuard<'a> {
    queue: &'a JobQueue,
    attempt: Option<u64>,
}

impl Drop for AbortGuard<'_> {
    fn drop(&mut self) {
        if let Some(attempt) = self.attempt {
            self.queue.post(|jobs| jobs.push_str(&format!("[\"abort\",{attempt}]")));
        }
    }
}

/// Makes one attempt with the function that `node` has for the effect's kind. Blocks no thread.
pub(crate) async fn run(
    queue: Arc<JobQueue>,
    node: u32,
    server: Arc<ServerFunctions>,
    call: EffectCall,
) -> Result<Value, EffectError> {
    let attempt = server.functions.operations.begin(call, server.node.get().and_then(Weak::upgrade));
    let description = attempt.description();
    let job = move |jobs: &mut String, ticket: u32| {
        let _ = write!(jobs, "[\"effect\",{node},{ticket},{description}]");
    };
    let mut guard = AbortGuard { queue: &queue, attempt: Some(attempt.number) };
    let answer = queue.ask_async(job).await;
    guard.attempt.take();
    attempt.end(
        answer
            .map_err(|Ended| EffectError::retry("the JavaScript thread has ended"))
            .and_then(|it| result_of_attempt(&it)),
    )
}
