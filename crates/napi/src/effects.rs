//! Runs the application's effect functions on the JavaScript thread.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conflux::{EffectCall, EffectError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::job_queue::{Ended, Queue};

/// The result of one attempt, as `effects.js` writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Attempted {
    Result(Value),
    Permanent(String),
    /// The error, and the requested pause in milliseconds.
    Retry(String, Option<u64>),
}

/// Aborts an attempt's `signal` on drop, unless the attempt has ended.
struct AbortGuard<'a> {
    queue: &'a Queue,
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
pub(crate) async fn run(queue: Arc<Queue>, node: u32, call: EffectCall) -> Result<Value, EffectError> {
    static ATTEMPTS: AtomicU64 = AtomicU64::new(0);
    let attempt = ATTEMPTS.fetch_add(1, Ordering::Relaxed);
    let room = call.room().map(|room| &**room);
    let context = json!({"id": call.id(), "key": call.key(), "room": room, "attempt": call.attempt()});
    let parts = format!("{attempt},{},{},{context}", json!(call.kind()), call.arguments_json());
    let job = move |jobs: &mut String, ticket: u32| {
        let _ = write!(jobs, "[\"effect\",{node},{ticket},{parts}]");
    };
    let mut guard = AbortGuard { queue: &queue, attempt: Some(attempt) };
    let answer = queue.ask_async(job).await;
    guard.attempt.take();
    match serde_json::from_str(&answer.map_err(|Ended| EffectError::retry("the JavaScript thread has ended"))?) {
        Ok(Attempted::Result(value)) => Ok(value),
        Ok(Attempted::Permanent(why)) => Err(EffectError::permanent(why)),
        Ok(Attempted::Retry(why, None)) => Err(EffectError::retry(why)),
        Ok(Attempted::Retry(why, Some(pause))) => Err(EffectError::retry_after(why, Duration::from_millis(pause))),
        Err(error) => Err(EffectError::permanent(format!("the result of the function cannot be read: {error}"))),
    }
}
