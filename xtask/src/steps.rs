//! Runs steps in sequence until one fails.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// An error message.
pub(crate) type Failure = String;

/// The progress of a sequence of steps.
pub(crate) struct Steps {
    root: PathBuf,
    count: usize,
    keep_going: bool,
    done: Vec<Done>,
    begun: Instant,
}

/// A finished step.
struct Done {
    name: &'static str,
    elapsed: Duration,
    /// The processor time of the programs that ended during the step.
    busy: Duration,
    has_passed: bool,
}

/// Returns the processor time of all child processes that have ended. It is zero without Linux's `/proc`.
fn children_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // `cutime` and `cstime` count hundredths of a second.
    let fields = stat.rsplit_once(") ").into_iter().flat_map(|(_, rest)| rest.split(' ').skip(13).take(2));
    Duration::from_millis(10 * fields.filter_map(|field| field.parse::<u64>().ok()).sum::<u64>())
}

impl Steps {
    /// Starts a sequence of `count` steps in `root`. It stops at the first failure unless `keep_going` is set.
    pub(crate) fn new(root: &Path, count: usize, keep_going: bool) -> Self {
        Steps { root: root.to_owned(), count, keep_going, done: Vec::new(), begun: Instant::now() }
    }

    /// Returns the directory in which the steps run.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    fn failed(&self) -> impl Iterator<Item = &'static str> {
        self.done.iter().filter(|step| !step.has_passed).map(|step| step.name)
    }

    /// Runs a step, unless an earlier failure has stopped the sequence.
    pub(crate) fn step(&mut self, name: &'static str, work: impl FnOnce(&Path) -> Result<(), Failure>) {
        if !self.keep_going && self.failed().next().is_some() {
            return;
        }
        println!("\n==== {}/{} {name}", self.done.len() + 1, self.count);
        let begun = Instant::now();
        let before = children_time();
        let result = work(&self.root);
        let busy = children_time().saturating_sub(before);
        self.done.push(Done { name, elapsed: begun.elapsed(), busy, has_passed: result.is_ok() });
        if let Err(failure) = result {
            eprintln!("\n{failure}");
        }
    }

    /// Runs one command as a step.
    pub(crate) fn cargo(&mut self, name: &'static str, line: &str, environment: &[(&str, &str)]) {
        self.step(name, |root| run(root, line, environment));
    }

    /// Prints the summary and returns whether all steps passed.
    pub(crate) fn finish(self) -> bool {
        println!("\n{:>17}  {:>9}", "elapsed", "processor");
        for Done { name, elapsed, busy, has_passed } in &self.done {
            let result = if *has_passed { "ok" } else { "FAILED" };
            println!("{result:>6}  {:>7.1} s  {:>7.1} s  {name}", elapsed.as_secs_f64(), busy.as_secs_f64());
        }
        let all = self.begun.elapsed().as_secs_f64();
        let failed: Vec<&str> = self.failed().collect();
        let left = self.count - self.done.len();
        match failed.as_slice() {
            [] => println!("all {} steps passed in {all:.1} s", self.count),
            failed => println!("failed after {all:.1} s: {}; {left} steps were not run", failed.join(", ")),
        }
        failed.is_empty()
    }
}

/// Runs a space-separated command line and shows its output.
pub(crate) fn run(root: &Path, line: &str, environment: &[(&str, &str)]) -> Result<(), Failure> {
    let shown: String = environment.iter().map(|(name, value)| format!("{name}='{value}' ")).collect();
    show_and_wait(typed(root, line).envs(environment.iter().copied()), &format!("{shown}{line}"))
}

/// Runs a command whose arguments may contain spaces, and shows its output.
pub(crate) fn execute(command: &mut Command) -> Result<(), Failure> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let shown = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    show_and_wait(command, &shown)
}

fn show_and_wait(command: &mut Command, shown: &str) -> Result<(), Failure> {
    println!("     {shown}");
    let status = command.status().map_err(|error| format!("cannot run: {shown}\n{error}"))?;
    if status.success() { Ok(()) } else { Err(format!("failed ({status}): {shown}")) }
}

/// Builds a command from a space-separated line, with the environment it would have in a shell.
pub(crate) fn typed(root: &Path, line: &str) -> Command {
    let mut words = line.split(' ');
    let program = words.next().expect("a command line has a program");
    let mut command = Command::new(if cfg!(windows) && program == "npm" { "npm.cmd" } else { program });
    command.args(words).current_dir(root);
    // Remove the variables that Cargo sets for this program. A change in any of them rebuilds `ring`, and with it most
    // of the workspace: once here, and again for the next command run from a shell.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

/// What a program printed, and its exit status.
pub(crate) struct Ran {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) status: Option<i32>,
}

/// Runs a program to completion with `input` on stdin. Kills it if it takes longer than `patience`.
pub(crate) fn feed(
    root: &Path,
    program: &Path,
    arguments: &[&str],
    input: &str,
    patience: Duration,
) -> Result<Ran, Failure> {
    let shown = [&[program.to_str().unwrap_or("program")], arguments].concat().join(" ");
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("cannot run: {shown}\n{error}"))?;
    let mut stdin = child.stdin.take().expect("the stream is piped");
    let mut out = child.stdout.take().expect("the stream is piped");
    let mut err = child.stderr.take().expect("the stream is piped");
    let input = input.to_owned();
    // A program may end before it has read everything.
    thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let stdout = thread::spawn(move || std::io::read_to_string(&mut out));
    let stderr = thread::spawn(move || std::io::read_to_string(&mut err));
    let deadline = Instant::now() + patience;
    let status = loop {
        match child.try_wait().map_err(|error| format!("cannot wait for: {shown}\n{error}"))? {
            Some(status) => break status,
            None if Instant::now() < deadline => thread::sleep(Duration::from_millis(10)),
            None => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!("still running after {patience:?}: {shown}"));
            }
        }
    };
    let text = |reader: thread::JoinHandle<std::io::Result<String>>| {
        reader
            .join()
            .expect("reading does not panic")
            .map_err(|error| format!("cannot read the output of: {shown}\n{error}"))
    };
    Ok(Ran { stdout: text(stdout)?, stderr: text(stderr)?, status: status.code() })
}
