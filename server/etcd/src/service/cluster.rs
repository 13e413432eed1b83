//! The Cluster service: lists and changes the members. Headers of this service carry no revision.

use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use holdfast_store::membership;

use super::error::Status;
use super::{Context, Outcome, Service};

/// Answers `MemberList`.
pub(super) async fn member_list(
    service: &Service,
    context: &Context,
    request: MemberListRequest,
) -> Result<Outcome, Status> {
    if request.linearizable {
        service.node.read_barrier(&context.call).await?;
    }
    let answer = MemberListResponse {
        header: Some(service.node.header(0)),
        members: service.member.members(),
    };
    Ok(Outcome::of_message(&answer))
}

/// Answers `MemberAdd`. The new member is started afterwards, and publishes its name then.
pub(super) async fn member_add(
    service: &Service,
    context: &Context,
    request: MemberAddRequest,
) -> Result<Outcome, Status> {
    let (member, members) = membership::add(
        &service.member,
        &context.call,
        &request.peer_urls,
        request.is_learner,
    )
    .await?;
    let answer = MemberAddResponse {
        members,
        member: Some(member),
        header: Some(service.node.header(0)),
    };
    Ok(Outcome::of_message(&answer))
}

/// Answers `MemberRemove`.
pub(super) async fn member_remove(
    service: &Service,
    context: &Context,
    request: MemberRemoveRequest,
) -> Result<Outcome, Status> {
    let answer = MemberRemoveResponse {
        members: membership::remove(&service.member, &context.call, request.id).await?,
        header: Some(service.node.header(0)),
    };
    Ok(Outcome::of_message(&answer))
}

/// Answers `MemberUpdate`. Invalid addresses are refused, as in `MemberAdd`; etcd accepts them, and its process ends.
pub(super) async fn member_update(
    service: &Service,
    context: &Context,
    request: MemberUpdateRequest,
) -> Result<Outcome, Status> {
    let answer = MemberUpdateResponse {
        members: membership::update(
            &service.member,
            &context.call,
            request.id,
            &request.peer_urls,
        )
        .await?,
        header: Some(service.node.header(0)),
    };
    Ok(Outcome::of_message(&answer))
}

/// Answers `MemberPromote`. The leader says how far the learner is.
pub(super) async fn member_promote(
    service: &Service,
    context: &Context,
    request: MemberPromoteRequest,
) -> Result<Outcome, Status> {
    let answer = MemberPromoteResponse {
        members: membership::promote(&service.member, &context.call, request.id).await?,
        header: Some(service.node.header(0)),
    };
    Ok(Outcome::of_message(&answer))
}
