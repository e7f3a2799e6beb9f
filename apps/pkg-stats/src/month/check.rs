//! Reads the figures of pages as a visitor does, and compares them with the true ones.

use std::collections::BTreeMap;

use super::world::{DAY_MS, FIRST_DAY, Fault, Package, UNCOUNTED, UNDATED, World};
use crate::dates::day_name;

/// Returns the text between the first `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

fn number(text: &str) -> u64 {
    text.replace(',', "").parse().unwrap_or_else(|_| panic!("{text:?} is not a number"))
}

fn day(name: &str) -> u32 {
    (FIRST_DAY - 400..FIRST_DAY + 40)
        .rfind(|day| day_name(*day) == name)
        .unwrap_or_else(|| panic!("{name:?} is not a day"))
}

/// Checks one answer of the site.
pub(super) struct Check<'a> {
    pub(super) world: &'a World,
    pub(super) body: &'a str,
    /// For each day, the last counted days at its searches.
    pub(super) reported: &'a [(u32, u32)],
    /// How often each case has occurred.
    pub(super) cases: &'a mut BTreeMap<&'static str, u32>,
}

impl Check<'_> {
    fn saw(&mut self, case: &'static str) {
        *self.cases.entry(case).or_default() += 1;
    }

    /// Checks a page that lists packages, and may have their sum.
    pub(super) fn list(&mut self) {
        let rows: Vec<&str> = self.body.split("<div class=\"what\">").skip(1).collect();
        let packages: Vec<&Package> =
            rows.iter().map(|row| self.world.package(between(row, "\">", "</a>").expect("a name"))).collect();
        for (row, package) in rows.iter().zip(&packages) {
            self.row(row, package);
        }
        self.counts(&packages);
        self.outage();
    }

    pub(super) fn package(&mut self, package: &Package) {
        self.version(between(self.body, "\"version\">", "<").expect("a version"), package);
        assert_eq!(self.body.contains("published on an unknown date"), package.name == UNDATED);
        self.counts(&[package]);
        self.outage();
    }

    pub(super) fn feed(&mut self) {
        for entry in self.body.split("<entry>").skip(1) {
            let mut title = between(entry, "<title>", "</title>").expect("a title").split(' ');
            let package = self.world.package(title.next().expect("a name"));
            self.version(title.next().expect("a version"), package);
        }
        self.outage();
    }

    pub(super) fn badge(&mut self, package: &Package) {
        let title = between(self.body, "<title>downloads: ", "<").expect("a title");
        let Some((count, date)) = title.split_once("/week to ") else { return assert_eq!(title, "unknown") };
        let (digits, unit) = match count.strip_suffix(['k', 'M']) {
            Some(digits) => (digits, if count.ends_with('k') { 1e3 } else { 1e6 }),
            None => (count, 1.0),
        };
        let shown: f64 = digits.parse().expect("a number");
        let step = if unit > 1.0 && shown < 10.0 { unit / 10.0 } else { unit };
        let truth = self.total(&[package], day(date), 7) as f64;
        assert!((shown * unit - truth).abs() <= step / 2.0 + 1e-3, "the truth is {truth}");
        if self.is_old(day(date)) {
            assert!(self.body.contains(&format!("{date}</text>")), "an old badge shows its date");
        }
    }

    fn is_old(&self, last_day: u32) -> bool {
        last_day + 2 < self.world.today
    }

    fn total(&self, packages: &[&Package], last_day: u32, days: u32) -> u64 {
        assert!(last_day <= self.world.counted_until, "{} is not counted yet", day_name(last_day));
        packages.iter().map(|package| package.total(last_day, days)).sum()
    }

    fn row(&mut self, row: &str, package: &Package) {
        if let Some(version) = between(row, "\"version\">", "<") {
            self.version(version, package);
        }
        let count = row.split_once("class=\"count\"").expect("a count").1;
        let Some(weekly) = between(count, "<strong>", "</strong> a week").map(number) else {
            assert!(count.contains("downloads unknown"));
            return self.saw("unknown");
        };
        assert_ne!(package.name, UNCOUNTED);
        let dated = between(count, "<small", "</small>").expect("a date");
        if let Some((_, date)) = dated.split_once("as reported on ") {
            let mut reports = self.reported.iter().filter(|(on, _)| *on == day(date));
            assert!(reports.any(|(_, until)| package.total(*until, 7) == weekly), "{}", package.name);
            return self.saw("reported");
        }
        let last_day = day(dated.rsplit_once("to ").expect("a last day").1);
        assert_eq!(weekly, self.total(&[package], last_day, 7), "{}", package.name);
        self.trend(count, &[package], last_day);
        assert!(!self.is_old(last_day) || dated.contains("old:"), "{} is old", package.name);
        self.saw(if dated.contains("old:") {
            "old"
        } else if weekly == 0 {
            "zero"
        } else {
            "current"
        });
    }

    /// Checks the totals of one package, or the sums of several.
    fn counts(&mut self, packages: &[&Package]) {
        let Some(last_day) = between(self.body, "<h2>Downloads to ", "<").map(day) else { return };
        assert!(!self.is_old(last_day) || self.body.contains(" are old"), "the page has no notice");
        let counted: Vec<&Package> = packages.iter().copied().filter(|package| package.name != UNCOUNTED).collect();
        let included = between(self.body, "cover only ", " of").map_or(packages.len() as u64, number);
        let figures = between(self.body, "<dl class=\"counts\">", "</dl>").expect("figures");
        let totals = figures.split("<dd>").skip(1).map(|rest| number(rest.split('<').next().expect("a figure")));
        let totals = totals.zip([1, 7, 30]).map(|(shown, days)| (shown, self.total(&counted, last_day, days)));
        if included < counted.len() as u64 {
            return totals.for_each(|(shown, truth)| assert!(shown <= truth));
        }
        assert_eq!(included, counted.len() as u64);
        totals.for_each(|(shown, truth)| assert_eq!(shown, truth));
        self.trend(figures, &counted, last_day);
        for line in self.body.split("<tr><td>").skip(1) {
            let shown = number(between(line, "</td><td>", "<").expect("a count"));
            assert_eq!(shown, self.total(&counted, day(line.split('<').next().expect("a day")), 28));
        }
        for week in self.body.split("<title>Week to ").skip(1) {
            let (date, rest) = week.split_once(": ").expect("a count");
            assert_eq!(number(rest.split('<').next().expect("a count")), self.total(&counted, day(date), 7));
        }
        self.saw(if packages.len() > 1 { "sum" } else { "totals" });
    }

    fn trend(&self, text: &str, packages: &[&Package], last_day: u32) {
        let before = self.total(packages, last_day - 28, 28) as f64;
        let Some(trend) = between(text, "class=\"trend", " %") else { return assert_eq!(before, 0.0) };
        let shown = trend.rsplit('>').next().expect("a figure").replace('−', "-").replace(['±', ','], "");
        let truth = (self.total(packages, last_day, 28) as f64 / before - 1.0) * 100.0;
        assert!((shown.parse::<f64>().expect("a number") - truth).abs() <= 0.5 + 1e-6, "{shown} is not {truth}");
    }

    /// A version that is not the latest must have been the latest at the time that the page names.
    fn version(&mut self, version: &str, package: &Package) {
        let minor = number(between(version, ".", ".").expect("a version")) as usize;
        let Some(replaced_ms) = package.releases.get(minor + 1) else { return };
        let (date, time) = between(self.body, "As of ", " UTC").and_then(|it| it.split_once(", ")).expect("a time");
        let as_of_ms = u64::from(day(date)) * DAY_MS + (number(&time[..2]) * 60 + number(&time[3..])) * 60_000;
        assert!(as_of_ms < *replaced_ms, "{} {version} was replaced earlier", package.name);
        if day(date) + 1 < self.world.today {
            assert!(self.body.contains("The facts"), "the page has no notice");
        }
        self.saw("replaced version");
    }

    /// A notice about a server that is down must name the outage.
    fn outage(&mut self) {
        for (subject, fault) in
            [("The facts", self.world.registry_fault), ("The downloads", self.world.downloads_fault)]
        {
            let mut sentences =
                self.body.match_indices(subject).filter_map(|(at, _)| self.body[at..].split('<').next());
            if fault == Some(Fault::Error)
                && let Some(notice) =
                    sentences.find(|text| text.contains(" are old") && !text.contains("not counted later"))
            {
                assert!(notice.contains("cannot use") || notice.contains("limiting"), "{notice}");
                self.saw("outage");
            }
        }
    }
}
