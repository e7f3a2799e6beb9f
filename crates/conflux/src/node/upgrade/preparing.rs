//! Makes the members prepare the tables of new code, before the leader proposes its upgrade.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use tokio::time::{Instant, timeout};

use crate::base::process;
use crate::member::Member;
use crate::message::Message;
use crate::node::upgrade::prepared_deploy::PreparedDeploy;
use crate::node::upgrade::request::{PreparationWanted, UpgradeWanted};
use crate::node::upgrade::{LOAD_TIME, Offers, Upgrades};
use crate::tables::UpgradeKey;
use crate::wire::{Arrival, kind};

/// The members that support this format level can prepare. Earlier releases would not answer.
const PREPARING_LEVEL: u8 = 8;

/// A member waits this long for its tables before it reports progress, so small tables need only one request.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// The leader continues without a member that has not answered this many requests in a row.
const ATTEMPTS: usize = 2;

impl Upgrades {
    fn prepared(&self) -> MutexGuard<'_, Option<PreparedDeploy>> {
        self.prepared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn key_of(&self, wanted: &UpgradeWanted) -> UpgradeKey {
        UpgradeKey { since: self.node.published.running().since(), to: wanted.to }
    }

    /// Returns whether a member was building the tables of this upgrade at the previous request, if that is recent.
    pub(super) fn is_preparing(&self, wanted: &UpgradeWanted) -> bool {
        let key = self.key_of(wanted);
        self.prepared().is_some_and(|it| it.key == key && it.is_building && it.asked_at.elapsed() < LOAD_TIME)
    }

    /// Asks the members to prepare their tables. Returns the progress while the upgrade should wait for any of them.
    pub(super) async fn prepare_tables(&self, wanted: &UpgradeWanted, offers: &Offers) -> Option<String> {
        if !self.node.tables.are_declared() {
            return None;
        }
        let key = self.key_of(wanted);
        let rival = self.prepared().filter(|prepared| prepared.excludes(key));
        if let Some(rival) = rival {
            // A rival that is prepared may wait for ever, for example for a sweep that only this deploy can repair.
            return rival.is_building.then(|| "the tables of another deploy are being prepared".to_owned());
        }
        let request = PreparationWanted { key, code: wanted.code.clone() };
        let body = request.encode();
        let mut others = Vec::new();
        for (member, offer) in offers {
            if offer.as_ref().is_some_and(|offer| offer.level >= PREPARING_LEVEL) {
                others.push(self.ask_to_prepare(member, body.clone()));
            }
        }
        let name = &self.node.me().name;
        let own = async {
            if wanted.without.contains(name) {
                return None;
            }
            Some(format!("{name} ({})", self.prepare_own_tables(&request).await?))
        };
        let (others, own) = join(join_all(others), own).await;
        let busy = Vec::from_iter(own.into_iter().chain(others.into_iter().flatten()));
        let is_building = !busy.is_empty();
        *self.prepared() = Some(PreparedDeploy { key, asked_at: Instant::now(), is_building });
        is_building.then(|| format!("the new tables are being prepared by {}", busy.join(", ")))
    }

    /// Returns the name and the progress of a member that is still preparing.
    async fn ask_to_prepare(&self, member: &Member, body: Bytes) -> Option<String> {
        let patience = ANSWER_TIME + 2 * self.node.options.timing.election_timeout_max;
        for _ in 0..ATTEMPTS {
            let answer = self.node.request(&member.name, kind::PREPARE, body.clone());
            if let Ok(Ok(progress)) = timeout(patience, answer).await {
                return (!progress.is_empty())
                    .then(|| format!("{} ({})", member.name, String::from_utf8_lossy(&progress)));
            }
        }
        None
    }

    /// Returns the progress while the leader should wait for this node.
    async fn prepare_own_tables(&self, wanted: &PreparationWanted) -> Option<String> {
        let is_current = || self.node.published.running().since() == wanted.key.since;
        if !is_current() {
            // This node may not have applied the previous upgrade yet.
            self.reader.read_barrier(self.node.options.timing.election_timeout_max).await.ok()?;
        }
        if !is_current() {
            return None;
        }
        self.node.tables.prepare(wanted.key, &wanted.code, ANSWER_TIME).await
    }

    /// Answers [`kind::PREPARE`] with the progress, or with nothing if the leader need not wait.
    pub(crate) fn answer_preparation(self: &Arc<Self>, arrival: Arrival) {
        let (Some(reply), Ok(wanted)) = (arrival.reply, PreparationWanted::decode(&arrival.body)) else { return };
        let upgrades = self.clone();
        process::spawn(async move {
            let progress = upgrades.prepare_own_tables(&wanted).await;
            reply.send(Bytes::from(progress.unwrap_or_default()));
        });
    }

    /// Lets other deploys prepare, because this one was refused.
    pub(super) fn end_turn(&self, wanted: &UpgradeWanted) {
        let key = self.key_of(wanted);
        self.prepared().take_if(|prepared| prepared.key == key);
    }

    /// Makes all nodes delete the tables that they have prepared for code that does not fit.
    pub(super) fn discard_tables(&self, wanted: &UpgradeWanted) {
        if self.node.tables.are_declared() {
            let key = self.key_of(wanted);
            self.node.broadcast(kind::DISCARD, key.encode());
            self.node.tables.preparations.discard(key);
        }
    }

    pub(crate) fn on_discard(&self, arrival: &Arrival) {
        if let Ok(key) = UpgradeKey::decode(&arrival.body) {
            self.node.tables.preparations.discard(key);
        }
    }
}
