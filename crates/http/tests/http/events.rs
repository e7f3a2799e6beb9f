//! A reader of server-sent events.

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::TcpStream;

use crate::world::{Server, request};

/// A subscriber that reads lines.
pub(crate) struct Follower(Lines<BufReader<TcpStream>>);

#[derive(Debug, PartialEq)]
pub(crate) struct Frame {
    pub(crate) id: String,
    /// The kind and the data, where there are any.
    pub(crate) event: Option<(String, Value)>,
}

impl Follower {
    /// `path` may have a query.
    pub(crate) async fn open(server: &Server, path: &str, headers: &[(&str, &str)]) -> Follower {
        let text = request(server.address, "GET", path, headers, "");
        // To HTTP/1.0, the events come as they are, and not in chunks.
        let text = text.replace("HTTP/1.1\r\nconnection: close\r\n", "HTTP/1.0\r\n");
        let mut follower = Follower(BufReader::new(server.send(text.as_bytes()).await).lines());
        let mut head = follower.line().await;
        assert!(head.contains(" 200 "), "{head}");
        while !head.is_empty() {
            head = follower.line().await;
            assert!(!head.starts_with("content-type") || head.ends_with("text/event-stream"), "{head}");
        }
        follower
    }

    pub(crate) async fn line(&mut self) -> String {
        self.0.next_line().await.expect("it is text").expect("the connection stays")
    }

    /// The next frame with anything in it but comments; `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        let mut id = None;
        let mut kind = None;
        let mut data = None;
        loop {
            let line = self.0.next_line().await.ok()??;
            match line.split_once(": ") {
                Some(("id", text)) => id = Some(text.to_owned()),
                Some(("event", text)) => kind = Some(text.to_owned()),
                Some(("data", text)) => data = Some(serde_json::from_str(text).expect("data is JSON")),
                // Comments, the end of a comment's frame.
                _ if !line.is_empty() || id.is_none() => {}
                _ => return Some(Frame { id: id?, event: kind.zip(data) }),
            }
        }
    }
}
