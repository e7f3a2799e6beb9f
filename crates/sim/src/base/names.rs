//! Node names.

/// The maximum number of nodes in a simulation.
pub const NODES_MAX: usize = 9;

const NAMES: [&str; NODES_MAX + 1] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];

/// Returns the name of a node.
#[must_use]
pub(crate) fn name(node: usize) -> &'static str {
    NAMES[node]
}

/// Returns the number of the node with this name.
pub(crate) fn number(name: &str) -> usize {
    NAMES.iter().position(|known| *known == name).expect("only nodes have names")
}
