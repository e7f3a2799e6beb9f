//! Lets a container report how long each of its calls and functions took, so that the leader can share its time fairly,
//! and what its calls have logged.
//!
//! The runtime supplies the clock. The times decide only when calls run, never their results.

use std::cell::RefCell;
use std::time::Duration;

/// A piece of a container's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lap {
    /// The method of the call at this position in its batch, and the reducer for its action.
    Call(usize),
    /// A room's `wake`. It is the first lap of each agenda.
    Wake,
    /// A room's `effects`.
    Effects,
    /// A room's `presence`.
    Present,
    /// A room's `ended`.
    Ended,
}

/// A call keeps at most this many lines, of this many bytes each.
const LINES_MAX: usize = 20;
const LINE_BYTES_MAX: usize = 500;

struct Timer {
    clock: Box<dyn Fn() -> Duration>,
    limit: Duration,
    /// The clock's reading at the end of the last lap.
    last: Duration,
    laps: Vec<(Lap, Duration)>,
    /// The position of the running call, and the logged lines by the position of their call.
    call: usize,
    lines: Vec<(usize, String)>,
}

thread_local! {
    static TIMER: RefCell<Option<Timer>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns the laps that it reported on this thread. `clock` returns the time since this call.
pub fn timed<T>(
    clock: impl Fn() -> Duration + 'static,
    limit: Duration,
    work: impl FnOnce() -> T,
) -> (T, Vec<(Lap, Duration)>) {
    struct Before(Option<Timer>);
    impl Drop for Before {
        fn drop(&mut self) {
            TIMER.set(self.0.take());
        }
    }
    let timer =
        Timer { clock: Box::new(clock), limit, last: Duration::ZERO, laps: Vec::new(), call: 0, lines: Vec::new() };
    let _before = Before(TIMER.replace(Some(timer)));
    let done = work();
    (done, TIMER.take().map(|timer| timer.laps).unwrap_or_default())
}

/// Returns whether this thread is inside [`timed`].
#[must_use]
pub fn is_timed() -> bool {
    TIMER.with_borrow(Option::is_some)
}

/// Ends a lap, which began when the previous one ended.
pub fn end(lap: Lap) {
    TIMER.with_borrow_mut(|timer| {
        let Some(timer) = timer else { return };
        let now = (timer.clock)();
        if let Lap::Call(nth) = lap {
            timer.call = nth + 1;
        }
        timer.laps.push((lap, now.saturating_sub(std::mem::replace(&mut timer.last, now))));
    });
}

/// Runs `work` as one lap.
pub fn run<T>(lap: Lap, work: impl FnOnce() -> T) -> T {
    let done = work();
    end(lap);
    done
}

/// Runs `work` as part of no lap, and drops the laps that it reports. Its time still counts toward the limit.
pub fn exclude<T>(work: impl FnOnce() -> T) -> T {
    let before = TIMER.with_borrow(|timer| timer.as_ref().map(|timer| (timer.laps.len(), timer.call)));
    let done = work();
    TIMER.with_borrow_mut(|timer| {
        let Some((timer, (laps, call))) = timer.as_mut().zip(before) else { return };
        timer.laps.truncate(laps);
        timer.call = call;
        timer.last = (timer.clock)();
    });
    done
}

/// Reports a lap that was measured on another thread.
pub fn record(lap: Lap, took: Duration) {
    TIMER.with_borrow_mut(|timer| timer.as_mut().map(|timer| timer.laps.push((lap, took))));
}

/// Returns whether the laps so far have used up the limit. A container should then leave the rest of its batch.
#[must_use]
pub fn is_over() -> bool {
    TIMER.with_borrow(|timer| timer.as_ref().is_some_and(|timer| timer.last > timer.limit))
}

/// Reports a line that the call at position `call` of its batch has logged. `None` is the running call.
pub fn log(call: Option<usize>, line: &str) {
    TIMER.with_borrow_mut(|timer| {
        let Some(timer) = timer else { return };
        let call = call.unwrap_or(timer.call);
        let line = match timer.lines.iter().rev().take_while(|(its, _)| *its == call).count() {
            ..LINES_MAX if line.len() <= LINE_BYTES_MAX => line.into(),
            ..LINES_MAX => format!("{}…", &line[..line.floor_char_boundary(LINE_BYTES_MAX)]),
            LINES_MAX => "(further lines are omitted)".into(),
            _ => return,
        };
        timer.lines.push((call, line));
    });
}

/// Takes the lines that calls have logged inside [`timed`], each with the position of its call.
#[must_use]
pub fn take_lines() -> Vec<(usize, String)> {
    TIMER.with_borrow_mut(|timer| timer.as_mut().map(|timer| std::mem::take(&mut timer.lines)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use super::*;

    #[test]
    fn excluded_work_belongs_to_no_lap_but_counts_toward_the_limit() {
        let now = Rc::new(Cell::new(Duration::ZERO));
        let seconds = Duration::from_secs;
        let clock = now.clone();
        let work = |time| now.set(now.get() + seconds(time));
        let ((), laps) = timed(
            move || clock.get(),
            seconds(5),
            || {
                run(Lap::Call(0), || work(1));
                exclude(|| {
                    run(Lap::Call(0), || work(1));
                    work(10);
                });
                assert!(is_over());
                run(Lap::Call(1), || work(2));
            },
        );
        assert_eq!(laps, [(Lap::Call(0), seconds(1)), (Lap::Call(1), seconds(2))]);
    }
}
