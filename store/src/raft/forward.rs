//! Forwards this member's proposals to the leader, over one ordered stream per leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{self, Either};
use futures_util::{StreamExt as _, stream};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_proto::peer::{ForwardRequest, ForwardResponse};
use holdfast_state::mutant;
use openraft::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::Core;
use super::proposer::Inflight;
use crate::transport::{PeerError, ResponseStream, Transport};
use crate::types::NodeError;

/// How often to check whether the leader has changed.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends batches to the current leader.
pub(super) struct Forwarder {
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    stream: Option<OpenStream>,
}

struct OpenStream {
    leader: u64,
    sender: mpsc::UnboundedSender<ForwardRequest>,
    pending: Arc<PendingBatches>,
}

/// The batches of a stream that await a response. They are failed when the stream ends for any reason.
struct PendingBatches {
    core: Arc<Core>,
    /// The batches by the sequence number of their first command, or `None` once the stream has ended.
    batches: Mutex<Option<BTreeMap<u64, Inflight>>>,
}

impl PendingBatches {
    /// Registers a batch before it is sent. Returns it if the stream has ended.
    fn register(&self, first: u64, inflight: Inflight) -> Option<Inflight> {
        match &mut *self.batches.lock() {
            Some(batches) => batches.insert(first, inflight),
            None => Some(inflight),
        }
    }

    fn is_empty(&self) -> bool {
        self.batches.lock().as_ref().is_none_or(BTreeMap::is_empty)
    }

    fn complete(&self, first: u64, outcome: Outcome) {
        let inflight = self
            .batches
            .lock()
            .as_mut()
            .and_then(|batches| batches.remove(&first));
        if inflight.is_none() {
            return;
        }
        let error = match outcome {
            // The apply worker sends the responses.
            Outcome::Committed => None,
            Outcome::NoLeader => Some(NodeError::NoLeader),
            Outcome::TooManyRequests => Some(NodeError::TooManyRequests),
            Outcome::NoSpace => Some(NodeError::NoSpace),
            Outcome::Unknown => Some(NodeError::LeaderChanged),
        };
        match error {
            None => self.core.committed(first),
            Some(error) => self.core.fail(first, &error),
        }
    }

    fn end(&self, error: &NodeError) {
        let batches = self.batches.lock().take();
        for first in batches.unwrap_or_default().into_keys() {
            self.core.fail(first, error);
        }
    }
}

impl Drop for PendingBatches {
    fn drop(&mut self) {
        self.end(&NodeError::LeaderChanged);
    }
}

impl Forwarder {
    pub(super) fn new(core: Arc<Core>, transport: Arc<dyn Transport>) -> Self {
        Self {
            core,
            transport,
            stream: None,
        }
    }

    /// Sends a batch to the leader. Its ID is the sequence number of its first command.
    pub(super) fn send<R: AsyncRuntime>(
        &mut self,
        leader: u64,
        request: ForwardRequest,
        inflight: Inflight,
    ) {
        let unregistered = match self.stream.as_ref().filter(|open| open.leader == leader) {
            Some(open) => open.pending.register(request.id, inflight),
            None => Some(inflight),
        };
        if let Some(inflight) = unregistered {
            self.stream = Some(self.open::<R>(leader, BTreeMap::from([(request.id, inflight)])));
        }
        if let Some(open) = &self.stream {
            // If the stream has just ended, this batch is failed with the other pending ones.
            let _ = open.sender.send(request);
        }
    }

    fn open<R: AsyncRuntime>(&self, leader: u64, batches: BTreeMap<u64, Inflight>) -> OpenStream {
        let (sender, mut receiver) = mpsc::unbounded_channel::<ForwardRequest>();
        let pending = Arc::new(PendingBatches {
            core: self.core.clone(),
            batches: Mutex::new(Some(batches)),
        });
        let requests = stream::poll_fn(move |context| receiver.poll_recv(context));
        let peer_client = self.transport.peer_client(leader, "forward");
        let (core, task_pending) = (self.core.clone(), pending.clone());
        drop(R::spawn(async move {
            let opened = peer_client.forward(Box::pin(requests));
            let error = receive_responses::<R>(&core, leader, opened, &task_pending).await;
            if error == NodeError::LeaderChanged && !task_pending.is_empty() {
                core.connectivity.forward_failed(leader);
            }
            task_pending.end(&error);
        }));
        OpenStream {
            leader,
            sender,
            pending,
        }
    }
}

/// Receives responses until the stream breaks or the leader changes. Returns the error for the pending batches.
async fn receive_responses<R: AsyncRuntime>(
    core: &Core,
    leader: u64,
    opened: BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>>,
    pending: &PendingBatches,
) -> NodeError {
    let mut responses = match until_leader_changes::<R, _>(core, leader, opened).await {
        Some(Ok(responses)) => responses,
        // Nothing was sent, or the leader rejected the stream.
        Some(Err(PeerError::NotConnected(_) | PeerError::Rejected(_) | PeerError::Removed(_))) => {
            return NodeError::NoLeader;
        }
        Some(Err(PeerError::Interrupted(_))) | None => return unknown_outcome(),
    };
    while let Some(Some(Ok(response))) =
        until_leader_changes::<R, _>(core, leader, responses.next()).await
    {
        // A leader with a newer version may send an unknown outcome.
        let outcome = Outcome::try_from(response.outcome).unwrap_or(Outcome::Unknown);
        pending.complete(response.id, outcome);
    }
    unknown_outcome()
}

/// Returns the error for a batch that may or may not have been applied.
fn unknown_outcome() -> NodeError {
    if mutant::is_enabled("unknown-outcome-reported-as-rejected") {
        return NodeError::NoLeader;
    }
    NodeError::LeaderChanged
}

/// Awaits `operation`. Returns `None` if the leader changes first.
async fn until_leader_changes<R: AsyncRuntime, F: Future + Unpin + Send>(
    core: &Core,
    leader: u64,
    mut operation: F,
) -> Option<F::Output> {
    loop {
        match future::select(operation, Box::pin(R::sleep(LEADER_POLL_INTERVAL))).await {
            Either::Left((output, _)) => return Some(output),
            Either::Right(((), _)) if core.leader() != Some(leader) => return None,
            Either::Right(((), rest)) => operation = rest,
        }
    }
}
