//! The reasons for which a deploy by restarts does not upgrade the cluster.

use std::sync::Arc;

use conflux_core::text::TIME_LIMIT_WORDS;

/// The start of the advice to confirm a finding.
const BY_COMMAND: &str = "upgrade with `conflux upgrade APP.js";

/// Makes the dry run of an upgrade to some code. Slow.
pub(crate) type Examiner = Arc<dyn Fn(&[u8]) -> Option<Objection> + Send + Sync>;

/// Why a deploy does not happen, and how to proceed.
#[derive(Clone, Debug)]
pub(crate) struct Objection {
    pub(crate) text: String,
    /// Whether the reason may be gone later. The deploy is then tried again; otherwise its files are settled.
    pub(crate) is_passing: bool,
}

impl Objection {
    /// For a finding that depends on the moment, such as open effects.
    pub(crate) fn passing(why: &str) -> Objection {
        Objection { is_passing: true, ..Objection::to_code(why) }
    }

    /// For a finding about the new code.
    pub(crate) fn to_code(why: &str) -> Objection {
        let stop = if why.ends_with('?') { "" } else { "." };
        Objection::to_failure(format!("{why}{stop} If this is intended, {BY_COMMAND} --force`"))
    }

    /// For code that fails. A time limit says nothing about the code, because the machine may have been busy.
    pub(crate) fn to_failure(text: String) -> Objection {
        Objection { is_passing: TIME_LIMIT_WORDS.iter().any(|words| text.contains(words)), text }
    }

    /// For a refusal by the leader. After a dry run without findings, only a loss that needs the command is lasting.
    pub(crate) fn to_refusal(text: String, was_examined: bool) -> Objection {
        let failure = Objection::to_failure(text);
        Objection { is_passing: failure.is_passing || (was_examined && !failure.text.contains(BY_COMMAND)), ..failure }
    }
}
