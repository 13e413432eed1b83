//! Forwards this member's proposals to the leader, over one ordered stream per leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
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
    /// The sequence number of each batch's first command, or `None` once the stream has ended.
    sequences: Mutex<Option<Vec<u64>>>,
}

impl PendingBatches {
    /// Registers a batch before it is sent. Returns false if the stream has ended.
    fn register(&self, first: u64) -> bool {
        let mut sequences = self.sequences.lock();
        match &mut *sequences {
            Some(sequences) => {
                sequences.push(first);
                true
            }
            None => false,
        }
    }

    fn complete(&self, first: u64, outcome: Outcome) {
        {
            let mut sequences = self.sequences.lock();
            let Some(sequences) = &mut *sequences else {
                return;
            };
            let Some(position) = sequences.iter().position(|&sequence| sequence == first) else {
                return;
            };
            sequences.remove(position);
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
        self.core.proposals.release_inflight();
    }

    fn end(&self, error: &NodeError) {
        let sequences = self.sequences.lock().take();
        for first in sequences.into_iter().flatten() {
            self.core.fail(first, error);
            self.core.proposals.release_inflight();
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

    /// Sends a batch, whose sequence numbers start at `first`, to the leader. The batch counts as in flight.
    pub(super) fn send<R: AsyncRuntime>(
        &mut self,
        leader: u64,
        first: u64,
        commands: Bytes,
        count: u64,
    ) {
        let request = ForwardRequest {
            id: first,
            commands,
            count,
        };
        let is_usable = self
            .stream
            .as_ref()
            .is_some_and(|open| open.leader == leader && open.pending.register(first));
        if !is_usable {
            let open = self.open::<R>(leader);
            open.pending.register(first);
            self.stream = Some(open);
        }
        if let Some(open) = &self.stream {
            // If the stream has just ended, this batch is failed with the other pending ones.
            let _ = open.sender.send(request);
        }
    }

    fn open<R: AsyncRuntime>(&self, leader: u64) -> OpenStream {
        let (sender, mut receiver) = mpsc::unbounded_channel::<ForwardRequest>();
        let pending = Arc::new(PendingBatches {
            core: self.core.clone(),
            sequences: Mutex::new(Some(Vec::new())),
        });
        let requests = stream::poll_fn(move |context| receiver.poll_recv(context));
        let peer_client = self.transport.peer_client(leader, "forward");
        let (core, task_pending) = (self.core.clone(), pending.clone());
        drop(R::spawn(async move {
            let opened = peer_client.forward(Box::pin(requests));
            let error = receive_responses::<R>(&core, leader, opened, &task_pending).await;
            if error == NodeError::LeaderChanged
                && task_pending
                    .sequences
                    .lock()
                    .as_ref()
                    .is_some_and(|sequences| !sequences.is_empty())
            {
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
