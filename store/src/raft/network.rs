//! Implements openraft's network traits on a peer transport.

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{self, Either};
use futures_util::{Stream, StreamExt as _, stream};
use holdfast_proto::peer::Vote;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{AsyncRuntime, OptionalSend};

use super::state_machine::SnapshotHandle;
use super::types::Types;
use super::wire;
use crate::storage::peer_progress::PeerProgressStore;
use crate::transport::{Peer as PeerLink, PeerError, Transport};

/// The stream is reopened if a connected follower does not respond for this long, for example because its disk hangs.
/// Until then the leader retains the log for it.
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The backoff after a failed snapshot. It doubles each time, because each attempt creates files. It starts short,
/// because a member that is starting rejects snapshots.
const INITIAL_SNAPSHOT_BACKOFF: Duration = Duration::from_millis(200);
const MAX_SNAPSHOT_BACKOFF: Duration = Duration::from_secs(10);

/// The delay before a failed RPC is retried.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Is told how Raft's RPCs end.
pub(crate) trait LinkObserver: Send + Sync {
    /// A replication stream to a follower broke, or failed to open.
    fn replication_failed(&self, follower: u64);

    /// A voter has granted its vote in `term`, or will not.
    fn vote_received(&self, term: u64, voter: u64, is_granted: bool);
}

/// Sends snapshots to the members that need purged entries.
pub(crate) trait SnapshotSender: Send + Sync {
    /// Returns the receiver's vote once it has installed the snapshot, or `None` if this leader is deposed.
    fn send(
        &self,
        to: u64,
        vote: Vote,
        snapshot: SnapshotHandle,
    ) -> BoxFuture<'_, Result<Option<Vote>, PeerError>>;
}

/// Creates openraft's network clients.
pub(crate) struct NetworkFactory {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) peer_progress: Arc<PeerProgressStore>,
    pub(crate) snapshots: Arc<dyn SnapshotSender>,
    pub(crate) observer: Arc<dyn LinkObserver>,
}

/// A client for one peer. openraft creates one for replication, one for heartbeats, and one for each vote.
pub(crate) struct Peer {
    transport: Arc<dyn Transport>,
    peer_progress: Arc<PeerProgressStore>,
    snapshots: Arc<dyn SnapshotSender>,
    observer: Arc<dyn LinkObserver>,
    to: u64,
    /// The link for streams, created when the first one is opened.
    stream_link: Option<Arc<dyn PeerLink>>,
    snapshot_backoff: Duration,
}

impl<R: AsyncRuntime> RaftNetworkFactory<Types<R>> for NetworkFactory {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer {
            transport: self.transport.clone(),
            peer_progress: self.peer_progress.clone(),
            snapshots: self.snapshots.clone(),
            observer: self.observer.clone(),
            to: target,
            stream_link: None,
            snapshot_backoff: INITIAL_SNAPSHOT_BACKOFF,
        }
    }
}

fn rpc_error<R: AsyncRuntime>(error: impl std::error::Error + 'static) -> RPCError<Types<R>> {
    Unreachable::from_string(error.to_string()).into()
}

fn peer_error<R: AsyncRuntime>(error: PeerError) -> RPCError<Types<R>> {
    match error {
        PeerError::Interrupted(message) => NetworkError::from_string(message).into(),
        other => rpc_error(other),
    }
}

fn timed_out<R: AsyncRuntime>() -> RPCError<Types<R>> {
    NetworkError::from_string("the request timed out".to_owned()).into()
}

impl Peer {
    fn stream_link(&mut self) -> &Arc<dyn PeerLink> {
        self.stream_link
            .get_or_insert_with(|| self.transport.peer_client(self.to, "log"))
    }
}

/// A member reported that it lacks an entry that it has acknowledged.
#[derive(Debug, thiserror::Error)]
#[error(
    "member {member:x} does not have entry {index}, which it has acknowledged: its data directory was lost"
)]
struct LostEntry {
    member: u64,
    index: u64,
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for Peer {
    type SnapshotData = SnapshotHandle;

    /// Unused, because all appends are streamed.
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<Types<R>>,
        _: RPCOption,
    ) -> Result<AppendResult<Types<R>>, RPCError<Types<R>>> {
        Err(Unreachable::from_string("only streamed appends are supported".to_owned()).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<Types<R>>, RPCError<Types<R>>>>,
            RPCError<Types<R>>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types<R>>> + OptionalSend + Unpin + 'static,
    {
        let peer_client = self.stream_link().clone();
        let (peer_progress, to) = (self.peer_progress.clone(), self.to);
        let observer = self.observer.clone();
        Box::pin(async move {
            // The number of requests that await a response.
            let inflight = Arc::new(AtomicUsize::new(0));
            let sending = inflight.clone();
            // All requests of a stream have the same leader and term.
            let leader = Arc::new(OnceLock::new());
            let leader_slot = leader.clone();
            let requests = input.map(move |request: AppendEntriesRequest<Types<R>>| {
                leader_slot.get_or_init(|| wire::Recipient::from_own_vote(&request.vote));
                sending.fetch_add(1, Ordering::Relaxed);
                wire::append_request(request)
            });
            let opened = peer_client.append(Box::pin(requests));
            // Without the box, Rust 1.91 cannot prove that this future is `Send`.
            let opened: BoxFuture<'_, _> = Box::pin(R::timeout(STREAM_IDLE_TIMEOUT, opened));
            let responses = match opened.await.map_err(|_| timed_out())? {
                Ok(responses) => responses,
                Err(error) => {
                    observer.replication_failed(to);
                    return Err(peer_error(error));
                }
            };
            let results = stream::unfold(responses, move |mut responses| {
                let (inflight, peer_progress) = (inflight.clone(), peer_progress.clone());
                let (leader, observer) = (leader.clone(), observer.clone());
                async move {
                    loop {
                        let response = R::timeout(STREAM_IDLE_TIMEOUT, responses.next()).await;
                        // No response can arrive before the first request is sent.
                        let recipient = leader.get().copied().unwrap_or_default();
                        let result = match response {
                            Ok(response) => match response? {
                                Ok(response) => {
                                    wire::append_result(response, recipient).map_err(rpc_error)
                                }
                                Err(error) => {
                                    observer.replication_failed(to);
                                    Err(peer_error(error))
                                }
                            },
                            Err(_) if inflight.load(Ordering::Relaxed) == 0 => continue,
                            Err(_) => Err(timed_out()),
                        };
                        let result = match result {
                            // openraft relies on acknowledged entries, so it must not see a conflict at one of them.
                            Ok(Err(AppendError::Conflict {
                                log_id: missing, ..
                            })) if peer_progress.has_acknowledged(
                                to,
                                recipient.term,
                                missing.index,
                            ) =>
                            {
                                Err(rpc_error(LostEntry {
                                    member: to,
                                    index: missing.index,
                                }))
                            }
                            result => result,
                        };
                        inflight.fetch_sub(1, Ordering::Relaxed);
                        if let Ok(Ok(Some(last))) = &result {
                            peer_progress.record_ack(to, recipient.term, wire::log_id(last));
                        }
                        return Some((result, responses));
                    }
                }
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    /// There is no timeout, so that a vote counts however slow the voter's disk is.
    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let response = self
            .transport
            .control(self.to)
            .vote(wire::vote_request(&request))
            .await;
        let (term, is_granted) = (
            request.vote.leader_id.term,
            response.as_ref().is_ok_and(|response| response.is_granted),
        );
        self.observer.vote_received(term, self.to, is_granted);
        if is_granted {
            self.peer_progress.record_vote(self.to, term);
            // Persist the vote before it is counted. If that fails on a full disk, the election must still proceed.
            let _ = self.peer_progress.flush().await;
        }
        wire::raft_vote_response(
            response.map_err(peer_error)?,
            wire::Recipient::from_own_vote(&request.vote),
        )
        .map_err(rpc_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types<R>>,
        snapshot: SnapshotOf<Types<R>, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types<R>>, StreamingError<Types<R>>> {
        let recipient = wire::Recipient::from_own_vote(&vote);
        let snapshots = self.snapshots.clone();
        let sending = snapshots.send(self.to, wire::vote(&vote), snapshot.snapshot);
        match future::select(sending, Box::pin(cancel)).await {
            Either::Left((Ok(Some(vote)), _)) => match wire::validate_vote(Some(vote), recipient) {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => Err(rpc_error::<R>(error).into()),
            },
            Either::Left((Ok(None), _)) => Err(Unreachable::from_string(
                "another leader has replaced this one".to_owned(),
            )
            .into()),
            Either::Left((Err(error), cancel)) => {
                tracing::warn!(
                    member = format!("{:x}", self.to),
                    %error,
                    "failed to send a snapshot; will retry"
                );
                let backoff = self.snapshot_backoff;
                // Do not back off further for an unreachable member: it may return at any time, and the connection
                // attempts have already taken seconds.
                if matches!(error, PeerError::Rejected(_)) {
                    self.snapshot_backoff = (2 * backoff).min(MAX_SNAPSHOT_BACKOFF);
                }
                if let Either::Right((closed, _)) =
                    future::select(Box::pin(R::sleep(backoff)), cancel).await
                {
                    return Err(StreamingError::Closed(closed));
                }
                Err(peer_error::<R>(error).into())
            }
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        let rpc = self
            .transport
            .control(self.to)
            .transfer_leader(wire::transfer_request(&request));
        let response = rpc.await.map_err(peer_error)?;
        if response.rejection_reason.is_empty() {
            Ok(Ok(()))
        } else {
            Err(Unreachable::from_string(response.rejection_reason).into())
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_DELAY)))
    }
}
