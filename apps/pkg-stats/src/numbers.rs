//! Formats numbers for display.

/// Formats a number like "1,234,567".
pub(crate) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number compactly, like "1.2M".
pub(crate) fn short(number: u64) -> String {
    let (unit, letter) = match number {
        0..1_000 => return number.to_string(),
        1_000..1_000_000 => (1_000, 'k'),
        1_000_000..1_000_000_000 => (1_000_000, 'M'),
        _ => (1_000_000_000, 'G'),
    };
    let rounded = |step: u64| number.saturating_add(step / 2) / step;
    match (rounded(unit), rounded(unit / 10)) {
        // The value rounds up to the next unit.
        (1_000.., _) if unit < 1_000_000_000 => short(unit * 1_000),
        (_, tenths @ ..100) if !tenths.is_multiple_of(10) => format!("{}.{}{letter}", tenths / 10, tenths % 10),
        (whole, _) => format!("{whole}{letter}"),
    }
}

/// Formats a number with its noun, like "1 package" or "1,200 packages".
pub(crate) fn counted(number: u64, singular: &str, plural: &str) -> String {
    format!("{} {}", grouped(number), if number == 1 { singular } else { plural })
}

/// Formats a size like "12 kB".
pub(crate) fn bytes(number: u64) -> String {
    match number {
        0..1_000 => counted(number, "byte", "bytes"),
        _ => short(number).replace('k', " k").replace('M', " M").replace('G', " G") + "B",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_readable() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(
            [7, 1_000, 1_290, 45_678, 2_500_000, 3_000_000_000, 999_999].map(short),
            ["7", "1k", "1.3k", "46k", "2.5M", "3G", "1M"]
        );
        assert_eq!([10_450, 10_500, 9_949, 9_950, 999_499].map(short), ["10k", "11k", "9.9k", "10k", "999k"]);
        assert!(short(u64::MAX).ends_with('G'));
        assert_eq!([12, 4_096, 1_000_000].map(bytes), ["12 bytes", "4.1 kB", "1 MB"]);
    }
}
