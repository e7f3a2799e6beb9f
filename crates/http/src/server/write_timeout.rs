//! A write timeout for connections whose client stops reading.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::server::header_timeout::HeadTimer;
use crate::server::lingering::Lingering;

/// A stream wrapper that fails a write that makes no progress for `patience`. Otherwise a stalled client would hold its
/// connection forever.
pub(crate) struct Stalling<S> {
    stream: S,
    patience: Duration,
    /// The timeout of the pending write, if there is one.
    waiting: Option<Pin<Box<Sleep>>>,
    /// The timer for request heads. It is notified of every read, so that it knows when a request has begun.
    heads: HeadTimer,
    lingering: Lingering,
}

impl<S> Stalling<S> {
    pub(crate) fn new(stream: S, patience: Duration, heads: HeadTimer, lingering: Lingering) -> Self {
        Stalling { stream, patience, waiting: None, heads, lingering }
    }

    fn judge<T>(&mut self, written: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.waiting = None;
            return written;
        }
        let patience = self.patience;
        let waiting = self.waiting.get_or_insert_with(|| Box::pin(sleep(patience)));
        ready!(waiting.as_mut().poll(context));
        waiting.as_mut().reset(Instant::now() + patience);
        let message = format!("the client read nothing for {patience:?}");
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stalling<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            self.heads.read();
        }
        read
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stalling<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.judge(written, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.judge(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // TLS buffers what it writes. A flush that has nothing to do is no progress of a pending write.
        match Pin::new(&mut self.stream).poll_flush(context) {
            Poll::Pending => self.judge(Poll::Pending, context),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.lingering.has_begun() {
            let closed = Pin::new(&mut self.stream).poll_shutdown(context);
            ready!(self.judge(closed, context))?;
        }
        let Stalling { stream, lingering, .. } = &mut *self;
        lingering.poll(stream, context).map(Ok)
    }
}
