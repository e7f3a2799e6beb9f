//! Developer commands: see `cargo xtask --help`.
//!
//! This crate has few dependencies, so that it builds quickly.

mod apps;
mod background;
mod bench;
mod builds;
#[cfg(unix)]
mod chaos;
mod documents;
mod examples;
mod first_project;
mod first_tier;
mod full_tier;
mod imports;
mod instructions;
#[cfg(test)]
mod json_readers;
mod licenses;
mod npm;
mod packing;
mod parts;
mod production;
mod reference;
mod release;
mod sanitize;
mod selects;
mod site;
mod soak;
mod steps;
mod tools;
mod words;
mod workspace;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::examples::Compare;
use crate::parts::Suite;
use crate::steps::Steps;

const HELP: &str = "\
Developer commands of conflux.

Usage: cargo xtask COMMAND

Check a change:
  test [--keep-going]
          the quick tests and the documents; needs only Rust
  check [--keep-going]
          the rest of what CI runs on every change: slow tests, planted bugs, browsers, the npm package, chaos and lints
  full [--only PART,...]
          what a release requires in addition; see `cargo xtask full --help`

Build:
  init DIR
          write a project into DIR, with an unoptimized package to try it; it reuses the build of `cargo run`
  npm     build the optimized npm package for this platform, as a .tgz for `npm install`
  release [PLATFORM,...]
          build the npm packages and archives for Linux, macOS and Windows; see `cargo xtask release --help`
  bless   regenerate the expected output of the examples, and the references of commands, JavaScript and HTTP routes

Search for bugs, and measure:
  chaos [--apps NAME,...] [--minutes N] [--seed N] [--channel tcp|redis|relay] [--faults KIND,...]
          kill, pause, partition, wipe, upgrade and restore real nodes while clients use real applications;
          see `cargo xtask chaos --help`
  soak [--only PART,...] [--minutes N] [--from SEED]
          many seeds, long chaos, the previous release and other platforms; see `cargo xtask soak --help`
  bench [compare|transfer|users|cards|neighbours|large|writes|sleep|scale|server|tables|lookups|texts|keep|devtools]
          benchmark conflux against its peers, the machine's limits and databases; see `cargo xtask bench --help`

Repeat one step:
  imports       check that files import downward only
  documents     check the links of all pages, and run the README's commands
  lint          check the format of Rust code, and run clippy
  site          build the manual as a static site in target/site, and check its links
  npm --check   test the npm package, after `cargo build --workspace --lib --bins --examples`
  sanitize      test the states of scripts under AddressSanitizer; x86-64 Linux only
  instructions [--bless]
                count the instructions of the hot paths. Lower counts become the baseline, and with --bless higher ones, too";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match arguments.as_slice() {
        ["test"] => first_tier::test(&root(), false),
        ["test", "--keep-going"] => first_tier::test(&root(), true),
        ["check"] => first_tier::check(&root(), false),
        ["check", "--keep-going"] => first_tier::check(&root(), true),
        ["full", words @ ..] => return suite(&full_tier::FULL_TIER, words),
        ["init", directory] if !directory.starts_with('-') => {
            report(first_project::write(&root(), Path::new(directory)))
        }
        ["init"] => {
            eprintln!("xtask: init needs a directory for the project, as in `cargo xtask init ../my-app`");
            return ExitCode::from(2);
        }
        ["lint"] => first_tier::lints(&root(), false),
        ["lint", "--keep-going"] => first_tier::lints(&root(), true),
        ["bless"] => bless(&root()),
        ["documents"] => report(documents::check(&root())),
        ["site"] => report(site::build(&root())),
        ["npm"] => report(npm::pack(&root())),
        ["npm", "--check"] => report(npm::check(&root())),
        ["release", "--help" | "-h"] => {
            println!("{}", release::HELP);
            return ExitCode::SUCCESS;
        }
        ["release", words @ ..] => report(release::release(&root(), words)),
        ["imports"] => report(imports::check(&root())),
        ["chaos", words @ ..] => return chaos(words),
        ["soak", words @ ..] => return suite(&soak::SOAK, words),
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
            "test" | "check" | "lint" | "bless" | "documents" | "imports" | "init" | "instructions" | "npm"
            | "sanitize" | "site",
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

fn suite(suite: &Suite, words: &[&str]) -> ExitCode {
    if words.iter().any(|word| matches!(*word, "--help" | "-h")) {
        println!("{}", suite.help());
        return ExitCode::SUCCESS;
    }
    match suite.parse(words) {
        Ok(options) => ExitCode::from(u8::from(!suite.run(&root(), &options))),
        Err(wrong) => {
            eprintln!("xtask: {wrong} (see `cargo xtask {} --help`)", suite.name);
            ExitCode::from(2)
        }
    }
}

/// Saves the current output of the examples as their expected output, and regenerates the references.
fn bless(root: &Path) -> bool {
    let mut steps = Steps::new(root, 4, false);
    steps.step("build", workspace::build);
    steps.step("examples", |root| examples::all(root, Compare::Write));
    steps.step("command reference", |root| reference::commands(root, Compare::Write));
    steps.step("JavaScript reference and HTTP routes", site::write_reference);
    println!("\nLook at what changed in examples and docs/reference of {} before you keep it.", steps.root().display());
    steps.finish()
}

/// The directory of the workspace.
fn root() -> PathBuf {
    // `cargo run` sets the variable. The compiled value is wrong if checkouts share a target directory.
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from).filter(|here| here.ends_with("xtask"));
    let here = here.as_deref().unwrap_or(Path::new(env!("CARGO_MANIFEST_DIR")));
    here.parent().expect("xtask is inside the workspace").to_owned()
}
