//! Extracts `file:line` from a JavaScript stack trace.

/// The file name, in stack traces, of the prelude: this crate's own JavaScript, which runs before the user's.
pub(crate) const WORLD: &str = "conflux:world";

/// Returns the first location in the user's files, preferring those outside `node_modules`.
pub(crate) fn of_stack(stack: &str) -> Option<String> {
    stack.lines().filter_map(of_frame).min_by_key(|place| place.starts_with("node_modules/"))
}

/// Returns the frames in the user's files, innermost first, each as `append (FOLDER/words.js:3)`.
pub(crate) fn frames(stack: &str, folder: &str) -> impl Iterator<Item = String> {
    stack.lines().filter_map(move |frame| {
        let place = in_folder(folder, &of_frame(frame)?);
        let function = frame.trim().strip_prefix("at ")?.rsplit_once(" (").map_or("<anonymous>", |(name, _)| name);
        Some(format!("{function} ({place})"))
    })
}

/// Puts the entry file's folder in front of a location. The locations in packages already start at the project's root.
pub(crate) fn in_folder(mut folder: &str, mut place: &str) -> String {
    while !folder.is_empty()
        && let Some(rest) = place.strip_prefix("../")
    {
        folder = folder.rsplit_once('/').map_or("", |(parent, _)| parent);
        place = rest;
    }
    if folder.is_empty() || place.starts_with("node_modules/") { place.to_owned() } else { format!("{folder}/{place}") }
}

/// Returns the `file:line` of a stack frame such as `at append (words.js:3:20)` or `at words.js:3:20`, or `None` if it
/// is not in the user's files.
fn of_frame(frame: &str) -> Option<String> {
    let frame = frame.trim().strip_prefix("at ")?;
    let place = match frame.rfind(" (") {
        Some(open) => frame[open + 2..].strip_suffix(')')?,
        None => frame,
    };
    let mut parts = place.rsplitn(3, ':');
    let column = parts.next()?;
    let line = parts.next()?;
    let file = parts.next()?;
    column.parse::<u32>().ok()?;
    let line: u32 = line.parse().ok()?;
    let theirs =
        line > 0 && !file.is_empty() && !file.starts_with("conflux:") && !file.starts_with('<') && file != "native";
    theirs.then(|| format!("{file}:{line}"))
}

#[cfg(test)]
mod tests {
    use super::{in_folder, of_stack};

    #[test]
    fn a_location_is_seen_from_above_the_folder() {
        assert_eq!(in_folder("", "../a.ts:1"), "../a.ts:1");
        assert_eq!(in_folder("src", "a.ts:1"), "src/a.ts:1");
        assert_eq!(in_folder("src/app", "../lib/a.ts:1"), "src/lib/a.ts:1");
        assert_eq!(in_folder("src", "../../a.ts:1"), "../a.ts:1");
        assert_eq!(in_folder("src", "node_modules/a/b.js:1"), "node_modules/a/b.js:1");
    }

    #[test]
    fn the_location_is_the_first_user_frame() {
        let stack = "    at push (native)\n    at decide (conflux:world:3:4)\n    at append (lib/words.js:12:7)\n    at x (y.js:1:1)\n";
        assert_eq!(of_stack(stack).as_deref(), Some("lib/words.js:12"));
        assert_eq!(of_stack("    at words.js:3:20").as_deref(), Some("words.js:3"));
        for none in ["", "at", "    at a (b)", "    at a (:1:2)", "\u{1F600} (", "at x (é"] {
            assert_eq!(of_stack(none), None, "{none}");
        }
    }
}
