//! `conflux init`: creates a starter application.

use std::fs;
use std::path::{Path, PathBuf};

use crate::process::new_file;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;
use crate::ui::quote::quoted_path;

/// The arguments of `init`.
#[derive(Debug, clap::Args)]
pub(crate) struct InitOptions {
    /// The directory to create the application in
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) directory: PathBuf,
    /// Write a multi-user application in TypeScript and React, with guests, rooms and private views [default with the
    /// npm package]
    #[arg(long, group = "template")]
    web: bool,
    /// Write a multi-user application in TypeScript and React whose page works without a network
    #[arg(long, group = "template")]
    offline: bool,
    /// Write one JavaScript file without a page, which runs without Node [default without the npm package]
    #[arg(long, group = "template")]
    script: bool,
    /// Write a React page for trusted visitors, who can all read the whole state
    #[arg(long, group = "template")]
    react: bool,
}

pub(crate) const INIT_HELP: &str = "\
Examples:
  conflux init my-app && cd my-app && npm install && npm run dev
  conflux init todo --script && conflux dev todo/app.js

In a project that has the npm package, `npx conflux init` adds a backend to that project.
Existing files are never overwritten.";

/// The names and contents of files. A name that ends with `ignore` is written with a dot in front.
type TemplateFiles = &'static [(&'static str, &'static str)];

macro_rules! files {
    ($folder:literal: $($name:literal)*) => { &[$(($name, include_str!(concat!("../../templates/", $folder, $name)))),*] };
}

const SCRIPT: TemplateFiles = files!("": "app.js" "conflux.d.ts" "lines.txt" "README.md");
const WEB: TemplateFiles = files!("web/": "src/app.ts" "src/poker.ts" "src/app.test.ts" "src/Table.tsx" "src/main.tsx"
    "src/accounts.tsx" "src/accounts-server.ts" "src/sign-in.ts" "src/style.css"
    "index.html" "deploy.json" "package.json" "README.md");

const OFFLINE: TemplateFiles = files!("offline/": "src/app.ts" "src/list.ts" "src/app.test.ts" "src/List.tsx" "src/client.ts"
    "src/main.tsx" "src/style.css" "public/icon.svg" "index.html" "vite.config.js" "deploy.json" "package.json" "README.md");

/// The files that run a project with users.
const RUNNER: TemplateFiles =
    files!("web/": "run.js" "check-types.js" "forward.js" "staged-page.js" "conflux.toml" "Dockerfile" "dockerignore");
const REACT: TemplateFiles = files!("react/": "src/app.ts" "src/store.ts" "src/Todos.tsx" "src/main.tsx" "src/style.css"
    "index.html" "dev.js" "package.json" "README.md");
/// The files that all projects have.
const PROJECT: TemplateFiles = files!("react/": "tsconfig.json" "gitignore" "pnpm-workspace.yaml" ".yarnrc.yml");

/// The files that an existing project gets. A folder named `conflux` could shadow the package.
const BACKEND: TemplateFiles = files!("existing/": "backend/app.ts" "backend/server.ts" "conflux.toml");

/// The configuration of a page without a service worker.
const VITE: TemplateFiles = files!("react/": "vite.config.js");

/// The file with instructions for coding assistants. Other tools write it, too, so the user may already have one.
const AGENTS: &str = "AGENTS.md";

/// The end of every template's instructions.
const CONTAINER_RULES: &str = include_str!("../../templates/agents/container.md");

/// The versions of the npm package in the template's `package.json`.
const VERSIONS: &str = "^3.0.0";

/// Returns the package manager that has started this program.
fn package_manager() -> &'static str {
    let agent = std::env::var("npm_config_user_agent").unwrap_or_default();
    ["pnpm", "yarn", "bun"].into_iter().find(|name| agent.starts_with(name)).unwrap_or("npm")
}

/// Returns where a project gets the package from: a file, or a registry that has it under another name. Imports then still say `conflux`.
fn package_source() -> Option<String> {
    // The npm package sets these variables.
    if let Ok(file) = std::env::var("CONFLUX_TGZ") {
        return Some(format!("file:{file}"));
    }
    // Without the package, the program knows the scope of the release that has built it.
    let released = option_env!("CONFLUX_NPM_SCOPE").filter(|scope| !scope.is_empty());
    let name = std::env::var("CONFLUX_PACKAGE").ok().or_else(|| Some(format!("{}/conflux", released?)))?;
    (name != "conflux").then(|| format!("npm:{name}@{VERSIONS}"))
}

/// Returns the command that runs this program. If npm installed it, only `npx` finds it.
fn command() -> &'static str {
    if std::env::var_os("npm_command").is_some() { "npx conflux" } else { "conflux" }
}

/// Creates the directory and writes the application into it.
pub(crate) fn run(InitOptions { directory, web, offline, script, react }: &InitOptions) -> Result<Exit, Refusal> {
    // The projects need the npm package, which sets this variable.
    let has_package = std::env::var_os("CONFLUX_BUNDLER").is_some();
    if *react {
        write_project(directory, &[REACT, VITE], include_str!("../../templates/agents/react.md"))
    } else if *offline {
        write_project(directory, &[OFFLINE, RUNNER], include_str!("../../templates/agents/offline.md"))
    } else if has_package && !web && !script && directory.join("package.json").exists() {
        write_backend(directory)
    } else if *web || (has_package && !script) {
        write_project(directory, &[WEB, RUNNER, VITE], include_str!("../../templates/agents/web.md"))
    } else {
        write_script(command(), directory)
    }
}

fn write_backend(directory: &Path) -> Result<Exit, Refusal> {
    write(directory, BACKEND, None, str::to_owned)?;
    say!("{}", include_str!("../../templates/existing/next-steps.txt").trim_end())?;
    Ok(Exit::Good)
}

fn write_script(command: &str, directory: &Path) -> Result<Exit, Refusal> {
    write(directory, SCRIPT, Some(include_str!("../../templates/agents/script.md")), |content| {
        ["dev", "check", "sim"].iter().fold(content.to_owned(), |content, verb| {
            content.replace(&format!("conflux {verb}"), &format!("{command} {verb}"))
        })
    })?;
    say!("now: {command} dev {}", directory.join(SCRIPT[0].0).display())?;
    Ok(Exit::Good)
}

fn write_project(directory: &Path, files: &[TemplateFiles], instructions: &str) -> Result<Exit, Refusal> {
    let source = package_source();
    let dependency = |source: &str| format!(r#""conflux": {}"#, serde_json::json!(source));
    write(directory, &[&files.concat(), PROJECT].concat(), Some(instructions), |content| {
        content.replace(&dependency(VERSIONS), &dependency(source.as_deref().unwrap_or(VERSIONS)))
    })?;
    let manager = package_manager();
    say!("now: cd {} && {manager} install && {manager} run dev", quoted_path(directory))?;
    if source.is_none() {
        say!("if you have the package conflux as a file, install with: {manager} install FILE.tgz")?;
    }
    Ok(Exit::Good)
}

fn write(
    directory: &Path,
    files: &[(&str, &str)],
    instructions: Option<&str>,
    adapted: impl Fn(&str) -> String,
) -> Result<(), Refusal> {
    let instructions = instructions.map(|instructions| format!("{instructions}\n{CONTAINER_RULES}"));
    let has_instructions = instructions.is_some() && directory.join(AGENTS).symlink_metadata().is_ok();
    let mut files = files.to_vec();
    if !has_instructions {
        files.extend(instructions.as_deref().map(|instructions| (AGENTS, instructions)));
    }
    let paths: Vec<PathBuf> = files
        .iter()
        .map(|(name, _)| directory.join(if name.ends_with("ignore") { format!(".{name}") } else { (*name).into() }))
        .collect();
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
    if has_instructions {
        say!("kept {}, which already exists", directory.join(AGENTS).display())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_uses_the_invoking_command_name() {
        let directory = tempfile::tempdir().expect("there is a directory for temporary files");
        for command in ["conflux", "npx conflux"] {
            let directory = directory.path().join(command);
            assert_eq!(write_script(command, &directory), Ok(Exit::Good));
            let page = fs::read_to_string(directory.join("README.md")).expect("it was written");
            assert!(page.contains(&format!("\n    {command} dev app.js ")), "{page}");
            let page = fs::read_to_string(directory.join(AGENTS)).expect("it was written");
            assert!(page.contains(&format!("\n    {command} sim app.js ")), "{page}");
            assert!(page.ends_with(CONTAINER_RULES), "{page}");
        }
    }

    #[test]
    fn existing_instructions_are_kept_without_a_refusal() {
        let directory = tempfile::tempdir().expect("there is a directory for temporary files");
        let directory = directory.path();
        fs::write(directory.join(AGENTS), "mine").expect("the directory is writable");
        assert_eq!(write_script("conflux", directory), Ok(Exit::Good));
        assert_eq!(fs::read_to_string(directory.join(AGENTS)).expect("it is there"), "mine");
        assert!(directory.join("app.js").exists());
    }

    #[test]
    fn existing_files_are_named_and_kept() {
        let directory = tempfile::tempdir().expect("there is a directory for temporary files");
        let directory = directory.path();
        assert_eq!(write_script("conflux", directory), Ok(Exit::Good));
        fs::remove_file(directory.join("README.md")).expect("it was written");
        fs::write(directory.join("app.js"), "mine").expect("the directory is writable");
        let refusal = write_script("conflux", directory).expect_err("files are there").to_string();
        assert!(refusal.contains("app.js, ") && refusal.contains("lines.txt: already exists"), "{refusal}");
        assert_eq!(fs::read_to_string(directory.join("app.js")).expect("it is there"), "mine");
        assert!(!directory.join("README.md").exists());
    }
}
