//! Batches of watch events. Each is encoded once as JSON for all watchers, and once as protobuf if any watcher needs
//! it.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::error;
use crate::storage::client::StorageClient;
use crate::storage::codec::Encoded;
use crate::storage::protobuf::ObjectEncoder;
use crate::storage::{Event, codec};

/// How much larger than twice its own size a buffer may be for a part to share it.
const MAX_SHARED_EXCESS: usize = 16 * 1024;

/// Events of one resource, encoded as JSON lines.
#[derive(Debug)]
pub(crate) struct Batch {
    buffer: Bytes,
    lines: Vec<Line>,
    /// The same events as protobuf, encoded on first use.
    protobuf: OnceLock<Result<ProtobufBatch, Status>>,
}

#[derive(Clone, Debug)]
struct Line {
    revision: i64,
    key: Bytes,
    range: Range<usize>,
    /// The event type, and the position of the object in the buffer.
    event_type: &'static str,
    object: Range<usize>,
}

/// The events of a batch as protobuf, and the position of each.
#[derive(Debug)]
struct ProtobufBatch {
    buffer: Bytes,
    ranges: Vec<Range<usize>>,
}

impl Batch {
    pub(super) fn size(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the revision of the last event.
    pub(crate) fn revision(&self) -> i64 {
        self.lines.last().map_or(0, |line| line.revision)
    }

    /// Collects the events after a revision whose keys have a prefix.
    pub(crate) fn select(
        &self,
        prefix: &[u8],
        after: i64,
        is_protobuf: bool,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Status> {
        let protobuf = match is_protobuf {
            true => Some(self.protobuf()?),
            false => None,
        };
        let buffer = protobuf.map_or(&self.buffer, |protobuf| &protobuf.buffer);
        // A stalled client must not keep a large buffer alive with a small part of it.
        let part = |run: Range<usize>| match buffer.len() > MAX_SHARED_EXCESS + 2 * run.len() {
            true => Bytes::copy_from_slice(&buffer[run]),
            false => buffer.slice(run),
        };
        let mut run: Option<Range<usize>> = None;
        for (index, line) in self.lines.iter().enumerate() {
            if line.revision <= after || !line.key.starts_with(prefix) {
                continue;
            }
            let range = protobuf.map_or(&line.range, |protobuf| &protobuf.ranges[index]);
            match &mut run {
                Some(run) if run.end == range.start => run.end = range.end,
                _ => out.extend(run.replace(range.clone()).map(part)),
            }
        }
        out.extend(run.map(part));
        Ok(())
    }

    fn protobuf(&self) -> Result<&ProtobufBatch, Status> {
        let built = self.protobuf.get_or_init(|| {
            let mut buffer = Vec::new();
            let mut ranges = Vec::with_capacity(self.lines.len());
            let mut encoder = None;
            for line in &self.lines {
                let json = &self.buffer[line.object.clone()];
                let encoder = match &mut encoder {
                    Some(encoder) => encoder,
                    none => none.insert(ObjectEncoder::for_json(json)?),
                };
                let start = buffer.len();
                encoder.event(line.event_type, json, &mut buffer)?;
                ranges.push(start..buffer.len());
            }
            let buffer = Bytes::from(buffer);
            Ok(ProtobufBatch { buffer, ranges })
        });
        built.as_ref().map_err(Status::clone)
    }
}

/// The node of a pod before and after an event.
pub(super) struct NodeChange {
    pub(super) from: Option<Arc<str>>,
    pub(super) to: Option<Arc<str>>,
}

/// The same events, batched for different watchers.
pub(super) struct Batches {
    /// For watchers of the whole resource.
    pub(super) all: Batch,
    /// For watchers of the pods on one node.
    pub(super) by_node: Vec<(Arc<str>, Batch)>,
}

impl Batches {
    /// Encodes events. `moves` has one element for each event of a pod, and is empty for other resources.
    pub(super) fn encode(
        storage: &StorageClient,
        resource: &ApiResource,
        events: &[Event],
        node_changes: &[NodeChange],
    ) -> Result<Self, Status> {
        let mut buffer = Vec::new();
        let mut all = Vec::with_capacity(events.len());
        let mut by_node: HashMap<Arc<str>, Vec<Line>> = HashMap::new();
        for (index, event) in events.iter().enumerate() {
            let kv = &event.kv;
            let revision = kv.mod_revision;
            let mut write = |event_type: &'static str, value: &Encoded| -> Result<Line, Status> {
                let start = buffer.len();
                begin_line(event_type, &mut buffer);
                let object = buffer.len();
                codec::write_json(value, revision, resource, &mut buffer)?;
                let object = object..buffer.len();
                end_line(&mut buffer);
                Ok(Line {
                    revision,
                    key: kv.key.clone(),
                    range: start..buffer.len(),
                    event_type,
                    object,
                })
            };
            let old = || {
                if let Some(value) = &event.prev_value {
                    return Ok(value.clone());
                }
                let old = storage.previous_value(&kv.key, revision)?;
                old.ok_or_else(|| error::resource_version_too_old(revision - 1, revision))
            };
            let is_delete = event.is_delete;
            let is_new = kv.create_revision == revision;
            let line = match (is_delete, is_new) {
                (true, _) => write("DELETED", &old()?)?,
                (false, true) => write("ADDED", &kv.value)?,
                (false, false) => write("MODIFIED", &kv.value)?,
            };
            if let Some(NodeChange { from, to }) = node_changes.get(index) {
                if let Some(from) = from.as_ref().filter(|from| to.as_ref() != Some(*from)) {
                    let removed = if is_delete {
                        line.clone()
                    } else {
                        write("DELETED", &old()?)?
                    };
                    by_node.entry(from.clone()).or_default().push(removed);
                }
                if let Some(to) = to {
                    let added = if is_new || from.as_ref() == Some(to) {
                        line.clone()
                    } else {
                        write("ADDED", &kv.value)?
                    };
                    by_node.entry(to.clone()).or_default().push(added);
                }
            }
            all.push(line);
        }
        let buffer = Bytes::from(buffer);
        let batch = |lines| Batch {
            buffer: buffer.clone(),
            lines,
            protobuf: OnceLock::new(),
        };
        Ok(Self {
            all: batch(all),
            by_node: by_node
                .into_iter()
                .map(|(node, lines)| (node, batch(lines)))
                .collect(),
        })
    }
}

pub(crate) fn begin_line(event_type: &str, lines: &mut Vec<u8>) {
    lines.extend_from_slice(b"{\"type\":\"");
    lines.extend_from_slice(event_type.as_bytes());
    lines.extend_from_slice(b"\",\"object\":");
}

pub(crate) fn end_line(lines: &mut Vec<u8>) {
    lines.extend_from_slice(b"}\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_selected_by_key_and_revision_and_adjacent_lines_are_joined() {
        let line = |revision, key: &'static str, range| Line {
            revision,
            key: Bytes::from_static(key.as_bytes()),
            range,
            event_type: "ADDED",
            object: 0..0,
        };
        let batch = Batch {
            buffer: Bytes::from_static(b"aabbccddxxee"),
            lines: vec![
                line(1, "/a/1", 0..2),
                line(2, "/a/2", 2..4),
                line(3, "/b/1", 4..6),
                line(4, "/a/3", 6..8),
                // The bytes in between belong to other batches.
                line(5, "/a/4", 10..12),
            ],
            protobuf: OnceLock::new(),
        };
        let select = |prefix: &str, after| {
            let mut out = Vec::new();
            batch
                .select(prefix.as_bytes(), after, false, &mut out)
                .unwrap();
            out
        };
        assert_eq!(select("/", 0), ["aabbccdd", "ee"]);
        assert_eq!(select("/a/", 0), ["aabb", "dd", "ee"]);
        assert_eq!(select("/a/", 1), ["bb", "dd", "ee"]);
        assert!(select("/", 5).is_empty());
    }
}
