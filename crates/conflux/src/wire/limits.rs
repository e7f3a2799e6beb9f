//! Limits on what a [`Wire`](super::Wire) sends, receives and buffers.

/// Limits on what a [`Wire`](super::Wire) sends, receives and buffers. [`check`](Self::check) validates them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Longer bodies are split into chunks of this length. Nodes need not agree on it.
    pub chunk_bytes: usize,
    /// The maximum length of a body, sent or received. A channel's inbox must have space for it, because all chunks of
    /// a message are sent at once.
    pub message_bytes_max: usize,
    /// The maximum number of partially received messages per peer. On overflow, that peer's oldest is dropped.
    pub partials_per_peer_max: usize,
    /// The maximum number of partially received messages from all peers. On overflow, the peer that has the most loses
    /// its oldest.
    pub partials_max: usize,
    /// The maximum number of bytes held by partially received messages from all peers. On overflow, the peer that holds
    /// the most loses its oldest message.
    pub partial_bytes_max: usize,
    /// The maximum number of pending requests. Further requests fail with
    /// [`RequestError::Overloaded`](super::RequestError::Overloaded).
    pub requests_max: usize,
}

impl Default for Limits {
    /// Chunks of 16 KiB, so that progress shows early on a slow link. Messages of up to 256 MiB. At most 4 partial
    /// messages per peer and 256 in total, holding up to 512 MiB. At most 65,536 pending requests.
    fn default() -> Self {
        Limits {
            chunk_bytes: 16 * 1024,
            message_bytes_max: 256 * 1024 * 1024,
            partials_per_peer_max: 4,
            partials_max: 256,
            partial_bytes_max: 512 * 1024 * 1024,
            requests_max: 65_536,
        }
    }
}

impl Limits {
    /// Checks that these limits are valid.
    pub fn check(&self) -> Result<(), LimitsError> {
        let bounds = [
            ("chunk_bytes", self.chunk_bytes, 1, u32::MAX as usize),
            // The number of chunks must fit in the header's 32-bit field.
            ("message_bytes_max", self.message_bytes_max, 1, self.chunk_bytes.saturating_mul(u32::MAX as usize)),
            ("partials_per_peer_max", self.partials_per_peer_max, 1, usize::MAX),
            ("partials_max", self.partials_max, 1, usize::MAX),
            // Otherwise the largest message could never be reassembled.
            ("partial_bytes_max", self.partial_bytes_max, self.message_bytes_max, usize::MAX),
            ("requests_max", self.requests_max, 1, usize::MAX),
        ];
        for (name, got, least, most) in bounds {
            if !(least..=most).contains(&got) {
                return Err(LimitsError { name, came: got, least, most });
            }
        }
        Ok(())
    }
}

/// A limit is outside its valid range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the wire limit {name} must be {least} to {most}, but got {came}")]
pub struct LimitsError {
    /// The name of the limit.
    pub name: &'static str,
    /// The rejected value.
    pub came: usize,
    /// The smallest valid value.
    pub least: usize,
    /// The largest valid value.
    pub most: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_limits_pass_and_unusable_ones_fail() {
        let good = Limits::default();
        assert_eq!(good.check(), Ok(()));
        let bad = [
            Limits { chunk_bytes: 0, ..good },
            Limits { message_bytes_max: 0, ..good },
            Limits { partials_per_peer_max: 0, ..good },
            Limits { partials_max: 0, ..good },
            Limits { partial_bytes_max: good.message_bytes_max - 1, ..good },
            Limits { requests_max: 0, ..good },
        ];
        for bad in bad {
            assert!(bad.check().is_err(), "{bad:?}");
        }
        let error = bad[0].check().unwrap_err().to_string();
        assert_eq!(error, "the wire limit chunk_bytes must be 1 to 4294967295, but got 0");
    }
}
