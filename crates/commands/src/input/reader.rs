//! Reads text input, as whole files or line by line.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use conflux::{text, text_file};
use tokio::sync::{mpsc, oneshot};

use crate::input::parser::{LINE_BYTES_MAX, LineError};
use crate::input::windows_1252::Detector;
use crate::ui::exit::Refusal;

/// The maximum number of bytes skipped to find the end of an overlong line.
const SKIPPED_BYTES_MAX: u64 = 16 * LINE_BYTES_MAX as u64;

const READ_AHEAD: usize = 256;

#[derive(Debug)]
pub(crate) struct InputLine {
    /// The line number, starting at 1.
    pub(crate) number: u64,
    pub(crate) text: Result<String, LineError>,
    /// The number of input bytes consumed.
    pub(crate) bytes: u64,
    /// Set for lines from the interactive prompt, which waits on this channel until the line is answered. The value is
    /// the node name to show in the next prompt.
    pub(crate) answered: Option<oneshot::Sender<String>>,
}

pub(crate) fn text_of(path: &Path, bytes_max: u64) -> Result<String, Refusal> {
    text_file::read(path, bytes_max).map_err(|error| Refusal::of_file(path, &error))
}

/// Reads standard input on a separate thread, so that a blocked read cannot prevent exit.
pub(crate) fn read_stdin() -> mpsc::Receiver<InputLine> {
    let (lines, receiver) = mpsc::channel(READ_AHEAD);
    std::thread::spawn(move || {
        for line in Lines::new(BufReader::with_capacity(64 << 10, std::io::stdin().lock())) {
            if lines.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

pub(crate) fn stdin_bytes() -> Option<u64> {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        let stdin = std::io::stdin().as_fd().try_clone_to_owned().ok()?;
        let metadata = std::fs::File::from(stdin).metadata().ok()?;
        metadata.is_file().then_some(metadata.len())
    }
    #[cfg(not(unix))]
    None
}

/// An iterator over lines of bounded length. A line that is not valid text yields an error.
pub(crate) struct Lines<R> {
    source: R,
    number: u64,
    ended: bool,
    encoding: Encoding,
    /// Set if the input may be in Windows-1252.
    detector: Option<Detector>,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// UTF-16 with this byte-order mark, as PowerShell writes it.
    Utf16([u8; 2]),
}

impl Encoding {
    const LITTLE_ENDIAN: [u8; 2] = [0xff, 0xfe];
    const BIG_ENDIAN: [u8; 2] = [0xfe, 0xff];

    fn of(first_line: &[u8]) -> Encoding {
        match first_line.first_chunk() {
            Some(&mark @ (Encoding::LITTLE_ENDIAN | Encoding::BIG_ENDIAN)) => Encoding::Utf16(mark),
            _ => Encoding::Utf8,
        }
    }
}

impl<R: BufRead> Lines<R> {
    pub(crate) fn new(source: R) -> Self {
        Lines { source, number: 0, ended: false, encoding: Encoding::Utf8, detector: None }
    }

    /// Also accepts input in Windows-1252.
    pub(crate) fn or_windows_1252(self) -> Self {
        Lines { detector: Some(Detector::default()), ..self }
    }

    /// Returns whether the lines so far have shown that the input is in Windows-1252.
    pub(crate) fn is_windows_1252(&self) -> bool {
        self.detector.as_ref().is_some_and(Detector::is_windows_1252)
    }

    /// Reads to the end of a line, or one byte past the length limit.
    fn read_bytes(&mut self) -> io::Result<Vec<u8>> {
        let limit = LINE_BYTES_MAX as u64 + 1;
        let mut bytes = Vec::new();
        loop {
            let left = limit.saturating_sub(bytes.len() as u64);
            if left == 0 || self.source.by_ref().take(left).read_until(b'\n', &mut bytes)? == 0 {
                return Ok(bytes);
            }
            if self.number == 1 {
                self.encoding = Encoding::of(&bytes);
            }
            let is_end = match self.encoding {
                Encoding::Utf8 => true,
                _ if bytes.last() != Some(&b'\n') => true,
                Encoding::Utf16(Encoding::BIG_ENDIAN) => bytes.len() % 2 == 0 && bytes[bytes.len() - 2] == 0,
                // In little-endian, the newline byte comes first in its code unit.
                Encoding::Utf16(_) if bytes.len() % 2 == 0 => false,
                Encoding::Utf16(_) => {
                    let begun = bytes.len();
                    self.source.by_ref().take(1).read_to_end(&mut bytes)?;
                    bytes.len() == begun || bytes.last() == Some(&0)
                }
            };
            if is_end {
                return Ok(bytes);
            }
        }
    }

    fn read(&mut self) -> io::Result<Option<(Result<String, LineError>, u64)>> {
        let mut bytes = self.read_bytes()?;
        let mut taken = bytes.len() as u64;
        if taken == 0 {
            return Ok(None);
        }
        if taken > LINE_BYTES_MAX as u64 && !bytes.ends_with(b"\n") && !bytes.ends_with(b"\n\0") {
            let mut skipped = self.source.by_ref().take(SKIPPED_BYTES_MAX).skip_until(b'\n')? as u64;
            if let Encoding::Utf16(Encoding::LITTLE_ENDIAN) = self.encoding {
                skipped += io::copy(&mut self.source.by_ref().take(1), &mut io::sink())?;
            }
            taken += skipped;
            if skipped >= SKIPPED_BYTES_MAX {
                // The input is not line-based, so stop reading.
                self.ended = true;
                return Ok(Some((Err(LineError::Endless), taken)));
            }
            return Ok(Some((Err(LineError::TooLong), taken)));
        }
        if let (Encoding::Utf16(mark), 2..) = (self.encoding, self.number) {
            bytes.splice(..0, mark);
        }
        if let (Encoding::Utf8, Some(detector)) = (self.encoding, &mut self.detector)
            && let Some(text) = detector.decode(&bytes)
        {
            return Ok(Some((text, taken)));
        }
        let text = text::decode(&bytes).map(Into::into).map_err(|error| LineError::of_encoding(&error));
        Ok(Some((text, taken)))
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = InputLine;

    fn next(&mut self) -> Option<InputLine> {
        if self.ended {
            return None;
        }
        self.number += 1;
        let (text, bytes) = match self.read() {
            Ok(None) => return None,
            Ok(Some(line)) => line,
            Err(error) => {
                self.ended = true;
                (Err(LineError::Unreadable { reason: error.to_string() }), 0)
            }
        };
        Some(InputLine { number: self.number, text, bytes, answered: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(bytes: &[u8]) -> Vec<Result<String, LineError>> {
        let lines: Vec<InputLine> = Lines::new(bytes).collect();
        assert_eq!(lines.iter().map(|line| line.bytes).sum::<u64>(), bytes.len() as u64);
        assert!(lines.iter().map(|line| line.number).eq(1..=lines.len() as u64));
        lines.into_iter().map(|line| line.text).collect()
    }

    fn error_of(bytes: &[u8]) -> LineError {
        LineError::of_encoding(&text::decode(bytes).expect_err("it is no text"))
    }

    #[test]
    fn utf_16_input_gives_the_same_lines() {
        let lines = ["\u{feff}a \"é\"\r\n", "ਊ \u{a0b}\u{b0a}\n", "\n", "b"];
        let ends = [u16::to_le_bytes, u16::to_be_bytes];
        for bytes in ends {
            let written: Vec<u8> = lines.concat().encode_utf16().flat_map(bytes).collect();
            let expected: Vec<_> =
                lines.iter().map(|line| Ok(line.trim_start_matches('\u{feff}').to_owned())).collect();
            assert_eq!(texts(&written), expected);
        }
        let mut long: Vec<u8> = "\u{feff}a\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        long.extend([b'x', 0].repeat(LINE_BYTES_MAX / 2 + 10));
        long.extend(b"\n\0b\0\n\0");
        assert_eq!(texts(&long), [Ok("a\n".into()), Err(LineError::TooLong), Ok("b\n".into())]);
    }

    #[test]
    fn bad_lines_do_not_end_the_input() {
        assert_eq!(texts(b"\xef\xbb\xbfa\nx\xff\nb"), [Ok("a\n".into()), Err(error_of(b"x\xff\n")), Ok("b".into())]);
        assert!(error_of(b"x\xff\n").to_string().starts_with("the line is not UTF-8 text at column 2 (byte 2): "));
        let mut long = vec![b'x'; LINE_BYTES_MAX + 10];
        long.extend_from_slice(b"\nb\n");
        assert_eq!(texts(&long), [Err(LineError::TooLong), Ok("b\n".into())]);
        assert_eq!(texts(b""), []);
    }

    #[test]
    fn an_unbounded_line_ends_the_input() {
        let lines: Vec<InputLine> = Lines::new(BufReader::new(std::io::repeat(0))).collect();
        assert!(matches!(lines.as_slice(), [InputLine { text: Err(LineError::Endless), .. }]));
    }

    #[test]
    fn a_read_error_ends_the_input() {
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
                Err(std::io::Error::other("gone"))
            }
        }
        let lines: Vec<InputLine> = Lines::new(BufReader::new(Broken)).collect();
        assert!(matches!(lines.as_slice(), [InputLine { text: Err(LineError::Unreadable { .. }), .. }]));
    }
}
