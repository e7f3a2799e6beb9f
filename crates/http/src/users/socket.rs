//! Serves one browser tab's WebSocket: signs the user in, forwards their calls, and sends updates of their views.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::extract::ws::{Message, WebSocket};
use conflux::ids::PageCall;
use conflux::json::PageOrder;
use conflux::{Caller, JsonNode, JsonOutcome};
use futures_core::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_tungstenite::tungstenite;

use crate::protocol::refusals;
use crate::server::Ending;
use crate::users::hub::{Hub, Page};
use crate::users::limits::{Admitted, Budget, FAILURE_COST, Quotas};
use crate::users::messages::{self, Call, End, FromPage};
use crate::users::options::{SignInError, SignedIn, UserOptions};
use crate::users::update::{self, OpenView, ViewKey};

/// The timeout for each step of signing in: receiving `hello`, verifying the token, and catching up with the leader.
const SIGN_IN_TIME: Duration = Duration::from_secs(5);
const PING_PAUSE: Duration = Duration::from_secs(5);
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// A browser that takes longer than this to read one message is disconnected.
const WRITE_TIME: Duration = Duration::from_secs(20);
/// The time allowed for delivering the error that ends a socket.
const FAREWELL_TIME: Duration = Duration::from_secs(1);
/// The longest time for which a sign-in is valid. Later expiry times are capped, so that timers do not overflow.
const SIGNED_IN_MAX: Duration = Duration::from_secs(20 * 24 * 3600);
/// For rate limiting, a large message counts as one more message per this many bytes.
const BYTES_PER_MESSAGE: usize = 4 << 10;

/// A failed call that took this long has probably hit its time limit, blocking the cluster meanwhile. The caller's IP
/// address is then throttled further, because a guest can simply take a new identity.
const SLOW_FAILURE: Duration = Duration::from_millis(400);
const SLOW_FAILURE_COST: Duration = Duration::from_secs(2);
/// The extra messages charged to the IP address's rate limit for each of a socket's first 16 calls. Those calls grow
/// the cluster's table of request ids, whereas later ones replace entries.
const FIRST_CALL_COST: u32 = 4;
/// The maximum total size of the arguments of one socket's open views. They are parsed again for every state.
const VIEW_ARGUMENT_BYTES_MAX: usize = 64 << 10;

/// The state that all sockets of a port share.
pub(super) struct Port {
    pub(super) node: Arc<dyn JsonNode>,
    pub(super) options: UserOptions,
    pub(super) quotas: Quotas,
    pub(super) hub: Arc<Hub>,
}

pub(super) async fn serve(
    mut socket: WebSocket,
    port: Arc<Port>,
    admitted: Result<Admitted, &'static str>,
    mut ending: Ending,
) {
    let mut calls = Calls::default();
    let end = match &admitted {
        Ok(admitted) => tokio::select! {
            biased;
            () = ending.begins() => End::unavailable("this node is closing"),
            Err(end) = Session::serve(&mut socket, &port, &admitted.address, &mut calls) => end,
        },
        Err(limit) => busy(limit),
    };
    if let End::Error(code, message) = end {
        say_why(&mut socket, code, message, admitted.is_ok()).await;
    }
    drop(socket);
    // Queued calls still run. Closing the socket must neither spare their cost nor free its place.
    while let Some((_, outcome, queued)) = calls.outcomes.next().await {
        if let (JsonOutcome::Failed(failure), Some(user), Ok(admitted)) = (outcome, &calls.user, &admitted) {
            charge_failure(&failure, queued.elapsed(), user, &admitted.address);
        }
    }
}

/// Logs a failed call, and counts it against the rate limits of its user and IP address.
fn charge_failure(why: &dyn std::fmt::Display, took: Duration, user: &Budget, address: &Budget) {
    refusals::record("user_call", &format!("a user's call failed: {why}"));
    user.charge(FAILURE_COST);
    address.charge(FAILURE_COST);
    if took > SLOW_FAILURE {
        address.messages.add(SLOW_FAILURE_COST);
    }
}

/// Sends the error that ends a socket.
async fn say_why(socket: &mut WebSocket, code: &str, message: String, is_admitted: bool) {
    if code == "bad_message" {
        refusals::record("user_message", &message);
    }
    let farewell = async {
        socket.send(json!({"type": "error", "code": code, "message": message}).to_string().into()).await?;
        socket.send(Message::Close(None)).await?;
        // Closing with unread input would reset the connection, and the page could lose the error. A socket that was
        // not admitted must free its file descriptor at once.
        while is_admitted && socket.recv().await.is_some_and(|message| message.is_ok()) {}
        Ok::<(), axum::Error>(())
    };
    let _ = timeout(FAREWELL_TIME, farewell).await;
}

fn busy(limit: &str) -> End {
    refusals::record("user_sockets", limit);
    End::Error("busy", limit.into())
}

/// The method calls made through one socket. Pending calls continue after the socket closes.
#[derive(Default)]
struct Calls {
    user: Option<Arc<Budget>>,
    /// The number of calls that were ever queued.
    count: u64,
    /// The numbers of the calls that this node has queued and not answered.
    open: BTreeSet<u64>,
    /// The pending calls. Each future yields the call's number, its outcome, and when it was queued.
    outcomes: FuturesUnordered<BoxFuture<'static, (u64, JsonOutcome, Instant)>>,
}

/// A socket whose user is signed in.
struct Session<'a> {
    socket: &'a mut WebSocket,
    port: &'a Port,
    page: Arc<Page>,
    address: &'a Budget,
    /// No message is read before this time.
    paused_until: Instant,
    expires: Option<Instant>,
    calls: &'a mut Calls,
}

impl<'a> Session<'a> {
    async fn serve(
        socket: &'a mut WebSocket,
        port: &'a Port,
        address: &'a Budget,
        calls: &'a mut Calls,
    ) -> Result<(), End> {
        // Boxed, so that the large state of signing in is freed afterwards.
        let mut session = Box::pin(Session::begin(socket, port, address, calls)).await?;
        let (mut heard, mut ping_at) = (Instant::now(), Instant::now() + PING_PAUSE);
        loop {
            let is_paused = session.paused_until > Instant::now();
            let wake_at = [Some(ping_at), session.expires, is_paused.then_some(session.paused_until)];
            let wake_at = wake_at.into_iter().flatten().min().unwrap_or(ping_at);
            tokio::select! {
                biased;
                () = sleep_until(wake_at) => {
                    let now = Instant::now();
                    if session.expires.is_some_and(|expires| expires <= now) {
                        return Err(End::Error("expired", "the token has expired".into()));
                    }
                    if now - heard.max(session.paused_until.min(now)) > SILENCE_MAX {
                        return Err(End::Error("timeout", "the page did not answer".into()));
                    }
                    if ping_at <= now {
                        ping_at = now + PING_PAUSE;
                        session.send(json!({"type": "ping", "time": session.time()}).to_string()).await?;
                    }
                }
                Some(first) = session.calls.outcomes.next() => {
                    let mut answers = vec![session.answer(first)];
                    while let Some(Some(next)) = session.calls.outcomes.next().now_or_never() {
                        answers.push(session.answer(next));
                    }
                    session.deliver(answers).await?;
                }
                message = receive(session.socket), if !is_paused => {
                    let (message, cost) = message?;
                    heard = Instant::now();
                    session.charge(cost);
                    if let Some(message) = message {
                        session.handle(message).await?;
                    }
                    // A page that keeps sending must still get its updates.
                    session.send_update().await?;
                }
                () = session.page.ready.notified() => session.send_update().await?,
            }
        }
    }

    async fn begin(
        socket: &'a mut WebSocket,
        port: &'a Port,
        address: &'a Budget,
        calls: &'a mut Calls,
    ) -> Result<Session<'a>, End> {
        sleep_until(address.charge(1)).await;
        let hello = timeout(SIGN_IN_TIME, receive(socket)).await;
        let (hello, _) = hello.map_err(|_| End::Error("timeout", "the page sent no `hello`".into()))??;
        let Some(FromPage::Hello { page, token, guest, sent }) = hello else {
            return Err(End::bad_message("the first message must be `hello`"));
        };
        let SignedIn { caller, expires } = match (token, guest) {
            (Some(token), _) => authenticate(port, token, address).await?,
            (None, Some(secret)) if port.options.guests => SignedIn::new(guest_of(&secret)),
            _ => return Err(unauthorized("guests are not admitted (--guests)")),
        };
        let user = port.quotas.admit_user(caller.id()).ok_or_else(|| busy("this user has too many sockets"))?;
        // The page may come from another node, and must not see an older state here.
        port.node.serves(SIGN_IN_TIME).await.map_err(|_| End::unavailable("this node has no leader"))?;
        if let Some(why) = port.node.users().map_or(Some("users are not supported".into()), |users| users.obstacle()) {
            refusals::record("user_unavailable", &why);
            return Err(End::unavailable("this cluster admits no users now"));
        }
        let page = Arc::new(Page::new(page_key(&caller, &page), caller, sent, address.views.clone()));
        port.hub.add(&page);
        calls.user = Some(user);
        let mut session = Session { socket, port, page, address, paused_until: Instant::now(), expires: None, calls };
        session.charge(0);
        session.welcome(expires).await?;
        Ok(session)
    }

    fn user(&self) -> &Budget {
        self.calls.user.as_ref().expect("a session's user is signed in")
    }

    fn time(&self) -> Option<String> {
        self.port.node.time().map(|time| time.to_string())
    }

    async fn welcome(&mut self, expires: Option<SystemTime>) -> Result<(), End> {
        let left = expires.map(|it| it.duration_since(SystemTime::now()).unwrap_or_default().min(SIGNED_IN_MAX));
        if left == Some(Duration::ZERO) {
            return Err(unauthorized("the token has expired"));
        }
        self.expires = left.map(|left| Instant::now() + left);
        let (caller, expires) = (self.page.lock().caller.clone(), left.map(|left| left.as_millis() as u64));
        self.send(
            json!({"type": "welcome", "caller": caller.id(), "time": self.time(), "expires": expires}).to_string(),
        )
        .await
    }

    async fn send(&mut self, text: String) -> Result<(), End> {
        match timeout(WRITE_TIME, self.socket.send(text.into())).await {
            Ok(sent) => sent.map_err(|_| End::Gone),
            Err(_) => {
                refusals::record("user_slow", &format!("a page read nothing for {WRITE_TIME:?}"));
                Err(End::Gone)
            }
        }
    }

    /// Sends the view update that is queued for this socket, if there is one.
    async fn send_update(&mut self) -> Result<(), End> {
        let (end, update) = {
            let mut page = self.page.lock();
            (page.end.take(), page.outbox.take())
        };
        end.map_or(Ok(()), Err)?;
        let Some(update) = update else { return Ok(()) };
        self.send(update).await?;
        let mut page = self.page.lock();
        page.is_busy = false;
        if std::mem::take(&mut page.was_skipped) {
            self.port.hub.wake.notify_one();
        }
        Ok(())
    }

    fn charge(&mut self, messages: u32) {
        let until = self.user().charge(messages).max(self.address.charge(messages)).max(self.paused_until);
        if until > Instant::now() && self.paused_until <= Instant::now() {
            refusals::record("user_rate", "a user or an address sends too fast, so its socket is paused");
        }
        self.paused_until = until;
    }

    async fn handle(&mut self, message: FromPage) -> Result<(), End> {
        match message {
            FromPage::Hello { .. } => return Err(End::bad_message("`hello` may come only once")),
            FromPage::Pong => return Ok(()),
            FromPage::Call(call) => return self.call(call).await,
            FromPage::Token { token } => {
                let SignedIn { caller, expires } = Box::pin(authenticate(self.port, token, self.address)).await?;
                {
                    let mut page = self.page.lock();
                    if page.caller.id() != caller.id() {
                        return Err(End::Error("other_user", "the token is for another user".into()));
                    }
                    page.caller = caller;
                    page.edits += 1;
                }
                self.welcome(expires).await?;
            }
            FromPage::View { id, name, args } => {
                let (mut page, views_max) = (self.page.lock(), self.port.options.limits.views_max);
                if page.views.len() >= views_max {
                    return Err(End::bad_message(format!("a page may have at most {views_max} open views")));
                }
                let used: usize = page.views.values().filter_map(|view| view.key.as_ref()).map(ViewKey::bytes).sum();
                let key = Some(ViewKey::new(name, args)).filter(|key| used + key.bytes() <= VIEW_ARGUMENT_BYTES_MAX);
                if page.views.insert(id, OpenView { key, sent: None }).is_some() {
                    return Err(End::bad_message(format!("the view {id} is open already")));
                }
                page.edits += 1;
            }
            FromPage::Close { id } => {
                let mut page = self.page.lock();
                page.views.remove(&id);
                page.edits += 1;
            }
        }
        self.port.hub.wake.notify_one();
        Ok(())
    }

    async fn call(&mut self, Call { number, oldest, since, again, method, args }: Call) -> Result<(), End> {
        // The queued copy's answer serves for the repeat.
        if self.calls.open.contains(&number) {
            return Ok(());
        }
        // Only calls that the page has given up on can fill the window.
        if self.calls.open.len() as u64 >= PageCall::WINDOW {
            return self.deliver(vec![answer(number, "retry")]).await;
        }
        let caller = {
            let mut page = self.page.lock();
            page.highest = page.highest.max(number);
            page.caller.clone()
        };
        let order = PageOrder { call: PageCall { page: self.page.key, number }, oldest_open: oldest, first_try: since };
        let users = self.port.node.users().ok_or_else(|| End::unavailable("users are not supported"))?;
        match users.perform_as(&caller, &method, args, Some(order)) {
            Ok(outcome) => {
                self.calls.open.insert(number);
                let queued = Instant::now();
                self.calls.outcomes.push(Box::pin(outcome.map(move |outcome| (number, outcome, queued))));
                self.calls.count += 1;
                if self.calls.count <= PageCall::WINDOW {
                    self.address.charge(FIRST_CALL_COST);
                }
                Ok(())
            }
            Err(error) => {
                self.fail(&error, Duration::ZERO);
                // An earlier copy may have taken effect before an upgrade removed the method.
                self.deliver(vec![answer(number, if again { "unknown" } else { "failed" })]).await
            }
        }
    }

    fn fail(&mut self, why: &dyn std::fmt::Display, took: Duration) {
        charge_failure(why, took, self.user(), self.address);
        self.charge(0);
    }

    /// Returns the JSON of an answer. It must never include an index, an action or the reason for a failure.
    fn answer(&mut self, (number, outcome, queued): (u64, JsonOutcome, Instant)) -> String {
        self.calls.open.remove(&number);
        let outcome = match outcome {
            JsonOutcome::Committed { .. } => "done",
            JsonOutcome::Rejected { message, rejection, .. } => {
                let mut answer = json!({"number": number, "outcome": "rejected", "message": message});
                // A `Reject` repeats its message. A container's own type of rejection is the data.
                let is_reject = rejection.as_object().is_some_and(|fields| {
                    fields.get("message") == Some(&answer["message"])
                        && fields.keys().all(|it| it == "message" || it == "data")
                });
                if let Some(data) = if is_reject { rejection.get("data") } else { Some(&rejection) } {
                    answer["data"] = Value::clone(data);
                }
                return answer.to_string();
            }
            JsonOutcome::Failed(failure) => {
                self.fail(&failure, queued.elapsed());
                "failed"
            }
            JsonOutcome::Conflict { .. } => {
                self.fail(&"the page used one number for two calls", Duration::ZERO);
                "failed"
            }
            JsonOutcome::Forgotten => "unknown",
            JsonOutcome::NeverProposed(_)
            | JsonOutcome::Unknown { .. }
            | JsonOutcome::NotVisible { .. }
            | JsonOutcome::Undecided { .. }
            | JsonOutcome::Closed { .. } => "retry",
        };
        answer(number, outcome)
    }

    /// Sends answers to calls, but not before the browser has views that show the calls' effects.
    async fn deliver(&mut self, mut answers: Vec<String>) -> Result<(), End> {
        {
            let mut page = self.page.lock();
            if !page.views.is_empty() || !page.answers.is_empty() || page.is_busy {
                page.answers.append(&mut answers);
                // A page that does not read must not pile up answers.
                if page.answers.len() as u64 > PageCall::WINDOW * 64 {
                    return Err(End::bad_message("the page has too many unanswered calls"));
                }
                self.port.hub.wake.notify_one();
                return Ok(());
            }
        }
        self.send(update::message("", &answers, None)).await
    }
}

fn answer(number: u64, outcome: &str) -> String {
    format!(r#"{{"number":{number},"outcome":"{outcome}"}}"#)
}

/// Returns the next message, and how many messages it counts as for rate limiting. The message is `None` for a control
/// frame. Safe to cancel.
async fn receive(socket: &mut WebSocket) -> Result<(Option<FromPage>, u32), End> {
    match socket.recv().await {
        Some(Ok(Message::Text(text))) => {
            Ok((Some(messages::parse(&text)?), 1 + (text.len() / BYTES_PER_MESSAGE) as u32))
        }
        Some(Ok(Message::Binary(_))) => Err(End::bad_message("messages must be text")),
        Some(Ok(Message::Ping(_) | Message::Pong(_))) => Ok((None, 1)),
        Some(Ok(Message::Close(_))) | None => Err(End::Gone),
        Some(Err(error)) => Err(match error.into_inner().downcast::<tungstenite::Error>().map(|error| *error) {
            Ok(tungstenite::Error::Capacity(error)) => End::bad_message(error.to_string()),
            Ok(tungstenite::Error::Utf8(_)) => End::bad_message("messages must be UTF-8"),
            _ => End::Gone,
        }),
    }
}

fn unauthorized(why: &str) -> End {
    refusals::record("user_sign_in", why);
    End::Error("unauthorized", "the user could not be signed in; the node's log has the reason".into())
}

async fn authenticate(port: &Port, token: String, address: &Budget) -> Result<SignedIn, End> {
    let Some(authenticate) = &port.options.authenticate else {
        return Err(unauthorized("a page presented a token, but this node has no way to verify one (--issuer)"));
    };
    let late = |_| SignInError::Unavailable(format!("verifying a token took longer than {SIGN_IN_TIME:?}"));
    let result = timeout(SIGN_IN_TIME, authenticate.authenticate(token)).await.map_err(late).flatten();
    if result.is_err() {
        // Slows down guessing, also if the application's check throws on a bad token.
        address.charge(FAILURE_COST / 10);
    }
    match result {
        Ok(signed_in) => Ok(signed_in),
        Err(SignInError::Refused(why)) => Err(unauthorized(&why)),
        Err(SignInError::Unavailable(why)) => {
            refusals::record("user_unavailable", &why);
            Err(End::unavailable("the token cannot be verified now"))
        }
    }
}

fn guest_of(secret: &str) -> Caller {
    let mut id = "guest:".to_owned();
    for byte in digest(&SHA256, secret.as_bytes()).as_ref() {
        let _ = write!(id, "{byte:02x}");
    }
    Caller::new(&id).expect("the id has 70 bytes")
}

/// Derives the key that identifies a browser tab in request ids from the user and the tab's id. The hash is
/// cryptographic, so that no user can produce the key of another user's tab.
fn page_key(caller: &Caller, page: &str) -> u128 {
    let hash = digest(&SHA256, json!([caller.id(), page]).to_string().as_bytes());
    u128::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}
