//! The options that determine how much of its past a node records.

use std::path::Path;

use clap::Args;
use conflux::NodeBuilder;
use conflux::timeline::HistoryLimit;
use conflux_core::Container;

use crate::ui::exit::Refusal;

/// The name of the history's folder in a node's data directory.
const FOLDER: &str = "history";

/// The history options of `dev` and `node`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct HistoryOptions {
    /// Record the method, arguments and caller of each call, for `log` and the devtools. Arguments may be secret, and
    /// reach the disks of all nodes. The leader's setting applies [default: true in `dev`, false in `node`]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) audit: Option<bool>,
    /// Keep past calls and states in the data directory, up to an age, a size or both: 7d, 12h, 500MB, 7d,2GB
    /// [default: only recent ones, in memory]
    #[arg(long, value_name = "LIMIT")]
    pub(crate) history: Option<HistoryLimit>,
}

impl HistoryOptions {
    /// Returns these options, with those of `defaults` in place of missing ones.
    pub(crate) fn or(self, defaults: HistoryOptions) -> HistoryOptions {
        HistoryOptions { audit: self.audit.or(defaults.audit), history: self.history.or(defaults.history) }
    }

    /// Returns these options with the defaults of `dev`.
    pub(crate) fn for_dev(self) -> HistoryOptions {
        self.or(HistoryOptions { audit: Some(true), history: None })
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
        kept.into_iter().chain(audit).collect()
    }

    /// Applies these options to the builder of a node with the data directory `data`.
    pub(crate) fn give<C: Container>(&self, builder: NodeBuilder<C>, data: Option<&Path>) -> NodeBuilder<C> {
        let builder = builder.audit(self.audit == Some(true));
        match self.history.zip(data) {
            Some((limit, data)) => builder.keep_history(data.join(FOLDER), limit),
            None => builder,
        }
    }
}
