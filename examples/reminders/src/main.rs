//! A reminder and a daily job: the state says when, and the cluster acts without a caller.
//!
//! ```sh
//! cargo run -p conflux-example-reminders
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use conflux::{Container, Context, Event, MemoryChannel, Never, Node, Wake};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

#[derive(Clone, Serialize, Deserialize)]
enum Method {
    Remind { text: String, minutes: u16 },
    Daily { text: String, hour: u8 },
    Give(String),
}

#[derive(Debug, Serialize, Deserialize)]
enum Action {
    Set { text: String, due: Due },
    Given { text: String, time_ms: u64, again: Option<Due> },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Due {
    /// By the wall clock, which also runs while the cluster is down.
    time_ms: u64,
    /// The hour (UTC) of a daily job.
    hour: Option<u8>,
}

impl Due {
    /// Returns the next time at which the clock shows an hour. After a week of downtime a daily job runs once, not seven times.
    fn daily(hour: u8, now_ms: u64) -> Due {
        let past_ms = (now_ms + DAY_MS - u64::from(hour % 24) * HOUR_MS) % DAY_MS;
        Due { time_ms: now_ms + DAY_MS - past_ms, hour: Some(hour) }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    waiting: BTreeMap<String, Due>,
    /// The same by time: `wake` runs after every batch, and must not read all reminders.
    queue: BTreeSet<(u64, String)>,
}

struct Reminders;

impl Container for Reminders {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Never;

    fn initial(&self) -> Self::State {
        State::default()
    }

    fn decide(&self, state: &Self::State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Never> {
        Ok(match method {
            Method::Remind { text, minutes } => {
                let time_ms = context.time_ms() + u64::from(minutes) * MINUTE_MS;
                Some(Action::Set { text, due: Due { time_ms, hour: None } })
            }
            Method::Daily { text, hour } => Some(Action::Set { text, due: Due::daily(hour, context.time_ms()) }),
            Method::Give(text) => state.waiting.get(&text).map(|due| {
                let again = due.hour.map(|hour| Due::daily(hour, context.time_ms()));
                Action::Given { text, time_ms: context.time_ms(), again }
            }),
        })
    }

    fn reduce(&self, state: &mut Self::State, action: &Action, _: &Context<'_>) {
        let (text, next) = match action {
            Action::Set { text, due } => (text, Some(*due)),
            Action::Given { text, again, .. } => (text, *again),
        };
        if let Some(earlier) = state.waiting.remove(text) {
            state.queue.remove(&(earlier.time_ms, text.clone()));
        }
        if let Some(due) = next {
            state.waiting.insert(text.clone(), due);
            state.queue.insert((due.time_ms, text.clone()));
        }
    }

    fn wake(&self, state: &Self::State) -> Option<Wake<Method>> {
        let (time_ms, text) = state.queue.first()?;
        Some(Wake::at_time(*time_ms, Method::Give(text.clone())))
    }
}

/// The clock is simulated, and starts at eight in the morning. With few heartbeats, a day passes in a moment.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    let begun = Instant::now();
    let node = Node::builder(Reminders, "a")
        .cluster_size(1)
        .channel(MemoryChannel::new())
        .wall_clock(move || 8 * HOUR_MS + begun.elapsed().as_millis() as u64)
        .heartbeat_interval(Duration::from_secs(1))
        .election_timeout(Duration::from_secs(6), Duration::from_secs(10))
        .default_deadline(Duration::from_secs(60))
        .open()
        .await?;
    let mut events = node.subscribe();
    node.perform(Method::Remind { text: "tea".into(), minutes: 5 }).await?;
    node.perform(Method::Daily { text: "stand-up".into(), hour: 9 }).await?;

    let mut given = 0;
    while given < 3 {
        if let Event::Change(change) = events.next().await.ok_or("the node has closed")?
            && let Action::Given { text, time_ms, .. } = &*change.action
        {
            let day = time_ms / DAY_MS + 1;
            let hour = time_ms / HOUR_MS % 24;
            let minute = time_ms / MINUTE_MS % 60;
            println!("day {day}, {hour:02}:{minute:02}: {text}");
            given += 1;
        }
    }
    node.close().await;
    Ok(())
}
