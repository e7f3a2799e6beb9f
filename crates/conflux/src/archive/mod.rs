//! Backups, the continuous backup and incident files: writing them, reading them, and recovering a cluster from saved data.

pub(crate) mod backup;
mod changed_code;
pub(crate) mod import;
pub mod incident;
pub mod keep;
pub mod observe;
pub(crate) mod recover;
pub(crate) mod restore_point;
pub(crate) mod room_export;

/// The magic bytes of a backup, which distinguish it from an incident.
const BACKUP: &[u8; 8] = b"conflux\0";

/// The magic bytes of an incident.
const INCIDENT: &[u8; 8] = b"conflux\x01";
