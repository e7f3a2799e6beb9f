//! Recognizes the files that bundlers name after their contents.

/// The folders in which frameworks put only such files.
const HASHED_FOLDERS: [&str; 3] = ["_next/static/", "_app/immutable/", "_astro/"];

/// The length of the hashes of Vite, Rollup and esbuild, and the least length of those of webpack.
const HASH_CHARS: usize = 8;

/// Returns whether a name has a hash, so that browsers may keep the file for ever. In doubt it has none, because a
/// wrong guess would hide a deploy.
pub(super) fn is_hashed(name: &str) -> bool {
    let Some((stem, extension)) = split(name) else { return false };
    let is_code = is_code(extension);
    let is_built = is_code || is_in(name, "assets") || is_in(name, "static");
    let has = |part: &str, test: fn(&u8) -> bool| part.as_bytes().iter().any(test);
    let is_hex = |part: &str| {
        part.len() >= HASH_CHARS
            && part.bytes().all(|byte| byte.is_ascii_hexdigit())
            && has(part, u8::is_ascii_digit)
            && has(part, u8::is_ascii_lowercase)
    };
    // Other files may be named after an id or a UUID, and change.
    let mut parts = stem.split(['-', '.']).skip(usize::from(!is_code));
    let has_hex = parts.any(is_hex) && (is_code || stem.matches('-').count() < 4);
    HASHED_FOLDERS.iter().any(|folder| name.starts_with(folder))
        || (is_built
            && (has_hex
                || suffix(stem).is_some_and(|suffix| {
                    !is_words(suffix, is_code && (is_in(name, "assets") || suffix.iter().any(u8::is_ascii_digit)))
                })))
}

/// Returns whether other nodes may serve the file during a deploy. In doubt they may, because a hash can look like a word.
pub(super) fn is_shared(name: &str) -> bool {
    let Some((stem, extension)) = split(name) else { return false };
    let is_hex = |part: &str| part.len() >= HASH_CHARS && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_odd = |suffix: &[u8]| suffix.iter().any(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    is_hashed(name)
        || (is_in(name, "assets") && (stem.len() == HASH_CHARS || suffix(stem).is_some()))
        || (is_code(extension)
            && (is_in(name, "_nuxt") || stem.split(['-', '.', '_']).any(is_hex) || suffix(stem).is_some_and(is_odd)))
}

fn is_code(extension: &str) -> bool {
    matches!(extension, "js" | "mjs" | "css" | "wasm")
}

/// Returns the stem and the extension of a file that is not HTML.
fn split(name: &str) -> Option<(&str, &str)> {
    name.rsplit('/').next()?.rsplit_once('.').filter(|(_, extension)| !matches!(*extension, "html" | "htm"))
}

fn is_in(name: &str, folder: &str) -> bool {
    name.split('/').any(|part| part == folder)
}

/// Returns the end of a stem such as `index-BxK3_a-Z`.
fn suffix(stem: &str) -> Option<&[u8]> {
    let [separator, suffix @ ..] = stem.as_bytes().last_chunk::<{ HASH_CHARS + 1 }>()?;
    let is_hash = suffix.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte));
    (b"-.".contains(separator) && is_hash).then_some(suffix)
}

/// Returns whether a person may have written this, as in `SemiBold`, `ui-zh-CN` or `1024x768`.
fn is_words(suffix: &[u8], may_be_bundle: bool) -> bool {
    if let [.., b'a'..=b'z', b'-' | b'_', b'A'..=b'Z', b'A'..=b'Z'] = suffix {
        return true;
    }
    let class = |byte: u8| (byte.is_ascii_uppercase(), byte.is_ascii_digit());
    let is_break = |pair: &&[u8]| {
        pair.iter().all(u8::is_ascii_alphanumeric)
            && class(pair[0]) != class(pair[1])
            && !(pair[0].is_ascii_uppercase() && pair[1].is_ascii_lowercase())
    };
    if suffix.windows(2).filter(is_break).count() >= 3 && may_be_bundle {
        return false;
    }
    // Only esbuild writes hashes in capitals, in base32.
    if !suffix.iter().any(u8::is_ascii_lowercase) {
        return !may_be_bundle || !suffix.iter().all(|byte| matches!(byte, b'A'..=b'Z' | b'2'..=b'7'));
    }
    let is_word = |part: &[u8]| part.iter().all(u8::is_ascii_lowercase) && part.iter().any(|it| b"aeiou".contains(it));
    !suffix[1..].iter().any(u8::is_ascii_uppercase) || suffix.windows(3).any(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_from_bundlers_are_cached_for_ever() {
        for name in [
            "assets/index-BxK3_a-Z.js",
            "assets/logo-CHdo91hT.svg",
            "assets/index-sk3fc48x.js",
            "chunk-5FQWZ2LA.js",
            "static/js/7.3f2a9c1b.chunk.js",
            "_next/static/a.js",
        ] {
            assert!(is_hashed(name) && is_shared(name), "{name}");
        }
        for name in [
            "app.js",
            "assets/vue-html2pdf.js",
            "assets/icon-16x16x2a.png",
            "app-SETTINGS.js",
            "jquery-ui-zh-CN.js",
            "user-settings.js",
            "my-dataGrid.js",
            "use-WebAudio.js",
            "app-20261228.js",
            "assets/Inter-SemiBold.woff2",
            "assets/icon-1024x768.png",
            "assets/my-IMG_1234.jpg",
            "avatars/3f2a9c1b.png",
            "page-BxK3_a-Z.html",
            "é.é",
        ] {
            assert!(!is_hashed(name), "{name}");
        }
        assert!(
            is_shared("assets/index-deadline.js")
                && is_shared("_nuxt/BxK3_a-Z.js")
                && is_shared("a-3f2a9c1b_bg.wasm")
                && is_shared("main.12345678.js")
                && !is_shared("user-settings.js")
        );
    }
}
