//! The API for upgrading a running cluster to another edition, that is, another version of its container's code.

use std::sync::Arc;

use conflux_core::conversion::Conversion;
use conflux_core::edition::EDITION_BYTES_MAX;
use conflux_core::{Container, Digest, Edition, Index, NodeName};

use crate::api::node::Node;
use crate::archive::restore_point::UpgradeStep;
use crate::base::process;
use crate::fit::{self, Finding};
use crate::message::Source;
use crate::node::read::ReadError;
use crate::node::restore_point;
use crate::node::upgrade::UpgradeError;
use crate::node::upgrade::request::UpgradeWanted;

/// The container code (the *edition*) to upgrade to, and the options for [`Node::upgrade`].
#[derive(Clone, Debug)]
pub struct NewEdition {
    what: EditionChoice,
    tested_on: Option<Digest>,
    since: Option<Index>,
    by: String,
    note: String,
    pub(super) without: Vec<NodeName>,
    /// Whether the leader refuses the upgrade for a finding in a sleeping room.
    is_checked: bool,
    /// The contracts of the running and of the new code, if this is an edit in development.
    pub(super) edit: Option<[Option<String>; 2]>,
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
        NewEdition {
            what,
            tested_on: None,
            since: None,
            by: String::new(),
            note: String::new(),
            without: Vec::new(),
            is_checked: false,
            edit: None,
        }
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
    /// program cannot run the new code stops when it reaches the upgrade in its log. An excluded member also prepares
    /// no tables.
    #[must_use]
    pub fn without(mut self, members: impl IntoIterator<Item = NodeName>) -> NewEdition {
        self.without = members.into_iter().collect();
        self
    }

    /// Refuses the upgrade if converting a sleeping room would cause a [warning](crate::UpgradeTrial::warnings). Use it after a dry
    /// run that has not tried all of them. The cluster must have format level 8.
    #[must_use]
    pub fn check_sleeping_rooms(mut self) -> NewEdition {
        self.is_checked = true;
        self
    }

    /// Makes the dry run that of an edit in development, whose scripts do not carry their contracts.
    #[doc(hidden)]
    #[must_use]
    pub fn as_edit(mut self, running_contract: Option<String>, new_contract: Option<String>) -> NewEdition {
        self.edit = Some([running_contract, new_contract]);
        self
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
        let NewEdition { tested_on, since, by, note, without, is_checked, .. } = edition;
        if is_checked {
            self.require_format_level("checking all sleeping rooms").map_err(refused)?;
        }
        let container = self.container();
        let level = self.format_level();
        let loaded = process::off_task(move || {
            let new = load::<C>(&container, &code)?;
            // A leader of the previous release would only report that the code is invalid.
            crate::tables::check_format_level(&new, level).map_err(|why| Finding::Invalid(why.to_string()))?;
            // An uploaded script knows only now which rules it needs. A node of the previous release refuses the newest ones.
            let code = new.edition().unwrap_or(code);
            Ok::<_, Finding>((Source { version: new.version(), code: new.code() }, code))
        });
        let (to, code) = loaded.await.map_err(|_| UpgradeError::Closed)?.map_err(refused)?;
        let from = Source { code: tested_on.unwrap_or(running.source.code), ..running.source };
        let id = self.core().node.next_batch().1;
        let since = since.unwrap_or_else(|| running.since());
        let wanted = UpgradeWanted { id, from, since, to, code: code.to_vec().into(), by, note, without, is_checked };
        let node = &self.core().node;
        let prepared =
            restore_point::prepare(node, UpgradeStep { since, to }, wanted.code.clone()).await.map_err(refused)?;
        let upgraded = self.core().upgrades.upgrade(wanted).await;
        restore_point::conclude(node, prepared, matches!(upgraded, Err(UpgradeError::Refused(_)))).await;
        upgraded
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
    pub(super) async fn catch_up(&self) -> Result<(), UpgradeError> {
        let patience = self.core().node.options.deadline;
        self.core().reader.read_barrier(patience).await.map_err(|error| match error {
            ReadError::Deadline(..) => UpgradeError::Deadline(patience, self.core().health.waiting_for()),
            ReadError::Closed => UpgradeError::Closed,
        })
    }

    pub(super) fn code_of(&self, edition: &NewEdition) -> Result<Arc<[u8]>, UpgradeError> {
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
}

pub(super) fn refused(why: impl std::error::Error) -> UpgradeError {
    UpgradeError::Refused(why.to_string())
}

/// Builds a container from `code`, which must belong to the same application as `running`.
pub(super) fn load<C: Container>(running: &C, code: &[u8]) -> Result<C, Finding> {
    let new = running.of_edition(code).map_err(Finding::Invalid)?;
    fit::check_application(Conversion::between(running, &new))?;
    Ok(new)
}
