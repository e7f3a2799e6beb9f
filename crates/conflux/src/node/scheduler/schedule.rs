//! The scheduler's answer: which calls run, wait or fail, and which rooms the leader must read.

use conflux_core::{Failure, RoomName};

/// The scheduler's answer for the calls that wait on the leader.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// One ruling for each call, in the order of the calls.
    pub(crate) rulings: Vec<Ruling>,
    /// The position of each call that a limit makes wait, or whose method pauses.
    pub(crate) delays: Vec<(usize, Delay)>,
    /// The position of each call that runs in a full room. It stands only if it shrinks that room.
    pub(crate) measured: Vec<usize>,
    /// The rooms to read, the most urgent first.
    pub(crate) reads: Vec<RoomName>,
    /// Whether further calls could have run, if the batch were larger.
    pub(crate) has_more: bool,
}

/// The answer for one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ruling {
    Run,
    Wait(WaitAt),
    Fail(Failure),
}

/// Where a call waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitAt {
    /// The call stays on the leader, and so do the later calls of its session.
    Leader,
    /// The call is logged as void, and its node sends it again (`calls/held.rs`).
    Node,
    /// The call is logged as void, and its caller learns that it was not accepted. A page repeats it after a pause.
    Caller,
}

/// The limit that makes a call wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Delay {
    Read,
    Turn,
    Payer,
    Rejections,
    Flush,
    Disk,
    Size,
    Hold,
    Overload,
    /// The call waits for a table.
    Lookup,
    /// The call has waited too long for a table.
    Table,
}

impl Delay {
    pub(crate) const ALL: [Delay; 11] = [
        Delay::Read,
        Delay::Turn,
        Delay::Payer,
        Delay::Rejections,
        Delay::Flush,
        Delay::Disk,
        Delay::Size,
        Delay::Hold,
        Delay::Overload,
        Delay::Lookup,
        Delay::Table,
    ];

    /// Returns the label for the metrics.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Delay::Read => "read",
            Delay::Turn => "turn",
            Delay::Payer => "address",
            Delay::Rejections => "rejections",
            Delay::Flush => "flush",
            Delay::Disk => "disk",
            Delay::Size => "size",
            Delay::Hold => "hold",
            Delay::Overload => "overload",
            Delay::Lookup => "lookup",
            Delay::Table => "table",
        }
    }

    /// Returns the end of the sentence "Calls wait, because …", for the log.
    pub(crate) fn explanation(self) -> &'static str {
        match self {
            Delay::Read => "their sleeping rooms are read slowly: check the disk, or raise `--rooms-awake`",
            Delay::Turn => "their rooms have used their turns: `conflux status` lists the busiest rooms",
            Delay::Payer => "their address or user has used its share of the leader's time or disk",
            Delay::Rejections => {
                "their code has repeatedly taken over 100 ms to reject their callers or to fail: make its quick \
                 checks first"
            }
            Delay::Flush => "rooms go to sleep faster than the disk takes them: raise `--rooms-awake`",
            Delay::Disk => "the file of sleeping rooms cannot be read or written: see `conflux status`",
            Delay::Size => "their rooms are full or must be measured first",
            Delay::Overload => "more arrive than the cluster can decide: `conflux status` lists the busiest rooms",
            Delay::Lookup => "the tables that they search are behind: see `conflux status`",
            Delay::Table => {
                "a table that they search is being built, is far behind, or is imported: see `conflux status`"
            }
            Delay::Hold => "an operator or an import holds their rooms: see `conflux status`",
        }
    }
}
