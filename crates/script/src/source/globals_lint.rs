//! Finds uses of standard features that a script lacks.
//!
//! Such a use often fails without its error. The usual check of an address, `try { new URL(text) } catch { reject() }`,
//! rejects every address. This is a textual heuristic, so a finding must not change a result by itself.

use crate::base::error_hints::{BUNDLED, explain};

/// A feature that scripts lack.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    name: &'static str,
    /// The texts that use it.
    uses: &'static [&'static str],
}

const LOCALE_COMPARE: &str = "localeCompare";

/// `bundle.js` adds the first `BUNDLED_COUNT` features.
static FEATURES: [Missing; 7] = [
    Missing { name: "URL", uses: &["new URL(", "URL.canParse(", "URL.parse("] },
    Missing { name: "URLSearchParams", uses: &["new URLSearchParams("] },
    Missing { name: "TextEncoder", uses: &["new TextEncoder"] },
    Missing { name: "TextDecoder", uses: &["new TextDecoder"] },
    Missing { name: LOCALE_COMPARE, uses: &[".localeCompare("] },
    Missing { name: "Intl", uses: &["new Intl.", "Intl.DateTimeFormat(", "Intl.NumberFormat(", "Intl.Collator("] },
    Missing { name: "crypto", uses: &["crypto.getRandomValues(", "crypto.randomUUID(", "crypto.subtle"] },
];
const BUNDLED_COUNT: usize = 5;

impl Missing {
    pub(crate) fn is_in_bundles(&self) -> bool {
        FEATURES[..BUNDLED_COUNT].contains(self)
    }

    pub(crate) fn advice(&self) -> String {
        match self.name {
            LOCALE_COMPARE => format!("localeCompare lacks the order of Node, and puts \"B\" before \"a\" ({BUNDLED})"),
            name => explain(&format!("{name} is not defined")),
        }
    }
}

/// Returns the line of each feature's first use. A file that declares a feature, or tests for it, does not count.
pub(super) fn uses(text: &str) -> Vec<(usize, &'static Missing)> {
    let first_use = |missing: &'static Missing| {
        let is_use = |line: &str| {
            !line.trim_start().starts_with(['/', '*']) && missing.uses.iter().any(|written| line.contains(written))
        };
        let line = 1 + text.lines().position(is_use)?;
        let is_tested = !missing.is_in_bundles() && text.contains(&format!("typeof {}", missing.name));
        // Time zones have no fallback. Luxon tests for `Intl`, and then takes every zone for invalid.
        let needs_zones = missing.name == "Intl" && text.contains("timeZone");
        ((!is_tested || needs_zones) && !declares(text, missing.name)).then_some((line, missing))
    };
    FEATURES.iter().filter_map(first_use).collect()
}

fn declares(text: &str, name: &str) -> bool {
    let has_name = |names: &str| names.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == name);
    let mut imports = text.split("import ").skip(1).filter_map(|rest| rest.split(['"', '\'']).next());
    let mut requires = text.lines().filter_map(|line| Some(line.split_once("= require(")?.0));
    let forms = ["class % ", "function %(", " % = ", ".% = ", "// conflux adds %,"];
    imports.any(has_name) || requires.any(has_name) || forms.iter().any(|form| text.contains(&form.replace('%', name)))
}

#[cfg(test)]
mod tests {
    fn uses(text: &str) -> Vec<(usize, &str)> {
        super::uses(text).into_iter().map(|(line, missing)| (line, missing.name)).collect()
    }

    #[test]
    fn only_undeclared_classes_are_found() {
        assert_eq!(uses("\ntry { new URL(text) } catch { reject('not a URL') }"), [(2, "URL")]);
        assert_eq!(uses("import a from './a.js'\nnew URL(a) ?? reject('not a URL, sorry')"), [(2, "URL")]);
        for before in [
            "const { URL } = require('./url.js')",
            "import URL from './url.js'",
            "import { URL } from './url.js'",
            "var URL = class {}",
            "// conflux adds URL, under these licenses",
        ] {
            assert_eq!(uses(&format!("{before}\nnew URL(text)")), [], "{before}");
        }
    }

    #[test]
    fn comments_and_uses_with_a_fallback_are_ignored() {
        assert_eq!(uses("a.localeCompare(b)\nnew Intl.Collator()"), [(1, "localeCompare"), (2, "Intl")]);
        assert_eq!(uses("// a.localeCompare(b)\ntypeof Intl === 'object' && new Intl.Collator()"), []);
    }

    #[test]
    fn time_zones_need_their_addition_despite_a_test() {
        let text = "typeof Intl === 'object' && new Intl.DateTimeFormat('en', { timeZone })";
        assert_eq!(uses(text), [(1, "Intl")]);
        assert_eq!(uses(&format!("// conflux adds Intl, which scripts lack.\n{text}")), []);
    }
}
