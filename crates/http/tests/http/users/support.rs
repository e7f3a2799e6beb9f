//! A container with secrets, a cluster that serves it to users, and a page that speaks the socket's protocol.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use conflux::{Caller, Container, Context, Digest, MemoryChannel, Node, Reject, Users, Viewer};
use conflux_http::users::{self, SignInError, SignedIn, UserOptions};
use futures_util::{SinkExt, StreamExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{WebSocketStream, client_async};

pub(super) const SECRET: &str = "hunter2";

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Note(String),
    Crash,
    /// Fails as a script does at its time limit.
    Loop,
    /// Internal.
    NoteForHunter2(String, String),
}

/// Each user's notes. The number is that of the edition.
pub(crate) struct Notes(pub(crate) u8);

/// The edition that declares, as scripts do, that its methods may be slow.
pub(super) const SLOW: u8 = 9;

/// Returns the code of an edition, which contains the secret.
pub(super) fn edition(number: u8) -> Arc<[u8]> {
    std::iter::once(number).chain(SECRET.bytes()).collect()
}

type State = BTreeMap<String, Vec<String>>;

impl Container for Notes {
    type State = State;
    type Method = Method;
    type Action = (String, String, String);
    type Rejection = Reject;

    fn initial(&self) -> State {
        BTreeMap::from([("bank".into(), vec![SECRET.into()])])
    }

    fn decide(&self, _: &State, method: Method, context: &Context<'_>) -> Result<Option<Self::Action>, Reject> {
        match method {
            Method::Note(text) if text.is_empty() => Err(Reject { message: "empty".into(), data: Some(json!(0)) }),
            Method::Note(text) => Ok(Some((context.caller().ok_or("sign in")?.id().into(), text, SECRET.into()))),
            Method::Crash => panic!("planned: {SECRET}"),
            Method::Loop => {
                std::thread::sleep(Duration::from_millis(450));
                panic!("planned: the time is up")
            }
            Method::NoteForHunter2(user, text) => Ok(Some((user, text, SECRET.into()))),
        }
    }

    fn reduce(&self, state: &mut State, (user, text, _): &Self::Action, context: &Context<'_>) {
        assert!(context.caller().is_none(), "a reducer must not see the caller");
        state.entry(user.clone()).or_default().push(text.clone());
    }

    fn code(&self) -> Digest {
        Digest(self.0.into())
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        Some(edition(self.0))
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Notes, String> {
        Ok(Notes(edition[0]))
    }

    fn may_take_long(&self) -> bool {
        self.0 == SLOW
    }

    fn users(&self) -> Users<State, Method> {
        let number = self.0;
        let mine = |state: &State, viewer: &Viewer<'_>, ()| {
            let notes = state.get(viewer.caller().id()).cloned().unwrap_or_default();
            if notes.last().is_some_and(|note| note == "banned") { Err("banned".into()) } else { Ok(notes) }
        };
        Users::new(|method| !matches!(method, Method::NoteForHunter2(..)))
            .view("mine", mine)
            .view("edition", move |_, _, ()| Ok(number))
            .view("role", |_, viewer, ()| Ok(viewer.caller().claims().get("role").cloned()))
            .view("padded", |state, _, (bytes,): (usize,)| {
                Ok(state.values().flatten().count().to_string().repeat(bytes))
            })
            .view("broken", |_, _, ()| -> Result<(), Reject> { panic!("planned: {SECRET}") })
            .signal("wave", |_, _, (hand,): (Option<String>,)| match hand.as_deref() {
                Some("foot") => Err("not a hand".into()),
                Some("broken") => panic!("planned: {SECRET}"),
                _ => Ok(hand),
            })
            .audience(|state, viewer, _| state.contains_key(viewer.caller().id()))
    }
}

/// Accepts tokens of the form `USER ROLE MILLISECONDS`.
async fn authenticate(token: String) -> Result<SignedIn, SignInError> {
    let [user, role, life] = token.split(' ').collect::<Vec<_>>()[..] else {
        return Err(SignInError::Refused(format!("the key {SECRET} did not sign it")));
    };
    let caller = Caller::new(user).unwrap().with_claims(json!({"role": role}).as_object().unwrap()).unwrap();
    Ok(SignedIn::new(caller).until(SystemTime::now() + Duration::from_millis(life.parse().unwrap())))
}

pub(super) struct Cluster<C: Container = Notes> {
    pub(super) nodes: Vec<Node<C>>,
    pub(super) ports: Vec<SocketAddr>,
}

impl<C: Container> Cluster<C> {
    pub(super) async fn of(container: impl Fn() -> C, count: usize, options: UserOptions) -> Cluster<C> {
        let channel = MemoryChannel::new();
        let mut nodes = Vec::new();
        let mut ports = Vec::new();
        for name in &["a", "b", "c"][..count] {
            let node =
                Node::builder(container(), *name).cluster_size(count).channel(channel.clone()).open().await.unwrap();
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            ports.push(listener.local_addr().unwrap());
            let routes = users::router(Arc::new(node.clone()), options.clone().authenticate(authenticate));
            tokio::spawn(users::serve(listener, routes, std::future::pending()));
            nodes.push(node);
        }
        for node in &nodes {
            node.linearizable_state().await.unwrap();
        }
        Cluster { nodes, ports }
    }
}

impl Cluster {
    pub(super) async fn open(count: usize, options: UserOptions) -> Cluster {
        Cluster::of(|| Notes(1), count, options).await
    }

    pub(super) async fn notes(&self, user: &str) -> Vec<String> {
        self.nodes[0].linearizable_state().await.unwrap().get(user).cloned().unwrap_or_default()
    }
}

pub(super) struct Page {
    pub(super) socket: WebSocketStream<TcpStream>,
    /// Every message that was received.
    pub(super) received: Vec<String>,
    /// The room of further calls and views.
    pub(super) room: Option<&'static str>,
    time: Value,
}

impl Page {
    pub(super) async fn connect(port: SocketAddr) -> Page {
        Page::forwarded(port, None).await
    }

    /// Connects as a proxy does for a user at `address`.
    pub(super) async fn forwarded(port: SocketAddr, address: Option<&str>) -> Page {
        Page::with_header(port, address.map(|address| ("x-forwarded-for", address))).await
    }

    pub(super) async fn with_header(port: SocketAddr, header: Option<(&'static str, &str)>) -> Page {
        let mut request = format!("ws://{port}/socket").into_client_request().unwrap();
        if let Some((name, value)) = header {
            request.headers_mut().insert(name, value.parse().unwrap());
        }
        let (socket, _) = client_async(request, TcpStream::connect(port).await.unwrap()).await.unwrap();
        Page { socket, received: Vec::new(), room: None, time: Value::Null }
    }

    pub(super) async fn of(port: SocketAddr, user: &str) -> Page {
        Page::connect(port).await.sign_in(user).await
    }

    /// Signs in for an hour, always as the same page.
    pub(super) async fn sign_in(mut self, user: &str) -> Page {
        self.send(json!({"type": "hello", "page": "1", "token": format!("{user} user 3600000")})).await;
        let welcome = self.next().await;
        assert!(welcome["caller"] == user && welcome["limits"]["argumentBytes"] == 262_144, "{welcome}");
        self
    }

    pub(super) async fn send(&mut self, message: Value) {
        self.socket.send(message.to_string().into()).await.unwrap();
    }

    /// Returns the next message other than a ping.
    pub(super) async fn next(&mut self) -> Value {
        loop {
            let next =
                tokio::time::timeout(Duration::from_secs(60), self.socket.next()).await.expect("it is not silent");
            let Some(Ok(Message::Text(text))) = next else { panic!("{next:?} after {:?}", self.received) };
            self.received.push(text.to_string());
            let message: Value = serde_json::from_str(&text).unwrap();
            self.time = message.get("time").unwrap_or(&self.time).clone();
            if message["type"] != "ping" {
                return message;
            }
            let _ = self.socket.send(r#"{"type":"pong"}"#.into()).await;
        }
    }

    pub(super) async fn call(&mut self, (number, oldest): (u64, u64), method: &str, args: Value) {
        self.send(json!({"type": "call", "number": number, "oldest": oldest, "since": self.time, "room": self.room, "method": method, "args": args})).await;
    }

    /// Makes a call and returns its answer. Other messages are skipped.
    pub(super) async fn perform(&mut self, numbers: (u64, u64), method: &str, args: Value) -> Value {
        self.call(numbers, method, args).await;
        loop {
            let message = self.next().await;
            assert_eq!(message["type"], "update", "{message}");
            if let Some(answer) = message["answers"].get(0) {
                return answer.clone();
            }
        }
    }

    /// Opens a view, and returns its first item.
    pub(super) async fn view(&mut self, id: u32, name: &str, args: Value) -> Value {
        self.send(json!({"type": "view", "id": id, "room": self.room, "name": name, "args": args})).await;
        self.next().await["views"][0].clone()
    }

    /// Skips updates, and returns the code of the error that ends the socket.
    pub(super) async fn error(&mut self) -> Value {
        loop {
            if let Some(code) = self.next().await.get("code") {
                return code.clone();
            }
        }
    }
}
