//! Shell quoting for commands that users copy.

use std::path::Path;

pub(crate) use conflux::shell::quoted;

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
