//! `HashKV` and `Hash`: 32-bit hashes of a member's data.

use holdfast_proto::etcd::etcdserverpb::{
    HashKvRequest, HashKvResponse, HashRequest, HashResponse,
};

use crate::grpc::{Status, status};
use crate::service::{Context, Reply, RequestSummary, Service, store_failure};

/// Handles `HashKV`. The hash equals the one that etcd computes for the same data.
pub(crate) async fn hash_kv(
    service: &Service,
    context: &Context,
    request: HashKvRequest,
) -> Result<Reply, Status> {
    let reader = service.store.reader().clone();
    let view = reader.view();
    let revision = view.revision;
    let hashed = service
        .hashes
        .run(context.client_remaining(), move |caller| {
            reader.hash_kv(&view, request.revision, &|| !caller.is_cancelled())
        })
        .await?;
    let hash = hashed
        .map_err(|error| store_failure(&service.store, &error))?
        .map_err(|rejection| Status::from(&rejection))?
        .ok_or(status::CANCELED)?;
    let response = HashKvResponse {
        header: Some(service.store.header(revision.max(hash.revision))),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.revision,
    };
    let reply = Reply::unary(&response);
    log_slow_hash(service, context, "HashKV", &reply);
    Ok(reply)
}

/// Handles `Hash`. The hash covers all replicated state, and is not comparable with etcd's.
pub(crate) async fn hash(
    service: &Service,
    context: &Context,
    _request: HashRequest,
) -> Result<Reply, Status> {
    let reader = service.store.reader().clone();
    let view = reader.view();
    let revision = view.revision;
    let hashed = service
        .hashes
        .run(context.client_remaining(), move |caller| {
            reader.hash_all(&view, &|| !caller.is_cancelled())
        })
        .await?;
    let hash = hashed
        .map_err(|error| store_failure(&service.store, &error))?
        .ok_or(status::CANCELED)?;
    let response = HashResponse {
        header: Some(service.store.header(revision)),
        hash,
    };
    let reply = Reply::unary(&response);
    log_slow_hash(service, context, "Hash", &reply);
    Ok(reply)
}

fn log_slow_hash(service: &Service, context: &Context, method: &'static str, reply: &Reply) {
    context.log_if_slow(service, method, None, reply.encoded_len(), || {
        RequestSummary {
            key: &[],
            range_end: &[],
            count: 0,
        }
    });
}
