//! The functions that JavaScript calls.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::channel::tcp::TcpChannel;
use conflux::channel::websocket::{Relay, RelayOptions};
use conflux::{Failure, Index, Node};
use futures_util::future::join_all;
use napi::bindgen_prelude::{Env, Function, ObjectFinalize};
use napi_derive::napi;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{sleep, timeout};

use crate::barrier::{self, contain, contain_async};
use crate::container::{JsContainer, quoted};
use crate::job_queue::JobQueue;
use crate::notifier::Notifier;
use crate::options::NotOpened;
use crate::program::Failed;
use crate::requests::{OpenNode, Question};
use crate::{calls, options, recovery};

/// How long `Realm::wait` blocks the JavaScript thread for the next job.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long a closing node waits for the answers to its calls.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The delay between attempts to reach the server that connects the nodes.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// The runtime shared by all nodes of the process.
///
/// It has one worker, because the JavaScript thread is the bottleneck. With a second worker, a call would wake more
/// threads and take a fifth longer. While a task waits for JavaScript, another thread takes over.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("conflux")
        .enable_all()
        .build()
        .expect("the machine has a thread to give")
});

/// Returns the JSON of the table of a node's settings.
#[cfg_attr(test, allow(dead_code, reason = "a test build registers no exports"))]
#[napi(catch_unwind)]
fn settings() -> String {
    options::settings_json()
}

/// An open node, with the tasks and the port that end with it.
struct RunningNode {
    asked: Arc<OpenNode>,
    calls: UnboundedSender<String>,
    /// Finishes when `calls` is closed and all calls are answered.
    performing: JoinHandle<()>,
    notifying: AbortHandle,
    tcp: Option<TcpChannel>,
}

impl RunningNode {
    /// Waits up to `ANSWER_MAX` for pending calls, then closes the node and releases its port.
    async fn close(self) {
        let RunningNode { asked, calls, mut performing, notifying, tcp } = self;
        drop(calls);
        let is_done = timeout(ANSWER_MAX, &mut performing).await.is_ok();
        asked.close().await;
        notifying.abort();
        if let Some(tcp) = tcp {
            tcp.close().await;
        }
        if !is_done {
            // The remaining calls were answered as `closed`.
            let _ = performing.await;
        }
    }
}

/// The nodes of one JavaScript thread.
#[napi(custom_finalize)]
pub struct Realm {
    queue: Arc<JobQueue>,
    nodes: Arc<Mutex<HashMap<u32, RunningNode>>>,
    /// For each node that is opening or open, the slot in which `fail` records a reducer failure.
    failed: Arc<Mutex<HashMap<u32, Arc<Failed>>>>,
    relays: Arc<Mutex<HashMap<u16, Relay>>>,
}

impl ObjectFinalize for Realm {
    fn finalize(self, _: Env) -> napi::Result<()> {
        // The panic hook has printed a panic, and there is no caller to throw it to.
        let _ = contain("finalize", || drop(self));
        Ok(())
    }
}

/// Plants a panic for the package's tests. It is not part of the public interface.
#[cfg_attr(test, allow(dead_code, reason = "a test build registers no exports"))]
#[napi(catch_unwind)]
fn plant_panic(place: String) {
    barrier::plant(place);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn close(queue: Arc<JobQueue>, node: u32, opened: RunningNode) {
    let _ = contain_async("closing", opened.close()).await;
    queue.post(|jobs| jobs.push_str(&format!("[\"closed\",{node}]")));
}

/// Queues the job `told`, which answers JavaScript's request `ticket` with JSON or an error message.
fn post_answer(queue: &JobQueue, ticket: u32, answer: Result<&String, &String>) {
    queue.post(|jobs| {
        jobs.push_str(&match answer {
            Ok(json) => format!("[\"told\",{ticket},null,{json}]"),
            Err(error) => format!("[\"told\",{ticket},{}]", quoted(error)),
        });
    });
}

/// Notifies JavaScript when a node stops on its own, with the reason.
async fn notify_stop(queue: Arc<JobQueue>, number: u32, node: Node<JsContainer>) {
    let why = node.stopped().await;
    queue.post(|jobs| jobs.push_str(&format!("[\"stopped\",{number},{}]", quoted(&why))));
}

/// Performs a node's calls. After a panic between calls none would be answered, so the node is closed.
async fn perform_calls(queue: Arc<JobQueue>, number: u32, performing: impl Future<Output = ()>) {
    if let Err(why) = contain_async("performing", performing).await {
        queue.post(|jobs| jobs.push_str(&format!("[\"broken\",{number},{}]", quoted(&why))));
    }
}

#[napi]
impl Realm {
    /// Creates the job queue and node table for the calling JavaScript thread. `wake` is called whenever there are jobs
    /// to [`take`](Realm::take).
    ///
    /// # Errors
    /// Fails if Node.js cannot create the thread-safe callback or register the cleanup hook.
    #[napi(constructor, catch_unwind)]
    pub fn new(env: Env, wake: Function<'_, (), ()>) -> napi::Result<Realm> {
        barrier::trigger("new");
        let queue = Arc::new(JobQueue::new(wake.build_threadsafe_function().weak::<true>().build()?));
        let ending = queue.clone();
        let nodes: Arc<Mutex<HashMap<u32, RunningNode>>> = Arc::default();
        let open = nodes.clone();
        env.add_env_cleanup_hook((), move |()| {
            let _ = contain("cleanup", || {
                ending.end();
                // No caller is left to answer. Waiting here frees the disks before the next thread can open them.
                let closing: Vec<_> = lock(&open).drain().map(|(_, opened)| opened.asked).collect();
                let closed = join_all(closing.iter().map(|asked| asked.close()));
                let _ = RUNTIME.block_on(async { timeout(ANSWER_MAX, closed).await });
            });
        })?;
        Ok(Realm { queue, nodes, failed: Arc::default(), relays: Arc::default() })
    }

    /// Takes the queued jobs as a JSON array.
    #[napi(catch_unwind)]
    pub fn take(&self) -> Option<String> {
        self.queue.take()
    }

    /// Like [`take`](Realm::take), but waits up to 10 seconds for a job.
    #[napi(catch_unwind)]
    pub fn wait(&self) -> Option<String> {
        self.queue.wait(PATIENCE)
    }

    /// Delivers JavaScript's result for the job with this `ticket` to the Rust thread that waits for it.
    #[napi(catch_unwind)]
    pub fn answer(&self, ticket: u32, answer: String) {
        self.queue.answer(ticket, answer);
    }

    /// Reports that the reducer failed on an action that succeeded on the leader, so the node must stop.
    #[napi(catch_unwind)]
    pub fn fail(&self, node: u32, message: String) {
        if let Some(failed) = lock(&self.failed).get(&node) {
            failed.set(Failure { message, at: None });
        }
    }

    /// Opens a node with the options in `description` (JSON), under the number `node`. The job `opened` reports the
    /// result.
    #[napi(catch_unwind)]
    pub fn open(&self, node: u32, description: String) {
        let queue = self.queue.clone();
        let nodes = self.nodes.clone();
        let failed = Arc::new(Failed::default());
        let wanted = self.failed.clone();
        lock(&wanted).insert(node, failed.clone());
        RUNTIME.spawn(async move {
            let (opened, tcp) = loop {
                match contain_async("opening", options::open(&queue, node, &description, failed.clone()))
                    .await
                    .unwrap_or_else(|why| Err(NotOpened::Wrong(why)))
                {
                    Ok(opened) => break opened,
                    Err(NotOpened::Unreachable(why)) => {
                        queue.post(|jobs| jobs.push_str(&format!("[\"waits\",{node},{}]", quoted(&why))));
                        sleep(RECONNECT_PAUSE).await;
                    }
                    Err(NotOpened::Wrong(why)) => {
                        lock(&wanted).remove(&node);
                        return queue.post(|jobs| jobs.push_str(&format!("[\"opened\",{node},{}]", quoted(&why))));
                    }
                }
                if !lock(&wanted).contains_key(&node) {
                    return queue.post(|jobs| jobs.push_str(&format!("[\"closed\",{node}]")));
                }
            };
            let mut states = opened.watch_state();
            let (calls, written) = unbounded_channel();
            let notifier = Arc::new(Notifier::new(queue.clone(), node));
            // Send the state before `opened`, so that subscribers see only new changes and not those loaded from disk.
            notifier.notify(&opened.all_rooms());
            let performing = calls::perform(opened.clone(), written, notifier.clone());
            let performing = RUNTIME.spawn(perform_calls(queue.clone(), node, performing));
            let notifying = RUNTIME.spawn(notify_stop(queue.clone(), node, opened.clone())).abort_handle();
            let node_handle = opened.clone();
            let asked = Arc::new(OpenNode::new(opened, notifier.clone()));
            let opened = RunningNode { asked, calls, performing, notifying, tcp };
            {
                // The node may have been closed in the meantime.
                let wanted = lock(&wanted);
                if wanted.contains_key(&node) {
                    lock(&nodes).insert(node, opened);
                    // Post this after the insert, because JavaScript starts performing calls as soon as it sees it.
                    queue.post(|jobs| jobs.push_str(&format!("[\"opened\",{node},null]")));
                } else {
                    drop(wanted);
                    RUNTIME.spawn(close(queue, node, opened));
                    return;
                }
            }
            while states.next().await.is_some() {
                notifier.notify(&node_handle.all_rooms());
            }
        });
    }

    /// Performs calls in the format that [`perform`](crate::calls) reads. The job `answers` reports their outcomes.
    /// Returns `false` if there is no such node.
    #[napi(catch_unwind)]
    pub fn perform(&self, node: u32, calls: String) -> bool {
        barrier::trigger("perform");
        lock(&self.nodes).get(&node).is_some_and(|opened| opened.calls.send(calls).is_ok())
    }

    /// Requests the node's state including uncommitted actions. The job `provisional` delivers it with this `ticket`.
    #[napi(catch_unwind)]
    pub fn provisional(&self, node: u32, ticket: u32) {
        let queue = self.queue.clone();
        let opened = self.asked(node);
        // This must not run on the JavaScript thread, because the lock holder may be waiting for that thread.
        RUNTIME.spawn(async move {
            // Without a state, JavaScript shows the committed one.
            let state = opened.and_then(|opened| contain("provisional", || opened.node.provisional_state()).ok());
            let number = state.as_ref().map_or(0, |state| state.number());
            queue.post(|jobs| jobs.push_str(&format!("[\"provisional\",{ticket},{number}]")));
        });
    }

    /// Reports that JavaScript has reached a state with sleeping rooms.
    #[napi(catch_unwind)]
    pub fn reach(&self, node: u32, index: f64) {
        self.asked(node).inspect(|opened| opened.notifier.reach(Index(index as u64)));
    }

    /// See [`Notifier::read_sleeping`].
    ///
    /// # Errors
    /// Fails if the node is closed, or its disk cannot be read.
    #[napi(catch_unwind)]
    pub fn read_sleeping(&self, node: u32, index: f64, room: Option<String>) -> napi::Result<String> {
        let opened = self.asked(node).ok_or_else(|| napi::Error::from_reason("the node is not open"))?;
        let read = opened.notifier.read_sleeping(Index(index as u64), room.as_deref());
        read.map_err(|error| napi::Error::from_reason(error.to_string()))
    }

    /// Closes a node. The job `closed` reports completion.
    #[napi(catch_unwind)]
    pub fn close(&self, node: u32) {
        lock(&self.failed).remove(&node);
        if let Some(opened) = lock(&self.nodes).remove(&node) {
            RUNTIME.spawn(close(self.queue.clone(), node, opened));
        }
    }

    /// Sends a JSON request to a node. The job `told` delivers the answer.
    ///
    /// # Errors
    /// Fails if the request cannot be parsed.
    #[napi(catch_unwind)]
    pub fn ask(&self, node: u32, ticket: u32, question: String) -> napi::Result<()> {
        barrier::trigger("ask");
        let question: Question =
            serde_json::from_str(&question).map_err(|error| napi::Error::from_reason(error.to_string()))?;
        let queue = self.queue.clone();
        let asked = self.asked(node);
        RUNTIME.spawn(async move {
            let answer = match asked {
                Some(asked) => contain_async("answering", asked.answer(question)).await.flatten(),
                None => Err("the node is not open".into()),
            };
            post_answer(&queue, ticket, answer.as_ref().map(|(json, _)| json));
        });
        Ok(())
    }

    /// Creates a new cluster from a backup or a disk. The job `told` delivers the result.
    #[napi(catch_unwind)]
    pub fn recover(&self, node: u32, ticket: u32, request: String) {
        let queue = self.queue.clone();
        RUNTIME.spawn_blocking(move || {
            let answer = contain("recovering", || recovery::run(&queue, node, &request)).flatten();
            post_answer(&queue, ticket, answer.as_ref());
        });
    }

    /// Starts a WebSocket relay for messages between nodes, on a loopback port to which a server in this process
    /// forwards connections. The job `told` delivers the port. `rooms` maps each group to its token; if it is empty,
    /// the relay admits the nodes of this user, or with `insecure` all nodes.
    #[napi(catch_unwind)]
    pub fn relay(&self, ticket: u32, rooms: HashMap<String, String>, insecure: Option<bool>) {
        let queue = self.queue.clone();
        let relays = self.relays.clone();
        crate::log::start();
        let new = RelayOptions::new("127.0.0.1:0").insecure(insecure == Some(true));
        let options = rooms.into_iter().fold(new, |options, (group, token)| options.room(group, token));
        RUNTIME.spawn(async move {
            let bind = async {
                let relay = Relay::bind(options).await.map_err(|error| error.to_string())?;
                let port = relay.local_address().port();
                lock(&relays).insert(port, relay);
                Ok(port.to_string())
            };
            let answer = contain_async("relaying", bind).await.flatten();
            post_answer(&queue, ticket, answer.as_ref());
        });
    }

    /// Stops the relay on a port.
    #[napi(catch_unwind)]
    pub fn end_relay(&self, port: u16) {
        if let Some(relay) = lock(&self.relays).remove(&port) {
            RUNTIME.spawn(relay.close());
        }
    }

    fn asked(&self, node: u32) -> Option<Arc<OpenNode>> {
        lock(&self.nodes).get(&node).map(|opened| opened.asked.clone())
    }
}
