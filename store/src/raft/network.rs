//! openraft's way to the other members, over any transport of the peer protocol.

use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{self, Either};
use futures_util::{Stream, StreamExt as _, stream};
use holdfast_state::Reader;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError,
    StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{AsyncRuntime, OptionalSend};

use super::connectivity::Connectivity;
use super::inflight::OnItsWay;
use super::state_machine::SnapshotHandle;
use super::types::Types;
use super::{snapshot_sender, wire};
use crate::storage::peer_progress::Memory;
use crate::transport::{LinkError, Peer as Link, Transport};

/// Opening a stream may take at least this long, even if a heartbeat may not.
const LEAST_PATIENCE: Duration = Duration::from_secs(1);

/// If a connected follower answers no request for this long, because its disk hangs, its stream is opened anew. Until
/// then the leader's log is kept for it.
const SILENCE: Duration = Duration::from_secs(30);

/// Pause after a snapshot that was not installed. It doubles each time, because each try creates files. The first one is
/// short: a member that is starting refuses snapshots.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);
const MAX_SNAPSHOT_PAUSE: Duration = Duration::from_secs(10);

/// After a failure, the next try comes this much later.
const PAUSE: Duration = Duration::from_millis(50);

/// Makes links to peers.
pub(super) struct Peers {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) memory: Arc<Memory>,
    pub(super) reader: Reader,
    pub(super) connectivity: Arc<Connectivity>,
}

/// A link to one peer. openraft takes one for entries, one for heartbeats, and one for each vote.
pub(super) struct Peer {
    transport: Arc<dyn Transport>,
    memory: Arc<Memory>,
    reader: Reader,
    connectivity: Arc<Connectivity>,
    to: u64,
    /// The link for streams; made when the first one is opened.
    own: Option<Arc<dyn Link>>,
    snapshot_pause: Duration,
}

impl<R: AsyncRuntime> RaftNetworkFactory<Types<R>> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &openraft::impls::EmptyNode) -> Peer {
        Peer {
            transport: self.transport.clone(),
            memory: self.memory.clone(),
            reader: self.reader.clone(),
            connectivity: self.connectivity.clone(),
            to: target,
            own: None,
            snapshot_pause: SNAPSHOT_PAUSE,
        }
    }
}

fn rpc_error<R: AsyncRuntime>(error: impl std::error::Error + 'static) -> RPCError<Types<R>> {
    Unreachable::from_string(error.to_string()).into()
}

fn link_error<R: AsyncRuntime>(error: LinkError) -> RPCError<Types<R>> {
    match error {
        LinkError::Broken(text) => NetworkError::from_string(text).into(),
        other => rpc_error(other),
    }
}

fn too_late<R: AsyncRuntime>() -> RPCError<Types<R>> {
    NetworkError::from_string("no answer in time".to_owned()).into()
}

impl Peer {
    fn own(&mut self) -> &Arc<dyn Link> {
        self.own
            .get_or_insert_with(|| self.transport.link(self.to, "log"))
    }
}

/// A member said that it does not have an entry that it has acknowledged.
#[derive(Debug, thiserror::Error)]
#[error(
    "member {member:x} does not have entry {index}, which it has acknowledged: its data folder was lost"
)]
struct LostEntry {
    member: u64,
    index: u64,
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for Peer {
    type SnapshotData = SnapshotHandle;

    /// Not used: everything goes through streams.
    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<Types<R>>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types<R>>, RPCError<Types<R>>> {
        Err(Unreachable::from_string("entries go through streams".to_owned()).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<Types<R>>, RPCError<Types<R>>>>,
            RPCError<Types<R>>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types<R>>> + OptionalSend + Unpin + 'static,
    {
        let link = self.own().clone();
        let (memory, to) = (self.memory.clone(), self.to);
        let connectivity = self.connectivity.clone();
        Box::pin(async move {
            if connectivity.is_paused() {
                R::sleep(PAUSE).await;
                return Err(
                    Unreachable::from_string("this leader is stepping down".to_owned()).into(),
                );
            }
            let pause = connectivity.clone();
            let input = input.take_while(move |_| future::ready(!pause.is_paused()));
            let on_its_way = Arc::<OnItsWay>::default();
            let sending = on_its_way.clone();
            // All requests of a stream have the same leader and term.
            let leader = Arc::new(OnceLock::new());
            let asking = leader.clone();
            let requests = input.map(move |request: AppendEntriesRequest<Types<R>>| {
                asking.get_or_init(|| wire::Here::asking(&request.vote));
                let last = request.entries.last().map(|entry| entry.log_id);
                sending.sent(request.prev_log_id, last.or(request.prev_log_id));
                wire::append_request(request)
            });
            let opened = link.append(Box::pin(requests));
            let patience = option.hard_ttl().max(LEAST_PATIENCE);
            let answers = match R::timeout(patience, opened).await.map_err(|_| too_late())? {
                Ok(answers) => answers,
                Err(error) => {
                    connectivity.replication_failed(to);
                    // openraft pauses only before it sends a request, and a stream that did not open asks for none.
                    R::sleep(PAUSE).await;
                    return Err(link_error(error));
                }
            };
            let results = stream::unfold(answers, move |mut answers| {
                let (on_its_way, memory) = (on_its_way.clone(), memory.clone());
                let (leader, connectivity) = (leader.clone(), connectivity.clone());
                async move {
                    loop {
                        let answer = R::timeout(SILENCE, answers.next()).await;
                        // There is no answer before the first request.
                        let here = leader.get().copied().unwrap_or_default();
                        let result = match answer {
                            Ok(answer) => match answer? {
                                Ok(reply) => wire::append_result(reply, here).map_err(rpc_error),
                                Err(error) => {
                                    connectivity.replication_failed(to);
                                    Err(link_error(error))
                                }
                            },
                            Err(_) if on_its_way.is_empty() => continue,
                            Err(_) => Err(too_late()),
                        };
                        let result = match result {
                            // Consensus relies on acknowledged entries, and must not hear that one is gone.
                            Ok(Err(StreamAppendError::Conflict(missing)))
                                if memory.has_acknowledged(to, here.term, missing.index) =>
                            {
                                Err(rpc_error(LostEntry {
                                    member: to,
                                    index: missing.index,
                                }))
                            }
                            result => result,
                        };
                        let is_told = match &result {
                            Ok(Ok(matched)) => {
                                if let Some(last) = matched {
                                    let last = wire::log_id(last);
                                    memory.acknowledged(to, here.term, last);
                                }
                                on_its_way.answered(matched)
                            }
                            _ => true,
                        };
                        if is_told {
                            return Some((result, answers));
                        }
                    }
                }
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let asked = self
            .transport
            .control(self.to)
            .vote(wire::vote_request(&request, false));
        let reply = R::timeout(option.hard_ttl(), asked)
            .await
            .map_err(|_| too_late())?
            .map_err(link_error)?;
        if reply.is_granted {
            self.memory.voted(self.to, request.vote.leader_id.term);
            // Save the vote before it counts. If that fails on a full disk, the cluster must go on anyway.
            let _ = self.memory.saved().await;
        }
        wire::vote_response(reply, wire::Here::asking(&request.vote)).map_err(rpc_error)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let asked = self
            .transport
            .control(self.to)
            .vote(wire::vote_request(&request, true));
        let reply = R::timeout(option.hard_ttl(), asked)
            .await
            .map_err(|_| too_late())?
            .map_err(link_error)?;
        wire::vote_response(reply, wire::Here::asking(&request.vote)).map_err(rpc_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types<R>>,
        snapshot: SnapshotOf<Types<R>, SnapshotHandle>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types<R>>, StreamingError<Types<R>>> {
        let link = self.transport.link(self.to, "snapshot");
        let here = wire::Here::asking(&vote);
        let state = (snapshot.snapshot, &self.reader);
        let sending = snapshot_sender::send::<R>(&*link, self.to, wire::vote(&vote), state);
        match future::select(Box::pin(sending), Box::pin(cancel)).await {
            Either::Left((Ok(Some(vote)), _)) => match wire::ballot(Some(vote), here) {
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
                    "cannot send the state to a member that is far behind; will retry"
                );
                let pause = self.snapshot_pause;
                // A member that was away may come back at any time, and the tries to connect have taken seconds.
                if matches!(error, LinkError::Refused(_)) {
                    self.snapshot_pause = (2 * pause).min(MAX_SNAPSHOT_PAUSE);
                }
                if let Either::Right((closed, _)) =
                    future::select(Box::pin(R::sleep(pause)), cancel).await
                {
                    return Err(StreamingError::Closed(closed));
                }
                Err(link_error::<R>(error).into())
            }
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        let asked = self
            .transport
            .control(self.to)
            .transfer_leader(wire::transfer_request(&request));
        let patience = option.hard_ttl().max(LEAST_PATIENCE);
        let reply = R::timeout(patience, asked)
            .await
            .map_err(|_| too_late())?
            .map_err(link_error)?;
        if reply.refusal.is_empty() {
            Ok(Ok(()))
        } else {
            Err(Unreachable::from_string(reply.refusal).into())
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(PAUSE)))
    }
}
