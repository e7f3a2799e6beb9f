//! The memory of nodes that do nothing.

use std::process::Command;
use std::time::Duration;

use super::table::Table;
use crate::figures::bytes;
use crate::launcher::{Server, free_ports};
use crate::options::AloneOptions;

/// Nothing to hold.
const NOTHING: &str = "
export const initialState = null
export const methods = { nothing: () => null }
export const reduce = (state) => state
";

/// By then they have a leader, and are at rest.
const REST: Duration = Duration::from_secs(5);

pub(super) fn measure(options: &AloneOptions) -> Result<String, String> {
    let mut table = Table::new(
        "Memory at rest",
        "`conflux node`, three of them on this machine with data on disk and an empty state, five seconds after they were started. The pages of the \
         program itself are in memory once for all.",
        &["node", "of its own", "pages of files, shared", "resident", "its share"],
    );
    let place = tempfile::tempdir().map_err(|error| error.to_string())?;
    let script = place.path().join("nothing.js");
    std::fs::write(&script, NOTHING).map_err(|error| error.to_string())?;
    let [a, b, c] = free_ports()?;
    let peers = format!("a=127.0.0.1:{a},b=127.0.0.1:{b},c=127.0.0.1:{c}");
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let mut node = Command::new(&options.conflux);
        node.arg("node").arg(&script).args(["--id", name, "--peers", &peers, "--data"]).arg(place.path().join(name));
        let node = Server::start(&mut node);
        nodes.push(node.map_err(|error| format!("{}: {error}", options.conflux.display()))?);
    }
    std::thread::sleep(REST);
    for (name, node) in ["a", "b", "c"].iter().zip(&mut nodes) {
        if !node.is_running() {
            return Err(format!("node {name} has ended"));
        }
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.id()));
        let shares = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", node.id()));
        let status = status.unwrap_or_default();
        let shares = shares.unwrap_or_default();
        let of = |text: &str, what: &str| kilobytes(text, what).map_or_else(|| "-".to_owned(), |kb| bytes(kb * 1024));
        table.row(&[
            (*name).to_owned(),
            of(&status, "RssAnon:"),
            of(&status, "RssFile:"),
            of(&status, "VmRSS:"),
            of(&shares, "Pss:"),
        ]);
    }
    Ok(table.0)
}

fn kilobytes(text: &str, what: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(what))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}
