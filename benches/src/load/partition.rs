//! Partitions items evenly and in order, such as watchers among streams or streams among connections.

use std::ops::Range;

/// Returns the indexes, out of `total`, that belong to `part`.
pub(super) fn range(total: usize, parts: usize, part: usize) -> Range<usize> {
    total * part / parts..total * (part + 1) / parts
}

#[cfg(test)]
mod tests {
    use super::range;

    #[test]
    fn each_item_belongs_to_exactly_one_part() {
        for (total, parts) in [(10_000, 100), (1000, 7), (7, 7), (3, 7), (1, 1)] {
            let mut seen = 0;
            for part in 0..parts {
                let items = range(total, parts, part);
                assert_eq!(items.start, seen);
                seen = items.end;
            }
            assert_eq!(seen, total);
        }
    }
}
