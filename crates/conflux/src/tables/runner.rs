//! Runs selects on another thread, so that the node can abandon one that ignores its time limit.
//!
//! SQLite can stop a statement only between two instructions, and a single `like` or `instr` on a long text can take seconds.
//! The thread of an abandoned run keeps the connection until the run ends. The node opens the file again and continues.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use conflux_core::panics;
use tokio::time::Instant;

use crate::base::stopwatch::StallStopwatch;
use crate::tables::results::TableFault;
use crate::tables::schema::{SELECT_TIME, is_late};
use crate::tables::sqlite::Database;

/// The waiting thread checks the time limit this often.
const CHECK_PAUSE: Duration = Duration::from_millis(5);

/// A run is abandoned if it has not answered an interrupt within this time.
const GRACE: Duration = Duration::from_millis(20);

/// The time that a run has taken. It is set when the run ends.
pub(super) type Took = Arc<OnceLock<Duration>>;

/// The end of a run: its result together with the connection, or neither.
pub(super) enum SelectOutcome<T> {
    Ended(Box<Database>, Result<T, TableFault>),
    Abandoned(Took),
}

/// The work that the thread of a runner does for one select.
type SelectJob = Box<dyn FnOnce() + Send>;

/// Owns the thread that runs the selects which may have long steps.
#[derive(Default)]
pub(super) struct SelectRunner {
    /// The queue of the idle thread, if there is one. The thread ends when the queue is dropped.
    jobs: Option<Sender<SelectJob>>,
}

impl SelectRunner {
    /// Runs `work`, and blocks for at most a little longer than the time limit of a select.
    pub(super) fn run<T: Send + 'static>(
        &mut self,
        database: Box<Database>,
        work: impl FnOnce(&Database) -> Result<T, TableFault> + Send + 'static,
    ) -> SelectOutcome<T> {
        let jobs = match self.jobs.take().map_or_else(start_thread, Ok) {
            Ok(jobs) => jobs,
            Err(error) => return SelectOutcome::Ended(database, Err(format!("cannot start a thread: {error}").into())),
        };
        let interrupt = database.interrupter();
        let (answer, answers) = mpsc::sync_channel(1);
        let took = Took::default();
        let job = {
            let took = took.clone();
            move || {
                let begun = Instant::now();
                let result = panics::caught("a select", || work(&database));
                took.get_or_init(|| begun.elapsed());
                let _ = answer.send((database, result.unwrap_or_else(|failure| Err(failure.to_string().into()))));
            }
        };
        let stopwatch = StallStopwatch::start();
        jobs.send(Box::new(job)).expect("the thread runs until its queue is dropped");

        let answered = loop {
            match answers.recv_timeout(CHECK_PAUSE) {
                Err(RecvTimeoutError::Timeout) if is_late(&stopwatch, SELECT_TIME) => {
                    interrupt();
                    break answers.recv_timeout(GRACE);
                }
                Err(RecvTimeoutError::Timeout) => {}
                answered => break answered,
            }
        };
        let Ok((database, result)) = answered else { return SelectOutcome::Abandoned(took) };
        self.jobs = Some(jobs);
        SelectOutcome::Ended(database, result)
    }
}

#[expect(clippy::disallowed_methods, reason = "a simulation runs its selects without a runner")]
fn start_thread() -> std::io::Result<Sender<SelectJob>> {
    let (jobs, queue) = mpsc::channel::<SelectJob>();
    std::thread::Builder::new().name("conflux-selects".into()).spawn(|| queue.into_iter().for_each(|job| job()))?;
    Ok(jobs)
}

#[cfg(all(test, feature = "tables"))]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_ignores_its_interrupt_is_abandoned() {
        let open = || Box::new(Database::open(None, (0, 0)).unwrap());
        let (release, released) = mpsc::channel();
        let mut runner = SelectRunner::default();
        let SelectOutcome::Abandoned(took) = runner.run(open(), move |_| Ok(released.recv().unwrap())) else {
            panic!("the run cannot have ended")
        };

        // A stall of the machine may make the runner abandon a quick run, too.
        let has_ended = |outcome| matches!(outcome, SelectOutcome::Ended(_, Ok(json)) if json == "next");
        assert!((0..100).any(|_| has_ended(runner.run(open(), |_| Ok("next".to_owned())))));

        assert_eq!(took.get(), None);
        release.send("late".to_owned()).unwrap();
        assert!(*took.wait() >= GRACE);
    }
}
