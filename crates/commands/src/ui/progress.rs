//! A progress bar for long-running work.

use std::collections::VecDeque;
use std::fmt;
use std::io::IsTerminal;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

/// The bar appears after this many items. Shorter work finishes before a bar could be read.
const COUNT_BEFORE: u64 = 2_000;

/// The bar also appears after this much time.
const TIME_BEFORE: Duration = Duration::from_secs(2);

/// The number of items between updates of the bar. It is also updated after `DRAW_EVERY`.
const COUNT_EVERY: u64 = 64;

/// The window for estimating the remaining time. The rate varies: a container may slow down as its state grows, and a
/// partition may heal.
const RECENT: Duration = Duration::from_secs(5);

const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// The redraw interval while there is no progress.
const DRAW_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Recent(VecDeque<(Instant, u64)>);

impl Recent {
    fn add(&mut self, now: Instant, bytes: u64) {
        if self.0.back().is_some_and(|(last, _)| now.saturating_duration_since(*last) < SAMPLE_EVERY) {
            return;
        }
        self.0.push_back((now, bytes));
        // Keep one sample just outside the window, so that the samples span all of it.
        while self.0.get(1).is_some_and(|(second, _)| now.saturating_duration_since(*second) >= RECENT) {
            self.0.pop_front();
        }
    }

    /// Estimates the remaining time at the recent rate. Returns `None` if there was no progress.
    fn left(&self, now: Instant, bytes: u64, total: u64) -> Option<Duration> {
        let (since, then) = self.0.front()?;
        let took = now.saturating_duration_since(*since);
        let done = bytes.saturating_sub(*then);
        let rest = total.saturating_sub(bytes);
        (done > 0).then(|| took.mul_f64(rest as f64 / done as f64).min(Duration::from_secs(359_999)))
    }
}

/// A progress bar on standard error, hidden when it would interfere with other output.
pub(crate) struct ProgressDisplay {
    bar: Option<ProgressBar>,
    shown: bool,
    count: u64,
    bytes: u64,
    bytes_total: Option<u64>,
    begun: Instant,
    printed_at: Instant,
    recent: Arc<Mutex<Recent>>,
}

impl ProgressDisplay {
    /// Creates a bar that appears once the work turns out to be long.
    ///
    /// `bytes_total` is the total size, if known, and `unit` names the counted items. `has_answers` means that answers
    /// are written to standard output at the same time.
    pub(crate) fn new(bytes_total: Option<u64>, unit: &str, has_answers: bool) -> ProgressDisplay {
        // Answers on the same terminal already show progress, and would garble the bar.
        let torn = has_answers && std::io::stdout().is_terminal();
        let visible = std::io::stderr().is_terminal() && !torn;
        let recent = Arc::new(Mutex::new(Recent::default()));
        let shown = recent.clone();
        let bar = visible.then(|| {
            let bar = ProgressBar::with_draw_target(bytes_total, ProgressDrawTarget::hidden());
            let template = match bytes_total {
                Some(_) => format!("{{bar:40}} {{percent:>3}} %  {{msg}} {unit}  {{left}} left"),
                None => format!("{{spinner}} {{msg}} {unit}  {{elapsed}}"),
            };
            let style = ProgressStyle::with_template(&template).expect("the template is well-formed");
            bar.with_style(style.with_key("left", move |state: &ProgressState, text: &mut dyn fmt::Write| {
                let recent = shown.lock().unwrap_or_else(PoisonError::into_inner);
                let left = recent.left(Instant::now(), state.pos(), state.len().unwrap_or_default());
                // There is no way to report a write error here.
                let _ = match left {
                    Some(left) => write!(text, "{}", HumanDuration(left)),
                    None => text.write_char('?'),
                };
            }))
        });
        let now = Instant::now();
        ProgressDisplay { bar, shown: false, count: 0, bytes: 0, bytes_total, begun: now, printed_at: now, recent }
    }

    /// Changes the total, for work whose size becomes known step by step.
    pub(crate) fn set_total(&mut self, total: u64) {
        self.bytes_total = Some(total);
        if let Some(bar) = &self.bar {
            bar.set_length(total);
        }
    }

    pub(crate) fn advance(&mut self, count: u64, bytes: u64) {
        let before = self.count;
        self.count += count;
        self.bytes += bytes;
        let Some(bar) = &self.bar else { return };
        let now = Instant::now();
        if !self.shown && (self.count >= COUNT_BEFORE || now.saturating_duration_since(self.begun) >= TIME_BEFORE) {
            self.shown = true;
            bar.set_draw_target(ProgressDrawTarget::stderr());
            bar.enable_steady_tick(DRAW_EVERY);
        }
        // indicatif limits the rate of drawing, but not the rate of updates.
        let is_due = before / COUNT_EVERY != self.count / COUNT_EVERY
            || now.saturating_duration_since(self.printed_at) >= DRAW_EVERY;
        if self.shown && is_due {
            self.printed_at = now;
            self.recent.lock().unwrap_or_else(PoisonError::into_inner).add(now, self.bytes);
            bar.set_message(self.count.to_string());
            // A spinner is redrawn by its own ticker.
            if self.bytes_total.is_some() {
                bar.set_position(self.bytes);
            }
        }
    }

    /// Hides the bar while `print` writes a line.
    pub(crate) fn suspend(&self, print: impl FnOnce()) {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Runs work that cannot report its progress. If it takes long, a terminal shows `what` with the elapsed time.
pub(crate) fn waiting<T>(what: &'static str, work: impl FnOnce() -> T) -> T {
    if !std::io::stderr().is_terminal() {
        return work();
    }
    let (running, ended) = channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            if ended.recv_timeout(TIME_BEFORE) == Err(RecvTimeoutError::Timeout) {
                let style =
                    ProgressStyle::with_template("{spinner} {msg}  {elapsed}").expect("the template is well-formed");
                let bar = ProgressBar::new_spinner().with_style(style).with_message(what).with_elapsed(TIME_BEFORE);
                bar.enable_steady_tick(DRAW_EVERY);
                let _ = ended.recv();
                bar.finish_and_clear();
            }
        });
        let _running = running;
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_the_recent_rate() {
        let begun = Instant::now();
        let at = |seconds: f64| begun + Duration::from_secs_f64(seconds);
        let mut recent = Recent::default();
        assert_eq!(recent.left(at(0.0), 0, 1_000), None);
        // Ten a second for a minute, and then one a second.
        for n in 0..=600u32 {
            recent.add(at(f64::from(n) / 10.0), n.into());
        }
        let seconds = |left: Option<Duration>| left.expect("it moves").as_secs_f64();
        assert!((39.0..=41.0).contains(&seconds(recent.left(at(60.0), 600, 1_000))));
        for n in 1..=10u32 {
            recent.add(at(60.0 + f64::from(n)), 600 + u64::from(n));
        }
        assert!((380.0..=400.0).contains(&seconds(recent.left(at(70.0), 610, 1_000))));
        // Without progress there are no new samples, and the estimate grows.
        assert!(seconds(recent.left(at(90.0), 610, 1_000)) > 1_000.0);
        assert!(recent.0.len() < 60, "only what is recent is kept");
    }
}
