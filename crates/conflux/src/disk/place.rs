//! The file `disk`, which records the directory's owner, format version and original location.
//!
//! It has one line of JSON and one line with the checksum.
//!
//! The file is rewritten on every open and contains its own creation time. This detects an older copy of the directory
//! that was restored by any method. The recorded time then differs from the file system's, because the copy is a newer
//! file or its content was written into a newer file.

use std::path::Path;

use conflux_core::Digest;
use serde_json::{Value, json};

use super::directory::Directory;
use super::error::{DiskError, ON_ANOTHER_MACHINE};
use super::files::Open;

pub(super) const NAME: &str = "disk";
const VERSION: u32 = 1;
const BYTES_MAX: u64 = 64 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DiskIdentity {
    /// A random id, generated when the directory was created. The log and snapshot files contain it too.
    pub(super) disk: u128,
    pub(super) node: String,
    /// A digest of the machine id. The id itself is confidential.
    pub(super) machine: Option<u128>,
    /// A digest of the configured machine name. It takes precedence over the machine id.
    pub(super) named: Option<u128>,
    pub(super) inode: Option<u64>,
    /// The directory's creation time, in nanoseconds since the Unix epoch.
    pub(super) born: Option<u64>,
    /// The creation time of the file `disk` itself.
    pub(super) written: Option<u64>,
}

impl DiskIdentity {
    /// Returns the values that identify the directory's current location: its machine, inode and creation times.
    /// `named` is the configured machine name.
    pub(super) fn of(
        directory: &Directory,
        node: &str,
        disk: u128,
        named: Option<&str>,
    ) -> Result<DiskIdentity, DiskError> {
        let Directory { files, path } = directory;
        let metadata_error = DiskError::io("read the metadata of", path);
        let digest = |id: &str| Digest::of_bytes(format!("conflux {id}").as_bytes()).0;
        let written = match files.born(&directory.file(NAME)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            born => born.map_err(&metadata_error)?,
        };
        Ok(DiskIdentity {
            disk,
            node: node.to_owned(),
            machine: files.machine().as_deref().map(digest),
            named: named.map(digest),
            inode: files.inode(path).map_err(&metadata_error)?,
            born: files.born(path).map_err(&metadata_error)?,
            written,
        })
    }

    /// Returns how the current identity `here` differs from this stored one, which shows that the directory was moved
    /// or copied. Values unknown on either side are ignored.
    pub(super) fn differs(&self, here: &DiskIdentity) -> Option<&'static str> {
        fn differ<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
            a.zip(b).is_some_and(|(a, b)| a != b)
        }
        let machine = match here.named {
            Some(_) => differ(self.named, here.named),
            None => differ(self.machine, here.machine),
        };
        if machine {
            Some(ON_ANOTHER_MACHINE)
        } else if differ(self.inode, here.inode) || differ(self.born, here.born) {
            Some("as another directory")
        } else if differ(self.written, here.written) {
            Some("with other files, of which these are copies")
        } else {
            None
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let hex = |id: Option<u128>| id.map(|id| format!("{id:032x}"));
        let mut line = json!({
            "format": VERSION,
            "disk": hex(Some(self.disk)),
            "node": self.node,
            "machine": hex(self.machine),
            "inode": self.inode,
            "named": hex(self.named),
            "born": self.born,
            "written": self.written,
        });
        // The first versions wrote `machine` and `inode` even when unknown.
        let fields = line.as_object_mut().expect("it is one");
        fields.retain(|name, value| !value.is_null() || ["machine", "inode"].contains(&name.as_str()));
        let line = line.to_string();
        format!("{line}\n{:08x}\n", crc32fast::hash(line.as_bytes())).into_bytes()
    }

    pub(super) fn decode(file: &Path, bytes: &[u8]) -> Result<DiskIdentity, DiskError> {
        let damaged = |what: &str| DiskError::damaged(file, 0, None, what);
        let text = std::str::from_utf8(bytes).map_err(|_| damaged("it is not UTF-8 text"))?;
        let (line, checksum) = text.split_once('\n').ok_or_else(|| damaged("it has no second line"))?;
        if format!("{:08x}\n", crc32fast::hash(line.as_bytes())) != checksum {
            return Err(damaged("its checksum does not match"));
        }
        let value: Value =
            conflux_core::plain_json::from_str(line).map_err(|_| damaged("its first line is not valid JSON"))?;
        match value["format"].as_u64() {
            Some(format) if format == u64::from(VERSION) => {}
            Some(format) => {
                let got = u32::try_from(format).unwrap_or(u32::MAX);
                return Err(DiskError::Version { file: file.to_owned(), came: got, allowed: VERSION });
            }
            None => return Err(damaged("it has no format version")),
        }
        let number = |name: &str| match &value[name] {
            Value::Null => Ok(None),
            Value::String(text) => {
                u128::from_str_radix(text, 16).map(Some).map_err(|_| damaged("an id is not a number"))
            }
            _ => Err(damaged("an id is not a number")),
        };
        Ok(DiskIdentity {
            disk: number("disk")?.ok_or_else(|| damaged("it has no disk id"))?,
            node: value["node"].as_str().ok_or_else(|| damaged("it has no node id"))?.to_owned(),
            machine: number("machine")?,
            named: number("named")?,
            inode: value["inode"].as_u64(),
            born: value["born"].as_u64(),
            written: value["written"].as_u64(),
        })
    }

    pub(super) fn read(directory: &Directory) -> Result<DiskIdentity, DiskError> {
        DiskIdentity::decode(&directory.file(NAME), &directory.read(NAME, BYTES_MAX)?)
    }

    pub(super) fn write(&self, directory: &Directory) -> Result<(), DiskError> {
        let written = self.put(directory, true).inspect_err(|_| {
            // If this fails, the next open removes the file.
            let _ = directory.files.remove(&directory.temporary(NAME));
        })?;
        let file = directory.file(NAME);
        let born = directory.files.born(&file).map_err(DiskError::io("read the metadata of", &file))?;
        // Some file systems give a renamed file the creation time of the file it replaced. Omit the time in that case.
        if written == born { Ok(()) } else { self.put(directory, false).map(drop) }
    }

    /// Writes this identity to the file `disk`. If `dated`, also stores that file's own creation time, which reveals a
    /// restored copy, and returns the time.
    fn put(&self, directory: &Directory, dated: bool) -> Result<Option<u64>, DiskError> {
        let temporary = directory.temporary(NAME);
        let handle = directory.files.open(&temporary, Open::Create).map_err(DiskError::io("create", &temporary))?;
        let written = directory.files.born(&temporary).map_err(DiskError::io("read the metadata of", &temporary))?;
        let written = written.filter(|_| dated);
        let bytes = DiskIdentity { written, ..self.clone() }.encode();
        handle.write_at(0, &bytes).map_err(DiskError::io("write to", &temporary))?;
        handle.sync().map_err(DiskError::io("sync", &temporary))?;
        directory.put_in_place(NAME)?;
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_identity_fields_do_not_count_as_differences() {
        let machine = Some(2);
        let inode = Some(3);
        let born = Some(4);
        let written = Some(5);
        let created = DiskIdentity { disk: 1, node: "a".into(), machine, named: None, inode, born, written };
        assert_eq!(created.differs(&created), None);
        assert_eq!(created.differs(&DiskIdentity { disk: 1, node: "a".into(), ..DiskIdentity::default() }), None);
        assert_eq!(created.differs(&DiskIdentity { machine: Some(9), ..created.clone() }), Some("on another machine"));
        assert_eq!(created.differs(&DiskIdentity { inode: Some(9), ..created.clone() }), Some("as another directory"));
        assert_eq!(created.differs(&DiskIdentity { born: Some(9), ..created.clone() }), Some("as another directory"));
        let copied = created.differs(&DiskIdentity { written: Some(9), ..created.clone() });
        assert_eq!(copied, Some("with other files, of which these are copies"));
    }

    #[test]
    fn a_machine_with_a_name_may_change_its_id() {
        let created = DiskIdentity { machine: Some(2), ..DiskIdentity::default() };
        let here = DiskIdentity { machine: Some(9), named: Some(1), ..DiskIdentity::default() };
        assert_eq!((created.differs(&here), here.differs(&here)), (None, None));
        assert_eq!(here.differs(&DiskIdentity { named: Some(8), ..here.clone() }), Some("on another machine"));
        assert_eq!(here.differs(&DiskIdentity { named: None, ..here.clone() }), None);
    }

    #[test]
    fn any_changed_or_missing_byte_is_detected() {
        let place =
            DiskIdentity { disk: 7, node: "a\n\"b".into(), machine: Some(u128::MAX), ..DiskIdentity::default() };
        let place = DiskIdentity { born: Some(u64::MAX), written: Some(0), ..place };
        let bytes = place.encode();
        let file = Path::new("disk");
        assert_eq!(DiskIdentity::decode(file, &bytes), Ok(place));
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert!(DiskIdentity::decode(file, &flipped).is_err(), "bit {bit} of byte {at}");
            }
            assert!(DiskIdentity::decode(file, &bytes[..at]).is_err(), "cut at {at}");
        }
        let later = br#"{"format":2}"#;
        let later = [&later[..], format!("\n{:08x}\n", crc32fast::hash(later)).as_bytes()].concat();
        assert!(matches!(DiskIdentity::decode(file, &later), Err(DiskError::Version { came: 2, allowed: 1, .. })));
    }
}
