//! Tests of the kit itself.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use crate::files::search;
use crate::wait::Backoff;
use crate::{Lines, files_with, free_address, free_port, until, within, within_async};

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn block_on<F: Future>(future: F) -> F::Output {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        thread::park();
    }
}

fn new_directory(name: &str) -> PathBuf {
    let directory = std::env::temp_dir().join(format!("conflux-testkit-{}-{name}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    directory
}

#[test]
fn ports_are_distinct_across_several_blocks() {
    let ports: BTreeSet<u16> = (0..150).map(|_| free_port()).collect();
    assert_eq!(ports.len(), 150);
    TcpListener::bind(free_address()).expect("the port is free");
}

#[test]
fn each_wait_returns_the_value_that_ended_it() {
    let attempts = Cell::new(0);
    let count = || {
        attempts.set(attempts.get() + 1);
        attempts.get()
    };
    let reach = |wanted: u32| {
        let seen: u32 = count();
        if seen >= wanted { Ok(seen) } else { Err(seen) }
    };
    assert_eq!(within(|| reach(3)), 3);
    assert_eq!(block_on(within_async(async || reach(6))), 6);
    assert_eq!(block_on(until(count, |seen: &u32| *seen >= 9)), 9);
}

#[test]
#[should_panic(expected = "last seen: two voters")]
fn an_expired_wait_reports_what_it_last_saw() {
    Backoff::new(Duration::ZERO).next_pause("two voters");
}

#[test]
fn each_line_is_consumed_once() {
    let mut lines = Lines::of("starts\nserves at here:1, alone\nwaits\nleads\nexits".as_bytes());
    assert_eq!(lines.value_after("serves at "), "here:1");
    assert_eq!(lines.text_through("lead"), "waits\nleads\n");
    assert_eq!(lines.next().as_deref(), Some("exits"));
    assert_eq!(lines.next(), None);
}

#[test]
#[should_panic(expected = "the port is taken")]
fn a_missing_line_reports_the_earlier_output() {
    Lines::of("the port is taken\n".as_bytes()).line_with("serves");
}

#[cfg(unix)]
#[test]
fn a_process_ends_with_its_input_or_when_dropped() {
    use std::process::{Command, Stdio};

    use crate::Running;

    let mut cat = Running::start(Command::new("cat").stdin(Stdio::piped()));
    assert_eq!(cat.end(), Some(0));

    let mut sleeper = Running::start(Command::new("sleep").arg("600").stdout(Stdio::piped()));
    let mut output = sleeper.stdout_lines();
    drop(sleeper);
    assert_eq!(output.next(), None);
}

#[test]
fn text_is_found_in_nested_binary_files() {
    let directory = new_directory("nested");
    let segment = directory.join("history").join("1");
    fs::create_dir_all(directory.join("history")).unwrap();
    fs::write(&segment, b"\xff\0secret\xfe").unwrap();
    fs::write(directory.join("log"), "public").unwrap();
    assert_eq!(files_with(&directory, "secret"), [segment.display().to_string()]);
    fs::remove_dir_all(&directory).unwrap();
}

#[test]
fn a_search_is_discarded_if_a_file_is_replaced() {
    let directory = new_directory("replaced");
    fs::write(directory.join("snapshot-1"), "").unwrap();
    let replace = |path: &Path| fs::rename(path, directory.join("snapshot-2")).map(|()| false);
    let error = search(&directory, replace).expect_err("the successor was not searched");
    assert!(error.to_string().contains("changed during the search"), "{error}");
    fs::remove_dir_all(&directory).unwrap();
}
