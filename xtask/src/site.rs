//! Builds the manual as a static site, and generates the JavaScript reference. The folder `site` has the tools.

use std::path::Path;

use crate::steps::{Failure, run};

/// Builds the site in `target/site`. Fails on a broken link, an unlisted page, an export without a comment, or a
/// JavaScript reference or a table of HTTP routes that is out of date.
pub(crate) fn build(root: &Path) -> Result<(), Failure> {
    let site = root.join("site");
    run(&site, "npm ci --no-audit --no-fund", &[])?;
    run(&site, "npm run --silent check", &[])?;
    run(&site, "npm run --silent build", &[])
}

/// Regenerates the pages in `docs/reference/api` from the types of the npm package, and the table of HTTP routes
/// from `openapi.json`.
pub(crate) fn write_reference(root: &Path) -> Result<(), Failure> {
    let site = root.join("site");
    run(&site, "npm ci --no-audit --no-fund", &[])?;
    run(&site, "npm run --silent bless", &[])
}
