//! Supports TypeScript and package imports through the bundler of the npm package.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::Deserialize;

use crate::process::js;
use crate::ui::exit::Refusal;

/// A single script that contains a container and all its imports.
#[derive(Deserialize)]
pub(crate) struct Bundle {
    pub(crate) name: String,
    pub(crate) text: String,
    /// The script that release 0.1.11 made of the same files, if that differs from `text`.
    pub(crate) former: Option<String>,
    /// The script that the releases up to 0.1.14 made, if that differs. It lacks the line breaks that keep stacks exact.
    #[serde(default)]
    pub(crate) joined: Option<String>,
    /// Whether `text` has a contract. The bundler of an earlier release does not say.
    #[serde(default)]
    pub(crate) has_contract: bool,
    /// The source files.
    pub(crate) files: Vec<PathBuf>,
    /// The settings and symbolic links that decide to which files the imports lead. Only the resident bundler lists them.
    #[serde(default)]
    pub(crate) lookups: Vec<PathBuf>,
}

/// The way in which the bundler runs.
pub(crate) enum Bundler {
    /// A process for each bundle, which includes the container's contract if that is current.
    OneShot,
    /// One process for all versions of one file, started on first use. It leaves out the contract, which comes and goes while a
    /// developer edits, and would give the same code another digest each time.
    Resident(Option<ResidentBundler>),
}

/// The reason why no bundle was made.
#[derive(Debug, thiserror::Error)]
enum BundleError {
    #[error("{program} failed to start: {source}")]
    Start { program: String, source: io::Error },
    /// The bundler's own message.
    #[error("{0}")]
    Reported(String),
    #[error("the bundler's output is invalid: {0}")]
    Output(#[from] serde_json::Error),
}

impl Bundler {
    /// Bundles a file. Returns `None` if the npm package did not start this program.
    pub(crate) fn bundle(&mut self, path: &Path) -> Option<Result<Bundle, Refusal>> {
        let mut command = js::command(&env::var_os("CONFLUX_NODE")?);
        command.arg(env::var_os("CONFLUX_BUNDLER")?).arg(path);
        let bundle = match self {
            Bundler::OneShot => bundle_once(command),
            Bundler::Resident(process) => bundle_again(process, command),
        };
        Some(bundle.map_err(|error| Refusal::new(format!("{} cannot be bundled: {error}", path.display()))))
    }

    /// Returns the JSON of the contract that the files have now. Returns `None` if no resident bundler runs, or if the project has no
    /// TypeScript.
    pub(crate) fn derive_contract(&mut self) -> Option<String> {
        let Bundler::Resident(Some(running)) = self else { return None };
        let answer = running.ask("contract")?;
        let contract = answer.trim_end();
        (contract != "null").then(|| contract.to_owned())
    }
}

fn not_started(command: &Command, source: io::Error) -> BundleError {
    BundleError::Start { program: command.get_program().display().to_string(), source }
}

fn reported(stderr: &[u8]) -> BundleError {
    BundleError::Reported(String::from_utf8_lossy(stderr).trim().into())
}

fn bundle_once(mut command: Command) -> Result<Bundle, BundleError> {
    let output = command.stdin(Stdio::null()).output().map_err(|error| not_started(&command, error))?;
    if !output.status.success() {
        return Err(reported(&output.stderr));
    }
    Ok(conflux::plain_json::from_slice(&output.stdout)?)
}

/// Asks `process` for a bundle, and starts it with `command` if it does not run.
fn bundle_again(process: &mut Option<ResidentBundler>, command: Command) -> Result<Bundle, BundleError> {
    #[derive(Deserialize)]
    struct Answer {
        error: Option<String>,
    }
    let mut running = match process.take() {
        Some(running) => running,
        None => ResidentBundler::start(command)?,
    };
    let Some(line) = running.ask("bundle") else { return Err(running.last_words()) };
    *process = Some(running);
    match conflux::plain_json::from_str::<Answer>(&line)?.error {
        Some(message) => Err(BundleError::Reported(message)),
        None => Ok(conflux::plain_json::from_str(&line)?),
    }
}

/// The bundler's process. It also ends with this program, because its input then closes.
pub(crate) struct ResidentBundler {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl ResidentBundler {
    fn start(mut command: Command) -> Result<ResidentBundler, BundleError> {
        command.arg("--resident").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| not_started(&command, error))?;
        let answers = BufReader::new(child.stdout.take().expect("the output is piped"));
        Ok(ResidentBundler { child, answers })
    }

    /// Returns the answer to a request, or `None` if the process has ended.
    fn ask(&mut self, request: &str) -> Option<String> {
        writeln!(self.child.stdin.as_mut()?, "{request}").ok()?;
        let mut line = String::new();
        self.answers.read_line(&mut line).ok()?;
        (!line.is_empty()).then_some(line)
    }

    /// Returns the reason why the process has ended.
    fn last_words(mut self) -> BundleError {
        let text = self.child.stderr.take().and_then(|stderr| io::read_to_string(stderr).ok()).unwrap_or_default();
        reported(format!("the bundler has ended. {text}").as_bytes())
    }
}

impl Drop for ResidentBundler {
    fn drop(&mut self) {
        // Both fail only if the process has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
