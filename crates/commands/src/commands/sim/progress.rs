//! Reports a simulation's progress: a bar on a terminal, periodic lines otherwise, and a summary on interrupt.

use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use conflux_sim::Progress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::process::interrupt::Interrupt;
use crate::ui::exit::Exit;
use crate::ui::output::tell;

/// The interval between progress lines when there is no terminal.
const TELL_EVERY: Duration = Duration::from_secs(10);

const DRAW_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Far(Arc<SimProgress>);

/// The state that the clones of a [`Far`] share.
struct SimProgress {
    bar: ProgressBar,
    words: Mutex<String>,
    /// The text before the seed's number in the command that reruns a seed.
    before_seed: String,
    /// The text after that number.
    after_seed: String,
    ended: AtomicBool,
    /// Set on interrupt, to stop the simulation.
    stopped: Arc<AtomicBool>,
    exit: OnceLock<Exit>,
}

impl Far {
    /// Creates the reporter for a single seed. It has no bar, because the seed's whole trace is printed as it runs.
    pub(super) fn of_one(seed: u64, is_traced: bool) -> Far {
        let traced = if is_traced { "; its trace ends there" } else { "" };
        let words = format!("seed {seed} did not finish{traced}");
        let far = Far::new(ProgressBar::hidden(), words, String::new(), String::new());
        far.listen();
        far
    }

    pub(super) fn of_many(before_seed: String, after_seed: String) -> Far {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template("{bar:40} {pos} of {len} seeds  {elapsed}  {msg}");
        let bar = bar.with_style(style.expect("the template is well-formed"));
        let far = Far::new(bar, "no seed has finished yet".into(), before_seed, after_seed);
        far.listen();
        if std::io::stderr().is_terminal() {
            far.0.bar.enable_steady_tick(DRAW_EVERY);
        } else {
            far.tell_now_and_then();
        }
        far
    }

    fn new(bar: ProgressBar, words: String, before_seed: String, after_seed: String) -> Far {
        Far(Arc::new(SimProgress {
            bar,
            words: Mutex::new(words),
            before_seed,
            after_seed,
            ended: AtomicBool::new(false),
            stopped: Arc::default(),
            exit: OnceLock::new(),
        }))
    }

    pub(super) fn report(&self, progress: &Progress) {
        let SimProgress { bar, before_seed, after_seed, .. } = &*self.0;
        *self.0.words.lock().unwrap_or_else(PoisonError::into_inner) = progress.to_string();
        match progress {
            Progress::Seeds { held, of } => {
                bar.set_length(*of);
                bar.set_position(*held);
            }
            // Report immediately, because shrinking may take longer than the user wants to wait.
            Progress::Broken { seed, wrong } => bar.suspend(|| {
                let command = format!("{before_seed} {seed}{after_seed}");
                tell!("seed {seed} breaks {wrong}\nshrinking it; to run the original:\n  {command}");
            }),
            Progress::Shrinking { .. } => bar.set_message(progress.to_string()),
        }
    }

    /// Returns the flag that stops the simulation on interrupt.
    pub(super) fn stops(&self) -> Arc<AtomicBool> {
        self.0.stopped.clone()
    }

    pub(super) fn interrupted(&self) -> Option<Exit> {
        self.0.exit.get().copied()
    }

    pub(super) fn end(&self) {
        self.0.ended.store(true, Ordering::Relaxed);
        self.0.bar.finish_and_clear();
    }

    fn words(&self) -> String {
        self.0.words.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn tell_now_and_then(&self) {
        let far = self.clone();
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(TELL_EVERY);
                if far.0.ended.load(Ordering::Relaxed) {
                    return;
                }
                tell!("{}", far.words());
            }
        });
    }

    /// Handles signals on a separate thread. The threads that run seeds see the stop flag and stop where they are.
    fn listen(&self) {
        let far = self.clone();
        let (listening, listens) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
            runtime.block_on(async {
                let mut interrupt = Interrupt::listen();
                // The receiver may be gone.
                let _ = listening.send(());
                interrupt.happened().await;
                far.0.bar.finish_and_clear();
                tell!("interrupted: {}", far.words());
                let _ = far.0.exit.set(interrupt.exit().unwrap_or(Exit::Interrupted));
                far.0.stopped.store(true, Ordering::Relaxed);
                // Keep the runtime alive, so that a second signal or the timeout for an endless call can exit the
                // process.
                std::future::pending::<()>().await;
            });
        });
        // Wait for the handlers, so that no interrupt goes unreported. If the runtime failed to start, the sender is
        // dropped.
        let _ = listens.recv();
    }
}
