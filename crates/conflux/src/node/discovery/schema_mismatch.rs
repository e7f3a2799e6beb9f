//! Refuses messages from programs whose container types have a different structure, and reports the differences.

use bytes::Bytes;
use conflux_core::{NodeName, Shape};

use crate::message::{Hello, Message, TheirShape};
use crate::node::discovery::Discovery;
use crate::wire::{Arrival, Head, kind};

/// Maximum size of a type description that is sent. With a larger one, peers still detect a mismatch by its hash, but
/// cannot list the differences.
const SHAPE_BYTES_MAX: usize = 1 << 20;

impl Discovery {
    /// Returns whether a message comes from a compatible program. If not, this function has already handled it.
    pub(crate) fn is_from_like(&self, arrival: &Arrival) -> bool {
        let Arrival { from, head, body, .. } = arrival;
        if head.kind == kind::SHAPE {
            self.on_shape(from, *head, body);
            return false;
        }
        // With `RESUME`, a restarted node asks the voters whether its data are complete. That does not depend on the program.
        if self.shapes.is_like(*head) || head.kind == kind::RESUME {
            return true;
        }
        // A different version or code is the more useful reason to report.
        let hello = Hello::decode(body).ok().filter(|_| head.kind == kind::HELLO);
        match hello.map(|hello| self.same_source(from, hello.source)) {
            Some(Err(refusal)) => self.meeting.refuse(from, refusal.to_string()),
            _ => self.send_shape(from),
        }
        false
    }

    /// Sends this node's type description to an incompatible node, unless it was sent to that node recently.
    fn send_shape(&self, to: &NodeName) {
        if self.shapes.record_contact(to) {
            let source = self.node.source();
            let shape = self.shapes.of_version(source.version).shape.encode();
            let shape = Some(shape).filter(|shape| shape.len() <= SHAPE_BYTES_MAX).unwrap_or_default();
            let theirs = TheirShape { source, shape };
            self.node.post(to, kind::SHAPE, theirs.encode());
        }
    }

    /// Compares an incompatible node's type description with this node's, and reports the differences in the status.
    fn on_shape(&self, from: &NodeName, head: Head, body: &Bytes) {
        if self.shapes.is_like(head) {
            return;
        }
        let Ok(TheirShape { source, shape }) = TheirShape::decode(body) else { return };
        if let Err(refusal) = self.same_source(from, source) {
            return self.meeting.refuse(from, refusal.to_string());
        }
        let me = &self.node.me().name;
        let shape = Some(shape).filter(|shape| shape.len() <= SHAPE_BYTES_MAX);
        let shape = shape.and_then(|shape| Shape::decode(&shape).ok());
        let mine = &self.shapes.of_version(self.node.source().version).shape;
        let differences = shape.map(|shape| mine.differences(me, &shape, from)).unwrap_or_default();
        let differences = if differences.is_empty() { "their types differ" } else { &differences };
        self.meeting.refuse(
            from,
            format!(
                "refused {from}: {from} and {me} run different programs under the same version ({}): {differences}. \
                 The cluster uses the program that a majority of the voters runs; restart the other nodes with that \
                 program. They keep their data",
                self.node.source().version
            ),
        );
        self.send_shape(from);
    }
}
