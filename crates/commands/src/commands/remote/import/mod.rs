//! `conflux import`: performs the lines of a file, and continues where an earlier run stopped.
//!
//! The calls are sent in rounds over one socket, which keeps their order. A resumed import repeats the last round under the same request ids.

mod csv;
mod error;
mod journal;
mod lane;
mod plan;
mod rooms;
pub(crate) mod source;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use conflux::CallError;
use conflux_core::ids::PageSeries;
use conflux_http::client::{Client, random_request_id};
use futures_util::future::join_all;
use serde_json::{Value, json};

use self::error::ImportProblem;
use self::journal::{Identity, Journal, Step};
use self::lane::{ImportLane, Nodes};
use self::plan::{Plan, Spool};
use self::rooms::PutOptions;
use self::source::{Call, Template, read_calls};
use crate::args::values::{duration, path};
use crate::commands::remote::exit_status::{RemoteError, finish, print_line};
use crate::commands::remote::target::At;
use crate::input::reader::stdin_bytes;
use crate::process::git;
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::ProgressDisplay;

/// A call whose time is older than the cluster's memory of request ids is not performed, so the time is read this often.
const TIME_LIFE: Duration = Duration::from_secs(2);

/// The bytes that a message may have beside its call.
const ENVELOPE_BYTES: usize = 256;

/// A stopped import with a progress file lists at most this many ranges of the lines that are left.
const RANGES_SHOWN_MAX: usize = 12;

/// The arguments of `import`.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    /// A file of JSON lines or CSV, or an export of rooms; - is standard input
    #[arg(value_name = "FILE", value_parser = path())]
    file: PathBuf,
    #[command(flatten)]
    template: Template,
    /// The file that records the progress [default: FILE.progress; none for a pipe]
    #[arg(long, value_name = "FILE", value_parser = path())]
    progress: Option<PathBuf>,
    /// Stop after this long without an answer
    #[arg(long, value_name = "TIME", default_value = "60s", allow_negative_numbers = true, value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    put: PutOptions,
    #[command(flatten)]
    at: At,
}

/// The import asks for the tables after this much work, and waits for the previous answer for at most this long.
const TABLES_PAUSE: Duration = Duration::from_millis(200);
const TABLES_PATIENCE: Duration = Duration::from_secs(5);

fn of_spool(error: io::Error) -> Refusal {
    Refusal::new(format!(
        "cannot keep the calls in {}: {error}; set TMPDIR to another directory",
        std::env::temp_dir().display()
    ))
}

impl ImportOptions {
    /// Imports the file if it is an export of rooms. The actions in a backup are those of `C`.
    pub(crate) fn put_rooms<C: conflux_core::Container>(&self) -> Option<Result<Exit, RemoteError>> {
        let is_export = self.put.applies_to(&self.file, self.template.has_method());
        is_export.then(|| self.put.run::<C>(&self.at.client()?, &self.file))
    }

    pub(super) fn run(self, name: &str) -> Result<Exit, RemoteError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| Refusal::new(format!("cannot start the runtime: {error}")))?.block_on(self.import(name))
    }

    async fn import(self, name: &str) -> Result<Exit, RemoteError> {
        let (input, bytes) = self.open()?;
        // The reports of calls have their arguments.
        git::ignore_output();
        let client = self.at.client()?;
        let methods = client.methods()?;
        let addresses = client.addresses().map(str::to_owned).collect();
        let nodes = Nodes { addresses, token: self.at.token()?, patience: self.timeout, cluster: OnceCell::new() };
        let mut clock = ImportLane::new(&nodes, random_request_id(), PageSeries::Page);
        let welcome = clock.welcome().await?;
        let mut plan = self.check(input, bytes, &client, &methods, &welcome)?;

        let cluster = nodes.cluster.get().cloned().unwrap_or_default();
        let has_wide_window = welcome["limits"]["importCalls"] == PageSeries::Import.window();
        let offered = if has_wide_window { PageSeries::Import } else { PageSeries::Page };
        let mut identity = Identity::new(plan.digest, offered, cluster);
        let own_path = || PathBuf::from(format!("{}.progress", self.file.display()));
        let path = self.progress.clone().or_else(|| (!self.is_stdin() && bytes.is_some()).then(own_path));
        let mut step = Step::default();
        let mut outcomes = BTreeMap::new();
        let replay = |stored: Step| {
            step = stored;
            report(&mut step, &mut outcomes)
        };
        let open = |path| Journal::open(path, &mut identity, plan.parallel_digest, replay);
        let journal = path.as_deref().map(open).transpose()?;
        if identity.has_plan(plan.parallel_digest) {
            tell!("an earlier release has begun this import, so it keeps the order of the lines only within each room");
            plan.make_parallel();
        }
        let series = identity.series();
        let lane = |nth| ImportLane::new(&nodes, format!("{}/{nth}", identity.import), series);
        let lanes = (0..plan.lanes()).map(lane).collect();
        let progress = ProgressDisplay::new(Some(plan.calls), "calls", false);
        let begun = Instant::now();
        let time = None;
        let earlier = 0;
        let finished = 0;
        let last_line = 0;
        let has_tables = client.tables().is_ok_and(|it| it["tables"].as_array().is_some_and(|all| !all.is_empty()));
        let tables = has_tables.then_some((client, begun, None));
        let mut run = ImportRun {
            plan,
            series,
            lanes,
            clock,
            tables,
            time,
            journal,
            step,
            outcomes,
            progress,
            earlier,
            finished,
            last_line,
        };
        let ended = run.rounds().await;
        run.progress.finish();
        let stopped = match ended {
            Ok(stopped) => stopped,
            Err(error) => Some(finish(name, Err(error)).unwrap_or_else(|refusal| {
                if !refusal.is_quiet() {
                    tell!("{name}: {refusal}");
                }
                refusal.unread().exit()
            })),
        };
        Ok(run.summarize(stopped, path.as_deref(), begun.elapsed()))
    }

    fn is_stdin(&self) -> bool {
        self.file.as_os_str() == "-"
    }

    /// Returns the input, and its length unless it is a pipe.
    fn open(&self) -> Result<(Box<dyn BufRead>, Option<u64>), Refusal> {
        if self.is_stdin() {
            return Ok((Box::new(io::stdin().lock()), stdin_bytes()));
        }
        let file = File::open(&self.file).map_err(|error| Refusal::of_file(&self.file, &error))?;
        let bytes = file.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
        Ok((Box::new(BufReader::new(file)), bytes))
    }

    /// Reads the whole input, so that a mistake in a late line is found before any call is made.
    fn check(
        &self,
        input: impl BufRead,
        bytes: Option<u64>,
        client: &Client,
        methods: &[String],
        welcome: &Value,
    ) -> Result<Plan, RemoteError> {
        let has_rooms = match client.rooms("", None, 1) {
            Err(error) if error.code() == Some("bad_room") => false,
            listed => listed.map(|_| true)?,
        };
        let bytes_max = welcome["limits"]["messageBytes"]
            .as_u64()
            .map_or(usize::MAX, |it| it as usize)
            .saturating_sub(ENVELOPE_BYTES);
        let mut spool = Spool::new().map_err(of_spool)?;
        let mut progress = ProgressDisplay::new(bytes, "lines checked", false);
        let read = read_calls(input, &self.template, has_rooms, |call, bytes| {
            progress.advance(1, bytes);
            let length = spool.push(call.as_ref()).map_err(|error| ImportProblem::Spool(of_spool(error)))?;
            match call {
                Some(Call { room: None, .. }) if has_rooms => Err(ImportProblem::NoRoom),
                Some(Call { room: Some(_), .. }) if !has_rooms => Err(ImportProblem::UnexpectedRoom),
                Some(Call { method, .. }) if !methods.is_empty() && !methods.contains(&method) => {
                    Err(ImportProblem::UnknownMethod(CallError::unknown_method(&method, methods.to_vec())))
                }
                _ if length > bytes_max => Err(ImportProblem::TooLarge { bytes: length, bytes_max }),
                _ => Ok(()),
            }
        });
        progress.finish();
        let file = if self.is_stdin() { Path::new("standard input") } else { &self.file };
        read.map_err(|why| Refusal::new(format!("nothing was imported: {}: {why}", file.display())))?;
        Ok(spool.into_plan().map_err(of_spool)?)
    }
}

/// Prints the reports of a step that is on the disk, and counts them by their outcomes.
fn report(step: &mut Step, outcomes: &mut BTreeMap<String, u64>) -> Result<(), Refusal> {
    let reports = std::mem::take(&mut step.reports);
    for report in &reports {
        *outcomes.entry(report["outcome"].as_str().unwrap_or_default().to_owned()).or_default() += 1;
    }
    reports.iter().try_for_each(print_line)
}

/// The state of an import whose input has been checked.
struct ImportRun<'a> {
    plan: Plan,
    series: PageSeries,
    lanes: Vec<ImportLane<'a>>,
    /// Reads the cluster's time, and makes no calls.
    clock: ImportLane<'a>,
    /// If the container has tables: the client that asks for them, when it last did, and the answer to that.
    tables: Option<(Client, Instant, Option<tokio::sync::oneshot::Receiver<bool>>)>,
    /// The cluster's time, and when it was read. An `Instant` would not advance while this machine sleeps.
    time: Option<(String, SystemTime)>,
    journal: Option<Journal>,
    step: Step,
    /// The numbers of the calls that were not done.
    outcomes: BTreeMap<String, u64>,
    progress: ProgressDisplay,
    /// The number of calls that earlier runs have finished. `finished` includes them.
    earlier: u64,
    finished: u64,
    /// The highest line of all rounds so far.
    last_line: u64,
}

impl ImportRun<'_> {
    /// Runs the remaining rounds. Returns the exit status for a signal that has stopped them.
    async fn rounds(&mut self) -> Result<Option<Exit>, RemoteError> {
        let interrupt = Interrupt::listen();
        let ended = self.until(&interrupt).await;
        let saved = self.save();
        ended.and_then(|stopped| Ok(saved.map(|()| stopped)?))
    }

    async fn until(&mut self, interrupt: &Interrupt) -> Result<Option<Exit>, RemoteError> {
        for number in 0.. {
            let Some(round) = self.plan.next_round(self.series).map_err(of_spool)? else { break };
            for (lane, mut calls) in self.lanes.iter_mut().zip(round) {
                let count = calls.len();
                self.last_line = calls.values().map(|call| call.line).fold(self.last_line, u64::max);
                calls.retain(|_, call| number >= self.step.rounds && !self.step.answered.contains(&call.line));
                let earlier = (count - calls.len()) as u64;
                self.earlier += earlier;
                self.finished += earlier;
                self.progress.advance(earlier, earlier);
                lane.open = calls;
                lane.was_sent = self.step.since.is_some();
            }
            if number < self.step.rounds {
                continue;
            }
            // The process exits soon after a signal, so an open round gets less time than that.
            let round = interrupt.bound(Duration::from_millis(1500), self.round(interrupt)).await;
            self.collect();
            if self.open_lines(true).next().is_none() {
                self.step.since = None;
            }
            round.transpose()?;
            if self.lanes.iter().any(|lane| !lane.open.is_empty()) {
                return Ok(interrupt.exit());
            }
            self.step = Step { rounds: number + 1, reports: std::mem::take(&mut self.step.reports), ..Step::default() };
        }
        Ok(None)
    }

    async fn round(&mut self, interrupt: &Interrupt) -> Result<(), RemoteError> {
        self.await_tables().await;
        if interrupt.exit().is_some() {
            return Ok(());
        }
        let since = match self.step.since.clone() {
            Some(since) => since,
            None => self.time().await?,
        };
        self.step.since = Some(since.clone());
        self.save()?;
        join_all(self.lanes.iter_mut().map(|lane| lane.finish(&since))).await.into_iter().collect()
    }

    /// Lets a node's tables catch up from time to time. They take fewer changes than the log, and selects fail while they lag.
    async fn await_tables(&mut self) {
        let Some((client, asked, answer)) = self.tables.as_mut().filter(|it| it.1.elapsed() >= TABLES_PAUSE) else {
            return;
        };
        if let Some(caught_up) = answer.take() {
            let _ = tokio::time::timeout(TABLES_PATIENCE, caught_up).await;
        }
        let client = client.clone();
        let (sender, caught_up) = tokio::sync::oneshot::channel();
        // The runtime would wait for one of its own threads before the process could exit.
        std::thread::spawn(move || sender.send(client.tables().is_ok()));
        *asked = Instant::now();
        *answer = Some(caught_up);
    }

    async fn time(&mut self) -> Result<String, RemoteError> {
        if let Some((time, _)) = self.time.as_ref().filter(|(_, read)| read.elapsed().is_ok_and(|age| age < TIME_LIFE))
        {
            return Ok(time.clone());
        }
        let time = self.clock.welcome().await?["time"].as_str().unwrap_or_default().to_owned();
        Ok(self.time.insert((time, SystemTime::now())).0.clone())
    }

    /// Moves the lanes' answers into the step.
    fn collect(&mut self) {
        let mut answered = Vec::from_iter(self.lanes.iter_mut().flat_map(|lane| lane.answered.drain(..)));
        answered.sort_by_key(|(call, _)| call.line);
        for (call, answer) in answered {
            self.finished += 1;
            self.progress.advance(1, 1);
            self.step.answered.insert(call.line);
            if answer["outcome"] == "unknown" {
                self.time = None;
            }
            if answer["outcome"] != "done" {
                let mut report = json!(call);
                let message =
                    answer["message"].as_str().unwrap_or("the cluster no longer knows whether the call took effect");
                report["outcome"] = answer["outcome"].clone();
                report["message"] = message.into();
                self.step.reports.push(report);
            }
        }
    }

    fn save(&mut self) -> Result<(), Refusal> {
        // Nothing may follow a step that was written only in part.
        if let Some(mut journal) = self.journal.take() {
            journal.append(&self.step)?;
            self.journal = Some(journal);
        }
        report(&mut self.step, &mut self.outcomes)
    }

    /// Returns the lines of the present round that have no answer, and that were sent or not.
    fn open_lines(&self, was_sent: bool) -> impl Iterator<Item = u64> {
        let lanes = self.lanes.iter().filter(move |lane| lane.was_sent == was_sent);
        lanes.flat_map(|lane| lane.open.values().map(|call| call.line))
    }

    fn summarize(&self, stopped: Option<Exit>, path: Option<&Path>, took: Duration) -> Exit {
        let calls = self.plan.calls;
        let path = path.map(Path::display);
        let others = String::from_iter(self.outcomes.iter().map(|(outcome, count)| format!(", {count} {outcome}")));
        let done = self.finished.saturating_sub(self.outcomes.values().sum());
        tell!("{done} of {calls} calls done{others}, in {:.1} s", took.as_secs_f64());
        if let Some(path) = path.as_ref().filter(|_| self.earlier > 0 && stopped.is_none()) {
            tell!("an earlier run has finished {} of them; to import those again, delete {path}", self.earlier);
        }
        let Some(exit) = stopped else {
            let has = |outcome| self.outcomes.contains_key(outcome);
            let worst = [("unknown", Exit::Unknown), ("failed", Exit::BadLines), ("rejected", Exit::Rejected)];
            return worst.into_iter().find(|(outcome, _)| has(*outcome)).map_or(Exit::Good, |(_, exit)| exit);
        };
        let sent = BTreeSet::from_iter(self.open_lines(true));
        let waiting = self.open_lines(false).chain(self.plan.waiting());
        let waiting = BTreeSet::from_iter(waiting.filter(|line| *line <= self.last_line));
        let has_rest = self.finished + ((sent.len() + waiting.len()) as u64) < calls;
        let rest = has_rest.then(|| format!("{} to the end", self.last_line + 1));
        let not_sent = [ranges(&waiting), Vec::from_iter(rest)].concat();
        // Without a progress file, these lists are the only record of what is left.
        let ranges_max = if path.is_some() { RANGES_SHOWN_MAX } else { usize::MAX };
        for (what, lines) in [("sent without an answer", ranges(&sent)), ("not sent", not_sent)] {
            if !lines.is_empty() {
                tell!("{what}: lines {}", abridged(&lines, ranges_max));
            }
        }
        match (path, sent.is_empty()) {
            (Some(_), true) => tell!("to continue, run the same command again"),
            (Some(_), false) => tell!(
                "to continue, run the same command again soon; by default, the cluster remembers the missing answers \
                 for five minutes"
            ),
            (None, _) => tell!("an import from a pipe can continue only if it has --progress FILE"),
        }
        exit
    }
}

/// Joins consecutive numbers, as in `3-5`.
fn ranges(lines: &BTreeSet<u64>) -> Vec<String> {
    let lines = Vec::from_iter(lines.iter().copied());
    let describe = |range: &[u64]| match range {
        [first, .., last] => format!("{first}-{last}"),
        _ => range[0].to_string(),
    };
    lines.chunk_by(|one, next| one + 1 == *next).map(describe).collect()
}

/// Joins at most `count_max` ranges. The last one is always among them, because it says where the list ends.
fn abridged(ranges: &[String], count_max: usize) -> String {
    match ranges {
        [.., last] if ranges.len() > count_max => format!("{}, …, {last}", ranges[..count_max - 1].join(", ")),
        _ => ranges.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_lines_loses_whole_ranges_from_its_middle() {
        let ranges = ranges(&BTreeSet::from([1, 2, 3, 50, 700, 9000, 9001]));
        assert_eq!(abridged(&ranges, 4), "1-3, 50, 700, 9000-9001");
        assert_eq!(abridged(&ranges, 3), "1-3, 50, …, 9000-9001");
    }
}
