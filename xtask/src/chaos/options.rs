//! Command-line options of `cargo xtask chaos`.

use std::time::Duration;

use super::kind::Kind;
use super::medium::Medium;
use super::weather::Weather;

pub(crate) const HELP: &str = "\
Starts real nodes, injects faults while clients make calls, heals the cluster, and checks every response. Two of the
clients are browser stores that run in Node, one on a socket and one on HTTP; their states are checked, too. Three more
are users' pages, which move between nodes, sleep, renew their tokens and try an internal method.

Usage: cargo xtask chaos [--minutes N] [--seed N] [--nodes N] [--callers N] [--channel tcp|redis|relay]
                         [--weather calm|far|slow|one-way] [--faults KIND,...] [--old | --oldest] [--keep] [--plan]

  --minutes N     how long to inject faults; 0.5 is half a minute [1]
  --seed N        determines the fault plan, but not timing or scheduling [a new seed, which is printed]
  --nodes N       the nodes that found the cluster, 3 to 7; one more is added and removed [3]
  --callers N     the number of clients that make calls, at most 64 [4]
  --channel C     the transport: tcp, or a redis-server or `conflux relay` that is started for the run [tcp]
  --weather W     the network conditions for the whole run [calm]. In any other weather, the leader is killed before each
                  fault, and the other nodes have to serve within 10 s:
                  far        a link takes 45 or 75 ms each way
                  slow       a link carries 1 MB a second, and some actions have 0.9 MB
                  one-way    the leader is not killed: it can send but not receive until the fault is over.
                             With --channel tcp only
  --faults KIND,...
                  inject only these faults [all that apply to the channel]:
                  kill       SIGKILL, for one, several or all nodes at once
                  end        SIGTERM
                  pause      SIGSTOP, and SIGCONT a while later
                  partition  links between nodes are cut or stalled, in one or both directions
                  slow       links between nodes are slow
                  wipe       a node is killed, and starts again without its data
                  members    a node is added, and one is removed
                  transfer   leadership is handed over
                  upgrade    the cluster upgrades to another reducer, while the stores keep the first. Not with --old
                  server     the redis-server or the relay is killed
  --old           found the cluster with the last release, and restart nodes with that release or the current build.
                  Then restart all with the current build, raise the format level, and repeat the faults.
                  The run has no users. With --channel tcp only
  --oldest        like --old, but with the first release, and without raising the level
  --keep          keep the run's directory even if the run passes
  --plan          print the fault plan and exit

The run fails if a requested fault never happened.
Exit status: 0 passed, 1 a promise was violated, 2 usage error, 130 interrupted.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) length: Duration,
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    pub(crate) callers: usize,
    pub(crate) medium: Medium,
    pub(crate) weather: Weather,
    /// Not empty, and without duplicates.
    pub(crate) faults: Vec<Kind>,
    pub(crate) old: bool,
    /// With `old`: the first release instead of the last.
    pub(crate) oldest: bool,
    pub(crate) keep: bool,
    pub(crate) plan: bool,
}

const NODES_MAX: usize = 7;
const CALLERS_MAX: usize = 64;
const MINUTES_MAX: f64 = 24.0 * 60.0;

impl Options {
    /// Returns the default options with the given length and seed.
    pub(crate) fn new(length: Duration, seed: u64) -> Options {
        let faults = Kind::of(Medium::Tcp);
        let (medium, weather) = (Medium::Tcp, Weather::Calm);
        Options {
            length,
            seed,
            nodes: 3,
            callers: 4,
            medium,
            weather,
            faults,
            old: false,
            oldest: false,
            keep: false,
            plan: false,
        }
    }

    /// Parses the arguments after `chaos`.
    pub(crate) fn parse(words: &[&str]) -> Result<Options, String> {
        let mut options = Options::new(Duration::from_secs(60), fresh_seed());
        let mut faults = None;
        let mut words = words.iter();
        while let Some(&word) = words.next() {
            let (name, inline) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let mut value = || inline.or_else(|| words.next().copied()).ok_or_else(|| format!("{name} needs a value"));
            match name {
                "--old" if inline.is_none() => options.old = true,
                "--oldest" if inline.is_none() => (options.old, options.oldest) = (true, true),
                "--keep" if inline.is_none() => options.keep = true,
                "--plan" if inline.is_none() => options.plan = true,
                "--minutes" => options.length = minutes(value()?)?,
                "--seed" => {
                    let value = value()?;
                    options.seed = value.parse().map_err(|_| format!("--seed must be a number, not {value:?}"))?;
                }
                "--nodes" => options.nodes = count(name, value()?, 3, NODES_MAX)?,
                "--callers" => options.callers = count(name, value()?, 1, CALLERS_MAX)?,
                "--weather" => options.weather = Weather::parse(value()?)?,
                "--channel" => options.medium = Medium::parse(value()?)?,
                "--faults" => faults = Some(value()?),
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
            return Err("--old needs --channel tcp".into());
        }
        options.faults = Kind::of(options.medium);
        if let Some(words) = faults {
            options.faults =
                words.split(',').map(|word| Kind::parse(word, options.medium)).collect::<Result<_, _>>()?;
            options.faults.sort_unstable();
            options.faults.dedup();
        }
        if options.old {
            if faults.is_some() && options.faults.contains(&Kind::Upgrade) {
                return Err("--old excludes --faults upgrade: an upgrade may raise the format level".into());
            }
            options.faults.retain(|kind| *kind != Kind::Upgrade);
        }
        Ok(options)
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
        let options = Options::parse(&words).expect("they are good");
        assert_eq!((options.length, options.seed, options.nodes), (Duration::from_secs(30), 7, 5));
        assert_eq!((options.medium, options.faults), (Medium::Relay, vec![Kind::Kill, Kind::Wipe]));
    }

    #[test]
    fn what_is_wrong_is_named() {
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
        assert_eq!(error(&["--keep=1"]), "unknown option \"--keep=1\"");
    }
}
