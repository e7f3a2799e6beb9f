//! Hot reload: switches the nodes to an edited script, and keeps their state.
//!
//! An edit is an upgrade of the running cluster, so pages stay connected. The few edits that an upgrade would not carry out restart the
//! nodes instead.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;

use conflux::NewEdition;
use conflux::fit::{Finding, Route, Topic, Verdict};
use conflux_core::difference::{Difference, LISTED_MAX, paths_that_differ};
use conflux_core::{Digest, Index};
use tokio::sync::mpsc;

use crate::commands::dev::error_display::ErrorDisplay;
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
    /// The JSON of the contract that was derived from the same files. The script lacks it, so that its digest depends only on its code.
    pub(super) contract: Option<String>,
    pub(super) factory: Box<dyn AnyFactory>,
}

/// The result of loading an edited script.
pub(crate) type LoadedEdit = Result<Edited, Refusal>;

/// The way in which the nodes get the code of an edit.
enum Switch {
    Upgrade { edition: Box<NewEdition>, findings: Vec<String> },
    Restart,
}

pub(crate) struct Edits {
    incoming: mpsc::Receiver<LoadedEdit>,
    pub(super) display: Arc<ErrorDisplay>,
    /// The contract of the last code that the nodes were given, with the digest of that code.
    contract: Option<(Digest, String)>,
    /// Whether the last edit was refused or deferred.
    is_behind: bool,
    /// An edit that is deferred until all nodes are up and connected.
    waiting: Option<Edited>,
}

impl Edits {
    pub(crate) fn new(incoming: mpsc::Receiver<LoadedEdit>, display: Arc<ErrorDisplay>) -> Edits {
        Edits { incoming, display, contract: None, is_behind: false, waiting: None }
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
        let running = session.cluster.running_code();
        if running == Some(edited.code) {
            self.is_behind = false;
            session.cluster.publish_contract(edited.contract.as_deref());
            // After an edit of types alone, the earlier contract still describes the state, so the next edit is compared with that one.
            if self.contract_of(edited.code).is_none() {
                self.contract = edited.contract.map(|contract| (edited.code, contract));
            }
            if !was_behind {
                return Ok(None);
            }
            self.display.show_loaded(&edited.files);
            return Ok(Some(format!("{name} matches the running code again")));
        }
        // An upgrade asks all nodes, and a restart begins from the most up-to-date disk.
        if !session.cluster.is_whole() {
            self.display.show_loaded(&edited.files);
            self.waiting = Some(edited);
            return Ok(Some(format!(
                "{name} was edited. It will be loaded once all nodes are up and connected: see `:restart` and `:heal`"
            )));
        }
        session.pause().await;
        self.switch_to(edited, &mut session.cluster).await.map(Some)
    }

    /// Returns the contract of some code, if it is known. The nodes may have got their code from `conflux upgrade` instead of an edit.
    fn contract_of(&self, code: Digest) -> Option<String> {
        let (described, contract) = self.contract.as_ref()?;
        (*described == code).then(|| contract.clone())
    }

    /// Gives the edited code to the nodes, and returns the report.
    async fn switch_to(&mut self, edited: Edited, cluster: &mut Cluster) -> Result<String, Refusal> {
        cluster.print_findings();
        let switch = self.choose_switch(&edited, cluster).await?;
        // A view of the new code may fail before the switch returns, so the old errors are removed first.
        self.display.show_loaded(&edited.files);
        let methods = cluster.methods();
        let (mut index, state) = cluster.latest().map(|node| node.state()).unwrap_or_default();
        let mut notes = Vec::new();
        let findings = match switch {
            Switch::Upgrade { edition, findings } => {
                cluster.upgrade(edited.factory, *edition).await?;
                index = index.next();
                findings
            }
            Switch::Restart => {
                let migrated = cluster.change(edited.factory).await?;
                cluster.founded().await;
                match migrated {
                    Some(migrated) => {
                        index = migrated.index;
                        notes = migrated.notes;
                        migrated.findings
                    }
                    None => Vec::new(),
                }
            }
        };
        cluster.print_findings();
        self.display.show_findings(&findings);
        notes.extend(findings);
        self.is_behind = false;
        cluster.publish_contract(edited.contract.as_deref());
        self.contract = edited.contract.map(|contract| (edited.code, contract));
        let (latest_index, latest_state) = cluster.latest().map(|node| node.state()).unwrap_or_default();
        // Otherwise the differences would include those of calls that have run meanwhile.
        let differences = if latest_index == index { paths_that_differ(&state, &latest_state) } else { Vec::new() };
        Ok(describe(&edited.name, index, &methods, cluster, &differences, &notes))
    }

    /// Tries the edit on a copy of the state, and returns how the nodes get it. Fails if a finding refuses it.
    async fn choose_switch(&self, edited: &Edited, cluster: &Cluster) -> Result<Switch, Refusal> {
        let node = cluster.choose(None)?;
        // An upgrade needs both scripts in the cluster, which does not store one that is too large.
        let (Some(_), Some(code)) = (node.edition(), &edited.edition) else { return Ok(Switch::Restart) };
        let running_contract = cluster.running_code().and_then(|running| self.contract_of(running));
        let edition = NewEdition::new(code.clone()).note("conflux dev", "an edit");
        let edition = edition.as_edit(running_contract, edited.contract.clone());
        let trial = node.try_upgrade(edition.clone()).await.map_err(Refusal::in_flags)?;

        let (restarting, others): (Vec<&Finding>, Vec<&Finding>) =
            trial.findings.iter().partition(|finding| needs_restart(finding, trial.is_rollback));
        let refusing = others.iter().filter(|finding| matches!(Route::Edit.verdict(finding.topic()), Verdict::Refuse));
        let reasons = Vec::from_iter(refusing.map(ToString::to_string));
        if !reasons.is_empty() {
            return Err(Refusal::new(format!("{}: {}", edited.name, reasons.join("\n"))));
        }
        if !restarting.is_empty() {
            return Ok(Switch::Restart);
        }
        Ok(Switch::Upgrade { edition: Box::new(edition), findings: others.iter().map(ToString::to_string).collect() })
    }
}

/// Returns whether a restart of the nodes resolves a finding.
fn needs_restart(finding: &Finding, is_rollback: bool) -> bool {
    match finding.topic() {
        Topic::OtherApplication | Topic::NoWayBack => true,
        // A rollback adds no keys to the state, but a restart does.
        Topic::MissingField => is_rollback && finding.is_missing_key(),
        _ => false,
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
