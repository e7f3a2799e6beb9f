//! Recognizes a script in stored data that names it only by the digest of an earlier release.

use std::sync::Arc;

use conflux_core::Digest;

use crate::source::semantics_version::{IMMER_RULES, MUTATION_RULES, ROOM_RULES, RULES};
use crate::source::{Hashed, Sources, Text};

impl Sources {
    /// Copies the files, to be run under the script semantics of the earlier release that computed the digest `code`.
    pub(crate) fn with_earlier_rules(&self, code: Digest) -> Sources {
        let rules_max = [MUTATION_RULES, ROOM_RULES, IMMER_RULES]
            .into_iter()
            .find(|rules| code == self.digest_by(*rules))
            .unwrap_or(RULES);
        Sources { rules_max, ..self.copy() }
    }

    /// Returns the digests that earlier releases computed for these files, under earlier script semantics (see
    /// [`with_earlier_rules`](Self::with_earlier_rules)). Release d724e57 also hashed the entry file's name and the
    /// line endings. Those may have changed since, so there is one digest for each kind of line ending.
    pub(crate) fn earlier_digests(&self) -> Vec<Digest> {
        let by_rules: Vec<_> = (1..self.rules()).map(|rules| self.digest_by(rules)).collect();
        let texts = self.texts();
        let digest_of = |show: &dyn Fn(&Text) -> Arc<str>| {
            let mut hashed = Hashed::default();
            hashed.add(&self.entry);
            for (name, text) in texts.iter() {
                hashed.add(name);
                hashed.add(&show(text));
            }
            hashed.digest()
        };
        let mut digests = vec![
            digest_of(&|text| text.raw.as_ref().unwrap_or(&text.runs).clone()),
            digest_of(&|text| text.runs.clone()),
            digest_of(&|text| text.runs.replace('\n', "\r\n").into()),
        ];
        digests.extend(by_rules);
        digests.sort_unstable();
        digests.dedup();
        digests
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::tests::of;

    #[test]
    fn scripts_saved_by_release_d724e57_are_recognized() {
        // That release's digest of "1\n2\n" in a.js and "3\n" in b.js.
        let saved = Digest(0x1762_73d6_c15c_c901_82ff_b095_2c53_6ad4);
        for ends in ["\n", "\r\n"] {
            let text = format!("1{ends}2{ends}");
            let imported = format!("3{ends}");
            let sources = of("a.js", &[("a.js", &text), ("b.js", &imported)]);
            assert!(sources.earlier_digests().contains(&saved), "{ends:?}");
        }
        assert!(!of("a.js", &[("a.js", "1\n2\n"), ("b.js", "4\n")]).earlier_digests().contains(&saved));
    }
}
