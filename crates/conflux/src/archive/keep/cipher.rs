//! Compresses and encrypts the content of objects.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};

use crate::archive::keep::bucket::OBJECT_BYTES_MAX;

/// The reason why this build cannot seal objects, if there is one.
pub(crate) const MISSING: Option<&str> = None;

fn key_of(secret: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, secret).expect("the key has 32 bytes"))
}

/// Appends a random nonce, the deflated and encrypted `content`, and a tag that also covers `associated`.
pub(crate) fn seal(secret: &[u8; 32], associated: &[u8], content: &[u8], output: &mut Vec<u8>) {
    let mut nonce = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut nonce).expect("the operating system provides random bytes");
    output.extend_from_slice(&nonce);
    let start = output.len();
    let mut encoder = DeflateEncoder::new(&mut *output, Compression::fast());
    encoder.write_all(content).and_then(|()| encoder.finish()).expect("memory can be written");
    let nonce = Nonce::assume_unique_for_key(nonce);
    let associated = Aad::from(associated);
    let tag = key_of(secret).seal_in_place_separate_tag(nonce, associated, &mut output[start..]);
    output.extend_from_slice(tag.expect("an object is far below the cipher's limit").as_ref());
}

/// Reverses [`seal`]. Returns `None` if the bytes or the associated data differ from those that were sealed.
pub(crate) fn open(secret: &[u8; 32], associated: &[u8], sealed: &mut [u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = sealed.split_first_chunk_mut::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let deflated = key_of(secret).open_in_place(nonce, Aad::from(associated), sealed).ok()?;
    let mut decoder = DeflateDecoder::new(&*deflated).take(OBJECT_BYTES_MAX);
    let mut content = Vec::new();
    decoder.read_to_end(&mut content).ok()?;
    (decoder.limit() > 0).then_some(content)
}
