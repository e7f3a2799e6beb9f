//! Checks and configures the request that opens a WebSocket.

use std::net::IpAddr;

use axum::extract::WebSocketUpgrade;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};

use crate::config::origin::is_same;

/// The size of a socket's read buffer. The library's default of 128 KiB would dominate the memory of a socket.
const READ_BUFFER_BYTES: usize = 2 << 10;

/// Gives the socket small buffers, and a limit for the size of a message.
pub(crate) fn limited(upgrade: WebSocketUpgrade, bytes_max: usize) -> WebSocketUpgrade {
    upgrade
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max)
}

/// Returns the request's `Origin` unless it is the port's own or listed. Browsers always send one, and CORS does not
/// protect WebSockets.
pub(crate) fn foreign_origin(headers: &HeaderMap, listed: &[String]) -> Option<String> {
    let origin = String::from_utf8_lossy(headers.get(header::ORIGIN)?.as_bytes());
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let is_own =
        host.is_some_and(|host| ["http", "https"].iter().any(|it| is_same(&format!("{it}://{host}"), &origin)));
    let is_listed = listed.iter().any(|known| known == "*" || is_same(known, &origin));
    (!is_own && !is_listed).then(|| origin.chars().take(200).collect())
}

/// Like [`foreign_origin`], but the port's own origin counts only if it has an IP address or `localhost`. The owner of any other name
/// can make it resolve to this machine, and a socket without a sign-in has no other protection.
pub(crate) fn origin_beyond_this_machine(headers: &HeaderMap, listed: &[String]) -> Option<String> {
    let authority = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let is_fixed = authority.is_some_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.parse::<IpAddr>().is_ok() || name.rsplit('.').next() == Some("localhost")
    });
    let mut headers = headers.clone();
    if !is_fixed {
        headers.remove(header::HOST);
    }
    foreign_origin(&headers, listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_must_be_the_ports_own_or_listed() {
        let is_foreign = |origin: &str| {
            let pairs = [(header::HOST, "shop.example"), (header::ORIGIN, origin)];
            let headers: HeaderMap = pairs.into_iter().map(|(name, value)| (name, value.parse().unwrap())).collect();
            foreign_origin(&headers, &["https://app.example".to_owned()]).is_some()
        };
        assert!(!is_foreign("https://shop.example") && !is_foreign("https://app.example"));
        assert!(["null", "https://shop.example:444", "https://shop.example.evil.example"].into_iter().all(is_foreign));
    }
}
