//! Checks that processes exit when told to, and at no other time.

use super::broken::{Broken, Log};
use crate::chaos::record::Record;

const ENDS: &str = "no process exits unexpectedly";

pub(super) fn check(record: &Record, _: Log<'_>) -> Vec<Broken> {
    let ended = record.endings.iter().map(|ending| {
        let what = format!("the exit of {}", ending.life);
        Broken::new(
            ENDS,
            what,
            "no exit without an injected fault",
            format!("{}; last output: {}", ending.status, ending.last_line),
        )
    });
    let panicked = record.panics.iter().map(|line| Broken::new(ENDS, "a panic", "none", line));
    let incidents = record.incidents.iter().map(|file| Broken::new(ENDS, "an incident", "none", file));
    ended.chain(panicked).chain(incidents).collect()
}

#[cfg(test)]
mod tests {
    use super::super::super::record::{Ending, Life};
    use super::super::sample::*;

    #[test]
    fn an_unexpected_process_exit_is_found() {
        let mut doctored = record();
        let life = Life { node: "c".into(), number: 4 };
        let status = "exit status: 1".into();
        let last_line = "c: stops: it diverged".into();
        doctored.endings.push(Ending { life, status, last_line });
        assert_broken(&doctored, "exits unexpectedly", &["c (process 4)", "exit status: 1", "it diverged"]);
        doctored.panics.push("a.log: panicked at src/x.rs".into());
        assert_broken(&doctored, "exits unexpectedly", &["a panic", "src/x.rs"]);
        doctored.incidents.push("b/incident-7".into());
        assert_broken(&doctored, "exits unexpectedly", &["an incident", "b/incident-7"]);
    }
}
