//! The Lock service: the client whose key is the oldest under a name holds the lock.
//!
//! A key ends with its lease, so a lock never outlives its holder. But only the store knows whether a client still
//! holds the lock. So a client that writes under a lock compares the key's revision of creation in the same
//! transaction. That also fences off an old holder (docs/guarantees.md).

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use holdfast_proto::etcd::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use holdfast_store::watch::end_of_prefix;

use super::error::{self, Status};
use super::follow::{self, Inside};
use super::{Context, Outcome, Service};

/// Answers `Lock`, once the lock is held.
pub(super) async fn lock(
    service: &Service,
    context: &Context,
    request: LockRequest,
) -> Result<Outcome, Status> {
    let inside = Inside::new(service, context);
    let lease = inside.lease(service, request.lease).await?;
    let key: Bytes = follow::place(&request.name, lease).into();
    let own = || RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let prefix = follow::prefix(&request.name);
    // Every member applies this transaction, so it only counts the queue, which needs no scan.
    let count = || {
        follow::operation(Operation::RequestRange(RangeRequest {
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
    let entered = inside
        .txn(TxnRequest {
            compare: vec![follow::created_at(&key, 0)],
            success: vec![follow::operation(Operation::RequestPut(put)), count()],
            failure: vec![follow::operation(Operation::RequestRange(own())), count()],
        })
        .await?;
    let mut header = entered.header;
    let created = match follow::found(&entered, 0).first() {
        Some(before) if !entered.succeeded => before.create_revision,
        _ => header.map_or(0, |header| header.revision),
    };
    let place = Place {
        inside: inside.alone(),
        key: key.clone(),
        created,
        is_kept: false,
    };
    let queue = entered.responses.get(1).and_then(|op| op.response.as_ref());
    if !matches!(queue, Some(Response::ResponseRange(queue)) if queue.count == 1) {
        inside.wait_for_turn(&prefix, created).await?;
        // The lease may have ended meanwhile, and with it the key; and somebody may have made it again.
        let held = inside
            .txn(TxnRequest {
                compare: vec![follow::created_at(&key, created)],
                success: vec![follow::operation(Operation::RequestRange(own()))],
                failure: Vec::new(),
            })
            .await?;
        if !held.succeeded {
            place.keep();
            return Err(error::SESSION_EXPIRED);
        }
        header = held.header;
    }
    place.keep();
    Ok(Outcome::of_message(&LockResponse { header, key }))
}

/// Answers `Unlock`.
pub(super) async fn unlock(
    service: &Service,
    context: &Context,
    request: UnlockRequest,
) -> Result<Outcome, Status> {
    if request.key.is_empty() {
        return Err(error::inner(&error::EMPTY_KEY));
    }
    let delete = DeleteRangeRequest {
        key: request.key,
        ..DeleteRangeRequest::default()
    };
    let answer = Inside::new(service, context)
        .txn(TxnRequest {
            success: vec![follow::operation(Operation::RequestDeleteRange(delete))],
            ..TxnRequest::default()
        })
        .await?;
    let header = answer.header;
    Ok(Outcome::of_message(&UnlockResponse { header }))
}

/// A place in the queue for a lock. A call that stops waiting, also because its client is gone, leaves the queue.
struct Place {
    inside: Inside,
    key: Bytes,
    /// The revision at which the key was created.
    created: i64,
    is_kept: bool,
}

impl Place {
    fn keep(mut self) {
        self.is_kept = true;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let inside = self.inside.alone();
        let leave = follow::remove(&self.key, self.created);
        // The call is over, so nobody waits for this. If it fails, the key ends with its lease.
        tokio::spawn(async move {
            if let Err(error) = inside.txn(leave).await {
                tracing::debug!(
                    reason = error.text(),
                    "cannot remove the key of a client that no longer waits for the lock"
                );
            }
        });
    }
}
