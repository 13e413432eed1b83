//! Forwards this member's proposals to the leader, over one ordered stream per term.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::mutant;
use prost::Message as _;
use tokio::sync::mpsc;

use super::Proposals;
use super::state::Attempt;
use crate::runtime::Runtime;
use crate::transport::{Peer, PeerError, RequestStream, Transport};

/// Sends attempts to the leader.
pub(crate) struct Forwarder {
    proposals: Arc<Proposals>,
    transport: Arc<dyn Transport>,
    runtime: Runtime,
    /// The requests of the current stream.
    requests: Option<mpsc::UnboundedSender<ForwardRequest>>,
}

impl Forwarder {
    pub(crate) fn new(
        proposals: Arc<Proposals>,
        transport: Arc<dyn Transport>,
        runtime: Runtime,
    ) -> Self {
        Self {
            proposals,
            transport,
            runtime,
            requests: None,
        }
    }

    pub(super) fn send(&mut self, leader: u64, stream: u64, attempt: &Attempt) {
        if stream == attempt.id {
            let (sender, mut requests) = mpsc::unbounded_channel();
            let requests = stream::poll_fn(move |context| requests.poll_recv(context)).boxed();
            let link = self.transport.peer_client(leader, "forward");
            self.runtime.spawn(run(
                self.proposals.clone(),
                link,
                (attempt.term, stream),
                requests,
            ));
            self.requests = Some(sender);
        }
        if let Some(requests) = &self.requests {
            // If the stream has just broken, this attempt is lost with the others on it.
            let _ = requests.send(ForwardRequest {
                id: attempt.id,
                commands: attempt.commands.encode_to_vec().into(),
                count: attempt.commands.commands.len() as u64,
                term: attempt.term,
                member_id: self.proposals.origin.member_id,
                boot_count: self.proposals.origin.boot_count,
            });
        }
    }
}

/// Runs a stream until it breaks or the leader changes. Dropping `link` then closes its connection.
async fn run(
    proposals: Arc<Proposals>,
    link: Arc<dyn Peer>,
    (term, stream): (u64, u64),
    requests: RequestStream<ForwardRequest>,
) {
    let receive = async {
        let mut responses = match link.forward(requests).await {
            Ok(responses) => responses,
            // Nothing was sent, or the leader rejected the stream.
            Err(PeerError::NotConnected(_) | PeerError::Rejected(_) | PeerError::Removed(_)) => {
                return Outcome::NoLeader;
            }
            Err(PeerError::Interrupted(_)) => return Outcome::Unknown,
        };
        while let Some(Ok(response)) = responses.next().await {
            // A leader with a newer version may send an outcome that this one does not know.
            let outcome = Outcome::try_from(response.outcome).unwrap_or(Outcome::Unknown);
            let now = proposals.clock.now();
            proposals.update(|state| state.resolve(response.id, Some(stream), outcome, now));
        }
        Outcome::Unknown
    };
    let outcome = match proposals
        .leadership
        .during(term, receive)
        .await
        .unwrap_or(Outcome::Unknown)
    {
        Outcome::Unknown if mutant::is_enabled("unknown-outcome-reported-as-rejected") => {
            Outcome::NoLeader
        }
        outcome => outcome,
    };
    let now = proposals.clock.now();
    if proposals.update(|state| state.stream_ended(stream, outcome, now))
        && outcome == Outcome::Unknown
    {
        proposals.leadership.forward_failed(term);
    }
}
