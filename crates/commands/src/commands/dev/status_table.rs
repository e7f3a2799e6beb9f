//! The status table of an in-process cluster, including whether the nodes' states agree.

use std::fmt;

use conflux::json::JsonNode;
use conflux::status::{Role, Status};
use conflux_core::{Digest, Index};
use serde_json::{Value, json};

use crate::local_cluster::Cluster;

/// The status of all nodes of `dev`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatusTable {
    /// The action index at which the nodes' states were hashed for comparison.
    pub(crate) at: Index,
    pub(crate) rows: Vec<StatusRow>,
}

/// A node, and its status unless it is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatusRow {
    pub(crate) id: String,
    pub(crate) up: Option<Up>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Up {
    pub(crate) role: String,
    pub(crate) term: u64,
    pub(crate) index: Index,
    /// The hash of the node's state at `StatusTable::at`; `None` if it was not computed, or the node no longer holds it.
    pub(crate) digest: Option<Digest>,
    pub(crate) notice: Option<String>,
    /// Whether it is a voter. A stopped node is not.
    pub(crate) votes: bool,
    pub(crate) stopped: bool,
}

impl StatusTable {
    /// Builds the table, comparing the states at the highest index that all nodes have reached.
    pub(crate) fn of(cluster: &Cluster) -> StatusTable {
        let at = cluster.lowest();
        StatusTable::with(cluster, at, |node| node.digest_at(at))
    }

    /// Builds the table without state digests.
    pub(crate) fn uncompared(cluster: &Cluster) -> StatusTable {
        StatusTable::with(cluster, cluster.lowest(), |_| None)
    }

    fn with(cluster: &Cluster, at: Index, digest: impl Fn(&dyn JsonNode) -> Option<Digest>) -> StatusTable {
        let rows = cluster
            .seats()
            .iter()
            .map(|seat| {
                let up = seat.node.as_ref().map(|node| {
                    let status = node.status();
                    Up {
                        role: status.role.to_string(),
                        term: status.term,
                        index: status.index,
                        digest: digest(&**node),
                        votes: votes(status.role),
                        stopped: status.stopped.is_some(),
                        notice: notice(status, seat.wiped),
                    }
                });
                StatusRow { id: seat.name.to_string(), up }
            })
            .collect();
        StatusTable { at, rows }
    }

    fn up(&self) -> impl Iterator<Item = &Up> {
        self.rows.iter().filter_map(|row| row.up.as_ref())
    }

    pub(crate) fn is_split(&self) -> bool {
        let mut digests = self.up().filter_map(|up| up.digest);
        let first = digests.next();
        digests.any(|digest| Some(digest) != first)
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.up().any(|up| up.stopped)
    }

    pub(crate) fn to_json(&self) -> Value {
        let row = |row: &StatusRow| match &row.up {
            None => json!({"id": row.id, "role": "down"}),
            Some(up) => {
                let mut value =
                    json!({"id": row.id, "role": up.role, "term": up.term, "index": up.index, "votes": up.votes});
                if let Some(notice) = &up.notice {
                    value["notice"] = notice.as_str().into();
                }
                value
            }
        };
        self.rows.iter().map(row).collect()
    }
}

impl fmt::Display for StatusTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header = ["id".to_owned(), "role".into(), "term".into(), "index".into(), format!("digest at {}", self.at)];
        let cells: Vec<[String; 5]> = std::iter::once(header).chain(self.rows.iter().map(StatusRow::cells)).collect();
        let width = |column: usize| cells.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0);
        let [id, role, term, index] = [0, 1, 2, 3].map(width);
        for (nth, cells) in cells.iter().enumerate() {
            let line = format!(
                "{:id$}  {:role$}  {:>term$}  {:>index$}  {}",
                cells[0], cells[1], cells[2], cells[3], cells[4]
            );
            let end = if nth == self.rows.len() { "" } else { "\n" };
            write!(f, "{}{end}", line.trim_end())?;
        }
        for row in &self.rows {
            if let Some(notice) = row.up.as_ref().and_then(|up| up.notice.as_ref()) {
                write!(f, "\n{}: {notice}", row.id)?;
            }
        }
        if self.is_split() {
            write!(f, "\nthe nodes hold different states at index {}: the container is not deterministic", self.at)?;
        }
        Ok(())
    }
}

fn votes(role: Role) -> bool {
    matches!(role, Role::Leader | Role::Follower | Role::Candidate)
}

/// The end of the message "waits ..." for a node that was restarted with an empty disk.
pub(crate) const TO_REJOIN: &str = "to rejoin as a new node, which requires a majority of the cluster to be up";

/// Returns the note printed below the table for a node.
fn notice(status: Status, wiped: bool) -> Option<String> {
    match status.role {
        _ if status.stopped.is_some() => status.stopped,
        // The wiped node does not know that the cluster exists.
        Role::Waiting if wiped => Some(format!("waits {TO_REJOIN}")),
        role if wiped && !votes(role) => {
            let waits = status.notice.map(|notice| format!(": {notice}")).unwrap_or_default();
            Some(format!("has joined again as a new node, and has no vote yet{waits}"))
        }
        _ => status.notice,
    }
}

impl StatusRow {
    fn cells(&self) -> [String; 5] {
        let dash = || "-".to_owned();
        match &self.up {
            None => [self.id.clone(), "down".into(), dash(), dash(), dash()],
            Some(up) => [
                self.id.clone(),
                up.role.clone(),
                up.term.to_string(),
                up.index.to_string(),
                up.digest.map_or_else(dash, |digest| digest.to_string()),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn up(index: u64, digest: Option<u128>) -> Up {
        Up {
            role: "follower".into(),
            term: 2,
            index: Index(index),
            digest: digest.map(Digest),
            notice: None,
            votes: true,
            stopped: false,
        }
    }

    fn table(rows: Vec<Option<Up>>) -> StatusTable {
        let rows = rows.into_iter().zip(["a", "b", "c"]).map(|(up, id)| StatusRow { id: id.into(), up }).collect();
        StatusTable { at: Index(12), rows }
    }

    #[test]
    fn columns_line_up() {
        let text = table(vec![Some(up(12, Some(0xab))), None, Some(up(1200, None))]).to_string();
        assert_eq!(
            text,
            "id  role      term  index  digest at 12\n\
             a   follower     2     12  000000000000000000000000000000ab\n\
             b   down         -      -  -\n\
             c   follower     2   1200  -"
        );
    }

    #[test]
    fn unknown_digests_do_not_count_as_different() {
        assert!(!table(vec![Some(up(12, Some(1))), None, Some(up(12, None))]).is_split());
        assert!(!table(vec![None, None, None]).is_split());
        let split = table(vec![Some(up(12, None)), Some(up(12, Some(1))), Some(up(12, Some(2)))]);
        assert!(split.is_split());
        assert!(split.to_string().ends_with("at index 12: the container is not deterministic"));
    }
}
