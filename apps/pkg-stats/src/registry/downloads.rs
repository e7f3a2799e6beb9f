//! Parses download counts, for one package or for several by name.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::dates::day_of_date;
use crate::facts::Downloads;

/// The maximum number of trailing days that may not have been counted yet.
const UNCOUNTED_MAX: usize = 7;

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Answer {
    One(Range),
    /// `null` for a package that is not counted.
    Several(BTreeMap<String, Option<Range>>),
}

#[derive(Deserialize)]
pub(super) struct Range {
    downloads: Vec<Day>,
}

#[derive(Deserialize)]
struct Day {
    day: String,
    downloads: u32,
}

impl Answer {
    pub(super) fn by_name(self, asked: &[String]) -> Vec<(String, Downloads)> {
        match self {
            Answer::One(range) => asked.first().map(|name| (name.clone(), range.into())).into_iter().collect(),
            Answer::Several(ranges) => {
                ranges.into_iter().filter_map(|(name, range)| Some((name, range?.into()))).collect()
            }
        }
    }
}

impl From<Range> for Downloads {
    fn from(range: Range) -> Downloads {
        let mut days = range.downloads;
        // Days that are not counted yet are reported as 0.
        let zeros = days.iter().rev().take_while(|day| day.downloads == 0).count();
        if zeros <= UNCOUNTED_MAX && days.iter().nth_back(zeros).is_some_and(|day| day.downloads > 10) {
            days.truncate(days.len() - zeros);
        }
        let last_day = days.last().and_then(|day| day_of_date(&day.day)).unwrap_or(0);
        Downloads { last_day, daily: days.into_iter().map(|day| day.downloads).collect() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn single_and_bulk_responses_are_parsed() {
        let range = json!({"start": "2026-01-01", "end": "2026-01-02", "package": "a",
            "downloads": [{"day": "2026-01-01", "downloads": 5}, {"day": "2026-01-02", "downloads": 7}]});
        let read = |answer| serde_json::from_value::<Answer>(answer).expect("it can be read");
        let one = read(range.clone()).by_name(&["a".into()]);
        assert_eq!(one, [("a".to_owned(), Downloads { last_day: 20_455, daily: vec![5, 7] })]);
        assert_eq!(one[0].1.of_last(1), 7);
        let late = json!({"downloads": [{"day": "2026-01-01", "downloads": 500}, {"day": "2026-01-02", "downloads": 700}, {"day": "2026-01-03", "downloads": 0},
            {"day": "2026-01-04", "downloads": 0}]});
        assert_eq!(read(late).by_name(&["a".into()])[0].1, Downloads { last_day: 20_455, daily: vec![500, 700] });
        let several = read(json!({"a": range, "b": null})).by_name(&["a".into(), "b".into()]);
        assert_eq!(several, one);
    }
}
