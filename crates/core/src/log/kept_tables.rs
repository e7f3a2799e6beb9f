//! The tables whose rows the latest upgrades have left as they were, in all sleeping rooms.
//!
//! The leader finds them in the trial of an upgrade, and names them in its batch. A node need not build such a table again.

use std::collections::BTreeMap;
use std::sync::Arc;

use smol_str::SmolStr;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::ids::Index;

/// The limits of a container: the number of its tables, and the length of their names.
const TABLES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 64;

/// See the [module](self). Cloning takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptTables {
    /// The index of the last upgrade.
    upgraded_at: Index,
    /// For each table that this upgrade has kept, the index of the last upgrade that may have changed its rows, or 0.
    changed_at: Arc<BTreeMap<SmolStr, Index>>,
}

impl KeptTables {
    /// Returns whether there was an upgrade after the index `since`.
    #[must_use]
    pub fn has_upgrade_after(&self, since: Index) -> bool {
        since < self.upgraded_at
    }

    /// Returns whether there was an upgrade after the index `since`, and all such upgrades have kept the rows of a table.
    #[must_use]
    pub fn is_kept(&self, table: &str, since: Index) -> bool {
        self.has_upgrade_after(since) && self.changed_at.get(table).is_some_and(|changed_at| *changed_at <= since)
    }

    /// Records the upgrade at `index`, which has kept the rows of the tables `kept`. The one before it was at `previous`.
    pub(crate) fn note_upgrade(&mut self, kept: &[SmolStr], previous: Index, index: Index) {
        let changed_at = |name| self.changed_at.get(name).copied().unwrap_or(previous);
        let changed_at = kept.iter().map(|name| (name.clone(), changed_at(name))).collect();
        *self = KeptTables { upgraded_at: index, changed_at: Arc::new(changed_at) };
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.upgraded_at.0);
        put_table_names(bytes, &Vec::from_iter(self.changed_at.keys().cloned()));
        self.changed_at.values().for_each(|index| bytes.put_varint(index.0));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<KeptTables, CodecError> {
        let upgraded_at = Index(reader.varint("the index of the last upgrade")?);
        let mut changed_at = BTreeMap::new();
        for name in read_table_names(reader)? {
            changed_at.insert(name, Index(reader.varint("the index of a table's last conversion")?));
        }
        Ok(KeptTables { upgraded_at, changed_at: Arc::new(changed_at) })
    }
}

pub(crate) fn put_table_names(bytes: &mut Vec<u8>, names: &[SmolStr]) {
    bytes.put_varint(names.len() as u64);
    names.iter().for_each(|name| bytes.put_bytes(name.as_bytes()));
}

pub(crate) fn read_table_names(reader: &mut Reader<'_>) -> Result<Vec<SmolStr>, CodecError> {
    match reader.count("the kept tables", 1)? {
        count @ ..=TABLES_MAX => {
            (0..count).map(|_| Ok(reader.text("a table's name", NAME_BYTES_MAX)?.into())).collect()
        }
        count => Err(CodecError::invalid("the kept tables", count)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Random;

    #[test]
    fn a_table_is_kept_exactly_if_all_later_upgrades_have_kept_it() {
        for seed in 0..50 {
            let mut random = Random::new(seed);
            let mut tables = KeptTables::default();
            let mut upgrades: Vec<(u64, Vec<SmolStr>)> = Vec::new();
            for index in (10..=80).step_by(10) {
                let kept = Vec::from_iter(["a", "b"].into_iter().filter(|_| random.below(4) > 0).map(SmolStr::from));
                tables.note_upgrade(&kept, Index(upgrades.last().map_or(0, |(index, _)| *index)), Index(index));
                upgrades.push((index, kept));

                let mut bytes = Vec::new();
                tables.encode(&mut bytes);
                assert_eq!(KeptTables::decode(&mut Reader::new(&bytes)).as_ref(), Ok(&tables));
                for since in 0..90 {
                    let mut later = upgrades.iter().filter(|(index, _)| *index > since);
                    let is_kept = since < index && later.all(|(_, kept)| kept.contains(&"a".into()));
                    assert_eq!(tables.is_kept("a", Index(since)), is_kept, "seed {seed}, {since} to {index}");
                }
            }
        }
    }
}
