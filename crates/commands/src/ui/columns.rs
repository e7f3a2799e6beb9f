//! Formats text in aligned columns.

use conflux::text::one_line;

/// Pads each cell to the width of its column. The first row is the header.
pub(crate) fn aligned(table: &[Vec<String>]) -> String {
    let columns = table.first().map_or(0, Vec::len);
    let width = |column: usize| table.iter().map(|row| one_line(&row[column]).chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let lines = table.iter().map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{:width$}", one_line(cell)));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_widths_fit_their_contents() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let table = [row(["id", "role", ""]), row(["日本語", "x", ""]), row(["a", "follower", "y"])];
        assert_eq!(aligned(&table), "id   role\n日本語  x\na    follower  y");
        assert_eq!(aligned(&[]), "");
    }
}
