//! Signal listeners, and the behavior of signals when no listener is installed.

use std::io;

#[cfg(unix)]
use std::sync::atomic::{AtomicBool, Ordering};
#[cfg(unix)]
use std::sync::{Arc, LazyLock};

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows;

use crate::ui::exit::Exit;

/// Whether the handlers that `prepare` installs for PID 1 exit at once. Cleared when a listener is installed.
#[cfg(unix)]
static END_AT_ONCE: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

/// Sets up the conventional behavior of signals for commands that install no listener.
#[cfg(unix)]
pub(crate) fn prepare() {
    use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGXFSZ};
    use signal_hook::flag::{register, register_conditional_shutdown};

    // By default, SIGXFSZ kills a process that exceeds `ulimit -f`. With a handler, the write fails as on a full disk.
    let _ = register(SIGXFSZ, Arc::default());
    // The kernel ignores signals to a container's PID 1 unless it has a handler for them.
    if std::process::id() == 1 {
        let hang_up = (!crate::process::terminal::hang_up_is_ignored()).then_some((SIGHUP, Exit::HungUp));
        let ends = [(SIGTERM, Exit::Terminated), (SIGINT, Exit::Interrupted)];
        for (signal, exit) in ends.into_iter().chain(hang_up) {
            let _ = register_conditional_shutdown(signal, i32::from(exit as u8), END_AT_ONCE.clone());
        }
    }
}

/// Other platforms need no setup.
#[cfg(not(unix))]
pub(crate) fn prepare() {}

/// Listeners for termination signals. Once they are installed, these signals no longer end the process.
#[cfg(unix)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Option<Signal>,
}

#[cfg(unix)]
impl Signals {
    pub(crate) fn listen(to_hang_up: bool) -> io::Result<Signals> {
        let signals = Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: to_hang_up.then(|| signal(SignalKind::hangup())).transpose()?,
        };
        END_AT_ONCE.store(false, Ordering::Relaxed);
        Ok(signals)
    }

    /// Waits for the next signal and returns its exit status.
    pub(crate) async fn next(&mut self) -> Exit {
        let Signals { interrupt, terminate, hang_up } = self;
        let hung_up = async {
            match hang_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = interrupt.recv() => Exit::Interrupted,
            _ = terminate.recv() => Exit::Terminated,
            _ = hung_up => Exit::HungUp,
        }
    }
}

/// Listeners for the events of a console: Ctrl-C, Ctrl-Break, and closing its window.
#[cfg(windows)]
pub(crate) struct Signals(windows::CtrlC, windows::CtrlBreak, windows::CtrlClose);

#[cfg(windows)]
impl Signals {
    pub(crate) fn listen(_to_hang_up: bool) -> io::Result<Signals> {
        Ok(Signals(windows::ctrl_c()?, windows::ctrl_break()?, windows::ctrl_close()?))
    }

    pub(crate) async fn next(&mut self) -> Exit {
        tokio::select! {
            biased;
            _ = self.0.recv() => Exit::Interrupted,
            _ = self.1.recv() => Exit::Terminated,
            _ = self.2.recv() => Exit::Terminated,
        }
    }
}
