//! Shell quoting for commands that users copy.

use std::path::Path;

/// Quotes a word for a POSIX shell, or on Windows for its command prompt, if necessary.
pub(crate) fn quoted(text: &str) -> String {
    let plain =
        |c: char| c.is_ascii_alphanumeric() || if cfg!(windows) { r"-_./:=+\" } else { "-_./:=,@%+" }.contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text.to_owned();
    }
    if cfg!(windows) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub(crate) fn quoted_path(path: &Path) -> String {
    quoted(&path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_survive_shell_parsing() {
        assert_eq!(quoted("tls/a.pem"), "tls/a.pem");
        assert_eq!(quoted("it's"), r"'it'\''s'");
        assert_eq!(quoted(""), "''");
        assert_eq!(quoted_path(Path::new("my apps/words.js")), "'my apps/words.js'");
    }
}
