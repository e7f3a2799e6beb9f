//! Starts, signals and monitors child processes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::io::Write as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Precedes the output of each process in its log.
const STARTED: &str = "---- started:";

/// A child process, which is killed on drop.
pub(super) struct Process {
    child: Child,
}

impl Process {
    /// Starts a process and appends its output to the file `log`.
    pub(super) fn start(mut command: Command, log: &Path) -> Result<Process, String> {
        let shown = format!("{command:?}");
        let open = || File::options().create(true).append(true).open(log);
        let mut file = open().map_err(|error| format!("cannot write {}: {error}", log.display()))?;
        let wrote = writeln!(file, "{STARTED} {shown}").and_then(|()| Ok((file.try_clone()?, file)));
        let (out, error) = wrote.map_err(|error| format!("cannot write {}: {error}", log.display()))?;
        command.stdin(Stdio::null()).stdout(out).stderr(error).env("RUST_BACKTRACE", "1");
        // Use a separate process group, so that Ctrl-C only reaches this program, which then ends its children.
        command.process_group(0);
        let mut live = live();
        let child = command.spawn().map_err(|error| format!("cannot start {shown}: {error}"))?;
        live.insert(child.id());
        Ok(Process { child })
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(super) fn kill(mut self) -> io::Result<ExitStatus> {
        live().remove(&self.child.id());
        self.child.kill()?;
        self.child.wait()
    }

    /// Sends SIGTERM.
    pub(super) fn end(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGSTOP.
    pub(super) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGCONT, which has no effect unless the process is paused.
    pub(super) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Returns the exit status if the process has exited.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        let ended = self.child.try_wait().ok().flatten();
        if ended.is_some() {
            live().remove(&self.child.id());
        }
        ended
    }

    /// Waits up to `patience` for the exit status.
    pub(super) fn wait(&mut self, patience: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + patience;
        loop {
            match self.ended() {
                None if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(10)),
                status => return status,
            }
        }
    }

    fn signal(&self, signal: Signal) {
        // A process keeps its id until it is waited for, so the signal cannot hit another process.
        send(self.child.id(), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        live().remove(&self.child.id());
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The ids of the running children, for a forced shutdown.
static LIVE: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

fn live() -> MutexGuard<'static, BTreeSet<u32>> {
    LIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends SIGKILL to all running children and prevents new ones from starting.
pub(super) fn kill_all() {
    let live = live();
    for id in live.iter() {
        send(*id, Signal::KILL);
    }
    // Keep the lock forever, so that `Process::start` blocks until this program exits.
    std::mem::forget(live);
}

fn send(id: u32, signal: Signal) {
    let pid = i32::try_from(id).ok().and_then(Pid::from_raw);
    let _ = kill_process(pid.expect("the system gave it"), signal);
}

/// Returns the lines of a file that contain `word`.
pub(super) fn lines_with(path: &PathBuf, word: &str) -> Vec<String> {
    let text = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&text).lines().filter(|line| line.contains(word)).map(str::to_owned).collect()
}

/// The last line of a file.
pub(super) fn last_line(path: &PathBuf) -> String {
    let text = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&text).lines().last().unwrap_or_default().to_owned()
}

/// Returns whether a process that was sent SIGTERM has exited properly.
///
/// The signal may arrive before the process has installed its handlers. A node installs them before its first output.
pub(super) fn is_proper_end(status: ExitStatus, last_line: &str) -> bool {
    status.success() || (status.signal() == Some(Signal::TERM.as_raw()) && last_line.starts_with(STARTED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigterm_may_kill_only_a_process_without_output() {
        let [exited, failed, killed, terminated] = [0, 1 << 8, 9, 15].map(ExitStatus::from_raw);
        let started = format!("{STARTED} conflux node");
        let ran = "a: follower, term 2";
        assert!(is_proper_end(exited, ran) && is_proper_end(terminated, &started));
        assert!(!is_proper_end(terminated, ran));
        assert!(!is_proper_end(failed, &started) && !is_proper_end(killed, &started));
    }
}
