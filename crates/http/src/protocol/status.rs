//! The JSON bodies of the responses about a node's status, snapshots, code upgrades and members.

use std::time::Duration;

use conflux::metrics::{BackupMetrics, Busiest, Busy, EffectMetrics, JobList, Trouble};
use conflux::{Compacted, Edition, Index, MemberStatus, RestorePoint, Status, UpgradeTrial};
use serde::{Deserialize, Serialize};

/// The fields of the `GET /status` response that every release reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The node's id.
    pub id: String,
    /// The id of the node's data; a node that loses its data gets a new one. It is in hexadecimal because a JavaScript
    /// number cannot hold 64 bits.
    pub incarnation: String,
    /// The node's role: waiting, leader, follower, candidate, learner or stopped.
    pub role: String,
    /// The current Raft term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<String>,
    /// Whether a majority of voters is reachable, as far as the node knows. Nothing commits without one.
    pub quorum: bool,
    /// The index of the committed state.
    pub index: Index,
    /// The last index at which most voters had the same state, as far as the node knows.
    pub agreed: Option<Index>,
    /// How often the node's state diverged from the majority's and was replaced.
    pub parted: u64,
    /// Whether a diverged state is being replaced now. Meanwhile, reads return a state that is known to be wrong.
    pub mending: bool,
    /// A number that changes when the cluster is restored or recovered. An index identifies an action only within one
    /// generation.
    pub generation: u64,
    /// The cluster id in hexadecimal, once the node has joined.
    pub cluster: Option<String>,
    /// The names of the voters.
    pub voters: Vec<String>,
    /// The names of the learners.
    pub learners: Vec<String>,
    /// A message for the operator, if any: what the node is waiting for, or why the cluster refused it.
    pub notice: Option<String>,
    /// Why the node stopped, if it did.
    pub stopped: Option<String>,
}

/// The full response of `GET /status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReport {
    /// The fields that all releases report.
    #[serde(flatten)]
    pub status: StatusReport,
    /// The version of the disk and wire formats that the cluster uses. `None` before any call is in the log, and from
    /// earlier releases.
    #[serde(default)]
    pub format_level: Option<u8>,
    /// Whether the cluster runs the code that the node was started with. `None` from earlier releases.
    #[serde(default)]
    pub runs_own_code: Option<bool>,
    /// Whether this node is the leader and cannot run scheduled calls. Either the application's `wake` function, which
    /// schedules them, fails, or the scheduled call does.
    #[serde(default)]
    pub wake_failing: bool,
    /// Whether this node is the leader and cannot record presence or remove an ended room. The application's `present`
    /// or `ended` function fails, or its method `presence` does.
    #[serde(default)]
    pub presence_failing: bool,
    /// The number of rooms, or `None` if the container has no rooms.
    #[serde(default)]
    pub rooms: Option<usize>,
    /// The number of those that sleep.
    #[serde(default)]
    pub rooms_asleep: u64,
    /// Whether the node's file of sleeping rooms is damaged, and not yet repaired.
    #[serde(default)]
    pub rooms_damaged: bool,
    /// The effects, by kind.
    #[serde(default)]
    pub effects: Vec<EffectReport>,
    /// The jobs. Only the leader has any; `GET /jobs` returns them from every node.
    #[serde(default, skip_serializing_if = "JobList::is_empty")]
    pub jobs: JobList,
    /// The rooms, methods and views that take the most time. Empty from earlier releases.
    #[serde(default)]
    pub busiest: BusiestReport,
    /// The process of the server functions, if the node has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<conflux::activity::ServerStatus>,
    /// The conditions in which the node needs a person. Empty from earlier releases.
    #[serde(default)]
    pub troubles: Vec<Trouble>,
    /// The continuous backup, if the node has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupMetrics>,
}

impl NodeReport {
    /// Returns the current report of a node.
    #[must_use]
    pub fn of(node: &dyn conflux::JsonNode) -> NodeReport {
        let metrics = node.metrics();
        NodeReport {
            status: node.status().into(),
            format_level: metrics.format_level,
            runs_own_code: Some(metrics.runs_own_code),
            wake_failing: metrics.is_wake_failing,
            presence_failing: metrics.is_presence_failing,
            rooms: metrics.rooms,
            rooms_asleep: metrics.rooms_asleep,
            rooms_damaged: metrics.are_rooms_damaged,
            effects: metrics.effects.into_iter().map(EffectReport::from).collect(),
            jobs: metrics.jobs,
            busiest: metrics.busiest.into(),
            server: metrics.server,
            troubles: metrics.troubles,
            backup: metrics.backup,
        }
    }
}

/// The rooms, methods and views on which a node spent the most time in the last five to ten seconds, the busiest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusiestReport {
    /// The rooms, by the time of all their functions.
    pub rooms: Vec<BusyReport>,
    /// The methods, with their reducers. Only the leader runs methods.
    pub methods: Vec<BusyReport>,
    /// The views that ran for the node's pages.
    pub views: Vec<BusyReport>,
}

/// A room, method or view, and the time that it took.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyReport {
    /// Its name. Users may choose the names of rooms.
    pub name: String,
    /// Its share of the elapsed time. 1 equals one processor.
    pub share: f64,
    /// How often it ran. Only views have this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs: Option<RunsReport>,
}

/// How often a view ran recently.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunsReport {
    /// The number of runs.
    pub count: u64,
    /// The number of runs that were skipped, because nothing that the view had read had changed.
    pub skipped: u64,
    /// The mean time of a run, in milliseconds.
    pub mean_ms: f64,
}

impl From<Busy> for BusyReport {
    fn from(Busy { name, share, runs, .. }: Busy) -> BusyReport {
        let runs = runs.map(|runs| RunsReport {
            count: runs.count,
            skipped: runs.skipped,
            mean_ms: runs.mean.as_secs_f64() * 1e3,
        });
        BusyReport { name, share, runs }
    }
}

impl From<Busiest> for BusiestReport {
    fn from(busiest: Busiest) -> BusiestReport {
        let [rooms, methods, views] = [busiest.rooms, busiest.methods, busiest.views]
            .map(|list| list.into_iter().map(BusyReport::from).collect());
        BusiestReport { rooms, methods, views }
    }
}

/// The counters of one kind of effect. Only the leader has open effects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EffectReport {
    /// The name of the kind.
    pub kind: String,
    /// The number of effects without an outcome.
    pub open: usize,
    /// The number of attempts in progress.
    pub running: usize,
    /// The number of open effects that have failed at least once, or that the node cannot run.
    pub stuck: usize,
    /// How long this leader has had the oldest open effect, in milliseconds.
    pub oldest_ms: u64,
    /// The number of attempts that succeeded.
    pub succeeded: u64,
    /// The number of attempts that failed.
    pub failed: u64,
    /// The number of effects that ended with an error.
    pub given_up: u64,
    /// Why effects are stuck, if any are.
    pub problem: Option<String>,
}

impl From<EffectMetrics> for EffectReport {
    fn from(metrics: EffectMetrics) -> EffectReport {
        let EffectMetrics { kind, open, running, stuck, oldest, succeeded, failed, given_up, problem, .. } = metrics;
        EffectReport { kind, open, running, stuck, oldest_ms: millis(oldest), succeeded, failed, given_up, problem }
    }
}

/// The response of `GET /rooms`: one part of the sorted list of rooms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomList {
    /// The index of the state that was listed.
    pub index: u64,
    /// The number of rooms with the requested prefix, including those in other parts. With a prefix, at most 10,000 sleeping
    /// rooms are counted.
    pub count: usize,
    /// The names in this part.
    pub rooms: Vec<String>,
    /// Whether more names follow the last one.
    pub more: bool,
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

/// The response of `POST /snapshot`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotReport {
    /// The snapshot covers at least this index.
    pub index: Index,
    /// The size of the snapshot, in bytes.
    pub bytes: u64,
    /// How many entries the log has now.
    pub log_entries: usize,
    /// How long the snapshot and the log compaction took, in milliseconds.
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

/// One version of the application's code that the cluster has run (an edition), as returned by `GET /editions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditionReport {
    /// The digest of its code, in hexadecimal digits.
    pub code: String,
    /// The version number that the code declares.
    pub version: u32,
    /// The index from which the cluster ran this code; 0 for its initial code.
    pub index: Index,
    /// When the upgrade took effect, in milliseconds since the Unix epoch; 0 for the initial code.
    pub time_ms: u64,
    /// Who requested the upgrade.
    pub by: String,
    /// The reason for the upgrade, if one was given.
    pub note: String,
    /// Whether the upgrade converted the state. If so, the cluster cannot roll back to earlier code.
    pub converted: bool,
    /// How to restore the state from before a conversion. Only the answer to `POST /editions` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<RestorePoint>,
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
            restore_point: None,
        }
    }
}

/// The changes that an upgrade would make, as returned by `POST /editions` with `dry_run`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TrialReport {
    /// The digest of the new code, in hexadecimal digits.
    pub code: String,
    /// The version number that the new code declares.
    pub version: u32,
    /// An estimate of the longest time that calls would wait during the upgrade, in milliseconds.
    pub took_ms: f64,
    /// The methods that would be added.
    pub new_methods: Vec<String>,
    /// The methods that would be removed.
    pub gone_methods: Vec<String>,
    /// The changes to the state: the path, the old value and the new value, in human-readable form.
    pub differences: Vec<[String; 3]>,
    /// How many recent actions the new reducer was tested on.
    pub tried: u64,
    /// The types and counts of recent actions that change the state under the current code, but not under the new code.
    pub ignored: Vec<(String, u64)>,
    /// The types and counts of recent actions that the new reducer could not be tested on, because time ran out or
    /// `migrate` fails on the state before them.
    pub untried: Vec<(String, u64)>,
    /// The error of the new code's invariant, if the upgraded state would violate it.
    pub broken: Option<String>,
    /// The error of the new code's `wake` function, which schedules timed calls, if it fails on the upgraded state.
    pub wake_failure: Option<String>,
    /// Why the upgrade would be refused now, if so: for example, a member is down.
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

/// A member of the cluster, as returned by `GET /members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its name: the id of the node.
    pub name: String,
    /// The id of the member's data, in hexadecimal; a member that loses its data gets a new one. `None` for a node that
    /// was added but has not joined.
    pub incarnation: Option<String>,
    /// Whether it votes.
    pub votes: bool,
    /// Whether it is meant to be a voter. It votes only once it has joined and caught up.
    pub seated: bool,
    /// Whether it is the leader.
    pub leads: bool,
    /// Whether it has all committed entries; `None` if the queried node cannot tell. Only the leader can.
    pub caught_up: Option<bool>,
    /// Milliseconds since the leader last heard from it; `None` if the queried node cannot tell.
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
