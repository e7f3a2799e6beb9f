//! A standalone server with connection limits and graceful shutdown.

pub(crate) mod header_timeout;
pub(crate) mod lingering;
pub(crate) mod peers;
#[doc(hidden)]
pub mod resources;
pub(crate) mod write_timeout;

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::{Request, header};
use axum::response::IntoResponse;
use conflux::private_files::NoPrivateDirectory;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tower_service::Service;

use crate::config::options::{Access, Limits, Options};
use crate::config::proxies::Proxies;
use crate::protocol::owner_token::OwnerToken;
use crate::protocol::project::RunningNodes;
use crate::protocol::refusals;
use crate::protocol::response::Refused;
use crate::server::header_timeout::HeadTimer;
use crate::server::lingering::Lingering;
use crate::server::peers::PeerConnections;
use crate::server::resources::{Counted, connections_allowed, public_connections_allowed};
use crate::server::write_timeout::Stalling;
#[cfg(feature = "tls")]
use crate::tls::certificate::Certificate;

/// The maximum size of the request line and headers, in bytes.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The maximum number of request headers.
const HEADERS_MAX: usize = 64;
/// The pause after a failed accept, which usually means that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connections beyond the limit get one response each. These constants bound their number and lifetime.
const EXCESS_MAX: usize = 64;
const EXCESS_TIME: Duration = Duration::from_secs(2);

/// An error that prevented a server from starting, or stopped it.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The address is reachable from other machines, but no tokens are configured.
    #[error(
        "{0} can be reached from other machines, and there are no tokens: listen on 127.0.0.1 or [::1], or give tokens \
         (a file of lines `ROLE TOKEN`)"
    )]
    Exposed(SocketAddr),
    /// The token of [`Access::Owner`] cannot be written.
    #[error("the token of the server cannot be stored: {0}")]
    Token(#[from] NoPrivateDirectory),
    /// The listener is unusable.
    #[error("the listener cannot be used: {0}")]
    Listener(#[from] io::Error),
}

/// Notifies streaming responses of shutdown. It never fires under a server other than [`serve`].
#[derive(Clone, Default)]
pub(crate) struct Ending(Option<watch::Receiver<bool>>);

impl Ending {
    /// Waits until shutdown starts.
    pub(crate) async fn begins(&mut self) {
        match &mut self.0 {
            // A dropped sender also means shutdown.
            Some(shutdown) => drop(shutdown.wait_for(|ending| *ending).await),
            None => std::future::pending().await,
        }
    }
}

/// Marks a request that has arrived over TLS.
#[derive(Clone)]
pub(crate) struct Encrypted;

/// Serves a router over HTTP/1.1 until `shutdown` completes.
///
/// The router is either the result of [`router`](crate::router) or an application's router that mounts it. On shutdown,
/// the server stops accepting connections, ends subscriptions, and gives requests in progress up to [`Limits::grace`]
/// to finish. With [`Access::Owner`], the server keeps the file of its [`OwnerToken`] while it listens.
///
/// # Errors
/// Fails if the listener is reachable from other machines although [`Options::access`] is only for this one, or if the
/// token cannot be written.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    options: &Options,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    serve_port(listener, router, options, None, shutdown).await
}

/// The settings of a port that faces the internet.
#[derive(Debug)]
pub(crate) struct Public {
    /// Each stands for many users, so its connections are not limited as those of one address.
    pub(crate) proxies: Proxies,
    #[cfg(feature = "tls")]
    pub(crate) certificate: Option<Certificate>,
}

/// Like [`serve`]. With `public`, it also limits the connections per IP address when the port is crowded, and leaves
/// file descriptors for the process's other ports.
pub(crate) async fn serve_port(
    listener: TcpListener,
    router: Router,
    options: &Options,
    public: Option<Arc<Public>>,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let address = listener.local_addr()?;
    if options.access.is_local() && !address.ip().to_canonical().is_loopback() {
        return Err(ServeError::Exposed(address));
    }
    let needs_file = matches!(options.access, Access::Owner) && !OwnerToken::is_published(address);
    let token_file = needs_file.then(|| OwnerToken::publish(address)).transpose()?;
    let announcement = needs_file.then(|| RunningNodes::announce_other(Path::new("."), address));
    let limits = &options.limits;
    let places = Arc::new(Semaphore::new(limits.connections_max.clamp(1, Semaphore::MAX_PERMITS)));
    let (end, ending) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    let allowed = if public.is_some() { public_connections_allowed() } else { connections_allowed() };
    let mut peers = PeerConnections::default();
    let too_many = format!(
        "{} connections are open, which is the limit; try again in a moment",
        allowed.min(limits.connections_max)
    );
    let excess_router = refusing(router.clone(), too_many.clone());
    let mut excess = VecDeque::<AbortHandle>::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                let ending = Ending(Some(ending.clone()));
                let is_crowded = connections.len() * 2 > allowed.min(limits.connections_max);
                let is_limited = public.as_ref().is_some_and(|public| !public.proxies.contains(peer.ip()));
                let token = if is_limited { peers.admit(peer.ip(), is_crowded).map(Some) } else { Some(None) };
                if let Some(place) = token.zip(places.clone().try_acquire_owned().ok()).zip(Counted::within(allowed)) {
                    let connection = connection(stream, peer, public.clone(), router.clone(), limits.clone(), ending);
                    connections.spawn(async move {
                        connection.await;
                        drop(place);
                    });
                    continue;
                }
                refusals::record("connections", &too_many);
                let connection =
                    connection(stream, peer, public.clone(), excess_router.clone(), limits.clone(), ending);
                excess.retain(|task| !task.is_finished());
                excess
                    .push_back(connections.spawn(async { drop(tokio::time::timeout(EXCESS_TIME, connection).await) }));
                // Silent connections must not keep a probe out. Waiting lets the task close its descriptor.
                if excess.len() > EXCESS_MAX
                    && let Some(oldest) = excess.pop_front()
                {
                    oldest.abort();
                    while !oldest.is_finished() && connections.join_next().await.is_some() {}
                }
            }
            Err(error) => {
                tracing::warn!("a connection could not be accepted: {error}");
                tokio::select! {
                    biased;
                    () = &mut shutdown => break,
                    () = tokio::time::sleep(ACCEPT_PAUSE) => {}
                }
            }
        }
    }
    drop((token_file, announcement));
    drop(listener);
    end.send_replace(true);
    let all = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(limits.grace, all).await.is_err() {
        tracing::warn!(
            "{} connections were closed forcibly at shutdown: they took longer than {:?}",
            connections.len(),
            limits.grace
        );
        connections.shutdown().await;
    }
    Ok(())
}

/// Returns the routes for connections beyond the limit. They refuse everything except `/healthz` and `/metrics`, so
/// that a healthy node is not restarted and can still be monitored.
fn refusing(router: Router, message: String) -> Router {
    Router::new().fallback(move |request: Request<Body>| {
        let mut router = router.clone();
        let message = message.clone();
        async move {
            let Ok(mut response) = match request.uri().path() {
                "/healthz" | "/metrics" => router.call(request).await,
                _ => Ok(Refused::busy(message).into_response()),
            };
            response.headers_mut().insert(header::CONNECTION, header::HeaderValue::from_static("close"));
            response
        }
    })
}

/// Serves one connection until it closes.
#[cfg_attr(not(feature = "tls"), expect(unused_variables))]
async fn connection(
    stream: TcpStream,
    peer: SocketAddr,
    public: Option<Arc<Public>>,
    router: Router,
    limits: Limits,
    ending: Ending,
) {
    // Responses are small and latency matters.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!("{peer}: {error}");
    }
    #[cfg(feature = "tls")]
    if let Some(certificate) = public.as_ref().and_then(|public| public.certificate.as_ref()) {
        let acceptor = certificate.acceptor();
        let mut shutdown = ending.clone();
        let stream = tokio::select! {
            biased;
            () = shutdown.begins() => return,
            stream = Box::pin(tokio::time::timeout(limits.head_time, acceptor.accept(stream))) => stream,
        };
        return match stream.unwrap_or_else(|late| Err(late.into())) {
            Ok(stream) => requests(Box::new(stream), peer, Some(Encrypted), router, limits, ending).await,
            Err(error) => tracing::debug!("{peer}: {error}"),
        };
    }
    requests(Box::new(stream), peer, None, router, limits, ending).await;
}

/// A connection with or without TLS. The server is compiled once for both.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Transport for S {}

async fn requests(
    stream: Box<dyn Transport>,
    peer: SocketAddr,
    encrypted: Option<Encrypted>,
    router: Router,
    limits: Limits,
    mut ending: Ending,
) {
    let shutdown = ending.clone();
    let may_upload = Arc::new(AtomicBool::new(false));
    let has_body = may_upload.clone();
    let lingering = Lingering::new(may_upload.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        has_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
        request.extensions_mut().insert(shutdown.clone());
        // Provide the peer address to the application's handlers, as axum's own server does.
        request.extensions_mut().insert(ConnectInfo(peer));
        if let Some(encrypted) = encrypted.clone() {
            request.extensions_mut().insert(encrypted);
        }
        router.clone().call(request.map(Body::new))
    });
    let heads = HeadTimer::new(limits.head_time);
    let mut builder = http1::Builder::new();
    builder
        .timer(heads.clone())
        .header_read_timeout(limits.head_time)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    let stream = TokioIo::new(Stalling::new(stream, limits.stall_time, heads, lingering));
    let mut served = pin!(builder.serve_connection(stream, service).with_upgrades());
    let done = tokio::select! {
        biased;
        done = served.as_mut() => done,
        () = ending.begins() => {
            // An idle client may not notice the end, and must not delay it.
            may_upload.store(false, Ordering::Relaxed);
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = done {
        tracing::debug!("{peer}: {error}");
    }
}
