//! Measures the users' port from outside: many sockets with a shared view, and transfers of money beside PostgreSQL.

mod broadcast;
pub(crate) mod cluster;
pub(crate) mod options;
mod report;
pub(crate) mod socket;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use self::broadcast::Broadcast;
use self::cluster::Cluster;
use self::options::{Options, Section, Subject};
use self::socket::{Socket, WINDOW};
use crate::accounts::Transfer;
use crate::figures::time;
use crate::load::{Length, Row, load};
use crate::transfer::{Workload, postgres};
use crate::turns::{in_turns, write};

/// Both containers have this number of accounts.
const ACCOUNTS: u32 = 100_000;

/// The number of sockets that transfer money.
pub(crate) const SOCKETS: u32 = 64;

pub(crate) const CALLERS: usize = SOCKETS as usize * WINDOW;

/// The time that a row may take besides its measurement.
const ROW_TIME_MAX: Duration = Duration::from_secs(300);

/// Measures the selected sections and prints them. A full run also writes the report.
pub(crate) fn compare(options: &Options) -> Result<(), String> {
    let mut text = report::introduction(options);
    if options.only != Some(Section::Transfers) {
        text += &report::sockets(&broadcasts(options)?, options);
    }
    if options.only != Some(Section::Sockets) {
        let figures = in_turns(&options.selected(), options.rounds, &[CALLERS], |subject, _| {
            Ok((run(options.seconds, transfers(subject, options))?, None))
        })?;
        text += &report::transfers(&figures, CALLERS, options);
    }
    println!("\n{text}");
    if options.is_full_run() { write(options.out.join("USERS.md"), &text) } else { Ok(()) }
}

/// Runs one row on a new runtime, so that its sockets end with it. One thread leaves the most CPU to the servers.
pub(crate) fn run<T>(seconds: Duration, row: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let limit = ROW_TIME_MAX + seconds * 2;
    let ended = runtime.block_on(async { tokio::time::timeout(limit, row).await });
    ended.map_err(|_| format!("the row did not end within {} s", limit.as_secs()))?
}

fn broadcasts(options: &Options) -> Result<BTreeMap<Subject, Vec<Broadcast>>, String> {
    let mut rows: BTreeMap<Subject, Vec<Broadcast>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for subject in options.selected() {
            let Subject::Conflux(language) = subject else { continue };
            let row = run(options.seconds, async {
                let cluster = Cluster::start(language, options).await?;
                broadcast::measure(&cluster, options.sockets).await
            });
            let row = row.map_err(|why| format!("{subject}: {why}"))?;
            println!("{subject:<34} {:.0} bytes a socket; all reached after {}", row.bytes_per_socket, time(row.all));
            rows.entry(subject).or_default().push(row);
        }
    }
    Ok(rows)
}

/// Measures one row of transfers on new servers. Fails if a balance is wrong afterwards.
async fn transfers(subject: Subject, options: &Options) -> Result<Value, String> {
    let length = Length { warm_up: options.seconds / 4, measured: options.seconds };
    let work = Arc::new(Workload::new(ACCOUNTS, false));
    let (row, balances) = match subject {
        Subject::Conflux(language) => {
            let cluster = Cluster::start(language, options).await?;
            (transfer_by_sockets(&cluster, &work, length).await?, cluster.balances().await?)
        }
        Subject::Postgres { connections } => {
            postgres::measure(&work, CALLERS, postgres::Setup::alone(connections), length).await?
        }
    };
    work.check(&balances)?;
    let mut row = row.json();
    if matches!(subject, Subject::Postgres { .. }) {
        // The processes share most of their memory, which was counted for each of them.
        row["memory_bytes"] = Value::Null;
    }
    Ok(row)
}

async fn transfer_by_sockets(cluster: &Cluster, work: &Arc<Workload>, length: Length) -> Result<Row, String> {
    let mut sockets = Vec::new();
    for user in 0..SOCKETS {
        sockets.push(Socket::connect(cluster.port_of(user), user).await?.into_caller());
    }
    let pids = cluster.pids();
    let row = load(CALLERS, length, &pids, |caller| {
        let socket = sockets[caller / WINDOW].clone();
        let work = work.clone();
        let mut transfers = work.transfers(caller, CALLERS);
        move || {
            let work = work.clone();
            let socket = socket.clone();
            let transfer = transfers();
            async move {
                let Transfer { from, to, amount } = transfer;
                let answer = socket.perform(None, "transfer", format!("[{from},{to},{amount}]")).await;
                work.note(&transfer, answer)
            }
        }
    })
    .await;
    Ok(row)
}
