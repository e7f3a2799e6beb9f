//! Parsers for command-line values.

use std::net::IpAddr;
use std::time::Duration;

use conflux::address::{self, Address, AddressError, shown};
use conflux::duration::{NotADuration, parse_duration};
use conflux::text::trimmed;

pub(crate) use crate::args::paths::path;
use crate::ui::exit::Refusal;

/// The maximum number of nodes in one process, which is also the maximum size of a newly formed cluster.
pub(crate) const NODES_MAX: usize = 64;

/// The upper bound for durations. A longer one could overflow a clock.
const TIME_MAX: Duration = Duration::from_nanos(u64::MAX);

pub(crate) fn number_between(text: &str, what: &str, min: usize, max: usize) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if (min..=max).contains(&number) => Ok(number),
        _ => Err(format!("{what} must be a number from {min} to {max}")),
    }
}

pub(crate) fn node_name(text: &str) -> Result<String, String> {
    let text = trimmed(text);
    match conflux::channel::check_name(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Parses the address text `given`, which may start with `scheme`, into `HOST:PORT`. `listens` is set for an address to
/// bind rather than dial. `option` is the option's name, for errors.
pub(crate) fn socket(option: &str, given: &str, scheme: &'static str, listens: bool) -> Result<String, Refusal> {
    Address::socket(given, scheme, listens).map_err(|error| bad_address(option, given, &error))
}

/// Parses the address that peers use to dial this node into `HOST:PORT`.
pub(crate) fn advertised(option: &str, given: &str) -> Result<String, Refusal> {
    address::advertised(given, "tcp").map_err(|error| bad_address(option, given, &error))
}

/// Whether two `HOST:PORT` listen addresses may refer to the same socket.
pub(crate) fn meet(one: &str, other: &str) -> bool {
    let (Ok(one), Ok(other)) = (Address::parse(one, "tcp"), Address::parse(other, "tcp")) else { return false };
    let is_all = |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified());
    let is_one_host = one.host.eq_ignore_ascii_case(&other.host) || is_all(&one.host) || is_all(&other.host);
    is_one_host && one.port == other.port && one.port != Some(0)
}

fn bad_address(option: &str, given: &str, error: &AddressError) -> Refusal {
    match error {
        AddressError::Password => Refusal::new(format!("{option}: {error}")),
        error => Refusal::new(format!("{option} is {:?}: {error}", shown(given))),
    }
}

/// The names and addresses of other nodes, as an option lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerAddresses(pub(crate) Vec<(String, String)>);

/// Parses `b=127.0.0.1:7002,c=127.0.0.1:7003`. Semicolons and spaces also separate peers. A name may contain spaces,
/// but an address may not.
pub(crate) fn peers(text: &str) -> Result<PeerAddresses, String> {
    let is_separator = |c: char| matches!(c, ',' | ';') || c.is_whitespace();
    let form = || "peers are written as b=127.0.0.1:7002,c=127.0.0.1:7003".to_owned();
    let mut peers = Vec::new();
    let mut rest = trimmed(text).trim_start_matches(is_separator);
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').ok_or_else(form)?;
        let name = name.trim();
        let after = after.trim_start();
        let (address, next) = after.split_at(after.find(is_separator).unwrap_or(after.len()));
        if name.is_empty() || name.contains([',', ';']) || address.is_empty() {
            return Err(form());
        }
        peers.push((name.to_owned(), address.to_owned()));
        rest = next.trim_start_matches(is_separator);
    }
    if peers.is_empty() { Err(form()) } else { Ok(PeerAddresses(peers)) }
}

pub(crate) fn nodes(text: &str) -> Result<usize, String> {
    number_between(text, "the number of nodes", 1, NODES_MAX)
}

pub(crate) fn seed(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("a seed must be a whole number from 0 to {}", u64::MAX))
}

pub(crate) fn index(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "an index must be a whole number, 0 or more".to_owned())
}

/// Parses a duration that can be added to the time of a clock.
pub(crate) fn duration(text: &str) -> Result<Duration, NotADuration> {
    let time = parse_duration(text)?;
    if time < TIME_MAX { Ok(time) } else { Err(NotADuration) }
}

#[cfg(any(feature = "bench", feature = "sim"))]
pub(crate) fn threads(text: &str) -> Result<usize, String> {
    number_between(text, "the number of threads", 1, 1024)
}

#[cfg(any(feature = "bench", feature = "sim"))]
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let plain = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    plain
        .or_else(|| duration(text).ok())
        .filter(|time| (Duration::from_millis(1)..=Duration::from_secs(86_400)).contains(time))
        .ok_or_else(|| {
            "expected a number of seconds from 0.001 to 86400, or a time with its unit, as in 500ms or 2m".to_owned()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_lists_accept_common_separators() {
        let expected = PeerAddresses(vec![("b".into(), "h:2".into()), ("Node C".into(), "tcp://h:3".into())]);
        for text in [
            "b=h:2,Node C=tcp://h:3",
            "b=h:2, Node C=tcp://h:3,",
            "b=h:2 Node C=tcp://h:3",
            " b = h:2;Node C=tcp://h:3",
            "\u{feff}b=h:2\nNode C=tcp://h:3\n",
        ] {
            assert_eq!(peers(text), Ok(expected.clone()), "{text:?}");
        }
        for text in ["", ",", "b", "=h:1", "b=", "b=h:1,c", "b=h:1,c:h:2,d=h:3"] {
            assert!(peers(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn addresses_conflict_on_the_same_host_and_port() {
        for (one, other) in [("h:1", "H:1"), ("0.0.0.0:1", "127.0.0.1:1"), ("10.0.0.1:1", "[::]:1")] {
            assert!(meet(one, other) && meet(other, one), "{one} {other}");
        }
        assert!(!meet("h:1", "h:2") && !meet("h:0", "h:0") && !meet("127.0.0.1:1", "10.0.0.1:1"));
    }

    #[test]
    fn durations_that_could_overflow_a_clock_are_refused() {
        assert_eq!(duration("5d"), Ok(Duration::from_secs(432_000)));
        assert_eq!(duration("999999d"), Err(NotADuration));
        assert_eq!(duration("99999999999999999999s"), Err(NotADuration));
    }

    #[cfg(any(feature = "bench", feature = "sim"))]
    #[test]
    fn seconds_need_no_unit() {
        assert_eq!(seconds("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(seconds("0.5"), Ok(Duration::from_millis(500)));
        assert!(["NaN", "-1", "inf", "0", "x"].iter().all(|text| seconds(text).is_err()));
    }
}
