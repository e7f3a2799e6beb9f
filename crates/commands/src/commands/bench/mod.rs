//! `conflux bench`: measures throughput, latency and memory.

pub(crate) mod args;
mod baselines;
mod child_nodes;
mod cluster;
mod counter;
mod latencies;
mod report;
mod resource_usage;
mod run;

use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conflux::Node;
use conflux_core::addressing::method_in;
use conflux_core::room_kind::sample_room_for;
use conflux_core::{Container, Random};
use tempfile::TempDir;

use crate::commands::bench::args::{BenchAt, BenchChannel, BenchOptions};
use crate::container::factory::Factory;
use crate::input::parser::{Body, Line};
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;

use self::baselines::Baselines;
use self::cluster::Bed;
pub(crate) use self::counter::Counter;
use self::report::Figures;
use self::run::Length;

/// When the progress of `--fill` is first reported. It is reported again each time the elapsed time doubles.
const FILL_REPORT_AFTER: Duration = Duration::from_secs(2);

/// The longest warm-up before each measurement.
const WARM_UP: Duration = Duration::from_millis(300);

/// Parses a call. In a container with rooms, all calls go to one room.
fn parse<C: Container>(container: &C, flag: &str, line: &str) -> Result<C::Method, Refusal> {
    match Line::parse(line).map_err(|error| Refusal::new(format!("{flag}: {error}")))? {
        Some(Line { at: None, body: Body::Request(request), .. }) => {
            let room =
                container.rooms().map(|rooms| sample_room_for(rooms.kinds(), &request.method, &mut Random::new(0)));
            let method = method_in(container, room.as_ref(), &request.method, request.arguments);
            method.map_err(|error| Refusal::new(format!("{flag}: {error}")))
        }
        _ => Err(Refusal::new(format!("{flag}: expected a name and its arguments, as in: append \"foo\""))),
    }
}

/// Runs the benchmark once for each number of callers. Each run gets a new cluster, so it inherits no state.
pub(crate) async fn run<F: Factory>(factory: F, call: &str, options: BenchOptions) -> Result<Exit, Refusal> {
    let method = parse(&factory.make()?, "--call", call)?;
    if let (Some(name), Some(data)) = (&options.member, &options.member_data) {
        return child_nodes::run(factory, name, &options, data).await;
    }
    if options.channel != BenchChannel::Memory && options.at == BenchAt::All {
        return Err(Refusal::new(
            "--at all needs all nodes in this process; with a --channel other than memory, use --at leader or --at \
             follower",
        ));
    }
    if options.at == BenchAt::Follower && options.nodes == 1 {
        return Err(Refusal::new("--at follower needs at least two nodes, but --nodes is 1"));
    }
    let mut interrupt = Interrupt::listen();
    tokio::select! {
        biased;
        // Dropping `rows` kills the child processes and deletes the disks.
        () = interrupt.happened() => Ok(interrupt.exit().unwrap_or(Exit::Interrupted)),
        done = rows(Arc::new(factory), method, options) => done.map_err(Refusal::unread),
    }
}

async fn rows<F: Factory>(
    factory: Arc<F>,
    method: <F::Container as Container>::Method,
    options: BenchOptions,
) -> Result<Exit, Refusal> {
    let length = options.performs.map_or(
        Length::Time { warm_up: WARM_UP.min(options.seconds / 4), measured: options.seconds },
        Length::Performs,
    );
    let fill = options.fill.as_ref().map(|line| parse(&factory.make()?, "--fill", line)).transpose()?;
    let data = directory(&options)?;
    let mut figures = Figures::new(factory.name(), &options);
    figures.begin()?;
    if factory.has_rooms() {
        tell!("all calls go to one room");
    }
    let mut limits = options.limits.then(Baselines::new);
    let mut failed = false;
    for (nth, &callers) in options.callers.iter().enumerate() {
        limits = measure::<F::Container>(limits, data.as_ref().map(TempDir::path), &method).await?;
        let disks = data.as_ref().map(|data| data.path().join(nth.to_string()));
        let bed = Bed::make(factory.clone(), callers, &options, disks.as_deref()).await?;
        if let Some(method) = &fill {
            self::fill(&bed.at()[0], method).await?;
        }
        if std::io::stderr().is_terminal() {
            tell!("measuring {callers} callers ({} of {})", nth + 1, options.callers.len());
        }
        let row = run::run(bed.at(), &method, callers, length, bed.processes_of_members()).await;
        bed.end().await;
        failed |= row.failed > 0;
        figures.row(row)?;
    }
    figures.end(limits.as_ref())?;
    Ok(if failed { Exit::BadLines } else { Exit::Good })
}

/// Performs a method repeatedly until it returns no action.
async fn fill<C: Container>(node: &Node<C>, method: &C::Method) -> Result<(), Refusal> {
    let begun = Instant::now();
    let mut report_after = FILL_REPORT_AFTER;
    for actions in 0_u64.. {
        let done = node.perform(method.clone()).await.map_err(|error| {
            Refusal::new(format!(
                "--fill: after {actions} actions: {error}; that call must eventually have nothing to do"
            ))
        })?;
        if done.action.is_none() {
            break;
        }
        if begun.elapsed() > report_after {
            tell!("--fill: {actions} actions so far; continuing until the call has nothing to do");
            report_after *= 2;
        }
    }
    Ok(())
}

/// Creates a temporary directory for the disks. Returns `None` if the disks are in memory.
fn directory(options: &BenchOptions) -> Result<Option<TempDir>, Refusal> {
    let parent = match (&options.data, &options.channel) {
        (Some(data), _) => data.clone(),
        (None, BenchChannel::Memory) => return Ok(None),
        (None, _) => std::env::temp_dir(),
    };
    let created = std::fs::create_dir_all(&parent)
        .and_then(|()| tempfile::Builder::new().prefix("conflux-bench-").tempdir_in(&parent));
    created.map(Some).map_err(|error| Refusal::of_file(&parent, &error))
}

/// Adds one round of hardware measurements to `limits`, if given. Synced writes go to `directory`, or else to the
/// temporary directory.
async fn measure<C: Container>(
    limits: Option<Baselines>,
    directory: Option<&Path>,
    method: &C::Method,
) -> Result<Option<Baselines>, Refusal> {
    let Some(mut limits) = limits else { return Ok(None) };
    let directory = directory.map_or_else(std::env::temp_dir, Path::to_owned);
    let method = method.clone();
    let measured = tokio::task::spawn_blocking(move || limits.measure(&directory, &method).map(|()| limits)).await;
    let measured = measured.expect("the task does not panic");
    measured.map(Some).map_err(|error| Refusal::new(format!("cannot measure the hardware's limits: {error}")))
}
