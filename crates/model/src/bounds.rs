//! The bounds of the model's state space.

/// The size of the system and how often each event may occur. These bounds keep the state space finite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Number of nodes, all of which vote.
    pub nodes: u8,
    /// How many calls each of the two callers makes. Caller A is at node 0, the first leader, and B at node 1.
    pub calls: [u8; 2],
    /// Whether the sessions start open, so that opening them takes no steps.
    pub opened: bool,
    /// The highest term. Node 0 leads term 1.
    pub terms: u8,
    /// The maximum number of batches that a leader has proposed and still awaits Raft's answer for.
    pub in_flight: usize,
    /// Maximum number of calls in a batch.
    pub batch: u8,
    /// How many proposed batches Raft may refuse to append.
    pub refusals: u8,
    /// How many of Raft's answers to proposals may be lost. The leader then does not know whether the batch will be
    /// appended.
    pub losses: u8,
    /// How many calls their callers may abandon because the deadline passed.
    pub give_ups: u8,
    /// How many times the leader may expire all sessions.
    pub sweeps: u8,
    /// How many snapshots may be taken. Each may be installed on another node or used for a restart.
    pub snapshots: u8,
    /// How many crashes may occur. A crashed node restarts immediately.
    pub crashes: u8,
    /// The number of operators that request an upgrade, each to different code that was tested against the initial
    /// code. Their requests stay in the network forever.
    pub upgrades: u8,
}

impl Bounds {
    /// One leader with two batches in flight. Raft may refuse to append a batch, or lose its answer to a proposal.
    pub const PIPELINE: Bounds = Bounds {
        nodes: 3,
        calls: [2, 1],
        opened: true,
        terms: 1,
        in_flight: 2,
        batch: 1,
        refusals: 1,
        losses: 1,
        give_ups: 0,
        sweeps: 0,
        snapshots: 0,
        crashes: 0,
        upgrades: 0,
    };

    /// A leader change with larger batches, one of which may be refused.
    pub const BATCHES: Bounds = Bounds { terms: 2, batch: 2, losses: 0, ..Bounds::PIPELINE };

    /// Leaders change twice, with batches in flight.
    pub const LEADERS: Bounds =
        Bounds { calls: [1, 1], terms: 3, refusals: 0, losses: 0, give_ups: 1, ..Bounds::PIPELINE };

    /// Snapshots are taken, installed, and used to restart after a crash.
    pub const SNAPSHOTS: Bounds = Bounds {
        calls: [1, 1],
        terms: 2,
        refusals: 0,
        losses: 0,
        give_ups: 0,
        snapshots: 1,
        crashes: 1,
        ..Bounds::PIPELINE
    };

    /// Two operators request code upgrades while the leader changes, and Raft may refuse to append a batch.
    pub const UPGRADES: Bounds = Bounds { calls: [1, 0], terms: 2, losses: 0, upgrades: 2, ..Bounds::PIPELINE };

    /// An upgrade reaches nodes through snapshots, and survives a crash.
    pub const EDITIONS: Bounds = Bounds { calls: [1, 0], upgrades: 1, ..Bounds::SNAPSHOTS };

    /// Sessions are opened and expire, and leaders change.
    pub const SESSIONS: Bounds = Bounds {
        calls: [2, 0],
        opened: false,
        terms: 2,
        refusals: 0,
        losses: 0,
        give_ups: 1,
        sweeps: 1,
        ..Bounds::PIPELINE
    };
}
