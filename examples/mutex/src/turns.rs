//! Counts what it costs to wait for a lock: by asking again and again, and in turn.

use std::error::Error;
use std::time::Duration;

use conflux::{MemoryChannel, Node, PerformError};
use tokio::task::JoinSet;

use crate::demo::in_turn;
use crate::locks::{Action, Locks, Method};

const WORKERS: usize = 10;
const TURNS: usize = 100;

/// How long each works while it has the lock, and the pause of one that asks again.
const WORK: Duration = Duration::from_millis(5);
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    println!("{WORKERS} workers take one lock {TURNS} times each, for {} ms", WORK.as_millis());
    for (how, polls) in [("asking every 20 ms", true), ("in turn", false)] {
        let node = Node::builder(Locks, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
        node.linearizable_index().await?;
        let before = node.metrics().log.last;
        let begun = tokio::time::Instant::now();
        let mut workers = JoinSet::new();
        for worker in 0..WORKERS {
            let node = node.clone();
            workers.spawn(async move {
                let holder = format!("worker-{worker}");
                for _ in 0..TURNS {
                    let taken = if polls { asked(&node, &holder).await } else { in_turn(&node, &holder, 60_000).await };
                    let token = taken.map_err(|error| error.to_string())?;
                    tokio::time::sleep(WORK).await;
                    let released = node.perform(Method::Release("report".into(), token)).await;
                    released.map_err(|error| error.to_string())?;
                }
                Ok::<_, String>(())
            });
        }
        while let Some(ended) = workers.join_next().await {
            ended??;
        }
        let entries = node.metrics().log.last.unwrap_or(0) - before.unwrap_or(0);
        println!("{how}: {entries} log entries, {:.1} s", begun.elapsed().as_secs_f64());
        node.close().await;
    }
    Ok(())
}

/// Asks for the lock until it is free, and gives its token.
async fn asked(node: &Node<Locks>, holder: &str) -> Result<u64, Box<dyn Error>> {
    loop {
        match node.perform(Method::Acquire("report".into(), holder.into(), 60_000)).await {
            Ok(done) => match done.action.as_deref() {
                Some(Action::Acquired { token, .. }) => return Ok(*token),
                other => return Err(format!("unexpected outcome of acquire: {other:?}").into()),
            },
            Err(PerformError::Rejected { .. }) => tokio::time::sleep(PAUSE).await,
            Err(error) => return Err(error.into()),
        }
    }
}
