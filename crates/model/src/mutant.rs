//! Rules that are left out, one at a time: a model in which that breaks nothing proves nothing.

/// A rule that is left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mutant {
    /// None is: the protocol as it is.
    #[default]
    None,
    /// A store applies every batch, whatever its predecessor.
    ChainUnchecked,
    /// The id of a refused batch is given to the next one.
    RefusedIdReused,
    /// A leader forks at once, before its term's first entry is applied.
    ForkedEarly,
    /// The provisional state leaves out what an earlier leader left in the log.
    TailForgotten,
    /// A rejection is told when it is judged, before its batch is applied.
    RejectionToldEarly,
    /// A success is told when its batch is in the leader's log.
    SuccessToldEarly,
    /// A snapshot holds no sessions.
    SessionsForgotten,
    /// A snapshot holds no head of the chain.
    HeadForgotten,
    /// A call that is given up is told that it was never proposed, though it left its node.
    NeverProposedToldLate,
    /// A call that is given up is sent again under another number.
    RetriedAnew,
    /// A call is decided though one before it of its session is not.
    GapsTaken,
    /// The opening of a session is taken however old it is.
    OpeningNotDated,
    /// A node lets its sessions expire by its own clock.
    ExpiredLocally,
    /// An upgrade does not name the edition that it was tested on.
    UpgradeUnconditional,
    /// A leader goes on behind an upgrade with the edition that it forked with.
    ForkKeepsEdition,
    /// A snapshot holds no edition: a node runs the one that it was started with.
    EditionForgotten,
}

impl Mutant {
    /// All but `None`.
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
