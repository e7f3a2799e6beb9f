//! The fault plan. The seed determines the faults and their timing, but not which node is the leader at the time.

use std::fmt;

use super::kind::Kind;
use super::options::Options;
use super::random::Random;

/// The targets of a fault, among the current members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    /// The current leader.
    Leader,
    /// `count` consecutive members, starting at the one that `lot` selects.
    Lot { count: usize, lot: u64 },
    /// All members.
    All,
}

/// The direction of traffic that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Both,
    /// The targets cannot send, but still receive.
    Out,
    /// The targets cannot receive, but still send.
    In,
}

/// A fault, with its duration if it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL, then a restart.
    Kill { who: Who, hold_ms: u64 },
    /// SIGTERM, then a restart.
    End { who: Who, hold_ms: u64 },
    /// SIGSTOP, then SIGCONT.
    Pause { who: Who, hold_ms: u64 },
    /// With `stall`, connections stay open but carry nothing. Otherwise they are closed, as are new ones.
    Partition { who: Who, way: Way, stall: bool, hold_ms: u64 },
    /// Traffic between the targets and the other nodes is delayed.
    Slow { who: Who, delay_ms: u64, hold_ms: u64 },
    /// A node loses its data. With `rough`, the leader is killed and restarted while the node rejoins.
    Wipe { who: Who, rough: bool },
    /// A node is added, then the target is removed. `rough` is as for `Wipe`.
    Members { who: Who, rough: bool },
    /// Leadership is handed over.
    Transfer,
    /// All members forget the past. With `overlaps`, that is tried once, during another fault.
    Purge { overlaps: bool },
    /// The cluster upgrades to another reducer.
    Upgrade,
    /// A backup is taken. Then all nodes lose their data, the backup is restored, and its effects are released.
    Restore,
    /// Bits flip in the file of sleeping rooms of all nodes but one.
    Damage { spared: Who },
    /// SIGKILL to the redis-server or the relay.
    Server { hold_ms: u64 },
}

impl Fault {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Fault::Kill { .. } => Kind::Kill,
            Fault::End { .. } => Kind::End,
            Fault::Pause { .. } => Kind::Pause,
            Fault::Partition { .. } => Kind::Partition,
            Fault::Slow { .. } => Kind::Slow,
            Fault::Wipe { .. } => Kind::Wipe,
            Fault::Members { .. } => Kind::Members,
            Fault::Transfer => Kind::Transfer,
            Fault::Purge { .. } => Kind::Purge,
            Fault::Upgrade => Kind::Upgrade,
            Fault::Restore => Kind::Restore,
            Fault::Damage { .. } => Kind::Damage,
            Fault::Server { .. } => Kind::Server,
        }
    }

    /// Returns the planned duration, if the fault has one.
    pub(super) fn hold_ms(&self) -> Option<u64> {
        match self {
            Fault::Kill { hold_ms, .. }
            | Fault::End { hold_ms, .. }
            | Fault::Pause { hold_ms, .. }
            | Fault::Partition { hold_ms, .. }
            | Fault::Slow { hold_ms, .. }
            | Fault::Server { hold_ms } => Some(*hold_ms),
            Fault::Wipe { .. }
            | Fault::Members { .. }
            | Fault::Transfer
            | Fault::Purge { .. }
            | Fault::Upgrade
            | Fault::Restore
            | Fault::Damage { .. } => None,
        }
    }
}

/// A fault, and optionally a second one that overlaps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// The pause before the fault.
    pub(super) calm_ms: u64,
    pub(super) fault: Fault,
    /// Starts halfway through the first fault.
    pub(super) meanwhile: Option<Fault>,
}

/// The endless sequence of steps for a seed. A run takes as many as it has time for.
pub(super) struct Plan {
    random: Random,
    nodes: usize,
    faults: Vec<Kind>,
    /// The kinds still to be used before any kind repeats.
    bag: Vec<Kind>,
}

impl Plan {
    pub(super) fn new(options: &Options) -> Plan {
        let faults = options.faults.clone();
        Plan { random: Random::new(options.seed, 0), nodes: options.members(), faults, bag: Vec::new() }
    }

    fn who(&mut self) -> Who {
        let lot = self.random.below(1 << 16);
        let nodes = self.nodes as u64;
        match self.random.below(10) {
            0..4 => Who::Leader,
            4..6 => Who::All,
            _ => Who::Lot { count: 1 + self.random.below(nodes - 1) as usize, lot },
        }
    }

    /// Picks some members, but not all.
    fn side(&mut self) -> Who {
        loop {
            let who = self.who();
            if who != Who::All {
                return who;
            }
        }
    }

    fn one(&mut self) -> Who {
        match self.side() {
            Who::Lot { lot, .. } => Who::Lot { count: 1, lot },
            who => who,
        }
    }

    fn fault(&mut self, kind: Kind) -> Fault {
        match kind {
            Kind::Kill => {
                // Half of the killed nodes restart immediately.
                let hold_ms = if self.random.chance(50) { 0 } else { self.random.within(100..1_500) };
                Fault::Kill { who: self.who(), hold_ms }
            }
            Kind::End => Fault::End { who: self.who(), hold_ms: self.random.below(1_000) },
            Kind::Pause => Fault::Pause { who: self.who(), hold_ms: self.random.within(200..3_000) },
            Kind::Partition => {
                let way = *self.random.pick(&[Way::Both, Way::Both, Way::Out, Way::In]);
                let stall = self.random.chance(50);
                Fault::Partition { who: self.side(), way, stall, hold_ms: self.random.within(500..4_000) }
            }
            Kind::Slow => {
                let delay_ms = self.random.within(5..100);
                Fault::Slow { who: self.side(), delay_ms, hold_ms: self.random.within(1_000..3_000) }
            }
            Kind::Wipe => Fault::Wipe { who: self.one(), rough: self.random.chance(50) },
            Kind::Members => Fault::Members { who: self.one(), rough: self.random.chance(50) },
            Kind::Transfer => Fault::Transfer,
            Kind::Purge => Fault::Purge { overlaps: false },
            Kind::Upgrade => Fault::Upgrade,
            Kind::Restore => Fault::Restore,
            Kind::Damage => Fault::Damage { spared: self.one() },
            Kind::Server => Fault::Server { hold_ms: self.random.below(2_000) },
        }
    }
}

impl Iterator for Plan {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        if self.bag.is_empty() {
            self.bag = self.faults.clone();
            self.random.shuffle(&mut self.bag);
        }
        let kind = self.bag.pop()?;
        let calm_ms = self.random.within(200..1_200);
        let fault = self.fault(kind);
        let lasts = matches!(fault, Fault::Pause { .. } | Fault::Partition { .. } | Fault::Slow { .. });
        let mixes = lasts && self.faults.contains(&Kind::Kill) && self.random.chance(40);
        let meanwhile = mixes.then(|| Fault::Kill { who: self.one(), hold_ms: self.random.below(800) });
        let purges = fault.hold_ms().is_some() && self.faults.contains(&Kind::Purge) && self.random.chance(30);
        Some(Step { calm_ms, fault, meanwhile: meanwhile.or(purges.then_some(Fault::Purge { overlaps: true })) })
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Leader => f.write_str("the leader"),
            Who::All => f.write_str("all"),
            Who::Lot { count, lot } => write!(f, "{count} at random (draw {lot})"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind().word())?;
        match self {
            Fault::Kill { who, .. } | Fault::End { who, .. } | Fault::Pause { who, .. } => write!(f, ": {who}")?,
            Fault::Partition { who, way, stall, .. } => {
                let way = match way {
                    Way::Both => "",
                    Way::Out => ", outgoing only",
                    Way::In => ", incoming only",
                };
                write!(f, ": {who} from the rest, {}{way}", if *stall { "stalled" } else { "cut" })?;
            }
            Fault::Slow { who, delay_ms, .. } => write!(f, ": {who}, by {delay_ms} ms")?,
            Fault::Wipe { who, rough } | Fault::Members { who, rough } => {
                write!(f, ": {who}{}", if *rough { ", and the leader is killed meanwhile" } else { "" })?;
            }
            Fault::Damage { spared } => write!(f, ": all but {spared}")?,
            Fault::Transfer | Fault::Purge { .. } | Fault::Upgrade | Fault::Restore | Fault::Server { .. } => {}
        }
        self.hold_ms().map_or(Ok(()), |hold_ms| write!(f, ", for {hold_ms} ms"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fault)?;
        self.meanwhile.as_ref().map_or(Ok(()), |meanwhile| write!(f, "; meanwhile {meanwhile}"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_seed_determines_the_plan() {
        let plan = |seed| Plan::new(&Options::new(Duration::from_secs(1), seed)).take(50).collect::<Vec<_>>();
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn every_fault_kind_occurs_before_any_repeats() {
        for seed in 0..20 {
            let options = Options::new(Duration::from_secs(1), seed);
            let kinds: BTreeSet<Kind> =
                Plan::new(&options).take(options.faults.len()).map(|step| step.fault.kind()).collect();
            assert_eq!(kinds.into_iter().collect::<Vec<_>>(), options.faults);
        }
    }

    #[test]
    fn faults_fatal_to_the_cluster_are_never_planned() {
        for step in Plan::new(&Options::new(Duration::from_secs(1), 3)).take(2_000) {
            match step.fault {
                Fault::Wipe { who, .. } | Fault::Members { who, .. } => {
                    assert!(matches!(who, Who::Leader | Who::Lot { count: 1, .. }), "{step}");
                }
                Fault::Partition { who, .. } => assert_ne!(who, Who::All, "nothing would be parted"),
                _ => {}
            }
        }
    }
}
