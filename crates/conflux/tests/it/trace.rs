//! Tests that a call can be traced across nodes by its request id.

use crate::common::log::Log;
use crate::common::{append, close, leading, open, serving};
use conflux::MemoryChannel;

#[tokio::test(flavor = "current_thread")]
async fn one_request_id_links_the_spans_of_all_nodes() {
    let (log, _guard) = Log::begin();
    let nodes = open(&MemoryChannel::new(), &["a", "b", "c"]).await;
    serving(&nodes).await;
    let at = leading(&nodes);
    let leader = &nodes[at];
    let origin = &nodes[(at + 1) % 3];
    for id in [None, Some("order-17")] {
        let perform = origin.perform(append("one"));
        let perform = match id {
            Some(id) => perform.request_id(id),
            None => perform,
        };
        let started = perform.start();
        let request_id = started.request_id().expect("it has its place").to_string();
        assert!(id.is_none_or(|id| id == request_id));
        let done = started.await.expect("they serve");
        serving(&nodes).await;

        let text = log.text();
        let of_perform = |line: &&str| line.contains("conflux::perform: ") && line.contains(&request_id);
        let lines: Vec<&str> = text.lines().filter(of_perform).collect();
        // The first line that has all of that.
        let find = |node: &str, parts: &[&str]| {
            let id = format!("request_id={request_id} node=\"{node}\"");
            let found =
                lines.iter().position(|line| line.contains(&id) && parts.iter().all(|part| line.contains(part)));
            found.unwrap_or_else(|| panic!("{parts:?} at {node} is not among {lines:#?}"))
        };
        let decided = format!("term={} batch=", leader.status().term);
        let way = [
            find(origin.id(), &["perform{", ": new"]),
            find(origin.id(), &[": sent ", &format!("leader=\"{}\"", leader.id())]),
            find(leader.id(), &["decide{", &decided, "verdict=\"action\"", ": new"]),
            find(leader.id(), &["decide{", ": through "]),
            find(origin.id(), &["perform{", ": answered outcome=\"committed\""]),
        ];
        assert!(way[..3].is_sorted() && way[2] < way[3] && way[2] < way[4], "{lines:#?}");
        for node in &nodes {
            find(node.id(), &[": applied ", &format!("verdict=\"action\" index={}", done.index)]);
        }
    }
    close(nodes).await;
}
