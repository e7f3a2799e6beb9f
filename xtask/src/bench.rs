//! Benchmarks conflux against similar systems. `bench/` is a separate workspace so that nothing else has to build their
//! dependencies.

use std::path::Path;

use crate::npm;
use crate::packing::{build_javascript, create_directory};
use crate::steps::{Failure, run};
use crate::tools::{on_path, package};

pub(crate) const HELP: &str = "\
Benchmarks conflux on this machine. Without a command, it runs `compare`, `transfer` and `users`.

Commands:
  compare   against plain openraft and etcd; writes target/bench/RESULTS.md and its plot
  transfer  money transfers, against PostgreSQL, and between rooms; writes bench/TRANSFER.md, its plot, and bench/ACROSS.md
  users     10,000 users' sockets, and transfers over sockets against PostgreSQL; writes bench/USERS.md
  cards     a card game in many rooms, against Colyseus, Durable Objects and plain ws, and the limits of rooms; writes bench/CARDS.md
  neighbours
            how much a busy room, a greedy stranger or a backlog of effects delays a quiet user; prints tables
  large     a post among 300 viewers, in a room with 200,000 messages and in one with 200; prints a table
  writes    the CPU time of the leader and of a follower, with mutations and with a reducer, and in small and large collections; prints tables
  sleep     two million rooms of 2 KB on nodes with 512 MB; prints a table. It needs root, and 30 GB of disk
  scale     3, 6 and 9 nodes with 0.15 cores each, with one log and with three; prints tables. It needs root
  server    signals against Colyseus, routes against Node alone, and effects by server functions; prints a table
  tables    selects among a million issues and in a catalogue, against PostgreSQL, and the cost of tables, an import and a rebuild; prints tables
  lookups   sign-ups with unique handles and a quota, against PostgreSQL with a standby, and a job in many rooms; prints tables
  texts     a keystroke in a Yjs document, against Hocuspocus, and a large paste, against plain Yjs; prints tables
  keep      the cost of the continuous backup, what a lost machine loses, an outage of the bucket, and restores; prints a table
  devtools  the devtools page in Chromium under load, with a long history and with large states; prints a table

Usage: cargo xtask bench [OPTIONS]
       cargo xtask bench compare [--rounds N] [--seconds S] [--callers N,...]
       cargo xtask bench transfer [--rounds N] [--seconds S] [--callers N,...] [--accounts N] [--only SECTION] [--conflux PATH]
       cargo xtask bench users [--rounds N] [--seconds S] [--only SECTION] [--subjects NAME,...] [--sockets N]
       cargo xtask bench cards [--rounds N] [--seconds S] [--only SECTION,...] [--subjects NAME,...] [--connections N,...] [--rooms N]
       cargo xtask bench neighbours [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench large [--rounds N] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench writes [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench sleep [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench scale [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench server [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench tables [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench lookups [--rounds N] [--only SECTION,...] [--scale FACTOR] [--size N] [--conflux PATH]
       cargo xtask bench texts [--only keystrokes,paste] [--rounds N] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench keep [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]
       cargo xtask bench devtools [--rounds N] [--only SECTION,...] [--scale FACTOR] [--conflux PATH]

Options:
  --seconds S            the duration of each measurement (default: 2; users: 4; cards: 5)
  --rounds N             the number of measurements per row; ratios are medians over rounds (default: 5; users, neighbours, large, writes, sleep, scale, server, tables, lookups, texts, keep and devtools: 3)
  --callers N,...        the numbers of concurrent callers, one row each (default: 1,16,64,256,1024,4096; transfer: 1,16,64,256)
  --accounts N           the number of accounts (default: 100000)
  --only SECTION         transfer: stores or rooms; users: sockets or transfers; cards: any of load, quiet, cost, size, failover, timers and webhooks;
                         neighbours: any of methods, views, effects, payers, timers, scheduled, tables, backlog, repair and overload; devtools: any of load, audit, history, past, large and grid;
                         server: any of signals, routes and effects; scale: any of cards and calls; writes: any of transfers, list, cards and sizes;
                         tables: any of boards, page, search, live, rate, selects, rooms, calls, import and rebuild;
                         for its catalogue, matches, filter, feed, likes and deploy;
                         lookups: any of quota, awake, asleep, signups and quiet;
                         keep: any of calls, loss, outage and restore;
                         sleep: any of calls, restart, away, repair, backup, purge and upgrade; scatter ages the file first, and small has ten million small rooms
  --subjects NAME,...    users: rust, script, postgres; cards: ws, colyseus, objects, rust, script, reducer, one, single. A partial run writes no page
  --sockets N            the number of sockets with a shared view (default: 10000)
  --connections N,...    the numbers of players; N:ACTIVE also sets the number of active rooms (default: 3000:100,10000:500)
  --rooms N              the number of rooms for cost, size and failover; timers and webhooks use a tenth (default: 100000)
  --size N               the number of users among whom lookups measures sign-ups (default: 1000000)
  --scale FACTOR         multiplies the rates, sizes and durations of neighbours, large, writes, sleep, scale, server, tables, lookups, texts, keep and devtools (default: 1)
  --conflux PATH         the program that transfer (between rooms), neighbours, large, writes, sleep, scale, server, tables, lookups, texts, keep and devtools measure (default: target/dist/conflux, which is built first)

When run as root, this installs missing peers from Debian's packages. Otherwise it skips them and prints how to install them.
npm installs the dependencies of the servers in Node. Keep the machine otherwise idle. The defaults take about an hour, and
building the peers takes ten minutes.

Examples:
  cargo xtask bench
  cargo xtask bench compare --rounds 1 --seconds 1 --callers 1,64
  cargo xtask bench transfer --rounds 1 --callers 64
  cargo xtask bench cards --only load --subjects colyseus,rust --connections 3000 --rounds 1";

/// A `conflux-bench` command, which writes one results page.
struct Part {
    name: &'static str,
    /// The directory of the page. The repository keeps only the pages from which the manual quotes.
    out: &'static str,
    options: &'static [&'static str],
    /// The required Debian packages, each with a file that shows it is installed.
    packages: &'static [(&'static str, &'static str)],
}

/// Builds the `conflux` program, and the server with the benchmarks' Rust containers.
const BUILD_SERVERS: &str = "cargo build --profile dist -p conflux-cli --bin conflux --example bench_server";

const PARTS: [Part; 3] = [
    Part {
        name: "compare",
        out: "target/bench",
        options: &["--rounds", "--seconds", "--callers"],
        packages: &[
            ("etcd-server", "/usr/bin/etcd"),
            ("protobuf-compiler", "/usr/bin/protoc"),
            ("libprotobuf-dev", "/usr/include/google/protobuf/descriptor.proto"),
            ("redis-server", "/usr/bin/redis-server"),
        ],
    },
    Part {
        name: "transfer",
        out: "bench",
        options: &["--rounds", "--seconds", "--callers", "--accounts", "--only", "--conflux"],
        packages: &[("postgresql", "/usr/bin/pg_ctlcluster")],
    },
    Part {
        name: "users",
        out: "bench",
        options: &["--rounds", "--seconds", "--only", "--subjects", "--sockets"],
        packages: &[("postgresql", "/usr/bin/pg_ctlcluster")],
    },
];

/// Builds and runs the benchmarks. `words` are the command-line arguments.
pub(crate) fn bench(root: &Path, words: &[&str]) -> Result<(), Failure> {
    if let ["cards", rest @ ..] = words {
        return cards(root, rest);
    }
    if let [name @ ("large" | "writes" | "sleep"), rest @ ..] = words {
        return of_scripts(root, name, rest, || Ok(()));
    }
    if let ["tables", rest @ ..] = words {
        return of_scripts(root, "tables", rest, || {
            let why = "it is the peer of an import: `sudo apt-get install sqlite3`";
            package(root, "sqlite3", on_path("sqlite3"), why)?;
            install_postgres(root)
        });
    }
    if let ["lookups", rest @ ..] = words {
        return of_scripts(root, "lookups", rest, || {
            install_postgres(root)?;
            run(root, "npm install --no-package-lock --prefix bench/lookups", &[])
        });
    }
    if let ["texts", rest @ ..] = words {
        return of_scripts(root, "texts", rest, || {
            build_javascript(root)?;
            run(root, "npm install --no-package-lock --prefix bench/texts", &[])
        });
    }
    if let ["keep", rest @ ..] = words {
        return of_scripts(root, "keep", rest, || npm::path_with_seaweedfs(root).map(drop));
    }
    if let ["scale", rest @ ..] = words {
        let why = "it forwards sockets: `sudo apt-get install nginx`";
        return of_scripts(root, "scale", rest, || package(root, "nginx", on_path("nginx"), why));
    }
    if let [name @ ("neighbours" | "server"), rest @ ..] = words {
        return of_scripts(root, name, rest, || build_javascript(root));
    }
    if let ["devtools", rest @ ..] = words {
        return of_scripts(root, "devtools", rest, || install_browser(root));
    }
    let (parts, words) = match words {
        [part, rest @ ..] if !part.starts_with('-') => {
            let found = PARTS.iter().find(|known| known.name == *part);
            let found =
                found.ok_or_else(|| format!("bench: unknown benchmark {part:?} (see `cargo xtask bench --help`)"))?;
            (std::slice::from_ref(found), rest)
        }
        words => (&PARTS[..], words),
    };
    if parts.len() > 1 && words.contains(&"--only") {
        return Err("bench: --only needs a benchmark, as in `cargo xtask bench transfer --only rooms`".into());
    }
    // Report unknown options before the long build.
    let knows = |option: &str| parts.iter().any(|part| part.options.contains(&option));
    if let Some(wrong) = words.iter().step_by(2).find(|word| !knows(word)) {
        return Err(format!("bench: unknown option {wrong:?} (see `cargo xtask bench --help`)"));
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
    if parts.len() > 1 || !words.contains(&"--conflux") {
        run(root, BUILD_SERVERS, &[])?;
    }
    let features = if with_etcd { " --features etcd" } else { "" };
    run(root, &format!("cargo build --release --manifest-path bench/Cargo.toml{features}"), &[])?;
    for part in parts {
        // Pass each part only the options it accepts.
        let words = words.chunks(2).filter(|pair| part.options.contains(&pair[0])).flatten();
        let words = words.copied().collect::<Vec<_>>().join(" ");
        let program = if words.contains("--conflux ") { "" } else { " --conflux target/dist/conflux" };
        create_directory(&root.join(part.out))?;
        let line = format!("bench/target/release/conflux-bench {}{program} --out {} {words}", part.name, part.out);
        run(root, line.trim_end(), &[])?;
    }
    Ok(())
}

/// Benchmarks rooms against Colyseus, Durable Objects and plain `ws`.
fn cards(root: &Path, words: &[&str]) -> Result<(), Failure> {
    let line = |more: &str| format!("node bench/cards/main.js {more}{}", words.join(" "));
    // Report invalid options before the long build.
    run(root, line("--check ").trim_end(), &[])?;
    run(root, "npm install --no-package-lock --prefix bench/launcher", &[])?;
    run(root, "npm install --no-package-lock --prefix bench/cards", &[])?;
    run(root, BUILD_SERVERS, &[])?;
    run(root, line("").trim_end(), &[])
}

/// Runs the benchmark `bench/NAME`, which measures scripts in the program `conflux`. `install` adds its own dependencies.
fn of_scripts(
    root: &Path,
    name: &str,
    words: &[&str],
    install: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let line = |more: &str| format!("node bench/{name}/main.js {more}{}", words.join(" "));
    // Report invalid options before the long build.
    run(root, line("--check ").trim_end(), &[])?;
    install()?;
    run(root, "npm install --no-package-lock --prefix bench/launcher", &[])?;
    run(root, "npm install --no-package-lock --prefix bench/cards", &[])?;
    if !words.iter().any(|word| word.starts_with("--conflux")) {
        run(root, "cargo build --profile dist -p conflux-cli --bin conflux", &[])?;
    }
    run(root, line("").trim_end(), &[])
}

/// Installs PostgreSQL, and the dependencies of `bench/tables/postgres.js`, which starts it.
fn install_postgres(root: &Path) -> Result<(), Failure> {
    let is_there = std::env::var_os("CONFLUX_POSTGRES").is_some() || Path::new("/usr/bin/pg_ctlcluster").exists();
    package(root, "postgresql", is_there, "it is the peer: `sudo apt-get install postgresql`")?;
    run(root, "npm install --no-package-lock --prefix bench/tables", &[])
}

/// Installs Chromium and its driver, in which the devtools page runs.
fn install_browser(root: &Path) -> Result<(), Failure> {
    let chromium = std::env::var_os("CONFLUX_CHROMIUM").is_some() || on_path("chromium");
    package(root, "chromium", chromium, "the page runs in it: `sudo apt-get install chromium`")?;
    build_javascript(root)
}
