//! Detects edits to a script's files, and loads each new version.
//!
//! The files are polled, because the operating system reports no changes in shared folders and editors save in many
//! different ways.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use conflux_core::Digest;
use tokio::sync::mpsc;

use crate::commands::dev::hot_reload::{Edited, LoadedEdit};
use crate::commands::dev::outline::Outline;
use crate::container::factory::Factory;
use crate::container::script::{DevLoader, ScriptFactory};

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(40);

/// How long files must stay unchanged before they are loaded, because a write may be in progress.
const QUIET: Duration = Duration::from_millis(20);

/// The minimum delay before retrying a script that failed to load. The fix may be in a file that is not watched yet.
const PAUSE_REFUSED: Duration = Duration::from_secs(1);

/// A failed load is also retried no sooner than this multiple of the time that it took, to limit CPU use.
const PAUSE_OF_TRIAL: u32 = 10;

/// An editor that empties or removes a file before it writes the new text gets this long to finish.
const REWRITE_TIME: Duration = Duration::from_millis(500);

/// A file's modification time and length; `None` if they cannot be read.
type Stamp = Option<(SystemTime, u64)>;

/// Starts watching a script that `loader` has loaded. Returns each later version, or the reason why it does not load.
pub(crate) fn watch(loader: DevLoader, loaded: &ScriptFactory) -> mpsc::Receiver<LoadedEdit> {
    let (sender, edits) = mpsc::channel(1);
    let watcher = Watcher { loader, files: loaded.files(), seen: None, code: loaded.code() };
    std::thread::spawn(move || watcher.run(&sender));
    edits
}

struct Watcher {
    loader: DevLoader,
    files: Vec<PathBuf>,
    /// The modification times and lengths of `files` at the last load, if known.
    seen: Option<Vec<Stamp>>,
    code: Digest,
}

impl Watcher {
    fn run(mut self, edits: &mpsc::Sender<LoadedEdit>) {
        let mut refused = None;
        let mut again = Instant::now();
        while !edits.is_closed() {
            std::thread::sleep(PAUSE);
            let found = stamps(&self.files);
            if self.seen.as_ref() == Some(&found) && (refused.is_none() || Instant::now() < again) {
                continue;
            }
            if !self.stays(&found) {
                continue;
            }
            // A new save repeats an edit that the nodes have refused.
            let is_saved = self.seen.as_ref().is_some_and(|seen| *seen != found);
            let began = Instant::now();
            let edit = self.loader.load();
            // The loader may have read a file that was half written.
            if stamps(&self.files) != found {
                self.seen = None;
                continue;
            }
            let is_news = match &edit {
                Ok(factory) => {
                    let files = factory.files();
                    // A newly imported file has no stamp, so it may have changed since it was read.
                    self.seen = (files == self.files).then_some(found);
                    self.files = files;
                    let earlier = std::mem::replace(&mut self.code, factory.code());
                    refused.take().is_some() || earlier != self.code || is_saved
                }
                Err(refusal) => {
                    self.seen = Some(found);
                    again = Instant::now() + PAUSE_REFUSED.max(began.elapsed() * PAUSE_OF_TRIAL);
                    let earlier = refused.replace(refusal.to_string());
                    earlier != refused
                }
            };
            if is_news && edits.blocking_send(edit.map(edited)).is_err() {
                return;
            }
        }
    }

    /// Returns whether the files keep the stamps `found` for so long that their writing has probably ended.
    fn stays(&self, found: &[Stamp]) -> bool {
        let is_blank = |stamp: &Stamp| stamp.is_none_or(|(_, length)| length == 0);
        let was_emptied = self.seen.iter().flatten().zip(found).any(|(seen, found)| !is_blank(seen) && is_blank(found));
        let end = Instant::now() + if was_emptied { REWRITE_TIME } else { QUIET };
        while Instant::now() < end {
            std::thread::sleep(QUIET);
            if stamps(&self.files) != found {
                return false;
            }
        }
        true
    }
}

fn edited(factory: ScriptFactory) -> Edited {
    Edited {
        name: factory.name(),
        code: factory.code(),
        files: factory.files(),
        edition: factory.edition(),
        outline: Outline::of(factory.container()),
        factory: Box::new(factory),
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |file: &PathBuf| {
        let found = std::fs::metadata(file).ok()?;
        Some((found.modified().ok()?, found.len()))
    };
    files.iter().map(stamp).collect()
}
