//! The API for upgrading a running cluster to another edition, that is, another version of its container's code.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::methods_beyond;
use conflux_core::difference::Difference;
use conflux_core::edition::EDITION_BYTES_MAX;
use conflux_core::{Container, Digest, Edition, Failure, Index, NodeName, on_copy};
use tokio::time::Instant;

use crate::api::node::Node;
use crate::archive::restore_point::UpgradeStep;
use crate::base::process;
use crate::message::Source;
use crate::node::read::ReadError;
use crate::node::restore_point;
use crate::node::upgrade::UpgradeError;
use crate::node::upgrade::objection::Objection;
use crate::node::upgrade::request::UpgradeWanted;
use crate::replica::contract::{self, ContractFindings};
use crate::replica::examination::{ExaminationError, examine};
use crate::replica::fit;
use crate::replica::state_changes::StateChange;
use crate::timeline::rehearsal;

/// A dry run tries sleeping rooms for this long. The check of a deploy by restarts tries them all.
const DRY_RUN_TIME: Duration = Duration::from_secs(5);

/// The container code (the *edition*) to upgrade to, and the options for [`Node::upgrade`].
#[derive(Clone, Debug)]
pub struct NewEdition {
    what: EditionChoice,
    tested_on: Option<Digest>,
    since: Option<Index>,
    by: String,
    note: String,
    without: Vec<NodeName>,
}

/// The code that a [`NewEdition`] stands for.
#[derive(Clone, Debug)]
enum EditionChoice {
    Code(Arc<[u8]>),
    Former,
    StartedWith,
}

impl NewEdition {
    fn of(what: EditionChoice) -> NewEdition {
        NewEdition { what, tested_on: None, since: None, by: String::new(), note: String::new(), without: Vec::new() }
    }

    /// Selects the given code, in the form that [`Container::edition`] returns.
    #[must_use]
    pub fn new(code: Arc<[u8]>) -> NewEdition {
        NewEdition::of(EditionChoice::Code(code))
    }

    /// Selects the code that the cluster ran before its last upgrade, for a rollback.
    #[must_use]
    pub fn former() -> NewEdition {
        NewEdition::of(EditionChoice::Former)
    }

    /// Selects the code that the called node was started with. Use it if restarting the nodes with new code did not
    /// upgrade the cluster automatically.
    #[must_use]
    pub fn started_with() -> NewEdition {
        NewEdition::of(EditionChoice::StartedWith)
    }

    /// Refuses the upgrade unless the code that the cluster runs still has the digest `code`.
    #[must_use]
    pub fn tested_on(mut self, code: Digest) -> NewEdition {
        self.tested_on = Some(code);
        self
    }

    /// Identifies the code to be replaced by the [index](Edition::index) at which the cluster began to run it.
    /// Repeating the request then does nothing, even if the upgrade has since been rolled back.
    #[must_use]
    pub fn since(mut self, index: Index) -> NewEdition {
        self.since = Some(index);
        self
    }

    /// Records who requests the upgrade and why, for [`Node::editions`]. Each text may have at most 1,024 bytes.
    #[must_use]
    pub fn note(mut self, by: &str, note: &str) -> NewEdition {
        self.by = by.into();
        self.note = note.into();
        self
    }

    /// Upgrades without waiting for these members; a majority of the voters must remain. An excluded member whose
    /// program cannot run the new code stops when it reaches the upgrade in its log.
    #[must_use]
    pub fn without(mut self, members: impl IntoIterator<Item = NodeName>) -> NewEdition {
        self.without = members.into_iter().collect();
        self
    }
}

/// A report of what an upgrade would change, from [`Node::try_upgrade`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct UpgradeTrial {
    /// The digest of the new code.
    pub code: Digest,
    /// The version that the new code declares.
    pub version: u32,
    /// An estimate of the longest time that the upgrade delays a call, while first the leader and then the caller's
    /// node convert the state.
    pub took: Duration,
    /// The methods that would be added.
    pub new_methods: Vec<String>,
    /// The methods that would be removed.
    pub gone_methods: Vec<String>,
    /// The first hundred paths at which the state would change.
    pub differences: Vec<Difference>,
    /// All changes to the state and to the sleeping rooms that were tried, grouped by their paths. It is empty if the upgrade sorts
    /// rooms into kinds.
    pub changes: Vec<StateChange>,
    /// Descriptions of what the trial has left out, besides the sleeping rooms and actions that other fields count.
    pub skipped: Vec<String>,
    /// The number of recent actions that were replayed with the new code, counting only those that have an effect under
    /// the current code. A node holds no actions from before the last upgrade, or from before the snapshot that it
    /// started from.
    pub tried: u64,
    /// The number of recent [audited](crate::NodeBuilder::audit) calls whose methods were run with the new code. They
    /// reach back at most to the last upgrade, or to the last gap in the node's history.
    pub calls_tried: u64,
    /// The types and counts of recent actions that have an effect under the current code, but none under the new code.
    pub ignored: Vec<(String, u64)>,
    /// The types and counts of recent actions that could not be tried at all, because time ran out or `migrate` fails
    /// on the state before them.
    pub untried: Vec<(String, u64)>,
    /// The number of sleeping rooms.
    pub rooms_asleep: u64,
    /// The number of those that were tried. A dry run stops after five seconds.
    pub sleeping_tried: u64,
    /// Whether the upgrade migrates the sleeping rooms. It then tries them all before it begins.
    pub migrates_sleeping: bool,
    /// Why the new code's invariant does not hold on the state, if so.
    pub broken: Option<String>,
    /// Why the new code's `wake`, which schedules timer calls, fails on the state, if so.
    pub wake_failure: Option<String>,
    /// Why the members could not upgrade now, if so: for example, one of them is down.
    pub obstacle: Option<String>,
    /// Other problems: `version` and `migrate` are inconsistent, the state would lack new fields, a view would be
    /// removed, fail, lose a field or return another kind of value, a script's contract would break old pages, open effects or
    /// timers would be lost, or the new code would reject recent [audited](crate::NodeBuilder::audit) calls.
    pub warnings: Vec<String>,
    /// Those of `warnings` that may be gone later, without any change to the code.
    passing: Vec<String>,
    /// Those of `warnings` that the comparison of contracts has found.
    contract_warnings: Vec<String>,
}

impl UpgradeTrial {
    /// Returns why a restart must not deploy the code: all findings of the contract, and the most serious of the others.
    fn objection(&self) -> Option<Objection> {
        let ignored = self.ignored.iter().map(|(kind, count)| {
            format!(
                "none of the {count} recent actions of type {kind:?} changes anything any more: was it renamed? Or does \
                 the reducer throw?"
            )
        });
        let gone = (!self.gone_methods.is_empty())
            .then(|| format!("these methods would be removed: {}", self.gone_methods.join(", ")));
        let broken = self.broken.iter().map(|broken| format!("the invariant would not hold: {broken}"));
        let is_lasting =
            |warning: &&String| !self.passing.contains(warning) && !self.contract_warnings.contains(warning);
        let warnings = self.warnings.iter().filter(is_lasting).cloned();
        let faults = self.wake_failure.iter().cloned().chain(ignored).chain(gone).chain(broken).chain(warnings);
        // A fault that mentions a time limit may be gone later.
        let fault = faults.min_by_key(|why| Objection::to_code(why).is_passing);
        // An operator who confirms the upgrade accepts all breaks, and so must have seen them all.
        let reasons = Vec::from_iter(self.contract_warnings.iter().cloned().chain(fault));
        if !reasons.is_empty() {
            return Some(Objection::to_code(&reasons.join(", and ")));
        }
        let untried = self.untried.iter().map(|(kind, count)| {
            format!(
                "none of the {count} recent actions of type {kind:?} could be tried: time ran out, or `migrate` fails on \
                 the state before them"
            )
        });
        untried.chain(self.passing.iter().cloned()).next().map(|why| Objection::passing(&why))
    }
}

impl<C: Container> Node<C> {
    /// Returns the versions of the container's code that the cluster has run, as far as this node knows. The current
    /// one is last.
    #[must_use]
    pub fn editions(&self) -> Vec<Edition> {
        self.core().node.published.running().editions.clone()
    }

    /// Returns the code that the cluster runs, if it is replicated along with the state, as a script is. See
    /// [`Container::edition`].
    #[must_use]
    pub fn edition(&self) -> Option<Arc<[u8]>> {
        self.core().node.published.running().carried.clone()
    }

    /// Upgrades the cluster to other container code, and waits until this node runs it. Does nothing if the cluster
    /// already runs that code.
    ///
    /// No call fails because of the upgrade: calls wait while the new code converts the state. Subscribers get an
    /// `Event::Reset` with the converted state. An upgrade that converts the state first gets a
    /// [restore point](Self::restore_point).
    ///
    /// # Errors
    /// Fails without any change if the code does not load, it cannot convert the state, the copy for the restore point
    /// cannot be written, or a member's program cannot run it. Also fails if no leader completes the upgrade in time.
    pub async fn upgrade(&self, edition: NewEdition) -> Result<Edition, UpgradeError> {
        self.catch_up().await?;
        let running = self.core().node.published.running();
        if let (EditionChoice::Former, [.., before, left, present]) = (&edition.what, &running.editions[..])
            && edition.tested_on == Some(left.code)
            && (before.version, before.code) == (present.version, present.code)
        {
            // This repeats a rollback whose answer was lost.
            return Ok(present.clone());
        }
        let code = self.code_of(&edition)?;
        let NewEdition { tested_on, since, by, note, without, .. } = edition;
        let container = self.container();
        let bytes = code.clone();
        let loaded = process::off_task(move || {
            let new = load::<C>(&container, &bytes)?;
            Ok::<_, CodeLoadError>(Source { version: new.version(), code: new.code() })
        });
        let to = loaded.await.map_err(|_| UpgradeError::Closed)?.map_err(refused)?;
        let from = Source { code: tested_on.unwrap_or(running.source.code), ..running.source };
        let id = self.core().node.next_batch().1;
        let since = since.unwrap_or_else(|| running.since());
        let wanted = UpgradeWanted { id, from, since, to, code: code.to_vec().into(), by, note, without };
        let node = &self.core().node;
        let prepared =
            restore_point::prepare(node, UpgradeStep { since, to }, wanted.code.clone()).await.map_err(refused)?;
        let upgraded = self.core().upgrades.upgrade(wanted).await;
        restore_point::conclude(node, prepared, matches!(upgraded, Err(UpgradeError::Refused(_)))).await;
        upgraded
    }

    /// Reports what an upgrade would change, by trying it on a copy of this node's state.
    ///
    /// # Errors
    /// Fails if the code does not load, it cannot convert the state, or no leader answers in time.
    pub async fn try_upgrade(&self, edition: NewEdition) -> Result<UpgradeTrial, UpgradeError> {
        self.catch_up().await?;
        let code = self.code_of(&edition)?;
        let node = self.clone();
        let tried = process::off_task(move || node.tried(&code, DRY_RUN_TIME)).await;
        let trial = tried.map_err(|_| UpgradeError::Closed)?.map_err(refused)?;
        let to = Source { version: trial.version, code: trial.code };
        let obstacle = self.core().upgrades.upgrade_obstacle(to, &edition.without).await;
        Ok(UpgradeTrial { obstacle, ..trial })
    }

    /// Makes deploys by restarts depend on the dry run of [`try_upgrade`](Self::try_upgrade).
    pub(super) fn examine_deploys(&self) {
        let node = self.downgrade();
        self.core().upgrades.examine_by(Arc::new(move |code| {
            match node().map(|node| node.tried(code, Duration::MAX)) {
                Some(Ok(trial)) => trial.objection(),
                Some(Err(why)) => Some(Objection::to_failure(why.to_string())),
                None => Some(Objection::passing("the node is closing")),
            }
        }));
    }

    /// Returns the version of the cluster's disk and message formats (its [format level](crate::level)) as far as this
    /// node knows, or `None` before the first batch of calls.
    #[must_use]
    pub fn format_level(&self) -> Option<u8> {
        self.core().node.published.news_now().level
    }

    /// Switches the cluster to this release's disk and message formats, [`FORMAT_LEVEL`](crate::FORMAT_LEVEL), now.
    /// Earlier releases of conflux cannot run the cluster after that.
    ///
    /// A new cluster starts at that level. An older cluster reaches it a day after all members run this release.
    ///
    /// # Errors
    /// Fails if a member is down or supports no higher level, or no leader answers in time.
    pub async fn raise_format_level(&self) -> Result<(), UpgradeError> {
        self.catch_up().await?;
        self.core().upgrades.request_level().await?;
        self.catch_up().await
    }

    /// Waits until this node has applied everything committed so far. A lagging node would mistake earlier code for the
    /// code that the cluster runs.
    async fn catch_up(&self) -> Result<(), UpgradeError> {
        let patience = self.core().node.options.deadline;
        self.core().reader.read_barrier(patience).await.map_err(|error| match error {
            ReadError::Deadline(..) => UpgradeError::Deadline(patience, self.core().health.waiting_for()),
            ReadError::Closed => UpgradeError::Closed,
        })
    }

    fn code_of(&self, edition: &NewEdition) -> Result<Arc<[u8]>, UpgradeError> {
        let (code, none) = match &edition.what {
            EditionChoice::Code(code) if code.len() > EDITION_BYTES_MAX => {
                let why = format!("the code has {} bytes, and at most {EDITION_BYTES_MAX} are allowed", code.len());
                return Err(UpgradeError::Refused(why));
            }
            EditionChoice::Code(code) => return Ok(code.clone()),
            EditionChoice::Former => {
                (self.core().node.published.running().former.clone(), "there is no edition before the current one")
            }
            EditionChoice::StartedWith if self.core().upgrades.has_earlier_files() => {
                (None, "this node was started with files that the cluster ran earlier: name the file to upgrade to")
            }
            EditionChoice::StartedWith => {
                (self.core().node.program.edition.clone(), "this node can only run its own code: start the new program")
            }
        };
        code.ok_or_else(|| UpgradeError::Refused(none.into()))
    }

    /// Compares the shapes that the pages of the `running` code rely on with those of the `new` code.
    fn compare_contracts(&self, running: &C, new: &C) -> ContractFindings {
        let users = running.users();
        if users.views_and_selects().next().is_none() {
            ContractFindings::default()
        } else if self.core().node.program.replicates_code {
            contract::compare(users.contract(), new.users().contract())
        } else {
            ContractFindings::without_script()
        }
    }

    fn tried(&self, code: &[u8], time_max: Duration) -> Result<UpgradeTrial, DryRunError> {
        let _shown_in_status = self.core().upgrades.trials.begin();
        let store = self.local().store().clone();
        let running = store.container();
        let begun = Instant::now();
        let new = load::<C>(running, code)?;
        let loading = begun.elapsed();
        crate::tables::check(&new).map_err(DryRunError::Tables)?;
        let converted = store.taken_up_by(&new, true)?;
        let converting = begun.elapsed().saturating_sub(loading);
        // The leader loads the code in advance, then converts the state. Followers then do both, and their callers wait
        // for that too.
        let took = if self.members().len() > 1 { loading + 2 * converting } else { converting };
        let calls = on_copy::run(|| rehearsal::try_calls(self.core().clone(), self.local().clone(), &store, &new));
        let contracts = self.compare_contracts(running, &new);
        let found = on_copy::run(|| examine(&store, (&new, &converted), &contracts.typed_views, time_max))?;
        let dropped_rooms = fit::dropped_rooms(&store, &new, &converted);
        let mut warnings = contracts.warnings.clone();
        warnings.extend(
            [found.version_mismatch, found.missing_fields, dropped_rooms, calls.rejected].into_iter().flatten(),
        );
        let mut passing = found.lost_work.warnings();
        passing.extend(calls.failure);
        passing
            .extend(found.unreadable.map(|why| format!("not all sleeping rooms were tried with the new code: {why}")));
        let mut skipped = contracts.skipped;
        skipped.extend(found.views.skipped());
        skipped.extend(calls.skipped);
        if found.changes.uncompared > 0 {
            skipped.push(format!(
                "how the state changes in {} sleeping rooms, because of their size",
                found.changes.uncompared
            ));
        }
        let ignored = self.local().ignored_by(&store, &new);
        Ok(UpgradeTrial {
            code: new.code(),
            version: new.version(),
            took,
            new_methods: methods_beyond(&new, running),
            gone_methods: methods_beyond(&**running, &new),
            differences: fit::changes(&store, &new, &converted),
            changes: found.changes.summary(),
            skipped,
            tried: ignored.tried,
            calls_tried: calls.tried,
            ignored: ignored.kinds,
            untried: ignored.untried,
            rooms_asleep: store.sleeping().count(),
            migrates_sleeping: store.sleeping().count() > 0
                && !store.goes_back_to(&new)
                && conflux_core::sleep::converts(&**store.container(), &new),
            sleeping_tried: found.sleeping_tried,
            broken: found.broken,
            wake_failure: found.wake_failure,
            obstacle: None,
            warnings: warnings.into_iter().chain(found.views.warnings).chain(passing.clone()).collect(),
            passing,
            contract_warnings: contracts.warnings,
        })
    }
}

fn refused(why: impl std::error::Error) -> UpgradeError {
    UpgradeError::Refused(why.to_string())
}

/// Why the dry run of an upgrade failed.
#[derive(Debug, thiserror::Error)]
enum DryRunError {
    #[error(transparent)]
    Load(#[from] CodeLoadError),
    /// The new code's tables or selects are invalid, in the words of [`crate::tables::check`].
    #[error("{0}")]
    Tables(String),
    /// The new code cannot convert the state that is in memory.
    #[error(transparent)]
    Conversion(#[from] Failure),
    #[error(transparent)]
    Examination(#[from] ExaminationError),
}

/// Why the code of an upgrade cannot be used.
#[derive(Debug, thiserror::Error)]
enum CodeLoadError {
    /// The container's own reason, from [`Container::of_edition`].
    #[error("{0}")]
    Rejected(String),
    /// The code has none of the running container's `methods`.
    #[error("it has none of the cluster's methods ({}): is it for another application?", .methods.join(", "))]
    OtherApplication { methods: Vec<String> },
}

/// Builds a container from `code`. Fails if it has none of the methods of `running`, which suggests a different
/// application.
fn load<C: Container>(running: &C, code: &[u8]) -> Result<C, CodeLoadError> {
    let new = running.of_edition(code).map_err(CodeLoadError::Rejected)?;
    let before = running.methods();
    let after = new.methods();
    if !before.is_empty() && !after.iter().any(|method| before.contains(method)) {
        return Err(CodeLoadError::OtherApplication { methods: before });
    }
    Ok(new)
}
