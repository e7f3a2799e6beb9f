//! One run of a real application. The script `players/main.mjs` plays it and checks its states, views and effects. This
//! side injects the faults, and checks the processes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::faults::{Faults, Halt, Tally};
use super::javascript::Script;
use super::kind::Kind;
use super::options::Options;
use super::plan::Plan;
use super::record::{Record, seconds};
use super::{check, readers, report, users};
use crate::steps::Failure;

/// The time between two faults, in which pages reconnect and play. A fault that took long means a slow machine, so the
/// players then get more.
const CALM_MIN: Duration = Duration::from_secs(1);
const CALM_MAX: Duration = Duration::from_secs(5);

/// How long the players may take to finish in a healed cluster. They fail by themselves if they make no progress.
const END_PATIENCE: Duration = Duration::from_secs(30 * 60);

/// The lines that the players have printed.
#[derive(Debug, Default, PartialEq, Eq)]
struct Played {
    /// The ends of phases, `grown` or `drained`, in order, with the size that each reached.
    phases: Vec<(String, u64)>,
    broken: Vec<String>,
    /// The players' counters, which they print last.
    counts: Option<BTreeMap<String, u64>>,
}

impl Played {
    fn parse(output: &str) -> Played {
        let mut played = Played::default();
        for line in output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            if let (Some(phase), Some(size)) = (line["phase"].as_str(), line["size"].as_u64()) {
                played.phases.push((phase.to_owned(), size));
            }
            played.broken.extend(line["broken"].as_str().map(str::to_owned));
            if let Some(counts) = line.get("counts") {
                played.counts = serde_json::from_value(counts.clone()).ok();
            }
        }
        played
    }

    /// Returns whether the collections have grown, drained to empty, and grown again.
    fn has_regrown(&self) -> bool {
        matches!(self.phases.as_slice(), [(first, 1..), (second, 0), (third, 1..), ..] if [first, second, third] == ["grown", "drained", "grown"])
    }
}

/// Executes the whole run. Returns the report, or a description of what failed.
pub(super) fn play(directory: &Path, mut cluster: Cluster, options: &Options) -> Result<String, Failure> {
    let world = cluster.world.clone();
    let mut tally = Tally::default();
    cluster.found()?;
    let settings = settings(&cluster, options);
    let mut faults = Faults { cluster: &mut cluster, tally: &mut tally, prober: None };
    faults.settle().map_err(|halt| halt.failure("the cluster was not founded"))?;
    let mut players = Script::start(directory, "players/main", &[settings.to_string()])?;

    let mut record = Record::default();
    let (result, watched) = std::thread::scope(|scope| {
        let statuses = scope.spawn(|| readers::watch_statuses(&world));
        let result = break_things(&mut faults, &mut players, options).and_then(|()| finish(&mut faults, &mut players));
        world.finish();
        (result, statuses.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let played = Played::parse(&players.printed());
    drop(players);
    cluster.check_exits();
    if result.is_ok() {
        cluster.end(&world.members())?;
    }
    cluster.stop();
    // A node counts the repair of its file as a divergence.
    record.divergences = watched.divergences;
    record.divergences.retain(|node, _| !tally.damaged.contains(node));
    cluster.record_failures(&mut record);

    let mut wrong: Vec<String> = result.err().map(|halt| halt.failure("the plan was aborted")).into_iter().collect();
    wrong.extend(check::shown(&check::of_nodes(&record)));
    wrong.extend(played.broken.iter().cloned());
    if wrong.is_empty() {
        wrong.extend(report::missing_faults(options, &tally));
        if !played.has_regrown() || played.counts.is_none() {
            wrong.push("the players did not finish: see players/main.log".to_owned());
        }
    }
    let phases: Vec<String> = played.phases.iter().map(|(phase, size)| format!("{phase} to {size}")).collect();
    let counts: Vec<String> = played.counts.iter().flatten().map(|(what, count)| format!("{count} {what}")).collect();
    let faults = report::faults(options, &tally);
    let elapsed = seconds(world.begun.elapsed());
    let phases = phases.join(", ");
    let counts = counts.join(", ");
    let programs = cluster.programs.summary();
    let table = format!("{faults}{phases}\n{counts}; {elapsed}\n{programs}");
    if wrong.is_empty() { Ok(table) } else { Err(format!("{table}\n{}", wrong.join("\n"))) }
}

/// Returns the argument of `players/main.mjs`.
fn settings(cluster: &Cluster, options: &Options) -> Value {
    let operators: Vec<&str> =
        cluster.world.slots.iter().take(options.members()).map(|it| it.client.address()).collect();
    let ports =
        cluster.users_ports().into_iter().take(options.members()).map(|port| format!("http://127.0.0.1:{port}"));
    json!({
        "application": options.application.word(),
        "size": options.size,
        "purges": options.faults.contains(&Kind::Purge),
        "damages": options.faults.contains(&Kind::Damage),
        "sleeps": options.rooms_awake.is_some(),
        "someRoom": options.application.some_room(),
        "directories": Vec::from_iter((0..options.members()).map(|at| cluster.name(at))),
        "operators": operators,
        "users": ports.collect::<Vec<_>>(),
        "issuer": users::issuer(),
        "receiver": cluster.receiver_port,
    })
}

/// Executes the plan until time is up, every kind of fault has been tried, and the collections have grown again.
fn break_things(faults: &mut Faults<'_>, players: &mut Script, options: &Options) -> Result<(), Halt> {
    let begun = Instant::now();
    let mut patience: u32 = 1;
    for (nth, step) in Plan::new(options).enumerate() {
        let is_enough = begun.elapsed() >= options.length && nth >= options.faults.len();
        if players.has_exited() || (is_enough && Played::parse(&players.printed()).has_regrown()) {
            break;
        }
        // Players that are late get longer pauses, so that a run ends on any machine.
        patience += u32::from(is_enough);
        let fault_begun = Instant::now();
        faults.run_in(options.weather, nth, &step)?;
        faults.settle()?;
        faults.pause((fault_begun.elapsed() / 2).clamp(CALM_MIN, CALM_MAX) * patience)?;
    }
    Ok(())
}

/// Lets the players drain the collections a last time, and make their final checks.
fn finish(faults: &mut Faults<'_>, players: &mut Script) -> Result<(), Halt> {
    println!("     {:>7}  heals", seconds(faults.cluster.world.begun.elapsed()));
    faults.settle()?;
    if !players.has_exited() {
        players.end();
    }
    let deadline = Instant::now() + END_PATIENCE;
    while !players.has_exited() {
        if Instant::now() > deadline {
            return Err(Halt::Failed(format!("the players did not finish within {END_PATIENCE:?}")));
        }
        faults.pause(Duration::from_millis(100))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_needs_growth_draining_and_growth_again() {
        let has_regrown = |phases: &[(&str, u64)]| {
            let lines: Vec<String> =
                phases.iter().map(|(phase, size)| json!({"phase": phase, "size": size}).to_string()).collect();
            Played::parse(&lines.join("\n")).has_regrown()
        };
        assert!(has_regrown(&[("grown", 9), ("drained", 0), ("grown", 9)]));
        assert!(!has_regrown(&[("grown", 9), ("drained", 0)]));
        assert!(!has_regrown(&[("grown", 9), ("drained", 1), ("grown", 9)]));
        assert!(!has_regrown(&[("grown", 0), ("drained", 0), ("grown", 0)]));
    }

    #[test]
    fn violations_are_found_among_other_output() {
        let played = Played::parse("a warning\n{\"broken\":\"a call was lost\"}\n{\"phase\":\"gro");
        assert_eq!(played, Played { broken: vec!["a call was lost".into()], ..Played::default() });
    }
}
