//! The arguments of `conflux replay`.

use std::path::PathBuf;

use clap::Args;
use conflux_core::RoomName;

use crate::args::values::index;

/// Options of `replay`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReplayOptions {
    /// The incident file, written by `incident` or by a node that stopped itself
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Stop after the action at this index [default: replay all committed actions]
    #[arg(long, value_name = "INDEX", allow_negative_numbers = true, value_parser = index)]
    pub(crate) to: Option<u64>,
    /// Print only the actions after this index
    #[arg(long, value_name = "INDEX", allow_negative_numbers = true, value_parser = index, conflicts_with = "state")]
    pub(crate) from: Option<u64>,
    /// Print the state at the end, in place of the actions
    #[arg(long)]
    pub(crate) state: bool,
    /// Print only this room's actions, or with --state its state. All rooms are replayed
    #[arg(long, value_name = "NAME")]
    pub(crate) room: Option<RoomName>,
    /// Also replay entries that the node did not know to be committed
    #[arg(long)]
    pub(crate) uncommitted: bool,
    /// Write a regression test to this directory: a copy of the incident file, and the expected state after each
    /// action, for `check` to verify. Existing files are never overwritten
    #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "state", "room"])]
    pub(crate) test: Option<PathBuf>,
}
