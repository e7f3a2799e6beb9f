//! Reads all rows of a commit for a copy, in large pieces and without redb.
//!
//! Each flush moves the leaves that it changes, so their names say little about their places in an old file. A copy therefore
//! lists the leaves first, and then reads them in *windows*. The rows of each window are sorted, and form one run.

use std::ops::Range;
use std::sync::Arc;

use conflux_core::sleep::{RowChange, Totals};
use redb::{StorageBackend, TableHandle};

use super::layout::{self, Node};
use super::pages::{PAGE, Pages, bytes_of};
use super::tables::{ColdFault, ColdTables, NamedRowChange, ROWS, name_of};

/// A further read costs about as much as this many pages. A gap of at most this size is read along with its neighbours.
const SEEK_PAGES: u64 = 8;

/// One read has at most this many pages, unless a single node is larger.
const PIECE_PAGES_MAX: u64 = 256;

/// Only a damaged tree is deeper than this.
const DEPTH_MAX: usize = 64;

fn damage(what: &str) -> ColdFault {
    ColdFault::Damage(what.into())
}

fn page_count(nodes: &[Node]) -> u64 {
    nodes.iter().map(|node| node.page_count()).sum()
}

fn sort_by_place(nodes: &mut [Node]) {
    nodes.sort_unstable_by_key(|node| node.pages().start);
}

/// Neighbouring nodes that are read at once.
struct Piece {
    pages: Range<u64>,
    /// The pages of each node in the order of the file, with the node's position in its window.
    nodes: Vec<(Range<u64>, usize)>,
}

/// Returns the reads for a window, in the order of the file.
fn pieces(window: &[Node]) -> Vec<Piece> {
    let mut nodes = Vec::from_iter(window.iter().map(|node| node.pages()).zip(0..));
    nodes.sort_unstable_by_key(|(pages, _)| pages.start);
    let mut pieces: Vec<Piece> = Vec::new();
    for (pages, position) in nodes {
        let can_join = |piece: &&mut Piece| {
            (piece.pages.end..=piece.pages.end + SEEK_PAGES).contains(&pages.start)
                && pages.end - piece.pages.start <= PIECE_PAGES_MAX
        };
        match pieces.last_mut().filter(can_join) {
            Some(piece) => {
                piece.pages.end = pages.end;
                piece.nodes.push((pages, position));
            }
            None => pieces.push(Piece { pages: pages.clone(), nodes: vec![(pages, position)] }),
        }
    }
    pieces
}

fn announce(file: &Pages, window: &[Node]) -> Result<(), ColdFault> {
    Ok(file.announce(pieces(window).into_iter().map(|piece| piece.pages))?)
}

/// Reads and verifies the nodes of a window, and passes each to `visit` with its position in the window.
fn read(
    file: &Pages,
    window: &[Node],
    mut visit: impl FnMut(usize, &[u8]) -> Result<(), ColdFault>,
) -> Result<(), ColdFault> {
    let mut bytes = Vec::new();
    for Piece { pages, nodes } in pieces(window) {
        if pages.end > file.len()? / PAGE {
            return Err(damage("a branch leads beyond its end"));
        }
        bytes.resize(bytes_of(&pages, pages.start).end, 0);
        let is_used = |page| nodes[nodes.partition_point(|(node, _)| node.end <= page)].0.contains(&page);
        let is_read = file.read_written(pages.start, &mut bytes, is_used).is_ok();
        for (node, position) in &nodes {
            let bytes = &mut bytes[bytes_of(node, pages.start)];
            // A bad sector in a gap must not fail the copy.
            if !is_read {
                file.read_written(node.start, bytes, |_| true)?;
            }
            visit(*position, bytes)?;
        }
    }
    Ok(())
}

/// Reads one node, and returns the result of `parse`.
fn read_one<T>(file: &Pages, node: Node, parse: impl Fn(&[u8]) -> Option<T>) -> Result<Option<T>, ColdFault> {
    let mut parsed = None;
    read(file, &[node], |_, bytes| {
        parsed = parse(bytes);
        Ok(())
    })?;
    Ok(parsed)
}

/// Splits nodes into windows of `bytes_max`, each with at least one node.
fn windows(mut nodes: &[Node], bytes_max: u64) -> impl Iterator<Item = &[Node]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let last = nodes.iter().position(|node| {
            bytes += node.page_count() * PAGE;
            bytes >= bytes_max
        });
        let window = nodes.split_off(..last.map_or(nodes.len(), |last| last + 1))?;
        (!window.is_empty()).then_some(window)
    })
}

/// The leaves of the rows. They are read one window at a time.
pub(super) struct Leaves {
    /// Keeps redb from reusing the pages.
    tables: Arc<ColdTables>,
    nodes: Vec<Node>,
    /// The number of leaves that have been read.
    done: usize,
    /// The sums over their rows.
    totals: Totals,
}

impl Leaves {
    /// Lists the leaves in the order of their names. It reads only the branches, which are about a hundredth of the file.
    pub(super) fn list(tables: Arc<ColdTables>) -> Result<Leaves, ColdFault> {
        let file = &tables.file.pages;
        let list_of_tables = layout::tables(&tables.header).ok_or_else(|| damage("its header lists no tables"))?;
        let root = read_one(file, list_of_tables.leaf, |leaf| {
            let (_, rows) = layout::entries(leaf)?.into_iter().find(|(name, _)| *name == ROWS.name().as_bytes())?;
            layout::root(rows)
        })?;

        // All leaves are at the same depth, so the first node of a level says whether it has branches.
        let mut level = Vec::from_iter(root);
        for _ in 0..DEPTH_MAX {
            let children_of_first = level.first().map(|first| read_one(file, *first, layout::children));
            if children_of_first.transpose()?.flatten().is_none() {
                return Ok(Leaves { tables, nodes: level, done: 0, totals: Totals::default() });
            }
            level = Leaves::level_below(&tables, &level)?;
        }
        Err(damage("its branches form a cycle"))
    }

    /// Returns the children of all `branches`, in order.
    fn level_below(tables: &ColdTables, branches: &[Node]) -> Result<Vec<Node>, ColdFault> {
        let file = &tables.file.pages;
        let mut level = Vec::new();
        let mut pages_left = file.len()? / PAGE;
        for window in windows(branches, tables.file.tuning.run_bytes) {
            let mut children = vec![Vec::new(); window.len()];
            announce(file, window)?;
            read(file, window, |position, branch| {
                children[position] = layout::children(branch).ok_or_else(|| damage("a branch is malformed"))?;
                let rest = pages_left.checked_sub(page_count(&children[position]));
                pages_left = rest.ok_or_else(|| damage("its branches list more pages than it has"))?;
                Ok(())
            })?;
            level.extend(children.into_iter().flatten());
        }
        Ok(level)
    }

    /// Returns the size of all leaves.
    pub(super) fn bytes(&self) -> u64 {
        page_count(&self.nodes) * PAGE
    }

    /// Returns whether reading the leaves in their present order takes longer than reading them in the order of the file and
    /// sorting the rows. The sort writes them once, and reads them twice.
    pub(super) fn are_scattered(&self) -> bool {
        let cost_in_bytes = |nodes: &[Node]| {
            let pieces = windows(nodes, self.tables.file.tuning.run_bytes).flat_map(pieces);
            pieces.map(|Piece { pages, .. }| (SEEK_PAGES + pages.end - pages.start) * PAGE).sum::<u64>()
        };
        let mut sorted = self.nodes.clone();
        sort_by_place(&mut sorted);
        cost_in_bytes(&self.nodes) > cost_in_bytes(&sorted) + 3 * self.tables.summary.totals.bytes
    }

    pub(super) fn in_file_order(mut self) -> Leaves {
        sort_by_place(&mut self.nodes);
        self
    }

    pub(super) fn tables(&self) -> &ColdTables {
        &self.tables
    }

    /// Reads from `tables` from now on, if their file is the same one and has only been opened again.
    pub(super) fn continue_in(&mut self, tables: Arc<ColdTables>) {
        if layout::tables(&tables.header) == layout::tables(&self.tables.header) {
            self.tables = tables;
        }
    }

    /// Returns the rows of all runs. It must not be advanced after an error.
    pub(super) fn rows(mut self) -> impl Iterator<Item = Result<NamedRowChange, ColdFault>> {
        let mut run = Vec::new().into_iter();
        std::iter::from_fn(move || {
            while run.as_slice().is_empty() {
                match self.next_run() {
                    Ok(next) => run = next?.into_iter(),
                    Err(fault) => return Some(Err(fault)),
                }
            }
            run.next().map(Ok)
        })
    }

    /// Returns the rows of the next window. After the last one, it fails if a room was missing. A failed call may be repeated.
    pub(super) fn next_run(&mut self) -> Result<Option<Vec<NamedRowChange>>, ColdFault> {
        let mut totals = self.totals;
        let file = &self.tables.file;
        let mut windows = windows(&self.nodes[self.done..], file.tuning.run_bytes);
        let Some(window) = windows.next() else {
            return if totals == self.tables.summary.totals { Ok(None) } else { Err(damage("rooms are missing")) };
        };
        if self.done == 0 {
            announce(&file.pages, window)?;
        }
        // The disk reads the next window while the caller sends or writes this one.
        announce(&file.pages, windows.next().unwrap_or_default())?;

        let mut run = Vec::new();
        read(&file.pages, window, |_, leaf| {
            for (name, change) in layout::entries(leaf).ok_or_else(|| damage("a leaf is malformed"))? {
                let room = name_of(std::str::from_utf8(name).map_err(|_| damage("a room's name is not UTF-8"))?)?;
                let stored = RowChange::decode(change)?;
                totals.add(&room, stored.row.as_ref().ok_or_else(|| damage("a room has no row"))?);
                run.push((room, stored));
            }
            Ok(())
        })?;
        run.sort_unstable_by(|(room, _), (other, _)| room.cmp(other));
        self.done += window.len();
        self.totals = totals;
        Ok(Some(run))
    }
}
