//! Conflux by itself: what grows, what is read, what fails, and what a container costs. Each section is measured by a
//! process of its own, which says a piece of the report.

mod actions;
mod bed;
mod catch_up;
mod failover;
mod growth;
mod idle;
mod reads;
mod scripts;
mod states;
mod subscribers;
pub(crate) mod table;

use std::process::{Command, Stdio};
use std::time::Instant;

use clap::ValueEnum;

use crate::figures::machine;
use crate::options::AloneOptions;
use crate::turns::write;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Section {
    /// A history that grows
    Growth,
    /// States of a kilobyte to a gigabyte, and what a snapshot of them holds up
    States,
    /// Actions of 16 bytes to a megabyte
    Actions,
    /// Reads: committed, provisional, linearizable
    Reads,
    /// One subscriber to ten thousand
    Subscribers,
    /// Leaders that are killed
    Failover,
    /// A node that was away
    CatchUp,
    /// A container in JavaScript beside one in Rust
    Scripts,
    /// The memory of nodes that do nothing
    Idle,
}

impl Section {
    /// Measures, and gives the piece of the report.
    pub(crate) async fn measure(self, options: &AloneOptions) -> Result<String, String> {
        match self {
            Section::Growth => growth::measure(options).await,
            Section::States => states::measure(options).await,
            Section::Actions => actions::measure(options).await,
            Section::Reads => reads::measure(options).await,
            Section::Subscribers => subscribers::measure(options).await,
            Section::Failover => failover::measure(options).await,
            Section::CatchUp => catch_up::measure(options).await,
            Section::Scripts => scripts::measure(options),
            Section::Idle => idle::measure(options),
        }
    }
}

/// Measures every section in a process of its own, and writes the report.
pub(crate) fn all(options: &AloneOptions) -> Result<(), String> {
    let begun = Instant::now();
    let mut report = format!(
        "# Conflux by itself\n\nWritten by `cargo xtask bench`, {} s a row, on one machine, which nodes and callers share. Unless it \
         says otherwise, three nodes are in one process, with a memory channel and a memory log, and callers are at the leader.\n\n{}\n",
        options.seconds.as_secs_f64(),
        machine()
    );
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    for section in Section::value_variants() {
        let name = section.to_possible_value().expect("none is hidden").get_name().to_owned();
        println!("-- {name} ({:.0} s so far)", begun.elapsed().as_secs_f64());
        let output = Command::new(&program)
            .args(["alone", &name, "--conflux"])
            .arg(&options.conflux)
            .args(["--seconds", &options.seconds.as_secs_f64().to_string()])
            .args(["--kills", &options.kills.to_string()])
            .args(["--state-max", &options.state_max.to_string()])
            .args(["--history-max", &options.history_max.to_string()])
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output();
        let output = output.map_err(|error| format!("{}: {error}", program.display()))?;
        if !output.status.success() {
            return Err(format!("{name} was not measured"));
        }
        let piece = String::from_utf8_lossy(&output.stdout);
        println!("{piece}");
        report.push('\n');
        report.push_str(&piece);
    }
    write(options.out.join("ALONE.md"), &report)
}
