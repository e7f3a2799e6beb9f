//! Renders untrusted READMEs as safe HTML.

mod cleaner;
mod markup;

use std::collections::HashMap;

use pulldown_cmark::{CowStr, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};

use self::markup::{Markup, is_overgrown};

/// The number of heading levels that the page itself uses above the README.
const LEVELS_ABOVE: usize = 2;

/// Deeper nesting is flattened, because it slows down browsers and the sanitizer.
const DEPTH_MAX: usize = 30;

/// Renders Markdown. Relative links resolve against `repository`, the URL of the package's repository, and `directory`,
/// the package's path in it.
///
/// Scripts, styles, forms, frames and non-HTTPS images are removed. Links are marked `nofollow`.
pub(crate) fn rendered(markdown: &str, repository: Option<&str>, directory: Option<&str>) -> String {
    let repository = repository.filter(|page| page.starts_with("https://github.com/"));
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS;
    let shallow = shallow(markdown);
    let events = joined(Parser::new_ext(&shallow, options));
    if is_overgrown(events.iter()) {
        return plain(markdown);
    }
    let mut unsafe_html = String::with_capacity(markdown.len() * 2);
    html::push_html(&mut unsafe_html, Writer::default().rewritten(events).into_iter());
    cleaner::cleaned(&unsafe_html, repository, directory)
}

/// Renders the source as escaped, preformatted text.
fn plain(markdown: &str) -> String {
    let mut escaped = String::with_capacity(markdown.len());
    let text = Event::Text(markdown.into());
    html::push_html(&mut escaped, std::iter::once(text));
    format!("<pre tabindex=\"0\">{escaped}</pre>")
}

/// Replaces lines that open more than [`DEPTH_MAX`] quotes or lists at once.
fn shallow(markdown: &str) -> String {
    let is_marker = |word: &str| {
        let number = word.strip_suffix(['.', ')']).unwrap_or("x");
        ["-", "*", "+", ""].contains(&word) || number.bytes().all(|byte| byte.is_ascii_digit())
    };
    let depth = |line: &str| {
        let words = line.split_whitespace().map(|word| (word.len(), word.trim_start_matches('>')));
        let markers = words.take_while(|(_, rest)| is_marker(rest));
        markers.map(|(length, rest)| length - rest.len() + usize::from(!rest.is_empty())).sum::<usize>()
    };
    let lines = markdown.lines().map(|line| if depth(line) > DEPTH_MAX { "…" } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

/// Merges adjacent HTML events.
fn joined<'a>(events: impl Iterator<Item = Event<'a>>) -> Vec<Event<'a>> {
    let mut joined: Vec<Event<'a>> = Vec::new();
    for event in events {
        match (joined.last_mut(), event) {
            (Some(Event::Html(before)), Event::Html(more)) => *before = format!("{before}{more}").into(),
            (_, event) => joined.push(event),
        }
    }
    joined
}

/// Rewrites a README's events for embedding in a page.
#[derive(Default)]
struct Writer {
    levels: Levels,
    /// How often each heading anchor has occurred.
    names: HashMap<String, usize>,
    /// For each open element, whether it is written to the output.
    open: Vec<bool>,
}

impl Writer {
    fn rewritten<'a>(mut self, events: Vec<Event<'a>>) -> Vec<Event<'a>> {
        let mut made = Vec::with_capacity(events.len());
        for (place, event) in events.iter().enumerate() {
            match event {
                Event::Start(Tag::Heading { level, .. }) => {
                    let name = self.name(&events[place + 1..]);
                    made.push(Event::Html(self.levels.begin(*level, &name).into()));
                }
                Event::End(TagEnd::Heading(_)) => made.push(Event::Html("</div>".into())),
                Event::Start(tag) => {
                    let is_written = self.open.len() < DEPTH_MAX;
                    self.open.push(is_written);
                    // Let a wide table scroll on its own, also by keyboard.
                    if matches!(tag, Tag::Table(_)) && is_written {
                        made.push(Event::Html("<div tabindex=\"0\">".into()));
                    }
                    made.extend(is_written.then(|| event.clone()));
                }
                Event::End(end) => {
                    let is_written = self.open.pop().unwrap_or(true);
                    made.extend(is_written.then(|| event.clone()));
                    if matches!(end, TagEnd::Table) && is_written {
                        made.push(Event::Html("</div>".into()));
                    }
                }
                Event::TaskListMarker(is_done) => made.push(Event::Text(if *is_done { "☑ " } else { "☐ " }.into())),
                Event::Html(text) => made.push(Event::Html(self.html(text))),
                Event::InlineHtml(text) => made.push(Event::InlineHtml(self.html(text))),
                other => made.push(other.clone()),
            }
        }
        made
    }

    /// Returns a heading's anchor, generated the way GitHub does it.
    fn name(&mut self, behind: &[Event<'_>]) -> String {
        let inside = behind.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
        let text: String = inside
            .filter_map(|event| match event {
                Event::Text(text) | Event::Code(text) => Some(&**text),
                _ => None,
            })
            .collect();
        let name: String = text
            .to_lowercase()
            .chars()
            .filter_map(|c| match c {
                ' ' => Some('-'),
                c => (c.is_alphanumeric() || c == '-' || c == '_').then_some(c),
            })
            .collect();
        let count = self.names.entry(name.clone()).or_default();
        *count += 1;
        if *count == 1 { name } else { format!("{name}-{}", *count - 1) }
    }

    /// Rewrites the headings and images in raw HTML.
    fn html<'a>(&mut self, text: &str) -> CowStr<'a> {
        let mut made = String::with_capacity(text.len());
        for markup in Markup::of(text) {
            match markup {
                Markup::Text(text) => made.push_str(text),
                Markup::Tag(tag) if tag.heading().is_some() && tag.is_end() => made.push_str("</div>"),
                Markup::Tag(tag) => match tag.heading() {
                    Some(level) => made.push_str(&self.levels.begin(level, "")),
                    None if tag.name() == "img" && !tag.has("alt") => {
                        made.push_str("<img alt=\"image\" ");
                        made.push_str(tag.rest());
                    }
                    None => made.push_str(tag.text),
                },
            }
        }
        made.into()
    }
}

/// Renumbers headings so that no level is skipped, as screen readers expect.
#[derive(Default)]
struct Levels(Vec<HeadingLevel>);

impl Levels {
    fn begin(&mut self, level: HeadingLevel, name: &str) -> String {
        while self.0.last().is_some_and(|above| *above >= level) {
            self.0.pop();
        }
        self.0.push(level);
        let id = if name.is_empty() { String::new() } else { format!(" id=\"{name}\"") };
        format!("<div role=\"heading\" aria-level=\"{}\"{id}>", LEVELS_ABOVE + self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[track_caller]
    fn has(html: &str, parts: &[&str]) {
        for part in parts {
            assert!(html.contains(part), "{part} is missing in {html}");
        }
    }

    #[test]
    fn links_in_a_monorepo_start_at_the_package() {
        let html = rendered("[a](./docs/a.md) [b](/b.md)", Some("https://github.com/u/r"), Some("./packages/x/"));
        assert!(html.contains("/r/blob/HEAD/packages/x/docs/a.md") && html.contains("/r/blob/HEAD/b.md"), "{html}");
    }

    #[test]
    fn markdown_is_rendered() {
        let text = "# A\n### B c!\n[x](docs/x.md) ![y](./y.png) [z](#b-c)\n\n- [x] done\n\n| a |\n|-|\n| b |\n";
        has(
            &rendered(text, Some("https://github.com/u/r"), None),
            &[
                "<div role=\"heading\" aria-level=\"3\" id=\"readme-a\">A</div>",
                "<div role=\"heading\" aria-level=\"4\" id=\"readme-b-c\">B c!</div>",
                "href=\"https://github.com/u/r/blob/HEAD/docs/x.md\"",
                "src=\"https://github.com/u/r/raw/HEAD/y.png\"",
                "href=\"#readme-b-c\"",
                "rel=\"nofollow noopener noreferrer\"",
                "☑ done",
                "<div tabindex=\"0\"><table>",
                "<td>b</td>",
            ],
        );
    }

    #[test]
    fn headings_and_images_in_html_are_found() {
        let text = "<h1\n align=\"center\">Top</h1>\n\n<p><img\n  src=\"./a.png?alt=media\"\n></p>\n<!-- <h6> -->\n\n\
                    <p><img title=\"a > b\" alt=\"The logo\" src=\"https://x.example/b.png\"></p>\n\n## Next\n";
        has(
            &rendered(text, Some("https://github.com/u/r"), None),
            &[
                "aria-level=\"3\">Top</div>",
                "aria-level=\"4\" id=\"readme-next\">Next</div>",
                "alt=\"image\"",
                "src=\"https://github.com/u/r/raw/HEAD/a.png?alt=media\"",
                "alt=\"The logo\"",
            ],
        );
    }

    #[test]
    fn untrusted_markup_cannot_run_scripts() {
        let attacks = [
            "<script>alert(1)</script>",
            "<img src=x onerror=alert(1)>",
            "<img src=\"http://x.example/track.png\">",
            "<img src=\"//x.example/track.png\">",
            "[x](javascript:alert(1))",
            "<a href=\"JaVaScRiPt:alert(1)\">x</a>",
            "<a href=\"java\nscript:alert(1)\">x</a>",
            "<iframe src=\"https://x.example\"></iframe>",
            "<style>body{display:none}</style>",
            "<form action=\"https://x.example\"><input name=\"password\"></form>",
            "<svg onload=alert(1)>",
            "<div style=\"position:fixed\" role=\"dialog\" class=\"x\" id=\"main\">x</div>",
            "<h1 onclick=\"alert(1)\">x</h1 >",
            "<img alt=\"\" src=\"https://x.example/a.png\" title=\"><script>alert(1)</script>\">",
            "<math><mi xlink:href=\"data:x,<script>alert(1)</script>\">",
            "<base href=\"https://x.example\"><meta http-equiv=\"refresh\" content=\"0\">",
        ];
        for attack in attacks {
            let html = rendered(attack, Some("https://github.com/u/r"), None).to_lowercase();
            for part in [
                "<script",
                " onerror",
                " onclick",
                " onload",
                "javascript:",
                "<iframe",
                "<style",
                " style=",
                "<form",
                "<input",
                "<svg",
                "\"http://",
                "\"//",
                "dialog",
                "id=\"main",
                "<base",
                "<meta",
            ] {
                assert!(!html.contains(part), "{attack} gave {html}");
            }
        }
    }

    #[test]
    fn no_mixture_of_markup_gets_through() {
        let parts = [
            "<",
            ">",
            "\"",
            "'",
            "<!--",
            "-->",
            "<script>",
            "</script>",
            "<img ",
            "src=",
            "onerror=",
            "x ",
            "alt=",
            "<a href=",
            "javascript:x",
            "https://x",
            "<h1",
            "</h1>",
            "style=",
            "\n",
            "\n\n",
            "`",
            "](",
            "[",
            ")",
            "![",
            "# ",
            "- ",
            "> ",
            "|",
            "&lt;",
            "\\",
            "<svg/onload=",
            "é",
        ];
        let mut random = 1_u64;
        for _ in 0..3_000 {
            let mut text = String::new();
            for _ in 0..20 {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                text.push_str(parts[(random >> 33) as usize % parts.len()]);
            }
            let html = rendered(&text, Some("https://github.com/u/r"), None);
            let tags = Markup::of(&html).filter_map(|markup| match markup {
                Markup::Tag(tag) => Some(tag),
                Markup::Text(_) => None,
            });
            for tag in tags {
                let is_bad = ["script", "svg", "style"].contains(&&*tag.name())
                    || ["onerror", "onload", "style"].iter().any(|name| tag.has(name))
                    || [" href=\"javascript:", " src=\"javascript:"].iter().any(|part| tag.text.contains(part));
                assert!(!is_bad, "{text:?} gave {html}");
            }
        }
    }

    #[test]
    fn a_hostile_text_takes_no_longer_than_others() {
        let texts = [
            ">".repeat(60_000),
            "> ".repeat(30_000),
            "- ".repeat(30_000),
            "1. ".repeat(20_000),
            "*a ".repeat(20_000),
            "[".repeat(60_000),
            "<div>".repeat(12_000),
            format!("<div><p>{}{}", (0..2_000).map(|n| format!("<b {n}a>")).collect::<String>(), "<p>x".repeat(10_000)),
            (0..300).map(|depth| format!("{}- x\n", "  ".repeat(depth))).collect(),
        ];
        for text in texts {
            let begun = Instant::now();
            let html = rendered(&text, None, None);
            // The limit is hundreds of times above the normal duration, and as far below the duration without the
            // nesting limits.
            assert!(begun.elapsed() < Duration::from_secs(5), "{:?} for {}", begun.elapsed(), &text[..40]);
            assert!(html.len() < 20 * text.len().max(1_000), "{} bytes for {}", html.len(), &text[..40]);
        }
    }
}
