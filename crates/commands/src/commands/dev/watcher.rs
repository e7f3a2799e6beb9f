//! Detects edits to a script's files, and loads each new version.
//!
//! The files are polled, because the operating system reports no changes in shared folders and editors save in many
//! different ways.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use conflux_core::Digest;
use tokio::sync::mpsc;

use crate::commands::dev::hot_reload::{Edited, LoadedEdit};
use crate::container::factory::Factory;
use crate::container::script::{DevLoader, ScriptFactory};
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(40);

/// How long files must stay unchanged before they are loaded, because a write may be in progress.
const QUIET: Duration = Duration::from_millis(20);

/// The minimum delay before retrying a script that failed to load. The fix may be in a file that is not watched yet.
const PAUSE_REFUSED: Duration = Duration::from_secs(1);

/// A failed load is also retried no sooner than this multiple of the time that it took, to limit CPU use.
const PAUSE_OF_TRIAL: u32 = 10;

/// An editor that empties or removes a file before it writes the new text gets this long to finish.
const REWRITE_TIME: Duration = Duration::from_secs(2);

/// A version of the script, and its contract.
type Loaded = (ScriptFactory, Option<String>);

/// The properties of a path that an edit changes.
#[derive(PartialEq)]
struct Stamp {
    modified: Option<SystemTime>,
    /// It is 0 for a missing file.
    length: u64,
    /// The target, if the path is a symbolic link.
    target: Option<PathBuf>,
}

impl Stamp {
    fn of(path: &Path) -> Stamp {
        // A link may lead to a directory, whose time changes with each unrelated file in it.
        let found = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file);
        Stamp {
            modified: found.as_ref().and_then(|found| found.modified().ok()),
            length: found.map_or(0, |found| found.len()),
            target: std::fs::read_link(path).ok(),
        }
    }
}

/// Loads a script, and starts watching it. Returns its first version that loads, and a receiver of each later version or of the reason why
/// it does not load.
pub(crate) fn watch(mut loader: DevLoader) -> Result<(ScriptFactory, mpsc::Receiver<LoadedEdit>), Refusal> {
    let mut loaded = loader.load();
    let entry = loader.path().to_owned();
    let mut watcher = Watcher::new(loader, vec![entry.clone()], Vec::new());
    let first = loop {
        match loaded {
            Ok(factory) => break factory,
            // The name is probably mistyped, and no edit would correct that.
            Err(refusal) if !entry.is_file() => return Err(refusal),
            Err(refusal) => {
                tell!("{refusal}\nThe nodes will start once an edit has fixed this.");
                watcher.refused = Some(refusal.to_string());
            }
        }
        loaded = loop {
            if let Some(news) = watcher.poll() {
                break news.map(|(factory, _)| factory);
            }
        };
    };
    let watcher =
        Watcher { code: Some(first.code()), ..Watcher::new(watcher.loader, first.watched_paths(), first.files()) };
    let (sender, edits) = mpsc::channel(1);
    std::thread::spawn(move || watcher.run(&sender));
    Ok((first, edits))
}

struct Watcher {
    loader: DevLoader,
    paths: Vec<PathBuf>,
    /// The stamps of `paths` at the last load, if known.
    seen: Option<Vec<Stamp>>,
    /// The files that had text at the last load, or were new in it. If one of them is empty or missing, it is probably being saved.
    filled: Vec<PathBuf>,
    /// The digest and the contract of the last version that has loaded.
    code: Option<Digest>,
    contract: Option<String>,
    /// The error of the last load, if it has failed.
    refused: Option<String>,
    /// The time at which a failed load is retried.
    retry_at: Instant,
}

impl Watcher {
    fn new(loader: DevLoader, paths: Vec<PathBuf>, filled: Vec<PathBuf>) -> Watcher {
        Watcher {
            loader,
            paths,
            seen: None,
            filled,
            code: None,
            contract: None,
            refused: None,
            retry_at: Instant::now(),
        }
    }

    fn run(mut self, edits: &mpsc::Sender<LoadedEdit>) {
        while !edits.is_closed() {
            if let Some(news) = self.poll()
                && edits.blocking_send(news.map(|(factory, contract)| edited(factory, contract))).is_err()
            {
                return;
            }
        }
    }

    /// Waits for one interval. Returns the script with its contract, or its error, if that has changed.
    fn poll(&mut self) -> Option<Result<Loaded, Refusal>> {
        std::thread::sleep(PAUSE);
        let found = stamps(&self.paths);
        let is_retry_due = self.refused.is_some() && Instant::now() >= self.retry_at;
        let is_unchanged = self.seen.as_ref() == Some(&found);
        if (is_unchanged && !is_retry_due) || !self.stays(&found) {
            return None;
        }
        // A new save repeats an edit that the nodes have refused.
        let is_saved = self.seen.is_some() && !is_unchanged;
        let began = Instant::now();
        let loaded = self.loader.load().map(|factory| (factory, self.loader.derive_contract()));
        // The loader may have read a file that was half written, or the contract may be that of a later edit.
        if stamps(&self.paths) != found {
            return None;
        }
        let filled = self.paths.iter().zip(&found).filter(|(_, stamp)| stamp.length > 0);
        self.filled = filled.map(|(path, _)| path.clone()).collect();
        let is_news = match &loaded {
            Ok((factory, contract)) => {
                let paths = factory.watched_paths();
                // A newly imported file has no stamp, so it may have changed since it was read.
                self.seen = (paths == self.paths).then_some(found);
                self.filled.extend(factory.files().into_iter().filter(|file| !self.paths.contains(file)));
                self.paths = paths;
                let was_refused = self.refused.take().is_some();
                let is_changed = self.code != Some(factory.code()) || self.contract != *contract;
                self.code = Some(factory.code());
                self.contract.clone_from(contract);
                was_refused || is_changed || is_saved
            }
            Err(refusal) => {
                self.seen = Some(found);
                self.retry_at = Instant::now() + PAUSE_REFUSED.max(began.elapsed() * PAUSE_OF_TRIAL);
                let earlier = self.refused.replace(refusal.to_string());
                earlier != self.refused
            }
        };
        is_news.then_some(loaded)
    }

    /// Returns whether the files keep the stamps `found` for so long that their writing has probably ended.
    fn stays(&self, found: &[Stamp]) -> bool {
        let mut stamped = self.paths.iter().zip(found);
        let was_emptied = stamped.any(|(path, stamp)| stamp.length == 0 && self.filled.contains(path));
        let end = Instant::now() + if was_emptied { REWRITE_TIME } else { QUIET };
        while Instant::now() < end {
            std::thread::sleep(QUIET);
            if stamps(&self.paths) != found {
                return false;
            }
        }
        true
    }
}

fn edited(factory: ScriptFactory, contract: Option<String>) -> Edited {
    Edited {
        name: factory.name(),
        code: factory.code(),
        files: factory.files(),
        edition: factory.edition(),
        contract,
        factory: Box::new(factory),
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    paths.iter().map(|path| Stamp::of(path)).collect()
}
