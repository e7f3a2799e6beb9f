//! Tests of the interactive prompt on a terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::Stdio;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

use crate::common::{PATIENCE, Running, TestDir, container, program};

/// `conflux dev` on a terminal that the test types at.
struct Terminal {
    keys: File,
    dev: Running,
    screen: Arc<(Mutex<String>, Condvar)>,
    reader: Option<JoinHandle<()>>,
}

impl Terminal {
    /// Opens one, and waits for the first prompt.
    fn open(name: &str, flags: &[&str]) -> Terminal {
        let (keys, terminal) = crate::common::terminal();
        let clone = || Stdio::from(terminal.try_clone().expect("a file is cloned"));
        let mut dev = program(&[&["dev", &container("words.js")], flags].concat());
        dev.env("TERM", "xterm").env("XDG_DATA_HOME", TestDir::new(name).0);
        let dev = Running::start(dev.stdin(clone()).stdout(clone()).stderr(clone()));
        let screen = Arc::new((Mutex::new(String::new()), Condvar::new()));
        let mut source = keys.try_clone().expect("a file is cloned");
        let shown = screen.clone();
        let reader = std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            // A terminal whose last program has ended cannot be read.
            while let Ok(count @ 1..) = source.read(&mut bytes) {
                shown.0.lock().unwrap().push_str(&String::from_utf8_lossy(&bytes[..count]));
                shown.1.notify_all();
            }
        });
        let terminal = Terminal { keys, dev, screen, reader: Some(reader) };
        terminal.wait_for_prompt("lists the commands");
        terminal
    }

    fn shown(&self) -> String {
        self.screen.0.lock().unwrap().clone()
    }

    /// Waits until what is shown is `enough`.
    fn wait(&self, what: &str, enough: impl Fn(&str) -> bool) {
        let shown = self.screen.0.lock().unwrap();
        let wait = self.screen.1.wait_timeout_while(shown, PATIENCE, |shown| !enough(shown));
        let (shown, waited) = wait.unwrap();
        assert!(!waited.timed_out(), "no {what}:\n{shown}");
    }

    /// Waits for a prompt, after `text` has been shown if any is given. At a prompt every key reaches the program.
    fn wait_for_prompt(&self, text: &str) {
        self.wait(text, |shown| shown.rsplit_once(text).is_some_and(|(_, after)| after.contains("a> ")));
    }

    fn key(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the terminal is open");
    }

    /// Types a line, and waits for the prompt behind its answer.
    fn line(&mut self, line: &str, answer: &str) {
        self.key(&format!("{line}\r"));
        self.wait_for_prompt(answer);
    }

    /// All that was shown, once it has ended with this status.
    #[track_caller]
    fn end(mut self, status: i32) -> String {
        let ended = self.dev.end();
        self.reader.take().expect("it is joined once").join().expect("the screen is read");
        assert_eq!(ended, Some(status), "{}", self.shown());
        self.shown()
    }
}

#[test]
fn type_ahead_runs_line_by_line() {
    let mut terminal = Terminal::open("typed-ahead", &[]);
    terminal.key("append \"1\"\rappend \"2\"\rappend \"3\"\rappend \"4\"\r:quit\r");
    let shown = terminal.end(0);
    for n in 1..=4 {
        let answer = format!("\"index\":{n},\"action\":{{\"type\":\"APPEND\",\"word\":\"{n}\"}}");
        assert!(shown.contains(&answer), "{shown}");
    }
    assert!(!shown.contains("\"index\":5"), "{shown}");
}

#[test]
fn pasted_text_runs_as_separate_lines() {
    let mut terminal = Terminal::open("pasted", &[]);
    terminal.line("\u{1b}[200~append \"1\"\rappend \"2\"\rappend \"3\"\u{1b}[201~", "\"index\":3");
    terminal.key(":quit\r");
    let shown = terminal.end(0);
    assert!(!shown.contains("\"error\""), "{shown}");
}

#[test]
fn one_interrupt_clears_the_line_and_two_exit() {
    let mut terminal = Terminal::open("interrupted", &[]);
    terminal.key("append \"half\u{3}");
    // As on every terminal, an interrupt takes what was typed ahead with it.
    terminal.wait_for_prompt("half");
    terminal.line("append \"whole\"", "\"index\":1");
    // On a machine that is busy the second may come too late to count as one.
    let ended = |shown: &str| shown.contains("digest at");
    for times in 1.. {
        terminal.key("\u{3}");
        let output = |shown: &str| {
            let after = shown.rsplit_once("Ctrl-C again").map(|(_, after)| after.contains("a> "));
            shown.matches("Ctrl-C again").count() == times && after == Some(true)
        };
        terminal.wait("answer to Ctrl-C", |shown| ended(shown) || output(shown));
        if ended(&terminal.shown()) {
            break;
        }
    }
    let shown = terminal.end(0);
    assert!(shown.contains("\"word\":\"whole\""), "{shown}");
}

#[test]
fn a_pending_line_does_not_block_the_next() {
    let mut terminal = Terminal::open("waiting", &[]);
    terminal.line(":partition a b | c", "partitioned: ");
    terminal.line("@c append \"waits\"", "no answer yet");
    terminal.line(":state", "at index 0");
    terminal.line(":heal", "the partition is over");
    terminal.wait("answer of what had waited", |shown| shown.contains("\"word\":\"waits\""));
    terminal.key(":quit\r");
    terminal.end(0);
}

#[test]
fn an_unknown_outcome_can_be_queried_later() {
    let mut terminal = Terminal::open("unknown", &["--deadline", "300ms"]);
    // Before a leader is known here, a call stays here, and its fate is known.
    for times in 1.. {
        terminal.key("append \"first\"\r");
        terminal.wait("answer", |shown| shown.matches("{\"method\":").count() == times);
        terminal.wait_for_prompt("{\"method\":");
        if terminal.shown().contains("\"index\":") {
            break;
        }
    }
    // Whoever leads: this node, which nobody hears, or one of the others, which hears no call.
    terminal.line(":partition a | b c", "partitioned: a | b c");
    // On a busy machine, the answer to the first call may also have advised looking up its outcome.
    terminal.line("append \"lost\"", "\"unknown\":");
    terminal
        .wait("advice", |shown| shown.rsplit("\"unknown\":").next().is_some_and(|rest| rest.contains("of this call")));
    let shown = terminal.shown();
    let id =
        shown.rsplit_once("`:outcome ").and_then(|(_, rest)| rest.split_once('`')).expect("it was told").0.to_owned();
    assert!(shown.contains(&format!("\"unknown\":\"{id}\"")), "{shown}");
    terminal.line(":heal", "the partition is over");
    // Until there is a leader again, it is not known.
    for times in 1.. {
        terminal.key(&format!(":outcome {id}\r"));
        terminal.wait("answer to what was asked", |shown| shown.matches("{\"outcome\":").count() == times);
        terminal.wait_for_prompt("{\"outcome\":");
        let shown = terminal.shown();
        let last = shown.rsplit_once("{\"outcome\":").expect("it is there").1;
        if last.contains("\"index\":") || last.contains("never_proposed") {
            break;
        }
    }
    terminal.line(":kill b", "b is down");
    terminal.line(":kill c", "c is down");
    terminal.line(":restart b", "b is up again on its disk");
    terminal.key(":quit\r");
    assert!(terminal.end(1).contains("digest at"));
}
