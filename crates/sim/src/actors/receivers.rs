//! The simulated receivers of effects, and the unreliable way to them.

use std::sync::Arc;
use std::time::Duration;

use conflux::panics::caught;
use conflux::{EffectCall, EffectError, Random};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::actors::nemesis::kill_now;
use crate::base::display::{cut, in_room};
use crate::base::random::{chance, pick};
use crate::base::violation::{Checked, Promise, Wrong};
use crate::cluster::World;
use crate::plan::fault::FaultKind;
use crate::trace::counters::{ERROR_AFTER_RECEIPT, RECEIVED, REPEATED};
use crate::trace::lane::TraceLane;

/// The base id of the attempts' random number streams.
const DRAWN_AS: u64 = 1 << 32;

/// The maximum number of characters shown of an effect's arguments.
const ARGUMENT_CHARS: usize = 80;

/// Checks and starts one attempt of the node `node`.
pub(crate) fn deliver(world: Arc<World>, node: usize, call: EffectCall) -> JoinHandle<Result<Value, EffectError>> {
    let (checked, nth) = {
        let mut known = world.known();
        known.deliveries.attempts += 1;
        known.deliveries.in_flight += 1;
        (known.history.agendas.effects.sent(&call), known.deliveries.attempts)
    };
    let kind = call.kind();
    let id = call.id();
    let arguments = cut(call.arguments_json(), ARGUMENT_CHARS);
    world.log_line(
        TraceLane::Node(node),
        format_args!("sends the effect {id}{}: {kind} {arguments}", in_room(call.room())),
    );
    world.check(checked);
    tokio::spawn(async move {
        let answer = attempt(&world, node, &call, world.random(DRAWN_AS + nth)).await;
        world.known().deliveries.in_flight -= 1;
        if let Err(error) = &answer {
            world.log_line(TraceLane::Node(node), format_args!("gets an error for the effect {}: {error}", call.id()));
        }
        answer
    })
}

async fn attempt(world: &Arc<World>, node: usize, call: &EffectCall, mut random: Random) -> Result<Value, EffectError> {
    delay(world, &mut random).await;
    let roll = world.is_going().then(|| random.below(100));
    match roll {
        Some(0..10) => return Err(EffectError::retry("the receiver is down")),
        Some(10..12) => return Err(EffectError::retry_after("too many requests", Duration::from_secs(2))),
        Some(12..17) => return Err(EffectError::permanent("the receiver refused it")),
        _ => {}
    }
    let answer = receive(world, call);
    match roll {
        Some(17..27) => return Err(EffectError::retry("the answer was lost")),
        Some(27..35) => {
            world.count(ERROR_AFTER_RECEIPT);
            return Err(EffectError::permanent("the receiver failed after it had acted"));
        }
        Some(35..45) => {
            delay(world, &mut random).await;
            // The sender gets only the first answer.
            let _ = receive(world, call);
        }
        Some(45..49) if may_kill(world, node) && kill_now(world, node, Duration::from_millis(random.below(2_000))) => {
            world.count("effect: leader killed after receipt");
        }
        _ => {}
    }
    delay(world, &mut random).await;
    answer
}

/// Returns whether the schedule allows killing `node`, so that the choice of faults and shrinking apply here too.
fn may_kill(world: &World, node: usize) -> bool {
    node < world.schedule.settings.nodes && world.schedule.faults.iter().any(|fault| fault.what.kind == FaultKind::Kill)
}

async fn delay(world: &World, random: &mut Random) {
    let ms_max = if world.is_going() && chance(random, 30) { pick(random, &[500, 500, 4_000]) } else { 20 };
    sleep(Duration::from_millis(random.below(ms_max))).await;
}

fn receive(world: &World, call: &EffectCall) -> Result<Value, EffectError> {
    let (answer, is_repeat) = {
        let mut known = world.known();
        let is_repeat = !known.deliveries.received.insert(call.key());
        known.tally.count(RECEIVED);
        known.tally.add_times(REPEATED, is_repeat.into());
        let receiver = known.receivers.get_mut(call.kind());
        (receiver.map(|receiver| caught("the receiver", || receiver.receive(call))), is_repeat)
    };
    world.log_line(
        TraceLane::World,
        format_args!("the effect {} is received{}", call.id(), if is_repeat { " again" } else { "" }),
    );
    answer.unwrap_or(Ok(Ok(Value::Null))).unwrap_or_else(|failure| {
        world.note(Wrong::new(Promise::Receiver, format!("{:?}: {failure}", call.kind())));
        Err(EffectError::retry(failure))
    })
}

/// Runs the final check of each of the user's receivers.
pub(crate) fn check_all(world: &World) -> Checked {
    let known = world.known();
    let state = &known.history.whole().state;
    for (kind, receiver) in &known.receivers {
        let checked = caught("the check", || receiver.check(state)).unwrap_or_else(|failure| Err(failure.to_string()));
        checked.map_err(|why| Wrong::new(Promise::Receiver, format!("{kind:?}: {why}")))?;
    }
    Ok(())
}
