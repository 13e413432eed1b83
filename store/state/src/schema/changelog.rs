//! Column family `log`: the changes of each revision, in their order.

use super::Op;
use crate::types::error::StoreError;

/// Appends the `log` key of a change.
pub fn put_log_key(out: &mut Vec<u8>, revision: i64, sub: u32) {
    out.extend_from_slice(&revision.cast_unsigned().to_be_bytes());
    out.extend_from_slice(&sub.to_be_bytes());
}

/// Returns the inclusive lower bound in `log` of the changes of `revision` and later.
pub fn log_bound(revision: i64) -> [u8; 8] {
    revision.cast_unsigned().to_be_bytes()
}

/// Reads a `log` key.
pub fn log_key(stored: &[u8]) -> Result<(i64, u32), StoreError> {
    let parts = stored.split_first_chunk::<8>().and_then(|(revision, sub)| {
        let sub = u32::from_be_bytes(sub.try_into().ok()?);
        Some((u64::from_be_bytes(*revision).cast_signed(), sub))
    });
    parts.ok_or_else(|| StoreError::corrupt("a key in column family log is not twelve bytes long"))
}

/// Appends the `log` value of a change.
pub fn put_log_value(out: &mut Vec<u8>, op: Op, key: &[u8]) {
    out.push(op as u8);
    out.extend_from_slice(key);
}

/// Reads a `log` value.
pub fn log_value(stored: &[u8]) -> Result<(Op, &[u8]), StoreError> {
    let parts = stored
        .split_first()
        .and_then(|(&op, key)| Some((Op::from_byte(op)?, key)));
    parts.ok_or_else(|| StoreError::corrupt("a change in column family log has an unknown type"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::schema::test_data::random_revision;

    #[test]
    fn log_items_round_trip_in_the_order_of_revision_and_sub_revision() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let mut items = BTreeSet::new();
        for _ in 0..500 {
            items.insert((random_revision(&mut random), random.random_range(0..3_u32)));
        }
        let stored: Vec<_> = items
            .iter()
            .map(|&(revision, sub)| {
                let mut out = Vec::new();
                put_log_key(&mut out, revision, sub);
                assert_eq!(log_key(&out).unwrap(), (revision, sub));
                assert!(out.as_slice() >= &log_bound(revision)[..]);
                out
            })
            .collect();
        assert!(stored.is_sorted());
        let mut value = Vec::new();
        put_log_value(&mut value, Op::Delete, b"key");
        assert_eq!(log_value(&value).unwrap(), (Op::Delete, &b"key"[..]));
    }
}
