//! Finds uses of `**` with fractions.
//!
//! QuickJS computes `**` with the platform's `pow`. Integer results that fit a double are the same everywhere. For
//! fractions, a few results in ten thousand differ in the last digit between glibc and musl, and between processors.
//! The operator cannot be overridden, so the script's author is advised to use `Math.pow`.

/// Returns the line of the first `**` with a fractional operand. This is a textual heuristic with false positives
/// and negatives, so use it only for advice.
pub(crate) fn line_of_a_fraction(text: &str) -> Option<usize> {
    let is_in_comment = |at: usize| text[..at].ends_with(['/', '*']) || text[at + 2..].starts_with(['/', '*']);
    let mut powers = text.match_indices("**").filter(|(at, _)| !is_in_comment(*at));
    let (at, _) = powers.find(|(at, _)| {
        let before = text[..*at].trim_end();
        let after = text[at + 2..].trim_start_matches('=').trim_start();
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '$');
        let base = before.rsplit(|c| !is_part(c)).next().unwrap_or_default();
        let exponent = after.split(|c| !is_part(c)).next().unwrap_or_default();
        let quotient = after.strip_prefix('(').and_then(|inside| inside.split(')').next());
        is_fraction(base) || is_fraction(exponent) || quotient.is_some_and(|inside| inside.contains('/'))
    })?;
    Some(1 + text[..at].matches('\n').count())
}

fn is_fraction(number: &str) -> bool {
    number.starts_with(|first: char| first.is_ascii_digit() || first == '.') && number.contains('.')
}

#[cfg(test)]
mod tests {
    use super::line_of_a_fraction;

    #[test]
    fn powers_with_fractions_are_detected() {
        for text in ["\nx ** 0.5", "\n1.05 ** years", "\n2**(n / 12)", "\nrate **= .5", "\n(a + b) ** 1.5"] {
            assert_eq!(line_of_a_fraction(text), Some(2), "{text}");
        }
        for text in
            ["2 ** n", "10 ** 3", "x.y ** 2", "/** 0.5 */", "/**\n * 1.5 **/", "**", "**=", "é ** é", "2 ** (n + 1)"]
        {
            assert_eq!(line_of_a_fraction(text), None, "{text}");
        }
    }
}
