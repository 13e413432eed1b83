//! `/holdfast/changes`: what happens to all keys, one JSON object a line, from a revision on.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::json::{Text, Value, json};
use holdfast_net::body::Body;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_store::watch::{Create, KeyRange, Listener, Told};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};
use http_body_util::StreamBody;
use serde::Deserialize;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use super::Viewer;
use super::keys::ALL;
use crate::resource::live::Catalogue;
use crate::resource::objects::Registry;
use crate::resource::request::path::Query;
use crate::resource::{Api, meta};

/// How many pieces may wait for a slow client. Then its watcher waits, too, and the hub keeps only so much for it.
const WAITING: usize = 16;

/// The most revisions of the past in a stream. The page shows no more changes than that, and the time of each must be
/// looked up.
const PAST: i64 = 300;

/// The time between two bookmarks. A client that hears nothing for longer has lost the connection.
const BOOKMARK: Duration = Duration::from_secs(10);

/// How long a stream lasts. Clients then ask again, from the last revision that they have seen.
const LASTS: Duration = Duration::from_secs(30 * 60);

/// The state of one stream.
struct Tail {
    registry: Registry,
    catalogue: watch::Receiver<Arc<Catalogue>>,
    /// Changes up to this revision are older than the request, so their time must be looked up.
    past: i64,
    viewer: Viewer,
}

impl Api {
    /// With `since`, the stream begins with the changes after that revision, but not more than [`PAST`] revisions ago, and
    /// as far as history is kept. The first line says where it begins.
    pub(super) fn changes(&self, query: &Query, viewer: Viewer) -> Response<Body> {
        let view = self.registry.reader().view();
        let oldest = (view.revision - PAST).max(view.compact_revision - 1).max(0);
        let since = query.number("since").unwrap_or(view.revision);
        let since = since.clamp(oldest, view.revision.max(oldest));
        let listener = Listener::new(
            self.registry.node.hub(),
            Create::plain(Some(KeyRange::All), since + 1),
        );
        let tail = Tail {
            registry: self.registry.clone(),
            catalogue: self.live.changes(),
            past: view.revision,
            viewer,
        };
        let (tx, rx) = mpsc::channel(WAITING);
        // There is room: nothing else was sent.
        let _ = tx.try_send(line(&bookmark(since)));
        tokio::spawn(tail.run(listener, tx));
        let frames = ReceiverStream::new(rx).map(|bytes| Ok(http_body::Frame::data(bytes)));
        let mut response = Response::new(Body::Other(Box::pin(StreamBody::new(frames))));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        response
    }
}

impl Tail {
    async fn run(self, mut listener: Listener, tx: mpsc::Sender<Bytes>) {
        let until = Instant::now() + LASTS;
        let mut next_bookmark = Instant::now() + BOOKMARK;
        loop {
            let lines = tokio::select! {
                biased;
                () = tx.closed() => return,
                () = sleep_until(until) => return,
                () = sleep_until(next_bookmark) => {
                    next_bookmark = Instant::now() + BOOKMARK;
                    listener.ask_progress();
                    continue;
                }
                told = listener.next() => match told {
                    Ok(Told::Events { events, .. }) => self.tell(&events),
                    Ok(Told::Progress(revision)) => line(&bookmark(revision)),
                    // The history was compacted meanwhile, or the node stops. The client asks again.
                    Ok(Told::Compacted(_) | Told::Ended) | Err(_) => return,
                },
            };
            if tx.send(lines).await.is_err() {
                return;
            }
        }
    }

    fn tell(&self, events: &[Event]) -> Bytes {
        let now = meta::timestamp(self.registry.now());
        let mut lines = Vec::new();
        let sees_plain_keys = self.viewer.sees_plain_keys(&self.registry.reader().view());
        for event in events {
            let Some(kv) = &event.kv else { continue };
            if !sees_plain_keys && !kv.key.starts_with(ALL.as_bytes()) {
                continue;
            }
            let what = if event.r#type == EventType::Delete as i32 {
                "DELETED"
            } else if kv.create_revision == kv.mod_revision {
                "ADDED"
            } else {
                "MODIFIED"
            };
            let key = String::from_utf8_lossy(&kv.key);
            let mut told = self.catalogue.borrow().keys.owner(&key).fields();
            let time = if kv.mod_revision > self.past {
                Some(now.clone())
            } else {
                // Versions that an older release wrote have no time. A new object says itself when it was created.
                self.time_of(kv)
                    .or_else(|| (what == "ADDED").then(|| created(&kv.value))?)
            };
            told.insert("type", what.into());
            told.insert("revision", kv.mod_revision.into());
            told.insert("key", key.as_ref().into());
            if let Some(time) = time {
                told.insert("time", time.into());
            }
            lines.extend_from_slice(&line(&told.into()));
        }
        lines.into()
    }
}

impl Tail {
    /// The time of a change that is older than this request.
    fn time_of(&self, kv: &KeyValue) -> Option<Text> {
        let reader = self.registry.reader();
        match reader.time_of(&kv.key, kv.mod_revision) {
            Ok(time_ms) => meta::time_of_change(time_ms),
            Err(error) => {
                let node = &self.registry.node;
                node.stop_for(format!("the time of a change cannot be read: {error}"));
                None
            }
        }
    }
}

/// The creation time in the metadata of an object.
fn created(value: &[u8]) -> Option<Text> {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Metadata {
        creation_timestamp: Option<Text>,
    }
    let object: Object = serde_json::from_slice(value).ok()?;
    object.metadata.creation_timestamp
}

fn bookmark(revision: i64) -> Value {
    json!({ "type": "BOOKMARK", "revision": revision })
}

fn line(value: &Value) -> Bytes {
    let mut line = value.to_string();
    line.push('\n');
    line.into()
}
