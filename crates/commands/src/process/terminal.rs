//! Detects the controlling terminal, `nohup` and a closed output.

/// Whether SIGHUP was ignored at startup, as under `nohup`, so that the program should outlive its terminal. Call this
/// before installing a SIGHUP handler.
#[cfg(target_os = "linux")]
pub(crate) fn hang_up_is_ignored() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hang_up(&status))
}

/// Guesses whether the program runs under `nohup`, which redirects both outputs away from the terminal. Outside Linux,
/// querying SIGHUP directly needs unsafe code.
#[cfg(not(target_os = "linux"))]
pub(crate) fn hang_up_is_ignored() -> bool {
    use std::io::{IsTerminal, stderr, stdout};
    !stdout().is_terminal() && !stderr().is_terminal()
}

/// Whether a process with this `/proc/PID/status` ignores SIGHUP, which is signal 1.
#[cfg(target_os = "linux")]
fn ignores_hang_up(status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).is_some_and(|set| set & 1 == 1)
}

/// Whether the process has a controlling terminal.
pub(crate) fn is_there() -> bool {
    std::fs::File::open("/dev/tty").is_ok()
}

/// Starts a thread that exits the process once the reader closes standard output. Otherwise only the next write would
/// notice, and that may never happen.
#[cfg(unix)]
pub(crate) fn end_with_the_reader() {
    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::io::Errno;

    std::thread::spawn(|| {
        let output = std::io::stdout();
        // `poll` reports errors and hang-ups even with no requested events.
        let mut watched = [PollFd::new(&output, PollFlags::empty())];
        while poll(&mut watched, None) == Err(Errno::INTR) {}
        if watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) {
            std::process::exit(i32::from(crate::Exit::Good as u8));
        }
    });
}

/// On other platforms, the program ends at its next write.
#[cfg(not(unix))]
pub(crate) fn end_with_the_reader() {}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_sighup_is_detected() {
        assert!(ignores_hang_up("Name:\tconflux\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hang_up("SigIgn:\t0000000000001000\nSigCgt:\t0000000000000001\n"));
        assert!(!ignores_hang_up(""));
    }
}
