//! Maps the lines of a bundled script back to their original files and lines.
//!
//! The bundler of the npm package appends the table as a comment. It is part of the script, so every node reports the
//! same location.

use serde::Deserialize;

const PREFIX: &str = "//# conflux-lines=";

/// Maps the lines of one bundled file to their sources.
#[derive(Debug, Deserialize)]
pub(crate) struct LineTable {
    files: Vec<String>,
    /// For each line of the bundle, an index into `files` and a line number. `None` for generated code.
    lines: Vec<Option<(usize, u32)>>,
}

impl LineTable {
    /// Reads the table in the last line of a file, if there is a valid one.
    pub(crate) fn of(text: &str) -> Option<LineTable> {
        conflux_core::plain_json::from_str(text.trim_end().rsplit('\n').next()?.strip_prefix(PREFIX)?).ok()
    }

    /// Replaces each `BUNDLE:LINE` in a text by the original file and line.
    pub(crate) fn translate(&self, bundle: &str, text: &str) -> String {
        let prefix = format!("{bundle}:");
        let mut parts = text.split(&prefix);
        let mut translated = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (digits, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
            match self.original(digits) {
                Some((file, line)) => translated += &format!("{file}:{line}{rest}"),
                None => translated += &format!("{prefix}{part}"),
            }
        }
        translated
    }

    fn original(&self, line: &str) -> Option<(&str, u32)> {
        let (file, line) = (*self.lines.get(line.parse::<usize>().ok()?.checked_sub(1)?)?)?;
        Some((self.files.get(file)?, line))
    }
}

#[cfg(test)]
mod tests {
    use super::LineTable;

    #[test]
    fn known_lines_are_translated_and_others_kept() {
        let text = "x\n//# conflux-lines={\"files\":[\"a.ts\"],\"lines\":[null,[0,7],[5,1]]}\n";
        let table = LineTable::of(text).expect("it is valid");
        let stack = "at f (b.mjs:2:9) b.mjs:1 b.mjs:3 b.mjs:0 b.mjs:99 b.mjs:é b.mjs:";
        assert_eq!(table.translate("b.mjs", stack), stack.replace("b.mjs:2", "a.ts:7"));
        for invalid in ["", "x", "//# conflux-lines=", "//# conflux-lines={\"files\":1}"] {
            assert!(LineTable::of(invalid).is_none(), "{invalid}");
        }
    }
}
