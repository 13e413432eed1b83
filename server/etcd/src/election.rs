//! The Election service. The client with the oldest key under the election's name is the leader, and that key holds the
//! proclaimed value.
//!
//! To act as the leader, a client compares the key's create revision in the same transaction (docs/reference/guarantees.md).

use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::stream;
use holdfast_net::panics;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader, TxnRequest};
use holdfast_proto::etcd::mvccpb::KeyValue;
use holdfast_proto::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use holdfast_state::auth::Access;
use holdfast_store::watch::{KeyRange, end_of_prefix};
use tokio::sync::mpsc;

use crate::concurrency;
use crate::concurrency::{LocalClient, Watcher};
use crate::grpc::{Rpc, Status, codec, status};
use crate::service::{Context, Reply, Service};

/// The number of `Observe` responses buffered for a slow client.
const OBSERVE_BUFFER: usize = 16;

/// Handles `Campaign`. Responds once the caller is the leader.
pub(crate) async fn campaign(
    service: &Service,
    context: &Context,
    request: CampaignRequest,
) -> Result<Reply, Status> {
    let client = LocalClient::new(service, context);
    let lease = client.lease(service, request.lease).await?;
    let key: Bytes = concurrency::waiter_key(&request.name, lease).into();
    let put = PutRequest {
        key: key.clone(),
        value: request.value.clone(),
        lease,
        ..PutRequest::default()
    };
    let get_own_key = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let mut leader = LeaderKey {
        name: request.name.clone(),
        key: key.clone(),
        rev: 0,
        lease,
    };
    let mut candidacy = Candidacy {
        client: client.for_cleanup(),
        leader: None,
    };
    let enqueued = client
        .txn(TxnRequest {
            compare: vec![concurrency::created_at(&key, 0)],
            success: vec![concurrency::operation(Operation::RequestPut(put))],
            failure: vec![concurrency::operation(Operation::RequestRange(get_own_key))],
        })
        .await?;
    leader.rev = enqueued.header.map_or(0, |header| header.revision);
    if let Some(existing) = concurrency::range_result(&enqueued, 0).first() {
        leader.rev = existing.create_revision;
        candidacy.leader = Some(leader.clone());
        if existing.value != request.value {
            update_value(&client, &leader, request.value).await?;
        }
    }
    candidacy.leader = Some(leader.clone());
    client
        .wait_for_predecessors(&concurrency::prefix(&request.name), leader.rev)
        .await?;
    let held = client
        .txn(TxnRequest {
            compare: vec![concurrency::created_at(&leader.key, leader.rev)],
            ..TxnRequest::default()
        })
        .await?;
    candidacy.leader = None;
    if !held.succeeded {
        return Err(status::ELECTION_SESSION_EXPIRED);
    }
    Ok(Reply::unary(&CampaignResponse {
        header: enqueued.header,
        leader: Some(leader),
    }))
}

/// Handles `Proclaim`.
pub(crate) async fn proclaim(
    service: &Service,
    context: &Context,
    request: ProclaimRequest,
) -> Result<Reply, Status> {
    let leader = request.leader.ok_or(status::MISSING_LEADER_KEY)?;
    let client = LocalClient::new(service, context);
    let header = update_value(&client, &leader, request.value).await?;
    Ok(Reply::unary(&ProclaimResponse { header }))
}

/// Updates the leader's value, if it is still the leader.
async fn update_value(
    client: &LocalClient,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Status> {
    let put = PutRequest {
        key: leader.key.clone(),
        value,
        lease: leader.lease,
        ..PutRequest::default()
    };
    let response = client
        .txn(TxnRequest {
            compare: vec![concurrency::created_at(&leader.key, leader.rev)],
            success: vec![concurrency::operation(Operation::RequestPut(put))],
            failure: Vec::new(),
        })
        .await?;
    if response.succeeded {
        Ok(response.header)
    } else {
        Err(status::ELECTION_NOT_LEADER)
    }
}

/// Handles `Leader`.
pub(crate) async fn leader(
    service: &Service,
    context: &Context,
    request: LeaderRequest,
) -> Result<Reply, Status> {
    let client = LocalClient::new(service, context);
    let response = client
        .range(&concurrency::first_created(&concurrency::prefix(
            &request.name,
        )))
        .await?;
    let kv = response
        .kvs
        .into_iter()
        .next()
        .ok_or(status::ELECTION_NO_LEADER)?;
    Ok(Reply::unary(&LeaderResponse {
        header: response.header,
        kv: Some(kv),
    }))
}

/// Handles `Resign`. Has no effect if the caller is no longer the leader.
pub(crate) async fn resign(
    service: &Service,
    context: &Context,
    request: ResignRequest,
) -> Result<Reply, Status> {
    let leader = request.leader.ok_or(status::MISSING_LEADER_KEY)?;
    let client = LocalClient::new(service, context);
    let resigned = client
        .txn(concurrency::remove(&leader.key, leader.rev))
        .await?;
    let header = resigned.header;
    Ok(Reply::unary(&ResignResponse { header }))
}

/// A waiting candidate. Resigns on drop, that is, if the call fails or is canceled.
struct Candidacy {
    client: LocalClient,
    leader: Option<LeaderKey>,
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        let Some(leader) = self.leader.take() else {
            return;
        };
        let client = self.client.for_cleanup();
        // The call has ended, so this runs in the background. If it fails, the key expires with its lease.
        panics::spawn("election", async move {
            let resigned = client
                .txn(concurrency::remove(&leader.key, leader.rev))
                .await;
            if let Err(error) = resigned {
                tracing::debug!(
                    reason = error.message(),
                    "cannot remove the key of a candidate that has left the election"
                );
            }
        });
    }
}

/// Handles `Observe`: streams the values of the current leader and its successors.
pub(crate) async fn observe(
    service: &Service,
    context: &Context,
    request: LeaderRequest,
) -> Result<Reply, Status> {
    let client = LocalClient::new(service, context);
    let (updates, mut receiver) = mpsc::channel::<Update>(OBSERVE_BUFFER);
    let prefix = concurrency::prefix(&request.name);
    let method = service.method_metrics(Rpc::Observe);
    // As in etcd, a caller without read permission gets an empty stream.
    let end = end_of_prefix(&prefix);
    context.guard.check_read(&prefix, &end)?;
    let access = Access::Read(&prefix, &end);
    if service.store.authorize(&context.ctx, access).await.is_err() {
        return Ok(Reply::streaming(method, stream::empty()));
    }
    // The task exits when the call ends and drops the receiver.
    panics::spawn("election", async move {
        let result = tokio::select! {
            result = send_updates(&client, &prefix, &updates) => result,
            () = updates.closed() => return,
        };
        if let Err(status) = result {
            let _ = updates.send(Err(status)).await;
        }
    });
    let (guard, guarded) = (context.guard.clone(), concurrency::prefix(&request.name));
    let messages = stream::poll_fn(move |context| {
        let updates = ready!(receiver.poll_recv(context)).unwrap_or(Err(status::STOPPED));
        // The guard may have become active since the stream was opened.
        let updates = guard.check_read(&guarded, &end).and(updates);
        Poll::Ready(Some(updates.map(|response| codec::frame(&response))))
    });
    Ok(Reply::streaming(method, messages))
}

type Update = Result<LeaderResponse, Status>;

/// Sends the values of each successive leader.
async fn send_updates(
    client: &LocalClient,
    prefix: &[u8],
    updates: &mpsc::Sender<Update>,
) -> Result<(), Status> {
    let end = end_of_prefix(prefix);
    loop {
        let response = client.range(&concurrency::first_created(prefix)).await?;
        let mut header = response.header.unwrap_or_default();
        let kv = match response.kvs.into_iter().next() {
            Some(kv) => kv,
            None => {
                let range = KeyRange::new(prefix, &end);
                let mut watcher = Watcher::new(client, range, header.revision + 1);
                let Some((batch, kv)) = first_put(client, &mut watcher).await? else {
                    continue;
                };
                header = ResponseHeader {
                    revision: kv.mod_revision,
                    ..batch
                };
                kv
            }
        };
        let range = KeyRange::new(&kv.key, &[]);
        let from = header.revision + 1;
        send(updates, header, kv).await?;
        let mut watcher = Watcher::new(client, range, from);
        'leader: while let Some(batch) = client.with_deadline(watcher.next()).await?? {
            for event in batch.events {
                if concurrency::is_delete(&event) {
                    break 'leader;
                }
                if let Some(kv) = event.kv {
                    send(updates, batch.header, kv).await?;
                }
            }
        }
    }
}

async fn send(
    updates: &mpsc::Sender<Update>,
    header: ResponseHeader,
    kv: KeyValue,
) -> Result<(), Status> {
    let response = LeaderResponse {
        header: Some(header),
        kv: Some(kv),
    };
    updates
        .send(Ok(response))
        .await
        .map_err(|_| status::CANCELED)
}

/// Returns the first put event, or `None` if a compaction canceled the watcher.
async fn first_put(
    client: &LocalClient,
    watcher: &mut Watcher,
) -> Result<Option<(ResponseHeader, KeyValue)>, Status> {
    while let Some(batch) = client.with_deadline(watcher.next()).await?? {
        let mut puts = batch
            .events
            .into_iter()
            .filter(|event| !concurrency::is_delete(event));
        if let Some(kv) = puts.next().and_then(|event| event.kv) {
            return Ok(Some((batch.header, kv)));
        }
    }
    Ok(None)
}
