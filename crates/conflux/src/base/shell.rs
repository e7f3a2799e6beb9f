//! Shell quoting for commands that users copy.

/// Quotes a word for a POSIX shell, or on Windows for its command prompt, if necessary.
#[must_use]
pub fn quoted(text: &str) -> String {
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
