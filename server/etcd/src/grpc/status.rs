//! gRPC statuses with etcd's codes and messages. All etcd error messages are defined here.
//!
//! Client libraries identify errors by their message, so these must match byte for byte. `Unavailable` is reserved for
//! errors that the caller may retry; a definite rejection never uses it.

use std::borrow::Cow;
use std::convert::Infallible;
use std::fmt::Write as _;

use holdfast_net::listener::RequestBodyError;
use holdfast_net::offload::OffloadError;
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::types::response::RequestError;
use holdfast_store::request::{InvalidRequest, MAX_TXN_KEYS, MembershipError, NodeError};
use holdfast_store::watch::WatchRejection;
use http::HeaderValue;
use tonic::Code;

use super::Rpc;

/// The gRPC status of a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    code: Code,
    message: Cow<'static, str>,
}

impl Status {
    /// Creates a status with a static message, without allocating.
    pub const fn from_static(code: Code, message: &'static str) -> Self {
        Self {
            code,
            message: Cow::Borrowed(message),
        }
    }

    /// Creates a status with a formatted message. Not for the hot path.
    pub fn new(code: Code, message: String) -> Self {
        Self {
            code,
            message: Cow::Owned(message),
        }
    }

    /// The gRPC code.
    pub fn code(&self) -> Code {
        self.code
    }

    /// The error message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the value of the `grpc-message` header, in which `%` and non-printable bytes are percent-encoded.
    pub(crate) fn encoded_message(&self) -> HeaderValue {
        let is_plain = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'%';
        let encoded = if self.message.bytes().all(is_plain) {
            match &self.message {
                Cow::Borrowed(message) => return HeaderValue::from_static(message),
                Cow::Owned(message) => message.clone(),
            }
        } else {
            let mut encoded = String::with_capacity(self.message.len() * 3);
            for byte in self.message.bytes() {
                if is_plain(byte) {
                    encoded.push(char::from(byte));
                } else {
                    // Writing to a string cannot fail.
                    let _ = write!(encoded, "%{byte:02X}");
                }
            }
            encoded
        };
        HeaderValue::try_from(encoded)
            .unwrap_or_else(|_| HeaderValue::from_static("unprintable message"))
    }
}

/// A key is required and was empty.
pub(crate) const EMPTY_KEY: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: key is not provided");
/// `ignore_value` or `ignore_lease` without a key; also an empty operation in a transaction.
pub(crate) const KEY_NOT_FOUND: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: key not found");
/// `ignore_value` with a value.
pub(crate) const VALUE_PROVIDED: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: value is provided");
/// `ignore_lease` with a lease.
pub(crate) const LEASE_PROVIDED: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: lease is provided");
/// A write to the keys of the Kubernetes API. etcd has no such error.
pub(crate) const REGISTRY_WRITE_DENIED: Status = Status::from_static(
    Code::PermissionDenied,
    "etcdserver: permission denied: keys under /registry/ belong to the Kubernetes API here; write them through it \
     (kubectl), or start holdfast with --guard-registry=false",
);
/// An anonymous client reads keys of the Kubernetes API, or calls a maintenance RPC. etcd has no such error.
pub(crate) const REGISTRY_READ_DENIED: Status =
    Status::from_static(Code::PermissionDenied, REGISTRY_READ_DENIED_MESSAGE);
const REGISTRY_READ_DENIED_MESSAGE: &str = "etcdserver: permission denied: this store holds Kubernetes objects under /registry/, with every Secret. Authenticate as a user or with a client certificate, such as the node's own: etcdctl --endpoints https://.. --cacert <data-dir>/pki/ca.crt --cert \
     <data-dir>/pki/admin.crt --key <data-dir>/pki/admin.key. A range with /registry/holdfast/signing-key needs an administrator. Or start holdfast with \
     --guard-registry=false";
/// A client that is not an administrator could obtain the token signing key. etcd has no such error.
pub(crate) const ADMIN_REQUIRED: Status = Status::from_static(
    Code::PermissionDenied,
    "etcdserver: permission denied: this could reveal /registry/holdfast/signing-key, which signs Kubernetes tokens. Use a \
     user with the role root, or a certificate with CN=root or O=system:masters",
);
/// A member is added to a node that no other member could reach. etcd has no such error.
pub(crate) const NO_PEER_PORT: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: this member has no peer port, so a new member could not reach it; restart it with --listen-peer-urls, and \
     with --listen-api-urls if it should continue to serve the Kubernetes API",
);
/// A request for a lease of the Kubernetes API. etcd has no such error.
pub(crate) const REGISTRY_LEASE_DENIED: Status = Status::from_static(
    Code::PermissionDenied,
    "etcdserver: permission denied: leases with negative ids belong to the Kubernetes API here, whose events expire with them; use another id, or start holdfast with --guard-registry=false",
);
/// More operations than `--max-txn-ops`.
pub(crate) const TOO_MANY_OPS: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: too many operations in txn request",
);
/// One branch of a transaction writes a key twice.
pub(crate) const DUPLICATE_KEY: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: duplicate key given in txn request",
);
/// The `client-api-version` metadata is not UTF-8.
pub(crate) const INVALID_CLIENT_API_VERSION: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: invalid client api version",
);
/// A sort order or target that does not exist.
pub(crate) const INVALID_SORT_OPTION: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: invalid sort option");
/// Larger than `--max-request-bytes`.
pub(crate) const TOO_LARGE: Status =
    Status::from_static(Code::InvalidArgument, "etcdserver: request is too large");
/// The revision is compacted.
pub(crate) const COMPACTED: Status = Status::from_static(
    Code::OutOfRange,
    "etcdserver: mvcc: required revision has been compacted",
);
/// The revision does not exist yet.
pub(crate) const FUTURE_REVISION: Status = Status::from_static(
    Code::OutOfRange,
    "etcdserver: mvcc: required revision is a future revision",
);
/// The storage quota is exhausted.
pub(crate) const NO_SPACE: Status = Status::from_static(
    Code::ResourceExhausted,
    "etcdserver: mvcc: database space exceeded",
);
/// The `CORRUPT` alarm is active.
pub(crate) const CORRUPT: Status =
    Status::from_static(Code::DataLoss, "etcdserver: corrupt cluster");
/// The backlog of proposals is full.
pub(crate) const TOO_MANY_REQUESTS: Status =
    Status::from_static(Code::ResourceExhausted, "etcdserver: too many requests");
/// The cluster's feature level does not support the request yet. etcd's message is just `not capable`.
pub(crate) const NOT_CAPABLE: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: not capable: some members run a version of Holdfast that does not support this request yet; upgrade them \
     first (holdfast status --cluster)",
);
/// The lease does not exist.
pub(crate) const LEASE_NOT_FOUND: Status =
    Status::from_static(Code::NotFound, "etcdserver: requested lease not found");
/// A lease with this ID already exists.
pub(crate) const LEASE_EXISTS: Status =
    Status::from_static(Code::FailedPrecondition, "etcdserver: lease already exists");
/// The TTL exceeds the maximum.
pub(crate) const LEASE_TTL_TOO_LARGE: Status =
    Status::from_static(Code::OutOfRange, "etcdserver: too large lease TTL");
/// The lease of a client that is waiting for a lock has expired.
pub(crate) const SESSION_EXPIRED: Status =
    Status::from_static(Code::Unknown, "mutex: session is expired");
/// The lease of a candidate has expired. etcd does not check this.
pub(crate) const ELECTION_SESSION_EXPIRED: Status =
    Status::from_static(Code::Unknown, "election: session expired");
/// The request has no leader key.
pub(crate) const MISSING_LEADER_KEY: Status =
    Status::from_static(Code::Unknown, "\"leader\" field must be provided");
/// The caller is no longer the leader of the election.
pub(crate) const ELECTION_NOT_LEADER: Status =
    Status::from_static(Code::Unknown, "election: not leader");
/// There is no leader in this election.
pub(crate) const ELECTION_NO_LEADER: Status =
    Status::from_static(Code::Unknown, "election: no leader");
/// A learner does not serve this RPC.
pub const NOT_SUPPORTED_FOR_LEARNER: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: rpc not supported for learner",
);
/// Only the leader can transfer leadership.
pub(crate) const NOT_LEADER: Status =
    Status::from_static(Code::FailedPrecondition, "etcdserver: not leader");
/// Leadership can only be transferred to a voter.
pub(crate) const BAD_TRANSFEREE: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: bad leader transferee",
);
/// The transferee did not become the leader in time.
pub(crate) const LEADER_TRANSFER_TIMEOUT: Status = Status::from_static(
    Code::Unknown,
    "etcdserver: request timed out, leader transfer took too long",
);
/// A member with this ID already exists.
pub(crate) const MEMBER_EXISTS: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: member ID already exist",
);
/// A peer URL belongs to another member.
pub(crate) const PEER_URL_EXISTS: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: Peer URLs already exists",
);
/// No member has the id, or it was removed.
pub(crate) const MEMBER_NOT_FOUND: Status =
    Status::from_static(Code::NotFound, "etcdserver: member not found");
/// The member to promote is already a voter.
pub(crate) const MEMBER_NOT_LEARNER: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: can only promote a learner member",
);
/// More learners than `--max-learners`.
pub(crate) const TOO_MANY_LEARNERS: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: too many learner members in cluster",
);
/// After the change, the started members would not form a quorum. etcd mistakenly sends `Unknown` here; its clients
/// recognize the message and map it to this code.
pub(crate) const NOT_ENOUGH_STARTED: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: re-configuration failed due to not enough started members",
);
/// The learner to promote lags behind the leader.
pub(crate) const LEARNER_NOT_READY: Status = Status::from_static(
    Code::FailedPrecondition,
    "etcdserver: can only promote a learner member which is in sync with leader",
);
/// The peer URLs of a member are invalid.
pub(crate) const BAD_MEMBER_URLS: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: given member URLs are invalid",
);
/// Too few members have been connected for long enough to allow a membership change.
pub(crate) const UNHEALTHY: Status =
    Status::from_static(Code::Unavailable, "etcdserver: unhealthy cluster");
/// This member knows of no leader.
pub(crate) const NO_LEADER: Status =
    Status::from_static(Code::Unavailable, "etcdserver: no leader");
/// The leader changed during the request.
pub(crate) const LEADER_CHANGED: Status =
    Status::from_static(Code::Unavailable, "etcdserver: leader changed");
/// The node is shutting down.
pub(crate) const STOPPED: Status =
    Status::from_static(Code::Unavailable, "etcdserver: server stopped");
/// The server's request timeout has expired.
pub(crate) const TIMEOUT: Status =
    Status::from_static(Code::Unavailable, "etcdserver: request timed out");
/// The client's deadline has expired. The message has no prefix, because in etcd it comes from Go's `context`.
pub(crate) const DEADLINE_EXCEEDED: Status =
    Status::from_static(Code::DeadlineExceeded, "context deadline exceeded");
/// The client canceled the call.
pub(crate) const CANCELED: Status = Status::from_static(Code::Cancelled, "context canceled");
/// A maintenance request has an unknown action.
pub(crate) const UNKNOWN_METHOD: Status =
    Status::from_static(Code::Unknown, "etcdserver: unknown method");
/// The downgrade target is not a valid version.
pub(crate) const BAD_DOWNGRADE_FORMAT: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: wrong downgrade target version format",
);
/// The cluster cannot be downgraded to this version.
pub(crate) const BAD_DOWNGRADE_TARGET: Status = Status::from_static(
    Code::InvalidArgument,
    "etcdserver: invalid downgrade target version",
);
/// `RangeStream` only supports key order.
pub(crate) const STREAM_SORT: Status = Status::from_static(
    Code::Unimplemented,
    "RangeStream does not support custom sort orders",
);
/// `RangeStream` does not filter.
pub(crate) const STREAM_FILTER: Status = Status::from_static(
    Code::Unimplemented,
    "RangeStream does not support revision filters",
);
/// The health service only knows the empty service name.
pub(crate) const UNKNOWN_SERVICE: Status = Status::from_static(Code::NotFound, "unknown service");
/// The request cannot be decoded as the method's input type.
pub(crate) const MALFORMED: Status = Status::from_static(
    Code::Internal,
    "grpc: failed to unmarshal the received message",
);
/// The stream ended before a complete message was received.
pub(crate) const NO_MESSAGE: Status = Status::from_static(
    Code::Internal,
    "grpc: the request carries no complete message",
);
/// A unary request has more than one message.
pub(crate) const MULTIPLE_MESSAGES: Status = Status::from_static(
    Code::Internal,
    "grpc: the request carries more than one message",
);
/// A compressed message.
pub(crate) const COMPRESSED: Status =
    Status::from_static(Code::Unimplemented, "grpc: compression not supported");
/// The keys and values that a transaction or a range delete must return exceed the response size limit.
pub(crate) const RESPONSE_TOO_LARGE: Status = Status::from_static(
    Code::ResourceExhausted,
    "holdfast: the response would exceed 256 MiB of keys and values; request less data at a time",
);
/// The transaction would keep every member busy for too long.
fn txn_reads_too_many_keys(keys: u64, limit: u64) -> Status {
    Status::new(
        Code::InvalidArgument,
        format!(
            "holdfast: the transaction reads {keys} keys, but only {limit} are allowed; use smaller ranges, or several requests"
        ),
    )
}

/// The client stopped reading a large response. Retrying is safe.
pub(crate) const RESPONSE_IDLE_TIMEOUT: Status = Status::from_static(
    Code::Unavailable,
    "holdfast: the client stopped reading this response, so the rest was dropped",
);
/// The store could not be read. The cause is in the node's log.
pub(crate) const STORE_FAILURE: Status =
    Status::from_static(Code::Internal, "holdfast: the store could not be read");

/// A gateway path that matches no RPC.
pub(crate) const NO_ROUTE: Status = Status::from_static(Code::NotFound, "Not Found");
/// A gateway request that is not a POST.
pub(crate) const METHOD_NOT_ALLOWED: Status =
    Status::from_static(Code::Unimplemented, "Method Not Allowed");

/// Replaces the code with `Unknown`. In etcd, the Lock and Election services are clients of the other services, and
/// lose the code of the errors that they pass on.
pub(crate) fn as_unknown(status: &Status) -> Status {
    Status {
        code: Code::Unknown,
        message: status.message.clone(),
    }
}

/// The JSON is malformed, or does not match the request type.
pub(crate) fn invalid_json(error: &impl std::fmt::Display) -> Status {
    Status::new(Code::InvalidArgument, format!("proto: {error}"))
}

/// An invalid `Grpc-Timeout` header.
pub(crate) fn invalid_timeout(header: &str) -> Status {
    Status::new(
        Code::InvalidArgument,
        format!("invalid grpc-timeout: {header}"),
    )
}

/// Too many watch streams are open for another one.
pub(crate) const TOO_MANY_STREAMS: Status = Status::from_static(
    Code::ResourceExhausted,
    "holdfast: too many watch streams are open",
);

/// Returns the `cancel_reason` for a watcher that could not be created. Client libraries match these messages.
pub(crate) const fn watch_rejected_reason(reason: WatchRejection) -> &'static str {
    match reason {
        WatchRejection::Denied(auth_error) => watch_denied_reason(auth_error),
        WatchRejection::InvalidRevision => "etcdserver: mvcc: required revision has been compacted",
        WatchRejection::EmptyRange => "mvcc: watcher range is empty",
        WatchRejection::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
        WatchRejection::RegistryGuarded => REGISTRY_READ_DENIED_MESSAGE,
        WatchRejection::TooManyWatchers => "holdfast: there is no memory for another watcher",
    }
}

/// Returns the `cancel_reason` for a watcher that is not authorized. Unlike the other reasons, etcd sends a complete
/// gRPC error in Go's format here.
pub(crate) const fn watch_denied_reason(auth_error: AuthError) -> &'static str {
    match auth_error {
        AuthError::InvalidToken => {
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
        }
        AuthError::OldRevision => {
            "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old"
        }
        AuthError::UserEmpty => {
            "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
        }
        _ => "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
    }
}

/// A request exceeds the receive limit. The message is grpc-go's.
pub(crate) fn request_message_too_large(length: usize, limit: usize) -> Status {
    Status::new(
        Code::ResourceExhausted,
        format!("grpc: received message larger than max ({length} vs. {limit})"),
    )
}

/// A response exceeds the send limit. The message is grpc-go's.
pub(crate) fn response_message_too_large(length: usize, limit: usize) -> Status {
    Status::new(
        Code::ResourceExhausted,
        format!("grpc: trying to send message larger than max ({length} vs. {limit})"),
    )
}

/// The database could not be rewritten, and is unchanged.
pub(crate) fn defragment_failed(reason: &str) -> Status {
    Status::new(Code::Internal, defragment_message(reason))
}

/// There is not enough disk space to rewrite the database.
pub(crate) fn defragment_no_space(reason: &str) -> Status {
    Status::new(Code::ResourceExhausted, defragment_message(reason))
}

fn defragment_message(reason: &str) -> String {
    format!("holdfast: the database was not defragmented: {reason}")
}

/// A snapshot could not be created or sent completely.
pub(crate) fn snapshot_failed(reason: &str) -> Status {
    Status::new(
        Code::ResourceExhausted,
        format!("holdfast: failed to create the snapshot: {reason}"),
    )
}

/// Holdfast cannot be downgraded to an older etcd version.
pub(crate) fn downgrade_unsupported(level: u32) -> Status {
    Status::new(
        Code::Unimplemented,
        format!(
            "holdfast: this cluster cannot be downgraded to an older etcd. Its members can be rolled back to an older Holdfast that supports the cluster's feature level {level}: stop them one at a time, and start the older version on the same data directory. To move \
             to etcd, use a snapshot (etcdctl snapshot save)"
        ),
    )
}
/// A password exceeds bcrypt's maximum length.
pub(crate) const PASSWORD_TOO_LONG: Status =
    Status::from_static(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
/// A token cannot be generated.
pub(crate) const RNG_FAILURE: Status = Status::from_static(
    Code::Internal,
    "holdfast: failed to generate a random token",
);
/// This member has only the public key, so it cannot issue tokens.
pub(crate) const VERIFY_ONLY_KEY: Status = Status::from_static(
    Code::Unknown,
    "auth: token signing attempted with verify-only key",
);

/// There is no such service, or no such method in it.
pub(crate) fn unknown_method(path: &str) -> Status {
    let is_known = |service: &str| Rpc::ALL.iter().any(|rpc| rpc.names().0 == service);
    let message = match path.trim_start_matches('/').rsplit_once('/') {
        Some((service, method)) if is_known(service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: \"{path}\""),
    };
    Status::new(Code::Unimplemented, message)
}

impl From<&RequestError> for Status {
    fn from(rejection: &RequestError) -> Self {
        match rejection {
            RequestError::KeyNotFound => KEY_NOT_FOUND,
            RequestError::LeaseNotFound(_) => LEASE_NOT_FOUND,
            RequestError::LeaseExists(_) => LEASE_EXISTS,
            RequestError::LeaderChanged => LEADER_CHANGED,
            RequestError::Compacted { .. } => COMPACTED,
            RequestError::FutureRevision { .. } => FUTURE_REVISION,
            RequestError::ResponseTooLarge => RESPONSE_TOO_LARGE,
            RequestError::EmptyKey => EMPTY_KEY,
            RequestError::TooLarge => TOO_LARGE,
            RequestError::TooManyRequests => TOO_MANY_REQUESTS,
            RequestError::NoSpace => NO_SPACE,
            RequestError::Corrupt => CORRUPT,
            RequestError::MemberExists(_) => MEMBER_EXISTS,
            RequestError::PeerUrlExists(_) => PEER_URL_EXISTS,
            // etcd returns the same error for both.
            RequestError::MemberNotFound(_) | RequestError::MemberRemoved(_) => MEMBER_NOT_FOUND,
            RequestError::MemberNotLearner(_) => MEMBER_NOT_LEARNER,
            RequestError::TooManyLearners => TOO_MANY_LEARNERS,
            RequestError::NoVoter => NOT_ENOUGH_STARTED,
            RequestError::Denied(auth_error) => Self::from(*auth_error),
        }
    }
}

impl From<AuthError> for Status {
    fn from(auth_error: AuthError) -> Self {
        use Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unauthenticated};
        let (code, message) = match auth_error {
            AuthError::RootUserNotFound => {
                (FailedPrecondition, "etcdserver: root user does not exist")
            }
            AuthError::RootRoleNotFound => (
                FailedPrecondition,
                "etcdserver: root user does not have root role",
            ),
            AuthError::UserExists => (FailedPrecondition, "etcdserver: user name already exists"),
            AuthError::UserEmpty => (InvalidArgument, "etcdserver: user name is empty"),
            AuthError::UserNotFound => (FailedPrecondition, "etcdserver: user name not found"),
            AuthError::RoleExists => (FailedPrecondition, "etcdserver: role name already exists"),
            AuthError::RoleNotFound => (FailedPrecondition, "etcdserver: role name not found"),
            AuthError::RoleEmpty => (InvalidArgument, "etcdserver: role name is empty"),
            AuthError::RoleNotGranted => (
                FailedPrecondition,
                "etcdserver: role is not granted to the user",
            ),
            AuthError::PermissionNotGiven => (InvalidArgument, "etcdserver: permission not given"),
            AuthError::PermissionNotGranted => (
                FailedPrecondition,
                "etcdserver: permission is not granted to the role",
            ),
            AuthError::InvalidAuthMgmt => (InvalidArgument, "etcdserver: invalid auth management"),
            AuthError::AuthFailed => (
                InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            // etcd does not map this error to a gRPC code.
            AuthError::NoPasswordUser => (
                Code::Unknown,
                "auth: authentication failed, password was given for no password user",
            ),
            AuthError::NotEnabled => (
                FailedPrecondition,
                "etcdserver: authentication is not enabled",
            ),
            AuthError::OldRevision => {
                (InvalidArgument, "etcdserver: revision of auth store is old")
            }
            AuthError::InvalidToken => (Unauthenticated, "etcdserver: invalid auth token"),
            AuthError::PermissionDenied => (PermissionDenied, "etcdserver: permission denied"),
        };
        Self::from_static(code, message)
    }
}

impl From<RequestBodyError> for Status {
    fn from(error: RequestBodyError) -> Self {
        match error {
            RequestBodyError::Disconnected(_) => CANCELED,
            RequestBodyError::Evicted => TOO_MANY_REQUESTS,
        }
    }
}

impl From<Infallible> for Status {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl From<NodeError> for Status {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Invalid(invalid) => invalid.into(),
            NodeError::Rejected(rejection) => Self::from(&rejection),
            NodeError::TooManyRequests => TOO_MANY_REQUESTS,
            NodeError::UnsupportedByCluster => NOT_CAPABLE,
            NodeError::TooLarge => TOO_LARGE,
            NodeError::NoSpace => NO_SPACE,
            NodeError::NoLeader => NO_LEADER,
            NodeError::LeaderChanged => LEADER_CHANGED,
            NodeError::Stopped => STOPPED,
            NodeError::Timeout => TIMEOUT,
            NodeError::Store(_) => STORE_FAILURE,
        }
    }
}

impl From<InvalidRequest> for Status {
    fn from(error: InvalidRequest) -> Self {
        match error {
            InvalidRequest::EmptyKey => EMPTY_KEY,
            InvalidRequest::InvalidSortOption => INVALID_SORT_OPTION,
            InvalidRequest::StreamSort => STREAM_SORT,
            InvalidRequest::StreamFilter => STREAM_FILTER,
            InvalidRequest::ValueProvided => VALUE_PROVIDED,
            InvalidRequest::LeaseProvided => LEASE_PROVIDED,
            InvalidRequest::TooLarge => TOO_LARGE,
            InvalidRequest::TooManyOps => TOO_MANY_OPS,
            InvalidRequest::EmptyOp => KEY_NOT_FOUND,
            InvalidRequest::DuplicateKey => DUPLICATE_KEY,
            InvalidRequest::TooManyKeys(keys) => txn_reads_too_many_keys(keys, MAX_TXN_KEYS),
            InvalidRequest::TtlTooLarge => LEASE_TTL_TOO_LARGE,
        }
    }
}

impl From<MembershipError> for Status {
    fn from(error: MembershipError) -> Self {
        match error {
            MembershipError::InvalidPeerUrls => BAD_MEMBER_URLS,
            MembershipError::NoPeerPort => NO_PEER_PORT,
            MembershipError::NotEnoughStarted => NOT_ENOUGH_STARTED,
            MembershipError::Unhealthy => UNHEALTHY,
            MembershipError::MemberNotFound => MEMBER_NOT_FOUND,
            MembershipError::LearnerNotReady => LEARNER_NOT_READY,
            MembershipError::Node(error) => error.into(),
        }
    }
}

impl From<OffloadError> for Status {
    fn from(error: OffloadError) -> Self {
        match error {
            OffloadError::Timeout => TIMEOUT,
            OffloadError::Stopped => STOPPED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_methods_and_services_have_different_errors() {
        let table = [
            (
                unknown_method("/etcdserverpb.Lease/Nothing"),
                "unknown method Nothing for service etcdserverpb.Lease",
            ),
            (
                unknown_method("/etcdserverpb.Nothing/Range"),
                "unknown service etcdserverpb.Nothing",
            ),
            (
                unknown_method("/nothing"),
                "malformed method name: \"/nothing\"",
            ),
        ];
        for (status, message) in table {
            assert_eq!(
                (status.code(), status.message()),
                (Code::Unimplemented, message)
            );
        }
    }

    #[test]
    fn call_errors_map_to_etcd_codes_and_messages() {
        let compacted = RequestError::Compacted {
            requested: 1,
            compacted: 2,
        };
        let future = RequestError::FutureRevision {
            requested: 9,
            current: 2,
        };
        let table = [
            (
                NodeError::Rejected(RequestError::KeyNotFound),
                3,
                "etcdserver: key not found",
            ),
            (
                NodeError::Rejected(RequestError::LeaseNotFound(7)),
                5,
                "etcdserver: requested lease not found",
            ),
            (
                NodeError::Rejected(compacted),
                11,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                NodeError::Rejected(future),
                11,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (
                NodeError::Rejected(RequestError::NoSpace),
                8,
                "etcdserver: mvcc: database space exceeded",
            ),
            (
                NodeError::Rejected(RequestError::Corrupt),
                15,
                "etcdserver: corrupt cluster",
            ),
            (
                NodeError::Rejected(RequestError::MemberExists(7)),
                9,
                "etcdserver: member ID already exist",
            ),
            (
                NodeError::Rejected(RequestError::PeerUrlExists("http://a:1".to_owned())),
                9,
                "etcdserver: Peer URLs already exists",
            ),
            (
                NodeError::Rejected(RequestError::MemberNotFound(7)),
                5,
                "etcdserver: member not found",
            ),
            (
                NodeError::Rejected(RequestError::MemberRemoved(7)),
                5,
                "etcdserver: member not found",
            ),
            (
                NodeError::Rejected(RequestError::MemberNotLearner(7)),
                9,
                "etcdserver: can only promote a learner member",
            ),
            (
                NodeError::Rejected(RequestError::TooManyLearners),
                9,
                "etcdserver: too many learner members in cluster",
            ),
            (
                NodeError::Rejected(RequestError::NoVoter),
                9,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (
                NodeError::TooManyRequests,
                8,
                "etcdserver: too many requests",
            ),
            (
                NodeError::UnsupportedByCluster,
                9,
                "etcdserver: not capable: some members run a version of Holdfast that does not support this request yet; \
                 upgrade them first (holdfast status --cluster)",
            ),
            (NodeError::TooLarge, 3, "etcdserver: request is too large"),
            (
                NodeError::NoSpace,
                8,
                "etcdserver: mvcc: database space exceeded",
            ),
            (NodeError::NoLeader, 14, "etcdserver: no leader"),
            (NodeError::LeaderChanged, 14, "etcdserver: leader changed"),
            (NodeError::Stopped, 14, "etcdserver: server stopped"),
            (NodeError::Timeout, 14, "etcdserver: request timed out"),
            (
                NodeError::Store("disk".into()),
                13,
                "holdfast: the store could not be read",
            ),
        ];
        for (error, code, message) in table {
            let status = Status::from(error);
            assert_eq!((status.code() as i32, status.message()), (code, message));
            assert_eq!(
                status.encoded_message(),
                message,
                "etcd's messages need no encoding"
            );
        }
    }

    #[test]
    fn statuses_match_etcd_codes_and_messages() {
        let table = [
            (EMPTY_KEY, 3, "etcdserver: key is not provided"),
            (VALUE_PROVIDED, 3, "etcdserver: value is provided"),
            (LEASE_PROVIDED, 3, "etcdserver: lease is provided"),
            (
                TOO_MANY_OPS,
                3,
                "etcdserver: too many operations in txn request",
            ),
            (
                DUPLICATE_KEY,
                3,
                "etcdserver: duplicate key given in txn request",
            ),
            (
                INVALID_CLIENT_API_VERSION,
                3,
                "etcdserver: invalid client api version",
            ),
            (INVALID_SORT_OPTION, 3, "etcdserver: invalid sort option"),
            (NO_SPACE, 8, "etcdserver: mvcc: database space exceeded"),
            (
                LEARNER_NOT_READY,
                9,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            (
                BAD_MEMBER_URLS,
                3,
                "etcdserver: given member URLs are invalid",
            ),
            (UNHEALTHY, 14, "etcdserver: unhealthy cluster"),
            (NOT_LEADER, 9, "etcdserver: not leader"),
            (DEADLINE_EXCEEDED, 4, "context deadline exceeded"),
            (CANCELED, 1, "context canceled"),
            (UNKNOWN_METHOD, 2, "etcdserver: unknown method"),
            (
                STREAM_SORT,
                12,
                "RangeStream does not support custom sort orders",
            ),
            (
                STREAM_FILTER,
                12,
                "RangeStream does not support revision filters",
            ),
        ];
        for (status, code, message) in table {
            assert_eq!((status.code() as i32, status.message()), (code, message));
        }
    }

    #[test]
    fn watch_cancel_reasons_match_etcd() {
        let table = [
            (
                WatchRejection::InvalidRevision,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (WatchRejection::EmptyRange, "mvcc: watcher range is empty"),
            (
                WatchRejection::DuplicateId,
                "mvcc: duplicate watch ID provided on the WatchStream",
            ),
            (
                WatchRejection::Denied(AuthError::UserNotFound),
                "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
            ),
        ];
        for (reason, message) in table {
            assert_eq!(watch_rejected_reason(reason), message);
        }
    }

    #[test]
    fn non_printable_messages_are_percent_encoded() {
        let status = Status::new(Code::Unknown, "100% \"ä\"\n".to_owned());
        assert_eq!(status.encoded_message(), "100%25 \"%C3%A4\"%0A");
    }

    #[test]
    fn message_too_large_error_includes_both_sizes() {
        let status = request_message_too_large(2_097_153, 2_097_152);
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(
            status.message(),
            "grpc: received message larger than max (2097153 vs. 2097152)"
        );
    }
}
