//! The Cluster service: lists and changes members. Its response headers carry no revision.

use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};

use crate::grpc::Status;
use crate::service::{Context, Reply, Service};

/// Handles `MemberList`.
pub(crate) async fn member_list(
    service: &Service,
    context: &Context,
    request: MemberListRequest,
) -> Result<Reply, Status> {
    if request.linearizable {
        service.store.read_barrier(&context.ctx).await?;
    }
    let response = MemberListResponse {
        header: Some(service.store.header(0)),
        members: service.store.members(),
    };
    Ok(Reply::unary(&response))
}

/// Handles `MemberAdd`. The new member publishes its name later, when it starts.
pub(crate) async fn member_add(
    service: &Service,
    context: &Context,
    request: MemberAddRequest,
) -> Result<Reply, Status> {
    let (member, members) = service
        .store
        .add_member(&context.ctx, &request.peer_urls, request.is_learner)
        .await?;
    let response = MemberAddResponse {
        members,
        member: Some(member),
        header: Some(service.store.header(0)),
    };
    Ok(Reply::unary(&response))
}

/// Handles `MemberRemove`.
pub(crate) async fn member_remove(
    service: &Service,
    context: &Context,
    request: MemberRemoveRequest,
) -> Result<Reply, Status> {
    let response = MemberRemoveResponse {
        members: service
            .store
            .remove_member(&context.ctx, request.id)
            .await?,
        header: Some(service.store.header(0)),
    };
    Ok(Reply::unary(&response))
}

/// Handles `MemberUpdate`. Invalid URLs are rejected, as in `MemberAdd`; etcd accepts them and then crashes.
pub(crate) async fn member_update(
    service: &Service,
    context: &Context,
    request: MemberUpdateRequest,
) -> Result<Reply, Status> {
    let response = MemberUpdateResponse {
        members: service
            .store
            .update_member(&context.ctx, request.id, &request.peer_urls)
            .await?,
        header: Some(service.store.header(0)),
    };
    Ok(Reply::unary(&response))
}

/// Handles `MemberPromote`. The leader reports the learner's progress.
pub(crate) async fn member_promote(
    service: &Service,
    context: &Context,
    request: MemberPromoteRequest,
) -> Result<Reply, Status> {
    let response = MemberPromoteResponse {
        members: service
            .store
            .promote_member(&context.ctx, request.id)
            .await?,
        header: Some(service.store.header(0)),
    };
    Ok(Reply::unary(&response))
}
