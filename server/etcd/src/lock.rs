//! The Lock service. The client with the oldest key under the lock's name holds the lock.
//!
//! A key expires with its lease, so a lock never outlives its holder. However, only the store knows whether a client
//! still holds the lock. A client that writes under a lock therefore compares the key's create revision in the same
//! transaction, which also fences off previous holders (docs/reference/guarantees.md).

use bytes::Bytes;
use holdfast_net::panics;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use holdfast_proto::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use holdfast_store::watch::end_of_prefix;

use crate::concurrency;
use crate::concurrency::LocalClient;
use crate::grpc::{Status, status};
use crate::service::{Context, Reply, Service};

/// Handles `Lock`. Responds once the lock is acquired.
pub(crate) async fn lock(
    service: &Service,
    context: &Context,
    request: LockRequest,
) -> Result<Reply, Status> {
    let client = LocalClient::new(service, context);
    let lease = client.lease(service, request.lease).await?;
    let key: Bytes = concurrency::waiter_key(&request.name, lease).into();
    let get_own_key = || RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let prefix = concurrency::prefix(&request.name);
    // Every member applies this transaction, so it only counts the waiters, which needs no scan.
    let count = || {
        concurrency::operation(Operation::RequestRange(RangeRequest {
            key: prefix.clone().into(),
            range_end: end_of_prefix(&prefix).into(),
            count_only: true,
            ..RangeRequest::default()
        }))
    };
    let put = PutRequest {
        key: key.clone(),
        lease,
        ..PutRequest::default()
    };
    let enqueued = client
        .txn(TxnRequest {
            compare: vec![concurrency::created_at(&key, 0)],
            success: vec![concurrency::operation(Operation::RequestPut(put)), count()],
            failure: vec![
                concurrency::operation(Operation::RequestRange(get_own_key())),
                count(),
            ],
        })
        .await?;
    let mut header = enqueued.header;
    let created = match concurrency::range_result(&enqueued, 0).first() {
        Some(existing) if !enqueued.succeeded => existing.create_revision,
        _ => header.map_or(0, |header| header.revision),
    };
    let waiter = Waiter {
        client: client.for_cleanup(),
        key: key.clone(),
        created,
        keeps_key: false,
    };
    let queue = enqueued
        .responses
        .get(1)
        .and_then(|op| op.response.as_ref());
    if !matches!(queue, Some(Response::ResponseRange(queue)) if queue.count == 1) {
        client.wait_for_predecessors(&prefix, created).await?;
        // The lease may have expired in the meantime, deleting the key, and the key may have been recreated.
        let held = client
            .txn(TxnRequest {
                compare: vec![concurrency::created_at(&key, created)],
                success: vec![concurrency::operation(Operation::RequestRange(
                    get_own_key(),
                ))],
                failure: Vec::new(),
            })
            .await?;
        if !held.succeeded {
            waiter.keep();
            return Err(status::SESSION_EXPIRED);
        }
        header = held.header;
    }
    waiter.keep();
    Ok(Reply::unary(&LockResponse { header, key }))
}

/// Handles `Unlock`.
pub(crate) async fn unlock(
    service: &Service,
    context: &Context,
    request: UnlockRequest,
) -> Result<Reply, Status> {
    if request.key.is_empty() {
        return Err(status::as_unknown(&status::EMPTY_KEY));
    }
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    let response = LocalClient::new(service, context)
        .txn(TxnRequest {
            success: vec![concurrency::operation(Operation::RequestDeleteRange(
                delete,
            ))],
            ..TxnRequest::default()
        })
        .await?;
    let header = response.header;
    Ok(Reply::unary(&UnlockResponse { header }))
}

/// An entry in a lock's wait queue. Deletes its key on drop, that is, if the call fails or is canceled.
struct Waiter {
    client: LocalClient,
    key: Bytes,
    /// The revision at which the key was created.
    created: i64,
    keeps_key: bool,
}

impl Waiter {
    fn keep(mut self) {
        self.keeps_key = true;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if self.keeps_key {
            return;
        }
        let client = self.client.for_cleanup();
        let delete = concurrency::remove(&self.key, self.created);
        // The call has ended, so this runs in the background. If it fails, the key expires with its lease.
        panics::spawn("lock", async move {
            if let Err(error) = client.txn(delete).await {
                tracing::debug!(
                    reason = error.message(),
                    "cannot remove the key of a client that no longer waits for the lock"
                );
            }
        });
    }
}
