//! Transfers between rooms, beside those within one room and those of PostgreSQL.

use std::fmt::{self, Write};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use rand::RngExt;
use serde_json::Value;

use crate::accounts::Transfer;
use crate::figures::{Figures, Measured, machine, rounded};
use crate::load::{Length, Row, load};
use crate::transfer::postgres::Setup;
use crate::transfer::subject::{Bank, Options};
use crate::transfer::{Workload, postgres};
use crate::turns::{in_turns, write};
use crate::users::cluster::Cluster;
use crate::users::socket::{Caller, Socket, WINDOW};
use crate::users::{CALLERS, SOCKETS, run};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    OneRoom,
    Pairs,
    Between,
    Asleep,
    OneNode,
    Postgres { connections: usize, standbys: usize },
}

const SUBJECTS: [Subject; 9] = [
    Subject::OneRoom,
    Subject::Pairs,
    Subject::Between,
    Subject::Asleep,
    Subject::OneNode,
    Subject::Postgres { connections: 16, standbys: 0 },
    Subject::Postgres { connections: 32, standbys: 0 },
    Subject::Postgres { connections: 16, standbys: 2 },
    Subject::Postgres { connections: 32, standbys: 2 },
];

/// The pairs whose ratio is reported. Both subjects of a pair keep the same number of copies.
const RATIOS: [(Subject, Subject); 7] = [
    (Subject::OneNode, Subject::Postgres { connections: 16, standbys: 0 }),
    (Subject::OneNode, Subject::Postgres { connections: 32, standbys: 0 }),
    (Subject::Between, Subject::Postgres { connections: 16, standbys: 2 }),
    (Subject::Between, Subject::Postgres { connections: 32, standbys: 2 }),
    (Subject::Between, Subject::OneRoom),
    (Subject::Between, Subject::Pairs),
    (Subject::Asleep, Subject::Between),
];

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::OneRoom => f.pad("within the only room"),
            Subject::Pairs => f.pad("within rooms of two accounts"),
            Subject::Between => f.pad("between two rooms"),
            Subject::Asleep => f.pad("between two rooms, a tenth asleep"),
            Subject::OneNode => f.pad("between two rooms, on one node"),
            Subject::Postgres { connections, standbys: 0 } => f.pad(&format!("PostgreSQL, {connections} connections")),
            Subject::Postgres { connections, standbys } => {
                f.pad(&format!("PostgreSQL with {standbys} standbys, {connections} connections"))
            }
        }
    }
}

/// Measures all subjects in turns, and writes `ACROSS.md`.
pub(crate) fn compare(options: &Options) -> Result<(), String> {
    if options.bank.accounts < 100 || !options.bank.accounts.is_multiple_of(10) {
        return Err("for accounts in rooms, --accounts must be a multiple of 10, and at least 100".into());
    }
    let figures = in_turns(&SUBJECTS, options.rounds, &[CALLERS], |subject, _| {
        Ok((run(options.bank.seconds, measure(subject, options))?, None))
    })?;
    let report = report(&figures, options);
    println!("\n{report}");
    write(options.out.join("ACROSS.md"), &report)
}

/// Measures one row on new servers. Fails if a balance is wrong afterwards.
async fn measure(subject: Subject, options: &Options) -> Result<Value, String> {
    let Bank { accounts, seconds } = options.bank;
    let length = Length { warm_up: seconds / 4, measured: seconds };
    let hot = accounts / 10;
    let work = Arc::new(Workload::drawn(accounts, |random| match (subject, random.random_range(0..accounts)) {
        (Subject::Pairs, from) => (from, from ^ 1),
        (Subject::Asleep, from) if random.random_ratio(1, 10) => (from % hot, random.random_range(hot..accounts)),
        (Subject::Asleep, from) => (from % hot, random.random_range(0..hot)),
        (_, from) => (from, random.random_range(0..accounts)),
    }));
    let size = match subject {
        Subject::OneRoom => accounts,
        Subject::Pairs => 2,
        Subject::Between | Subject::Asleep | Subject::OneNode => 1,
        Subject::Postgres { connections, standbys } => {
            let (row, balances) = postgres::measure(&work, CALLERS, Setup { connections, standbys }, length).await?;
            work.check(&balances)?;
            let mut row = row.json();
            // The processes share most of their memory, which was counted for each of them.
            row["memory_bytes"] = Value::Null;
            return Ok(row);
        }
    };
    let mut flags = vec![format!("--rooms-max={accounts}")];
    if subject == Subject::Asleep {
        flags.push(format!("--rooms-awake={}", 2 * hot));
    }
    let nodes = if subject == Subject::OneNode { 1 } else { 3 };
    let cluster = Cluster::of(&options.conflux, Some(include_str!("across.js")), nodes, &flags).await?;
    let mut sockets = Vec::new();
    for user in 0..SOCKETS {
        sockets.push(Socket::connect(cluster.port_of(user), user).await?.into_caller());
    }
    let balance = work.expected()[0];
    // All accounts at once could exceed the size of a patch.
    let step = size.min(10);
    let open = |nth: u32| (nth * step / size, format!("[{step},{balance}]"));
    // The hot rooms come last, so they are awake.
    perform_all(&sockets, "open", (0..accounts / step).rev().map(open)).await?;
    if subject == Subject::Asleep {
        while cluster.json("/status").await?["rooms_asleep"].as_u64() < Some((accounts - 2 * hot).into()) {
            tokio::time::sleep(seconds / 10).await;
        }
    }
    let row = transfers(&cluster, &sockets, &work, size, length).await;
    let expected = work.expected();
    let holds = |(account, balance): (u32, &i64)| (account / size, format!("[{},{balance}]", account % size));
    work.check(&expected)?;
    perform_all(&sockets, "holds", (0..).zip(&expected).map(holds)).await?;
    Ok(row.json())
}

/// Performs a method in each of the rooms, with its arguments. Fails if one call is rejected.
async fn perform_all(
    sockets: &[Caller],
    method: &'static str,
    calls: impl Iterator<Item = (u32, String)>,
) -> Result<(), String> {
    let perform = async |((room, args), socket): ((u32, String), &Caller)| match socket
        .perform(Some(room), method, args.clone())
        .await?
    {
        true => Ok(()),
        false => Err(format!("room {room} has rejected {method} {args}")),
    };
    stream::iter(calls.zip(sockets.iter().cycle())).map(perform).buffer_unordered(CALLERS).try_collect().await
}

/// Runs the transfers among rooms of `size` accounts.
async fn transfers(cluster: &Cluster, sockets: &[Caller], work: &Arc<Workload>, size: u32, length: Length) -> Row {
    load(CALLERS, length, &cluster.pids(), |caller| {
        let socket = sockets[caller / WINDOW].clone();
        let work = work.clone();
        let mut transfers = work.transfers(caller, CALLERS);
        move || {
            let work = work.clone();
            let socket = socket.clone();
            let transfer = transfers();
            async move {
                let Transfer { from, to, amount } = transfer;
                let (method, args) = match size {
                    1 => ("pay", format!(r#"["{to}",{amount}]"#)),
                    _ => ("transfer", format!("[{},{},{amount}]", from % size, to % size)),
                };
                work.note(&transfer, socket.perform(Some(from / size), method, args).await)
            }
        }
    })
    .await
}

fn report(figures: &Figures<Subject>, options: &Options) -> String {
    let mut report = format!(
        "# Transfers between rooms\n\n\
         `cargo xtask bench transfer --only rooms` writes this page: {} rounds of {} s a row, all subjects in turns on one \
         machine, which servers and callers share. Figures are medians over the rounds. A ratio is the median of the ratios \
         within each round.\n\n{}\n\n\
         Three synced processes run [a script](src/across.js) with {} accounts. They are all in one room, or two are in each \
         room, or each has its own room and pays another one by `also`. In the last case, a tenth of the targets can be asleep: \
         the other transfers then stay among a tenth of the accounts, and a fifth of the rooms may be awake.\n\n\
         One synced node is compared with one server of PostgreSQL. Three nodes are compared with a server that streams its log to \
         two standbys, one of which must sync a transfer before it is answered.\n\n\
         Every subject has {CALLERS} calls in flight: conflux on {SOCKETS} users' sockets, and PostgreSQL pipelined on its \
         connections. [TRANSFER.md](TRANSFER.md) has the workload and the settings of PostgreSQL. Every balance is checked \
         after each row.\n",
        options.rounds,
        options.bank.seconds.as_secs_f64(),
        machine(),
        rounded(options.bank.accounts.into()),
    );
    for (subject, why) in &figures.lost {
        let _ = writeln!(report, "\n{subject}: no figures: {why}");
    }
    report.push_str("\n| answers a second | callers | ratio | least | greatest |\n|-|-|-|-|-|\n");
    for (one, other) in RATIOS {
        let rate = |one: &Measured, other: &Measured| one.rate / other.rate;
        figures.ratio(&mut report, &format!("{one}, relative to {other}"), (one, other), CALLERS, rate);
    }
    figures.tables(&mut report, &SUBJECTS);
    report
}
