//! Client-side subscription to committed actions.

use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use conflux::{Index, JsonChange, JsonEvent};
use serde::Deserialize;
use serde_json::Value;
use ureq::BodyReader;
use ureq::http::StatusCode;

use super::backoff::Backoff;
use super::failover::should_try_next;
use super::response::{ANSWER_BYTES_MAX, CompleteResponse, ERROR_BYTES_MAX, Miss, miss, refusal};
use super::{Client, ClientError};
use crate::protocol::json;

/// The read timeout of a subscription. By default, nodes send a keep-alive comment every 15 s.
const SILENCE: Duration = Duration::from_secs(60);
/// How long all nodes may be unreachable before the subscription fails.
const PATIENCE: Duration = Duration::from_secs(60);
/// The timeout for the response headers when there is only one address.
const HEAD_TIME: Duration = Duration::from_secs(10);

/// A blocking iterator over committed actions, in order and without gaps. In a [room](Client::in_room), it skips the
/// actions of other rooms.
///
/// When a connection breaks, the iterator resumes from the last event at the next address. It ends after an error,
/// which occurs when a node refuses the subscription or none of several nodes has served it for a minute. With a single
/// address, it keeps waiting while that node is starting up.
pub struct Events {
    client: Client,
    /// The last event id received; empty before the first.
    last_id: String,
    /// The action index that is part of `last_id`.
    last: Option<Index>,
    source: Option<EventConnection>,
    /// The position of the address to try next.
    turn: usize,
    /// The current period in which no node serves the subscription, if any.
    silence: Option<Silence>,
    /// The longest tolerated outage. Tests override it.
    pub(super) patience: Duration,
    over: bool,
}

struct Silence {
    backoff: Backoff,
    begun: Instant,
    /// Whether the reason for the wait has been logged.
    is_explained: bool,
}

impl Silence {
    fn begin() -> Silence {
        Silence { backoff: Backoff::default(), begun: Instant::now(), is_explained: false }
    }
}

impl Client {
    /// Subscribes to the committed actions after `last`, or from now on if it is `None`. Reconnects automatically.
    ///
    /// # Errors
    /// Fails if no node is reachable or none accepts the subscription.
    pub fn subscribe(&self, last: Option<Index>) -> Result<Events, ClientError> {
        let last_id = last.map(|last| last.to_string()).unwrap_or_default();
        let client = self.clone();
        let patience = PATIENCE;
        let mut events = Events { client, last_id, last, source: None, turn: 0, silence: None, patience, over: false };
        events.connect()?;
        Ok(events)
    }
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Events").field("client", &self.client).field("last", &self.last).finish_non_exhaustive()
    }
}

/// An open event stream from one node.
struct EventConnection {
    address: String,
    lines: BufReader<BodyReader<'static>>,
    /// Whether an event id has arrived. Until then, the node may only be reporting that it is not ready.
    has_event_id: bool,
    /// Whether the node reported that it is not ready.
    waits: bool,
    /// Whether the stream has only the actions of one room, so that its indexes have gaps.
    is_room: bool,
}

/// The result of one read from a connection.
enum ConnectionRead {
    Event(JsonEvent),
    /// The node is not ready.
    Waits,
    /// The connection has ended.
    End,
}

impl Events {
    /// Returns the action index of the last event or, before the first event, the index after which the subscription
    /// starts. Returns `None` until that is known.
    #[must_use]
    pub fn place(&self) -> Option<Index> {
        self.last
    }

    /// Tries each address once, starting at `self.turn`.
    fn connect(&mut self) -> Result<(), ClientError> {
        let mut tried = Vec::new();
        let mut refused = None;
        for _ in 0..self.client.addresses.len() {
            let address = self.client.addresses[self.turn].clone();
            self.turn = (self.turn + 1) % self.client.addresses.len();
            let subscribed = self.client.send_to(&address, &self.client.with_room("/subscribe"), |to| {
                let request = self.client.agent.get(&to.url).config();
                let request = request
                    .timeout_recv_response(Some(self.client.patience(HEAD_TIME, 1)))
                    .timeout_per_read(Some(SILENCE))
                    .build();
                let mut request = to.authorize(request).header("accept", "text/event-stream");
                if !self.last_id.is_empty() {
                    request = request.header("last-event-id", &self.last_id);
                }
                request.call()
            });
            match subscribed {
                Ok(response) if response.status() == StatusCode::OK => {
                    let lines = BufReader::new(response.into_body().into_with_config().limit(u64::MAX).reader());
                    let address = address.to_string();
                    let is_room = self.client.room.is_some();
                    self.source = Some(EventConnection { address, lines, has_event_id: false, waits: false, is_room });
                    return Ok(());
                }
                Ok(response) => {
                    let (head, body) = response.into_parts();
                    let body = body.into_with_config().limit(ERROR_BYTES_MAX).read_to_vec().unwrap_or_default();
                    let answer = CompleteResponse { status: head.status, body: body.into() };
                    let error = refusal(&address, answer.status, &answer.body);
                    // A gateway responded because it cannot reach its node.
                    let of_a_gateway =
                        answer.status.is_server_error() && matches!(error, ClientError::BadAnswer { .. });
                    if of_a_gateway {
                        tried.push((address.to_string(), error.to_string()));
                        continue;
                    }
                    if !should_try_next(&error) {
                        return Err(error);
                    }
                    refused = Some(error);
                }
                Err(error) => match miss(error) {
                    Miss::Unreachable(cause) | Miss::Lost(cause) => tried.push((address.to_string(), cause)),
                },
            }
        }
        Err(refused.unwrap_or(ClientError::Unreachable { tried }))
    }

    /// Reconnects until `patience` runs out. A connection that delivers no event id does not reset the timer.
    fn reconnect(&mut self) -> Result<(), ClientError> {
        loop {
            let silence = self.silence.get_or_insert_with(Silence::begin);
            std::thread::sleep(silence.backoff.next());
            let is_over = silence.begun.elapsed() >= self.patience;
            if is_over {
                // If the nodes only report "not ready", this fails with their reason.
                self.client.status()?;
            }
            match self.connect() {
                Err(ClientError::Unreachable { .. }) if !is_over => {}
                Err(error) if should_try_next(&error) && !is_over => {}
                done => return done,
            }
        }
    }

    fn event(&mut self) -> Result<JsonEvent, ClientError> {
        loop {
            let Some(source) = &mut self.source else {
                self.reconnect()?;
                continue;
            };
            let frame = source.frame(&mut self.last_id, &mut self.last)?;
            if source.has_event_id {
                self.silence = None;
            }
            match frame {
                ConnectionRead::Event(event) => return Ok(event),
                ConnectionRead::Waits => {
                    self.explain();
                    // Another node may be ready.
                    if self.client.addresses.len() > 1 {
                        self.source = None;
                    }
                }
                ConnectionRead::End => {
                    // The node was reachable until now, so restart the timer. Keep the backoff: the node may close
                    // every connection at once.
                    if source.waits
                        && let Some(silence) = &mut self.silence
                    {
                        silence.begun = Instant::now();
                    }
                    self.source = None;
                }
            }
        }
    }

    /// Logs why no events arrive, once per outage.
    fn explain(&mut self) {
        let silence = self.silence.get_or_insert_with(Silence::begin);
        if std::mem::replace(&mut silence.is_explained, true) {
            return;
        }
        if let Err(ClientError::Refused { address, refusal }) = self.client.clone().within(HEAD_TIME).status() {
            tracing::warn!("{address} is not ready; waiting for it: {}", refusal.message);
        }
    }
}

impl Iterator for Events {
    type Item = Result<JsonEvent, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.over {
            return None;
        }
        let event = self.event();
        self.over = event.is_err();
        Some(event)
    }
}

#[derive(Deserialize)]
struct ChangeData {
    index: Index,
    action: Value,
    origin: String,
    time_ms: u64,
}

#[derive(Deserialize)]
struct ResetData {
    index: Index,
    state: Value,
}

impl EventConnection {
    fn bad(&self, problem: impl Into<String>) -> ClientError {
        ClientError::BadAnswer { address: self.address.clone(), problem: problem.into() }
    }

    /// Reads up to the next event.
    fn frame(&mut self, last_id: &mut String, last: &mut Option<Index>) -> Result<ConnectionRead, ClientError> {
        let mut kind = String::new();
        let mut data = String::new();
        let mut id: Option<String> = None;
        loop {
            let mut line = Vec::new();
            let read = (&mut self.lines).take(ANSWER_BYTES_MAX).read_until(b'\n', &mut line);
            if read.is_err() || line.last() != Some(&b'\n') {
                if line.len() as u64 == ANSWER_BYTES_MAX {
                    return Err(self.bad(format!("an event is longer than {ANSWER_BYTES_MAX} bytes")));
                }
                // Discard an incomplete event.
                return Ok(ConnectionRead::End);
            }
            line.pop();
            let line = String::from_utf8(line).map_err(|_| self.bad("an event is not valid UTF-8"))?;
            match line.split_once(':') {
                None if line.is_empty() => {
                    let event = if data.is_empty() { None } else { Some(self.event(&kind, &data, *last)?) };
                    if let Some(id) = id.take() {
                        *last = Some(self.place_of(&id)?);
                        *last_id = id;
                        self.has_event_id = true;
                    }
                    if let Some(event) = event {
                        return Ok(ConnectionRead::Event(event));
                    }
                    kind.clear();
                }
                Some(("", " not ready")) => {
                    self.waits = true;
                    return Ok(ConnectionRead::Waits);
                }
                Some(("event", text)) => kind = text.trim_start().to_owned(),
                Some(("data", text)) => data.push_str(text.strip_prefix(' ').unwrap_or(text)),
                Some(("id", text)) => id = Some(text.trim_start().to_owned()),
                // Comments, `retry`, and what later versions may add.
                _ => {}
            }
        }
    }

    fn place_of(&self, id: &str) -> Result<Index, ClientError> {
        let place = id.split_once('-').and_then(|(_, place)| place.parse().ok());
        place.map(Index).ok_or_else(|| self.bad(format!("the event id {id:?} is not of the form 3f9a.0-17")))
    }

    fn event(&self, kind: &str, data: &str, last: Option<Index>) -> Result<JsonEvent, ClientError> {
        let bad = |error: json::ResponseJsonError| self.bad(format!("an event cannot be read: {error}"));
        match kind {
            "change" => {
                let ChangeData { index, action, origin, time_ms } = json::read(data.as_bytes()).map_err(bad)?;
                if last.is_some_and(|last| index <= last || (index.0 - last.0 > 1 && !self.is_room)) {
                    let last = last.unwrap_or_default();
                    return Err(self.bad(format!("got action {index} after {last}: the indexes are not consecutive")));
                }
                Ok(JsonEvent::Change(JsonChange { index, action, origin, time_ms }))
            }
            "reset" => {
                let ResetData { index, state } = json::read(data.as_bytes()).map_err(bad)?;
                Ok(JsonEvent::Reset { index, state })
            }
            kind => Err(self.bad(format!("unknown event kind {kind:?}: the node is newer than this client"))),
        }
    }
}
