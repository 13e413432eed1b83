//! Passes each gRPC call to the handler of its method.
//!
//! Dispatch is a single match on the RPC. A unary call is read, handled and encoded in the task of its stream. There is
//! no middleware, and only rare calls are boxed.

use holdfast_net::body::Body;
use holdfast_net::listener::Peer;
use http::{Method, Request, Response};

use crate::grpc::{GrpcBody, Rpc, codec, status};
use crate::service::Service;
use crate::{auth, cluster, election, health, kv, lease, lock, maintenance, watch};

/// The RPCs that a learner serves. Reads must be serializable.
const LEARNER_RPCS: [Rpc; 6] = [
    Rpc::Range,
    Rpc::RangeStream,
    Rpc::Status,
    Rpc::Snapshot,
    Rpc::HealthCheck,
    Rpc::HealthWatch,
];

/// The RPCs that a member serves before it has caught up with a quorum.
const STARTING_RPCS: [Rpc; 5] = [
    Rpc::Status,
    Rpc::MemberList,
    Rpc::Snapshot,
    Rpc::HealthCheck,
    Rpc::HealthWatch,
];

/// Serves a call from a gRPC client or from the JSON gateway.
pub(crate) async fn dispatch(
    service: &Service,
    peer: &Peer,
    request: Request<GrpcBody>,
) -> Response<Body> {
    if request.method() != Method::POST {
        let mut response = Response::new(Body::Empty);
        *response.status_mut() = http::StatusCode::METHOD_NOT_ALLOWED;
        return response;
    }
    let path = request.uri().path();
    let rpc = Rpc::find(path);
    if service.store.is_learner() && !rpc.is_some_and(|rpc| LEARNER_RPCS.contains(&rpc)) {
        return codec::error_response(&status::NOT_SUPPORTED_FOR_LEARNER);
    }
    let Some(rpc) = rpc else {
        return codec::error_response(&status::unknown_method(path));
    };
    if service.store.is_starting() && !STARTING_RPCS.contains(&rpc) {
        // Only after a learner's error do clients retry a write on another member.
        let is_write = matches!(
            rpc,
            Rpc::Put
                | Rpc::DeleteRange
                | Rpc::Txn
                | Rpc::Compact
                | Rpc::LeaseGrant
                | Rpc::LeaseRevoke
        );
        if is_write && !service.store.is_isolated() {
            return codec::error_response(&status::NOT_SUPPORTED_FOR_LEARNER);
        }
        if !is_write {
            Box::pin(service.delay_retry()).await;
        }
        return codec::error_response(&status::NO_LEADER);
    }
    // Rare calls and large futures are boxed, because every stream's task is as large as the largest arm.
    macro_rules! boxed {
        ($handler:expr) => {
            Box::pin(service.unary(rpc, peer, request, $handler)).await
        };
    }
    match rpc {
        Rpc::Range => service.unary(rpc, peer, request, kv::range).await,
        Rpc::Put => service.unary(rpc, peer, request, kv::put).await,
        Rpc::Txn => service.unary(rpc, peer, request, kv::txn).await,
        Rpc::Watch => {
            let open = |service: &Service, body, caller| watch::open(service, body, peer, caller);
            service.stream(rpc, peer, request, open).await
        }
        Rpc::LeaseKeepAlive => {
            let open =
                |service: &Service, body, caller| lease::keep_alive(service, body, peer, caller);
            service.stream(rpc, peer, request, open).await
        }
        Rpc::DeleteRange => boxed!(kv::delete_range),
        Rpc::RangeStream => boxed!(kv::range_stream),
        Rpc::Compact => boxed!(kv::compact),
        Rpc::LeaseGrant => boxed!(lease::grant),
        Rpc::LeaseRevoke => boxed!(lease::revoke),
        Rpc::LeaseTimeToLive => boxed!(lease::time_to_live),
        Rpc::LeaseLeases => boxed!(lease::leases),
        Rpc::Lock => boxed!(lock::lock),
        Rpc::Unlock => boxed!(lock::unlock),
        Rpc::Campaign => boxed!(election::campaign),
        Rpc::Proclaim => boxed!(election::proclaim),
        Rpc::Leader => boxed!(election::leader),
        Rpc::Observe => boxed!(election::observe),
        Rpc::Resign => boxed!(election::resign),
        Rpc::MemberList => boxed!(cluster::member_list),
        Rpc::MemberAdd => boxed!(cluster::member_add),
        Rpc::MemberRemove => boxed!(cluster::member_remove),
        Rpc::MemberUpdate => boxed!(cluster::member_update),
        Rpc::MemberPromote => boxed!(cluster::member_promote),
        Rpc::Status => boxed!(maintenance::status),
        Rpc::MoveLeader => boxed!(maintenance::move_leader),
        Rpc::Alarm => boxed!(maintenance::alarm),
        Rpc::Downgrade => boxed!(maintenance::downgrade),
        Rpc::HashKV => boxed!(maintenance::hash_kv),
        Rpc::Hash => boxed!(maintenance::hash),
        Rpc::Defragment => boxed!(maintenance::defragment),
        Rpc::Snapshot => boxed!(maintenance::snapshot),
        Rpc::HealthCheck => boxed!(health::check),
        Rpc::HealthWatch => boxed!(health::watch),
        Rpc::AuthEnable => boxed!(auth::enable),
        Rpc::AuthDisable => boxed!(auth::disable),
        Rpc::AuthStatus => boxed!(auth::status),
        Rpc::Authenticate => boxed!(auth::authenticate),
        Rpc::UserAdd => boxed!(auth::user_add),
        Rpc::UserGet => boxed!(auth::user_get),
        Rpc::UserList => boxed!(auth::user_list),
        Rpc::UserDelete => boxed!(auth::user_delete),
        Rpc::UserChangePassword => boxed!(auth::user_change_password),
        Rpc::UserGrantRole => boxed!(auth::user_grant_role),
        Rpc::UserRevokeRole => boxed!(auth::user_revoke_role),
        Rpc::RoleAdd => boxed!(auth::role_add),
        Rpc::RoleGet => boxed!(auth::role_get),
        Rpc::RoleList => boxed!(auth::role_list),
        Rpc::RoleDelete => boxed!(auth::role_delete),
        Rpc::RoleGrantPermission => boxed!(auth::role_grant_permission),
        Rpc::RoleRevokePermission => boxed!(auth::role_revoke_permission),
    }
}
