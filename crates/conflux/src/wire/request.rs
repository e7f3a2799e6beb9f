//! Tracking of requests that are waiting for an answer.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Mutex, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::channel::Name;
use crate::channel::lock::lock;

/// The maximum length of a refusal's reason, in bytes. Longer reasons are truncated.
pub const REFUSAL_BYTES_MAX: usize = 4096;

/// Why a request failed. A lost request or answer is not reported here; the caller's timeout detects that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The other node refused the request, with this reason.
    #[error("the other node refused the request: {0}")]
    Refused(String),
    /// This node's wire was closed before an answer arrived. The other node may or may not have received the request.
    #[error("the node was closed before an answer arrived: open it again and retry")]
    Closed,
    /// Too many requests are pending. This one was not sent.
    #[error(
        "{limit} requests are already waiting for an answer, so this one was not sent: wait for some to finish, or \
         raise requests_max"
    )]
    Overloaded {
        /// The maximum number of pending requests.
        limit: usize,
    },
    /// The body is over the limit. The request was not sent.
    #[error(
        "a request may have at most {limit} bytes, but got {len}: send less, or raise message_bytes_max on all nodes"
    )]
    TooLarge {
        /// The body's length.
        len: usize,
        /// The maximum length.
        limit: usize,
    },
}

/// A pending request. Awaiting it returns the answer; dropping it abandons the request.
#[derive(Debug)]
#[must_use = "dropping it forgets the request; use `Wire::post` where no answer is needed"]
pub struct Pending {
    id: u64,
    answer: ResponseReceiver,
    /// Weak, so that a lingering `Pending` does not keep the table of requests alive.
    requests: Weak<Requests>,
}

impl Pending {
    /// A request that was not sent, and resolves to `error` immediately.
    pub(super) fn failed(error: RequestError) -> Pending {
        let (sender, answer) = oneshot::channel();
        sender.send(Err(error)).expect("the receiver is here");
        Pending { id: 0, answer, requests: Weak::new() }
    }

    pub(super) fn waiting(id: u64, answer: ResponseReceiver, requests: Weak<Requests>) -> Pending {
        Pending { id, answer, requests }
    }
}

impl Future for Pending {
    type Output = Result<Bytes, RequestError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The sender is dropped without an answer only when the wire itself is dropped.
        Pin::new(&mut self.answer).poll(cx).map(|answer| answer.unwrap_or(Err(RequestError::Closed)))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(requests) = self.requests.upgrade() {
            requests.forget(self.id);
        }
    }
}

impl RequestError {
    /// The error for a refusal with this body, which may contain arbitrary bytes.
    pub(super) fn refused(body: &[u8]) -> RequestError {
        let body = &body[..body.len().min(REFUSAL_BYTES_MAX)];
        RequestError::Refused(String::from_utf8_lossy(body).into_owned())
    }
}

/// The table of pending requests.
pub(super) struct Requests {
    limit: usize,
    table: Mutex<RequestTable>,
}

/// Receives the response to one request.
type ResponseReceiver = oneshot::Receiver<Result<Bytes, RequestError>>;

/// The requests that wait for a response, by their ids.
#[derive(Default)]
struct RequestTable {
    closed: bool,
    waiting: BTreeMap<u64, OpenRequest>,
}

struct OpenRequest {
    /// The node that was asked: only it may answer.
    to: Name,
    answer: oneshot::Sender<Result<Bytes, RequestError>>,
}

impl Requests {
    pub(super) fn new(limit: usize) -> Self {
        Requests { limit, table: Mutex::default() }
    }

    pub(super) fn begin(&self, id: u64, to: Name) -> Result<ResponseReceiver, RequestError> {
        let mut table = lock(&self.table);
        if table.closed {
            return Err(RequestError::Closed);
        }
        if table.waiting.len() >= self.limit {
            return Err(RequestError::Overloaded { limit: self.limit });
        }
        let (answer, receiver) = oneshot::channel();
        table.waiting.insert(id, OpenRequest { to, answer });
        Ok(receiver)
    }

    /// Returns whether request `id` is waiting for an answer from the node `from`.
    pub(super) fn expects(&self, id: u64, from: &Name) -> bool {
        lock(&self.table).waiting.get(&id).is_some_and(|waiting| waiting.to == *from)
    }

    /// Completes request `id` with `answer`. Returns `false` if it is not waiting for an answer from the node `from`.
    pub(super) fn end(&self, id: u64, from: &Name, answer: Result<Bytes, RequestError>) -> bool {
        let mut table = lock(&self.table);
        if table.waiting.get(&id).is_none_or(|waiting| waiting.to != *from) {
            return false;
        }
        let waiting = table.waiting.remove(&id);
        // Unlock first: answering wakes the requester, which may re-enter this table.
        drop(table);
        waiting.is_some_and(|waiting| waiting.answer.send(answer).is_ok())
    }

    pub(super) fn forget(&self, id: u64) {
        let forgotten = lock(&self.table).waiting.remove(&id);
        drop(forgotten);
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.table).waiting.len()
    }

    pub(super) fn close(&self) {
        let mut table = lock(&self.table);
        table.closed = true;
        let waiting = std::mem::take(&mut table.waiting);
        drop(table);
        for (_, waiting) in waiting {
            // The requester may already be gone.
            let _ = waiting.answer.send(Err(RequestError::Closed));
        }
    }
}
