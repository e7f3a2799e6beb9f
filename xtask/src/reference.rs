//! Generates the reference of the commands from their `--help`.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::examples::{Compare, built, read};
use crate::steps::{Failure, feed};

const PAGE: &str = "docs/reference/cli.md";

const INTRODUCTION: &str = "\
# Commands

This page contains the `--help` of each command. `cargo xtask bless` generates it, and the tests compare it with the program.

The options of [`conflux node`](#conflux-node) are also the keys of `conflux.toml`, without the two dashes. The key `app` names the container.
See [conflux.toml](../operating/cluster.md#confluxtoml) for an example.
";

/// Compares the page with the built program, or overwrites it.
pub(crate) fn commands(root: &Path, compare: Compare) -> Result<(), Failure> {
    let mut page = INTRODUCTION.to_owned();
    describe(root, &[], &mut page)?;
    match compare {
        Compare::Write => fs::write(root.join(PAGE), page).map_err(|error| format!("cannot write {PAGE}: {error}")),
        Compare::Check if read(&root.join(PAGE))? == page => Ok(()),
        Compare::Check => Err(format!("{PAGE} differs from the program's --help: run `cargo xtask bless`")),
    }
}

/// Appends the help of a command and of its subcommands.
fn describe(root: &Path, command: &[&str], page: &mut String) -> Result<(), Failure> {
    let title = [&["conflux"], command].concat().join(" ");
    let arguments = [command, &["--help"]].concat();
    let ran = feed(root, &built(root, "conflux"), &arguments, "", Duration::from_secs(60))?;
    if ran.status != Some(0) {
        return Err(format!("`{title} --help` failed: {}", ran.stderr));
    }
    let help: Vec<&str> = ran.stdout.lines().map(str::trim_end).collect();
    let _ = write!(page, "\n## {title}\n\n```text\n{}\n```\n", help.join("\n"));
    let listed = help.iter().skip_while(|line| **line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    for name in listed.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help") {
        describe(root, &[command, &[name]].concat(), page)?;
    }
    Ok(())
}
