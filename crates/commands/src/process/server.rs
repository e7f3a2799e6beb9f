//! Runs an application's server functions in a child process of Node, and restarts it when it fails.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::JsonNode;
use conflux::activity::{Activity, EventKind};
use conflux::text::one_line;
use conflux_http::functions::{CLOSED, Exports, Functions, PrivateSocket};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::process::js;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// The pause before a restart doubles from the first of these to the second. It starts over after a run of `STABLE`.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
const STABLE: Duration = Duration::from_secs(10);

/// The time in which a new process must connect.
const CONNECT_TIME: Duration = Duration::from_secs(60);

/// A process whose connection has ended gets this long to exit, and its output as long to arrive.
const EXIT_TIME: Duration = Duration::from_millis(500);

/// The exit code with which `bin/server.js` asks for a restart after an edit.
const EDITED: i32 = 75;

/// Of each stream of output, this many lines are shown in a second. Longer lines are split.
const LINES_MAX: u32 = 200;
const LINE_BYTES_MAX: u64 = 4096;

/// While lines are omitted, at most this many lines or bytes are read before a pause. A flood then slows only its process.
const FLOOD_LINES: u64 = 1000;
const FLOOD_BYTES: usize = 256 << 10;
const FLOOD_PAUSE: Duration = Duration::from_millis(10);

/// The validated `--server`.
#[derive(Clone)]
pub(crate) struct ServerProgram {
    pub(crate) file: PathBuf,
    /// That file and the application's files that it imports.
    pub(crate) files: Vec<PathBuf>,
    node: OsString,
    runner: PathBuf,
    memory_mb: u32,
    pub(crate) watches: bool,
    /// Whether `NODE_ENV` defaults to `production`. Libraries turn some protections off in any other mode.
    pub(crate) is_production: bool,
    /// The port at which each node's process accepts a debugger, by the name of the node.
    pub(crate) debug_ports: BTreeMap<String, u16>,
    /// The kinds that `--effect` names, and those that only `--effect-timeout` does.
    pub(crate) webhooks: Vec<String>,
    pub(crate) timed: Vec<String>,
    /// By the name of their node.
    functions: Arc<Mutex<BTreeMap<String, Arc<Functions>>>>,
}

/// Returns whether SIGABRT has ended a process. Node aborts when its heap is full.
#[cfg(unix)]
fn has_aborted(status: std::process::ExitStatus) -> bool {
    const SIGABRT: i32 = 6;
    std::os::unix::process::ExitStatusExt::signal(&status) == Some(SIGABRT)
}

#[cfg(not(unix))]
fn has_aborted(_: std::process::ExitStatus) -> bool {
    false
}

/// The process of one node. Dropping this ends it.
pub(crate) struct ServerProcess {
    node: Arc<dyn JsonNode>,
    functions: Arc<Functions>,
    _supervisor: JoinSet<()>,
}

impl ServerProcess {
    /// Gives `onFailure` a moment to deliver the remaining reports, before the process is ended.
    pub(crate) async fn finish_reports(&self) {
        self.functions.finish_reports(&*self.node).await;
    }
}

impl ServerProgram {
    /// Checks the syntax and the imports of the file. None of its code runs.
    pub(crate) fn load(file: &Path, memory_mb: u32) -> Result<ServerProgram, Refusal> {
        let refused = |why: &str| Refusal::new(format!("--server {}: {why}", file.display()));
        let Some((node, bundler)) = env::var_os("CONFLUX_NODE").zip(env::var_os("CONFLUX_BUNDLER")) else {
            return Err(refused(
                "server functions run in Node, and Node did not start this program: install the npm package, and run `npx \
                 conflux`. A Rust program has `NodeBuilder::effect` and `UserOptions::routes` instead",
            ));
        };
        let runner = Path::new(&bundler).with_file_name("server.js");
        let output = js::command(&node).arg(&runner).arg("list").arg(file).stdin(Stdio::null()).output();
        let output = output.map_err(|error| refused(&format!("{} failed to start: {error}", node.display())))?;
        if !output.status.success() {
            return Err(refused(String::from_utf8_lossy(&output.stderr).trim()));
        }
        let files = conflux::plain_json::from_slice(&output.stdout).map_err(|error| refused(&error.to_string()))?;
        Ok(ServerProgram {
            file: file.into(),
            files,
            node,
            runner,
            memory_mb,
            watches: false,
            is_production: true,
            debug_ports: BTreeMap::new(),
            webhooks: Default::default(),
            timed: Default::default(),
            functions: Default::default(),
        })
    }

    pub(crate) fn functions_of(&self, node: &str) -> Arc<Functions> {
        self.functions.lock().unwrap_or_else(PoisonError::into_inner).entry(node.into()).or_default().clone()
    }

    /// Starts the process of a node. `has_port` is whether that serves users.
    pub(crate) fn start(&self, node: Arc<dyn JsonNode>, has_port: bool) -> ServerProcess {
        let functions = self.functions_of(node.id());
        functions.operations.failure_hook.rewind();
        let supervisor = JoinSet::from_iter([self.clone().supervise(node.clone(), has_port)]);
        ServerProcess { node, functions, _supervisor: supervisor }
    }

    async fn supervise(self, node: Arc<dyn JsonNode>, has_port: bool) {
        let Some(activity) = node.users().map(|users| users.activity()) else { return };
        let name = self.file.display().to_string();
        let functions = self.functions_of(node.id());
        let mut pause = PAUSES.0;
        loop {
            activity.set_server(&name, false, None);
            let begun = Instant::now();
            let Some(why) = self.run(&node, activity, has_port).await.unwrap_or_else(|error| Some(error.to_string()))
            else {
                functions.operations.failure_hook.forget_process();
                continue;
            };
            functions.set_down();
            functions.operations.failure_hook.report_crash(&activity.failures, format!("{name} is down: {why}"));
            pause = if begun.elapsed() > STABLE { PAUSES.0 } else { pause };
            let problem = format!("{name} is down: {why}. It restarts in {pause:?}");
            activity.record(EventKind::Process, problem.clone(), None, true);
            tell!("{}: {problem}", node.id());
            activity.set_server(&name, false, Some(format!("{name} is down; the node's log has the reason")));
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    /// Runs one process until it ends. Returns why, or `None` after an edit.
    async fn run(
        &self,
        node: &Arc<dyn JsonNode>,
        activity: &Activity,
        has_port: bool,
    ) -> std::io::Result<Option<String>> {
        let socket = PrivateSocket::bind()?;
        let mut command = Command::from(js::command(&self.node));
        // Otherwise V8 lets garbage grow by the size of the machine. The rest is for Node itself, and for buffers.
        let heap_limit = format!("--max-old-space-size={}", self.memory_mb - self.memory_mb / 4);
        if js::is_deno(&self.node) {
            // Deno applies source maps without an option.
            command.arg(format!("--v8-flags={heap_limit}"));
        } else {
            command.arg(heap_limit).arg("--enable-source-maps");
        }
        if self.is_production && env::var_os("NODE_ENV").is_none_or(|mode| mode.is_empty()) {
            command.env("NODE_ENV", "production");
        }
        let debug_port = self.debug_ports.get(node.id());
        command.args(debug_port.map(|port| format!("--inspect=127.0.0.1:{port}")));
        command.arg(&self.runner).arg(if self.watches { "watch" } else { "run" });
        command.arg(&self.file).arg(self.memory_mb.to_string()).env("CONFLUX_SERVER", socket.invitation());
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let label = format!("{}: {}", node.id(), self.file.display());
        let mut output = JoinSet::new();
        if let Some(stream) = child.stdout.take() {
            output.spawn(show_output(stream, node.clone(), label.clone(), false));
        }
        if let Some(stream) = child.stderr.take() {
            output.spawn(show_output(stream, node.clone(), label.clone(), true));
        }
        let on_ready = |exports: &Exports| self.report(exports, &label, activity, has_port);
        let serve = async {
            match timeout(CONNECT_TIME, socket.accept()).await {
                Ok(Ok(connection)) => {
                    // A process that waits at a breakpoint answers no ping.
                    let is_supervised = debug_port.is_none();
                    self.functions_of(node.id()).serve(node.clone(), connection, is_supervised, on_ready).await
                }
                Ok(Err(error)) => format!("it could not connect: {error}"),
                Err(_) => format!("it did not connect within {CONNECT_TIME:?}"),
            }
        };
        let ended = {
            let mut serve = pin!(serve);
            tokio::select! {
                biased;
                status = child.wait() => {
                    // The last frames may have the error that has ended the process.
                    let _ = timeout(EXIT_TIME, &mut serve).await;
                    Ok(status?)
                }
                // The process exits with 0 when its connection ends, which is not the reason.
                why = &mut serve => {
                    let status = timeout(EXIT_TIME, child.wait()).await.ok().and_then(Result::ok);
                    status.filter(|status| !status.success() || why == CLOSED).ok_or(why)
                }
            }
        };
        child.kill().await?;
        // A process that the child has started may keep the streams open.
        let _ = timeout(EXIT_TIME, output.join_all()).await;
        Ok(match ended {
            Ok(status) if self.watches && status.code() == Some(EDITED) => None,
            Ok(status) if has_aborted(status) => Some(format!(
                "it ended with {status}. If its heap was full, raise --server-memory, which is {}",
                self.memory_mb
            )),
            Ok(status) => Some(format!("it ended with {status}")),
            Err(why) => Some(why),
        })
    }

    /// Reports that a process has loaded its file, and the options that do not fit its exports.
    fn report(&self, exports: &Exports, label: &str, activity: &Activity, has_port: bool) {
        let name = self.file.display().to_string();
        if exports.is_broken {
            return activity.set_server(
                &name,
                false,
                Some(format!("{name} cannot be loaded, and is tried again until it loads")),
            );
        }
        let list = |what: &str, names: Vec<&str>| (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")));
        let routes = list("serves", exports.routes.keys().map(String::as_str).collect());
        let effects = list("runs the effects", exports.effects.iter().map(String::as_str).collect());
        let hook = exports.has_failure_hook.then(|| "passes failures to onFailure".to_owned());
        let does = one_line(&Vec::from_iter(routes.into_iter().chain(effects).chain(hook)).join(", and ")).into_owned();
        tell!("{label} {does}");
        activity.record(EventKind::Process, format!("{name} {does}"), None, false);
        activity.set_server(&name, true, None);
        if !has_port && !exports.routes.is_empty() {
            tell!("warning: {label} exports `fetch`, which gets no requests without --users HOST:PORT");
        }
        for kind in self.webhooks.iter().filter(|kind| exports.effects.contains(kind)) {
            tell!("warning: {label} has a function for {kind:?}, but --effect sends that kind as a webhook");
        }
        for kind in self.timed.iter().filter(|kind| !exports.effects.contains(kind)) {
            tell!("warning: {label} has no function for {kind:?}, which --effect-timeout names");
        }
    }
}

/// Copies a stream of the child to the log and the devtools, within the limits.
async fn show_output(stream: impl AsyncRead + Unpin, node: Arc<dyn JsonNode>, label: String, is_error: bool) {
    let mut stream = BufReader::new(stream);
    let mut line = Vec::new();
    let mut since = Instant::now();
    let mut shown = 0;
    let mut omitted = 0;
    let mut unpaused = 0;
    loop {
        line.clear();
        let has_ended =
            !(&mut stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await.is_ok_and(|count| count > 0);
        if has_ended || since.elapsed() >= Duration::from_secs(1) {
            if omitted > 0 {
                tell!("{label}: {omitted} lines were omitted; at most {LINES_MAX} are shown in a second");
            }
            since = Instant::now();
            shown = 0;
            omitted = 0;
        }
        if has_ended {
            return;
        }
        if shown >= LINES_MAX {
            omitted += 1;
            unpaused += line.len();
            if omitted % FLOOD_LINES == 0 || unpaused >= FLOOD_BYTES {
                unpaused = 0;
                sleep(FLOOD_PAUSE).await;
            }
            continue;
        }
        shown += 1;
        let text = one_line(String::from_utf8_lossy(&line).trim_end()).into_owned();
        tell!("{label}: {text}");
        if let Some(users) = node.users() {
            users.activity().record(EventKind::Output, text.clone(), None, is_error);
        }
    }
}
