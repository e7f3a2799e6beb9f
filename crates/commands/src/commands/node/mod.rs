//! `conflux node`: runs one node of a cluster in its own process.

mod channel;
mod config;
mod ports;
mod signals;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use conflux::channel::ChannelError;
use conflux::disk::DiskError;
use conflux::keep::{ContinuousBackup, format_time};
use conflux::private_files::HeldSecret;
use conflux::status::{NOTICES, Role, Status};
use conflux::{JsonNode, Node, NodeBuilder, OpenError};
use conflux_core::Container;
use conflux_http::project::{Runner, RunningNodes, url_of};
use conflux_http::resources::Memory;
use conflux_http::users::{Certificate, UserOptions};
use conflux_http::{Access, Limits, Options, Tokens};
use futures_util::FutureExt;
use futures_util::future::{OptionFuture, join};
use tokio::net::TcpListener;
use tokio::time::{interval, sleep, timeout};

use self::config::{ChannelSettings, Founders};
pub(crate) use self::config::{ConfiguredPort, NodeArguments, NodeSettings, of_text};
use self::ports::Ports;
use self::signals::{NodeSignal, NodeSignals};
use crate::args::disk::disk;
use crate::args::effects::{EffectOptions, MissingSecret};
use crate::args::values::meet;
use crate::container::factory::Factory;
use crate::local_cluster::container_files::unpublished;
use crate::local_cluster::http_server::{HttpServer, access, check_www, local_access};
use crate::local_cluster::node_channel::NodeChannel;
use crate::local_cluster::user_server::{UserServer, check_public, check_views};
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{LogMode, say, tell};
use crate::ui::progress::waiting;

/// How long a leader that is shutting down waits for the leadership transfer.
const HAND_OVER_WAIT: Duration = Duration::from_secs(2);

/// How long shutdown waits for requests in progress.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// The time limit for shutdown. Docker and others kill the process 10 s after signalling it.
const END_MAX: Duration = Duration::from_secs(7);

/// Shutdown steps that take longer than this are logged.
const MOMENT: Duration = Duration::from_millis(500);

/// The delay between attempts to reach the channel at startup.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// The settings that need files and variables, once these have been read.
struct Loaded {
    effects: EffectOptions,
    backup: Option<ContinuousBackup>,
}

/// Implements `--check`: validates and prints the configuration. Follows the normal startup steps, but stops before
/// contacting other nodes.
async fn check<F: Factory>(factory: F, settings: &NodeSettings, loaded: &Loaded) -> Result<Exit, Refusal> {
    let Loaded { effects, backup } = loaded;
    // The ports bound here are released again immediately.
    let (channel, talks) = channel::open(settings, Ports::MayBeTaken).await?;
    let http = http(settings, Ports::MayBeTaken).await?;
    let users = user_port(&factory, settings, effects, Ports::MayBeTaken).await?;
    // Opening a missing directory would create it.
    let data = settings.data.clone().filter(|data| data.exists());
    if let (Some(missing), None) = (&settings.data, &data) {
        can_be_created(missing)
            .map_err(|error| Refusal::new(format!("--data {} cannot be created: {error}", missing.display())))?;
    }
    let builder = describe(factory.make()?, &NodeSettings { data, ..settings.clone() }, loaded);
    match waiting("checking the data", || channel.give(builder).check()) {
        Ok(()) => {}
        Err(OpenError::Disk(error @ DiskError::InUse { .. })) => {
            tell!("warning: the node's data was not checked: {error}");
        }
        Err(error) => return Err(not_opened(&factory, settings, error)),
    }
    let NodeSettings { id, founders, .. } = settings;
    if let Some(file) = &settings.file {
        say!("configuration from {}", file.display())?;
    }
    say!("{id} runs {}", factory.name())?;
    say!("founded by {founders}")?;
    say!("{talks}")?;
    for (name, address) in settings.medium.peers() {
        say!("dials {name} at {address}")?;
    }
    match &settings.data {
        Some(data) => say!("keeps its data in {}", data.display()),
        None => say!("keeps no data: each start is a new node"),
    }?;
    for description in settings.history.descriptions(settings.data.as_deref()) {
        say!("{description}")?;
    }
    if let Some(backup) = backup {
        let location = backup.location();
        match backup.earliest_ms() {
            Ok(None) => say!("keeps a backup in {location}, which has none yet")?,
            Ok(Some(time_ms)) => say!("keeps a backup in {location}, which reaches back to {}", format_time(time_ms))?,
            Err(error) => tell!("warning: the backup in {location} cannot be used: {error}"),
        }
    }
    match &http {
        Some((_, address, options)) => say!("serves http://{address}, {}", access(&options.access)),
        None => say!("serves no HTTP"),
    }?;
    if let Some(users) = &users {
        say!("{}", users.description)?;
    }
    if let Some(webhooks) = effects.description() {
        say!("{webhooks}")?;
    }
    if let Some(server) = &effects.server {
        say!("runs the server functions of {}", server.file.display())?;
    }
    channel.close().await;
    Ok(Exit::Good)
}

/// Tests whether a directory can be created, and removes the directories that the test created.
fn can_be_created(directory: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = directory.ancestors().take_while(is_missing).collect();
    let created = std::fs::create_dir_all(directory);
    for path in missing {
        // This fails if another program has added files in the meantime.
        let _ = std::fs::remove_dir(path);
    }
    created
}

/// Runs a node until it is signalled or stops by itself. With `--check`, only prints what would run.
pub(crate) async fn run<F: Factory>(factory: F, settings: NodeSettings) -> Result<Exit, Refusal> {
    settings.limits.check(&factory.name(), factory.has_rooms())?;
    let effects = settings.effects.load(MissingSecret::Refuse)?;
    let loaded = Loaded { effects, backup: settings.keep.load(settings.data.as_deref())? };
    if settings.check {
        return check(factory, &settings, &loaded).await;
    }
    let effects = &loaded.effects;
    // The users' certificate reloads by itself, but the signal from a renewal's hook must not end the node.
    let reloads = matches!(settings.medium, ChannelSettings::Tcp { tls: Some(_), .. })
        || settings.users.as_ref().is_some_and(|users| users.tls.is_some());
    let mut signals = NodeSignals::listen(reloads)
        .map_err(|error| Refusal::new(format!("cannot install signal handlers: {error}")))?;
    let (channel, talks) = channel::open(&settings, Ports::Needed).await?;
    let http = http(&settings, Ports::Needed).await?;
    let users = user_port(&factory, &settings, effects, Ports::Needed).await?;
    // Set this before opening: notices logged during the open also appear in the first status.
    crate::ui::log::suppress_status_events();
    let _log = LogMode::begin();
    // Serve HTTP before opening too, so that health and readiness probes get an answer.
    let www = settings.www.as_deref();
    let http = http.map(|(listener, address, options)| {
        let private = [settings.private_files(), effects.server_files(), unpublished(www, &factory)].concat();
        HttpServer::serve(listener, address, options, www, private)
    });
    let http = http.transpose()?;
    let _announcement = http.as_ref().and_then(|http| announce(&settings, http.address));
    let Some(node) = open(&factory, &settings, &loaded, &channel, http.as_ref(), &mut signals).await? else {
        end(&settings.id, close::<F::Container>(&settings.id, None, &channel, http, None), &mut signals).await;
        return Ok(Exit::Good);
    };

    let id = &settings.id;
    if let Some(file) = &settings.file {
        tell!("{id}: configuration from {}; flags take precedence", file.display());
    }
    tell!("{id}: started with {}, {talks}", factory.name());
    if settings.data.is_none() {
        tell!("{id}: keeps no data; each start is a new node (--data DIR keeps it)");
    }
    for description in settings.history.descriptions(settings.data.as_deref()) {
        tell!("{id}: {description}");
    }
    if let Some(backup) = &loaded.backup {
        tell!("{id}: keeps a backup in {} while it leads", backup.location());
    }
    if let Some(webhooks) = effects.description() {
        tell!("{id}: {webhooks}");
    }
    if let Some(http) = &http {
        http.opening.opened(Arc::new(node.clone()) as Arc<dyn JsonNode>);
        tell!("{id}: serves http://{}, {}", http.address, http.access);
        tell!("{id}: devtools: {}", http.devtools_link);
    }
    let server = effects.server.as_ref().map(|server| server.start(Arc::new(node.clone()), users.is_some()));
    let users = users.map(|UserPort { listener, options, certificate, description }| {
        tell!("{id}: {description}");
        let node: Arc<dyn JsonNode> = Arc::new(node.clone());
        // The cluster may run another script than the one that this node was started with.
        if let Some(why) = node.users().and_then(|users| users.obstacle()) {
            tell!("{id}: users are refused for now: {why}");
        }
        UserServer::serve(listener, node, options, certificate, settings.www.as_deref(), settings.private_files())
    });

    let is_reported = {
        let mut watch = node.watch_status().ignoring_batches();
        let mut status_log = StatusLog::default();
        let mut seconds = interval(Duration::from_secs(1));
        loop {
            tokio::select! {
                biased;
                () = wait_for_termination(id, &channel, &mut signals) => break true,
                _ = seconds.tick() => status_log.check_memory(id),
                status = watch.next() => match status {
                    Some(status) => status_log.log_changes(&status),
                    // The node has stopped, and the reason has been printed.
                    None => break false,
                },
            }
        }
    };
    let closing = async {
        close(id, Some(&node), &channel, http, users).await;
        if let Some(server) = &server {
            waits(id, "onFailure", server.finish_reports()).await;
        }
    };
    end(id, closing, &mut signals).await;
    // If the node stopped by itself, the exit status must tell its supervisor.
    Ok(if is_reported { Exit::Good } else { Exit::BadLines })
}

/// Lets the commands of this user know which folder the node at `address` belongs to.
fn announce(settings: &NodeSettings, address: SocketAddr) -> Option<HeldSecret> {
    if let Some(folder) = settings.project_folder() {
        return RunningNodes::announce(folder, Runner::Node, vec![url_of(address)]);
    }
    // A service may have any working directory, so a configuration file says more.
    let file = settings.file.as_ref().and_then(|file| std::path::absolute(file).ok());
    RunningNodes::announce_other(file.as_deref().and_then(Path::parent).unwrap_or(Path::new(".")), address)
}

/// Awaits `closing`, but gives up after `END_MAX` or on a second signal. Answered calls are on disk either way.
async fn end(id: &str, closing: impl Future<Output = ()>, signals: &mut NodeSignals) {
    let again = async { while signals.next().await != NodeSignal::End {} };
    tokio::select! {
        biased;
        () = closing => tell!("{id}: exiting"),
        () = again => tell!("{id}: exiting immediately"),
        () = sleep(END_MAX) => tell!("{id}: exiting without waiting any longer"),
    }
}

/// Opens the node once its channel is reachable. After a power failure, the channel's server may start later than the
/// node. Returns `None` if a termination signal arrives first.
async fn open<F: Factory>(
    factory: &F,
    settings: &NodeSettings,
    loaded: &Loaded,
    channel: &NodeChannel,
    http: Option<&HttpServer>,
    signals: &mut NodeSignals,
) -> Result<Option<Node<F::Container>>, Refusal> {
    let id = &settings.id;
    let mut message = None;
    loop {
        let builder = channel.give(describe(factory.make()?, settings, loaded));
        // Reading the data or connecting may be slow, so stay responsive to signals.
        let opened = tokio::select! {
            biased;
            () = wait_for_termination(id, channel, signals) => return Ok(None),
            opened = builder.open() => opened,
        };
        let reason = match opened {
            Ok(node) => return Ok(Some(node)),
            Err(OpenError::Channel(ChannelError::Unreachable { reason })) => Some(reason),
            Err(error) => return Err(not_opened(factory, settings, error)),
        };
        if reason != message {
            let why = format!("not connected yet, retrying: {}", reason.as_deref().unwrap_or_default());
            tell!("{id}: {why}");
            if let Some(http) = http {
                http.opening.waits_for(why);
            }
            message = reason;
        }
        tokio::select! {
            biased;
            () = wait_for_termination(id, channel, signals) => return Ok(None),
            () = sleep(RECONNECT_PAUSE) => {}
        }
    }
}

fn not_opened<F: Factory>(factory: &F, settings: &NodeSettings, error: OpenError) -> Refusal {
    let message = match error {
        OpenError::Stop(stop) if stop.is_other_code() => stop,
        error => return Refusal::in_flags(error),
    };
    let id = &settings.id;
    let name = factory.name();
    let Some(data) = settings.data.as_deref().map(Path::display) else { return Refusal::new(message) };
    let (recover, instead) = match &settings.app {
        Some(app) => {
            let app = app.display();
            let instead = format!("start the node with the previous script, and run `conflux upgrade {app}`; or ");
            (format!("conflux recover {app}"), instead)
        }
        None => (format!("{name} recover"), String::new()),
    };
    Refusal::new(format!(
        "{name} is not the code that wrote the data in {data}: {message}. If it was changed on purpose, {instead}stop \
         all nodes and run `{recover} --id {id} --data {data} --changed --dry-run` to preview the result"
    ))
}

/// Returns the node's builder, without the channel.
fn describe<C: Container>(
    container: C,
    settings: &NodeSettings,
    Loaded { effects, backup }: &Loaded,
) -> NodeBuilder<C> {
    let mut builder = Node::builder(container, &settings.id);
    builder = match &settings.founders {
        Founders::Size(size) => builder.cluster_size(*size),
        Founders::Named(names) => builder.founders(names.iter().cloned()),
        Founders::Others => builder.learner(true),
    };
    if let Some(data) = &settings.data {
        builder = builder.disk(disk(data, settings.moved, settings.machine.as_deref()));
    }
    builder = backup.iter().cloned().fold(builder, NodeBuilder::keep);
    builder = settings.history.give(builder, settings.data.as_deref());
    effects.give(settings.timing.give(builder.settings(settings.limits.0.clone())), &settings.id)
}

async fn http(settings: &NodeSettings, ports: Ports) -> Result<Option<(TcpListener, SocketAddr, Options)>, Refusal> {
    let Some(wanted) = &settings.http else { return Ok(None) };
    let tokens = |path: &Path| {
        let loaded = Tokens::load(path).map(|tokens| Access::Tokens(Arc::new(tokens)));
        loaded.map_err(|error| Refusal::naming(path, &error).of_option("--token-file"))
    };
    let access = settings.token_file.as_deref().map_or_else(|| Ok(local_access(settings.open_http)), tokens)?;
    // If the node's own channel uses this port, a conflict is an error even for `--check`.
    let is_own = matches!(&settings.medium, ChannelSettings::Tcp { listen, .. } if meet(listen, wanted));
    let ports = if is_own { Ports::Needed } else { ports };
    let refused = |error: io::Error| match is_own && error.kind() == io::ErrorKind::AddrInUse {
        true => Refusal::new(format!(
            "--http is {wanted:?}, which this node already uses to listen for other nodes: give HTTP a port of its \
             own"
        )),
        false => Refusal::new(format!("--http {wanted:?} cannot be served: {error}")),
    };
    let (listener, address) = ports.listen(wanted).await.map_err(refused)?;
    if access.is_local() && !address.ip().to_canonical().is_loopback() {
        return Err(Refusal::new(format!(
            "--http {wanted} can be reached from other machines, but no --token-file restricts access: pass one, or \
             listen on 127.0.0.1"
        )));
    }
    let limits = Limits { grace: ANSWER_WAIT, ..Limits::default() };
    check_www(settings.www.as_deref())?;
    Ok(Some((listener, address, Options { access, cors: settings.cors.clone().into(), limits, ..Options::default() })))
}

/// The listener and options of the server for end users' browsers, prepared before the node opens.
struct UserPort {
    listener: TcpListener,
    options: UserOptions,
    certificate: Option<Certificate>,
    description: String,
}

async fn user_port(
    factory: &impl Factory,
    settings: &NodeSettings,
    effects: &EffectOptions,
    ports: Ports,
) -> Result<Option<UserPort>, Refusal> {
    let Some(users) = &settings.users else { return Ok(None) };
    check_views(factory)?;
    check_www(settings.www.as_deref())?;
    check_public(settings.www.as_deref(), factory, &[settings.private_files(), effects.server_files()].concat())?;
    let options = users.options()?;
    let certificate = users.certificate()?;
    let wanted = &users.address;
    let options =
        effects.server.iter().map(|server| server.functions_of(&settings.id)).fold(options, UserOptions::functions);
    let refused = |error: io::Error| Refusal::new(format!("--users {wanted:?} cannot be served: {error}"));
    let (listener, address) = ports.listen(wanted).await.map_err(refused)?;
    let description = format!("serves users at {}://{address}, who sign in {users}", users.scheme());
    Ok(Some(UserPort { listener, options, certificate, description }))
}

/// Waits for a termination signal, reloading the certificates on each reload signal.
async fn wait_for_termination(id: &str, channel: &NodeChannel, signals: &mut NodeSignals) {
    while signals.next().await == NodeSignal::Reload {
        let NodeChannel::Tcp(channel) = channel else { continue };
        match channel.reload_tls() {
            Ok(()) => tell!("{id}: the certificates were reloaded; new connections use them"),
            Err(error) => tell!("{id}: cannot reload the certificates, keeping the old ones: {error}"),
        }
    }
}

/// Transfers leadership, finishes requests in progress, and closes the node and the channel.
async fn close<C: Container>(
    id: &str,
    node: Option<&Node<C>>,
    channel: &NodeChannel,
    http: Option<HttpServer>,
    users: Option<UserServer>,
) {
    if let Some(node) = node.filter(|node| node.status().role == Role::Leader && node.status().voters.len() > 1) {
        // Transfer first, so that other nodes serve while requests drain.
        let handing_over = timeout(HAND_OVER_WAIT, node.transfer_leadership(None));
        waits(id, "another node to become leader", async { drop(handing_over.await) }).await;
    }
    let http = OptionFuture::from(http.map(HttpServer::end));
    let users = OptionFuture::from(users.map(|users| users.end(ANSWER_WAIT)));
    waits(id, "requests in progress", join(http, users).map(drop)).await;
    if let Some(node) = node {
        waits(id, if node.metrics().backup.is_some() { "its disk and its backup" } else { "its disk" }, node.close())
            .await;
    }
    waits(id, "its connections", channel.close()).await;
}

/// Awaits a shutdown step, and logs it if it takes longer than `MOMENT`.
async fn waits(id: &str, what: &str, part: impl Future<Output = ()>) {
    let mut part = pin!(part);
    if timeout(MOMENT, &mut part).await.is_err() {
        tell!("{id}: shutting down, waiting for {what}");
        part.await;
    }
}

#[derive(Default)]
struct StatusLog {
    position: String,
    voters: String,
    notice: Option<String>,
    stopped: bool,
    /// The process's memory use at the last warning, in tenths of its memory limit.
    memory_tenths: u64,
}

impl StatusLog {
    /// Warns if the process is close to its memory limit, and again each time its use grows by a tenth of the limit.
    fn check_memory(&mut self, id: &str) {
        let Some(memory @ Memory { limited: Some((used, limit)), .. }) = Memory::now() else { return };
        let tenths = used * 10 / limit.max(1);
        if let Some(warning) = memory.warning().filter(|_| tenths > self.memory_tenths) {
            tell!("{id}: {warning}");
        }
        self.memory_tenths = tenths.max(self.memory_tenths.min(tenths + 1));
    }

    fn log_changes(&mut self, status: &Status) {
        let id = &status.id;
        if let Some(why) = &status.stopped {
            if !std::mem::replace(&mut self.stopped, true) {
                tell!("{id}: stopping: {why}");
            }
            return;
        }
        let position = match &status.leader {
            Some(leader) if status.role != Role::Leader => format!("{}, {leader} leads", status.role),
            _ => status.role.to_string(),
        };
        if position != self.position {
            tell!("{id}: {position}, term {}", status.term);
            self.position = position;
        }
        // While a node is being replaced, two voters have its name.
        let mut names: Vec<&str> = status.voters.iter().map(|name| &**name).collect();
        names.sort_unstable();
        names.dedup();
        let voters = names.join(", ");
        if voters != self.voters {
            tell!("{id}: the voters are {voters}");
            self.voters = voters;
        }
        if status.notice != self.notice {
            let previous: Vec<&str> = self.notice.iter().flat_map(|notice| notice.split(NOTICES)).collect();
            let now = status.notice.iter().flat_map(|notice| notice.split(NOTICES));
            for news in now.filter(|part| !previous.contains(part)) {
                tell!("{id}: {news}");
            }
            self.notice.clone_from(&status.notice);
        }
    }
}
