//! The values by which reads and bounds are compared.

/// A value as `=` compares it. Values that SQLite finds equal are equal cells.
#[derive(Clone, Copy)]
pub(super) enum Cell<'a> {
    Null,
    Number(f64),
    Bytes(&'a [u8]),
}
