//! One connection to the server functions. It passes each frame to the request or attempt that waits for it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use conflux::JsonNode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::exports::Exports;
use super::frame::{FrameHeadError, FunctionsFrame, FunctionsFrameKind};
use super::operations::{Operations, failure};
use super::private_socket::Connection;

/// Each side may send this many bytes of a body before the other has granted more.
pub(super) const WINDOW_BYTES: usize = 256 << 10;

/// The maximum number of operations at a time.
const OPERATIONS_MAX: usize = 4096;

const PING_PAUSE: Duration = Duration::from_secs(1);

/// A smaller change in the error of the machine's clock is not passed on.
const CORRECTION_STEP_MS: u64 = 500;

/// The connection fails after this many pings without an answer, or this many before the functions are loaded. Counting
/// them spares a process that was paused together with its node.
const SILENT_PINGS_MAX: u32 = 10;
const LOADING_PINGS_MAX: u32 = 60;

/// The reason for the end of a connection that JavaScript has closed.
pub const CLOSED: &str = "it closed its connection";

/// The reason why the connection has failed.
#[derive(Debug, thiserror::Error)]
enum FunctionsLinkError {
    #[error("{CLOSED}")]
    Closed,
    #[error("it stopped answering; a function may be in an endless loop")]
    Silent,
    #[error(transparent)]
    Frame(#[from] FrameHeadError),
    #[error("its exports cannot be read: {0}")]
    Exports(#[source] serde_json::Error),
}

type Waiting = (UnboundedSender<FunctionsFrame>, Option<Arc<Semaphore>>);

/// The sending side of a connection to the server functions, and the receivers that wait for its frames.
pub(super) struct FunctionsLink {
    pub(super) node: Arc<dyn JsonNode>,
    output: UnboundedSender<FunctionsFrame>,
    last_id: AtomicU32,
    /// The content of the last frame of the kind `Clock`.
    correction_ms: Mutex<i64>,
    /// The receiver of each id's frames, and the credit of its request's body. `None` once the connection has failed.
    waiting: Mutex<Option<HashMap<u32, Waiting>>>,
}

/// The id of one request or attempt. Frames for it are delivered until this is dropped.
pub(super) struct Registration {
    link: Arc<FunctionsLink>,
    id: u32,
    /// The number of bytes of the request's body that JavaScript accepts. It is closed if JavaScript wants no more.
    pub(super) credit: Option<Arc<Semaphore>>,
}

impl Registration {
    pub(super) fn send(&self, kind: FunctionsFrameKind, payload: impl Into<Bytes>) {
        self.link.send(kind, self.id, payload);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(waiting) = self.link.waiting().as_mut() {
            waiting.remove(&self.id);
        }
    }
}

/// The frames of one response or attempt. Dropping it before the last one cancels the work in JavaScript.
pub(super) struct Channel {
    /// A request's body shares it, because that may outlast the response.
    pub(super) registration: Arc<Registration>,
    pub(super) frames: UnboundedReceiver<FunctionsFrame>,
    pub(super) is_complete: bool,
}

impl Drop for Channel {
    fn drop(&mut self) {
        if !self.is_complete {
            self.registration.credit.as_deref().map(Semaphore::close);
            self.registration.send(FunctionsFrameKind::Cancel, Bytes::new());
        }
    }
}

impl FunctionsLink {
    fn waiting(&self) -> MutexGuard<'_, Option<HashMap<u32, Waiting>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn send(&self, kind: FunctionsFrameKind, id: u32, payload: impl Into<Bytes>) {
        // A failed connection also ends the channels.
        let _ = self.output.send(FunctionsFrame { kind, id, payload: payload.into() });
    }

    /// Tells JavaScript by how much the machine's clock is wrong, if that has changed.
    fn correct_clock(&self) {
        let mut told_ms = self.correction_ms.lock().unwrap_or_else(PoisonError::into_inner);
        let own_ms = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
        let (before_ms, agreed_ms, after_ms) = (own_ms(), self.node.agreed_time_ms() as i64, own_ms());
        // This is 0 if the node uses the machine's clock, however long the readings took.
        let correction_ms = agreed_ms - agreed_ms.max(before_ms).min(after_ms);
        if correction_ms.abs_diff(*told_ms) > CORRECTION_STEP_MS {
            *told_ms = correction_ms;
            self.send(FunctionsFrameKind::Clock, 0, correction_ms.to_string());
        }
    }

    /// Returns the number of open channels.
    pub(super) fn load(&self) -> usize {
        self.waiting().as_ref().map_or(0, HashMap::len)
    }

    /// Opens a channel with its first frame. The grants for its body are added to `credit`.
    pub(super) fn open(
        self: Arc<Self>,
        kind: FunctionsFrameKind,
        payload: String,
        credit: Option<Arc<Semaphore>>,
    ) -> Channel {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let (sender, frames) = unbounded_channel();
        if let Some(waiting) = self.waiting().as_mut() {
            waiting.insert(id, (sender, credit.clone()));
        }
        self.correct_clock();
        self.send(kind, id, payload);
        Channel { registration: Arc::new(Registration { link: self, id, credit }), frames, is_complete: false }
    }

    /// Returns the JSON of an attempt's result, or `None` if the connection fails.
    pub(super) async fn run_effect(self: Arc<Self>, description: String) -> Option<String> {
        let mut channel = self.open(FunctionsFrameKind::Effect, description, None);
        let frame = channel.frames.recv().await?;
        channel.is_complete = true;
        String::from_utf8(frame.payload.into()).ok()
    }

    fn deliver(&self, frame: FunctionsFrame) {
        match (self.waiting().as_ref().and_then(|waiting| waiting.get(&frame.id)), frame.payload.first_chunk()) {
            (Some((_, Some(credit))), Some([0, 0, 0, 0])) if frame.kind == FunctionsFrameKind::Credit => credit.close(),
            (Some((_, Some(credit))), Some(bytes)) if frame.kind == FunctionsFrameKind::Credit => {
                credit.add_permits((u32::from_le_bytes(*bytes) as usize).min(WINDOW_BYTES));
            }
            (Some((frames, _)), _) => drop(frames.send(frame)),
            (None, _) => {}
        }
    }
}

/// Exchanges frames until the connection fails, and returns the reason.
pub(super) async fn serve(
    connection: Connection,
    node: Arc<dyn JsonNode>,
    operations: Arc<Operations>,
    is_supervised: bool,
    adopt: impl Fn(Arc<FunctionsLink>, Exports),
) -> String {
    struct End(Arc<FunctionsLink>);
    impl Drop for End {
        fn drop(&mut self) {
            self.0.waiting().take();
        }
    }
    let (input, writer) = tokio::io::split(connection.0);
    let (output, frames) = unbounded_channel();
    let link = Arc::new(FunctionsLink {
        node,
        output,
        last_id: AtomicU32::new(1),
        waiting: Mutex::new(Some(HashMap::new())),
        correction_ms: Mutex::new(0),
    });
    let _end = End(link.clone());
    let pings_left = AtomicU32::new(LOADING_PINGS_MAX);
    let watch = async {
        while pings_left.fetch_sub(1, Ordering::Relaxed) > 0 {
            sleep(PING_PAUSE).await;
            link.correct_clock();
            link.send(FunctionsFrameKind::Ping, 0, Bytes::new());
        }
    };
    let error = tokio::select! {
        biased;
        Err(error) = read(input, &link, operations, &pings_left, adopt) => error,
        () = write(writer, frames) => FunctionsLinkError::Closed,
        () = watch, if is_supervised => FunctionsLinkError::Silent,
    };
    error.to_string()
}

/// Returns only with an error.
async fn read(
    mut input: impl AsyncRead + Unpin,
    link: &Arc<FunctionsLink>,
    operations: Arc<Operations>,
    pings_left: &AtomicU32,
    adopt: impl Fn(Arc<FunctionsLink>, Exports),
) -> Result<(), FunctionsLinkError> {
    let mut bytes = BytesMut::new();
    let mut running = JoinSet::new();
    let mut is_ready = false;
    loop {
        bytes.reserve(64 << 10);
        if !input.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            return Err(FunctionsLinkError::Closed);
        }
        while running.try_join_next().is_some() {}
        while let Some(frame) = FunctionsFrame::take(&mut bytes)? {
            match frame.kind {
                FunctionsFrameKind::Ready => {
                    let exports = conflux::plain_json::from_slice(&frame.payload);
                    adopt(link.clone(), exports.map_err(FunctionsLinkError::Exports)?);
                    is_ready = true;
                }
                FunctionsFrameKind::Ping => {}
                FunctionsFrameKind::Operation if running.len() >= OPERATIONS_MAX => {
                    let message =
                        format!("{OPERATIONS_MAX} operations are in progress: await some before starting more");
                    link.send(FunctionsFrameKind::Operation, frame.id, failure("never_proposed", &message));
                }
                FunctionsFrameKind::Operation => {
                    let answer = operations.run(&link.node, &frame.payload);
                    let link = link.clone();
                    running.spawn(async move { link.send(FunctionsFrameKind::Operation, frame.id, answer.await) });
                }
                _ => link.deliver(frame),
            }
        }
        if is_ready {
            pings_left.store(SILENT_PINGS_MAX, Ordering::Relaxed);
        }
    }
}

/// Writes frames until the connection fails. Those that are waiting share one write.
async fn write(mut output: impl AsyncWrite + Unpin, mut frames: UnboundedReceiver<FunctionsFrame>) {
    let mut waiting = Vec::new();
    let mut bytes = BytesMut::new();
    while frames.recv_many(&mut waiting, 256).await > 0 {
        for frame in waiting.drain(..) {
            frame.write(&mut bytes);
        }
        if output.write_all(&bytes).await.is_err() {
            return;
        }
        bytes = if bytes.len() > WINDOW_BYTES { BytesMut::new() } else { bytes };
        bytes.clear();
    }
}
