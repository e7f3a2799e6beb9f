//! The core of `dev`: runs input lines against a cluster.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use conflux::SkipReason;
use conflux::json::Principal;
use conflux::json::{JsonNode, JsonOutcome, JsonPerform, JsonUsers, JsonViews};
use conflux::status::Role;
use conflux_core::difference::paths_that_differ;
use conflux_core::room_access::NEEDS_ROOM;
use conflux_core::{CallError, Caller, Index, NodeName, RoomName, ViewError};
use futures_core::future::BoxFuture;
use serde_json::Value;
use tokio::time::timeout;

use crate::commands::dev::controls::{self, Controls};
use crate::commands::dev::meta_output::MetaReport;
use crate::commands::dev::printer::Printer;
use crate::commands::dev::prompt::{self, News, Vocabulary};
use crate::commands::dev::reply::LineAnswer;
use crate::commands::dev::status_table::{StatusTable, TO_REJOIN};
use crate::input::meta_command::Command;
use crate::input::parser::{Body, Line, LineError, MethodCall, ROOM_HINT, invalid_call};
use crate::input::reader::InputLine;
use crate::local_cluster::Cluster;
use crate::local_cluster::devtools::Control;
use crate::process::interrupt::Patience;
use crate::ui::exit::Refusal;
use crate::ui::output::{say, tell};

/// How long the prompt waits for an answer before it accepts another line.
const WAIT_QUIET: Duration = Duration::from_secs(1);

pub(crate) struct Session {
    pub(crate) cluster: Cluster,
    pub(crate) printer: Printer,
    pub(crate) controls: Controls,
    /// The node that received the last call. Calls stay ordered only within one node, so a switch of nodes waits for
    /// earlier answers.
    last: Option<NodeName>,
    /// Set at an interactive prompt, where it lets Ctrl-C cancel the wait for an answer. Commands then print text
    /// instead of JSON, and a line does not wait for overdue answers to earlier ones.
    prompt: Option<Patience>,
    /// The interactive prompt's output and completions, if there is a prompt.
    pub(crate) news: Option<News>,
    /// The room that `:room` selected.
    room: Option<RoomName>,
}

impl Session {
    pub(crate) fn new(mut cluster: Cluster, printer: Printer, prompt: Option<Patience>) -> Self {
        let controls = Controls::of(&mut cluster);
        Session { cluster, printer, controls, last: None, prompt, news: None, room: None }
    }

    /// Runs one line. Calls are left in flight, and commands wait for them. Returns `Break` on `:quit`.
    pub(crate) async fn take(&mut self, input: InputLine) -> ControlFlow<()> {
        let line = input.text.and_then(|text| Line::parse_with_users(&text));
        let mut flow = ControlFlow::Continue(());
        let asks = matches!(&line, Ok(Some(Line { body: Body::Request(_), .. })));
        let done = match line {
            Ok(None) => Ok(()),
            Ok(Some(Line { at, caller, body: Body::Request(request) })) => {
                self.perform(at.as_deref(), caller, request).await
            }
            Ok(Some(Line { at, body: Body::Command(command), .. })) => {
                if command == Command::Quit {
                    flow = ControlFlow::Break(());
                }
                self.command(at.as_deref(), command).await
            }
            Err(error) => Err(self.explained(error)),
        };
        let is_perform = asks && done.is_ok();
        if let Err(error) = done {
            // Lines at a prompt are not numbered.
            let line = if self.prompt.is_some() { 0 } else { input.number };
            self.show(LineAnswer::Bad { line, error: error.to_string() }).await;
        }
        if let Some(answered) = input.answered {
            self.wait_for_answer(is_perform).await;
            self.cluster.print_findings();
            // A restart replaces the nodes from which the names of rooms are completed.
            if let Some(news) = &self.news {
                news.learn(Vocabulary::of(&self.cluster));
            }
            // An interrupt may have ended the prompt. After `:quit`, do not ask it for another line.
            if flow.is_continue() {
                let _ = answered.send(self.prompt_text());
            }
        }
        flow
    }

    /// Awaits `work`, and answers controls from the devtools meanwhile. The nodes may have changed afterwards.
    async fn wait<T>(&mut self, work: impl AsyncFnOnce(&Printer) -> T) -> T {
        self.controls.during(work(&self.printer), &mut self.cluster, self.news.as_ref()).await
    }

    /// Waits until the line is answered or the prompt stops waiting.
    async fn wait_for_answer(&mut self, is_perform: bool) {
        match self.prompt.clone() {
            None => self.after_earlier().await,
            Some(patience) if is_perform => {
                let answered = async |printer: &Printer| {
                    patience.wait(async { drop(timeout(WAIT_QUIET, printer.drain()).await) }).await
                };
                let patient = self.wait(answered).await;
                // Do not block the prompt on a call that waits for a quorum: restoring the quorum may need another
                // line.
                if self.has_unanswered() {
                    let message = if patient { "no answer yet" } else { "stopped waiting for the answer" };
                    tell!(
                        "{message}: it will be shown when it arrives. You can enter other lines meanwhile, such as \
                         `:status` or `:heal`"
                    );
                }
            }
            // The answer has already been shown.
            Some(_) => {}
        }
    }

    fn has_unanswered(&self) -> bool {
        self.printer.asked() > self.printer.written().borrow().answers
    }

    /// Prints an answer after those of earlier lines. At an interactive prompt, it does not wait for overdue answers.
    async fn show(&self, answer: LineAnswer) {
        if self.prompt.is_none() {
            return self.printer.answer(answer).await;
        }
        if !self.has_unanswered() {
            self.printer.answer(answer).await;
            return self.printer.drain().await;
        }
        let mut bytes = Vec::new();
        answer.write(&mut bytes);
        // The printer detects a closed output itself.
        let _ = say!("{}", String::from_utf8_lossy(&bytes).trim_end());
    }

    /// Waits for the answers of earlier lines, except at a prompt.
    async fn after_earlier(&mut self) {
        if self.prompt.is_none() {
            self.wait(async |printer: &Printer| printer.drain().await).await;
        }
    }

    /// Waits for pending answers before the nodes are closed. At a prompt, waits only briefly.
    pub(crate) async fn pause(&mut self) {
        self.last = None;
        match self.prompt {
            None => self.printer.drain().await,
            Some(_) => drop(timeout(WAIT_QUIET, self.printer.drain()).await),
        }
    }

    /// Converts a parse error, reporting an unknown method in preference to errors in its arguments.
    fn explained(&self, error: LineError) -> Refusal {
        let methods = self.cluster.methods();
        match error.method() {
            Some(method) if !methods.is_empty() && !methods.iter().any(|known| known == method) => {
                Refusal::new(CallError::unknown_method(method, methods))
            }
            _ => Refusal::new(error),
        }
    }

    /// Prints a message to standard error, or above the prompt.
    pub(crate) fn print_message(&self, text: &str) {
        prompt::announce(text, &self.cluster, self.news.as_ref());
    }

    /// Returns the default node and the selected room, as the prompt shows them.
    pub(crate) fn prompt_text(&self) -> String {
        let node = self.cluster.choose(None).map_or("-", |node| node.id());
        self.room.as_ref().map_or_else(|| node.to_owned(), |room| format!("{node} [{room}]"))
    }

    /// Returns the named or default node, restricted to the selected room.
    fn node(&self, at: Option<&str>) -> Result<Arc<dyn JsonNode>, Refusal> {
        let node = self.cluster.choose(at)?;
        match &self.room {
            Some(room) => node.in_room(room).ok_or_else(no_rooms),
            None => Ok(node.clone()),
        }
    }

    async fn perform(&mut self, at: Option<&str>, caller: Option<Caller>, request: MethodCall) -> Result<(), Refusal> {
        // A control may replace the node during a wait, so it is chosen after the last one.
        let (node, place) = loop {
            let place = self.wait(async |printer: &Printer| printer.enter().await).await;
            let node = self.node(at)?;
            if self.last.as_deref().is_none_or(|last| last == node.id()) {
                break (node, place);
            }
            self.after_earlier().await;
            self.last = None;
        };
        self.last = Some(node.id().into());
        let MethodCall { method, arguments } = request;
        let queued = match caller {
            Some(caller) => users_of(&*node)?.perform_as(
                &Principal::User(caller),
                (self.room.as_ref(), &method, arguments),
                None,
                true,
            ),
            None => node.perform(&method, arguments, JsonPerform::default()),
        };
        let outcome = queued.map_err(|error| Refusal::new(invalid_call(&error)))?;
        let is_wiped = self.cluster.seats().iter().any(|seat| &*seat.name == node.id() && seat.wiped);
        let outcome = if is_wiped { Box::pin(reword_timeout(node, outcome)) } else { outcome };
        self.printer.perform(place, method, outcome).await;
        Ok(())
    }

    async fn command(&mut self, at: Option<&str>, command: Command) -> Result<(), Refusal> {
        self.after_earlier().await;
        self.cluster.print_findings();
        if command.must_be_current() {
            self.catch_up(at).await?;
        }
        if let Command::Outcome { request_id } = command {
            let outcome = self.cluster.choose(at)?.outcome(&request_id);
            let outcome = self.controls.during(outcome, &mut self.cluster, self.news.as_ref()).await;
            self.show(LineAnswer::Asked { request_id, outcome }).await;
            return Ok(());
        }
        if let Command::View { caller, name, arguments } = command {
            let room = self.room.clone();
            if room.is_none() && users_of(&**self.cluster.choose(at)?)?.needs_room(&name) {
                return Err(Refusal::new(format!("{NEEDS_ROOM}: {ROOM_HINT}")));
            }
            let views = users_of(&**self.cluster.choose(at)?)?.views_for(room.as_ref(), &name);
            let views = views.await;
            // A view blocks until its time limit if it loops.
            let viewed =
                tokio::task::spawn_blocking(move || view(&*views, room.as_ref(), name, &caller, &arguments)).await;
            self.show(viewed.map_err(|error| Refusal::new(format!("the view did not finish: {error}")))?).await;
            return Ok(());
        }
        let report = self.report(at, command).await?;
        let text = if self.prompt.is_some() { report.to_string() } else { report.to_json().to_string() };
        self.show(LineAnswer::Shown(text)).await;
        Ok(())
    }

    /// Waits until the named or default node has every call that has ended.
    async fn catch_up(&mut self, at: Option<&str>) -> Result<(), Refusal> {
        let node = self.cluster.choose(at)?;
        let id = node.id().to_owned();
        let index = node.linearizable_index();
        let caught_up = self.controls.during(index, &mut self.cluster, self.news.as_ref()).await;
        caught_up.map(drop).map_err(|error| {
            Refusal::new(format!("node {id} may be outdated: {error}; `@{id} :state --local` shows its own copy"))
        })
    }

    async fn report(&mut self, at: Option<&str>, command: Command) -> Result<MetaReport, Refusal> {
        Ok(match command {
            Command::State { .. } => {
                self.node(at)?.check_state().map_err(Refusal::new)?;
                let (index, state) = self.node(at)?.state();
                MetaReport::State { index, state }
            }
            Command::Provisional => {
                self.node(at)?.check_state().map_err(Refusal::new)?;
                MetaReport::Provisional { state: self.node(at)?.provisional_state().1 }
            }
            Command::Room { .. } if !self.cluster.has_rooms() => return Err(no_rooms()),
            Command::Room { room } => {
                let kinds = self.cluster.kinds();
                if let Some(room) = room.as_ref().filter(|_| !kinds.is_empty()) {
                    conflux_core::room_kind::position(&kinds, room).map_err(Refusal::new)?;
                }
                if let Some(news) = &self.news {
                    news.select(room.as_ref());
                }
                let users = users_of(&**self.cluster.choose(at)?)?;
                let is_new = match &room {
                    Some(room) => users.is_new_room(room).await,
                    None => false,
                };
                self.room.clone_from(&room);
                MetaReport::Room { room, is_new }
            }
            Command::Rooms { prefix } => {
                let (index, names) = self.cluster.choose(at)?.rooms().ok_or_else(no_rooms)?;
                let names = names.iter().filter(|name| name.starts_with(&prefix)).map(ToString::to_string).collect();
                MetaReport::Rooms { index, names }
            }
            Command::Status => MetaReport::Status(StatusTable::of(&self.cluster)),
            Command::Kill { node } => controls::apply(&mut self.cluster, Control::Kill { node }).await?,
            Command::Restart { node, wiped } => {
                let control = if wiped { Control::Wipe { node } } else { Control::Restart { node } };
                controls::apply(&mut self.cluster, control).await?
            }
            Command::Partition { groups } => MetaReport::Partitioned { groups: self.cluster.partition(groups)? },
            Command::Heal => controls::apply(&mut self.cluster, Control::Heal {}).await?,
            Command::Delay { ms } => controls::apply(&mut self.cluster, Control::Delay { ms }).await?,
            Command::Log { count, .. } => MetaReport::Log(self.node(at)?.log(count)),
            Command::At { index } => {
                let state = state_at(&*self.node(at)?, index)?;
                MetaReport::State { index, state }
            }
            Command::Diff { from, to } => {
                let node = self.node(at)?;
                let differences = paths_that_differ(&state_at(&*node, from)?, &state_at(&*node, to)?);
                MetaReport::Difference { from, to, differences }
            }
            Command::Help => MetaReport::Help,
            Command::Quit => MetaReport::Quit,
            Command::Outcome { .. } | Command::View { .. } => unreachable!("this command is answered like a perform"),
        })
    }
}

fn no_rooms() -> Refusal {
    Refusal::new("the container has no rooms: add `export const rooms = true`, or in Rust use `Rooms::new`")
}

fn users_of(node: &dyn JsonNode) -> Result<&dyn JsonUsers, Refusal> {
    node.users().ok_or_else(|| Refusal::new(format!("node {} cannot run views or calls as an end user", node.id())))
}

fn view(
    views: &dyn JsonViews,
    room: Option<&RoomName>,
    name: String,
    caller: &Caller,
    arguments: &[Value],
) -> LineAnswer {
    let value = views.run(room, &name, caller, arguments).value.and_then(|json| {
        conflux::plain_json::from_str(&json)
            .map_err(|error| ViewError::failed(format!("the view cannot be read: {error}")))
    });
    LineAnswer::Viewed { name, index: views.version().0, value }
}

/// Rewords the timeout error of a call made at a node whose disk was wiped. The node's own message would say that it is
/// waiting to form a cluster, when it is waiting to rejoin one.
async fn reword_timeout(node: Arc<dyn JsonNode>, outcome: BoxFuture<'static, JsonOutcome>) -> JsonOutcome {
    match outcome.await {
        JsonOutcome::NeverProposed(SkipReason::Deadline { .. }) if node.status().role == Role::Waiting => {
            let circumstance = format!("node {} waited {TO_REJOIN}", node.id());
            JsonOutcome::NeverProposed(SkipReason::Deadline { circumstance })
        }
        outcome => outcome,
    }
}

fn state_at(node: &dyn JsonNode, index: Index) -> Result<Value, Refusal> {
    // An earlier state would lack the sleeping rooms, too.
    node.check_state().map_err(Refusal::new)?;
    node.state_at(index).ok_or_else(|| {
        let id = node.id();
        let latest = node.status().index;
        Refusal::new(if index > latest {
            format!("index {index} has not been reached; node {id} is at {latest}")
        } else {
            format!(
                "node {id} does not hold the state at index {index} any more; `:log` lists the indexes that are still \
                 available"
            )
        })
    })
}
