//! Serves one browser tab's WebSocket: forwards its calls and views to a [`Page`], and sends the page's updates.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use conflux::ids::PageSeries;
use conflux::pages::{Call, Page, VIEW_ARGUMENT_BYTES_MAX};
use conflux::{Caller, JsonNode, RoomName, ids};
use futures_util::SinkExt;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_tungstenite::tungstenite;

use crate::protocol::refusals;
use crate::server::Ending;
use crate::socket::input::{Input, Received};
use crate::socket::messages::{self, FromPage, Greeting, SocketEnd, View};
use crate::socket::output::{SocketOutput, WRITE_TIME, release_text, send, time};
use crate::socket::pace::FlowControl;

/// The timeout for each step of signing in, such as receiving `hello` or verifying the token.
pub(crate) const SIGN_IN_TIME: Duration = Duration::from_secs(5);
const PING_PAUSE: Duration = Duration::from_secs(5);
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The time allowed for delivering the error that ends a socket.
const CLOSE_TIME: Duration = Duration::from_secs(1);
/// For rate limiting, a large message counts as one more message per this many bytes.
pub(crate) const BYTES_PER_MESSAGE: usize = 4 << 10;
/// The maximum size of `hello`, apart from its token. Its sender is unknown, and parsing multiplies its size.
const HELLO_BYTES_MAX: usize = 16 << 10;

/// The party at the other end of a socket, a user or an operator, with the rules that apply to it.
pub(crate) trait Visitor: Send {
    /// The codes under which a bad message and a stalled page are counted.
    const REFUSALS: (&'static str, &'static str);

    /// The bytes that `hello` may have in addition for its token.
    const TOKEN_BYTES_MAX: usize;

    fn node(&self) -> &dyn JsonNode;

    /// Returns the maximum number of open views, and the maximum size of a message in bytes.
    fn limits(&self) -> (usize, usize);

    /// Handles the message `hello`.
    fn sign_in(&mut self, greeting: Greeting) -> impl Future<Output = Result<Page, SocketEnd>> + Send;

    /// Handles the message `token`.
    fn renew(&mut self, page: &mut Page, token: String) -> impl Future<Output = Result<(), SocketEnd>> + Send;

    /// Returns when the sign-in ends, if it does.
    fn expires(&self) -> Option<Instant> {
        None
    }

    /// Returns a hash that changes with each deploy, if the port reports one. It is asked before each update.
    fn release(&self) -> Option<u64> {
        None
    }

    /// Adds this port's own fields to the message `welcome`.
    fn extend_welcome(&self, _welcome: &mut Value) {}

    /// Counts a message of `cost` units against the rate limits. Returns the time until which it must wait, if any.
    fn charge(&self, _message: Option<&FromPage>, _cost: u32) -> Option<Instant> {
        None
    }

    /// Checks the room of a view that is about to be opened.
    fn check_room(&self, _room: &RoomName) -> Result<(), SocketEnd> {
        Ok(())
    }

    /// Queues a call, or returns the message that refuses it.
    fn call(&mut self, page: &mut Page, call: Call, series: PageSeries) -> Option<String>;
}

/// Serves a socket until it ends. `visitor` is an error if the socket was not admitted.
pub(crate) async fn serve<V: Visitor>(mut socket: WebSocket, mut visitor: Result<V, SocketEnd>, mut ending: Ending) {
    let end = match &mut visitor {
        Ok(visitor) => tokio::select! {
            biased;
            () = ending.begins() => SocketEnd::unavailable("this node is closing"),
            Err(end) = converse(&mut socket, visitor) => end,
        },
        Err(end) => end.clone(),
    };
    match end {
        SocketEnd::Gone => {}
        // The library has queued the answer to the Close frame.
        SocketEnd::Closed => drop(Box::pin(timeout(CLOSE_TIME, socket.flush())).await),
        SocketEnd::Stalled => refusals::record(V::REFUSALS.1, &format!("a page read nothing for {WRITE_TIME:?}")),
        SocketEnd::Error(code, message) => {
            if code == "bad_message" {
                refusals::record(V::REFUSALS.0, &message);
            }
            let is_admitted = visitor.is_ok();
            Box::pin(send_final_error(&mut socket, code, message, is_admitted)).await;
        }
    }
}

/// Sends the error that ends a socket.
async fn send_final_error(socket: &mut WebSocket, code: &str, message: String, is_admitted: bool) {
    let text = json!({"type": "error", "code": code, "message": message}).to_string();
    let status = match code {
        "unavailable" | "busy" => close_code::AGAIN,
        "timeout" => close_code::AWAY,
        _ => close_code::POLICY,
    };
    let closing = async {
        socket.send(text.into()).await?;
        socket.send(Message::Close(Some(CloseFrame { code: status, reason: code.into() }))).await?;
        // Closing with unread input would reset the connection, and the page could lose the error. A socket that was
        // not admitted must free its file descriptor at once.
        while is_admitted && socket.recv().await.is_some_and(|message| message.is_ok()) {}
        Ok::<(), axum::Error>(())
    };
    let _ = timeout(CLOSE_TIME, closing).await;
}

/// Signs the visitor in, and exchanges messages. It returns only with an error.
async fn converse<V: Visitor>(socket: &mut WebSocket, visitor: &mut V) -> Result<(), SocketEnd> {
    // Boxed, so that the large state of signing in is freed afterwards.
    let (mut page, mut output) = Box::pin(begin(socket, visitor)).await?;
    let mut last_contact = Instant::now();
    let mut ping_at = Instant::now() + PING_PAUSE;
    // A message that exceeds the rate limit, and the time at which it is handled. Later ones wait behind it.
    let mut held: Option<(Instant, Box<FromPage>)> = None;
    let mut timer = pin!(sleep_until(ping_at));
    let mut input = Input::default();
    loop {
        let deadlines = [visitor.expires(), held.as_ref().map(|(until, _)| *until)];
        let wake_at = deadlines.into_iter().flatten().fold(ping_at, Instant::min);
        if timer.deadline() != wake_at {
            timer.as_mut().reset(wake_at);
        }
        let may_read = held.is_none() || output.pace.as_ref().is_some_and(FlowControl::awaits_pong);
        let poll_input = if held.is_some() { Input::poll_pong } else { Input::poll_next };
        let wants_update = output.parts.is_none() && output.pace.as_ref().is_none_or(FlowControl::admits_update);
        let wants_part = output.parts.is_some() && output.pace.as_ref().is_none_or(FlowControl::admits_part);
        let step = tokio::select! {
            biased;
            update = page.next_if(wants_update) => SocketWork::Update(update.map_err(SocketEnd::unavailable)?),
            () = &mut timer => {
                let now = Instant::now();
                if visitor.expires().is_some_and(|expires| expires <= now) {
                    return Err(SocketEnd::Error("expired", "the token has expired".into()));
                }
                if now.saturating_duration_since(last_contact) > SILENCE_MAX
                    || output.pace.as_ref().is_some_and(FlowControl::is_abandoned)
                {
                    return Err(SocketEnd::Error("timeout", "the page did not answer".into()));
                }
                if let Some((_, message)) = held.take_if(|(until, _)| *until <= now) {
                    handle(*message, &mut page, visitor)?
                } else {
                    ping_at = now + PING_PAUSE;
                    SocketWork::Ping
                }
            }
            received = poll_fn(|context| poll_input(&mut input, context, socket)), if may_read => {
                let (message, cost) = read(received)?;
                if let (FromPage::Pong, 1, Some(pace)) = (&message, cost, &mut output.pace)
                    && pace.add_pong(Instant::now(), page.is_behind())
                {
                    last_contact = last_contact.max(Instant::now());
                    continue;
                }
                if let (FromPage::Call { taken: Some(taken), .. }, Some(pace)) = (&message, &mut output.pace) {
                    pace.add_taken(*taken);
                }
                // Charging first also delays the message for the failures of earlier calls.
                if let Some(until) = visitor.charge(Some(&message), cost) {
                    last_contact = until;
                    held = Some((until, Box::new(message)));
                    continue;
                }
                last_contact = Instant::now();
                handle(message, &mut page, visitor)?
            }
            () = std::future::ready(()), if wants_part => SocketWork::Part,
        };
        match step {
            SocketWork::Update(text) => output.update(socket, &page, visitor.node(), visitor.release(), text).await?,
            SocketWork::Part => Box::pin(output.part(socket, visitor.node())).await?,
            SocketWork::Ping => output.ping(socket, visitor.node(), visitor.release()).await?,
            SocketWork::Nothing => {}
            SocketWork::Refusal(text) => {
                // The page counts it as an update.
                if let Some(pace) = output.pace.as_mut() {
                    pace.add_update(0);
                }
                send(socket, text).await?;
            }
            SocketWork::FreshViews { close, open } => {
                // Later messages wait meanwhile, so that they stay in order.
                Box::pin(page.catch_up()).await.map_err(SocketEnd::unavailable)?;
                change_views(close, open, &mut page, visitor)?;
            }
            SocketWork::Renew(token) => {
                Box::pin(visitor.renew(&mut page, token)).await?;
                let text = welcome(&page, visitor);
                send(socket, text).await?;
            }
        }
    }
}

/// The asynchronous work that remains after an event.
enum SocketWork {
    Nothing,
    Refusal(String),
    Renew(String),
    FreshViews { close: Vec<u32>, open: Vec<View> },
    Update(String),
    Part,
    Ping,
}

async fn begin<V: Visitor>(socket: &mut WebSocket, visitor: &mut V) -> Result<(Page, SocketOutput), SocketEnd> {
    let pause = visitor.charge(None, 1);
    if let Some(until) = pause {
        sleep_until(until).await;
    }
    let deadline = Instant::now() + SIGN_IN_TIME;
    let first = loop {
        match timeout_at(deadline, socket.recv()).await {
            Ok(Some(Ok(Message::Ping(_) | Message::Pong(_)))) if Instant::now() < deadline => {
                if let Some(until) = visitor.charge(None, 1) {
                    sleep_until(until).await;
                }
            }
            first => break first.map_err(|_| SocketEnd::Error("timeout", "the page sent no `hello`".into()))?,
        }
    };
    let bytes_max = HELLO_BYTES_MAX + V::TOKEN_BYTES_MAX;
    if let Some(Ok(Message::Text(text))) = &first
        && text.len() > bytes_max
    {
        let bytes = text.len();
        return Err(SocketEnd::bad_message(format!(
            "the first message has {bytes} bytes; at most {bytes_max} are allowed"
        )));
    }
    let (FromPage::Hello(mut greeting), _) = read(first)? else {
        return Err(SocketEnd::bad_message("the first message must be `hello`"));
    };
    let [has_flow, may_deflate] = ["flow", "deflate"].map(|name| greeting.features.iter().any(|it| it == name));
    // A stranger must not hold a long list while a token is verified.
    greeting.features = Vec::new();
    let page = visitor.sign_in(greeting).await?;
    let mut output = SocketOutput::new(has_flow, may_deflate, visitor.release());
    let text = welcome(&page, visitor);
    send(socket, text).await?;
    if has_flow {
        // Measures the round trip before the page has anything to draw.
        output.ping(socket, visitor.node(), visitor.release()).await?;
    }
    Ok((page, output))
}

fn handle<V: Visitor>(message: FromPage, page: &mut Page, visitor: &mut V) -> Result<SocketWork, SocketEnd> {
    match message {
        FromPage::Call { series: PageSeries::Outbox, .. } if !page.has_outbox() => {
            return Err(SocketEnd::bad_message("a call with `outbox` needs a `welcome` with `outbox`"));
        }
        FromPage::Call { series: PageSeries::Import, .. } if !page.may_import() => {
            return Err(SocketEnd::bad_message("a call with `import` needs the operators' port and format level 6"));
        }
        FromPage::Call { call, series, .. } => {
            return Ok(visitor.call(page, call, series).map_or(SocketWork::Nothing, SocketWork::Refusal));
        }
        FromPage::Signal(_) if page.caller().is_none() => {
            return Err(SocketEnd::bad_message("only users can send signals"));
        }
        FromPage::Signal(signal) => page.signal(signal),
        FromPage::Token(token) => return Ok(SocketWork::Renew(token)),
        FromPage::Hello(_) => return Err(SocketEnd::bad_message("`hello` may come only once")),
        FromPage::Views { close, open } if open.iter().any(|view| view.fresh) => {
            return Ok(SocketWork::FreshViews { close, open });
        }
        FromPage::Views { close, open } => change_views(close, open, page, visitor)?,
        FromPage::Pong | FromPage::Control => {}
    }
    Ok(SocketWork::Nothing)
}

fn change_views<V: Visitor>(close: Vec<u32>, open: Vec<View>, page: &mut Page, visitor: &V) -> Result<(), SocketEnd> {
    let (views_max, _) = visitor.limits();
    for id in close {
        page.close_view(id);
    }
    for view in open {
        let watch = view.watch();
        let View { id, room, name, args, .. } = view;
        let room = room.map(|room| room.0);
        if page.view_count() >= views_max {
            return Err(SocketEnd::bad_message(format!("a page may have at most {views_max} open views")));
        }
        if let Some(room) = &room {
            visitor.check_room(room)?;
        }
        if !page.watch_view(id, room, name, args, watch) {
            return Err(SocketEnd::bad_message(format!("the view {id} is open already")));
        }
    }
    Ok(())
}

fn welcome<V: Visitor>(page: &Page, visitor: &V) -> String {
    let expires = visitor.expires().map(|at| at.saturating_duration_since(Instant::now()).as_millis() as u64);
    let (views, message_bytes) = visitor.limits();
    let mut welcome = json!({
        "type": "welcome",
        "caller": page.caller().map(Caller::id),
        "time": time(visitor.node()),
        "expires": expires,
        "now": visitor.node().agreed_time_ms(),
        "limits": {"views": views, "messageBytes": message_bytes, "argumentBytes": VIEW_ARGUMENT_BYTES_MAX},
        "features": ["views", "taken", "query", "signals"],
        "release": visitor.release().map(release_text),
    });
    if page.may_import() {
        welcome["limits"]["importCalls"] = PageSeries::Import.window().into();
    }
    visitor.extend_welcome(&mut welcome);
    welcome.to_string()
}

/// Returns a received message, and how many messages it counts as for rate limiting.
fn read(received: Received) -> Result<(FromPage, u32), SocketEnd> {
    match received {
        Some(Ok(Message::Text(text))) => Ok((messages::parse(&text)?, 1 + (text.len() / BYTES_PER_MESSAGE) as u32)),
        Some(Ok(Message::Binary(_))) => Err(SocketEnd::bad_message("messages must be text")),
        Some(Ok(Message::Ping(_) | Message::Pong(_))) => Ok((FromPage::Control, 1)),
        Some(Ok(Message::Close(_))) => Err(SocketEnd::Closed),
        None => Err(SocketEnd::Gone),
        Some(Err(error)) => Err(match error.into_inner().downcast::<tungstenite::Error>().map(|error| *error) {
            Ok(tungstenite::Error::Capacity(error)) => SocketEnd::bad_message(error.to_string()),
            Ok(tungstenite::Error::Utf8(_)) => SocketEnd::bad_message("messages must be UTF-8"),
            _ => SocketEnd::Gone,
        }),
    }
}

/// Derives the key that identifies a browser tab in request ids from the user, if any, and the tab's id. The hash is
/// cryptographic, so that no user can produce the key of another user's tab.
pub(crate) fn page_key(caller: Option<&Caller>, page: &str) -> u128 {
    hash_of(&json!([caller.map(Caller::id), page]))
}

/// Like [`page_key`], for an outbox.
pub(crate) fn outbox_key(caller: &Caller, is_guest: bool, outbox: &str) -> u128 {
    let user = caller.id();
    ids::outbox_key(is_guest, hash_of(&json!([user])), hash_of(&json!([user, "outbox", outbox])))
}

fn hash_of(value: &Value) -> u128 {
    let hash = digest(&SHA256, value.to_string().as_bytes());
    u128::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}
