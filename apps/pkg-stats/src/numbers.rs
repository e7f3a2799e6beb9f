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
    let tenths = number.saturating_mul(10).saturating_add(unit / 2) / unit;
    match tenths {
        // The value rounds up to the next unit.
        9_995.. if unit < 1_000_000_000 => short(unit * 1_000),
        ..100 if !tenths.is_multiple_of(10) => format!("{}.{}{letter}", tenths / 10, tenths % 10),
        _ => format!("{}{letter}", (tenths + 5) / 10),
    }
}

/// Formats a size like "12 kB".
pub(crate) fn bytes(number: u64) -> String {
    match number {
        0..1_000 => format!("{number} bytes"),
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
        assert!(short(u64::MAX).ends_with('G'));
        assert_eq!([12, 4_096, 1_000_000].map(bytes), ["12 bytes", "4.1 kB", "1 MB"]);
    }
}
