//! Checks the documentation: the README's commands run, quoted files are up to date, and links resolve.
//!
//! Rust examples are compiled and run as tests of the crate `conflux`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use crate::examples::{Compare, built, read};
use crate::reference;
use crate::steps::{Failure, feed};

/// The prefix of the README's commands.
const PROGRAM: &str = "cargo run -- ";

/// The folders whose pages are checked.
const FOLDERS: [&str; 20] = [
    "",
    "docs",
    "docs/guide",
    "docs/rust",
    "docs/operating",
    "docs/reference",
    "docs/internals",
    "docs/internals/decisions",
    "bench",
    "bench/cards",
    "bench/devtools",
    "bench/keep",
    "bench/large",
    "bench/neighbours",
    "bench/scale",
    "bench/server",
    "bench/sleep",
    "bench/tables",
    "bench/texts",
    "bench/writes",
];

const PATIENCE: Duration = Duration::from_secs(60);

/// Pages and the files that they quote. An earlier step compares the examples' output with these files.
const SHOWN: [(&str, &str); 5] = [
    ("README.md", "examples/poker/app.js"),
    ("README.md", "examples/poker/public/page.js"),
    ("docs/how-it-works.md", "examples/list/app.js"),
    ("docs/how-it-works.md", "examples/list/input.lines"),
    ("docs/how-it-works.md", "examples/list/output.expected"),
];

/// The file that includes the pages as doctests.
const TESTED: &str = "crates/conflux/src/lib.rs";

/// Follows the links of all pages, compares the files that they show, and runs the README's commands.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    reference::commands(root, Compare::Check)?;
    let pages = Pages::read(root)?;
    let tested = read(&root.join(TESTED))?;
    for (page, text) in &pages.0 {
        if (text.contains("```rust") || text.contains("```no_run")) && !tested.contains(page) {
            return Err(format!("{page} has Rust examples that are not compiled: add the page to {TESTED}"));
        }
    }
    println!("     {} links in {} pages are valid", pages.follow(root)?, pages.0.len());
    println!("     {} tests named in pages exist", pages.find_tests(root)?);
    for (page, file) in SHOWN {
        if !pages.0[page].contains(read(&root.join(file))?.trim_end()) {
            return Err(format!("the copy of {file} in {page} is out of date"));
        }
        println!("     the copy of {file} in {page} is up to date");
    }
    let text = format!("{}\n{}", pages.0["README.md"], pages.0["docs/how-it-works.md"]);
    // Strip what a shell would handle: the prompt, a comment and input redirection.
    for line in text.lines() {
        let line = line.trim().trim_start_matches("$ ");
        let Some(rest) = line.strip_prefix(PROGRAM) else { continue };
        let rest = rest.split(" #").next().unwrap_or(rest).trim();
        let (arguments, input) = match rest.split_once(" < ") {
            Some((arguments, file)) => (arguments, read(&root.join(file.trim()))?),
            None => (rest, String::new()),
        };
        // `packages/conflux/test/readme.test.mjs` runs this command.
        if rest.starts_with("dev examples/poker/") {
            println!("     not run here, because it serves until it is stopped; `check` runs it in a browser: {line}");
            continue;
        }
        println!("     {PROGRAM}{rest}");
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        // Use the existing debug build.
        let ran = feed(root, &built(root, "conflux"), &arguments, &input, PATIENCE)?;
        if ran.status != Some(0) {
            return Err(format!(
                "a command in README.md or docs/how-it-works.md exited with {:?}: {line}\n{}{}",
                ran.status, ran.stdout, ran.stderr
            ));
        }
    }
    Ok(())
}

/// The text of each page by its path.
struct Pages(BTreeMap<String, String>);

impl Pages {
    fn read(root: &Path) -> Result<Self, Failure> {
        let mut pages = BTreeMap::new();
        for folder in FOLDERS {
            let entries = fs::read_dir(root.join(folder)).map_err(|error| format!("{folder}: {error}"))?;
            for entry in entries {
                let path = entry.map_err(|error| format!("{folder}: {error}"))?.path();
                if path.extension().is_some_and(|extension| extension == "md") {
                    let name = path.strip_prefix(root).unwrap_or(&path).display().to_string();
                    pages.insert(name, read(&path)?);
                }
            }
        }
        Ok(Self(pages))
    }

    /// Checks that every link to a file or heading resolves, and returns their number.
    fn follow(&self, root: &Path) -> Result<usize, Failure> {
        let mut links = 0;
        for (page, text) in &self.0 {
            let folder = Path::new(page).parent().unwrap_or(Path::new(""));
            for link in targets(text).filter(|link| !link.contains("://")) {
                let (file, heading) = link.split_once('#').unwrap_or((link, ""));
                let path = if file.is_empty() { PathBuf::from(page) } else { plain(&folder.join(file)) };
                if !root.join(&path).exists() {
                    return Err(format!("{page} has a link to {link}: {} does not exist", path.display()));
                }
                let linked = self.0.get(&*path.to_string_lossy());
                if !heading.is_empty() && linked.is_some_and(|text| !headings(text).any(|there| there == heading)) {
                    return Err(format!("{page} has a link to {link}: {} has no such heading", path.display()));
                }
                links += 1;
            }
        }
        Ok(links)
    }

    /// Checks that every test named as `FILE::TEST`, relative to `crates/`, exists, and returns their number.
    fn find_tests(&self, root: &Path) -> Result<usize, Failure> {
        let mut found = 0;
        for (page, text) in &self.0 {
            for (file, test) in tests_named(text) {
                let code = read(&root.join("crates").join(file)).map_err(|error| format!("{page}: {error}"))?;
                if !code.contains(test) {
                    return Err(format!("{page} names the test {test}: crates/{file} has no such test"));
                }
                found += 1;
            }
        }
        Ok(found)
    }
}

/// The files and names of tests in a page: `core/tests/it/edges.rs::name`.
fn tests_named(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split('`').skip(1).step_by(2).filter_map(|code| {
        let (file, test) = code.split_once(".rs::")?;
        Some((&code[..file.len() + 3], test))
    })
}

/// Returns the targets of a page's links: `[text](target)`.
fn targets(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target)
}

/// Returns the anchors of a page's headings.
fn headings(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(|line| {
        let line = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        line.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    })
}

/// Resolves the `..` components of a path.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_tests_are_found_in_text() {
        let text = "# Calls\n## Request ids, and `outcome`\n[a](docs/b.md#c) and [d](#e)";
        assert_eq!(targets(text).collect::<Vec<_>>(), ["docs/b.md#c", "#e"]);
        assert_eq!(headings(text).collect::<Vec<_>>(), ["calls", "request-ids-and-outcome"]);
        let text = "by `core/a.rs::b_c`, and in `core/a.rs`";
        assert_eq!(tests_named(text).collect::<Vec<_>>(), [("core/a.rs", "b_c")]);
        assert_eq!(plain(Path::new("docs/../README.md")), Path::new("README.md"));
    }
}
