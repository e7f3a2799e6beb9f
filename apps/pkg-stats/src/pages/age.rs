//! Says how old the data of a page or feed is, and why.

use std::fmt;

use super::lookup::{Known, Lookup, Obstacle};
use crate::dates::moment_name;
use crate::key::Key;
use crate::numbers::grouped;

pub(super) struct Age {
    /// When the oldest data from the registry was fetched. Download counts name their own days.
    pub(super) as_of: Option<String>,
    /// Sentences about the data that is old or unknown.
    pub(super) notices: Vec<String>,
}

impl Age {
    /// Adds the notices about a list's downloads, which were fetched after the list.
    pub(super) fn and(mut self, downloads: Age) -> Age {
        self.notices.extend(downloads.notices);
        self
    }
}

impl Lookup {
    /// Returns the age of a page that shows these keys.
    pub(super) fn age(&self, keys: &[Key]) -> Age {
        let (downloads, facts): (Vec<&Key>, Vec<&Key>) = keys.iter().partition(|key| key.is_downloads());
        Age {
            as_of: facts.iter().filter_map(|key| self.fetched_ms(key)).min().map(moment_name),
            notices: [self.notice("The facts", &facts), self.notice("The downloads", &downloads)]
                .into_iter()
                .flatten()
                .collect(),
        }
    }

    fn notice(&self, subject: &str, keys: &[&Key]) -> Option<String> {
        let mut old = 0;
        let mut unknown = 0;
        let mut worst: Option<Obstacle> = None;
        for key in keys {
            let (count, obstacle) = match self.found(key) {
                Known::Old(_, obstacle) => (&mut old, obstacle),
                Known::Unknown(obstacle) => (&mut unknown, obstacle),
                Known::Current(_) | Known::Absent => continue,
            };
            *count += 1;
            worst = worst.max(Some(obstacle));
        }
        let condition = match (old, unknown) {
            (_, 0) => "old",
            (0, _) => "unknown",
            _ => "old or unknown",
        };
        let all = keys.len() as u64;
        let share = if old + unknown == all {
            String::new()
        } else {
            format!(" of {} of {} packages", grouped(old + unknown), grouped(all))
        };
        Some(format!("{subject}{share} are {condition}. {}", worst?))
    }
}

/// Formats the age as plain text, for feeds.
impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let as_of = self.as_of.iter().map(|moment| format!("As of {moment}."));
        f.write_str(&as_of.chain(self.notices.iter().cloned()).collect::<Vec<_>>().join(" "))
    }
}
