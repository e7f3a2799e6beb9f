//! The limit of a node's history on disk.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::base::duration::parse_duration;

const AGES: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];
const SIZES: [(&str, u64); 7] = [
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1000),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("B", 1),
];

/// How much of its past a node keeps on disk: an age, a size, or both. With both, the stricter one applies.
///
/// ```
/// # use conflux::timeline::HistoryLimit;
/// # use std::time::Duration;
/// assert_eq!("2h".parse(), Ok(HistoryLimit::age(Duration::from_secs(7200))));
/// assert_eq!("2GB, 168h".parse::<HistoryLimit>()?.to_string(), "7d,2GB");
/// assert!("100".parse::<HistoryLimit>().is_err());
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimit {
    pub(crate) age_s: Option<u64>,
    pub(crate) bytes: Option<u64>,
}

impl HistoryLimit {
    /// Keeps at least the calls and states of this period, in whole seconds.
    #[must_use]
    pub fn age(age: Duration) -> HistoryLimit {
        HistoryLimit { age_s: Some(age.as_secs().max(1)), bytes: None }
    }

    /// Keeps as much as fits in this many bytes, but always one state and the calls after it.
    #[must_use]
    pub fn bytes(bytes: u64) -> HistoryLimit {
        HistoryLimit { age_s: None, bytes: Some(bytes) }
    }
}

impl FromStr for HistoryLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<HistoryLimit, String> {
        let invalid = || {
            format!(
                "{text:?} is not a limit for the history: write an age (30m, 12h, 7d), a size (500MB, 2GB) or both (7d,2GB)"
            )
        };
        let mut limit = HistoryLimit { age_s: None, bytes: None };
        for part in text.split(',').map(str::trim) {
            let (field, value) = match parse_duration(part) {
                Ok(age) if age.subsec_nanos() == 0 => (&mut limit.age_s, age.as_secs()),
                _ => (&mut limit.bytes, parse_size(part).ok_or_else(invalid)?),
            };
            if value == 0 || field.is_some() {
                return Err(invalid());
            }
            *field = Some(value);
        }
        Ok(limit)
    }
}

/// Parses a size such as `500MB` into bytes.
fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, factor) = SIZES.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()))?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}

impl fmt::Display for HistoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write = |value: Option<u64>, units: &[(&str, u64)]| {
            let value = value?;
            units
                .iter()
                .find(|(_, factor)| value % factor == 0)
                .map(|(unit, factor)| format!("{}{unit}", value / factor))
        };
        let parts: Vec<String> = write(self.age_s, &AGES).into_iter().chain(write(self.bytes, &SIZES)).collect();
        f.write_str(&parts.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_has_one_age_and_one_size_at_most() {
        for (text, shown) in [("1.5h", "90m"), ("1d12h, 500mb", "36h,500MB"), ("1GiB", "1GiB")] {
            assert_eq!(text.parse::<HistoryLimit>().map(|limit| limit.to_string()), Ok(shown.to_owned()));
        }
        for text in ["", "0s", "0B", "500ms", "500M", "1d,2h", "1GB,2GB", "1,5h"] {
            assert!(text.parse::<HistoryLimit>().is_err(), "{text}");
        }
    }
}
