//! How a node is, as it is told over HTTP.

use std::time::Duration;

use conflux::{Compacted, Edition, Index, MemberStatus, Status, UpgradeTrial};
use serde::{Deserialize, Serialize};

/// What `GET /status` answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The node's id.
    pub id: String,
    /// Its incarnation, in hexadecimal digits: 64 bits are more than a number in JavaScript holds.
    pub incarnation: String,
    /// What it is: waiting, leader, follower, candidate, learner or stopped.
    pub role: String,
    /// The Raft term it is in.
    pub term: u64,
    /// The leader it knows of.
    pub leader: Option<String>,
    /// Whether a majority of the voters is heard, as far as it can tell: without one nothing is committed.
    pub quorum: bool,
    /// The place of its committed state.
    pub index: Index,
    /// The last place at which most voters had the same state, as far as it knows.
    pub agreed: Option<Index>,
    /// How often its state was another than that of most voters, and replaced by theirs.
    pub parted: u64,
    /// Whether its state is being replaced by theirs right now: what is read from it meanwhile is known to be wrong.
    pub mending: bool,
    /// Which history its places are of: another one begins when a backup is restored.
    pub generation: u64,
    /// The cluster it belongs to, once it does, in hexadecimal digits.
    pub cluster: Option<String>,
    /// The names of the voters.
    pub voters: Vec<String>,
    /// The names of the learners.
    pub learners: Vec<String>,
    /// What it waits for or was refused by, if anything.
    pub notice: Option<String>,
    /// Why it stopped, if it did.
    pub stopped: Option<String>,
}

/// The whole answer of `GET /status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReport {
    /// The fields that all releases report.
    #[serde(flatten)]
    pub status: StatusReport,
    /// The format level of the history. `None` before its first batch, and from earlier releases.
    #[serde(default)]
    pub format_level: Option<u8>,
    /// Whether the node leads and no timer fires, because `wake` or the call that it names fails.
    #[serde(default)]
    pub wake_failing: bool,
}

impl NodeReport {
    /// Returns the present report of a node.
    #[must_use]
    pub fn of(node: &dyn conflux::JsonNode) -> NodeReport {
        let conflux::Metrics { format_level, is_wake_failing, .. } = node.metrics();
        NodeReport { status: node.status().into(), format_level, wake_failing: is_wake_failing }
    }
}

impl From<Status> for StatusReport {
    fn from(status: Status) -> StatusReport {
        let Status {
            id,
            incarnation,
            role,
            term,
            leader,
            has_quorum,
            index,
            agreed,
            parted,
            is_mending,
            generation,
            cluster,
            voters,
            learners,
            notice,
            stopped,
        } = status;
        let names = |names: Vec<conflux::NodeName>| names.iter().map(|name| name.to_string()).collect();
        StatusReport {
            id: id.to_string(),
            incarnation: incarnation.to_string(),
            role: role.to_string(),
            term,
            leader: leader.map(|leader| leader.to_string()),
            quorum: has_quorum,
            index,
            agreed,
            parted,
            mending: is_mending,
            generation,
            cluster: cluster.map(|cluster| format!("{cluster:x}")),
            voters: names(voters),
            learners: names(learners),
            notice,
            stopped,
        }
    }
}

/// What `POST /snapshot` answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// The place up to which the snapshot holds everything, at least.
    pub index: Index,
    /// Its bytes.
    pub bytes: u64,
    /// How many entries the log has now.
    pub log_entries: usize,
    /// How long it took, in milliseconds.
    pub took_ms: u64,
}

impl From<Compacted> for SnapshotReport {
    fn from(compacted: Compacted) -> SnapshotReport {
        let Compacted { index, bytes, log_entries, took } = compacted;
        SnapshotReport { index, bytes, log_entries, took_ms: millis(took) }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// An edition of the container, as `GET /editions` tells it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditionReport {
    /// The digest of its code, in hexadecimal digits.
    pub code: String,
    /// What it says its version is.
    pub version: u32,
    /// The place from which on it counts: 0 for the one that the history began with.
    pub index: Index,
    /// When it took over, in milliseconds since 1970; 0 for the first.
    pub time_ms: u64,
    /// Who asked for it.
    pub by: String,
    /// Why, if they said so.
    pub note: String,
    /// Whether the upgrade to it converted the state. Earlier editions cannot return then.
    pub converted: bool,
}

impl From<Edition> for EditionReport {
    fn from(edition: Edition) -> EditionReport {
        let Edition { code, version, index, time_ms, by, note, has_converted: converted, .. } = edition;
        EditionReport {
            code: code.to_string(),
            version,
            index,
            time_ms,
            by: by.to_string(),
            note: note.to_string(),
            converted,
        }
    }
}

/// What an upgrade would change, as `POST /editions` tells it with `dry_run`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TrialReport {
    /// The digest of the new code, in hexadecimal digits.
    pub code: String,
    /// What it says its version is.
    pub version: u32,
    /// About how long calls would wait at most, in milliseconds.
    pub took_ms: f64,
    /// The methods that would come.
    pub new_methods: Vec<String>,
    /// The methods that would go.
    pub gone_methods: Vec<String>,
    /// Where the state would be another one: the path, and what is there before and after, as people read it.
    pub differences: Vec<[String; 3]>,
    /// How many recent actions were tried.
    pub tried: u64,
    /// The kinds of recent actions that would do nothing any more, and how many there are of each.
    pub ignored: Vec<(String, u64)>,
    /// The types of recent actions of which none could be tried, and how many there are of each.
    pub untried: Vec<(String, u64)>,
    /// Why the new invariant does not hold, if so.
    pub broken: Option<String>,
    /// Why the new `wake` fails, if so.
    pub wake_failure: Option<String>,
    /// Why the members could not upgrade now, if so.
    pub obstacle: Option<String>,
}

impl From<UpgradeTrial> for TrialReport {
    fn from(trial: UpgradeTrial) -> TrialReport {
        let differences = trial.differences.iter().map(|difference| {
            let [before, after] = difference.shown();
            [difference.path.clone(), before, after]
        });
        TrialReport {
            code: trial.code.to_string(),
            version: trial.version,
            took_ms: trial.took.as_secs_f64() * 1_000.0,
            new_methods: trial.new_methods,
            gone_methods: trial.gone_methods,
            differences: differences.collect(),
            tried: trial.tried,
            ignored: trial.ignored,
            untried: trial.untried,
            broken: trial.broken,
            wake_failure: trial.wake_failure,
            obstacle: trial.obstacle,
        }
    }
}

/// A member of the cluster, as `GET /members` tells it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its name: the id of the node.
    pub name: String,
    /// Its incarnation, in hexadecimal digits; `None` for a name that has a seat and has not joined yet.
    pub incarnation: Option<String>,
    /// Whether it votes.
    pub votes: bool,
    /// Whether it is meant to vote.
    pub seated: bool,
    /// Whether it leads.
    pub leads: bool,
    /// Whether it holds all that is committed; `None` where the node that was asked cannot tell: only the leader can.
    pub caught_up: Option<bool>,
    /// For how long the leader has not heard it, in milliseconds; `None` where the node that was asked cannot tell.
    pub silent_ms: Option<u64>,
}

impl From<MemberStatus> for MemberReport {
    fn from(member: MemberStatus) -> MemberReport {
        let MemberStatus { name, incarnation, votes, seated, leads, caught_up, silent } = member;
        MemberReport {
            name: name.to_string(),
            incarnation: incarnation.map(|incarnation| incarnation.to_string()),
            votes,
            seated,
            leads,
            caught_up,
            silent_ms: silent.map(millis),
        }
    }
}
