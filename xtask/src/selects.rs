//! Checks that every `select!` in the simulation and the simulated crates starts with `biased;`. Otherwise it polls its
//! branches in an order that the seed does not control. Clippy can only forbid the macro entirely.

use std::fs;
use std::path::Path;

use crate::examples::read;
use crate::steps::Failure;

/// The crates that must be deterministic.
const FOLDERS: [&str; 4] = ["crates/core", "crates/conflux", "crates/script", "crates/sim"];

pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let mut count = 0;
    let mut found = Vec::new();
    for folder in FOLDERS {
        each_source(root, &root.join(folder), &mut |name, text| {
            count += text.matches(SELECT).count();
            found.extend(unbiased(text).into_iter().map(|line| format!("  {name}:{line}")));
        })?;
    }
    if !found.is_empty() {
        return Err(format!(
            "a select! does not begin with `biased;`, so it polls its branches in random order:\n{}",
            found.join("\n")
        ));
    }
    println!("     {count} begin with `biased;`");
    Ok(())
}

/// Calls `look` with the relative path and the text of each Rust file below `folder`.
pub(crate) fn each_source(root: &Path, folder: &Path, look: &mut dyn FnMut(&str, &str)) -> Result<(), Failure> {
    let failed = |error: std::io::Error| format!("{}: {error}", folder.display());
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        paths.push(entry.map_err(failed)?.path());
    }
    paths.sort();
    for path in paths {
        if path.is_dir() {
            each_source(root, &path, look)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            look(&path.strip_prefix(root).unwrap_or(&path).display().to_string(), &read(&path)?);
        }
    }
    Ok(())
}

const SELECT: &str = "select! {";

/// Returns the line numbers of the `select!` calls without `biased;`. Relies on rustfmt's uniform formatting.
fn unbiased(text: &str) -> Vec<usize> {
    let is_biased = |at: usize| text[at + SELECT.len()..].trim_start().starts_with("biased;");
    let places = text.match_indices(SELECT).filter(|(at, _)| !is_biased(*at));
    places.map(|(at, _)| text[..at].matches('\n').count() + 1).collect()
}

#[cfg(test)]
mod tests {
    use super::unbiased;

    #[test]
    fn an_unbiased_select_is_found() {
        let biased = "let a = tokio::select! {\n    biased;\n    () = b => {}\n};\n";
        assert!(unbiased(biased).is_empty());
        assert_eq!(unbiased(&format!("{biased}tokio::select! {{\n    () = b => {{}}\n}}\n")), [5]);
    }
}
