//! Quotes a response's body in an error. Error pages often repeat the request, so its confidential parts are hidden.

use percent_encoding::percent_decode_str;

/// The maximum number of characters that an error quotes.
const EXCERPT_CHARS_MAX: usize = 200;

/// Only this much of a body is searched and quoted.
const SEARCHED_BYTES_MAX: usize = 4096;

/// A shorter part of a URL is hidden only together with its context, because it may be an ordinary word.
const TOKEN_BYTES_MIN: usize = 8;
const QUERY_VALUE_BYTES_MIN: usize = 4;

const HIDDEN: &str = "***";

/// The confidential parts of the requests to one URL.
pub(super) struct Confidential(Vec<String>);

impl Confidential {
    /// `credentials` is `USER:PASSWORD` or a token, and `basic` is their form in the header `Authorization`.
    pub(super) fn new(credentials: &str, basic: &str, path: &str, query: &str) -> Confidential {
        let password = credentials.split_once(':').map_or(credentials, |(_, password)| password);
        let mut parts = vec![credentials, password, basic.trim_end_matches('=')];
        let segments = path.match_indices('/').zip(path.split('/').skip(1)).filter(|(_, name)| !name.is_empty());
        parts.extend(segments.map(|((at, _), name)| &path[at..=at + name.len()]));
        for pair in query.split('&') {
            let value = pair.split_once('=').map(|(_, value)| value);
            parts.extend([pair].into_iter().chain(value.filter(|value| value.len() >= QUERY_VALUE_BYTES_MIN)));
        }
        let decoded = |part: &str| percent_decode_str(part).decode_utf8_lossy().into_owned();
        let mut parts: Vec<String> = parts.into_iter().flat_map(|part| [part.to_owned(), decoded(part)]).collect();
        // JSON, HTML and URLs escape punctuation in different ways, but none of them changes letters or digits.
        let tokens = parts
            .iter()
            .flat_map(|part| part.split(|it: char| !it.is_ascii_alphanumeric()).chain([part.trim_start_matches('/')]));
        let tokens: Vec<String> = tokens.filter(|token| token.len() >= TOKEN_BYTES_MIN).map(str::to_owned).collect();
        parts.extend(tokens);
        parts.retain(|part| !part.is_empty());
        Confidential(parts)
    }

    /// Returns the start of a body on one line, or `None` if it has nothing to show.
    pub(super) fn excerpt(&self, body: &str, is_whole: bool) -> Option<String> {
        let mut text = &body[..body.floor_char_boundary(SEARCHED_BYTES_MAX)];
        if !is_whole || text.len() < body.len() {
            // The last word may be the start of a secret.
            text = text.trim_end_matches(|it: char| it.is_ascii_alphanumeric());
        }
        let mut is_hidden = vec![false; text.len()];
        for (at, part) in self.0.iter().flat_map(|part| text.match_indices(part.as_str())) {
            is_hidden[at..at + part.len()].fill(true);
        }
        let mut shown = String::new();
        for (at, character) in text.char_indices() {
            if !is_hidden[at] {
                shown.push(if character.is_control() { ' ' } else { character });
            } else if at == 0 || !is_hidden[at - 1] {
                shown.push_str(HIDDEN);
            }
        }
        let line = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        (!line.is_empty() && line != HIDDEN).then(|| line.chars().take(EXCERPT_CHARS_MAX).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_hides_each_form_of_the_url() {
        let url = Confidential::new("anna:p%40ss", "YW5uYTpwQHNz", "/mail/T0ken-0123abcd/", "v=2&key=s3cr%2Ft");
        for (body, expected) in [
            ("no mail for anna:\r\n v is 2", "no mail for anna: v is 2"),
            ("Cannot POST /mail/T0ken-0123abcd/?v=2&key=s3cr%2Ft", "Cannot POST ***/?***&***"),
            (r#"{"url":"\/mail\/T0ken-0123abcd"}"#, r#"{"url":"\***\***"}"#),
            ("unknown hook T0ken-0123abcd, or T0ken&#45;0123abcd", "unknown hook ***, or T0ken&#45;***"),
            ("wrong key s3cr/t", "wrong key ***"),
            ("Basic YW5uYTpwQHNz is anna:p@ss", "Basic *** is ***"),
        ] {
            assert_eq!(url.excerpt(body, true).as_deref(), Some(expected));
        }
        assert_eq!(url.excerpt("wrong key s3c", false).as_deref(), Some("wrong key"));
        assert_eq!(url.excerpt(&format!("{}key s3cr/t", " ".repeat(4089)), true).as_deref(), Some("key"));
        assert_eq!(url.excerpt(&format!("{} p@ss", "é".repeat(197)), true), Some("é".repeat(197) + " **"));
    }
}
