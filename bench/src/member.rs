//! A follower in a process of its own. It reads commands from its standard input, and answers each with one line.
//!
//! ```text
//! <- listens at 127.0.0.1:40123
//! -> dial b=127.0.0.1:40124
//! <- dialed
//! ```

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command};

use clap::{Args, ValueEnum};
use conflux::channel::tcp::{TcpChannel, TcpOptions};
use conflux::{Container, FileDisk, Node};

use crate::accounts::{Accounts, script};
use crate::launcher::Server;

const LISTENS: &str = "listens at ";

/// Which container a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    Accounts,
    Script,
}

#[derive(Args)]
pub(crate) struct Options {
    #[arg(value_enum)]
    kind: Kind,
    /// The number of accounts.
    accounts: u32,
    name: String,
    directory: PathBuf,
}

/// Another process, which ends with its handle.
pub(crate) struct Member {
    name: &'static str,
    pub(crate) address: String,
    process: Server,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Member {
    pub(crate) fn start(kind: Kind, accounts: u32, name: &'static str, directory: &Path) -> Result<Member, String> {
        let failed = |error: std::io::Error| format!("node {name}: {error}");
        let kind = kind.to_possible_value().expect("no variant is hidden");
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(["member", kind.get_name(), &accounts.to_string(), name]).arg(directory);
        let (process, input, output) = Server::start_piped(&mut command).map_err(failed)?;
        let output = BufReader::new(output);
        let mut member = Member { name, address: String::new(), process, input, output };
        let line = member.answer()?;
        let address =
            line.strip_prefix(LISTENS).ok_or_else(|| format!("unexpected output from node {name}: {line:?}"))?;
        address.clone_into(&mut member.address);
        Ok(member)
    }

    /// The next answer.
    fn answer(&mut self) -> Result<String, String> {
        let mut line = String::new();
        self.output.read_line(&mut line).map_err(|error| format!("node {}: {error}", self.name))?;
        match line.strip_suffix('\n') {
            Some(line) => Ok(line.to_owned()),
            None => Err(format!("node {} has exited", self.name)),
        }
    }

    pub(crate) fn ask(&mut self, line: &str) -> Result<String, String> {
        writeln!(self.input, "{line}").map_err(|error| format!("node {}: {error}", self.name))?;
        self.answer()
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }
}

/// Runs a member until its input ends.
pub(crate) async fn run(options: &Options) -> Result<(), String> {
    match options.kind {
        Kind::Accounts => serve(Accounts { count: options.accounts }, options).await,
        Kind::Script => serve(script(options.accounts)?, options).await,
    }
}

async fn serve<C: Container>(container: C, options: &Options) -> Result<(), String> {
    let channel = TcpChannel::bind(TcpOptions::new("127.0.0.1:0")).await.map_err(|error| error.to_string())?;
    println!("{LISTENS}{}", channel.local_address());
    let builder = Node::builder(container, &*options.name).founders(["a", "b", "c"]);
    let builder = builder.disk(FileDisk::new(&options.directory));
    let _node = builder.channel(channel.clone()).open().await.map_err(|error| error.to_string())?;
    // Lines come seldom, and nothing else is done by this thread.
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let peer = line.strip_prefix("dial ").ok_or_else(|| format!("unknown command {line:?}"))?;
        let (name, address) = peer.split_once('=').ok_or("expected a peer as NAME=ADDRESS")?;
        channel.set_peer(name, address).map_err(|error| error.to_string())?;
        println!("dialed");
    }
    Ok(())
}
