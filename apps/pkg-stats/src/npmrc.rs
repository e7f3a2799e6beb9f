//! The settings of npm, from its files and its environment variables.

use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Default)]
pub(crate) struct Npmrc(BTreeMap<String, String>);

impl Npmrc {
    /// Reads the user's file, the project's file and the variables `npm_config_*`. Later ones win.
    pub(crate) fn load() -> Npmrc {
        let of_variable = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            let name = name.into_string().ok()?;
            let value = value.into_string().ok().filter(|it| !it.is_empty())?;
            let name = name.split_at_checked(11).filter(|(start, _)| start.eq_ignore_ascii_case("npm_config_"))?.1;
            Some((if name.starts_with("//") { name.into() } else { name.to_lowercase().replace('_', "-") }, value))
        };
        let variables: BTreeMap<String, String> = std::env::vars_os().filter_map(of_variable).collect();
        let of_user = variables.get("userconfig").map(PathBuf::from);
        let files = [of_user.or_else(|| Some(std::env::home_dir()?.join(".npmrc"))), Some(".npmrc".into())];
        let mut settings = Npmrc::default();
        for bytes in files.into_iter().flatten().filter_map(|file| std::fs::read(file).ok()) {
            settings.read(&String::from_utf8_lossy(&bytes));
        }
        settings.0.extend(variables);
        settings
    }

    /// Adds the lines of a file, up to its first section.
    pub(crate) fn read(&mut self, text: &str) {
        let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim);
        let settings = lines.take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with([';', '#']));
        let pairs = settings.filter_map(|line| line.split_once('='));
        self.0.extend(pairs.map(|(name, value)| (expanded(&unquoted(name)), expanded(&unquoted(value)))));
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !matches!(*value, "" | "null"))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

/// Removes the quotes around a value or, if it is unquoted, a trailing comment.
fn unquoted(text: &str) -> String {
    let text = text.trim();
    if let Some(inner) = ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote)) {
        return serde_json::from_str(text).unwrap_or_else(|_| inner.into());
    }
    let mut plain = String::new();
    let mut rest = text.chars().peekable();
    while let Some(next) = rest.next().filter(|next| !matches!(next, ';' | '#')) {
        plain.push(rest.next_if(|escaped| next == '\\' && matches!(escaped, ';' | '#' | '\\')).unwrap_or(next));
    }
    plain.trim_end().into()
}

/// Replaces `${NAME}` and `${NAME?}`. If the variable is not set, the first stays and the second is empty.
fn expanded(mut text: &str) -> String {
    let mut done = String::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        let unset = || if name.ends_with('?') { String::new() } else { format!("${{{name}}}") };
        done = done + before + &std::env::var(name.trim_end_matches('?')).unwrap_or_else(|_| unset());
        text = after;
    }
    done + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_npm_reads_them() {
        for (text, value) in [
            ("a = x ; until May", "x"),
            ("a=old\r\na=new", "new"),
            ("a='x;y'", "x;y"),
            (r#"a="x\"y""#, "x\"y"),
            (r"a=x\#y#z", "x#y"),
            ("a=${CARGO_PKG_NAME}${NO_SUCH_VARIABLE?}${NO_SUCH_VARIABLE}", "pkg-stats${NO_SUCH_VARIABLE}"),
            ("\u{feff}a=x==\n;a=y\n[section]\na=z", "x=="),
        ] {
            let mut settings = Npmrc::default();
            settings.read(text);
            assert_eq!(settings.get("a"), Some(value), "{text}");
        }
    }
}
