//! Helpers that run the built program.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use conflux_testkit::free_address;
use serde_json::Value;

pub(crate) use conflux_testkit::{Lines, PATIENCE, Running, within};

/// Words, each put at the end of the list.
pub(crate) const WORDS: &str = "
export const initialState = []
export const methods = { append: (_, word) => ({ type: 'APPEND', word }) }
export const reduce = (state, action) => [...state, action.word]
";

/// The same, with a reducer that does this first.
pub(crate) fn words_after(statement: &str) -> String {
    WORDS.replace("=> [...state, action.word]", &format!("=> {{ {statement}; return [...state, action.word] }}"))
}

/// What the program wrote, and how it ended.
pub(crate) struct Ran {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) status: i32,
}

impl Ran {
    /// Every line of the output as JSON.
    pub(crate) fn answers(&self) -> Vec<Value> {
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line:?} is no JSON: {error}"));
        self.stdout.lines().map(parse).collect()
    }

    /// Asserts that so many nodes are in the table at the end, and those that are up hold the same state.
    #[track_caller]
    pub(crate) fn agrees(self, nodes: usize) -> Ran {
        let rows = self.stderr.lines().skip_while(|line| !line.starts_with("id ")).skip(1);
        let rows = rows.map(|row| row.split_whitespace().collect::<Vec<_>>()).take_while(|cells| cells.len() == 5);
        let digests: Vec<&str> = rows.map(|cells| cells[4]).collect();
        let living: Vec<&&str> = digests.iter().filter(|digest| **digest != "-").collect();
        let is_one = !living.is_empty() && living.windows(2).all(|pair| pair[0] == pair[1]);
        assert!(digests.len() == nodes && is_one, "{}", self.stderr);
        self
    }

    /// Asserts an exit status, and shows everything if it was another.
    #[track_caller]
    pub(crate) fn ended_with(self, status: i32) -> Ran {
        assert_eq!(self.status, status, "\n--- stdout\n{}\n--- stderr\n{}", self.stdout, self.stderr);
        self
    }

    /// Asserts that all of `parts` are in its output.
    #[track_caller]
    pub(crate) fn prints(self, parts: &[&str]) -> Ran {
        assert!(parts.iter().all(|part| self.stdout.contains(part)), "one of {parts:?} is not in\n{}", self.stdout);
        self
    }

    /// Asserts that it says all of `parts` to people.
    #[track_caller]
    pub(crate) fn says(self, parts: &[&str]) -> Ran {
        assert!(parts.iter().all(|part| self.stderr.contains(part)), "one of {parts:?} is not in\n{}", self.stderr);
        self
    }

    /// Asserts a usage error: status 2, nothing on the output, one line that holds all of `parts`.
    #[track_caller]
    pub(crate) fn refused_with(self, parts: &[&str]) -> Ran {
        let ran = self.ended_with(2).says(parts);
        assert_eq!((&*ran.stdout, ran.stderr.lines().count()), ("", 1), "{}", ran.stderr);
        ran
    }
}

/// The program with these arguments, and a pipe for each stream. Its operators' ports need no token.
pub(crate) fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conflux"));
    command.env("CONFLUX_OPEN_HTTP", "1");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs the program to its end with an input.
pub(crate) fn conflux(arguments: &[&str], input: &str) -> Ran {
    conflux_into(arguments, input, Stdio::piped())
}

/// Runs the program with its output going into `output`.
pub(crate) fn conflux_into(arguments: &[&str], input: &str, output: Stdio) -> Ran {
    let mut child = program(arguments).stdout(output).spawn().expect("the program was built for this test");
    let mut stdin = child.stdin.take().expect("it is piped");
    let input = input.to_owned();
    // A program that refuses its arguments reads nothing.
    let feed = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let output = child.wait_with_output().expect("the program ends");
    feed.join().expect("the input does not panic");
    Ran {
        stdout: String::from_utf8(output.stdout).expect("answers are UTF-8"),
        stderr: String::from_utf8(output.stderr).expect("messages are UTF-8"),
        status: output.status.code().expect("the program is not killed by a signal"),
    }
}

/// An output whose reader has gone away.
pub(crate) fn closed() -> Stdio {
    Stdio::from(std::io::pipe().expect("every Unix has pipes").1)
}

/// An output that nothing more fits into.
pub(crate) fn full() -> Stdio {
    Stdio::from(fs::File::options().write(true).open("/dev/full").expect("every Linux has it"))
}

/// A node in a process of its own, which goes with the test.
pub(crate) struct Node {
    _process: Running,
    /// Where it serves HTTP.
    pub(crate) at: String,
}

impl Node {
    /// A cluster of one.
    pub(crate) fn start(app: &str, options: &[&str]) -> Node {
        Node::start_at(app, "127.0.0.1:0", options)
    }

    /// Like [`start`](Self::start), with the address for HTTP.
    pub(crate) fn start_at(app: &str, http: &str, options: &[&str]) -> Node {
        Node::start_with_log(app, http, options).0
    }

    /// Like [`start_at`](Self::start_at), and also returns the rest of the node's log.
    pub(crate) fn start_with_log(app: &str, http: &str, options: &[&str]) -> (Node, Lines) {
        let alone = ["--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0"];
        Node::run_at(app, http, &[&alone, options].concat())
    }

    /// One node of a cluster.
    pub(crate) fn run(app: &str, options: &[&str]) -> Node {
        Node::run_at(app, "127.0.0.1:0", options).0
    }

    fn run_at(app: &str, http: &str, options: &[&str]) -> (Node, Lines) {
        let arguments = [&["node", app, "--http", http], options, storage(options)].concat();
        let mut process = Running::start(program(&arguments).stdin(Stdio::null()).stdout(Stdio::null()));
        let mut log = process.stderr_lines();
        let at = log.value_after("serves http://");
        (Node { _process: process, at }, log)
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn process_id(&self) -> u32 {
        let Node { _process: process, .. } = self;
        process.0.id()
    }

    pub(crate) fn ask(&self, arguments: &[&str]) -> Ran {
        conflux(&[arguments, &["--at", &self.at]].concat(), "")
    }
}

/// Returns the flag that a node needs if these options give it no data directory.
pub(crate) fn storage(options: &[&str]) -> &'static [&'static str] {
    if options.iter().any(|option| option.starts_with("--data")) { &[] } else { &["--in-memory"] }
}

/// Returns addresses at which a node can listen.
pub(crate) fn free<const N: usize>() -> [String; N] {
    [(); N].map(|()| free_address())
}

/// A container that the tests bring along.
pub(crate) fn container(name: &str) -> String {
    format!("{}/tests/containers/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// A new, empty directory, and files that are written there.
pub(crate) struct TestDir(pub(crate) PathBuf);

impl TestDir {
    pub(crate) fn new(name: &str) -> TestDir {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        if path.exists() {
            fs::remove_dir_all(&path).expect("it was made by an earlier run");
        }
        fs::create_dir_all(&path).expect("cargo's directory is writable");
        TestDir(path)
    }

    /// The path of a file in it.
    pub(crate) fn path(&self, name: &str) -> String {
        self.0.join(name).into_os_string().into_string().expect("cargo's path is text")
    }

    /// Writes a file, and gives its path.
    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        fs::write(self.0.join(name), content).expect("the directory is there");
        self.path(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).expect("it is there")
    }

    /// The names of all that is in it.
    pub(crate) fn names(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.0.join(directory)).expect("it is there");
        let name = |entry: std::io::Result<fs::DirEntry>| entry.expect("it is read").file_name().into_string();
        let mut names: Vec<String> = entries.map(|entry| name(entry).expect("it is text")).collect();
        names.sort();
        names
    }
}

/// A new terminal: the end that a test types at and reads, and the one for a program.
#[cfg(target_os = "linux")]
pub(crate) fn terminal() -> (fs::File, fs::File) {
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

    let keys =
        openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).expect("the system has terminals");
    grantpt(&keys).expect("it is ours");
    unlockpt(&keys).expect("it is ours");
    let path = ptsname(&keys, Vec::new()).expect("it has a name").into_string().expect("it is text");
    (fs::File::from(keys), fs::File::options().read(true).write(true).open(path).expect("it is ours"))
}
