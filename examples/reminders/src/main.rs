//! A reminder and a daily job: the state says when, and the cluster acts without a caller.
//!
//! ```sh
//! cargo run -p conflux-example-reminders
//! ```

use std::collections::BTreeMap;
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
    /// In the time of `elapsed`, which no wall clock changes.
    at: Duration,
    /// The hour (UTC) of a daily job.
    hour: Option<u8>,
}

impl Due {
    /// When the wall clock next shows an hour. Asked anew each day, as `elapsed` stands still while the cluster is down.
    fn daily(hour: u8, skip_ms: u64, context: &Context<'_>) -> Due {
        let past_ms = (context.time_ms() + skip_ms + DAY_MS - u64::from(hour % 24) * HOUR_MS) % DAY_MS;
        Due { at: context.elapsed() + Duration::from_millis(skip_ms + DAY_MS - past_ms), hour: Some(hour) }
    }
}

struct Reminders;

impl Container for Reminders {
    type State = BTreeMap<String, Due>;
    type Method = Method;
    type Action = Action;
    type Rejection = Never;

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn decide(&self, state: &Self::State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Never> {
        Ok(match method {
            Method::Remind { text, minutes } => {
                let at = context.elapsed() + Duration::from_millis(u64::from(minutes) * MINUTE_MS);
                Some(Action::Set { text, due: Due { at, hour: None } })
            }
            Method::Daily { text, hour } => Some(Action::Set { text, due: Due::daily(hour, 0, context) }),
            Method::Give(text) => state.get(&text).map(|due| {
                // It skips an hour: a wall clock that is a little late must not give it twice.
                let again = due.hour.map(|hour| Due::daily(hour, HOUR_MS, context));
                Action::Given { text, time_ms: context.time_ms(), again }
            }),
        })
    }

    fn reduce(&self, state: &mut Self::State, action: &Action, _: &Context<'_>) {
        match action {
            Action::Set { text, due } | Action::Given { text, again: Some(due), .. } => {
                state.insert(text.clone(), *due)
            }
            Action::Given { text, again: None, .. } => state.remove(text),
        };
    }

    fn wake(&self, state: &Self::State) -> Option<Wake<Method>> {
        let (text, due) = state.iter().min_by_key(|(_, due)| due.at)?;
        Some(Wake { at: due.at, method: Method::Give(text.clone()) })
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
            let (day, hour, minute) = (time_ms / DAY_MS + 1, time_ms / HOUR_MS % 24, time_ms / MINUTE_MS % 60);
            println!("day {day}, {hour:02}:{minute:02}: {text}");
            given += 1;
        }
    }
    node.close().await;
    Ok(())
}
