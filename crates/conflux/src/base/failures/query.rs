//! A search for reports, and its result. Both are also the bodies of HTTP.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::base::failures::report::{FailureId, FailureReport, OmittedFailures};

/// The number of reports in a list, unless the query has a limit.
pub const FAILURES_LIMIT_DEFAULT: usize = 100;

/// The maximum number of reports in a list.
pub const FAILURES_LIMIT_MAX: usize = 500;

/// Selects the reports that match all given fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureQuery {
    /// The failure's id.
    pub id: Option<FailureId>,
    /// The function's name, with or without its kind.
    pub function: Option<String>,
    /// The room's name.
    pub room: Option<String>,
    /// The caller's id.
    pub caller: Option<String>,
    /// The maximum number of reports.
    pub limit: Option<usize>,
}

impl FailureQuery {
    pub(super) fn reports_max(&self) -> usize {
        self.limit.unwrap_or(FAILURES_LIMIT_DEFAULT).min(FAILURES_LIMIT_MAX)
    }

    pub(super) fn matches_function(&self, function: &str) -> bool {
        let name = function.split_once('.').map_or(function, |(_, name)| name);
        self.function.as_deref().is_none_or(|wanted| wanted == function || wanted == name)
    }

    /// Returns whether the query selects a report.
    #[must_use]
    pub fn matches(&self, report: &FailureReport) -> bool {
        self.id.is_none_or(|id| id == report.id)
            && self.matches_function(&report.function)
            && (self.room.is_none() || self.room == report.room)
            && (self.caller.is_none() || self.caller == report.caller)
    }
}

/// The result of a [`FailureQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureList {
    /// The matching reports, newest first.
    pub failures: Vec<FailureReport>,
    /// The failures without a report. Only the query's `function` selects among them.
    pub omitted: Vec<OmittedFailures>,
    /// The members that have not answered.
    pub missing: Vec<String>,
}

impl FailureList {
    /// Adds another node's result for the same query.
    pub(crate) fn merge(&mut self, other: FailureList, query: &FailureQuery) {
        self.failures.extend(other.failures);
        self.failures.sort_by_key(|report| Reverse(report.time_ms));
        self.failures.truncate(query.reports_max());
        for added in other.omitted {
            let is_same =
                |it: &OmittedFailures| it.function_type == added.function_type && it.function == added.function;
            match self.omitted.iter().position(is_same) {
                Some(at) => self.omitted[at].count = self.omitted[at].count.saturating_add(added.count),
                None => self.omitted.push(added),
            }
        }
    }
}
