//! Prepares the files that a node serves: the browser clients and the devtools page.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// A link to `packages/conflux/browser`, which `cargo package` follows.
const CLIENTS: &str = "browser";

/// A module that a client does not contain, and the client on the node that has its exports.
type Served = (&'static str, &'static str);

/// The clients' files. Those that are used together must have the same `ConfluxError`.
const FILES: [(&str, &[Served]); 4] = [
    ("client.js", &[]),
    ("store.js", &[("client.js", "client.js")]),
    ("users.js", &[]),
    ("users-offline.js", &[("users/conflux-error.js", "users.js")]),
];

/// The extensions of the devtools page's files, with their content types.
const CONTENT_TYPES: [(&str, &str); 4] = [
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("svg", "image/svg+xml"),
];

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    join_clients(&out)?;
    list_devtools_files(&out)
}

/// Writes a Rust expression with the name, content type and text of each file of the devtools page.
fn list_devtools_files(out: &Path) -> io::Result<()> {
    println!("cargo::rerun-if-changed=devtools");
    let mut rows = BTreeSet::new();
    for entry in fs::read_dir("devtools").map_err(|error| io::Error::other(format!("devtools/: {error}")))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let kind = CONTENT_TYPES.iter().find(|(extension, _)| name.ends_with(&format!(".{extension}")));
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

/// Joins each client's modules into one file, which programs can copy. Building the crate must not need a bundler.
fn join_clients(out: &Path) -> io::Result<()> {
    for (file, served) in FILES {
        let mut bundle = Bundle::default();
        for (name, client) in served {
            bundle.text += &format!("import * as {} from './{client}'\n", variable(name));
            bundle.added.insert((*name).to_owned());
        }
        let entry = bundle.link(file)?;
        // The comment at the top describes the whole file.
        let (comment, code) = entry.split_at(entry.find(" */\n").map_or(0, |end| end + 4));
        fs::write(out.join(file), [comment, &bundle.text, code].concat())?;
    }
    Ok(())
}

/// The modules that a client imports, each in a scope of its own.
#[derive(Default)]
struct Bundle {
    text: String,
    added: BTreeSet<String>,
}

impl Bundle {
    /// Adds the modules that `name` imports. Returns its text, in which each import is a constant.
    fn link(&mut self, name: &str) -> io::Result<String> {
        // On Windows, Git checks a link out as a file that holds its target.
        let path = format!("{}/{name}", fs::read_to_string(CLIENTS).as_deref().unwrap_or(CLIENTS));
        println!("cargo::rerun-if-changed={path}");
        let source = fs::read_to_string(&path).map_err(|error| io::Error::other(format!("{path}: {error}")))?;
        let mut text = String::new();
        for line in &lines_with_whole_imports(&source) {
            match line.strip_prefix("import ") {
                None => text += line,
                Some(import) => {
                    let parts = import.split_once(" from ").filter(|(names, _)| names.starts_with('{'));
                    let (names, from) = parts.ok_or_else(|| unsupported(name, line, "import { a } from './b.js'"))?;
                    let imported = resolve(name, from.trim_matches('\''));
                    self.add(&imported)?;
                    text += &format!("const {} = {}", names.replace(" as ", ": "), variable(&imported));
                }
            }
            text.push('\n');
        }
        Ok(text)
    }

    fn add(&mut self, name: &str) -> io::Result<()> {
        if !self.added.insert(name.to_owned()) {
            return Ok(());
        }
        let mut body = String::new();
        let mut exports = Vec::new();
        let text = self.link(name)?;
        for line in text.lines() {
            let declaration = line.strip_prefix("export ");
            if let Some(declaration) = declaration {
                let kinds = ["const ", "class ", "function ", "async function "];
                let rest = kinds.iter().find_map(|kind| declaration.strip_prefix(kind));
                let rest = rest.ok_or_else(|| unsupported(name, line, "export const, class or function"))?;
                exports.extend(rest.split([' ', '(']).next());
            }
            body += declaration.unwrap_or(line);
            body.push('\n');
        }
        let variable = variable(name);
        let exports = exports.join(", ");
        self.text += &format!("\nconst {variable} = (() => {{\n{body}return {{ {exports} }}\n}})()\n\n");
        Ok(())
    }
}

/// Returns the lines of a module. An import that the formatter has wrapped counts as one line.
fn lines_with_whole_imports(source: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for line in source.lines() {
        match lines.last_mut() {
            Some(import) if import.starts_with("import {") && !import.contains('}') => {
                import.push('\n');
                import.push_str(line);
            }
            _ => lines.push(line.to_owned()),
        }
    }
    lines
}

/// Returns the name of the module that `importer` calls `specifier`.
fn resolve(importer: &str, specifier: &str) -> String {
    let mut parts: Vec<&str> = importer.split('/').collect();
    parts.pop();
    for part in specifier.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Returns the name of the constant that holds a module's exports.
fn variable(module: &str) -> String {
    format!("${}", module.trim_end_matches(".js").replace(['/', '-'], "_"))
}

fn unsupported(module: &str, line: &str, form: &str) -> io::Error {
    io::Error::other(format!("{CLIENTS}/{module}: cannot join `{line}`; use `{form}`"))
}
