//! Measures conflux beside its peers. `cargo xtask bench` builds and runs it.

mod accounts;
mod across;
mod compare;
mod figures;
// Both count in the same way, so that it costs all the same.
#[path = "../../crates/commands/src/commands/bench/latencies.rs"]
mod latencies;
mod launcher;
mod load;
mod member;
mod options;
mod peer;
mod plot;
mod subject;
mod transfer;
mod turns;
#[path = "../../crates/commands/src/commands/bench/resource_usage.rs"]
mod usage;
mod users;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tokio::runtime::Runtime;

use self::load::Length;
use self::options::{CompareOptions, LoadOptions};
use self::peer::Peer;

/// Benchmarks conflux against its peers on one machine
#[derive(Parser)]
#[command(name = "conflux-bench")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure all subjects in turn, and write a results page with a plot
    Compare(CompareOptions),
    /// Measure one peer, and print a JSON line for each number of callers
    Peer {
        #[arg(value_enum)]
        peer: Peer,
        #[command(flatten)]
        load: LoadOptions,
    },
    /// Measure money transfers in conflux and PostgreSQL, and write a results page with a plot
    Transfer(transfer::subject::Options),
    /// Measure money transfers for one store and one number of callers, and print a JSON line
    TransferRow(transfer::subject::RowOptions),
    /// Measure the users' sockets, beside PostgreSQL, and write a results page
    Users(users::options::Options),
    /// Run a node that reads commands from stdin
    #[command(hide = true)]
    Member(member::Options),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let done = match arguments.command {
        Command::Compare(options) => compare::compare(&options),
        Command::Peer { peer, load } => measure(peer, &load),
        Command::Transfer(options) => match options.only {
            Some(transfer::subject::Section::Stores) => transfer::compare(&options),
            Some(transfer::subject::Section::Rooms) => across::compare(&options),
            None => transfer::compare(&options).and_then(|()| across::compare(&options)),
        },
        Command::TransferRow(options) => {
            runtime().and_then(|runtime| runtime.block_on(transfer::measure(&options))).map(|row| println!("{row}"))
        }
        Command::Users(options) => users::compare(&options),
        Command::Member(options) => runtime().and_then(|runtime| runtime.block_on(member::run(&options))),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("conflux-bench: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn measure(peer: Peer, options: &LoadOptions) -> Result<(), String> {
    let length = Length { warm_up: options.seconds / 4, measured: options.seconds };
    let runtime = runtime()?;
    for callers in &options.callers {
        let row = runtime.block_on(peer.measure(*callers, length))?;
        println!("{}", row.json());
    }
    // What a peer cannot end in order ends here.
    runtime.shutdown_background();
    Ok(())
}

fn runtime() -> Result<Runtime, String> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string())
}
