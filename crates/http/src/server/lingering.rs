//! Closes a connection in stages, as RFC 9112, section 9.6, advises.
//!
//! A socket that is closed while its client still sends is reset. The reset can erase the response that refused the
//! upload, and a proxy then reports a failure of the node.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// The longest wait for more bytes, and for the client to close its side.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const TIME_MAX: Duration = Duration::from_secs(30);

/// Reads and drops what a client sends after the server has closed its own side.
pub(crate) struct Lingering {
    /// Whether the client may still be sending a body.
    is_needed: Arc<AtomicBool>,
    /// The end of the current pause, and the latest end. `None` until the server has closed its side.
    deadlines: Option<(Pin<Box<Sleep>>, Instant)>,
}

impl Lingering {
    pub(crate) fn new(is_needed: Arc<AtomicBool>) -> Lingering {
        Lingering { is_needed, deadlines: None }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.deadlines.is_some()
    }

    /// Is ready once the socket may be closed.
    pub(crate) fn poll(&mut self, stream: &mut (impl AsyncRead + Unpin), context: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 8192];
        while self.is_needed.load(Ordering::Relaxed) {
            let (pause, end) =
                self.deadlines.get_or_insert_with(|| (Box::pin(sleep(PAUSE_MAX)), Instant::now() + TIME_MAX));
            if pause.as_mut().poll(context).is_ready() {
                break;
            }
            let mut buffer = ReadBuf::new(&mut bytes);
            let read: io::Result<()> = ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
            pause.as_mut().reset((Instant::now() + PAUSE_MAX).min(*end));
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    /// Returns the time until the socket may be closed, if the client sends a byte each second for `seconds`.
    async fn lingers(is_needed: bool, seconds: u32, then_closes: bool) -> u64 {
        let (mut client, mut server) = duplex(8);
        let begun = Instant::now();
        tokio::spawn(async move {
            for _ in 0..seconds {
                sleep(Duration::from_secs(1)).await;
                let _ = client.write_all(b"x").await;
            }
            sleep(if then_closes { Duration::ZERO } else { 2 * TIME_MAX }).await;
        });
        let mut lingering = Lingering::new(Arc::new(is_needed.into()));
        poll_fn(|context| lingering.poll(&mut server, context)).await;
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn lingering_ends_with_the_client_or_at_a_limit() {
        assert_eq!(lingers(false, 5, false).await, 0);
        assert_eq!(lingers(true, 5, true).await, 5);
        assert_eq!(lingers(true, 5, false).await, 5 + PAUSE_MAX.as_secs());
        assert_eq!(lingers(true, 100, true).await, TIME_MAX.as_secs());
    }
}
