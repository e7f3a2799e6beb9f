//! A node in a process of its own, which can be killed. It is told what to do by lines, and answers each with one.
//!
//! ```text
//! <- listens at 127.0.0.1:40123
//! -> dial b=127.0.0.1:40124
//! <- dialed
//! -> perform
//! <- performed                what was asked for is committed and synced
//! -> leads?
//! <- a                        whom this node takes for the leader, or -
//! -> has caught up
//! <- has caught up            with everything that was committed when it was asked
//! ```

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command};

use clap::{Args, ValueEnum};
use conflux::channel::tcp::{TcpChannel, TcpOptions};
use conflux::{Container, FileDisk, Node};

use crate::accounts::{Accounts, Transfer, script, script_method};
use crate::counter::Counter;
use crate::launcher::Server;

const LISTENS: &str = "listens at ";

/// Which container a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    Counter,
    Accounts,
    Script,
}

#[derive(Args)]
pub(crate) struct Options {
    #[arg(value_enum)]
    kind: Kind,
    /// How many accounts there are, where the container has any.
    accounts: u32,
    name: String,
    directory: PathBuf,
}

/// Another process, which ends with its handle.
pub(crate) struct Member {
    pub(crate) name: &'static str,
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

    /// Says a line, and does not wait for the answer.
    pub(crate) fn send_line(&mut self, line: &str) -> Result<(), String> {
        writeln!(self.input, "{line}").map_err(|error| format!("node {}: {error}", self.name))
    }

    /// The next answer.
    pub(crate) fn answer(&mut self) -> Result<String, String> {
        let mut line = String::new();
        self.output.read_line(&mut line).map_err(|error| format!("node {}: {error}", self.name))?;
        match line.strip_suffix('\n') {
            Some(line) => Ok(line.to_owned()),
            None => Err(format!("node {} has exited", self.name)),
        }
    }

    pub(crate) fn ask(&mut self, line: &str) -> Result<String, String> {
        self.send_line(line)?;
        self.answer()
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }
}

/// Is one, until the input ends.
pub(crate) async fn run(options: &Options) -> Result<(), String> {
    let transfer = Transfer { from: 0, to: 1, amount: 1 };
    match options.kind {
        Kind::Counter => serve(Counter, 1, options).await,
        Kind::Accounts => serve(Accounts { count: options.accounts }, transfer, options).await,
        Kind::Script => serve(script(options.accounts)?, script_method(&transfer), options).await,
    }
}

/// Runs a node that performs `method` when it is told to perform.
async fn serve<C: Container>(container: C, method: C::Method, options: &Options) -> Result<(), String> {
    let channel = TcpChannel::bind(TcpOptions::new("127.0.0.1:0")).await.map_err(|error| error.to_string())?;
    println!("{LISTENS}{}", channel.local_address());
    let builder = Node::builder(container, &*options.name).founders(["a", "b", "c"]);
    let builder = builder.disk(FileDisk::new(&options.directory));
    let node = builder.channel(channel.clone()).open().await.map_err(|error| error.to_string())?;
    // Lines come seldom, and nothing else is done by this thread.
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let answer = match line.split_once(' ') {
            Some(("dial", peer)) => {
                let (name, address) = peer.split_once('=').ok_or("expected a peer as NAME=ADDRESS")?;
                channel.set_peer(name, address).map_err(|error| error.to_string())?;
                "dialed".to_owned()
            }
            _ if line == "perform" => match node.perform(method.clone()).await {
                Ok(_) => "performed".to_owned(),
                Err(error) => format!("not performed: {error}"),
            },
            _ if line == "leads?" => node.status().leader.map_or_else(|| "-".to_owned(), |leader| leader.to_string()),
            _ if line == "has caught up" => match node.linearizable_index().await {
                Ok(_) => line,
                Err(error) => format!("has not caught up: {error}"),
            },
            _ => return Err(format!("unknown command {line:?}")),
        };
        println!("{answer}");
    }
    Ok(())
}
