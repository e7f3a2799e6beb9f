//! `bench/TRANSFER.md`.

use std::fmt::Write;

use super::postgres::{CONNECTIONS_MAX, SETTINGS};
use super::subject::{Choice, Options, Store, Subject};
use super::workload::{EXPONENT, SHORT_EVERY};
use crate::accounts::BALANCE;
use crate::figures::{Figures, Measured, machine, rounded};

impl Store {
    pub(super) fn title(self) -> &'static str {
        match self {
            Store::ConfluxRust => "conflux in Rust",
            Store::ConfluxScript => "conflux as a script",
            Store::Postgres => "PostgreSQL",
        }
    }

    /// How it is set up and called.
    fn setting(self) -> String {
        match self {
            Store::ConfluxRust => "three processes that talk by TCP on loopback, each with its own data directory. A quorum \
                 syncs each batch before it is answered. The balances are in an `imbl::Vector`. Callers are in the leader's process"
                .to_owned(),
            Store::ConfluxScript => "the same cluster with a mutation in JavaScript, \
                 [accounts.js](src/accounts.js)"
                .to_owned(),
            Store::Postgres => {
                let settings: Vec<String> = SETTINGS.iter().map(|(name, value)| format!("`{name}={value}`")).collect();
                format!(
                    "one server, as Debian packages it, with {}. Every commit is synced (`fsync` and `synchronous_commit` \
                     are on), and the table has a fill factor of 50. The transfer is a function in PL/pgSQL that locks both \
                     rows in the order of their ids. Callers are in another process and call it by a prepared statement over \
                     a Unix socket. Each caller has a connection; more than {CONNECTIONS_MAX} callers share {CONNECTIONS_MAX}",
                    settings.join(" and ")
                )
            }
        }
    }
}

pub(super) fn report(figures: &Figures<Subject>, subjects: &[Subject], options: &Options) -> String {
    let accounts = rounded(f64::from(options.bank.accounts));
    let mut report = format!(
        "# The transfer of money\n\n\
         Each call moves money from one of {accounts} accounts to another. The store reads both balances, refuses if the first is \
         short, and writes both. It answers when that is durable.\n\n\
         `cargo xtask bench transfer` writes this page: {} rounds of {} s a row, all stores in turns on one machine, which \
         servers and callers share. Figures are medians over the rounds. A ratio is the median of the ratios within each \
         round, with the least and the greatest.\n\n{}\n\n![Answers a second by callers](transfer.svg)\n",
        options.rounds,
        options.bank.seconds.as_secs_f64(),
        machine()
    );
    let _ = write!(
        report,
        "\n## Method\n\n\
         - **Uniform**: both accounts are drawn with equal chances.\n\
         - **Hot accounts**: both accounts are drawn by a Zipf distribution with exponent {EXPONENT}. With 100,000 accounts the \
         hottest one takes part in 57 % of the transfers. SpacetimeDB's published benchmark has the same transaction, number of \
         accounts and exponent.\n\
         - Every account begins with {}. A transfer moves 1, but one in {SHORT_EVERY} asks for more money than there is, and has \
         to be refused. Refusals count as answers.\n\
         - All stores are asked for the same transfers. Each row has a store of its own, with fresh data.\n\
         - After each row every balance is compared with the transfers that were answered. A row counts only if all balances are \
         right, so that the sum is unchanged and none is negative.\n\n## Stores\n\n",
        rounded(BALANCE as f64)
    );
    for store in [Store::ConfluxRust, Store::ConfluxScript, Store::Postgres] {
        let _ = writeln!(report, "- **{}**: {}.", store.title(), store.setting());
    }
    for (subject, why) in &figures.lost {
        let _ = writeln!(report, "\n{subject}: no figures: {why}");
    }
    report.push_str("\n## Ratios of answers a second\n\n| | callers | ratio | least | greatest |\n|-|-|-|-|-|\n");
    let rate = |one: &Measured, other: &Measured| one.rate / other.rate;
    for choice in [Choice::Uniform, Choice::Hot] {
        for (one, other) in [(Store::ConfluxRust, Store::Postgres), (Store::ConfluxScript, Store::Postgres)] {
            let [one, other] = [one, other].map(|store| Subject { choice, store });
            let title = format!("{} to {other}", one.store.title());
            for &callers in &options.callers {
                figures.ratio(&mut report, &title, (one, other), callers, rate);
            }
        }
    }
    figures.tables(&mut report, subjects);
    report
}
