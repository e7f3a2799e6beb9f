//! `conflux status`: shows the nodes in a table and compares their states.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write as _};
use std::thread;
use std::time::Duration;

use conflux::keep::format_time;
use conflux::metrics::Trouble;
use conflux::text::one_line;
use conflux_core::{FORMAT_LEVEL, Index};
use conflux_http::client::{Client, ClientError};
use conflux_http::{BusiestReport, BusyReport, NodeReport, StatusReport};
use serde_json::{Value, json};

use crate::commands::remote::exit_status::{RemoteError, print_line};
use crate::commands::remote::jobs::job_table;
use crate::ui::columns::aligned;
use crate::ui::exit::{Exit, Refusal};

/// The refresh interval of `--watch`.
const EVERY: Duration = Duration::from_secs(1);

/// The timeout for a node's status, so that a hanging node does not hide the others.
const STATUS_TIME: Duration = Duration::from_secs(2);

/// The timeout for a state digest, which may require replaying actions. `--watch` uses `STATUS_TIME` instead.
const DIGEST_TIME: Duration = Duration::from_secs(10);

/// The table of the busiest rooms, methods and views has at most this many of each, with at least this share of a processor.
const BUSIEST_MAX: usize = 5;
const BUSY_SHARE_MIN: f64 = 0.01;

/// One node's report, or the error from requesting it.
struct NodeRow {
    address: String,
    report: Result<NodeReport, ClientError>,
    /// The hash of the state at the highest index that all nodes have reached, if it was requested and the node still
    /// holds that state.
    digest: Option<String>,
}

impl NodeRow {
    fn status(&self) -> Result<&StatusReport, &ClientError> {
        self.report.as_ref().map(|report| &report.status)
    }
}

/// The reports of all queried nodes, one table row each.
struct Rows {
    rows: Vec<NodeRow>,
    /// The index at which the digests were taken.
    at: Option<Index>,
    /// Whether the leader has not answered a follower's request for the jobs.
    lacks_jobs: bool,
}

/// Shows the nodes once, or repeatedly if `again` is set.
pub(super) fn run(client: &Client, as_json: bool, again: bool) -> Result<Exit, RemoteError> {
    loop {
        let rows = Rows::ask(client, if again { STATUS_TIME } else { DIGEST_TIME });
        match (as_json, again && io::stdout().is_terminal()) {
            (true, _) => print_line(&rows.to_json())?,
            // Clear the screen first.
            (false, true) => {
                write!(io::stdout(), "\x1b[H\x1b[2J").map_err(|error| Refusal::of_output(&error))?;
                print_line(&rows.to_table())?;
            }
            (false, false) => print_line(&rows.to_table())?,
        }
        if !again {
            return rows.exit();
        }
        thread::sleep(EVERY);
    }
}

impl Rows {
    fn ask(client: &Client, digest_time: Duration) -> Rows {
        // Query concurrently, so that an unresponsive node does not make the other reports stale.
        let asked: Vec<_> = client
            .each()
            .map(|client| {
                let address = client.addresses().next().unwrap_or_default().to_owned();
                let asked = client.clone().within(STATUS_TIME);
                (address, client.within(digest_time), thread::spawn(move || asked.report()))
            })
            .collect();
        let nodes: Vec<_> = asked
            .into_iter()
            .map(|(address, client, status)| (address, client, status.join().expect("the client does not panic")))
            .collect();
        let reports = || nodes.iter().filter_map(|(_, _, report)| Some(&report.as_ref().ok()?.status));
        // A comparison needs at least two states, all from the same history.
        let comparable = reports().count() > 1
            && reports().all(|report| {
                reports().all(|other| (&report.cluster, report.generation) == (&other.cluster, other.generation))
            });
        let at = reports().map(|report| report.index).min().filter(|_| comparable);
        let asked: Vec<_> = nodes
            .into_iter()
            .map(|(address, client, status)| {
                let at = at.filter(|_| status.is_ok());
                (address, status, at.map(|at| thread::spawn(move || client.digest(at).ok())))
            })
            .collect();
        let rows = asked.into_iter().map(|(address, status, digest)| {
            let digest = digest.and_then(|digest| digest.join().expect("the client does not panic"));
            NodeRow { address, report: status, digest }
        });
        let mut rows = Rows { rows: rows.collect(), at, lacks_jobs: false };
        rows.add_leaders_jobs(client);
        rows
    }

    /// Only the leader's report has the jobs. Without that report, one follower asks the leader, and its report gets them.
    fn add_leaders_jobs(&mut self, client: &Client) {
        if self.reports().any(|report| report.status.leader.as_ref() == Some(&report.status.id)) {
            return;
        }
        for (row, node) in self.rows.iter_mut().zip(client.each()) {
            let Ok(report) = &mut row.report else { continue };
            let may_have_jobs = report.rooms.is_some() && report.format_level >= Some(FORMAT_LEVEL);
            if may_have_jobs && report.status.leader.is_some() {
                match node.within(STATUS_TIME).jobs(None) {
                    Ok(jobs) => report.jobs = jobs,
                    Err(_) => self.lacks_jobs = true,
                }
                return;
            }
        }
    }

    fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.rows.iter().filter_map(|row| row.report.as_ref().ok())
    }

    fn is_split(&self) -> bool {
        let mut digests = self.rows.iter().filter_map(|row| row.digest.as_ref());
        let first = digests.next();
        digests.any(|digest| Some(digest) != first)
    }

    /// Returns the ids of the nodes, grouped by cluster.
    fn clusters(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut clusters = BTreeMap::<_, Vec<_>>::new();
        for report in self.rows.iter().filter_map(|row| row.status().ok()) {
            if let Some(cluster) = &report.cluster {
                clusters.entry(&**cluster).or_default().push(&*report.id);
            }
        }
        clusters
    }

    fn exit(self) -> Result<Exit, RemoteError> {
        if self.is_split() || self.clusters().len() > 1 {
            return Ok(Exit::Diverged);
        }
        if self.reports().any(|report| !report.troubles.is_empty()) || self.leader_without_backup().is_some() {
            return Ok(Exit::BadLines);
        }
        let count = self.rows.len();
        let mut errors = Vec::from_iter(self.rows.into_iter().filter_map(|row| row.report.err()));
        if errors.len() < count {
            return Ok(if errors.is_empty() { Exit::Good } else { Exit::BadLines });
        }
        // Every node failed. Prefer a refusal, which is more informative than an unreachable node.
        let first_relevant = errors.iter().position(|error| !matches!(error, ClientError::Unreachable { .. }));
        Err(errors.swap_remove(first_relevant.unwrap_or(0)).into())
    }

    fn to_json(&self) -> Value {
        self.rows
            .iter()
            .map(|row| match &row.report {
                Ok(report) => {
                    let mut value = serde_json::to_value(report).expect("the report contains only strings and numbers");
                    value["at"] = row.address.as_str().into();
                    if let (Some(at), Some(digest)) = (self.at, &row.digest) {
                        value["digest"] = json!({"index": at, "digest": digest});
                    }
                    value
                }
                Err(error) => json!({"at": row.address, "error": error.to_string()}),
            })
            .collect()
    }

    fn to_table(&self) -> String {
        let mut table = vec![["at", "id", "role", "term", "leader", "index"].map(str::to_owned).to_vec()];
        if let Some(at) = self.at {
            table[0].push(format!("digest at {at}"));
        }
        let mut notes = String::new();
        let mut voters: Option<(&[String], &[String])> = None;
        for row in &self.rows {
            let mut cells = vec![row.address.clone()];
            match row.status() {
                Ok(report) => {
                    let leader = report.leader.clone().unwrap_or_else(|| "-".into());
                    cells.extend([report.id.clone(), report.role.clone(), report.term.to_string(), leader]);
                    cells.push(report.index.to_string());
                    if self.at.is_some() {
                        cells.push(row.digest.as_ref().map_or("-".into(), |digest| digest.chars().take(12).collect()));
                    }
                    if let Some(note) = report.stopped.as_ref().or(report.notice.as_ref()) {
                        write!(notes, "\n{}: {}", one_line(&report.id), one_line(note))
                            .expect("writing to a string cannot fail");
                    }
                    voters.get_or_insert((&report.voters, &report.learners));
                }
                Err(error) => {
                    cells.resize(table[0].len(), "-".into());
                    let why = match error {
                        ClientError::Unreachable { tried } => tried
                            .first()
                            .map_or_else(|| error.to_string(), |(address, why)| format!("{address}: {why}")),
                        error => error.to_string(),
                    };
                    write!(notes, "\n{}", one_line(&why)).expect("writing to a string cannot fail");
                }
            }
            table.push(cells);
        }
        let mut text = aligned(&table);
        if let Some((voters, learners)) = voters {
            write!(text, "\nvoters: {}", one_line(&voters.join(", "))).expect("writing to a string cannot fail");
            if !learners.is_empty() {
                write!(text, "; learners: {}", one_line(&learners.join(", ")))
                    .expect("writing to a string cannot fail");
            }
        }
        let clusters = self.clusters();
        if clusters.len() > 1 {
            let each: Vec<_> =
                clusters.iter().map(|(cluster, ids)| format!("{} to {cluster}", ids.join(", "))).collect();
            write!(
                notes,
                "\nthe nodes belong to {} clusters: {}. If one of them was created by `recover` or `restore`, start \
                 the nodes of the others with empty data directories so that they join it",
                clusters.len(),
                each.join("; ")
            )
            .expect("writing to a string cannot fail");
        }
        if self.is_split() {
            notes.push_str(
                "\nthe nodes hold different states at the same position: either their programs differ (a notice \
                 reports that), or the container is not deterministic",
            );
        }
        text + &self.rooms_and_effects()
            + &self.jobs()
            + &self.servers()
            + &self.backup()
            + &self.busiest()
            + &notes
            + &self.unchecked()
            + &self.troubles()
    }

    /// Returns a line for each part of the cluster's health that these reports do not show.
    fn unchecked(&self) -> String {
        let Some(first) = self.reports().next() else { return String::new() };
        let is_asked = |name: &&String| self.reports().any(|report| report.status.id == **name);
        let members = BTreeSet::from_iter(first.status.voters.iter().chain(&first.status.learners));
        let unasked = Vec::from_iter(members.into_iter().filter(|name| !is_asked(name)).map(String::as_str));
        let uncompared = self.rows.iter().filter(|row| self.at.is_some() && row.digest.is_none());
        let uncompared = Vec::from_iter(uncompared.filter_map(|row| Some(&*row.status().ok()?.id)));

        let mut lines = Vec::new();
        if !unasked.is_empty() {
            lines.push(format!(
                "the troubles of {}, because no address of --at has answered for them",
                unasked.join(", ")
            ));
        }
        if let Some(leader) = first.status.leader.as_ref().filter(|leader| !is_asked(leader)) {
            lines.push(format!("timers, effects and the backup, because only the leader {leader} reports them"));
        }
        if self.lacks_jobs {
            lines.push("the jobs, because the leader has not answered".to_owned());
        }
        if !uncompared.is_empty() {
            lines.push(format!(
                "the state of {}, because the digest at that index was not available",
                uncompared.join(", ")
            ));
        }
        lines.iter().map(|line| ["\nnot checked: ", &one_line(line)].concat()).collect()
    }

    /// Returns the name of the leader if it lacks the continuous backup that another node has. No node can see that by itself.
    fn leader_without_backup(&self) -> Option<&str> {
        let leads = |report: &&NodeReport| report.status.leader.as_ref() == Some(&report.status.id);
        let leader = self.reports().filter(leads).find(|report| report.backup.is_none())?;
        self.reports().any(|report| report.backup.is_some()).then_some(&*leader.status.id)
    }

    /// Returns a line about the continuous backup, if the nodes have one.
    fn backup(&self) -> String {
        let all = self.reports().filter_map(|report| report.backup.as_ref());
        let Some(backup) = all.max_by_key(|backup| backup.lag_ms) else { return String::new() };
        let condition = match backup.lag_ms {
            None => match self.leader_without_backup() {
                Some(id) => format!(
                    "not written, because the leader {} lacks --keep: restart it with that option",
                    one_line(id)
                ),
                None => "only the leader reports its lag".to_owned(),
            },
            Some(_) if self.reports().flat_map(|report| &report.troubles).any(|trouble| trouble.kind == "backup") => {
                "needs attention".to_owned()
            }
            Some(0) if backup.base_ms.is_none() => "waiting for its first base".to_owned(),
            Some(0) => "up to date".to_owned(),
            Some(lag_ms) => format!("{:.1} s behind", Duration::from_millis(lag_ms).as_secs_f64()),
        };
        let read_back = match (backup.lag_ms, backup.read_back_ms) {
            (None, _) => String::new(),
            (Some(_), None) => ", not read back yet".to_owned(),
            (Some(_), Some(time_ms)) => format!(", read back up to {}", format_time(time_ms)),
        };
        format!("\nbackup: {}, {condition}{read_back}", one_line(&backup.location))
    }

    /// Returns a line with the next step for each trouble. It repeats no problem that the node's notice has shown.
    fn troubles(&self) -> String {
        let lines = self.reports().flat_map(|NodeReport { status, troubles, .. }| {
            troubles.iter().map(|Trouble { kind, problem, next_step, .. }| {
                let is_shown =
                    status.stopped.as_ref().or(status.notice.as_ref()).is_some_and(|note| note.contains(problem));
                let problem = if is_shown { String::new() } else { format!("{problem}. ") };
                format!("\n{}", one_line(&format!("{} needs attention ({kind}): {problem}{next_step}", status.id)))
            })
        });
        lines.collect()
    }

    /// Returns the jobs on new lines, or nothing if there are none. A deposed leader may still report some.
    fn jobs(&self) -> String {
        let latest = self.reports().filter(|report| !report.jobs.is_empty()).max_by_key(|report| report.status.term);
        latest.map(|report| job_table(&report.jobs)).unwrap_or_default()
    }

    /// Returns a line for each node with server functions.
    fn servers(&self) -> String {
        let line = |report: &NodeReport| {
            let server = report.server.as_ref()?;
            let state = if server.running { "running" } else { "down" };
            Some(format!("\n{}: {} is {state}, crashes: {}", report.status.id, one_line(&server.file), server.failures))
        };
        self.reports().filter_map(line).collect()
    }

    /// Returns the table of the busiest rooms, methods and views on new lines, or nothing if the nodes are idle.
    fn busiest(&self) -> String {
        type List = fn(&BusiestReport) -> &[BusyReport];
        let lists: [(&str, List); 3] =
            [("room", |it| &it.rooms), ("method", |it| &it.methods), ("view", |it| &it.views)];
        let mut table = vec![vec!["busiest (% of a processor)".to_owned()]];
        table[0].extend(self.reports().map(|report| report.status.id.clone()));
        for (what, list) in lists {
            let mut all: Vec<&BusyReport> = self.reports().flat_map(|report| list(&report.busiest)).collect();
            all.sort_by(|one, other| other.share.total_cmp(&one.share));
            let mut seen = BTreeSet::new();
            all.retain(|busy| busy.share >= BUSY_SHARE_MIN && seen.insert(busy.name.clone()));
            for BusyReport { name, .. } in all.into_iter().take(BUSIEST_MAX) {
                let shares = self.reports().map(|report| {
                    let busy = list(&report.busiest).iter().find(|busy| busy.name == *name);
                    busy.map_or("-".to_owned(), |busy| format!("{:.0}", 100.0 * busy.share))
                });
                table.push([format!("{what} {name:?}")].into_iter().chain(shares).collect());
            }
        }
        if table.len() > 1 { format!("\n{}", aligned(&table)) } else { String::new() }
    }

    /// Returns the number of rooms and the table of effects, each on new lines, or nothing if there are none.
    fn rooms_and_effects(&self) -> String {
        let rooms = self.reports().max_by_key(|report| report.status.index);
        let mut text = match rooms.and_then(|report| Some((report.rooms?, report.rooms_asleep))) {
            Some((count, 0)) => format!("\nrooms: {count}"),
            Some((count, asleep)) => format!("\nrooms: {count}, of which {asleep} sleep"),
            None => String::new(),
        };
        let header = ["effect", "node", "open", "running", "stuck", "oldest", "succeeded", "failed", "given up", "why"];
        let mut table = vec![header.map(str::to_owned).to_vec()];
        let leads = |status: &StatusReport| status.leader.as_ref() == Some(&status.id);
        // The zeros of a follower would look healthy.
        if self.reports().any(|report| !report.effects.is_empty())
            && !self.reports().any(|report| leads(&report.status))
        {
            text.push_str("\neffects: only the leader reports them");
        }
        for report in self.reports().filter(|report| leads(&report.status)) {
            table.extend(report.effects.iter().map(|effect| {
                vec![
                    effect.kind.clone(),
                    report.status.id.clone(),
                    effect.open.to_string(),
                    effect.running.to_string(),
                    effect.stuck.to_string(),
                    if effect.open == 0 { "-".to_owned() } else { format!("{} s", effect.oldest_ms / 1000) },
                    effect.succeeded.to_string(),
                    effect.failed.to_string(),
                    effect.given_up.to_string(),
                    effect.problem.clone().unwrap_or_default(),
                ]
            }));
        }
        if table.len() > 1 {
            text.push('\n');
            text += &aligned(&table);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    /// Returns the row of a node whose report has the fields of the first release, and `more`.
    fn row(id: &str, more: &Value) -> NodeRow {
        let mut report = json!({
            "id": id, "incarnation": "1", "role": "follower", "term": 1, "quorum": true, "index": 0, "parted": 0,
            "mending": false, "generation": 0, "voters": [], "learners": [],
        });
        report.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        NodeRow { address: String::new(), report: Ok(NodeReport::deserialize(report).unwrap()), digest: None }
    }

    #[test]
    fn the_busiest_names_are_quoted_and_listed_once_for_all_nodes() {
        let busy = |name: &str, share: f64| json!({"name": name, "share": share});
        let leader =
            json!({"rooms": [busy("hall", 0.3), busy("idle", 0.001)], "methods": [busy("say", 0.25)], "views": []});
        let follower =
            json!({"rooms": [busy("\"x\u{202e}", 0.9), busy("hall", 0.1)], "methods": [], "views": [busy("all", 1.0)]});
        let rows = vec![
            row("a", &json!({"busiest": leader})),
            row("b", &json!({"busiest": follower})),
            row("old", &json!({})),
        ];
        let expected = r#"
busiest (% of a processor)  a   b    old
room "\"x\u{202e}"          -   90   -
room "hall"                 30  10   -
method "say"                25  -    -
view "all"                  -   100  -"#;
        assert_eq!(Rows { rows, at: None, lacks_jobs: false }.busiest(), expected);
        assert_eq!(Rows { rows: vec![row("old", &json!({}))], at: None, lacks_jobs: false }.busiest(), "");
    }
}
