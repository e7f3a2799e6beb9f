//! The network between the nodes: loopback proxies, one for each direction.

use super::plan::Way;
use super::proxy::{Counts, Link, Mode};
use super::weather::Weather;

pub(super) struct Network(Vec<Proxied>);

/// A link from a node to another node, or to the server if `to` is `None`.
struct Proxied {
    from: usize,
    to: Option<usize>,
    link: Link,
}

impl Network {
    /// Opens a proxy from each node to each target except itself. A target is a node or the server, with its port.
    pub(super) fn new(nodes: usize, targets: &[(Option<usize>, u16)], weather: Weather) -> Result<Network, String> {
        let mut ways = Vec::new();
        for from in 0..nodes {
            for (to, port) in targets.iter().copied().filter(|(to, _)| *to != Some(from)) {
                let link = Link::open(port, weather.line(from, to));
                let link = link.map_err(|error| format!("cannot open a link: {error}"))?;
                ways.push(Proxied { from, to, link });
            }
        }
        Ok(Network(ways))
    }

    /// Returns the address that a node dials to reach another node or the server.
    pub(super) fn dialled(&self, from: usize, to: Option<usize>) -> String {
        let found = self.0.iter().find(|way| way.from == from && way.to == to);
        format!("127.0.0.1:{}", found.expect("each direction has a link").link.port())
    }

    /// Sets the mode of the links between the nodes in `side` and the rest.
    pub(super) fn set(&self, side: &[usize], way: Way, mode: Mode) {
        for Proxied { from, to, link } in &self.0 {
            if is_hit(side, way, *from, *to) {
                link.set(mode);
            }
        }
    }

    /// Restores all links.
    pub(super) fn heal(&self) {
        for way in self.0.iter() {
            way.link.set(Mode::Pass);
        }
    }

    /// Returns the counters summed over all links.
    pub(super) fn counts(&self) -> Counts {
        self.0.iter().map(|way| way.link.counts()).fold(Counts::default(), Counts::plus)
    }
}

/// Returns whether a link crosses between `side` and the rest in the direction `way`.
fn is_hit(side: &[usize], way: Way, from: usize, to: Option<usize>) -> bool {
    let out = side.contains(&from) && to.is_none_or(|to| !side.contains(&to));
    let back = !side.contains(&from) && to.is_some_and(|to| side.contains(&to));
    match way {
        Way::Both => out || back,
        Way::Out => out,
        // A node has one connection to the server for both directions.
        Way::In => back || (out && to.is_none()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_affects_only_links_that_cross_it() {
        let side = [0, 1];
        let hit = |way| {
            let pairs = (0..3).flat_map(|from| (0..3).map(move |to| (from, to))).filter(|(from, to)| from != to);
            pairs.filter(|(from, to)| is_hit(&side, way, *from, Some(*to))).collect::<Vec<_>>()
        };
        assert_eq!(hit(Way::Both), [(0, 2), (1, 2), (2, 0), (2, 1)]);
        assert_eq!(hit(Way::Out), [(0, 2), (1, 2)]);
        assert_eq!(hit(Way::In), [(2, 0), (2, 1)]);
        for way in [Way::Both, Way::Out, Way::In] {
            assert!(is_hit(&side, way, 1, None) && !is_hit(&side, way, 2, None), "{way:?}");
        }
    }
}
