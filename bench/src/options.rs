//! Options that measurements have in common.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

#[derive(Args)]
pub(crate) struct CompareOptions {
    /// A release build of the `conflux` program
    #[arg(long, value_name = "FILE")]
    pub(super) conflux: PathBuf,
    /// The output directory for the page and the plot
    #[arg(long, value_name = "DIR")]
    pub(super) out: PathBuf,
    /// The number of measurements per row; ratios are medians over rounds
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    #[command(flatten)]
    pub(super) load: LoadOptions,
}

#[derive(Args, Clone)]
pub(crate) struct LoadOptions {
    /// The numbers of concurrent callers, one row each. A caller has one call in flight
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_values_t = [1, 16, 64, 256, 1024, 4096])]
    pub(super) callers: Vec<usize>,
    /// The duration of each measurement
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds)]
    pub(super) seconds: Duration,
}

pub(crate) fn seconds(word: &str) -> Result<Duration, String> {
    let parsed: Option<f64> = word.parse().ok();
    let sound = parsed.filter(|seconds| *seconds > 0.0 && *seconds <= 3600.0);
    sound.map(Duration::from_secs_f64).ok_or_else(|| "expected a number above 0 and at most 3600".to_owned())
}
