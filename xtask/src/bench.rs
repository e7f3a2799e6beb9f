//! Benchmarks conflux against similar systems. `bench/` is a separate workspace so that nothing else has to build their
//! dependencies.

use std::path::Path;

use crate::npm;
use crate::steps::{Failure, run};
use crate::tools::{on_path, package};

pub(crate) const HELP: &str = "\
Measures conflux, in one go on this machine: beside openraft alone, etcd and hiqlite (bench/RESULTS.md and its plot), beside
PostgreSQL and SQLite by transfers of money (bench/TRANSFER.md and its plot), the npm package beside conflux 1.1.8 (bench/NPM.md, only if
it is named), and by itself (bench/ALONE.md): histories, states,
clusters, actions, reads, subscribers, failover, catching up, scripts, memory.

Usage: cargo xtask bench [OPTIONS]
       cargo xtask bench compare [--rounds N] [--seconds S] [--callers N,...]
       cargo xtask bench transfer [--rounds N] [--seconds S] [--callers N,...] [--accounts N]
       cargo xtask bench npm [--rounds N] [--seconds S]
       cargo xtask bench alone [--seconds S] [--kills N] [--state-max BYTES] [--history-max ACTIONS]

Options:
  --seconds S            how long each row is measured, each time (default: 2 beside others, 1 alone)
  --rounds N             how often each row is measured: ratios are medians over rounds (default: 5)
  --callers N,...        how many callers ask at once, a row for each (default: 1,16,64,256,1024,4096; transfer: 1,16,64,256)
  --accounts N           how many accounts money is transferred between (default: 100000)
  --kills N              how often a leader is killed (default: 100)
  --state-max BYTES      the largest state, of which memory must hold five (default: 1000000000)
  --history-max ACTIONS  the longest history (default: 10000000)

A peer that is missing is installed as a package of Debian's, by root; else it is left out, with a line that says how to get it.
The server in Node for SQLite gets its package by npm. Nothing else should run meanwhile. The defaults take about an hour, and what
peers are made of is built in ten minutes.

Examples:
  cargo xtask bench
  cargo xtask bench compare --rounds 1 --seconds 1 --callers 1,64
  cargo xtask bench transfer --rounds 1 --callers 64
  cargo xtask bench alone --kills 10 --state-max 100000000";

/// A `conflux-bench` command, which writes one results page.
struct Part {
    name: &'static str,
    options: &'static [&'static str],
    /// The required Debian packages, each with a file that shows it is installed.
    packages: &'static [(&'static str, &'static str)],
    /// Whether it runs the program `conflux`.
    runs_conflux: bool,
}

const PARTS: [Part; 3] = [
    Part {
        name: "compare",
        options: &["--rounds", "--seconds", "--callers"],
        packages: &[
            ("etcd-server", "/usr/bin/etcd"),
            ("protobuf-compiler", "/usr/bin/protoc"),
            ("libprotobuf-dev", "/usr/include/google/protobuf/descriptor.proto"),
            ("redis-server", "/usr/bin/redis-server"),
        ],
        runs_conflux: true,
    },
    Part {
        name: "transfer",
        options: &["--rounds", "--seconds", "--callers", "--accounts"],
        packages: &[("postgresql", "/usr/bin/pg_ctlcluster")],
        runs_conflux: false,
    },
    Part {
        name: "alone",
        options: &["--seconds", "--kills", "--state-max", "--history-max"],
        packages: &[],
        runs_conflux: true,
    },
];

/// Builds and runs the benchmarks. `words` are the command-line arguments.
pub(crate) fn bench(root: &Path, words: &[&str]) -> Result<(), Failure> {
    if let ["npm", rest @ ..] = words {
        return npm(root, rest);
    }
    let (parts, words) = match words {
        [part, rest @ ..] if !part.starts_with('-') => {
            let found = PARTS.iter().find(|known| known.name == *part);
            let found = found.ok_or_else(|| format!("bench: there is no {part:?} (see `cargo xtask bench --help`)"))?;
            (std::slice::from_ref(found), rest)
        }
        words => (&PARTS[..], words),
    };
    // Report unknown options before the long build.
    let knows = |option: &str| parts.iter().any(|part| part.options.contains(&option));
    if let Some(wrong) = words.iter().step_by(2).find(|word| !knows(word)) {
        return Err(format!("bench: there is no option {wrong:?} (see `cargo xtask bench --help`)"));
    }
    let mut with_etcd = parts.iter().any(|part| part.name == "compare");
    for (name, shows) in parts.iter().flat_map(|part| part.packages) {
        let there = Path::new(shows).exists()
            || Path::new(shows).file_name().is_some_and(|file| on_path(&file.to_string_lossy()));
        if let Err(why) = package(root, name, there, &format!("`sudo apt-get install {name}`")) {
            println!("     {why}");
            // The etcd client needs protobuf to build. A missing server is reported when it is needed.
            with_etcd &= !name.contains("protobuf");
        }
    }
    if parts.iter().any(|part| part.name == "transfer")
        && let Err(why) = run(root, "npm install --no-package-lock --prefix bench/sqlite", &[])
    {
        println!("     {why}");
    }
    if parts.iter().any(|part| part.runs_conflux) {
        run(root, "cargo build --profile dist -p conflux-cli", &[])?;
    }
    let features = if with_etcd { " --features etcd" } else { "" };
    run(root, &format!("cargo build --release --manifest-path bench/Cargo.toml{features}"), &[])?;
    for part in parts {
        // Pass each part only the options it accepts.
        let words = words.chunks(2).filter(|pair| part.options.contains(&pair[0])).flatten();
        let words = words.copied().collect::<Vec<_>>().join(" ");
        let conflux = if part.runs_conflux { " --conflux target/dist/conflux" } else { "" };
        let line = format!("bench/target/release/conflux-bench {}{conflux} --out bench {words}", part.name);
        run(root, line.trim_end(), &[])?;
    }
    Ok(())
}

/// Benchmarks the npm package against conflux 1.
fn npm(root: &Path, words: &[&str]) -> Result<(), Failure> {
    package(root, "redis-server", on_path("redis-server"), "for one of the rows: `sudo apt-get install redis-server`")?;
    npm::pack(root)?;
    run(root, "npm install --no-package-lock --prefix bench/npm", &[])?;
    let line = format!("node bench/npm/compare.js --package {} {}", npm::file(), words.join(" "));
    run(root, line.trim_end(), &[])
}
