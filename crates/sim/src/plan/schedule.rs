//! The schedule of a run: all its faults and requests ("asks"). It is drawn from the seed before the run begins, so
//! parts can be removed without changing the rest.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use conflux::Random;

use crate::NODES_MAX;
use crate::base::display::counted;
use crate::base::random::{chance, pick, within};
use crate::plan::fault::{Fault, FaultKind};

/// The session lifetime in runs with short sessions. Deadlines are at most a quarter of it.
pub(crate) const SHORT_SESSION: Duration = Duration::from_secs(8);
/// How long a caller-chosen request id is remembered in runs with short sessions. Retries last at most [`RETRY_MAX`]
/// plus one deadline.
pub(crate) const SHORT_CHOSEN_ID: Duration = Duration::from_secs(14);
/// The maximum time from an id's first attempt to a retry, unless the caller states the time of the first attempt.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(6);
/// A call with more padding bytes than this counts as huge.
pub(crate) const HUGE: u32 = 1 << 15;
/// The minimum number of method calls per simulated minute.
const PERFORMS_MIN: usize = 1_000;
/// A value for `Settings::history` that exceeds the number of actions in any run. A subscriber then misses actions only
/// if its node loads a snapshot.
pub(crate) const HISTORY_LONG: usize = 65_536;

/// The cluster settings of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The number of founding nodes, all of which vote.
    pub nodes: usize,
    /// Whether the founding nodes are configured with each other's names instead of only the cluster size.
    pub named: bool,
    /// How long calls and faults continue.
    pub length: Duration,
    /// Whether logs and snapshots are kept in memory instead of in simulated files. They still survive a restart, but
    /// not the loss of the disk.
    pub in_memory: bool,
    /// How long a disk takes for a write and its sync.
    pub disk_latency: Duration,
    /// The number of batches and the number of bytes above which the log is compacted into a snapshot.
    pub compaction: (usize, usize),
    /// How many recent actions a node keeps for subscribers that fall behind.
    pub history: usize,
    /// Whether sessions, by which the cluster orders and deduplicates a node's calls, are short enough to expire during
    /// the run.
    pub short_sessions: bool,
    /// The number of actions between comparisons of the nodes' states.
    pub digest_every: u64,
    /// The maximum number of calls in flight per node.
    pub in_flight_max: usize,
    /// The number of filler bytes in snapshots.
    pub ballast: usize,
    /// The minimum and maximum election timeout in milliseconds.
    pub election_ms: (u64, u64),
    /// The heartbeat interval in milliseconds.
    pub heartbeat_ms: u64,
}

impl Settings {
    /// Returns the largest minority of the nodes, which is how many may lose their disks at once.
    pub(crate) fn minority(&self) -> usize {
        (self.nodes - 1) / 2
    }

    /// The longest timeout that a call can have.
    pub(crate) fn patience_max(&self) -> Duration {
        if self.short_sessions { SHORT_SESSION / 4 } else { Duration::from_secs(4) }
    }

    /// The default deadline, which also applies to reads.
    pub(crate) fn deadline(&self) -> Duration {
        self.patience_max() / 2
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { nodes, disk_latency, compaction: (batches, bytes), history, digest_every, .. } = self;
        let election_ms = &self.election_ms;
        let heartbeat_ms = self.heartbeat_ms;
        let founded = if self.named { "name" } else { "number" };
        write!(f, "{}, founders by {founded}", counted(*nodes, "node"))?;
        match self.in_memory {
            true => f.write_str("; disks in memory")?,
            false => write!(f, "; disks that take {disk_latency:?} for a write")?,
        }
        write!(f, "; logs that are cut after {batches} batches or {bytes} bytes")?;
        write!(f, "; {history} actions held for subscribers; states compared every {digest_every} actions")?;
        write!(f, "; elections after {} to {} ms, heartbeats every {heartbeat_ms} ms", election_ms.0, election_ms.1)?;
        write!(f, "; {} calls under way at most", self.in_flight_max)?;
        if self.short_sessions {
            write!(f, "; sessions that expire after {SHORT_SESSION:?}")?;
        }
        if self.ballast > 0 {
            write!(f, "; snapshots of {} bytes more", self.ballast)?;
        }
        Ok(())
    }
}

/// The operation that a caller runs on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Calls a method and waits for the answer.
    Perform,
    /// Calls a method, waits for its predicted effect before the commit, and then for the answer.
    Propose,
    /// Calls a method, and drops the future after polling it once.
    Drop,
    /// Runs a linearizable read.
    Read,
    /// Reads the provisional state: the committed state plus the uncommitted actions in the node's log.
    Look,
}

impl Deed {
    fn performs(self) -> bool {
        matches!(self, Deed::Perform | Deed::Propose | Deed::Drop)
    }
}

/// A request that a simulated caller makes on a node: a method call or a read.
#[derive(Clone, Debug, PartialEq)]
pub struct Ask {
    /// The target node. If it is down, the next node that is up is used.
    pub node: usize,
    /// The operation.
    pub deed: Deed,
    /// How long the caller waits for the answer to a method call.
    pub patience: Duration,
    /// Whether the caller chooses the request id.
    pub chosen: bool,
    /// The number of filler bytes in the call.
    pub padding: u32,
    /// The seed for random choices made while the request runs.
    pub seed: u64,
}

/// A scheduled fault or request.
#[derive(Clone, Debug, PartialEq)]
pub struct Timed<T> {
    /// The position in the full schedule's list of faults or requests.
    pub number: usize,
    /// The time since the start of the run.
    pub at: Duration,
    /// The fault or request.
    pub what: T,
}

/// The settings, faults and requests of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// The seed of the schedule and of all random choices during the run.
    pub seed: u64,
    /// The cluster settings.
    pub settings: Settings,
    /// The faults, in chronological order.
    pub faults: Vec<Timed<Fault>>,
    /// The requests, in chronological order.
    pub asks: Vec<Timed<Ask>>,
}

/// The parameters for drawing a schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct Wanted {
    /// The number of nodes, or `None` to draw it from the seed.
    pub nodes: Option<usize>,
    /// How long calls and faults continue.
    pub length: Duration,
    /// The kinds of faults that may occur.
    pub faults: Vec<FaultKind>,
}

impl Default for Wanted {
    fn default() -> Self {
        Wanted { nodes: None, length: Duration::from_secs(60), faults: FaultKind::ALL.to_vec() }
    }
}

impl Schedule {
    /// Draws the schedule for a seed.
    #[must_use]
    pub fn draw(seed: u64, wanted: &Wanted) -> Schedule {
        let mut random = Random::new(seed ^ 0x5c4e_d01e);
        let settings = draw_settings(seed, wanted, &mut Random::new(random.next_u64()));
        let faults = draw_faults(&settings, &wanted.faults, &mut Random::new(random.next_u64()));
        let asks = draw_asks(&settings, &mut Random::new(random.next_u64()));
        let faults = with_joins(faults, &settings, &wanted.faults, &mut Random::new(random.next_u64()));
        Schedule { seed, settings, faults, asks }
    }

    /// Checks that this schedule contains everything that `kept` selects.
    ///
    /// # Errors
    /// Returns a description of the selection that is out of range.
    pub fn has(&self, kept: &Kept) -> Result<(), String> {
        if let Some(nodes) = kept.nodes.filter(|nodes| *nodes > self.settings.nodes) {
            return Err(format!("nodes={nodes}, but the schedule has {}", self.settings.nodes));
        }
        let lists = [("faults", &kept.faults, self.faults.len()), ("asks", &kept.asks, self.asks.len())];
        for (what, numbers, count) in lists {
            let end = numbers.as_ref().and_then(|numbers| numbers.0.iter().map(|range| range.end).max());
            if let Some(end) = end.filter(|end| *end > count) {
                let there = match count {
                    0 => "none".to_owned(),
                    count => format!("only 0 to {}", count - 1),
                };
                return Err(format!("{what} includes {}, but the schedule has {there}", end - 1));
            }
        }
        Ok(())
    }

    /// Returns the part of the schedule that `kept` selects.
    #[must_use]
    pub fn keep(&self, kept: &Kept) -> Schedule {
        let mut schedule = self.clone();
        schedule.settings.nodes = kept.nodes.unwrap_or(self.settings.nodes).min(self.settings.nodes);
        let nodes = schedule.settings.nodes;
        schedule.faults.retain(|fault| {
            kept.faults.as_ref().is_none_or(|kept| kept.contains(fault.number))
                && fault.what.node < nodes
                && fault.what.other < nodes.max(2)
        });
        schedule.asks.retain(|ask| kept.asks.as_ref().is_none_or(|kept| kept.contains(ask.number)));
        for ask in &mut schedule.asks {
            ask.what.node %= nodes;
        }
        schedule
    }
}

const PADDING_MAX: u64 = 3000;

fn draw_settings(seed: u64, wanted: &Wanted, random: &mut Random) -> Settings {
    // Too important to leave to randomness: some seeds always test session expiry, and others snapshots.
    let short_sessions = seed % 4 == 1;
    let snapshots = seed % 4 == 2;
    let (election_ms, heartbeat_ms) = pick(random, &[((300, 500), 50), ((300, 500), 50), ((150, 280), 20)]);
    let nodes = pick(random, &[3, 3, 3, 3, 3, 3, 5, 5, 4, 2, 1]);
    Settings {
        nodes: wanted.nodes.unwrap_or(nodes),
        // With only a cluster size, fewer than twice that many nodes may start before the cluster has formed.
        named: wanted.nodes.unwrap_or(nodes) < 3 || chance(random, 40),
        length: wanted.length,
        in_memory: chance(random, 20),
        disk_latency: Duration::from_millis(pick(random, &[0, 1, 1, 3])),
        compaction: match snapshots {
            true => pick(random, &[(16, 64 * 1024), (4, 64 * 1024), (2, 1024), (10_000, 4096)]),
            false => pick(random, &[(8_192, 16 << 20), (64, 1 << 20), (16, 64 * 1024)]),
        },
        history: if snapshots { HISTORY_LONG } else { pick(random, &[0, 4, 64, HISTORY_LONG]) },
        short_sessions,
        digest_every: if chance(random, 60) { 1 + random.below(20) } else { 1000 },
        in_flight_max: pick(random, &[65_536, 65_536, 65_536, 8]),
        ballast: pick(random, &[0, 0, 0, 600 * 1024]),
        election_ms,
        heartbeat_ms,
    }
}

fn draw_faults(settings: &Settings, kinds: &[FaultKind], random: &mut Random) -> Vec<Timed<Fault>> {
    let mut faults = Vec::new();
    if kinds.iter().all(|kind| *kind == FaultKind::Join) {
        return faults;
    }
    // Use a subset of the kinds, each more often. With all kinds at once, they would disturb each other.
    let kinds: Vec<FaultKind> = kinds.iter().copied().filter(|kind| *kind != FaultKind::Join).collect();
    let some: Vec<FaultKind> = kinds.iter().copied().filter(|_| chance(random, 40)).collect();
    let some = if some.is_empty() { vec![pick(random, &kinds)] } else { some };
    let calm_ms = pick(random, &[200..1500, 500..3000, 1000..6000]);
    let mut at = within(random, &(0..3000));
    let end = settings.length.as_millis() as u64;
    while at < end {
        let fault = Fault::draw(pick(random, &some), settings.nodes, random);
        faults.push(Timed { number: faults.len(), at: Duration::from_millis(at), what: fault });
        at += within(random, &calm_ms);
    }
    faults
}

/// Adds `Join` faults to some runs. They are far apart, because only one extra node can join at a time.
fn with_joins(
    mut faults: Vec<Timed<Fault>>,
    settings: &Settings,
    kinds: &[FaultKind],
    random: &mut Random,
) -> Vec<Timed<Fault>> {
    let only = kinds.len() == 1;
    if !kinds.contains(&FaultKind::Join) || !(only || chance(random, 30)) {
        return faults;
    }
    let mut at = within(random, &(1_000..20_000));
    while at < settings.length.as_millis() as u64 {
        let what = Fault::draw(FaultKind::Join, settings.nodes, random);
        faults.push(Timed { number: 0, at: Duration::from_millis(at), what });
        at += within(random, &(10_000..40_000));
    }
    faults.sort_by_key(|fault| fault.at);
    for (number, fault) in faults.iter_mut().enumerate() {
        fault.number = number;
    }
    faults
}

fn draw_asks(settings: &Settings, random: &mut Random) -> Vec<Timed<Ask>> {
    let mut asks = Vec::new();
    let pause_ms = pick(random, &[5..50, 14..70, 25..60]);
    let patience_max = settings.patience_max().as_millis() as u64;
    let mut at = 0;
    let end = settings.length.as_millis() as u64;
    while at < end {
        let burst = if chance(random, 3) { 1 + random.below(20) } else { 1 };
        let node = random.below(settings.nodes as u64) as usize;
        for _ in 0..burst {
            let deed = match random.below(100) {
                0..8 => Deed::Propose,
                8..12 => Deed::Drop,
                12..16 => Deed::Read,
                16..20 => Deed::Look,
                _ => Deed::Perform,
            };
            let patience = match random.below(10) {
                0 => 1 + random.below(20),
                1..=3 => 20 + random.below(300),
                _ => 300 + random.below(patience_max - 300),
            };
            let padding = if chance(random, 3) { random.below(PADDING_MAX) as u32 } else { 0 };
            let ask = Ask {
                node,
                deed,
                patience: Duration::from_millis(patience),
                chosen: chance(random, 20),
                padding,
                seed: random.next_u64(),
            };
            asks.push(Timed { number: asks.len(), at: Duration::from_millis(at), what: ask });
        }
        // Occasionally pause all calls long enough for sessions to expire.
        at += if settings.short_sessions && random.below(1000) < 2 { 9_000 } else { within(random, &pause_ms) };
    }
    fill(&mut asks, settings, random);
    asks
}

/// Adds method calls until the schedule has at least `PERFORMS_MIN` per minute.
fn fill(asks: &mut Vec<Timed<Ask>>, settings: &Settings, random: &mut Random) {
    let performs = |asks: &[Timed<Ask>]| asks.iter().filter(|ask| ask.what.deed.performs()).count();
    let wanted = PERFORMS_MIN * settings.length.as_millis() as usize / 60_000;
    let there = asks.len();
    for _ in performs(asks)..wanted {
        // Reuse the time of an existing request, to preserve deliberate pauses.
        let like = asks[random.below(there as u64) as usize].clone();
        let node = random.below(settings.nodes as u64) as usize;
        let what = Ask { node, deed: Deed::Perform, padding: 0, seed: random.next_u64(), ..like.what };
        asks.push(Timed { number: 0, at: like.at, what });
    }
    asks.sort_by_key(|ask| ask.at);
    for (number, ask) in asks.iter_mut().enumerate() {
        ask.number = number;
    }
}

/// A set of numbers, stored as ranges and written like `0-3,7`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbers(Vec<Range<usize>>);

impl Numbers {
    /// Collects numbers that are in ascending order.
    #[must_use]
    pub fn of(numbers: impl IntoIterator<Item = usize>) -> Numbers {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for number in numbers {
            match ranges.last_mut() {
                Some(last) if last.end == number => last.end += 1,
                _ => ranges.push(number..number + 1),
            }
        }
        Numbers(ranges)
    }

    fn contains(&self, number: usize) -> bool {
        self.0.iter().any(|range| range.contains(&number))
    }
}

impl fmt::Display for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, range) in self.0.iter().enumerate() {
            f.write_str(if at > 0 { "," } else { "" })?;
            match range.len() {
                1 => write!(f, "{}", range.start)?,
                _ => write!(f, "{}-{}", range.start, range.end - 1)?,
            }
        }
        Ok(())
    }
}

impl FromStr for Numbers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| text.parse::<usize>().map_err(|_| format!("{text:?} is not a number or a range"));
        let range = |text: &str| match text.split_once('-') {
            Some((from, to)) => match number(from)?..number(to)?.saturating_add(1) {
                range if range.is_empty() => {
                    Err(format!("{text:?} is in descending order: a range is FROM-TO, as in 3-9"))
                }
                range => Ok(range),
            },
            None => number(text).map(|one| one..one.saturating_add(1)),
        };
        // The empty set is written as the empty string.
        if text.is_empty() {
            return Ok(Numbers::default());
        }
        text.split(',').map(range).collect::<Result<_, _>>().map(Numbers)
    }
}

/// Selects part of a schedule. A field that is `None` keeps everything. Written like `nodes=3;faults=0-3,7;asks=12`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// The number of nodes to keep.
    pub nodes: Option<usize>,
    /// The numbers of the faults to keep.
    pub faults: Option<Numbers>,
    /// The numbers of the requests to keep.
    pub asks: Option<Numbers>,
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.nodes.map(|nodes| format!("nodes={nodes}")),
            self.faults.as_ref().map(|faults| format!("faults={faults}")),
            self.asks.as_ref().map(|asks| format!("asks={asks}")),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(";"))
    }
}

impl FromStr for Kept {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut kept = Kept::default();
        for part in text.split(';').filter(|part| !part.is_empty()) {
            match part.split_once('=') {
                Some(("nodes", nodes)) => match nodes.parse() {
                    Ok(nodes @ 1..=NODES_MAX) => kept.nodes = Some(nodes),
                    _ => return Err(format!("nodes must be 1 to {NODES_MAX}, not {nodes:?}")),
                },
                Some(("faults", faults)) => kept.faults = Some(faults.parse()?),
                Some(("asks", asks)) => kept.asks = Some(asks.parse()?),
                _ => return Err(format!("{part:?} is not nodes=N, faults=LIST or asks=LIST")),
            }
        }
        Ok(kept)
    }
}

/// The first id of the calls made after the faults have ended, which are not part of the schedule.
pub(crate) const TAGS_AT_THE_END: u64 = 10_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_selection_round_trips() {
        for text in ["", "nodes=3", "faults=0-3,7;asks=12", "nodes=2;faults=;asks=0-1"] {
            let kept: Kept = text.parse().expect("it is well written");
            assert_eq!(kept.to_string(), text);
        }
        for text in ["nodes=0", "nodes=x", "asks=3-", "faults", "more=1", "asks=1-2-3", "asks=9-3", "asks=1,,2"] {
            assert!(text.parse::<Kept>().is_err(), "{text}");
        }
        assert_eq!(Numbers::of([0, 1, 2, 3, 7]).to_string(), "0-3,7");
    }

    #[test]
    fn a_selection_outside_the_schedule_is_refused() {
        let whole = Schedule::draw(7, &Wanted { nodes: Some(3), ..Wanted::default() });
        let faults = whole.faults.len();
        let asks = whole.asks.len();
        for text in ["", "nodes=3", "nodes=1;faults=;asks=", &format!("faults=0-{};asks={}", faults - 1, asks - 1)] {
            assert_eq!(whole.has(&text.parse().expect("it is well written")), Ok(()), "{text}");
        }
        for text in ["nodes=4", &format!("faults={faults}"), &format!("asks=1-3,{asks}")] {
            assert!(whole.has(&text.parse().expect("it is well written")).is_err(), "{text}");
        }
    }

    #[test]
    fn shrinking_keeps_the_remaining_steps_unchanged() {
        let whole = Schedule::draw(7, &Wanted { nodes: Some(5), ..Wanted::default() });
        let part = whole.keep(&Kept { nodes: Some(3), faults: Some(Numbers::of([1, 2])), asks: None });
        assert!(part.faults.iter().all(|fault| whole.faults.contains(fault)));
        assert_eq!(part.asks.len(), whole.asks.len());
        assert!(part.asks.iter().all(|ask| ask.what.node < 3));
    }
}
