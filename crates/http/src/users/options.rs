//! The options of the server for end users: who may sign in, from which web origins, and within which limits.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use conflux::Caller;
use futures_core::future::BoxFuture;

use crate::config::proxies::{AddressRange, Proxies};
use crate::functions::Functions;
use crate::users::overlay::Overlay;
use crate::users::web_key::WebKey;

/// Verifies the tokens with which end users' browsers sign in.
///
/// It is implemented for closures that take the token and return a future:
///
/// ```
/// use conflux::Caller;
/// use conflux_http::users::{SignInError, SignedIn, UserOptions};
///
/// # async fn user_of_session(_: &str) -> Option<Caller> { None }
/// let options = UserOptions::default().authenticate(|token: String| async move {
///     let caller = user_of_session(&token).await;
///     caller.map(SignedIn::new).ok_or_else(|| SignInError::Refused("no such session".into()))
/// });
/// ```
pub trait Authenticate: Send + Sync + 'static {
    /// Returns the user whom a token identifies.
    fn authenticate(&self, token: String) -> BoxFuture<'_, Result<SignedIn, SignInError>>;

    /// Like [`authenticate`](Self::authenticate), given the time on which the voters agree. The users' port calls this, so
    /// that a wrong clock of one machine neither refuses nor prolongs a token. The default implementation ignores `now`.
    fn authenticate_at(&self, token: String, now: SystemTime) -> BoxFuture<'_, Result<SignedIn, SignInError>> {
        let _ = now;
        self.authenticate(token)
    }
}

impl<F, R> Authenticate for F
where
    F: Fn(String) -> R + Send + Sync + 'static,
    R: Future<Output = Result<SignedIn, SignInError>> + Send + 'static,
{
    fn authenticate(&self, token: String) -> BoxFuture<'_, Result<SignedIn, SignInError>> {
        Box::pin(self(token))
    }
}

/// A user whose token is valid.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SignedIn {
    /// The user.
    pub caller: Caller,
    /// When the socket is closed unless the browser renews the token; `None` if the sign-in does not expire.
    pub expires: Option<SystemTime>,
}

impl SignedIn {
    /// Signs a user in for as long as the socket lasts.
    #[must_use]
    pub fn new(caller: Caller) -> SignedIn {
        SignedIn { caller, expires: None }
    }

    /// Sets when the sign-in expires.
    #[must_use]
    pub fn until(self, expires: SystemTime) -> SignedIn {
        SignedIn { expires: Some(expires), ..self }
    }
}

/// The reason that a token was not accepted. The text goes to the node's log, not to the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignInError {
    /// The token is invalid.
    #[error("{0}")]
    Refused(String),
    /// The token cannot be checked now, for example because the issuer is down. The browser tries again.
    #[error("{0}")]
    Unavailable(String),
}

/// The limits that one node applies to users. An IPv6 address counts by its first 64 bits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserLimits {
    /// The maximum number of sockets, if the open file limit allows that many. Default: 16,384.
    pub sockets_max: usize,
    /// The maximum number of sockets of one user. Default: 16.
    pub user_sockets_max: usize,
    /// The maximum number of sockets from one address. Default: 256.
    pub address_sockets_max: usize,
    /// The maximum number of open views on one socket. Default: 1,024.
    pub views_max: usize,
    /// The maximum size of a message from a browser, in bytes. Default: 64 KiB.
    pub message_bytes_max: usize,
    /// The messages per second that one user may send before the node pauses their sockets. A failed call counts as 100
    /// messages, and a call that would create a room as 20 more. Bursts of twice this number pass at once.
    /// Signals have an allowance of their own, which is four times as large. Default: 100.
    pub user_rate: u32,
    /// Like `user_rate`, for one address. Opening a socket, and a request to the application's routes, count as one
    /// message. Default: 500.
    pub address_rate: u32,
}

impl Default for UserLimits {
    fn default() -> Self {
        UserLimits {
            sockets_max: 16_384,
            user_sockets_max: 16,
            address_sockets_max: 256,
            views_max: 1024,
            message_bytes_max: 64 << 10,
            user_rate: 100,
            address_rate: 500,
        }
    }
}

/// The options of the server for end users' browsers. By default no one can sign in.
#[derive(Clone, Default)]
pub struct UserOptions {
    pub(super) authenticate: Option<Arc<dyn Authenticate>>,
    pub(super) guests: bool,
    pub(super) origins: Vec<String>,
    pub(super) trusted_proxies: Proxies,
    pub(super) web_key: Option<WebKey>,
    pub(super) www: Option<(PathBuf, Vec<PathBuf>)>,
    pub(super) reveals_errors: bool,
    pub(super) overlay: Option<Arc<Overlay>>,
    pub(super) limits: UserLimits,
    pub(super) routes: Option<Router>,
    pub(super) functions: Option<Arc<Functions>>,
}

impl UserOptions {
    /// Sets how tokens are verified.
    #[must_use]
    pub fn authenticate(self, authenticate: impl Authenticate) -> Self {
        UserOptions { authenticate: Some(Arc::new(authenticate)), ..self }
    }

    /// Sets whether users without a token are admitted, as guests. A guest's id is `guest:` and the SHA-256 of a secret
    /// that the browser keeps.
    #[must_use]
    pub fn guests(self, guests: bool) -> Self {
        UserOptions { guests, ..self }
    }

    /// Admits web pages from an origin other than this server's own, such as `https://app.example`. `*` admits all.
    #[must_use]
    pub fn origin(mut self, origin: impl Into<String>) -> Self {
        self.origins.push(origin.into());
        self
    }

    /// Trusts the proxy at this address to report users' IP addresses in `X-Forwarded-For`.
    #[must_use]
    pub fn trusted_proxy(self, address: IpAddr) -> Self {
        self.trusted_proxies(address.into())
    }

    /// Like [`trusted_proxy`](Self::trusted_proxy), for all addresses of a range.
    #[must_use]
    pub fn trusted_proxies(mut self, range: AddressRange) -> Self {
        self.trusted_proxies.0.push(range);
        self
    }

    /// Trusts the web servers that have this key to state the addresses of their visitors.
    #[must_use]
    pub fn web_key(self, key: WebKey) -> Self {
        UserOptions { web_key: Some(key), ..self }
    }

    /// Serves a single-page application from `directory`, as [`with_pages_except`](crate::with_pages_except) does. In
    /// addition, the nodes serve each other's hashed files during a deploy, and pages learn of a new `index.html`.
    #[must_use]
    pub fn www(self, directory: impl Into<PathBuf>, private: Vec<PathBuf>) -> Self {
        UserOptions { www: Some((directory.into(), private)), ..self }
    }

    /// Serves the application's own routes on this port. Their handlers get a [`Visit`](super::Visit) with the verified
    /// caller, and their requests count against the limits of their address.
    ///
    /// ```
    /// use axum::{Extension, Router, routing::get};
    /// use conflux_http::users::{UserOptions, Visit};
    ///
    /// async fn me(Extension(visit): Extension<Visit>) -> String {
    ///     visit.caller.map_or("a stranger".into(), |caller| caller.id().into())
    /// }
    /// let options = UserOptions::default().guests(true).routes(Router::new().route("/api/me", get(me)));
    /// ```
    ///
    /// [`router`](super::router) panics if they have a fallback, or the path `/socket`, `/users.js` or `/users-offline.js`.
    #[must_use]
    pub fn routes(self, routes: Router) -> Self {
        UserOptions { routes: Some(self.routes.unwrap_or_default().merge(routes)), ..self }
    }

    /// Passes the requests for their paths to server functions in JavaScript.
    #[doc(hidden)]
    #[must_use]
    pub fn functions(self, functions: Arc<Functions>) -> Self {
        UserOptions { functions: Some(functions), ..self }
    }

    /// Sets whether pages get the text and location of each failure. These can hold secrets, so use it only in
    /// development.
    #[must_use]
    pub fn reveal_errors(self, reveals_errors: bool) -> Self {
        UserOptions { reveals_errors, ..self }
    }

    /// Makes pages show the events of `overlay`, and no longer report other code of the container as a new release.
    #[doc(hidden)]
    #[must_use]
    pub fn overlay(self, overlay: Arc<Overlay>) -> Self {
        UserOptions { overlay: Some(overlay), ..self }
    }

    /// Sets the limits.
    #[must_use]
    pub fn limits(self, limits: UserLimits) -> Self {
        UserOptions { limits, ..self }
    }
}

impl std::fmt::Debug for UserOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let UserOptions { guests, origins, trusted_proxies, limits, .. } = self;
        f.debug_struct("UserOptions")
            .field("guests", guests)
            .field("origins", origins)
            .field("trusted_proxies", trusted_proxies)
            .field("limits", limits)
            .finish_non_exhaustive()
    }
}
