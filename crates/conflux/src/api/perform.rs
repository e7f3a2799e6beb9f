//! The future that performs a method, and the handle of one that has begun.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use conflux_core::ids::REQUEST_ID_BYTES_MAX;
use conflux_core::{ChosenId, Container, Digest, Payload, PayloadError, RequestId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::thread_handle::ThreadHandle;
use crate::calls::cluster_time::ClusterTime;
use crate::calls::outcome::{Done, Forgotten, Heard, Numbers, PerformError, Performed, Prediction};

/// A method to be performed: a future that does nothing until it is polled or [`start`](Perform::start)ed. From then on
/// it has its place in the order of this node's calls, and dropping it only stops listening.
#[must_use = "a perform does nothing until it is awaited or started"]
pub struct Perform<C: Container> {
    state: State<C>,
}

enum State<C: Container> {
    Waiting(CallRequest<C>),
    Started(PerformHandle<C>),
    Over,
}

/// A call that has not been given its place yet.
struct CallRequest<C: Container> {
    node: ThreadHandle<C>,
    method: C::Method,
    timeout: Option<Duration>,
    request_id: Option<Arc<str>>,
    first_try: Option<ClusterTime>,
}

impl<C: Container> Perform<C> {
    pub(crate) fn new(node: ThreadHandle<C>, method: C::Method) -> Self {
        Perform {
            state: State::Waiting(CallRequest { node, method, timeout: None, request_id: None, first_try: None }),
        }
    }

    fn request(&mut self) -> &mut CallRequest<C> {
        match &mut self.state {
            State::Waiting(request) => request,
            _ => panic!("a perform that was polled has its place already: set its options before"),
        }
    }

    /// How long to wait for the outcome, instead of the node's default deadline.
    ///
    /// # Panics
    /// When the future was polled already.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.request().timeout = Some(timeout);
        self
    }

    /// Names the call: the same id with the same method is performed once, from whichever node and however often.
    /// Remembered for as long as the cluster's [`Retention`](conflux_core::Retention) says after it was decided: five
    /// minutes unless told otherwise.
    ///
    /// # Panics
    /// When the future was polled already.
    pub fn request_id(mut self, id: impl Into<Arc<str>>) -> Self {
        self.request().request_id = Some(id.into());
        self
    }

    /// Says when the call with this [`request_id`](Perform::request_id) was tried first: what [`Node::time`](crate::Node::time) told
    /// before that, on any node. The same is said with every further try.
    ///
    /// Then it takes effect at most once, however late it is tried again, and whatever the clocks of the caller say: where the
    /// cluster may have forgotten the id since, the answer is [`Unknown`](PerformError::Unknown), and this try takes no effect.
    ///
    /// # Panics
    /// When the future was polled already.
    pub fn first_tried(mut self, time: ClusterTime) -> Self {
        self.request().first_try = Some(time);
        self
    }

    /// Gives the call its place now, and lets it run whether or not the answer is waited for.
    pub fn start(self) -> PerformHandle<C> {
        match self.state {
            State::Waiting(request) => begin(request, None),
            State::Started(started) => started,
            State::Over => panic!("a perform that is over cannot be started"),
        }
    }

    /// Answers as soon as the leader has decided, with a handle to await the commit: for optimistic user interfaces.
    /// The prediction may not come true; the handle's outcome is what counts.
    ///
    /// # Errors
    /// When the call came to nothing before the leader decided it.
    pub async fn proposed(self) -> Result<(Prediction<C>, PerformHandle<C>), PerformError<C::Rejection>> {
        let State::Waiting(request) = self.state else { panic!("a perform that was polled has its place already") };
        let (sender, predicted) = oneshot::channel();
        let mut started = begin(request, Some(sender));
        tokio::select! {
            biased;
            Ok(prediction) = predicted => Ok((prediction, started)),
            done = &mut started => {
                // Decided and committed before the prediction came: then it is no prediction any more.
                let prediction = match &done {
                    Ok(Done { action: Some(action), .. }) => Prediction::Action(action.clone()),
                    Ok(Done { action: None, .. }) => Prediction::Nothing,
                    Err(PerformError::Rejected { rejection, .. }) => Prediction::Rejected(rejection.clone()),
                    Err(PerformError::Failed { failure, .. }) => Prediction::Failed(failure.clone()),
                    Err(error) => return Err(error.clone()),
                };
                started.answer = answered::<C>(done);
                Ok((prediction, started))
            }
        }
    }
}

/// What tells a call from others that have the same request id.
fn fingerprint<C: Container>(node: &ThreadHandle<C>, method: &C::Method) -> Result<Digest, PayloadError> {
    // The container is behind the lock that reducers hold, and only one with two versions has something to say.
    if node.core.other.is_none() { method.digest() } else { node.local.container().fingerprint(method) }
}

/// Gives a call its place.
fn begin<C: Container>(request: CallRequest<C>, predict: Option<oneshot::Sender<Prediction<C>>>) -> PerformHandle<C> {
    let CallRequest { node, method, timeout, request_id, first_try } = request;
    let refuse = |reason: String| PerformHandle::refused(PerformError::NeverProposed { reason });
    let chosen = match request_id {
        Some(id) if id.len() > REQUEST_ID_BYTES_MAX => {
            let bytes = id.len();
            return refuse(format!("the request id has {bytes} bytes, at most {REQUEST_ID_BYTES_MAX} are allowed"));
        }
        Some(id) if id.is_empty() => return refuse("the request id is empty".into()),
        Some(id) if !matches!(RequestId::parse(&id), RequestId::Chosen(_)) => {
            return refuse(format!("the request id {id:?} has the form of the ids that conflux gives itself"));
        }
        id => id,
    };
    // A program with two versions may know calls that its cluster does not: an earlier program that leads would misread them.
    let has_fingerprint = chosen.is_some() || node.core.other.is_some();
    let call = match has_fingerprint.then(|| fingerprint(&node, &method)).transpose() {
        Ok(call) => call,
        Err(error) => return refuse(format!("the call cannot be sent: {error}")),
    };
    let chosen = chosen.zip(call).map(|(id, call)| Box::new(ChosenId { id, call }));
    // A deadline must be over before the session that carries the call can expire.
    let longest = node.core.options.retention.session / 4;
    let deadline = Instant::now() + timeout.unwrap_or(node.core.options.deadline).min(longest);
    let id = chosen.as_ref().map(|chosen| chosen.id.clone());
    match node.calls.begin(method, chosen, first_try, deadline, predict) {
        Ok((numbers, answer)) => {
            let numbers = id.is_none().then_some((node, numbers));
            let request_id = id.map_or_else(OnceLock::new, |id| RequestId::Chosen(id).into());
            PerformHandle { request_id, numbers, answer }
        }
        Err(error) => PerformHandle::refused(error),
    }
}

impl<C: Container> Future for Perform<C> {
    type Output = Performed<C>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Performed<C>> {
        if let State::Waiting(_) = self.state {
            let State::Waiting(request) = std::mem::replace(&mut self.state, State::Over) else { unreachable!() };
            self.state = State::Started(begin(request, None));
        }
        let State::Started(started) = &mut self.state else { panic!("a perform was polled after its end") };
        let answer = Pin::new(started).poll(context);
        if answer.is_ready() {
            self.state = State::Over;
        }
        answer
    }
}

// No field is pinned in place: all are moved freely.
impl<C: Container> Unpin for Perform<C> {}

/// A call that has its place. Dropping it only stops listening.
pub struct PerformHandle<C: Container> {
    /// What the caller chose, or what `numbers` are made into when it is asked for. Most never are, and one more to count the node's
    /// name is one more that all threads count on.
    request_id: OnceLock<RequestId>,
    numbers: Option<(ThreadHandle<C>, Numbers)>,
    answer: oneshot::Receiver<Heard<C>>,
}

fn answered<C: Container>(performed: Performed<C>) -> oneshot::Receiver<Heard<C>> {
    let (sender, answer) = oneshot::channel();
    let _ = sender.send(Ok(performed));
    answer
}

impl<C: Container> PerformHandle<C> {
    /// One that never got a place.
    fn refused(error: PerformError<C::Rejection>) -> Self {
        PerformHandle { request_id: OnceLock::new(), numbers: None, answer: answered::<C>(Err(error)) }
    }

    /// What the call can be asked for again by; `None` when it never got a place.
    ///
    /// A node that is cut off for longer than a session lives gets a new session, where its calls would go by other ids. One
    /// whose id was asked for here is answered [`NeverProposed`](PerformError::NeverProposed) then; the others go on.
    #[must_use]
    pub fn request_id(&self) -> Option<&RequestId> {
        match &self.numbers {
            Some((node, numbers)) => Some(self.request_id.get_or_init(|| node.calls.name(*numbers))),
            None => self.request_id.get(),
        }
    }

    fn poll_heard(&mut self, context: &mut Context<'_>) -> Poll<Heard<C>> {
        Pin::new(&mut self.answer).poll(context).map(|heard| {
            heard.unwrap_or_else(|_| Ok(Err(PerformError::Closed { request_id: self.request_id().cloned() })))
        })
    }

    /// Waits for the answer, and tells one that is forgotten from one that is not known yet.
    pub(crate) async fn heard(mut self) -> Heard<C> {
        poll_fn(|context| self.poll_heard(context)).await
    }
}

impl<C: Container> Future for PerformHandle<C> {
    type Output = Performed<C>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Performed<C>> {
        self.poll_heard(context).map(|heard| {
            heard.unwrap_or_else(|Forgotten| {
                let request_id = self.request_id().cloned().expect("only an id that was chosen can be forgotten");
                Err(PerformError::Unknown { request_id })
            })
        })
    }
}

impl<C: Container> Unpin for PerformHandle<C> {}

/// Another name of the same.
#[deprecated(note = "it is called `PerformHandle`")]
pub type Started<C> = PerformHandle<C>;
