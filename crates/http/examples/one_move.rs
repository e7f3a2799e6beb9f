//! Plays moves at one table of four, from the sockets to the updates. `cargo xtask instructions` counts the node's work.
//!
//! The node runs on the main thread with a stopped clock, and the players wait for each move on another thread. The
//! counts therefore include no timer, and do not depend on the machine's load.

use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};

use conflux::{Container, Context, MemoryChannel, Never, Node, Rooms, Users};
use conflux_http::users::{UserLimits, UserOptions, router, serve};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio_tungstenite::tungstenite::{WebSocket, client};

/// `xtask/src/instructions.rs` names this number.
const MOVES: u64 = 100;
const WARM_UP: u64 = 20;

struct Table;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Move(u64),
}

impl Container for Table {
    type State = u64;
    type Method = Method;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, Method::Move(card): Method, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(card))
    }

    fn reduce(&self, top: &mut u64, card: &u64, _: &Context<'_>) {
        *top = *card;
    }

    fn users(&self) -> Users<u64, Method> {
        Users::new(|_| true).view("table", |top: &u64, viewer, ()| Ok((*top, viewer.caller().id().len(), [0; 13])))
    }
}

struct Player {
    socket: WebSocket<TcpStream>,
    time: Value,
    calls: u64,
}

impl Player {
    fn join(address: SocketAddr, seat: usize) -> Player {
        let stream = TcpStream::connect(address).expect("the port is open");
        let (socket, _) = client(format!("ws://{address}/socket"), stream).expect("the node accepts the socket");
        let mut player = Player { socket, time: Value::Null, calls: 0 };
        player.send(&json!({"type": "hello", "page": "page", "guest": format!("{seat:032}"), "sent": 0}));
        player.time = player.receive()["time"].take();
        player.send(&json!({"type": "view", "id": 1, "room": "table", "name": "table"}));
        player.receive();
        player
    }

    fn send(&mut self, message: &Value) {
        self.socket.send(message.to_string().into()).expect("the node reads");
    }

    fn receive(&mut self) -> Value {
        let message = self.socket.read().expect("the node writes");
        serde_json::from_slice(&message.into_data()).expect("messages are JSON")
    }
}

fn play(players: &mut [Player], card: u64) {
    let mover = &mut players[card as usize % 4];
    mover.calls += 1;
    mover.send(&json!({
        "type": "call", "number": mover.calls, "oldest": mover.calls, "since": mover.time, "again": false,
        "room": "table", "method": "move", "args": [card],
    }));
    for player in players {
        while player.receive()["views"][0]["value"][0] != card {}
    }
}

/// Callgrind counts only within this function.
#[inline(never)]
fn measured(runtime: &tokio::runtime::Runtime, finished: oneshot::Receiver<()>) {
    runtime.block_on(finished).expect("the players finish");
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build()?;
    let (address, node) = runtime.block_on(async {
        let node = Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
        node.linearizable_state().await?;
        let (listener, mut limits) = (tokio::net::TcpListener::bind("127.0.0.1:0").await?, UserLimits::default());
        (limits.user_rate, limits.address_rate) = (1_000_000, 1_000_000);
        let (address, options) = (listener.local_addr()?, UserOptions::default().guests(true).limits(limits));
        tokio::spawn(serve(listener, router(Arc::new(node.clone()), options), std::future::pending()));
        Ok::<_, Box<dyn std::error::Error>>((address, node))
    })?;
    let ((start, started), (finish, finished)) = (oneshot::channel(), oneshot::channel());
    let (_release, released) = mpsc::channel::<()>();
    // A blocking task keeps the clock from advancing.
    runtime.spawn_blocking(move || {
        let mut players = [0, 1, 2, 3].map(|seat| Player::join(address, seat));
        (1..=WARM_UP).for_each(|card| play(&mut players, card));
        start.send(()).expect("the main thread waits");
        for card in WARM_UP + 1..=WARM_UP + MOVES {
            play(&mut players, card);
        }
        finish.send(()).expect("the main thread waits");
        let _ = released.recv();
    });
    runtime.block_on(started)?;
    measured(&runtime, finished);
    assert_eq!(node.state().get("table"), Some(&(WARM_UP + MOVES)));
    Ok(())
}
