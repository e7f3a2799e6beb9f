//! Command-line arguments and help text.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::args::values::node_name;
#[cfg(feature = "bench")]
use crate::commands::bench::args::{BENCH_EXAMPLES, BenchOptions};
use crate::commands::dev::DevOptions;
use crate::commands::init::{INIT_HELP, InitOptions};
use crate::commands::node::NodeArguments;
use crate::commands::recover::verify::{VERIFY_HELP, VerifyOptions};
use crate::commands::recover::{RecoverArguments, RestoreOptions};
#[cfg(feature = "relay")]
use crate::commands::relay::RELAY_EXAMPLES;
use crate::commands::remote::RemoteCommand;
use crate::commands::remote::upgrade::{OWN_UPGRADE_HELP, UPGRADE_EXAMPLES, UpgradeFlags, UpgradeOptions};
#[cfg(feature = "sim")]
use crate::commands::sim::{OWN_SIM_HELP, SIM_HELP, SimOptions};
use crate::commands::test_node::TestNodeOptions;
use crate::incident::args::ReplayOptions;

/// The command line of the `conflux` program.
#[derive(Debug, Parser)]
#[command(
    name = "conflux",
    version,
    about = "Redux for multiplayer: users, rooms and live private views, replicated by Raft",
    after_help = "Examples:\n  conflux init my-app                an application to start from\n  conflux dev app.js  \
                       three nodes in this process, and a prompt\n  echo 'append \"foo\"' | conflux dev app.js\n  \
        conflux node app.js --id a --listen 127.0.0.1:7001 --cluster-size 1 --data a --http 127.0.0.1:8001\n  conflux \
        perform append '\"foo\"'     perform at a running node\n  conflux log                        its recent \
        calls"
)]
pub(crate) struct ProgramArguments {
    #[command(subcommand)]
    pub(crate) command: ProgramCommand,
}

/// The subcommands of `conflux`, which runs applications (containers) written in JavaScript.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "one is parsed, and the sizes depend on the features")]
pub(crate) enum ProgramCommand {
    /// Run a cluster in this process, with calls from a prompt or from standard input
    #[command(after_help = DEV_EXAMPLES)]
    Dev {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file
        #[arg(value_name = "APP.js")]
        app: PathBuf,
        /// Skip the check for nondeterminism, which runs the first calls twice, and then spends at most a quarter of
        /// the time on running later calls twice. Even without the check, a reducer that copies the whole state, as
        /// [...words, word] does, gets slower as the state grows
        #[arg(long)]
        no_check: bool,
        /// Reload the file and its imports when they are edited, keeping the state. The pages of --users then show the
        /// container's errors and output
        #[arg(long)]
        watch: bool,
        #[command(flatten)]
        options: DevOptions,
    },
    /// Run one node of a cluster in this process
    #[command(after_help = NODE_EXAMPLES)]
    Node {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file
        #[arg(value_name = "APP.js")]
        app: Option<PathBuf>,
        #[command(flatten)]
        arguments: Box<NodeArguments>,
    },
    /// Start a new cluster from one node's data, after the majority is lost for good
    #[command(after_help = RECOVER_EXAMPLES)]
    Recover {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file
        #[arg(value_name = "APP.js")]
        app: PathBuf,
        #[command(flatten)]
        arguments: RecoverArguments,
    },
    /// Start a new cluster from a backup, in an empty data directory
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore {
        #[command(flatten)]
        options: RestoreOptions,
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file [default: the script in
        /// the backup, which is written to DIR/script]
        #[arg(value_name = "APP.js")]
        app: Option<PathBuf>,
    },
    /// Test a continuous backup by restoring it into a scratch directory
    #[command(after_help = VERIFY_HELP)]
    Verify {
        #[command(flatten)]
        options: VerifyOptions,
        /// The application's code, if it is too large for the nodes to store [default: the script in the backup]
        #[arg(value_name = "APP.js")]
        app: Option<PathBuf>,
    },
    /// Write the shapes that pages rely on, from a container's types. This needs the npm package: see
    /// `npx conflux contract --help`
    Contract {
        /// The arguments for the npm package
        #[arg(value_name = "ARGUMENT", allow_hyphen_values = true, trailing_var_arg = true)]
        _arguments: Vec<String>,
    },
    /// Set up and update the machines of deploy.json over SSH. This needs the npm package: see `npx conflux deploy --help`
    Deploy {
        /// The arguments for the npm package
        #[arg(value_name = "ARGUMENT", allow_hyphen_values = true, trailing_var_arg = true)]
        _arguments: Vec<String>,
    },
    /// Replay the actions in a file written by `incident`, one by one, to investigate a failure
    #[command(after_help = REPLAY_EXAMPLES)]
    Replay {
        #[command(flatten)]
        options: ReplayOptions,
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file [default: the script in
        /// the incident file]
        #[arg(value_name = "APP.js")]
        app: Option<PathBuf>,
    },
    /// Switch a running cluster to another script without downtime
    #[command(after_help = UPGRADE_EXAMPLES)]
    Upgrade(UpgradeOptions),
    /// Commands that contact running nodes over HTTP
    #[command(flatten)]
    Remote(RemoteCommand),
    /// List an application's calls and views, and check it for nondeterminism
    #[command(after_help = CHECK_EXAMPLES)]
    Check {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file
        #[arg(value_name = "APP.js")]
        app: PathBuf,
        #[command(flatten)]
        options: CheckOptions,
    },
    /// Create a starter application
    #[command(after_help = INIT_HELP)]
    Init(InitOptions),
    /// Run a script for the module `conflux/testing` of the npm package
    #[command(hide = true)]
    TestNode(TestNodeOptions),
    #[cfg(feature = "tls-init")]
    /// Create the certificates that nodes authenticate each other with
    Tls {
        #[command(subcommand)]
        command: TlsCommand,
    },
    #[cfg(feature = "relay")]
    /// Run a relay for nodes that can only make outgoing connections
    #[command(after_help = RELAY_EXAMPLES)]
    Relay {
        /// Where to listen: HOST:PORT
        #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9000")]
        listen: String,
        /// A file with the access token of each room (one cluster's channel on the relay), as ROOM TOKEN lines
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
        /// Without tokens, admit anyone at any address, and not only this user's nodes on this machine
        #[arg(long)]
        insecure: bool,
    },
    #[cfg(feature = "sim")]
    /// Simulate a cluster under injected faults, once for each random seed, and check its consistency guarantees
    #[command(after_help = SIM_HELP)]
    Sim {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file
        #[arg(value_name = "APP.js")]
        app: PathBuf,
        #[command(flatten)]
        options: SimOptions,
    },
    #[cfg(feature = "bench")]
    /// Measure throughput, latency and memory
    #[command(after_help = BENCH_EXAMPLES)]
    Bench {
        /// The application's code: a JavaScript file, or with the npm package a TypeScript file [default: a counter
        /// written in Rust]
        #[arg(value_name = "APP.js", requires = "call")]
        app: Option<PathBuf>,
        /// The call to measure, as a name and its JSON arguments: 'append "foo"'
        #[arg(long, value_name = "LINE", requires = "app")]
        call: Option<String>,
        #[command(flatten)]
        options: BenchOptions,
    },
}

/// The subcommands of `tls`.
#[derive(Debug, Subcommand)]
pub(crate) enum TlsCommand {
    /// Create a certificate authority, or reuse the existing one, and sign a certificate for each node
    #[command(after_help = TLS_EXAMPLES)]
    Init {
        /// The directory for the certificates and keys
        #[arg(value_name = "DIR", default_value = "tls")]
        directory: PathBuf,
        /// The ids of the nodes
        #[arg(long, value_name = "ID,...", value_delimiter = ',', required = true, value_parser = node_name)]
        names: Vec<String>,
        /// How long the nodes' certificates are valid
        #[arg(long, value_name = "DAYS", default_value_t = 825, value_parser = clap::value_parser!(u32).range(1..=36500))]
        days: u32,
    },
}

/// The command line of a program with a built-in Rust application: see [`main`](crate::main).
#[derive(Debug, Parser)]
#[command(version = None::<&str>, about = "A replicated state container")]
pub(crate) struct OwnProgram {
    #[command(subcommand)]
    pub(crate) command: OwnCommand,
}

/// The subcommands of a program with a built-in Rust application. They take no script file.
#[derive(Debug, Subcommand)]
pub(crate) enum OwnCommand {
    /// Run a cluster in this process, with calls from a prompt or from standard input
    Dev {
        #[command(flatten)]
        options: DevOptions,
    },
    /// Run one node of a cluster in this process
    Node {
        #[command(flatten)]
        arguments: Box<NodeArguments>,
    },
    /// Start a new cluster from one node's data, after the majority is lost for good
    #[command(after_help = RECOVER_EXAMPLES)]
    Recover {
        #[command(flatten)]
        arguments: RecoverArguments,
    },
    /// Start a new cluster from a backup, in an empty data directory
    Restore {
        #[command(flatten)]
        options: RestoreOptions,
    },
    /// Test a continuous backup by restoring it into a scratch directory
    #[command(after_help = VERIFY_HELP)]
    Verify(VerifyOptions),
    /// Replay the actions in a file written by `incident`, one by one, to investigate a failure
    #[command(after_help = OWN_REPLAY_HELP)]
    Replay {
        #[command(flatten)]
        options: ReplayOptions,
    },
    /// Upgrade a cluster to the new version without waiting for a member that is gone
    #[command(after_help = OWN_UPGRADE_HELP)]
    Upgrade(UpgradeFlags),
    /// Commands that contact running nodes over HTTP
    #[command(flatten)]
    Remote(RemoteCommand),
    /// Check the application's code for nondeterminism
    Check {
        #[command(flatten)]
        options: CheckOptions,
    },
    #[cfg(feature = "sim")]
    /// Simulate a cluster under injected faults, once for each random seed, and check its consistency guarantees
    #[command(after_help = OWN_SIM_HELP)]
    Sim {
        #[command(flatten)]
        options: SimOptions,
    },
    #[cfg(feature = "bench")]
    /// Measure throughput, latency and memory
    Bench {
        /// The call to measure, as a name and its JSON arguments: 'append "foo"'
        #[arg(long, value_name = "LINE")]
        call: String,
        #[command(flatten)]
        options: BenchOptions,
    },
}

const DEV_EXAMPLES: &str = "\
Lines are CALL [JSON ARGUMENT]... ; `@b CALL ...` performs at node b; `:help` lists the commands.
`as u1 CALL ...` performs as a user, and `:view u1 NAME ...` shows a view as that user sees it.
In a container with rooms, `:room NAME` selects the room for later lines, and `:rooms` lists the rooms.

Examples:
  conflux dev words.js                              a prompt
  conflux dev words.js --watch                      the same, reloading words.js when it is edited
  conflux dev words.js --http 127.0.0.1:8001 --www public     nodes at 8001 to 8003, each with the page
  conflux dev shop.js --users 127.0.0.1:3000 --www public     the same for users, who sign in as guests
  conflux dev shop.js --effect mail=http://127.0.0.1:9000/hook     sends the effects of the kind `mail` there
  conflux dev words.js --nodes 5 < lines.txt        answers in the order of the lines, a JSON object each
  conflux dev words.js --data ./words-data          keeps its state across restarts
  conflux dev words.js --data ./words-data --changed     the same after words.js was edited
  printf 'append \"foo\"\\n:kill a\\nappend \"bar\"\\n' | conflux dev words.js

Exit status: 0 every line was answered; 1 a line was wrong or failed, or the development check found something; 2 usage or file;
6 the nodes' states differ; 129, 130, 143 ended by SIGHUP, Ctrl-C, SIGTERM; 141 the output pipe was closed.";

const NODE_EXAMPLES: &str = "\
The same options can be set in conflux.toml, one per line (id = \"a\"), with a table [peers]; flags take precedence.
SIGTERM and Ctrl-C transfer leadership and end the node; SIGHUP reads the certificates again.

Examples, on one machine:
  conflux node app.js --id a --data ./a --peers a=127.0.0.1:7001,b=127.0.0.1:7002,c=127.0.0.1:7003 --http 127.0.0.1:8001
  conflux node app.js --id b --data ./b --peers a=127.0.0.1:7001,b=127.0.0.1:7002,c=127.0.0.1:7003 --http 127.0.0.1:8002
  conflux node app.js --id c --data ./c --peers a=127.0.0.1:7001,b=127.0.0.1:7002,c=127.0.0.1:7003 --http 127.0.0.1:8003
  conflux node --config conflux.toml --check

The same through a Redis server, or a relay:
  conflux node app.js --id a --data ./a --channel 'redis://127.0.0.1/?channel=words' --cluster-size 3
  conflux node app.js --id a --data ./a --channel ws://127.0.0.1:9000/words --cluster-size 3 --cluster-key-file key

With a port for users, next to the options in conflux.toml:
  conflux node shop.js --users 0.0.0.0:3000 --www public --guests
  conflux node shop.js --users 0.0.0.0:3000 --issuer https://login.example --audience shop

With a webhook for the effects of the kind `mail`:
  conflux node shop.js --effect mail=https://mail.example/hook --effect-secret-file webhook.secret

With a week of history on disk, and the method, arguments and caller of each call, for `conflux log` and the devtools:
  conflux node shop.js --history 7d --audit

With a continuous backup, from which `conflux restore` returns to any moment of the last two weeks:
  conflux node shop.js --keep s3://bucket/shop --keep-key-file keep.key

Exit status: 0 ended by a signal, 1 the node could not continue, 2 usage, file or address.";

const RECOVER_EXAMPLES: &str = "\
Stop all nodes first. Actions that only other nodes hold are lost. Inspect each remaining directory, and use the
one with the highest term, and among those the highest index.

Examples:
  conflux recover app.js --id a --data ./a --dry-run
  conflux recover app.js --id a --data ./a --yes
  conflux recover app.js --id a --data ./copy-of-a --moved --yes
  conflux recover new.js --id a --data ./a --changed --yes     the container was changed, and continues with its data

Exit status: 0 done, 1 the dry run has found actions that the changed code would lose, 2 not possible, or not confirmed.";

const RESTORE_EXAMPLES: &str = "\
The new cluster sends no effects, and writes no continuous backup, until its nodes are started with the --release-effects GENERATION that this prints.

Examples:
  conflux restore s3://bucket/shop --keep-key-file keep.key --id a --data ./a --time 2026-12-28T14:00Z
  conflux restore monday.backup --id a --data ./a
  conflux restore old.backup app.js --id a --data ./a     a backup from version 0.1.0, which has no script
  conflux restore monday.backup new.js --id a --data ./a --changed     the container was changed since";

/// The help text of `replay`. `$between` is the program-specific part before the exit statuses.
macro_rules! replay_help {
    ($between:literal) => {
        concat!(
            "\
Starts from the incident's snapshot, or from the initial state, and applies the log as the node did. Entries from
before the snapshot cannot be replayed, because the state before them is missing. Prints
{\"index\", \"action\", \"origin\", \"time_ms\"} for each action, stops if one cannot be reduced, reports those that broke
the container's invariant, and compares the digest of the state with the recorded one.",
            $between,
            "

Exit status: 0 the digest matches the recorded one, or there was none to compare; 1 it stopped at an action or an entry,
or the invariant broke (--test wrote a test that fails there); 2 usage or file; 6 the digest differs; 130 Ctrl-C;
141 the output pipe was closed."
        )
    };
}

const REPLAY_EXAMPLES: &str = replay_help!(
    " With a changed APP.js, it shows the result of the same actions under the new code.

Examples:
  conflux replay monday.incident
  conflux replay monday.incident --to 41 --state     the state as it was after action 41
  conflux replay a/incident-0001764040200000 app.js | tail -n 3
  conflux replay monday.incident app.js --test tests        write a regression test, and run it:
  conflux check app.js tests/monday.replay.jsonl"
);

const OWN_REPLAY_HELP: &str = replay_help!(
    "

Examples, for a program named `counter`:
  counter replay monday.incident --to 41 --state
  counter replay monday.incident --test tests        write a regression test, and run it:
  counter check tests/monday.replay.jsonl"
);

const CHECK_EXAMPLES: &str = "\
It repeats each call in a second container that has run other calls before. State hidden in variables, mutation and
unordered iteration show as differences. It also checks timers, effects and presence after each action, and runs each
view. A select that a line `:view USER NAME` names stays open, and is compared with a fresh run after each action. In a
container with rooms, lines run in a sampled room until a line `:room NAME` selects another.

Examples:
  conflux check words.js
  conflux check words.js lines.txt
  conflux check words.js - < lines.txt
  conflux check words.js tests/*.replay.jsonl       tests that `conflux replay --test` made from incidents

Exit status: 0 no difference, 1 a difference, a broken invariant, a bad line, a failed call or a failed test, 2 usage or
file, 141 the output pipe was closed.";

const TLS_EXAMPLES: &str = "\
Writes ca.pem and ca-key.pem, and for each node ID.pem and ID-key.pem. Existing files are never overwritten.

Examples:
  conflux tls init --names a,b,c
  conflux tls init tls --names d             one more node, signed by the authority in tls/";

/// Options of `check`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CheckOptions {
    /// Files of calls, one [as USER] CALL [JSON ARGUMENT]... per line (- is standard input), or tests that
    /// `replay --test` wrote; each is checked separately
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_definitions_are_consistent() {
        ProgramArguments::command().debug_assert();
        OwnProgram::command().debug_assert();
    }
}
