//! Names of packages and users.

/// Returns whether `text` is a valid package or user name.
pub(crate) fn is_name(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && !part.starts_with('.')
            && part.chars().all(|c| c.is_ascii_alphanumeric() || "-._~!'()*".contains(c))
    };
    let is_whole = match text.strip_prefix('@') {
        Some(scoped) => scoped.split_once('/').is_some_and(|(scope, name)| is_part(scope) && is_part(name)),
        None => is_part(text),
    };
    is_whole && text.len() <= 214
}

/// Splits `NAME@VERSION`, where the version is optional. It can also be a tag or a range.
pub(crate) fn split_version(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once('@') {
        Some((name, version)) if !name.is_empty() => (name, (!version.is_empty()).then_some(version)),
        _ => (text, None),
    }
}

/// Returns whether `text` is a valid package name, optionally with a version.
pub(crate) fn is_package(text: &str) -> bool {
    let (name, version) = split_version(text);
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._+~^*<>=| ".contains(c);
    is_name(name) && version.is_none_or(|version| version.len() <= 100 && version.chars().all(is_allowed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_follows_the_last_at_sign() {
        assert_eq!(
            ["ws@8", "@a/b", "@a/b@next", "ws@"].map(split_version),
            [("ws", Some("8")), ("@a/b", None), ("@a/b", Some("next")), ("ws", None)]
        );
        assert!(is_package("ws@>=8 <9") && !is_package("ws@a:b") && !is_package("a@b@c"));
    }

    #[test]
    fn names_follow_the_registry_rules() {
        for name in ["react", "@scope/name", "JSONStream", "a.b-c_d~e", "7"] {
            assert!(is_name(name), "{name}");
        }
        for text in ["", ".x", "@scope", "@scope/", "a/b", "@a/b/c", "a b", "<x>", "é", "..", "@../x", &"x".repeat(215)]
        {
            assert!(!is_name(text), "{text}");
        }
    }
}
