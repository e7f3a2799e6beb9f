//! Names for the nodes of an in-process cluster.

use conflux_core::NodeName;

/// Returns the name of the `nth` node, counting from 0: a, b, … z, aa, ab, …, like spreadsheet columns.
pub(crate) fn name_of(nth: usize) -> NodeName {
    let mut name = Vec::new();
    let mut rest = nth + 1;
    while rest > 0 {
        rest -= 1;
        name.push(char::from(b'a' + u8::try_from(rest % 26).expect("a remainder of 26 fits")));
        rest /= 26;
    }
    name.iter().rev().collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_continue_after_z() {
        let names: Vec<NodeName> = [0, 1, 25, 26, 27, 51, 52, 701, 702].into_iter().map(name_of).collect();
        assert_eq!(names.join(" "), "a b z aa ab az ba zz aaa");
    }
}
