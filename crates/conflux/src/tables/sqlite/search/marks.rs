//! Shows where a text has the words of a query.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::tables::sqlite::search::query::{Word, words_of};
use crate::tables::sqlite::search::tokens::{Token, TokenKind, tokens};

/// The texts to put around each occurrence.
pub(super) struct Brackets {
    pub(super) open: String,
    pub(super) close: String,
    /// Whether the result is HTML. The row's own text is then escaped, because a user may have written it.
    pub(super) is_html: bool,
}

impl Brackets {
    /// Appends a part of the row's text to a result.
    fn push_text(&self, result: &mut String, text: &str) {
        if !self.is_html {
            return result.push_str(text);
        }
        for character in text.chars() {
            match character {
                '&' => result.push_str("&amp;"),
                '<' => result.push_str("&lt;"),
                '>' => result.push_str("&gt;"),
                '"' => result.push_str("&quot;"),
                '\'' => result.push_str("&#39;"),
                _ => result.push(character),
            }
        }
    }
}

/// Returns whether a marker contains a tag or a character reference, as `<b>` and `&hellip;` do, and `<<` does not.
pub(super) fn is_html(marker: &str) -> bool {
    let starts_tag = |rest: &str| rest.starts_with(|first: char| first.is_ascii_alphabetic() || "/!".contains(first));
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '#');
    let starts_reference = |rest: &str| rest.split_once(';').is_some_and(|(name, _)| is_name(name));
    marker.split('<').skip(1).any(starts_tag) || marker.split('&').skip(1).any(starts_reference)
}

/// An occurrence of a word.
struct WordOccurrence {
    /// The position of the word in the query.
    word: usize,
    tokens: Range<usize>,
    bytes: Range<usize>,
}

/// A range of tokens to show as a snippet.
#[derive(Default)]
pub(super) struct Passage {
    /// The number of different words that it has, and then the number of their occurrences.
    pub(super) merit: (usize, usize),
    tokens: Range<usize>,
}

/// A text with the occurrences of a query's words.
pub(super) struct Marked {
    text: String,
    tokens: Vec<Token>,
    /// Sorted by their starts.
    occurrences: Vec<WordOccurrence>,
}

impl Marked {
    pub(super) fn new(text: String, words: &[Word]) -> Marked {
        let tokens = tokens(&text);
        let mut occurrences = Vec::new();
        for (first, token) in tokens.iter().enumerate() {
            for (position, word) in words.iter().enumerate() {
                let Some(length) = word.length_at(&tokens[first..]) else { continue };
                let end = match (word, token.kind) {
                    // The query has only the first letter of the pair. The next token starts at the second letter.
                    (Word::Prefix(_), TokenKind::Pair) => tokens[first + 1].range.start,
                    _ => tokens[first + length - 1].range.end,
                };
                let bytes = token.range.start..end;
                occurrences.push(WordOccurrence { word: position, tokens: first..first + length, bytes });
            }
        }
        Marked { text, tokens, occurrences }
    }

    /// Returns the whole text with brackets around the occurrences.
    pub(super) fn highlight(&self, brackets: &Brackets) -> String {
        self.with_brackets(0..self.text.len(), brackets)
    }

    /// Returns the first passage of `length` tokens that has the highest merit.
    pub(super) fn best_passage(&self, length: usize) -> Passage {
        let mut best = Passage::default();
        for (nth, first) in self.occurrences.iter().enumerate() {
            let limit = first.tokens.start + length;
            let inside = Vec::from_iter(self.occurrences[nth..].iter().take_while(|it| it.tokens.start < limit));
            let merit = (BTreeSet::from_iter(inside.iter().map(|it| it.word)).len(), inside.len());
            if merit > best.merit {
                let end = inside.iter().map(|it| it.tokens.end).max().unwrap_or(limit).min(limit);
                best = Passage { merit, tokens: first.tokens.start..end };
            }
        }

        // The start of the text reads best. Otherwise the occurrences go into the middle of the passage.
        let margin = (length - best.tokens.len()) / 2;
        let start = if best.tokens.end <= length { 0 } else { best.tokens.start.saturating_sub(margin) };
        let end = self.tokens.len().min(start + length);
        Passage { merit: best.merit, tokens: end.saturating_sub(length)..end }
    }

    /// Returns a passage with brackets around the occurrences, and with `ellipsis` where it leaves tokens out.
    pub(super) fn snippet(&self, passage: &Passage, brackets: &Brackets, ellipsis: &str) -> String {
        let Range { start, end } = passage.tokens;
        let (before, from) = if start == 0 { ("", 0) } else { (ellipsis, self.tokens[start].range.start) };
        let is_at_end = end == self.tokens.len();
        let (after, to) = if is_at_end { ("", self.text.len()) } else { (ellipsis, self.tokens[end - 1].range.end) };
        [before, &self.with_brackets(from..to, brackets), after].concat()
    }

    /// Returns a part of the text. Occurrences that overlap share one pair of brackets.
    fn with_brackets(&self, part: Range<usize>, brackets: &Brackets) -> String {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for occurrence in &self.occurrences {
            let range = occurrence.bytes.start.max(part.start)..occurrence.bytes.end.min(part.end);
            match ranges.last_mut() {
                _ if range.is_empty() => {}
                Some(last) if range.start < last.end => last.end = last.end.max(range.end),
                _ => ranges.push(range),
            }
        }

        let mut result = String::new();
        let mut position = part.start;
        for range in ranges {
            brackets.push_text(&mut result, &self.text[position..range.start]);
            result.push_str(&brackets.open);
            brackets.push_text(&mut result, &self.text[range.clone()]);
            result.push_str(&brackets.close);
            position = range.end;
        }
        brackets.push_text(&mut result, &self.text[position..part.end]);
        result
    }
}

/// Highlights a text's own words in it. Panics if it misses them, changes the text, or lets it add a tag to HTML.
pub(super) fn fuzz_marks(text: &str) {
    let brackets = Brackets { open: "\0".into(), close: "\0".into(), is_html: false };
    let text = text.replace('\0', " ");
    let marked = Marked::new(text.clone(), &words_of(&text));
    let highlighted = marked.highlight(&brackets);
    assert_eq!(highlighted.replace('\0', ""), text);
    assert_eq!(highlighted.contains('\0'), !marked.tokens.is_empty(), "{text:?}");
    assert!(text.contains(&marked.snippet(&marked.best_passage(2), &brackets, "").replace('\0', "")));
    assert!(!marked.highlight(&Brackets { is_html: true, ..brackets }).contains(['<', '>', '"', '\'']));
}
