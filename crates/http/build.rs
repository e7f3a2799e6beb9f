//! Joins each browser client's modules into one file: pages expect `/store.js` to need only `/client.js`, and `/users.js`
//! to need nothing.

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs, io};

/// The modules of each file, in the order of their imports. They share one scope in the result, so their top-level
/// names must differ. The last one names the file.
const FILES: [&[&str]; 2] = [
    &["values.js", "draft.js", "connection.js", "store-http.js", "store-socket.js", "store.js"],
    &["values.js", "connection.js", "patch.js", "users.js"],
];

fn main() -> io::Result<()> {
    for modules in FILES {
        let file = modules[modules.len() - 1];
        let is_inner_import = |line: &str| modules.iter().any(|name| line.ends_with(&format!(" from './{name}'")));
        let (mut joined, mut imported) = (String::new(), BTreeSet::new());
        for name in modules {
            println!("cargo::rerun-if-changed={name}");
            for line in fs::read_to_string(name)?.lines().filter(|line| !is_inner_import(line)) {
                // Several modules may import the same name from `client.js`, and one scope can declare it only once.
                if let Some(names) =
                    line.strip_prefix("import {").and_then(|it| it.strip_suffix("} from './client.js'"))
                {
                    imported.extend(names.split(',').map(|name| name.trim().to_owned()));
                    continue;
                }
                joined += if *name == file { line } else { line.strip_prefix("export ").unwrap_or(line) };
                joined.push('\n');
            }
        }
        if !imported.is_empty() {
            let names = Vec::from_iter(imported).join(", ");
            joined.insert_str(0, &format!("import {{ {names} }} from './client.js'\n"));
        }
        fs::write(Path::new(&env::var_os("OUT_DIR").expect("cargo sets it")).join(file), joined)?;
    }
    Ok(())
}
