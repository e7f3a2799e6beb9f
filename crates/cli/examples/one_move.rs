//! Plays moves at one table of four, from the sockets to the updates. `cargo xtask instructions` counts the node's work.
//!
//! The argument `rust` or `script` selects the container. The node runs on the main thread with a stopped clock, and the players
//! wait for each move on another thread. The counts therefore include no timer, and do not depend on the machine's load.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use conflux::{Container, Context, JsonNode, MemoryChannel, Never, Node, Rooms, Users};
use conflux_http::users::{UserLimits, UserOptions, router, serve};
use conflux_script::ScriptContainer;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio_tungstenite::tungstenite::{WebSocket, client};

/// `xtask/src/instructions.rs` names this number.
const MOVES: u64 = 100;
const WARM_UP: u64 = 20;

/// The nanoseconds that all clocks of this process show.
static NOW: AtomicI64 = AtomicI64::new(1 << 60);

/// Replaces the function of the C library. Tokio can stop its own clock only with a feature that the program does not have.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[expect(unsafe_code, reason = "the linker must find this function")]
// SAFETY: the signature is that of the C function, whose `timespec` is two 64-bit integers on these systems.
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(_clock: i32, time: &mut std::mem::MaybeUninit<[i64; 2]>) -> i32 {
    let now = NOW.load(Ordering::Relaxed);
    time.write([now / 1_000_000_000, now % 1_000_000_000]);
    0
}

/// The counterpart of [`Table`].
const SCRIPT: &str = "
    export const rooms = true
    export const initialState = { top: 0, hand: Array(13).fill(0) }
    export const methods = { move: (_, card) => ({ card }) }
    export function reduce(state, { card }) { state.top = card }
    export const views = { table: ({ state, caller }) => [state.top, caller.length, state.hand] }
";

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

async fn open<C: Container>(container: C) -> Result<Arc<dyn JsonNode>, Box<dyn std::error::Error>> {
    let node = Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
    node.linearizable_state().await?;
    Ok(Arc::new(node))
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The clock runs until the node is the leader.
    let (stop_clock, stopped) = mpsc::channel::<()>();
    let clock = std::thread::spawn(move || {
        while stopped.try_recv() == Err(mpsc::TryRecvError::Empty) {
            std::thread::sleep(Duration::from_millis(10));
            NOW.fetch_add(1_000_000, Ordering::Relaxed);
        }
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let address = runtime.block_on(async {
        let node = match std::env::args().nth(1).as_deref() {
            Some("rust") => open(Rooms::new(Table)).await?,
            Some("script") => open(ScriptContainer::from_source("table.js", SCRIPT)?).await?,
            other => return Err(format!("the argument must be rust or script, got {other:?}").into()),
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let mut limits = UserLimits::default();
        limits.user_rate = 1_000_000;
        limits.address_rate = 1_000_000;
        let address = listener.local_addr()?;
        let options = UserOptions::default().guests(true).limits(limits);
        tokio::spawn(serve(listener, router(node, options), std::future::pending()));
        Ok::<_, Box<dyn std::error::Error>>(address)
    })?;
    drop(stop_clock);
    clock.join().expect("the clock does not panic");
    let (start, started) = oneshot::channel();
    let (finish, finished) = oneshot::channel();
    let (_release, released) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        let mut players = [0, 1, 2, 3].map(|seat| Player::join(address, seat));
        for card in 1..=WARM_UP {
            play(&mut players, card);
        }
        start.send(()).expect("the main thread waits");
        for card in WARM_UP + 1..=WARM_UP + MOVES {
            play(&mut players, card);
        }
        finish.send(()).expect("the main thread waits");
        let _ = released.recv();
    });
    runtime.block_on(started)?;
    measured(&runtime, finished);
    Ok(())
}
