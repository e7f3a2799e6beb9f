//! Parses the registry's document for a package. Fields supplied by authors can have any type.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use nodejs_semver::Range;
use serde::Deserialize;
use serde_json::Value;

use crate::dates::milliseconds_of;
use crate::facts::{Package, Published, Version};

/// The maximum number of versions stored. The rest are only counted.
const VERSIONS_MAX: usize = 50;

const DEPENDENCIES_MAX: usize = 500;

/// Longer READMEs are truncated. For most, the registry only has the first 64 KiB.
const README_BYTES_MAX: usize = 64 << 10;

const TEXT_BYTES_MAX: usize = 1_000;

/// Longer names cannot be published.
pub(super) const NAME_BYTES_MAX: usize = 214;

/// The text that npm stores for a package without a README.
const NO_README: &str = "ERROR: No README data found!";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Document {
    name: Value,
    description: Value,
    #[serde(rename = "dist-tags")]
    tags: Value,
    versions: Option<BTreeMap<String, Option<OneVersion>>>,
    /// The publication time of each version, among other entries.
    time: Value,
    maintainers: Value,
    license: Value,
    licenses: Value,
    repository: Value,
    homepage: Value,
    readme: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OneVersion {
    deprecated: Value,
    dependencies: Value,
    #[serde(rename = "peerDependencies")]
    peer_dependencies: Value,
    dist: Value,
    description: Value,
    license: Value,
    licenses: Value,
    repository: Value,
    homepage: Value,
}

impl Document {
    /// Returns whether this describes the package `name`. A faulty server may return other objects.
    pub(super) fn describes(&self, name: &str) -> bool {
        let has_versions = self.versions.as_ref().is_some_and(|all| !all.is_empty());
        let has_times = self.time.as_object().is_some_and(|all| !all.is_empty());
        (has_versions || has_times) && self.name.as_str().is_none_or(|own| own.eq_ignore_ascii_case(name))
    }

    /// Returns the version that npm installs for a tag, a version or a range.
    fn resolved(&self, wanted: &str) -> Option<String> {
        let all = self.versions.as_ref()?;
        if let Some(tagged) = text(&self.tags[wanted]) {
            return Some(tagged);
        }
        if all.contains_key(wanted) {
            return Some(wanted.to_owned());
        }
        let range = Range::parse(wanted).ok()?;
        let parsed = all.keys().filter_map(|number| Some((nodejs_semver::Version::parse(number).ok()?, number)));
        let fitting = parsed.filter(|(version, _)| range.satisfies(version));
        let best = fitting.max_by_key(|(version, number)| (self.tags["latest"] == **number, version.clone()));
        best.map(|(_, number)| number.clone())
    }

    /// Returns the package as of the version `wanted`, or of its latest one. Returns `None` if no version fits.
    pub(super) fn package(self, name: String, wanted: Option<&str>, etag: Option<String>) -> Option<Package> {
        let chosen = match wanted {
            Some(wanted) => Some(self.resolved(wanted)?),
            None => text(&self.tags["latest"]),
        };
        let published =
            |version: &str| Published::new(self.time.get(version).and_then(Value::as_str).and_then(milliseconds_of));
        let mut all = self.versions.unwrap_or_default();
        let mut versions: Vec<Version> = all
            .keys()
            .map(|number| Version { published: published(number), number: cut(number.clone(), NAME_BYTES_MAX) })
            .collect();
        versions.sort_by_cached_key(|one| Reverse((one.published, nodejs_semver::Version::parse(&one.number).ok())));
        let version = chosen.or_else(|| versions.first().map(|newest| newest.number.clone())).unwrap_or_default();
        let versions_count = versions.len() as u64;
        versions.truncate(VERSIONS_MAX);
        let shown = all.remove(&version).flatten().unwrap_or_default();
        let readme = text(&self.readme).filter(|readme| !["", NO_README].contains(&readme.trim()));
        let repositories = [&self.repository, &shown.repository].map(|it| it.get(0).unwrap_or(it));
        let repository =
            repositories.into_iter().find_map(|it| Some((page_of(&text(it).or_else(|| text(&it["url"]))?)?, it)));
        let is_directory =
            |path: &String| path.len() < 200 && path.chars().all(|c| c.is_alphanumeric() || "-_./@".contains(c));
        Some(Package {
            name,
            published: published(&version),
            version,
            description: cut(
                text(&self.description).or_else(|| text(&shown.description)).unwrap_or_default(),
                TEXT_BYTES_MAX,
            ),
            versions,
            versions_count,
            license: [&shown.license, &shown.licenses, &self.license, &self.licenses]
                .into_iter()
                .find_map(license)
                .map(|text| cut(text, 100)),
            size: shown.dist["unpackedSize"]
                .as_u64()
                .map(|bytes| (bytes, shown.dist["fileCount"].as_u64().unwrap_or(0))),
            maintainers: names(&self.maintainers),
            directory: repository.as_ref().and_then(|(_, it)| text(&it["directory"])).filter(is_directory),
            repository: repository.map(|(page, _)| page),
            homepage: text(&self.homepage).or_else(|| text(&shown.homepage)).filter(|url| is_page(url)),
            deprecated: text(&shown.deprecated).map(|text| cut(text, TEXT_BYTES_MAX)),
            dependencies: pairs(&shown.dependencies),
            peer_dependencies: pairs(&shown.peer_dependencies),
            readme: readme.map(|readme| cut(readme, README_BYTES_MAX)),
            etag,
        })
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Reads a license: a name, an object with a `type`, or a list of alternatives in either form.
fn license(value: &Value) -> Option<String> {
    let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let names: Vec<String> = all.iter().filter_map(|one| text(one).or_else(|| text(&one["type"]))).collect();
    (!names.is_empty()).then(|| names.join(" OR "))
}

/// Replaces unpaired surrogate escapes in JSON. The registry can truncate a README in the middle of a pair.
pub(super) fn repair_surrogates(json: &mut [u8]) {
    let unit = |json: &[u8], at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let mut at = 0;
    while let Some(skipped) = json.get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'\\')) {
        at += skipped;
        match (unit(json, at), unit(json, at + 6)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => at += 6,
            (Some(0xd800..=0xdfff), _) => json[at + 2..at + 6].copy_from_slice(b"fffd"),
            _ => {}
        }
        at += 2;
    }
}

/// Truncates text to about `bytes_max` bytes and removes control characters, which would break feeds.
pub(super) fn cut(mut text: String, bytes_max: usize) -> String {
    text.retain(|character| !character.is_control() || matches!(character, '\n' | '\t'));
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
    text
}

fn names(people: &Value) -> Vec<String> {
    let people = people.as_array().into_iter().flatten();
    people
        .filter_map(|person| text(&person["name"]).or_else(|| text(person)))
        .map(|name| cut(name, NAME_BYTES_MAX))
        .take(100)
        .collect()
}

fn pairs(value: &Value) -> Vec<(String, String)> {
    let pairs = value.as_object().into_iter().flatten();
    let pairs =
        pairs.map(|(name, range)| (cut(name.clone(), NAME_BYTES_MAX), cut(text(range).unwrap_or_default(), 100)));
    pairs.take(DEPENDENCIES_MAX).collect()
}

/// Converts any form of repository address to the URL of its web page.
fn page_of(url: &str) -> Option<String> {
    let url = url.trim().split('#').next()?.trim_start_matches("git+").trim_end_matches('/').trim_end_matches(".git");
    let hosts = [("github:", "github.com"), ("gitlab:", "gitlab.com"), ("bitbucket:", "bitbucket.org")];
    let page = if let Some((host, path)) = hosts.iter().find_map(|(short, host)| Some((host, url.strip_prefix(short)?)))
    {
        format!("https://{host}/{path}")
    } else if let Some(rest) = url.strip_prefix("git@").or_else(|| url.strip_prefix("ssh://git@")) {
        let (host, path) = rest.split_once([':', '/'])?;
        // Drop an SSH port, which does not apply to the web page.
        let is_port = |first: &str| url.starts_with("ssh:") && rest.contains(':') && first.parse::<u16>().is_ok();
        format!(
            "https://{host}/{}",
            path.split_once('/').filter(|(first, _)| is_port(first)).map_or(path, |(_, path)| path)
        )
    } else if let Some(rest) = url.strip_prefix("git://") {
        format!("https://{rest}")
    } else if url.split_once('/').is_some_and(|(owner, name)| !owner.contains([':', '.']) && !name.contains('/')) {
        format!("https://github.com/{url}")
    } else {
        url.replacen("://www.github.com/", "://github.com/", 1).replacen("http://github.com/", "https://github.com/", 1)
    };
    is_page(&page).then_some(page)
}

fn is_page(url: &str) -> bool {
    (url.starts_with("https://") || url.starts_with("http://")) && !url.contains(char::is_whitespace) && url.len() < 500
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn package(document: Value) -> Package {
        serde_json::from_value::<Document>(document)
            .expect("it can be read")
            .package("x".into(), None, None)
            .expect("it needs no version")
    }

    #[test]
    fn versions_are_resolved_as_npm_resolves_them() {
        let document = json!({
            "dist-tags": {"latest": "8.2.0", "next": "9.0.0-a"},
            "versions": {"7.9.0": {}, "7.10.0": {}, "8.1.0": {}, "8.2.0": {}, "8.3.0": {}, "9.0.0-a": {}},
        });
        let document: Document = serde_json::from_value(document).expect("it can be read");
        let resolved = ["7", "8", "8.1", "8.3.0", "next", "9", "no-tag"]
            .map(|wanted| document.resolved(wanted).unwrap_or_default());
        assert_eq!(resolved, ["7.10.0", "8.2.0", "8.1.0", "8.3.0", "9.0.0-a", "", ""]);
    }

    #[test]
    fn ordinary_and_odd_documents_are_read() {
        let full = package(json!({
            "description": "does things", "dist-tags": {"latest": "1.1.0", "next": "2.0.0-a"}, "license": {"type": "MIT"},
            "versions": {
                "1.0.0": {},
                "1.1.0": {"dependencies": {"a": "^1"}, "deprecated": "use y", "dist": {"unpackedSize": 100, "fileCount": 3}},
                "2.0.0-a": {"deprecated": false},
            },
            "time": {"created": "2020-01-01T00:00:00.000Z", "1.0.0": "2020-01-01T00:00:00.000Z", "1.1.0": "2021-01-01T00:00:00.000Z",
                "2.0.0-a": "2021-06-01T00:00:00.000Z"},
            "maintainers": [{"name": "ben"}, "amy"], "repository": {"url": "git+ssh://git@github.com/u/r.git"}, "readme": "# x",
        }));
        assert_eq!((&*full.version, full.published.time_ms()), ("1.1.0", Some(1_609_459_200_000)));
        assert_eq!(
            full.versions.iter().map(|version| &*version.number).collect::<Vec<_>>(),
            ["2.0.0-a", "1.1.0", "1.0.0"]
        );
        assert_eq!((full.license.as_deref(), full.size), (Some("MIT"), Some((100, 3))));
        assert_eq!(
            (full.deprecated.as_deref(), &full.maintainers[..]),
            (Some("use y"), &["ben".to_owned(), "amy".into()][..])
        );
        assert_eq!(full.repository.as_deref(), Some("https://github.com/u/r"));

        // A package whose last version was unpublished, and one with malformed fields.
        let gone = package(json!({"time": {"unpublished": {"time": "2020-01-01T00:00:00.000Z"}}}));
        assert_eq!((&*gone.version, gone.versions_count), ("", 0));
        let odd = package(
            json!({"description": 7, "maintainers": "ben", "license": [], "repository": [1], "homepage": {}, "versions": {"1": {"dependencies": []}}}),
        );
        assert_eq!((&*odd.version, odd.license, odd.repository), ("1", None, None));
    }

    #[test]
    fn old_forms_and_nulls_are_read() {
        let old = package(json!({
            "time": null, "dist-tags": {"latest": "1", "next": null}, "readme": NO_README,
            "versions": {"0": null, "1": {"description": "d", "licenses": [{"type": "MIT"}, "GPL"], "repository": {"url": "u/r", "directory": "a"}}},
        }));
        assert_eq!((&*old.description, old.license.as_deref(), old.readme), ("d", Some("MIT OR GPL"), None));
        assert_eq!((old.repository.as_deref(), old.directory.as_deref()), (Some("https://github.com/u/r"), Some("a")));
    }

    #[test]
    fn a_lone_surrogate_is_replaced() {
        let mut json = br#""\ud83d\ude00 \\ud83d \ude00\ud83d""#.to_vec();
        repair_surrogates(&mut json);
        assert_eq!(serde_json::from_slice::<String>(&json).expect("it is valid"), "😀 \\ud83d \u{fffd}\u{fffd}");
    }

    #[test]
    fn repository_urls_map_to_web_pages() {
        for (url, page) in [
            ("git+https://github.com/u/r.git", Some("https://github.com/u/r")),
            ("github:u/r", Some("https://github.com/u/r")),
            ("u/r", Some("https://github.com/u/r")),
            ("git@gitlab.com:u/r.git", Some("https://gitlab.com/u/r")),
            ("git://github.com/u/r.git", Some("https://github.com/u/r")),
            ("git+ssh://git@git.example:7999/u/r.git", Some("https://git.example/u/r")),
            ("git+https://github.com/u/r.git#main", Some("https://github.com/u/r")),
            ("u/r.js", Some("https://github.com/u/r.js")),
            ("gitlab:u/r", Some("https://gitlab.com/u/r")),
            ("http://github.com/u/r.git", Some("https://github.com/u/r")),
            ("javascript:alert(1)", None),
            ("none", None),
        ] {
            assert_eq!(page_of(url).as_deref(), page, "{url}");
        }
    }
}
