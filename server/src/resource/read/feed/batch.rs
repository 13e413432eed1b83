//! Events as lines, encoded once for all who watch, and once more if anybody wants protobuf.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;

use crate::resource::error;
use crate::resource::objects::{Registry, stored};
use crate::resource::read::{begin_line, end_line, previous};
use crate::resource::reply::binary::Encoder;

/// Events of one kind, encoded as lines.
#[derive(Debug)]
pub(crate) struct Batch {
    text: Bytes,
    lines: Vec<Line>,
    /// The same events as protobuf, made for the first client that wants it.
    binary: OnceLock<Result<Binary, Status>>,
}

#[derive(Clone, Debug)]
struct Line {
    revision: i64,
    key: Bytes,
    place: Range<usize>,
    /// What has happened, and where the object is in the text.
    what: &'static str,
    object: Range<usize>,
}

/// The events of a batch as protobuf, and where each of them is.
#[derive(Debug)]
struct Binary {
    text: Bytes,
    places: Vec<Range<usize>>,
}

impl Batch {
    /// The newest revision in it.
    pub(crate) fn revision(&self) -> i64 {
        self.lines.last().map_or(0, |line| line.revision)
    }

    /// Collects the lines that are newer than a revision and whose keys have a prefix.
    pub(crate) fn select(
        &self,
        prefix: &[u8],
        after: i64,
        is_binary: bool,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Status> {
        let binary = match is_binary {
            true => Some(self.binary()?),
            false => None,
        };
        let text = binary.map_or(&self.text, |binary| &binary.text);
        let mut run: Option<Range<usize>> = None;
        for (number, line) in self.lines.iter().enumerate() {
            if line.revision <= after || !line.key.starts_with(prefix) {
                continue;
            }
            let place = binary.map_or(&line.place, |binary| &binary.places[number]);
            match &mut run {
                Some(run) if run.end == place.start => run.end = place.end,
                _ => out.extend(run.replace(place.clone()).map(|run| text.slice(run))),
            }
        }
        out.extend(run.map(|run| text.slice(run)));
        Ok(())
    }

    fn binary(&self) -> Result<&Binary, Status> {
        let made = self.binary.get_or_init(|| {
            let mut text = Vec::new();
            let mut places = Vec::with_capacity(self.lines.len());
            let mut encoder = None;
            for line in &self.lines {
                let json = &self.text[line.object.clone()];
                let encoder = match &mut encoder {
                    Some(encoder) => encoder,
                    none => none.insert(Encoder::like(json)?),
                };
                let begin = text.len();
                encoder.event(line.what, json, &mut text)?;
                places.push(begin..text.len());
            }
            let text = Bytes::from(text);
            Ok(Binary { text, places })
        });
        made.as_ref().map_err(Status::clone)
    }
}

/// Where a pod was before an event, and where it is now.
pub(super) struct Move {
    pub(super) from: Option<Arc<str>>,
    pub(super) to: Option<Arc<str>>,
}

/// The same events for different watches.
pub(super) struct Batches {
    /// For all who watch the kind.
    pub(super) all: Batch,
    /// For those who watch the pods of one node.
    pub(super) of_nodes: Vec<(Arc<str>, Batch)>,
}

impl Batches {
    /// Encodes events. For pods, there is a move for each of them; for other kinds there is none.
    pub(super) fn encode(
        registry: &Registry,
        kind: &Kind,
        events: &[Event],
        moves: &[Move],
    ) -> Result<Self, Status> {
        let mut text = Vec::new();
        let mut all = Vec::with_capacity(events.len());
        let mut of_nodes: HashMap<Arc<str>, Vec<Line>> = HashMap::new();
        for (number, event) in events.iter().enumerate() {
            let Some(kv) = &event.kv else { continue };
            let revision = kv.mod_revision;
            let mut write = |what: &'static str, value: &[u8]| -> Result<Line, Status> {
                let begin = text.len();
                begin_line(what, &mut text);
                let object = text.len();
                stored::write_json(value, revision, kind, &mut text)?;
                let object = object..text.len();
                end_line(&mut text);
                Ok(Line {
                    revision,
                    key: kv.key.clone(),
                    place: begin..text.len(),
                    what,
                    object,
                })
            };
            let old = || {
                if let Some(known) = &event.prev_kv {
                    return Ok(known.value.clone());
                }
                let old = previous(registry, &kv.key, revision)?;
                old.ok_or_else(|| error::too_old(revision - 1, revision))
            };
            let is_delete = event.r#type == EventType::Delete as i32;
            let is_new = kv.create_revision == revision;
            let line = match (is_delete, is_new) {
                (true, _) => write("DELETED", &old()?)?,
                (false, true) => write("ADDED", &kv.value)?,
                (false, false) => write("MODIFIED", &kv.value)?,
            };
            if let Some(Move { from, to }) = moves.get(number) {
                if let Some(from) = from.as_ref().filter(|from| to.as_ref() != Some(*from)) {
                    let left = if is_delete {
                        line.clone()
                    } else {
                        write("DELETED", &old()?)?
                    };
                    of_nodes.entry(from.clone()).or_default().push(left);
                }
                if let Some(to) = to {
                    let here = if is_new || from.as_ref() == Some(to) {
                        line.clone()
                    } else {
                        write("ADDED", &kv.value)?
                    };
                    of_nodes.entry(to.clone()).or_default().push(here);
                }
            }
            all.push(line);
        }
        let text = Bytes::from(text);
        let batch = |lines| Batch {
            text: text.clone(),
            lines,
            binary: OnceLock::new(),
        };
        Ok(Self {
            all: batch(all),
            of_nodes: of_nodes
                .into_iter()
                .map(|(node, lines)| (node, batch(lines)))
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_selected_by_key_and_revision_and_adjacent_lines_are_joined() {
        let line = |revision, key: &'static str, place| Line {
            revision,
            key: Bytes::from_static(key.as_bytes()),
            place,
            what: "ADDED",
            object: 0..0,
        };
        let batch = Batch {
            text: Bytes::from_static(b"aabbccddxxee"),
            lines: vec![
                line(1, "/a/1", 0..2),
                line(2, "/a/2", 2..4),
                line(3, "/b/1", 4..6),
                line(4, "/a/3", 6..8),
                // Other watches get what is in between.
                line(5, "/a/4", 10..12),
            ],
            binary: OnceLock::new(),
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
