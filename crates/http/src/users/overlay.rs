//! Shows a container's errors and output in the pages of a development server.
//!
//! A client loads the script `/socket/overlay` if its `welcome` has `overlay: true`. That script opens `/socket?overlay`, and gets one
//! JSON object for each [`OverlayEvent`]. It does not use a stream of HTTP, because browsers allow only six of those for all tabs.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::ws::{Message, Utf8Bytes, WebSocket};
use serde::Serialize;
use tokio::sync::broadcast;
use tokio::time::{Instant, timeout};

use crate::server::Ending;

pub(super) const OVERLAY_JS: &str = include_str!("../../overlay/overlay.js");

/// A new socket first gets the events of this time, because a page's first views run before the script has loaded.
const RECENT_TIME: Duration = Duration::from_secs(2);

/// The number of lines and failures that are sent within `RECENT_TIME`. Further ones appear only in the terminal.
const EVENTS_MAX: usize = 400;

/// A socket is closed if one write takes this long.
const WRITE_TIME: Duration = Duration::from_secs(20);

/// An error of the container.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ShownError {
    /// The text of the error.
    pub message: String,
    /// The location as `file:line`, or an empty text.
    pub at: String,
    /// The lines of the source around that location, with their numbers.
    pub excerpt: String,
    /// The functions that were running, innermost first.
    pub frames: Vec<String>,
}

/// Something that a developer's page shows.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum OverlayEvent {
    /// A line for the browser's console.
    Output {
        /// The name of the function of `console`.
        level: &'static str,
        /// The line.
        text: String,
    },
    /// A call or a view has failed.
    Failed(ShownError),
    /// An edit cannot be loaded. Pages show this until the next `Loaded`.
    Refused(ShownError),
    /// The running code does not fit the state. Pages show this until the next `Loaded`.
    Findings {
        /// One sentence for each finding.
        messages: Vec<String>,
    },
    /// The nodes run the code in the files.
    Loaded,
}

/// The source of the events for all ports of a development server.
pub struct Overlay {
    sender: broadcast::Sender<Utf8Bytes>,
    kept: Mutex<KeptEvents>,
}

/// The events for sockets that open later.
#[derive(Default)]
struct KeptEvents {
    refusal: Option<Utf8Bytes>,
    findings: Option<Utf8Bytes>,
    recent: VecDeque<(Instant, Utf8Bytes)>,
    /// Whether the last line or failure was omitted.
    is_flooded: bool,
}

impl Default for Overlay {
    fn default() -> Overlay {
        Overlay { sender: broadcast::Sender::new(2 * EVENTS_MAX), kept: Mutex::default() }
    }
}

impl Overlay {
    fn kept(&self) -> MutexGuard<'_, KeptEvents> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends an event to all open pages.
    pub fn show(&self, event: &OverlayEvent) {
        let json = |event: &OverlayEvent| Utf8Bytes::from(serde_json::json!(event).to_string());
        let mut text = json(event);
        let mut kept = self.kept();
        match event {
            OverlayEvent::Loaded => *kept = KeptEvents::default(),
            OverlayEvent::Refused(_) => kept.refusal = Some(text.clone()),
            OverlayEvent::Findings { .. } => kept.findings = Some(text.clone()),
            OverlayEvent::Output { .. } | OverlayEvent::Failed(_) => {
                while kept.recent.pop_front_if(|(at, _)| at.elapsed() >= RECENT_TIME).is_some() {}
                let is_full = kept.recent.len() == EVENTS_MAX;
                let was_flooded = std::mem::replace(&mut kept.is_flooded, is_full);
                if !is_full {
                    kept.recent.push_back((Instant::now(), text.clone()));
                } else if was_flooded {
                    return;
                } else {
                    let notice = "there is too much output, so some appears only in the terminal";
                    text = json(&OverlayEvent::Output { level: "warn", text: notice.into() });
                }
            }
        }
        // Sending fails only if no page is open.
        let _ = self.sender.send(text);
    }

    /// Returns the first events for a new socket, and a receiver of all later ones.
    fn subscribe(&self) -> (Vec<Utf8Bytes>, broadcast::Receiver<Utf8Bytes>) {
        let kept = self.kept();
        let recent = kept.recent.iter().filter(|(at, _)| at.elapsed() < RECENT_TIME).map(|(_, text)| text);
        (recent.chain(&kept.findings).chain(&kept.refusal).cloned().collect(), self.sender.subscribe())
    }

    /// Sends events until the page closes its socket, or the port closes.
    pub(super) async fn serve(&self, mut socket: WebSocket, mut ending: Ending) {
        let (first, mut later) = self.subscribe();
        let mut first = first.into_iter();
        loop {
            let text = match first.next() {
                Some(text) => text,
                None => tokio::select! {
                    biased;
                    () = ending.begins() => return,
                    // The script sends nothing.
                    _ = socket.recv() => return,
                    event = later.recv() => match event {
                        Ok(text) => text,
                        // The page has missed events. When it connects again, it gets those that still hold.
                        Err(_) => return,
                    },
                },
            };
            if !matches!(timeout(WRITE_TIME, socket.send(Message::Text(text))).await, Ok(Ok(()))) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_page_gets_recent_events_and_the_standing_refusal() {
        let overlay = Overlay::default();
        let first_events = || Vec::from_iter(overlay.subscribe().0.iter().map(|text| text.to_string()));
        overlay.show(&OverlayEvent::Refused(ShownError::default()));
        let (_, open_page) = overlay.subscribe();
        for nth in 0..10 * EVENTS_MAX {
            overlay.show(&OverlayEvent::Output { level: "log", text: nth.to_string() });
        }
        assert_eq!(first_events().len(), EVENTS_MAX + 1);
        assert_eq!(first_events()[0], r#"{"type":"output","level":"log","text":"0"}"#);
        assert_eq!(open_page.len(), EVENTS_MAX + 1, "one notice stands for the omitted lines");

        tokio::time::advance(RECENT_TIME).await;
        assert!(matches!(&first_events()[..], [refusal] if refusal.contains("refused")));
        overlay.show(&OverlayEvent::Findings { messages: vec!["a key is renamed".into()] });
        tokio::time::advance(RECENT_TIME).await;
        assert_eq!(first_events()[0], r#"{"type":"findings","messages":["a key is renamed"]}"#);
        overlay.show(&OverlayEvent::Loaded);
        assert!(first_events().is_empty());
    }
}
