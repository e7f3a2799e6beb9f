//! The channel that connects the nodes.

/// A kind of channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Medium {
    Tcp,
    Redis,
    Relay,
}

impl Medium {
    pub(crate) fn parse(word: &str) -> Result<Medium, String> {
        let found = [Medium::Tcp, Medium::Redis, Medium::Relay].into_iter().find(|medium| medium.word() == word);
        found.ok_or_else(|| format!("--channel must be tcp, redis or relay, not {word:?}"))
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Medium::Tcp => "tcp",
            Medium::Redis => "redis",
            Medium::Relay => "relay",
        }
    }
}
