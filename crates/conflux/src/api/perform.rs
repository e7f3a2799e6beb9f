//! The future that performs a method, and the handle of a started call.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use conflux_core::ids::REQUEST_ID_BYTES_MAX;
use conflux_core::{Caller, ChosenId, Container, Digest, Payload, PayloadError, RequestId, Requester, UserCall};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::thread_handle::ThreadHandle;
use crate::calls::call_queue::Sender;
use crate::calls::cluster_time::ClusterTime;
use crate::calls::outcome::{CallAnswer, Done, NotRun, Numbers, PerformError, Performed, Prediction};
use crate::calls::pace::Patience;
use crate::replica::local::Local;
use crate::skip_reason::SkipReason;

/// A future that performs a method.
///
/// It does nothing until it is polled or [`start`](Perform::start)ed, which queues the call in this node's call order.
/// Dropping it after that does not cancel the call.
#[must_use = "a perform does nothing until it is awaited or started"]
pub struct Perform<C: Container> {
    state: PerformState<C>,
}

/// The progress of a [`Perform`], which does nothing until it is polled or started.
enum PerformState<C: Container> {
    Waiting(CallRequest<C>),
    Started(PerformHandle<C>),
    Over,
}

/// A call that is not queued yet.
struct CallRequest<C: Container> {
    node: ThreadHandle<C>,
    method: C::Method,
    timeout: Option<Duration>,
    request_id: Option<Arc<str>>,
    first_try: Option<ClusterTime>,
    user: Option<Box<Sender>>,
}

impl<C: Container> Perform<C> {
    pub(crate) fn new(node: ThreadHandle<C>, method: C::Method) -> Self {
        Perform {
            state: PerformState::Waiting(CallRequest {
                node,
                method,
                timeout: None,
                request_id: None,
                first_try: None,
                user: None,
            }),
        }
    }

    fn request(&mut self) -> &mut CallRequest<C> {
        match &mut self.state {
            PerformState::Waiting(request) => request,
            _ => panic!("a perform that was polled is already queued: set its options before polling it"),
        }
    }

    /// Sets how long to wait for the outcome, instead of the node's default deadline.
    ///
    /// # Panics
    /// Panics if the future was already polled.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.request().timeout = Some(timeout);
        self
    }

    /// Sets a request id. Calls with the same id and method are performed once, however often and on whichever nodes
    /// they are made. After the decision, the id is remembered for the cluster's
    /// [`Retention`](conflux_core::Retention), five minutes by default.
    ///
    /// # Panics
    /// Panics if the future was already polled.
    pub fn request_id(mut self, id: impl Into<Arc<str>>) -> Self {
        self.request().request_id = Some(id.into());
        self
    }

    /// Sets when the call with this [`request_id`](Perform::request_id) was first tried. Read
    /// [`Node::time`](crate::Node::time) on any node before the first try, and pass that value with every try.
    ///
    /// The call then takes effect at most once, however late the retry and regardless of the caller's clocks. If the
    /// cluster may have forgotten the id since, this try has no effect and returns [`Unknown`](PerformError::Unknown).
    ///
    /// # Panics
    /// Panics if the future was already polled.
    pub fn first_tried(mut self, time: ClusterTime) -> Self {
        self.request().first_try = Some(time);
        self
    }

    /// Performs the method on behalf of a user whom the program has authenticated. The method finds the user in
    /// [`Context::caller`](conflux_core::Context::caller). The call fails unless [`Container::users`] makes the method
    /// public.
    ///
    /// Request ids are shared by all callers. If users choose them, prefix each with the user's id.
    ///
    /// # Panics
    /// Panics if the future was already polled.
    pub fn caller(self, caller: Caller) -> Self {
        self.sender(Sender { user: UserCall { requester: Requester::User(caller), ..UserCall::default() }, turn: None })
    }

    pub(crate) fn sender(mut self, sender: Sender) -> Self {
        self.request().user = Some(Box::new(sender));
        self
    }

    /// Queues the call now. It runs whether or not the handle is awaited.
    pub fn start(self) -> PerformHandle<C> {
        match self.state {
            PerformState::Waiting(request) => begin(request, None),
            PerformState::Started(started) => started,
            PerformState::Over => panic!("a completed perform cannot be started"),
        }
    }

    /// Resolves as soon as the leader has decided, with a prediction and a handle to await the commit. Intended for
    /// optimistic user interfaces. The prediction may be wrong; the handle's outcome is authoritative.
    ///
    /// # Errors
    /// Fails if the call ends without a decision from the leader.
    pub async fn proposed(self) -> Result<(Prediction<C>, PerformHandle<C>), PerformError<C::Rejection>> {
        let PerformState::Waiting(request) = self.state else { panic!("a perform that was polled is already queued") };
        let (sender, predicted) = oneshot::channel();
        let mut started = begin(request, Some(sender));
        tokio::select! {
            biased;
            Ok(prediction) = predicted => Ok((prediction, started)),
            done = &mut started => {
                // The outcome arrived first, so derive the prediction from it.
                let prediction = match &done {
                    Ok(Done { action: Some(action), .. }) => Prediction::Action(action.clone()),
                    Ok(Done { action: None, .. }) => Prediction::Nothing,
                    Err(PerformError::Rejected { rejection, .. }) => Prediction::Rejected(rejection.clone()),
                    Err(PerformError::Failed { failure, .. }) => Prediction::Failed(failure.clone()),
                    Err(error) => return Err(error.clone()),
                };
                started.answer = answered::<C>(Ok(done));
                Ok((prediction, started))
            }
        }
    }
}

/// Hashes a method and its arguments, to detect a request id that is reused for a different call.
fn fingerprint<C: Container>(node: &ThreadHandle<C>, method: &C::Method) -> Result<Digest, PayloadError> {
    // Avoid the store lock, which reducers hold. Only a container with two versions has its own fingerprint.
    if node.core.node.program.is_earlier.is_none() {
        method.digest()
    } else {
        node.local.container().runtime().fingerprint(method)
    }
}

/// Validates a call and queues it.
fn begin<C: Container>(request: CallRequest<C>, predict: Option<oneshot::Sender<Prediction<C>>>) -> PerformHandle<C> {
    let CallRequest { node, method, timeout, request_id, first_try, user } = request;
    let refuse = |reason: String| PerformHandle::refused(Ok(Err(PerformError::NeverProposed { reason })));
    let chosen = match request_id {
        Some(id) if id.len() > REQUEST_ID_BYTES_MAX => {
            let bytes = id.len();
            return refuse(format!("the request id has {bytes} bytes, at most {REQUEST_ID_BYTES_MAX} are allowed"));
        }
        Some(id) if id.is_empty() => return refuse("the request id is empty".into()),
        Some(id) if !matches!(RequestId::parse(&id), RequestId::Chosen(_)) => {
            return refuse(format!("the request id {id:?} has the format reserved for ids that conflux generates"));
        }
        id => id,
    };
    // A program with two versions may know calls that its cluster does not. A leader that runs the earlier program
    // would misread them.
    let has_fingerprint = chosen.is_some() || node.core.node.program.is_earlier.is_some();
    let call = match has_fingerprint.then(|| fingerprint(&node, &method)).transpose() {
        Ok(call) => call,
        Err(error) => return refuse(format!("the call cannot be sent: {error}")),
    };
    let chosen = chosen.zip(call).map(|(id, call)| Box::new(ChosenId { id, call }));
    // The deadline must pass before the call's session can expire.
    let longest = node.core.node.options.retention.session / 4;
    let begun = Instant::now();
    let deadline = begun + timeout.unwrap_or(node.core.node.options.deadline).min(longest);
    let id = chosen.as_ref().map(|chosen| chosen.id.clone());
    // The request may have waited for a frozen process, while its caller retried elsewhere.
    let before_stall = || node.core.node.stalls.time_before_stall(node.core.node.machine_time());
    let first_try = if first_try.is_none() && chosen.is_some() { before_stall() } else { first_try };
    let queued = node.calls.begin(method, chosen, first_try, user, Patience { begun, deadline }, predict);
    let (numbers, answer) = match queued {
        Ok((numbers, answer)) => (Some(numbers), answer),
        Err(refusal) => (None, answered::<C>(refusal)),
    };
    match id {
        Some(id) => {
            let local = Arc::downgrade(&node.local);
            PerformHandle { request_id: RequestId::Chosen(id).into(), numbers: None, local, answer }
        }
        None => {
            let numbers = numbers.map(|numbers| (node, numbers));
            PerformHandle { request_id: OnceLock::new(), numbers, local: Weak::new(), answer }
        }
    }
}

impl<C: Container> Future for Perform<C> {
    type Output = Performed<C>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Performed<C>> {
        if let PerformState::Waiting(_) = self.state {
            let PerformState::Waiting(request) = std::mem::replace(&mut self.state, PerformState::Over) else {
                unreachable!()
            };
            self.state = PerformState::Started(begin(request, None));
        }
        let PerformState::Started(started) = &mut self.state else { panic!("a perform was polled after completion") };
        let answer = Pin::new(started).poll(context);
        if answer.is_ready() {
            self.state = PerformState::Over;
        }
        answer
    }
}

// No field is structurally pinned.
impl<C: Container> Unpin for Perform<C> {}

/// A future for the outcome of a queued call. Dropping it does not cancel the call.
pub struct PerformHandle<C: Container> {
    /// The caller-chosen request id, or one built from `numbers` on demand. Most ids are never read, and building one
    /// updates the reference count of the node's name, which all threads share.
    request_id: OnceLock<RequestId>,
    numbers: Option<(ThreadHandle<C>, Numbers)>,
    /// The replica that may know a chosen id.
    local: Weak<Local<C>>,
    answer: oneshot::Receiver<CallAnswer<C>>,
}

fn answered<C: Container>(answer: CallAnswer<C>) -> oneshot::Receiver<CallAnswer<C>> {
    let (sender, receiver) = oneshot::channel();
    let _ = sender.send(answer);
    receiver
}

impl<C: Container> PerformHandle<C> {
    /// Returns the handle of a call that was never queued.
    fn refused(answer: CallAnswer<C>) -> Self {
        PerformHandle { request_id: OnceLock::new(), numbers: None, local: Weak::new(), answer: answered::<C>(answer) }
    }

    /// Returns the id for querying the call's outcome, or `None` if the call was never queued.
    ///
    /// If the node is disconnected for longer than `Retention::session`, its pending calls get new generated ids. A
    /// call whose id was read here then fails with [`NeverProposed`](PerformError::NeverProposed) instead; the other
    /// calls continue.
    #[must_use]
    pub fn request_id(&self) -> Option<&RequestId> {
        match &self.numbers {
            Some((node, numbers)) => Some(self.request_id.get_or_init(|| node.calls.name(*numbers))),
            None => self.request_id.get(),
        }
    }

    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<CallAnswer<C>> {
        Pin::new(&mut self.answer).poll(context).map(|answer| match answer {
            // No leader may have seen this try, so it could repeat a call that has taken effect.
            Ok(Err(NotRun::Skipped(SkipReason::Overloaded))) if let Some(request_id) = self.remembered_id() => {
                Ok(Err(PerformError::Unknown { request_id }))
            }
            Ok(answer) => answer,
            Err(_) => Ok(Err(PerformError::Closed { request_id: self.request_id().cloned() })),
        })
    }

    /// Returns the chosen request id, if this node knows of a decided call that has it.
    fn remembered_id(&self) -> Option<RequestId> {
        let request_id @ RequestId::Chosen(id) = self.request_id.get()? else { return None };
        self.local.upgrade()?.store().sessions().find_chosen(id)?;
        Some(request_id.clone())
    }

    /// Waits for the outcome. Unlike awaiting the handle, this distinguishes `Forgotten` from `Unknown`.
    pub(crate) async fn into_answer(mut self) -> CallAnswer<C> {
        poll_fn(|context| self.poll_answer(context)).await
    }
}

impl<C: Container> Future for PerformHandle<C> {
    type Output = Performed<C>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Performed<C>> {
        self.poll_answer(context).map(|answer| {
            answer.unwrap_or_else(|not_run| match not_run {
                NotRun::Forgotten(_) => {
                    let request_id = self.request_id().cloned().expect("only an id that was chosen can be forgotten");
                    Err(PerformError::Unknown { request_id })
                }
                NotRun::Skipped(reason) => Err(PerformError::NeverProposed { reason: reason.to_string() }),
            })
        })
    }
}

impl<C: Container> Unpin for PerformHandle<C> {}
