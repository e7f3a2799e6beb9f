//! Keeps the files that hold users' data or secrets out of a git repository.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::ui::output::tell;

/// Makes git ignore the file `path`, if it lies in a repository that does not ignore it yet.
pub(crate) fn ignore(path: &Path) {
    ignore_with_suffix(path, "");
}

/// Like [`ignore`], for a directory that is about to get data. One that has files already may be the user's own.
pub(crate) fn ignore_new_directory(path: &Path) {
    let has_files = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
    if !has_files {
        ignore_with_suffix(path, "/");
    }
}

/// Like [`ignore`], for the file to which the shell has redirected standard output. Only Linux reveals its name.
pub(crate) fn ignore_output() {
    if let Ok(path) = fs::read_link("/proc/self/fd/1")
        && path.is_file()
    {
        ignore(&path);
    }
}

fn ignore_with_suffix(path: &Path, suffix: &str) {
    let Some((directory, name)) = split_at_existing_directory(path) else { return };
    let name = name + suffix;
    let is_in_repository = directory.ancestors().any(|ancestor| ancestor.join(".git").exists());
    if !is_in_repository || is_ignored(&directory, &name) {
        return;
    }
    let list = directory.join(".gitignore");
    match add_line(&list, &pattern_of(&name)) {
        Ok(true) => tell!("added {name} to {}, because it holds private data", list.display()),
        Ok(false) => {}
        // A backup must not fail for this reason.
        Err(error) => {
            tell!("warning: do not commit {}, which could not be added to {}: {error}", path.display(), list.display());
        }
    }
}

/// Returns the innermost existing directory above `path` without links, and the rest of the path with forward slashes.
fn split_at_existing_directory(path: &Path) -> Option<(PathBuf, String)> {
    let path = std::path::absolute(path).ok()?;
    let directory = path.ancestors().skip(1).find(|ancestor| ancestor.is_dir())?;
    let names = Vec::from_iter(path.strip_prefix(directory).ok()?.iter().map(|name| name.to_string_lossy()));
    Some((fs::canonicalize(directory).ok()?, names.join("/")))
}

/// Asks git, which knows all rules. Returns `false` if git is missing or fails.
fn is_ignored(directory: &Path, name: &str) -> bool {
    let mut git = Command::new("git");
    git.args(["check-ignore", "--quiet", "--no-index", &format!("./{name}")]).current_dir(directory);
    git.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

/// Returns the line of a `.gitignore` that matches `name` in its own directory.
fn pattern_of(name: &str) -> String {
    let mut pattern = String::from("/");
    for character in name.chars() {
        match character {
            '\\' | '*' | '?' | '[' | ' ' => pattern.extend(['\\', character]),
            // A pattern cannot contain a line end, or a byte that is not UTF-8.
            '\n' | '\r' | char::REPLACEMENT_CHARACTER => pattern.push('*'),
            _ => pattern.push(character),
        }
    }
    pattern
}

/// Appends `line` to a file, unless the file has it. Returns whether it was appended.
fn add_line(path: &Path, line: &str) -> io::Result<bool> {
    let mut file = File::options().create(true).append(true).open(path)?;
    let bytes = fs::read(path)?;
    if String::from_utf8_lossy(&bytes).lines().any(|present| present == line) {
        return Ok(false);
    }
    let separator = if bytes.is_empty() || bytes.ends_with(b"\n") { "" } else { "\n" };
    file.write_all(format!("{separator}{line}\n").as_bytes())?;
    Ok(true)
}
