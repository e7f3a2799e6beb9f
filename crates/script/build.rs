//! Prepares the limits and messages that scripts share with nodes inside Node.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs, io};

/// A link to the module that pages load, too.
const JSON_RULES: &str = "json-rules.js";
const CALL_RULES: &str = "src/call-rules.js";

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let mut json_rules = read(JSON_RULES)?;
    // On Windows, Git checks a link out as a file that holds its target.
    if !json_rules.contains('\n') {
        json_rules = read(&json_rules)?;
    }
    // The prelude is a function, which cannot have exports.
    let json_rules = json_rules.replace("\nexport const ", "\nconst ");
    fs::write(out.join("limits.rs"), limits(&json_rules) + &limits(&read(CALL_RULES)?))?;
    fs::write(out.join(JSON_RULES), json_rules)
}

fn read(path: &str) -> io::Result<String> {
    println!("cargo::rerun-if-changed={path}");
    fs::read_to_string(path).map_err(|error| io::Error::other(format!("{path}: {error}")))
}

/// Returns a constant of Rust for each constant of a module whose value is a number, such as `64 << 10`.
fn limits(module: &str) -> String {
    let mut constants = String::new();
    for (name, value) in module.lines().filter_map(|line| line.strip_prefix("const ")?.split_once(" = ")) {
        if value.starts_with(|first: char| first.is_ascii_digit()) {
            writeln!(constants, "pub(crate) const {name}: usize = {value};").expect("it writes to memory");
        }
    }
    constants
}
