//! etcd's hash of the stored history, computed in key order.
//!
//! etcd stores and hashes versions in revision order, whereas we store them in key order. So each version is hashed
//! separately into a `Checksum`, and these are sorted by revision and combined. That is exact, because CRCs are linear.
//! If they do not all fit in memory, the history is scanned in several passes, one window at a time.
//!
//! The hash depends only on the revisions, never on a member's GC progress.

use std::collections::HashMap;

use super::reader::View;
use crate::engine::{StateEngine, Step};
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::error::StoreError;
use crate::types::response::RequestError;

/// A hash, and the revisions that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvHash {
    /// CRC-32C.
    pub hash: u32,
    /// The compacted revision; -1 if there is none. Older versions are included only if a compaction would keep them.
    pub compact_revision: i64,
    /// The highest revision included.
    pub revision: i64,
}

/// What etcd's hash starts with: the name of the bucket.
const PREFIX: &[u8] = b"key";

/// The maximum number of checksums in memory (48 MiB). A power of two, so that a growing vector takes exactly that.
const MAX_CHECKSUMS: usize = 1 << 21;

/// Revision and sub-revision.
type Revision = (i64, u32);

/// The revision of one version, with the CRC and length of the bytes that etcd hashes for it.
struct Checksum {
    revision: i64,
    sub: u32,
    crc: u32,
    len: u32,
    /// Included only if no key is live.
    only_if_none_live: bool,
}

impl Checksum {
    fn rev(&self) -> Revision {
        (self.revision, self.sub)
    }
}

/// The checksums with the lowest revisions after `from`, up to a capacity.
struct Window {
    /// The exclusive lower bound.
    from: Option<Revision>,
    /// The inclusive upper bound; `None` while everything fits.
    to: Option<Revision>,
    checksums: Vec<Checksum>,
    capacity: usize,
}

impl Window {
    fn includes(&self, rev: Revision) -> bool {
        self.from.is_none_or(|from| rev > from) && self.to.is_none_or(|to| rev <= to)
    }

    fn push(&mut self, checksum: Checksum) {
        self.checksums.push(checksum);
        if self.checksums.len() >= self.capacity {
            // Drop a quarter, to amortize the cost of the selection.
            let kept = (self.capacity / 4 * 3).max(1);
            let (_, last, _) = self
                .checksums
                .select_nth_unstable_by_key(kept - 1, Checksum::rev);
            self.to = Some(last.rev());
            self.checksums.truncate(kept);
        }
    }
}

/// Hashes the history up to `requested` by etcd's rules; 0 is the latest revision. Returns `None` if `should_continue`
/// returns false.
///
/// The caller must keep revisions from `compacted` on readable.
pub(crate) fn kv(
    engine: &dyn StateEngine,
    view: &View,
    compacted: i64,
    requested: i64,
    should_continue: &dyn Fn() -> bool,
) -> Result<Result<Option<KvHash>, RequestError>, StoreError> {
    if requested > view.revision {
        return Ok(Err(RequestError::FutureRevision {
            requested,
            current: view.revision,
        }));
    }
    let revision = if requested == 0 {
        view.revision
    } else {
        requested
    };
    // A negative revision has nothing to hash, which etcd does not treat as an error.
    if revision >= 0 && revision < compacted {
        return Ok(Err(RequestError::Compacted {
            requested: revision,
            compacted,
        }));
    }
    let hash = history(engine, compacted, revision, MAX_CHECKSUMS, should_continue)?;
    Ok(Ok(hash.map(|hash| KvHash {
        hash,
        compact_revision: compacted,
        revision,
    })))
}

/// Hashes all that is identical on every member: the history, as in [`kv`], and the index column family.
pub(crate) fn all(
    engine: &dyn StateEngine,
    view: &View,
    compacted: i64,
    should_continue: &dyn Fn() -> bool,
) -> Result<Option<u32>, StoreError> {
    let Ok(Some(history)) = kv(engine, view, compacted, 0, should_continue)? else {
        return Ok(None);
    };
    let mut crc = crc32c::crc32c(schema::name(ColumnFamily::Kv).as_bytes());
    crc = crc32c::crc32c_append(crc, &history.hash.to_be_bytes());
    crc = crc32c::crc32c_append(crc, schema::name(ColumnFamily::Index).as_bytes());
    let mut is_complete = true;
    engine.scan_uncached(ColumnFamily::Index, &[], None, &mut |key, value, _| {
        is_complete = should_continue();
        if !is_complete {
            return Step::Stop;
        }
        crc = crc32c::crc32c_append(crc, key);
        crc = crc32c::crc32c_append(crc, value);
        Step::Next
    })?;
    Ok(is_complete.then_some(crc))
}

/// Hashes the included versions, keeping at most `capacity` checksums in memory.
fn history(
    engine: &dyn StateEngine,
    compacted: i64,
    revision: i64,
    capacity: usize,
    should_continue: &dyn Fn() -> bool,
) -> Result<Option<u32>, StoreError> {
    let mut filter = VersionFilter {
        compacted,
        revision,
        window: Window {
            from: None,
            to: None,
            checksums: Vec::new(),
            capacity,
        },
        is_any_live: false,
        key: Vec::new(),
        has_newer: false,
        is_key_done: false,
    };
    let mut crc = crc32c::crc32c(PREFIX);
    loop {
        if !fill_window(engine, &mut filter, should_continue)? {
            return Ok(None);
        }
        let window = &mut filter.window;
        window.checksums.sort_unstable_by_key(Checksum::rev);
        crc = combine(crc, &window.checksums);
        // The next pass sees the same versions of these revisions, despite concurrent writes, GC and compactions.
        window.checksums.clear();
        match window.to.take() {
            None => return Ok(Some(crc)),
            last => window.from = last,
        }
    }
}

/// Scans all versions to fill the window. Returns false if cancelled.
fn fill_window(
    engine: &dyn StateEngine,
    filter: &mut VersionFilter,
    should_continue: &dyn Fn() -> bool,
) -> Result<bool, StoreError> {
    filter.key.clear();
    (filter.has_newer, filter.is_key_done) = (false, false);
    let (mut failure, mut is_complete) = (None, true);
    engine.scan_uncached(ColumnFamily::Kv, &[], None, &mut |key, value, _| {
        is_complete = should_continue();
        if !is_complete {
            return Step::Stop;
        }
        match filter.visit(key, value) {
            Ok(()) => Step::Next,
            Err(error) => {
                failure = Some(error);
                Step::Stop
            }
        }
    })?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    if filter.is_any_live {
        // Otherwise they stay, to match an etcd quirk: if a compaction would keep nothing, its hash skips nothing.
        filter
            .window
            .checksums
            .retain(|checksum| !checksum.only_if_none_live);
    }
    Ok(is_complete)
}

/// Selects the versions to hash from a stream ordered by key, latest version first.
struct VersionFilter {
    compacted: i64,
    revision: i64,
    window: Window,
    /// Whether a key is live at `revision`, as far as is known.
    is_any_live: bool,
    /// The escaped key that is being visited.
    key: Vec<u8>,
    /// Whether a newer version of this key is already included.
    has_newer: bool,
    /// Whether all older versions of this key are excluded.
    is_key_done: bool,
}

impl VersionFilter {
    fn visit(&mut self, stored_key: &[u8], stored: &[u8]) -> Result<(), StoreError> {
        let found = schema::split_kv_key(stored_key)?;
        if found.escaped != self.key {
            self.key.clear();
            self.key.extend_from_slice(found.escaped);
            (self.has_newer, self.is_key_done) = (false, false);
        }
        if found.mod_revision > self.revision || self.is_key_done {
            return Ok(());
        }
        let (op, sub, encoded) = schema::kv_parts(stored)?;
        // The first version at or below the revision is in effect there.
        let is_live = op == Op::Put && !self.has_newer;
        self.is_any_live |= is_live;
        let rev = (found.mod_revision, sub);
        if found.mod_revision > self.compacted {
            self.has_newer = true;
            return self.take(rev, op, encoded, false);
        }
        // This version is in effect at the compacted revision: older ones are compacted. etcd does not count a
        // tombstone here, whether a compaction removes it or, at exactly this revision, keeps it.
        self.is_key_done = true;
        if op == Op::Put && (is_live || !self.is_any_live) {
            self.take(rev, op, encoded, !is_live)?;
        }
        Ok(())
    }

    /// Hashes a version as etcd stores it: a revision key, then the key-value pair. A tombstone has only the key.
    fn take(
        &mut self,
        rev: Revision,
        op: Op,
        encoded: &[u8],
        only_if_none_live: bool,
    ) -> Result<(), StoreError> {
        if !self.window.includes(rev) {
            return Ok(());
        }
        let (revision, sub) = rev;
        let mut head = [b'_'; 18];
        head[..8].copy_from_slice(&revision.to_be_bytes());
        head[9..17].copy_from_slice(&u64::from(sub).to_be_bytes());
        let (head, body) = match op {
            Op::Put => (&head[..17], encoded),
            Op::Delete => {
                head[17] = b't';
                (&head[..], schema::encoded_key_field(encoded)?)
            }
        };
        let len = u32::try_from(head.len() + body.len()).map_err(|_| {
            StoreError::corrupt("a version in column family kv is longer than any request")
        })?;
        self.window.push(Checksum {
            revision,
            sub,
            crc: crc32c::crc32c_append(crc32c::crc32c(head), body),
            len,
            only_if_none_live,
        });
        Ok(())
    }
}

/// Returns the CRC of the concatenation of the prefix and all versions.
fn combine(prefix: u32, checksums: &[Checksum]) -> u32 {
    let mut powers = HashMap::new();
    checksums.iter().fold(prefix, |crc, checksum| {
        let power = *powers
            .entry(checksum.len)
            .or_insert_with(|| power_of_x(u64::from(checksum.len) * 8));
        multiply(power, crc) ^ checksum.crc
    })
}

/// The CRC-32C polynomial, bit-reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// The polynomial 1, bit-reversed.
const ONE: u32 = 1 << 31;

/// The product modulo the polynomial.
fn multiply(left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    let mut bit = ONE;
    while bit != 0 {
        // No branches: the processor cannot predict which bits are set.
        product ^= right & 0u32.wrapping_sub(u32::from(left & bit != 0));
        right = (right >> 1) ^ (POLYNOMIAL & 0u32.wrapping_sub(right & 1));
        bit >>= 1;
    }
    product
}

/// x to this power, modulo the polynomial.
fn power_of_x(mut exponent: u64) -> u32 {
    let (mut power, mut square) = (ONE, ONE >> 1);
    while exponent != 0 {
        if exponent & 1 != 0 {
            power = multiply(power, square);
        }
        square = multiply(square, square);
        exponent >>= 1;
    }
    power
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rand::rngs::StdRng;
    use rand::seq::SliceRandom as _;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::engine::Batch;
    use crate::engine::memory::MemoryEngine;
    use crate::types::record::{Fields, Record};

    #[test]
    fn combined_checksums_have_the_crc_of_the_whole() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for _ in 0..200 {
            let mut whole = PREFIX.to_vec();
            let checksums: Vec<Checksum> = (0..random.random_range(0..20))
                .map(|revision| {
                    let len = random.random_range(0..400);
                    let part: Vec<u8> = (0..len).map(|_| random.random()).collect();
                    whole.extend_from_slice(&part);
                    Checksum {
                        revision,
                        sub: 0,
                        crc: crc32c::crc32c(&part),
                        len: u32::try_from(len).unwrap(),
                        only_if_none_live: false,
                    }
                })
                .collect();
            let combined = combine(crc32c::crc32c(PREFIX), &checksums);
            assert_eq!(combined, crc32c::crc32c(&whole));
        }
    }

    /// Versions of one key or more. Unless `is_live`, the last versions of every key are deletions.
    fn engine_of(random: &mut StdRng, is_live: bool) -> (MemoryEngine, i64) {
        let engine = MemoryEngine::new();
        let mut batch = Batch::default();
        let (mut revision, mut sub) = (2, 0);
        let keys = random.random_range(1..9_u8);
        for round in 0..60_u8 {
            let is_last = round >= 48;
            // The last rounds visit every key.
            let key = if is_last {
                round % keys
            } else {
                random.random_range(0..keys)
            };
            let key = [b'a' + key];
            let op = if is_last && !is_live || random.random_bool(0.2) {
                Op::Delete
            } else {
                Op::Put
            };
            let fields = Fields {
                key: &key,
                create_revision: 2,
                mod_revision: revision,
                version: 1,
                value: &vec![round; random.random_range(0..40)],
                lease: 0,
            };
            let record = match op {
                Op::Put => Record::new(&fields),
                Op::Delete => Record::tombstone(&mut Vec::new(), &key, revision),
            };
            batch.put(
                ColumnFamily::Kv,
                |out| schema::put_kv_key(out, &key, revision),
                |out| schema::put_kv_value(out, op, sub, &record),
            );
            if is_last || random.random_bool(0.5) {
                (revision, sub) = (revision + 1, 0);
            } else {
                sub += 1;
            }
        }
        engine.write(&batch).unwrap();
        (engine, revision)
    }

    #[test]
    fn the_hash_is_the_same_with_little_memory() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let mut passes = 0;
        for round in 0..60 {
            let (engine, newest) = engine_of(&mut random, round % 2 == 0);
            for compacted in [-1, 2, newest / 2, newest] {
                let revision = random.random_range(compacted.max(1)..=newest);
                let hash = |capacity| {
                    let counted = Cell::new(0);
                    let should_continue = || {
                        counted.set(counted.get() + 1);
                        true
                    };
                    let hash =
                        history(&engine, compacted, revision, capacity, &should_continue).unwrap();
                    (hash.unwrap(), counted.get())
                };
                let (expected, visited) = hash(MAX_CHECKSUMS);
                for capacity in [1, 2, 3, 7, 20] {
                    let (found, visits) = hash(capacity);
                    assert_eq!(found, expected, "{round} {compacted} {revision} {capacity}");
                    passes += visits / visited;
                }
                let stopped = history(&engine, compacted, revision, 3, &|| false).unwrap();
                assert_eq!(stopped, None);
            }
        }
        assert!(passes > 60 * 4 * 5 * 4, "{passes} passes");
    }

    #[test]
    fn a_window_never_holds_more_than_its_capacity() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let mut revs: Vec<Revision> = (0..1000)
            .map(|rev| (rev / 3, u32::try_from(rev % 3).unwrap()))
            .collect();
        revs.shuffle(&mut random);
        let mut window = Window {
            from: Some((10, 1)),
            to: None,
            checksums: Vec::new(),
            capacity: 64,
        };
        for &rev in &revs {
            if window.includes(rev) {
                window.push(Checksum {
                    revision: rev.0,
                    sub: rev.1,
                    crc: 0,
                    len: 0,
                    only_if_none_live: false,
                });
            }
            assert!(window.checksums.len() < 64 && window.checksums.capacity() <= 64);
        }
        revs.sort_unstable();
        let held = window.checksums.len();
        assert!(held >= 48);
        window.checksums.sort_unstable_by_key(Checksum::rev);
        let found = window.checksums.iter().map(Checksum::rev);
        assert!(found.eq(revs.iter().copied().filter(|&rev| rev > (10, 1)).take(held)));
        assert_eq!(window.to, window.checksums.last().map(Checksum::rev));
    }

    #[test]
    fn checksums_of_very_long_versions_are_combined_correctly() {
        let (left, len) = (crc32c::crc32c(b"left"), 3_000_000_007_usize);
        let right = Checksum {
            revision: 0,
            sub: 0,
            crc: 7,
            len: u32::try_from(len).unwrap(),
            only_if_none_live: false,
        };
        assert_eq!(
            combine(left, &[right]),
            crc32c::crc32c_combine(left, 7, len)
        );
    }
}
