//! `conflux upgrade`: switches a running cluster to another script.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conflux::UPGRADE_IN_PROGRESS;
use conflux::status::NOTICES;
use conflux::text::one_line;
use conflux_core::{Digest, Index};
use conflux_http::EditionReport;
use conflux_http::client::{Client, ClientError, Upgrade};
use serde_json::Value;

use crate::commands::remote::freshness::Freshness;
use crate::commands::remote::progress::with_progress;
use crate::commands::remote::{At, RemoteError, aligned, finish, print_answer, print_line, trial};
use crate::container::factory::Factory;
#[cfg(feature = "scripts")]
use crate::container::script::ScriptFactory;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;

pub(crate) const UPGRADE_EXAMPLES: &str = "\
Examples:
  conflux upgrade shop.js --dry-run           what would change, and how long calls would wait
  conflux upgrade shop.js --note 'gift cards'
  conflux upgrade shop.js --force             also if the dry run has warnings
  conflux upgrade                             after a deploy: switch to the code that the contacted node was started with
  conflux upgrade --list                      what the cluster ran, since when, and why
  conflux upgrade --format-level              after a new release of conflux: use its formats now
  conflux upgrade --back                      revert to the previous script; repeat to undo the revert

The command begins with a dry run, and changes nothing if that has a warning.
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
    /// Upgrade despite the warnings of the dry run, which may mean that data is lost
    #[arg(long, conflicts_with_all = ["list", "dry_run", "format_level"])]
    force: bool,
    /// List the versions of the code that the cluster has run
    #[arg(long)]
    list: bool,
    /// With --list: read the node's own copy, which needs no leader, but may be outdated
    #[arg(long, requires = "list")]
    local: bool,
    /// Only switch the cluster to the newest disk and wire formats. Earlier releases of conflux cannot run it after
    /// that
    #[arg(long, conflicts_with_all = ["list", "dry_run", "without", "note"])]
    format_level: bool,
    /// The reason for the upgrade, shown by --list
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    note: String,
    /// Do not wait for these members. Use it for members that are down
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

fn ask(
    flags: &UpgradeFlags,
    script: Option<&NewScript>,
    is_back: bool,
    tested_on: Option<&str>,
) -> Result<Exit, RemoteError> {
    let client = flags.at.client()?;
    if flags.format_level {
        return print_answer(&format!("the cluster has format level {}", client.raise_format_level()?));
    }
    if flags.list {
        let (editions, _) = Freshness { local: flags.local }.read(client, |client| Ok(client.editions()?))?;
        if editions.first().is_some_and(|first| first.index > Index(0)) {
            tell!("earlier versions are no longer recorded");
        }
        return print_answer(&listed(&editions));
    }
    let (editions, can_upgrade) = client.editions()?;
    let present = editions
        .last()
        .ok_or_else(|| Refusal::new("the node did not report which version of the code the cluster runs"))?;
    let is_repeated = script.is_some_and(|script| script.code.to_string() == present.code);
    if let Some(code) = tested_on.filter(|code| !is_repeated && !present.code.starts_with(code)) {
        let runs = short(&present.code);
        let since = present.index;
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
    let begun = Instant::now();
    let elapsed =
        || Some(format!("still trying, after more than {} s", 1u64 << begun.elapsed().as_secs().max(1).ilog2()));
    let details = with_progress(elapsed, || client.try_upgrade_in_detail(&upgrade))?;
    let warnings = trial::warnings(&details, client.report()?.format_level, is_back);
    if flags.dry_run {
        print_line(&trial::shown(&details, &warnings, &what))?;
        if script.is_some() {
            print_line(&format!(
                "To upgrade only from what was tested here, add --tested-on {}",
                short(&present.code)
            ))?;
        }
        // As with `recover --dry-run`, a result that would lose data is a failure.
        return Ok(if warnings.is_empty() && details.report.obstacle.is_none() { Exit::Good } else { Exit::BadLines });
    }
    for line in trial::remarks(&details).iter().chain(&warnings).chain(&trial::sleeping_rooms(&details)) {
        tell!("{}", one_line(line));
    }
    // The cluster refuses an upgrade that has an obstacle, even with --force.
    if !warnings.is_empty() && !flags.force && !is_repeated {
        tell!(
            "not upgraded, because of the warnings above. Correct the code, or see all changes with --dry-run. If they \
             are intended, add --force"
        );
        return Ok(Exit::BadLines);
    }
    let now = request(&client, &upgrade, trial::has_untried_rooms(&details) && !flags.force)?;
    if now.index == present.index {
        return print_answer(&format!("{what}: the cluster already runs it, since index {}", now.index));
    }
    let has_way_back = !now.converted && (can_upgrade || script.is_some());
    let back = if has_way_back { "; `conflux upgrade --back` reverts the upgrade" } else { "" };
    tell!("{what}: the cluster has run it since index {}{back}", now.index);
    match &now.restore_point {
        Some(point) => {
            for line in point.to_string().lines() {
                tell!("{line}");
            }
        }
        None if now.converted => tell!("The upgrade converted the state, and the node knows of no copy from before it"),
        None => {}
    }
    Ok(Exit::Good)
}

/// Asks for the upgrade, and again for as long as the leader's work on the sleeping rooms outlasts the request.
fn request(client: &Client, upgrade: &Upgrade, checks_rooms: bool) -> Result<EditionReport, ClientError> {
    let notice = || client.status().ok()?.notice;
    let progress = || {
        notice()?.split(NOTICES).find(|part| part.starts_with(UPGRADE_IN_PROGRESS)).map(|part| one_line(part).into())
    };
    with_progress(progress, || {
        let mut earlier = notice();
        loop {
            let answer =
                if checks_rooms { client.upgrade_checking_sleeping_rooms(upgrade) } else { client.upgrade(upgrade) };
            if !matches!(answer, Err(ClientError::Lost { .. })) {
                return answer;
            }
            let latest = notice();
            let has_advanced = latest.is_some() && latest != earlier;
            if !has_advanced {
                return answer;
            }
            earlier = latest;
        }
    })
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
