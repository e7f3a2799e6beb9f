//! Renders untrusted READMEs as safe HTML.

mod cleaner;
mod markup;
mod repository;

use comrak::{Anchorizer, Options, html, markdown_to_html};

use self::markup::{Markup, Written, is_overgrown};
use self::repository::Repository;

/// The number of heading levels that the page itself uses above the README.
const LEVELS_ABOVE: usize = 2;

/// Renders Markdown as GitHub does. Relative links resolve against `repository`, the URL of the package's repository,
/// and `directory`, the package's path in it.
///
/// Scripts, styles, forms, frames and non-HTTPS images are removed. Links are marked `nofollow`.
pub(crate) fn rendered(markdown: &str, repository: Option<&str>, directory: Option<&str>) -> String {
    let mut options = Options::default();
    options.extension.autolink = true;
    options.extension.footnotes = true;
    options.extension.alerts = true;
    options.extension.header_id_prefix = Some(String::new());
    options.extension.strikethrough = true;
    options.extension.table = true;
    options.extension.tasklist = true;
    // The README's own HTML passes, and the cleaner checks all of it.
    options.render.r#unsafe = true;
    let unsafe_html = markdown_to_html(markdown, &options);
    let parts: Vec<Markup> = Markup::of(&unsafe_html).collect();
    if is_overgrown(&parts) {
        return plain(markdown);
    }
    cleaner::cleaned(&accessible(&parts), repository.map(|page| Repository::new(page, directory)))
}

/// Renders the source as escaped, preformatted text.
fn plain(markdown: &str) -> String {
    let mut escaped = String::with_capacity(markdown.len());
    html::escape(&mut escaped, markdown).expect("writing to memory cannot fail");
    format!("<pre tabindex=\"0\">{escaped}</pre>")
}

/// Rewrites HTML so that it suits keyboards and screen readers as a part of a page.
fn accessible(parts: &[Markup<'_>]) -> String {
    let mut levels = Levels::default();
    let mut anchors = Anchorizer::new();
    let mut made = String::new();
    for (place, part) in parts.iter().enumerate() {
        let tag = match part {
            Markup::Text(text) => {
                made.push_str(text);
                continue;
            }
            Markup::Tag(tag) => tag,
        };
        made += &match (tag.heading(), tag.is_end()) {
            (Some(_), true) => "</div>".to_owned(),
            (Some(level), false) => {
                // The Markdown library gives no id to a heading that is written in HTML.
                let id = if tag.has("id") {
                    String::new()
                } else {
                    format!(" id=\"{}\"", anchors.anchorize(&title(&parts[place + 1..])))
                };
                format!("<div role=\"heading\" aria-level=\"{}\"{id}{}", levels.begin(level), tag.rest())
            }
            (None, _) => rewritten(tag),
        };
    }
    made
}

/// Returns the text up to the next tag of a heading.
fn title(behind: &[Markup<'_>]) -> String {
    let inside = behind.iter().map_while(|part| match part {
        Markup::Text(text) => Some(*text),
        Markup::Tag(tag) => tag.heading().is_none().then_some(""),
    });
    // An anchor has no punctuation, which is what entities such as `&amp;` usually stand for.
    let text: String = inside.collect();
    text.trim().split('&').map(|part| part.split_once(';').map_or(part, |(_, rest)| rest)).collect()
}

fn rewritten(tag: &Written<'_>) -> String {
    match (&*tag.name(), tag.is_end()) {
        // A wide table scrolls on its own, also by keyboard.
        ("table", false) => format!("<div tabindex=\"0\">{}", tag.text),
        ("table", true) => "</table></div>".to_owned(),
        ("img", false) if !tag.has("alt") => format!("<img alt=\"image\" {}", tag.rest()),
        ("input", false) if tag.has("disabled") => if tag.has("checked") { "☑" } else { "☐" }.to_owned(),
        // A heading's invisible link to itself would be one more stop for the keyboard.
        ("a", false) if tag.has("data-heading-content") => "<a>".to_owned(),
        _ => tag.text.to_owned(),
    }
}

/// Renumbers headings so that no level is skipped, as screen readers expect.
#[derive(Default)]
struct Levels(Vec<u8>);

impl Levels {
    /// Returns the level that the next heading has in the page.
    fn begin(&mut self, level: u8) -> usize {
        self.0.retain(|above| *above < level);
        self.0.push(level);
        LEVELS_ABOVE + self.0.len()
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
    fn anchors_and_bare_addresses_work() {
        let text = "<a name=\"API\"></a>\n\n<h2 id=\"own\">Two</h2><h2>Q &amp; A</h2>\n\n[a](#API) [b](#own) [c](#) https://x.example/a.";
        has(
            &rendered(text, None, None),
            &[
                "name=\"readme-api\"",
                "href=\"#readme-api\"",
                "id=\"readme-own\"",
                "id=\"readme-q--a\"",
                "href=\"#readme-own\"",
                "href=\"#readme\"",
                "href=\"https://x.example/a\"",
            ],
        );
    }

    #[test]
    fn relative_links_lead_to_each_kind_of_host() {
        for (page, link) in [
            ("https://gitlab.com/g/u/r", "https://gitlab.com/g/u/r/-/blob/HEAD/a.md"),
            ("https://bitbucket.org/u/r", "https://bitbucket.org/u/r/src/HEAD/a.md"),
            ("https://github.com/u/r/tree/next/packages/x", "https://github.com/u/r/blob/next/packages/x/a.md"),
            ("https://git.example/r", "https://git.example/r"),
        ] {
            has(&rendered("[a](docs/../a.md)", Some(page), None), &[&format!("href=\"{link}\"")]);
        }
        assert!(!rendered("[a](a.md) ![b](b.png)", None, None).contains(".md"));
    }

    #[test]
    fn markdown_is_rendered() {
        let text = "# A\n### B c!\n[x](docs/x.md) ![y](./y.png) [z](#b-c)\n\n- [x] done\n\n| a |\n|-|\n| b |\n";
        has(
            &rendered(text, Some("https://github.com/u/r"), None),
            &[
                "<div role=\"heading\" aria-level=\"3\" id=\"readme-a\">A<",
                "<div role=\"heading\" aria-level=\"4\" id=\"readme-b-c\">B c!<",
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
                "aria-level=\"3\" id=\"readme-top\" align=\"center\">Top</div>",
                "aria-level=\"4\" id=\"readme-next\">Next<",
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
