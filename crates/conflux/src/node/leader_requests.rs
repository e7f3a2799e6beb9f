//! Requests that only the leader can handle, such as a change of members or an upgrade.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::base::{process, watch};
use crate::fit::Misfit;
use crate::member::Member;
use crate::node::handle::Handle;
use crate::raft::Watcher;
use crate::wire::{Arrival, Kind, RequestError};

/// Maximum number of concurrent requests from other nodes.
const SERVED_MAX: usize = 64;

const DONE: &[u8] = &[0];
const REFUSED: u8 = 1;

/// The code of [`LeaderReply::Working`]. It starts the text of a refusal on the wire, because 0.1.14 knows no third answer.
const WORKING: char = '\u{2}';

/// An error from a membership change that failed or is not complete yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// The leader refused the change.
    #[error("refused: {0}")]
    Refused(String),
    /// No leader with a majority accepted the change before the deadline. It may still take effect.
    #[error("no leader accepted the change within {0:?}: {1}")]
    Deadline(Duration, String),
    /// The change is recorded and will be carried out, but did not complete before the deadline.
    #[error("the change is recorded, but did not complete within {0:?}: {1}")]
    Pending(Duration, String),
    /// The node is closed.
    #[error("the node is closed")]
    Closed,
}

#[derive(Clone)]
pub(crate) enum LeaderReply {
    Done,
    Refused(String),
    /// The new code of an upgrade does not fit. Another node gets this as `Refused`.
    Unfit(Misfit),
    /// The leader is working on the request, and has come this far. Ask again.
    Working(String),
    /// This node is not, or no longer, the leader. Ask another node.
    NotLeading(String),
}

impl LeaderReply {
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, LeaderReply::Refused(_) | LeaderReply::Unfit(_))
    }
}

/// A component that handles requests that only the leader can serve, such as membership changes or upgrades.
pub(crate) trait LeaderService: Send + Sync {
    fn answer<'a>(&'a self, kind: Kind, body: &'a [u8]) -> BoxFuture<'a, LeaderReply>;
}

/// Sends membership and upgrade requests to the leader, and serves those of other nodes while this node leads.
pub(crate) struct LeaderRequests {
    node: Arc<Handle>,
    served: Arc<Semaphore>,
}

impl LeaderRequests {
    pub(crate) fn new(node: Arc<Handle>) -> LeaderRequests {
        LeaderRequests { node, served: Arc::new(Semaphore::new(SERVED_MAX)) }
    }

    /// Sends a request to the current leader, and retries until a leader handles it. Each try may take `answer_time`.
    /// The request must be idempotent. If this node leads, `local` handles it. While the leader reports progress, the `deadline`
    /// stays `patience` ahead.
    pub(crate) async fn ask(
        &self,
        local: &dyn LeaderService,
        kind: Kind,
        body: Bytes,
        mut deadline: Instant,
        patience: Duration,
        answer_time: Duration,
    ) -> Result<(), MemberError> {
        let mut watcher = self.node.engine.watch();
        let mut why = "there is no leader".to_owned();
        while Instant::now() < deadline {
            let asked = match watcher.view().leader {
                None => LeaderReply::NotLeading("there is no leader".into()),
                Some(leader) if leader == *self.node.me() => self.answer(local, kind, &body).await,
                Some(leader) => {
                    let answer = self.node.request(&leader.name, kind, body.clone());
                    let mut watcher = self.node.engine.watch();
                    tokio::select! {
                        biased;
                        answer = timeout(answer_time, answer) => match answer {
                            Ok(Ok(answer)) if *answer == *DONE => LeaderReply::Done,
                            Ok(Ok(answer)) => match answer.split_first() {
                                Some((&REFUSED, why)) => LeaderReply::Refused(String::from_utf8_lossy(why).into_owned()),
                                _ => LeaderReply::Refused("the leader's response could not be decoded".into()),
                            },
                            Ok(Err(RequestError::Refused(text))) if text.starts_with(WORKING) => {
                                LeaderReply::Working(text[WORKING.len_utf8()..].into())
                            }
                            Ok(Err(error)) => LeaderReply::NotLeading(error.to_string()),
                            Err(_) => LeaderReply::NotLeading(format!("{} did not answer", leader.name)),
                        },
                        () = leads_no_more(&mut watcher, &leader) => {
                            LeaderReply::NotLeading(format!("{} is no longer the leader", leader.name))
                        }
                    }
                }
            };
            match asked {
                LeaderReply::Done => return Ok(()),
                LeaderReply::Refused(why) => return Err(MemberError::Refused(why)),
                LeaderReply::Unfit(misfit) => return Err(MemberError::Refused(misfit.to_string())),
                LeaderReply::Working(progress) => {
                    deadline = Instant::now() + patience;
                    why = progress;
                }
                LeaderReply::NotLeading(reason) => why = reason,
            }
            if self.node.stopped.borrow().is_some() {
                return Err(MemberError::Closed);
            }
            // Another leader may be known in a moment.
            let again = self.node.options.timing.heartbeat.min(deadline.saturating_duration_since(Instant::now()));
            if let Ok(Err(watch::Gone)) = timeout(again, watcher.changed()).await {
                return Err(MemberError::Closed);
            }
        }
        Err(MemberError::Deadline(patience, why))
    }

    /// Handles a request that another node sent to this node as its leader.
    pub(crate) fn serve(self: &Arc<Self>, service: Arc<dyn LeaderService>, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let Ok(permit) = self.served.clone().try_acquire_owned() else {
            return reply.refuse("too many membership changes are in progress");
        };
        let requests = self.clone();
        // Use a separate task: the commit depends on messages that this task must receive.
        process::spawn(async move {
            let _permit = permit;
            match requests.answer(&*service, arrival.head.kind, &arrival.body).await {
                LeaderReply::Done => reply.send(Bytes::from_static(DONE)),
                LeaderReply::Refused(why) => reply.send(refusal(&why)),
                LeaderReply::Unfit(misfit) => reply.send(refusal(&misfit.to_string())),
                LeaderReply::Working(progress) => reply.refuse(&format!("{WORKING}{progress}")),
                LeaderReply::NotLeading(why) => reply.refuse(&why),
            }
        });
    }

    async fn answer(&self, service: &dyn LeaderService, kind: Kind, body: &[u8]) -> LeaderReply {
        if !self.node.engine.leads_with_all() {
            return LeaderReply::NotLeading(format!("{} is not the leader, or is not ready yet", self.node.me().name));
        }
        service.answer(kind, body).await
    }
}

fn refusal(why: &str) -> Bytes {
    [&[REFUSED], why.as_bytes()].concat().into()
}

/// Waits until `leader` is no longer the known leader.
async fn leads_no_more(watcher: &mut Watcher, leader: &Member) {
    while watcher.view().leader.as_ref() == Some(leader) && watcher.changed().await.is_ok() {}
}
