//! The wire format and validation of the manifest that precedes the files of a snapshot.

use std::collections::BTreeSet;

use super::receiver::ReceiveError;
use crate::engine::checkpoint::{FileEntry, IMAGE, Kind, Manifest};
use crate::schema;
use crate::types::varint;

/// The version of the encoding.
const FORMAT: u64 = 1;
/// The maximum number of files in a snapshot. At RocksDB's usual 64 MiB per file, this is over 6 TiB.
pub const MAX_FILES: usize = 100_000;
/// The maximum length of a file name.
const MAX_NAME_LEN: usize = 64;
/// The maximum size of an encoded manifest: every file with the longest name, plus space for a membership.
pub const MAX_MANIFEST_BYTES: usize = MAX_FILES * (MAX_NAME_LEN + 12) + (1 << 20);

/// A file that every database has.
const CURRENT_FILE: &str = "CURRENT";

impl Manifest {
    /// Encodes the manifest for the wire. The result is at most [`MAX_MANIFEST_BYTES`] bytes if the manifest is valid.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        varint::put(&mut out, FORMAT);
        varint::put(
            &mut out,
            match self.kind {
                Kind::Database => 0,
                Kind::Image => 1,
            },
        );
        let mut meta = Vec::new();
        schema::put_snapshot_meta(&mut meta, &self.meta);
        put_bytes(&mut out, &meta);
        varint::put(&mut out, self.files.len() as u64);
        for FileEntry { name, size } in &self.files {
            put_bytes(&mut out, name.as_bytes());
            varint::put(&mut out, *size);
        }
        out
    }

    /// Decodes and validates a manifest from a peer.
    pub fn decode(encoded: &[u8]) -> Result<Self, ReceiveError> {
        if encoded.len() > MAX_MANIFEST_BYTES {
            return Err(invalid("it is too long"));
        }
        let mut rest = encoded;
        if varint::take(&mut rest) != Some(FORMAT) {
            return Err(invalid("its format is not known"));
        }
        let manifest = parse(&mut rest)
            .filter(|_| rest.is_empty())
            .ok_or_else(|| invalid("it cannot be read"))?;
        manifest.check()?;
        Ok(manifest)
    }

    /// Validates the manifest: file names from a peer become local file names.
    pub(super) fn check(&self) -> Result<(), ReceiveError> {
        if self.files.len() > MAX_FILES {
            return Err(invalid("there are too many files"));
        }
        let mut known = BTreeSet::new();
        for FileEntry { name, .. } in &self.files {
            if !is_plain(name) {
                return Err(invalid(format!("{name:?} is not a valid file name")));
            }
            if !known.insert(name.as_str()) {
                return Err(invalid(format!("{name} is listed twice")));
            }
        }
        let is_valid = match self.kind {
            Kind::Database => known.contains(CURRENT_FILE),
            Kind::Image => known.len() == 1 && known.contains(IMAGE),
        };
        if !is_valid {
            return Err(invalid("its main file is missing"));
        }
        Ok(())
    }
}

fn parse(rest: &mut &[u8]) -> Option<Manifest> {
    let kind = match varint::take(rest)? {
        0 => Kind::Database,
        1 => Kind::Image,
        _ => return None,
    };
    let meta = schema::state(take_bytes(rest)?).ok()?;
    let count = usize::try_from(varint::take(rest)?).ok()?;
    // Each file takes at least two bytes: a bogus count must not cause a large allocation.
    if count > rest.len() / 2 {
        return None;
    }
    let mut files = Vec::with_capacity(count);
    for _ in 0..count {
        files.push(FileEntry {
            name: std::str::from_utf8(take_bytes(rest)?).ok()?.to_owned(),
            size: varint::take(rest)?,
        });
    }
    Some(Manifest { kind, meta, files })
}

/// Allows only alphanumerics, `.`, `-` and `_`: no separators, hidden files or path traversal.
fn is_plain(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (1..=MAX_NAME_LEN).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with('.')
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    varint::put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(varint::take(rest)?).ok()?;
    let (bytes, tail) = rest.split_at_checked(len)?;
    *rest = tail;
    Some(bytes)
}

fn invalid(reason: impl Into<String>) -> ReceiveError {
    ReceiveError::Manifest(reason.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::entry::{LogId, Membership};
    use crate::types::snapshot_meta::{SnapshotMeta, StoredMembership};

    fn manifest(names: &[&str]) -> Manifest {
        let applied = LogId { term: 3, index: 40 };
        Manifest {
            kind: Kind::Database,
            meta: SnapshotMeta {
                applied,
                membership: StoredMembership {
                    log_id: Some(LogId { term: 1, index: 2 }),
                    membership: Membership {
                        voters: vec![[1, 2].into()],
                        members: [1, 2, 3].into(),
                    },
                },
                revision: 17,
                compact_revision: -1,
                retained_revision: -1,
            },
            files: names
                .iter()
                .map(|&name| FileEntry {
                    name: name.to_owned(),
                    size: 1 << 40,
                })
                .collect(),
        }
    }

    fn decode_error(manifest: &Manifest) -> String {
        Manifest::decode(&manifest.encode())
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_manifest_can_be_decoded_and_every_truncated_one_is_rejected() {
        let manifest = manifest(&["CURRENT", "MANIFEST-000005", "000012.sst"]);
        let encoded = manifest.encode();
        assert_eq!(Manifest::decode(&encoded).unwrap(), manifest);
        for len in 0..encoded.len() {
            assert!(Manifest::decode(&encoded[..len]).is_err());
        }
        assert!(Manifest::decode(&[&*encoded, &[0]].concat()).is_err());
    }

    #[test]
    fn unsafe_file_names_are_rejected() {
        for name in [
            "", ".", "..", "../x", "a/b", "/a", ".hidden", "a\0", "a b", "ä", "a\\b",
        ] {
            let text = decode_error(&manifest(&["CURRENT", name]));
            assert!(
                text.contains("is not a valid file name"),
                "{name:?}: {text}"
            );
        }
        decode_error(&manifest(&["CURRENT", &"a".repeat(65)]));
        Manifest::decode(&manifest(&["CURRENT", &"a".repeat(64)]).encode()).unwrap();
    }

    #[test]
    fn a_manifest_with_missing_or_repeated_files_is_rejected() {
        assert!(decode_error(&manifest(&["CURRENT", "a", "a"])).contains("twice"));
        assert!(decode_error(&manifest(&["000001.sst"])).contains("main file is missing"));
        assert!(decode_error(&manifest(&[])).contains("main file is missing"));
        let mut image = manifest(&["image"]);
        image.kind = Kind::Image;
        Manifest::decode(&image.encode()).unwrap();
        image.files.push(image.files[0].clone());
        image.files[1].name = "other".to_owned();
        assert!(decode_error(&image).contains("main file is missing"));
    }

    #[test]
    fn a_huge_file_count_in_a_manifest_takes_no_memory() {
        let mut encoded = manifest(&[]).encode();
        assert_eq!(encoded.pop(), Some(0));
        varint::put(&mut encoded, u64::MAX / 2);
        assert!(Manifest::decode(&encoded).is_err());
    }
}
