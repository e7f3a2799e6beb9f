//! Child processes that do not outlive their test.

use std::process::{Child, Command};

use crate::lines::Lines;
use crate::wait::within;

/// A child process, which is killed when this value is dropped.
pub struct Running(pub Child);

impl Running {
    /// Starts `command`.
    #[track_caller]
    pub fn start(command: &mut Command) -> Running {
        match command.spawn() {
            Ok(child) => Running(child),
            Err(error) => panic!("cannot start {:?}: {error}; install it if it is missing", command.get_program()),
        }
    }

    /// Takes the standard output, which must be piped.
    #[track_caller]
    pub fn stdout_lines(&mut self) -> Lines {
        Lines::of(self.0.stdout.take().expect("the standard output is piped, and taken only once"))
    }

    /// Takes the standard error, which must be piped.
    #[track_caller]
    pub fn stderr_lines(&mut self) -> Lines {
        Lines::of(self.0.stderr.take().expect("the standard error is piped, and taken only once"))
    }

    /// Sends a signal, such as `-TERM`.
    #[track_caller]
    pub fn signal(&self, name: &str) {
        signal(name, &self.0.id().to_string());
    }

    /// Closes the standard input, and waits for the process to exit. Returns its exit code, or `None` if a signal has
    /// killed it.
    #[track_caller]
    pub fn end(&mut self) -> Option<i32> {
        drop(self.0.stdin.take());
        let status = within(|| {
            let status = self.0.try_wait().expect("the process is a child of this one");
            status.ok_or("the process is still running")
        });
        status.code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a signal, such as `-TERM`, to the process with this id. It needs the program `kill`.
#[track_caller]
pub fn signal(name: &str, process_id: &str) {
    let status = Command::new("kill").args([name, process_id]).status().expect("every Unix has kill");
    assert!(status.success(), "cannot send {name} to the process {process_id}");
}
