//! Sends commands to one of the two servers and collects its responses.

use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    RangeRequest, RangeResponse, RangeStreamResponse, WatchCreateRequest, WatchProgressRequest,
    WatchRequest, WatchResponse,
};
use holdfast_testkit::raw::Client;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::etcd::differential::command::{Command, RangeStreamResult, Response, WatchResult};

/// How long a watcher may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// etcd drops progress requests while a watcher lags, so they are retried at this interval.
const PROGRESS_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// A connection to one server.
pub(crate) struct Connection {
    client: Client,
    kv: KvClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
    background_watch: Option<OpenWatch>,
}

/// A watch stream with one watcher.
struct OpenWatch {
    start_revision: i64,
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    watched: WatchResult,
    last_revision: Option<i64>,
    is_fragment: bool,
}

impl Connection {
    pub(crate) fn new(client: Client) -> Self {
        let (kv, maintenance) = (client.kv(), client.maintenance());
        Self {
            client,
            kv,
            maintenance,
            background_watch: None,
        }
    }

    /// Returns the channel, for calls that are not commands.
    pub(crate) fn channel(&self) -> Channel {
        self.client.channel()
    }

    /// Sends a command and waits for its response.
    pub(crate) async fn send(&mut self, command: Command) -> Response {
        match command {
            Command::Range(request) => {
                Response::from_result(self.kv.range(request).await, Response::Range)
            }
            Command::Put(request) => {
                Response::from_result(self.kv.put(request).await, Response::Put)
            }
            Command::DeleteRange(request) => {
                Response::from_result(self.kv.delete_range(request).await, Response::DeleteRange)
            }
            Command::Txn(request) => {
                Response::from_result(self.kv.txn(request).await, Response::Txn)
            }
            Command::Compact(request) => {
                Response::from_result(self.kv.compact(request).await, Response::Compact)
            }
            Command::HashKv(request) => {
                Response::from_result(self.maintenance.hash_kv(request).await, Response::HashKv)
            }
            Command::Alarm(request) => {
                Response::from_result(self.maintenance.alarm(request).await, Response::Alarm)
            }
            Command::RangeStream(request) => self.range_stream(request).await,
            Command::Watch(request) => {
                let open = self.open(request).await;
                self.close(open).await
            }
            Command::StartWatch(request) => {
                self.background_watch = Some(self.open(request).await);
                Response::Empty
            }
            Command::StopWatch => match self.background_watch.take() {
                Some(open) => self.close(open).await,
                None => Response::Empty,
            },
        }
    }

    async fn range_stream(&mut self, request: RangeRequest) -> Response {
        let mut streamed = RangeStreamResult::default();
        let mut chunks = match self.kv.range_stream(request).await {
            Ok(response) => response.into_inner(),
            Err(status) => return Response::Error(status.code(), status.message().to_owned()),
        };
        let mut is_last = false;
        loop {
            match chunks.message().await {
                Ok(Some(RangeStreamResponse { range_response })) => {
                    if is_last {
                        streamed.violations.push("a chunk after the last one");
                    }
                    let Some(chunk) = range_response else {
                        streamed.violations.push("an empty chunk");
                        continue;
                    };
                    is_last = chunk.header.is_some();
                    if !is_last && (chunk.more || chunk.count != 0 || chunk.kvs.is_empty()) {
                        streamed
                            .violations
                            .push("a chunk without keys, or an early count");
                    }
                    let kvs = std::mem::take(&mut streamed.merged.kvs);
                    streamed.merged = RangeResponse {
                        kvs: [kvs, chunk.kvs].concat(),
                        ..chunk
                    };
                }
                Ok(None) => break,
                Err(status) => {
                    streamed.error = Some((status.code(), status.message().to_owned()));
                    break;
                }
            }
        }
        // Treat an error before the first chunk the same, whether it arrives in the headers or the trailers.
        match streamed.error {
            Some((code, text)) if streamed.merged.kvs.is_empty() => Response::Error(code, text),
            _ => Response::RangeStream(streamed),
        }
    }

    /// Opens a stream, creates a watcher and waits for the confirmation.
    async fn open(&mut self, create: WatchCreateRequest) -> OpenWatch {
        let start_revision = create.start_revision;
        let (requests, outgoing) = channel(4);
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        requests.send(create).await.unwrap();
        let outgoing = Outgoing(outgoing);
        let response = self.client.watches().watch(Request::new(outgoing)).await;
        let mut open = OpenWatch {
            start_revision,
            requests,
            responses: response.unwrap().into_inner(),
            watched: WatchResult::default(),
            last_revision: None,
            is_fragment: false,
        };
        let created = timeout(CATCH_UP_TIMEOUT, open.responses.message())
            .await
            .unwrap();
        let created = created.unwrap().unwrap();
        if !created.created || !created.events.is_empty() {
            open.watched.violations.push("not confirmed first");
        }
        open.watched.created_at = created.header.unwrap_or_default().revision;
        open.watched.watch_id = created.watch_id;
        open.watched.create_error = created.canceled.then_some(created.cancel_reason);
        open
    }

    /// Reads until all events up to the latest revision have arrived.
    async fn close(&mut self, mut open: OpenWatch) -> Response {
        let latest = self.kv.range(RangeRequest {
            key: "newest".into(),
            ..RangeRequest::default()
        });
        let latest = latest.await.unwrap().into_inner().header.unwrap().revision;
        if open.watched.create_error.is_some() || open.start_revision > latest {
            return Response::WatchResult(open.watched);
        }
        let catch_up = async {
            while open.watched.canceled.is_none() {
                let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
                let progress = WatchRequest {
                    request_union: Some(progress),
                };
                open.requests.send(progress).await.unwrap();
                let mut is_done = false;
                while let Ok(response) =
                    timeout(PROGRESS_RETRY_INTERVAL, open.responses.message()).await
                {
                    let response = response.unwrap().unwrap();
                    let revision = response.header.unwrap_or_default().revision;
                    is_done = response.watch_id == -1 && revision >= latest;
                    if is_done {
                        break;
                    }
                    open.record(response);
                }
                if is_done {
                    break;
                }
            }
        };
        if timeout(CATCH_UP_TIMEOUT, catch_up).await.is_err() {
            open.watched.violations.push("never caught up");
        }
        Response::WatchResult(open.watched)
    }
}

impl OpenWatch {
    fn record(&mut self, response: WatchResponse) {
        let revision = response.header.unwrap_or_default().revision;
        if response.canceled {
            self.watched.canceled = Some((response.compact_revision, response.cancel_reason));
        } else if response.events.is_empty() && response.watch_id != -1 {
            self.watched.violations.push("a response without events");
        }
        let mut revisions = response.events.iter().filter_map(|event| {
            let kv = event.kv.as_ref()?;
            Some(kv.mod_revision)
        });
        let first = revisions.next();
        let last = revisions.next_back().or(first);
        if first.is_some() && first == self.last_revision && !self.is_fragment {
            self.watched.violations.push("a revision in two responses");
        }
        if last > Some(revision) {
            self.watched
                .violations
                .push("an event above the header's revision");
        }
        self.last_revision = last.or(self.last_revision);
        self.is_fragment = response.fragment;
        self.watched.events.extend(response.events);
    }
}

/// The request half of a watch stream.
pub(crate) struct Outgoing(pub(crate) Receiver<WatchRequest>);

impl futures_util::Stream for Outgoing {
    type Item = WatchRequest;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<WatchRequest>> {
        self.0.poll_recv(context)
    }
}
