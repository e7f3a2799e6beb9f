//! Builds and tests the npm package.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::components::{self, Scope};
use crate::examples::{read, target};
use crate::packing::{
    PACKAGE, VERSION, build_javascript, copy_binaries, create_directory, machine, pack_at, write, write_licenses,
};
use crate::steps::{Failure, feed, run};

/// How long an example may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the name of the file that [`pack`] creates.
pub(crate) fn file() -> String {
    format!("conflux-{VERSION}.tgz")
}

/// Builds the package for this machine: a `.tgz` in the directory of the workspace.
pub(crate) fn pack(root: &Path) -> Result<(), Failure> {
    run(root, "cargo build --profile dist -p conflux-napi -p conflux-cli", &[])?;
    place_built(root, "dist")?;
    let file = packed(root, root)?;
    let file = file.display();
    println!("\nbuilt {file}\nto start an application: npx --package {file} conflux init my-app");
    println!("to install it in a project: npm install {file}");
    Ok(())
}

/// Packs the files that [`place_built`] copied, and returns the archive.
fn packed(root: &Path, into: &Path) -> Result<PathBuf, Failure> {
    let package = root.join(PACKAGE);
    write_licenses(root, None, &package)?;
    pack_at(&package, into)
}

/// Builds the package's JavaScript and copies a profile's binaries into the package.
fn place_built(root: &Path, profile: &str) -> Result<(), Failure> {
    build_javascript(root)?;
    let platform = machine()?;
    copy_binaries(&platform, &target(root).join(profile), &root.join(PACKAGE).join("native").join(&platform))
}

/// Runs the type checker, linter and tests. Then installs the package in a temporary directory and runs the
/// documentation's examples and the example applications.
pub(crate) fn check(root: &Path, scope: Scope) -> Result<(), Failure> {
    let package = root.join(PACKAGE);
    place_built(root, "debug")?;
    run(&package, "npm run --silent check", &[])?;
    run(&package, "npm run --silent test", &[])?;
    with_package(root, |elsewhere, file| {
        installed(root, &elsewhere.join("whole"))?;
        let test = |project| test_project(&package.join("tools").join(project), elsewhere, file);
        scope.check(root, &components::TOOLS, |_| test("quick"))?;
        scope.check(root, &components::TEMPLATES, |_| test("template"))?;
        scope.check(root, &components::DEPLOYS, |_| test_operations(root, elsewhere, file, "test"))?;
        test_project(&root.join(TEAM_CHAT), elsewhere, file)?;
        scope.check(root, &components::EXAMPLES, |_| test_other_examples(root, elsewhere, file))
    })
}

/// The example that uses the most features, and is therefore tested after every change.
const TEAM_CHAT: &str = "examples/workspace";

fn test_other_examples(root: &Path, elsewhere: &Path, file: &Path) -> Result<(), Failure> {
    for directory in EXAMPLES {
        for entry in fs::read_dir(root.join(directory)).map_err(|error| format!("{directory}: {error}"))? {
            let from = entry.map_err(|error| format!("{directory}: {error}"))?.path();
            if from.join("package.json").exists() && !from.ends_with(TEAM_CHAT) {
                test_project(&from, elsewhere, file)?;
            }
        }
    }
    Ok(())
}

/// Runs the slow tests of the package: generated programs and requests from `first_seed` on, real sign-in providers,
/// the usual packages in a script, and tools that take long to build.
pub(crate) fn soak(root: &Path, first_seed: u32) -> Result<(), Failure> {
    let package = root.join(PACKAGE);
    place_built(root, "debug")?;
    let seeds = format!("{first_seed}..{}", u64::from(first_seed) + 50);
    run(
        &package,
        "node --test --test-name-pattern=generated test/conformance.test.mjs test/generated.test.mjs",
        &[("CONFORMANCE_SEEDS", &seeds)],
    )?;
    let seeds = format!("{first_seed}..{}", u64::from(first_seed) + 1000);
    run(&package, "node --test --test-name-pattern=generated test/users-model.test.mjs", &[("USERS_SEEDS", &seeds)])?;
    run(&package, "node --test test/routes.test.mjs", &[("ROUTE_SEEDS", &seeds)])?;
    with_package(root, |elsewhere, file| {
        for project in ["sign-in", "packages", "framework", "slow"] {
            test_project(&package.join("tools").join(project), elsewhere, file)?;
        }
        Ok(())
    })
}

/// Runs the team chat with its files in SeaweedFS.
pub(crate) fn soak_files(root: &Path) -> Result<(), Failure> {
    let path = path_with_seaweedfs(root)?;
    place_built(root, "debug")?;
    with_package(root, |elsewhere, file| {
        let project = install_project(&root.join(TEAM_CHAT), elsewhere, file)?;
        run(&project, "npm run --silent test:s3", &[("PATH", &path)])
    })
}

/// Runs the whole scenario of `npm run deploy`.
pub(crate) fn soak_machines(root: &Path) -> Result<(), Failure> {
    place_built(root, "debug")?;
    with_package(root, |elsewhere, file| test_operations(root, elsewhere, file, "soak"))
}

/// Runs a script of the project that tests deploys and alerts, with real machines in namespaces, a bucket and Prometheus.
fn test_operations(root: &Path, elsewhere: &Path, file: &Path, script: &str) -> Result<(), Failure> {
    let needed = [
        ("systemd", "/lib/systemd/systemd"),
        ("dbus", "/usr/bin/dbus-daemon"),
        ("openssh-server", "/usr/sbin/sshd"),
        ("iproute2", "/bin/ip"),
        ("curl", "/usr/bin/curl"),
        ("prometheus", "/usr/bin/promtool"),
    ];
    for (name, program) in needed {
        let hint = format!("the tests of deploys and alerts need it: `sudo apt-get install {name}`");
        crate::tools::package(root, name, Path::new(program).exists(), &hint)?;
    }
    let project = install_project(&root.join(PACKAGE).join("tools/operations"), elsewhere, file)?;
    run(&project, &format!("npm run --silent {script}"), &[("PATH", &path_with_seaweedfs(root)?)])
}

/// Installs SeaweedFS, which is an S3 server, and returns a `PATH` that has it.
pub(crate) fn path_with_seaweedfs(root: &Path) -> Result<String, Failure> {
    let programs = crate::release::toolchain::conda(root, "seaweedfs", "seaweedfs")?.join("bin");
    Ok(format!("{}:{}", std::env::var("PATH").unwrap_or_default(), programs.display()))
}

/// Calls `check` with a temporary directory and the package's file in it.
///
/// As in a release, that file lacks the binaries, which take long to unpack. The projects in the directory share them
/// as the package of the platform.
fn with_package(root: &Path, check: impl FnOnce(&Path, &Path) -> Result<(), Failure>) -> Result<(), Failure> {
    let elsewhere = std::env::temp_dir().join(format!("conflux-npm-{}", std::process::id()));
    let (package, platform, shared) = (root.join(PACKAGE), machine()?, elsewhere.join("node_modules"));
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
    // Symbols are a third of an unoptimized package.
    run(&root.join(PACKAGE).join("native").join(machine()?), "strip conflux conflux.node", &[])?;
    let file = packed(root, elsewhere)?;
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
