//! Streaming I/O adapters that hash MessagePack and check its nesting depth, using a small buffer regardless of the
//! value's size.

use std::cell::Cell;
use std::io::{self, Read, Write};

use crate::base::digest::Digest;
use crate::base::payload_error::PayloadError;
use crate::value::message_pack::Outline;

const PIECE_BYTES: usize = 64 * 1024;

/// Forwards an encoded value to `output` and computes its digest.
pub(crate) struct HashingWriter<'a> {
    output: &'a mut dyn Write,
    outline: Outline,
    buffer: Vec<u8>,
    /// The first error from hashing or writing. It is kept here because serde wraps it in its own error type.
    failed: Option<PayloadError>,
}

impl<'a> HashingWriter<'a> {
    pub(crate) fn new(output: &'a mut dyn Write) -> Self {
        HashingWriter { output, outline: Outline::default(), buffer: Vec::new(), failed: None }
    }

    /// Flushes the buffer and returns the digest or the first error. `written` is the result of serialization.
    pub(crate) fn end(mut self, written: Result<(), impl std::fmt::Display>) -> Result<Digest, PayloadError> {
        let passed = written.map_err(PayloadError::new).and_then(|()| self.pass_on().map_err(PayloadError::new));
        match (self.failed, passed) {
            (Some(failed), _) | (None, Err(failed)) => Err(failed),
            (None, Ok(())) => self.outline.end(),
        }
    }

    fn pass_on(&mut self) -> io::Result<()> {
        let followed = self.outline.follow(&self.buffer);
        let passed = followed.and_then(|()| self.output.write_all(&self.buffer).map_err(PayloadError::new));
        self.buffer.clear();
        passed.map_err(|error| {
            self.failed.get_or_insert_with(|| error.clone());
            io::Error::other(error)
        })
    }
}

impl Write for HashingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE_BYTES {
            self.pass_on()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader for a MessagePack value that rejects excessive nesting before the deserializer reaches it.
pub(crate) struct HashingReader<'a> {
    input: &'a mut dyn Read,
    outline: Outline,
    buffer: Vec<u8>,
    at: usize,
    /// The last byte returned by `read`.
    last: &'a Cell<u8>,
    failed: Option<PayloadError>,
}

impl<'a> HashingReader<'a> {
    pub(crate) fn new(input: &'a mut dyn Read, last: &'a Cell<u8>) -> Self {
        HashingReader { input, outline: Outline::default(), buffer: Vec::new(), at: 0, last, failed: None }
    }

    /// Checks that nothing follows the value, and returns it or the first error. `value` is the result of
    /// deserialization.
    pub(crate) fn end<T>(mut self, value: Result<T, impl std::fmt::Display>) -> Result<T, PayloadError> {
        let ended = value.map_err(PayloadError::new).and_then(|value| {
            self.fill().map_err(PayloadError::new)?;
            match self.buffer.len() - self.at {
                0 => Ok(value),
                _ => Err(PayloadError("bytes are left over after the value".into())),
            }
        });
        let ended = ended.and_then(|value| self.outline.end().map(|_| value));
        self.failed.map_or(ended, Err)
    }

    /// Reads the next chunk if the buffer is exhausted.
    fn fill(&mut self) -> io::Result<()> {
        if self.at < self.buffer.len() {
            return Ok(());
        }
        self.at = 0;
        self.buffer.clear();
        let read = (&mut *self.input).take(PIECE_BYTES as u64).read_to_end(&mut self.buffer);
        let followed = read.map_err(PayloadError::new).and_then(|_| self.outline.follow(&self.buffer));
        followed.map_err(|error| {
            self.failed.get_or_insert_with(|| error.clone());
            io::Error::other(error)
        })
    }
}

impl Read for HashingReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.fill()?;
        let taken = into.len().min(self.buffer.len() - self.at);
        into[..taken].copy_from_slice(&self.buffer[self.at..self.at + taken]);
        if let Some(last) = into[..taken].last() {
            self.last.set(*last);
        }
        self.at += taken;
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::payload::Payload;

    /// Returns a value of several chunks, with strings that cross chunk boundaries.
    fn large() -> Vec<String> {
        (0..300).map(|n| "x".repeat(n * 7)).chain([String::new(), "y".repeat(3 * PIECE_BYTES)]).collect()
    }

    fn written(value: &impl Payload) -> Vec<u8> {
        let mut bytes = Vec::new();
        value.encode(&mut bytes).expect("it is written");
        bytes
    }

    #[test]
    fn chunked_writing_and_reading_agree() {
        let value = large();
        let mut output = Vec::new();
        let digest = value.write(&mut output).expect("it is written");
        assert!(output == written(&value) && Payload::digest(&value) == Ok(digest));
        assert_ne!(Payload::digest(&large()[1..].to_vec()), Ok(digest));
        assert!(Vec::<String>::read(&mut &*output).expect("it is read") == value);
        for wrong in [&output[..output.len() - 1], &output[..PIECE_BYTES], &[]] {
            Vec::<String>::read(&mut &*wrong).expect_err("it is cut");
        }
        output.push(0);
        let error = Vec::<String>::read(&mut &*output).expect_err("something follows").to_string();
        assert!(error.contains("more than one value") || error.contains("left over"), "{error}");
    }

    #[test]
    fn io_failures_are_reported() {
        struct Full;
        impl Write for Full {
            fn write(&mut self, _: &[u8]) -> io::Result<usize> {
                Err(io::Error::other("the disk is full"))
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        impl Read for Full {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("the disk is gone"))
            }
        }
        for value in [large(), Vec::new()] {
            assert_eq!(value.write(&mut Full).expect_err("it cannot be").to_string(), "the disk is full");
        }
        assert_eq!(Vec::<String>::read(&mut Full).expect_err("it cannot be").to_string(), "the disk is gone");
        let bytes = written(&large());
        assert_eq!(
            Vec::<String>::read(&mut bytes[..PIECE_BYTES].chain(Full)).expect_err("it cannot be").to_string(),
            "the disk is gone"
        );
    }
}
