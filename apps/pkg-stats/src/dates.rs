//! Parses the registry's dates and formats dates for display.

use time::format_description::well_known::Rfc3339;
use time::{Date, Month, OffsetDateTime};

const DAY_MS: u64 = 86_400_000;

/// Parses a time such as `2026-01-31T12:00:00.000Z` into milliseconds since 1970.
pub(crate) fn milliseconds_of(text: &str) -> Option<u64> {
    let moment = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    u64::try_from(moment.unix_timestamp_nanos() / 1_000_000).ok()
}

fn epoch() -> Date {
    Date::from_calendar_date(1970, Month::January, 1).expect("the date is valid")
}

/// Parses a date such as `2026-01-31` into days since 1970.
pub(crate) fn day_of_date(text: &str) -> Option<u32> {
    let mut parts = text.split('-');
    let year = parts.next()?.parse().ok()?;
    let month = parts.next()?.parse::<u8>().ok()?;
    let day = parts.next()?.parse().ok()?;
    let date = Date::from_calendar_date(year, month.try_into().ok()?, day).ok()?;
    u32::try_from((date - epoch()).whole_days()).ok()
}

fn date_of(day: u32) -> Date {
    epoch().saturating_add(time::Duration::days(day.into()))
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// Formats a day like "31 January 2026".
pub(crate) fn day_name(day: u32) -> String {
    let date = date_of(day);
    format!("{} {} {}", date.day(), MONTHS[date.month() as usize - 1], date.year())
}

/// Formats the day of a timestamp like "31 January 2026".
pub(crate) fn date_name(time_ms: u64) -> String {
    day_name(u32::try_from(time_ms / DAY_MS).unwrap_or(u32::MAX))
}

/// Formats a timestamp like `2026-01-31T12:00:00Z`.
pub(crate) fn timestamp(time_ms: u64) -> String {
    let date = date_of(u32::try_from(time_ms / DAY_MS).unwrap_or(u32::MAX));
    let seconds = time_ms % DAY_MS / 1000;
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    format!("{:04}-{:02}-{:02}T{hours:02}:{minutes:02}:{seconds:02}Z", date.year(), date.month() as u8, date.day())
}

/// Formats a timestamp like "31 January 2026, 12:00 UTC".
pub(crate) fn moment_name(time_ms: u64) -> String {
    let minutes = time_ms % DAY_MS / 60_000;
    format!("{}, {:02}:{:02} UTC", date_name(time_ms), minutes / 60, minutes % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_read_and_written() {
        let moment = milliseconds_of("2026-12-24T13:05:07.250Z").expect("it is one");
        assert_eq!(timestamp(moment), "2026-12-24T13:05:07Z");
        assert_eq!(moment_name(moment), "24 December 2026, 13:05 UTC");
        assert_eq!(day_of_date("1970-01-02"), Some(1));
        assert_eq!(day_name(day_of_date("2024-02-29").expect("it was one")), "29 February 2024");
        assert_eq!((milliseconds_of("yesterday"), day_of_date("2026-13-01"), day_of_date("x")), (None, None, None));
    }
}
