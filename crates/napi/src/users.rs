//! Support for end users: their identities as JavaScript passes them, their views, and the options of their server.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use conflux::room_access::NEEDS_ROOM;
use conflux::{Caller, CallerError, JsonNode, Node, RoomName, ViewError};
use conflux_http::users::{Certificate, Jwt, SignInError, SignedIn, UserLimits, UserOptions, WebKey};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::container::{JsContainer, quoted};
use crate::job_queue::{Ended, JobQueue};
use crate::program::JsProgram;

/// A user, after validation by `users.js`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct User {
    caller: String,
    #[serde(default)]
    claims: Map<String, Value>,
}

impl User {
    pub(crate) fn caller(&self) -> Result<Caller, CallerError> {
        Caller::new(&self.caller).and_then(|caller| caller.with_claims(&self.claims))
    }
}

/// Runs a view or a select, and returns `{value}` or `{code, error}` as JSON.
pub(crate) async fn view(
    node: &Node<JsContainer>,
    room: Option<&RoomName>,
    name: &str,
    user: &User,
    arguments: &[Value],
) -> String {
    let lacks_room = room.is_none() && JsonNode::users(node).is_some_and(|users| users.needs_room(name));
    let result = match user.caller() {
        Ok(_) if lacks_room => Err(format!("{NEEDS_ROOM}: pass {{ room }}, or use node.room(name)")),
        Ok(caller) => Ok(node.query(room, name, &caller, arguments).await),
        Err(error) => Err(error.to_string()),
    };
    let answer = match result {
        Ok(Ok(value)) => json!({"value": value}),
        Ok(Err(ViewError::Rejected(rejection))) => json!({"code": "rejected", "error": rejection}),
        Ok(Err(error)) => json!({"code": "failed", "error": {"message": error.to_string()}}),
        Err(message) => json!({"code": "invalid", "error": {"message": message}}),
    };
    answer.to_string()
}

/// The options of `listenForUsers`, after validation by `users.js`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PortOptions {
    guests: bool,
    issuers: Vec<String>,
    audiences: Vec<String>,
    /// The files of the certificate and its key.
    tls: Option<(PathBuf, PathBuf)>,
    reveal_errors: bool,
    issuer_key: Option<PathBuf>,
    /// The number by which JavaScript identifies the application's `authenticate`.
    authenticate: Option<u32>,
    origins: Vec<String>,
    trusted_proxies: Vec<String>,
    web_key_file: Option<PathBuf>,
    limits: LimitOptions,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct LimitOptions {
    sockets_max: Option<usize>,
    user_sockets_max: Option<usize>,
    address_sockets_max: Option<usize>,
    views_max: Option<usize>,
    message_bytes_max: Option<usize>,
    user_rate: Option<u32>,
    address_rate: Option<u32>,
}

impl PortOptions {
    /// Reads the key file, if there is one, and returns the options for the router.
    pub(crate) fn load(self, program: &JsProgram) -> Result<UserOptions, String> {
        let mut options = UserOptions::default()
            .guests(self.guests)
            .reveal_errors(self.reveal_errors)
            .limits(self.limits.with_defaults());
        if !self.issuers.is_empty() {
            let jwt = Jwt::from_options(&self.issuers, &self.audiences, self.issuer_key.as_deref());
            options = options.authenticate(jwt.map_err(|error| error.to_string())?);
        }
        if let Some(function) = self.authenticate {
            let queue = program.queue.clone();
            let node = program.node;
            options = options.authenticate(move |token: String| authenticate(queue.clone(), node, function, token));
        }
        for proxy in &self.trusted_proxies {
            options = options.trusted_proxies(proxy.parse().map_err(|error| format!("trustedProxies: {error}"))?);
        }
        if let Some(file) = &self.web_key_file {
            options = options.web_key(WebKey::from_file(file).map_err(|error| format!("webKeyFile: {error}"))?);
        }
        if let Some(wrong) = self.origins.iter().find(|origin| !conflux_http::is_origin(origin)) {
            return Err(format!("origins has {wrong:?}, which is not an origin: write it like https://app.example"));
        }
        Ok(self.origins.into_iter().fold(options, |options, origin| options.origin(origin)))
    }

    pub(crate) fn certificate(&self) -> Result<Option<Certificate>, String> {
        let read = self.tls.as_ref().map(|(chain, key)| Certificate::from_files(chain, key));
        read.transpose().map_err(|error| format!("tls: {error}"))
    }
}

impl LimitOptions {
    fn with_defaults(&self) -> UserLimits {
        let mut limits = UserLimits::default();
        limits.sockets_max = self.sockets_max.unwrap_or(limits.sockets_max);
        limits.user_sockets_max = self.user_sockets_max.unwrap_or(limits.user_sockets_max);
        limits.address_sockets_max = self.address_sockets_max.unwrap_or(limits.address_sockets_max);
        limits.views_max = self.views_max.unwrap_or(limits.views_max);
        limits.message_bytes_max = self.message_bytes_max.unwrap_or(limits.message_bytes_max);
        limits.user_rate = self.user_rate.unwrap_or(limits.user_rate);
        limits.address_rate = self.address_rate.unwrap_or(limits.address_rate);
        limits
    }
}

/// The result of the application's `authenticate`, as `users.js` writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Authenticated {
    /// The user, and when the sign-in expires in milliseconds since 1970.
    SignedIn(User, Option<u64>),
    Refused(String),
    Unavailable(String),
}

async fn authenticate(queue: Arc<JobQueue>, node: u32, function: u32, token: String) -> Result<SignedIn, SignInError> {
    let token = quoted(&token);
    let job = move |jobs: &mut String, ticket: u32| {
        jobs.push_str(&format!("[\"authenticate\",{node},{ticket},{function},{token}]"));
    };
    let unavailable = SignInError::Unavailable;
    let answer = queue.ask_async(job).await.map_err(|Ended| unavailable("the JavaScript thread has ended".into()))?;
    let unreadable = |error: serde_json::Error| format!("the result of authenticate cannot be read: {error}");
    match serde_json::from_str::<Authenticated>(&answer).map_err(unreadable).map_err(unavailable)? {
        Authenticated::SignedIn(user, expires) => {
            let signed_in = SignedIn::new(user.caller().map_err(|why| unavailable(format!("authenticate: {why}")))?);
            // A time that the system cannot represent is never reached.
            Ok(match expires.and_then(|time| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(time))) {
                Some(time) => signed_in.until(time),
                None => signed_in,
            })
        }
        Authenticated::Refused(why) => Err(SignInError::Refused(why)),
        Authenticated::Unavailable(why) => Err(unavailable(why)),
    }
}
