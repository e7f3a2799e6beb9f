//! How applications ask for another edition.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::container::holds;
use conflux_core::difference::Difference;
use conflux_core::edition::EDITION_BYTES_MAX;
use conflux_core::{Container, Digest, Edition, Index, NodeName, next_wake};
use tokio::time::Instant;

use crate::api::node::Node;
use crate::base::process;
use crate::message::Source;
use crate::node::reads::ReadError;
use crate::node::upgrades::UpgradeError;
use crate::node::upgrading::UpgradeWanted;
use crate::replica::fit;

/// Another edition that a cluster is to go on with, for [`Node::upgrade`].
#[derive(Clone, Debug)]
pub struct NewEdition {
    what: What,
    tested_on: Option<Digest>,
    since: Option<Index>,
    by: String,
    note: String,
    without: Vec<NodeName>,
}

#[derive(Clone, Debug)]
enum What {
    Code(Arc<[u8]>),
    Former,
    StartedWith,
}

impl NewEdition {
    fn of(what: What) -> NewEdition {
        NewEdition { what, tested_on: None, since: None, by: String::new(), note: String::new(), without: Vec::new() }
    }

    /// Of this code, as [`Container::edition`] gives it.
    #[must_use]
    pub fn new(code: Arc<[u8]>) -> NewEdition {
        NewEdition::of(What::Code(code))
    }

    /// The one before the present one.
    #[must_use]
    pub fn former() -> NewEdition {
        NewEdition::of(What::Former)
    }

    /// The one that the node was started with which is asked: after a deploy that the cluster does not go on with by itself.
    #[must_use]
    pub fn started_with() -> NewEdition {
        NewEdition::of(What::StartedWith)
    }

    /// Refuses to upgrade a cluster that runs other code than this by then.
    #[must_use]
    pub fn tested_on(mut self, code: Digest) -> NewEdition {
        self.tested_on = Some(code);
        self
    }

    /// Names the [index](Edition::index) of the edition that it replaces. Then a request that is sent again does nothing, even if its
    /// upgrade was taken back meanwhile.
    #[must_use]
    pub fn since(mut self, index: Index) -> NewEdition {
        self.since = Some(index);
        self
    }

    /// Who asks for it, and why: [`Node::editions`] tells it. At most 1,024 bytes each.
    #[must_use]
    pub fn note(mut self, by: &str, note: &str) -> NewEdition {
        (self.by, self.note) = (by.into(), note.into());
        self
    }

    /// Does not wait for these members. One whose program knows no editions stops at the upgrade. A majority of the voters
    /// must be left.
    #[must_use]
    pub fn without(mut self, members: impl IntoIterator<Item = NodeName>) -> NewEdition {
        self.without = members.into_iter().collect();
        self
    }
}

/// What an upgrade would change: see [`Node::try_upgrade`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct UpgradeTrial {
    /// The digest of the new code.
    pub code: Digest,
    /// What it says its version is.
    pub version: u32,
    /// About how long calls would wait at most: while the leader converts the state, and then while their own node does.
    pub took: Duration,
    /// The methods that would come.
    pub new_methods: Vec<String>,
    /// The methods that would go.
    pub gone_methods: Vec<String>,
    /// Where the state would be another one: the first hundred places.
    pub differences: Vec<Difference>,
    /// How many recent actions were tried that have an effect by the code that runs. A node holds none from before the last upgrade, nor from
    /// before the snapshot that it started with.
    pub tried: u64,
    /// The kinds of recent actions that have an effect by the code that runs and none by the new one, and how many there are of each.
    pub ignored: Vec<(String, u64)>,
    /// The types of recent actions of which none could be tried: time ran out, or `migrate` fails on the state before them.
    pub untried: Vec<(String, u64)>,
    /// Why the new code's invariant does not hold on the state, if so.
    pub broken: Option<String>,
    /// Why the new code's `wake` fails on the state, if so.
    pub wake_failure: Option<String>,
    /// Why the members could not upgrade now, if so: one of them is down, say.
    pub obstacle: Option<String>,
    /// Other problems: `version` and `migrate` are inconsistent, or the state would lack new fields.
    pub warnings: Vec<String>,
}

impl<C: Container> Node<C> {
    /// The editions that this history ran, as far as this node knows, the present one last.
    #[must_use]
    pub fn editions(&self) -> Vec<Edition> {
        self.core().published.running().editions.clone()
    }

    /// The code that the history runs, where it carries it: see [`Container::edition`].
    #[must_use]
    pub fn edition(&self) -> Option<Arc<[u8]>> {
        self.core().published.running().carried.clone()
    }

    /// Has the cluster go on with another edition, and waits until this node does. No perform fails for it: calls wait while the new
    /// code takes up the state. Subscribers get a reset. Once the cluster runs the code already, nothing happens.
    ///
    /// # Errors
    /// When the code does not load or does not take up the state, or the program of a member cannot follow: then nothing has
    /// changed. Or when no leader did it in time.
    pub async fn upgrade(&self, edition: NewEdition) -> Result<Edition, UpgradeError> {
        self.catch_up().await?;
        let running = self.core().published.running();
        if let (What::Former, [.., before, left, present]) = (&edition.what, &running.editions[..])
            && edition.tested_on == Some(left.code)
            && (before.version, before.code) == (present.version, present.code)
        {
            // The answer to the first asking was lost.
            return Ok(present.clone());
        }
        let code = self.code_of(&edition)?;
        let NewEdition { tested_on, since, by, note, without, .. } = edition;
        let (container, bytes) = (self.container(), code.clone());
        let loaded = process::off_task(move || {
            let new = load::<C>(&container, &bytes)?;
            Ok(Source { version: new.version(), code: new.code() })
        });
        let to = loaded.await.map_err(|_| UpgradeError::Closed)?.map_err(UpgradeError::Refused)?;
        let from = Source { code: tested_on.unwrap_or(running.source.code), ..running.source };
        let (id, since) = (self.core().next_batch().1, since.unwrap_or_else(|| running.since()));
        self.core().upgrade(UpgradeWanted { id, from, since, to, code: code.to_vec().into(), by, note, without }).await
    }

    /// Says what an upgrade would change. Nothing does: it is tried on what this node holds.
    ///
    /// # Errors
    /// When the code does not load, or does not take up the state. Or when no leader answers in time.
    pub async fn try_upgrade(&self, edition: NewEdition) -> Result<UpgradeTrial, UpgradeError> {
        self.catch_up().await?;
        let (code, node) = (self.code_of(&edition)?, self.clone());
        let tried = process::off_task(move || node.tried(&code)).await;
        let trial = tried.map_err(|_| UpgradeError::Closed)?.map_err(UpgradeError::Refused)?;
        let to = Source { version: trial.version, code: trial.code };
        Ok(UpgradeTrial { obstacle: self.core().upgrade_obstacle(to, &edition.without).await, ..trial })
    }

    /// The [format level](crate::level) of the history, as far as this node knows. `None` before its first batch.
    #[must_use]
    pub fn format_level(&self) -> Option<u8> {
        self.core().published.news_now().level
    }

    /// Raises the history to [`FORMAT_LEVEL`](crate::FORMAT_LEVEL) now. Earlier releases of conflux cannot run the cluster after that.
    ///
    /// A new cluster starts at that level. Others get there a day after all members run this release, or with an upgrade by command.
    ///
    /// # Errors
    /// When a member is down or runs an earlier release, or no leader answers in time.
    pub async fn raise_format_level(&self) -> Result<(), UpgradeError> {
        self.catch_up().await?;
        self.core().request_level().await?;
        self.catch_up().await
    }

    /// A late node would take an earlier edition for the present one.
    async fn catch_up(&self) -> Result<(), UpgradeError> {
        let patience = self.core().options.deadline;
        self.core().read_barrier(patience).await.map_err(|error| match error {
            ReadError::Deadline(..) => UpgradeError::Deadline(patience, self.core().waiting_for()),
            ReadError::Closed => UpgradeError::Closed,
        })
    }

    fn code_of(&self, edition: &NewEdition) -> Result<Arc<[u8]>, UpgradeError> {
        let (code, none) = match &edition.what {
            What::Code(code) if code.len() > EDITION_BYTES_MAX => {
                let why = format!("the code has {} bytes, and at most {EDITION_BYTES_MAX} are allowed", code.len());
                return Err(UpgradeError::Refused(why));
            }
            What::Code(code) => return Ok(code.clone()),
            What::Former => {
                (self.core().published.running().former.clone(), "there is no edition before the present one")
            }
            What::StartedWith if self.core().has_earlier_files() => {
                (None, "the cluster ran before what this node was started with: name the file to go on with")
            }
            What::StartedWith => {
                (self.core().own_edition.clone(), "this node's program is its own code: start the new program")
            }
        };
        code.ok_or_else(|| UpgradeError::Refused(none.into()))
    }

    fn tried(&self, code: &[u8]) -> Result<UpgradeTrial, String> {
        let store = self.local().store().clone();
        let (running, state) = (store.container(), store.state());
        let begun = Instant::now();
        let new = load::<C>(running, code)?;
        let loading = begun.elapsed();
        let taken_up = store.taken_up_by(&new, true).map_err(|failure| failure.to_string())?;
        let converting = begun.elapsed().saturating_sub(loading);
        // The leader loads the code ahead, and converts the state. Then the others do both, and their callers wait for that, too.
        let took = if self.members().len() > 1 { loading + 2 * converting } else { converting };
        let (before, after) = (running.methods(), new.methods());
        let without = |of: &[String], others: &[String]| {
            of.iter().filter(|name| !others.contains(name)).cloned().collect::<Vec<_>>()
        };
        let warnings = [fit::version_mismatch(&store, &new, &taken_up), fit::missing_fields(&store, &new, &taken_up)];
        let ignored = self.local().ignored_by(&store, &new);
        Ok(UpgradeTrial {
            code: new.code(),
            version: new.version(),
            took,
            new_methods: without(&after, &before),
            gone_methods: without(&before, &after),
            differences: fit::differences(&**state, &*taken_up),
            tried: ignored.tried,
            ignored: ignored.kinds,
            untried: ignored.untried,
            broken: holds(&new, &taken_up).err(),
            wake_failure: next_wake(&new, &taken_up, store.stamps().elapsed).err().map(|failure| failure.to_string()),
            obstacle: None,
            warnings: warnings.into_iter().flatten().collect(),
        })
    }
}

/// The container of an edition, if that is of the same application.
fn load<C: Container>(running: &C, code: &[u8]) -> Result<C, String> {
    let new = running.of_edition(code)?;
    let (before, after) = (running.methods(), new.methods());
    if !before.is_empty() && !after.iter().any(|method| before.contains(method)) {
        return Err(format!(
            "it has none of the cluster's methods ({}): is it for another application?",
            before.join(", ")
        ));
    }
    Ok(new)
}
