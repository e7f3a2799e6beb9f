//! Reports the effects that the nodes of `dev` cannot send.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::ROOM_EFFECT;
use conflux::text::one_line;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::local_cluster::Cluster;
use crate::ui::quote::quoted;

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct StuckEffects {
    ticks: Interval,
    /// The kinds that were reported. A kind with a webhook is reported again if it recovers and then fails again.
    reported: BTreeSet<String>,
}

impl StuckEffects {
    pub(crate) fn new() -> StuckEffects {
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        StuckEffects { ticks, reported: BTreeSet::new() }
    }

    /// Waits until it is time to call [`news`](Self::news) again.
    pub(crate) async fn due(&mut self) {
        self.ticks.tick().await;
    }

    /// Returns a message for each kind of effect that became stuck since the last call.
    pub(crate) fn news(&mut self, cluster: &Cluster) -> Vec<String> {
        let mut messages = Vec::new();
        let mut stuck = BTreeSet::new();
        let can_run = |kind: &str| cluster.has_webhook(kind) || kind == ROOM_EFFECT && cluster.has_rooms();
        for effects in cluster.living().flat_map(|node| node.metrics().effects) {
            let Some(problem) = effects.problem else { continue };
            let kind = effects.kind;
            stuck.insert(kind.clone());
            if !self.reported.insert(kind.clone()) {
                continue;
            }
            let why = match effects.lacks_receiver && !can_run(&kind) {
                true => format!("to send them, restart `dev` with --effect {}", quoted(&format!("{kind}=URL"))),
                false => problem,
            };
            messages.push(format!("effects of the kind {kind:?} are stuck: {}", one_line(&why)));
        }
        self.reported.retain(|kind| stuck.contains(kind) || !can_run(kind));
        messages
    }
}
