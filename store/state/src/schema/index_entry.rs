//! Family `tip`: live keys, without their values.

use super::varint;
use crate::types::error::StoreError;
use crate::types::record::{Tags, Tip};

/// Appends the `tip` value of a live key.
pub(crate) fn put_tip_value(out: &mut Vec<u8>, tags: &Tags) {
    varint::put(out, tags.mod_revision.cast_unsigned());
    varint::put(out, tags.create_revision.cast_unsigned());
    varint::put(out, tags.version.cast_unsigned());
    varint::put(out, tags.lease.cast_unsigned());
    varint::put(out, tags.value_len);
}

/// Reads an item of the `tip` family, whose key is the user key, as a tip without its value.
pub(crate) fn tip(scratch: &mut Vec<u8>, key: &[u8], stored: &[u8]) -> Result<Tip, StoreError> {
    let mut rest = stored;
    let mut next = || varint::take(&mut rest);
    let tags = (|| {
        Some(Tags {
            mod_revision: next()?.cast_signed(),
            create_revision: next()?.cast_signed(),
            version: next()?.cast_signed(),
            lease: next()?.cast_signed(),
            value_len: next()?,
        })
    })();
    match tags {
        // Lengths are added up without a check, so none may come near the limit of a number.
        Some(tags) if rest.is_empty() && tags.value_len <= u64::from(u32::MAX) => {
            Ok(Tip::stripped(scratch, key, &tags))
        }
        _ => Err(StoreError::damaged(
            "an item of family tip is not five numbers of a version",
        )),
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::schema::random::{random_key, random_revision};

    #[test]
    fn tip_items_round_trip() {
        eprintln!("seed 24");
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..1000 {
            let tags = Tags {
                create_revision: random_revision(&mut random),
                mod_revision: random_revision(&mut random),
                version: random_revision(&mut random),
                lease: random_revision(&mut random),
                value_len: random.random_range(0..3),
            };
            let (key, mut stored) = (random_key(&mut random), Vec::new());
            put_tip_value(&mut stored, &tags);
            let read = tip(&mut Vec::new(), &key, &stored).unwrap();
            assert_eq!((read.key(), read.tags()), (&*key, tags));
            stored.push(0);
            assert!(tip(&mut Vec::new(), &key, &stored).is_err());
        }
    }
}
