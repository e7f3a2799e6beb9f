//! Simulated subscribers. Each resumes from its last index when its node restarts, or on another node.

use std::sync::Arc;
use std::time::Duration;

use conflux::{Event, Index};
use tokio::time::sleep;

use crate::base::random::{chance, pick};
use crate::cluster::World;
use crate::record::observations::{Listener, Received};
use crate::subject::observed::Observed;

fn to_received(event: &Event<Observed>) -> Received {
    match event {
        Event::Change(change) => Received::Change {
            previous: change.previous.0,
            index: change.index.0,
            tag: change.action.tag,
            state: change.state.trail,
        },
        Event::Reset { state, index } => Received::Reset { index: index.0, state: state.trail },
    }
}

/// The task of one subscriber. It subscribes on node `home`, or on any running node if `roams` is set. A `slow`
/// subscriber sometimes stalls between events.
pub(crate) async fn listen(world: Arc<World>, home: usize, roams: bool, slow: bool) {
    let listener = {
        let mut known = world.known();
        known.listeners.push(Listener::default());
        known.listeners.len() - 1
    };
    let mut random = world.random(5000 + listener as u64);
    let mut last: Option<u64> = None;
    loop {
        let open = world.open_nodes();
        let at = if roams && !open.is_empty() { pick(&mut random, &open) } else { home };
        let Some((node, _)) = world.node(at) else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let after = last.unwrap_or_else(|| node.state().index().0);
        let mut subscription = match last {
            None => node.subscribe(),
            Some(last) => node.subscribe_from(Index(last)),
        };
        drop(node);
        if last.is_some() {
            world.count("subscription: resumed");
        }
        last = Some(after);
        world.record_event(listener, &Received::Began { after });
        while let Some(event) = subscription.next().await {
            let received = to_received(&event);
            drop(event);
            if let Received::Change { index, .. } | Received::Reset { index, .. } = &received {
                last = Some(*index);
            }
            world.record_event(listener, &received);
            if slow && world.is_going() && chance(&mut random, 3) {
                world.count("subscription: slow");
                sleep(Duration::from_millis(random.below(2000))).await;
            }
            if roams && chance(&mut random, 1) {
                break;
            }
        }
        sleep(Duration::from_millis(20)).await;
    }
}
