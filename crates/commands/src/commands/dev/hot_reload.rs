//! Hot reload: detects edits to a script, loads it, and restarts the nodes with their current state.
//!
//! The files are polled, because the operating system reports no changes in shared folders and editors save in many
//! different ways.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use conflux_core::difference::{Difference, LISTED_MAX, paths_that_differ};
use conflux_core::{Digest, Index};
use tokio::sync::mpsc;

use crate::commands::dev::repl::Session;
use crate::container::factory::Factory;
#[cfg(feature = "scripts")]
use crate::container::script::ScriptFactory;
use crate::local_cluster::Cluster;
use crate::local_cluster::resources::AnyFactory;
use crate::ui::exit::Refusal;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(200);

/// How long files must stay unchanged before they are loaded, because a write may be in progress.
const QUIET: Duration = Duration::from_millis(100);

/// The minimum delay before retrying a script that failed to load. The fix may be in a file that is not watched yet.
const PAUSE_REFUSED: Duration = Duration::from_secs(1);

/// A failed load is also retried no sooner than this multiple of the time that it took, to limit CPU use.
const PAUSE_OF_TRIAL: u32 = 10;

/// The maximum number of state differences shown.
const SHOWN_MAX: usize = 5;

/// An edited script that loaded without errors, and that the nodes do not run yet.
pub(crate) struct Edited {
    name: String,
    code: Digest,
    factory: Box<dyn AnyFactory>,
}

/// The result of loading an edited script.
type LoadedEdit = Result<Edited, Refusal>;

pub(crate) struct Edits {
    incoming: mpsc::Receiver<LoadedEdit>,
    running: Digest,
    /// An edit that is deferred until all nodes are up and connected.
    waiting: Option<Edited>,
}

impl Edits {
    /// Starts watching an already loaded script for edits.
    #[cfg(feature = "scripts")]
    pub(crate) fn watch(path: &Path, check: bool, loaded: &ScriptFactory) -> Edits {
        let (sender, incoming) = mpsc::channel(1);
        let running = loaded.code();
        let watcher = Watcher { path: path.to_owned(), check, files: loaded.files(), seen: None, code: running };
        std::thread::spawn(move || watcher.run(&sender));
        Edits { incoming, running, waiting: None }
    }

    /// Waits for the next edit to handle. Never completes if `edits` is `None`.
    pub(crate) async fn next(edits: &mut Option<Edits>, cluster: &Cluster) -> LoadedEdit {
        let Some(edits) = edits else { return pending().await };
        if cluster.is_whole()
            && let Some(edited) = edits.waiting.take()
        {
            return Ok(edited);
        }
        match edits.incoming.recv().await {
            Some(edit) => edit,
            None => pending().await,
        }
    }

    /// Switches the nodes to the edited code if possible, and reports the result.
    pub(crate) async fn reload(&mut self, edit: LoadedEdit, session: &mut Session) {
        let text = match self.try_reload(edit, session).await {
            Ok(text) => text,
            Err(refusal) => format!("{refusal}\nThe nodes keep running the code from before the edit."),
        };
        session.print_message(&text);
    }

    async fn try_reload(&mut self, edit: LoadedEdit, session: &mut Session) -> Result<String, Refusal> {
        self.waiting = None;
        let edited = edit?;
        let name = edited.name.clone();
        let code = edited.code;
        if code == self.running {
            return Ok(format!("{name} matches the running code again"));
        }
        // The cluster restarts from the most up-to-date disk, which may belong to a node that is down.
        if !session.cluster.is_whole() {
            self.waiting = Some(edited);
            return Ok(format!(
                "{name} was edited. It will be loaded once all nodes are up and connected: see `:restart` and `:heal`"
            ));
        }
        session.pause().await;
        let methods = session.cluster.methods();
        let (index, state) = session.cluster.latest().map(|node| node.state()).unwrap_or_default();
        let taken = session.cluster.change(edited.factory).await?;
        self.running = code;
        session.cluster.founded().await;
        session.cluster.print_findings();
        let now = session.cluster.latest().map(|node| node.state().1).unwrap_or_default();
        let (index, notes) = taken.map_or((index, Vec::new()), |taken| (taken.index, taken.notes));
        Ok(describe(&name, index, &methods, &session.cluster.methods(), &paths_that_differ(&state, &now), &notes))
    }
}

/// Describes what an edit changed.
fn describe(
    name: &str,
    index: Index,
    old_methods: &[String],
    new_methods: &[String],
    differences: &[Difference],
    notes: &[String],
) -> String {
    let mut text = format!("{name} was edited and reloaded; continuing with the state at index {index}");
    for (what, of, others) in [("new methods", new_methods, old_methods), ("removed methods", old_methods, new_methods)]
    {
        let names: Vec<&str> = of.iter().filter(|name| !others.contains(name)).map(String::as_str).collect();
        if !names.is_empty() {
            text += &format!("\n  {what}: {}", names.join(", "));
        }
    }
    for difference in differences.iter().take(SHOWN_MAX) {
        text += &format!("\n  state{difference}");
    }
    if differences.len() > SHOWN_MAX {
        let least = if differences.len() >= LISTED_MAX { "at least " } else { "" };
        text += &format!("\n  and {least}{} more differences in the state", differences.len() - SHOWN_MAX);
    }
    for note in notes {
        text += &format!("\n  {note}");
    }
    text
}

/// A file's modification time and length; `None` if they cannot be read.
type Stamp = Option<(SystemTime, u64)>;

struct Watcher {
    path: PathBuf,
    check: bool,
    files: Vec<PathBuf>,
    /// The modification times and lengths of `files` at the last load, if known.
    seen: Option<Vec<Stamp>>,
    code: Digest,
}

#[cfg(feature = "scripts")]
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
            std::thread::sleep(QUIET);
            if stamps(&self.files) != found {
                continue;
            }
            let began = Instant::now();
            let edit = ScriptFactory::for_dev(&self.path, self.check);
            let is_news = match &edit {
                Ok(factory) => {
                    let files = factory.files();
                    // A newly imported file has no stamp, so it may have changed since it was read.
                    self.seen = (files == self.files).then_some(found);
                    self.files = files;
                    let earlier = std::mem::replace(&mut self.code, factory.code());
                    refused.take().is_some() || earlier != self.code
                }
                Err(refusal) => {
                    self.seen = Some(found);
                    again = Instant::now() + PAUSE_REFUSED.max(began.elapsed() * PAUSE_OF_TRIAL);
                    let earlier = refused.replace(refusal.to_string());
                    earlier != refused
                }
            };
            let edit = edit.map(|it| Edited { name: it.name(), code: it.code(), factory: Box::new(it) });
            if is_news && edits.blocking_send(edit).is_err() {
                return;
            }
        }
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |file: &PathBuf| {
        let found = std::fs::metadata(file).ok()?;
        Some((found.modified().ok()?, found.len()))
    };
    files.iter().map(stamp).collect()
}
