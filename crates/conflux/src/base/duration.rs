//! Parses the durations in options and commands.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// The error for a text that is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "times are written with their unit, which is ms, s, m, h or d, as in 300ms, 1.5s or 1d12h; a number of days must \
     be whole"
)]
pub struct NotADuration;

/// Parses a duration such as `300ms`, `1.5s`, `7d` or `1h30m`. A day has 24 hours.
///
/// # Errors
/// Fails for a number without a unit, for a negative duration, and for months and years, whose lengths vary.
pub fn parse_duration(text: &str) -> Result<Duration, NotADuration> {
    // The library reads 14:00:00 as 14 hours, but the operator of a restore would mean a time of day.
    if text.contains(':') {
        return Err(NotADuration);
    }
    let span = SpanParser::new().parse_span(text.trim()).map_err(|_| NotADuration)?;
    let signed = span.to_duration(SpanRelativeTo::days_are_24_hours()).map_err(|_| NotADuration)?;
    Duration::try_from(signed).map_err(|_| NotADuration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_and_may_have_fractions() {
        for (text, millis) in [
            ("0s", 0),
            ("300ms", 300),
            ("1.5s", 1500),
            ("2m", 120_000),
            ("0.1h", 360_000),
            ("1h30m", 5_400_000),
            (" 7 d ", 604_800_000),
            ("1d12h", 129_600_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_malformed_durations_are_refused() {
        for text in ["", "0", "5", "s", "-1s", "1.s", ".5s", "1.2.3s", "1e3s", "1.5d", "1mo", "500M", "14:00:00"] {
            assert_eq!(parse_duration(text), Err(NotADuration), "{text}");
        }
    }
}
