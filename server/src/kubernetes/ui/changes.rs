//! `/holdfast/changes`: streams the changes of all keys from a revision on, one JSON object per line.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_apiserver::storage::codec::{self, Encoded};
use holdfast_apiserver::storage::keys::OBJECT_PREFIX;
use holdfast_apiserver::storage::{
    Event, KeyRange, KeyValue, Storage, WatchRequest, WatchResponse, Watcher,
};
use holdfast_apiserver::{Query, ResourceSet};
use holdfast_machinery::json::{Text, Value, json};
use holdfast_machinery::meta::time::timestamp;
use holdfast_net::body::Body;
use holdfast_net::panics;
use holdfast_store::Store;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};
use http_body_util::StreamBody;
use serde::Deserialize;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use super::{Ui, Viewer, time_of_change};

/// How many chunks are buffered for a slow client. After that, backpressure reaches its watcher, whose queue is
/// bounded.
const CHANNEL_CAPACITY: usize = 16;

/// The maximum number of past revisions to replay. The UI shows no more than that, and the time of each must be looked
/// up.
const MAX_REPLAYED_REVISIONS: i64 = 300;

/// The time between bookmarks. A client that receives nothing for longer has lost the connection.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(10);

/// The lifetime of a stream. Clients then reconnect from the last revision that they received.
const STREAM_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The state of one stream.
struct ChangeStream {
    store: Store,
    storage: Arc<dyn Storage>,
    resource_set: watch::Receiver<Arc<ResourceSet>>,
    /// Changes up to this revision predate the request, so their time must be looked up.
    start_revision: i64,
    viewer: Viewer,
}

impl Ui {
    /// Starts a stream. With `since`, it replays the changes after that revision, limited by [`MAX_REPLAYED_REVISIONS`]
    /// and by compaction. The first line is a bookmark with the start revision.
    pub(super) fn changes(
        &self,
        resource_set: watch::Receiver<Arc<ResourceSet>>,
        query: &Query,
        viewer: Viewer,
    ) -> Response<Body> {
        let snapshot = self.storage.snapshot();
        let oldest = (snapshot.revision - MAX_REPLAYED_REVISIONS)
            .max(snapshot.compact_revision - 1)
            .max(0);
        let since = query.get_int("since").unwrap_or(snapshot.revision);
        let since = since.clamp(oldest, snapshot.revision.max(oldest));
        let watcher = self
            .storage
            .watch(WatchRequest::after(KeyRange::All, since));
        let stream = ChangeStream {
            storage: self.storage.clone(),
            store: self.store.clone(),
            resource_set,
            start_revision: snapshot.revision,
            viewer,
        };
        let (tx, rx) = mpsc::channel(CHANNEL_CAPACITY);
        // The channel is empty, so this cannot fail.
        let _ = tx.try_send(line(&bookmark(since)));
        panics::spawn("web UI", stream.run(watcher, tx));
        let frames = ReceiverStream::new(rx).map(|bytes| Ok(http_body::Frame::data(bytes)));
        let mut response = Response::new(Body::Other(Box::pin(StreamBody::new(frames))));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        response
    }
}

impl ChangeStream {
    async fn run(self, mut watcher: Box<dyn Watcher>, tx: mpsc::Sender<Bytes>) {
        let deadline = Instant::now() + STREAM_TIMEOUT;
        let mut next_bookmark = Instant::now() + BOOKMARK_INTERVAL;
        loop {
            let lines = tokio::select! {
                biased;
                () = tx.closed() => return,
                () = sleep_until(deadline) => return,
                () = sleep_until(next_bookmark) => {
                    next_bookmark = Instant::now() + BOOKMARK_INTERVAL;
                    watcher.request_progress();
                    continue;
                }
                response = watcher.next() => match response {
                    Ok(WatchResponse::Events { events, .. }) => self.encode_events(&events),
                    Ok(WatchResponse::Progress(revision)) => line(&bookmark(revision)),
                    // The history was compacted, or the node is stopping. The client reconnects.
                    Ok(WatchResponse::Compacted(_) | WatchResponse::Canceled) | Err(_) => return,
                },
            };
            if tx.send(lines).await.is_err() {
                return;
            }
        }
    }

    fn encode_events(&self, events: &[Event]) -> Bytes {
        let now = timestamp(self.storage.now());
        let mut lines = Vec::new();
        let may_see_etcd_keys = self.viewer.may_see_etcd_keys(&self.store);
        for event in events {
            let kv = &event.kv;
            if !may_see_etcd_keys && !kv.key.starts_with(OBJECT_PREFIX.as_bytes()) {
                continue;
            }
            let event_type = if event.is_delete {
                "DELETED"
            } else if kv.create_revision == kv.mod_revision {
                "ADDED"
            } else {
                "MODIFIED"
            };
            let key = String::from_utf8_lossy(&kv.key);
            let mut change = self.resource_set.borrow().keys.parse(&key).fields();
            let time = if kv.mod_revision > self.start_revision {
                Some(now.clone())
            } else {
                // Versions that an older release wrote have no time. For a new object, use its creation timestamp.
                self.time_of(kv)
                    .or_else(|| (event_type == "ADDED").then(|| creation_timestamp(&kv.value))?)
            };
            change.insert("type", event_type.into());
            change.insert("revision", kv.mod_revision.into());
            change.insert("key", key.as_ref().into());
            if let Some(time) = time {
                change.insert("time", time.into());
            }
            lines.extend_from_slice(&line(&change.into()));
        }
        lines.into()
    }

    /// Returns the time of a change that predates this request.
    fn time_of(&self, kv: &KeyValue) -> Option<Text> {
        let mut time_ms = 0;
        let visited = self
            .storage
            .history(&kv.key, kv.mod_revision, &mut |version| {
                if version.record.mod_revision == kv.mod_revision {
                    time_ms = version.time_ms;
                }
                false
            });
        visited.ok().and_then(|()| time_of_change(time_ms))
    }
}

/// Returns the creation timestamp of an object.
fn creation_timestamp(value: &Encoded) -> Option<Text> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Metadata {
        creation_timestamp: Option<Text>,
    }
    let (_, _, metadata) = codec::decode_metadata::<Metadata>(value)?;
    metadata.creation_timestamp
}

fn bookmark(revision: i64) -> Value {
    json!({ "type": "BOOKMARK", "revision": revision })
}

fn line(value: &Value) -> Bytes {
    let mut line = value.to_string();
    line.push('\n');
    line.into()
}
