//! The sections of `bench/USERS.md`.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::broadcast::{Broadcast, CHANGES};
use super::options::{Language, Options, Subject};
use crate::figures::{Figures, machine, median, rounded, time};

pub(super) fn introduction(options: &Options) -> String {
    format!(
        "# Users' sockets\n\n\
         `cargo xtask bench users` writes this page: {} rounds, all subjects in turns on one machine, which servers and \
         users share. Figures are medians over the rounds.\n\n{}\n\n\
         conflux runs as three processes with `--users` and `--guests`, and a quorum syncs each batch. The container is \
         [in Rust](../crates/cli/examples/bench_server.rs) or [a script](src/users/bank.js). Users are spread evenly over \
         the nodes. Each has a loopback address of its own, and the limits on messages a second are raised.\n",
        options.rounds,
        machine()
    )
}

pub(super) fn sockets(rows: &BTreeMap<Subject, Vec<Broadcast>>, options: &Options) -> String {
    let mut report = format!(
        "\n## A shared view on {} sockets\n\n\
         The view changes {CHANGES} times in each round. Times run from sending the call until the sockets have read the new \
         value. Memory is the growth of the nodes' resident memory, and excludes the kernel's buffers. The range over the \
         rounds is in parentheses.\n\n\
         | | memory a socket | half of the sockets | all sockets | all sockets, slowest change |\n|-|-|-|-|-|\n",
        rounded(f64::from(options.sockets))
    );
    for (subject, rounds) in rows {
        let cell = |of: fn(&Broadcast) -> f64, show: fn(f64) -> String| {
            let all = || rounds.iter().map(of);
            let least = all().fold(f64::MAX, f64::min);
            let greatest = all().fold(f64::MIN, f64::max);
            format!("{} ({} to {})", show(median(all())), show(least), show(greatest))
        };
        let _ = writeln!(
            report,
            "| {subject} | {} | {} | {} | {} |",
            cell(|round| round.bytes_per_socket, |bytes| format!("{:.1} KB", bytes / 1000.0)),
            cell(|round| round.half, time),
            cell(|round| round.all, time),
            cell(|round| round.slowest, time),
        );
    }
    report
}

pub(super) fn transfers(figures: &Figures<Subject>, callers: usize, options: &Options) -> String {
    let mut report = format!(
        "\n## Transfers of money\n\n\
         The workload and the settings of PostgreSQL are those of [TRANSFER.md](TRANSFER.md), with uniformly drawn accounts \
         and {} s a row. Every subject has {callers} calls in flight: conflux on 64 sockets, and PostgreSQL pipelined on \
         its connections. Every balance is checked after each row. A ratio is the median of the ratios within each round, \
         to the number of connections at which PostgreSQL is fastest. Cores include the callers.\n",
        options.seconds.as_secs_f64()
    );
    for (subject, why) in &figures.lost {
        let _ = writeln!(report, "\n{subject}: no figures: {why}");
    }
    let subjects = options.selected();
    let postgres = subjects.iter().filter(|subject| matches!(subject, Subject::Postgres { .. }));
    let rates = postgres.filter_map(|&subject| Some((subject, figures.of(subject)?.first()?.1)));
    if let Some((best, _)) = rates.max_by(|one, other| one.1.total_cmp(&other.1)) {
        report.push_str("\n| answers a second | callers | ratio | least | greatest |\n|-|-|-|-|-|\n");
        for subject in [Language::Rust, Language::Script].map(Subject::Conflux) {
            let title = format!("{subject} to {best}");
            figures.ratio(&mut report, &title, (subject, best), callers, |one, other| one.rate / other.rate);
        }
    }
    figures.tables(&mut report, &subjects);
    report
}
