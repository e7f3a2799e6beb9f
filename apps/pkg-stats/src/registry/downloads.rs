//! Parses download counts, and refuses those that cannot be true.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::Trouble;
use crate::dates::day_of_date;
use crate::downloads::Downloads;

/// The days that an answer can have.
#[derive(Clone, Copy)]
pub(crate) struct Calendar {
    pub(crate) today: u32,
    /// The server reports zeros for later days, although it has not counted them. `None` if it does not name this day.
    pub(crate) counted_until: Option<u32>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Answer {
    One(Range),
    /// `null` for a package that is not counted.
    Several(BTreeMap<String, Option<Range>>),
}

#[derive(Deserialize)]
pub(super) struct Range {
    package: Option<String>,
    downloads: Vec<Day>,
}

#[derive(Deserialize)]
struct Day {
    day: String,
    downloads: u64,
}

/// A daily count above this limit is wrong. The limit also keeps sums from overflowing.
const DAILY_MAX: u64 = 1 << 40;

fn wrong(what: &str) -> Trouble {
    format!("its answer has {what}").into()
}

impl Answer {
    /// Returns the counts of the packages that the server has counted.
    pub(super) fn by_name(self, asked: &[String], calendar: Calendar) -> Result<BTreeMap<String, Downloads>, Trouble> {
        let ranges = match (self, asked) {
            (Answer::One(range), [name]) => BTreeMap::from([(name.clone(), Some(range))]),
            (Answer::One(_), _) => return Err(wrong("only one of the packages")),
            (Answer::Several(ranges), _) => ranges,
        };
        let mut counted = BTreeMap::new();
        for (name, range) in ranges {
            let Some(range) = range else { continue };
            let is_other = range.package.as_ref().is_some_and(|other| *other != name);
            let read = if is_other { Err(wrong("the counts of another package")) } else { range.counted(calendar) };
            match read {
                Ok(downloads) => counted.extend(downloads.map(|downloads| (name, downloads))),
                Err(trouble) if asked.len() == 1 => return Err(trouble),
                // One package's fault must not hide the counts of the others.
                Err(_) => {}
            }
        }
        Ok(counted)
    }
}

impl Range {
    /// Returns the counted days, if there are any.
    pub(super) fn counted(self, calendar: Calendar) -> Result<Option<Downloads>, Trouble> {
        let days: Option<Vec<(u32, u64)>> =
            self.downloads.iter().map(|one| Some((day_of_date(&one.day)?, one.downloads))).collect();
        let mut days = days.ok_or_else(|| wrong("an invalid date"))?;
        if days.array_windows().any(|[(one, _), (next, _)]| one + 1 != *next) {
            return Err(wrong("a gap between its days"));
        }
        if days.iter().any(|(day, count)| *day > calendar.today || *count > DAILY_MAX) {
            return Err(wrong("impossible counts"));
        }
        let is_uncounted =
            |(day, count): &mut (u32, u64)| *count == 0 && calendar.counted_until.is_some_and(|last| *day > last);
        while days.pop_if(is_uncounted).is_some() {}
        let daily = days.iter().map(|(_, count)| *count).collect();
        Ok(days.last().map(|&(last_day, count)| Downloads {
            last_day,
            daily,
            is_provisional: count == 0 && calendar.counted_until.is_none(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// 1 January 2026.
    const FIRST: u32 = 20_454;

    fn range(days: &[(u32, u64)]) -> Value {
        let days = days.iter().map(|(day, count)| json!({"day": format!("2026-01-{day:02}"), "downloads": count}));
        json!({"package": "a", "downloads": days.collect::<Vec<_>>()})
    }

    fn read(answer: Value, asked: &[&str], counted_until: Option<u32>) -> Result<BTreeMap<String, Downloads>, Trouble> {
        let asked: Vec<String> = asked.iter().map(ToString::to_string).collect();
        let answer: Answer = serde_json::from_value(answer).expect("it can be read");
        answer.by_name(&asked, Calendar { today: FIRST + 9, counted_until })
    }

    #[test]
    fn single_and_bulk_responses_are_parsed() {
        let range = range(&[(1, 5), (2, 7)]);
        let one = read(range.clone(), &["a"], None).expect("it is valid");
        assert_eq!(one["a"], Downloads::new(FIRST + 1, vec![5, 7]));
        assert_eq!(read(json!({"a": range, "b": null}), &["a", "b"], None).ok(), Some(one));
    }

    #[test]
    fn zeros_count_up_to_the_last_counted_day() {
        let quiet = range(&[(1, 60), (2, 120), (3, 0), (4, 0)]);
        let daily = |until| read(quiet.clone(), &["a"], until).expect("it is valid")["a"].daily.clone();
        assert_eq!(daily(None), [60, 120, 0, 0]);
        assert_eq!(daily(Some(FIRST + 2)), [60, 120, 0]);
        assert_eq!(daily(Some(FIRST)), [60, 120]);
    }

    #[test]
    fn impossible_answers_are_refused() {
        for days in [&[(1, 5), (3, 5)][..], &[(2, 5), (1, 5)], &[(11, 5)], &[(32, 5)], &[(1, u64::MAX)]] {
            assert!(read(range(days), &["a"], None).is_err(), "{days:?}");
        }
        assert!(read(range(&[(1, 5)]), &["b"], None).is_err() && read(range(&[(1, 5)]), &["a", "b"], None).is_err());
    }
}
