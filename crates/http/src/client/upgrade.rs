//! Upgrades the code that a cluster runs, and its formats.

use conflux::Index;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::address::Address;
use super::failover::{Need, may_be_asked_again};
use super::response::read_good;
use super::{Client, ClientError, READ_TIME, WORK_TIME};
use crate::protocol::status::{EditionReport, TrialReport};

/// A request to switch the cluster to another version of its code (an edition). See [`Client::upgrade`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Upgrade {
    /// The new script as JSON: `{"entry": "app.js", "files": {"app.js": "..."}}`. `None` selects the code that the node
    /// was started with.
    pub edition: Option<Value>,
    /// Whether to roll back to the code that ran before the last upgrade.
    pub back: bool,
    /// The digest of the code that the cluster ran when the upgrade was tested. The upgrade is refused if it now runs
    /// other code.
    pub tested_on: Option<String>,
    /// The action index at which the cluster switched to the code that is to be replaced. If set, repeating the request
    /// does nothing, even after the upgrade was rolled back.
    pub since: Option<Index>,
    /// The name of the user who requests the upgrade, recorded in the list of upgrades.
    pub by: String,
    /// The reason for the upgrade.
    pub note: String,
    /// The names of members that the upgrade does not wait for, for example because they are down.
    pub without: Vec<String>,
}

/// The whole result of an upgrade's dry run. See [`Client::try_upgrade_in_detail`].
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct TrialDetails {
    /// The changes that the upgrade would make.
    #[serde(flatten)]
    pub report: TrialReport,
    /// The [warnings](conflux::UpgradeTrial::warnings).
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The [findings that stop no upgrade](conflux::UpgradeTrial::notes); `None` from a node of 0.1.14.
    pub notes: Option<Vec<String>>,
    /// The number of audited calls that were run with the new code; `None` from a node of an earlier release.
    pub calls_tried: Option<u64>,
    /// The number of sleeping rooms.
    #[serde(default)]
    pub rooms_asleep: u64,
    /// The number of those that the dry run has tried.
    #[serde(default)]
    pub sleeping_tried: u64,
    /// Whether the upgrade migrates them, after a trial of its own.
    #[serde(default)]
    pub migrates_sleeping: bool,
    /// The [grouped changes](conflux::UpgradeTrial::changes) of the state; `None` from a node of an earlier release.
    pub changes: Option<Vec<conflux::StateChange>>,
    /// Descriptions of [what the trial has left out](conflux::UpgradeTrial::skipped).
    #[serde(default)]
    pub skipped: Vec<String>,
}

impl Client {
    /// Returns the versions of the code that the cluster has run, with the current one last, and whether the cluster
    /// supports upgrades.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn editions(&self) -> Result<(Vec<EditionReport>, bool), ClientError> {
        #[derive(Deserialize)]
        struct Editions {
            editions: Vec<EditionReport>,
            can_upgrade: bool,
        }
        self.get_current("/editions", read_good).map(|Editions { editions, can_upgrade }| (editions, can_upgrade))
    }

    /// Switches the running cluster to another version of its code, and waits until the responding node runs it.
    ///
    /// # Errors
    /// Fails if the upgrade is refused or no node responds.
    pub fn upgrade(&self, upgrade: &Upgrade) -> Result<EditionReport, ClientError> {
        self.change(|address, turn| self.post(address, "/editions", &body_of(upgrade), turn), WORK_TIME, read_good)
    }

    /// Like [`upgrade`](Self::upgrade), with [`NewEdition::check_sleeping_rooms`](conflux::NewEdition::check_sleeping_rooms).
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn upgrade_checking_sleeping_rooms(&self, upgrade: &Upgrade) -> Result<EditionReport, ClientError> {
        let mut body = body_of(upgrade);
        body["check_sleeping_rooms"] = true.into();
        self.change(|address, turn| self.post(address, "/editions", &body, turn), WORK_TIME, read_good)
    }

    /// Reports what an upgrade would change, without applying it.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade(&self, upgrade: &Upgrade) -> Result<TrialReport, ClientError> {
        self.post_dry_run(upgrade)
    }

    /// Like [`try_upgrade`](Self::try_upgrade), and also returns the warnings and the number of calls that were tried.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade_in_detail(&self, upgrade: &Upgrade) -> Result<TrialDetails, ClientError> {
        self.post_dry_run(upgrade)
    }

    /// Switches the cluster to the newest disk and wire formats that its nodes support. Returns their version number.
    ///
    /// # Errors
    /// Fails if a member is down or runs an earlier release, or if no node responds.
    pub fn raise_format_level(&self) -> Result<u8, ClientError> {
        #[derive(Deserialize)]
        struct Raised {
            format_level: u8,
        }
        let ask = |address: &Address, turn| self.post(address, "/format-level", &json!({}), turn);
        self.change(ask, READ_TIME, read_good).map(|Raised { format_level }| format_level)
    }

    fn post_dry_run<T: DeserializeOwned>(&self, upgrade: &Upgrade) -> Result<T, ClientError> {
        let mut body = body_of(upgrade);
        body["dry_run"] = true.into();
        let ask = |address: &Address, turn| self.post(address, "/editions", &body, turn);
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good, may_be_asked_again)
    }
}

/// Returns the body of a request. It is safe to retry, because a repeated request finds the upgrade already done.
fn body_of(upgrade: &Upgrade) -> serde_json::Value {
    serde_json::to_value(upgrade).expect("it is made of texts")
}
