//! How what is measured alone is written down.

/// A table of the report.
pub(crate) struct Table(pub(super) String);

impl Table {
    pub(crate) fn new(title: &str, about: &str, columns: &[&str]) -> Table {
        let mut table = Table(format!("## {title}\n\n{about}\n\n"));
        table.row(columns);
        table.row(&vec!["-"; columns.len()]);
        table
    }

    pub(crate) fn row<S: AsRef<str>>(&mut self, cells: &[S]) {
        for cell in cells {
            self.0.push_str("| ");
            self.0.push_str(cell.as_ref());
            self.0.push(' ');
        }
        self.0.push_str("|\n");
    }
}

/// A number of bytes as people say it.
pub(crate) fn size(bytes: usize) -> String {
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{} KB", bytes / 1_000),
        1_000_000..1_000_000_000 => format!("{} MB", bytes / 1_000_000),
        _ => format!("{} GB", bytes / 1_000_000_000),
    }
}
