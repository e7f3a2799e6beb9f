//! Sorts the entries of a copy of all sleeping rooms.
//!
//! A copy has the order of its source's file, in *runs* that are each in the order of their names. A new file is filled many
//! times faster in the order of all names, so the runs are merged first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, Read};
use std::ops::Range;

use crate::base::codec::{CodecError, Writer};

/// At most this many runs are merged, because each needs a buffer. Any further ones count as part of the last, which makes
/// the result slower to insert, but not wrong.
const RUNS_MAX: usize = 2048;

/// The start of an [entry](super::rows), up to the end of its name. The merge holds no more of it, because a row may be large.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EntryStart {
    name: Vec<u8>,
    /// The position of its run. Entries with equal names thus keep their order.
    run: usize,
    /// The length of the rest of the entry.
    change_bytes: u32,
}

impl EntryStart {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u32(1 + self.name.len() as u32 + self.change_bytes);
        bytes.put_u8(self.name.len() as u8);
        bytes.put(&self.name);
    }
}

struct Run<Input> {
    input: Input,
    /// The length of the entries that have not been started.
    left: u64,
}

impl<Input: Read> Run<Input> {
    /// Reads the start of the next entry, if there is one. The rest of the previous entry must have been read.
    fn start_entry(&mut self, run: usize) -> io::Result<Option<EntryStart>> {
        if self.left == 0 {
            return Ok(None);
        }
        let mut lengths = [0; 5];
        self.input.read_exact(&mut lengths)?;
        let [length @ .., name_length] = lengths;
        let length = u32::from_le_bytes(length);
        let invalid =
            || io::Error::new(io::ErrorKind::InvalidData, CodecError::invalid("the length of a sleeping room", length));
        self.left = self.left.checked_sub(4 + u64::from(length)).ok_or_else(invalid)?;
        let change_bytes = length.checked_sub(1 + u32::from(name_length)).ok_or_else(invalid)?;
        let mut name = vec![0; name_length.into()];
        self.input.read_exact(&mut name)?;
        Ok(Some(EntryStart { name, run, change_bytes }))
    }
}

/// The entries at a range of offsets, in the order of their names. Nothing is read before the first call of `read`, which
/// passes over all entries to find the runs. It must not be read after an error.
pub struct InNameOrder<Open, Input> {
    open: Open,
    /// The offsets of all entries, until their runs have been found.
    unscanned: Option<Range<u64>>,
    runs: Vec<Run<Input>>,
    /// The next entry of each run, except of that which has the current entry.
    next: BinaryHeap<Reverse<EntryStart>>,
    /// The start of the current entry.
    start: io::Cursor<Vec<u8>>,
    /// The run of the current entry, and the number of its bytes that are still in that run's input.
    current: Option<(usize, u64)>,
}

impl<Open: FnMut(u64, usize) -> Input, Input: Read> InNameOrder<Open, Input> {
    /// `open` returns the bytes from an offset on. Its second argument is the number of inputs that are read at the same time.
    pub fn new(offsets: Range<u64>, open: Open) -> Self {
        InNameOrder {
            open,
            unscanned: Some(offsets),
            runs: Vec::new(),
            next: BinaryHeap::new(),
            start: io::Cursor::default(),
            current: None,
        }
    }

    fn find_runs(&mut self, offsets: Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let mut all = Run { input: (self.open)(offsets.start, 1), left: offsets.end - offsets.start };
        let mut runs = Vec::new();
        let mut run_start = offsets.start;
        let mut previous = Vec::new();
        while runs.len() + 1 < RUNS_MAX {
            let entry_start = offsets.end - all.left;
            let Some(EntryStart { name, change_bytes, .. }) = all.start_entry(0)? else { break };
            io::copy(&mut all.input.by_ref().take(change_bytes.into()), &mut io::sink())?;
            if name < previous {
                runs.push(run_start..entry_start);
                run_start = entry_start;
            }
            previous = name;
        }
        runs.push(run_start..offsets.end);
        Ok(runs)
    }

    fn open_runs(&mut self, offsets: Range<u64>) -> io::Result<()> {
        let runs = self.find_runs(offsets)?;
        for (position, offsets) in runs.iter().enumerate() {
            let mut run = Run { input: (self.open)(offsets.start, runs.len()), left: offsets.end - offsets.start };
            self.next.extend(run.start_entry(position)?.map(Reverse));
            self.runs.push(run);
        }
        Ok(())
    }

    /// Makes the lowest of the remaining entries the current one.
    fn select_entry(&mut self) -> io::Result<()> {
        if let Some((position, _)) = self.current.take() {
            self.next.extend(self.runs[position].start_entry(position)?.map(Reverse));
        }
        if let Some(Reverse(lowest)) = self.next.pop() {
            self.start.set_position(0);
            self.start.get_mut().clear();
            lowest.encode(self.start.get_mut());
            self.current = Some((lowest.run, lowest.change_bytes.into()));
        }
        Ok(())
    }

    fn is_start_read(&self) -> bool {
        self.start.position() == self.start.get_ref().len() as u64
    }
}

impl<Open: FnMut(u64, usize) -> Input, Input: Read> Read for InNameOrder<Open, Input> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Some(offsets) = self.unscanned.take() {
            self.open_runs(offsets)?;
        }
        if self.is_start_read() && self.current.is_none_or(|(_, left)| left == 0) {
            self.select_entry()?;
        }
        if !self.is_start_read() {
            return self.start.read(into);
        }
        let Some((position, left)) = &mut self.current else { return Ok(0) };
        let wanted = into.len().min(*left as usize);
        self.runs[*position].input.read_exact(&mut into[..wanted])?;
        *left -= wanted as u64;
        Ok(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Index;
    use crate::base::random::Random;
    use crate::state::rows::{RowChange, entries};

    /// Passes an entry for each name through the merge. Returns the names with their earlier positions, and the most inputs.
    fn merge(names: &[String]) -> (Vec<(String, u64)>, usize) {
        let mut bytes = vec![0; 3];
        for (position, name) in (0..).zip(names) {
            RowChange { index: Index(position), row: None }.write_entry(name, &mut bytes);
        }
        let offsets = 3..bytes.len() as u64;
        bytes.extend([0xff; 9]);
        let mut most_inputs = 0;
        let mut merged = Vec::new();
        let open = |offset: u64, inputs: usize| {
            most_inputs = most_inputs.max(inputs);
            &bytes[offset as usize..]
        };
        InNameOrder::new(offsets, open).read_to_end(&mut merged).unwrap();
        let length = merged.len() as u64;
        let mut merged = &merged[..];
        let decoded = entries(&mut merged, length).map(Result::unwrap);
        (decoded.map(|(room, change)| (room.to_string(), change.index.0)).collect(), most_inputs)
    }

    fn sorted(names: &[String]) -> Vec<(String, u64)> {
        let mut numbered = Vec::from_iter(names.iter().cloned().zip(0..));
        numbered.sort();
        numbered
    }

    #[test]
    fn merging_agrees_with_a_stable_sort() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let mut names = Vec::from_iter((0..seed).map(|_| format!("r{}", random.below(150))));
            names.chunks_mut(1 + random.below(50) as usize).for_each(<[String]>::sort);
            assert_eq!(merge(&names).0, sorted(&names), "seed {seed}");
        }
    }

    #[test]
    fn too_many_runs_lose_only_their_order() {
        let names = Vec::from_iter((0..2 * RUNS_MAX).rev().map(|nth| format!("r{nth:05}")));
        let (mut merged, most_inputs) = merge(&names);
        assert_eq!(most_inputs, RUNS_MAX);
        merged.sort();
        assert_eq!(merged, sorted(&names));
    }

    #[test]
    fn an_entry_that_is_cut_short_is_an_error() {
        let mut bytes = Vec::new();
        RowChange { index: Index(1), row: None }.write_entry("room", &mut bytes);
        for length in 1..bytes.len() as u64 {
            let mut merged = InNameOrder::new(0..length, |offset, _| &bytes[offset as usize..]);
            assert!(merged.read_to_end(&mut Vec::new()).is_err(), "{length} bytes");
        }
    }
}
