//! The index column family (`tip` on disk): live keys, without their values.

use crate::types::error::StoreError;
use crate::types::record::{IndexEntry, VersionMeta};
use crate::types::varint;

/// Appends the `tip` value of a live key.
pub(crate) fn put_index_entry(out: &mut Vec<u8>, meta: &VersionMeta) {
    varint::put(out, meta.mod_revision.cast_unsigned());
    varint::put(out, meta.create_revision.cast_unsigned());
    varint::put(out, meta.version.cast_unsigned());
    varint::put(out, meta.lease.cast_unsigned());
    varint::put(out, meta.value_len);
}

/// Reads an item of the `tip` family, whose key is the user key, as an index entry without its value.
pub(crate) fn decode_index_entry(
    scratch: &mut Vec<u8>,
    key: &[u8],
    stored: &[u8],
) -> Result<IndexEntry, StoreError> {
    let mut rest = stored;
    let mut next = || varint::take(&mut rest);
    let meta = (|| {
        Some(VersionMeta {
            mod_revision: next()?.cast_signed(),
            create_revision: next()?.cast_signed(),
            version: next()?.cast_signed(),
            lease: next()?.cast_signed(),
            value_len: next()?,
        })
    })();
    match meta {
        // Lengths are summed without overflow checks, so they must stay far below the integer limit.
        Some(meta) if rest.is_empty() && meta.value_len <= u64::from(u32::MAX) => {
            Ok(IndexEntry::from_meta(scratch, key, &meta))
        }
        _ => Err(StoreError::corrupt(
            "an entry in column family tip has malformed version metadata",
        )),
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::schema::test_data::random_key;
    use crate::schema::test_data::random_revision;

    #[test]
    fn index_entries_round_trip() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..1000 {
            let meta = VersionMeta {
                create_revision: random_revision(&mut random),
                mod_revision: random_revision(&mut random),
                version: random_revision(&mut random),
                lease: random_revision(&mut random),
                value_len: random.random_range(0..3),
            };
            let (key, mut stored) = (random_key(&mut random), Vec::new());
            put_index_entry(&mut stored, &meta);
            let read = decode_index_entry(&mut Vec::new(), &key, &stored).unwrap();
            assert_eq!((read.key(), read.meta()), (&*key, meta));
            stored.push(0);
            assert!(decode_index_entry(&mut Vec::new(), &key, &stored).is_err());
        }
    }
}
