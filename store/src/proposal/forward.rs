//! Forwards this member's proposals to the leader, over one ordered stream per leader.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use holdfast_net::BoxFuture;
use holdfast_proto::command::Batch;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_proto::peer::{ForwardRequest, ForwardResponse};
use holdfast_state::mutant;
use prost::Message as _;
use tokio::sync::mpsc;

use super::Proposals;
use super::state::Attempt;
use crate::leadership::{Connectivity, Leadership};
use crate::runtime::Runtime;
use crate::transport::{PeerError, ResponseStream, Transport};

/// How often to check whether the leader has changed.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

type Opening = BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>>;

/// Sends attempts to the leader.
pub(crate) struct Forwarder {
    transport: Arc<dyn Transport>,
    receiver: Receiver,
    /// The requests of the current stream.
    requests: Option<mpsc::UnboundedSender<ForwardRequest>>,
}

/// Receives the leader's responses.
#[derive(Clone)]
struct Receiver {
    proposals: Arc<Proposals>,
    leadership: Arc<Leadership>,
    connectivity: Arc<Connectivity>,
    runtime: Runtime,
}

impl Forwarder {
    pub(crate) fn new(
        proposals: Arc<Proposals>,
        leadership: Arc<Leadership>,
        connectivity: Arc<Connectivity>,
        transport: Arc<dyn Transport>,
        runtime: Runtime,
    ) -> Self {
        Self {
            transport,
            receiver: Receiver {
                proposals,
                leadership,
                connectivity,
                runtime,
            },
            requests: None,
        }
    }

    pub(super) fn send(&mut self, leader: u64, attempt: Attempt) {
        let Attempt {
            id,
            commands,
            stream,
            ..
        } = attempt;
        if stream == Some(id) {
            let (sender, mut requests) = mpsc::unbounded_channel();
            let requests = stream::poll_fn(move |context| requests.poll_recv(context));
            let link = self.transport.peer_client(leader, "forward");
            let opening = Box::pin(link.forward(Box::pin(requests)));
            let receiving = self.receiver.clone().run(leader, id, opening);
            self.receiver.runtime.spawn(async move {
                receiving.await;
                // Dropping the link closes its connection.
                drop(link);
            });
            self.requests = Some(sender);
        }
        let count = commands.len() as u64;
        let commands = Batch {
            commands,
            ..Batch::default()
        }
        .encode_to_vec()
        .into();
        if let Some(requests) = &self.requests {
            // If the stream has just broken, this attempt fails with the others on it.
            let _ = requests.send(ForwardRequest {
                id,
                commands,
                count,
            });
        }
    }
}

impl Receiver {
    async fn run(self, leader: u64, stream: u64, opening: Opening) {
        let outcome = match self.receive(leader, stream, opening).await {
            Outcome::Unknown if mutant::is_enabled("unknown-outcome-reported-as-rejected") => {
                Outcome::NoLeader
            }
            outcome => outcome,
        };
        let now = self.runtime.now();
        let has_failed = self
            .proposals
            .update(|state| state.stream_ended(stream, outcome, now));
        if has_failed && outcome == Outcome::Unknown {
            self.connectivity.forward_failed(leader);
        }
    }

    /// Receives responses until the stream breaks or the leader changes. Returns the outcome of the other attempts.
    async fn receive(&self, leader: u64, stream: u64, opening: Opening) -> Outcome {
        let mut responses = match self.while_leading(leader, opening).await {
            Some(Ok(responses)) => responses,
            // Nothing was sent, or the leader rejected the stream.
            Some(Err(
                PeerError::NotConnected(_) | PeerError::Rejected(_) | PeerError::Removed(_),
            )) => {
                return Outcome::NoLeader;
            }
            Some(Err(PeerError::Interrupted(_))) | None => return Outcome::Unknown,
        };
        while let Some(Some(Ok(response))) = self.while_leading(leader, responses.next()).await {
            // A leader with a newer version may send an outcome that this one does not know.
            let outcome = Outcome::try_from(response.outcome).unwrap_or(Outcome::Unknown);
            let now = self.runtime.now();
            self.proposals
                .update(|state| state.resolve(response.id, Some(stream), outcome, now));
        }
        Outcome::Unknown
    }

    /// Awaits `operation`. Returns `None` if the leader changes first.
    async fn while_leading<F: Future + Unpin>(
        &self,
        leader: u64,
        mut operation: F,
    ) -> Option<F::Output> {
        loop {
            let output = self
                .runtime
                .timeout(LEADER_POLL_INTERVAL, &mut operation)
                .await;
            if output.is_some() || self.leadership.leader() != Some(leader) {
                return output;
            }
        }
    }
}
