//! Command-line options of `cargo xtask chaos`.

use std::path::PathBuf;
use std::time::Duration;

use super::application::Application;
use super::kind::Kind;
use super::medium::Medium;
use super::weather::Weather;

pub(crate) const HELP: &str = "\
Starts real nodes, injects faults while clients make calls, heals the cluster, and checks what the clients saw. It does so
for one application after another:

  ledger    a container whose state is its log, so that every response is checked. Its clients are callers, readers, two
            browser stores, and three users' pages that move between nodes, sleep and renew their tokens
  effects   the container of docs/guide/effects.md: its open effects grow
  jobs      a queue of mails: its pending jobs and dead letters grow, up to its limit of 1,000
  users     the container of docs/guide/users.md: its 100 seats are booked
  rooms     the container of docs/guide/rooms.md: the number of rooms grows
  cards     examples/cards: the number of tables grows, while people and bots play games
  bank      a container whose calls, timers and views reach other rooms, which sleep, end and are full: the number of
            accounts grows, and their sum must hold in each state and each view
  chat      examples/workspace, with sleeping rooms, server functions and signals: the number of workspaces grows, while the
            bot's model is down and a guest floods the cluster. Then the accounts are erased, and no file may keep their texts

All but the ledger run with --history and --audit. Their faults continue until the collections have grown, drained to empty
and grown again.

Usage: cargo xtask chaos [--apps NAME,...] [--size N] [--minutes N] [--seed N] [--nodes N] [--callers N]
                         [--channel tcp|redis|relay] [--weather calm|far|slow|one-way] [--faults KIND,...]
                         [--learners N] [--rooms-awake N]
                         [--old] [--program FILE] [--keep] [--plan]

  --apps NAME,... run only these applications [all to which the other options apply]
  --size N        how far the collections grow [2000]
  --minutes N     the least time for which each application gets faults; 0.5 is half a minute [1]
  --seed N        determines the fault plan, but not timing or scheduling [a new seed, which is printed]
  --nodes N       the nodes that found the cluster, 3 to 7; one more is added and removed [3]
  --learners N    more nodes, which serve clients without a vote; fewer than --nodes, and at most 7 nodes in all [0]
  --rooms-awake N let the other rooms sleep. For rooms, cards, bank and chat only [16 for bank and chat]
  --callers N     the number of the ledger's clients that make calls, at most 64 [4]
  --channel C     the transport: tcp, or a redis-server or `conflux relay` that is started for the run [tcp]
  --weather W     the network conditions for the whole run [calm]. In any other weather, the leader is killed before each
                  fault, and the other nodes have to serve within 10 s:
                  far        a link takes 45 or 75 ms each way
                  slow       a link carries 1 MB a second, and some actions have 0.9 MB
                  one-way    the leader is not killed: it can send but not receive until the fault is over.
                             With --channel tcp only
  --faults KIND,...
                  inject only these faults [for the ledger, all that apply; for the others, kill, pause, purge, upgrade, restore, damage]:
                  kill       SIGKILL, for one, several or all nodes at once
                  end        SIGTERM
                  pause      SIGSTOP, and SIGCONT a while later
                  partition  links between nodes are cut or stalled, in one or both directions
                  slow       links between nodes are slow
                  wipe       a node is killed, and starts again without its data
                  members    a node is added, and one is removed. For the ledger only, without learners
                  transfer   leadership is handed over
                  purge      all members forget the past, also during other faults
                  upgrade    the cluster upgrades to another script
                  restore    a backup is taken, all nodes lose their data, the backup is restored, and its effects are
                             released. Not for the ledger
                  damage     bits flip in the file of sleeping rooms of all nodes but one. For rooms and chat only, with
                             rooms that sleep
                  server     the redis-server or the relay is killed
  --old           found the cluster with release 0.1.14, and restart nodes with that release or the current build. The
                  release is built from the git history, and needs --channel tcp. No backup is restored. The ledger then
                  restarts all nodes with the current build, raises the format level, and repeats the faults. The chat
                  needs features that the release lacks, and does not run
  --program FILE  test this program instead of target/debug/conflux
  --keep          keep the run's directory even if the run passes
  --plan          print the fault plan and exit

The run fails if a requested fault never happened.
Exit status: 0 passed, 1 a promise was violated, 2 usage error, 130 interrupted.";

/// The options for the run of one application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) application: Application,
    /// How far the application's collections grow.
    pub(crate) size: usize,
    pub(crate) length: Duration,
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    pub(crate) learners: usize,
    pub(crate) rooms_awake: Option<usize>,
    pub(crate) callers: usize,
    pub(crate) medium: Medium,
    pub(crate) weather: Weather,
    /// Not empty, and without duplicates.
    pub(crate) faults: Vec<Kind>,
    /// Whether the previous release founds the cluster.
    pub(crate) old: bool,
    pub(crate) program: Option<PathBuf>,
    pub(crate) keep: bool,
    pub(crate) plan: bool,
}

const NODES_MAX: usize = 7;
const CALLERS_MAX: usize = 64;
const MINUTES_MAX: f64 = 24.0 * 60.0;
const SIZE: usize = 2_000;
const SIZE_MAX: usize = 50_000;

/// The default of `--rooms-awake` for the bank and the chat.
const ROOMS_AWAKE: usize = 16;

/// The default faults of all applications but the ledger.
const APPLICATION_FAULTS: [Kind; 6] =
    [Kind::Kill, Kind::Pause, Kind::Purge, Kind::Upgrade, Kind::Restore, Kind::Damage];

impl Options {
    /// Returns the default options for the ledger, with the given length and seed.
    pub(crate) fn new(length: Duration, seed: u64) -> Options {
        let mut options = Options {
            application: Application::Ledger,
            size: SIZE,
            length,
            seed,
            nodes: 3,
            learners: 0,
            rooms_awake: None,
            callers: 4,
            medium: Medium::Tcp,
            weather: Weather::Calm,
            faults: Vec::new(),
            old: false,
            program: None,
            keep: false,
            plan: false,
        };
        options.faults = options.applicable(None);
        options
    }

    /// Parses the arguments after `chaos`, and returns the options of each run.
    pub(crate) fn parse(words: &[&str]) -> Result<Vec<Options>, String> {
        let mut options = Options::new(Duration::from_secs(60), fresh_seed());
        let mut faults = None;
        let mut applications = None;
        let mut size = None;
        let mut words = words.iter();
        while let Some(&word) = words.next() {
            let (name, inline) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let mut value = || inline.or_else(|| words.next().copied()).ok_or_else(|| format!("{name} needs a value"));
            match name {
                "--keep" if inline.is_none() => options.keep = true,
                "--plan" if inline.is_none() => options.plan = true,
                "--old" if inline.is_none() => options.old = true,
                "--apps" => applications = Some(value()?.split(',').map(Application::parse).collect::<Result<_, _>>()?),
                "--size" => size = Some(value()?),
                "--minutes" => options.length = minutes(value()?)?,
                "--seed" => {
                    let value = value()?;
                    options.seed = value.parse().map_err(|_| format!("--seed must be a number, not {value:?}"))?;
                }
                "--nodes" => options.nodes = count(name, value()?, 3, NODES_MAX)?,
                "--learners" => options.learners = count(name, value()?, 0, NODES_MAX - 3)?,
                "--rooms-awake" => options.rooms_awake = Some(count(name, value()?, 1, SIZE_MAX)?),
                "--callers" => options.callers = count(name, value()?, 1, CALLERS_MAX)?,
                "--weather" => options.weather = Weather::parse(value()?)?,
                "--channel" => options.medium = Medium::parse(value()?)?,
                "--faults" => faults = Some(value()?),
                "--program" => options.program = Some(value()?.into()),
                _ => return Err(format!("unknown option {word:?}")),
            }
        }
        if options.weather == Weather::OneWay && options.medium != Medium::Tcp {
            return Err(format!(
                "--weather one-way needs --channel tcp: with {}, a node has one connection for both directions",
                options.medium.word()
            ));
        }
        if options.old && options.medium != Medium::Tcp {
            return Err("--old needs --channel tcp".to_owned());
        }
        if options.members() > NODES_MAX {
            return Err(format!(
                "--nodes and --learners must add up to at most {NODES_MAX}, not {}",
                options.members()
            ));
        }
        if options.learners >= options.nodes {
            return Err(format!(
                "--learners must be below --nodes, which is {}, not {}",
                options.nodes, options.learners
            ));
        }
        options.size = size.map_or(Ok(SIZE), |size| count("--size", size, 4, SIZE_MAX))?;
        let faults = faults.map(|words| words.split(',').map(|word| Kind::parse(word, options.medium)).collect());
        let faults: Option<Vec<Kind>> = faults.transpose()?;
        options.runs(applications, faults.as_deref())
    }

    /// Returns the options for each application. Fails if a named application or fault would be left out.
    fn runs(&self, named: Option<Vec<Application>>, faults: Option<&[Kind]>) -> Result<Vec<Options>, String> {
        let mut runs = Vec::new();
        for &application in named.as_deref().unwrap_or(&Application::ALL) {
            let mut run = Options { application, ..self.clone() };
            let reaches_rooms = matches!(application, Application::Bank | Application::Chat);
            run.rooms_awake = run.rooms_awake.or(reaches_rooms.then_some(ROOMS_AWAKE));
            run.faults = run.applicable(faults);
            let can_sleep = run.rooms_awake.is_none() || application.has_rooms();
            // The last release has no lookups.
            let is_too_new = self.old && application == Application::Chat;
            if !run.faults.is_empty() && can_sleep && !is_too_new {
                runs.push(run);
            } else if named.is_some() {
                return Err(format!(
                    "--apps {} cannot run with these faults, --rooms-awake or --old",
                    application.word()
                ));
            }
        }
        match faults.into_iter().flatten().find(|kind| !runs.iter().any(|run| run.faults.contains(kind))) {
            Some(kind) => Err(format!("--faults {} does not apply to these applications, or to --old", kind.word())),
            None => Ok(runs),
        }
    }

    /// Returns those of the `named` faults, or else of the default ones, that this run can have.
    fn applicable(&self, named: Option<&[Kind]>) -> Vec<Kind> {
        let is_ledger = self.application == Application::Ledger;
        let is_wanted =
            |kind: &Kind| named.map_or(is_ledger || APPLICATION_FAULTS.contains(kind), |it| it.contains(kind));
        let applies = |kind: &Kind| match kind {
            // The players know only the founders.
            Kind::Members => is_ledger && self.learners == 0,
            // The ledger's checks need one history. A restored cluster has the current build's format level.
            Kind::Restore => !is_ledger && !self.old,
            Kind::Damage => {
                let has_key = matches!(self.application, Application::Rooms | Application::Chat);
                has_key && self.rooms_awake.is_some()
            }
            _ => true,
        };
        Kind::of(self.medium).into_iter().filter(is_wanted).filter(applies).collect()
    }

    /// Returns the number of nodes that start together.
    pub(super) fn members(&self) -> usize {
        self.nodes + self.learners
    }
}

fn minutes(value: &str) -> Result<Duration, String> {
    match value.parse::<f64>() {
        Ok(minutes) if minutes > 0.0 && minutes <= MINUTES_MAX => Ok(Duration::from_secs_f64(minutes * 60.0)),
        _ => Err(format!("--minutes must be a number above 0 and at most {MINUTES_MAX}, not {value:?}")),
    }
}

fn count(name: &str, value: &str, min: usize, max: usize) -> Result<usize, String> {
    match value.parse() {
        Ok(count) if (min..=max).contains(&count) => Ok(count),
        _ => Err(format!("{name} must be a number from {min} to {max}, not {value:?}")),
    }
}

fn fresh_seed() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    // Keep it short, because people retype it.
    now.as_nanos() as u64 % 1_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_in_both_forms() {
        let words = ["--minutes", "0.5", "--seed=7", "--nodes", "5", "--channel=relay", "--faults", "wipe,kill,wipe"];
        let options = Options::parse(&words).expect("they are good").remove(0);
        assert_eq!((options.length, options.seed, options.nodes), (Duration::from_secs(30), 7, 5));
        assert_eq!((options.medium, options.faults), (Medium::Relay, vec![Kind::Kill, Kind::Wipe]));
    }

    #[test]
    fn each_application_gets_the_faults_that_apply() {
        let runs = |words: &[&str]| -> Vec<(&str, Vec<Kind>)> {
            let runs = Options::parse(words).expect("they are good");
            runs.into_iter().map(|run| (run.application.word(), run.faults)).collect()
        };
        let all = runs(&[]);
        assert_eq!((all.len(), all[0].1.len()), (8, 10));
        assert!(all[1..7].iter().all(|(_, faults)| *faults == APPLICATION_FAULTS[..5]), "{all:?}");
        assert_eq!(all[7], ("chat", APPLICATION_FAULTS.into()));
        let some = runs(&["--apps", "ledger,cards", "--faults", "members,restore"]);
        assert_eq!(some, [("ledger", vec![Kind::Members]), ("cards", vec![Kind::Restore])]);
        let old = runs(&["--old"]);
        assert_eq!((old.len(), &old[0]), (7, &all[0]));
        assert!(old[1..7].iter().all(|(_, faults)| *faults == APPLICATION_FAULTS[..4]), "{old:?}");
    }

    #[test]
    fn errors_name_the_invalid_option() {
        let error = |words: &[&str]| Options::parse(words).expect_err("it is wrong");
        assert_eq!(error(&["--minutes"]), "--minutes needs a value");
        assert!(error(&["--minutes", "-1"]).contains("\"-1\""));
        assert!(error(&["--nodes", "2"]).contains("from 3 to 7"));
        assert!(error(&["--channel", "udp"]).contains("tcp, redis or relay"));
        assert!(error(&["--faults", "server"]).contains("tcp"));
        assert!(error(&["--faults", "flood"]).contains("kill, end, pause"));
        assert!(error(&["--weather", "rain"]).contains("calm, far, slow or one-way"));
        assert!(error(&["--channel", "relay", "--old"]).contains("--channel tcp"));
        assert!(error(&["--channel", "relay", "--weather", "one-way"]).contains("--channel tcp"));
        assert!(error(&["--apps", "chat", "--old"]).contains("--apps chat cannot run"));
        assert!(error(&["--apps", "chess"]).contains("ledger, effects"));
        assert!(error(&["--apps", "ledger", "--faults", "kill,restore"]).contains("--faults restore does not apply"));
        assert_eq!(error(&["--keep=1"]), "unknown option \"--keep=1\"");
    }
}
