//! `conflux upgrade`: switches a running cluster to another script.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conflux::UPGRADE_IN_PROGRESS;
use conflux::status::NOTICES;
use conflux::text::one_line;
use conflux_core::{Digest, Index};
use conflux_http::client::{ClientError, TrialDetails, Upgrade};
use conflux_http::{EditionReport, TrialReport};
use serde_json::Value;

use crate::commands::remote::progress::with_progress;
use crate::commands::remote::{At, End, aligned, finish, print_answer, print_line};
use crate::container::factory::Factory;
#[cfg(feature = "scripts")]
use crate::container::script::ScriptFactory;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;

pub(crate) const UPGRADE_EXAMPLES: &str = "\
Examples:
  conflux upgrade shop.js --dry-run           what would change, and how long calls would wait
  conflux upgrade shop.js --note 'gift cards'
  conflux upgrade                             after a deploy: switch to the code that the contacted node was started with
  conflux upgrade --list                      what the cluster ran, since when, and why
  conflux upgrade --format-level              after a new release of conflux: use its formats now
  conflux upgrade --back                      revert to the previous script; repeat to undo the revert

An upgrade fails no perform: calls wait while the new script loads the state. After `migrate(state, version)`, if there is one,
the state gets the top-level keys that are new in `initialState`. Subscribers get a reset. Nodes keep the script with their
data, and run it whatever file they are started with: put the new file on each machine, too.";

pub(crate) const OWN_UPGRADE_HELP: &str = "\
Restart the nodes with the new program, one after the other: the cluster upgrades by itself once all voters have it. Use this
command if that upgrade is blocked because a voter is gone.

Examples, for a program named `counter`:
  counter upgrade --without c
  counter upgrade --list           which versions the cluster ran, since when, and why";

#[derive(Debug, Args)]
pub(crate) struct UpgradeOptions {
    /// The new script: a JavaScript file. Defaults to the code that the contacted node was started with
    #[arg(value_name = "APP.js", conflicts_with_all = ["list", "back", "format_level"])]
    app: Option<PathBuf>,
    /// Go back to the previous script
    #[arg(long, conflicts_with_all = ["list", "format_level"])]
    back: bool,
    /// Upgrade only if the cluster still runs the code with this digest, as shown by --dry-run and --list
    #[arg(long, value_name = "CODE", conflicts_with_all = ["list", "format_level"], value_parser = NonEmptyStringValueParser::new())]
    tested_on: Option<String>,
    #[command(flatten)]
    flags: UpgradeFlags,
}

/// The options of `upgrade` that scripts and Rust programs share.
#[derive(Debug, Args)]
pub(crate) struct UpgradeFlags {
    /// Only show what would change
    #[arg(long, conflicts_with = "list")]
    dry_run: bool,
    /// List the versions of the code that the cluster has run
    #[arg(long)]
    list: bool,
    /// Only switch the cluster to the newest disk and wire formats. Earlier releases of conflux cannot run it after
    /// that
    #[arg(long, conflicts_with_all = ["list", "dry_run", "without", "note"])]
    format_level: bool,
    /// The reason for the upgrade, shown by --list
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    note: String,
    /// Do not wait for these members. Use it for members that are down or run an earlier release of conflux
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    without: Vec<String>,
    #[command(flatten)]
    at: At,
}

/// Runs `conflux upgrade`. `name` is the program's name, for messages.
#[cfg(feature = "scripts")]
pub(crate) fn run(name: &str, options: &UpgradeOptions) -> Result<Exit, Refusal> {
    let script = options.app.as_deref().map(loaded).transpose()?;
    finish(name, ask(&options.flags, script.as_ref(), options.back, options.tested_on.as_deref()))
}

/// Like `run`, for a program with a built-in container, which has no script to name.
pub(crate) fn run_own(name: &str, flags: &UpgradeFlags) -> Result<Exit, Refusal> {
    finish(name, ask(flags, None, false, None))
}

/// The script to upgrade to.
struct NewScript {
    name: String,
    code: Digest,
    edition: Option<Arc<[u8]>>,
}

#[cfg(feature = "scripts")]
fn loaded(app: &Path) -> Result<NewScript, Refusal> {
    let factory = ScriptFactory::load(app, false)?.with_editions()?;
    Ok(NewScript { name: factory.name(), code: factory.code(), edition: factory.edition() })
}

fn ask(flags: &UpgradeFlags, script: Option<&NewScript>, is_back: bool, tested_on: Option<&str>) -> Result<Exit, End> {
    let client = flags.at.client()?;
    if flags.format_level {
        return print_answer(&format!("the cluster has format level {}", client.raise_format_level()?));
    }
    let (editions, can_upgrade) = client.editions()?;
    if flags.list {
        return print_answer(&listed(&editions));
    }
    let present = editions
        .last()
        .ok_or_else(|| Refusal::new("the node did not report which version of the code the cluster runs"))?;
    let is_repeated = script.is_some_and(|script| script.code.to_string() == present.code);
    if let Some(code) = tested_on.filter(|code| !is_repeated && !present.code.starts_with(code)) {
        let (runs, since) = (short(&present.code), present.index);
        tell!(
            "not upgraded: --tested-on expects code {code}, but the cluster has run {runs} since index {since}. Try \
             --dry-run again"
        );
        return Ok(Exit::BadLines);
    }
    let edition = script.and_then(|script| script.edition.clone());
    let upgrade = Upgrade {
        edition: edition.map(|edition| conflux::plain_json::from_slice::<Value>(&edition).expect("an edition is JSON")),
        back: is_back,
        tested_on: Some(present.code.clone()),
        since: Some(present.index),
        by: who(),
        note: if is_back && flags.note.is_empty() { "taken back".into() } else { flags.note.clone() },
        without: flags.without.clone(),
    };
    let what = match script {
        Some(script) => script.name.clone(),
        None if is_back => "the previous script".into(),
        None => "the code that the contacted node was started with".into(),
    };
    // Try on a copy first, so that a failing or endless `migrate` blocks no calls.
    tell!("trying {what} on a copy of the state ...");
    let TrialDetails {
        report: trial,
        warnings: others,
        calls_tried,
        rooms_asleep,
        sleeping_tried,
        migrates_sleeping,
        ..
    } = client.try_upgrade_in_detail(&upgrade)?;
    let warnings = warnings(&trial, &others);
    let sleeping = (rooms_asleep > 0).then(|| {
        let next = match migrates_sleeping {
            true => "The upgrade first runs `migrate` on them all, and then migrates them in the background",
            false => "They stay as they are: `migrate` runs for them only with a new `version`",
        };
        format!("{sleeping_tried} of {rooms_asleep} sleeping rooms were tried. {next}")
    });
    if flags.dry_run {
        let has_rooms = client.report()?.rooms.is_some();
        print_line(&shown(&trial, calls_tried, &warnings, &what, has_rooms))?;
        if let Some(sleeping) = sleeping {
            print_line(&format!("  {sleeping}"))?;
        }
        if script.is_some() {
            print_line(&format!(
                "To upgrade only from what was tested here, add --tested-on {}",
                short(&present.code)
            ))?;
        }
        // As with `recover --dry-run`, a result that would lose data is a failure.
        return Ok(if warnings.is_empty() && trial.obstacle.is_none() { Exit::Good } else { Exit::BadLines });
    }
    for warning in warnings.into_iter().chain(sleeping) {
        tell!("{}", one_line(&warning));
    }
    let progress = || {
        let notice = client.status().ok()?.notice?;
        notice.split(NOTICES).find(|part| part.starts_with(UPGRADE_IN_PROGRESS)).map(|part| one_line(part).into())
    };
    let now = with_progress(progress, || {
        loop {
            match client.upgrade(&upgrade) {
                // The trial on sleeping rooms may outlast a request.
                Err(ClientError::Lost { .. }) if progress().is_some() => {}
                answer => break answer,
            }
        }
    })?;
    if now.index == present.index {
        return print_answer(&format!("{what}: the cluster already runs it, since index {}", now.index));
    }
    let has_way_back = !now.converted && (can_upgrade || script.is_some());
    let back = if has_way_back { "; `conflux upgrade --back` reverts the upgrade" } else { "" };
    tell!("{what}: the cluster has run it since index {}{back}", now.index);
    Ok(Exit::Good)
}

fn short(code: &str) -> String {
    code.chars().take(12).collect()
}

/// Returns the operating system user's name, which is recorded with the upgrade.
fn who() -> String {
    let named = ["USER", "USERNAME"].iter().find_map(|name| std::env::var(name).ok());
    // Containers and scheduled jobs set neither.
    let asked = || String::from_utf8(Command::new("whoami").output().ok()?.stdout).ok();
    named.or_else(asked).unwrap_or_default().trim().to_owned()
}

fn shown(trial: &TrialReport, calls_tried: Option<u64>, warnings: &[String], what: &str, has_rooms: bool) -> String {
    let mut lines =
        vec![format!("{what}: nothing has changed yet. Calls would wait for about {:.0} ms", trial.took_ms.max(1.0))];
    for (label, names) in [("new methods", &trial.new_methods), ("removed methods", &trial.gone_methods)] {
        if !names.is_empty() {
            lines.push(format!("  {label}: {}", names.join(", ")));
        }
    }
    lines.extend(differences(&trial.differences, has_rooms));
    if trial.differences.is_empty() {
        lines.push("  the state stays as it is".into());
    }
    if trial.broken.is_none() {
        lines.push("  the invariant holds, or the new code has none".into());
    }
    lines.push(match trial.tried {
        0 => {
            "  the new reducer was not tried: no action since the node's start or the last upgrade could be used".into()
        }
        tried => format!("  recent actions that the new reducer was tried on: {tried}"),
    });
    lines.extend(calls_tried.map(|count| match count {
        0 => "  no recent call was run again with the new code: --audit records calls for this".to_owned(),
        count => format!("  recent calls that were run again with the new code: {count}"),
    }));
    lines.extend(warnings.iter().map(|warning| format!("  {warning}")));
    lines.extend(trial.obstacle.iter().map(|obstacle| format!("  warning: it would be refused now: {obstacle}")));
    lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n")
}

/// Returns a line for each path at which the state would change. With rooms, a path within a room gets only one line,
/// with the values of the first room in which it changes.
fn differences(all: &[[String; 3]], has_rooms: bool) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut lines = Vec::new();
    for [path, before, after] in all {
        match split_room(path).filter(|_| has_rooms) {
            None => lines.push(format!("  state{path}: {before} | {after}")),
            Some((room, field)) if seen.insert(field) => {
                let rooms = all.iter().filter(|[path, ..]| split_room(path).is_some_and(|it| it.1 == field)).count();
                // The node lists only the first differences.
                let others = if rooms > 1 { format!(", and in at least {} more", rooms - 1) } else { String::new() };
                lines.push(format!("  state{field}: {before} | {after} (in room {room:?}{others})"));
            }
            Some(_) => {}
        }
    }
    lines
}

/// Splits a path such as `.lobby.seats` or `["table 1"].seats` into its first key and the rest.
fn split_room(path: &str) -> Option<(String, &str)> {
    if let Some(rest) = path.strip_prefix('.') {
        let (room, field) = rest.split_at(rest.find(['.', '[', ' ']).unwrap_or(rest.len()));
        return Some((room.to_owned(), field));
    }
    let rest = path.strip_prefix('[')?;
    let mut keys = serde_json::Deserializer::from_str(rest).into_iter::<String>();
    let room = keys.next()?.ok()?;
    Some((room, rest[keys.byte_offset()..].strip_prefix(']')?))
}

fn warnings(trial: &TrialReport, others: &[String]) -> Vec<String> {
    let none_of = |(kind, count): &(String, u64), what: &str| {
        let kind = if kind.is_empty() { "without a type" } else { &format!("of type {kind}") };
        format!("warning: none of the {count} recent actions {kind} {what}")
    };
    let has_no_effect = "changes anything any more: was it renamed? Or does the reducer throw?";
    let ignored = trial.ignored.iter().map(|actions| none_of(actions, has_no_effect));
    let is_untried = "could be tried: time ran out, or `migrate` fails on the state before them";
    let untried = trial.untried.iter().map(|actions| none_of(actions, is_untried));
    let broken = trial.broken.iter().map(|broken| format!("warning: the invariant does not hold: {broken}"));
    let wake = trial
        .wake_failure
        .iter()
        .map(|failure| format!("warning: `wake`, `effects`, `present` or `ended` would fail: {failure}"));
    ignored
        .chain(untried)
        .chain(broken)
        .chain(wake)
        .chain(others.iter().map(|other| format!("warning: {other}")))
        .collect()
}

/// Formats the time since `time_ms` in the largest unit that fits.
fn ago(time_ms: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = now.saturating_sub(Duration::from_millis(time_ms)).as_secs();
    let units = [("day", 86_400), ("hour", 3_600), ("minute", 60), ("second", 1)];
    let (unit, length) = units.into_iter().find(|(_, length)| seconds >= *length).unwrap_or(("second", 1));
    let count = seconds / length;
    format!("{count} {unit}{} ago", if count == 1 { "" } else { "s" })
}

fn listed(editions: &[EditionReport]) -> String {
    let mut table = vec![["since index", "time", "version", "code", "by", "note"].map(str::to_owned).to_vec()];
    for EditionReport { code, version, index, time_ms, by, note, .. } in editions {
        let time = if *index == Index(0) { "the beginning".into() } else { ago(*time_ms) };
        let code = short(code);
        table.push(vec![
            index.to_string(),
            time,
            version.to_string(),
            code,
            by.clone(),
            note.replace(['\n', '\r'], " "),
        ]);
    }
    aligned(&table)
}
