//! Browser tests of the applications in `apps/`.

use std::path::Path;

use crate::steps::{Failure, run};

/// The browser test directory of each application.
const BROWSER_TESTS: [&str; 1] = ["apps/pkg-stats/tests/browser"];

/// Runs the type checker, linter and tests. The applications must already be built.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    BROWSER_TESTS.iter().try_for_each(|tests| {
        let tests = root.join(tests);
        run(&tests, "npm ci --no-audit --no-fund", &[])?;
        run(&tests, "npm run --silent check", &[])?;
        run(&tests, "npm run --silent test", &[])
    })
}
