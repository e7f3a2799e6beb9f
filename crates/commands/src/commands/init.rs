//! `conflux init`: creates a starter application.

use std::fs;
use std::path::{Path, PathBuf};

use crate::process::new_file;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;
use crate::ui::quote::quoted_path;

const FILES: [(&str, &str); 4] = [
    ("app.js", include_str!("../../templates/app.js")),
    ("conflux.d.ts", include_str!("../../templates/conflux.d.ts")),
    ("lines.txt", include_str!("../../templates/lines.txt")),
    ("README.md", include_str!("../../templates/README.md")),
];

macro_rules! react_files {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("../../templates/react/", $name)))),*] };
}

/// The names and contents of the React template's files. `gitignore` is written as `.gitignore`.
const REACT_FILES: [(&str, &str); 12] = react_files!(
    "src/app.ts",
    "src/store.ts",
    "src/Todos.tsx",
    "src/main.tsx",
    "src/style.css",
    "index.html",
    "dev.js",
    "package.json",
    "tsconfig.json",
    "vite.config.js",
    "gitignore",
    "README.md"
);

/// The version of the npm package in the template's `package.json`.
const DEPENDENCY: &str = r#""conflux": "^2.1.0""#;

/// Returns the command that runs this program. If npm installed it, only `npx` finds it.
fn command() -> &'static str {
    if std::env::var_os("npm_command").is_some() { "npx conflux" } else { "conflux" }
}

/// Creates the directory and writes the application into it.
pub(crate) fn run(directory: &Path, react: bool) -> Result<Exit, Refusal> {
    if react { run_react(directory) } else { run_as(command(), directory) }
}

fn run_as(command: &str, directory: &Path) -> Result<Exit, Refusal> {
    write(directory, &FILES, |content| {
        ["dev", "check", "sim"].iter().fold(content.to_owned(), |content, verb| {
            content.replace(&format!("conflux {verb}"), &format!("{command} {verb}"))
        })
    })?;
    say!("now: {command} dev {}", directory.join(FILES[0].0).display())?;
    Ok(Exit::Good)
}

fn run_react(directory: &Path) -> Result<Exit, Refusal> {
    // The npm package sets this variable if it was installed from a file instead of a registry.
    let file = std::env::var("CONFLUX_TGZ").ok();
    let dependency = file.as_ref().map(|file| format!(r#""conflux": {}"#, serde_json::json!(format!("file:{file}"))));
    write(directory, &REACT_FILES, |content| content.replace(DEPENDENCY, dependency.as_deref().unwrap_or(DEPENDENCY)))?;
    say!("now: cd {} && npm install && npm run dev", quoted_path(directory))?;
    if file.is_none() {
        say!("if you have the package conflux as a file, install with: npm install FILE.tgz")?;
    }
    Ok(Exit::Good)
}

fn write(directory: &Path, files: &[(&str, &str)], adapted: impl Fn(&str) -> String) -> Result<(), Refusal> {
    let paths: Vec<PathBuf> =
        files.iter().map(|(name, _)| directory.join(name.replace("gitignore", ".gitignore"))).collect();
    // Write all files or none, to avoid mixing half an application with the user's files.
    let existing: Vec<String> =
        paths.iter().filter(|path| path.symlink_metadata().is_ok()).map(|path| path.display().to_string()).collect();
    if !existing.is_empty() {
        let existing = existing.join(", ");
        return Err(Refusal::new(format!(
            "{existing}: already exists and is never overwritten; choose another directory"
        )));
    }
    for (path, (_, content)) in paths.iter().zip(files) {
        let parent = path.parent().unwrap_or(directory);
        fs::create_dir_all(parent).map_err(|error| Refusal::of_file(parent, &error))?;
        new_file::write(path, &[&adapted(content)], false)?;
    }
    // Print last, so that a closed output cannot leave half an application.
    for path in &paths {
        say!("wrote {}", path.display())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_as_they_can_be_typed() {
        let directory = tempfile::tempdir().expect("there is a directory for temporary files");
        for command in ["conflux", "npx conflux"] {
            let directory = directory.path().join(command);
            assert_eq!(run_as(command, &directory), Ok(Exit::Good));
            let page = fs::read_to_string(directory.join("README.md")).expect("it was written");
            assert!(page.contains(&format!("\n    {command} dev app.js ")), "{page}");
        }
    }

    #[test]
    fn existing_files_are_named_and_kept() {
        let directory = tempfile::tempdir().expect("there is a directory for temporary files");
        let directory = directory.path();
        assert_eq!(run(directory, false), Ok(Exit::Good));
        fs::remove_file(directory.join("README.md")).expect("it was written");
        fs::write(directory.join("app.js"), "mine").expect("the directory is writable");
        let refusal = run(directory, false).expect_err("files are there").to_string();
        assert!(refusal.contains("app.js, ") && refusal.contains("lines.txt: already exists"), "{refusal}");
        assert_eq!(fs::read_to_string(directory.join("app.js")).expect("it is there"), "mine");
        assert!(!directory.join("README.md").exists());
    }
}
