//! The limits of a peer's send queue.

/// The capacity of one peer's send queue. A frame that would exceed either limit is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// The maximum number of queued frames.
    pub frames_max: usize,
    /// The maximum total size of the queued frames, in bytes.
    pub bytes_max: usize,
}

impl Default for QueueLimits {
    /// 65,536 frames and 320 MiB, like an inbox, because all chunks of the largest message are sent at once.
    fn default() -> Self {
        QueueLimits { frames_max: 65_536, bytes_max: 320 * 1024 * 1024 }
    }
}
