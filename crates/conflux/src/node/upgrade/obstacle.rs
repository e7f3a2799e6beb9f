//! The reasons for which the members of a cluster prevent an upgrade.

use conflux_core::NodeName;

use crate::message::Source;

/// A reason to refuse an upgrade that depends on the members, and not on the state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpgradeObstacle {
    /// `--without` has an unknown name.
    #[error("--without names {name:?}, which is not a member; the members are {}", .members.join(", "))]
    NotAMember { name: NodeName, members: Vec<NodeName> },
    /// The release of some members lacks a feature of the new code.
    #[error(
        "the new code has {feature}, which earlier releases of conflux may be unable to run: start {} with this release",
        .members.join(", ")
    )]
    LacksFeature { feature: &'static str, members: Vec<NodeName> },
    /// The format level still admits releases that lack the `features`. The members in `behind` prevent a higher level.
    #[error(
        "the new code uses {}, which earlier releases of conflux cannot run, and the cluster still admits them: \
         {}raise the format level with `conflux upgrade --format-level`",
        .features.join(" and "),
        advice_to_restart(.behind)
    )]
    LevelTooLow { features: Vec<String>, behind: Vec<String> },
    /// A member cannot run the scripts that the log carries.
    #[error("{member} can only run its own code ({code}): start it with `conflux node`")]
    CannotFollow { member: NodeName, code: Source },
    /// A member's program lacks the new code.
    #[error("{member} was started with {code}: start it with the new program")]
    OtherProgram { member: NodeName, code: Source },
    /// `--without` leaves out too many voters.
    #[error(
        "only {able} of {voters} voters are known to be able to run the new edition, so the cluster could stop: \
         --without has to leave a majority"
    )]
    NoMajority { able: usize, voters: usize },
    /// Some members have not said which code they can run.
    #[error(
        "{}: no answer. A node that is down, or runs a release of conflux without upgrade support, could not \
         continue after the upgrade. Start it with this release, or upgrade without it (--without {}): then it \
         needs this release when it comes back",
        .members.join(", "),
        .members.join(",")
    )]
    NoAnswer { members: Vec<NodeName> },
}

fn advice_to_restart(behind: &[String]) -> String {
    if behind.is_empty() { String::new() } else { format!("start {} with this release, and ", behind.join(", ")) }
}
