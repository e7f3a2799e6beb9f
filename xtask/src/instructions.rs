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

/// Counts instructions, and fails if a count exceeds its baseline. Saves the lower counts as the new baseline or, with `bless`, all.
pub(crate) fn check(root: &Path, bless: bool) -> Result<(), Failure> {
    package(root, "valgrind", on_path("valgrind"), "counting instructions needs it: `sudo apt-get install valgrind`")?;
    let program = build(root)?;
    let mut counted = BTreeMap::new();
    for path in PATHS {
        counted.insert(path.to_owned(), count(root, &program, path)?);
    }
    // This is the build of the benchmarks, except that the example keeps the names of its functions and uses the system's
    // allocator, whose calls can be counted.
    run(root, "cargo rustc --profile dist -p conflux-cli --example one_move -- -C strip=none", &[])?;
    for container in ["rust", "script"] {
        counted.extend(count_move(root, container)?);
    }
    let file = root.join(KNOWN);
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    let known = if bless { counted.clone() } else { known(&std::fs::read_to_string(&file).map_err(failed)?)? };
    let text = next_baseline(&known, &counted)?;
    std::fs::write(&file, text).map_err(failed)
}

/// Returns the text of the baseline after a run that has `counted`, or the counts that are too high.
fn next_baseline(known: &BTreeMap<String, u64>, counted: &BTreeMap<String, u64>) -> Result<String, Failure> {
    let mut text = String::new();
    let mut above = String::new();
    for (path, &count) in counted {
        let &known =
            known.get(path).ok_or_else(|| format!("{KNOWN} has no entry for {path:?}; regenerate it with --bless"))?;
        println!("     {count:>12}  {path} (known: {known})");
        if count > known + known * PERCENT_MAX / 100 {
            let _ = writeln!(above, "{path}: {count}, baseline {known}");
        }
        // Processors differ by a few percent, and one of them must not use up the margin of the others.
        let _ =
            writeln!(text, "{:>12}  {path}", if count < known - known * PERCENT_MAX / 2 / 100 { count } else { known });
    }
    let advice = "If the increase is justified, explain it in the commit and run `cargo xtask instructions --bless`.";
    if above.is_empty() { Ok(text) } else { Err(above + advice) }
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

/// The number of moves that `crates/cli/examples/one_move.rs` measures.
const MOVES: u64 = 100;

/// Counts the work of one node for its moves, from the socket to the four updates.
fn count_move(root: &Path, container: &str) -> Result<[(String, u64); 4], Failure> {
    let file = target(root).join("one_move.callgrind");
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--quiet", "--compress-strings=no", "--separate-threads=yes"]);
    command.args(["--zero-before=one_move::measured", "--dump-after=one_move::measured"]);
    command.arg(format!("--callgrind-out-file={}", file.display()));
    let status = command.arg(target(root).join("dist/examples/one_move")).arg(container).status();
    if !status.map_err(|error| format!("cannot run valgrind: {error}"))?.success() {
        return Err("the example one_move failed".into());
    }
    // The first dump, of the first thread.
    let file = file.with_extension("callgrind.1-01");
    let profile = std::fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
    let instructions = profile.lines().find_map(|line| line.strip_prefix("totals: ")?.parse().ok());
    let counts = [
        ("instructions", instructions.unwrap_or(0)),
        // The number of waits depends on how soon the players answer.
        ("system calls, except waits", calls(&profile, &["=send", "=recv", "=read", "=write", "=writev", "=syscall"])),
        ("allocations", calls(&profile, &["=malloc", "=calloc", "=realloc", "=posix_memalign"])),
        ("wake-ups of tasks", calls(&profile, &["tokio::runtime::task::raw::poll"])),
    ];
    match counts.iter().find(|(_, count)| *count == 0) {
        Some((name, _)) => Err(format!("{} has no {name}", file.display())),
        None => Ok(counts.map(|(name, count)| (format!("{MOVES} moves, {container}: {name}"), count))),
    }
}

/// Returns how often a profile has calls of the functions whose names end with one of `names`, apart from their generic arguments.
fn calls(profile: &str, names: &[&str]) -> u64 {
    let is_wanted = |line: &str| {
        let function = match line.split_once("::<") {
            Some((function, arguments)) if arguments.ends_with('>') => function,
            _ => line,
        };
        function.starts_with("cfn=") && names.iter().any(|name| function.ends_with(name))
    };
    let after = profile.lines().zip(profile.lines().skip(1)).filter(|(line, _)| is_wanted(line));
    after.filter_map(|(_, next)| next.strip_prefix("calls=")?.split(' ').next()?.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_count_every_instance_of_a_generic_function() {
        let profile = "cfn=raw::poll::<a::B<C>>\ncalls=3 0\ncfn=raw::poll::<D>\ncalls=4 0\n\
                       cfn=raw::poll::<D>::{closure#0}\ncalls=50 0\ncfn=malloc\ncalls=600 0\n";
        assert_eq!(calls(profile, &["raw::poll"]), 7);
        assert_eq!(calls(profile, &["=malloc"]), 600);
    }

    #[test]
    fn the_baseline_follows_only_downward() {
        let of = |count| BTreeMap::from([("path".to_owned(), count)]);
        let next = |count| next_baseline(&of(1000), &of(count)).and_then(|text| known(&text));
        assert_eq!([next(900), next(965), next(1080)], [Ok(of(900)), Ok(of(1000)), Ok(of(1000))]);
        assert!(next(1081).unwrap_err().starts_with("path: 1081, baseline 1000"));
    }
}
