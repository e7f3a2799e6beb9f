//! Builds and tests the npm package.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::examples::read;
use crate::packing::{
    PACKAGE, create_directory, machine, pack_at, pack_placed, place_built, strip, write, write_licenses,
};
use crate::steps::{Failure, feed, run};

/// How long an example may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Builds the package for this machine: a `.tgz` in the directory of the workspace.
pub(crate) fn pack(root: &Path) -> Result<(), Failure> {
    // One command compiles the shared crates once. The addon keeps the system's allocator, because only the program's
    // `main.rs` selects mimalloc.
    run(root, "cargo build --profile npm -p conflux-cli -p conflux-napi", &[])?;
    place_built(root, "npm")?;
    let file = pack_placed(root, root)?;
    let file = file.display();
    println!("\nbuilt {file}\nto start an application: npx --package {file} conflux init my-app");
    println!("to install it in a project: npm install {file}");
    Ok(())
}

/// Runs the type checker, linter and tests. Then installs the package in a temporary directory and runs the
/// documentation's examples, the project of `conflux init` and the team chat.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let package = root.join(PACKAGE);
    place_built(root, "debug")?;
    run(&package, "npm run --silent check", &[])?;
    run(&package, "npm run --silent test", &[])?;
    with_placed_package(root, |elsewhere, file| {
        installed(root, &elsewhere.join("whole"))?;
        let templates = install_project(&package.join("tools/template"), elsewhere, file)?;
        run(&templates, "npm run --silent test:dev", &[])?;
        test_project(&root.join(TEAM_CHAT), elsewhere, file)
    })
}

/// The example that uses the most features, and is therefore in the first tier.
const TEAM_CHAT: &str = "examples/workspace";

/// Tests the example applications, except the team chat.
pub(crate) fn test_examples(root: &Path) -> Result<(), Failure> {
    let mut projects = Vec::new();
    for directory in EXAMPLES {
        for entry in fs::read_dir(root.join(directory)).map_err(|error| format!("{directory}: {error}"))? {
            let project = entry.map_err(|error| format!("{directory}: {error}"))?.path();
            if project.join("package.json").exists() && !project.ends_with(TEAM_CHAT) {
                projects.push(project);
            }
        }
    }
    projects.sort();
    test_projects(root, &projects)
}

/// Tests the projects of these names in the package's folder `tools`.
pub(crate) fn test_tools(root: &Path, names: &[&str]) -> Result<(), Failure> {
    let tools = root.join(PACKAGE).join("tools");
    test_projects(root, &Vec::from_iter(names.iter().map(|name| tools.join(name))))
}

/// Tests one project of that folder, with these variables in its environment.
pub(crate) fn test_tool(root: &Path, name: &str, variables: &[(&str, &str)]) -> Result<(), Failure> {
    with_package(root, |elsewhere, file| {
        let project = install_project(&root.join(PACKAGE).join("tools").join(name), elsewhere, file)?;
        run(&project, "npm test --silent", variables)
    })
}

/// Tests every project, even if one fails.
fn test_projects(root: &Path, projects: &[PathBuf]) -> Result<(), Failure> {
    with_package(root, |elsewhere, file| {
        let mut failures = Vec::new();
        for project in projects {
            if let Err(failure) = test_project(project, elsewhere, file) {
                failures.push(format!("{}: {failure}", project.display()));
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
    })
}

/// Tests the package with generated programs and requests, from `first_seed` on.
pub(crate) fn test_generated(root: &Path, first_seed: u64) -> Result<(), Failure> {
    let package = root.join(PACKAGE);
    place_built(root, "debug")?;
    // The generators have 32 bits of state.
    let first_seed = first_seed % 1_000_000_007;
    let seeds = format!("{first_seed}..{}", first_seed + 50);
    run(
        &package,
        "node --test --test-name-pattern=generated test/conformance.test.mjs test/generated.test.mjs",
        &[("CONFORMANCE_SEEDS", &seeds)],
    )?;
    let seeds = format!("{first_seed}..{}", first_seed + 1000);
    run(&package, "node --test --test-name-pattern=generated test/users-model.test.mjs", &[("USERS_SEEDS", &seeds)])?;
    run(&package, "node --test test/routes.test.mjs", &[("ROUTE_SEEDS", &seeds)])?;
    run(&package, "node --test --test-name-pattern=generated test/yjs-model.test.mjs", &[("YJS_MODEL_SEEDS", &seeds)])?;
    let seeds = format!("{first_seed}..{}", first_seed + 8);
    run(&package, "node --test test/repair-seeded.test.mjs", &[("REPAIR_SEEDS", &seeds)])?;
    run(&package, "node --test --test-name-pattern=generated test/yjs.test.mjs", &[("YJS_SEEDS", &seeds)])
}

/// Runs the tests of the users' client, and the issue tracker through its deploys, in all three browser engines.
pub(crate) fn test_browsers(root: &Path) -> Result<(), Failure> {
    const FILES: &str = "test/offline-pages.test.mjs test/files-guide.test.mjs test/browsers/client.test.mjs test/browsers/tracker.test.mjs";
    with_package(root, |elsewhere, file| {
        let tracker = install_project(&root.join("examples/tracker"), elsewhere, file)?;
        let variables =
            [("CONFLUX_ENGINES", "chromium,firefox,webkit"), ("CONFLUX_TRACKER", &tracker.to_string_lossy())];
        run(&root.join(PACKAGE), &format!("node --test --test-concurrency=1 --test-reporter=spec {FILES}"), &variables)
    })
}

/// Runs the team chat with its files in SeaweedFS.
pub(crate) fn test_files(root: &Path) -> Result<(), Failure> {
    let path = path_with_seaweedfs(root)?;
    with_package(root, |elsewhere, file| {
        let project = install_project(&root.join(TEAM_CHAT), elsewhere, file)?;
        run(&project, "npm run --silent test:s3", &[("PATH", &path)])
    })
}

/// Tests deploys and alerts, with real machines in namespaces, a bucket and Prometheus.
pub(crate) fn test_machines(root: &Path) -> Result<(), Failure> {
    let needed = [
        ("systemd", "/lib/systemd/systemd"),
        ("dbus", "/usr/bin/dbus-daemon"),
        ("openssh-server", "/usr/sbin/sshd"),
        ("iproute2", "/bin/ip"),
        ("curl", "/usr/bin/curl"),
        ("faketime", "/usr/bin/faketime"),
        ("prometheus", "/usr/bin/promtool"),
    ];
    for (name, program) in needed {
        let hint = format!("the tests of deploys and alerts need it: `sudo apt-get install {name}`");
        crate::tools::package(root, name, Path::new(program).exists(), &hint)?;
    }
    let path = path_with_seaweedfs(root)?;
    with_package(root, |elsewhere, file| {
        let project = install_project(&root.join(PACKAGE).join("tools/operations"), elsewhere, file)?;
        run(&project, "npm test --silent", &[("PATH", &path)])
    })
}

/// Installs SeaweedFS, which is an S3 server, and returns a `PATH` that has it.
pub(crate) fn path_with_seaweedfs(root: &Path) -> Result<String, Failure> {
    let programs = crate::release::toolchain::conda(root, "seaweedfs", "seaweedfs")?.join("bin");
    Ok(format!("{}:{}", std::env::var("PATH").unwrap_or_default(), programs.display()))
}

/// Calls [`with_placed_package`] with the package of the unoptimized build.
fn with_package(root: &Path, check: impl FnOnce(&Path, &Path) -> Result<(), Failure>) -> Result<(), Failure> {
    place_built(root, "debug")?;
    with_placed_package(root, check)
}

/// Calls `check` with a temporary directory and the package's file in it.
///
/// As in a release, that file lacks the binaries, which take long to unpack. The projects in the directory share them
/// as the package of the platform.
fn with_placed_package(root: &Path, check: impl FnOnce(&Path, &Path) -> Result<(), Failure>) -> Result<(), Failure> {
    let elsewhere = std::env::temp_dir().join(format!("conflux-npm-{}", std::process::id()));
    let package = root.join(PACKAGE);
    let platform = machine()?;
    let shared = elsewhere.join("node_modules");
    create_directory(&shared)?;
    let prepare = || {
        run(&shared, &format!("cp -r {} conflux-{platform}", package.join("native").join(&platform).display()), &[])?;
        write_licenses(root, None, &package)?;
        let copy = elsewhere.join("package");
        create_directory(&copy)?;
        for entry in fs::read_dir(&package).map_err(|error| format!("{PACKAGE}: {error}"))?.flatten() {
            if !["native", "node_modules"].iter().any(|name| entry.file_name() == *name) {
                run(&copy, &format!("cp -r {} .", entry.path().display()), &[])?;
            }
        }
        pack_at(&copy, &elsewhere)
    };
    let checked = prepare().and_then(|file| check(&elsewhere, &file));
    let _ = fs::remove_dir_all(&elsewhere);
    checked
}

/// The pages whose examples are run. Each example states its expected output.
const PAGES: [&str; 4] =
    ["packages/conflux/README.md", "docs/guide/nodejs.md", "docs/guide/from-redux.md", "docs/guide/from-conflux-1.md"];

/// The directories of example applications, each with a `package.json`.
const EXAMPLES: [&str; 2] = ["examples", "examples/node"];

/// Installs the whole package in a new directory, and runs the examples of the documentation there.
fn installed(root: &Path, elsewhere: &Path) -> Result<(), Failure> {
    create_directory(elsewhere)?;
    strip(&root.join(PACKAGE).join("native").join(machine()?))?;
    let file = pack_placed(root, elsewhere)?;
    run(elsewhere, "npm init -y --silent", &[])?;
    // Some examples need Redux Toolkit.
    run(elsewhere, &format!("npm install --no-audit --no-fund {} @reduxjs/toolkit", file.display()), &[])?;
    run(elsewhere, "npx conflux --version", &[])?;
    for page in PAGES {
        let text = read(&root.join(page))?;
        let examples: Vec<&str> =
            text.split("\n```js\n").skip(1).filter_map(|rest| rest.split("\n```").next()).collect();
        for (place, example) in examples.iter().enumerate() {
            run_example(elsewhere, example).map_err(|why| format!("example {} of {page} {why}", place + 1))?;
        }
        println!("     {page}: {} examples print the documented output", examples.len());
    }
    Ok(())
}

/// Copies a project to `elsewhere`, installs the package `file` in it, and returns the copy.
fn install_project(from: &Path, elsewhere: &Path, file: &Path) -> Result<PathBuf, Failure> {
    let to = elsewhere.join(from.file_name().unwrap_or_default());
    run(elsewhere, &format!("cp -r {} {}", from.display(), to.display()), &[])?;
    run(&to, &format!("npm install --no-audit --no-fund --silent {}", file.display()), &[])?;
    Ok(to)
}

fn test_project(from: &Path, elsewhere: &Path, file: &Path) -> Result<(), Failure> {
    run(&install_project(from, elsewhere, file)?, "npm test --silent", &[])
}

fn run_example(elsewhere: &Path, example: &str) -> Result<(), Failure> {
    let is_module = example.lines().any(|line| line.starts_with("import "));
    let name = if is_module { "example.mjs" } else { "example.js" };
    write(&elsewhere.join(name), example)?;
    let ran = feed(elsewhere, Path::new("node"), &[name], "", PATIENCE)?;
    let mut expected = String::new();
    for (_, printed) in example.lines().filter_map(|line| line.split_once("// prints ")) {
        let _ = writeln!(expected, "{printed}");
    }
    if ran.stdout == expected && ran.status == Some(0) {
        return Ok(());
    }
    Err(format!("exited with {:?} and printed\n{}{}instead of\n{expected}", ran.status, ran.stdout, ran.stderr))
}
