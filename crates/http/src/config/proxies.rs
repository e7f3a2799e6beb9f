//! The proxies that may state a user's address.

use std::net::IpAddr;
use std::str::FromStr;

use axum::http::HeaderMap;
use ipnet::IpNet;

use crate::protocol::refusals;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// One IP address, or a range such as `10.0.0.0/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange(IpNet);

/// The error for a text that is not an [`AddressRange`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an IP address or a range: write it without a port, as in 10.0.0.1 or 10.0.0.0/8")]
pub struct AddressRangeError(String);

impl From<IpAddr> for AddressRange {
    fn from(address: IpAddr) -> AddressRange {
        AddressRange(address.to_canonical().into())
    }
}

impl FromStr for AddressRange {
    type Err = AddressRangeError;

    fn from_str(text: &str) -> Result<AddressRange, AddressRangeError> {
        let range = text.trim().parse().map(AddressRange).or_else(|_| text.trim().parse::<IpAddr>().map(Self::from));
        range.map_err(|_| AddressRangeError(text.to_owned()))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Proxies(pub(crate) Vec<AddressRange>);

impl Proxies {
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.0.contains(&address.to_canonical()))
    }

    /// Returns the user's address. Each trusted proxy vouches only for the entry of `X-Forwarded-For` that it appended.
    /// Logs the signs that many users share one address by mistake.
    pub(crate) fn address_of(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let mut address = peer.to_canonical();
        let report = |problem: &str| {
            refusals::record(
                "user_proxy",
                &format!("the users behind {peer} share the limits of one address: {problem}"),
            )
        };
        match (self.contains(address), headers.contains_key(FORWARDED_FOR)) {
            (false, true) => report("it sends X-Forwarded-For; if it is your proxy, name its range in --trusted-proxy"),
            (true, false) => report("it is a trusted proxy, but sends no X-Forwarded-For; make it send that header"),
            _ => {}
        }
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();
        let mut entries =
            lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(String::from_utf8_lossy);
        while self.contains(address)
            && let Some(entry) = entries.next()
        {
            let Some(next) = parse_entry(&entry) else {
                let entry: String = entry.trim().chars().take(60).collect();
                report(&format!("the proxy wrote {entry:?} in X-Forwarded-For, which is not an IP address"));
                break;
            };
            address = next.to_canonical();
        }
        address
    }
}

/// Parses an address, to which some balancers add quotes, brackets, a zone or a port.
pub(crate) fn parse_entry(entry: &str) -> Option<IpAddr> {
    let entry = entry.trim().trim_matches('"');
    let bare = entry.trim_start_matches('[').split([']', '%']).next()?;
    bare.parse().ok().or_else(|| bare.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok())?.0.parse().ok())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn only_a_trusted_proxy_states_the_address() {
        let proxies = Proxies(["10.0.0.0/8", "fd00::/8", "198.51.100.9"].map(|it| it.parse().unwrap()).into());
        for (peer, header, user) in [
            ("10.1.2.3", "198.51.100.1, 192.0.2.7", "192.0.2.7"),
            ("::ffff:10.1.2.3", "é, 192.0.2.7:4711,198.51.100.9", "192.0.2.7"),
            ("fd00::1", "[2001:db8::7]:4711", "2001:db8::7"),
            ("fd00::1", "\"[2001:db8::7]\"", "2001:db8::7"),
            ("fd00::1", "2001:db8:0:0:0:0:0:7:54711", "2001:db8::7"),
            ("10.1.2.3", "192.0.2.7, unknown", "10.1.2.3"),
            ("192.0.2.9", "192.0.2.7", "192.0.2.9"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(FORWARDED_FOR, HeaderValue::from_bytes(header.as_bytes()).unwrap());
            assert_eq!(proxies.address_of(peer.parse().unwrap(), &headers).to_string(), user, "{header}");
        }
    }
}
