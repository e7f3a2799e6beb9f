//! Replay protection: decides which signed frames are fresh and come from a live node. This module does no I/O and
//! reads no clock.
//!
//! A signature proves that a node of the cluster made an envelope, but not when. A recorded envelope could be replayed
//! to a node that has forgotten it or never received it. A node therefore accepts frames from a *life* (one attachment
//! of another node) only after that life has answered a challenge with a fresh nonce, and then only with increasing
//! sequence numbers.

use std::time::Duration;

use litemap::LiteMap;
use tokio::time::Instant;

use super::envelope::{Envelope, Kind, Life};
use crate::channel::{Message, Name};

/// How long to wait for a peer to answer a challenge before repeating it.
const CHALLENGE_PAUSE: Duration = Duration::from_millis(200);

/// The maximum number of nodes tracked.
const NODES_MAX: usize = 1024;

/// The action to take for an envelope.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum EnvelopeAction {
    /// Deliver this message.
    Deliver(Message),
    /// Send an envelope of this kind to this node, with this nonce.
    Reply(Kind, Name, u128),
    /// Another node already has this node's name, and objected when this node announced it.
    Taken,
    /// Another node wants this node's name. Holds that node's random ID.
    Claimed(Life),
    /// Nothing to do: the envelope is invalid, for another node, a replay, or not yet trusted.
    Nothing,
}

/// One node's replay protection: which peers have answered a challenge, and their latest sequence numbers.
pub(super) struct Trust {
    name: Name,
    life: Life,
    nodes: LiteMap<Name, PeerTrust>,
    /// Generates challenge nonces.
    draw: fn() -> u128,
}

/// The progress of one peer in proving that its messages are not replays.
#[derive(Default)]
struct PeerTrust {
    /// The random ID with which the peer last answered a challenge, and the latest sequence number seen under that ID.
    proven: Option<(Life, u64)>,
    /// The nonce of the pending challenge, and when it was last sent.
    challenge: Option<(u128, Instant)>,
}

impl Trust {
    pub(super) fn new(name: Name, life: Life, draw: fn() -> u128) -> Trust {
        Trust { name, life, nodes: LiteMap::new(), draw }
    }

    /// Decides what to do with an envelope whose signature is already verified.
    pub(super) fn judge(&mut self, envelope: Envelope, now: Instant) -> EnvelopeAction {
        let Envelope { kind, to, from, life, number, about, frame } = envelope;
        if to.as_ref().is_some_and(|to| *to != self.name) {
            return EnvelopeAction::Nothing;
        }
        if from == self.name {
            // This node's own envelope, echoed by the medium, or one from another node with the same name.
            return match kind {
                Kind::Claim if life != self.life => EnvelopeAction::Claimed(life),
                Kind::Taken if about == self.life && life != self.life => EnvelopeAction::Taken,
                _ => EnvelopeAction::Nothing,
            };
        }
        match kind {
            Kind::Challenge if to.is_some() => EnvelopeAction::Reply(Kind::Proof, from, about),
            Kind::Proof => {
                let known = self.known(&from);
                let asked = known.challenge.take_if(|(challenge, _)| *challenge == about).is_some();
                if asked && known.proven.is_none_or(|(proven, latest)| proven != life || latest < number) {
                    known.proven = Some((life, number));
                }
                EnvelopeAction::Nothing
            }
            Kind::Frame => {
                let draw = self.draw;
                let known = self.known(&from);
                match &mut known.proven {
                    Some((proven, latest)) if *proven == life => {
                        if number <= *latest {
                            return EnvelopeAction::Nothing;
                        }
                        *latest = number;
                        EnvelopeAction::Deliver(Message { from, frame })
                    }
                    _ => known.challenge(from, draw, now),
                }
            }
            Kind::Challenge | Kind::Claim | Kind::Taken => EnvelopeAction::Nothing,
        }
    }

    fn known(&mut self, name: &Name) -> &mut PeerTrust {
        if self.nodes.len() >= NODES_MAX && !self.nodes.contains_key(name) {
            // Evict an unproven node if there is one. An evicted node is challenged again when it next sends.
            let stale = self.nodes.iter().find(|(_, known)| known.proven.is_none()).or(self.nodes.iter().next());
            let stale = stale.map(|(name, _)| name.clone()).expect("the table is full");
            self.nodes.remove(&stale);
        }
        self.nodes.entry(name.clone()).or_default()
    }
}

impl PeerTrust {
    fn challenge(&mut self, from: Name, draw: fn() -> u128, now: Instant) -> EnvelopeAction {
        let challenge = match self.challenge {
            Some((_, when)) if now - when < CHALLENGE_PAUSE => return EnvelopeAction::Nothing,
            Some((challenge, _)) => challenge,
            None => draw(),
        };
        self.challenge = Some((challenge, now));
        EnvelopeAction::Reply(Kind::Challenge, from, challenge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Life = 0xa;
    const B: Life = 0xb;

    fn envelope(kind: Kind, to: Option<&str>, from: &str, life: Life, number: u64, about: Life) -> Envelope {
        let frame = if kind == Kind::Frame { format!("{life:x} {number}").into() } else { Default::default() };
        Envelope { kind, to: to.map(Into::into), from: from.into(), life, number, about, frame }
    }

    fn delivered(frame: &'static str) -> EnvelopeAction {
        EnvelopeAction::Deliver(Message { from: "a".into(), frame: frame.into() })
    }

    fn frame(life: Life, number: u64) -> Envelope {
        envelope(Kind::Frame, Some("b"), "a", life, number, 0)
    }

    fn proof(life: Life, number: u64, challenge: u128) -> Envelope {
        envelope(Kind::Proof, Some("b"), "a", life, number, challenge)
    }

    /// A node b whose nonce is 1 until the test replaces `draw`.
    fn trust() -> (Trust, Instant) {
        (Trust::new("b".into(), B, || 1), Instant::now())
    }

    fn asks(challenge: u128) -> EnvelopeAction {
        EnvelopeAction::Reply(Kind::Challenge, "a".into(), challenge)
    }

    #[test]
    fn frames_after_a_proof_are_accepted_once_in_order() {
        let (mut trust, now) = trust();
        assert_eq!(trust.judge(frame(A, 1), now), asks(1));
        assert_eq!(trust.judge(frame(A, 2), now), EnvelopeAction::Nothing, "asked a moment ago");
        trust.draw = || 2;
        assert_eq!(trust.judge(frame(A, 2), now + CHALLENGE_PAUSE), asks(1), "the same: an answer may be on its way");
        assert_eq!(trust.judge(proof(A, 3, 2), now), EnvelopeAction::Nothing);
        assert_eq!(trust.judge(frame(A, 4), now), EnvelopeAction::Nothing, "that was no answer");
        assert_eq!(trust.judge(proof(A, 3, 1), now), EnvelopeAction::Nothing);
        assert_eq!(trust.judge(frame(A, 1), now), EnvelopeAction::Nothing, "from before the proof");
        assert_eq!(trust.judge(frame(A, 4), now), delivered("a 4"));
        assert_eq!(trust.judge(frame(A, 4), now), EnvelopeAction::Nothing, "again");
        assert_eq!(trust.judge(frame(A, 6), now), delivered("a 6"));
        assert_eq!(trust.judge(frame(A, 5), now), EnvelopeAction::Nothing, "late");
        assert_eq!(trust.judge(envelope(Kind::Frame, None, "a", A, 7, 0), now), delivered("a 7"));
        assert_eq!(
            trust.judge(envelope(Kind::Frame, Some("c"), "a", A, 8, 0), now),
            EnvelopeAction::Nothing,
            "for another"
        );
    }

    #[test]
    fn frames_replayed_from_an_earlier_incarnation_are_refused() {
        let (mut trust, now) = trust();
        assert_eq!(trust.judge(frame(A, 4), now), asks(1));
        trust.judge(proof(A, 5, 1), now);
        assert_eq!(trust.judge(frame(A, 6), now), delivered("a 6"));
        // The sender restarts with a new life.
        trust.draw = || 2;
        assert_eq!(trust.judge(frame(0xa1, 1), now), asks(2));
        trust.judge(proof(0xa1, 2, 2), now);
        assert_eq!(trust.judge(frame(0xa1, 3), now), delivered("a1 3"));
        // Replay the earlier life's envelopes, including its proof, before and after a challenge.
        trust.draw = || 3;
        trust.judge(proof(A, 5, 1), now);
        assert_eq!(trust.judge(frame(A, 6), now), asks(3));
        trust.judge(proof(A, 5, 1), now);
        assert_eq!(trust.judge(frame(A, 7), now), EnvelopeAction::Nothing);
        // The live sender answers the challenge instead.
        trust.judge(proof(0xa1, 5, 3), now);
        assert_eq!(trust.judge(frame(0xa1, 4), now), EnvelopeAction::Nothing, "from before the proof");
        assert_eq!(trust.judge(frame(0xa1, 6), now), delivered("a1 6"));
    }

    #[test]
    fn a_late_proof_does_not_allow_replays() {
        let (mut trust, now) = trust();
        trust.judge(frame(A, 1), now);
        trust.judge(proof(A, 2, 1), now);
        trust.judge(frame(A, 9), now);
        trust.draw = || 2;
        assert_eq!(trust.judge(frame(0xa0, 1), now), asks(2));
        trust.judge(proof(A, 3, 2), now);
        assert_eq!(trust.judge(frame(A, 9), now), EnvelopeAction::Nothing, "again");
        assert_eq!(trust.judge(frame(A, 10), now), delivered("a 10"));
    }

    #[test]
    fn a_challenge_is_answered_with_a_proof() {
        let (mut trust, now) = trust();
        let ask = |to| envelope(Kind::Challenge, to, "a", A, 1, 9);
        assert_eq!(trust.judge(ask(Some("b")), now), EnvelopeAction::Reply(Kind::Proof, "a".into(), 9));
        assert_eq!(trust.judge(ask(Some("c")), now), EnvelopeAction::Nothing);
        assert_eq!(trust.judge(ask(None), now), EnvelopeAction::Nothing);
    }

    #[test]
    fn a_duplicate_name_is_distinguished_from_an_echo() {
        let (mut trust, now) = trust();
        assert_eq!(trust.judge(envelope(Kind::Claim, None, "b", B, 1, 0), now), EnvelopeAction::Nothing);
        assert_eq!(trust.judge(envelope(Kind::Claim, None, "b", 7, 1, 0), now), EnvelopeAction::Claimed(7));
        assert_eq!(trust.judge(envelope(Kind::Taken, Some("b"), "b", 7, 1, B), now), EnvelopeAction::Taken);
        assert_eq!(trust.judge(envelope(Kind::Taken, Some("b"), "b", 7, 1, 0xb0), now), EnvelopeAction::Nothing);
        assert_eq!(trust.judge(envelope(Kind::Frame, None, "b", B, 1, 0), now), EnvelopeAction::Nothing);
    }

    #[test]
    fn the_number_of_tracked_nodes_is_bounded() {
        let (mut trust, now) = trust();
        trust.judge(frame(A, 1), now);
        trust.judge(proof(A, 2, 1), now);
        for number in 0..2 * NODES_MAX {
            trust.judge(envelope(Kind::Frame, None, &format!("node {number}"), 1, 1, 0), now);
        }
        assert_eq!(trust.nodes.len(), NODES_MAX);
        assert_eq!(trust.judge(frame(A, 3), now), delivered("a 3"), "one that was proven stays");
    }
}
