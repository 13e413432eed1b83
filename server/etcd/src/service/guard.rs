//! Guards the keys of the Kubernetes API on etcd's client port, where RBAC does not apply.
//!
//! Nobody writes below `/registry/`. Reading there needs a certificate or a user, because these keys hold every Secret. The
//! token signing key, and every RPC that leads to it, needs an administrator.
//!
//! Some objects end with a lease, so the API's leases are guarded, too. Their ids are negative; the ids that are chosen
//! for etcd's clients are positive. A client may put a key of its own under such a lease: only that key ends early.

use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};
use holdfast_state::Reader;
use holdfast_state::mvcc::range::Selection;
use holdfast_store::auth::registry_guard::{Enforcement, SIGNING_KEY, WatchRule};

use super::error::{self, Status};
use super::{Rpc, Rule};

/// Where the resource API keeps its objects: from the first key up to the second.
const OBJECTS: [&[u8]; 2] = [b"/registry/", b"/registry0"];

/// What a client has proved about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Privilege {
    Anonymous,
    /// It has a trusted certificate, or is one of etcd's users.
    Authenticated,
    /// It has the role `root`, or a trusted certificate for `root` or `system:masters`.
    Admin,
}

/// Refuses one client what it may not do. Each check looks at the current state, so a read is checked after its barrier.
#[derive(Clone)]
pub(super) struct Guard {
    reader: Reader,
    enforcement: Enforcement,
    by_certificate: Privilege,
    /// By its certificate or by its user.
    privilege: Privilege,
}

fn touches_objects(from: &[u8], end: &[u8]) -> bool {
    match end {
        [] => from.starts_with(OBJECTS[0]),
        [0] => from < OBJECTS[1],
        end => from < OBJECTS[1] && end > OBJECTS[0],
    }
}

fn needed_to_read(key: &[u8], range_end: &[u8]) -> Privilege {
    if !touches_objects(key, range_end) {
        Privilege::Anonymous
    } else if Selection::new(key, range_end).contains(SIGNING_KEY.as_bytes()) {
        Privilege::Admin
    } else {
        Privilege::Authenticated
    }
}

impl Guard {
    pub(super) fn new(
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

    /// Whether a range may be read.
    pub(super) fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), Status> {
        self.require(needed_to_read(key, range_end))
    }

    /// What the watch hub must demand of the client's user for as long as a watch of a range lasts.
    pub(super) fn watch_rule(&self, key: &[u8], range_end: &[u8]) -> WatchRule {
        let needed = needed_to_read(key, range_end);
        if self.by_certificate >= needed {
            return WatchRule::default();
        }
        WatchRule {
            enforcement: self.enforcement,
            needs_root: needed == Privilege::Admin,
        }
    }

    /// Whether an RPC may be called.
    pub(super) fn call(&self, rpc: Rpc) -> Result<(), Status> {
        if rpc.rule() != Rule::Root {
            return Ok(());
        }
        // A snapshot holds all keys, a new member is sent them all, and whoever manages users can become root.
        if rpc == Rpc::Snapshot
            || matches!(rpc.names().0, "etcdserverpb.Auth" | "etcdserverpb.Cluster")
        {
            return self.require(Privilege::Admin);
        }
        self.maintain()
    }

    /// Whether the client may compact, defragment, move the leader, or raise and clear alarms.
    pub(super) fn maintain(&self) -> Result<(), Status> {
        self.require(Privilege::Authenticated)
    }

    /// Whether a key may be put.
    pub(super) fn put(&self, key: &[u8]) -> Result<(), Status> {
        self.refuse_if(key.starts_with(OBJECTS[0]), error::GUARDED)
    }

    /// Whether a range may be deleted.
    pub(super) fn delete(&self, request: &DeleteRangeRequest) -> Result<(), Status> {
        self.refuse_if(
            touches_objects(&request.key, &request.range_end),
            error::GUARDED,
        )
    }

    /// Whether a lease may be granted, kept alive or revoked.
    pub(super) fn lease(&self, id: i64) -> Result<(), Status> {
        self.refuse_if(id < 0, error::GUARDED_LEASE)
    }

    /// Whether a transaction may be carried out, whichever branch it takes.
    pub(super) fn txn(&self, request: &TxnRequest) -> Result<(), Status> {
        let mut operations = request.success.iter().chain(&request.failure);
        operations.try_for_each(|operation| self.operation(operation))?;
        request
            .compare
            .iter()
            .try_for_each(|compare| self.read(&compare.key, &compare.range_end))
    }

    fn operation(&self, operation: &RequestOp) -> Result<(), Status> {
        match &operation.request {
            Some(Request::RequestPut(put)) => self.put(&put.key),
            Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
            Some(Request::RequestTxn(txn)) => self.txn(txn),
            Some(Request::RequestRange(range)) => self.read(&range.key, &range.range_end),
            None => Ok(()),
        }
    }

    fn require(&self, needed: Privilege) -> Result<(), Status> {
        let error = match self.privilege {
            Privilege::Anonymous => error::HIDDEN,
            Privilege::Authenticated | Privilege::Admin => error::NEEDS_ADMIN,
        };
        self.refuse_if(self.privilege < needed, error)
    }

    fn refuse_if(&self, is_guarded: bool, error: Status) -> Result<(), Status> {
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

    /// The guard of an administrator on an empty store.
    fn guard(enforcement: Enforcement) -> Guard {
        let engine = std::sync::Arc::new(holdfast_state::engine::memory::MemoryEngine::new());
        let machine =
            holdfast_state::StateMachine::open(engine, holdfast_state::Options::default()).unwrap();
        Guard::new(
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
    fn only_requests_that_touch_kubernetes_objects_are_refused() {
        let guard = guard(Enforcement::Always);
        for key in [&b"/registry/"[..], b"/registry/pods/a/b"] {
            assert!(guard.put(key).is_err());
        }
        for key in [&b"/registry"[..], b"/registry0", b"a", b"/registr/"] {
            assert!(guard.put(key).is_ok());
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
                guard.delete(&delete(key, end)).is_ok(),
                is_allowed,
                "{key:?} {end:?}"
            );
        }
    }

    #[test]
    fn only_leases_of_the_api_are_guarded() {
        for (id, is_allowed) in [(i64::MIN, false), (-1, false), (0, true), (i64::MAX, true)] {
            assert_eq!(
                guard(Enforcement::Always).lease(id).is_ok(),
                is_allowed,
                "{id}"
            );
            assert!(guard(Enforcement::IfMarked).lease(id).is_ok());
        }
    }

    #[test]
    fn a_transaction_is_refused_if_any_branch_touches_an_object() {
        let put = |key: &'static [u8]| RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.into(),
                ..PutRequest::default()
            })),
        };
        let inner = TxnRequest {
            failure: vec![put(b"/registry/a")],
            ..TxnRequest::default()
        };
        let outer = TxnRequest {
            success: vec![
                put(b"a"),
                RequestOp {
                    request: Some(Request::RequestTxn(inner.clone())),
                },
            ],
            ..TxnRequest::default()
        };
        for txn in [&inner, &outer] {
            assert!(guard(Enforcement::Always).txn(txn).is_err());
            assert!(guard(Enforcement::IfMarked).txn(txn).is_ok());
        }
        let elsewhere = TxnRequest {
            success: vec![put(b"a")],
            ..TxnRequest::default()
        };
        assert!(guard(Enforcement::Always).txn(&elsewhere).is_ok());
    }
}
