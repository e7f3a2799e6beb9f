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
        if text.contains(&call) && !declares(text, name) {
            found.extend((1..).zip(text.lines()).filter(|(_, line)| line.contains(&call)).map(|(nth, _)| (nth, name)));
        }
    }
    found
}

fn declares(text: &str, name: &str) -> bool {
    let has_name = |names: &str| names.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == name);
    let mut imports = text.split("import ").skip(1).filter_map(|rest| rest.split(['"', '\'']).next());
    let mut requires = text.lines().filter_map(|line| Some(line.split_once("= require(")?.0));
    let forms = ["class % ", "function %(", " % =", ".% ="];
    imports.any(has_name) || requires.any(has_name) || forms.iter().any(|form| text.contains(&form.replace('%', name)))
}

#[cfg(test)]
mod tests {
    use super::uses;

    #[test]
    fn only_undeclared_classes_are_found() {
        assert_eq!(uses("\ntry { new URL(text) } catch { reject('not a URL') }"), [(2, "URL")]);
        assert_eq!(uses("import a from './a.js'\nnew URL(a) ?? reject('not a URL, sorry')"), [(2, "URL")]);
        for before in [
            "const { URL } = require('./url.js')",
            "import URL from './url.js'",
            "import { URL } from './url.js'",
            "var URL = class {}",
        ] {
            assert_eq!(uses(&format!("{before}\nnew URL(text)")), [], "{before}");
        }
    }
}
