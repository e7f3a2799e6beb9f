//! The reasons for which the members of a cluster prevent an upgrade.

use conflux_core::NodeName;

use crate::message::Source;

/// A reason to refuse an upgrade that depends on the members, and not on the state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpgradeObstacle {
    /// `--without` has an unknown name.
    #[error("--without names {name:?}, which is not a member; the members are {}", .members.join(", "))]
    NotAMember { name: NodeName, members: Vec<NodeName> },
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
        "{}: no answer. A node that is down may be unable to continue after the upgrade. Start it, or upgrade without \
         it (--without {})",
        .members.join(", "),
        .members.join(",")
    )]
    NoAnswer { members: Vec<NodeName> },
}
