//! The components whose slow checks run only after their sources have changed.
//!
//! The inputs name a component's own sources and tests, and not all the code that it uses. `soak` runs every check, so
//! it finds the faults that a change elsewhere has caused.

use std::path::Path;

use crate::passed::Passed;
use crate::steps::Failure;

/// Selects the components to check.
#[derive(Clone, Copy)]
pub(crate) enum Scope {
    /// The components that have changed since their checks last passed.
    Changed,
    /// All components.
    All,
}

impl Scope {
    /// Runs `check` if the component is in this scope, and records its success.
    pub(crate) fn check(
        self,
        root: &Path,
        component: &Passed,
        check: impl FnOnce(&Path) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let recorded = |root: &Path| check(root).and_then(|()| component.record(root));
        match self {
            Scope::Changed => component.run_if_changed(root, recorded),
            Scope::All => recorded(root),
        }
    }
}

/// The simulation, and the replication that it exercises.
pub(crate) const SIMULATION: Passed = Passed {
    name: "simulation",
    inputs: &[(
        "",
        &[
            "Cargo.lock",
            "crates/cli/tests/it/leaks.rs",
            "crates/cli/tests/it/sim.rs",
            "crates/commands/src/commands/sim",
            "crates/conflux/src/raft",
            "crates/core",
            "crates/sim",
        ],
    )],
};

/// The files of a node, and their recovery.
pub(crate) const DISK: Passed = Passed {
    name: "disk",
    inputs: &[(
        "",
        &[
            "Cargo.lock",
            "crates/conflux/src/disk",
            "crates/conflux/src/raft",
            "crates/conflux/tests/it/recover.rs",
            "crates/conflux/tests/it/script_deploys.rs",
        ],
    )],
};

/// The connections between nodes.
pub(crate) const CHANNELS: Passed = Passed {
    name: "channels",
    inputs: &[(
        "",
        &[
            "Cargo.lock",
            "crates/commands/src/commands/relay.rs",
            "crates/conflux/src/channel",
            "crates/conflux/src/raft",
            "crates/conflux/src/wire",
            "crates/conflux/tests/it/far.rs",
            "xtask/src/chaos",
        ],
    )],
};

/// The engine that runs JavaScript containers.
pub(crate) const SCRIPTS: Passed =
    Passed { name: "scripts", inputs: &[("", &["Cargo.lock", "crates/script", "patches"])] };

/// The code of the npm package that applications import or run.
const PACKAGE: &[&str] = &[
    "crates/napi",
    "packages/conflux/bin",
    "packages/conflux/browser",
    "packages/conflux/index.d.ts",
    "packages/conflux/lib",
    "packages/conflux/package.json",
    "packages/conflux/scripts",
    "packages/conflux/types",
];

/// The package's use with bundlers, test runners and libraries.
pub(crate) const TOOLS: Passed =
    Passed { name: "tools", inputs: &[("", PACKAGE), ("", &["packages/conflux/tools/quick"])] };

/// The applications that `conflux init` writes.
pub(crate) const TEMPLATES: Passed = Passed {
    name: "templates",
    inputs: &[
        ("", PACKAGE),
        (
            "",
            &[
                "crates/commands/src/commands/dev",
                "crates/commands/src/commands/init.rs",
                "crates/commands/templates",
                "packages/conflux/additions",
                "packages/conflux/tools/template",
            ],
        ),
    ],
};

/// `npm run deploy`, and the alerts.
pub(crate) const DEPLOYS: Passed = Passed {
    name: "deploys",
    inputs: &[(
        "",
        &[
            "crates/commands/templates",
            "crates/http/src/handlers/metrics.rs",
            "packages/conflux/bin",
            "packages/conflux/deploy",
            "packages/conflux/monitoring",
            "packages/conflux/tools/operations",
        ],
    )],
};

/// The example applications in JavaScript.
pub(crate) const EXAMPLES: Passed = Passed { name: "examples", inputs: &[("", PACKAGE), ("", &["examples"])] };

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a renamed file would silently stop being an input.
    #[test]
    fn all_inputs_exist() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        for component in [SIMULATION, DISK, CHANNELS, SCRIPTS, TOOLS, TEMPLATES, DEPLOYS, EXAMPLES] {
            for path in component.inputs.iter().flat_map(|(_, paths)| *paths) {
                assert!(root.join(path).exists(), "{path}, an input of {}, does not exist", component.name);
            }
        }
    }

    #[test]
    fn a_check_runs_until_it_has_passed_with_the_present_inputs() {
        const PART: Passed = Passed { name: "part", inputs: &[("", &["source"])] };
        let root = std::env::temp_dir().join(format!("conflux-components-{}", std::process::id()));
        let write = |name, text| std::fs::write(root.join(name), text).unwrap();
        std::fs::create_dir_all(root.join("xtask/digests")).unwrap();
        write("source", "one\n");
        write("other", "one\n");
        let runs = |scope: Scope, result: Result<(), Failure>| {
            let mut has_run = false;
            let checked = scope.check(&root, &PART, |_| {
                has_run = true;
                result.clone()
            });
            assert_eq!(checked, if has_run { result } else { Ok(()) });
            has_run
        };
        assert!(runs(Scope::Changed, Ok(())) && runs(Scope::Changed, Ok(())), "nothing is skipped without git");

        ["git init --quiet", "git add source other"]
            .iter()
            .for_each(|line| crate::steps::run(&root, line, &[]).unwrap());
        assert!(runs(Scope::Changed, Err("broken".into())));
        assert!(runs(Scope::Changed, Ok(())), "a failure is not recorded");
        write("other", "two\n");
        assert!(!runs(Scope::Changed, Ok(())));
        assert!(runs(Scope::All, Ok(())));
        write("source", "two\n");
        assert!(runs(Scope::Changed, Ok(())));
        std::fs::remove_dir_all(&root).unwrap();
    }
}
