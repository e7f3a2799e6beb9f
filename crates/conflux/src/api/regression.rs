//! Regression tests made from incidents, which are captures of a node's snapshot and log. A test file, kept beside the
//! incident, lists the expected state after each action.
//!
//! ```text
//! {"replay":"monday.incident","index":2,"digest":"8c0e...","state":["one","two"]}      what it begins with
//! {"index":3,"action":{"type":"APPEND","word":"three"},"digest":"41b7...","state":["one","two","three"]}
//! ```
//!
//! `conflux replay monday.incident app.js --test tests` writes the incident and the test file `monday.replay.jsonl` to
//! a directory. The `replay` command of a program with a Rust container does the same. Commit both files. Run the test
//! with `conflux check app.js tests/monday.replay.jsonl`, or in Rust with [`assert_replays`]:
//!
//! ```
//! # use conflux::{Container, Context, MemoryChannel, Never, Node};
//! # struct Counter;
//! # impl Container for Counter {
//! #     type State = u64; type Method = u64; type Action = u64; type Rejection = Never;
//! #     fn initial(&self) -> u64 { 0 }
//! #     fn decide(&self, _: &u64, n: u64, _: &Context<'_>) -> Result<Option<u64>, Never> { Ok(Some(n)) }
//! #     fn reduce(&self, count: &mut u64, n: &u64, _: &Context<'_>) { *count += n }
//! # }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = Node::builder(Counter, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
//! # node.perform(5).await?;
//! # let incident = node.incident().await?;
//! # node.close().await;
//! # let tests = tempfile::tempdir()?;
//! # let file = tests.path().join("monday.replay.jsonl");
//! # let scope = conflux::regression::Scope::default();
//! # let regression = conflux::regression::Regression::of(&incident, "monday.incident", Counter.into(), scope)?;
//! # std::fs::write(&file, regression.text())?;
//! # std::fs::write(tests.path().join("monday.incident"), incident.encode())?;
//! // In a test: "tests/monday.replay.jsonl"
//! conflux::regression::assert_replays(Counter, file);
//! # Ok(())
//! # }
//! ```
//!
//! A state must match the `digest` of its line. On a line without a digest, such as a handwritten one, it must equal
//! `state`. On a line with neither, the reducer only has to succeed. The container's invariant is checked at every
//! step. The container's code may differ from the code that the node ran.

use std::fmt;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conflux_core::container::holds;
use conflux_core::difference::paths_that_differ;
use conflux_core::{Code, Committed, Container, Digest, Failure, Index, Payload, Store};
use serde_json::{Map, Value};

use crate::api::json::JsonChange;
use crate::archive::incident::{Extent, Incident, ReplayError};
use crate::base::text_file;

const TEST_BYTES_MAX: u64 = 4 << 30;

/// Maximum JSON size of a state in the test file. For a larger state, only the digest is written.
const STATE_BYTES_MAX: usize = 4_096;

const SHOWN_CHARS: usize = 300;

const PATHS_MAX: usize = 5;

/// Runs the regression test in `file`. For use in a `#[test]`.
///
/// # Panics
/// Panics if the test fails or cannot be read.
#[track_caller]
pub fn assert_replays<C: Container>(container: C, file: impl AsRef<Path>) {
    let file = file.as_ref();
    let regression = Regression::read(file).unwrap_or_else(|error| panic!("{error}"));
    if let Err(unmet) = regression.run(&Arc::new(container)) {
        panic!("{}:{unmet}", file.display());
    }
}

/// A regression test: a node's captured snapshot and log, and the expected state after each action in that log.
#[derive(Clone, Debug, PartialEq)]
pub struct Regression {
    incident: Incident,
    /// The path of the incident, relative to the test file.
    replay: String,
    begin: Expected,
    steps: Vec<Expected>,
    broken: Option<String>,
}

/// Selects the recorded actions that a test covers, and says whether the code has changed since the recording.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope {
    /// The last action to include. Defaults to the last committed action.
    pub to: Option<Index>,
    /// Whether to include actions that were not known to be committed.
    pub uncommitted: bool,
    /// Whether the container has the code that the node ran. If so, it must reach the digest that the incident
    /// recorded.
    pub code: Code,
}

/// One line of a test file: the action at an index, and the expected state or digest after it.
#[derive(Clone, Debug, PartialEq)]
struct Expected {
    index: Index,
    /// The action at this index; `None` for the starting state.
    action: Option<Value>,
    digest: Option<Digest>,
    state: Option<Value>,
}

/// An error from creating or reading a regression test.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegressionError {
    /// The test file or its incident cannot be read.
    #[error("{}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: String,
    },
    /// A line of the test file is malformed.
    #[error("{}:{line}: {error}", path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// The reason.
        error: String,
    },
    /// The recorded snapshot and log cannot be replayed.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The recorded log has no action to test.
    #[error(
        "the incident contains no action {}, so there is nothing to test: take an incident before the node makes a \
         snapshot, as snapshots cut the log",
        match index { Index(0) => "that is committed".to_owned(), index => format!("after its snapshot at index {index}") }
    )]
    Empty {
        /// The index of the state from which the recording starts.
        index: Index,
    },
    /// The requested last action is not in the recorded log.
    #[error("index {to} is not in the incident: it ranges from {begin} to {end}")]
    Outside {
        /// The requested index.
        to: Index,
        /// The index of the state from which the recording starts.
        begin: Index,
        /// The index at which the recording ends.
        end: Index,
    },
    /// Replaying with the node's own code gives a different state than the node had.
    #[error(
        "at index {index} the state has digest {is}, but the incident recorded {recorded}: the container is not \
         deterministic, or the node's memory was corrupted; a test made from this incident would be unreliable"
    )]
    Diverged {
        /// The index of the state.
        index: Index,
        /// The digest of the replayed state.
        is: Digest,
        /// The digest that the node recorded.
        recorded: Digest,
    },
    /// A state cannot be serialized, so it has no digest.
    #[error("the state at index {index} cannot be serialized: {error}")]
    Unwritten {
        /// The index of the state.
        index: Index,
        /// The reason.
        error: String,
    },
}

/// The first failed expectation of a test.
#[derive(Clone, Debug, PartialEq)]
pub struct Unmet {
    /// The line number in the test file.
    pub line: usize,
    /// The index of the state.
    pub index: Index,
    /// The action at that index, as JSON; `None` for the starting state.
    pub action: Option<Value>,
    /// The kind of failure.
    pub what: Wrong,
}

/// The ways in which a step of a test can fail.
#[derive(Clone, Debug, PartialEq)]
pub enum Wrong {
    /// The recorded snapshot and log cannot be replayed.
    Replay(ReplayError),
    /// The recorded log has a different action at this index than the test expects. Holds that action, if there is one.
    Action(Option<Value>),
    /// The reducer fails on the action.
    Reducer(Failure),
    /// The state differs from the expected one.
    State {
        /// The differing paths with their expected values; empty if unknown.
        paths: Vec<String>,
        /// The state's digest, or why it has none.
        is: Result<Digest, String>,
    },
    /// The invariant does not hold. Holds its message.
    Invariant(String),
}

impl Regression {
    /// Replays an incident with `container`, and records the results as the expectations. `replay` is the path of the
    /// incident, relative to the test file.
    ///
    /// No states are recorded from the first action at which the reducer fails or the invariant breaks. The test fails
    /// there until the container is fixed.
    ///
    /// # Errors
    /// Fails if the incident has nothing to test or cannot be replayed.
    pub fn of<C: Container>(
        incident: &Incident,
        replay: &str,
        container: Arc<C>,
        scope: Scope,
    ) -> Result<Regression, RegressionError> {
        let store = incident.store_by(container, scope.code).map_err(ReplayError::from)?;
        let container = store.container().clone();
        let start = store.index();
        let mut broken = holds(&*container, store.state()).err().map(|message| {
            format!("at index {start}, where the replay begins, the state breaks the invariant: {message}")
        });
        let begin = match broken {
            Some(_) => Expected::bare(start, None),
            None => Expected::of(start, None, &**store.state())?,
        };
        let extent = if scope.uncommitted { Extent::Logged } else { Extent::Committed };
        let recorded = match (scope.code, incident.digest) {
            (Code::Same, Some(digest)) => Some((incident.index, digest)),
            _ => None,
        };
        let diverged = |expected: &Expected| match (recorded, expected.digest) {
            (Some((index, recorded)), Some(is)) if expected.index == index && is != recorded => {
                Err(RegressionError::Diverged { index, is, recorded })
            }
            _ => Ok(()),
        };
        diverged(&begin)?;
        let mut steps: Vec<Expected> = Vec::new();
        let mut step = |step: ReplayedAction<'_, C>| -> Result<(), RegressionError> {
            let change = JsonChange::of(step.action);
            let index = change.index;
            let action = change.action;
            if broken.is_none() {
                let at = || format!("at index {index} {}", shown(&action));
                broken = match step.reduced {
                    Ok(state) => holds(&*container, state)
                        .err()
                        .map(|message| format!("{} breaks the invariant: {message}", at())),
                    Err(failure) => Some(format!("{}: the reducer fails: {failure}", at())),
                };
            }
            let expected = match (step.reduced, &broken) {
                (Ok(state), None) => Expected::of(index, Some(action), state)?,
                _ => Expected::bare(index, Some(action)),
            };
            diverged(&expected)?;
            steps.push(expected);
            Ok(())
        };
        let ended = walk(incident, store, scope.code, extent, |next| match scope.to {
            Some(to) if next.action.index > to => ControlFlow::Break(Ok(())),
            _ => match step(next) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => ControlFlow::Break(Err(error)),
            },
        })?;
        ended.unwrap_or(Ok(()))?;
        let end = steps.last().map_or(start, |step| step.index);
        if let Some(to) = scope.to.filter(|to| *to < start || *to > end && broken.is_none()) {
            return Err(RegressionError::Outside { to, begin: start, end });
        }
        if steps.is_empty() {
            return Err(RegressionError::Empty { index: start });
        }
        Ok(Regression { incident: incident.clone(), replay: replay.to_owned(), begin, steps, broken })
    }

    /// Reads a test, and the incident beside it.
    ///
    /// # Errors
    /// Fails if either file is missing or malformed.
    pub fn read(path: &Path) -> Result<Regression, RegressionError> {
        let of_file = |path: &Path, error: &dyn fmt::Display| RegressionError::File {
            path: path.to_owned(),
            error: error.to_string(),
        };
        let text = text_file::read(path, TEST_BYTES_MAX).map_err(|error| of_file(path, &error))?;
        // Editors leave empty lines at the end.
        let mut lines = text.trim_end().lines().enumerate().map(|(nth, line)| {
            let of_line = |error| RegressionError::Line { path: path.to_owned(), line: nth + 1, error };
            let object: Map<String, Value> =
                conflux_core::plain_json::from_str(line).map_err(|error| of_line(error.to_string()))?;
            let expected = Expected::parse(&object).map_err(|error| of_line(error.to_string()))?;
            Ok::<_, RegressionError>((object.get("replay").and_then(Value::as_str).map(str::to_owned), expected))
        });
        let head = lines.next().transpose()?;
        let Some((Some(replay), begin)) = head else {
            let error = "this is not a replay test: its first line has no \"replay\" with the name of an incident";
            return Err(RegressionError::Line { path: path.to_owned(), line: 1, error: error.to_owned() });
        };
        let steps = lines.map(|line| Ok(line?.1)).collect::<Result<Vec<_>, RegressionError>>()?;
        let beside = path.with_file_name(&replay);
        let bytes = std::fs::read(&beside).map_err(|error| of_file(&beside, &error))?;
        let incident = Incident::decode(&bytes.into()).map_err(|error| of_file(&beside, &error))?;
        Ok(Regression { incident, replay, begin, steps, broken: None })
    }

    /// Returns the contents of the test file.
    #[must_use]
    pub fn text(&self) -> String {
        let head = [("replay".to_owned(), Value::from(&*self.replay))].into_iter().collect();
        let mut text = format!("{}\n", Value::Object(self.begin.onto(head)));
        for step in &self.steps {
            text.push_str(&format!("{}\n", Value::Object(step.onto(Map::new()))));
        }
        text
    }

    /// Returns the path of the incident, relative to the test file.
    #[must_use]
    pub fn replay(&self) -> &str {
        &self.replay
    }

    /// Returns the index of the starting state.
    #[must_use]
    pub fn begin(&self) -> Index {
        self.begin.index
    }

    /// Returns the number of actions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Returns whether the test has no actions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// If the reducer failed or the invariant broke while this test was [created](Self::of), describes where. The test
    /// fails at that point.
    #[must_use]
    pub fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }

    /// Runs the test with `container`, and returns the final state.
    ///
    /// # Errors
    /// Returns the first failed expectation.
    pub fn run<C: Container>(&self, container: &Arc<C>) -> Result<C::State, Box<Unmet>> {
        let unmet = |nth: usize, expected: &Expected, what| {
            let Expected { index, action, .. } = expected;
            Box::new(Unmet { line: nth + 1, index: *index, action: action.clone(), what })
        };
        let of_replay = |error| unmet(0, &self.begin, Wrong::Replay(error));
        let store =
            self.incident.store_by(container.clone(), Code::Changed).map_err(|error| of_replay(error.into()))?;
        let mut last = (**store.state()).clone();
        if store.index() != self.begin.index {
            return Err(unmet(0, &self.begin, Wrong::Action(None)));
        }
        self.begin.judge(&**container, &last).map_err(|what| unmet(0, &self.begin, what))?;
        let mut left = (1..).zip(&self.steps).peekable();
        let ended = walk(&self.incident, store, Code::Changed, Extent::Logged, |step| {
            let Some((nth, expected)) = left.next() else { return ControlFlow::Break(Ok(())) };
            let JsonChange { index, action, .. } = JsonChange::of(step.action);
            let judged = if index != expected.index || Some(&action) != expected.action.as_ref() {
                Err(Wrong::Action(Some(action)))
            } else {
                match step.reduced {
                    Ok(state) => expected.judge(&**container, state).map(|()| state),
                    Err(failure) => Err(Wrong::Reducer(failure.clone())),
                }
            };
            match judged {
                Ok(state) if left.peek().is_none() => {
                    last = state.clone();
                    ControlFlow::Break(Ok(()))
                }
                Ok(_) => ControlFlow::Continue(()),
                Err(what) => ControlFlow::Break(Err(unmet(nth, expected, what))),
            }
        });
        match ended {
            Ok(Some(ended)) => ended?,
            Ok(None) => {}
            Err(error) => {
                let (nth, expected) = left.next().unwrap_or((0, &self.begin));
                return Err(unmet(nth, expected, Wrong::Replay(error)));
            }
        }
        match left.next() {
            Some((nth, expected)) => Err(unmet(nth, expected, Wrong::Action(None))),
            None => Ok(last),
        }
    }
}

impl Expected {
    fn bare(index: Index, action: Option<Value>) -> Expected {
        Expected { index, action, digest: None, state: None }
    }

    fn of<S: Payload>(index: Index, action: Option<Value>, state: &S) -> Result<Expected, RegressionError> {
        let digest = state.digest().map_err(|error| RegressionError::Unwritten { index, error: error.to_string() })?;
        let json = state.to_json().ok().filter(|json| json.to_string().len() <= STATE_BYTES_MAX);
        Ok(Expected { index, action, digest: Some(digest), state: json })
    }

    /// Checks `state` against this expectation and the invariant.
    fn judge<C: Container>(&self, container: &C, state: &C::State) -> Result<(), Wrong> {
        let is = state.digest().map_err(|error| error.to_string());
        let json = || self.state.as_ref().and_then(|expected| Some((expected, state.to_json().ok()?)));
        let paths = || {
            let (expected, is) = json()?;
            let differences = paths_that_differ(expected, &is);
            Some(
                differences
                    .iter()
                    .take(PATHS_MAX)
                    .map(|difference| {
                        let [expected, is] = difference.shown();
                        format!("state{} is {is}, expected {expected}", difference.path)
                    })
                    .chain((differences.len() > PATHS_MAX).then(|| "and more".to_owned()))
                    .collect::<Vec<_>>(),
            )
        };
        let is_other = match self.digest {
            Some(digest) => is != Ok(digest),
            None => self.state.is_some() && paths().is_none_or(|paths| !paths.is_empty()),
        };
        if is_other {
            return Err(Wrong::State { paths: paths().unwrap_or_default(), is });
        }
        holds(container, state).map_err(Wrong::Invariant)
    }

    fn parse(object: &Map<String, Value>) -> Result<Expected, ExpectationError> {
        if let Some(key) =
            object.keys().find(|key| !["replay", "index", "action", "digest", "state"].contains(&key.as_str()))
        {
            return Err(ExpectationError::UnknownKey { key: key.clone() });
        }
        let index = object.get("index").and_then(Value::as_u64).ok_or(ExpectationError::Index)?;
        let digest = object.get("digest").map(|digest| {
            let digits = digest.as_str().filter(|digits| digits.len() == 32);
            digits.and_then(|digits| u128::from_str_radix(digits, 16).ok()).map(Digest)
        });
        let digest = match digest {
            Some(None) => return Err(ExpectationError::Digest),
            digest => digest.flatten(),
        };
        Ok(Expected {
            index: Index(index),
            action: object.get("action").cloned(),
            digest,
            state: object.get("state").cloned(),
        })
    }

    /// Appends the fields of this expectation to `line`.
    fn onto(&self, mut line: Map<String, Value>) -> Map<String, Value> {
        line.insert("index".to_owned(), self.index.0.into());
        let rest = [
            ("action", self.action.clone()),
            ("digest", self.digest.map(|digest| digest.to_string().into())),
            ("state", self.state.clone()),
        ];
        line.extend(rest.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        line
    }
}

/// The reason why a line of a test is not an [`Expected`].
#[derive(Debug, thiserror::Error)]
enum ExpectationError {
    /// The line has a key that the format lacks.
    #[error("unknown key {key:?}: the valid keys are index, action, digest and state")]
    UnknownKey { key: String },
    /// The line has no valid index.
    #[error("\"index\" is missing or is not a whole number")]
    Index,
    /// The line has a digest, which does not parse.
    #[error("\"digest\" is invalid: expected 32 hexadecimal digits")]
    Digest,
}

/// An action, and the state that it leads to.
struct ReplayedAction<'a, C: Container> {
    action: &'a Committed<C>,
    reduced: Result<&'a C::State, &'a Failure>,
}

/// Replays an incident's log and passes each action to `see`, until `see` returns `Break` or the reducer fails. Returns
/// the value of the `Break`, if any.
fn walk<C: Container, B>(
    incident: &Incident,
    mut store: Store<C>,
    code: Code,
    extent: Extent,
    mut see: impl FnMut(ReplayedAction<'_, C>) -> ControlFlow<B>,
) -> Result<Option<B>, ReplayError> {
    for step in incident.steps::<C>(extent) {
        let actions = step.actions(&store)?;
        let mut state = (**store.state()).clone();
        for action in &actions {
            let reduced = action.reduce(store.container(), &mut state);
            let flow = see(ReplayedAction { action, reduced: reduced.as_ref().map(|()| &state) });
            if let ControlFlow::Break(end) = flow {
                return Ok(Some(end));
            }
            if reduced.is_err() {
                return Ok(None);
            }
        }
        step.apply(&mut store, code)?;
    }
    Ok(None)
}

impl fmt::Display for Unmet {
    /// Starts with the line number: `4: at index 3 ...`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unmet { line, index, action, what } = self;
        write!(f, "{line}: at index {index}")?;
        match action {
            Some(action) => write!(f, " {}: ", shown(action))?,
            None => f.write_str(", where the replay begins: ")?,
        }
        match what {
            Wrong::Replay(error) => write!(f, "{error}"),
            Wrong::Action(Some(got)) => {
                write!(f, "the incident has a different action at this index: {}", shown(got))
            }
            Wrong::Action(None) => {
                f.write_str("the incident has no action at this index: does it belong to this test?")
            }
            Wrong::Reducer(failure) => write!(f, "the reducer fails: {failure}"),
            Wrong::State { paths, .. } if !paths.is_empty() => f.write_str(&paths.join("; ")),
            Wrong::State { is: Ok(is), .. } => {
                write!(f, "the state differs from the expected state: its digest is {is}")
            }
            Wrong::State { is: Err(error), .. } => write!(f, "the state cannot be compared: {error}"),
            Wrong::Invariant(message) => write!(f, "the invariant does not hold: {message}"),
        }
    }
}

impl std::error::Error for Unmet {}

/// Formats a value on one line, truncated to `SHOWN_CHARS`.
fn shown(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN_CHARS) {
        None => text,
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}
