//! A minimal tokenizer for the HTML in READMEs. The result is sanitized afterwards.

use std::collections::HashMap;

/// Only malicious input leaves more tags than this open at once.
const UNCLOSED_MAX: usize = 100;

/// The elements that need no end tag, or that the next of their kind ends.
const OPEN: [&str; 18] = [
    "a", "br", "img", "hr", "wbr", "source", "input", "col", "p", "li", "dt", "dd", "tr", "td", "th", "thead", "tbody",
    "option",
];

pub(super) enum Markup<'a> {
    /// Text between tags, or a comment.
    Text(&'a str),
    Tag(Written<'a>),
}

/// The source text of a tag.
pub(super) struct Written<'a> {
    pub(super) text: &'a str,
}

impl<'a> Markup<'a> {
    pub(super) fn of(text: &'a str) -> impl Iterator<Item = Markup<'a>> {
        let mut rest = text;
        std::iter::from_fn(move || {
            let length = match rest.find('<') {
                _ if rest.is_empty() => return None,
                None => rest.len(),
                Some(0) if rest.starts_with("<!--") => rest.find("-->").map_or(rest.len(), |end| end + 3),
                Some(0) => tag_length(rest),
                Some(before) => before,
            };
            let (part, behind) = rest.split_at(length);
            rest = behind;
            let is_tag = part.starts_with('<') && !part.starts_with("<!");
            Some(if is_tag { Markup::Tag(Written { text: part }) } else { Markup::Text(part) })
        })
    }
}

/// Returns the length of the tag at the start of `text`. A `>` in quotes does not end it.
fn tag_length(text: &str) -> usize {
    let mut quote = None;
    for (place, byte) in text.bytes().enumerate() {
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some(byte),
            (None, b'>') => return place + 1,
            (Some(open), _) if open == byte => quote = None,
            _ => {}
        }
    }
    text.len()
}

impl<'a> Written<'a> {
    pub(super) fn is_end(&self) -> bool {
        self.text.starts_with("</")
    }

    pub(super) fn name(&self) -> String {
        let name = self.text.trim_start_matches(['<', '/']);
        name.chars().take_while(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase()
    }

    /// Returns the text after the tag's name.
    pub(super) fn rest(&self) -> &'a str {
        let name = self.text.trim_start_matches(['<', '/']);
        name.trim_start_matches(|c: char| c.is_ascii_alphanumeric())
    }

    pub(super) fn heading(&self) -> Option<u8> {
        let name = self.name();
        let level = name.strip_prefix('h')?;
        level.parse().ok().filter(|level| (1..=6).contains(level))
    }

    /// Returns whether the tag assigns a value to `attribute`.
    pub(super) fn has(&self, attribute: &str) -> bool {
        let mut quote = None;
        let is_bare = |character: &char| {
            let was_quoted = quote.is_some();
            match quote {
                None if matches!(character, '"' | '\'') => quote = Some(*character),
                Some(open) if open == *character => quote = None,
                _ => {}
            }
            !was_quoted
        };
        let bare: String = self.rest().chars().filter(is_bare).collect();
        let words = bare.split(|c: char| c.is_whitespace() || c == '/');
        words.filter_map(|word| word.split_once('=')).any(|(name, _)| name.eq_ignore_ascii_case(attribute))
    }
}

/// Returns whether so many tags are open at once that parsing would be slow.
pub(super) fn is_overgrown(parts: &[Markup<'_>]) -> bool {
    let mut open: HashMap<String, usize> = HashMap::new();
    let mut depth = 0;
    for part in parts {
        let Markup::Tag(tag) = part else { continue };
        let name = tag.name();
        if OPEN.contains(&&*name) {
            continue;
        }
        let count = open.entry(name).or_default();
        if !tag.is_end() {
            *count += 1;
            depth += 1;
        } else if *count > 0 {
            *count -= 1;
            depth -= 1;
        }
        if depth > UNCLOSED_MAX {
            return true;
        }
    }
    false
}
