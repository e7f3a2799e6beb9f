//! A receiver's address, and the open connections to it.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::upgrade::Upgraded;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::server::Transport;
use crate::tls::authorities::{TRUSTED, explained};
use crate::tls::crypto::provider;
use crate::webhook::error::WebhookError;
use crate::webhook::excerpt::Confidential;
use crate::webhook::reply::WebhookReply;

const CONNECT_TIME: Duration = Duration::from_secs(10);

/// A connection that was idle for this long is not used again. A firewall may have dropped it silently.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// The maximum number of idle connections.
const IDLE_MAX: usize = 256;

/// The maximum number of headers in a response.
const HEADERS_MAX: usize = 256;

/// An open HTTP/1 connection to a receiver or a proxy.
type ReceiverConnection = SendRequest<String>;

/// The reason why a request got no response. `receiver` has only the host and the port of the URL.
#[derive(Debug, thiserror::Error)]
pub(super) enum PostError {
    #[error("cannot connect to {receiver}: {source}")]
    Connect { receiver: String, source: ReceiverConnectError },
    #[error("the request to {receiver} failed: {source}")]
    Request { receiver: String, source: hyper::Error },
}

/// The step at which connecting to a receiver failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReceiverConnectError {
    #[error("no answer within {CONNECT_TIME:?}")]
    TimedOut,
    #[error(transparent)]
    Tcp(io::Error),
    #[error("the proxy in HTTPS_PROXY failed (NO_PROXY bypasses it): {0}")]
    Proxy(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("{}", explained(source))]
    Tls { source: io::Error },
    #[error(transparent)]
    Http(hyper::Error),
}

/// A receiver's parsed URL, and the idle connections to it.
pub(super) struct WebhookEndpoint {
    host: String,
    port: u16,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// The proxy of `HTTPS_PROXY`, if it applies.
    proxy: Option<Intercept>,
    /// The path and the query. Like `headers`, it may be confidential.
    target: Uri,
    /// The headers of every request.
    headers: HeaderMap,
    confidential: Confidential,
    /// The idle connections, with the time of their last use. The most recent one is last.
    idle: Mutex<Vec<(ReceiverConnection, Instant)>>,
}

impl WebhookEndpoint {
    pub(super) fn parse(url: &str) -> Result<WebhookEndpoint, WebhookError> {
        let wrong = |why: &str| WebhookError(format!("the webhook's URL {why}; write it as https://example.com/hook"));
        let uri: Uri = url.parse().map_err(|_| wrong("is malformed"))?;
        let (is_secure, authority) = match (uri.scheme_str(), uri.authority()) {
            (Some(scheme @ ("http" | "https")), Some(authority)) => (scheme == "https", authority),
            _ => return Err(wrong("does not start with http:// or https://")),
        };
        let (credentials, address) = authority.as_str().rsplit_once('@').unwrap_or(("", authority.as_str()));
        let port = match authority.port_u16() {
            Some(port) => port,
            None if address != authority.host() => return Err(wrong("has an invalid port")),
            None if is_secure => 443,
            None => 80,
        };
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host.clone()).map_err(|_| wrong("has an invalid host"))?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{}{query}", uri.path()).parse().map_err(|_| wrong("has an invalid path"))?;

        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, HeaderValue::from_str(address).map_err(|_| wrong("has an invalid host"))?);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::USER_AGENT, HeaderValue::from_static(concat!("conflux/", env!("CARGO_PKG_VERSION"))));
        headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let mut basic = String::new();
        if !credentials.is_empty() {
            let mut pair: Vec<u8> = percent_decode_str(credentials).collect();
            if !credentials.contains(':') {
                pair.push(b':');
            }
            basic = BASE64_STANDARD.encode(pair);
            let value = HeaderValue::from_str(&format!("Basic {basic}"));
            headers.insert(header::AUTHORIZATION, value.expect("base64 is valid in a header"));
        }
        let confidential = Confidential::new(credentials, &basic, uri.path(), uri.query().unwrap_or_default());
        let tls = is_secure.then(|| (connector(&TRUSTED), name));
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let proxy = if is_secure && !is_local { proxy_for(&uri) } else { None };
        Ok(WebhookEndpoint { host, port, tls, proxy, target, headers, confidential, idle: Mutex::default() })
    }

    /// Returns the host and the port: the only parts of the URL that may be shown.
    pub(super) fn shown(&self) -> String {
        let WebhookEndpoint { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Returns the status and the start of the body of a response, without the confidential parts of the URL.
    pub(super) fn describe(&self, reply: &WebhookReply) -> String {
        let (text, is_whole) = reply.text();
        let excerpt = self.confidential.excerpt(&text, is_whole).map(|excerpt| format!(": {excerpt}"));
        format!("the receiver answered {}{}", reply.status(), excerpt.unwrap_or_default())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(ReceiverConnection, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Posts `body`, on an idle connection if there is one. Stops reading the response's body at `deadline`.
    ///
    /// Fails only if no response's head arrived.
    pub(super) async fn post(
        &self,
        headers: &[(&'static str, String)],
        body: String,
        deadline: Instant,
    ) -> Result<WebhookReply, PostError> {
        let failed = |source: hyper::Error| PostError::Request { receiver: self.shown(), source };
        let request = |body: String| {
            let mut request = Request::new(body);
            *request.method_mut() = Method::POST;
            *request.uri_mut() = self.target.clone();
            *request.headers_mut() = self.headers.clone();
            for (name, value) in headers {
                request.headers_mut().insert(*name, HeaderValue::from_str(value).expect("the value is ASCII"));
            }
            request
        };
        let reused = {
            let mut idle = self.idle();
            idle.retain(|(connection, used)| !connection.is_closed() && used.elapsed() < IDLE_TIME);
            idle.pop()
        };
        if let Some((connection, _)) = reused {
            match self.exchange(connection, request(body.clone()), deadline).await {
                // The receiver may have closed the idle connection just now. Repeating is safe, because the id stays the
                // same. A malformed response proves that it got the request.
                Err(error) if !error.is_parse() => {}
                reply => return reply.map_err(failed),
            }
        }
        let connection = timeout(CONNECT_TIME, Box::pin(self.connect())).await;
        let connection = connection.unwrap_or(Err(ReceiverConnectError::TimedOut));
        let connection = connection.map_err(|source| PostError::Connect { receiver: self.shown(), source })?;
        self.exchange(connection, request(body), deadline).await.map_err(failed)
    }

    async fn connect(&self) -> Result<ReceiverConnection, ReceiverConnectError> {
        let Some((connector, name)) = &self.tls else {
            let stream = tcp(&self.host, self.port).await.map_err(ReceiverConnectError::Tcp)?;
            return handshake(stream).await.map_err(ReceiverConnectError::Http);
        };
        let stream: Box<dyn Transport> = match &self.proxy {
            None => Box::new(tcp(&self.host, self.port).await.map_err(ReceiverConnectError::Tcp)?),
            Some(proxy) => Box::new(tunnel(proxy, &self.shown()).await.map_err(ReceiverConnectError::Proxy)?),
        };
        let stream =
            connector.connect(name.clone(), stream).await.map_err(|source| ReceiverConnectError::Tls { source })?;
        handshake(stream).await.map_err(ReceiverConnectError::Http)
    }

    /// Sends a request and reads the response. The connection is kept only if that was read to its end.
    async fn exchange(
        &self,
        mut connection: ReceiverConnection,
        request: Request<String>,
        deadline: Instant,
    ) -> hyper::Result<WebhookReply> {
        connection.ready().await?;
        let response = connection.send_request(request).await?;
        let reply = WebhookReply::read(response.map(Body::new), deadline).await;
        let mut idle = self.idle();
        if reply.is_complete() && idle.len() < IDLE_MAX {
            idle.push((connection, Instant::now()));
        }
        Ok(reply)
    }
}

/// Starts the task that drives a connection. The task ends when the result is dropped.
async fn handshake(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> hyper::Result<ReceiverConnection> {
    // A faulty header must not hide the status, or an effect that has happened would be repeated.
    let mut builder = http1::Builder::new();
    builder.ignore_invalid_headers_in_responses(true).max_headers(HEADERS_MAX);
    let (connection, driver) = builder.handshake(TokioIo::new(stream)).await?;
    // The request in progress reports the driver's error.
    tokio::spawn(driver.with_upgrades());
    Ok(connection)
}

async fn tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns the proxy that `HTTPS_PROXY` and `NO_PROXY` name for a URL.
fn proxy_for(uri: &Uri) -> Option<Intercept> {
    let proxy = Matcher::from_env().intercept(uri)?;
    let is_supported = proxy.uri().scheme_str() == Some("http");
    if !is_supported {
        tracing::warn!(
            "webhooks do not use the proxy in HTTPS_PROXY or ALL_PROXY: its address must start with http://"
        );
    }
    is_supported.then_some(proxy)
}

/// Asks a proxy for a tunnel to `target`, which is a host and a port.
async fn tunnel(
    proxy: &Intercept,
    target: &str,
) -> Result<TokioIo<Upgraded>, Box<dyn std::error::Error + Send + Sync>> {
    let host = proxy.uri().host().unwrap_or_default().trim_matches(['[', ']']);
    let mut connection = handshake(tcp(host, proxy.uri().port_u16().unwrap_or(80)).await?).await?;
    let mut request = Request::connect(target).header(header::HOST, target).body(String::new())?;
    request.headers_mut().extend(proxy.basic_auth().map(|value| (header::PROXY_AUTHORIZATION, value.clone())));
    let response = connection.send_request(request).await?;
    if !response.status().is_success() {
        return Err(format!("it answered {}", response.status()).into());
    }
    Ok(TokioIo::new(hyper::upgrade::on(response).await?))
}

fn connector(trusted: &[CertificateDer<'static>]) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has what TLS needs")
        .with_root_certificates(roots)
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Starts an HTTPS receiver that echoes each body. Returns its URL, and its self-signed certificate for `name`.
    async fn receiver(name: &str) -> (String, CertificateDer<'static>) {
        let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], PrivateKeyDer::Pkcs8(signing_key.serialize_der().into()));
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/hook", listener.local_addr().unwrap());
        let echo = hyper::service::service_fn(async |request: Request<hyper::body::Incoming>| {
            Ok::<_, std::convert::Infallible>(axum::http::Response::new(request.into_body()))
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), echo));
            }
        });
        (url, cert.der().clone())
    }

    async fn post(url: &str, trusted: Option<CertificateDer<'static>>) -> Result<String, String> {
        let mut endpoint = WebhookEndpoint::parse(url).unwrap();
        if let Some(certificate) = trusted {
            endpoint.tls.as_mut().unwrap().0 = connector(&[certificate]);
        }
        endpoint
            .post(&[], "hello".into(), Instant::now() + conflux::EFFECT_ATTEMPT_MAX)
            .await
            .map(|reply| reply.text().0)
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn https_needs_a_trusted_certificate_for_the_host() {
        let (url, certificate) = receiver("127.0.0.1").await;
        assert_eq!(post(&url, Some(certificate)).await, Ok("hello".into()));
        let untrusted = post(&url, None).await.unwrap_err();
        assert!(untrusted.contains("UnknownIssuer"), "{untrusted}");

        let (url, certificate) = receiver("other.example").await;
        let misnamed = post(&url, Some(certificate)).await.unwrap_err();
        assert!(misnamed.contains("not valid for name"), "{misnamed}");
    }
}
