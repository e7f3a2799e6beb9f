//! Developer commands: see `cargo xtask --help`.
//!
//! This crate has few dependencies, so that it builds quickly.

mod apps;
mod background;
mod bench;
mod builds;
#[cfg(unix)]
mod chaos;
mod checks;
mod components;
mod documents;
mod examples;
mod imports;
mod instructions;
#[cfg(test)]
mod json_readers;
mod licenses;
mod npm;
mod packing;
mod passed;
#[path = "../../crates/conflux/src/channel/testing/ports.rs"]
mod ports;
mod production;
mod reference;
mod release;
mod sanitize;
mod selects;
mod site;
mod soak;
mod steps;
mod tools;
mod variants;
mod words;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::components::Scope;

const HELP: &str = "\
Developer commands of conflux.

Usage: cargo xtask COMMAND

Commands:
  test [--quick] [--keep-going]
          test every promise and the documents; needs only Rust
          --quick         only format, lints, imports and unit tests
          --keep-going    do not stop at the first step that fails
  check [--all] [--keep-going]
          the examples, chaos, slow tests and those that need browsers, servers or packages, and beside them `lint`;
          CI runs `test`, then `check`
          --all           include the slow checks of components that have not changed
  lint [--keep-going]
          format, lints, the API's documentation, and the crates' packages; and instruction counts, feature sets, macOS,
          Windows, bench/ and fuzz/ if their inputs have changed
  chaos [--apps NAME,...] [--minutes N] [--seed N] [--channel tcp|redis|relay] [--faults KIND,...]
          kill, pause, partition, wipe, upgrade and restore real nodes while clients use real applications;
          see `cargo xtask chaos --help`
  soak [--only PART,...] [--minutes N] [--from SEED]
          everything that is too slow for CI: many seeds, earlier releases, long chaos; see `cargo xtask soak --help`
  bench [compare|transfer|users|cards|neighbours|large|sleep|scale|server|tables|devtools|npm|alone]
          benchmark conflux against its peers, the machine's limits and databases, and alone; see `cargo xtask bench --help`
  instructions [--bless]
          count the instructions of the core's hot paths and the work of a move in optimized code; lower counts become the baseline
          --bless         save higher counts, too
  documents
          check the links of all pages, and run the README's commands; a step of `test`
  site    build the manual as a static site in target/site, and check its links; a step of `check`
  npm [--check]
          build the npm package for this platform, as a .tgz for `npm install`
          --check         test the package after `cargo build --workspace --lib --bins --examples`; a step of `check`
  release [PLATFORM,...]
          build the npm packages and archives for Linux, macOS and Windows; see `cargo xtask release --help`
  imports check that files import downward only; a step of `test`
  sanitize
          test script states, which contain most of the unsafe code, under AddressSanitizer; x86-64 Linux only
  bless   regenerate the expected output of the examples, and the command reference
  help    this text";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match arguments.as_slice() {
        ["test", flags @ ..] if flags.iter().all(|flag| matches!(*flag, "--quick" | "--keep-going")) => {
            checks::test(&root(), flags.contains(&"--quick"), flags.contains(&"--keep-going"))
        }
        ["check", flags @ ..] if flags.iter().all(|flag| matches!(*flag, "--all" | "--keep-going")) => {
            let scope = if flags.contains(&"--all") { Scope::All } else { Scope::Changed };
            checks::check(&root(), scope, flags.contains(&"--keep-going"))
        }
        ["lint"] => checks::lints(&root(), false),
        ["lint", "--keep-going"] => checks::lints(&root(), true),
        ["bless"] => checks::bless(&root()),
        ["documents"] => report(documents::check(&root())),
        ["site"] => report(site::build(&root())),
        ["npm"] => report(npm::pack(&root())),
        ["npm", "--check"] => report(npm::check(&root(), Scope::All)),
        ["release", "--help" | "-h"] => {
            println!("{}", release::HELP);
            return ExitCode::SUCCESS;
        }
        ["release", words @ ..] => report(release::release(&root(), words)),
        ["imports"] => report(imports::check(&root())),
        ["chaos", words @ ..] => return chaos(words),
        ["soak", words @ ..] => return soak(words),
        ["sanitize"] => report(sanitize::sanitize(&root())),
        ["instructions"] => report(instructions::check(&root(), false)),
        ["instructions", "--bless"] => report(instructions::check(&root(), true)),
        ["bench", "--help" | "-h"] => {
            println!("{}", bench::HELP);
            return ExitCode::SUCCESS;
        }
        ["bench", words @ ..] => report(bench::bench(&root(), words)),
        ["help" | "--help" | "-h"]
        | [
            "test" | "check" | "lint" | "bless" | "documents" | "imports" | "instructions" | "npm" | "sanitize"
            | "site",
            "--help" | "-h",
        ] => {
            println!("{HELP}");
            return ExitCode::SUCCESS;
        }
        [] => {
            eprintln!("{HELP}");
            return ExitCode::from(2);
        }
        other => {
            eprintln!("xtask: unknown command {:?} (see `cargo xtask --help`)", other.join(" "));
            return ExitCode::from(2);
        }
    };
    if done { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the error, if any, and returns whether the command succeeded.
fn report(done: Result<(), steps::Failure>) -> bool {
    done.inspect_err(|failure| eprintln!("\n{failure}")).is_ok()
}

#[cfg(unix)]
fn chaos(words: &[&str]) -> ExitCode {
    if words.iter().any(|word| matches!(*word, "--help" | "-h")) {
        println!("{}", chaos::options::HELP);
        return ExitCode::SUCCESS;
    }
    let runs = match chaos::options::Options::parse(words) {
        Ok(runs) => runs,
        Err(wrong) => {
            eprintln!("xtask: {wrong} (see `cargo xtask chaos --help`)");
            return ExitCode::from(2);
        }
    };
    match chaos::run(&root(), &runs) {
        Ok(chaos::Ended::Good) => ExitCode::SUCCESS,
        Ok(chaos::Ended::Interrupted) => ExitCode::from(130),
        Err(failure) => {
            eprintln!("\n{failure}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(not(unix))]
fn chaos(_: &[&str]) -> ExitCode {
    eprintln!("xtask: chaos needs a Unix system, because it sends signals");
    ExitCode::from(2)
}

fn soak(words: &[&str]) -> ExitCode {
    if words.iter().any(|word| matches!(*word, "--help" | "-h")) {
        println!("{}", soak::HELP);
        return ExitCode::SUCCESS;
    }
    match soak::Options::parse(words) {
        Ok(options) => ExitCode::from(u8::from(!soak::soak(&root(), &options))),
        Err(wrong) => {
            eprintln!("xtask: {wrong} (see `cargo xtask soak --help`)");
            ExitCode::from(2)
        }
    }
}

/// The directory of the workspace.
fn root() -> PathBuf {
    // `cargo run` sets the variable. The compiled value is wrong if checkouts share a target directory.
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from).filter(|here| here.ends_with("xtask"));
    let here = here.as_deref().unwrap_or(Path::new(env!("CARGO_MANIFEST_DIR")));
    here.parent().expect("xtask is inside the workspace").to_owned()
}
