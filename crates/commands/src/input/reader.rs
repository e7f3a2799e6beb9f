//! Reads text input, as whole files or line by line.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use conflux::text_file;
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use tokio::sync::{mpsc, oneshot};

use crate::input::parser::{LINE_BYTES_MAX, LineError};
use crate::ui::exit::Refusal;

/// The maximum number of bytes skipped to find the end of an overlong line.
const SKIPPED_BYTES_MAX: usize = 16 * LINE_BYTES_MAX;

/// An error shows this many characters on each side of an invalid byte.
const SAMPLE_MARGIN: usize = 20;

const READ_AHEAD: usize = 256;

#[derive(Debug)]
pub(crate) struct InputLine {
    /// The line number, starting at 1.
    pub(crate) number: u64,
    pub(crate) text: Result<String, LineError>,
    /// The line's length in UTF-8, which measures progress.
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
        for line in Lines::new(io::stdin().lock()) {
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

/// An iterator over lines of bounded length, which end with LF, CRLF or CR. A line that is not valid text yields an error.
pub(crate) struct Lines<R> {
    source: BufReader<DecodeReaderBytes<R, Vec<u8>>>,
    encoding: &'static Encoding,
    number: u64,
    ended: bool,
}

impl<R: Read> Lines<R> {
    /// Reads UTF-8, or UTF-16 with a byte-order mark.
    pub(crate) fn new(source: R) -> Self {
        Lines::with_encoding(source, UTF_8)
    }

    /// Reads text in `encoding`, unless it begins with a byte-order mark.
    pub(crate) fn with_encoding(source: R, encoding: &'static Encoding) -> Self {
        // The decoder replaces invalid bytes with U+FFFD. UTF-8 may contain that character, so it passes through unchanged.
        let is_utf8 = encoding == UTF_8;
        let decoded = DecodeReaderBytesBuilder::new()
            .encoding((!is_utf8).then_some(encoding))
            .utf8_passthru(is_utf8)
            .bom_override(true)
            .build(source);
        Lines { source: BufReader::with_capacity(64 << 10, decoded), encoding, number: 0, ended: false }
    }

    /// Reads a line with its line end, and returns it with its length. The bytes of an overlong line are incomplete.
    fn read_bytes(&mut self) -> io::Result<(Vec<u8>, usize)> {
        let mut bytes = Vec::new();
        let mut length = 0;
        let mut last = None;
        while last != Some(b'\n') && length <= SKIPPED_BYTES_MAX {
            let buffer = match self.source.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                buffer => buffer?,
            };
            let Some(part) = buffer.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')).next() else { break };
            if last == Some(b'\r') && part != b"\n" {
                break;
            }
            last = part.last().copied();
            length += part.len();
            if length <= LINE_BYTES_MAX {
                bytes.extend_from_slice(part);
            }
            let consumed = part.len();
            self.source.consume(consumed);
        }
        Ok((bytes, length))
    }

    fn read(&mut self) -> io::Result<Option<(Result<String, LineError>, u64)>> {
        let (bytes, length) = self.read_bytes()?;
        let text = match length {
            0 => return Ok(None),
            1..=LINE_BYTES_MAX => self.checked(&bytes),
            _ if length <= SKIPPED_BYTES_MAX => Err(LineError::TooLong),
            _ => {
                // The input is not line-based, so stop reading.
                self.ended = true;
                Err(LineError::Endless)
            }
        };
        Ok(Some((text, length as u64)))
    }

    /// Refuses a line with invalid bytes, or with a NUL, which text files do not contain.
    fn checked(&self, bytes: &[u8]) -> Result<String, LineError> {
        let text = String::from_utf8_lossy(bytes);
        let has_replacements = self.encoding != UTF_8 || matches!(text, Cow::Owned(_));
        // Files that were concatenated have a byte-order mark at the start of each part.
        let text = text.trim_start_matches('\u{feff}');
        let is_invalid =
            |character| character == '\0' || (has_replacements && character == char::REPLACEMENT_CHARACTER);
        let Some((at, invalid)) = text.chars().enumerate().find(|(_, character)| is_invalid(*character)) else {
            return Ok(text.to_owned());
        };
        let column = at + 1;
        let sample =
            text.trim_end().chars().take(column + SAMPLE_MARGIN).skip(at.saturating_sub(SAMPLE_MARGIN)).collect();
        Err(match invalid {
            '\0' => LineError::Nul { column, sample },
            _ => LineError::NotText { encoding: self.encoding.name(), column, sample },
        })
    }
}

impl<R: Read> Iterator for Lines<R> {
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

    fn texts(source: impl Read, encoding: &'static Encoding) -> Vec<Result<String, String>> {
        let lines: Vec<InputLine> = Lines::with_encoding(source, encoding).collect();
        assert!(lines.iter().map(|line| line.number).eq(1..=lines.len() as u64));
        lines.into_iter().map(|line| line.text.map_err(|error| error.to_string())).collect()
    }

    #[test]
    fn a_byte_order_mark_decides_the_encoding() {
        let lines = ["a \"é\"\r\n", "ਊ \u{a0b}\u{b0a}\n", "\n", "b"];
        let marked = format!("\u{feff}{}", lines.concat());
        let utf_16 = |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(bytes));
        for saved in [marked.clone().into_bytes(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)] {
            for encoding in [UTF_8, encoding_rs::WINDOWS_1250] {
                assert_eq!(texts(&saved[..], encoding), lines.map(|line| Ok(line.to_owned())));
            }
        }
    }

    #[test]
    fn every_line_end_is_found_across_reads() {
        let lines = ["one\r", "two\r\n", "\r", "\r\n", "\n", "three\r"];
        let text = lines.concat();
        for at in 0..text.len() {
            let (first, second) = text.as_bytes().split_at(at);
            assert_eq!(texts(first.chain(second), UTF_8), lines.map(|line| Ok(line.to_owned())), "{at}");
        }
    }

    #[test]
    fn invalid_bytes_are_refused_with_a_sample() {
        let line = [&[b'a'; 30][..], b"\xf8", &[b'b'; 30]].concat();
        let sample = format!("{}\u{fffd}{}", "a".repeat(SAMPLE_MARGIN), "b".repeat(SAMPLE_MARGIN));
        let error = format!("the line is not UTF-8 text at column 31, as in \"{sample}\"; save the file as UTF-8");
        assert_eq!(texts(&line[..], UTF_8), [Err(error)]);
        for (bytes, encoding, start) in [
            (&b"a\0b\0"[..], UTF_8, "the line has a NUL character at column 2"),
            (b"a\x83", encoding_rs::SHIFT_JIS, "the line is not Shift_JIS text at column 2"),
        ] {
            assert!(matches!(&texts(bytes, encoding)[..], [Err(error)] if error.starts_with(start)), "{start}");
        }
        assert_eq!(texts("a\u{fffd}".as_bytes(), UTF_8), [Ok("a\u{fffd}".into())]);
    }

    #[test]
    fn bad_lines_do_not_end_the_input() {
        let input = [&b"a\nx\xff\n"[..], &vec![b'x'; LINE_BYTES_MAX + 10], b"\r\nb"].concat();
        let lines = Vec::from_iter(Lines::new(&input[..]));
        assert_eq!(lines.iter().map(|line| line.bytes).sum::<u64>(), input.len() as u64);
        let texts = Vec::from_iter(lines.into_iter().map(|line| line.text));
        assert!(matches!(texts[..], [Ok(_), Err(LineError::NotText { .. }), Err(LineError::TooLong), Ok(_)]));
    }

    #[test]
    fn an_unbounded_line_ends_the_input() {
        let lines: Vec<InputLine> = Lines::new(std::io::repeat(0)).collect();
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
        let lines: Vec<InputLine> = Lines::new(Broken).collect();
        assert!(matches!(lines.as_slice(), [InputLine { text: Err(LineError::Unreadable { .. }), .. }]));
    }
}
