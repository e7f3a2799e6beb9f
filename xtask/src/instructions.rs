//! Counts the instructions of the core's hot paths, and the work of one move at a table. Unlike timings on a shared machine, the counts are stable, so they
//! reveal regressions regardless of load.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::examples::target;
use crate::steps::{Failure, run, typed};
use crate::tools::{on_path, package};

/// The measured paths, as named in `crates/core/benches/hot_paths.rs`.
const PATHS: [&str; 8] = [
    "fork.batch of 1",
    "fork.batch of 1024",
    "batch.encode of 1",
    "batch.encode of 1024",
    "batch.decode of 1",
    "batch.decode of 1024",
    "store.apply of 1",
    "store.apply of 1024",
];

/// The file with the baseline counts.
const KNOWN: &str = "crates/core/benches/instructions.txt";

/// The allowed increase over the baseline, in percent. The system's allocator and memory copying vary slightly between
/// releases and processors.
const PERCENT_MAX: u64 = 8;

/// Counts instructions and fails if a count exceeds its baseline. With `bless`, saves the counts as the new baseline.
pub(crate) fn check(root: &Path, bless: bool) -> Result<(), Failure> {
    package(root, "valgrind", on_path("valgrind"), "counting instructions needs it: `sudo apt-get install valgrind`")?;
    let program = build(root)?;
    let mut counted = BTreeMap::new();
    for path in PATHS {
        counted.insert(path.to_owned(), count(root, &program, path)?);
    }
    counted.extend(count_move(root)?);
    let file = root.join(KNOWN);
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    if bless {
        let text = counted.iter().fold(String::new(), |mut text, (path, count)| {
            let _ = writeln!(text, "{count:>12}  {path}");
            text
        });
        return std::fs::write(&file, text).map_err(failed);
    }
    let known = known(&std::fs::read_to_string(&file).map_err(failed)?)?;
    let mut above = Vec::new();
    for (path, count) in &counted {
        let known =
            known.get(path).ok_or_else(|| format!("{KNOWN} has no entry for {path:?}; regenerate it with --bless"))?;
        println!("     {count:>12}  {path} (known: {known})");
        if *count > known + known * PERCENT_MAX / 100 {
            above.push(format!("{path}: {count}, baseline {known}"));
        }
    }
    if above.is_empty() {
        return Ok(());
    }
    let above = above.join("\n");
    Err(format!(
        "{above}\nIf the increase is justified, explain it in the commit and run `cargo xtask instructions --bless`."
    ))
}

fn known(text: &str) -> Result<BTreeMap<String, u64>, Failure> {
    let line = |line: &str| {
        let (count, path) = line.trim().split_once("  ")?;
        Some((path.to_owned(), count.parse().ok()?))
    };
    text.lines()
        .map(|text| line(text).ok_or_else(|| format!("{KNOWN}: expected a count and a name, got {text:?}")))
        .collect()
}

/// Builds the benchmark and returns its path, as reported by Cargo.
fn build(root: &Path) -> Result<PathBuf, Failure> {
    let line = "cargo bench -p conflux-core --bench hot_paths --no-run --message-format json-render-diagnostics";
    println!("     {line}");
    let output = typed(root, line).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("cannot run: {line}\n{error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let executable = printed.lines().rev().find_map(|line| {
        let path = line.split_once("\"executable\":\"")?.1.split_once('"')?.0;
        line.contains("\"name\":\"hot_paths\"").then(|| PathBuf::from(path))
    });
    executable.ok_or_else(|| format!("failed ({}): {line}", output.status))
}

fn count(root: &Path, program: &Path, path: &str) -> Result<u64, Failure> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*hot_paths::measured*"])
        .arg(program)
        .args(["--count", path])
        .current_dir(root)
        .output()
        .map_err(|error| format!("cannot run valgrind: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let collected = printed.lines().find_map(|line| line.split_once("Collected : ")?.1.trim().parse().ok());
    match collected {
        Some(count) if count > 0 => Ok(count),
        _ => Err(format!("no instructions were counted for {path:?}:\n{printed}")),
    }
}

/// The number of moves that `crates/http/examples/one_move.rs` measures.
const MOVES: u64 = 100;

/// Counts the work of one Rust node for one move, from the socket to the four updates. The program is not optimized, because
/// that build would take longer than all other lints. Each layer on the path then adds instructions, even if it can be inlined.
fn count_move(root: &Path) -> Result<[(String, u64); 4], Failure> {
    // This selection of packages shares its dependencies with the tests.
    run(root, "cargo build --workspace --exclude conflux-model --example one_move", &[])?;
    let file = target(root).join("one_move.callgrind");
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--quiet", "--compress-strings=no", "--separate-threads=yes"]);
    command.args(["--zero-before=one_move::measured", "--dump-after=one_move::measured"]);
    command.arg(format!("--callgrind-out-file={}", file.display()));
    let status = command.arg(target(root).join("debug/examples/one_move")).status();
    if !status.map_err(|error| format!("cannot run valgrind: {error}"))?.success() {
        return Err("the example one_move failed".into());
    }
    // The first dump, of the first thread.
    let file = file.with_extension("callgrind.1-01");
    let profile = std::fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
    let instructions = profile.lines().find_map(|line| line.strip_prefix("totals: ")?.parse().ok());
    let counts = [
        ("instructions, unoptimized", instructions.unwrap_or(0)),
        // The number of waits depends on how soon the players answer.
        ("system calls, except waits", calls(&profile, &["=send", "=recv", "=read", "=write", "=writev", "=syscall"])),
        ("allocations", calls(&profile, &["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"])),
        ("wake-ups of tasks", calls(&profile, &["tokio::runtime::task::raw::poll"])),
    ];
    match counts.iter().find(|(_, count)| *count == 0) {
        Some((name, _)) => Err(format!("{} has no {name}", file.display())),
        None => Ok(counts.map(|(name, count)| (format!("{MOVES} moves: {name}"), count))),
    }
}

/// Returns how often a profile has calls of the functions whose names end with one of `names`.
fn calls(profile: &str, names: &[&str]) -> u64 {
    let is_wanted = |line: &str| line.starts_with("cfn=") && names.iter().any(|name| line.ends_with(name));
    let after = profile.lines().zip(profile.lines().skip(1)).filter(|(line, _)| is_wanted(line));
    after.filter_map(|(_, next)| next.strip_prefix("calls=")?.split(' ').next()?.parse::<u64>().ok()).sum()
}
