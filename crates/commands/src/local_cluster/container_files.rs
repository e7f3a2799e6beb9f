//! Keeps a container's source out of the files that `--www` serves without a token.

use std::fs;
use std::path::{Path, PathBuf};

use crate::container::factory::Factory;
use crate::ui::output::tell;

/// The search for HTML and scripts ends after this many files and folders.
const ENTRIES_MAX: usize = 10_000;

/// Returns the container's files that must not be served from `www`: all but those that a file there imports, as a
/// store does for its predictions. Prints which of them lie in `www`.
pub(crate) fn unpublished(www: Option<&Path>, factory: &impl Factory) -> Vec<PathBuf> {
    let Some(root) = www.and_then(|www| www.canonicalize().ok()) else { return Vec::new() };
    let files = factory.files().into_iter().filter_map(|file| file.canonicalize().ok());
    let mut private: Vec<PathBuf> = files.filter(|file| file.starts_with(&root)).collect();
    if private.is_empty() {
        return private;
    }
    // Follows references from the HTML, so that a test or a tool beside it publishes nothing.
    let (mut reached, mut others): (Vec<_>, Vec<_>) =
        html_and_scripts(&root).into_iter().partition(|path| path.extension().is_some_and(|it| it == "html"));
    while let Some(referrer) = reached.pop() {
        let text = fs::read_to_string(&referrer).unwrap_or_default();
        reached.extend(others.extract_if(.., |file| names(&text, file)));
        private.retain(|file| !names(&text, file));
    }
    if let Some(file) = private.first() {
        tell!("--www does not serve {}: it is a file of the container, and no page there imports it", file.display());
    }
    private
}

/// Returns the HTML and JavaScript files below `root`, except in hidden folders and packages.
fn html_and_scripts(root: &Path) -> Vec<PathBuf> {
    let mut folders = vec![root.to_owned()];
    let mut files = Vec::new();
    let mut seen = 0;
    while let Some(folder) = folders.pop().filter(|_| seen < ENTRIES_MAX) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let path = entry.path();
            seen += 1;
            if name == "node_modules" || name.as_encoded_bytes().starts_with(b".") {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if path.extension().is_some_and(|it| ["html", "js", "mjs"].iter().any(|kind| it == *kind)) {
                files.push(path);
            }
        }
    }
    files
}

/// Returns whether `text` has a quoted path that ends with the name of `file`.
fn names(text: &str, file: &Path) -> bool {
    const QUOTES: [char; 3] = ['"', '\'', '`'];
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    text.match_indices(&*name).any(|(at, _)| {
        let before = &text[..at];
        let after = &text[at + name.len()..];
        (before.ends_with('/') || before.ends_with(QUOTES)) && (after.starts_with(QUOTES) || after.starts_with('?'))
    })
}
