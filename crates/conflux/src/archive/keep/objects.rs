//! The format of the objects.
//!
//! ```text
//! object    "CNFLXKP1"  id of the key [4]  nonce [12]  content, deflated and encrypted  tag [16]
//!
//! content   of a part:    the next bytes of a backup file
//!           of a base:    whether the batches before it end at a known gap, u8
//!           of batches:   for each: length varint, batch
//! ```
//!
//! The cipher is ChaCha20-Poly1305. Its associated data are the first 12 bytes and the object's name, so that objects cannot be
//! swapped. The name excludes the bucket's location, so that a copy of the bucket works, too.

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};

use crate::archive::keep::cipher;
use crate::archive::keep::error::KeepError;
use crate::archive::keep::keys::{Keys, shown_id};
use crate::archive::keep::names::{self, Base, Batches};

const MAGIC: &[u8; 8] = b"CNFLXKP1";
const HEAD_BYTES: usize = MAGIC.len() + 4;

pub(crate) fn seal(keys: &Keys, name: &str, content: &[u8]) -> Vec<u8> {
    let key = &keys.0[0];
    let mut object = [MAGIC.as_slice(), &key.id].concat();
    cipher::seal(&key.secret, &[&object, name.as_bytes()].concat(), content, &mut object);
    object
}

/// Returns the content of an object that a bucket has returned.
pub(crate) fn open(keys: &Keys, name: &str, object: Option<Vec<u8>>) -> Result<Vec<u8>, KeepError> {
    let wrong = |problem: &str| KeepError::Object { name: name.into(), problem: problem.into() };
    let mut object = object.ok_or_else(|| wrong("is missing"))?;
    let (head, sealed) = object.split_first_chunk_mut::<HEAD_BYTES>().ok_or_else(|| wrong("is cut off"))?;
    let id = head.strip_prefix(MAGIC).and_then(|id| id.try_into().ok());
    let id: [u8; 4] = id.ok_or_else(|| wrong("is damaged, or has the format of a later release"))?;
    let key = keys.0.iter().find(|key| key.id == id).ok_or_else(|| KeepError::Key(shown_id(id)))?;
    let content = cipher::open(&key.secret, &[head.as_slice(), name.as_bytes()].concat(), sealed);
    content.ok_or_else(|| wrong("is damaged, or belongs under another name"))
}

/// Returns whether an object was sealed with the key that seals new ones.
pub(crate) fn has_first_key(keys: &Keys, object: &[u8]) -> bool {
    object.get(MAGIC.len()..HEAD_BYTES) == Some(&keys.0[0].id)
}

pub(crate) fn join_batches(batches: &[Bytes]) -> Vec<u8> {
    let mut content = Vec::with_capacity(batches.iter().map(|batch| batch.len() + 5).sum());
    for batch in batches.iter() {
        content.put_bytes(batch);
    }
    content
}

pub(crate) fn split_batches(content: &[u8]) -> Result<Vec<&[u8]>, CodecError> {
    let mut reader = Reader::new(content);
    std::iter::from_fn(|| (reader.left() > 0).then(|| reader.bytes("a batch"))).collect()
}

/// Fuzzing hook: reads the bytes as a name, as a key file, as an object and as the content of one.
pub fn fuzz_objects(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (Base::parse(&text), Batches::parse(&text), names::position_of(&text), split_batches(bytes));
    let keys = Keys::parse(&text).or_else(|_| Keys::parse(&"k".repeat(32))).expect("the second key is valid");
    let object = seal(&keys, &text, bytes);
    assert!(open(&keys, &text, Some([&object[..HEAD_BYTES], bytes].concat())).is_err());
    assert_eq!(open(&keys, &text, Some(object)).as_deref(), Ok(bytes));
}

#[cfg(all(test, feature = "keep"))]
mod tests {
    use super::*;

    fn keys(letters: &str) -> Keys {
        Keys::parse(&letters.chars().map(|letter| letter.to_string().repeat(32) + "\n").collect::<String>()).unwrap()
    }

    #[test]
    fn any_change_of_an_object_or_its_name_is_detected() {
        let keys = keys("a");
        let content = b"a secret, a secret, a secret";
        let object = seal(&keys, "parts/1", content);
        assert_eq!(open(&keys, "parts/1", Some(object.clone())).unwrap(), content);
        assert!(!object.windows(6).any(|window| window == b"secret"));
        assert!(open(&keys, "parts/2", Some(object.clone())).is_err());
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(open(&keys, "parts/1", Some(changed)).is_err(), "changed at {at}");
            assert!(open(&keys, "parts/1", Some(object[..at].to_vec())).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn an_older_key_opens_and_the_first_one_seals() {
        let old = seal(&keys("a"), "x", b"1");
        assert!(!has_first_key(&keys("ba"), &old) && open(&keys("ba"), "x", Some(old)).is_ok());
        assert!(matches!(open(&keys("a"), "x", Some(seal(&keys("ba"), "x", b"1"))), Err(KeepError::Key(_))));
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            fuzz_objects(&bytes);
        }
    }
}
