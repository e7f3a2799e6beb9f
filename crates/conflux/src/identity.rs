//! The persistent identity of a node: its incarnation (a random id for one life of its data), its cluster, and its
//! promise to found a cluster with certain other nodes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::{Container, Halt, Incarnation};

use crate::disk::{Change, Contents, DiskError, Journal};
use crate::message::{Message, Propose, Source};
use crate::stop::Stop;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) incarnation: Incarnation,
    /// The number of times the node was opened. It is part of generated request ids, so calls made before and after a
    /// restart have different ids.
    pub(crate) starts: u64,
    /// The proposal to found a cluster that this node has accepted. If `cluster` is that proposal's id, the initial
    /// membership must still be written to the Raft log.
    pub(crate) pledge: Option<Propose>,
    /// The last founding proposal that this node accepted and its proposer then reported as gone. If the proposer only
    /// lost its data, it may still have founded that cluster with the other founders, which then wait for this node.
    pub(crate) freed: Option<Propose>,
    /// The id of the node's cluster, or 0 for none.
    pub(crate) cluster: u64,
    /// The container version and code digest that the node joined with. This is the only record of them until the log
    /// has a batch.
    pub(crate) source: Option<Source>,
    /// Whether the cluster replicates its script along with the state, so that this node can get it from any member.
    pub(crate) is_carried: bool,
}

const VERSION: u8 = 2;
/// The encoding version written in place of `VERSION` when `is_carried` is set; the layout is the same. The previous
/// release of conflux cannot be a member of such a cluster.
const CARRIED: u8 = 3;
/// The older encoding version, which lacks `source`.
const VERSION_1: u8 = 1;

impl Identity {
    pub(crate) fn new(incarnation: Incarnation) -> Identity {
        Identity { incarnation, starts: 0, pledge: None, freed: None, cluster: 0, source: None, is_carried: false }
    }

    /// Returns the identity of a node that takes over this node's data. It inherits the cluster, but no accepted
    /// founding proposal. If the log is empty, the founding was never written, so it inherits nothing.
    pub(crate) fn successor(&self, incarnation: Incarnation, log_is_empty: bool) -> Identity {
        let Identity { cluster, source, is_carried, .. } = *self;
        let new = Identity::new(incarnation);
        if log_is_empty { new } else { Identity { cluster, source, is_carried, ..new } }
    }

    /// Returns the identity of a node that starts a new cluster from existing data.
    pub(crate) fn founder(incarnation: Incarnation, cluster: u64) -> Identity {
        Identity { cluster, ..Identity::new(incarnation) }
    }

    /// Fails if the container's version or code differs from what the node joined with. As leader, such a node would
    /// write batches that stop all other nodes.
    pub(crate) fn check_source<C: Container>(&self, container: &C) -> Result<(), Halt> {
        match self.source.filter(|_| self.cluster != 0 && !(self.is_carried && replicates_code(container))) {
            Some(joined) => Halt::maker(container, joined.version, joined.code).map(drop),
            None => Ok(()),
        }
    }

    /// Returns the proposal to found `cluster`, if it is the last one that this node accepted.
    pub(crate) fn promised(&self, cluster: u64) -> Option<&Propose> {
        self.pledge.as_ref().or(self.freed.as_ref()).filter(|propose| propose.id() == cluster)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(64);
        bytes.put_u8(if self.is_carried { CARRIED } else { VERSION });
        bytes.put_u64(self.incarnation.0);
        bytes.put_u64(self.starts);
        bytes.put_u64(self.cluster);
        for propose in [&self.pledge, &self.freed] {
            bytes.put_u8(u8::from(propose.is_some()));
            if let Some(propose) = propose {
                bytes.put_bytes(&propose.encode());
            }
        }
        bytes.put_u8(u8::from(self.source.is_some()));
        if let Some(source) = &self.source {
            source.write(&mut bytes);
        }
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Identity, CodecError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8("a version")?;
        if !matches!(version, CARRIED | VERSION | VERSION_1) {
            return Err(CodecError::invalid("the version of an identity", version));
        }
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        let starts = reader.u64("a count of starts")?;
        let cluster = reader.u64("a cluster's id")?;
        let mut propose = || match reader.flag("a pledge")? {
            true => Propose::decode(reader.bytes("a pledge")?).map(Some),
            false => Ok(None),
        };
        let pledge = propose()?;
        let freed = propose()?;
        let has_source = version != VERSION_1 && reader.flag("a source")?;
        let source = has_source.then(|| Source::read(&mut reader)).transpose()?;
        reader.end()?;
        Ok(Identity { incarnation, starts, pledge, freed, cluster, source, is_carried: version == CARRIED })
    }
}

/// Returns whether the container can switch to whichever script the cluster replicates. A Rust program can only run its
/// compiled-in versions.
pub(crate) fn replicates_code<C: Container>(container: &C) -> bool {
    container.edition().is_some() && container.other_version().is_none()
}

pub(crate) struct Keeper {
    identity: Mutex<Identity>,
    journal: Arc<dyn Journal>,
}

impl Keeper {
    /// Loads the identity from the disk, and durably increments its start count. `incarnation` is used only if the node
    /// is new or its data were `moved`.
    pub(crate) fn open(
        contents: &Contents,
        incarnation: Incarnation,
        journal: Arc<dyn Journal>,
    ) -> Result<Keeper, Stop> {
        let Contents { identity: saved, moved, entries, purged, snapshot, .. } = contents;
        let saved = saved.as_deref().map(Identity::decode).transpose();
        let saved = saved.map_err(|error| Stop::Contents("the identity".into(), error.to_string()))?;
        let mut identity = match saved {
            Some(identity) if *moved => {
                let is_empty = entries.is_empty() && purged.is_none() && snapshot.is_none();
                identity.successor(incarnation, is_empty)
            }
            Some(identity) => identity,
            None => Identity::new(incarnation),
        };
        identity.starts += 1;
        // Persist the count before it is used, so that two starts never share a session number.
        journal.write_now(Change::Identity(identity.encode()))?;
        Ok(Keeper { identity: Mutex::new(identity), journal })
    }

    fn lock(&self) -> MutexGuard<'_, Identity> {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self) -> Identity {
        self.lock().clone()
    }

    /// Reads and updates the identity atomically. The change is durable on return, so the node never announces
    /// something that a crash could undo. Blocking the task is acceptable because changes are rare.
    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut Identity) -> R) -> Result<R, DiskError> {
        let mut identity = self.lock();
        let mut changed = identity.clone();
        let result = change(&mut changed);
        if changed != *identity {
            self.journal.write_now(Change::Identity(changed.encode()))?;
            *identity = changed;
        }
        Ok(result)
    }

    pub(crate) fn journal(&self) -> &Arc<dyn Journal> {
        &self.journal
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use conflux_core::Digest;
    use proptest::prelude::*;

    use super::*;
    use crate::member::Member;

    fn identity() -> Identity {
        let founders = ["a", "b"].map(|name| Member { name: name.into(), incarnation: Incarnation(7) });
        let source = Source { version: 1, code: Digest(2) };
        let propose = Propose { founders: BTreeSet::from(founders), nonce: 9, source };
        let incarnation = Incarnation(1);
        let cluster = propose.id();
        Identity {
            incarnation,
            starts: 2,
            cluster,
            pledge: Some(propose),
            freed: None,
            source: Some(source),
            is_carried: false,
        }
    }

    #[test]
    fn an_old_identity_without_a_source_is_decoded() {
        let mut bytes = Identity { source: None, ..identity() }.encode().to_vec();
        // Version 1 ends before the flag for the source.
        assert_eq!((bytes[0], bytes.pop()), (VERSION, Some(0)));
        bytes[0] = VERSION_1;
        assert_eq!(Identity::decode(&bytes), Ok(Identity { source: None, ..identity() }));
    }

    #[test]
    fn an_identity_round_trips_and_truncation_fails() {
        for (is_carried, format) in [(false, VERSION), (true, CARRIED)] {
            let identity = Identity { is_carried, ..identity() };
            let bytes = identity.encode();
            assert_eq!((bytes[0], Identity::decode(&bytes)), (format, Ok(identity)));
            for length in 0..bytes.len() {
                assert!(Identity::decode(&bytes[..length]).is_err(), "cut at {length}");
            }
        }
    }

    #[test]
    fn a_successor_inherits_only_cluster_and_source() {
        let nothing_in_it = identity().successor(Incarnation(5), true);
        assert_eq!(nothing_in_it, Identity::new(Incarnation(5)));
        let member = identity().successor(Incarnation(5), false);
        assert_eq!(
            member,
            Identity { cluster: identity().cluster, source: identity().source, ..Identity::new(Incarnation(5)) }
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = Identity::decode(&bytes);
        }
    }
}
