//! The lanes of a trace, which say where an event happened.

/// The source of a trace event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The simulation itself: faults and the end of the run.
    World,
    /// A node.
    Node(usize),
    /// The subscribers.
    Listeners,
    /// Messages between nodes.
    Network,
    /// Log output of nodes and containers.
    Log,
}

impl Lane {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Lane::World => "world",
            Lane::Node(node) => crate::base::names::name(node),
            Lane::Listeners => "listeners",
            Lane::Network => "network",
            Lane::Log => "log",
        }
    }
}
