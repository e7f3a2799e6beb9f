//! Backups: portable copies of a cluster's committed data.

use std::sync::Arc;

use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::snapshot::carries_code;
use conflux_core::{Container, Digest, Index, Origins, RestoreError, Store};

use crate::archive::{BACKUP, INCIDENT};

const VERSION: u8 = 1;

/// A copy of a cluster's state, its index and the records that detect duplicate calls. The encoded form is protected by
/// a digest.
///
/// If a call was performed before the backup and is retried after a restore, it is recognized and not performed again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The id of the cluster that was backed up.
    pub cluster: u64,
    /// The generation of that cluster's history: an id that changes with each restore or recovery.
    pub generation: u64,
    /// The index of the state.
    pub index: Index,
    /// The state and its replicated metadata, in snapshot format.
    pub(crate) store: Vec<u8>,
}

impl Backup {
    /// Returns whether the backup includes the container's code as well as the state. See
    /// [`Container::edition`](crate::Container::edition).
    #[must_use]
    pub fn carries_code(&self) -> bool {
        carries_code(&self.store)
    }
}

/// An error from decoding or loading a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The bytes are not a backup.
    #[error("this is not a conflux backup: pass a file that `conflux backup` wrote")]
    Foreign(CodecError),
    /// The bytes are an incident file.
    #[error("this is an incident file, not a backup; use `conflux replay`")]
    Incident,
    /// The backup was written by a newer program.
    #[error("the backup has format {came}, but this program only reads formats up to {VERSION}: use a newer release")]
    Version {
        /// The backup's format version.
        came: u8,
    },
    /// The backup is truncated or corrupt.
    #[error("the backup is damaged: its digest is {came} but the recorded digest is {is}")]
    Damaged {
        /// The digest computed from the bytes.
        came: Digest,
        /// The digest stored in the backup.
        is: Digest,
    },
    /// The backup belongs to another container, or the restored state differs from the saved one.
    #[error("the backup cannot be used: {0}")]
    Restore(#[from] RestoreError),
}

impl Backup {
    /// Encodes the backup for storage.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.store.len() + 64);
        bytes.extend_from_slice(BACKUP);
        bytes.put_u8(VERSION);
        bytes.put_u64(self.cluster);
        bytes.put_u64(self.generation);
        bytes.put_u64(self.index.0);
        bytes.put_bytes(&self.store);
        let digest = Digest::of_bytes(&bytes);
        bytes.put_digest(digest);
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a backup, have a newer format, or are damaged.
    pub fn decode(bytes: &[u8]) -> Result<Backup, BackupError> {
        if bytes.starts_with(INCIDENT) {
            return Err(BackupError::Incident);
        }
        let mut reader = Reader::new(bytes);
        let foreign = BackupError::Foreign;
        let beginning = reader.take("the beginning of a backup", BACKUP.len()).map_err(foreign)?;
        if beginning != BACKUP {
            return Err(foreign(CodecError::invalid("the beginning of a backup", beginning.escape_ascii())));
        }
        match reader.u8("the format of a backup").map_err(foreign)? {
            VERSION => {}
            got => return Err(BackupError::Version { came: got }),
        }
        // Verify the digest before trusting any field. A truncated backup does not end with its digest.
        let body = bytes.len().saturating_sub(16);
        let got = Digest::of_bytes(&bytes[..body]);
        let is = Reader::new(&bytes[body..]).digest("the digest of a backup").map_err(foreign)?;
        if got != is {
            return Err(BackupError::Damaged { came: got, is });
        }
        let cluster = reader.u64("a cluster's id").map_err(foreign)?;
        let generation = reader.u64("a generation").map_err(foreign)?;
        let index = Index(reader.u64("an index").map_err(foreign)?);
        let store = reader.bytes("the store of a backup").map_err(foreign)?.to_vec();
        Ok(Backup { cluster, generation, index, store })
    }

    /// Decodes the backed-up state and its metadata into a `Store` for `container`.
    ///
    /// # Errors
    /// Fails if the backup belongs to another container, or the restored state differs from the saved one.
    pub fn store<C: Container>(&self, container: Arc<C>) -> Result<Store<C>, BackupError> {
        Ok(Store::restore(container, &self.store)?)
    }

    /// Returns the version and code of the container that was backed up, and the backup's index.
    ///
    /// # Errors
    /// Fails if the store has an unsupported format.
    pub fn origins(&self) -> Result<Origins, BackupError> {
        // No container is needed, because the header is the same for all of them.
        Ok(Origins::of_snapshot(&self.store)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup() -> Backup {
        Backup { cluster: 7, generation: 1, index: Index(300), store: vec![1, 2, 3] }
    }

    #[test]
    fn any_changed_or_missing_byte_is_detected() {
        let bytes = backup().encode();
        assert_eq!(Backup::decode(&bytes), Ok(backup()));
        for length in 0..bytes.len() {
            assert!(Backup::decode(&bytes[..length]).is_err(), "cut at {length}");
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Backup::decode(&changed).is_err(), "changed at {at}");
        }
        let mut longer = bytes;
        longer.push(0);
        assert!(Backup::decode(&longer).is_err());
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = Backup::decode(&bytes);
            let _ = Backup::decode(&[BACKUP.as_slice(), &[VERSION], &bytes].concat());
        }
    }

    #[test]
    fn an_incident_is_not_mistaken_for_a_backup() {
        assert!(matches!(Backup::decode(INCIDENT), Err(BackupError::Incident)));
        assert!(matches!(Backup::decode(b"something else"), Err(BackupError::Foreign(_))));
    }
}
