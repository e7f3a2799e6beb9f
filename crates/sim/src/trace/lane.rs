//! The lanes of a trace, which say where an event happened.

/// The source of a trace event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TraceLane {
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

impl TraceLane {
    pub(crate) fn name(self) -> &'static str {
        match self {
            TraceLane::World => "world",
            TraceLane::Node(node) => crate::base::names::name(node),
            TraceLane::Listeners => "listeners",
            TraceLane::Network => "network",
            TraceLane::Log => "log",
        }
    }
}
