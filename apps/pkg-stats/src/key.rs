//! Cache keys, which name the data fetched from the registry.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Names one unit of data that is fetched as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key {
    Package(String),
    /// A package as of one version. `wanted` is a tag, a version or a range.
    Release {
        name: String,
        wanted: String,
    },
    /// The last day that the server for downloads has counted.
    CountedUntil,
    /// The downloads of a package on each day of the last year.
    Downloads(String),
    /// The packages that match `text`, starting at offset `from`.
    Search {
        text: String,
        from: u32,
    },
    /// All packages of a maintainer.
    User(String),
}

const MINUTE: Duration = Duration::from_secs(60);

impl Key {
    /// Returns whether the key is fetched from the downloads server.
    pub(crate) fn is_downloads(&self) -> bool {
        matches!(self, Key::Downloads(_) | Key::CountedUntil)
    }

    /// Returns the key's server, as messages name it.
    pub(crate) fn server(&self) -> &'static str {
        if self.is_downloads() { "the server for downloads" } else { "the registry" }
    }

    pub(crate) fn is_search(&self) -> bool {
        matches!(self, Key::Search { .. } | Key::User(_))
    }

    /// Returns the age at which the data is fetched again.
    pub(crate) fn age_max(&self) -> Duration {
        match self {
            Key::Package(_) | Key::Release { .. } | Key::CountedUntil => 10 * MINUTE,
            Key::Search { .. } | Key::User(_) | Key::Downloads(_) => 60 * MINUTE,
        }
    }

    /// Returns the maximum age at which the data is still shown while it is refreshed.
    pub(crate) fn shown_age_max(&self) -> Duration {
        match self {
            // A visitor in the morning expects yesterday's counts.
            Key::Downloads(_) | Key::CountedUntil => self.age_max(),
            _ => 24 * 60 * MINUTE,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Package(name) => write!(f, "package:{name}"),
            Key::Release { name, wanted } => write!(f, "release:{name}:{wanted}"),
            Key::CountedUntil => write!(f, "downloads:"),
            Key::Downloads(name) => write!(f, "downloads:{name}"),
            Key::Search { text, from } => write!(f, "search:{from}:{text}"),
            Key::User(name) => write!(f, "user:{name}"),
        }
    }
}

/// The error for a string that is not a valid key.
#[derive(Debug)]
pub(crate) struct NoKey;

impl FromStr for Key {
    type Err = NoKey;

    fn from_str(text: &str) -> Result<Key, NoKey> {
        let (kind, name) = text.split_once(':').ok_or(NoKey)?;
        match kind {
            "package" => Ok(Key::Package(name.into())),
            "release" => {
                let (name, wanted) = name.split_once(':').ok_or(NoKey)?;
                Ok(Key::Release { name: name.into(), wanted: wanted.into() })
            }
            "downloads" if name.is_empty() => Ok(Key::CountedUntil),
            "downloads" => Ok(Key::Downloads(name.into())),
            "user" => Ok(Key::User(name.into())),
            "search" => {
                let (from, text) = name.split_once(':').ok_or(NoKey)?;
                Ok(Key::Search { text: text.into(), from: from.parse().map_err(|_| NoKey)? })
            }
            _ => Err(NoKey),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip() {
        for key in [
            Key::Package("@scope/name".into()),
            Key::Downloads("react".into()),
            Key::Search { text: "a: b".into(), from: 250 },
            Key::User("ben".into()),
            Key::Release { name: "@scope/name".into(), wanted: "^8".into() },
            Key::CountedUntil,
        ] {
            assert_eq!(key.to_string().parse::<Key>().ok(), Some(key));
        }
        assert!("search:x:y".parse::<Key>().is_err() && "other:x".parse::<Key>().is_err());
    }
}
