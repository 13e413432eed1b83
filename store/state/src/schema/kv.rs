//! Column family `kv`: all versions of all keys.

use super::Op;
use crate::types::error::StoreError;
use crate::types::record::Record;
use crate::types::varint;

/// Appends the `kv` key of one version of `key`.
pub fn put_kv_key(out: &mut Vec<u8>, key: &[u8], mod_revision: i64) {
    put_kv_prefix(out, key);
    out.extend_from_slice(&(!mod_revision.cast_unsigned()).to_be_bytes());
}

/// Appends the `kv` key of a version that a later write of the same revision superseded.
pub fn put_superseded_kv_key(out: &mut Vec<u8>, key: &[u8], mod_revision: i64, sub: u32) {
    put_kv_key(out, key, mod_revision);
    out.extend_from_slice(&sub.to_be_bytes());
}

/// Appends the prefix shared by all `kv` keys of `key`, and by no others.
pub fn put_kv_prefix(out: &mut Vec<u8>, key: &[u8]) {
    put_kv_bound(out, key);
    out.extend_from_slice(&[0, 0]);
}

/// Appends a bound: below all `kv` keys of user keys at or above `key`, above those of smaller ones.
pub fn put_kv_bound(out: &mut Vec<u8>, key: &[u8]) {
    let mut rest = key;
    while let Some(zero) = rest.iter().position(|&byte| byte == 0) {
        out.extend_from_slice(&rest[..zero]);
        out.extend_from_slice(&[0, 0xff]);
        rest = &rest[zero + 1..];
    }
    out.extend_from_slice(rest);
}

/// Appends a bound just above all `kv` keys of `key`.
pub fn put_kv_after(out: &mut Vec<u8>, key: &[u8]) {
    put_kv_bound(out, key);
    out.extend_from_slice(&[0, 1]);
}

/// The parts of a `kv` key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvKey<'a> {
    /// The escaped user key, including the terminator.
    pub escaped: &'a [u8],
    /// The revision of the version.
    pub mod_revision: i64,
    /// The sub-revision, if a later write of the same revision superseded the version.
    pub superseded: Option<u32>,
}

/// Splits a `kv` key.
pub fn split_kv_key(stored: &[u8]) -> Result<KvKey<'_>, StoreError> {
    // Try the longer form first. An escaped key has two consecutive zero bytes only as its terminator, so a plain key
    // never looks superseded. But a superseded key may look plain, because its revision may look like a terminator.
    let superseded = stored
        .split_last_chunk::<4>()
        .and_then(|(plain, sub)| Some((split_plain(plain)?, Some(u32::from_be_bytes(*sub)))));
    match superseded.or_else(|| Some((split_plain(stored)?, None))) {
        Some(((escaped, mod_revision), superseded)) => Ok(KvKey {
            escaped,
            mod_revision,
            superseded,
        }),
        None => Err(StoreError::corrupt(
            "a key in column family kv has no terminator or no revision",
        )),
    }
}

fn split_plain(stored: &[u8]) -> Option<(&[u8], i64)> {
    let (escaped, revision) = stored.split_last_chunk::<8>()?;
    let mod_revision = (!u64::from_be_bytes(*revision)).cast_signed();
    escaped
        .ends_with(&[0, 0])
        .then_some((escaped, mod_revision))
}

/// Unescapes [`KvKey::escaped`].
pub fn unescape(escaped: &[u8]) -> Result<Vec<u8>, StoreError> {
    let corrupt =
        || StoreError::corrupt("a key in column family kv has an invalid escape sequence");
    let mut rest = escaped.strip_suffix(&[0, 0]).ok_or_else(corrupt)?;
    let mut key = Vec::with_capacity(rest.len());
    while let Some(zero) = rest.iter().position(|&byte| byte == 0) {
        if rest.get(zero + 1) != Some(&0xff) {
            return Err(corrupt());
        }
        key.extend_from_slice(&rest[..=zero]);
        rest = &rest[zero + 2..];
    }
    key.extend_from_slice(rest);
    Ok(key)
}

/// Flags in the first byte of a `kv` value: a time follows, and a user name follows.
const HAS_TIME: u8 = 2;
const HAS_AUTHOR: u8 = 4;

/// The time and author of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteInfo<'a> {
    /// In Unix milliseconds; 0 if unknown.
    pub time_ms: u64,
    /// The name of the user; empty if it is not known.
    pub author: &'a str,
}

/// Appends the `kv` value of a version without a time or author.
pub fn put_kv_value(out: &mut Vec<u8>, op: Op, sub: u32, record: &Record) {
    put_kv_value_with_info(out, op, WriteInfo::default(), sub, record);
}

/// Appends the `kv` value of a version.
pub fn put_kv_value_with_info(
    out: &mut Vec<u8>,
    op: Op,
    write_info: WriteInfo<'_>,
    sub: u32,
    record: &Record,
) {
    let first = out.len();
    out.push(op as u8);
    if write_info.time_ms != 0 {
        out[first] |= HAS_TIME;
        varint::put(out, write_info.time_ms);
    }
    if !write_info.author.is_empty() {
        out[first] |= HAS_AUTHOR;
        varint::put(out, write_info.author.len() as u64);
        out.extend_from_slice(write_info.author.as_bytes());
    }
    varint::put(out, u64::from(sub));
    out.extend_from_slice(record.encoded());
}

/// Reads the operation of a `kv` value.
pub fn kv_op(stored: &[u8]) -> Result<Op, StoreError> {
    let op = stored
        .first()
        .and_then(|op| Op::from_byte(op & !(HAS_TIME | HAS_AUTHOR)));
    op.ok_or_else(|| StoreError::corrupt("a version in column family kv has an unknown type"))
}

/// Takes the first byte of a `kv` value, and the time and the author after it.
fn take_write_info<'a>(rest: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let op = *rest.split_off_first()?;
    let mut number = |flag: u8| {
        if op & flag == 0 {
            Some(0)
        } else {
            varint::take(rest)
        }
    };
    let (time_ms, length) = (number(HAS_TIME)?, number(HAS_AUTHOR)?);
    Some((time_ms, rest.split_off(..usize::try_from(length).ok()?)?))
}

/// Reads the time and author of a `kv` value.
pub fn kv_write_info(stored: &[u8]) -> Result<WriteInfo<'_>, StoreError> {
    let write_info = take_write_info(&mut &*stored).and_then(|(time_ms, author)| {
        Some(WriteInfo {
            time_ms,
            author: std::str::from_utf8(author).ok()?,
        })
    });
    write_info.ok_or_else(|| {
        StoreError::corrupt("a version in column family kv has a malformed time or author")
    })
}

/// Reads a `kv` value.
pub fn kv_value(stored: &[u8]) -> Result<(Op, u32, Record), StoreError> {
    let (op, sub, encoded) = kv_parts(stored)?;
    Ok((op, sub, Record::from_encoded(encoded)?))
}

/// Splits a `kv` value without decoding the record.
pub fn kv_parts(stored: &[u8]) -> Result<(Op, u32, &[u8]), StoreError> {
    let op = kv_op(stored)?;
    let mut rest = stored;
    let sub = take_write_info(&mut rest).and_then(|_| varint::take(&mut rest));
    let sub = sub.and_then(|sub| u32::try_from(sub).ok());
    let sub = sub
        .ok_or_else(|| StoreError::corrupt("a version in column family kv has no sub-revision"))?;
    Ok((op, sub, rest))
}

/// The part of an encoded record that holds its key, as an encoded message of its own.
pub(crate) fn encoded_key_field(encoded: &[u8]) -> Result<&[u8], StoreError> {
    let mut rest = encoded.get(1..).unwrap_or_default();
    let field = varint::take(&mut rest).and_then(|len| {
        let head = encoded.len() - rest.len();
        encoded.get(..head.checked_add(usize::try_from(len).ok()?)?)
    });
    field.ok_or_else(|| StoreError::corrupt("a stored version is not an encoded key-value pair"))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::schema::test_data::random_key;
    use crate::schema::test_data::random_revision;
    use crate::types::record::Fields;

    /// A plain `kv` key, or that of a version superseded at this sub-revision.
    fn any_kv_key(key: &[u8], revision: i64, superseded: Option<u32>) -> Vec<u8> {
        let mut out = Vec::new();
        match superseded {
            None => put_kv_key(&mut out, key, revision),
            Some(sub) => put_superseded_kv_key(&mut out, key, revision, sub),
        }
        out
    }

    fn random_superseded(random: &mut StdRng) -> Option<u32> {
        let subs = [0, 1, 0xff, 0xffff, u32::MAX];
        random
            .random_bool(0.5)
            .then(|| subs[random.random_range(0..5)])
    }

    /// Any revision, also one whose stored bytes look like the end of a key.
    fn random_kv_revision(random: &mut StdRng) -> i64 {
        if random.random_bool(0.5) {
            return random_revision(random);
        }
        random_revision(random) | 0xffff << (8 * random.random_range(0..6))
    }

    #[test]
    fn kv_keys_round_trip() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..5000 {
            let (key, revision) = (random_key(&mut random), random_kv_revision(&mut random));
            let superseded = random_superseded(&mut random);
            let stored = any_kv_key(&key, revision, superseded);
            let found = split_kv_key(&stored).unwrap();
            assert_eq!(
                (found.mod_revision, found.superseded),
                (revision, superseded)
            );
            assert_eq!(unescape(found.escaped).unwrap(), key);
        }
        assert!(split_kv_key(b"k\0\0revision-and-more").is_err());
        assert!(split_kv_key(b"\0\0short").is_err());
    }

    #[test]
    fn kv_keys_are_sorted_by_key_then_newest_first_then_superseded_last() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..5000 {
            let (left, right) = (random_key(&mut random), random_key(&mut random));
            let (older, newer) = (random_revision(&mut random), random_revision(&mut random));
            let (one, other) = (
                random_superseded(&mut random),
                random_superseded(&mut random),
            );
            // `None`, the plain key, sorts first.
            let expected = left
                .cmp(&right)
                .then(newer.cmp(&older))
                .then(one.cmp(&other));
            assert_eq!(
                any_kv_key(&left, older, one).cmp(&any_kv_key(&right, newer, other)),
                expected,
                "{left:?} {right:?}"
            );
        }
    }

    #[test]
    fn kv_bounds_enclose_exactly_the_versions_of_their_key() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..5000 {
            let (key, other) = (random_key(&mut random), random_key(&mut random));
            let superseded = random_superseded(&mut random);
            let stored = any_kv_key(&other, random_revision(&mut random), superseded);
            let (mut bound, mut prefix, mut after) = (Vec::new(), Vec::new(), Vec::new());
            put_kv_bound(&mut bound, &key);
            put_kv_prefix(&mut prefix, &key);
            put_kv_after(&mut after, &key);
            assert_eq!(stored >= bound, other >= key, "{key:?} {other:?}");
            assert_eq!(stored.starts_with(&prefix), other == key);
            assert_eq!(stored >= prefix && stored < after, other == key);
        }
    }

    #[test]
    fn kv_values_round_trip() {
        let put = Record::new(&Fields {
            key: b"k",
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            value: b"v",
            lease: 1,
        });
        let delete = Record::tombstone(&mut Vec::new(), b"k", 4);
        for (op, sub, record) in [(Op::Put, 0, put), (Op::Delete, u32::MAX, delete)] {
            let mut stored = Vec::new();
            put_kv_value(&mut stored, op, sub, &record);
            assert_eq!(kv_op(&stored).unwrap(), op);
            assert_eq!(kv_value(&stored).unwrap(), (op, sub, record.clone()));
            assert_eq!(kv_write_info(&stored).unwrap(), WriteInfo::default());
            let write_info = WriteInfo {
                time_ms: 1_766_300_000_000,
                author: "alice",
            };
            let mut with_info = Vec::new();
            put_kv_value_with_info(&mut with_info, op, write_info, sub, &record);
            assert_eq!(kv_value(&with_info).unwrap(), (op, sub, record));
            assert_eq!(kv_write_info(&with_info).unwrap(), write_info);
        }
        assert!(kv_value(&[]).is_err() && kv_value(&[4, 0, 0x0a]).is_err());
        assert!(
            kv_value(&[2, 0x80]).is_err()
                && kv_write_info(&[2, 0x80]).is_err()
                && kv_write_info(&[4, 2, b'a']).is_err()
        );
    }
}
