//! Signals for a standalone node: shut down, or reload the certificates.

use std::io;
use std::time::{Duration, Instant};

use crate::process::{signals, terminal};
use crate::ui::exit::Exit;

/// The npm package passes each signal on. One that was sent to all processes, as by systemd, therefore arrives again
/// within this time.
const ECHO_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeSignal {
    /// Shut down: SIGTERM, Ctrl-C, or a closed terminal.
    End,
    /// Reload the certificates: SIGHUP.
    Reload,
}

/// Decides what SIGHUP means. A terminal sends it on closing, and an operator sends it after renewing certificates.
#[derive(Clone, Copy)]
struct HangUp {
    /// Whether there are certificates to reload.
    reloads: bool,
    /// Whether SIGHUP was ignored at startup, as under `nohup`.
    is_ignored: bool,
    /// Whether the node was started from a terminal.
    had_terminal: bool,
}

impl HangUp {
    fn to_signal(self, has_terminal: bool) -> Option<NodeSignal> {
        let is_gone = self.had_terminal && !has_terminal;
        match (self.is_ignored, is_gone || !self.reloads) {
            (true, _) => self.reloads.then_some(NodeSignal::Reload),
            (false, true) => Some(NodeSignal::End),
            (false, false) => Some(NodeSignal::Reload),
        }
    }
}

/// The signals of the operating system, as `node` interprets them.
pub(crate) struct NodeSignals {
    incoming: signals::Signals,
    hang_up: HangUp,
    /// The time of the first signal to end, if the npm package may repeat that signal.
    echoed: Option<Instant>,
}

impl NodeSignals {
    /// Installs the signal handlers. `reloads` says whether there are certificates for SIGHUP to reload.
    pub(crate) fn listen(reloads: bool) -> io::Result<NodeSignals> {
        // Check this before installing any handler.
        let is_ignored = terminal::hang_up_is_ignored();
        let had_terminal = terminal::is_there();
        let hang_up = HangUp { reloads, is_ignored, had_terminal };
        Ok(NodeSignals { incoming: signals::Signals::listen(true)?, hang_up, echoed: None })
    }

    pub(crate) async fn next(&mut self) -> NodeSignal {
        loop {
            let exit = self.incoming.next().await;
            let signal =
                if exit == Exit::HungUp { self.hang_up.to_signal(terminal::is_there()) } else { Some(NodeSignal::End) };
            match signal {
                Some(NodeSignal::End) if self.echoed.is_some_and(|first| first.elapsed() < ECHO_TIME) => {}
                Some(NodeSignal::End) => {
                    // The package does not pass on the Ctrl-C of a terminal.
                    let is_typed = exit == Exit::Interrupted && self.hang_up.had_terminal;
                    self.echoed = (!is_typed && std::env::var_os("CONFLUX_NODE").is_some()).then(Instant::now);
                    return NodeSignal::End;
                }
                Some(NodeSignal::Reload) => return NodeSignal::Reload,
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sighup_reloads_or_stops_depending_on_certificates_and_terminal() {
        let hang_up = |reloads, is_ignored, had_terminal| HangUp { reloads, is_ignored, had_terminal };
        // A service with certificates, and one without.
        assert_eq!(hang_up(true, false, false).to_signal(false), Some(NodeSignal::Reload));
        assert_eq!(hang_up(false, false, false).to_signal(false), Some(NodeSignal::End));
        // In a terminal: `kill -HUP`, then closing the terminal.
        assert_eq!(hang_up(true, false, true).to_signal(true), Some(NodeSignal::Reload));
        assert_eq!(hang_up(true, false, true).to_signal(false), Some(NodeSignal::End));
        // Under `nohup`.
        assert_eq!(hang_up(true, true, true).to_signal(false), Some(NodeSignal::Reload));
        assert_eq!(hang_up(false, true, true).to_signal(false), None);
    }
}
