//! Joins the modules of the store into one file: pages and programs expect `/store.js` to need only `/client.js`.

use std::path::Path;
use std::{env, fs, io};

/// In the order of their imports. They share one scope in the result, so their top-level names must differ.
const MODULES: [&str; 3] = ["values.js", "draft.js", "store.js"];

fn main() -> io::Result<()> {
    let is_inner_import = |line: &str| MODULES.iter().any(|name| line.ends_with(&format!(" from './{name}'")));
    let mut joined = String::new();
    for name in MODULES {
        println!("cargo::rerun-if-changed={name}");
        for line in fs::read_to_string(name)?.lines().filter(|line| !is_inner_import(line)) {
            joined += if name == "store.js" { line } else { line.strip_prefix("export ").unwrap_or(line) };
            joined.push('\n');
        }
    }
    fs::write(Path::new(&env::var_os("OUT_DIR").expect("cargo sets it")).join("store.js"), joined)
}
