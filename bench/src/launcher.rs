//! Starts the processes that are measured, chooses their ports, and waits until they serve.

use std::io;
use std::net::TcpListener;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use conflux::{Container, Node};

/// The time that servers may take until they serve.
pub(crate) const START_WAIT: Duration = Duration::from_secs(30);

/// The pause before a server that does not serve yet is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Another process, which ends with its handle.
pub(crate) struct Server(Child);

impl Server {
    /// Starts a process, and discards its output.
    pub(crate) fn start(command: &mut Command) -> io::Result<Server> {
        Server::start_logged(command, Stdio::null())
    }

    /// Starts a process whose standard error goes to `log`.
    pub(crate) fn start_logged(command: &mut Command, log: impl Into<Stdio>) -> io::Result<Server> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().map(Server)
    }

    /// Starts a process, and returns it with its standard input and output.
    pub(crate) fn start_piped(command: &mut Command) -> io::Result<(Server, ChildStdin, ChildStdout)> {
        let mut server = Server(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let input = server.0.stdin.take().expect("the stream is piped");
        let output = server.0.stdout.take().expect("the stream is piped");
        Ok((server, input, output))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // No harm where it has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A wait for servers that were just started. It lasts at most [`START_WAIT`].
pub(crate) struct Startup(Instant);

impl Startup {
    pub(crate) fn begin() -> Startup {
        Startup(Instant::now())
    }

    /// Pauses before the next attempt. Returns the error from `failure` instead if the time is over.
    pub(crate) async fn pause_or(&self, failure: impl FnOnce() -> String) -> Result<(), String> {
        if self.0.elapsed() > START_WAIT {
            return Err(failure());
        }
        tokio::time::sleep(ASK_AGAIN).await;
        Ok(())
    }
}

/// Ports of loopback that nobody listens at.
pub(crate) fn free_ports<const N: usize>() -> Result<[u16; N], String> {
    // All at once: else one could be given twice.
    let taken = [(); N].map(|()| TcpListener::bind("127.0.0.1:0"));
    let mut ports = [0; N];
    for (port, listener) in ports.iter_mut().zip(&taken) {
        let address = listener.as_ref().map_err(ToString::to_string)?.local_addr();
        *port = address.map_err(|error| error.to_string())?.port();
    }
    Ok(ports)
}

/// Waits until the cluster has a leader, and has the node become it.
pub(crate) async fn lead<C: Container>(node: &Node<C>) -> Result<(), String> {
    loop {
        let leader = node.watch_status().find(|status| status.leader.clone()).await.ok_or("it was closed")?;
        if *leader == **node.id() {
            return Ok(());
        }
        // It may have to catch up first.
        if node.transfer_leadership(Some(node.id())).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
