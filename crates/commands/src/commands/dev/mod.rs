//! `conflux dev`: runs a cluster in one process and feeds it input lines.

pub(crate) mod backpressure;
pub(crate) mod controls;
pub(crate) mod error_display;
pub(crate) mod hot_reload;
pub(crate) mod meta_output;
pub(crate) mod printer;
pub(crate) mod prompt;
pub(crate) mod repl;
pub(crate) mod reply;
pub(crate) mod status_table;
pub(crate) mod stuck_effects;
#[cfg(feature = "scripts")]
pub(crate) mod watcher;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::args::effects::{EffectArguments, MissingSecret};
use crate::args::history::HistoryOptions;
use crate::args::settings::SettingFlags;
use crate::args::timing::Timing;
use crate::args::values::{nodes, seed};
use crate::commands::dev::hot_reload::Edits;
use crate::commands::dev::printer::Printer;
use crate::commands::dev::prompt::Vocabulary;
use crate::commands::dev::repl::Session;
use crate::commands::dev::status_table::StatusTable;
use crate::commands::dev::stuck_effects::StuckEffects;
use crate::container::factory::Factory;
use crate::input::reader::{self, InputLine};
use crate::local_cluster::Cluster;
use crate::local_cluster::data_migration::{self, Allowed};
use crate::local_cluster::http::{DevHttp, DevHttpOptions};
use crate::local_cluster::names::name_of;
use crate::local_cluster::resources::{Ground, NodeOptions};
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::failure_lines;
use crate::ui::output::{say, tell};
use crate::ui::progress::ProgressDisplay;

/// Options of `dev`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DevOptions {
    /// The number of nodes, which are named a, b, c and so on
    #[arg(long, value_name = "N", default_value_t = 3, allow_negative_numbers = true, value_parser = nodes)]
    pub(crate) nodes: usize,
    /// The seed for election timeouts, nodes' internal ids and the random values of calls. Nodes still use real
    /// threads and clocks, so with several nodes the leader, and which call gets which random value, may differ between
    /// runs
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = seed)]
    pub(crate) seed: Option<u64>,
    /// Keep the nodes' data here, one directory per node, and resume from existing data [default: in memory]
    // The seed also determines incarnations, which must never repeat for nodes with a persistent disk.
    #[arg(long, value_name = "DIR", conflicts_with = "seed")]
    pub(crate) data: Option<PathBuf>,
    /// Continue with the existing data although the application's code has changed. The old directories are renamed and
    /// kept
    #[arg(long, requires = "data")]
    pub(crate) changed: bool,
    /// With --changed: continue even if the new reducer ignores some actions that are already in the log
    #[arg(long, requires = "changed")]
    pub(crate) ignore_actions: bool,
    /// Let a debugger attach to the server functions: those of node a at this port of 127.0.0.1, b at the next, and so on.
    /// A process that waits at a breakpoint is not restarted
    #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "9229", requires = "server")]
    pub(crate) inspect: Option<u16>,
    #[command(flatten)]
    pub(crate) http: DevHttpOptions,
    #[command(flatten)]
    pub(crate) limits: SettingFlags,
    #[command(flatten)]
    pub(crate) effects: EffectArguments,
    #[command(flatten)]
    pub(crate) history: HistoryOptions,
    #[command(flatten)]
    pub(crate) timing: Timing,
}

/// The default deadline of a call. Matches the library's default.
const DEADLINE: Duration = Duration::from_secs(10);

/// After an interrupt, how long to wait for pending answers, and then again for lagging nodes.
const INTERRUPTED_WAIT: Duration = Duration::from_millis(800);

/// How long nodes may take to close after an interrupt.
const INTERRUPTED_CLOSE: Duration = Duration::from_millis(500);

/// Runs a cluster until the input ends.
pub(crate) async fn run<F: Factory>(factory: F, options: DevOptions, edits: Option<Edits>) -> Result<Exit, Refusal> {
    let DevOptions {
        nodes: size,
        seed,
        data,
        changed,
        ignore_actions,
        inspect,
        http,
        limits,
        effects,
        history,
        timing,
    } = options;
    let name = factory.name();
    limits.check(&name, factory.has_rooms())?;
    let mut private: Vec<PathBuf> = data.iter().chain(&effects.effect_secret_file).cloned().collect();
    let mut effects = effects.load(MissingSecret::Generate)?;
    if let Some(server) = &mut effects.server {
        server.watches = edits.is_some();
        server.is_production = false;
        server.debug_ports = inspect.map(|first| debug_ports(first, size)).transpose()?.unwrap_or_default();
    }
    private.extend(effects.server_files());
    let interrupt = Interrupt::listen();
    let mut is_migrated = false;
    if let Some(data) = data.as_deref().filter(|data| data.exists()) {
        let allowed = match (changed, ignore_actions) {
            (false, _) => Allowed::SameCode,
            (true, false) => Allowed::OtherCode,
            (true, true) => Allowed::LostActions,
        };
        if let Some(taken) = data_migration::settle(&factory, data, size, allowed)? {
            taken.print(&name);
            if let Some(edits) = &edits {
                edits.display.show_findings(&taken.findings);
            }
            is_migrated = true;
        }
        data_migration::enough(data, size)?;
    }
    let mut http = DevHttp::bind(http, size, &factory, private, effects.server.clone()).await?;
    failure_lines::show_for_development(http.users.is_some());
    if let Some(edits) = &edits {
        http.show_in_pages(edits.display.overlay.clone());
    }
    let deadline = timing.deadline.unwrap_or(DEADLINE);
    let is_watched = edits.is_some();
    // A later run without `--history` would not purge a history in the data directory, so only that option puts one there.
    let is_history_in_data = history.history.is_some() && data.is_some();
    let mut history = history.for_dev(is_watched);
    let mut temporary_history = None;
    if history.history.is_some() && !is_history_in_data {
        match TempDir::with_prefix("conflux-history-") {
            Ok(directory) => temporary_history = Some(Arc::new(directory)),
            Err(error) => {
                tell!("the history stays in memory, because a temporary directory cannot be created: {error}");
                history.history = None;
            }
        }
    }
    let options = NodeOptions { timing, limits, effects, history, temporary_history, seed, data, is_watched };
    let ground = Ground::new(size, options);
    let opening = async {
        let mut cluster = Cluster::open(Box::new(factory), ground, size).await?;
        cluster.serve(http).await?;
        cluster.founded().await;
        if is_migrated {
            cluster.await_voters().await;
        }
        Ok(cluster)
    };
    let Some(cluster) = interrupt.bound(Duration::ZERO, opening).await else {
        print_interrupted(&interrupt, 0, 0);
        return Ok(interrupt.exit().unwrap_or(Exit::Interrupted));
    };
    let cluster = cluster?;
    cluster.print_findings();
    for (name, address) in cluster.http().addresses() {
        tell!("node {name} serves http://{address}");
    }
    if let Some(users) = &cluster.http().users {
        for (name, address) in cluster.http().user_addresses() {
            tell!("node {name} serves users at {}://{address}, who sign in {users}", users.scheme());
        }
    }
    if let Some(devtools) = &cluster.http().devtools {
        tell!("devtools: {}", devtools.link);
    }
    if let Some(url) = cluster.http().page_url() {
        tell!("open {url} in a browser");
    }
    let prompted = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let printer = Printer::new(tokio::io::stdout(), deadline, prompted);
    let mut session = Session::new(cluster, printer, prompted.then(|| interrupt.patience()));
    let (lines, progress) = if prompted {
        let vocabulary = Vocabulary::of(&session.cluster);
        say!("{}", vocabulary.banner(&name))?;
        let (lines, news) = prompt::read(vocabulary, session.prompt_text());
        session.news = Some(news);
        (lines, None)
    } else {
        (reader::read_stdin(), Some(ProgressDisplay::new(reader::stdin_bytes(), "lines", true)))
    };
    Ok(serve(session, lines, progress, edits, &interrupt).await)
}

/// Gives each of `size` nodes a port for a debugger, from `first` on. With 0, the system chooses each port.
fn debug_ports(first: u16, size: usize) -> Result<BTreeMap<String, u16>, Refusal> {
    let port_of = |nth: usize| {
        let port = if first == 0 { 0 } else { usize::from(first) + nth };
        let too_high = |_| Refusal::new(format!("--inspect={first}: {size} nodes need ports beyond 65535"));
        Ok((name_of(nth).to_string(), u16::try_from(port).map_err(too_high)?))
    };
    (0..size).map(port_of).collect()
}

/// Processes all input lines, waits for their answers, and checks that the nodes ended with the same state.
async fn serve(
    mut session: Session,
    mut lines: mpsc::Receiver<InputLine>,
    mut progress: Option<ProgressDisplay>,
    mut edits: Option<Edits>,
    interrupt: &Interrupt,
) -> Exit {
    let mut written = session.printer.written();
    let mut interrupted = interrupt.clone();
    // Pages still need the nodes when piped input has ended.
    let outlives_input = progress.is_some() && session.cluster.http().has_explicit_ports();
    let mut stuck = StuckEffects::new();
    loop {
        let line = tokio::select! {
            biased;
            () = interrupted.happened() => None,
            _ = written.wait_for(|written| written.is_broken) => None,
            () = stuck.due() => {
                for text in stuck.news(&session.cluster).iter() {
                    session.print_message(text);
                }
                continue;
            }
            request = session.controls.recv() => {
                let answered = controls::answer(request, &mut session.cluster, session.news.as_ref());
                interrupt.bound(Duration::ZERO, answered).await;
                continue;
            }
            edit = Edits::next(&mut edits, &session.cluster) => {
                if let Some(edits) = &mut edits {
                    interrupt.bound(Duration::ZERO, edits.reload(edit, &mut session)).await;
                }
                continue;
            }
            line = async {
                let line = lines.recv().await;
                if line.is_none() && outlives_input { std::future::pending().await } else { line }
            } => line,
        };
        let Some(line) = line else { break };
        let bytes = line.bytes;
        match interrupt.bound(Duration::ZERO, session.take(line)).await {
            Some(ControlFlow::Continue(())) => {}
            Some(ControlFlow::Break(())) | None => break,
        }
        if let Some(progress) = &mut progress {
            progress.advance(1, bytes);
        }
    }
    let Session { mut cluster, printer, mut controls, .. } = session;
    let asked = printer.asked();
    let finished = interrupt.bound(INTERRUPTED_WAIT, controls.during(printer.finish(), &mut cluster, None)).await;
    // Later controls are refused.
    drop(controls);
    if let Some(progress) = progress {
        progress.finish();
    }
    let tally = finished.unwrap_or_else(|| *written.borrow());
    if interrupt.exit().is_some() {
        print_interrupted(interrupt, tally.answers, asked.saturating_sub(tally.answers));
    }
    interrupt.bound(INTERRUPTED_WAIT, cluster.settle()).await;
    cluster.print_findings();
    for text in stuck.news(&cluster).iter() {
        tell!("{text}");
    }
    // Rebuilding an older state from its actions may be too slow after an interrupt.
    let compared = interrupt.exit().is_none() || cluster.is_level();
    let table = if compared { StatusTable::of(&cluster) } else { StatusTable::uncompared(&cluster) };
    tell!("{table}");
    interrupt.bound(INTERRUPTED_CLOSE, cluster.settle_patches()).await;
    interrupt.bound(INTERRUPTED_CLOSE, cluster.close()).await;
    match interrupt.exit() {
        _ if table.is_split() => Exit::Diverged,
        Some(exit) => exit,
        None if tally.bad > 0 || table.has_stopped() || cluster.has_findings() => Exit::BadLines,
        // A reader that stops early (`| head`) is not an error, so nothing is printed. But calls took effect whose
        // answers were never read, so it is not a success either. Exit as if killed by SIGPIPE, like `cat | head`. A
        // read-only program such as ripgrep can exit with 0, because it has no effects to report.
        None if tally.unread > 0 => Exit::Unread,
        None => Exit::Good,
    }
}

fn print_interrupted(interrupt: &Interrupt, answered: u64, unanswered: u64) {
    let how = match interrupt.exit() {
        Some(Exit::Terminated) => "terminated",
        Some(Exit::HungUp) => "hung up",
        _ => "interrupted",
    };
    let lines =
        if answered == 1 { "1 line was answered".to_owned() } else { format!("{answered} lines were answered") };
    match unanswered {
        0 => tell!("{how}: {lines}"),
        more => tell!("{how}: {lines}, {more} more were in flight and may have taken effect"),
    }
}

#[cfg(test)]
mod tests;
