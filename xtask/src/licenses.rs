//! Collects the licenses of a program's dependencies.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::steps::{Failure, typed};

/// Lists every dependency with its license, followed by each distinct license text.
pub(crate) fn text(root: &Path, packages: &[&str], target: Option<&str>) -> Result<String, Failure> {
    let mut tree = typed(root, "cargo tree --edges normal --prefix none --format {p}\t{l}\t{r}");
    tree.args(target.map(|target| format!("--target={target}")));
    let output = packages.iter().fold(&mut tree, |tree, package| tree.args(["-p", package])).output();
    let output = output.map_err(|error| format!("cannot run cargo tree: {error}"))?;
    if !output.status.success() {
        return Err(format!("cargo tree failed:\n{}", String::from_utf8_lossy(&output.stderr)));
    }
    let mut crates = BTreeMap::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let mut parts = line.trim_end_matches(" (*)").split('\t');
        let (Some(name), Some(license), Some(repository)) = (parts.next(), parts.next(), parts.next()) else {
            continue;
        };
        // Skip workspace crates, which `cargo tree` shows with their directory.
        if !name.contains('(') || name.ends_with("(proc-macro)") {
            crates.insert(
                name.trim_end_matches(" (proc-macro)").replace(" v", " "),
                (license.to_owned(), repository.to_owned()),
            );
        }
    }
    let mut listing = "conflux includes these third-party libraries.\n\n".to_owned();
    let mut texts: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, (license, repository)) in &crates {
        let _ = writeln!(listing, "{name}: {license}, {}", repository.trim_end_matches(" (*)"));
        for text in texts_of(&name.replace(' ', "-")) {
            texts.entry(text).or_default().push(name);
        }
    }
    for (text, names) in texts {
        let _ = write!(listing, "\n{}\n{}\n\n{}\n", "-".repeat(80), names.join(", "), text.trim());
    }
    Ok(listing)
}

/// Returns the license files in a crate's source directory and its subdirectories, which hold bundled C libraries.
fn texts_of(name: &str) -> Vec<String> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| std::env::home_dir().map(|home| home.join(".cargo"))).unwrap_or_default();
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let top = entries(&home.join("registry/src")).flat_map(|registry| entries(&registry.join(name)));
    let files = top.flat_map(|path| entries(&path).chain([path]));
    let is_license = |path: &Path| {
        let name = path.file_name().map(|name| name.to_string_lossy().to_uppercase()).unwrap_or_default();
        ["LICENSE", "LICENCE", "COPYING", "NOTICE", "COPYRIGHT"].iter().any(|begins| name.starts_with(begins))
    };
    let mut paths: Vec<PathBuf> = files.filter(|path| is_license(path)).collect();
    paths.sort();
    paths.iter().filter_map(|path| fs::read_to_string(path).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn includes_the_licenses_of_bundled_libraries() {
        let text = text(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), &["conflux-script"], None).unwrap();
        assert!(text.contains("Fabrice Bellard"), "the license of QuickJS is missing");
    }
}
