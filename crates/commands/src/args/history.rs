//! The options that determine how much of its past a node records.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use conflux::duration::parse_duration;
use conflux::timeline::HistoryLimit;
use conflux::{FORGET_AFTER_MIN, NodeBuilder};
use conflux_core::Container;

use crate::ui::exit::Refusal;

/// The name of the history's folder in a node's data directory.
const FOLDER: &str = "history";

/// The default size of each node's history under `dev --watch`.
const WATCHED_BYTES: u64 = 64_000_000;

/// The history options of `dev` and `node`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct HistoryOptions {
    /// Record the method, arguments and caller of each call, for `log` and the devtools. Arguments may be secret, and
    /// reach the disks of all nodes. The leader's setting applies [default: true in `dev`, false in `node`]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) audit: Option<bool>,
    /// Keep past calls and states in the data directory, up to an age, a size or both: 7d, 12h, 500MB, 7d,2GB
    /// [default: only recent ones, in memory; with `dev --watch`, 64MB in a temporary directory]
    #[arg(long, value_name = "LIMIT")]
    pub(crate) history: Option<HistoryLimit>,
    /// Purge continuously, so that no member keeps anything for longer than AGE after it has left the state: 90s, 12h, 30d.
    /// The leader's setting applies [default: never]
    #[arg(long, value_name = "AGE", value_parser = age)]
    pub(crate) forget_after: Option<Duration>,
}

/// Parses the value of `--forget-after`.
pub(crate) fn age(text: &str) -> Result<Duration, String> {
    let age = parse_duration(text).ok().filter(|age| *age >= FORGET_AFTER_MIN);
    age.ok_or_else(|| "it must be an age of at least 10s, as in 90s, 12h or 30d".into())
}

impl HistoryOptions {
    /// Returns these options, with those of `defaults` in place of missing ones.
    pub(crate) fn or(self, defaults: HistoryOptions) -> HistoryOptions {
        HistoryOptions {
            audit: self.audit.or(defaults.audit),
            history: self.history.or(defaults.history),
            forget_after: self.forget_after.or(defaults.forget_after),
        }
    }

    /// Returns these options with the defaults of `dev`. An edit is an upgrade, which drops the earlier states from memory, so
    /// watched nodes record a history.
    pub(crate) fn for_dev(self, is_watched: bool) -> HistoryOptions {
        let history = is_watched.then(|| HistoryLimit::bytes(WATCHED_BYTES));
        self.or(HistoryOptions { audit: Some(true), history, forget_after: None })
    }

    /// Fails if a history is requested without a data directory.
    pub(crate) fn check(&self, data: Option<&Path>) -> Result<(), Refusal> {
        match (self.history, data) {
            (Some(limit), None) => {
                Err(Refusal::new(format!("--history {limit} requires a data directory: pass --data DIR")))
            }
            _ => Ok(()),
        }
    }

    /// Describes each option that is on, for a node with the data directory `data`.
    pub(crate) fn descriptions(&self, data: Option<&Path>) -> Vec<String> {
        let audit = (self.audit == Some(true)).then(|| "records methods, arguments and callers while it leads".into());
        let kept = self.history.zip(data);
        let kept =
            kept.map(|(limit, data)| format!("keeps its history in {}, up to {limit}", data.join(FOLDER).display()));
        let forgets =
            self.forget_after.map(|age| format!("purges what is older than {} s while it leads", age.as_secs()));
        kept.into_iter().chain(audit).chain(forgets).collect()
    }

    /// Applies these options to the builder of a node with the data directory `data`.
    pub(crate) fn give<C: Container>(&self, builder: NodeBuilder<C>, data: Option<&Path>) -> NodeBuilder<C> {
        let builder =
            self.forget_after.into_iter().fold(builder.audit(self.audit == Some(true)), NodeBuilder::forget_after);
        match self.history.zip(data) {
            Some((limit, data)) => builder.keep_history(data.join(FOLDER), limit),
            None => builder,
        }
    }
}
