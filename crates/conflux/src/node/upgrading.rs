//! The upgrade that this leader was asked for, on its way to the sequencer; and the messages of upgrades.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::edition::NOTE_BYTES_MAX;
use conflux_core::level::FORMAT_LEVEL_MIN;
use conflux_core::{Index, NodeName, Upgrade};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::message::{Message, Source};
use crate::node::marks::Mark;

/// The most methods that a node names, and members that an upgrade goes without.
const NAMES_MAX: usize = 1024;

/// A longer name of a method is cut off where it is compared.
const NAME_BYTES_MAX: usize = 256;

/// The longest text about a deploy.
const NEWS_BYTES_MAX: usize = 4096;

/// The container that this node was started with.
pub(crate) struct StartedWith {
    pub(crate) source: Source,
    /// Whether it runs what the history carries.
    pub(crate) follows: bool,
    pub(crate) methods: Vec<String>,
}

/// The answer to [`kind::EDITION`](crate::wire::kind::EDITION). Releases that know no editions do not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    /// What the node was started with.
    pub(crate) source: Source,
    /// Whether it runs what the history carries.
    pub(crate) follows: bool,
    /// Whether its start counts as a part of a deploy.
    pub(crate) is_fresh: bool,
    /// The methods of the script that its history carries; none where it carries no script.
    pub(crate) methods: Vec<String>,
    /// The highest format level that both it and the asking node support. The lowest is not sent: earlier releases would refuse the field.
    pub(crate) level: u8,
}

/// How far a deploy is, for the status of nodes that cannot see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeployNews {
    /// It holds while the cluster runs this.
    pub(crate) running: Source,
    pub(crate) text: String,
}

/// "Let the cluster go on with this edition": to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UpgradeWanted {
    /// The same in each copy of a request.
    pub(crate) id: u64,
    /// What it was tested on.
    pub(crate) from: Source,
    /// The index since which the cluster ran that. It may run the same code again later, after `--back`.
    pub(crate) since: Index,
    /// What `code` is.
    pub(crate) to: Source,
    pub(crate) code: Bytes,
    pub(crate) by: String,
    pub(crate) note: String,
    /// These need not be able to go on with it.
    pub(crate) without: Vec<NodeName>,
}

impl Message for DeployNews {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.running.write(bytes);
        bytes.put_bytes(cut(&self.text, NEWS_BYTES_MAX));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(DeployNews { running: Source::read(reader)?, text: reader.text("news of a deploy", NEWS_BYTES_MAX)?.into() })
    }
}

fn cut(text: &str, bytes_max: usize) -> &[u8] {
    &text.as_bytes()[..text.floor_char_boundary(bytes_max)]
}

impl Message for Offer {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.source.write(bytes);
        bytes.put_u8(u8::from(self.follows));
        bytes.put_u8(u8::from(self.is_fresh));
        bytes.put_varint(self.methods.len().min(NAMES_MAX) as u64);
        for method in self.methods.iter().take(NAMES_MAX) {
            bytes.put_bytes(cut(method, NAME_BYTES_MAX));
        }
        if self.level > FORMAT_LEVEL_MIN {
            bytes.put_u8(self.level);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let (source, follows) = (Source::read(reader)?, reader.flag("whether it follows the history")?);
        let is_fresh = reader.flag("whether its start counts")?;
        let count = reader.count("the methods of a node", 1)?;
        if count > NAMES_MAX {
            return Err(CodecError::invalid("the methods of a node", count));
        }
        let method = |_| reader.text("a method's name", NAME_BYTES_MAX).map(str::to_owned);
        let methods = (0..count).map(method).collect::<Result<_, _>>()?;
        let level = if reader.left() == 0 { FORMAT_LEVEL_MIN } else { reader.u8("a format level")? };
        Ok(Offer { source, follows, is_fresh, methods, level })
    }
}

impl Message for UpgradeWanted {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.id);
        bytes.put_u64(self.since.0);
        self.from.write(bytes);
        self.to.write(bytes);
        bytes.put_bytes(&self.code);
        bytes.put_bytes(self.by.as_bytes());
        bytes.put_bytes(self.note.as_bytes());
        bytes.put_varint(self.without.len() as u64);
        for name in &self.without {
            bytes.put_bytes(name.as_bytes());
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let id = reader.u64("the id of an upgrade")?;
        let since = Index(reader.u64("the index of an edition")?);
        let (from, to) = (Source::read(reader)?, Source::read(reader)?);
        let code = Bytes::copy_from_slice(reader.bytes("an edition")?);
        let by = reader.text("who upgrades", NOTE_BYTES_MAX)?.to_owned();
        let note = reader.text("the note of an upgrade", NOTE_BYTES_MAX)?.to_owned();
        let count = reader.count("the members that an upgrade goes without", 2)?;
        if count > NAMES_MAX {
            return Err(CodecError::invalid("the members that an upgrade goes without", count));
        }
        let without = (0..count).map(|_| reader.node_name()).collect::<Result<_, _>>()?;
        Ok(UpgradeWanted { id, from, since, to, code, by, note, without })
    }
}

/// An upgrade that may be proposed, if the fork still runs what it was tested on.
pub(crate) struct ReadyUpgrade {
    /// The term in which the members were asked.
    pub(crate) term: u64,
    pub(crate) from: Source,
    pub(crate) since: Index,
    pub(crate) upgrade: Upgrade,
    /// Only if nothing is lost.
    pub(crate) is_careful: bool,
    pub(crate) mark: Mark,
    /// Told once it is applied, or why it is refused. Dropped where the leadership ends before.
    pub(crate) answer: oneshot::Sender<Result<(), String>>,
}

pub(crate) struct Upgrading {
    /// One at a time: the next one sees what became of this one. Holds the last requests that were refused, and why.
    pub(super) alone: tokio::sync::Mutex<VecDeque<(u64, String)>>,
    /// Held while voters change, and from asking the members until an upgrade is applied: no voter goes unasked.
    pub(super) voters: tokio::sync::Mutex<()>,
    /// The index of the last upgrade before this node's start, once it has caught up.
    pub(super) started_after: OnceLock<Index>,
    /// The latest news from another node, and when it came.
    pub(super) heard: Mutex<Option<(DeployNews, Instant)>>,
    /// This node wrote the first batch below the highest format level, only because a member did not answer.
    pub(super) is_level_overdue: AtomicBool,
    ready: Mutex<Option<ReadyUpgrade>>,
    wake: Arc<Notify>,
    /// What is to be said of a deploy that is under way.
    pub(crate) notice: Notice,
}

impl Upgrading {
    pub(crate) fn new(wake: Arc<Notify>) -> Upgrading {
        Upgrading {
            alone: tokio::sync::Mutex::default(),
            voters: tokio::sync::Mutex::default(),
            started_after: OnceLock::new(),
            heard: Mutex::default(),
            is_level_overdue: AtomicBool::new(false),
            ready: Mutex::default(),
            wake,
            notice: Notice::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<ReadyUpgrade>> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, ready: ReadyUpgrade) {
        *self.lock() = Some(ready);
        self.wake.notify_one();
    }

    pub(crate) fn take(&self) -> Option<ReadyUpgrade> {
        self.lock().take()
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Digest;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn messages_are_read_back() {
        let source = Source { version: 2, code: Digest(9) };
        let long = "ä".repeat(NAME_BYTES_MAX);
        let mut offer =
            Offer { source, follows: true, is_fresh: false, methods: vec!["add".to_owned(), long], level: 3 };
        let bytes = offer.encode();
        offer.methods[1].truncate(NAME_BYTES_MAX);
        assert_eq!(Offer::decode(&bytes), Ok(offer));
        let news = DeployNews { running: source, text: "c is missing".into() };
        assert_eq!(DeployNews::decode(&news.encode()), Ok(news));
        let (from, to) = (Source { version: 1, ..source }, source);
        let code = Bytes::from_static(b"code");
        let wanted = UpgradeWanted {
            id: 7,
            from,
            since: Index(3),
            to,
            code,
            by: "ops".into(),
            note: "why".into(),
            without: vec!["c".into()],
        };
        assert_eq!(UpgradeWanted::decode(&wanted.encode()), Ok(wanted));
    }

    proptest! {
        #[test]
        fn hostile_bytes_are_errors(bytes: Vec<u8>) {
            let _ = Offer::decode(&bytes);
            let _ = DeployNews::decode(&bytes);
            let _ = UpgradeWanted::decode(&bytes);
        }
    }
}
