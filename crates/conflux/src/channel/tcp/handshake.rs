//! Reading and writing the handshake messages of a new connection.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::layout::{LayoutError, OPENING_HEADER_BYTES, Opening, Refusal};
use crate::channel::stream::Stream;

/// The timeout for a handshake, including TLS.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// The reason why a message of the handshake cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpeningError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Layout(#[from] LayoutError),
}

pub(super) async fn read_opening(stream: &mut dyn Stream) -> Result<Opening, OpeningError> {
    let mut header = [0; OPENING_HEADER_BYTES];
    // Read the magic separately: data in another protocol, such as a TLS alert, may be shorter than a header.
    let (magic, rest) = header.split_first_chunk_mut().expect("a header begins with the magic");
    stream.read_exact(magic).await?;
    Opening::check_magic(*magic)?;
    stream.read_exact(rest).await?;
    // `body_len` enforces the size limit.
    let mut body = vec![0; Opening::body_len(header)?];
    stream.read_exact(&mut body).await?;
    Ok(Opening::decode(header, &body)?)
}

pub(super) async fn write_opening(stream: &mut dyn Stream, opening: &Opening) -> io::Result<()> {
    stream.write_all(&opening.encode()).await?;
    stream.flush().await
}

pub(super) async fn refuse(stream: &mut dyn Stream, refusal: Refusal) {
    // The connection is closed whether or not this write succeeds.
    let _ = write_opening(stream, &Opening::Refusal(refusal)).await;
    close_gracefully(stream).await;
}

/// Closes a connection so that the other side can still read the last message. Drains incoming data first; otherwise
/// the operating system would reset the connection, and that message would be lost.
pub(super) async fn close_gracefully(stream: &mut dyn Stream) {
    const PATIENCE: Duration = Duration::from_secs(1);
    /// The most incoming data to drain. A handshake message is far shorter.
    const BYTES_MAX: u64 = 64 * 1024;
    let going = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(BYTES_MAX), &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(PATIENCE, going).await;
}
