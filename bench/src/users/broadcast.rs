//! Many sockets with one shared view: their memory, and the time until a change has reached all of them.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::socket::{PATIENCE, Socket};
use crate::figures::median;
use crate::usage::resident_bytes;

/// The number of changes. With their pauses they span more than 5 s, so that some of them coincide with pings.
pub(super) const CHANGES: u64 = 20;

/// The first value that is announced. The Rust bank rejects the value 13, because the conformance suite needs a rejection.
const FIRST_NOTICE: u64 = 100;

const PAUSE: Duration = Duration::from_millis(250);

/// The number of sockets that connect at the same time.
const CONNECTING: usize = 64;

/// The figures of one round. Times are in microseconds, from sending the call.
pub(super) struct Broadcast {
    /// The growth of the nodes' resident memory, after the last change.
    pub(super) bytes_per_socket: f64,
    /// Until half of the sockets have the value; the median over the changes.
    pub(super) half: f64,
    /// Until all sockets have the value; the median over the changes.
    pub(super) all: f64,
    /// Until all sockets have the value, for the slowest change.
    pub(super) slowest: f64,
}

pub(super) async fn measure(cluster: &Cluster, sockets: u32) -> Result<Broadcast, String> {
    let announcer = Socket::connect(cluster.port_of(sockets), sockets).await?.into_caller();
    // The first call and the first views allocate memory that does not grow with the sockets.
    announcer.perform(None, "announce", "[0]".to_owned()).await?;
    for user in sockets + 1..sockets + 4 {
        Socket::connect(cluster.port_of(user), user).await?.open_view("notice").await?;
    }
    let empty = resident(cluster)?;
    let (arrived, mut arrivals) = mpsc::unbounded_channel();
    let watchers = stream::iter(0..sockets).map(|user| watch(cluster.port_of(user), user, arrived.clone()));
    watchers.buffer_unordered(CONNECTING).try_collect::<Vec<()>>().await?;
    let mut halves = Vec::new();
    let mut alls = Vec::new();
    for notice in FIRST_NOTICE..FIRST_NOTICE + CHANGES {
        sleep(PAUSE).await;
        let begun = Instant::now();
        let is_done = announcer.perform(None, "announce", format!("[{notice}]")).await?;
        if !is_done {
            return Err(format!("the bank rejected the value {notice}"));
        }
        let mut times = Vec::new();
        while times.len() < sockets as usize {
            let arrival = timeout(PATIENCE, arrivals.recv()).await.ok().flatten();
            let (value, at) = arrival
                .ok_or_else(|| format!("the value {notice} reached only {} of {sockets} sockets", times.len()))??;
            if value != notice {
                return Err(format!("a socket got the value {value} instead of {notice}"));
            }
            times.push(at.duration_since(begun).as_secs_f64() * 1e6);
        }
        alls.push(times.iter().copied().fold(0.0, f64::max));
        halves.push(median(times));
    }
    Ok(Broadcast {
        bytes_per_socket: (resident(cluster)? - empty) / f64::from(sockets),
        half: median(halves),
        slowest: alls.iter().copied().fold(0.0, f64::max),
        all: median(alls),
    })
}

/// Opens the view, and starts a task that reports each later value with the time of its arrival.
async fn watch(
    port: u16,
    user: u32,
    arrived: mpsc::UnboundedSender<Result<(u64, Instant), String>>,
) -> Result<(), String> {
    let mut socket = Socket::connect(port, user).await?;
    socket.open_view("notice").await?;
    tokio::spawn(async move {
        loop {
            let arrival = socket.next_value().await.map(|value| (value, Instant::now()));
            let is_lost = arrival.is_err();
            if arrived.send(arrival).is_err() || is_lost {
                break;
            }
        }
    });
    Ok(())
}

/// Returns the resident bytes of the nodes, without those of this process.
fn resident(cluster: &Cluster) -> Result<f64, String> {
    let (all, own) = resident_bytes(&cluster.pids()).zip(resident_bytes(&[])).ok_or("cannot read the nodes' memory")?;
    Ok(all as f64 - own as f64)
}
