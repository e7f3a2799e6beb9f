//! Metrics in the Prometheus text format, and those of functions also as JSON.

use std::fmt::{Display, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use conflux::function_runs::{CountedFunction, FunctionList};
use conflux::metrics::{Busiest, Distribution, EffectMetrics, LogMetrics, TroubleKind};
use conflux::{Metrics, Role};
use serde_json::{Value, json};

use crate::context::AppState;
use crate::context::counters::Counters;
use crate::protocol::{refusals, response};
use crate::server::resources::{self, Memory};

/// `GET /metrics`.
pub(crate) async fn metrics(State(app): State<Arc<AppState>>) -> impl IntoResponse {
    let mut text = render(&app);
    if let Some(more) = &app.options.metrics {
        more(&mut text);
    }
    ([("content-type", "text/plain; version=0.0.4; charset=utf-8"), ("cache-control", "no-store")], text)
}

/// `GET /inspect/functions`: sums the runs of each function over all members.
pub(crate) async fn functions(State(app): State<Arc<AppState>>) -> impl IntoResponse {
    let list = match app.node.users() {
        Some(users) => users.functions().await,
        None => FunctionList::default(),
    };
    let functions = Vec::from_iter(list.functions.iter().map(function_json));
    response::value(StatusCode::OK, &json!({"functions": functions, "missing": list.missing}))
}

fn function_json(CountedFunction { function_type, function, runs, .. }: &CountedFunction) -> Value {
    json!({
        "type": function_type,
        "function": function,
        "done": runs.done,
        "rejected": runs.rejected,
        "failed": runs.failed,
        "seconds": runs.time.as_secs_f64(),
        "p50_seconds": runs.quantile(0.5).as_secs_f64(),
        "p99_seconds": runs.quantile(0.99).as_secs_f64(),
    })
}

/// Renders a node's metrics in the Prometheus text format, for an application's own metrics endpoint.
#[must_use]
pub fn metrics_text(metrics: &Metrics) -> String {
    let mut out = Exposition { text: String::with_capacity(16 << 10), node: metrics.node.to_string() };
    render_node(&mut out, metrics);
    render_upkeep(&mut out, metrics);
    render_load(&mut out, metrics);
    render_effects(&mut out, &metrics.effects);
    render_jobs(&mut out, metrics);
    render_busiest(&mut out, &metrics.busiest);
    render_functions(&mut out, &metrics.functions);
    render_below(&mut out, metrics);
    out.text
}

fn render(app: &AppState) -> String {
    let mut metrics = app.node.metrics();
    metrics.troubles.extend(Memory::trouble());
    let mut out = Exposition { text: metrics_text(&metrics), node: metrics.node.to_string() };

    let Counters { answered, performs, events, resets } = &app.counters;
    out.family("conflux_http_requests_total", "counter", "Requests that were answered, by path and status.");
    for ((path, status), count) in &*answered.lock().unwrap_or_else(PoisonError::into_inner) {
        out.sample("conflux_http_requests_total", &[("path", path), ("status", &status.to_string())], count);
    }
    out.family("conflux_http_performs_total", "counter", "Performs over HTTP, by outcome.");
    for (outcome, count) in &*performs.lock().unwrap_or_else(PoisonError::into_inner) {
        out.sample("conflux_http_performs_total", &[("outcome", outcome)], count);
    }
    let busy = app.in_flight.taken();
    out.gauge("conflux_http_requests_in_flight", "Requests that have not been answered.", busy);
    let subscribers = app.options.limits.subscribers_max.saturating_sub(app.subscribers.available_permits());
    out.gauge("conflux_http_subscribers", "Subscribers that are connected.", subscribers);
    let events = events.load(Ordering::Relaxed);
    out.counter("conflux_http_events_total", "Events that were sent to subscribers.", events);
    out.counter("conflux_http_resets_total", "Resets among those events.", resets.load(Ordering::Relaxed));
    out.gauge("conflux_http_connections", "HTTP connections of the process.", resources::connections());
    out.family("conflux_http_refusals_total", "counter", "Clients of the process that exceeded a limit, by code.");
    for (code, count) in refusals::counts() {
        out.sample("conflux_http_refusals_total", &[("code", code)], count);
    }
    if let Some(Memory { resident, limited }) = Memory::now() {
        out.gauge("conflux_process_resident_bytes", "The resident memory of the process.", resident);
        if let Some((used, limit)) = limited {
            out.gauge("conflux_process_memory_limit_bytes", "The memory limit that the process is closest to.", limit);
            out.gauge("conflux_process_memory_used_bytes", "The memory that counts towards that limit.", used);
        }
    }
    out.text
}

/// Renders the node's role and progress.
fn render_node(out: &mut Exposition, metrics: &Metrics) {
    out.family("conflux_node_role", "gauge", "The node's role: 1 for the current role, 0 for the others.");
    for each in [Role::Waiting, Role::Leader, Role::Follower, Role::Candidate, Role::Learner, Role::Stopped] {
        let is = u8::from(each == metrics.role);
        out.sample("conflux_node_role", &[("role", &each.to_string())], is);
    }
    out.gauge("conflux_node_term", "The Raft term that the node is in.", metrics.term);
    let known = u8::from(metrics.leader.is_some());
    out.gauge("conflux_node_leader_known", "Whether the node knows of a leader.", known);
    let help = "Whether a majority of the voters is reachable, as far as the node can tell.";
    out.gauge("conflux_node_has_quorum", help, u8::from(metrics.has_quorum));
    out.family("conflux_node_leader", "gauge", "The leader that the node knows of: 1 for its name.");
    if let Some(leader) = &metrics.leader {
        out.sample("conflux_node_leader", &[("leader", leader)], 1);
    }
    out.gauge("conflux_node_index", "The index of the node's committed state.", metrics.index);
    let help = "The last index at which most voters had the same state.";
    out.gauge("conflux_node_agreed_index", help, metrics.agreed.unwrap_or_default());
    let help = "How often the node's state diverged from that of most voters and was replaced by theirs.";
    out.counter("conflux_node_parted_total", help, metrics.parted);
    let help = "The format level of the history; 0 before its first batch.";
    out.gauge("conflux_node_format_level", help, metrics.format_level.unwrap_or(0));
    let help = "Whether the node leads and no timer fires, because finding or running the next one fails.";
    out.gauge("conflux_node_wake_failing", help, u8::from(metrics.is_wake_failing));
    let help = "Whether the node leads and cannot record presence or remove an ended room.";
    out.gauge("conflux_node_presence_failing", help, u8::from(metrics.is_presence_failing));
    out.gauge("conflux_node_voters", "How many members vote.", metrics.voters);
    out.gauge("conflux_node_learners", "How many members follow without a vote.", metrics.learners);
    if let Some(rooms) = metrics.rooms {
        out.gauge("conflux_rooms", "Rooms in the node's committed state.", rooms);
        out.gauge("conflux_rooms_asleep", "Those of the rooms that sleep on disk.", metrics.rooms_asleep);
        out.gauge("conflux_rooms_max", "The number of rooms beyond which users can create none.", metrics.rooms_max);
        let help = "On the leader, the size of the largest room; 0 unless it has an eighth of the limit.";
        out.gauge("conflux_room_bytes_largest", help, metrics.largest_room_bytes);
        out.gauge("conflux_room_bytes_max", "The size at which a room refuses its users.", metrics.room_bytes_max);
        let help = "1 while this node's file of sleeping rooms is damaged.";
        out.gauge("conflux_rooms_damaged", help, u8::from(metrics.are_rooms_damaged));
    }

    let LogMetrics { last, committed, applied, snapshot, purged, entries, bytes } = metrics.log;
    let help = "Positions in the log, by kind. These are Raft log indexes, not action indexes.";
    out.family("conflux_log_index", "gauge", help);
    for (what, index) in
        [("last", last), ("committed", committed), ("applied", applied), ("snapshot", snapshot), ("purged", purged)]
    {
        if let Some(index) = index {
            out.sample("conflux_log_index", &[("what", what)], index);
        }
    }
    out.gauge("conflux_log_entries", "Entries in the log.", entries);
    out.gauge("conflux_log_bytes", "Bytes of the batches in the log.", bytes);
}

/// Renders the troubles, and the work that runs beside the calls.
fn render_upkeep(out: &mut Exposition, metrics: &Metrics) {
    out.family("conflux_trouble", "gauge", "1 while the node needs a person, by kind. Its status has the next step.");
    for kind in TroubleKind::ALL.iter().map(|kind| kind.name()) {
        let is_present = metrics.troubles.iter().any(|trouble| trouble.kind == kind);
        out.sample("conflux_trouble", &[("kind", kind)], u8::from(is_present));
    }
    let help = "1 while sleeping rooms are being adapted to the last upgrade.";
    out.gauge("conflux_sweep_running", help, u8::from(metrics.is_sweeping));
    out.gauge(
        "conflux_purge_pending",
        "1 until the node has carried out the last purge.",
        u8::from(metrics.is_purging),
    );
    if let Some(server) = &metrics.server {
        out.gauge("conflux_server_running", "Whether the server functions answer.", u8::from(server.running));
        out.counter("conflux_server_failures_total", "How often their process has ended by itself.", server.failures);
    }
    if let Some(lag) = metrics.tables_lag {
        out.gauge(
            "conflux_tables_lag_seconds",
            "For how long the tables have been behind the state.",
            lag.as_secs_f64(),
        );
        out.counter(
            "conflux_tables_repairs_total",
            "How often their file was damaged, and was built again.",
            metrics.table_repairs,
        );
        out.counter("conflux_tables_scans_total", "How often they were compared with all rooms.", metrics.table_scans);
        out.counter(
            "conflux_tables_mismatches_total",
            "How often a table differed from the rooms, and was built again.",
            metrics.table_mismatches,
        );
    }
    let Some(backup) = &metrics.backup else { return };
    let seconds = |ms| std::time::Duration::from_millis(ms).as_secs_f64();
    if let Some(lag_ms) = backup.lag_ms {
        let help = "The age of the oldest batch that cannot be restored from the bucket. Only the leader has this.";
        out.gauge("conflux_backup_lag_seconds", help, seconds(lag_ms));
        let help = "The latest time whose state the leader has read back from the bucket, or 0 if there is none yet.";
        out.gauge("conflux_backup_read_back_timestamp_seconds", help, seconds(backup.read_back_ms.unwrap_or(0)));
    }
    if let Some(base_ms) = backup.base_ms {
        out.gauge("conflux_backup_base_timestamp_seconds", "The time of the latest base.", seconds(base_ms));
    }
    out.gauge("conflux_backup_queued_bytes", "The batches that the node holds for the bucket.", backup.queued_bytes);
    out.counter("conflux_backup_uploads_total", "Objects that were uploaded.", backup.uploads);
    out.counter("conflux_backup_uploaded_bytes_total", "The size of those objects.", backup.uploaded_bytes);
    out.counter("conflux_backup_failures_total", "Attempts to use the bucket that have failed.", backup.failures);
}

/// Renders throughput and queue lengths.
fn render_load(out: &mut Exposition, metrics: &Metrics) {
    out.family("conflux_performs_total", "counter", "Performs of this node that were answered, by outcome.");
    let answers = metrics.answers;
    for (outcome, count) in [
        ("committed", answers.committed),
        ("nothing", answers.nothing),
        ("rejected", answers.rejected),
        ("failed", answers.failed),
        ("never_proposed", answers.never_proposed),
        ("unknown", answers.unknown),
        ("not_visible", answers.not_visible),
        ("conflict", answers.conflict),
        ("closed", answers.closed),
    ] {
        out.sample("conflux_performs_total", &[("outcome", outcome)], count);
    }
    out.gauge("conflux_performs_in_flight", "Performs of this node that are in flight.", metrics.calls_in_flight);
    let help = "Calls from other nodes that wait for the sequencer here.";
    out.gauge("conflux_inbound_calls", help, metrics.inbound_calls);
    out.gauge(
        "conflux_inbound_bytes",
        "Bytes of the calls from other nodes that wait for the sequencer here.",
        metrics.inbound_bytes,
    );
    let help =
        "Messages with calls from other nodes that were dropped because the queue was full. They are sent again.";
    out.counter("conflux_inbound_dropped_total", help, metrics.inbound_dropped);
    out.family("conflux_calls_delayed_total", "counter", "Calls that this node made wait as the leader, by limit.");
    for (limit, count) in &metrics.delayed_calls {
        out.sample("conflux_calls_delayed_total", &[("limit", limit)], count);
    }
    let help = "Batches of this node's sequencer that are in flight in the log.";
    out.gauge("conflux_batches_in_flight", help, metrics.batches_in_flight);
    out.histogram("conflux_batch_calls", "Calls in each batch that was proposed here.", &metrics.batch_calls, 1.0);
    let help = "How long the container's code took for each batch.";
    out.histogram("conflux_batch_decide_seconds", help, &metrics.batch_decide_us, MICROS);
    let help = "How long each batch took from being decided until it was committed and applied here.";
    out.histogram("conflux_batch_commit_seconds", help, &metrics.batch_commit_us, MICROS);
    out.counter("conflux_forks_total", "How often the sequencer started again from the applied state.", metrics.forks);
}

/// Renders the effects, by kind.
fn render_effects(out: &mut Exposition, effects: &[EffectMetrics]) {
    if effects.is_empty() {
        return;
    }
    let mut family = |name: &str, kind: &str, help: &str, value: fn(&EffectMetrics) -> String| {
        let name = format!("conflux_effects_{name}");
        out.family(&name, kind, help);
        for effect in effects {
            out.sample(&name, &[("kind", effect.kind.as_str())], value(effect));
        }
    };
    family("open", "gauge", "Effects without an outcome. Only the leader has any.", |it| it.open.to_string());
    family("running", "gauge", "Attempts in progress.", |it| it.running.to_string());
    family("stuck", "gauge", "Open effects that have failed, or that the node cannot run.", |it| it.stuck.to_string());
    let help = "How long this leader has had the oldest open effect.";
    family("oldest_seconds", "gauge", help, |it| it.oldest.as_secs_f64().to_string());
    family("succeeded_total", "counter", "Attempts that succeeded.", |it| it.succeeded.to_string());
    family("failed_total", "counter", "Attempts that failed.", |it| it.failed.to_string());
    family("given_up_total", "counter", "Effects that ended with an error.", |it| it.given_up.to_string());
}

/// Renders the counts of the jobs, if the container can have any.
fn render_jobs(out: &mut Exposition, metrics: &Metrics) {
    if metrics.rooms.is_none() || metrics.tables_lag.is_none() {
        return;
    }
    let jobs = &metrics.jobs;
    out.gauge("conflux_jobs_open", "Jobs that have not ended. Only the leader has any.", jobs.open);
    out.gauge("conflux_jobs_paused", "Open jobs that take no further rooms for now.", jobs.paused);
    out.gauge("conflux_jobs_rooms_aside", "Rooms that open jobs have set aside for another attempt.", jobs.aside);
}

/// Renders the rooms, methods and views that take the most time.
fn render_busiest(out: &mut Exposition, busiest: &Busiest) {
    for (label, list) in [("room", &busiest.rooms), ("method", &busiest.methods), ("view", &busiest.views)] {
        let name = format!("conflux_busiest_{label}_ratio");
        out.family(&name, "gauge", &format!("The share of one processor that the busiest {label}s took recently."));
        for busy in list.iter().filter(|busy| busy.share >= BUSY_SHARE_MIN) {
            out.sample(&name, &[(label, &busy.name)], busy.share);
        }
    }
}

/// Renders the outcomes and the durations of each function that has run.
fn render_functions(out: &mut Exposition, functions: &[CountedFunction]) {
    out.family("conflux_function_runs_total", "counter", "Runs of the application's functions, by outcome.");
    for CountedFunction { function_type, function, runs, .. } in functions {
        // An outcome has its series before it first occurs, because Prometheus sees no increase in a series' first sample.
        for (outcome, count) in [("done", runs.done), ("rejected", runs.rejected), ("failed", runs.failed)] {
            let labels = [("type", function_type.name()), ("function", function.as_str()), ("outcome", outcome)];
            out.sample("conflux_function_runs_total", &labels, count);
        }
    }
    out.family("conflux_function_seconds", "histogram", "How long each run of a function took.");
    for CountedFunction { function_type, function, runs, .. } in functions {
        let labels = [("type", function_type.name()), ("function", function.as_str())];
        out.buckets("conflux_function_seconds", &labels, &runs.durations(), MICROS);
    }
}

/// Renders disk, snapshot and connection metrics.
fn render_below(out: &mut Exposition, metrics: &Metrics) {
    if let Some(disk) = &metrics.disk {
        out.histogram("conflux_disk_sync_seconds", "How long each sync of the log took.", &disk.sync_us, MICROS);
        let help = "Changes in each disk write.";
        out.histogram("conflux_disk_group_changes", help, &disk.group_changes, 1.0);
        out.gauge("conflux_disk_changes_waiting", "Changes that wait to be written.", disk.changes_waiting);
    }
    let help = "How long it took to build each snapshot on this node.";
    out.histogram("conflux_snapshot_build_seconds", help, &metrics.snapshot_build_us, MICROS);
    let help = "How long it took to copy the state, because it changed while something held it.";
    out.histogram("conflux_state_copy_seconds", help, &metrics.state_copy_us, MICROS);
    let help = "How long it took to install each snapshot from the leader.";
    out.histogram("conflux_snapshot_install_seconds", help, &metrics.snapshot_install_us, MICROS);
    out.gauge("conflux_snapshot_bytes", "Bytes of the newest snapshot.", metrics.snapshot_bytes);

    let channel = metrics.channel;
    out.gauge("conflux_channel_connections", "Connections to other nodes.", channel.connected);
    out.counter("conflux_channel_reconnects_total", "Connections that were re-established.", channel.reconnects);
    out.counter(
        "conflux_channel_frames_sent_total",
        "Frames that were handed to the operating system.",
        channel.frames_sent,
    );
    let help = "Outgoing frames that are known to be lost.";
    out.counter("conflux_channel_frames_lost_total", help, channel.frames_lost);
    out.gauge("conflux_channel_frames_waiting", "Outgoing frames that wait to be sent.", channel.frames_waiting);
    out.counter(
        "conflux_channel_inbox_lost_total",
        "Incoming frames that were dropped because the inbox was full.",
        channel.inbox_lost,
    );
    let help = "Incoming frames that were refused: damaged, hostile, or of another version.";
    out.counter("conflux_wire_frames_refused_total", help, metrics.wire.refused());
    let help = "Messages that were dropped half received.";
    out.counter("conflux_wire_messages_abandoned_total", help, metrics.wire.partials_abandoned);
    let help = "Requests to other nodes that wait for their answer.";
    out.gauge("conflux_wire_requests_pending", help, metrics.wire.requests_pending);
}

/// Among many idle rooms, others are the busiest at each scrape, and each would start a new series.
const BUSY_SHARE_MIN: f64 = 0.01;

/// Microseconds in a second.
const MICROS: f64 = 1e6;

/// Prometheus text under construction. Every sample has a `node` label.
struct Exposition {
    text: String,
    node: String,
}

impl Exposition {
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}").expect("a string takes everything");
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample(name, &[], value);
    }

    fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.sample(name, &[], value);
    }

    fn histogram(&mut self, name: &str, help: &str, values: &Distribution, per_unit: f64) {
        self.family(name, "histogram", help);
        self.buckets(name, &[], values, per_unit);
    }

    /// Writes the samples of a histogram. Bounds and sum are divided by `per_unit`, for example to turn microseconds into seconds.
    #[expect(clippy::cast_precision_loss, reason = "only sums beyond 2^53 microseconds lose any")]
    fn buckets(&mut self, name: &str, labels: &[(&str, &str)], values: &Distribution, per_unit: f64) {
        let bucket = format!("{name}_bucket");
        let mut below = 0;
        for (nth, count) in values.counts.iter().enumerate() {
            below += count;
            let bound = values.bounds.get(nth).map(|bound| (*bound as f64 / per_unit).to_string());
            let mut labels = labels.to_vec();
            labels.push(("le", bound.as_deref().unwrap_or("+Inf")));
            self.sample(&bucket, &labels, below);
        }
        self.sample(&format!("{name}_sum"), labels, values.sum as f64 / per_unit);
        self.sample(&format!("{name}_count"), labels, below);
    }

    fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        write!(self.text, "{name}{{node=\"{}\"", escaped(&self.node)).expect("a string takes everything");
        for (label, text) in labels {
            write!(self.text, ",{label}=\"{}\"", escaped(text)).expect("a string takes everything");
        }
        writeln!(self.text, "}} {value}").expect("a string takes everything");
    }
}

/// Escapes a label value. The name of a node may contain any character, and users choose those of rooms.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_add_up() {
        let mut out = Exposition { text: String::new(), node: "a".into() };
        let values = Distribution { bounds: &[50, 2_500], counts: vec![1, 0, 2], sum: 6_000_050 };
        out.histogram("x_seconds", "Help.", &values, MICROS);
        let lines: Vec<&str> = out.text.lines().collect();
        let expected = [
            "# HELP x_seconds Help.",
            "# TYPE x_seconds histogram",
            "x_seconds_bucket{node=\"a\",le=\"0.00005\"} 1",
            "x_seconds_bucket{node=\"a\",le=\"0.0025\"} 1",
            "x_seconds_bucket{node=\"a\",le=\"+Inf\"} 3",
            "x_seconds_sum{node=\"a\"} 6.00005",
            "x_seconds_count{node=\"a\"} 3",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn labels_are_escaped() {
        let mut out = Exposition { text: String::new(), node: "a\"\\\nb".into() };
        out.sample("x", &[("y", "z")], 3);
        assert_eq!(out.text, "x{node=\"a\\\"\\\\\\nb\",y=\"z\"} 3\n");
    }
}
