//! The arguments of `recover` and `restore`.

use std::path::PathBuf;

use clap::Args;

use crate::args::keep::{ReadOptions, past_time};
use crate::args::values::index;

/// A node and its data directory.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodeDirectory {
    /// The node's id
    #[arg(long, value_name = "ID")]
    pub(crate) id: String,
    /// The node's data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// A name that ties the data directory to this machine, as for `conflux node`
    #[arg(long, value_name = "NAME")]
    pub(crate) machine: Option<String>,
}

/// Options of `restore`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreOptions {
    /// The file that `backup` wrote, or the location of a continuous backup: s3://BUCKET/PREFIX or a directory
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) place: NodeDirectory,
    /// Restore the backup although the application's code has changed since it was made
    #[arg(long)]
    pub(crate) changed: bool,
    /// With --changed: continue despite the warnings about the new code, which may mean that data is lost
    #[arg(long, requires = "changed")]
    pub(crate) force: bool,
    /// Restore the continuous backup as of this time: 2026-12-28T14:00Z, or an age such as 90m [default: the latest state]
    #[arg(long, value_name = "TIME", value_parser = past_time, requires = "keep_key_file")]
    pub(crate) time: Option<u64>,
    /// Restore the continuous backup up to the action with this index, as `log --from` lists it
    #[arg(long, value_name = "N", value_parser = index, requires = "keep_key_file", conflicts_with = "time")]
    pub(crate) index: Option<u64>,
    #[command(flatten)]
    pub(crate) read: ReadOptions,
}

/// Options of `recover`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RecoverArguments {
    #[command(flatten)]
    pub(crate) place: NodeDirectory,
    /// The data directory was moved or copied here on purpose, and the original is gone for good
    #[arg(long)]
    pub(crate) moved: bool,
    /// Recover although the application's code has changed, and convert the state as an upgrade would
    #[arg(long)]
    pub(crate) changed: bool,
    /// With --changed: continue despite the warnings about the new code, which may mean that data is lost
    #[arg(long, requires = "changed")]
    pub(crate) force: bool,
    /// Continue without the sleeping rooms that cannot be read because their file is damaged
    #[arg(long)]
    pub(crate) skip_damaged: bool,
    /// Only show what would happen, and what may be lost
    #[arg(long, conflicts_with = "yes")]
    pub(crate) dry_run: bool,
    /// Recover without asking for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// With --yes: continue even if the new reducer ignores some actions that are already in the log
    #[arg(long, requires = "yes")]
    pub(crate) ignore_actions: bool,
}
