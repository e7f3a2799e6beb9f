//! The messages that nodes exchange for upgrades and rolling deploys, and their encoding.

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::edition::NOTE_BYTES_MAX;
use conflux_core::level::FORMAT_LEVEL_MIN;
use conflux_core::{Index, NodeName};

use crate::message::{Message, Source};
use crate::tables::UpgradeKey;

/// Maximum number of methods in an `Offer`, and of members that an upgrade excludes.
const NAMES_MAX: usize = 1024;

/// Maximum length of a method name in an `Offer`. Longer names are truncated.
const NAME_BYTES_MAX: usize = 256;

/// Maximum length of `DeployNews::text`.
const NEWS_BYTES_MAX: usize = 4096;

/// A node's report of the code that it was started with and can run: the answer to
/// [`kind::EDITION`](crate::wire::kind::EDITION).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    /// The container version and code digest that the node was started with.
    pub(crate) source: Source,
    /// Whether the node can switch to whichever script the cluster replicates.
    pub(crate) replicates_code: bool,
    /// Whether the code that the node was started with may trigger an automatic upgrade. A script may not if the
    /// cluster was upgraded after the node's start.
    pub(crate) is_fresh: bool,
    /// The methods of the script that the node's cluster replicates; empty if it replicates none.
    pub(crate) methods: Vec<String>,
    /// The highest version of the disk and message formats that both nodes support. It is sent only if the request
    /// names a version.
    pub(crate) level: u8,
    /// The number of feature bytes that the answer repeats from the request. A leader of 0.1.14 asks for two, and
    /// refuses new kinds of room and changed tables or selects unless every member confirms them.
    pub(crate) features: usize,
}

/// The progress of a rolling deploy, sent so that nodes not yet restarted with the new code can show it in their
/// status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeployNews {
    /// The code that the cluster ran when this report was sent. The report is obsolete once it runs other code.
    pub(crate) running: Source,
    pub(crate) text: String,
}

/// Asks the leader to upgrade the cluster to the container code in `code`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UpgradeWanted {
    /// A random id by which the leader recognizes duplicates of this request.
    pub(crate) id: u64,
    /// The version and digest of the code that the upgrade was tested on, which the cluster must still run.
    pub(crate) from: Source,
    /// The index since which the cluster has run `from`. It is needed because the same code may run again after a
    /// rollback.
    pub(crate) since: Index,
    /// The version and digest of `code`.
    pub(crate) to: Source,
    pub(crate) code: Bytes,
    pub(crate) by: String,
    pub(crate) note: String,
    /// The members that need not be able to run the new code.
    pub(crate) without: Vec<NodeName>,
    /// Whether a finding in a sleeping room refuses the upgrade. Needs format level 8.
    pub(crate) is_checked: bool,
}

/// Asks a member to prepare the tables of the container code in `code`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PreparationWanted {
    pub(crate) key: UpgradeKey,
    pub(crate) code: Bytes,
}

impl Message for UpgradeKey {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.since.0);
        self.to.write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(UpgradeKey { since: Index(reader.u64("the index of an edition")?), to: Source::read(reader)? })
    }
}

impl Message for PreparationWanted {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.key.write(bytes);
        bytes.put_bytes(&self.code);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let key = UpgradeKey::read(reader)?;
        Ok(PreparationWanted { key, code: Bytes::copy_from_slice(reader.bytes("an edition")?) })
    }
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
        bytes.put_u8(u8::from(self.replicates_code));
        bytes.put_u8(u8::from(self.is_fresh));
        bytes.put_varint(self.methods.len().min(NAMES_MAX) as u64);
        for method in self.methods.iter().take(NAMES_MAX) {
            bytes.put_bytes(cut(method, NAME_BYTES_MAX));
        }
        if self.level > FORMAT_LEVEL_MIN {
            bytes.put_u8(self.level);
            bytes.extend(std::iter::repeat_n(1, self.features));
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let source = Source::read(reader)?;
        let replicates_code = reader.flag("whether it follows the history")?;
        let is_fresh = reader.flag("whether its start counts")?;
        let count = reader.count("the methods of a node", 1)?;
        if count > NAMES_MAX {
            return Err(CodecError::invalid("the methods of a node", count));
        }
        let method = |_| reader.text("a method's name", NAME_BYTES_MAX).map(str::to_owned);
        let methods = (0..count).map(method).collect::<Result<_, _>>()?;
        let level = if reader.left() == 0 { FORMAT_LEVEL_MIN } else { reader.u8("a format level")? };
        let mut features = 0;
        while reader.left() > 0 && reader.flag("whether it can run a feature")? {
            features += 1;
        }
        Ok(Offer { source, replicates_code, is_fresh, methods, level, features })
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
        if self.is_checked {
            bytes.put_u8(1);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let id = reader.u64("the id of an upgrade")?;
        let since = Index(reader.u64("the index of an edition")?);
        let from = Source::read(reader)?;
        let to = Source::read(reader)?;
        let code = Bytes::copy_from_slice(reader.bytes("an edition")?);
        let by = reader.text("the author of an upgrade", NOTE_BYTES_MAX)?.to_owned();
        let note = reader.text("the note of an upgrade", NOTE_BYTES_MAX)?.to_owned();
        let count = reader.count("the members that an upgrade goes without", 2)?;
        if count > NAMES_MAX {
            return Err(CodecError::invalid("the members that an upgrade goes without", count));
        }
        let without = (0..count).map(|_| reader.node_name()).collect::<Result<_, _>>()?;
        let is_checked = reader.left() > 0 && reader.flag("whether sleeping rooms are checked")?;
        Ok(UpgradeWanted { id, from, since, to, code, by, note, without, is_checked })
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Digest;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn messages_round_trip() {
        let source = Source { version: 2, code: Digest(9) };
        let long = "ä".repeat(NAME_BYTES_MAX);
        let mut offer = Offer {
            source,
            replicates_code: true,
            is_fresh: false,
            methods: vec!["add".to_owned(), long],
            level: 3,
            features: 2,
        };
        let bytes = offer.encode();
        offer.methods[1].truncate(NAME_BYTES_MAX);
        assert_eq!(Offer::decode(&bytes), Ok(offer));
        let news = DeployNews { running: source, text: "c is missing".into() };
        assert_eq!(DeployNews::decode(&news.encode()), Ok(news));
        let from = Source { version: 1, ..source };
        let to = source;
        let code = Bytes::from_static(b"code");
        let preparation = PreparationWanted { key: UpgradeKey { since: Index(3), to }, code: code.clone() };
        assert_eq!(PreparationWanted::decode(&preparation.encode()), Ok(preparation));
        let wanted = UpgradeWanted {
            id: 7,
            is_checked: false,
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
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = Offer::decode(&bytes);
            let _ = DeployNews::decode(&bytes);
            let _ = UpgradeWanted::decode(&bytes);
            let _ = PreparationWanted::decode(&bytes);
        }
    }
}
