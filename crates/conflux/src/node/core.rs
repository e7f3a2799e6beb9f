//! Assembles the components of a node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use conflux_core::Random;
use tokio::task::JoinHandle;

use crate::base::test_clock::SettledJob;
use crate::base::usage::Usage;
use crate::disk::EntryId;
use crate::node::clocks::Clocks;
use crate::node::discovery::Discovery;
use crate::node::discovery::peers::Founders;
use crate::node::discovery::schema::Shapes;
use crate::node::divergence::Divergence;
use crate::node::duplicates::Duplicates;
use crate::node::effects::EffectRunner;
use crate::node::files::FileRequests;
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::keep::{BaseRequest, Uploader};
use crate::node::leader_requests::{LeaderRequests, MemberError};
use crate::node::mailbox::Mailbox;
use crate::node::membership::Membership;
use crate::node::open_views::OpenViewRegistry;
use crate::node::presence::Attendance;
use crate::node::propose::Proposer;
use crate::node::purge::Purges;
use crate::node::read::Reader;
use crate::node::repair::Repairs;
use crate::node::upgrade::Upgrades;

/// The parts of a node that do not depend on the container type, and so are compiled only once. The rest is in
/// [`Instance`](super::instance::Instance).
///
/// Each component owns its state and holds only the components that it calls, all of which are listed before it.
pub(crate) struct Core {
    pub(crate) node: Arc<Handle>,
    pub(crate) health: Arc<Health>,
    pub(crate) reader: Arc<Reader>,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) requests: Arc<LeaderRequests>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) repairs: Arc<Repairs>,
    pub(super) duplicates: Arc<Duplicates>,
    pub(crate) membership: Arc<Membership>,
    pub(super) divergence: Arc<Divergence>,
    pub(crate) open_views: Arc<OpenViewRegistry>,
    pub(crate) upgrades: Arc<Upgrades>,
    pub(super) discovery: Arc<Discovery>,
    pub(crate) effects: Arc<EffectRunner>,
    pub(crate) attendance: Arc<Attendance>,
    pub(crate) files: FileRequests,
    pub(super) uploader: Option<Arc<Uploader>>,
    pub(crate) purges: Arc<Purges>,
    pub(crate) usage: Arc<Usage>,
    pub(super) proposer: Arc<Proposer>,
    /// The last log entry in the snapshot that a new node takes only to persist the cluster's script. Cleared when
    /// another snapshot is requested.
    pub(super) first_snapshot: Mutex<Option<EntryId>>,
    pub(super) tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Set when the node is being closed, so its tasks are expected to end.
    pub(super) stopping: AtomicBool,
    pub(super) closing: tokio::sync::Mutex<bool>,
}

impl Core {
    /// Returns why a call that the leader makes by itself fails, such as a timer.
    pub(crate) fn failing_own_call(&self) -> Option<String> {
        let Proposer { is_wake_failing, is_presence_failing, waking_notice, .. } = &*self.proposer;
        let is_failing = is_wake_failing.load(Ordering::Relaxed) || is_presence_failing.load(Ordering::Relaxed);
        waking_notice.get().filter(|_| is_failing)
    }

    /// Keeps for a test that the container's own code has made an effect stuck.
    pub(crate) fn record_stuck_effect(&self, room: Option<&conflux_core::RoomName>, problem: &str) {
        self.proposer.unheard.record_stuck(room, problem);
    }

    /// Returns the first failure of an effect's mutation since the last call.
    pub(crate) fn take_unheard_error(&self) -> Option<String> {
        self.proposer.unheard.take_thrown()
    }

    /// Returns the leader's jobs for a test.
    pub(crate) fn settled_jobs(&self) -> Vec<SettledJob> {
        self.proposer.jobs.settled()
    }

    pub(crate) async fn take_base(&self, request: BaseRequest) -> Result<(), MemberError> {
        let no_backup =
            || MemberError::Refused("this node has no continuous backup: start all voters with --keep".into());
        self.uploader.as_ref().ok_or_else(no_backup)?.order_base(&self.requests, request).await
    }

    pub(super) fn new(node: Handle, founders: Founders, random: Random, shapes: Shapes) -> Core {
        let node = Arc::new(node);
        let health = Arc::new(Health::new(node.clone()));
        let reader = Arc::new(Reader::new(node.clone(), health.clone()));
        let mailbox = Arc::new(Mailbox::new(node.clone(), health.clone()));
        let requests = Arc::new(LeaderRequests::new(node.clone()));
        let clocks = Arc::new(Clocks::new(node.clone(), mailbox.clone(), requests.clone()));
        let membership =
            Arc::new(Membership::new(node.clone(), health.clone(), reader.clone(), mailbox.clone(), requests.clone()));
        let divergence = Arc::new(Divergence::new(node.clone(), health.clone(), membership.clone()));
        let open_views = Arc::new(OpenViewRegistry::new(node.clone()));
        let upgrades = Arc::new(Upgrades::new(
            node.clone(),
            health.clone(),
            reader.clone(),
            mailbox.clone(),
            requests.clone(),
            membership.clone(),
        ));
        let discovery =
            Arc::new(Discovery::new(node.clone(), health.clone(), membership.clone(), founders, random, shapes));
        let effects = Arc::new(EffectRunner::new(node.clone()));
        let repairs = Arc::new(Repairs::new(node.clone(), mailbox.clone(), requests.clone(), effects.clone()));
        let duplicates = Arc::new(Duplicates::new(node.clone(), reader.clone()));
        let attendance = Arc::new(Attendance::new(node.clone()));
        let uploader = Uploader::new(node.clone(), reader.clone(), mailbox.clone()).map(Arc::new);
        let purges =
            Arc::new(Purges::new(node.clone(), reader.clone(), mailbox.clone(), requests.clone(), uploader.clone()));
        let proposer = Proposer::new(
            node.clone(),
            mailbox.clone(),
            divergence.clone(),
            upgrades.clone(),
            discovery.clone(),
            effects.clone(),
            attendance.clone(),
        );
        Core {
            node,
            health,
            reader,
            mailbox,
            requests,
            clocks,
            repairs,
            duplicates,
            membership,
            divergence,
            open_views,
            upgrades,
            discovery,
            effects,
            attendance,
            files: FileRequests::new(),
            uploader,
            purges,
            usage: proposer.usage.clone(),
            proposer: Arc::new(proposer),
            first_snapshot: Mutex::default(),
            tasks: Mutex::default(),
            stopping: AtomicBool::new(false),
            closing: tokio::sync::Mutex::new(false),
        }
    }
}
