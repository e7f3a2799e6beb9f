//! Hot reload: switches the nodes to an edited script, and keeps their state.
//!
//! An edit is an upgrade of the running cluster, so pages stay connected. The few edits that an upgrade would not carry out restart the
//! nodes instead.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;

use conflux_core::difference::{Difference, LISTED_MAX, paths_that_differ};
use conflux_core::{Digest, Index};
use tokio::sync::mpsc;

use crate::commands::dev::error_display::ErrorDisplay;
use crate::commands::dev::outline::Outline;
use crate::commands::dev::repl::Session;
use crate::local_cluster::Cluster;
use crate::local_cluster::resources::AnyFactory;
use crate::ui::exit::Refusal;

/// The maximum number of state differences shown.
const SHOWN_MAX: usize = 5;

/// An edited script that loaded without errors, and that the nodes do not run yet.
pub(crate) struct Edited {
    pub(super) name: String,
    pub(super) code: Digest,
    pub(super) files: Vec<PathBuf>,
    /// The script as a cluster stores it, unless it is too large.
    pub(super) edition: Option<Arc<[u8]>>,
    pub(super) outline: Outline,
    pub(super) factory: Box<dyn AnyFactory>,
}

/// The result of loading an edited script.
pub(crate) type LoadedEdit = Result<Edited, Refusal>;

pub(crate) struct Edits {
    incoming: mpsc::Receiver<LoadedEdit>,
    pub(super) display: Arc<ErrorDisplay>,
    /// The outline of the code that the nodes run.
    outline: Outline,
    /// Whether the last edit was refused or deferred.
    is_behind: bool,
    /// An edit that is deferred until all nodes are up and connected.
    waiting: Option<Edited>,
}

impl Edits {
    pub(crate) fn new(incoming: mpsc::Receiver<LoadedEdit>, display: Arc<ErrorDisplay>, outline: Outline) -> Edits {
        Edits { incoming, display, outline, is_behind: false, waiting: None }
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
        self.display.set_incoming(edit.as_ref().ok().map(|edited| edited.code));
        let reloaded = self.try_reload(edit, session).await;
        self.display.set_incoming(None);
        let text = match reloaded {
            Ok(None) => return,
            Ok(Some(text)) => text,
            Err(refusal) => {
                self.display.show_refusal(&refusal);
                format!("{refusal}\nThe nodes keep running the code from before the edit.")
            }
        };
        session.print_message(&text);
    }

    /// Returns the report, or `None` if a file was saved without a change.
    async fn try_reload(&mut self, edit: LoadedEdit, session: &mut Session) -> Result<Option<String>, Refusal> {
        let was_behind = std::mem::replace(&mut self.is_behind, true);
        self.waiting = None;
        let edited = edit?;
        let name = edited.name.clone();
        edited.outline.check_versions(&self.outline, &name)?;
        // A view of the new code may fail before the switch returns, so the old errors are removed first.
        self.display.show_loaded(&edited.files);
        let running = session.cluster.latest().and_then(|node| node.editions().pop());
        if running.is_some_and(|edition| edition.code == edited.code) {
            self.is_behind = false;
            return Ok(was_behind.then(|| format!("{name} matches the running code again")));
        }
        // An upgrade asks all nodes, and a restart begins from the most up-to-date disk.
        if !session.cluster.is_whole() {
            self.waiting = Some(edited);
            return Ok(Some(format!(
                "{name} was edited. It will be loaded once all nodes are up and connected: see `:restart` and `:heal`"
            )));
        }
        session.pause().await;
        self.switch_to(edited, &mut session.cluster).await.map(Some)
    }

    /// Gives the edited code to the nodes, and returns the report.
    async fn switch_to(&mut self, edited: Edited, cluster: &mut Cluster) -> Result<String, Refusal> {
        cluster.print_findings();
        let methods = cluster.methods();
        let (mut index, state) = cluster.latest().map(|node| node.state()).unwrap_or_default();
        let mut notes = Vec::new();
        match self.edition_for_upgrade(&edited, cluster) {
            Some(edition) => {
                cluster.upgrade(edited.factory, edition).await?;
                index = index.next();
            }
            None => {
                if let Some(migrated) = cluster.change(edited.factory).await? {
                    index = migrated.index;
                    notes = migrated.notes;
                }
                cluster.founded().await;
            }
        }
        cluster.print_findings();
        for warning in edited.outline.missing_migrations(&self.outline) {
            self.display.show_warning(&warning);
            notes.push(warning);
        }
        self.is_behind = false;
        self.outline = edited.outline;
        let (latest_index, latest_state) = cluster.latest().map(|node| node.state()).unwrap_or_default();
        // Otherwise the differences would include those of calls that have run meanwhile.
        let differences = if latest_index == index { paths_that_differ(&state, &latest_state) } else { Vec::new() };
        Ok(describe(&edited.name, index, &methods, cluster, &differences, &notes))
    }

    /// Returns the code to upgrade to, or `None` if the nodes must restart.
    fn edition_for_upgrade(&self, edited: &Edited, cluster: &Cluster) -> Option<Arc<[u8]>> {
        let node = cluster.latest()?;
        let editions = node.editions();
        // A cluster takes earlier code for a rollback, which adds no keys to the state, and is refused after a conversion.
        let is_earlier_code = editions.iter().any(|edition| edition.code == edited.code);
        let can_go_back = !edited.outline.adds_keys_to(&self.outline) && !editions.iter().any(|it| it.has_converted);
        // A restart keeps a copy of the data from before a migration.
        let needs_copy = cluster.keeps_data() && !edited.outline.has_versions_of(&self.outline);
        let is_upgrade = node.edition().is_some()
            && edited.outline.is_related_to(&self.outline)
            && (can_go_back || !is_earlier_code)
            && !needs_copy;
        if is_upgrade { edited.edition.clone() } else { None }
    }
}

/// Describes what an edit changed.
fn describe(
    name: &str,
    index: Index,
    old_methods: &[String],
    cluster: &Cluster,
    differences: &[Difference],
    notes: &[String],
) -> String {
    let mut text = format!("{name} was edited and reloaded; continuing with the state at index {index}");
    let new_methods = &cluster.methods()[..];
    for (what, of, others) in [("new", new_methods, old_methods), ("removed", old_methods, new_methods)] {
        let names: Vec<&str> = of.iter().filter(|name| !others.contains(name)).map(String::as_str).collect();
        if !names.is_empty() {
            text += &format!("\n  {what} {}s: {}", cluster.call_noun(), names.join(", "));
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
