//! Promise 7: a subscriber receives every committed action in order, or an explicit reset with the state and the index.

use std::ops::RangeInclusive;

use crate::base::violation::{Checked, hold};
use crate::record::observations::{Listener, Received};
use crate::subject::tagged::Trail;

/// Checks one event that a subscriber received against the committed history. `actions` holds the call ids of all
/// committed actions, and `trails` the fingerprints of all states, including the initial one.
pub(crate) fn event_received(
    listener: &mut Listener,
    received: &Received,
    actions: &[u64],
    trails: &[Trail],
) -> Checked {
    let last = listener.last;
    let (index, state) = match *received {
        Received::Began { after } => {
            listener.last = Some(after);
            return Ok(());
        }
        Received::Change { previous, index, tag, state } => {
            hold!(
                Subscriptions,
                last == Some(previous) && index == previous + 1,
                "after {last:?} a subscriber receives {index}, the one after {previous}"
            )?;
            let known = actions.get(previous as usize);
            hold!(
                Subscriptions,
                known == Some(&tag),
                "a subscriber receives {index} as call {tag}; the committed call is {known:?}"
            )?;
            (index, state)
        }
        Received::Reset { index, state } => {
            hold!(
                Subscriptions,
                last.is_none_or(|last| last <= index),
                "after {last:?} a subscriber is sent back to {index}"
            )?;
            (index, state)
        }
    };
    let known = trails.get(index as usize);
    hold!(
        Subscriptions,
        known == Some(&state),
        "a subscriber is given {state} at {index}; the committed state is {known:?}"
    )?;
    listener.last = Some(index);
    Ok(())
}

/// Checks that all subscribers have caught up. `ends` is the range of committed indexes while they were catching up.
pub(crate) fn all_received(listeners: &[Listener], ends: RangeInclusive<u64>) -> Checked {
    let index = ends.end();
    for (number, Listener { last }) in listeners.iter().enumerate() {
        hold!(
            Subscriptions,
            last.is_some_and(|last| ends.contains(&last)),
            "in the end subscriber {number} is at {last:?}, and {index} is committed"
        )?;
    }
    Ok(())
}
