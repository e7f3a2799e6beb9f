//! Records and checks the writes to a disk and its acknowledgments.

use std::collections::BTreeSet;
use std::sync::Weak;

use conflux::observe::MemberId;

use crate::base::names::name;
use crate::check::{kept, reopened};
use crate::cluster::World;
use crate::record::disk_logs::{DiskNumber, Log, Noted, Taken};
use crate::trace::lane::TraceLane;

/// Records the activity of one disk in the simulation, and runs the checks on it.
pub(crate) struct DiskWatch {
    pub(crate) world: Weak<World>,
    pub(crate) node: usize,
    pub(crate) disk: DiskNumber,
    /// Identifies the run of the node, between two restarts, that uses this disk. Unique across all nodes.
    pub(crate) opening: u64,
}

impl DiskWatch {
    /// Called when a node opens the disk and finds `found`.
    pub(crate) fn opened(&self, found: &Log) {
        let Some(world) = self.world.upgrade() else { return };
        let checked = {
            let mut known = world.known();
            let shelf = &mut known.logs.shelves[self.disk];
            let checked = reopened(name(self.node), shelf, found);
            shelf.present = found.clone();
            shelf.durable = found.clone();
            shelf.waiting.clear();
            shelf.opening = self.opening;
            shelf.restored = found.snapshot.is_some();
            checked.and_then(|()| known.voted(self.disk))
        };
        world.check(checked);
    }

    /// Called when a change is submitted to the disk.
    pub(crate) fn handed(&self, noted: &Noted) {
        let Some(world) = self.world.upgrade() else { return };
        let lane = TraceLane::Node(self.node);
        match noted {
            Noted::Append(lines) => {
                if let (Some(first), Some(last)) = (lines.first(), lines.last()) {
                    world.log_line(lane, format_args!("appends {} to {}", first.id, last.id));
                }
                for (line, voters) in lines.iter().filter_map(|line| Some((line, line.voters.as_ref()?))) {
                    let names = |group: &BTreeSet<MemberId>| {
                        let names =
                            group.iter().map(|(name, incarnation)| format!("{name}#{:.4}", incarnation.to_string()));
                        names.collect::<Vec<_>>().join(" ")
                    };
                    let groups: Vec<_> = voters.iter().map(names).collect();
                    world.log_line(lane, format_args!("holds that by {} voters are {}", line.id, groups.join(" and ")));
                }
            }
            Noted::Truncate(from) => world.log_line(lane, format_args!("truncates its log from {from} on")),
            Noted::Purge(upto) => world.log_line(lane, format_args!("purges its log up to {upto}")),
            Noted::Vote(vote) => {
                let what = if vote.leads { "follows" } else { "votes for" };
                world.log_line(lane, format_args!("{what} {} in term {}", vote.candidate.0, vote.term));
            }
            Noted::Committed(id) => world.log_line(lane, format_args!("takes {id} for committed")),
            Noted::Identity(_) | Noted::Nothing => {}
        }
        let (checked, news) = {
            let mut known = world.known();
            let checked = known.handed(self.disk, self.node, noted);
            (checked, std::mem::take(&mut known.history.news))
        };
        for news in news {
            world.log_line(TraceLane::World, format_args!("{news}"));
        }
        world.check(checked);
    }

    /// Called when the disk acknowledges the oldest pending change as durable.
    pub(crate) fn durable(&self) {
        let Some(world) = self.world.upgrade() else { return };
        let checked = {
            let mut known = world.known();
            let shelf = &mut known.logs.shelves[self.disk];
            // A killed node's journal acknowledges its last changes when dropped. By then the pending changes may
            // belong to a later opening.
            let is_present = shelf.opening == self.opening;
            match shelf.waiting.pop_front_if(|_| is_present) {
                Some(noted) => {
                    shelf.make_durable(&noted);
                    if matches!(noted, Noted::Vote(_)) { known.voted(self.disk) } else { Ok(()) }
                }
                None => Ok(()),
            }
        };
        world.check(checked);
    }

    /// Called when a snapshot is abandoned because its writer failed or died.
    pub(crate) fn gives_up(&self) {
        let Some(world) = self.world.upgrade() else { return };
        let mut known = world.known();
        let is_dead = known.slots[self.node].life.as_ref().is_some_and(|life| life.process.is_dead());
        if is_dead {
            known.tally.count("died in the middle of a snapshot");
        }
    }

    /// Called when the disk has stored a snapshot.
    pub(crate) fn keeps(&self, taken: &Taken) {
        let Some(world) = self.world.upgrade() else { return };
        world.log_line(
            TraceLane::Node(self.node),
            format_args!("keeps a snapshot up to entry {}", taken.last.map_or(0, |id| id.index)),
        );
        let is_copied = world.node(self.node).is_some_and(|(node, _)| node.status().is_mending);
        let checked = {
            let mut known = world.known();
            known.tally.count("snapshot kept");
            let committed = known.logs.committed.last().map(|line| line.id);
            let shelf = &mut known.logs.shelves[self.disk];
            let checked = shelf.member.as_ref().map_or(Ok(()), |member| kept(member, &shelf.present, taken, committed));
            // A node's own snapshots end at an entry in its log.
            shelf.restored |=
                is_copied || taken.last.is_some_and(|last| shelf.present.at(last.index).is_none_or(|at| at.id != last));
            shelf.present.snapshot = Some(taken.clone());
            shelf.durable.snapshot = Some(taken.clone());
            checked
        };
        world.check(checked);
    }
}
