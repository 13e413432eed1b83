//! Answers as protobuf, for clients that ask for it, as those of Kubernetes do. They are made of the JSON that others get:
//! objects are stored so, and no tree is needed in between.

use std::sync::Arc;

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::serializer::encode::protobuf;
use holdfast_machinery::serializer::encode::protobuf::{END, Failed, Typed, Writer};
use holdfast_state::Record;
use http::{HeaderValue, StatusCode};
use parking_lot::Mutex;

use crate::resource::objects::stored;
use crate::resource::reply::{List, PIECE, Reply};
use crate::resource::request::negotiate::Form;

/// The media type of an answer, and of a watch.
pub(crate) static MEDIA: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf");
pub(crate) static WATCH: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");

/// An answer. `None` if its kind has no form in protobuf: then clients get JSON.
pub(crate) fn whole(json: &[u8]) -> Option<Vec<u8>> {
    let made = encode(&mut Writer::default(), Typed::named_by(json)?, json).ok()?;
    Some(Arc::try_unwrap(made).map_or_else(|shared| shared.protobuf.clone(), |own| own.protobuf))
}

struct Encoded {
    of: &'static Typed,
    /// Empty if it is too long to be remembered.
    json: Vec<u8>,
    protobuf: Vec<u8>,
}

/// Encodes an object. A change goes to its writer and to several watches at about the same time, so the last ones are remembered.
fn encode(writer: &mut Writer, of: &'static Typed, json: &[u8]) -> Result<Arc<Encoded>, Failed> {
    const LONGEST: usize = 16 * 1024;
    static RECENT: [Mutex<Option<Arc<Encoded>>>; 64] = [const { Mutex::new(None) }; 64];
    // The revision is near the start.
    let place = (json.len() <= LONGEST)
        .then(|| &RECENT[crc32c::crc32c(&json[..json.len().min(128)]) as usize % RECENT.len()]);
    let known = place.and_then(|place| place.lock().clone());
    if let Some(known) = known.filter(|known| std::ptr::eq(known.of, of) && known.json == json) {
        return Ok(known);
    }
    let mut protobuf = Vec::new();
    writer.object(of, json, &mut protobuf)?;
    let json = place.map(|_| json.to_vec()).unwrap_or_default();
    let made = Arc::new(Encoded { of, json, protobuf });
    if let Some(place) = place {
        *place.lock() = Some(made.clone());
    }
    Ok(made)
}

/// Encodes many objects of a kind.
pub(crate) struct Encoder {
    of: &'static Typed,
    writer: Writer,
    json: Vec<u8>,
}

impl Encoder {
    /// For the objects of a kind, or only for their metadata.
    pub(crate) fn new(kind: &Kind, form: Form) -> Result<Self, Status> {
        let of = match form {
            Form::Metadata => Typed::of("meta.k8s.io/v1", "PartialObjectMetadata"),
            Form::Whole | Form::Table => Typed::of(&kind.api_version(), &kind.kind),
        };
        of.map(Self::of).ok_or_else(|| formless(&kind.kind))
    }

    /// For the kind that an object names.
    pub(crate) fn like(json: &[u8]) -> Result<Self, Status> {
        let of = Typed::named_by(json);
        of.map(Self::of).ok_or_else(|| formless("an unknown kind"))
    }

    fn of(of: &'static Typed) -> Self {
        Self {
            of,
            writer: Writer::default(),
            json: Vec::new(),
        }
    }

    /// Appends an event of a watch, about an object in JSON.
    pub(crate) fn event(
        &mut self,
        what: &str,
        json: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        let made = encode(&mut self.writer, self.of, json).map_err(|why| unfit(&why))?;
        protobuf::event(what, &made.protobuf, out);
        Ok(())
    }

    /// The same about a stored object.
    pub(crate) fn event_of_stored(
        &mut self,
        what: &str,
        (value, revision): (&[u8], i64),
        kind: &Kind,
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        let mut json = Vec::new();
        stored::write_json(value, revision, kind, &mut json)?;
        self.event(what, &json, out)
    }

    fn item(&mut self, record: &Record, kind: &Kind, out: &mut Vec<u8>) -> Result<(), Status> {
        self.json.clear();
        let fields = record.fields();
        stored::write_item(fields.value, fields.mod_revision, kind, &mut self.json)?;
        let written = self.writer.item(self.of, &self.json, out);
        written.map_err(|why| unfit(&why))
    }
}

impl List<'_> {
    /// The answer for stored objects, or for their metadata. Their length comes before them, so all are encoded before
    /// the first is sent.
    pub(super) async fn in_protobuf(
        &self,
        records: Vec<Record>,
        form: Form,
    ) -> Result<Reply, Status> {
        let mut encoder = Encoder::new(self.kind, form)?;
        let mut pieces = Vec::new();
        let mut piece = Vec::with_capacity(PIECE);
        for record in records {
            encoder.item(&record, self.kind, &mut piece)?;
            if piece.len() >= PIECE {
                let next = Vec::with_capacity(PIECE + PIECE / 8);
                pieces.push(std::mem::replace(&mut piece, next));
                // Others may have their turn.
                tokio::task::yield_now().await;
            }
        }
        let length = pieces.iter().map(Vec::len).sum::<usize>() + piece.len();
        piece.extend(END);
        pieces.push(piece);
        let (version, kind) = match form {
            Form::Metadata => (
                "meta.k8s.io/v1".to_owned(),
                "PartialObjectMetadataList".to_owned(),
            ),
            Form::Whole | Form::Table => (self.kind.api_version(), self.kind.list_kind()),
        };
        let of = Typed::of(&version, &kind).ok_or_else(|| formless(&kind))?;
        let list = stored::write(&self.without_items());
        let mut head = Vec::new();
        let begun = encoder.writer.begin_list(of, &list, length, &mut head);
        begun.map_err(|why| unfit(&why))?;
        pieces.insert(0, head);
        Ok(Reply::binary(StatusCode::OK, pieces))
    }
}

fn formless(kind: &str) -> Status {
    let message = format!("{kind} has no form in protobuf");
    Status::new(Reason::NotAcceptable, message)
}

fn unfit(why: &Failed) -> Status {
    let message = format!("a stored object cannot be sent as protobuf: {why}");
    Status::new(Reason::InternalError, message)
}
