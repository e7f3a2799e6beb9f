//! Pairs the items of two lists, so that an insert or a removal does not look like a change of all later items.

use std::ops::Range;

/// The most inserts, removals and replacements that are searched for. Beyond it, items pair by position.
const EDITS_MAX: usize = 100;

/// The positions of an item in the left and the right list. It is `None` in the list that lacks the item.
pub(super) type Pair = (Option<usize>, Option<usize>);

/// Returns the first `most` pairs whose texts differ, in order.
pub(super) fn unequal_pairs(left: &[&str], right: &[&str], most: usize) -> Vec<Pair> {
    let start = left.iter().zip(right).take_while(|(a, b)| a == b).count();
    let end = left[start..].iter().rev().zip(right[start..].iter().rev()).take_while(|(a, b)| a == b).count();
    let a = &left[start..left.len() - end];
    let b = &right[start..right.len() - end];
    let runs = changed_runs(a, b).unwrap_or_else(|| vec![(0..a.len(), 0..b.len())]);
    let pairs = runs.into_iter().flat_map(|(in_a, in_b)| pair_up(a, b, in_a, in_b));
    let unequal = pairs.filter(|(i, j)| i.map(|i| a[i]) != j.map(|j| b[j]));
    unequal.take(most).map(|(i, j)| (i.map(|i| start + i), j.map(|j| start + j))).collect()
}

/// Returns the ranges that a shortest sequence of edits replaces (Ukkonen's algorithm). Returns `None` if there is none
/// within `EDITS_MAX`, or none that is shorter than replacing by position.
fn changed_runs(a: &[&str], b: &[&str]) -> Option<Vec<(Range<usize>, Range<usize>)>> {
    /// The place of an edit, the place after it, and the place after the equal items that follow.
    #[derive(Clone, Copy)]
    struct Step {
        from: (usize, usize),
        to: (usize, usize),
        reached: (usize, usize),
    }
    let diagonal = |(i, j): (usize, usize), edits: usize| j + edits - i;
    let by_position = a.iter().zip(b).filter(|(a, b)| a != b).count() + a.len().abs_diff(b.len());
    let goal = (a.len(), b.len());
    // Row `n` has the furthest step on each diagonal after `n` edits.
    let mut rows = vec![vec![Some(Step { from: (0, 0), to: (0, 0), reached: (0, 0) })]];
    while !rows.last()?.iter().flatten().any(|step| step.reached == goal) {
        let edits = rows.len();
        if edits > EDITS_MAX || edits >= by_position {
            return None;
        }
        let mut row: Vec<Option<Step>> = vec![None; 2 * edits + 1];
        for from @ (i, j) in rows.last()?.iter().flatten().map(|step| step.reached) {
            for to in [(i + 1, j + 1), (i + 1, j), (i, j + 1)].into_iter().filter(|to| to.0 <= goal.0 && to.1 <= goal.1)
            {
                let best = &mut row[diagonal(to, edits)];
                if best.is_none_or(|best| best.to.0 < to.0) {
                    *best = Some(Step { from, to, reached: to });
                }
            }
        }
        for Step { reached: (i, j), .. } in row.iter_mut().flatten() {
            let equal = a[*i..].iter().zip(&b[*j..]).take_while(|(a, b)| a == b).count();
            *i += equal;
            *j += equal;
        }
        rows.push(row);
    }
    let mut runs = Vec::<(Range<usize>, Range<usize>)>::new();
    let mut place = goal;
    for (edits, row) in rows.iter().enumerate().skip(1).rev() {
        let Step { from, to, .. } = row[diagonal(place, edits)]?;
        match runs.last_mut() {
            Some((in_a, in_b)) if (in_a.start, in_b.start) == to => (in_a.start, in_b.start) = from,
            _ => runs.push((from.0..to.0, from.1..to.1)),
        }
        place = from;
    }
    runs.reverse();
    Some(runs)
}

/// Pairs the items of two ranges by position, from the end at which they are more alike.
fn pair_up(a: &[&str], b: &[&str], in_a: Range<usize>, in_b: Range<usize>) -> impl Iterator<Item = Pair> {
    let count = in_a.len().max(in_b.len());
    let is_from_end = !in_a.is_empty()
        && !in_b.is_empty()
        && similarity(a[in_a.end - 1], b[in_b.end - 1]) > similarity(a[in_a.start], b[in_b.start]);
    let place = move |range: &Range<usize>, nth: usize| {
        let skipped = if is_from_end { count - range.len() } else { 0 };
        Some(range.start + nth.checked_sub(skipped)?).filter(|place| *place < range.end)
    };
    (0..count).map(move |nth| (place(&in_a, nth), place(&in_b, nth)))
}

/// Returns the share of bytes, in percent, that two texts have in common at their start and end.
fn similarity(a: &str, b: &str) -> usize {
    let start = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let end = a.bytes().rev().zip(b.bytes().rev()).take_while(|(a, b)| a == b).count();
    100 * (start + end).min(a.len()).min(b.len()) / a.len().max(b.len()).max(1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn edit_distance(a: &[&str], b: &[&str]) -> usize {
        let mut row: Vec<usize> = (0..=b.len()).collect();
        for (i, item) in a.iter().enumerate() {
            let above = std::mem::replace(&mut row, vec![i + 1]);
            for (j, other) in b.iter().enumerate() {
                row.push((above[j] + usize::from(item != other)).min(above[j + 1] + 1).min(row[j] + 1));
            }
        }
        row[b.len()]
    }

    proptest! {
        #[test]
        fn the_pairs_are_a_shortest_edit(a in "[abc]{0,14}", b in "[abc]{0,14}") {
            let [a, b] = [&a, &b].map(|text| text.matches(|_| true).collect::<Vec<_>>());
            let pairs = unequal_pairs(&a, &b, usize::MAX);
            let kept_a = (0..a.len()).filter(|i| pairs.iter().all(|pair| pair.0 != Some(*i))).map(|i| a[i]);
            let kept_b = (0..b.len()).filter(|j| pairs.iter().all(|pair| pair.1 != Some(*j))).map(|j| b[j]);
            prop_assert!(kept_a.eq(kept_b));
            prop_assert_eq!(pairs.len(), edit_distance(&a, &b));
        }
    }
}
