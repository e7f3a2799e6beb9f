//! The conditions in which a node needs a person.

use serde::{Deserialize, Serialize};

use crate::base::memory::Memory;

/// A condition that does not resolve by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trouble {
    /// The name of one of the [`TroubleKind`]s.
    pub kind: String,
    /// A description of what is wrong.
    pub problem: String,
    /// A sentence that says what to do.
    pub next_step: String,
}

impl Memory {
    /// Returns the trouble of this process, if it is close to its memory limit.
    #[must_use]
    pub fn trouble() -> Option<Trouble> {
        Some(TroubleKind::Memory.with(Memory::now()?.warning()?))
    }
}

macro_rules! kinds {
    ($($(#[doc = $meaning:literal])+ $variant:ident $name:literal: $next_step:literal,)+) => {
        /// The kinds of [`Trouble`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum TroubleKind {
            $($(#[doc = $meaning])+ $variant,)+
        }

        impl TroubleKind {
            /// All kinds.
            pub const ALL: &[TroubleKind] = &[$(TroubleKind::$variant),+];

            /// Returns the name that the status and the metrics use.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(TroubleKind::$variant => $name,)+
                }
            }

            /// Returns a trouble of this kind.
            #[must_use]
            pub fn with(self, problem: String) -> Trouble {
                let next_step = match self {
                    $(TroubleKind::$variant => $next_step,)+
                };
                Trouble { kind: self.name().into(), problem, next_step: next_step.into() }
            }
        }
    };
}

kinds! {
    /// The node has stopped.
    Stopped "stopped": "Remove the cause, and start the node again.",
    /// The node cannot found or join a cluster, or refuses another node.
    Joining "joining": "Start all nodes with the same code and the same peers, unless the reason names another step.",
    /// No majority of the voters is reachable.
    Quorum "quorum": "Start the missing voters. If they are lost, restore the backup or use `conflux recover`.",
    /// Another member is unreachable.
    Member "member": "Start that member or repair the network. If it is lost, start an empty node under its name.",
    /// The node's state has differed from that of the others.
    Diverged "diverged": "Save a `conflux incident`, find the nondeterminism with `conflux check`, and restart the node.",
    /// A reducer takes so long that no call is answered.
    Reducer "reducer": "If this lasts, save a `conflux incident` and replay it.",
    /// A snapshot or the sleeping rooms cannot be written.
    Disk "disk": "Free space on the disk of the data directory, or replace the disk.",
    /// The file of the sleeping rooms is damaged.
    Rooms "rooms": "Check the disk. If no other node has the rooms, restore the backup.",
    /// A node's clock differs from the voters' clocks, or the cluster's time is ahead of them.
    Clock "clock": "Synchronize the clocks of all machines, unless the reason names another step.",
    /// Timers were set under a wrong time.
    WrongTimers "wrong_timers": "List them with `conflux pending --wrong-time`, and run `conflux pending --move --mutation NAME`, or `--keep` if their dates are right.",
    /// Timers, presence or the end of rooms fail.
    Timers "timers": "Find the error with `conflux failures`. Deploy a fix of the function, or correct a wrong value with `conflux edit`. If a migration has damaged the state, restore the time before it: `conflux restore --time`.",
    /// Effects have been stuck for a minute.
    Effects "effects": "Repair the receiver, or give all nodes the setting that the reason names.",
    /// A failure delays a job.
    Jobs "jobs": "Remove the cause, and the leader retries within an hour. To give the job up, run `conflux pending --cancel ID`.",
    /// The server functions are down.
    Server "server": "Read the server's error in the node's log, and deploy a fix.",
    /// The tokens of users cannot be verified.
    SignIn "sign_in": "Let the node reach the keys of the issuer, or correct `--issuer`.",
    /// The node cannot carry out a purge.
    Purge "purge": "Remove the cause. The node then purges by itself.",
    /// The cluster has refused the code that its nodes were restarted with.
    Deploy "deploy": "Confirm the change with `conflux upgrade APP.js --force`, or deploy the previous code again.",
    /// The node was started with other code than the cluster runs.
    Code "code": "Restart all nodes with the code that the cluster should run. `conflux upgrade --list` shows what it runs.",
    /// The node was started as a learner, but has a vote.
    Vote "vote": "Demote the node, or start it as a voter.",
    /// The continuous backup fails, lags, is damaged, cannot be read back or is not written.
    Backup "backup": "Check the bucket and its credentials, unless the reason names another step. Then run `conflux base`, which tests the backup.",
    /// The process is close to its memory limit.
    Memory "memory": "Give the process more memory, or let rooms sleep with `--rooms-awake`.",
    /// The tables are behind, damaged, or cannot be written.
    Tables "tables": "Check the disk and its free space. It is safe to run `rm -r tables*` in the data directory, because the node builds those files again.",
    /// Two rows share a value that `unique` forbids.
    Duplicate "duplicate": "Import the `.undo` file of the abandoned import, or change the value in one of the two rooms with a call.",
    /// The size of a room, or the number of rooms, is near its limit or beyond it.
    Limit "limit": "Remove data, move a tenant to another cluster, or raise the limit that the reason names.",
    /// An import has held its rooms for a minute, and may have stopped halfway.
    Import "import": "If that import has stopped, run the same command again, or import its `.undo` file.",
}
