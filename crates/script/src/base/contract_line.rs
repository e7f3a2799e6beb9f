//! Finds the contract in a bundled script.
//!
//! The bundler of the npm package writes it as a comment, so every release loads the script alike. It is in Base64, because
//! some checks search the text of a script without parsing it, and would take the names in a contract for code.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

const PREFIX: &str = "//# conflux-contract=";

/// Returns the JSON of the contract, which is in the line before the [table of lines](super::line_table).
pub(crate) fn contract_in(text: &str) -> Option<String> {
    let encoded = text.trim_end().rsplit('\n').nth(1)?.strip_prefix(PREFIX)?;
    // A damaged contract is not a missing one, and the dry run says that it cannot read it.
    let bytes = BASE64_STANDARD.decode(encoded).unwrap_or_default();
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::contract_in;

    #[test]
    fn only_the_line_before_the_last_is_a_contract() {
        assert_eq!(contract_in("x\n//# conflux-contract=e30=\n//# conflux-lines={}\n").as_deref(), Some("{}"));
        assert_eq!(contract_in("//# conflux-contract=é\n//# conflux-lines={}").as_deref(), Some(""));
        for text in ["", "x", "//# conflux-contract=e30=", "//# conflux-contract=e30=\nx\ny"] {
            assert_eq!(contract_in(text), None, "{text}");
        }
    }
}
