//! Prints benchmark results as a table or as JSON.

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::run::BenchRow;
use crate::commands::bench::args::{BenchAt, BenchOptions};
use crate::commands::bench::baselines::Baselines;
use crate::ui::exit::Refusal;
use crate::ui::output::{say, tell};

/// Prints table rows as they finish, or one JSON object at the end.
pub(crate) struct Figures {
    container: String,
    nodes: usize,
    channel: &'static str,
    at: BenchAt,
    for_programs: bool,
    rows: Vec<BenchRow>,
}

impl Figures {
    pub(crate) fn new(container: String, options: &BenchOptions) -> Figures {
        let BenchOptions { nodes, at, json: for_programs, .. } = *options;
        Figures { container, nodes, channel: options.channel.word(), at, for_programs, rows: Vec::new() }
    }

    pub(crate) fn begin(&self) -> Result<(), Refusal> {
        if self.for_programs {
            return Ok(());
        }
        let at = match self.at {
            BenchAt::Leader => "the leader",
            BenchAt::Follower => "a follower",
            BenchAt::All => "all nodes",
        };
        say!("{}: nodes {}, channel {}, callers at {at}", self.container, self.nodes, self.channel)?;
        say!("{}", header())
    }

    pub(crate) fn row(&mut self, row: BenchRow) -> Result<(), Refusal> {
        if !self.for_programs {
            say!("{}", text(&row))?;
            for (performs, bytes) in &row.points {
                say!("{:>16} performs: {}", performs, memory(*bytes))?;
            }
        }
        if let Some(failure) = &row.failure {
            tell!("{} callers: {} calls got no answer; the first failure: {failure}", row.callers, row.failed);
        }
        if row.idle > 0 {
            let refusal =
                row.refusal.as_ref().map_or_else(String::new, |refusal| format!("; the first refusal: {refusal}"));
            tell!("{} callers: {} of {} calls produced no action{refusal}", row.callers, row.idle, row.latency.len());
        }
        self.rows.push(row);
        Ok(())
    }

    pub(crate) fn end(&self, limits: Option<&Baselines>) -> Result<(), Refusal> {
        if !self.for_programs {
            return limits.map_or(Ok(()), |limits| self.compare(limits));
        }
        let mut object = json!({
            "container": self.container,
            "nodes": self.nodes,
            "channel": self.channel,
            "at": self.at,
            "rows": self.rows.iter().map(row_value).collect::<Vec<_>>(),
        });
        if let Some(limits) = limits {
            object["limits"] = limits_value(limits);
        }
        say!("{object}")
    }

    /// Prints the machine's baselines, and compares the latency of a single caller with them.
    fn compare(&self, limits: &Baselines) -> Result<(), Refusal> {
        say!("{:<36}  {:>10}  {:>10}  {:>10}", "limits of this machine", "p50", "p99", "p999")?;
        for (what, times) in named(limits) {
            let [p50, p99, p999] = quantiles(times).map(time);
            say!("{what:<36}  {p50:>10}  {p99:>10}  {p999:>10}")?;
        }
        say!("{:<36}  {:>10}", "memory copied per second", memory(Some(limits.copied_per_second())))?;
        let each = |times: &Histogram<u64>| format!("{} ns", times.value_at_quantile(0.5) / Baselines::TIMES);
        let encode = each(&limits.encode);
        let decode = each(&limits.decode);
        say!("{:<36}  {encode:>10}  {decode:>10}", "call encode, decode")?;
        let Some(row) = self.rows.iter().find(|row| row.callers == 1) else { return Ok(()) };
        let [p50, ..] = quantiles(&row.latency);
        let floor = limits.floor();
        say!("1 caller: p50 is {} times the {} of a synced append plus two round trips", ratio(p50, floor), time(floor))
    }
}

fn named(limits: &Baselines) -> [(&'static str, &Histogram<u64>); 3] {
    [
        ("4 KiB overwritten, fdatasync", &limits.overwrite),
        ("4 KiB appended, fdatasync", &limits.append),
        ("round trip on loopback", &limits.round_trip),
    ]
}

fn limits_value(limits: &Baselines) -> Value {
    let value = |times: &Histogram<u64>| {
        let [p50, p99, p999] = quantiles(times).map(micros);
        json!({"p50_us": p50, "p99_us": p99, "p999_us": p999, "times": times.len()})
    };
    json!({
        "overwrite_fdatasync_4k": value(&limits.overwrite),
        "append_fdatasync_4k": value(&limits.append),
        "loopback_round_trip": value(&limits.round_trip),
        "append_and_two_round_trips_us": micros(limits.floor()),
        "memory_copied_bytes_per_second": limits.copied_per_second(),
        "encode_ns": limits.encode.value_at_quantile(0.5) / Baselines::TIMES,
        "decode_ns": limits.decode.value_at_quantile(0.5) / Baselines::TIMES,
    })
}

#[expect(clippy::cast_precision_loss, reason = "two digits of it are meant")]
fn ratio(one: u64, other: u64) -> String {
    format!("{:.2}", one as f64 / other.max(1) as f64)
}

fn header() -> String {
    format!(
        "{:>8}  {:>12}  {:>10}  {:>10}  {:>10}  {:>6}  {:>10}",
        "callers", "performs/s", "p50", "p99", "p999", "cores", "memory"
    )
}

fn text(row: &BenchRow) -> String {
    let [p50, p99, p999] = quantiles(&row.latency).map(time);
    let rate = format!("{:.0}", rate(row));
    let cores = cores(row).map_or_else(|| "-".to_owned(), |cores| format!("{cores:.2}"));
    let memory = memory(row.memory);
    format!("{:>8}  {rate:>12}  {p50:>10}  {p99:>10}  {p999:>10}  {cores:>6}  {memory:>10}", row.callers)
}

fn row_value(row: &BenchRow) -> Value {
    let [p50, p99, p999] = quantiles(&row.latency).map(micros);
    let mut value = json!({
        "callers": row.callers,
        "performs": row.latency.len(),
        "failed": row.failed,
        "without_action": row.idle,
        "seconds": row.elapsed.as_secs_f64(),
        "performs_per_second": rate(row).round(),
        "p50_us": p50,
        "p99_us": p99,
        "p999_us": p999,
        "max_us": micros(row.latency.max()),
        "cores": cores(row),
        "memory_bytes": row.memory,
    });
    if !row.points.is_empty() {
        let points = row.points.iter().map(|(performs, bytes)| json!({"performs": performs, "memory_bytes": bytes}));
        value["memory_points"] = points.collect();
    }
    value
}

fn quantiles(times: &Histogram<u64>) -> [u64; 3] {
    [0.5, 0.99, 0.999].map(|quantile| times.value_at_quantile(quantile))
}

#[expect(clippy::cast_precision_loss, reason = "a rate for people")]
fn rate(row: &BenchRow) -> f64 {
    row.latency.len() as f64 / row.elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
}

fn cores(row: &BenchRow) -> Option<f64> {
    Some(row.busy?.as_secs_f64() / row.elapsed.as_secs_f64().max(f64::MIN_POSITIVE))
}

#[expect(clippy::cast_precision_loss, reason = "three digits of it are meant")]
fn micros(nanos: u64) -> f64 {
    (nanos as f64 / 100.0).round() / 10.0
}

fn time(nanos: u64) -> String {
    match micros(nanos) {
        micros if micros < 1_000.0 => format!("{micros:.1} us"),
        micros if micros < 1_000_000.0 => format!("{:.2} ms", micros / 1_000.0),
        micros => format!("{:.2} s", micros / 1_000_000.0),
    }
}

#[expect(clippy::cast_precision_loss, reason = "three digits of it are meant")]
fn memory(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), |bytes| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn row() -> BenchRow {
        let mut latency = Histogram::new_with_bounds(1, 1_000_000_000, 3).expect("the bounds are in order");
        latency.record_n(71_000, 990).expect("in bounds");
        latency.record_n(2_500_000, 10).expect("in bounds");
        BenchRow {
            callers: 64,
            elapsed: Duration::from_millis(500),
            latency,
            failed: 0,
            failure: None,
            idle: 0,
            refusal: None,
            busy: Some(Duration::from_millis(750)),
            memory: Some(30 << 20),
            points: vec![(1_000, None)],
        }
    }

    #[test]
    fn the_text_report_has_columns() {
        let text = text(&row());
        assert_eq!(text.len(), header().len());
        assert_eq!(
            text.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect::<Vec<_>>(),
            ["64", "2000", "71.0 us", "71.0 us", "2.50 ms", "1.50", "30.0 MiB"]
        );
    }

    #[test]
    fn the_json_report_has_numbers() {
        let value = row_value(&row());
        assert_eq!(value["performs_per_second"], json!(2000.0));
        assert_eq!(value["p50_us"], json!(71.0));
        assert_eq!(value["memory_points"], json!([{"performs": 1000, "memory_bytes": null}]));
    }
}
