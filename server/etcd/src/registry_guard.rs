//! Guards the keys of the Kubernetes API on etcd's client port, where RBAC does not apply.
//!
//! No client may write under `/registry/`. Reading requires a certificate or a user, because these keys hold every
//! Secret. The token signing key, and every RPC that could expose it, requires an administrator.
//!
//! Some objects expire with a lease, so the Kubernetes API's leases are guarded too. Their IDs are negative, whereas
//! the IDs generated for etcd clients are positive. A client may attach its own key to such a lease, which affects only
//! that key.

use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};
use holdfast_state::Reader;
use holdfast_state::mvcc::range::Selection;
use holdfast_store::auth::{Enforcement, Marker, WatchRule};

use crate::grpc::{AuthRule, Rpc, Status, status};

/// The half-open key range in which the Kubernetes API stores its objects.
const REGISTRY_RANGE: [&[u8]; 2] = [b"/registry/", b"/registry0"];

/// Marks a store that holds the objects of Holdfast's own Kubernetes API. kube-apiserver never writes these keys.
pub static MARKER: Marker = Marker {
    start: b"/registry/holdfast/",
    end: b"/registry/holdfast0",
};

/// The key in [`MARKER`] that is written together with the API's first write.
pub const KEY: &str = "/registry/holdfast/api";

/// The key that signs service account tokens. It is not an object, so no RBAC role can reveal it.
pub const SIGNING_KEY: &str = "/registry/holdfast/signing-key";

/// The privilege level of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Privilege {
    Anonymous,
    /// It has a trusted certificate, or is one of etcd's users.
    Authenticated,
    /// It has the role `root`, or a trusted certificate for `root` or `system:masters`.
    Admin,
}

/// Authorizes the requests of one client. Each check uses the current state, so reads are checked after their barrier.
#[derive(Clone)]
pub(crate) struct RegistryGuard {
    reader: Reader,
    enforcement: Enforcement,
    by_certificate: Privilege,
    /// The higher of the certificate's and the user's privilege.
    privilege: Privilege,
}

fn overlaps_registry(from: &[u8], end: &[u8]) -> bool {
    match end {
        [] => from.starts_with(REGISTRY_RANGE[0]),
        [0] => from < REGISTRY_RANGE[1],
        end => from < REGISTRY_RANGE[1] && end > REGISTRY_RANGE[0],
    }
}

fn read_privilege(key: &[u8], range_end: &[u8]) -> Privilege {
    if !overlaps_registry(key, range_end) {
        Privilege::Anonymous
    } else if Selection::new(key, range_end).contains(SIGNING_KEY.as_bytes()) {
        Privilege::Admin
    } else {
        Privilege::Authenticated
    }
}

impl RegistryGuard {
    pub(crate) fn new(
        reader: Reader,
        enforcement: Enforcement,
        by_certificate: Privilege,
        by_user: Privilege,
    ) -> Self {
        Self {
            reader,
            enforcement,
            by_certificate,
            privilege: by_certificate.max(by_user),
        }
    }

    /// Checks that a range may be read.
    pub(crate) fn check_read(&self, key: &[u8], range_end: &[u8]) -> Result<(), Status> {
        self.require(read_privilege(key, range_end))
    }

    /// Returns the rule that the watch hub must enforce on the client's user for the lifetime of a watch on this range.
    pub(crate) fn watch_rule(&self, key: &[u8], range_end: &[u8]) -> WatchRule {
        let required = read_privilege(key, range_end);
        if self.by_certificate >= required {
            return WatchRule::default();
        }
        WatchRule {
            enforcement: self.enforcement,
            needs_root: required == Privilege::Admin,
        }
    }

    /// Checks that an RPC may be called.
    pub(crate) fn check_call(&self, rpc: Rpc) -> Result<(), Status> {
        if rpc.rule() != AuthRule::Root {
            return Ok(());
        }
        // A snapshot contains all keys, a new member receives all keys, and a user administrator can become root.
        if rpc == Rpc::Snapshot
            || matches!(rpc.names().0, "etcdserverpb.Auth" | "etcdserverpb.Cluster")
        {
            return self.require(Privilege::Admin);
        }
        self.check_maintenance()
    }

    /// Checks that the client may compact, defragment, transfer leadership, and activate or deactivate alarms.
    pub(crate) fn check_maintenance(&self) -> Result<(), Status> {
        self.require(Privilege::Authenticated)
    }

    /// Checks that a key may be written.
    pub(crate) fn check_put(&self, key: &[u8]) -> Result<(), Status> {
        self.deny_if(
            key.starts_with(REGISTRY_RANGE[0]),
            status::REGISTRY_WRITE_DENIED,
        )
    }

    /// Checks that a range may be deleted.
    pub(crate) fn check_delete(&self, request: &DeleteRangeRequest) -> Result<(), Status> {
        self.deny_if(
            overlaps_registry(&request.key, &request.range_end),
            status::REGISTRY_WRITE_DENIED,
        )
    }

    /// Checks that a lease may be granted, kept alive or revoked.
    pub(crate) fn check_lease(&self, id: i64) -> Result<(), Status> {
        self.deny_if(id < 0, status::REGISTRY_LEASE_DENIED)
    }

    /// Checks the comparisons and both branches of a transaction.
    pub(crate) fn check_txn(&self, request: &TxnRequest) -> Result<(), Status> {
        let mut operations = request.success.iter().chain(&request.failure);
        operations.try_for_each(|operation| self.check_operation(operation))?;
        request
            .compare
            .iter()
            .try_for_each(|compare| self.check_read(&compare.key, &compare.range_end))
    }

    fn check_operation(&self, operation: &RequestOp) -> Result<(), Status> {
        match &operation.request {
            Some(Request::RequestPut(put)) => self.check_put(&put.key),
            Some(Request::RequestDeleteRange(delete)) => self.check_delete(delete),
            Some(Request::RequestTxn(txn)) => self.check_txn(txn),
            Some(Request::RequestRange(range)) => self.check_read(&range.key, &range.range_end),
            None => Ok(()),
        }
    }

    fn require(&self, required: Privilege) -> Result<(), Status> {
        let error = match self.privilege {
            Privilege::Anonymous => status::REGISTRY_READ_DENIED,
            Privilege::Authenticated | Privilege::Admin => status::ADMIN_REQUIRED,
        };
        self.deny_if(self.privilege < required, error)
    }

    fn deny_if(&self, is_guarded: bool, error: Status) -> Result<(), Status> {
        if is_guarded && self.enforcement.applies(&self.reader.view()) {
            return Err(error);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::PutRequest;

    use super::*;

    /// Returns the guard of an administrator on an empty store.
    fn guard(enforcement: Enforcement) -> RegistryGuard {
        let engine = std::sync::Arc::new(holdfast_state::engine::memory::MemoryEngine::new());
        let machine =
            holdfast_state::StateMachine::open(engine, holdfast_state::Options::default()).unwrap();
        RegistryGuard::new(
            machine.reader(),
            enforcement,
            Privilege::Admin,
            Privilege::Anonymous,
        )
    }

    fn delete(key: &'static [u8], end: &'static [u8]) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            ..DeleteRangeRequest::default()
        }
    }

    #[test]
    fn only_requests_that_touch_kubernetes_objects_are_denied() {
        let guard = guard(Enforcement::Always);
        for key in [&b"/registry/"[..], b"/registry/pods/a/b"] {
            assert!(guard.check_put(key).is_err());
        }
        for key in [&b"/registry"[..], b"/registry0", b"a", b"/registr/"] {
            assert!(guard.check_put(key).is_ok());
        }
        let table: [(&[u8], &[u8], bool); 9] = [
            (b"/registry/a", b"", false),
            (b"/registry/", b"/registry0", false),
            (b"/", b"0", false),
            (b"\0", b"\0", false),
            (b"/registry/z", b"\0", false),
            (b"/registry0", b"\0", true),
            (b"a", b"b", true),
            (b"/registry", b"/registry/", true),
            (b"/registry", b"", true),
        ];
        for (key, end, is_allowed) in table {
            assert_eq!(
                guard.check_delete(&delete(key, end)).is_ok(),
                is_allowed,
                "{key:?} {end:?}"
            );
        }
    }

    #[test]
    fn only_kubernetes_leases_are_guarded() {
        for (id, is_allowed) in [(i64::MIN, false), (-1, false), (0, true), (i64::MAX, true)] {
            assert_eq!(
                guard(Enforcement::Always).check_lease(id).is_ok(),
                is_allowed,
                "{id}"
            );
            assert!(
                guard(Enforcement::IfMarked(&MARKER))
                    .check_lease(id)
                    .is_ok()
            );
        }
    }

    #[test]
    fn a_transaction_is_denied_if_any_branch_touches_an_object() {
        let put = |key: &'static [u8]| RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.into(),
                ..PutRequest::default()
            })),
        };
        let nested = TxnRequest {
            failure: vec![put(b"/registry/a")],
            ..TxnRequest::default()
        };
        let outer = TxnRequest {
            success: vec![
                put(b"a"),
                RequestOp {
                    request: Some(Request::RequestTxn(nested.clone())),
                },
            ],
            ..TxnRequest::default()
        };
        for txn in [&nested, &outer] {
            assert!(guard(Enforcement::Always).check_txn(txn).is_err());
            assert!(guard(Enforcement::IfMarked(&MARKER)).check_txn(txn).is_ok());
        }
        let elsewhere = TxnRequest {
            success: vec![put(b"a")],
            ..TxnRequest::default()
        };
        assert!(guard(Enforcement::Always).check_txn(&elsewhere).is_ok());
    }
}
