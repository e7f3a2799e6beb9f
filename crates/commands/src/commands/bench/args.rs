//! Options of `bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::args::values::{nodes, number_between, seconds, threads};

pub(crate) const BENCH_EXAMPLES: &str = "\
Examples:
  conflux bench
  conflux bench --nodes 5 --callers 64,1024 --seconds 10 --json
  conflux bench --callers 1024 --performs 10000000      does memory stay flat?
  conflux bench --channel tcp --limits                  three processes with synced disks, and the machine's limits
  conflux bench app.js --call 'add 1'                   a container of yours: the line is performed over and over
  conflux bench app.js --fill 'open 1000' --call 'move 1'
                                                        the same with a state of some size";

/// Options of `bench`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchOptions {
    /// The number of nodes in the cluster
    #[arg(long, value_name = "N", default_value_t = 3, allow_negative_numbers = true, value_parser = nodes)]
    pub(crate) nodes: usize,
    /// How the nodes communicate: `memory` (all in this process); `tcp` (over loopback; each node has its own process
    /// and disk, and the callers run in the first node's process); redis://HOST/?channel=NAME (the same through a Redis
    /// server)
    #[arg(long, value_name = "CHANNEL", default_value = "memory", value_parser = bench_channel)]
    pub(crate) channel: BenchChannel,
    /// A call that builds up the state before each measurement: it is repeated until its method returns null
    #[arg(long, value_name = "LINE", requires = "call")]
    pub(crate) fill: Option<String>,
    /// The numbers of concurrent callers to measure, one result row for each; a caller makes one call at a time
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_values_t = [1, 64, 256, 1024], allow_negative_numbers = true, value_parser = callers)]
    pub(crate) callers: Vec<usize>,
    /// How long to measure for each value of --callers
    #[arg(long, value_name = "SECONDS", default_value = "5", allow_negative_numbers = true, value_parser = seconds)]
    pub(crate) seconds: Duration,
    /// Measure this many calls for each row instead of a fixed time, and report memory use at intervals
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = performs, conflicts_with = "seconds")]
    pub(crate) performs: Option<u64>,
    /// The node that receives the calls
    #[arg(long, value_enum, default_value_t = BenchAt::Leader)]
    pub(crate) at: BenchAt,
    /// Where the nodes keep their data during the benchmark [default: a new temporary directory; with the memory
    /// channel, in memory]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Also measure the hardware for comparison, such as a synced disk write and a loopback round trip
    #[arg(long)]
    pub(crate) limits: bool,
    /// How many threads run the nodes and the callers [default: one for each core]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = threads)]
    pub(crate) threads: Option<usize>,
    /// Print one JSON object instead of a table
    #[arg(long)]
    pub(crate) json: bool,
    /// Internal, for child processes of `bench`: which node to run, and where its disk is
    #[arg(long, value_name = "ID", hide = true, requires = "member_data")]
    pub(crate) member: Option<String>,
    #[arg(long, value_name = "DIR", hide = true)]
    pub(crate) member_data: Option<PathBuf>,
}

/// The channel between benchmark nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BenchChannel {
    /// In memory, within this process.
    Memory,
    /// TCP on loopback.
    Tcp,
    /// The Redis server at this address.
    Redis(String),
}

impl BenchChannel {
    /// Returns the channel's name without the address, which may contain a password.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            BenchChannel::Memory => "memory",
            BenchChannel::Tcp => "tcp",
            BenchChannel::Redis(_) => "redis",
        }
    }
}

fn bench_channel(word: &str) -> Result<BenchChannel, String> {
    match word {
        "memory" => Ok(BenchChannel::Memory),
        "tcp" => Ok(BenchChannel::Tcp),
        // Validated later, so that the error does not show a password in the URL.
        _ if word.contains("://") => Ok(BenchChannel::Redis(word.to_owned())),
        _ => Err("expected memory, tcp or redis://HOST/?channel=NAME".to_owned()),
    }
}

/// The node or nodes that receive a benchmark's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BenchAt {
    /// Send all calls to the leader
    Leader,
    /// Send all calls to one follower, which forwards them to the leader
    Follower,
    /// Spread the calls over all nodes; requires the memory channel
    All,
}

/// The maximum number of callers: as many calls as a node accepts at once.
const CALLERS_MAX: usize = conflux_core::session::OUTCOMES_MAX / 2;

pub(crate) fn callers(text: &str) -> Result<usize, String> {
    number_between(text, "the number of callers", 1, CALLERS_MAX)
}

pub(crate) fn performs(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(format!("the number of performs must be a whole number from 1 to {}", u64::MAX)),
    }
}
