//! The parts of redb's file format that lead from its header to the rows. redb documents that format and keeps it stable, but
//! has no interface for the order of its pages.
//!
//! ```text
//! header   magic (9 bytes)  flags u8  ...  at byte 64: two commits of 128 bytes, of which the lowest flag selects one
//! commit   version u8  has tables u8  padding (6 bytes)  node of the tables u64  its checksum u128  ...
//! table    type u8  entries u64  has root u8  root node u64  ...             a value in the leaf of the tables
//! branch   kind u8  padding u8  keys u16  padding u32  checksum u128 x (keys + 1)  node u64 x (keys + 1)  ...
//! leaf     kind u8  padding u8  entries u16  end of key u32 x entries  end of value u32 x entries  keys  values
//! node     order (5 bits)  unused (19 bits)  region (20 bits)  index (20 bits)
//! ```

use std::ops::Range;

const FLAGS_OFFSET: usize = 9;
const COMMITS_OFFSET: usize = 64;
const COMMIT_BYTES: usize = 128;
pub(super) const HEADER_BYTES: usize = COMMITS_OFFSET + 2 * COMMIT_BYTES;
const VERSION: u8 = 3;

const LEAF: u8 = 1;
const BRANCH: u8 = 2;
const LEAF_HEAD_BYTES: usize = 4;
const BRANCH_HEAD_BYTES: usize = 8;
const CHECKSUM_BYTES: usize = 16;

/// A region has 2 to the power of this many pages.
const REGION_BITS: u32 = 20;
const REGION_MASK: u64 = (1 << REGION_BITS) - 1;
const ORDER_SHIFT: u32 = 59;

/// The place of a branch or a leaf.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Node(u64);

impl Node {
    fn at(bytes: &[u8], offset: usize) -> Option<Node> {
        Some(Node(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?)))
    }

    /// Returns the number of its pages, which is 2 to the power of its order.
    pub(super) fn page_count(self) -> u64 {
        1 << (self.0 >> ORDER_SHIFT)
    }

    /// Returns the numbers of its pages. In a damaged file, they may lie beyond the end.
    pub(super) fn pages(self) -> Range<u64> {
        let order = self.0 >> ORDER_SHIFT;
        let region = (self.0 >> REGION_BITS) & REGION_MASK;
        let index = self.0 & (REGION_MASK >> order);
        // The first page of the file is the header.
        let first = 1 + (region << REGION_BITS) + (index << order);
        first..first + self.page_count()
    }
}

/// Identifies the tables of a commit. If two files have equal values, their tables have the same contents on the same pages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TableList {
    pub(super) leaf: Node,
    /// It covers the numbers and the checksums of all pages below the leaf.
    checksum: [u8; CHECKSUM_BYTES],
}

/// Returns the tables of the last commit, or `None` if the header has another form.
pub(super) fn tables(header: &[u8]) -> Option<TableList> {
    let selected = usize::from(header.get(FLAGS_OFFSET)? & 1);
    let commit @ [VERSION, 1, ..] = header.get(COMMITS_OFFSET + selected * COMMIT_BYTES..)? else { return None };
    Some(TableList { leaf: Node::at(commit, 8)?, checksum: *commit.get(16..)?.first_chunk()? })
}

/// Returns the root of a table's tree, or `None` if the table has no entries.
pub(super) fn root(table: &[u8]) -> Option<Node> {
    table.get(9).filter(|has_root| **has_root != 0).and(Node::at(table, 10))
}

/// Returns the children of a branch in the order of their keys, or `None` if the bytes are not a branch.
pub(super) fn children(branch: &[u8]) -> Option<Vec<Node>> {
    let [BRANCH, _, low, high, ..] = *branch else { return None };
    let count = usize::from(u16::from_le_bytes([low, high])) + 1;
    let start = BRANCH_HEAD_BYTES + count * CHECKSUM_BYTES;
    (0..count).map(|nth| Node::at(branch, start + 8 * nth)).collect()
}

/// Returns the keys and values of a leaf in which both vary in length, or `None` if the bytes are not such a leaf.
pub(super) fn entries(leaf: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let [LEAF, _, low, high, ..] = *leaf else { return None };
    let count = usize::from(u16::from_le_bytes([low, high]));
    let mut start = LEAF_HEAD_BYTES + 2 * 4 * count;
    let (ends, _) = leaf.get(LEAF_HEAD_BYTES..start)?.as_chunks();
    let mut parts = Vec::with_capacity(2 * count);
    for end in ends {
        let end = u32::from_le_bytes(*end) as usize;
        parts.push(leaf.get(start..end)?);
        start = end;
    }
    let (keys, values) = parts.split_at(count);
    Some(keys.iter().copied().zip(values.iter().copied()).collect())
}

/// Passes bytes to each parser of the file `rooms`, for fuzzing.
pub fn fuzz_layout(bytes: &[u8]) {
    let nodes =
        tables(bytes).map(|list| list.leaf).into_iter().chain(root(bytes)).chain(children(bytes).into_iter().flatten());
    for node in nodes {
        assert!(node.pages().start > 0, "no node is in the header");
    }
    let lengths = entries(bytes).into_iter().flatten().map(|(key, value)| key.len() + value.len());
    assert!(lengths.sum::<usize>() <= bytes.len(), "the entries of a leaf do not overlap");
}
