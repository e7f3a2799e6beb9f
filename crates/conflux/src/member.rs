//! Cluster members and quorums.

use std::collections::BTreeSet;
use std::fmt;

use conflux_core::{Incarnation, NodeName};

/// A node's name, with a random id (the incarnation) for the current life of its data. A node that lost its data is a
/// different member, so it never votes in place of its previous incarnation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) name: NodeName,
    pub(crate) incarnation: Incarnation,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.name, self.incarnation)
    }
}

pub(crate) fn is_quorum(groups: &[BTreeSet<Member>], has: impl Fn(&Member) -> bool) -> bool {
    groups.iter().all(|group| group.iter().filter(|member| has(member)).count() > group.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_quorum_needs_a_majority_of_each_group() {
        let group = |names: [&str; 3]| -> BTreeSet<Member> {
            names.map(|name| Member { name: name.into(), incarnation: Incarnation(1) }).into()
        };
        let groups = [group(["a", "b", "c"]), group(["a", "b", "d"])];
        assert!(is_quorum(&groups, |member| ["a", "b"].contains(&&*member.name)), "though it is half of all");
        assert!(!is_quorum(&groups, |member| ["a", "c", "x"].contains(&&*member.name)));
    }
}
