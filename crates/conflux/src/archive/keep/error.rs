//! The errors of reading a continuous backup, and the times in them.

use std::io;
use std::time::Duration;

use conflux_core::codec::CodecError;
use conflux_core::{BatchError, Halt, Index, RestoreError};
use jiff::Timestamp;

use crate::archive::keep::bucket::BucketError;
use crate::base::duration::parse_duration;

/// An error from reading a continuous backup. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeepError {
    /// A request to the bucket has failed.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The bucket has no complete base.
    #[error("there is no backup at this location: check that it is the one that the nodes were given")]
    Empty,
    /// The backup does not reach back to the requested time.
    #[error("the earliest time that can be restored is {}", format_time(*earliest_ms))]
    TooEarly {
        /// The time of the first base.
        earliest_ms: u64,
    },
    /// The backup does not reach back to the requested index.
    #[error("the earliest index that can be restored is {first}")]
    IndexTooEarly {
        /// The index of the first base.
        first: Index,
    },
    /// The backup ends before the requested index.
    #[error("the latest index that can be restored is {last}")]
    IndexTooLate {
        /// The last index of the backup.
        last: Index,
    },
    /// The times in the backup contradict each other or the reader's clock, so the requested time names no single state.
    #[error(
        "the cluster's clock was wrong around that time, or this machine's clock is. The state of that time has an index \
         from {first} to {last}"
    )]
    Clock {
        /// The lowest index that the state can have.
        first: Index,
        /// The highest index that the state can have.
        last: Index,
    },
    /// The batches that lead to the requested time cannot be read.
    #[error("{problem}. The last time before that which can be restored is {}", format_time(*last_ms))]
    Gap {
        /// A description of what is missing or damaged.
        problem: String,
        /// The last time that can be restored.
        last_ms: u64,
    },
    /// An object is missing or damaged.
    #[error("the object {name} {problem}")]
    Object {
        /// The object's name.
        name: String,
        /// A description of what is wrong with it.
        problem: String,
    },
    /// None of the keys has sealed an object.
    #[error("the backup was sealed with the key {0}, which the key file lacks: pass the file that the nodes had")]
    Key(String),
    /// The container cannot load a base or apply a batch, or this build lacks the feature `keep`.
    #[error("this code cannot read the backup: {0}. Use the code that the cluster ran at that time")]
    Code(String),
    /// The scratch disk cannot be used.
    #[error("the scratch directory cannot be used: {0}")]
    Scratch(String),
    /// The objects are intact, but this program cannot turn them into a state. Only
    /// [`rebuild`](super::ContinuousBackup::rebuild) returns this. Other functions return its text as [`Code`](Self::Code).
    #[error("this code cannot read the backup: {0}. Use the code that the cluster ran at that time")]
    Rebuild(#[from] RebuildError),
}

impl KeepError {
    /// Turns `Rebuild` into `Code`, which the callers of released functions expect. The message stays the same.
    pub(super) fn without_source(self) -> KeepError {
        match self {
            KeepError::Rebuild(error) => KeepError::Code(error.to_string()),
            other => other,
        }
    }
}

/// The step that failed while a state was rebuilt from intact objects.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RebuildError {
    /// A base ends too early, or its header has an unknown format.
    #[error("reading the base at index {index}: {message}")]
    ReadBase {
        /// The index of the base.
        index: Index,
        /// The kind of the I/O error. That error itself can be neither cloned nor compared.
        kind: io::ErrorKind,
        /// The text of the I/O error.
        message: String,
    },
    /// The header of a base's sleeping rooms cannot be decoded.
    #[error("decoding the sleeping rooms of the base at index {index}: {source}")]
    DecodeRooms {
        /// The index of the base.
        index: Index,
        /// The decoder's error.
        source: CodecError,
    },
    /// The container cannot load the state of a base.
    #[error("loading the base at index {index}: {source}")]
    LoadBase {
        /// The index of the base.
        index: Index,
        /// The store's error.
        source: RestoreError,
    },
    /// A batch cannot be decoded.
    #[error("decoding the batch after index {index}: {source}")]
    DecodeBatch {
        /// The index that the state had reached.
        index: Index,
        /// The decoder's error.
        source: BatchError,
    },
    /// The container cannot apply a batch.
    #[error("applying the batch after index {index}: {source}")]
    ApplyBatch {
        /// The index that the state had reached.
        index: Index,
        /// The store's error.
        source: Halt,
    },
    /// The digest of a state cannot be computed.
    #[error("computing the digest at index {index}: {source}")]
    Digest {
        /// The index of the state.
        index: Index,
        /// The store's error.
        source: Halt,
    },
}

/// Formats milliseconds since 1970 as a time in UTC that [`parse_time`] accepts.
#[must_use]
pub fn format_time(time_ms: u64) -> String {
    let time = i64::try_from(time_ms).ok().and_then(|time_ms| Timestamp::from_millisecond(time_ms).ok());
    format!("{:.3}", time.unwrap_or(Timestamp::MAX))
}

/// Parses a time such as `2026-12-28T14:00Z`, or an age such as `24h`, into milliseconds since 1970.
///
/// # Errors
/// Fails if the text is neither, or the time is after `now_ms`.
pub fn parse_time(text: &str, now_ms: u64) -> Result<u64, String> {
    let of_age = |age: Duration| now_ms.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
    let age = parse_duration(text).ok().map(of_age);
    match age.or_else(|| u64::try_from(text.parse::<Timestamp>().ok()?.as_millisecond()).ok()) {
        Some(time_ms) if time_ms <= now_ms => Ok(time_ms),
        Some(_) => Err(format!("it is in the future, because the time is now {}", format_time(now_ms))),
        None => Err("write a time with its zone, as in 2026-12-28T14:00Z or 2026-12-28T15:00+01:00, or an age, as in \
            90m or 2d"
            .into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_rebuild_names_its_step_and_keeps_its_source() {
        use std::error::Error;

        let halt = Halt::Version { came: 2, is: 1 };
        let error = KeepError::from(RebuildError::ApplyBatch { index: Index(7), source: halt.clone() });
        assert!(error.to_string().contains(&format!("applying the batch after index 7: {halt}")), "{error}");
        let cause = error.source().and_then(|step| step.source());
        assert_eq!(cause.and_then(|cause| cause.downcast_ref::<Halt>()), Some(&halt));
    }

    #[test]
    fn times_need_a_zone_and_must_be_past() {
        let time_ms = 1_798_466_400_000;
        let now_ms = 1_798_552_800_000;
        for text in ["2026-12-28T14:00Z", "2026-12-28 15:00:00+01:00", "24h", "1d", &format_time(time_ms)] {
            assert_eq!(parse_time(text, now_ms), Ok(time_ms), "{text}");
        }
        for text in [
            "2026-12-28T14:00",
            "2026-12-28",
            "14:00:00",
            "1798466400",
            "2GB",
            "",
            "1969-01-01T00:00Z",
            "2027-01-01T00:00Z",
        ] {
            assert!(parse_time(text, now_ms).is_err(), "{text}");
        }
    }
}
