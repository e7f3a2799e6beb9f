//! Makes all members forget the past.
//!
//! The leader commits a batch that names a time. Applying it erases the remembered outcomes, and the time stays in the
//! store. Each node that sees a time which it has not handled then removes everything earlier from its files. That work
//! is idempotent, so a node repeats it after a restart, and a node that was away does it when it has caught up. That time
//! falls if the cluster's time is set back, so nodes compare it for equality.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::NodeName;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use crate::base::process;
use crate::disk::DiskError;
use crate::disk::history::ForgetHistoryError;
use crate::node::handle::Handle;
use crate::node::keep::Uploader;
use crate::node::keep::report::BucketPurge;
use crate::node::leader_requests::{LeaderReply, LeaderRequests, LeaderService, MemberError};
use crate::node::mailbox::Mailbox;
use crate::node::mailbox::marks::Mark;
use crate::node::read::Reader;
use crate::node::restore_point::{self, CopyError};
use crate::raft::{EraseRowsError, View, off_task};
use crate::stop::Stop;
use crate::wire::{Arrival, Kind, kind};

/// The lowest [`forget_after`](crate::NodeBuilder::forget_after).
pub const FORGET_AFTER_MIN: Duration = Duration::from_secs(10);

/// A node that could not purge tries again after this long.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A purge asks each member this often, and waits this long for one that answers but has not finished.
const ASK_PAUSE: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A purge waits this long for the sweep of an upgrade.
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(30);

const UNSWEPT: &str = "sleeping rooms still have their state from before the last upgrade. Purge again once \
    `conflux status` no longer mentions that upgrade";

/// The result of [`Node::purge`](crate::Node::purge).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Purge {
    /// The members forget everything before this time, in milliseconds since 1970.
    pub before_ms: u64,
    /// The members, by name. The bucket of a continuous backup follows them, under its location.
    pub members: Vec<MemberPurge>,
}

/// How far one member has carried out a purge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberPurge {
    /// The member's name.
    pub name: String,
    /// Why the member has not purged yet, or `None` if it has. It purges by itself as soon as it can.
    pub pending: Option<String>,
    /// The paths in its data directory that a purge does not touch, such as incidents.
    pub left: Vec<String>,
}

/// The step of a purge that has failed on this node.
#[derive(Debug, thiserror::Error)]
enum ForgetError {
    /// The log cannot be compacted, because the node has stopped.
    #[error(transparent)]
    Log(Stop),
    /// The sleeping rooms cannot be rewritten.
    #[error(transparent)]
    Rooms(EraseRowsError),
    /// The other files in the data directory cannot be erased.
    #[error(transparent)]
    Disk(DiskError),
    /// The copies from before upgrades cannot be removed.
    #[error(transparent)]
    Copies(CopyError),
    /// The segments of `--history` cannot be removed.
    #[error(transparent)]
    History(ForgetHistoryError),
    /// The file of the tables cannot be rewritten.
    #[error("{why}")]
    Tables { why: String },
    /// The thread of a step has panicked, or the runtime is shutting down.
    #[error(transparent)]
    Interrupted(io::Error),
}

/// A node's answer to [`kind::PURGED`], as JSON.
#[derive(Clone, Default, Serialize, Deserialize)]
struct PurgeProgress {
    /// The time of the latest purge that the node has completed.
    before_ms: u64,
    left: Vec<String>,
    /// Why the last attempt failed.
    problem: Option<String>,
    /// The node's progress in the bucket of its continuous backup, if it has one.
    #[serde(default)]
    bucket: Option<BucketPurge>,
}

pub(crate) struct Purges {
    node: Arc<Handle>,
    reader: Arc<Reader>,
    mailbox: Arc<Mailbox>,
    requests: Arc<LeaderRequests>,
    uploader: Option<Arc<Uploader>>,
    progress: Mutex<PurgeProgress>,
}

impl Purges {
    pub(super) fn new(
        node: Arc<Handle>,
        reader: Arc<Reader>,
        mailbox: Arc<Mailbox>,
        requests: Arc<LeaderRequests>,
        uploader: Option<Arc<Uploader>>,
    ) -> Self {
        Purges { node, reader, mailbox, requests, uploader, progress: Mutex::default() }
    }

    fn progress(&self) -> PurgeProgress {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the time of the latest purge that this node has completed.
    pub(crate) fn completed_before(&self) -> u64 {
        self.progress().before_ms
    }

    /// Returns whether this node has yet to carry out the last purge, on its disk or, as the leader, in the bucket.
    pub(super) fn is_pending(&self) -> bool {
        let in_bucket = self.node.engine.leading().and(self.uploader.as_ref()).map(|it| it.report.purge().before_ms);
        let before_ms = self.node.published.news_now().purged_before;
        self.completed_before() != before_ms || in_bucket.is_some_and(|done_ms| done_ms != before_ms)
    }

    /// Returns whether a member that has completed the purge `done_ms` has also carried out the purge `before_ms`.
    fn covers(&self, done_ms: u64, before_ms: u64) -> bool {
        // A later time than that of the latest purge is from before the cluster's time was set back.
        (before_ms..=self.node.published.news_now().purged_before).contains(&done_ms)
    }

    /// Returns the status warning about a purge that this node cannot carry out.
    pub(super) fn notice(&self) -> Option<String> {
        let problem =
            self.progress().problem.map(|why| format!("this node has not purged yet, and keeps trying: {why}"));
        problem.or_else(|| {
            let age = self.node.options.forget_after.filter(|_| self.node.engine.leading().is_some())?;
            let news = self.node.published.news_now();
            let ahead = Duration::from_millis(news.time_ms.saturating_sub(self.node.clock.now_ms()));
            (ahead > age / 4).then(|| {
                "--forget-after is late, because the cluster's time is ahead of this clock: run `conflux leader reset-time`".into()
            })
        })
    }

    /// Commits a purge, and waits for the members that answer.
    pub(crate) async fn purge(&self) -> Result<Purge, MemberError> {
        let is_converting = || self.node.published.news_now().is_converting;
        let patience = self.node.options.deadline;
        let answer_time = self.node.options.timing.election_timeout_max * 4;
        let catch_up = async || {
            self.reader.read_barrier(patience).await.map_err(|error| MemberError::Pending(patience, error.to_string()))
        };
        // The sweep after an upgrade copies the earlier states to the log, so a purge is complete only after it.
        let until = Instant::now() + SWEEP_WAIT_MAX;
        let is_unswept = loop {
            let was_converting = is_converting();
            self.requests
                .ask(self, kind::PURGE, Bytes::new(), Instant::now() + patience, patience, answer_time)
                .await?;
            catch_up().await?;
            if !was_converting && !is_converting() {
                break false;
            }
            while is_converting() && Instant::now() < until {
                sleep(ASK_PAUSE).await;
            }
            if is_converting() {
                break true;
            }
        };
        let before_ms = self.node.published.news_now().purged_before;
        let View { voters, learners, .. } = self.node.engine.view();
        let names = BTreeSet::from_iter(voters.into_iter().chain(learners).map(|member| member.name));
        let mut members = join_all(names.iter().map(|name| self.await_member(name, before_ms))).await;
        members.extend(self.await_bucket(before_ms).await);
        for member in members.iter_mut().filter(|_| is_unswept) {
            member.pending.get_or_insert_with(|| UNSWEPT.into());
        }
        Ok(Purge { before_ms, members })
    }

    async fn progress_of(&self, name: &NodeName) -> Option<PurgeProgress> {
        let answer = self.node.request(name, kind::PURGED, Bytes::new());
        let answer = timeout(self.node.options.timing.election_timeout_max, answer).await.ok()?.ok()?;
        conflux_core::plain_json::from_slice(&answer).ok()
    }

    /// Waits until the leader has purged the bucket. Returns `None` if this node has no continuous backup, and knows of none.
    async fn await_bucket(&self, before_ms: u64) -> Option<MemberPurge> {
        let begun = Instant::now();
        let mut location = self.node.options.keep.as_ref().map(|backup| backup.location());
        let pending = loop {
            let progress = match self.node.engine.view().leader {
                Some(leader) => self.progress_of(&leader.name).await,
                None => None,
            };
            let bucket = progress.map(|progress| progress.bucket);
            location = bucket.iter().flatten().map(|bucket| bucket.location.clone()).next().or(location);
            location.as_ref()?;
            match bucket {
                Some(Some(bucket)) if self.covers(bucket.before_ms, before_ms) => break None,
                Some(Some(BucketPurge { problem: Some(why), .. })) => break Some(why),
                Some(None) => break Some("the leader was started without the continuous backup".into()),
                _ if begun.elapsed() > WAIT_MAX => {
                    break Some("the leader is still uploading a base, or deleting the earlier objects".into());
                }
                _ => sleep(ASK_PAUSE).await,
            }
        };
        Some(MemberPurge { name: location?, pending, left: Vec::new() })
    }

    async fn await_member(&self, name: &NodeName, before_ms: u64) -> MemberPurge {
        let begun = Instant::now();
        let patience = self.node.options.timing.election_timeout_max;
        let mut heard = begun;
        let (pending, left) = loop {
            match self.progress_of(name).await {
                Some(PurgeProgress { before_ms: done, left, .. }) if self.covers(done, before_ms) => {
                    break (None, left);
                }
                Some(PurgeProgress { problem: Some(why), .. }) if begun.elapsed() > RETRY_PAUSE * 2 => {
                    break (Some(why), Vec::new());
                }
                Some(_) if begun.elapsed() > WAIT_MAX => {
                    break (Some("it is still catching up or writing".into()), Vec::new());
                }
                Some(_) => heard = Instant::now(),
                None if heard.elapsed() > patience * 3 => {
                    break (Some("it is down or unreachable".into()), Vec::new());
                }
                None => {}
            }
            sleep(ASK_PAUSE).await;
        };
        MemberPurge { name: name.to_string(), pending, left }
    }

    pub(super) fn answer_progress(&self, arrival: Arrival) {
        if let Some(reply) = arrival.reply {
            let progress =
                PurgeProgress { bucket: self.uploader.as_ref().map(|it| it.report.purge()), ..self.progress() };
            reply.send(serde_json::to_vec(&progress).expect("JSON can be written to memory").into());
        }
    }

    /// The task that carries out purges on this node and, while it leads, commits those of `forget_after`.
    pub(super) async fn follow_purges(self: Arc<Self>) {
        let age = self.node.options.forget_after;
        loop {
            let before_ms = self.node.published.news_now().purged_before;
            if before_ms != self.progress().before_ms {
                let forgotten = self.forget(before_ms).await;
                let progress = match forgotten {
                    Ok(left) => PurgeProgress { before_ms, left, ..PurgeProgress::default() },
                    Err(why) => PurgeProgress { problem: Some(why.to_string()), ..self.progress() },
                };
                let has_failed = progress.problem.is_some();
                *self.progress.lock().unwrap_or_else(PoisonError::into_inner) = progress;
                if has_failed {
                    sleep(RETRY_PAUSE).await;
                    // The other members must continue to forget.
                    self.purge_by_age().await;
                }
                continue;
            }
            let pause = age.map(|age| (age / 32).min(WAIT_MAX));
            tokio::select! {
                biased;
                () = self.node.published.purged.notified() => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => self.purge_by_age().await,
            }
        }
    }

    /// Commits a purge of everything older than three quarters of `forget_after`, about eight times in that period.
    async fn purge_by_age(&self) {
        let Some(age) = self.node.options.forget_after else { return };
        let news = self.node.published.news_now();
        let age_ms = age.as_millis() as u64;
        let Some(now_ms) = self.node.clock.deletion_time_ms(age) else { return };
        let before_ms = now_ms.saturating_sub(age_ms / 4 * 3);
        // Activity does not come from batches, so it makes no purge due.
        self.node.activity.forget_before(before_ms);
        let is_due =
            before_ms >= news.purged_before + age_ms / 8 && self.node.published.content_ms() >= news.purged_before;
        let has_batches = news.level.is_some();
        if is_due
            && has_batches
            && let Some(term) = self.node.engine.leading()
        {
            let mark = Mark { purge: Some(before_ms), ..Mark::default() };
            self.mailbox.commit_mark(term, mark, self.node.options.deadline).await;
        }
    }

    /// Removes everything from before `before_ms` from this node. Returns the paths that were left.
    async fn forget(&self, before_ms: u64) -> Result<Vec<String>, ForgetError> {
        let Handle { replica, engine, published, keeper, options, activity, tables, .. } = &*self.node;
        replica.forget_recent(before_ms);
        // Subscribers and followers that are slightly behind would otherwise need a whole state.
        sleep(options.timing.election_timeout_min).await;
        replica.forget_recent(before_ms);
        activity.forget_before(before_ms);
        if published.snapshot_purged_before() != before_ms {
            engine.snapshot_now().await.map_err(ForgetError::Log)?;
        }
        // A damaged file must not keep the others from being erased.
        let rows_erased = engine.erase_rows(before_ms).await;
        let is_old = |batch: &[u8]| replica.time_of_batch(batch).is_some_and(|time_ms| time_ms <= before_ms);
        engine.purge_through(&is_old).await.map_err(ForgetError::Log)?;
        let journal = keeper.journal().clone();
        let erased = off_task(keeper.journal(), move || journal.erase()).await;
        let mut left = erased.map_err(ForgetError::Interrupted)?.map_err(ForgetError::Disk)?;
        if let Some((directory, _)) = &options.kept_history {
            let replica = replica.clone();
            let removed = process::off_task(move || replica.forget_history(before_ms)).await;
            removed
                .map_err(|error| ForgetError::Interrupted(io::Error::other(error)))?
                .map_err(ForgetError::History)?;
            left.retain(|path| std::path::absolute(path).ok() != std::path::absolute(directory).ok());
        }
        let tables_purged = tables.purge(before_ms).await;
        restore_point::purge(&self.node, before_ms).await.map_err(ForgetError::Copies)?;
        rows_erased.map_err(ForgetError::Rooms)?;
        tables_purged.map_err(|why| ForgetError::Tables { why: why.to_string() })?;
        Ok(left.iter().map(|path| path.display().to_string()).collect())
    }
}

impl LeaderService for Purges {
    /// Commits a purge of all earlier batches. `Done` means only that it is committed: each node erases in `follow_purges`.
    fn answer<'a>(&'a self, _: Kind, _: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        async move {
            let not_done = || LeaderReply::NotLeading("the leader could not commit the purge".into());
            let Some(term) = self.node.engine.leading() else { return not_done() };
            let patience = self.node.options.timing.election_timeout_max * 2;
            match self.mailbox.commit_mark(term, Mark { purges: true, ..Mark::default() }, patience).await {
                true => LeaderReply::Done,
                false => not_done(),
            }
        }
        .boxed()
    }
}
