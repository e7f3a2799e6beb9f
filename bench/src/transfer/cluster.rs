//! Three nodes of conflux, each a process with a synced disk, that talk by TCP. Callers are in the leader's process.

use std::sync::Arc;

use conflux::channel::tcp::{TcpChannel, TcpOptions};
use conflux::{Container, FileDisk, Node, PerformError};

use super::workload::Workload;
use crate::accounts::{self, Accounts, Transfer};
use crate::launcher::lead;
use crate::load::{Length, Row, load};
use crate::member::{Kind, Member};

/// Measures the container in Rust. The balances come with the row.
pub(super) async fn rust(work: &Arc<Workload>, callers: usize, length: Length) -> Result<(Row, Vec<i64>), String> {
    let container = Accounts { count: work.accounts };
    let (row, state) = measure(Kind::Accounts, container, Transfer::clone, work, callers, length).await?;
    Ok((row, state.iter().copied().collect()))
}

/// Measures the container in JavaScript. The balances come with the row.
pub(super) async fn script(work: &Arc<Workload>, callers: usize, length: Length) -> Result<(Row, Vec<i64>), String> {
    let container = accounts::script(work.accounts)?;
    let (row, state) = measure(Kind::Script, container, accounts::script_method, work, callers, length).await?;
    let json = state.json().map_err(|error| error.to_string())?;
    let ScriptState { balances } = serde_json::from_str(&json).map_err(|error| error.to_string())?;
    Ok((row, balances))
}

/// The state of `accounts.js`.
#[derive(serde::Deserialize)]
struct ScriptState {
    balances: Vec<i64>,
}

async fn measure<C: Container>(
    kind: Kind,
    container: C,
    method: fn(&Transfer) -> C::Method,
    work: &Arc<Workload>,
    callers: usize,
    length: Length,
) -> Result<(Row, C::State), String> {
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    let data = tempfile::Builder::new().prefix("conflux-").tempdir().map_err(|error| failed(&error))?;
    let channel = TcpChannel::bind(TcpOptions::new("127.0.0.1:0")).await.map_err(|error| failed(&error))?;
    let mut followers = Vec::new();
    for name in ["b", "c"] {
        let mut member = Member::start(kind, work.accounts, name, &data.path().join(name))?;
        channel.set_peer(name, &member.address).map_err(|error| failed(&error))?;
        member.ask(&format!("dial a={}", channel.local_address()))?;
        followers.push(member);
    }
    let [b, c] = &mut followers[..] else { unreachable!("there are two") };
    b.ask(&format!("dial c={}", c.address))?;
    c.ask(&format!("dial b={}", b.address))?;
    let builder = Node::builder(container, "a").founders(["a", "b", "c"]).disk(FileDisk::new(data.path().join("a")));
    let node = builder.channel(channel).open().await.map_err(|error| failed(&error))?;
    lead(&node).await?;
    let processes: Vec<u32> = followers.iter().map(Member::process_id).collect();
    let row = load(callers, length, &processes, |caller| {
        let node = node.clone();
        let work = work.clone();
        let mut transfers = work.transfers(caller, callers);
        move || {
            let work = work.clone();
            let transfer = transfers();
            let performed = node.perform(method(&transfer));
            async move {
                let answer = match performed.await {
                    Ok(_) => Ok(true),
                    Err(PerformError::Rejected { .. }) => Ok(false),
                    Err(error) => Err(error.to_string()),
                };
                work.note(&transfer, answer)
            }
        }
    })
    .await;
    let state = node.linearizable_state().await.map_err(|error| failed(&error))?;
    let state = C::State::clone(&state);
    node.close().await;
    Ok((row, state))
}
