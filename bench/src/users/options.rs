//! The command line, and the subjects that it selects.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::options::seconds;

#[derive(Args)]
pub(crate) struct Options {
    /// The `conflux` program, which runs the script
    #[arg(long, value_name = "FILE", default_value = "target/dist/conflux")]
    pub(super) conflux: PathBuf,
    /// The example `bench_server`, which has the Rust container
    #[arg(long, value_name = "FILE", default_value = "target/dist/examples/bench_server")]
    pub(super) server: PathBuf,
    /// The output directory for the page, which is written only if all sections and subjects run
    #[arg(long, value_name = "DIR", default_value = "bench")]
    pub(super) out: PathBuf,
    /// The number of measurements per row; ratios are medians over rounds
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    /// The duration of each measurement of transfers
    #[arg(long, value_name = "SECONDS", default_value = "4", value_parser = seconds)]
    pub(super) seconds: Duration,
    /// The number of sockets that have the shared view open
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=49_000))]
    pub(super) sockets: u32,
    /// Run one section only
    #[arg(long, value_enum)]
    pub(super) only: Option<Section>,
    /// The subjects to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "rust,script,postgres")]
    pub(super) subjects: Vec<Kind>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Section {
    /// Memory per socket, and the time until a shared view has reached all sockets
    Sockets,
    /// Transfers of money
    Transfers,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    Rust,
    Script,
    Postgres,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Language {
    Rust,
    Script,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Conflux(Language),
    Postgres { connections: usize },
}

impl Options {
    /// Returns the selected subjects, in the order of their turns.
    pub(super) fn selected(&self) -> Vec<Subject> {
        let postgres = [8, 16, 32, 64].map(|connections| (Kind::Postgres, Subject::Postgres { connections }));
        [(Kind::Rust, Subject::Conflux(Language::Rust)), (Kind::Script, Subject::Conflux(Language::Script))]
            .into_iter()
            .chain(postgres)
            .filter_map(|(kind, subject)| self.subjects.contains(&kind).then_some(subject))
            .collect()
    }

    pub(super) fn is_full_run(&self) -> bool {
        self.only.is_none() && Kind::value_variants().iter().all(|kind| self.subjects.contains(kind))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Conflux(Language::Rust) => f.pad("conflux in Rust"),
            Subject::Conflux(Language::Script) => f.pad("conflux as a script"),
            Subject::Postgres { connections } => f.pad(&format!("PostgreSQL, {connections} connections")),
        }
    }
}
