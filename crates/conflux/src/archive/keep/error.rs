//! The errors of reading a continuous backup, and the times in them.

use std::time::Duration;

use jiff::Timestamp;

use crate::archive::keep::bucket::BucketError;
use crate::disk::history::limit::HistoryLimit;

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
    /// The container cannot load a base or apply a batch.
    #[error("this code cannot read the backup: {0}. Use the code that the cluster ran at that time")]
    Code(String),
    /// The scratch disk cannot be used.
    #[error("the scratch directory cannot be used: {0}")]
    Scratch(String),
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
    let age = text.parse::<HistoryLimit>().ok().and_then(HistoryLimit::only_age).map(of_age);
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
    fn times_need_a_zone_and_must_be_past() {
        let time_ms = 1_798_466_400_000;
        let now_ms = 1_798_552_800_000;
        for text in ["2026-12-28T14:00Z", "2026-12-28 15:00:00+01:00", "24h", "1d", &format_time(time_ms)] {
            assert_eq!(parse_time(text, now_ms), Ok(time_ms), "{text}");
        }
        for text in
            ["2026-12-28T14:00", "2026-12-28", "1798466400", "2GB", "", "1969-01-01T00:00Z", "2027-01-01T00:00Z"]
        {
            assert!(parse_time(text, now_ms).is_err(), "{text}");
        }
    }
}
