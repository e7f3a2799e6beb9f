//! Shows the progress of a long request.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crate::ui::output::tell;

const PAUSE: Duration = Duration::from_secs(2);

/// Runs `work`, and meanwhile prints each new result of `progress` to standard error.
pub(super) fn with_progress<T>(progress: impl Fn() -> Option<String> + Send, work: impl FnOnce() -> T) -> T {
    let (running, ended) = channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut last = None;
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                if let Some(text) = progress().filter(|text| last.as_ref() != Some(text)) {
                    tell!("{text}");
                    last = Some(text);
                }
            }
        });
        let _running = running;
        work()
    })
}
