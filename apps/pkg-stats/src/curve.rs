//! Download charts as SVG images that need no script.

use std::fmt::Write;

use crate::dates::day_name;
use crate::downloads::Downloads;
use crate::numbers::grouped;

const DAYS: usize = 7;

/// Returns the sums of whole weeks, aligned so that the last week ends on the last day.
fn weeks(downloads: &Downloads) -> Vec<u64> {
    let mut weeks: Vec<u64> = downloads.daily.rchunks_exact(DAYS).map(|week| week.iter().sum()).collect();
    weeks.reverse();
    weeks
}

/// Returns an SVG path for the values, scaled to a box of this size.
fn line(values: &[u64], width: usize, height: usize) -> String {
    let most = values.iter().copied().max().unwrap_or(0).max(1);
    let steps = (values.len() - 1).max(1);
    let mut path = String::new();
    for (place, value) in values.iter().enumerate() {
        let y = height - usize::try_from(value * height as u64 / most).unwrap_or(height);
        let _ = write!(path, "{}{} {y}", if place == 0 { 'M' } else { 'L' }, place * width / steps);
    }
    path
}

/// Draws a sparkline of the last twelve weeks. It is decorative: the numbers next to it give the same information.
pub(crate) fn small(downloads: &Downloads) -> String {
    let weeks = weeks(downloads);
    let weeks = &weeks[weeks.len().saturating_sub(12)..];
    if weeks.len() < 2 {
        return String::new();
    }
    // Start the axis at half the minimum, so that a trend is visible.
    let floor = weeks.iter().min().map_or(0, |least| least / 2);
    let weeks: Vec<u64> = weeks.iter().map(|count| count - floor).collect();
    format!(
        "<svg class=\"small\" viewBox=\"-2 -2 84 24\" aria-hidden=\"true\"><path d=\"{}\"/></svg>",
        line(&weeks, 80, 20)
    )
}

/// Draws the chart for a year. Each week shows its count on hover.
pub(crate) fn of_year(downloads: &Downloads) -> String {
    let weeks = weeks(downloads);
    if weeks.len() < 2 {
        return String::new();
    }
    let path = line(&weeks, 1000, 200);
    let mut svg = format!(
        "<svg class=\"year\" viewBox=\"0 -4 1000 208\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"Downloads a week, for {} \
         weeks. The table below has the numbers.\"><path class=\"area\" d=\"{path}L1000 200L0 200Z\"/><path d=\"{path}\"/>",
        weeks.len()
    );
    let width = 1000 / weeks.len();
    for (place, count) in weeks.iter().enumerate() {
        let x = place * 1000 / weeks.len();
        let _ = write!(
            svg,
            "<rect x=\"{x}\" y=\"0\" width=\"{width}\" height=\"200\"><title>{}</title></rect>",
            week_name(downloads, weeks.len() - 1 - place, *count)
        );
    }
    svg.push_str("</svg>");
    svg
}

fn week_name(downloads: &Downloads, weeks_ago: usize, count: u64) -> String {
    let last = downloads.last_day.saturating_sub(u32::try_from(weeks_ago * DAYS).unwrap_or(u32::MAX));
    format!("Week to {}: {}", day_name(last), grouped(count))
}

/// Returns the labels of the year's chart: its first day, its highest weekly count and its last day.
pub(crate) fn axis(downloads: &Downloads) -> Option<[String; 3]> {
    let weeks = weeks(downloads);
    let days = u32::try_from(weeks.len() * DAYS).ok()?;
    let most = weeks.iter().max().filter(|_| weeks.len() > 1)?;
    let first = day_name((downloads.last_day + 1).saturating_sub(days));
    Some([first, format!("at most {} a week", grouped(*most)), day_name(downloads.last_day)])
}

/// Returns the last day and the sum of each four-week period, newest first.
pub(crate) fn table(downloads: &Downloads) -> Vec<(String, u64)> {
    let weeks = weeks(downloads);
    let months = weeks.rchunks_exact(4).enumerate().map(|(ago, weeks)| {
        let last = downloads.last_day.saturating_sub(u32::try_from(ago * 4 * DAYS).unwrap_or(u32::MAX));
        (day_name(last), weeks.iter().sum())
    });
    months.collect()
}

/// Returns the change from the previous four weeks to the last four, in percent.
pub(crate) fn trend(downloads: &Downloads) -> Option<i64> {
    let last = downloads.of_last(28)?;
    let before = downloads.of_last(56)? - last;
    (before > 0).then(|| ((last as f64 - before as f64) * 100.0 / before as f64).round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn curves_and_trends_use_whole_weeks() {
        let daily: Vec<u64> = (0..365).map(|day| if day < 337 { 10 } else { 11 }).collect();
        let downloads = Downloads::new(20_000, daily);
        assert_eq!(weeks(&downloads).len(), 52);
        assert_eq!(trend(&downloads), Some(10));
        assert_eq!(table(&downloads)[0], ("4 October 2024".to_owned(), 308));
        assert!(of_year(&downloads).contains("<title>Week to 4 October 2024: 77</title>"));
        assert!(small(&downloads).contains("M0 "));
        let none = Downloads::new(20_000, vec![1]);
        assert_eq!(
            (of_year(&none), small(&none), trend(&none), table(&none).len()),
            (String::new(), String::new(), None, 0)
        );
    }

    #[test]
    fn a_trend_is_rounded_to_the_nearest_percent() {
        let trend_to = |count| trend(&Downloads::new(20_000, [[10_000; 28], [count; 28]].concat()));
        assert_eq!([10_386, 10_349, 9_614, 0].map(trend_to), [Some(4), Some(3), Some(-4), Some(-100)]);
    }

    #[test]
    fn the_largest_counts_are_drawn() {
        let downloads = Downloads::new(20_000, vec![u32::MAX.into(); 365]);
        assert!(small(&downloads).contains("M0 0L"));
    }
}
