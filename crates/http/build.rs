//! Prepares the files that a node serves: the browser clients and the devtools page.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The modules of each file, in the order of their imports. They share one scope in the result, so their top-level
/// names must differ. The last one names the file.
const FILES: [&[&str]; 2] = [
    &["values.js", "draft.js", "connection.js", "store-http.js", "store-socket.js", "store.js"],
    &["values.js", "connection.js", "patch.js", "users.js"],
];

/// The extensions of the devtools page's files, with their content types.
const PAGE_TYPES: [(&str, &str); 4] = [
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("svg", "image/svg+xml"),
];

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    join_clients(&out)?;
    list_page(&out)
}

/// Writes a Rust expression with the name, content type and text of each file of the devtools page.
fn list_page(out: &Path) -> io::Result<()> {
    println!("cargo::rerun-if-changed=devtools");
    let mut rows = BTreeSet::new();
    for entry in fs::read_dir("devtools").map_err(|error| io::Error::other(format!("devtools/: {error}")))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let kind = PAGE_TYPES.iter().find(|(extension, _)| name.ends_with(&format!(".{extension}")));
        // Editors keep hidden lock files with the same extension.
        if let Some((_, kind)) = kind
            && !name.starts_with('.')
        {
            let text = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/devtools/\", {name:?}))");
            rows.insert(format!("({name:?}, {kind:?}, {text}),\n"));
        }
    }
    fs::write(out.join("devtools.rs"), format!("&[\n{}]\n", String::from_iter(rows)))
}

/// Joins each browser client's modules into one file: pages expect `/store.js` to need only `/client.js`, and
/// `/users.js` to need nothing.
fn join_clients(out: &Path) -> io::Result<()> {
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
        fs::write(out.join(file), joined)?;
    }
    Ok(())
}
