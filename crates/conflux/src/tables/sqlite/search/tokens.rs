//! Splits a text into tokens. The index, the query and the highlight all use [`tokens`], so they cannot disagree.
//!
//! A *word* is a run of letters and digits with their marks, and is one token. Some scripts are written without spaces, so
//! their words cannot be recognized. A run of their letters becomes overlapping pairs, followed by its last letter alone:
//!
//! ```text
//! 中文搜索  ->  中文  文搜  搜索  索
//! ```
//!
//! Any part of two or more letters is then a sequence of adjacent pairs, and any single letter is the start of a token.

use std::ops::Range;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use icu_properties::props::{DefaultIgnorableCodePoint, GeneralCategory, GeneralCategoryGroup, Script};
use icu_properties::{CodePointMapData, CodePointSetData};

/// A longer word is cut to this size. FTS5 would otherwise cut it in the index, but not in a query.
pub(super) const TOKEN_BYTES_MAX: usize = 256;

/// The scripts whose letters are indexed as pairs. Korean has spaces, but joins particles to its words.
const PAIRED_SCRIPTS: [Script; 8] = [
    Script::Han,
    Script::Hiragana,
    Script::Katakana,
    Script::Hangul,
    Script::Thai,
    Script::Lao,
    Script::Khmer,
    Script::Myanmar,
];

/// These characters end a word, although Unicode lists them as letters or as ignorable: two apostrophes for which people type
/// `'`, the space without a width, and the marks for the direction of writing.
const SEPARATORS: [char; 5] = ['\u{2bb}', '\u{2bc}', '\u{200b}', '\u{200e}', '\u{200f}'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    Word,
    Pair,
    /// The end of a run of pairs, or the only letter of a run.
    LastLetter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Token {
    /// The folded text. It is not empty, and its only ASCII characters are digits and small letters.
    pub(super) text: String,
    /// The bytes of the original text.
    pub(super) range: Range<usize>,
    pub(super) kind: TokenKind,
}

/// Returns the tokens of a text, in the order of their starts.
pub(super) fn tokens(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    visit_tokens(text, |token| tokens.push(token.clone()));
    tokens
}

/// Visits the [`tokens`] of a text. All ASCII words share one allocation.
pub(super) fn visit_tokens(text: &str, mut visit: impl FnMut(&Token)) {
    let mut buffer = String::new();
    let mut position = 0;
    while let Some(skipped) = text[position..].find(is_letter) {
        let start = position + skipped;
        let length = text[start..].find(is_separator).unwrap_or(text.len() - start);
        position = start + length;

        let run = &text[start..position];
        if run.is_ascii() {
            run.clone_into(&mut buffer);
            buffer.make_ascii_lowercase();
            let token = Token::new(buffer, start..position, TokenKind::Word);
            visit(&token);
            buffer = token.text;
        } else {
            FoldedRun::new(run, start).visit_tokens(&mut visit);
        }
    }
}

/// Returns a number that changes with each version of Unicode. Another version may split a text differently.
pub(in crate::tables::sqlite) fn unicode_fingerprint() -> u32 {
    static FINGERPRINT: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| {
        let unassigned = CodePointMapData::<GeneralCategory>::new().iter_ranges_for_value(GeneralCategory::Unassigned);
        let unassigned_count: u32 = unassigned.map(|range| range.end() - range.start() + 1).sum();
        // The standard library has its own tables for the case of letters.
        unassigned_count << 8 | u32::from(char::UNICODE_VERSION.0)
    });
    *FINGERPRINT
}

impl Token {
    fn new(mut text: String, range: Range<usize>, kind: TokenKind) -> Token {
        text.truncate(text.floor_char_boundary(TOKEN_BYTES_MAX));
        debug_assert!(!text.is_empty());
        // FTS5 splits the indexed text at all other ASCII characters, which would separate a token from its room.
        debug_assert!(text.bytes().all(|byte| !byte.is_ascii() || byte.is_ascii_digit() || byte.is_ascii_lowercase()));
        Token { text, range, kind }
    }
}

fn is_in(group: GeneralCategoryGroup, character: char) -> bool {
    group.contains(CodePointMapData::<GeneralCategory>::new().get(character))
}

/// Returns whether a character is a letter or a digit.
fn is_letter(character: char) -> bool {
    if character.is_ascii() {
        return character.is_ascii_alphanumeric();
    }
    !SEPARATORS.contains(&character)
        && is_in(GeneralCategoryGroup::Letter.union(GeneralCategoryGroup::Number), character)
}

/// Returns whether a character only shapes its neighbours, as joiners, soft hyphens and the Arabic tatweel do.
fn is_ignored(character: char) -> bool {
    character == '\u{640}' || CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
}

fn is_separator(character: char) -> bool {
    if character.is_ascii() {
        return !character.is_ascii_alphanumeric();
    }
    let is_in_word = is_letter(character) || is_in(GeneralCategoryGroup::Mark, character) || is_ignored(character);
    !is_in_word || SEPARATORS.contains(&character)
}

/// Returns whether a decomposed character belongs to the letter before it.
fn is_mark(character: char) -> bool {
    // NFKD splits a Korean syllable into its first consonant and these vowels and last consonants.
    let continues_syllable = matches!(character, '\u{1160}'..='\u{11ff}' | '\u{d7b0}'..='\u{d7ff}');
    continues_syllable || is_in(GeneralCategoryGroup::Mark, character)
}

/// Returns what people type for a small letter that has no decomposition.
fn plain_spelling(letter: char) -> Option<&'static str> {
    Some(match letter {
        'ı' => "i",
        'ł' => "l",
        'ø' => "o",
        'đ' | 'ð' => "d",
        'ħ' => "h",
        'ŧ' => "t",
        'þ' => "th",
        'ß' => "ss",
        'æ' => "ae",
        'œ' => "oe",
        'ς' => "σ",
        // Persian and Arabic keyboards have different characters for these two letters.
        'ی' => "ي",
        'ک' => "ك",
        _ => return None,
    })
}

/// Returns the ASCII digit for a digit of any script, and any other character unchanged.
fn plain_digit(character: char) -> char {
    let is_digit = |it: &char| is_in(GeneralCategoryGroup::DecimalNumber, *it);
    // Unicode keeps the digits of each script together, from 0 to 9.
    match ('\0'..=character).rev().take_while(is_digit).count() {
        0 => character,
        count => char::from(b'0' + ((count - 1) % 10) as u8),
    }
}

/// A letter with its marks.
struct Letter {
    base: char,
    script: Script,
    /// The bytes in [`FoldedRun::text`].
    folded: Range<usize>,
    /// The bytes of the original text.
    original: Range<usize>,
}

impl Letter {
    fn is_paired(&self) -> bool {
        // Japanese words contain these two signs, which Unicode assigns to no single script.
        PAIRED_SCRIPTS.contains(&self.script) || matches!(self.base, 'ー' | '〆')
    }

    /// Returns whether people leave a mark out when they type this letter. Any other mark makes another letter.
    fn ignores(&self, mark: char) -> bool {
        match self.script {
            Script::Latin | Script::Greek | Script::Arabic | Script::Hebrew => true,
            Script::Cyrillic => match mark {
                '\u{308}' => self.base == 'е',
                // The acute marks the stress, except in two Macedonian letters.
                '\u{301}' => !matches!(self.base, 'г' | 'к'),
                _ => false,
            },
            _ => self.base.is_ascii_digit(),
        }
    }
}

/// A run of letters and marks in lower case, decomposed, and without the marks that a search ignores.
#[derive(Default)]
struct FoldedRun {
    text: String,
    letters: Vec<Letter>,
}

impl FoldedRun {
    /// Folds a run that begins at the byte `start` of the original text.
    fn new(run: &str, start: usize) -> FoldedRun {
        let nfkd = DecomposingNormalizerBorrowed::new_nfkd();
        let mut folded = FoldedRun::default();
        for (offset, character) in run.char_indices().filter(|(_, character)| !is_ignored(*character)) {
            let original = start + offset..start + offset + character.len_utf8();
            for part in nfkd.normalize_iter(std::iter::once(character)).flat_map(char::to_lowercase) {
                if is_mark(part) {
                    folded.push_mark(part, original.end);
                } else if !part.is_ascii() || part.is_ascii_alphanumeric() {
                    folded.push_letter(plain_digit(part), original.clone());
                }
            }
        }
        folded
    }

    fn push_letter(&mut self, base: char, original: Range<usize>) {
        let start = self.text.len();
        match plain_spelling(base) {
            Some(spelling) => self.text.push_str(spelling),
            None => self.text.push(base),
        }
        let script = CodePointMapData::<Script>::new().get(base);
        self.letters.push(Letter { base, script, folded: start..self.text.len(), original });
    }

    fn push_mark(&mut self, mark: char, original_end: usize) {
        let Some(letter) = self.letters.last_mut() else { return };
        if !letter.ignores(mark) {
            self.text.push(mark);
        }
        letter.folded.end = self.text.len();
        letter.original.end = original_end;
    }

    fn visit_tokens(&self, visit: &mut impl FnMut(&Token)) {
        for letters in self.letters.chunk_by(|one, next| one.is_paired() == next.is_paired()) {
            if letters[0].is_paired() {
                for pair in letters.windows(2) {
                    visit(&self.token(pair, TokenKind::Pair));
                }
                visit(&self.token(&letters[letters.len() - 1..], TokenKind::LastLetter));
            } else {
                visit(&self.token(letters, TokenKind::Word));
            }
        }
    }

    fn token(&self, letters: &[Letter], kind: TokenKind) -> Token {
        let first = &letters[0];
        let last = &letters[letters.len() - 1];
        // Without composing, `мои` would be a prefix of `мой`, and `か` one of `が`.
        let text = ComposingNormalizerBorrowed::new_nfc().normalize(&self.text[first.folded.start..last.folded.end]);
        Token::new(text.into_owned(), first.original.start..last.original.end, kind)
    }
}
