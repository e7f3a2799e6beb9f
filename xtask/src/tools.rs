//! The tests' external tools: Node and browsers for the JavaScript client, and Redis for the Redis channel.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::steps::{Failure, run};

/// The executable names of Chromium. A test searches for the same ones.
const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// The packages for the tests in Firefox and WebKit, each with its program, and the variable that can name another path.
const OTHER_ENGINES: [(&str, &str, Option<&str>); 4] = [
    ("firefox-esr", "firefox-esr", Some("CONFLUX_FIREFOX")),
    ("webkit2gtk-driver", "WebKitWebDriver", Some("CONFLUX_WEBKIT_DRIVER")),
    ("xvfb", "xvfb-run", None),
    ("xauth", "xauth", None),
];

/// The oldest Node that the npm package supports.
const NODE_MIN: u32 = 26;

/// Installs missing tools where possible, or fails with instructions.
pub(crate) fn set_up(root: &Path) -> Result<(), Failure> {
    install_nextest(root)?;
    match node() {
        Some(version) if version >= NODE_MIN => println!("     found node"),
        Some(version) => return Err(format!("node is version {version}: install {NODE_MIN} or newer")),
        None => return Err(format!("node is missing: install version {NODE_MIN} or newer")),
    }
    let chromium = std::env::var_os("CONFLUX_CHROMIUM").is_some() || BROWSERS.iter().any(|name| on_path(name));
    let hint = "the browser tests need it: `sudo apt-get install chromium`, or set CONFLUX_CHROMIUM to its path";
    package(root, "chromium", chromium, hint)?;
    for (name, program, variable) in OTHER_ENGINES {
        let is_there = on_path(program) || variable.is_some_and(|variable| std::env::var_os(variable).is_some());
        package(root, name, is_there, &format!("the browser tests need it: `sudo apt-get install {name}`"))?;
    }
    let hint = "the Redis channel needs it: `sudo apt-get install redis-server`";
    package(root, "redis-server", on_path("redis-server"), hint)?;
    package(root, "caddy", on_path("caddy"), "for the recipes in the documents: `sudo apt-get install caddy`")?;
    package(root, "nginx", on_path("nginx"), "for the recipes in the documents: `sudo apt-get install nginx`")
}

pub(crate) fn install_nextest(root: &Path) -> Result<(), Failure> {
    if cargo_has("nextest") {
        println!("     found cargo-nextest");
        return Ok(());
    }
    println!("     cargo-nextest is missing; installing it");
    run(root, "cargo install --locked cargo-nextest", &[])
}

pub(crate) fn install_lints(root: &Path) -> Result<(), Failure> {
    for (component, subcommand) in [("rustfmt", "fmt"), ("clippy", "clippy")] {
        if !cargo_has(subcommand) {
            println!("     {component} is missing; installing it");
            run(root, &format!("rustup component add {component}"), &[])?;
        }
    }
    Ok(())
}

fn cargo_has(subcommand: &str) -> bool {
    let mut command = Command::new("cargo");
    command.args([subcommand, "--version"]).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Installs a Debian package unless it is already `there`. Fails with `hint` without root or `apt-get`.
pub(crate) fn package(root: &Path, name: &str, there: bool, hint: &str) -> Result<(), Failure> {
    if there {
        println!("     found {name}");
        return Ok(());
    }
    if on_path("apt-get") && output_of("id", "-u").is_some_and(|id| id.trim() == "0") {
        println!("     {name} is missing; installing it");
        let quiet = [("DEBIAN_FRONTEND", "noninteractive")];
        run(root, "apt-get update -q", &quiet)?;
        return run(root, &format!("apt-get install -y -q --no-install-recommends {name}"), &quiet);
    }
    Err(format!("{name} is missing; {hint}"))
}

/// Returns Node's major version.
fn node() -> Option<u32> {
    output_of("node", "--version")?.trim().strip_prefix('v')?.split('.').next()?.parse().ok()
}

/// Runs a program with one argument and returns its output if it succeeds.
fn output_of(program: &str, argument: &str) -> Option<String> {
    let output = Command::new(program).arg(argument).stdin(Stdio::null()).stderr(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns whether a program is on the `PATH`.
pub(crate) fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}
