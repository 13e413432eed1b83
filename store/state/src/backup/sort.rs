//! External merge sort of versions by revision: full buffers spill to a temporary file as sorted runs.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// Size of a version's header in a run: revision, sub-revision, flag and length.
const HEADER_BYTES: usize = 8 + 4 + 1 + 4;

/// A version with its revision and encoded bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version<'a> {
    pub(super) revision: i64,
    pub(super) sub: u32,
    pub(super) is_deletion: bool,
    pub(super) encoded: &'a [u8],
}

/// Accepts versions in any order.
pub(super) struct Sorter<'f> {
    file: &'f File,
    limit: usize,
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    runs: Vec<Run<'f>>,
    end: u64,
}

struct Slot {
    revision: i64,
    sub: u32,
    is_deletion: bool,
    at: usize,
    len: u32,
}

/// A sorted part of the file, with its read buffer.
struct Run<'f> {
    file: &'f File,
    next: u64,
    end: u64,
    buffer: Vec<u8>,
    at: usize,
}

impl<'f> Sorter<'f> {
    /// Creates a sorter that spills to the empty `file` whatever exceeds `limit` bytes.
    pub(super) fn new(file: &'f File, limit: usize) -> Self {
        Self {
            file,
            limit,
            bytes: Vec::new(),
            slots: Vec::new(),
            runs: Vec::new(),
            end: 0,
        }
    }

    pub(super) fn push(&mut self, version: Version<'_>) -> io::Result<()> {
        let Version {
            revision,
            sub,
            is_deletion,
            encoded,
        } = version;
        let len = u32::try_from(encoded.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        if self.memory() + encoded.len() > self.limit && !self.slots.is_empty() {
            self.spill()?;
        }
        let at = self.bytes.len();
        self.bytes.extend_from_slice(encoded);
        self.slots.push(Slot {
            revision,
            sub,
            is_deletion,
            at,
            len,
        });
        Ok(())
    }

    fn memory(&self) -> usize {
        self.bytes.len() + self.slots.len() * size_of::<Slot>()
    }

    fn sort(&mut self) {
        self.slots
            .sort_unstable_by_key(|slot| (slot.revision, slot.sub));
    }

    fn spill(&mut self) -> io::Result<()> {
        self.sort();
        let from = self.end;
        let mut buffer = Vec::with_capacity(1 << 20);
        for slot in &self.slots {
            buffer.extend_from_slice(&slot.revision.to_be_bytes());
            buffer.extend_from_slice(&slot.sub.to_be_bytes());
            buffer.push(slot.is_deletion.into());
            buffer.extend_from_slice(&slot.len.to_be_bytes());
            buffer.extend_from_slice(&self.bytes[slot.at..slot.at + slot.len as usize]);
            if buffer.len() >= 1 << 20 {
                self.file.write_all_at(&buffer, self.end)?;
                self.end += buffer.len() as u64;
                buffer.clear();
            }
        }
        self.file.write_all_at(&buffer, self.end)?;
        self.end += buffer.len() as u64;
        self.runs.push(Run {
            file: self.file,
            next: from,
            end: self.end,
            buffer: Vec::new(),
            at: 0,
        });
        self.slots.clear();
        self.bytes.clear();
        Ok(())
    }

    /// Visits all versions in sorted order. Stops at the visitor's first error.
    pub(super) fn finish<E: From<io::Error>>(
        mut self,
        mut visit: impl FnMut(Version<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.runs.is_empty() {
            self.sort();
            return self.slots.iter().try_for_each(|slot| {
                visit(Version {
                    revision: slot.revision,
                    sub: slot.sub,
                    is_deletion: slot.is_deletion,
                    encoded: &self.bytes[slot.at..slot.at + slot.len as usize],
                })
            });
        }
        self.spill()?;
        (self.bytes, self.slots) = Default::default();
        let buffer_bytes = (self.limit / self.runs.len()).clamp(4 << 10, 1 << 20);
        let mut heads = BinaryHeap::new();
        for (slot, run) in self.runs.iter_mut().enumerate() {
            heads.extend(run.head(buffer_bytes)?.map(|head| Reverse((head, slot))));
        }
        while let Some(Reverse((_, slot))) = heads.pop() {
            let run = &mut self.runs[slot];
            visit(run.take(buffer_bytes)?)?;
            heads.extend(run.head(buffer_bytes)?.map(|head| Reverse((head, slot))));
        }
        Ok(())
    }
}

impl Run<'_> {
    /// Revision and sub-revision of the next version, if there is one.
    fn head(&mut self, buffer_bytes: usize) -> io::Result<Option<(u64, u32)>> {
        if self.at == self.buffer.len() && self.next == self.end {
            return Ok(None);
        }
        self.fill(HEADER_BYTES, buffer_bytes)?;
        Ok(Some((
            be64(&self.buffer[self.at..]),
            be32(&self.buffer[self.at + 8..]),
        )))
    }

    fn take(&mut self, buffer_bytes: usize) -> io::Result<Version<'_>> {
        self.fill(HEADER_BYTES, buffer_bytes)?;
        let len = be32(&self.buffer[self.at + 13..]) as usize;
        self.fill(HEADER_BYTES + len, buffer_bytes)?;
        let head = &self.buffer[self.at..];
        self.at += HEADER_BYTES + len;
        Ok(Version {
            revision: be64(head).cast_signed(),
            sub: be32(&head[8..]),
            is_deletion: head[12] != 0,
            encoded: &head[HEADER_BYTES..HEADER_BYTES + len],
        })
    }

    /// Buffers at least the next `bytes` bytes.
    fn fill(&mut self, bytes: usize, buffer_bytes: usize) -> io::Result<()> {
        let buffered = self.buffer.len() - self.at;
        if buffered >= bytes {
            return Ok(());
        }
        self.buffer.drain(..self.at);
        self.at = 0;
        let remaining = usize::try_from(self.end - self.next).unwrap_or(usize::MAX);
        let more = bytes
            .max(buffer_bytes)
            .saturating_sub(buffered)
            .min(remaining);
        // Shrink first: otherwise each run would keep a buffer the size of its largest version.
        self.buffer.shrink_to(buffered + more);
        self.buffer.reserve_exact(more);
        self.buffer.resize(buffered + more, 0);
        self.file
            .read_exact_at(&mut self.buffer[buffered..], self.next)?;
        self.next += more as u64;
        if buffered + more < bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

fn be64(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .take(8)
        .fold(0, |number, &byte| number << 8 | u64::from(byte))
}

fn be32(bytes: &[u8]) -> u32 {
    bytes
        .iter()
        .take(4)
        .fold(0, |number, &byte| number << 8 | u32::from(byte))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom as _;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn a_run_frees_the_memory_of_a_large_version() {
        const BUFFER_BYTES: usize = 4 << 10;
        let file = tempfile::tempfile().unwrap();
        let mut sorter = Sorter::new(&file, 1 << 30);
        for revision in 0..100 {
            let large = revision % 10 == 5;
            let encoded = vec![7; if large { 1 << 20 } else { 100 }];
            sorter
                .push(Version {
                    revision,
                    sub: 0,
                    is_deletion: false,
                    encoded: &encoded,
                })
                .unwrap();
        }
        sorter.spill().unwrap();
        let run = &mut sorter.runs[0];
        let mut taken = 0;
        while run.head(BUFFER_BYTES).unwrap().is_some() {
            assert!(
                run.buffer.capacity() <= BUFFER_BYTES,
                "after {taken} versions"
            );
            run.take(BUFFER_BYTES).unwrap();
            taken += 1;
        }
        assert_eq!(taken, 100);
    }

    #[test]
    fn versions_are_sorted_whether_or_not_they_fit_in_memory() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let mut versions: Vec<(i64, u32, bool, Vec<u8>)> = (0..3000_i64)
            .map(|pos| {
                let len = random.random_range(0..if pos % 500 == 0 { 20_000 } else { 50 });
                (
                    pos / 3,
                    u32::try_from(pos % 3).unwrap(),
                    pos % 7 == 0,
                    vec![7; len],
                )
            })
            .collect();
        let expected = versions.clone();
        versions.shuffle(&mut random);
        for limit in [500, 10_000, 50_000, 10 << 20] {
            let file = tempfile::tempfile().unwrap();
            let mut sorter = Sorter::new(&file, limit);
            for (revision, sub, is_deletion, encoded) in &versions {
                let (revision, sub, is_deletion) = (*revision, *sub, *is_deletion);
                sorter
                    .push(Version {
                        revision,
                        sub,
                        is_deletion,
                        encoded,
                    })
                    .unwrap();
            }
            assert_eq!(sorter.runs.is_empty(), limit == 10 << 20);
            let mut found = Vec::new();
            let done: io::Result<()> = sorter.finish(|version| {
                found.push((
                    version.revision,
                    version.sub,
                    version.is_deletion,
                    version.encoded.to_vec(),
                ));
                Ok(())
            });
            done.unwrap();
            assert!(found == expected, "limit {limit}");
        }
    }
}
