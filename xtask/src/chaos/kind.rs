//! The kinds of faults.

use super::medium::Medium;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Kill,
    End,
    Pause,
    Partition,
    Slow,
    Wipe,
    Members,
    Transfer,
    Purge,
    Upgrade,
    Restore,
    Damage,
    Server,
}

impl Kind {
    /// Returns the kinds that apply to a channel.
    pub(super) fn of(medium: Medium) -> Vec<Kind> {
        KINDS.into_iter().filter(|kind| *kind != Kind::Server || medium != Medium::Tcp).collect()
    }

    pub(super) fn parse(word: &str, medium: Medium) -> Result<Kind, String> {
        let all = Kind::of(medium);
        all.iter().find(|kind| kind.word() == word.trim()).copied().ok_or_else(|| {
            let words: Vec<&str> = all.iter().map(|kind| kind.word()).collect();
            format!("with --channel {}, --faults accepts {}; got {word:?}", medium.word(), words.join(", "))
        })
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Kind::Kill => "kill",
            Kind::End => "end",
            Kind::Pause => "pause",
            Kind::Partition => "partition",
            Kind::Slow => "slow",
            Kind::Wipe => "wipe",
            Kind::Members => "members",
            Kind::Transfer => "transfer",
            Kind::Purge => "purge",
            Kind::Upgrade => "upgrade",
            Kind::Restore => "restore",
            Kind::Damage => "damage",
            Kind::Server => "server",
        }
    }
}

const KINDS: [Kind; 13] = [
    Kind::Kill,
    Kind::End,
    Kind::Pause,
    Kind::Partition,
    Kind::Slow,
    Kind::Wipe,
    Kind::Members,
    Kind::Transfer,
    Kind::Purge,
    Kind::Upgrade,
    Kind::Restore,
    Kind::Damage,
    Kind::Server,
];
