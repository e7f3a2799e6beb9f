//! The kinds of messages between nodes. A number is never reused for another purpose.

use super::Kind;

pub(crate) const APPEND: Kind = Kind(1);
pub(crate) const VOTE: Kind = Kind(2);
pub(crate) const PRE_VOTE: Kind = Kind(3);
pub(crate) const SNAPSHOT: Kind = Kind(4);
pub(crate) const TRANSFER: Kind = Kind(5);
pub(crate) const READ_INDEX: Kind = Kind(6);
/// Tells the sender that part of a large message has arrived. The message itself is answered only once it is complete.
pub(crate) const RECEIVING: Kind = Kind(7);
/// Asks for the index of a cold store, before a snapshot with sleeping rooms is sent.
pub(crate) const COLD_INDEX: Kind = Kind(8);
pub(crate) const HELLO: Kind = Kind(16);
pub(crate) const PROPOSE: Kind = Kind(17);
pub(crate) const IS_ON: Kind = Kind(18);
pub(crate) const JOIN: Kind = Kind(19);
pub(crate) const ROSTER: Kind = Kind(20);
pub(crate) const HAND_OVER: Kind = Kind(21);
pub(crate) const RESUME: Kind = Kind(22);
pub(crate) const SHAPE: Kind = Kind(23);
pub(crate) const OLDER: Kind = Kind(24);
/// Asks which version of the application code a node was started with.
pub(crate) const EDITION: Kind = Kind(25);
pub(crate) const UPGRADE: Kind = Kind(26);
/// Reports to all nodes how far the rollout of new application code has progressed.
pub(crate) const DEPLOY: Kind = Kind(27);
/// Asks the leader to switch the cluster to a newer version of the disk and message formats.
pub(crate) const LEVEL: Kind = Kind(28);
/// Asks the leader to commit a purge.
pub(crate) const PURGE: Kind = Kind(29);
/// Asks a node how far it has carried out purges.
pub(crate) const PURGED: Kind = Kind(30);
/// Asks the leader for a new base of the continuous backup.
pub(crate) const BASE: Kind = Kind(31);
pub(crate) const CALLS: Kind = Kind(32);
pub(crate) const EXPECT: Kind = Kind(33);
pub(crate) const LEADING: Kind = Kind(34);
pub(crate) const PREDICTED: Kind = Kind(35);
pub(crate) const DECIDED: Kind = Kind(36);
/// Names calls that the leader logs as void, and that their node must send again.
pub(crate) const POSTPONED: Kind = Kind(37);
/// Names calls that the leader logs as void, each with the hold that is the cause. Release 0.1.14 ignores it.
pub(crate) const HELD: Kind = Kind(38);
/// Asks the leader to log calls as void instead of running them. Release 0.1.14 ignores it.
pub(crate) const WITHDRAWN: Kind = Kind(39);
pub(crate) const PRESENCE: Kind = Kind(40);
/// Asks a node for the whole list of its present users.
pub(crate) const PRESENCE_WANTED: Kind = Kind(41);
/// Asks a node for the static files that it serves to users.
pub(crate) const FILES: Kind = Kind(42);
/// Carries subscriptions to signals, and their values.
pub(crate) const SIGNALS: Kind = Kind(43);
/// Asks a node for a sample of the views that its pages have open. Older conflux releases do not answer.
pub(crate) const OPEN_VIEWS: Kind = Kind(44);
/// Asks a node for what only it remembers, such as its reports of failures. Release 0.1.14 does not answer.
pub(crate) const INSPECT: Kind = Kind(45);
pub(crate) const COMPARED: Kind = Kind(48);
pub(crate) const DIGEST_AT: Kind = Kind(49);
pub(crate) const STATE_WANTED: Kind = Kind(50);
pub(crate) const RESHAPED: Kind = Kind(51);
/// Asks a node for the sleeping rooms in a range of names.
pub(crate) const ROWS: Kind = Kind(52);
/// Asks a node for its own wall clock.
pub(crate) const CLOCK: Kind = Kind(53);
/// Asks the leader to set the cluster's time back.
pub(crate) const RESET_TIME: Kind = Kind(54);
/// Asks the leader to hold or release rooms.
pub(crate) const HOLD: Kind = Kind(55);
/// Asks the leader to put the rooms of an import.
pub(crate) const PUT: Kind = Kind(56);
/// Asks the leader to log a piece of a large room.
pub(crate) const PIECE: Kind = Kind(57);
/// Asks the leader whether its continuous backup is healthy and current. Older conflux releases do not answer.
pub(crate) const KEPT: Kind = Kind(58);
/// Asks a member to prepare the tables of new code. Older conflux releases do not answer.
pub(crate) const PREPARE: Kind = Kind(59);
/// Tells the members to delete the tables that they have prepared for a refused upgrade.
pub(crate) const DISCARD: Kind = Kind(60);
/// Asks the leader for its jobs. It is sent only at format level 8, which older conflux releases cannot serve.
pub(crate) const JOBS: Kind = Kind(61);

/// The human-readable name of a kind.
pub(crate) fn name(kind: Kind) -> &'static str {
    match kind {
        APPEND => "append",
        VOTE => "vote",
        PRE_VOTE => "pre-vote",
        SNAPSHOT => "snapshot",
        TRANSFER => "transfer",
        READ_INDEX => "read index",
        RECEIVING => "receiving",
        COLD_INDEX => "cold index",
        HELLO => "hello",
        PROPOSE => "propose",
        IS_ON => "is on",
        JOIN => "join",
        ROSTER => "roster",
        HAND_OVER => "hand over",
        RESUME => "resume",
        SHAPE => "shape",
        OLDER => "older",
        EDITION => "edition",
        UPGRADE => "upgrade",
        DEPLOY => "deploy",
        LEVEL => "level",
        PURGE => "purge",
        PURGED => "purged",
        BASE => "base",
        CALLS => "calls",
        EXPECT => "expect",
        LEADING => "leading",
        PREDICTED => "predicted",
        DECIDED => "decided",
        POSTPONED => "postponed",
        HELD => "held",
        WITHDRAWN => "withdrawn",
        PRESENCE => "presence",
        PRESENCE_WANTED => "presence wanted",
        FILES => "files",
        SIGNALS => "signals",
        OPEN_VIEWS => "open views",
        INSPECT => "inspect",
        COMPARED => "compared",
        DIGEST_AT => "digest at",
        STATE_WANTED => "state wanted",
        RESHAPED => "reshaped",
        ROWS => "rows",
        CLOCK => "clock",
        RESET_TIME => "reset time",
        HOLD => "hold",
        PUT => "put",
        PIECE => "piece",
        KEPT => "kept",
        PREPARE => "prepare",
        DISCARD => "discard",
        JOBS => "jobs",
        _ => "unknown",
    }
}
