//! Finds uses of the web's classes that scripts lack.
//!
//! The usual check of an address, `try { new URL(text) } catch { reject() }`, hides the error that explains this.

const CLASSES: [&str; 4] = ["URL", "URLSearchParams", "TextEncoder", "TextDecoder"];

/// Returns the line and the name of each use of a class that the file neither declares nor imports. This is a textual
/// heuristic, so use it only for advice.
pub(super) fn uses(text: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for name in CLASSES {
        let call = format!("new {name}(");
        let declarations = ["class % ", "function %(", " % =", ".% =", "import % ", " %,", " % }"];
        if text.contains(&call) && !declarations.iter().any(|form| text.contains(&form.replace('%', name))) {
            found.extend((1..).zip(text.lines()).filter(|(_, line)| line.contains(&call)).map(|(nth, _)| (nth, name)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::uses;

    #[test]
    fn only_undeclared_classes_are_found() {
        assert_eq!(uses("\ntry { new URL(text) } catch { reject('not a URL') }"), [(2, "URL")]);
        for before in ["import URL from './url.js'", "import { URL } from './url.js'", "var URL = class {}"] {
            assert_eq!(uses(&format!("{before}\nnew URL(text)")), [], "{before}");
        }
    }
}
