//! Performs the calls that JavaScript submits to a node, and returns their outcomes.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use conflux::{Node, Payload, Perform, PerformError, RoomName};
use conflux_script::Method;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use serde::Deserialize;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::barrier::{contain, contain_async};
use crate::container::{JsContainer, quoted};
use crate::notifier::Notifier;
use crate::outcome;
use crate::users::User;

/// The maximum number of call outcomes sent to JavaScript in one message.
const ANSWERS_MAX: usize = 1024;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct CallOptions {
    request_id: Option<String>,
    user: Option<User>,
    room: Option<String>,
}

/// Submits the calls from `written` to the node in order, and sends their outcomes to JavaScript. Returns once the
/// channel is closed and all calls are answered.
pub(crate) async fn perform(node: Node<JsContainer>, mut written: UnboundedReceiver<String>, notifier: Arc<Notifier>) {
    let mut performs = FuturesUnordered::new();
    let mut is_open = true;
    while is_open || !performs.is_empty() {
        tokio::select! {
            biased;
            calls = written.recv(), if is_open => match calls {
                Some(calls) => performs.extend(start_calls(&node, &calls)),
                None => is_open = false,
            },
            Some(mut answers) = performs.next(), if !performs.is_empty() => {
                for _ in 1..ANSWERS_MAX {
                    let Some(Some(answer)) = performs.next().now_or_never() else { break };
                    answers.push(',');
                    answers.push_str(&answer);
                }
                notifier.answer(&node.all_rooms(), &answers);
            }
        }
    }
}

/// Parses and starts calls. Each call has two lines. The first has its number, its timeout in milliseconds (0 for the
/// default) and optional [`CallOptions`] as JSON. The second has its name and arguments as a JSON array.
/// Each future returns its call's [`outcome`].
fn start_calls(node: &Node<JsContainer>, written: &str) -> impl Iterator<Item = impl Future<Output = String> + use<>> {
    let mut lines = written.lines();
    std::iter::from_fn(move || Some((lines.next()?, lines.next()?)))
        .map(move |(head, call)| {
            let mut parts = head.splitn(3, ' ');
            let mut next_number = || parts.next().and_then(|part| part.parse::<u32>().ok()).unwrap_or_default();
            let number = next_number();
            let timeout = next_number();
            let started = contain("starting", || describe(node, call, timeout, parts.next()).map(Perform::start));
            async move {
                let answer = async {
                    let performed = match started? {
                        Ok(started) => started.await,
                        Err(reason) => Err(PerformError::NeverProposed { reason }),
                    };
                    let mut answer = String::new();
                    outcome::write(&mut answer, number, &performed);
                    Ok(answer)
                };
                // The call may have been sent before the panic.
                let unknown = |why: String| format!(r#"{number},{{"code":"unknown","message":{}}},null"#, quoted(&why));
                contain_async("awaiting", answer).await.flatten().unwrap_or_else(unknown)
            }
        })
        .collect::<Vec<_>>()
        .into_iter()
}

fn describe(
    node: &Node<JsContainer>,
    call: &str,
    timeout: u32,
    options: Option<&str>,
) -> Result<Perform<JsContainer>, String> {
    // An error must end the call. Without its user, it would run as an operator's.
    let options = options.map(serde_json::from_str::<CallOptions>).transpose().map_err(|error| error.to_string())?;
    let CallOptions { request_id, user, room } = options.unwrap_or_default();
    let mut method = Method::decode(call.as_bytes()).map_err(|error| error.to_string())?;
    if let Some(room) = room {
        method = method.in_room(&RoomName::new(&room).map_err(|error| error.to_string())?);
    }
    let mut perform = node.perform(method);
    if timeout > 0 {
        perform = perform.timeout(Duration::from_millis(timeout.into()));
    }
    if let Some(id) = request_id {
        perform = perform.request_id(id);
    }
    if let Some(user) = user {
        perform = perform.caller(user.caller().map_err(|error| error.to_string())?);
    }
    Ok(perform)
}
