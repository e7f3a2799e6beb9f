//! The state that the uploads of all terms share, and their access to the bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use futures_util::future::BoxFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::error::{UploadError, UploadStep};
use super::orders::{BaseRequest, Order, Orders};
use super::report::UploadReport;
use crate::archive::keep::{BucketError, ContinuousBackup};
use crate::base::process;
use crate::node::handle::Handle;
use crate::node::leader_requests::{LeaderReply, LeaderRequests, LeaderService, MemberError};
use crate::node::mailbox::Mailbox;
use crate::node::read::Reader;
use crate::replica::unsent::Unsent;
use crate::wire::{Kind, kind};

/// The interval at which the tasks look for work that no upload causes.
pub(super) const POLL: Duration = Duration::from_millis(200);

/// The time for the last upload of a node that closes or no longer leads.
pub(super) const LAST_UPLOAD_MAX: Duration = Duration::from_secs(5);

/// A node that does not upload holds its batches for this long, in addition to two intervals between uploads.
const HOLD_TIME: Duration = Duration::from_secs(30);

/// The longest pause before a bucket that has failed or was refused is listed again.
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The answer of a leader that is carrying out an order. The node that has asked repeats its request.
const ORDER_IN_PROGRESS: &str = "the leader is still working on the base";

pub(crate) struct Uploader {
    pub(super) node: Arc<Handle>,
    pub(super) reader: Arc<Reader>,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) backup: ContinuousBackup,
    pub(super) unsent: Arc<Unsent>,
    pub(crate) report: UploadReport,
    pub(super) orders: Orders,
    /// Triggers an upload before the interval has passed.
    pub(super) hurry: Notify,
    /// Whether a term of this node is uploading, which continues briefly after the term has ended.
    pub(super) is_active: AtomicBool,
}

impl Uploader {
    /// Returns `None` if the node has no continuous backup.
    pub(crate) fn new(node: Arc<Handle>, reader: Arc<Reader>, mailbox: Arc<Mailbox>) -> Option<Uploader> {
        let (backup, unsent) = node.options.keep.clone().zip(node.unsent.clone())?;
        let report = UploadReport::new(node.clone(), &backup, unsent.clone());
        node.founding_obstacle.set(Some(format!("checking that {} has no backup yet", backup.location())));
        let hurry = Notify::new();
        let is_active = AtomicBool::new(false);
        Some(Uploader { node, reader, mailbox, backup, unsent, report, orders: Orders::default(), hurry, is_active })
    }

    /// Allows this node to found a cluster once the bucket is known to have no backup. A node that has lost its volume would
    /// otherwise serve an empty state.
    pub(super) async fn guard_founding(&self) {
        let location = self.backup.location();
        let mut pause = POLL;
        loop {
            let obstacle = match self.request(UploadStep::ListBases, ContinuousBackup::bases).await {
                Ok(bases) if bases.is_empty() || bugs::is(Bug::FoundsOverBucket) => None,
                Ok(_) => Some(format!(
                    "{location} already has a backup, so this empty node founds no cluster. To bring the data back, stop \
                     the node and run `conflux restore {location} --keep-key-file FILE --id {} --data DIR`. To start \
                     without the data, use another location",
                    self.node.me().name
                )),
                Err(why) => Some(format!("no cluster is founded until {location} can be checked for a backup: {why}")),
            };
            self.node.founding_obstacle.set(obstacle.clone());
            if obstacle.is_none() {
                return;
            }
            pause = (2 * pause).min(RETRY_PAUSE_MAX);
            sleep(pause).await;
        }
    }

    /// Waits until this node has applied everything that is committed.
    pub(super) async fn catch_up(&self) -> Result<(), UploadError> {
        self.reader.read_barrier(self.node.options.deadline).await.map_err(UploadError::CatchUp)
    }

    /// Asks the leader for a base, and waits for as long as the leader works on it.
    pub(crate) async fn order_base(&self, requests: &LeaderRequests, request: BaseRequest) -> Result<(), MemberError> {
        let body = bytes::Bytes::from(Order { id: self.node.next_batch().1, request }.encode());
        let patience = self.node.options.deadline;
        let answer_time = self.node.options.timing.election_timeout_max * 4 + POLL;
        requests.ask(self, kind::BASE, body, Instant::now() + patience, patience, answer_time).await
    }

    pub(super) fn trim(&self) {
        self.unsent.trim(HOLD_TIME + 2 * self.backup.every, self.node.published.news_now().purged_before);
    }

    /// Runs blocking work on the bucket. An error names the `step`.
    pub(super) async fn request<T: Send + 'static>(
        &self,
        step: UploadStep,
        work: impl FnOnce(&ContinuousBackup) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, UploadError> {
        let backup = self.backup.clone();
        let delay = self.backup.bucket.simulated_delay();
        if !delay.is_zero() {
            sleep(delay).await;
        }
        match process::off_task(move || work(&backup)).await {
            Ok(result) => result.map_err(|source| UploadError::Bucket { step, source }),
            Err(error) => Err(UploadError::interrupted(step, error)),
        }
    }

    /// Waits briefly until the batches that were applied so far can be restored, or another leader is responsible for them.
    pub(crate) async fn drain(&self) {
        let begun = Instant::now();
        let is_responsible = || self.is_active.load(Ordering::Relaxed) || self.node.engine.leading().is_some();
        while is_responsible() && self.report.lags_since().is_some_and(|since| since <= begun) {
            if begun.elapsed() >= LAST_UPLOAD_MAX {
                tracing::warn!("the last calls are on this node's disk, but not yet in {}", self.backup.location());
                return;
            }
            self.hurry.notify_one();
            sleep(POLL / 10).await;
        }
    }
}

impl LeaderService for Uploader {
    fn answer<'a>(&'a self, _: Kind, body: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        Box::pin(async move {
            let Some(order) = Order::decode(body) else {
                return LeaderReply::Refused(
                    "the leader does not know this request: start it with this release".into(),
                );
            };
            match self.orders.place(order) {
                Some(Ok(())) => LeaderReply::Done,
                Some(Err(why)) => LeaderReply::Refused(format!("{} has no new base: {why}", self.backup.location())),
                None => {
                    sleep(POLL).await;
                    LeaderReply::Working(ORDER_IN_PROGRESS.into())
                }
            }
        })
    }
}

/// Answers the requests for a base in a node without a continuous backup.
pub(crate) struct NoBackup;

impl LeaderService for NoBackup {
    fn answer<'a>(&'a self, _: Kind, _: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        let why = "the leader has no continuous backup: start all voters with --keep";
        Box::pin(std::future::ready(LeaderReply::Refused(why.into())))
    }
}
