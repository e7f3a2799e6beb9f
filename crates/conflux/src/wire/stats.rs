//! The counters of a [`Wire`](super::Wire).

use super::FrameError;

/// Counts of refused and dropped data since the [`Wire`](super::Wire) was created, and the amounts it currently holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Frames refused as [`FrameError::TooShort`].
    pub refused_too_short: u64,
    /// Frames refused as [`FrameError::Magic`].
    pub refused_magic: u64,
    /// Frames refused as [`FrameError::Version`].
    pub refused_version: u64,
    /// Frames refused as [`FrameError::Length`].
    pub refused_length: u64,
    /// Frames refused as [`FrameError::Checksum`].
    pub refused_checksum: u64,
    /// Frames refused as [`FrameError::Flags`].
    pub refused_flags: u64,
    /// Frames refused as [`FrameError::Oversize`].
    pub refused_oversize: u64,
    /// Frames refused as [`FrameError::Chunk`].
    pub refused_chunk: u64,
    /// Frames refused as [`FrameError::Mismatch`].
    pub refused_mismatch: u64,
    /// Chunks dropped because an earlier one of the message was lost.
    pub gaps: u64,
    /// Messages dropped while partially received: a chunk was lost or inconsistent, or newer messages needed the space.
    pub partials_abandoned: u64,
    /// Answers, or chunks of answers, that no request was waiting for.
    pub unexpected_answers: u64,
    /// Messages not sent because they are over the limit.
    pub unsent_too_large: u64,
    /// The current number of partially received messages.
    pub partials: usize,
    /// The bytes held by partially received messages.
    pub partial_bytes: usize,
    /// The current number of pending requests.
    pub requests_pending: usize,
}

impl Stats {
    /// Returns the number of frames refused for any reason.
    pub fn refused(&self) -> u64 {
        self.refused_too_short
            + self.refused_magic
            + self.refused_version
            + self.refused_length
            + self.refused_checksum
            + self.refused_flags
            + self.refused_oversize
            + self.refused_chunk
            + self.refused_mismatch
    }

    pub(super) fn count_refused(&mut self, error: &FrameError) {
        let counter = match error {
            FrameError::TooShort { .. } => &mut self.refused_too_short,
            FrameError::Magic { .. } => &mut self.refused_magic,
            FrameError::Version { .. } => &mut self.refused_version,
            FrameError::Length { .. } => &mut self.refused_length,
            FrameError::Checksum { .. } => &mut self.refused_checksum,
            FrameError::Flags { .. } => &mut self.refused_flags,
            FrameError::Oversize { .. } => &mut self.refused_oversize,
            FrameError::Chunk { .. } => &mut self.refused_chunk,
            FrameError::Mismatch { .. } => &mut self.refused_mismatch,
        };
        *counter += 1;
    }
}
