//! Options of the HTTP server.

use std::sync::Arc;
use std::time::Duration;

use crate::config::tokens::{Role, Tokens};
use crate::protocol::owner_token::OwnerToken;

/// The environment variable that makes [`Access::Loopback`] the default.
const OPEN_VARIABLE: &str = "CONFLUX_OPEN_HTTP";

/// A callback that appends the application's own metrics to the `/metrics` response, in Prometheus' text format.
pub type MoreMetrics = Arc<dyn Fn(&mut String) + Send + Sync>;

/// Options of [`router`](crate::router) and [`serve`](crate::serve).
#[derive(Clone, Default)]
pub struct Options {
    /// Which clients may send requests.
    pub access: Access,
    /// Which cross-origin pages may send requests.
    pub cors: Cors,
    /// Limits on size, concurrency and time.
    pub limits: Limits,
    /// Appends Prometheus text to `/metrics`, such as the output of the application's own recorder.
    pub metrics: Option<MoreMetrics>,
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Options { access, cors, limits, metrics: _ } = self;
        f.debug_struct("Options")
            .field("access", access)
            .field("cors", cors)
            .field("limits", limits)
            .finish_non_exhaustive()
    }
}

/// Which clients may send requests.
///
/// The default is `Owner`, or `Loopback` if the environment has `CONFLUX_OPEN_HTTP=1`.
#[derive(Clone, Debug)]
pub enum Access {
    /// Clients that pass the checks of `Loopback`, and present the [`OwnerToken`] of this process. The programs of the same
    /// user find that token by the server's address.
    Owner,
    /// Every program on this machine, without a token. That includes other users' programs, and any of your own that fetches a
    /// URL which a user has entered.
    ///
    /// The connection must come from a loopback address and have no proxy headers. `Host` must name this machine, and
    /// so must `Origin` if it is present and not allowed by `Options::cors`. [`serve`](crate::serve) listens only on
    /// loopback addresses. Any other server must provide `ConnectInfo<SocketAddr>` (in axum, with
    /// `into_make_service_with_connect_info`), or every request is refused.
    ///
    /// nginx is detected in its default configuration. A local proxy that does not identify itself counts as a local
    /// program, whoever its clients are, so use tokens behind a proxy.
    Loopback,
    /// Clients that present one of these tokens.
    Tokens(Arc<Tokens>),
    /// The router checks nothing. The application controls access. The WebSocket `/socket` is not served, because the
    /// application could not check the calls inside it.
    Application,
}

impl Default for Access {
    fn default() -> Access {
        if std::env::var_os(OPEN_VARIABLE).is_some_and(|value| value == "1") { Access::Loopback } else { Access::Owner }
    }
}

impl Access {
    /// Whether only this machine may connect.
    #[must_use]
    pub fn is_local(&self) -> bool {
        matches!(self, Access::Owner | Access::Loopback)
    }

    /// Whether requests need a token.
    #[must_use]
    pub fn has_tokens(&self) -> bool {
        matches!(self, Access::Owner | Access::Tokens(_))
    }

    /// Returns the role of a client with this token, or `None` if it has no access.
    pub(crate) fn role_of(&self, token: Option<&str>) -> Option<Role> {
        match self {
            Access::Owner => OwnerToken::matches(token?).then_some(Role::Admin),
            Access::Tokens(tokens) => tokens.role_of(token?),
            Access::Loopback | Access::Application => Some(Role::Admin),
        }
    }
}

/// Which cross-origin pages a browser allows to send requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Cors {
    /// No cross-origin pages.
    #[default]
    Off,
    /// Pages from these origins, each written as in the `Origin` header: `https://app.example`.
    Origins(Vec<String>),
    /// All pages. With `Access::Loopback`, any site open in a browser on this machine can then perform calls.
    Any,
}

/// Converts a list of origins, in which `*` means any origin.
impl From<Vec<String>> for Cors {
    fn from(origins: Vec<String>) -> Cors {
        match &*origins {
            [] => Cors::Off,
            all if all.iter().any(|origin| origin == "*") => Cors::Any,
            _ => Cors::Origins(origins),
        }
    }
}

/// Limits on size, concurrency and time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a request body, in bytes. Default: 1 MiB.
    pub body_bytes_max: usize,
    /// The maximum number of connections, if the open file limit allows that many. Further ones are refused as `busy`.
    /// Default: 4,096. Used by [`serve`](crate::serve).
    pub connections_max: usize,
    /// The maximum number of unanswered calls. Further ones are refused as `busy`. Default: 1,024.
    ///
    /// Each 128 KiB of a body counts as one more call. Reads have a separate limit of 256. Status, metrics, member and
    /// admin requests share a limit of 32. Neither limit exceeds this value.
    pub in_flight_max: usize,
    /// The maximum number of subscribers and sockets. Further ones are refused as `busy`. Default: 1,024.
    pub subscribers_max: usize,
    /// The maximum bytes of state in transit to readers and subscribers. Default: 256 MiB.
    ///
    /// Further requests wait for [`Limits::stall_time`] and are then refused as `busy`. Clients that receive the same
    /// state share it. A state above the limit is sent alone. Sockets get no updates while the limit is reached.
    pub states_bytes_max: usize,
    /// The timeout for a request head, counted from the connection or from the head's first byte. Default: 15 s.
    ///
    /// A connection may be idle between requests for five times as long. That is 75 s by default, longer than proxies
    /// and load balancers keep idle connections. Used by [`serve`](crate::serve).
    pub head_time: Duration,
    /// The timeout for a request body. Default: 30 s.
    pub body_time: Duration,
    /// How long a client may stop reading a response before it is disconnected. Default: 30 s. Used by
    /// [`serve`](crate::serve).
    pub stall_time: Duration,
    /// The idle time after which a subscriber is sent a keep-alive comment. Default: 15 s.
    pub keep_alive: Duration,
    /// How long shutdown waits for requests in progress. Default: 10 s. Used by [`serve`](crate::serve).
    pub grace: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            body_bytes_max: 1 << 20,
            connections_max: 4_096,
            in_flight_max: 1_024,
            subscribers_max: 1_024,
            states_bytes_max: 256 << 20,
            head_time: Duration::from_secs(15),
            body_time: Duration::from_secs(30),
            stall_time: Duration::from_secs(30),
            keep_alive: Duration::from_secs(15),
            grace: Duration::from_secs(10),
        }
    }
}
