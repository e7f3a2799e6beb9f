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

#[cfg(test)]
mod tests {
    use super::is_name;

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
