//! Writes objects as protobuf, from the JSON that other clients get, in the bytes of Kubernetes' own encoder.
//!
//! `plan` says how each message is written, and `fields` writes it while the JSON is read. Here is what comes around a
//! message: an envelope with its kind, or a frame with an event of a watch.
//!
//! The JSON must be what the server stores or sends: with no more white space than needed, and with amounts in their
//! canonical form. Entries of maps keep their order, which is sorted there as it is in upstream's bytes.

mod fields;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::LazyLock;

pub(crate) use fields::bytes;
use fields::{Buffers, Open, bytes_length};
pub(crate) use plan::varint;
use plan::{Plan, varint_length};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};

use crate::scheme::schema::Schemas;
use crate::serializer::decode::protobuf::MAGIC;
use crate::serializer::decode::protobuf::table::Table;

/// The end of an envelope: the message is neither compressed nor in another format.
pub const END: [u8; 4] = [0x1a, 0, 0x22, 0];

/// A kind as protobuf has it: its message, and how envelopes name it.
#[derive(Debug)]
pub struct Typed {
    /// The beginning of an envelope.
    head: Box<[u8]>,
    plan: &'static Plan,
}

impl Typed {
    /// A kind by its names. `None` if it has no message: custom kinds and tables are only sent as JSON.
    #[must_use]
    pub fn of(api_version: &str, kind: &str) -> Option<&'static Self> {
        static KNOWN: LazyLock<HashMap<String, Typed>> = LazyLock::new(|| {
            let listed = Schemas::builtin().kinds();
            let known = listed.map(|[group, version, kind, name]| match group {
                "" => (version.to_owned(), kind, name.to_owned()),
                _ => (format!("{group}/{version}"), kind, name.to_owned()),
            });
            // Upstream publishes no schemas of these.
            let metadata = ["PartialObjectMetadata", "PartialObjectMetadataList"].map(|kind| {
                let name = format!("io.k8s.apimachinery.pkg.apis.meta.v1.{kind}");
                ("meta.k8s.io/v1".to_owned(), kind, name)
            });
            let typed = |(version, kind, name): (String, &str, String)| {
                let place = Table::builtin().named(&name)?;
                Some((
                    format!("{version} {kind}"),
                    Typed::new(&version, kind, place),
                ))
            };
            known.chain(metadata).filter_map(typed).collect()
        });
        KNOWN.get(&[api_version, " ", kind].concat())
    }

    fn new(api_version: &str, kind: &str, place: usize) -> Self {
        let mut names = Vec::new();
        bytes(0x0a, api_version.as_bytes(), &mut names);
        bytes(0x12, kind.as_bytes(), &mut names);
        let mut head = MAGIC.to_vec();
        bytes(0x0a, &names, &mut head);
        Self {
            head: head.into(),
            plan: Plan::of(place),
        }
    }

    /// The kind that an object names.
    #[must_use]
    pub fn named_by(json: &[u8]) -> Option<&'static Self> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Names {
            api_version: String,
            kind: String,
        }
        if let Some((version, kind)) = first_names(json) {
            return Self::of(version, kind);
        }
        let names: Names = serde_json::from_slice(json).ok()?;
        Self::of(&names.api_version, &names.kind)
    }

    /// How long an envelope around a message becomes.
    fn enveloped(&self, length: usize) -> usize {
        self.head.len() + 1 + varint_length(length as u64) + length + END.len()
    }

    /// Appends an envelope up to its message.
    fn begin(&self, length: usize, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.head);
        out.push(0x12);
        varint(length as u64, out);
    }
}

/// Version and kind of an object that begins with them, as stored ones do: then the rest need not be read.
fn first_names(json: &[u8]) -> Option<(&str, &str)> {
    fn name(text: &[u8]) -> Option<(&str, &[u8])> {
        let end = text.iter().position(|byte| b"\"\\".contains(byte))?;
        let (name, rest) = text.split_at(end);
        Some((std::str::from_utf8(name).ok()?, rest))
    }
    let (kind, rest) = name(json.strip_prefix(b"{\"kind\":\"")?)?;
    let (version, rest) = name(rest.strip_prefix(b"\",\"apiVersion\":\"")?)?;
    rest.starts_with(b"\"").then_some((version, kind))
}

/// Why an object cannot be written: the JSON is damaged, or no object.
#[derive(Debug)]
pub struct Failed(serde_json::Error);

impl fmt::Display for Failed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl std::error::Error for Failed {}

/// Writes objects. It keeps its buffers, so use it again.
#[derive(Debug, Default)]
pub struct Writer {
    buffers: Buffers,
}

impl Writer {
    /// Appends an object as a whole answer.
    ///
    /// # Errors
    ///
    /// If the JSON is damaged, or no object.
    pub fn object(&mut self, of: &Typed, json: &[u8], out: &mut Vec<u8>) -> Result<(), Failed> {
        let open = self.read(of, json)?;
        let length = self.buffers.length(open);
        out.reserve(of.enveloped(length));
        of.begin(length, out);
        self.buffers.write(open, out);
        out.extend_from_slice(&END);
        Ok(())
    }

    /// Appends an object as an item of a list.
    ///
    /// # Errors
    ///
    /// If the JSON is damaged, or no object.
    pub fn item(&mut self, of: &Typed, json: &[u8], out: &mut Vec<u8>) -> Result<(), Failed> {
        let open = self.read(of, json)?;
        out.push(0x12);
        varint(self.buffers.length(open) as u64, out);
        self.buffers.write(open, out);
        Ok(())
    }

    /// Appends what comes before the items of a list, which are so many bytes long. After the items comes [`END`]. The
    /// JSON is the list without its items.
    ///
    /// # Errors
    ///
    /// If the JSON is damaged, or no object.
    pub fn begin_list(
        &mut self,
        of: &Typed,
        json: &[u8],
        items: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Failed> {
        let open = self.read(of, json)?;
        of.begin(self.buffers.length(open) + items, out);
        self.buffers.write(open, out);
        Ok(())
    }

    fn read(&mut self, of: &Typed, json: &[u8]) -> Result<Open, Failed> {
        self.buffers.clear();
        // Checked as a whole, it need not be checked text by text.
        let json =
            std::str::from_utf8(json).map_err(|why| Failed(serde_json::Error::custom(why)))?;
        let mut source = serde_json::Deserializer::from_str(json);
        let root = Root(&mut self.buffers, of.plan);
        root.deserialize(&mut source).map_err(Failed)
    }
}

/// Appends an event of a watch, with its length before it. The object is from [`Writer::object`].
pub fn event(what: &str, object: &[u8], out: &mut Vec<u8>) {
    let raw = bytes_length(object);
    let event = bytes_length(what.as_bytes()) + 1 + varint_length(raw as u64) + raw;
    out.reserve(4 + event);
    // No object is longer than a few megabytes.
    out.extend(u32::try_from(event).unwrap_or(u32::MAX).to_be_bytes());
    bytes(0x0a, what.as_bytes(), out);
    out.push(0x12);
    varint(raw as u64, out);
    bytes(0x0a, object, out);
}

/// Reads the object itself.
struct Root<'b>(&'b mut Buffers, &'static Plan);

impl<'de> DeserializeSeed<'de> for Root<'_> {
    type Value = Open;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Open, D::Error> {
        source.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Root<'_> {
    type Value = Open;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Open, A::Error> {
        self.0.read(self.1, 0, map)
    }
}
