//! Arguments of the commands that query running nodes.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use conflux_core::RoomName;

use super::each::EachOptions;
use super::edit::EditOptions;
use super::failures::FailureOptions;
use super::freshness::Freshness;
use super::history::DiffOptions;
use super::import::ImportOptions;
use super::log::LogOptions;
use super::pending::PendingOptions;
use super::perform::PerformArguments;
use super::sql::SqlOptions;
use crate::args::keep::{ReadOptions, past_time};
use crate::args::scope::ScopeOptions;
use crate::args::values::{index, path};
use crate::commands::remote::target::At;

const AT_HELP: &str = "\
Node addresses come from --at, else from CONFLUX_AT (comma-separated), else from the project of this folder: its running node, its
`conflux dev`, or the `http` of its conflux.toml. Outside a project, the address is http://127.0.0.1:8001. Several are tried in turn.";

const STATUS_HELP: &str = "\
Exit status: 0 done, 1 failed, 2 usage or file error, 3 rejected, 4 outcome unknown, 5 unreachable, 6 states differ.";

/// Commands that ask running nodes over HTTP.
#[derive(Debug, Subcommand)]
pub(crate) enum RemoteCommand {
    /// Perform a call through the cluster, and wait until the result is committed
    #[command(after_help = format!("\
Examples:
  conflux perform append '\"foo\"'
  conflux perform append '\"foo\"' --at 127.0.0.1:8001 --at 127.0.0.1:8002
  conflux perform pay '{{\"order\": 17}}' 9.50 --request-id order-17    safe to repeat within five minutes
  conflux perform append '\"foo\"' --dry-run --as u1     what the call would answer to the user u1

Prints {{\"index\": ..., \"action\": ...}}, or {{\"rejected\": ...}} with status 3. Nodes remember a request id for five minutes.
If the result is unknown, this prints the command that retries the call, and for how long a retry takes effect only once:
indefinitely, unless a proxy hides the nodes' time (GET /time).
A dry run prints the same with \"dry_run\" and \"differences\", and the index of the state that the call ran on. Its exit
status is that of a real call with the same outcome.
{AT_HELP}
{STATUS_HELP}"))]
    Perform(PerformArguments),
    /// Perform the lines of a file, or put back the rooms of an export, and resume after an interruption
    #[command(after_help = format!("\
Examples:
  conflux import calls.jsonl          lines of {{\"room\": ..., \"method\": ..., \"args\": [...]}}
  conflux import issues.csv --method add --room 'project/{{key}}'
  conflux import acme.jsonl --dry-run     an export from `conflux state --prefix`

Checks all lines before the first call. The calls are an operator's, and run in the order of the lines.
Prints each call that was rejected, has failed or has an unknown outcome as a line of JSON, and continues.
Run the same command again to resume: no line is performed twice.

An export replaces all rooms of its scope, and needs the admin role. The command holds those rooms, saves them to FILE.undo,
writes, and releases them. It exits with 3 if anything has changed since the dry run.
{AT_HELP}
{STATUS_HELP}"))]
    Import(ImportOptions),
    /// Run a mutation once in each room that has a matching row, as for a backfill
    #[command(after_help = format!("\
Examples:
  conflux each users moveNotes
  conflux each follows listed '\"lamp\"' --where '{{\"other\": \"anna\"}}'
  conflux each users moveNotes --no-wait
  conflux each --follow ID

The command starts a job, and shows its progress. The job survives elections and Ctrl-C; `conflux pending --cancel ID` ends it.
A room in which the mutation fails is set aside, and is retried. If the job can only wait, the command exits with 1, unless it has
--follow. It exits with 3 if the mutation has rejected in any room, or if a room is full. Starting a job needs the admin role.
{AT_HELP}
{STATUS_HELP}"))]
    Each(EachOptions),
    /// Correct a room's state with a JSON patch, or undo such an edit
    #[command(after_help = format!("\
Examples:
  conflux edit --room shop/anna --reason 'ticket 17' patch.json --dry-run
  echo '[{{\"op\": \"replace\", \"path\": \"/credit\", \"value\": 5}}]' | conflux edit --room shop/anna --reason 'ticket 17'
  conflux edit --undo 8140 --reason 'wrong ticket'

Prints {{\"index\": ..., \"action\": ...}}, or {{\"rejected\": ...}} with status 3. A failed `test`, the invariant and `unique` reject an
edit. An undo is rejected if the edited values have changed since. The log keeps each edit with its reason.
A dry run prints a line PATH: BEFORE -> AFTER for each difference instead.
An edit needs the admin role, and a script with mutations.
{AT_HELP}
{STATUS_HELP}"))]
    Edit(EditOptions),
    /// Run SQL on the tables of all rooms, or save them as a file
    #[command(after_help = format!("\
Examples:
  conflux sql                         list the tables
  conflux sql 'select status, count(*) from issues group by 1'
  conflux sql 'select * from issues where assignee = :user' --param user=anna --csv
  conflux sql --output all.db         a copy for sqlite3, DuckDB or Metabase

A statement can only read. It sees every call that has ended, at one index, and may run for 30 s.
In CSV, text that a spreadsheet would run as a formula starts with an apostrophe, unless you pass --exact.
{AT_HELP}
{STATUS_HELP}"))]
    Sql(SqlOptions),
    /// Show the committed state and its index
    #[command(after_help = format!("\
Examples:
  conflux state | jq .state
  conflux state --local           this node's own copy, even during an outage
  conflux state --index 155       the state after action 155, if the node retains it
  conflux state --from s3://bucket/shop --keep-key-file keep.key --time 24h --room project/acme
  conflux state --prefix acme/ > acme.jsonl       all rooms of a tenant, from one index

The state includes every call that has ended at any node, so the command fails without a leader.
With --from, no node is asked. The answer then also has the time of the last change, and the `version` of the state's shape.
With --prefix or --rooms, each room is a line {{\"room\", \"version\", \"state\"}}, and a last line {{\"export\"}} describes them.

{AT_HELP}
{STATUS_HELP}"))]
    State {
        #[command(flatten)]
        freshness: Freshness,
        /// Show the state after the action with this index, as listed by `log`; 0 is the initial state
        #[arg(long, value_name = "N", conflicts_with = "local", allow_negative_numbers = true, value_parser = index)]
        index: Option<u64>,
        /// Show only this room's state, which is the initial state if the room does not exist [default: all rooms]
        #[arg(long, value_name = "NAME", conflicts_with_all = ["prefixes", "rooms"])]
        room: Option<RoomName>,
        #[command(flatten)]
        scope: ScopeOptions,
        /// Read the state from the continuous backup at s3://BUCKET/PREFIX or in a directory
        #[arg(long, value_name = "LOCATION", conflicts_with_all = ["local", "addresses", "token_file"])]
        from: Option<String>,
        /// With --from: the state at this time: 2026-12-28T14:00Z, or an age such as 90m [default: the latest state]
        #[arg(long, value_name = "TIME", value_parser = past_time, requires = "from", conflicts_with = "index")]
        time: Option<u64>,
        #[command(flatten)]
        read: ReadOptions,
        #[command(flatten)]
        at: At,
    },
    /// List recent calls with their actions, and the reasons for rejections and failures
    #[command(after_help = format!("\
Examples:
  conflux log
  conflux log --rejected --caller u1
  conflux log --follow --json | jq -c .action
  conflux log --from s3://bucket/shop --keep-key-file keep.key --method archive --since 2h --json | jq -r .room

Prints a line per call, oldest first: index, time (UTC), node, room, caller, method with arguments, and after -> the result.
A call without an action has the index of the state that it ran on. A rejected or failed call has its method, room and
caller. Nodes with --audit record those of all calls, and the arguments, which need the admin role.
Standard error says how far back the history reaches: nodes with --history
keep it on disk. --follow reconnects automatically and resumes where it left off.
With --from, no node is asked. Each room that a call has changed then has a line, and there is no limit.
{AT_HELP}
{STATUS_HELP}"))]
    Log(LogOptions),
    /// List the recent failures of all members, or show one with its stack
    #[command(after_help = format!("\
Examples:
  conflux failures
  conflux failures 7f3a9c01d2e4b856        the failure whose id a page has shown
  conflux failures --caller u1 --json

Prints a line per failure, oldest first: id, time (UTC), node, type, function, room, caller and message. Nodes keep their
reports in memory. If no member remembers an ID, the command searches the log of calls, and exits with 1 if that lacks it too.
{AT_HELP}
{STATUS_HELP}"))]
    Failures(FailureOptions),
    /// Show how the states at two indexes differ
    #[command(after_help = format!("\
Examples:
  conflux diff 154 155        what action 155 changed
  conflux diff 0 155 --room table-7 --json

Prints a line PATH: BEFORE -> AFTER for each of the first 100 differences. The exit status is 0 also if the states differ.
{AT_HELP}
{STATUS_HELP}"))]
    Diff(DiffOptions),
    /// Show the committed state plus the node's uncommitted actions, which may never be committed
    #[command(after_help = format!("Example:\n  conflux provisional --at 127.0.0.1:8002\n\n{AT_HELP}\n{STATUS_HELP}"))]
    Provisional {
        #[command(flatten)]
        at: At,
    },
    /// Print every action as it is committed, one per line
    #[command(after_help = format!("\
Examples:
  conflux watch
  conflux watch --from 0 | jq -c .action      from the oldest action that the node still has

Prints {{\"index\", \"action\", \"origin\", \"time_ms\"}}; if actions are no longer available, one {{\"index\", \"reset\"}}.
Reconnects automatically and resumes where it left off.
{AT_HELP}
{STATUS_HELP}"))]
    Watch {
        /// Start with the action after this index, instead of the next new one
        #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = index)]
        from: Option<u64>,
        /// Print only this room's actions [default: those of all rooms]
        #[arg(long, value_name = "NAME")]
        room: Option<RoomName>,
        #[command(flatten)]
        at: At,
    },
    /// List the names of the rooms, sorted, one per line
    #[command(after_help = format!("\
Examples:
  conflux rooms
  conflux rooms --kind table | wc -l
  conflux rooms --prefix acme/ --hold       until the same command with --release
  conflux rooms --holds
  conflux rooms --release 5d41402a

A long list is read in parts, so it may miss rooms that are created meanwhile.
{AT_HELP}
{STATUS_HELP}"))]
    Rooms {
        /// List only the rooms of this kind, which is the part of a name before the first `/`
        #[arg(long, value_name = "KIND", conflicts_with = "prefixes")]
        kind: Option<String>,
        /// List only the rooms whose names start with this text; may be repeated with --hold or --release
        #[arg(long = "prefix", value_name = "TEXT")]
        prefixes: Vec<String>,
        /// With --hold or --release: the rooms that this file names, one per line
        #[arg(long, value_name = "FILE", value_parser = path(), requires = "change")]
        rooms: Option<PathBuf>,
        /// Hold these rooms instead of listing them: no call, timer or effect runs in them, and none is created
        #[arg(long, group = "change", conflicts_with_all = ["kind", "local"])]
        hold: bool,
        /// End the hold with this id, or without an id, the hold of exactly these rooms
        #[arg(long, value_name = "ID", group = "change", conflicts_with_all = ["kind", "local"])]
        release: Option<Option<String>>,
        /// List the holds instead, each with its id and all of its prefixes and rooms
        #[arg(long, conflicts_with_all = ["change", "kind", "prefixes", "local"])]
        holds: bool,
        #[command(flatten)]
        freshness: Freshness,
        #[command(flatten)]
        at: At,
    },
    /// List the timers, open effects and jobs of all rooms, cancel one, or correct timers after a wrong clock
    #[command(after_help = format!("\
Examples:
  conflux pending --mutation remind --until 2d
  conflux pending --room acme/1 --cancel reminder
  conflux pending --wrong-time
  conflux pending --move --mutation remind

The list has the open effects and jobs first, and then the timers by their time. A cancelled effect ends with an error, which its `done` gets.
{AT_HELP}
{STATUS_HELP}"))]
    Pending(PendingOptions),
    /// Show the nodes' status, and compare their states
    #[command(after_help = format!("\
Examples:
  conflux status --at 127.0.0.1:8001 --at 127.0.0.1:8002 --at 127.0.0.1:8003
  conflux status --watch
  conflux status --json | jq '.[].role'

Asks every address, and compares the states of several nodes at the newest position that all of them have reached.
Also shows the number of rooms, the jobs and, if the leader is among the addresses, the effects and why any are stuck.
Names the busiest rooms, methods and views. Exits with 1 while a node needs a person or does not answer, and says what to do.
{AT_HELP}
{STATUS_HELP}"))]
    Status {
        /// Print one line with a JSON array instead of a table
        #[arg(long)]
        json: bool,
        /// Refresh every second until interrupted
        #[arg(long)]
        watch: bool,
        #[command(flatten)]
        at: At,
    },
    /// Show the outcome of an earlier call, by its request id
    #[command(after_help = format!("\
Examples:
  conflux outcome order-17
  conflux outcome a/5a1c/4294967297/12

Prints the same output and exits with the same status as `perform`; status 4 if the request is not in the log.
{AT_HELP}
{STATUS_HELP}"))]
    Outcome {
        /// The request id that you chose, or that a response reported
        #[arg(value_name = "ID", value_parser = request_id)]
        request_id: String,
        #[command(flatten)]
        at: At,
    },
    /// Show and change the members of the cluster
    #[command(after_help = format!("\
Examples:
  conflux member list
  conflux member add d        waits until it has joined and caught up, and votes
  conflux member remove c     a leader transfers leadership first

If nodes require a token, all commands but `list` need the admin role. If the leader fails, the next one completes an
accepted change. Status 4: the change was or may have been accepted, but is not complete; repeat the command to check.
{AT_HELP}
{STATUS_HELP}"))]
    Member {
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Transfer leadership, or set the leader's time back
    #[command(after_help = format!("Examples:\n  conflux leader transfer b\n  conflux leader reset-time\n\n{AT_HELP}\n{STATUS_HELP}"))]
    Leader {
        #[command(subcommand)]
        command: LeaderCommand,
    },
    /// Write a backup of the committed state into a file
    #[command(after_help = format!("\
Example:
  conflux backup monday.backup

The file is checksummed, and `restore` starts a cluster from it. An existing file is never overwritten.
{AT_HELP}
{STATUS_HELP}"))]
    Backup {
        /// The backup file to create
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Leave out the sleeping rooms that cannot be read because their file is damaged
        #[arg(long)]
        skip_damaged: bool,
        #[command(flatten)]
        at: At,
    },
    /// Make a node take a snapshot now, and shorten its log
    #[command(after_help = format!("\
Example:
  conflux snapshot --at 127.0.0.1:8002

Nodes take snapshots automatically when the log has outgrown its limits. Asks the first address that answers. Prints
{{\"index\", \"bytes\", \"log_entries\", \"took_ms\"}}. The newest entries stay in the log, up to half of its limits, for
followers that lag slightly. A node that joins later receives the snapshot instead of the log.
{AT_HELP}
{STATUS_HELP}"))]
    Snapshot {
        #[command(flatten)]
        at: At,
    },
    /// Make all members forget what is not in the present state: logs, older snapshots, outcomes, history and audit
    #[command(after_help = format!("\
Example:
  conflux purge --at 127.0.0.1:8001

Remove the data from the state first. Prints each member, and the files that it has left, such as incidents. A member
that is down purges when it returns; the exit status is then 1. The continuous backup loses all earlier times.
Backup files stay as they are.
{AT_HELP}
{STATUS_HELP}"))]
    Purge {
        #[command(flatten)]
        at: At,
    },
    /// Upload the whole state to the continuous backup now, and read it back
    #[command(after_help = format!("\
Examples:
  conflux base                  after a failure of the backup: test that it works, and end the warning about damage
  conflux base --take-over      take the location back from a copy of this cluster, or from the cluster that this one replaces

The leader also takes bases by itself. The command exits with 0 once the latest state can be restored from the bucket.
{AT_HELP}
{STATUS_HELP}"))]
    Base {
        /// Write to the location even if a copy of this cluster, or its original, writes there. That cluster stops its uploads
        #[arg(long)]
        take_over: bool,
        #[command(flatten)]
        at: At,
    },
    /// Save a node's snapshot, log, state hashes, versions and status to a file, for replaying a failure
    #[command(after_help = format!("\
Example:
  conflux incident --at 127.0.0.1:8002 -o monday.incident

Record an incident after a failure, before restarting the node; `replay` replays it. It holds the whole state,
and every call in the log. The file is checksummed; an existing one is never overwritten.
{AT_HELP}
{STATUS_HELP}"))]
    Incident {
        /// The incident file to create
        #[arg(short, long, value_name = "FILE", value_parser = path())]
        output: PathBuf,
        #[command(flatten)]
        at: At,
    },
    /// List the names that can be called
    #[command(after_help = format!("Example:\n  conflux methods\n\n{AT_HELP}\n{STATUS_HELP}"))]
    Methods {
        #[command(flatten)]
        freshness: Freshness,
        #[command(flatten)]
        at: At,
    },
    /// Print the token of a node that this user runs, for programs other than these commands
    #[command(after_help = format!("\
Example:
  curl -H \"Authorization: Bearer $(conflux token)\" http://127.0.0.1:8001/state

A node without --token-file creates a token at each start. The other commands find it by themselves.
{AT_HELP}
{STATUS_HELP}"))]
    Token {
        #[command(flatten)]
        at: At,
    },
}

/// The subcommands of `member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Show the members, as the contacted node sees them
    List {
        /// Print one line with a JSON array instead of a table
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        at: At,
    },
    /// Add a node as a voter; it votes once it has joined and caught up
    Add(Named),
    /// Make a non-voting member a voter
    Promote(Named),
    /// Make a voter a non-voting member
    Demote(Named),
    /// Remove a node from the cluster permanently
    Remove(Named),
}

/// The member to change, and the nodes to send the request to.
#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The node's id
    #[arg(value_name = "ID")]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
}

/// The subcommands of `leader`.
#[derive(Debug, Subcommand)]
pub(crate) enum LeaderCommand {
    /// Make another voter the leader, and print its id
    Transfer {
        /// The new leader [default: the most up-to-date voter]
        #[arg(value_name = "ID")]
        to: Option<String>,
        #[command(flatten)]
        at: At,
    },
    /// Set the cluster's time back to the voters' clocks, after wrong clocks have moved it ahead
    ResetTime {
        #[command(flatten)]
        at: At,
    },
}

fn request_id(text: &str) -> Result<String, String> {
    match text {
        "" => Err("a request id must not be empty".to_owned()),
        text => Ok(text.to_owned()),
    }
}
