//! Receives messages from other nodes, and dispatches them to their handlers.

use std::sync::Arc;

use bytes::Bytes;

use crate::base::process;
use crate::base::responder_pool::ResponderPool;
use crate::channel::Inbox;
use crate::message::{Calls, Compared, DecidedCalls, Expect, HeldNotice, Message, NamedCalls, Predicted, StateWanted};
use crate::node::cold_store;
use crate::node::core::Core;
use crate::node::inspection;
use crate::node::keep::NoBackup;
use crate::node::presence::report::PresenceReport;
use crate::raft::Engine;
use crate::signals::SignalMessage;
use crate::wire::{Arrival, Wire, kind};

impl Core {
    /// Handles peers' responses directly in the delivering task, which is faster than waking another task. Deliveries
    /// from another simulated process are excluded, because this process may be paused.
    fn handle_inline(self: &Arc<Self>, inbox: &Inbox) {
        let core = Arc::downgrade(self);
        let process = process::current();
        inbox.handle_inline(move |message| {
            let core = core.upgrade().filter(|_| Wire::is_whole_answer(&message) && process::current() == process);
            let Some(core) = core else { return Some(message) };
            let from = message.from.clone();
            if core.node.wire.accept(message).is_ok() {
                core.health.quorum.record_contact(&from);
            }
            None
        });
    }

    /// The task that receives messages in order and answers them.
    pub(crate) async fn receive_messages(self: Arc<Self>, mut inbox: Inbox) {
        self.handle_inline(&inbox);
        let engine = self.node.engine.clone();
        let mut answers = ResponderPool::new(move || engine.responder());
        loop {
            tokio::select! {
                biased;
                message = inbox.recv() => {
                    let Some(message) = message else { return };
                    let from = message.from.clone();
                    let chunk_of = Wire::kind_of_chunk(&message);
                    let accepted = self.node.wire.accept(message);
                    let arrival = match accepted {
                        Ok(Some(arrival)) if self.discovery.is_from_like(&arrival) => arrival,
                        Ok(Some(_)) => continue,
                        Ok(None) => {
                            // Responses count as contact too: in an idle cluster, a leader receives nothing else.
                            self.health.quorum.record_contact(&from);
                            if chunk_of.is_some_and(|kind| self.node.engine.on_chunk(&from, kind)) {
                                self.node.post(&from, kind::RECEIVING, Bytes::new());
                            }
                            continue;
                        }
                        Err(error) => {
                            tracing::debug!("a frame was refused: {error}");
                            continue;
                        }
                    };
                    self.health.quorum.record_contact(&from);
                    self.discovery.welcome(arrival.head.cluster);
                    let bytes = arrival.body.len();
                    if !Engine::answers(arrival.head.kind) {
                        self.handle(arrival);
                    } else if answers.has_capacity(bytes) {
                        answers.begin(bytes, arrival);
                    } else {
                        // The sender treats the message as lost and resends it.
                        tracing::debug!("a message from {from} was dropped: too many requests are waiting for a response");
                    }
                }
                () = answers.next() => {}
            }
        }
    }

    fn handle(&self, arrival: Arrival) {
        let cluster = self.node.cluster();
        match arrival.head.kind {
            kind::HELLO | kind::PROPOSE | kind::IS_ON | kind::JOIN => self.discovery.meet(arrival),
            // All other messages are only for members of the same cluster.
            _ if cluster == 0 || arrival.head.cluster != cluster => {}
            kind::EDITION => self.upgrades.answer_edition(arrival),
            kind::DEPLOY => self.upgrades.on_deploy_news(&arrival),
            kind::PREPARE => self.upgrades.answer_preparation(arrival),
            kind::DISCARD => self.upgrades.on_discard(&arrival),
            kind::RECEIVING => self.node.engine.is_receiving(&arrival.from),
            kind::RESUME => self.membership.answer_resume(arrival),
            kind::OLDER => self.membership.on_outdated(&arrival),
            kind::ROSTER | kind::HAND_OVER => self.requests.serve(self.membership.clone(), arrival),
            kind::UPGRADE | kind::LEVEL => self.requests.serve(self.upgrades.clone(), arrival),
            kind::PURGE => self.requests.serve(self.purges.clone(), arrival),
            kind::BASE => match &self.uploader {
                Some(uploader) => self.requests.serve(uploader.clone(), arrival),
                None => self.requests.serve(Arc::new(NoBackup), arrival),
            },
            kind::CLOCK => self.clocks.answer_clock(arrival),
            kind::RESET_TIME => self.requests.serve(self.clocks.clone(), arrival),
            kind::HOLD | kind::PUT | kind::PIECE => self.requests.serve(self.repairs.clone(), arrival),
            kind::ROWS => cold_store::answer_rows(&self.node, arrival),
            kind::PURGED => self.purges.answer_progress(arrival),
            kind::KEPT => {
                if let Some(reply) = arrival.reply {
                    let location = self.uploader.as_ref().and_then(|uploader| uploader.report.current_location());
                    reply.send(location.unwrap_or_default().into());
                }
            }
            kind::CALLS => {
                if let Ok(calls) = Calls::decode(&arrival.body)
                    && calls.session.node == arrival.from
                    // The origin resends them to the leader. Queued on a follower, they would only use memory.
                    && self.node.engine.leading().is_some()
                {
                    self.mailbox.inbound.push(calls, arrival.body.len());
                }
            }
            kind::EXPECT => {
                if let Ok(Expect { session, next }) = Expect::decode(&arrival.body) {
                    self.node.calls.rewind(Some(&session), Some(next));
                }
            }
            kind::LEADING => self.node.calls.rewind(None, None),
            kind::DECIDED => {
                if let Ok(DecidedCalls { session, first, places }) = DecidedCalls::decode(&arrival.body) {
                    self.node.calls.decided(&session, first, &places);
                }
            }
            kind::POSTPONED => {
                if let Ok(calls) = NamedCalls::decode(&arrival.body) {
                    self.node.calls.postponed(&calls);
                }
            }
            kind::HELD => {
                if let Ok(notice) = HeldNotice::decode(&arrival.body) {
                    self.node.calls.held(&notice);
                }
            }
            kind::WITHDRAWN => {
                if let Ok(calls) = NamedCalls::decode(&arrival.body)
                    && calls.session.node == arrival.from
                {
                    self.mailbox.inbound.push_withdrawn(calls);
                }
            }
            kind::PREDICTED => {
                if let Ok(Predicted { session, number, verdict }) = Predicted::decode(&arrival.body) {
                    self.node.calls.predicted(&session, number, &verdict);
                }
            }
            kind::PRESENCE => {
                if let Ok(report) = PresenceReport::decode(&arrival.body) {
                    self.attendance.on_presence_report(&arrival.from, report);
                }
            }
            kind::PRESENCE_WANTED => self.attendance.send_whole_list(),
            kind::JOBS => self.answer_jobs(arrival),
            kind::FILES => self.files.answer(arrival),
            kind::OPEN_VIEWS => self.open_views.answer(arrival),
            kind::INSPECT => inspection::answer(&self.node, arrival),
            kind::SIGNALS => {
                if let Ok(message) = SignalMessage::decode(&arrival.body) {
                    self.node.signals.receive(&arrival.from, message);
                }
            }
            kind::COMPARED => {
                if let Ok(compared) = Compared::decode(&arrival.body) {
                    self.divergence.on_compared(arrival.from, compared);
                }
            }
            kind::DIGEST_AT => self.divergence.answer_digest(arrival),
            kind::STATE_WANTED => {
                if let Ok(wanted) = StateWanted::decode(&arrival.body) {
                    self.divergence.give_state(arrival.from, wanted);
                }
            }
            kind::RESHAPED => {
                if let Ok(StateWanted { incarnation }) = StateWanted::decode(&arrival.body) {
                    self.divergence.on_reshaped(arrival.from, incarnation);
                }
            }
            other => tracing::debug!("got a message of unknown kind {other:?} from {}", arrival.from),
        }
    }
}
