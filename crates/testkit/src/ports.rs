//! Ports for processes that listen later, or that restart.
//!
//! A port that the system has chosen is unsuitable, because it may give the same port to the next program that asks.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

// The system chooses ports from 32768 on. `packages/conflux/lib/launcher.js` uses the same blocks.
const FIRST_PORT: u16 = 20_000;
const BLOCK_PORTS: u16 = 100;
const BLOCKS: u16 = 100;

/// The listeners that claim blocks for this process, and the unused ports of the newest block.
static CLAIMED: Mutex<(Vec<TcpListener>, Range<u16>)> = Mutex::new((Vec::new(), 0..0));

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

/// Returns a free port of the loopback interface that no other caller gets while this process runs.
///
/// Tests run at the same time, so each process claims blocks of ports by listening on their first one.
pub fn free_port() -> u16 {
    let (claims, unused) = &mut *CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
    let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).expect("it is below the number of blocks");
    let mut blocks = (start..start + BLOCKS).map(|block| FIRST_PORT + block % BLOCKS * BLOCK_PORTS);
    loop {
        if let Some(port) = unused.find(|port| listen(*port).is_some()) {
            return port;
        }
        let (first, claim) = blocks.find_map(|first| Some((first, listen(first)?))).expect("a block of ports is free");
        claims.push(claim);
        *unused = first + 1..first + BLOCK_PORTS;
    }
}

/// Returns the loopback address with a port from [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}
