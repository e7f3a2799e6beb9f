//! Interprets the text typed into the search field.

use crate::names::{is_package, split_version};

#[derive(Debug, PartialEq)]
pub(super) enum Meant<'a> {
    /// A name, which may be followed by `@` and a version.
    Package(&'a str),
    User(&'a str),
    Text(&'a str),
}

/// Returns the first package of a command such as `npm i -D vite@7`.
fn installed(command: &str) -> Option<&str> {
    let mut words =
        command.trim_start_matches('$').split_whitespace().filter(|word| !word.starts_with('-') && *word != "sudo");
    let is_one_of =
        |word: Option<&str>, all: &[&str]| word.is_some_and(|word| all.iter().any(|it| it.eq_ignore_ascii_case(word)));
    if !is_one_of(words.next(), &["npm", "pnpm", "yarn", "bun"]) || !is_one_of(words.next(), &["install", "i", "add"]) {
        return None;
    }
    Some(words.next()?.trim_matches(['"', '\'']))
}

impl<'a> Meant<'a> {
    pub(super) fn of(text: &'a str) -> Meant<'a> {
        let text = text.trim();
        let behind = |before: &str| {
            let (begin, rest) = text.split_at_checked(before.len())?;
            begin.eq_ignore_ascii_case(before).then(|| rest.trim())
        };
        if let Some(name) = behind("pkg:").or_else(|| installed(text)) {
            return Meant::Package(name);
        }
        // The URL of a package's page on the registry's website.
        if text.starts_with("http")
            && let Some((_, name)) = text.split_once("/package/")
        {
            return Meant::Package(name.split(['?', '#']).next().unwrap_or(name).trim_end_matches('/'));
        }
        match text.strip_prefix('@') {
            Some(_) if is_package(text) => Meant::Package(text),
            Some(name) => Meant::User(name),
            None if is_package(text) && split_version(text).1.is_some() => Meant::Package(text),
            None => Meant::Text(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_names_are_extracted_from_user_input() {
        for (text, meant) in [
            ("pkg:react", Meant::Package("react")),
            ("PKG: react ", Meant::Package("react")),
            ("npm install @a/b", Meant::Package("@a/b")),
            ("https://npm.example/package/@a/b?x=1#y", Meant::Package("@a/b")),
            ("@a/b", Meant::Package("@a/b")),
            ("$ npm i -D vite react", Meant::Package("vite")),
            ("pnpm add @a/b@^18", Meant::Package("@a/b@^18")),
            ("pkg:ws@8", Meant::Package("ws@8")),
            ("ws@8", Meant::Package("ws@8")),
            ("@ben", Meant::User("ben")),
            (" http server ", Meant::Text("http server")),
            ("é", Meant::Text("é")),
        ] {
            assert_eq!(Meant::of(text), meant, "{text}");
        }
    }
}
