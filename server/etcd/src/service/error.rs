//! Refusals and faults as etcd's codes and texts; no other file writes an etcd message.
//!
//! Client libraries look errors up by their text, so every text here is byte-exact. `Unavailable` is kept for
//! outcomes that the caller may retry; a definite rejection never uses it.

use std::borrow::Cow;
use std::convert::Infallible;
use std::fmt::Write as _;

use holdfast_net::listener::Broken;
use holdfast_net::offload::OffloadError;
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::types::response::RequestError;
use holdfast_store::membership::MembershipError;
use holdfast_store::types::CallError;
use holdfast_store::validation::InvalidRequest;
use holdfast_store::watch::Refused;
use http::HeaderValue;
use tonic::Code;

use super::Rpc;

/// How a call ended if it did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    code: Code,
    text: Cow<'static, str>,
}

impl Status {
    /// A status whose text never changes; made without an allocation.
    pub const fn fixed(code: Code, text: &'static str) -> Self {
        Self {
            code,
            text: Cow::Borrowed(text),
        }
    }

    /// A status whose text carries values; not for the hot path.
    pub fn made(code: Code, text: String) -> Self {
        Self {
            code,
            text: Cow::Owned(text),
        }
    }

    /// The gRPC code.
    pub fn code(&self) -> Code {
        self.code
    }

    /// What the client reads.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text as the `grpc-message` header carries it: bytes outside of printable ASCII, and `%`, as `%XX`.
    pub fn header(&self) -> HeaderValue {
        let is_plain = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'%';
        let encoded = if self.text.bytes().all(is_plain) {
            match &self.text {
                Cow::Borrowed(text) => return HeaderValue::from_static(text),
                Cow::Owned(text) => text.clone(),
            }
        } else {
            let mut encoded = String::with_capacity(self.text.len() * 3);
            for byte in self.text.bytes() {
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
pub const EMPTY_KEY: Status =
    Status::fixed(Code::InvalidArgument, "etcdserver: key is not provided");
/// `ignore_value` or `ignore_lease` without a key; also an empty operation in a transaction.
pub const KEY_NOT_FOUND: Status = Status::fixed(Code::InvalidArgument, "etcdserver: key not found");
/// `ignore_value` with a value.
pub const VALUE_PROVIDED: Status =
    Status::fixed(Code::InvalidArgument, "etcdserver: value is provided");
/// `ignore_lease` with a lease.
pub const LEASE_PROVIDED: Status =
    Status::fixed(Code::InvalidArgument, "etcdserver: lease is provided");
/// A write where the resource API keeps its objects. etcd has no such error.
pub const GUARDED: Status = Status::fixed(
    Code::PermissionDenied,
    "etcdserver: permission denied: keys under /registry/ belong to the resource API here; write them through it \
     (kubectl), or start holdfast with --guard-registry=false",
);
/// An anonymous client reads keys of the Kubernetes API, or calls a maintenance RPC. etcd has no such error.
pub const HIDDEN: Status = Status::fixed(Code::PermissionDenied, HIDDEN_TEXT);
const HIDDEN_TEXT: &str = "etcdserver: permission denied: this store holds Kubernetes objects under /registry/, with every Secret. Log in, or \
     show a certificate; the node's own will do: etcdctl --endpoints https://.. --cacert <data-dir>/pki/ca.crt --cert \
     <data-dir>/pki/admin.crt --key <data-dir>/pki/admin.key. A range with /registry/holdfast/signing-key needs an administrator. Or start holdfast with \
     --guard-registry=false";
/// A client that is not an administrator could get at the token signing key. etcd has no such error.
pub const NEEDS_ADMIN: Status = Status::fixed(
    Code::PermissionDenied,
    "etcdserver: permission denied: this could reveal /registry/holdfast/signing-key, which signs Kubernetes tokens. Use a \
     user with the role root, or a certificate with CN=root or O=system:masters",
);
/// A member is added to a node that no other member could reach. etcd has no such error.
pub const NO_PEER_PORT: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: this member has no peer port, so a new member could not reach it; restart it with --listen-peer-urls, and \
     with --listen-api-urls if it is to go on serving the Kubernetes API",
);
/// A request about a lease of the resource API. etcd has no such error.
pub const GUARDED_LEASE: Status = Status::fixed(
    Code::PermissionDenied,
    "etcdserver: permission denied: leases with negative ids belong to the resource API here, whose events end with \
     them; use another id, or start holdfast with --guard-registry=false",
);
/// More operations than `--max-txn-ops`.
pub const TOO_MANY_OPS: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: too many operations in txn request",
);
/// One path of a transaction writes a key twice.
pub const DUPLICATE_KEY: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: duplicate key given in txn request",
);
/// The `client-api-version` metadata is not UTF-8.
pub const INVALID_CLIENT_API_VERSION: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: invalid client api version",
);
/// A sort order or target that does not exist.
pub const INVALID_SORT_OPTION: Status =
    Status::fixed(Code::InvalidArgument, "etcdserver: invalid sort option");
/// Larger than `--max-request-bytes`.
pub const TOO_LARGE: Status =
    Status::fixed(Code::InvalidArgument, "etcdserver: request is too large");
/// The revision is compacted.
pub const COMPACTED: Status = Status::fixed(
    Code::OutOfRange,
    "etcdserver: mvcc: required revision has been compacted",
);
/// The revision does not exist yet.
pub const FUTURE_REVISION: Status = Status::fixed(
    Code::OutOfRange,
    "etcdserver: mvcc: required revision is a future revision",
);
/// No room for more data.
pub const NO_SPACE: Status = Status::fixed(
    Code::ResourceExhausted,
    "etcdserver: mvcc: database space exceeded",
);
/// The alarm `CORRUPT` is on.
pub const CORRUPT: Status = Status::fixed(Code::DataLoss, "etcdserver: corrupt cluster");
/// The backlog of proposals is full.
pub const TOO_MANY_REQUESTS: Status =
    Status::fixed(Code::ResourceExhausted, "etcdserver: too many requests");
/// The cluster's level does not allow the request yet. etcd says no more than `not capable`.
pub const NOT_CAPABLE: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: not capable: some members run a version of Holdfast that does not know this request yet; upgrade them \
     first (holdfast status --cluster)",
);
/// The lease does not exist.
pub const LEASE_NOT_FOUND: Status =
    Status::fixed(Code::NotFound, "etcdserver: requested lease not found");
/// The new lease has the id of another one.
pub const LEASE_EXISTS: Status =
    Status::fixed(Code::FailedPrecondition, "etcdserver: lease already exists");
/// The time to live is longer than any lease may have.
pub const LEASE_TTL_TOO_LARGE: Status =
    Status::fixed(Code::OutOfRange, "etcdserver: too large lease TTL");
/// The lease of a client that waits for a lock has ended.
pub const SESSION_EXPIRED: Status = Status::fixed(Code::Unknown, "mutex: session is expired");
/// The lease of a candidate has ended. etcd does not check this.
pub const SESSION_EXPIRED_IN_ELECTION: Status =
    Status::fixed(Code::Unknown, "election: session expired");
/// The request does not name the leader.
pub const MISSING_LEADER_KEY: Status =
    Status::fixed(Code::Unknown, "\"leader\" field must be provided");
/// The caller does not lead any more.
pub const NOT_ELECTED: Status = Status::fixed(Code::Unknown, "election: not leader");
/// There is no leader in this election.
pub const NOBODY_ELECTED: Status = Status::fixed(Code::Unknown, "election: no leader");
/// A learner does not answer this call.
pub const NOT_FOR_LEARNER: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: rpc not supported for learner",
);
/// Only the leader can give leadership away.
pub const NOT_LEADER: Status = Status::fixed(Code::FailedPrecondition, "etcdserver: not leader");
/// Only a voter can take over leadership.
pub const BAD_TRANSFEREE: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: bad leader transferee",
);
/// The other member did not take over in time.
pub const TRANSFER_TOO_SLOW: Status = Status::fixed(
    Code::Unknown,
    "etcdserver: request timed out, leader transfer took too long",
);
/// A new member has the id of another one.
pub const MEMBER_EXISTS: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: member ID already exist",
);
/// An address belongs to another member.
pub const PEER_URL_EXISTS: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: Peer URLs already exists",
);
/// No member has the id, or it was removed.
pub const MEMBER_NOT_FOUND: Status = Status::fixed(Code::NotFound, "etcdserver: member not found");
/// The member to promote votes already.
pub const MEMBER_NOT_LEARNER: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: can only promote a learner member",
);
/// More learners than `--max-learners`.
pub const TOO_MANY_LEARNERS: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: too many learner members in cluster",
);
/// After the change, the running members would be no quorum. By mistake, etcd sends code Unknown here. Its clients
/// recognise the text and turn it into this code.
pub const NOT_ENOUGH_STARTED: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: re-configuration failed due to not enough started members",
);
/// The learner to promote lags behind the leader.
pub const LEARNER_NOT_READY: Status = Status::fixed(
    Code::FailedPrecondition,
    "etcdserver: can only promote a learner member which is in sync with leader",
);
/// The addresses of a member are invalid.
pub const BAD_MEMBER_URLS: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: given member URLs are invalid",
);
/// Too few members have been connected for long enough to allow a change of members.
pub const UNHEALTHY: Status = Status::fixed(Code::Unavailable, "etcdserver: unhealthy cluster");
/// This member knows of no leader.
pub const NO_LEADER: Status = Status::fixed(Code::Unavailable, "etcdserver: no leader");
/// Leadership moved while the request ran.
pub const LEADER_CHANGED: Status = Status::fixed(Code::Unavailable, "etcdserver: leader changed");
/// The node is going down.
pub const STOPPED: Status = Status::fixed(Code::Unavailable, "etcdserver: server stopped");
/// The server's own time limit has passed.
pub const TIMEOUT: Status = Status::fixed(Code::Unavailable, "etcdserver: request timed out");
/// The client's time limit has passed. There is no prefix, because in etcd the text comes from Go's context.
pub const DEADLINE_EXCEEDED: Status =
    Status::fixed(Code::DeadlineExceeded, "context deadline exceeded");
/// The client went away.
pub const CANCELED: Status = Status::fixed(Code::Cancelled, "context canceled");
/// An enum value of the maintenance service that does not exist.
pub const UNKNOWN_METHOD: Status = Status::fixed(Code::Unknown, "etcdserver: unknown method");
/// The version to go back to is none.
pub const BAD_DOWNGRADE_FORMAT: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: wrong downgrade target version format",
);
/// A cluster cannot go back to this version.
pub const BAD_DOWNGRADE_TARGET: Status = Status::fixed(
    Code::InvalidArgument,
    "etcdserver: invalid downgrade target version",
);
/// `RangeStream` supports only the order of keys.
pub const STREAM_SORT: Status = Status::fixed(
    Code::Unimplemented,
    "RangeStream does not support custom sort orders",
);
/// `RangeStream` does not filter.
pub const STREAM_FILTER: Status = Status::fixed(
    Code::Unimplemented,
    "RangeStream does not support revision filters",
);
/// The health service knows one service, the empty name.
pub const UNKNOWN_SERVICE: Status = Status::fixed(Code::NotFound, "unknown service");
/// The bytes are not a message of the type that the method takes.
pub const MALFORMED: Status = Status::fixed(
    Code::Internal,
    "grpc: failed to unmarshal the received message",
);
/// The stream ended before its one message was complete.
pub const NO_MESSAGE: Status = Status::fixed(
    Code::Internal,
    "grpc: the request carries no complete message",
);
/// More than one message to a method that takes one.
pub const TWO_MESSAGES: Status = Status::fixed(
    Code::Internal,
    "grpc: the request carries more than one message",
);
/// A compressed message.
pub const COMPRESSED: Status =
    Status::fixed(Code::Unimplemented, "grpc: compression not supported");
/// The keys and values that a transaction or a range delete must return do not fit into one answer.
pub const ANSWER_TOO_LONG: Status = Status::fixed(
    Code::ResourceExhausted,
    "holdfast: the answer would have more than 256 MiB of keys and values; ask for less in one request",
);
/// The transaction would keep every member busy for too long.
pub fn txn_reads_too_much(keys: u64, most: u64) -> Status {
    Status::made(
        Code::InvalidArgument,
        format!(
            "holdfast: the transaction reads {keys} keys, but only {most} are allowed; use smaller ranges, or several requests"
        ),
    )
}

/// The client did not read the rest of a long answer. Asking again is harmless, so libraries may do it.
pub const UNREAD: Status = Status::fixed(
    Code::Unavailable,
    "holdfast: the client read nothing of this answer for too long, so the rest was dropped",
);
/// The store could not be read; the cause is in the log of the node.
pub const STORE_FAULT: Status =
    Status::fixed(Code::Internal, "holdfast: the store could not be read");

/// A path of the gateway that belongs to no call.
pub const NO_ROUTE: Status = Status::fixed(Code::NotFound, "Not Found");
/// A call through the gateway that is not a POST.
pub const NOT_POST: Status = Status::fixed(Code::Unimplemented, "Method Not Allowed");

/// What a lock or an election answers if another service refuses. In etcd, they are clients of the other services, and
/// clients lose the code.
pub fn inner(status: &Status) -> Status {
    Status {
        code: Code::Unknown,
        text: status.text.clone(),
    }
}

/// The JSON is invalid, or does not fit the request's type.
pub fn bad_json(error: &impl std::fmt::Display) -> Status {
    Status::made(Code::InvalidArgument, format!("proto: {error}"))
}

/// An invalid `Grpc-Timeout` header.
pub fn bad_timeout(header: &str) -> Status {
    Status::made(
        Code::InvalidArgument,
        format!("invalid grpc-timeout: {header}"),
    )
}

/// Too many watch streams are open for another one.
pub const TOO_MANY_STREAMS: Status = Status::fixed(
    Code::ResourceExhausted,
    "holdfast: too many watch streams are open",
);

/// The `cancel_reason` of a watcher that was not made. Client libraries look for these texts.
pub const fn watch_refusal(why: Refused) -> &'static str {
    match why {
        Refused::Denied(denial) => watch_denial(denial),
        Refused::Revision => "etcdserver: mvcc: required revision has been compacted",
        Refused::EmptyRange => "mvcc: watcher range is empty",
        Refused::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
        Refused::Hidden => HIDDEN_TEXT,
        Refused::TooMany => "holdfast: there is no memory for another watcher",
    }
}

/// The `cancel_reason` of a watcher that its client may not have. Unlike the other reasons, in etcd this is a whole gRPC
/// error as Go prints it.
pub const fn watch_denial(denial: AuthError) -> &'static str {
    match denial {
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

/// The message is longer than the receive limit; in the words of etcd's gRPC library.
pub fn message_too_long(length: usize, limit: usize) -> Status {
    Status::made(
        Code::ResourceExhausted,
        format!("grpc: received message larger than max ({length} vs. {limit})"),
    )
}

/// The answer is longer than a message may be; in the words of etcd's gRPC library.
pub fn answer_too_long(length: usize, limit: usize) -> Status {
    Status::made(
        Code::ResourceExhausted,
        format!("grpc: trying to send message larger than max ({length} vs. {limit})"),
    )
}

/// The database could not be rewritten, and is unchanged.
pub fn defragment_failed(why: &str) -> Status {
    Status::made(Code::Internal, not_defragmented(why))
}

/// There is no room to rewrite the database.
pub fn no_room_to_defragment(why: &str) -> Status {
    Status::made(Code::ResourceExhausted, not_defragmented(why))
}

fn not_defragmented(why: &str) -> String {
    format!("holdfast: the database was not defragmented: {why}")
}

/// A snapshot could not be made or sent to its end; the reason is for people.
pub fn snapshot_failed(reason: &str) -> Status {
    Status::made(
        Code::ResourceExhausted,
        format!("holdfast: the snapshot was not made: {reason}"),
    )
}

/// Holdfast has no versions of etcd to go back to.
pub fn no_downgrade(level: u32) -> Status {
    Status::made(
        Code::Unimplemented,
        format!(
            "holdfast: this cluster does not become an older etcd. Its members can go back to an older Holdfast that knows \
             level {level}, the cluster's: stop one after the other, and start the older version on the same folder. To move \
             to etcd, use a snapshot (etcdctl snapshot save)"
        ),
    )
}
/// A password that bcrypt cannot hash as a whole.
pub const PASSWORD_TOO_LONG: Status =
    Status::fixed(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
/// No token can be made.
pub const NO_RANDOMNESS: Status = Status::fixed(
    Code::Internal,
    "holdfast: the system has no randomness for a token",
);
/// Tokens are made elsewhere: this member has only the public key.
pub const CANNOT_SIGN: Status = Status::fixed(
    Code::Unknown,
    "auth: token signing attempted with verify-only key",
);

/// There is no such service, or no such method in it.
pub fn unknown_method(path: &str) -> Status {
    let is_known = |service: &str| Rpc::ALL.iter().any(|rpc| rpc.names().0 == service);
    let text = match path.trim_start_matches('/').rsplit_once('/') {
        Some((service, method)) if is_known(service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: \"{path}\""),
    };
    Status::made(Code::Unimplemented, text)
}

impl From<&RequestError> for Status {
    fn from(refusal: &RequestError) -> Self {
        match refusal {
            RequestError::KeyNotFound => KEY_NOT_FOUND,
            RequestError::LeaseNotFound(_) => LEASE_NOT_FOUND,
            RequestError::LeaseExists(_) => LEASE_EXISTS,
            RequestError::LeaderChanged => LEADER_CHANGED,
            RequestError::Compacted { .. } => COMPACTED,
            RequestError::FutureRevision { .. } => FUTURE_REVISION,
            RequestError::ResponseTooLarge => ANSWER_TOO_LONG,
            RequestError::NoSpace => NO_SPACE,
            RequestError::Corrupt => CORRUPT,
            RequestError::MemberExists(_) => MEMBER_EXISTS,
            RequestError::PeerUrlExists(_) => PEER_URL_EXISTS,
            // etcd has the same answer for both.
            RequestError::MemberNotFound(_) | RequestError::MemberRemoved(_) => MEMBER_NOT_FOUND,
            RequestError::MemberNotLearner(_) => MEMBER_NOT_LEARNER,
            RequestError::TooManyLearners => TOO_MANY_LEARNERS,
            RequestError::NoVoter => NOT_ENOUGH_STARTED,
            RequestError::Denied(denial) => Self::from(*denial),
        }
    }
}

impl From<AuthError> for Status {
    fn from(denial: AuthError) -> Self {
        use Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unauthenticated};
        let (code, text) = match denial {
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
            // etcd does not translate this one.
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
        Self::fixed(code, text)
    }
}

impl From<Broken> for Status {
    fn from(broken: Broken) -> Self {
        match broken {
            Broken::Gone(_) => CANCELED,
            Broken::Crowded => TOO_MANY_REQUESTS,
        }
    }
}

impl From<Infallible> for Status {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl From<CallError> for Status {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(refusal) => Self::from(&refusal),
            CallError::TooManyRequests => TOO_MANY_REQUESTS,
            CallError::NotKnownToAll => NOT_CAPABLE,
            CallError::TooLarge => TOO_LARGE,
            CallError::NoSpace => NO_SPACE,
            CallError::NoLeader => NO_LEADER,
            CallError::LeaderChanged => LEADER_CHANGED,
            CallError::Stopped => STOPPED,
            CallError::Timeout => TIMEOUT,
            CallError::Store(_) => STORE_FAULT,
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
            MembershipError::Call(error) => error.into(),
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
        for (status, text) in table {
            assert_eq!((status.code(), status.text()), (Code::Unimplemented, text));
        }
    }

    #[test]
    fn every_refusal_and_fault_has_the_code_and_text_of_etcd() {
        let gone = RequestError::Compacted {
            requested: 1,
            compacted: 2,
        };
        let future = RequestError::FutureRevision {
            requested: 9,
            current: 2,
        };
        let table = [
            (
                CallError::Refused(RequestError::KeyNotFound),
                3,
                "etcdserver: key not found",
            ),
            (
                CallError::Refused(RequestError::LeaseNotFound(7)),
                5,
                "etcdserver: requested lease not found",
            ),
            (
                CallError::Refused(gone),
                11,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                CallError::Refused(future),
                11,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (
                CallError::Refused(RequestError::NoSpace),
                8,
                "etcdserver: mvcc: database space exceeded",
            ),
            (
                CallError::Refused(RequestError::Corrupt),
                15,
                "etcdserver: corrupt cluster",
            ),
            (
                CallError::Refused(RequestError::MemberExists(7)),
                9,
                "etcdserver: member ID already exist",
            ),
            (
                CallError::Refused(RequestError::PeerUrlExists("http://a:1".to_owned())),
                9,
                "etcdserver: Peer URLs already exists",
            ),
            (
                CallError::Refused(RequestError::MemberNotFound(7)),
                5,
                "etcdserver: member not found",
            ),
            (
                CallError::Refused(RequestError::MemberRemoved(7)),
                5,
                "etcdserver: member not found",
            ),
            (
                CallError::Refused(RequestError::MemberNotLearner(7)),
                9,
                "etcdserver: can only promote a learner member",
            ),
            (
                CallError::Refused(RequestError::TooManyLearners),
                9,
                "etcdserver: too many learner members in cluster",
            ),
            (
                CallError::Refused(RequestError::NoVoter),
                9,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (
                CallError::TooManyRequests,
                8,
                "etcdserver: too many requests",
            ),
            (
                CallError::NotKnownToAll,
                9,
                "etcdserver: not capable: some members run a version of Holdfast that does not know this request yet; \
                 upgrade them first (holdfast status --cluster)",
            ),
            (CallError::TooLarge, 3, "etcdserver: request is too large"),
            (
                CallError::NoSpace,
                8,
                "etcdserver: mvcc: database space exceeded",
            ),
            (CallError::NoLeader, 14, "etcdserver: no leader"),
            (CallError::LeaderChanged, 14, "etcdserver: leader changed"),
            (CallError::Stopped, 14, "etcdserver: server stopped"),
            (CallError::Timeout, 14, "etcdserver: request timed out"),
            (
                CallError::Store("disk".into()),
                13,
                "holdfast: the store could not be read",
            ),
        ];
        for (error, code, text) in table {
            let status = Status::from(error);
            assert_eq!((status.code() as i32, status.text()), (code, text));
            assert_eq!(status.header(), text, "etcd's texts travel as they are");
        }
    }

    #[test]
    fn refused_requests_have_the_code_and_text_of_etcd() {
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
        for (status, code, text) in table {
            assert_eq!((status.code() as i32, status.text()), (code, text));
        }
    }

    #[test]
    fn refused_watchers_get_the_same_reasons_as_in_etcd() {
        let table = [
            (
                Refused::Revision,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (Refused::EmptyRange, "mvcc: watcher range is empty"),
            (
                Refused::DuplicateId,
                "mvcc: duplicate watch ID provided on the WatchStream",
            ),
            (
                Refused::Denied(AuthError::UserNotFound),
                "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
            ),
        ];
        for (why, text) in table {
            assert_eq!(watch_refusal(why), text);
        }
    }

    #[test]
    fn texts_beyond_printable_ascii_are_percent_encoded() {
        let status = Status::made(Code::Unknown, "100% \"ä\"\n".to_owned());
        assert_eq!(status.header(), "100%25 \"%C3%A4\"%0A");
    }

    #[test]
    fn the_error_for_a_message_that_is_too_long_names_both_lengths() {
        let status = message_too_long(2_097_153, 2_097_152);
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(
            status.text(),
            "grpc: received message larger than max (2097153 vs. 2097152)"
        );
    }
}
