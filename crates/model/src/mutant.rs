//! Variants of the protocol that each omit one rule. A model that still passes without a rule proves nothing about
//! it.

/// A variant of the protocol with one rule omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mutant {
    /// The unmodified protocol.
    #[default]
    None,
    /// A store applies every batch, whatever its predecessor.
    ChainUnchecked,
    /// The id of a refused batch is given to the next one.
    RefusedIdReused,
    /// A new leader creates its working copy of the state before the first entry of its term is applied.
    ForkedEarly,
    /// The provisional (not yet committed) state omits the entries inherited from an earlier leader.
    TailForgotten,
    /// A rejection is reported as soon as it is decided, before its batch is applied.
    RejectionToldEarly,
    /// A success is reported as soon as its batch is in the leader's log.
    SuccessToldEarly,
    /// Snapshots omit the sessions.
    SessionsForgotten,
    /// Snapshots omit the id of the last applied batch.
    HeadForgotten,
    /// A call whose deadline passed is reported as never proposed, although it was already sent.
    NeverProposedToldLate,
    /// A call whose deadline passed is sent again under a new sequence number.
    RetriedAnew,
    /// A call is decided although an earlier call of its session is not.
    GapsTaken,
    /// A request to open a session is accepted regardless of its age.
    OpeningNotDated,
    /// A node lets its sessions expire by its own clock.
    ExpiredLocally,
    /// An upgrade is accepted even if the cluster no longer runs the code that the upgrade was tested against.
    UpgradeUnconditional,
    /// After proposing an upgrade, a leader keeps running methods with the old code.
    ForkKeepsEdition,
    /// Snapshots omit the code version, so a node runs the code that it was started with.
    EditionForgotten,
}

impl Mutant {
    /// All variants except `None`.
    pub const ALL: [Mutant; 16] = [
        Mutant::ChainUnchecked,
        Mutant::RefusedIdReused,
        Mutant::ForkedEarly,
        Mutant::TailForgotten,
        Mutant::RejectionToldEarly,
        Mutant::SuccessToldEarly,
        Mutant::SessionsForgotten,
        Mutant::HeadForgotten,
        Mutant::NeverProposedToldLate,
        Mutant::RetriedAnew,
        Mutant::GapsTaken,
        Mutant::OpeningNotDated,
        Mutant::ExpiredLocally,
        Mutant::UpgradeUnconditional,
        Mutant::ForkKeepsEdition,
        Mutant::EditionForgotten,
    ];
}
