//! One stream with its watchers: sends requests and records the responses.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    WatchCancelRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tonic::transport::Endpoint;
use tonic::{Response, Status, Streaming};

use super::{Asked, Said, Watcher};
use crate::cluster::model::Change;
use crate::cluster::traffic::change;
use crate::cluster::world::World;

/// Requests that may wait to be sent. If the server reads none, the next request fails.
const REQUESTS: usize = 64;
/// A dead peer ends a stream after this.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The server decides how long a response is, so allow a lot.
const RESPONSE_BYTES: usize = 64 << 20;

/// A watcher that another one is to resume.
#[derive(Clone, Debug)]
pub(super) struct Rest {
    /// What the new watcher must ask for.
    pub(super) asked: Asked,
    /// The number of the old watcher.
    pub(super) number: usize,
}

/// A watcher that lives.
#[derive(Clone, Debug)]
struct Living {
    number: usize,
    asked: Asked,
    /// Everything up to this revision was told; `None` until the server has confirmed the watcher.
    reached: Option<i64>,
    in_pieces: bool,
}

impl Living {
    fn rest(self) -> Rest {
        let start = self.reached.map_or(self.asked.start, |reached| reached + 1);
        Rest {
            asked: Asked {
                // A watcher that starts in the future keeps its start.
                start: start.max(self.asked.start),
                ..self.asked
            },
            number: self.number,
        }
    }
}

/// A call that waits for its answer, which may be only headers.
type Call =
    Pin<Box<dyn Future<Output = Result<Response<Streaming<WatchResponse>>, Status>> + Send>>;

/// Some servers send nothing, not even headers, before the first watcher exists, so `next` also waits for the call.
enum Answers {
    Called(Call),
    Coming(Box<Streaming<WatchResponse>>),
}

pub(super) struct Stream {
    world: Arc<World>,
    number: usize,
    node: usize,
    requests: mpsc::Sender<WatchRequest>,
    answers: Answers,
    /// Watchers that are not confirmed yet.
    asked: VecDeque<Living>,
    /// Confirmed watchers, by the server's id.
    living: BTreeMap<i64, Living>,
    /// Watchers that a compaction ended, to be resumed.
    compacted: Vec<Rest>,
}

impl Stream {
    /// Opens a stream on a connection of its own, with a flow-control window of `window` bytes.
    pub(super) async fn open(
        world: &Arc<World>,
        node: usize,
        window: u32,
    ) -> anyhow::Result<Stream> {
        let endpoint = Endpoint::from_shared(world.endpoints[node].clone())?
            .connect_timeout(world.timeout)
            .tcp_nodelay(true)
            .initial_stream_window_size(window)
            .initial_connection_window_size(window)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_INTERVAL);
        let channel = endpoint.connect().await?;
        let mut client = WatchClient::new(channel).max_decoding_message_size(RESPONSE_BYTES);
        let (requests, queue) = mpsc::channel(REQUESTS);
        let queue = futures_util::stream::unfold(queue, async |mut queue| {
            queue.recv().await.map(|request| (request, queue))
        });
        Ok(Stream {
            world: Arc::clone(world),
            number: world.history.lock().watch.open(),
            node,
            requests,
            answers: Answers::Called(Box::pin(async move { client.watch(queue).await })),
            asked: VecDeque::new(),
            living: BTreeMap::new(),
            compacted: Vec::new(),
        })
    }

    pub(super) fn watchers(&self) -> usize {
        self.asked.len() + self.living.len()
    }

    /// Asks for one more watcher.
    pub(super) fn watch(
        &mut self,
        asked: Asked,
        resumes: Option<usize>,
        stays: bool,
    ) -> anyhow::Result<()> {
        let create = RequestUnion::CreateRequest(asked.request());
        self.requests.try_send(request(create))?;
        let number = self.world.history.lock().watch.watch(Watcher {
            stream: self.number,
            node: self.node,
            asked: asked.clone(),
            resumes,
            stays,
            cancelled: None,
        });
        self.asked.push_back(Living {
            number,
            asked,
            reached: None,
            in_pieces: false,
        });
        Ok(())
    }

    /// Asks to cancel the `nth` watcher of the stream.
    pub(super) fn cancel(&mut self, nth: usize) -> anyhow::Result<()> {
        let Some((&watch_id, living)) = self.living.iter().nth(nth) else {
            return Ok(());
        };
        let now = self.world.now();
        self.world.history.lock().watch.watchers[living.number].cancelled = Some(now);
        let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
        Ok(self.requests.try_send(request(cancel))?)
    }

    /// Asks how far all watchers are.
    pub(super) fn ask_progress(&self) -> anyhow::Result<()> {
        let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
        Ok(self.requests.try_send(request(progress))?)
    }

    /// Waits for the next response and records it. May be dropped and called again.
    pub(super) async fn next(&mut self) -> anyhow::Result<()> {
        if let Answers::Called(call) = &mut self.answers {
            let answers = call.await?.into_inner();
            self.answers = Answers::Coming(Box::new(answers));
        }
        let Answers::Coming(answers) = &mut self.answers else {
            bail!("the answered call has no stream");
        };
        let response = answers.message().await?.context("the stream ended")?;
        self.take(response)
    }

    fn take(&mut self, response: WatchResponse) -> anyhow::Result<()> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let said = match &response {
            WatchResponse {
                created: true,
                canceled: true,
                ..
            } => Said::Refused,
            WatchResponse { created: true, .. } => Said::Created,
            WatchResponse { canceled: true, .. } => Said::Cancelled(response.compact_revision),
            WatchResponse { fragment: true, .. } => Said::Piece,
            WatchResponse { events, .. } if events.is_empty() => Said::Empty,
            _ => Said::Events,
        };
        if let Said::Created | Said::Refused = said {
            let living = self
                .asked
                .pop_front()
                .context("the response belongs to no request")?;
            self.record(Some(living.number), revision, said, Vec::new());
            if said == Said::Refused {
                bail!("{}", response.cancel_reason);
            }
            let start = living.asked.start;
            let reached = if start > 0 { start - 1 } else { revision };
            self.living.insert(
                response.watch_id,
                Living {
                    reached: Some(reached),
                    ..living
                },
            );
            return Ok(());
        }
        let number = self
            .living
            .get(&response.watch_id)
            .map(|living| living.number);
        let events: Vec<_> = response.events.into_iter().filter_map(change).collect();
        let last = events.last().map_or(revision, |event| event.revision);
        self.record(number, revision, said, events);
        match said {
            Said::Cancelled(compacted) => {
                let living = self.living.remove(&response.watch_id);
                let Some(living) = living.filter(|_| compacted > 0) else {
                    return Ok(());
                };
                let mut rest = living.rest();
                rest.asked.start = rest.asked.start.max(compacted);
                self.compacted.push(rest);
            }
            Said::Piece => {
                if let Some(living) = self.living.get_mut(&response.watch_id) {
                    living.in_pieces = true;
                }
            }
            Said::Empty if response.watch_id == -1 => {
                self.living
                    .values_mut()
                    .for_each(|living| living.reach(last));
            }
            _ => {
                if let Some(living) = self.living.get_mut(&response.watch_id) {
                    living.in_pieces = false;
                    living.reach(last);
                }
            }
        }
        Ok(())
    }

    fn record(&self, watcher: Option<usize>, revision: i64, said: Said, events: Vec<Change>) {
        if let Some(last) = events.last() {
            self.world.heard(last.revision);
        }
        let mut history = self.world.history.lock();
        // Under the lock, so that the record is in the order of time.
        let time = self.world.now();
        let watch = &mut history.watch;
        watch.add(self.number, watcher, time, revision, said, events);
    }

    /// The revision up to which all watchers were told everything; `None` if one of them is not confirmed yet.
    pub(super) fn reached(&self) -> Option<i64> {
        if !self.asked.is_empty() {
            return None;
        }
        let reached = self.living.values().map(|living| living.reached);
        reached.min().flatten()
    }

    /// Watchers that compaction ended since the last call.
    pub(super) fn take_compacted(&mut self) -> Vec<Rest> {
        std::mem::take(&mut self.compacted)
    }

    /// Ends the stream and returns the watchers to resume.
    pub(super) fn end(self) -> Vec<Rest> {
        let left = self.asked.into_iter().chain(self.living.into_values());
        left.map(Living::rest).chain(self.compacted).collect()
    }
}

impl Living {
    fn reach(&mut self, revision: i64) {
        // A response counts only when all its pieces have come.
        if !self.in_pieces {
            self.reached = self.reached.max(Some(revision));
        }
    }
}

fn request(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}
