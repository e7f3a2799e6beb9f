//! Supports TypeScript and package imports through the bundler of the npm package.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::ui::exit::Refusal;

/// A single script that contains a container and all its imports.
#[derive(Deserialize)]
pub(crate) struct Bundle {
    pub(crate) name: String,
    pub(crate) text: String,
    /// The script that release 0.1.11 made of the same files, if that differs from `text`.
    pub(crate) former: Option<String>,
    /// Whether `text` has a contract. The bundler of an earlier release does not say.
    #[serde(default)]
    pub(crate) has_contract: bool,
    /// The source files.
    pub(crate) files: Vec<PathBuf>,
}

/// Whether a bundle gets the container's contract, if that is current.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContractUse {
    Included,
    /// A contract comes and goes while a developer edits, and each time the same code would get another digest.
    LeftOut,
}

impl Bundle {
    /// Bundles a file. Returns `None` if the npm package did not start this program.
    pub(crate) fn of(path: &Path, contract: ContractUse) -> Option<Result<Bundle, Refusal>> {
        let node = env::var_os("CONFLUX_NODE")?;
        let bundler = env::var_os("CONFLUX_BUNDLER")?;
        let failed = |why: String| Refusal::new(format!("{} cannot be bundled: {why}", path.display()));
        let flag = (contract == ContractUse::LeftOut).then_some("--without-contract");
        let output = Command::new(&node).arg(bundler).arg(path).args(flag).stdin(Stdio::null()).output();
        Some(match output {
            Err(error) => Err(failed(format!("{} failed to start: {error}", node.display()))),
            Ok(output) if !output.status.success() => {
                Err(failed(String::from_utf8_lossy(&output.stderr).trim().into()))
            }
            Ok(output) => conflux::plain_json::from_slice(&output.stdout).map_err(|error| failed(error.to_string())),
        })
    }
}
