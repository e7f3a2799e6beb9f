//! Handles Ctrl-C and other termination signals. The first shuts down cleanly, and the second exits immediately.

use std::future::{Future, pending};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use crate::process::signals::Signals;
use crate::process::terminal::hang_up_is_ignored;
use crate::ui::exit::Exit;

/// The time limit for a clean shutdown. A container in an endless loop must not prevent exit.
const CLEAN_END_MAX: Duration = Duration::from_millis(2_500);

#[derive(Clone)]
pub(crate) struct Interrupt {
    end: watch::Receiver<Option<Exit>>,
    patience: Patience,
}

/// A handle for waits that Ctrl-C cancels instead of ending the program. The prompt uses it to wait for answers.
#[derive(Clone, Default)]
pub(crate) struct Patience(Arc<InterruptibleWait>);

#[derive(Default)]
struct InterruptibleWait {
    waits: AtomicBool,
    lost: Notify,
}

impl Patience {
    /// Waits for `work` or for Ctrl-C. Returns whether the work completed.
    pub(crate) async fn wait(&self, work: impl Future<Output = ()>) -> bool {
        self.0.waits.store(true, Ordering::Relaxed);
        let done = tokio::select! {
            biased;
            () = work => true,
            () = self.0.lost.notified() => false,
        };
        self.0.waits.store(false, Ordering::Relaxed);
        done
    }

    /// Cancels the wait. Returns `false` if there was none.
    fn lose(&self) -> bool {
        let waited = self.0.waits.swap(false, Ordering::Relaxed);
        if waited {
            self.0.lost.notify_waiters();
        }
        waited
    }
}

impl Interrupt {
    /// Starts listening for signals. A second signal, or a shutdown that takes too long, exits the process.
    pub(crate) fn listen() -> Interrupt {
        let (first, end) = watch::channel(None);
        let patience = Patience::default();
        let impatient = patience.clone();
        tokio::spawn(async move {
            // If the handlers cannot be installed, the default signal behavior remains.
            let Ok(mut signals) = Signals::listen(!hang_up_is_ignored()) else { return pending().await };
            let exit = loop {
                match signals.next().await {
                    Exit::Interrupted if impatient.lose() => {}
                    exit => break exit,
                }
            };
            first.send_replace(Some(exit));
            // Use a thread, so that this works even if the runtime is blocked.
            std::thread::spawn(move || {
                std::thread::sleep(CLEAN_END_MAX);
                std::process::exit(i32::from(exit as u8));
            });
            let exit = signals.next().await;
            std::process::exit(i32::from(exit as u8));
        });
        Interrupt { end, patience }
    }

    /// Returns a handle for waits that Ctrl-C cancels instead of ending the program.
    pub(crate) fn patience(&self) -> Patience {
        self.patience.clone()
    }

    pub(crate) async fn happened(&mut self) {
        if self.end.wait_for(Option::is_some).await.is_err() {
            pending::<()>().await;
        }
    }

    /// Waits for `work`. Returns `None` if it is still running `rest` after a termination signal.
    pub(crate) async fn bound<T>(&self, rest: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut interrupt = self.clone();
        let late = async {
            interrupt.happened().await;
            sleep(rest).await;
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = late => None,
        }
    }

    /// Returns the exit status if a termination signal has arrived.
    pub(crate) fn exit(&self) -> Option<Exit> {
        *self.end.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_interrupt_cancels_the_wait_without_exiting() {
        let patience = Patience::default();
        assert!(!patience.lose(), "nobody waits: it is the program that is meant");
        let waiting = patience.clone();
        let waits = tokio::spawn(async move { waiting.wait(pending()).await });
        while !patience.lose() {
            tokio::task::yield_now().await;
        }
        assert!(!waits.await.expect("nothing panics"), "it was not done");
        assert!(patience.wait(async {}).await && !patience.lose(), "what is done is not waited for");
    }
}
