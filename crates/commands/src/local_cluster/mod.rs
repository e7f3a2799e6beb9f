//! The nodes of an in-process cluster, whether running or killed.

pub(crate) mod changed_code;
pub(crate) mod container_files;
pub(crate) mod data_migration;
pub(crate) mod devtools;
pub(crate) mod http;
pub(crate) mod http_server;
pub(crate) mod names;
pub(crate) mod node_channel;
pub(crate) mod resources;
pub(crate) mod user_server;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conflux::NewEdition;
use conflux::json::JsonNode;
use conflux::status::{Role, Status};
use conflux_core::{Digest, Index, NodeName};
use futures_util::{StreamExt, future};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::local_cluster::data_migration::MigratedData;
use crate::local_cluster::devtools::ControlRequest;
use crate::local_cluster::http::DevHttp;
use crate::local_cluster::names::name_of;
use crate::local_cluster::resources::{AnyFactory, Ground};
use crate::ui::exit::Refusal;
use crate::ui::output::tell;
use crate::ui::text::shortened;

/// How long forming the cluster and electing a leader may take before a message is printed.
const FOUNDING_QUIET: Duration = Duration::from_secs(3);

const FOUNDING_WAIT: Duration = Duration::from_secs(30);

/// How long to wait for nodes to catch up before the status table is built anyway.
const SETTLE_WAIT: Duration = Duration::from_secs(5);

/// Replaces `SETTLE_WAIT` during a partition, when nodes are unlikely to catch up.
const SETTLE_WAIT_PARTITIONED: Duration = Duration::from_millis(500);

/// The in-process cluster of `dev`, whose nodes can be killed, restarted and partitioned.
pub(crate) struct Cluster {
    factory: Box<dyn AnyFactory>,
    ground: Ground,
    seats: Vec<Seat>,
    http: DevHttp,
    /// The groups of the current partition, if there is one.
    groups: Option<Vec<Vec<String>>>,
    /// Whether any nondeterminism or invariant violation has been reported.
    found: AtomicBool,
}

/// A node's name, and the node unless it was killed.
pub(crate) struct Seat {
    pub(crate) name: NodeName,
    pub(crate) node: Option<Arc<dyn JsonNode>>,
    /// Whether its disk was ever wiped.
    pub(crate) wiped: bool,
}

impl Cluster {
    /// Starts `size` nodes concurrently, because forming a cluster needs all of them.
    pub(crate) async fn open(factory: Box<dyn AnyFactory>, ground: Ground, size: usize) -> Result<Self, Refusal> {
        let names: Vec<NodeName> = (0..size).map(name_of).collect();
        let opened = future::join_all(names.iter().map(|name| factory.open(name, &ground))).await;
        let mut seats = Vec::with_capacity(size);
        let mut refusal = None;
        for (name, node) in names.into_iter().zip(opened) {
            match node {
                Ok(node) => seats.push(Seat { name, node: Some(node), wiped: false }),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        let cluster =
            Cluster { factory, ground, seats, http: DevHttp::default(), groups: None, found: AtomicBool::new(false) };
        match refusal {
            None => Ok(cluster),
            Some(refusal) => {
                cluster.close().await;
                Err(refusal)
            }
        }
    }

    /// Serves the nodes over HTTP from now on, whenever they are up.
    pub(crate) async fn serve(&mut self, http: DevHttp) -> Result<(), Refusal> {
        self.http = http;
        for seat in &self.seats {
            self.publish(seat);
        }
        for node in self.seats.iter().filter_map(|seat| seat.node.as_ref()) {
            self.http.serve(node).await?;
        }
        Ok(())
    }

    pub(crate) fn http(&self) -> &DevHttp {
        &self.http
    }

    /// Returns the controls that arrive at the devtools server. Returns `None` without a server, and on later calls.
    pub(crate) fn take_controls(&mut self) -> Option<mpsc::Receiver<ControlRequest>> {
        self.http.devtools.as_mut()?.controls.take()
    }

    /// Gives the devtools server the contract of the running code, for its forms.
    pub(crate) fn publish_contract(&self, json: Option<&str>) {
        if let Some(devtools) = &self.http.devtools {
            devtools.set_contract(json);
        }
    }

    /// Updates the devtools server after a node was opened, taken down or wiped.
    fn publish(&self, seat: &Seat) {
        if let Some(devtools) = &self.http.devtools {
            devtools.set_node(&seat.name, seat.node.as_ref(), seat.wiped);
        }
    }

    /// Returns the name of the leader with the highest term.
    pub(crate) fn leader(&self) -> Result<String, Refusal> {
        let leaders = self.living().filter(|node| node.status().role == Role::Leader);
        let leader = leaders.max_by_key(|node| node.status().term).map(|node| node.id().to_owned());
        leader.ok_or_else(|| Refusal::new("there is no leader at the moment; see `:status`"))
    }

    /// Waits, with a timeout, until every node knows a leader.
    pub(crate) async fn founded(&self) {
        let ready =
            |status: &Status| status.stopped.is_some() || status.role != Role::Waiting && status.leader.is_some();
        let founding = future::join_all(
            self.living()
                .map(|node| async move { node.watch_status().any(|status| future::ready(ready(&status))).await }),
        );
        let mut founding = std::pin::pin!(founding);
        if timeout(FOUNDING_QUIET, &mut founding).await.is_ok() {
            return;
        }
        tell!("waiting for the nodes to form a cluster and elect a leader");
        if timeout(FOUNDING_WAIT, founding).await.is_err() {
            tell!("no leader yet after {} s; accepting input anyway", FOUNDING_WAIT.as_secs());
        }
    }

    pub(crate) fn seats(&self) -> &[Seat] {
        &self.seats
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.seats.iter().map(|seat| seat.name.to_string()).collect()
    }

    pub(crate) fn living(&self) -> impl Iterator<Item = &Arc<dyn JsonNode>> {
        self.seats.iter().filter_map(|seat| seat.node.as_ref())
    }

    /// Whether all nodes are up and there is no partition.
    pub(crate) fn is_whole(&self) -> bool {
        self.groups.is_none() && self.living().count() == self.seats.len()
    }

    /// Returns the running node with the highest index.
    pub(crate) fn latest(&self) -> Option<&Arc<dyn JsonNode>> {
        self.living().max_by_key(|node| node.status().index)
    }

    /// Returns the names of the container's methods. Empty if no node is running.
    pub(crate) fn methods(&self) -> Vec<String> {
        self.living().next().map(|node| node.methods()).unwrap_or_default()
    }

    /// Returns what messages call those methods.
    pub(crate) fn call_noun(&self) -> &'static str {
        self.factory.call_noun()
    }

    /// Returns the names of the container's views.
    pub(crate) fn views(&self) -> Vec<String> {
        self.factory.views()
    }

    /// Returns the kinds of room. Empty if no node is running.
    pub(crate) fn kinds(&self) -> Vec<conflux::RoomKind> {
        self.living().next().map(|node| node.kinds()).unwrap_or_default()
    }

    pub(crate) fn has_rooms(&self) -> bool {
        self.factory.has_rooms()
    }

    /// Whether `--effect` names this kind of effect.
    pub(crate) fn has_webhook(&self, kind: &str) -> bool {
        self.ground.effects().has_webhook(kind)
    }

    /// Returns the named node, or else the first running one.
    pub(crate) fn choose(&self, named: Option<&str>) -> Result<&Arc<dyn JsonNode>, Refusal> {
        match named {
            None => self.living().next().ok_or_else(|| {
                let first = self.seats.first().map_or("a", |seat| &*seat.name);
                Refusal::new(format!("no node is up; `:restart {first}` restarts one"))
            }),
            Some(name) => self.seats[self.position(name)?]
                .node
                .as_ref()
                .ok_or_else(|| Refusal::new(format!("node {name:?} is down; `:restart {name}` restarts it"))),
        }
    }

    /// Closes a node and keeps its disk.
    pub(crate) async fn kill(&mut self, name: &str) -> Result<(), Refusal> {
        let position = self.position(name)?;
        let Some(node) = self.seats[position].node.take() else {
            return Err(Refusal::new(format!("node {name:?} is already down")));
        };
        self.publish(&self.seats[position]);
        let closed = node.close().await;
        self.http.stop(name).await;
        closed.map_err(|error| Refusal::new(format!("node {name:?} is down, but did not close cleanly: {error}")))
    }

    /// Reopens a node, closing it first if it is running. Returns whether it was running.
    pub(crate) async fn restart(&mut self, name: &str, wiped: bool) -> Result<bool, Refusal> {
        let position = self.position(name)?;
        let was_up = self.seats[position].node.is_some();
        if was_up {
            self.kill(name).await?;
        }
        let name = self.seats[position].name.clone();
        if wiped {
            self.ground.wipe(&name)?;
            self.seats[position].wiped = true;
        }
        let opened = self.factory.open(&name, &self.ground).await;
        self.seats[position].node = opened.as_ref().ok().cloned();
        self.publish(&self.seats[position]);
        self.http.serve(&opened?).await?;
        Ok(was_up)
    }

    /// Returns the digest of the code that the nodes run, unless all are down.
    pub(crate) fn running_code(&self) -> Option<Digest> {
        self.latest()?.editions().pop().map(|edition| edition.code)
    }

    /// Upgrades the running nodes to `edition`, which is the code of `factory`. Their ports and server functions keep running.
    pub(crate) async fn upgrade(&mut self, factory: Box<dyn AnyFactory>, edition: NewEdition) -> Result<(), Refusal> {
        let node = self.choose(None)?;
        let upgraded = node.upgrade(edition).await.map_err(Refusal::in_flags)?;
        if self.ground.keeps_data()
            && let Some(point) = node.restore_point(&upgraded)
        {
            point.to_string().lines().for_each(|line| tell!("{line}"));
        }
        self.factory = factory;
        self.settle().await;
        if self.ground.keeps_data() {
            // The next start accepts the data only if its snapshot and its log are those of the present code.
            future::join_all(self.living().map(|node| node.compact())).await;
        }
        Ok(())
    }

    /// Restarts all nodes, which must be up, with other code and the committed state.
    ///
    /// If the new code cannot use the state, the nodes reopen with the old code. A node that fails to open is reported
    /// and stays down.
    pub(crate) async fn change(&mut self, factory: Box<dyn AnyFactory>) -> Result<Option<MigratedData>, Refusal> {
        if factory.has_rooms() != self.has_rooms() {
            return Err(Refusal::new("an edit cannot add or remove rooms: restart `dev`, without the old data"));
        }
        let released = self.ground.released_generation();
        let generation = self.latest().map_or(0, |node| node.status().generation);
        // The new code loads the snapshot unchanged but reduces later actions itself, so there should be none.
        // A node without actions refuses to take a snapshot, and needs none.
        future::join_all(self.living().map(|node| node.compact())).await;
        if let Some(devtools) = &self.http.devtools {
            for seat in &self.seats {
                devtools.set_node(&seat.name, None, seat.wiped);
            }
        }
        self.close().await;
        let taken = factory.migrate_data(&self.ground);
        if let Ok(taken) = &taken {
            self.factory = factory;
            // An edit starts a new generation, but is not a copy of the cluster: effects that were sent still are.
            if let Some(taken) = taken.as_ref().filter(|_| generation == 0 || released == Some(generation)) {
                self.ground.release_effects(taken.generation);
            }
            // The other nodes start empty and join.
            let node = taken.as_ref().map(|taken| &taken.node);
            for seat in &mut self.seats {
                seat.wiped |= node.is_some_and(|node| seat.name != *node);
            }
        }
        let factory = &self.factory;
        let ground = &self.ground;
        future::join_all(self.seats.iter_mut().map(async |seat| {
            seat.node = None;
            let opened = factory.open(&seat.name, ground).await;
            seat.node = opened.map_err(|error| tell!("node {:?} is down: {error}", seat.name)).ok();
        }))
        .await;
        for seat in &self.seats {
            self.publish(seat);
        }
        for Seat { name, node, .. } in &self.seats {
            self.http.stop(name).await;
            if let Some(node) = node
                && let Err(error) = self.http.serve(node).await
            {
                tell!("{error}");
            }
        }
        self.await_voters().await;
        taken
    }

    /// Waits, with a timeout, until every running node knows that all of them vote. Until then, the cluster would not
    /// survive the loss of the node that the others have joined.
    pub(crate) async fn await_voters(&self) {
        let count = self.living().count();
        let knows = self.living().map(async |node| {
            let mut statuses = node.watch_status();
            while statuses.next().await.is_some_and(|status| status.voters.len() < count) {}
        });
        let _ = timeout(self.settle_wait(), future::join_all(knows)).await;
    }

    /// Partitions the nodes and returns the resulting groups. Unnamed nodes form one more group.
    pub(crate) fn partition(&mut self, mut groups: Vec<Vec<String>>) -> Result<Vec<Vec<String>>, Refusal> {
        let mut named = BTreeSet::new();
        for name in groups.iter().flatten() {
            self.position(name)?;
            if !named.insert(name.clone()) {
                return Err(Refusal::new(format!("node {name:?} is named twice; a node can be in only one group")));
            }
        }
        let rest: Vec<String> = self.names().into_iter().filter(|name| !named.contains(name)).collect();
        if !rest.is_empty() {
            groups.push(rest);
        }
        self.ground.partition(&groups);
        self.set_groups(Some(groups.clone()));
        Ok(groups)
    }

    /// Isolates one node and returns the resulting groups. A partition among the other nodes remains.
    pub(crate) fn cut(&mut self, name: String) -> Result<Vec<Vec<String>>, Refusal> {
        let mut groups = self.groups.clone().unwrap_or_else(|| vec![self.names()]);
        for group in &mut groups {
            group.retain(|other| *other != name);
        }
        groups.retain(|group| !group.is_empty());
        groups.push(vec![name]);
        self.partition(groups)
    }

    pub(crate) fn heal(&mut self) {
        self.ground.heal();
        self.set_groups(None);
    }

    fn set_groups(&mut self, groups: Option<Vec<Vec<String>>>) {
        if let Some(devtools) = &self.http.devtools {
            devtools.set_groups(groups.clone());
        }
        self.groups = groups;
    }

    /// Sets the one-way latency of all messages between nodes.
    pub(crate) fn delay(&self, ms: u64) {
        self.ground.delay(Duration::from_millis(ms));
        if let Some(devtools) = &self.http.devtools {
            devtools.set_delay(ms);
        }
    }

    /// Waits, with a timeout, until every running node has applied all answered calls or has stopped.
    pub(crate) async fn settle(&self) {
        // A node that is about to stop has no leader.
        let is_settled = |status: Status| status.role == Role::Stopped || status.leader.is_some();
        if self.is_level() && self.living().all(|node| is_settled(node.status())) {
            return;
        }
        // A linearizable read returns once the node has caught up. A stopped node never will.
        let lagging = self.living().filter(|node| node.status().role != Role::Stopped);
        let _ = timeout(self.settle_wait(), future::join_all(lagging.map(|node| node.linearizable_state()))).await;
    }

    fn settle_wait(&self) -> Duration {
        if self.groups.is_some() { SETTLE_WAIT_PARTITIONED } else { SETTLE_WAIT }
    }

    pub(crate) fn is_level(&self) -> bool {
        let mut indexes = self.living().map(|node| node.status().index);
        let first = indexes.next();
        indexes.all(|index| Some(index) == first)
    }

    pub(crate) fn lowest(&self) -> Index {
        self.living().map(|node| node.status().index).min().unwrap_or_default()
    }

    /// Prints new reports of nondeterminism or invariant violations, and advice on the code, to standard error.
    pub(crate) fn print_findings(&self) {
        for finding in self.factory.findings() {
            tell!("{finding}");
            self.found.store(true, Ordering::Relaxed);
        }
        for advice in self.factory.advice() {
            tell!("advice: {advice}");
        }
    }

    pub(crate) fn has_findings(&self) -> bool {
        self.found.load(Ordering::Relaxed)
    }

    /// Takes a snapshot on every node if the code has mutations, because edited code could not apply their patches.
    pub(crate) async fn settle_patches(&self) {
        if self.ground.keeps_data() && self.factory.has_mutations() {
            future::join_all(self.living().map(|node| node.compact())).await;
        }
    }

    /// Closes every node. An error is printed and does not affect the other nodes.
    pub(crate) async fn close(&self) {
        future::join_all(self.living().map(|node| async move {
            if let Err(error) = node.close().await {
                tell!("node {:?} did not close cleanly: {error}", node.id());
            }
        }))
        .await;
        self.http.finish_reports().await;
    }

    fn position(&self, name: &str) -> Result<usize, Refusal> {
        self.seats.iter().position(|seat| &*seat.name == name).ok_or_else(|| {
            let name = shortened(name, 40);
            Refusal::new(format!("there is no node {name:?}; the nodes are {}", self.names().join(", ")))
        })
    }
}
